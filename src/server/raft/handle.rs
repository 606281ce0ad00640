//! The crate's entry point, which is usable from any thread and runtime. Its methods only delegate to the parts.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use kvorum_core::membership::{Change, Member};
use kvorum_core::recovery::Position;
use kvorum_core::space::{PeerFree, Usage};
use kvorum_core::types::{LeaseId, MemberId, Revision};
use kvorum_core::verdict::Cause;
use kvorum_state::apply::{Checkpoint, Command, State};
use kvorum_storage::wal::Wal;
use kvorum_telemetry::phases::{Phase, Wait};
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::codec::Packing;
use crate::election::transfer::LeaderTransfer;
use crate::error::{Error, Fault};
use crate::host::{self, PeerStream};
use crate::lease::batch::{LeaseClient, TimeToLive};
use crate::log::reclaim::Reclaimer;
use crate::log::{Raft, RaftExt};
use crate::membership::bootstrap::bootstrap;
use crate::membership::change::MembershipChanges;
use crate::membership::feature_level::LevelNegotiation;
use crate::membership::message::Condition;
use crate::monitor::Monitor;
use crate::node::exit::ExitSignals;
use crate::node::holds::Needed;
use crate::node::status::{Status, StatusCell};
use crate::node::tasks::Tasks;
use crate::node::verdict::VerdictCell;
use crate::peer_server::PeerServer;
use crate::pending::applied::AppliedIndex;
use crate::pending::proposals::{Proposals, Proposed};
use crate::pending::reads::Reads;
use crate::recovery::position;
use crate::repair::report::{Damaged, RepairReport, RepairStatus};
use crate::requests::admission::Admission;
use crate::requests::write_check::WriteCheck;
use crate::timing::Timing;
use crate::transfer::Transfers;
use crate::transport::peer::PeerState;
use crate::transport::peers::Peers;
use crate::types::StoredMembership;

/// A member's Raft. Cheap to clone.
#[derive(Clone)]
pub struct Handle {
    pub(crate) parts: Arc<Parts>,
}

/// What the public methods delegate to. No part can refer back to it.
pub(crate) struct Parts {
    pub timing: Timing,
    pub max_request_bytes: usize,
    pub status: StatusCell,
    pub state: State,
    pub applied_membership: watch::Sender<StoredMembership>,
    pub wal: Wal,
    pub proposals: Arc<Proposals>,
    pub reads: Arc<Reads>,
    pub applied: Arc<AppliedIndex>,
    pub peers: Arc<Peers>,
    pub exit: Arc<ExitSignals>,
    pub tasks: Tasks,
    /// Cancelled when the member has stopped.
    pub stopped: CancellationToken,
    pub monitor: Arc<Monitor>,
    pub reclaimer: Arc<Reclaimer>,
    pub server: Arc<PeerServer>,
    pub raft: Raft,
    pub transfer: Arc<LeaderTransfer>,
    pub changes: Arc<MembershipChanges>,
    pub negotiation: Arc<LevelNegotiation>,
    pub admission: Arc<Admission>,
    pub write_check: WriteCheck,
    pub leases: Arc<LeaseClient>,
    pub transfers: Arc<Transfers>,
    pub repairs: Arc<RepairReport>,
}

impl Handle {
    /// Bootstraps the cluster. Every initial member calls it with the same list. It has no effect on a member that
    /// already belongs to a cluster, so it is safe to call again after a restart.
    ///
    /// # Errors
    /// [`Error::Refused`] if this member is not in the list, or [`Error::Stopped`].
    pub async fn found(&self, members: Vec<Member>) -> Result<(), Error> {
        bootstrap(&self.parts.raft, &self.parts.peers, &self.parts.tasks, members).await
    }

    /// Proposes a command and waits until this member has applied it.
    ///
    /// # Errors
    /// After [`Error::FeatureLevelTooLow`], [`Error::TooLarge`], [`Error::TooManyRequests`] or an error about memory or
    /// space, the command was not sent. After [`Error::Rejected`], it was refused and had no effect. After any other
    /// error, it may or may not be applied.
    pub async fn propose(&self, command: Command) -> Result<Proposed, Error> {
        self.propose_holding(command, None::<()>).await
    }

