//! The requests that a member sends to its peers: the handshake, the member list and the state.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use http::Method;
use kvorum_client::MemberState;
use kvorum_core::feature::{MemberLevels, PeerTooOld};
use kvorum_core::host_url::HostUrl;
use kvorum_core::membership::Member;
use kvorum_core::recovery::Epoch;
use kvorum_core::space::PeerFree;
use kvorum_core::types::{ClusterId, MemberId};
use serde::Deserialize;
use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::decide::handshake::{Handshake, Reply};
use crate::directory::identity::InitialMember;
use crate::host::http::PeerHttp;
use crate::peers::wire::{
    CLUSTER_ID_HEADER, EPOCH_HEADER, HELLO_PATH, HelloResponse, MEMBERS_PATH, OWN_STATE_PATH, from_etcd,
};
use crate::status::local_member::LocalMember;
use crate::status::report;

/// The peer may have to sync its disk before it responds.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(3);
const LIST_TIMEOUT: Duration = Duration::from_secs(3);
const STATE_TIMEOUT: Duration = Duration::from_secs(1);
/// Any client can ask for the limits of the peers, so this bounds the rate of requests to them.
const LIMITS_REUSE_TIME: Duration = Duration::from_millis(200);

/// A running cluster, as one of its members reports it.
pub(crate) struct MemberList {
    pub cluster: ClusterId,
    pub epoch: Epoch,
    pub members: Vec<Member>,
}

impl MemberList {
    /// The scheme is ignored, because it changes when a member turns TLS on or off.
    fn has_member_at(&self, url: &HostUrl) -> bool {
        let listed = self.members.iter().flat_map(|member| &member.peer_urls);
        listed.flat_map(|listed| HostUrl::parse(listed)).any(|listed| listed.authority() == url.authority())
    }
}

/// What a handshake has found out about one peer.
pub(crate) struct Exchange {
    pub reply: Reply,
    /// The peer belongs to this member's cluster, and that is a standby which waits for its import.
    pub is_standby: bool,
}

/// The handshakes with several peers.
#[derive(Default)]
pub(crate) struct Round {
    pub replies: BTreeMap<MemberId, Reply>,
    /// A new member must take this role. No log entry carries it, and one write would open the whole standby.
    pub is_standby: bool,
}

impl FromIterator<(MemberId, Exchange)> for Round {
    fn from_iter<I: IntoIterator<Item = (MemberId, Exchange)>>(exchanges: I) -> Self {
        let mut round = Round::default();
        for (peer, Exchange { reply, is_standby }) in exchanges {
            round.replies.insert(peer, reply);
            round.is_standby |= is_standby;
        }
        round
    }
}

/// Tries each of the peer's URLs until one responds.
pub(crate) async fn send_handshake(local: &LocalMember, peer: &InitialMember, hello: &Handshake) -> Exchange {
    let mut failure = "no peer URL".to_owned();
    for url in &peer.peer_urls {
        let send = |http: PeerHttp| async move {
            // The handshake has no levels, and a peer records the sender before it responds.
            let state = get_state(&http, url, HANDSHAKE_TIMEOUT).await?;
            if let Err(old) = state.member_levels.check_release() {
                return Ok(Exchange { reply: Reply::TooOld(old), is_standby: false });
            }
            let HelloResponse { response, is_standby } =
                http.json(url, HELLO_PATH, Some(hello), HANDSHAKE_TIMEOUT).await?;
            let is_standby = is_standby && response.is_from_peer_of(hello);
            Ok(Exchange { reply: Reply::Received(response), is_standby })
        };
        let is_peer = |exchange: &Exchange| matches!(&exchange.reply, Reply::Received(response) if response.is_from_peer_of(hello));
        match local.host.http.reach(url, send, is_peer).await {
            Ok(exchange) => return exchange,
            Err(error) => failure = error,
        }
    }
    Exchange { reply: Reply::Unreachable(failure), is_standby: false }
}

/// Returns the release of the process at `urls` if that is too old. A process that does not respond in time meets
/// the same check in [`send_handshake`] and in the handshake of Raft.
pub(crate) async fn find_too_old(local: &LocalMember, urls: &[HostUrl]) -> Option<PeerTooOld> {
    // The timeout covers DNS too, because the peer may be waiting for a response.
    let ask = |url| tokio::time::timeout(STATE_TIMEOUT, get_state(&local.host.http, url, STATE_TIMEOUT));
    let responses = join_all(urls.iter().map(ask)).await;
    responses.into_iter().flatten().flatten().find_map(|state| state.member_levels.check_release().err())
}

/// The only part of [`MemberState`] that is read before the peer's release is known.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct PeerState {
    /// Absent in Kvorum 0.1.
    #[serde(default)]
    member_levels: MemberLevels,
}

