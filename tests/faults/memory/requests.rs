//! The kinds of requests in [`super::mix`], each as large or as many as a client may send.

use std::error::Error as _;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use futures::{SinkExt, StreamExt, stream};
use http::{Method, StatusCode};
use http_body_util::BodyExt;
use kvorum::proto::authpb::Permission;
use kvorum::proto::etcdserverpb::{
    self as pb, auth_client::AuthClient, cluster_client::ClusterClient, kv_client::KvClient,
    lease_client::LeaseClient, maintenance_client::MaintenanceClient, request_op::Request,
    watch_client::WatchClient,
};
use kvorum::proto::v3electionpb::{self as election, election_client::ElectionClient};
use kvorum_testkit::cluster::Cluster;
use kvorum_testkit::gateway::{Gateway, base64};
use serde_json::json;
use tokio::time::{sleep, timeout};
use tokio_tungstenite::tungstenite::Message;
use tonic::codec::CompressionEncoding;
use tonic::transport::Channel;
use tonic::{Code, Status, Streaming};

const VALUE_BYTES: usize = 1_500_000;
const LARGE_VALUES: usize = 100;
const LARGE_KEYS: usize = 12;
const TXN_OPS: usize = 8000;
/// Each prefix and the lease have this many small keys. Together they fill four fifths of the index.
const PREFIXES: usize = 6;
const KEYS_PER_PREFIX: usize = 44_000;
const LEASED_KEYS: usize = 80_000;
const LEASE: i64 = 1;
const ELECTION_LEASE: i64 = 2;
/// How long stalled clients stay.
const STALL: Duration = Duration::from_secs(10);

macro_rules! kinds {
    ($($kind:ident $send:ident $expected:ident,)*) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub(super) enum Kind { $($kind),* }

        pub(super) const KINDS: &[Kind] = &[$(Kind::$kind),*];

        impl Kind {
            /// The outcome that at least one request must have.
            pub(super) fn expected(self) -> Outcome {
                match self { $(Kind::$kind => Outcome::$expected),* }
            }
        }

        impl Target {
            pub(super) async fn send(&self, kind: Kind) -> Vec<Outcome> {
                match kind { $(Kind::$kind => Box::pin(self.$send()).await),* }
            }
        }
    };
}

