//! The checks of etcd's interceptors: the member's role, the client's API version and `hasleader`.

use std::sync::{Arc, Weak};
use std::time::Duration;

use http::HeaderMap;
use kvorum_core::clock::Clock;
use kvorum_core::types::MemberId;
use kvorum_raft::Handle;
use kvorum_state::apply::State;
use parking_lot::Mutex;
use prometheus::IntCounterVec;
use tokio_util::sync::CancellationToken;
use tonic::Status;

use super::status;

/// A client that sends `hasleader: true` would rather have an error than wait for a leader.
const REQUIRE_LEADER: &str = "hasleader";
const CLIENT_API_VERSION: &str = "client-api-version";
/// Election timeouts without a leader after which a running stream that requires one ends, as in etcd:
/// to connect anew costs much more than to refuse a new request.
const LEADERLESS_TIMEOUTS_MAX: u32 = 3;

pub(super) struct Gate {
    me: MemberId,
    /// It has begun the cluster with others; whoever joined learns what it is from the log.
    is_founder: bool,
    handle: Handle,
    state: State,
    /// Cancelled and replaced to end the streams that require a leader.
    leader_lost: Mutex<CancellationToken>,
    draining: CancellationToken,
    /// By type and version.
    requests: IntCounterVec,
}

impl Gate {
    pub(super) fn new(
        me: MemberId,
        is_founder: bool,
        handle: Handle,
        state: State,
        draining: CancellationToken,
        requests: IntCounterVec,
    ) -> Self {
        Gate { me, is_founder, handle, state, leader_lost: Mutex::default(), draining, requests }
    }

    pub(super) fn admit_unary(&self, headers: &HeaderMap, allow_learner: bool) -> Result<(), Status> {
        self.check(headers, "unary", allow_learner).map(|_| ())
    }

    /// Returns a future that resolves when the server must end the stream.
    pub(super) fn admit_stream(
        &self,
        headers: &HeaderMap,
        allow_learner: bool,
    ) -> Result<impl Future<Output = Status> + use<>, Status> {
        let requires_leader = self.check(headers, "stream", allow_learner)?;
        let (leader_lost, draining) = (self.leader_lost.lock().clone(), self.draining.clone());
        Ok(async move {
            tokio::select! {
                biased;
                () = draining.cancelled() => status::stopped(),
                () = leader_lost.cancelled(), if requires_leader => status::no_leader(),
            }
        })
    }

    /// Returns whether the client requires a leader.
    fn check(&self, headers: &HeaderMap, kind: &str, allow_learner: bool) -> Result<bool, Status> {
        if !allow_learner {
            self.check_voter()?;
        }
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

    /// Returns whether this member has joined but has not yet applied the entry that added it.
    pub(super) fn is_joining(&self) -> bool {
        !self.is_founder && {
            let members = self.state.members();
            members.get(self.me).is_none() && !members.is_removed(self.me)
        }
    }

    /// Waits for that entry, but at most for a request timeout. Clients do not retry a failed write.
    pub(super) async fn wait_until_joined(&self) {
        let mut status = self.handle.subscribe();
        // The check that follows reports a timeout.
        let _ = tokio::time::timeout(self.handle.request_timeout(), status.wait_for(|_| !self.is_joining()))
            .await;
    }

    fn check_voter(&self) -> Result<(), Status> {
        let members = self.state.members();
        match members.get(self.me) {
            Some(member) if member.is_learner => Err(status::not_for_learners()),
            None if !self.is_founder && !members.is_removed(self.me) => Err(status::not_yet_listed()),
            _ => Ok(()),
        }
    }
}

/// Checks for a leader once per election timeout, until the gate is dropped.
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
        if without_leader >= LEADERLESS_TIMEOUTS_MAX {
            std::mem::take(&mut *gate.leader_lost.lock()).cancel();
        }
    }
}