async fn get_state(http: &PeerHttp, url: &HostUrl, timeout: Duration) -> Result<PeerState, String> {
    http.json(url, OWN_STATE_PATH, None::<&()>, timeout).await
}

pub(crate) async fn ask_members(local: &LocalMember, url: &HostUrl) -> Result<MemberList, String> {
    local.host.http.reach(url, |http| get_members(http, url), |list| list.has_member_at(url)).await
}

async fn get_members(http: PeerHttp, url: &HostUrl) -> Result<MemberList, String> {
    let response = http.ask(url, Method::GET, MEMBERS_PATH, Bytes::new(), LIST_TIMEOUT).await?;
    if response.status != 200 {
        return Err(String::from_utf8_lossy(&response.body).trim().to_owned());
    }
    let header = |name: &str| response.headers.get(name).and_then(|value| value.to_str().ok());
    let cluster = header(CLUSTER_ID_HEADER).and_then(|id| id.parse().ok());
    // Without the header it is a member of another version, which knows of no recoveries.
    let epoch: Option<Epoch> = header(EPOCH_HEADER).unwrap_or("0").parse().ok();
    let members: Option<Vec<Member>> = serde_json::from_slice::<Vec<serde_json::Value>>(&response.body)
        .ok()
        .and_then(|list| list.iter().map(from_etcd).collect());
    match (cluster, epoch, members) {
        (Some(cluster), Some(epoch), Some(members)) if !members.is_empty() => {
            Ok(MemberList { cluster, epoch, members })
        }
        _ => Err(format!("{MEMBERS_PATH} returned no member list")),
    }
}

/// Returns the member's state. If there is no leader, also queries the peers to explain why.
pub(crate) async fn full_report(local: &LocalMember) -> MemberState {
    let (Some(standing), Some(members)) = (local.standing(), local.members()) else {
        return local.own_report();
    };
    let mut peers = BTreeMap::new();
    if !standing.has_leader() && !standing.is_removed {
        let me = local.directory.document().map(|document| document.me);
        let others = members.iter().filter(|member| Some(member.id) != me);
        peers.extend(join_all(others.map(|member| ask_state(local, member))).await);
    }
    local.with_levels(report::running(&standing, &members, &peers))
}

/// The free space that the other voters last reported, and when.
#[derive(Default)]
pub(crate) struct PeerLimits(Mutex<Option<(Instant, Vec<PeerFree>)>>);

impl PeerLimits {
    /// Leaves out the voters that do not respond. Returns `None` until this member runs.
    pub(crate) async fn ask(&self, local: &LocalMember) -> Option<Vec<PeerFree>> {
        let mut last = self.0.lock().await;
        if let Some((_, limits)) = last.as_ref().filter(|(at, _)| at.elapsed() < LIMITS_REUSE_TIME) {
            return Some(limits.clone());
        }
        let (members, me) = (local.members()?, local.directory.document()?.me);
        let voters = members.iter().filter(|member| member.id != me && !member.is_learner);
        let limits = join_all(voters.map(|member| ask_free_space(local, member))).await;
        Some(last.insert((Instant::now(), limits.into_iter().flatten().collect())).1.clone())
    }
}

/// A member whose disk blocks its Raft thread reports its free space only over HTTP.
async fn ask_free_space(local: &LocalMember, member: &Member) -> Option<PeerFree> {
    if let Some(raft) = local.raft()
        && let Ok(Some(free)) = tokio::time::timeout(STATE_TIMEOUT / 2, raft.peer_free_space(member.id)).await
    {
        return Some(free);
    }
    let (id, state) = ask_state(local, member).await;
    PeerFree::of(id, &state.ok().filter(|state| state.position.member_id == id.to_string())?.limits)
}

async fn ask_state(local: &LocalMember, member: &Member) -> (MemberId, Result<MemberState, String>) {
    let mut state = Err("no peer URL".to_owned());
    for url in member.peer_urls.iter().filter_map(|url| HostUrl::parse(url).ok()) {
        let url = &url;
        let get =
            |http: PeerHttp| async move { http.json(url, OWN_STATE_PATH, None::<&()>, STATE_TIMEOUT).await };
        let is_peer = |state: &MemberState| state.position.member_id == member.id.to_string();
        // A client is waiting for this report, so the timeout covers DNS too.
        let request = local.host.http.reach(url, get, is_peer);
        let response = tokio::time::timeout(STATE_TIMEOUT, request).await;
        state = response.unwrap_or_else(|_| Err(format!("timed out after {STATE_TIMEOUT:?}")));
        if state.is_ok() {
            break;
        }
    }
    (member.id, state)
}