    /// Like [`Handle::propose`], but drops `held` only when the proposal completes, even if the caller gives up.
    pub async fn propose_holding(
        &self,
        command: Command,
        held: Option<impl Send + 'static>,
    ) -> Result<Proposed, Error> {
        let window = self.parts.admission.admit(&command).await?;
        let permit = (window.is_some() || held.is_some()).then(|| Box::new((window, held)) as _);
        let applied = self.parts.applied.index();
        let _wait =
            Wait::begin(|| if self.parts.status.get().is_leader() { Phase::Queue } else { Phase::Leader });
        let response = self.parts.proposals.enqueue(
            command,
            self.parts.max_request_bytes,
            Packing::choose(&self.parts.state),
            permit,
        )?;
        self.parts.write_check.record_write(applied);
        response.await.unwrap_or(Err(Error::Stopped))
    }

    /// Succeeds unless writes through this member are stuck. It may write an entry without effect to find out.
    pub async fn check_writes(&self) -> Result<(), Error> {
        let Parts { write_check, status, timing, applied, proposals, .. } = &*self.parts;
        write_check.run(status.get().last_log, timing.heartbeat, applied, proposals).await
    }

    /// Renews a lease at the leader. Returns its TTL in seconds, or `None` if it does not exist.
    ///
    /// # Errors
    /// [`Error::NoLeader`], [`Error::Timeout`] or [`Error::Stopped`].
    pub fn renew_lease(&self, id: LeaseId) -> impl Future<Output = Result<Option<i64>, Error>> + use<> {
        let response = self.parts.leases.queries.push(id, true);
        async { Ok(response.await?.map(|ttl| ttl.granted)) }
    }

    /// Reads a lease's TTL from the leader. Returns `None` if the lease does not exist.
    ///
    /// # Errors
    /// As [`Handle::renew_lease`].
    pub async fn lease_time_to_live(&self, id: LeaseId) -> Result<Option<TimeToLive>, Error> {
        self.require_progress()?;
        self.parts.leases.queries.push(id, false).await
    }

    /// Returns the space of all compacted records to the file system. Reads and writes continue meanwhile.
    ///
    /// # Errors
    /// `StorageFull` if the live part of one segment does not fit on the volume, or any other disk error.
    pub async fn defragment(&self) -> io::Result<()> {
        // It continues if the caller gives up.
        let reclaimer = Arc::clone(&self.parts.reclaimer);
        self.parts.tasks.host.spawn(async move { reclaimer.defragment().await }).await?
    }

    /// Returns a consistent view of the state that this member has applied.
    ///
    /// # Errors
    /// [`Error::Stopped`].
    pub async fn checkpoint(&self) -> Result<Checkpoint, Error> {
        // This does not wait for the state machine's task, so it works on a member that has stalled.
        let state = self.parts.state.clone();
        self.parts
            .tasks
            .host
            .spawn_blocking(move || state.checkpoint())
            .await
            .ok()
            .flatten()
            .ok_or(Error::Stopped)
    }

    /// Waits until this member has applied everything that was committed at the time of the call. Concurrent callers
    /// share one round trip.
    ///
    /// # Errors
    /// [`Error::Timeout`] if no leader is confirmed in time, or [`Error::TimeoutWaitApplied`].
    pub async fn read_index(&self) -> Result<(), Error> {
        self.parts.admission.require_progress()?;
        let _wait = Wait::begin(|| Phase::ReadIndex);
        self.parts.reads.wait().await
    }

    /// Changes the membership, and returns the member list after the change.
    ///
    /// # Errors
    /// [`Error::Refused`] with the reason. After a timeout, the change may or may not be made.
    pub async fn change(&self, change: Change, condition: Condition) -> Result<Vec<Member>, Error> {
        self.parts.changes.change(&change, condition).await
    }

    /// Predicts whether the strict reconfiguration check would allow this member's removal now. It asks no other
    /// member, so the leader, which has its own connections, may decide otherwise.
    ///
    /// # Errors
    /// [`Error::Refused`].
    pub fn check_own_removal(&self) -> Result<(), Error> {
        self.parts.changes.check_own_removal()
    }

    /// Checks that the data fits a learner's quota and memory limit.
    ///
    /// # Errors
    /// [`Error::LearnerTooSmall`], or [`Error::Refused`] if the learner does not respond.
    pub async fn admit_voter(&self, learner: MemberId) -> Result<(), Error> {
        self.parts.admission.limiter.admit_voter(learner).await
    }