kinds! {
    LargeValues large_values Served,
    LargeKeys large_keys Served,
    WideTransactions wide_transactions Served,
    TinyElements tiny_elements Refused,
    IgnoreValue ignore_value Served,
    RangeDeletes range_deletes Served,
    WatchedRevoke watched_revoke Served,
    Ranges ranges Served,
    Lists lists Served,
    JsonPuts json_puts Served,
    JsonTransactions json_transactions Refused,
    JsonRanges json_ranges Served,
    WebSockets websockets Served,
    Watchers watchers Refused,
    StalledWatches stalled_watches Refused,
    StalledKeepAlives stalled_keep_alives Served,
    Connections connections Served,
    Maintenance maintenance Served,
    LargeRole large_role Served,
    Observers observers Served,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Outcome {
    Served,
    Refused,
    /// The member was too busy, and said so with one of etcd's errors.
    TimedOut,
    /// The member closed the connection to free memory.
    Shed,
}

fn outcome<T>(result: Result<T, Status>) -> Outcome {
    let Err(status) = result else { return Outcome::Served };
    let text = status.message();
    match status.code() {
        Code::ResourceExhausted => Outcome::Refused,
        _ if text.starts_with("kvorum: ") || text.contains(": too many ") => Outcome::Refused,
        Code::Unavailable if text.contains("use another member") => Outcome::Refused,
        Code::Unavailable if text.starts_with("etcdserver: ") => Outcome::TimedOut,
        _ if status.source().is_some() || text.starts_with("cannot read the request") => Outcome::Shed,
        _ => panic!("unclear refusal: {status:?}"),
    }
}

async fn burst<T>(count: usize, call: impl AsyncFn(usize) -> Result<T, Status>) -> Vec<Outcome> {
    join_all((0..count).map(async |number| outcome(call(number).await))).await
}

async fn drain<T>(mut stream: Streaming<T>) -> Result<(), Status> {
    while stream.message().await?.is_some() {}
    Ok(())
}

fn large_value() -> Bytes {
    static VALUE: [u8; VALUE_BYTES] = [7; VALUE_BYTES];
    Bytes::from_static(&VALUE)
}

fn put(key: impl Into<Bytes>, value: impl Into<Bytes>) -> pb::PutRequest {
    pb::PutRequest { key: key.into(), value: value.into(), ..Default::default() }
}

fn txn(requests: impl IntoIterator<Item = Request>) -> pb::TxnRequest {
    let success = requests.into_iter().map(|request| pb::RequestOp { request: Some(request) }).collect();
    pb::TxnRequest { success, ..Default::default() }
}

fn prefix(name: &str) -> pb::RangeRequest {
    pb::RangeRequest {
        key: format!("{name}/").into(),
        range_end: format!("{name}0").into(),
        ..Default::default()
    }
}

fn delete(name: &str) -> pb::DeleteRangeRequest {
    let pb::RangeRequest { key, range_end, .. } = prefix(name);
    pb::DeleteRangeRequest { key, range_end, prev_kv: false }
}

fn watch(name: &str) -> pb::WatchRequest {
    let pb::RangeRequest { key, range_end, .. } = prefix(name);
    let create = pb::WatchCreateRequest { key, range_end, prev_kv: true, ..Default::default() };
    pb::WatchRequest { request_union: Some(pb::watch_request::RequestUnion::CreateRequest(create)) }
}

/// A member, and the others for the requests that are spread over the cluster.
pub(super) struct Target {
    urls: Vec<String>,
}

impl Target {
    pub(super) fn new(cluster: &Cluster, member: usize) -> Self {
        let mut urls: Vec<_> = cluster.members.iter().map(|member| member.client_url.clone()).collect();
        urls.rotate_left(member);
        Self { urls }
    }

    fn connect(&self, member: usize) -> Channel {
        let endpoint = Channel::from_shared(self.urls[member % self.urls.len()].clone()).unwrap();
        endpoint.initial_stream_window_size(64 << 10).initial_connection_window_size(1 << 30).connect_lazy()
    }

    fn kv(&self, member: usize) -> KvClient<Channel> {
        KvClient::new(self.connect(member)).max_decoding_message_size(usize::MAX)
    }

    /// Writes the keys that are missing.
    pub(super) async fn fill(&self) -> Result<(), Status> {
        for id in [LEASE, ELECTION_LEASE] {
            let _ = LeaseClient::new(self.connect(0))
                .lease_grant(pb::LeaseGrantRequest { id, ttl: 100_000 })
                .await;
        }
        self.fill_prefix("large", LARGE_VALUES, 1, large_value(), 0).await?;
        self.fill_prefix("leased", LEASED_KEYS, 2000, Bytes::new(), LEASE).await?;
        for number in 0..PREFIXES {
            self.fill_prefix(&format!("p{number}"), KEYS_PER_PREFIX, 2000, Bytes::new(), 0).await?;
        }
        // Twice the small limit allows three times the index.
        let extra = (super::scale() - 1) * 800_000;
        self.fill_prefix("extra", extra, 2000, Bytes::new(), 0).await?;
        Ok(())
    }

    async fn fill_prefix(
        &self,
        name: &str,
        keys: usize,
        per_txn: usize,
        value: Bytes,
        lease: i64,
    ) -> Result<(), Status> {
        let mut kv = self.kv(0);
        let count = kv.range(pb::RangeRequest { count_only: true, ..prefix(name) }).await?.get_ref().count;
        for first in (count as usize..keys).step_by(per_txn) {
            let put = |number| pb::PutRequest { lease, ..put(format!("{name}/{number:06}"), value.clone()) };
            kv.txn(txn((first..first + per_txn).map(put).map(Request::RequestPut))).await?;
        }
        Ok(())
    }

    /// Removes what a round has added to the index. Fails if that needs a compaction first.
    pub(super) async fn clean_up(&self) -> Result<(), Status> {
        let role = pb::AuthRoleDeleteRequest { role: "large".into() };
        match AuthClient::new(self.connect(0)).role_delete(role).await {
            Err(status) if status.code() != Code::FailedPrecondition => return Err(status),
            _ => {}
        }
        let long = (0..LARGE_KEYS).map(|number| format!("long{number}"));
        for name in long.chain(["wide0", "wide1", "vote"].map(String::from)) {
            self.kv(0).delete_range(delete(&name)).await?;
        }
        Ok(())
    }

    async fn large_values(&self) -> Vec<Outcome> {
        let request = |number: usize| pb::PutRequest {
            prev_kv: true,
            ..put(format!("large/{:06}", number % 10), large_value())
        };
        burst(90, async |number| self.kv(number).put(request(number)).await).await
    }

    async fn large_keys(&self) -> Vec<Outcome> {
        let key = |number: usize| [format!("long{number}/").as_bytes(), &large_value()].concat();
        burst(LARGE_KEYS, async |number| self.kv(number).put(put(key(number), "")).await).await
    }

    /// Two nested transactions have as many operations as the memory limit allows.
    async fn wide_transactions(&self) -> Vec<Outcome> {
        let puts =
            |half| (0..7990).map(move |number| Request::RequestPut(put(format!("wide{half}/{number}"), "")));
        let request = txn([0, 1].map(|half| Request::RequestTxn(txn(puts(half)))));
        burst(12, async |number| self.kv(number).txn(request.clone()).await).await
    }

    async fn tiny_elements(&self) -> Vec<Outcome> {
        let compares =
            pb::TxnRequest { compare: vec![pb::Compare::default(); 700_000], ..Default::default() };
        let urls = pb::MemberAddRequest { peer_ur_ls: vec![String::new(); 700_000], is_learner: true };
        let call = async |number: usize| match number % 3 {
            0 => self.kv(0).txn(compares.clone()).await.map(drop),
            1 => self.kv(0).send_compressed(CompressionEncoding::Gzip).txn(compares.clone()).await.map(drop),
            _ => ClusterClient::new(self.connect(0)).member_add(urls.clone()).await.map(drop),
        };
        burst(9, call).await
    }

    /// Copies more than the memory limit.
    async fn ignore_value(&self) -> Vec<Outcome> {
        let copy = |number| pb::PutRequest { ignore_value: true, ..put(format!("large/{number:06}"), "") };
        burst(1, async |_| self.kv(0).txn(txn((0..LARGE_VALUES).map(copy).map(Request::RequestPut))).await)
            .await
    }

    /// Deletes the last third of each prefix, and all of it, through all members at once.
    async fn range_deletes(&self) -> Vec<Outcome> {
        let request = |number: usize| {
            let (name, first) =
                (format!("p{}", number / 2), if number.is_multiple_of(2) { 30_000 } else { 0 });
            pb::DeleteRangeRequest { key: format!("{name}/{first:06}").into(), ..delete(&name) }
        };
        burst(2 * PREFIXES, async |number| self.kv(number).delete_range(request(number)).await).await
    }

    async fn open_watch(&self, channel: Channel, name: &str) -> Result<Streaming<pb::WatchResponse>, Status> {
        let mut client = WatchClient::new(channel).max_decoding_message_size(usize::MAX);
        let mut responses = client.watch(stream::iter([watch(name)])).await?.into_inner();
        match responses.message().await? {
            Some(created) if created.canceled => Err(Status::unknown(created.cancel_reason)),
            _ => Ok(responses),
        }
    }

    async fn watched_revoke(&self) -> Vec<Outcome> {
        let watches = join_all((0..6).map(|number| self.open_watch(self.connect(number), "leased"))).await;
        let revoked =
            LeaseClient::new(self.connect(0)).lease_revoke(pb::LeaseRevokeRequest { id: LEASE }).await;
        if revoked.is_err() {
            return vec![outcome(revoked)];
        }
        let receive = async |watch: Result<Streaming<pb::WatchResponse>, Status>| {
            assert_eq!(watch?.message().await?.map(|response| response.events.len()), Some(LEASED_KEYS));
            Ok(())
        };
        join_all(watches.into_iter().map(receive)).await.into_iter().map(outcome).collect()
    }

    async fn ranges(&self) -> Vec<Outcome> {
        let all = pb::RangeRequest { key: "\0".into(), range_end: "\0".into(), ..Default::default() };
        let by_value = pb::range_request::SortTarget::Value.into();
        let few = pb::RangeRequest { range_end: "large/000003".into(), ..prefix("large") };
        let call = async |number: usize| match number % 5 {
            0 => self.kv(0).range(pb::RangeRequest { keys_only: true, ..all.clone() }).await.map(drop),
            1 => {
                drain(
                    self.kv(0)
                        .range_stream(pb::RangeRequest { limit: 30, ..prefix("large") })
                        .await?
                        .into_inner(),
                )
                .await
            }
            2 => self.kv(0).range(pb::RangeRequest { sort_target: by_value, ..few.clone() }).await.map(drop),
            3 => self.kv(0).txn(txn([Request::RequestRange(few.clone())])).await.map(drop),
            _ => self.kv(0).txn(txn([Request::RequestRange(all.clone())])).await.map(drop),
        };
        burst(20, call).await
    }

    async fn lists(&self) -> Vec<Outcome> {
        let request = pb::LeaseTimeToLiveRequest { id: LEASE, keys: true };
        burst(40, async |_| LeaseClient::new(self.connect(0)).lease_time_to_live(request).await).await
    }

    async fn post(&self, count: usize, path: &str, body: &str) -> Vec<Outcome> {
        let post = async |_| {
            let Ok(response) = Gateway::new(&self.urls[0]).try_send(Method::POST, path, body).await else {
                return Outcome::Shed;
            };
            let status = response.status();
            let Ok(body) = response.into_body().collect().await else { return Outcome::Shed };
            if status == StatusCode::OK {
                return Outcome::Served;
            }
            let error: serde_json::Value = serde_json::from_slice(&body.to_bytes()).unwrap();
            let code = Code::from(error["code"].as_i64().unwrap() as i32);
            outcome::<()>(Err(Status::new(code, error["message"].as_str().unwrap())))
        };
        join_all((0..count).map(post)).await
    }

    async fn json_puts(&self) -> Vec<Outcome> {
        let body = json!({"key": base64("large/000000"), "value": base64(large_value())});
        self.post(100, "/v3/kv/put", &body.to_string()).await
    }

    async fn json_transactions(&self) -> Vec<Outcome> {
        let put = r#"{"request_put":{"key":"a2V5"}}"#;
        self.post(6, "/v3/kv/txn", &format!(r#"{{"success":[{}]}}"#, [put].repeat(130_000).join(","))).await
    }

    async fn json_ranges(&self) -> Vec<Outcome> {
        let body = json!({"key": base64("large/000000"), "range_end": base64("large/000002")});
        self.post(30, "/v3/kv/range", &body.to_string()).await
    }

    async fn websockets(&self) -> Vec<Outcome> {
        let request = json!({"create_request": {"key": base64([b'k'; 48_000])}}).to_string();
        let call = async |_| {
            let Ok(mut socket) = Gateway::new(&self.urls[0]).try_websocket("/v3/watch").await else {
                return Outcome::Shed;
            };
            let _ = socket.send(Message::text(request.clone())).await;
            let outcome = match socket.next().await {
                Some(Ok(Message::Text(text)))
                    if text.contains("kvorum: ") || text.contains("etcdserver: ") =>
                {
                    Outcome::Refused
                }
                Some(Ok(Message::Text(_))) => Outcome::Served,
                _ => Outcome::Shed,
            };
            sleep(STALL).await;
            outcome
        };
        join_all((0..100).map(call)).await
    }

    async fn watchers(&self) -> Vec<Outcome> {
        let call = async |_| {
            let requests = stream::iter((0..3 * TXN_OPS).map(|number| watch(&format!("none{number}"))));
            let mut responses = WatchClient::new(self.connect(0)).watch(requests).await?.into_inner();
            for _ in 0..3 * TXN_OPS {
                let response = responses.message().await?.expect("each watcher gets a response");
                if response.canceled {
                    sleep(STALL).await;
                    return Err(Status::unknown(response.cancel_reason));
                }
            }
            Ok(())
        };
        burst(2, call).await
    }

    /// Events pile up in the buffers of every stream.
    async fn stalled_watches(&self) -> Vec<Outcome> {
        let channels: Vec<_> = (0..10).map(|_| self.connect(0)).collect();
        let watches =
            (0..2000).map(|number| self.open_watch(channels[number % channels.len()].clone(), "stalled"));
        let (watches, mut kv) = (join_all(watches).await, self.kv(1));
        for _ in 0..12 {
            outcome(kv.put(put("stalled/key", vec![7; 20_000])).await);
        }
        sleep(STALL).await;
        watches.into_iter().map(outcome).collect()
    }

    /// The clients send renewals and read no response.
    async fn stalled_keep_alives(&self) -> Vec<Outcome> {
        let channel = self.connect(0);
        let call = async |_| {
            let renewals = stream::repeat(pb::LeaseKeepAliveRequest { id: ELECTION_LEASE }).take(8000);
            let _responses = LeaseClient::new(channel.clone()).lease_keep_alive(renewals).await?;
            sleep(STALL).await;
            Ok(())
        };
        burst(100, call).await
    }

    /// Connections beyond the limit replace idle ones.
    async fn connections(&self) -> Vec<Outcome> {
        let call = async |_| {
            let mut kv = self.kv(0);
            let read = kv.range(pb::RangeRequest { limit: 100, ..prefix("p0") }).await;
            sleep(STALL / 2).await;
            read
        };
        burst(1200, call).await
    }

    async fn maintenance(&self) -> Vec<Outcome> {
        let call = async |number: usize| {
            let mut client = MaintenanceClient::new(self.connect(0));
            match number {
                0 => client.defragment(pb::DefragmentRequest {}).await.map(drop),
                1..6 => {
                    let snapshot = drain(client.snapshot(pb::SnapshotRequest {}).await?.into_inner());
                    timeout(STALL, snapshot).await.unwrap_or(Ok(()))
                }
                _ => client.hash_kv(pb::HashKvRequest { revision: 0 }).await.map(drop),
            }
        };
        burst(12, call).await
    }

    async fn large_role(&self) -> Vec<Outcome> {
        let auth = || AuthClient::new(self.connect(0)).max_decoding_message_size(usize::MAX);
        let added = auth().role_add(pb::AuthRoleAddRequest { name: "large".into() }).await;
        if added.is_err() {
            return vec![outcome(added)];
        }
        let grant = async |number: usize| {
            let perm = Permission {
                key: [&[number as u8][..], &large_value()].concat().into(),
                ..Default::default()
            };
            auth()
                .role_grant_permission(pb::AuthRoleGrantPermissionRequest {
                    name: "large".into(),
                    perm: Some(perm),
                })
                .await
        };
        let get = async |_| auth().role_get(pb::AuthRoleGetRequest { role: "large".into() }).await;
        [burst(20, grant).await, burst(20, get).await].concat()
    }

    async fn observers(&self) -> Vec<Outcome> {
        let client = ElectionClient::new(self.connect(0));
        let campaign =
            election::CampaignRequest { name: "vote".into(), lease: ELECTION_LEASE, value: large_value() };
        let elected = client.clone().campaign(campaign).await;
        if elected.is_err() {
            return vec![outcome(elected.map_err(as_inner_error))];
        }
        let observe = async |_| {
            let observer = client.clone().observe(election::LeaderRequest { name: "vote".into() }).await;
            sleep(STALL).await;
            observer.map_err(as_inner_error)
        };
        burst(200, observe).await
    }
}

/// An election reports the refusal of its inner request as `Unknown`.
fn as_inner_error(status: Status) -> Status {
    let is_refusal = ["memory limit", "space exceeded", "too many requests"]
        .iter()
        .any(|text| status.message().contains(text));
    if is_refusal { Status::resource_exhausted(status.message()) } else { status }
}
