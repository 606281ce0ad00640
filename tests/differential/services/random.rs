//! Seeded random requests over a few keys, leases, users and roles.

use std::time::{Duration, Instant};

use bytes::Bytes;
use kvorum::proto::etcdserverpb as pb;
use kvorum_testkit::gateway::base64;
use pb::request_op::Request;
use prost_reflect::SerializeOptions;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use serde_json::{Value, json};

use super::transport::{TRANSPORTS, method, to_json};
use super::{DIFFERENCES_MAX, Pair};
use crate::generate::{Generator, Known, deletes_openly};

const ROUND_REQUESTS: usize = 100;
/// Covers auth on and off, however slow the machine is.
const ROUNDS_MIN: usize = 4;
/// In a longer list, etcd's sort reorders the permissions that have the same key.
const PERMISSIONS_MAX: usize = 12;
const PASSWORD: &str = "password";
/// No lease expires during the run.
const TTL: i64 = 1_000_000;

type Call = (&'static str, Value);

pub(super) async fn run(pair: &mut Pair, seed: u64, duration: Duration) {
    let end = Instant::now() + duration;
    let keys = Generator::new(StdRng::seed_from_u64(seed));
    let mut requests = Requests { keys, known: Known::default(), leader: Value::Null };
    for round in (0..).take_while(|round| *round < ROUNDS_MIN || Instant::now() < end) {
        reset_users(pair, round % ROUNDS_MIN != 0).await;
        for _ in 0..ROUND_REQUESTS {
            if pair.differences.len() >= DIFFERENCES_MAX {
                return;
            }
            step(pair, &mut requests).await;
        }
    }
}

/// Restores the users that random requests have deleted or locked out.
async fn reset_users(pair: &mut Pair, enable_auth: bool) {
    pair.user = "root";
    for (user, role) in [("root", "root"), ("alice", "red"), ("bob", "blue")] {
        pair.call("auth/user/add", json!({"name": user, "password": PASSWORD})).await;
        pair.call("auth/role/add", json!({"name": role})).await;
        pair.call("auth/user/grant", json!({"user": user, "role": role})).await;
    }
    pair.call(if enable_auth { "auth/enable" } else { "auth/disable" }, json!({})).await;
    for user in ["root", "alice", "bob"] {
        pair.authenticate(user, PASSWORD).await;
    }
}

async fn step(pair: &mut Pair, requests: &mut Requests) {
    pair.transport = requests.pick(&TRANSPORTS);
    pair.user =
        requests.pick(&["root", "root", "root", "alice", "alice", "alice", "bob", "bob", "", "invalid"]);
    let (path, request) = match requests.keys.rng.random_range(0..20) {
        0..7 => requests.kv(),
        7..11 => requests.lease(),
        11..13 => requests.concurrency(),
        13 => (
            requests.pick(&[
                "cluster/member/list",
                "maintenance/alarm",
                "maintenance/status",
                "maintenance/hashkv",
            ]),
            json!({}),
        ),
        14 => return pair.authenticate(requests.user(), requests.password()).await,
        _ => {
            pair.user = requests.pick(&["root", pair.user]);
            requests.auth()
        }
    };
    if let ("lock/lock" | "election/campaign", Some(lease)) = (path, request["lease"].as_i64()) {
        // Kvorum deliberately rewrites the key if the holder locks again, which takes one more revision.
        call_as_root(pair, "kv/deleterange", json!({"key": lock_key(lease)})).await;
    }
    if path == "auth/role/grant" {
        let role = call_as_root(pair, "auth/role/get", json!({"role": request["name"]})).await;
        if role["perm"].as_array().is_some_and(|permissions| permissions.len() >= PERMISSIONS_MAX) {
            return;
        }
    }
    let response = pair.call(path, request).await;
    if let Some(revision) = response["header"]["revision"].as_str() {
        requests.known.revision = revision.parse().expect("a revision");
    }
    if response["leader"].is_object() {
        requests.leader = response["leader"].clone();
    }
}

async fn call_as_root(pair: &mut Pair, path: &str, request: Value) -> Value {
    let user = std::mem::replace(&mut pair.user, "root");
    let response = pair.call(path, request).await;
    pair.user = user;
    response
}

/// Whether etcd permits a range that ends before it starts depends on the shape of its permission tree.
fn avoid_empty_range(key: &Bytes, range_end: &mut Bytes) {
    if *range_end <= *key && *range_end != "\0" {
        range_end.clear();
    }
}

fn lock_key(lease: i64) -> String {
    base64(format!("b{lease}/{}{:x}", if lease < 0 { "-" } else { "" }, lease.unsigned_abs()))
}

struct Requests {
    keys: Generator,
    known: Known,
    /// The result of the last successful campaign.
    leader: Value,
}

impl Requests {
    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.keys.rng.random_range(0..choices.len())]
    }

    fn lease_id(&mut self) -> i64 {
        self.pick(&[1, 1, 2, 2, 255, i64::MAX, -3])
    }

    fn user(&mut self) -> &'static str {
        self.pick(&["alice", "alice", "bob", "bob", "carol", "root", ""])
    }

    fn password(&mut self) -> &'static str {
        self.pick(&[PASSWORD, PASSWORD, PASSWORD, PASSWORD, "other", ""])
    }

    /// Writes a request in one of the forms that proto3's JSON mapping allows.
    fn encode(&mut self, path: &'static str, message: &impl prost::Message) -> Call {
        let options = SerializeOptions::new()
            .use_proto_field_name(self.keys.chance(50))
            .use_enum_numbers(self.keys.chance(50))
            .stringify_64_bit_integers(self.keys.chance(50))
            .skip_default_fields(self.keys.chance(80));
        (path, to_json(method(path).input(), message, &options))
    }

    fn kv(&mut self) -> Call {
        let mut request = match self.keys.rng.random_range(0..10) {
            0..4 => Request::RequestPut(self.keys.put()),
            4..6 => Request::RequestRange(self.keys.range(self.known)),
            6 => Request::RequestDeleteRange(self.keys.delete()),
            7..9 => Request::RequestTxn(self.keys.txn(self.known, 2)),
            _ => {
                let mut watch = self.keys.watch(self.known);
                // etcd rejects a negative revision before it checks permissions.
                watch.start_revision = watch.start_revision.max(0);
                avoid_empty_range(&watch.key, &mut watch.range_end);
                let create = pb::watch_request::RequestUnion::CreateRequest(watch);
                return self.encode("watch", &pb::WatchRequest { request_union: Some(create) });
            }
        };
        self.adapt(&mut request);
        match request {
            Request::RequestPut(put) => self.encode("kv/put", &put),
            Request::RequestRange(range) => self.encode("kv/range", &range),
            Request::RequestDeleteRange(delete) => self.encode("kv/deleterange", &delete),
            Request::RequestTxn(txn) if deletes_openly(&txn) => self.kv(),
            // Only etcd serves an empty transaction without credentials (docs/reference/permissions.md).
            Request::RequestTxn(txn) if names_no_key(&txn) => self.kv(),
            Request::RequestTxn(txn) => self.encode("kv/txn", &txn),
        }
    }

    /// Attaches puts to leases. Sorts only by key, because etcd's order of ties is unstable beyond 12 keys.
    fn adapt(&mut self, request: &mut Request) {
        match request {
            Request::RequestPut(put) if !put.ignore_lease && self.keys.chance(50) => {
                put.lease = self.lease_id()
            }
            Request::RequestRange(range) => {
                range.sort_target = 0;
                // etcd 3.7.5 omits the lease in a keys-only range. That is a regression, and Kvorum follows 3.6.
                range.keys_only = false;
                avoid_empty_range(&range.key, &mut range.range_end);
            }
            Request::RequestDeleteRange(delete) => avoid_empty_range(&delete.key, &mut delete.range_end),
            Request::RequestTxn(txn) => {
                for compare in &mut txn.compare {
                    avoid_empty_range(&compare.key, &mut compare.range_end);
                }
                // An empty operation has the same error text as a missing key, but is rejected before auth.
                txn.success.retain(|op| op.request.is_some());
                txn.failure.retain(|op| op.request.is_some());
                for inner in
                    txn.success.iter_mut().chain(&mut txn.failure).filter_map(|op| op.request.as_mut())
                {
                    self.adapt(inner);
                }
            }
            _ => {}
        }
    }

    fn lease(&mut self) -> Call {
        let id = self.lease_id();
        match self.keys.rng.random_range(0..10) {
            0..3 => (
                "lease/grant",
                json!({"ID": id, "TTL": self.pick(&[TTL, TTL, 9_000_000_000, 9_000_000_001])}),
            ),
            3 => (self.pick(&["lease/revoke", "kv/lease/revoke"]), json!({"ID": id})),
            4..6 => ("lease/keepalive", json!({"ID": id})),
            6 => (self.pick(&["lease/leases", "kv/lease/leases"]), json!({})),
            _ => (
                self.pick(&["lease/timetolive", "kv/lease/timetolive"]),
                json!({"ID": id, "keys": self.keys.chance(70)}),
            ),
        }
    }

    /// Each lease has its own lock and election, so that no call waits.
    fn concurrency(&mut self) -> Call {
        let (lease, value) = (self.lease_id(), base64(self.pick(&["", "x", "y"])));
        let name = base64(format!("b{lease}"));
        match self.keys.rng.random_range(0..6) {
            0 => ("lock/lock", json!({"name": name, "lease": lease})),
            1 => ("lock/unlock", json!({"key": lock_key(lease)})),
            2 => ("election/campaign", json!({"name": name, "lease": lease, "value": value})),
            3 => ("election/proclaim", json!({"leader": self.leader, "value": value})),
            4 => ("election/resign", json!({"leader": self.leader})),
            _ => ("election/leader", json!({"name": name})),
        }
    }

    fn auth(&mut self) -> Call {
        let (user, password) = (self.user(), self.password());
        let role = self.pick(&["red", "red", "red", "blue", "blue", "green", "root", ""]);
        let (key, range_end) = self.keys.range_pair();
        let (key, range_end) = (base64(key), base64(range_end));
        match self.keys.rng.random_range(0..20) {
            // root keeps its password, so that the next round can restore the other users.
            0 if user != "root" => (
                "auth/user/add",
                json!({"name": user, "password": password, "options": {"no_password": self.keys.chance(20)}}),
            ),
            1 if user != "root" => ("auth/user/changepw", json!({"name": user, "password": password})),
            2 => ("auth/user/delete", json!({"name": user})),
            3 => ("auth/user/grant", json!({"user": user, "role": role})),
            4 => ("auth/user/revoke", json!({"name": user, "role": role})),
            // etcd lets an anonymous caller look up the empty name, which no user has.
            5 if !user.is_empty() => ("auth/user/get", json!({"name": user})),
            6 => ("auth/role/add", json!({"name": role})),
            7 => ("auth/role/delete", json!({"role": role})),
            8..10 => ("auth/role/get", json!({"role": role})),
            10 => ("auth/role/revoke", json!({"role": role, "key": key, "range_end": range_end})),
            11..18 => {
                let kind = self.pick(&["READ", "WRITE", "READWRITE", "READWRITE"]);
                (
                    "auth/role/grant",
                    json!({"name": role, "perm": {"permType": kind, "key": key, "range_end": range_end}}),
                )
            }
            _ => (self.pick(&["auth/status", "auth/user/list", "auth/role/list"]), json!({})),
        }
    }
}

fn names_no_key(txn: &pb::TxnRequest) -> bool {
    let is_empty =
        |op: &pb::RequestOp| matches!(&op.request, Some(Request::RequestTxn(txn)) if names_no_key(txn));
    txn.compare.is_empty() && txn.success.iter().chain(&txn.failure).all(is_empty)
}