    /// Moves the leadership to a voter.
    ///
    /// # Errors
    /// [`Error::NotLeader`], [`Error::BadTransferee`], [`Error::TimeoutLeaderTransfer`].
    pub async fn move_leader(&self, target: MemberId) -> Result<(), Error> {
        self.parts.transfer.move_to(target, self.parts.timing.request_deadline()).await
    }

    /// Waits until the feature level is as high as the members allow, but at most for a request timeout.
    pub async fn wait_for_feature_level(&self) {
        self.parts.negotiation.wait_until_settled().await;
    }

    pub fn status(&self) -> Status {
        self.parts.monitor.current_status()
    }

    /// Returns whether this member follows a leader to which it cannot forward writes.
    pub fn is_forwarding_blocked(&self) -> bool {
        self.verdict().get().has(Cause::ForwardingBlocked)
    }

    /// Returns the current term, at less cost than [`Handle::status`].
    pub fn term(&self) -> kvorum_core::types::Term {
        self.parts.status.get().term
    }

    /// Returns how far this member's log reaches. The fields that identify the member are left empty.
    pub fn position(&self) -> Position {
        let Parts { raft, state, wal, applied_membership, .. } = &*self.parts;
        let (status, membership) = (self.status(), applied_membership.borrow().clone());
        position::of_running(raft, status, state, wal, &membership)
    }

    /// Subscribes to changes of the status.
    pub fn subscribe(&self) -> watch::Receiver<Status> {
        self.parts.status.subscribe()
    }

    /// Returns the state of the link to each other member, ordered by ID.
    pub fn peers(&self) -> Vec<PeerState> {
        self.parts.peers.states()
    }

    /// Returns the limit for a request: as in etcd, 5 s and two election timeouts.
    pub fn request_timeout(&self) -> Duration {
        self.parts.timing.request_timeout()
    }

    /// Serves a peer's connection on the Raft thread. Its unread data must begin with [`crate::PREFACE`].
    pub fn serve_peer_stream(&self, stream: kvorum_tls::Stream) {
        let (server, timing) = (Arc::clone(&self.parts.server), self.parts.timing);
        self.parts.tasks.spawn(async move {
            let address = stream.socket().remote_address().ok().flatten();
            match host::accept(stream, &timing) {
                Ok(stream) => server.serve(stream, address).await,
                Err(error) => tracing::warn!(%error, "failed to pass a peer connection to Raft"),
            }
        });
    }

    /// Like [`Handle::serve_peer_stream`], for a member from [`crate::start_simulated`].
    pub fn serve_simulated_peer(&self, stream: PeerStream, address: std::net::SocketAddr) {
        self.parts.tasks.spawn(Arc::clone(&self.parts.server).serve(stream, Some(address)));
    }

    /// Resolves when this member learns that it has been removed from the cluster.
    pub async fn removed(&self) {
        self.parts.exit.wait_for_removal().await;
    }

    /// Resolves with the reason if the leader's log contradicts entries that this member has committed. The member
    /// accepts no more entries and must stop serving.
    pub async fn diverged(&self) -> String {
        self.parts.exit.diverged.wait().await.clone()
    }

    /// Resolves with the reason if another process runs as this member at its registered address. This one must stop,
    /// and its data directory must never be started in this epoch again.
    pub async fn copied(&self) -> String {
        self.parts.exit.copied.wait().await.clone()
    }

    pub fn repair_status(&self) -> RepairStatus {
        self.parts.repairs.status()
    }

    /// Counts the repair that a [`crate::CheckpointFetch`] made before this start.
    pub fn record_fetched_checkpoint(&self, damage: &str) {
        self.parts.repairs.record(Damaged::Checkpoint, damage.to_owned());
    }

    /// Returns this member's verdict, to which the server adds the causes that it detects.
    pub fn verdict(&self) -> &VerdictCell {
        &self.parts.admission.verdict
    }

    /// Fails while this member has stalled.
    pub fn require_progress(&self) -> Result<(), Error> {
        self.parts.admission.require_progress()
    }

