//! What every call must pass before it is looked at: etcd's interceptors, as plain checks.

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use http::HeaderMap;
use kvorum_core::clock::Clock;
use kvorum_core::types::MemberId;
use kvorum_raft::Handle;
use kvorum_state::apply::State;
use kvorum_state::watch::{CloseReason, Requests};
use parking_lot::Mutex;
use prometheus::IntCounterVec;
use tonic::Status;

use super::status;

/// A client that sends `hasleader: true` would rather have an error than wait for a leader.
const REQUIRE_LEADER: &str = "hasleader";
const CLIENT_API_VERSION: &str = "client-api-version";
/// Election timeouts without a leader after which a running stream that requires one ends, as in etcd:
/// to connect anew costs much more than to refuse a new request.
const PATIENCE: u32 = 3;

pub(super) struct Gate {
    me: MemberId,
    /// It has begun the cluster with others; whoever joined learns what it is from the log.
    is_founder: bool,
    handle: Handle,
    state: State,
    streams: Arc<Mutex<Streams>>,
    /// By type and version.
    requests: IntCounterVec,
}

/// The running streams that require a leader.
#[derive(Default)]
struct Streams {
    next: u64,
    open: HashMap<u64, Requests>,
}

/// Held by a stream that requires a leader while it runs.
pub(super) struct Registered {
    number: u64,
    streams: Arc<Mutex<Streams>>,
}

impl Drop for Registered {
    fn drop(&mut self) {
        self.streams.lock().open.remove(&self.number);
    }
}

impl Gate {
    pub(super) fn new(
        me: MemberId,
        is_founder: bool,
        handle: Handle,
        state: State,
        requests: IntCounterVec,
    ) -> Self {
        Gate { me, is_founder, handle, state, streams: Arc::default(), requests }
    }

    /// For a call of one request. A learner answers only what it can know by itself.
    pub(super) fn unary(&self, headers: &HeaderMap, learners_may: bool) -> Result<(), Status> {
        if !learners_may {
            self.check_voter()?;
        }
        self.check(headers, "unary").map(|_| ())
    }

    /// For a stream; a learner serves none of those we have. Answers whether the client requires a leader.
    pub(super) fn stream(&self, headers: &HeaderMap) -> Result<bool, Status> {
        self.check_voter()?;
        self.check(headers, "stream")
    }

    fn check(&self, headers: &HeaderMap, kind: &str) -> Result<bool, Status> {
        let version =
            match headers.get(CLIENT_API_VERSION).map(|version| std::str::from_utf8(version.as_bytes())) {
                Some(Err(_)) => return Err(status::invalid_client_api_version()),
                Some(Ok(version)) => version,
                None => "unknown",
            };
        self.requests.with_label_values(&[kind, version]).inc();
        let requires_leader = headers.get(REQUIRE_LEADER).is_some_and(|value| value == "true");
        if requires_leader && self.handle.status().leader.is_none() {
            return Err(status::no_leader());
        }
        Ok(requires_leader)
    }

    fn check_voter(&self) -> Result<(), Status> {
        let members = self.state.members();
        match members.get(self.me) {
            Some(member) if member.is_learner => Err(status::not_for_learners()),
            // It has yet to read in the log that it was added, and as what.
            None if !self.is_founder && !members.is_removed(self.me) => Err(status::not_yet_listed()),
            _ => Ok(()),
        }
    }

    /// Has the stream closed when the leader stays away.
    pub(super) fn register(&self, stream: Requests) -> Registered {
        let mut streams = self.streams.lock();
        streams.next += 1;
        let number = streams.next;
        streams.open.insert(number, stream);
        Registered { number, streams: self.streams.clone() }
    }
}

/// Looks once per election timeout whether there is a leader; ends with the gate.
pub(super) async fn watch_leader(gate: Weak<Gate>, election: Duration, clock: Arc<dyn Clock>) {
    let mut without_leader = 0;
    loop {
        clock.sleep(election).await;
        let Some(gate) = gate.upgrade() else { return };
        if gate.handle.status().leader.is_some() {
            without_leader = 0;
            continue;
        }
        without_leader += 1;
        if without_leader >= PATIENCE {
            let open = std::mem::take(&mut gate.streams.lock().open);
            open.values().for_each(|stream| stream.close(CloseReason::NoLeader));
        }
    }
}
