//! Whether the member has caught up, and the checks of etcd's interceptors: the member's role, the client's API version
//! and `hasleader`.

use std::sync::{Arc, Weak};
use std::time::Duration;

use http::HeaderMap;
use kvorum_core::clock::Clock;
use kvorum_core::reason::WILL_RETRY_HEADER;
use kvorum_core::types::MemberId;
use kvorum_core::verdict::{Cause, Verdict};
use kvorum_raft::{Handle, VerdictCell};
use kvorum_state::apply::State;
use parking_lot::{Mutex, RwLock};
use prometheus::IntCounterVec;
use tokio_util::sync::CancellationToken;
use tonic::Status;

use super::kind::Kind;
use crate::rpc::wire::refusals::RefusalCause;
use crate::rpc::wire::status;

/// A client that sends `hasleader: true` would rather have an error than wait for a leader.
const REQUIRE_LEADER: &str = "hasleader";
const CLIENT_API_VERSION: &str = "client-api-version";
/// Election timeouts without a leader after which a running stream that requires one ends, as in etcd:
/// to connect anew costs much more than to refuse a new request.
const LEADERLESS_TIMEOUTS_MAX: u32 = 3;
/// How long a call waits for the member to catch up.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(1);
/// Clients choose their API version, and each one becomes a time series. Further or longer ones count as `other`.
const VERSIONS_MAX: usize = 32;
const VERSION_BYTES_MAX: usize = 32;

pub(in crate::rpc) struct MemberGate {
    me: MemberId,
    /// It has begun the cluster with others; whoever joined learns what it is from the log.
    is_founder: bool,
    handle: Handle,
    state: State,
    /// Cancelled and replaced to end the streams that require a leader.
    leader_lost: Mutex<CancellationToken>,
    /// The same for lease renewals. A member whose disk hangs may not know the leader that confirms them.
    renewals_lost: Mutex<CancellationToken>,
    draining: CancellationToken,
    /// By type and version.
    requests: IntCounterVec,
    versions: Versions,
}

/// The client API versions that have a time series.
#[derive(Default)]
struct Versions(RwLock<Vec<Box<str>>>);

impl Versions {
    fn label<'a>(&self, version: &'a str) -> &'a str {
        let is_in = |known: &[Box<str>]| known.iter().any(|known| **known == *version);
        if is_in(&self.0.read()) {
            return version;
        }
        let mut known = self.0.write();
        if !is_in(&known) && known.len() < VERSIONS_MAX && version.len() <= VERSION_BYTES_MAX {
            known.push(version.into());
        }
        if is_in(&known) { version } else { "other" }
    }
}

pub(in crate::rpc) fn requires_leader(headers: &HeaderMap) -> bool {
    headers.get(REQUIRE_LEADER).is_some_and(|value| value == "true")
}

impl MemberGate {
    pub(in crate::rpc) fn new(
        me: MemberId,
        is_founder: bool,
        handle: Handle,
        state: State,
        draining: CancellationToken,
        requests: IntCounterVec,
    ) -> Self {
        MemberGate {
            me,
            is_founder,
            handle,
            state,
            leader_lost: Mutex::default(),
            renewals_lost: Mutex::default(),
            draining,
            requests,
            versions: Versions::default(),
        }
    }

    pub(in crate::rpc) fn verdict(&self) -> &VerdictCell {
        self.handle.verdict()
    }

    /// Refuses a call until the member has caught up, because its keys and its auth state may be old or missing.
    pub(super) async fn require_caught_up(&self, kind: Kind) -> Result<(), Status> {
        let has_caught_up = |verdict: Verdict| !verdict.has(Cause::CatchingUp);
        if has_caught_up(self.verdict().get()) || kind == Kind::Diagnosis {
            return Ok(());
        }
        let has_leader = || self.handle.status().leader.is_some();
        // Without a leader, another member is the better choice. A snapshot waits in case one is about to be heard.
        if (has_leader() || kind == Kind::Snapshot)
            && Box::pin(tokio::time::timeout(CATCH_UP_TIMEOUT, self.verdict().wait_for(has_caught_up)))
                .await
                .is_ok()
        {
            return Ok(());
        }
        // After quorum loss, a restarted member may hold the last copy of the data.
        let has_data = self.state.members().get(self.me).is_some();
        if kind == Kind::Snapshot && has_data && !has_leader() { Ok(()) } else { Err(status::catching_up()) }
    }

    /// Returns whether the member is sending its clients away, before a stop or a removal.
    pub(in crate::rpc) fn is_leaving(&self) -> bool {
        self.draining.is_cancelled() || self.verdict().get().has(Cause::Drained)
    }

    /// Resolves when the server must end a stream that it has admitted.
    pub(in crate::rpc) fn interrupt(
        &self,
        kind: Kind,
        requires_leader: bool,
    ) -> impl Future<Output = Status> + use<> {
        let verdict = self.verdict().clone();
        let is_endless = !matches!(kind, Kind::ChunkedRead | Kind::Snapshot);
        let needs_progress = !matches!(kind, Kind::Snapshot | Kind::Renewal);
        let leader_lost =
            if kind == Kind::Renewal { &self.renewals_lost } else { &self.leader_lost }.lock().clone();
        let draining = self.draining.clone();
        async move {
            tokio::select! {
                biased;
                () = draining.cancelled() => status::stopped(),
                () = verdict.wait_for(|verdict| verdict.has(Cause::Drained)), if is_endless => status::stopped(),
                () = leader_lost.cancelled(), if requires_leader => status::no_leader(),
                () = verdict.wait_for(|verdict| verdict.stall().is_some()), if needs_progress => {
                    RefusalCause::StalledMidway.etcdserver(kvorum_raft::Error::Stalled)
                }
            }
        }
    }

    /// Returns whether the client requires a leader.
    pub(super) fn check(
        &self,
        headers: &HeaderMap,
        is_stream: bool,
        allow_learner: bool,
    ) -> Result<bool, Status> {
        let kind = if is_stream { "stream" } else { "unary" };
        if !allow_learner {
            self.check_voter()?;
        }
        // After its removal, this member could not report the outcome.
        if self.verdict().get().has(Cause::Drained) && headers.contains_key(WILL_RETRY_HEADER) {
            return Err(status::drained());
        }
        let version =
            match headers.get(CLIENT_API_VERSION).map(|version| std::str::from_utf8(version.as_bytes())) {
                Some(Err(_)) => return Err(status::invalid_client_api_version()),
                Some(Ok(version)) => version,
                None => "unknown",
            };
        self.requests.with_label_values(&[kind, self.versions.label(version)]).inc();
        let requires_leader = requires_leader(headers);
        if requires_leader && self.handle.status().leader.is_none() {
            return Err(status::no_leader());
        }
        Ok(requires_leader)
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
pub(in crate::rpc) async fn watch_leader(gate: Weak<MemberGate>, election: Duration, clock: Arc<dyn Clock>) {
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
            if !gate.verdict().get().has(Cause::Stuck) {
                std::mem::take(&mut *gate.renewals_lost.lock()).cancel();
            }
        }
    }
}