    /// Returns what the user can do, while this process waits to be admitted away from its registered address.
    pub fn move_advice(&self) -> Option<String> {
        self.parts.server.moves.advice()
    }

    /// Returns this process's peer URLs, if it is not at its registered ones.
    pub fn away_at(&self) -> Option<String> {
        let dialer = &self.parts.server.moves.dialer;
        let is_away = dialer.is_away() && !dialer.placement.borrow().has_found_itself;
        is_away.then(|| dialer.identity.peer_urls.join(","))
    }

    /// Waits until this process has looked for itself at its registered URL, so that [`Self::away_at`] is known.
    pub async fn wait_for_address_check(&self) {
        self.parts.server.moves.dialer.own_address_checked.cancelled().await;
    }

    /// Returns the highest revision that has existed for `age` of the cluster's running time, if one is known.
    pub fn revision_older_than(&self, age: Duration) -> Option<Revision> {
        let (running, revision) = (self.parts.monitor.running.read(), self.parts.state.store().revision());
        let then = (running.at_stamp + running.since_stamp).checked_sub(age)?;
        self.parts.state.timeline().revision_at(then.as_millis().try_into().ok()?, revision)
    }

    /// Returns the use of this member's quota, disk and memory.
    pub fn limits(&self) -> Vec<Usage> {
        self.parts.admission.limiter.limits()
    }

    /// Returns what stops this member's writes although its volumes have free bytes, and what to do about it.
    pub fn hidden_disk_limit(&self) -> Option<&'static str> {
        self.parts.admission.limiter.hidden_disk_limit()
    }

    /// Returns what is left of the quota, the disk and the index memory, each on the voter that has the least.
    pub fn free_space(&self) -> kvorum_state::tenant::Free {
        self.parts.admission.limiter.free_space()
    }

    /// Returns whether [`Self::free_space`] covers every voter that responds.
    pub fn knows_free_space(&self) -> bool {
        self.parts.admission.limiter.knows_free_space()
    }

    /// Asks the other voters for their limits. If there is a leader, it waits for about one election timeout at most.
    pub async fn learn_free_space(&self) {
        self.parts.admission.limiter.learn_free_space().await;
    }

    /// Returns the free space of a peer, unless it is silent or has not measured it yet.
    pub async fn peer_free_space(&self, peer: MemberId) -> Option<PeerFree> {
        self.parts.admission.limiter.peer_free_space(peer).await
    }

    /// Raises this member's NOSPACE alarm, because a write does not fit its quota.
    ///
    /// # Errors
    /// Fails if the alarm cannot be committed.
    pub async fn raise_quota_alarm(&self, quota_bytes: u64, size_bytes: u64) -> Result<(), Error> {
        self.parts.admission.require_progress()?;
        self.parts.admission.limiter.raise_quota_alarm(quota_bytes, size_bytes).await
    }

    /// Records that a reader needs the history from `revision` on.
    pub fn hold_history(&self, reader: u64, revision: Revision) {
        self.parts.admission.limiter.hold_history(reader, revision);
    }

    /// Asks all voters which history their readers need. Learners serve none.
    pub async fn needed_history(&self) -> Needed {
        let others = self.parts.admission.limiter.other_voters();
        let reports = self.parts.peers.ask_fitness(others.clone()).await;
        let own = self.parts.admission.limiter.needed_history();
        others
            .iter()
            .map(|id| reports.get(id).map_or(Needed::UNKNOWN, |report| report.needed))
            .fold(own, Needed::and)
    }

    /// Resolves when this member cannot continue, for example after a failed WAL sync. The process must then exit.
    pub async fn fault(&self) -> Fault {
        self.parts.exit.wait_for_fault().await
    }

    /// Stops this member. A leader first tries for `transfer_timeout` to transfer its leadership. Every waiting request
    /// fails with [`Error::Stopped`].
    pub async fn shutdown(&self, transfer_timeout: Duration) {
        let parts = &self.parts;
        if parts.status.get().is_leader() && parts.raft.voters().len() > 1 {
            let outcome = parts.transfer.move_to_best(Instant::now() + transfer_timeout).await;
            if let Err(error) = outcome {
                tracing::warn!(%error, "leadership transfer failed");
            }
        }
        parts.tasks.stop.cancel();
        parts.stopped.cancelled().await;
    }
}
