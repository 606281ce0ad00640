//! What the tasks of one member's Raft thread share, and what its [`crate::Handle`] reaches.

use std::collections::BTreeSet;
use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use kvorum_core::clock::WallClock;
use kvorum_core::recovery::Epoch;
use kvorum_core::types::{ClusterId, MemberId, Revision};
use kvorum_state::apply::{self, Command, Envelope, ProposalId};
use kvorum_state::engine::Engine;
use kvorum_state::mvcc::Event;
use kvorum_storage::Checkpoints;
use kvorum_storage::wal::Wal;
use kvorum_telemetry::metrics::Metrics;
use openraft::async_runtime::watch::WatchReceiver;
use tokio::sync::{Mutex, Notify, OwnedSemaphorePermit, SetOnce, oneshot, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::election::campaign::ElectionTimer;
use crate::election::failover::Campaigns;
use crate::election::vote_floor::VoteFloor;
use crate::error::{Error, Fault};
use crate::host::Host;
use crate::log::reclaim::Maintenance;
use crate::log::retention::Retention;
use crate::log::store::CommittedHint;
use crate::log::sync_gate::Flushed;
use crate::monitor::{LeaderClock, Status};
use crate::node::levels::LevelStore;
use crate::pending::applied::Applied;
use crate::pending::proposals::{Proposals, Proposed};
use crate::requests::leadership::{Led, Promise};
use crate::requests::read_index::Reads;
use crate::resources::capacity::Capacity;
use crate::resources::flow_control::Window;
use crate::transport::Names;
use crate::transport::peer::Peers;
use crate::types::{Raft, StoredMembership, client_index};
use crate::{Timing, codec, lease};

/// Told of every applied change, mostly on the Raft thread: it must be cheap and never wait.
pub type OnApplied = Box<dyn Fn(Revision, &[Event]) + Send + Sync>;

pub(crate) struct Shared {
    pub me: MemberId,
    pub cluster: ClusterId,
    /// Which life of the cluster this is; members of another one are refused.
    pub epoch: Epoch,
    /// The members of other epochs that were refused.
    pub strangers: parking_lot::Mutex<Vec<(MemberId, Epoch)>>,
    pub levels: LevelStore,
    pub timing: Timing,
    /// Shown to the peers, and compared with theirs.
    pub wall_clock: WallClock,
    pub max_request_bytes: usize,
    /// Only whoever manages the membership may change it (`--kvorum-managed-membership`).
    pub managed_membership: bool,
    /// The Raft thread's runtime; everything that talks to peers runs there.
    pub host: Host,
    pub state: apply::State,
    pub wal: Wal,
    pub checkpoints: Checkpoints,
    pub engine: Arc<Engine>,
    pub maintenance: Maintenance,
    pub capacity: Capacity,
    pub window: Window,
    pub names: Names,
    pub tls: kvorum_tls::Connector,
    pub metrics: Metrics,
    pub applied: Applied,
    pub proposals: Proposals,
    pub reads: Reads,
    pub lease_batches: lease::Batches,
    pub lease_timers: lease::Timers,
    pub promise: Promise,
    pub election_timer: ElectionTimer,
    pub retention: Retention,
    pub peer_urls: Vec<String>,
    pub led: Led,
    pub peers: Peers,
    pub status: watch::Sender<Status>,
    pub leader_clock: LeaderClock,
    pub campaigns: Campaigns,
    pub vote_floor: VoteFloor,
    /// The last applied membership; connections look again whom they talk to when it moves.
    pub memberships: watch::Sender<StoredMembership>,
    pub removed: watch::Sender<bool>,
    pub fault: watch::Sender<Option<Fault>>,
    /// Why this member's committed log differs from the leader's.
    pub diverged: SetOnce<String>,
    pub committed_hint: CommittedHint,
    pub flushed: Flushed,
    /// So much of the log stays behind a checkpoint, for members that lag.
    pub catchup_entries: u64,
    pub checkpoint_due: Notify,
    /// Checkpoints that are on their way to other members.
    pub sending: AtomicUsize,
    /// Membership changes are decided one at a time.
    pub changing: Mutex<()>,
    pub stop: CancellationToken,
    /// Cancelled when the Raft thread has ended.
    pub stopped: CancellationToken,
    pub raft: OnceLock<Raft>,
}

impl Shared {
    /// The consensus engine; absent only while it is being started.
    pub(crate) fn raft(&self) -> Result<&Raft, Error> {
        self.raft.get().ok_or(Error::Stopped)
    }

    /// Proposes a command of at most `bytes_max` and waits until this member has applied it.
    pub(crate) async fn propose(&self, command: Command, bytes_max: usize) -> Result<Proposed, Error> {
        self.propose_with_permit(command, bytes_max, None).await
    }

    /// Like [`Self::propose`]. The permit is held until the proposal completes, even if the caller gives up.
    pub(crate) async fn propose_with_permit(
        &self,
        command: Command,
        bytes_max: usize,
        permit: Option<OwnedSemaphorePermit>,
    ) -> Result<Proposed, Error> {
        self.enqueue(command, bytes_max, permit)?.await.unwrap_or(Err(Error::Stopped))
    }

    /// Queues a proposal. Proposals enter the log in this order, unless they have to be sent again.
    pub(crate) fn enqueue(
        &self,
        command: Command,
        bytes_max: usize,
        permit: Option<OwnedSemaphorePermit>,
    ) -> Result<oneshot::Receiver<Result<Proposed, Error>>, Error> {
        let sequence = self.proposals.next_sequence();
        let envelope = Envelope { id: ProposalId { origin: self.me, sequence }, command }.encode();
        if envelope.len() > bytes_max {
            return Err(Error::TooLarge);
        }
        Ok(self.proposals.add(sequence, codec::proposal(&envelope), permit))
    }

    /// Starts blocking work on the storage engine in another thread.
    pub(crate) fn with_engine<T, F>(&self, work: F) -> impl Future<Output = io::Result<T>> + use<T, F>
    where
        T: Send + 'static,
        F: FnOnce(&Engine) -> io::Result<T> + Send + 'static,
    {
        let engine = Arc::clone(&self.engine);
        let task = self.host.spawn_blocking(move || work(&engine));
        async { task.await? }
    }

    /// How long a request may take: etcd's rule, disk and network within 5 s, and two elections.
    pub(crate) fn request_timeout(&self) -> Duration {
        Duration::from_secs(5) + 2 * self.timing.election
    }

    pub(crate) fn request_deadline(&self) -> Instant {
        Instant::now() + self.request_timeout()
    }

    /// The last position that this member knows to be committed, as clients count.
    pub(crate) fn committed(&self) -> u64 {
        let committed = |raft: &Raft| client_index(raft.data_metrics().borrow_watched().cluster_committed);
        self.raft.get().map_or(0, committed)
    }

    /// Returns the voters that Raft counts now. The applied member list can lag behind them.
    pub(crate) fn voters(&self) -> BTreeSet<MemberId> {
        let voters = |raft: &Raft| raft.metrics().borrow_watched().membership_config.voter_ids().collect();
        self.raft.get().map(voters).unwrap_or_default()
    }

    pub(crate) fn status(&self) -> Status {
        *self.status.borrow()
    }

    /// The leader of `term` did not take these proposals and never will. They wait for the next one,
    /// unless that one leads already.
    pub(crate) fn refused(&self, term: u64, sequences: impl IntoIterator<Item = u64>) {
        self.proposals.refused(term, sequences);
        let status = self.status();
        if status.term.0 > term && status.leader.is_some() {
            self.proposals.unpark();
        }
    }

    pub(crate) fn membership_applied(&self, membership: &StoredMembership) {
        self.memberships.send_replace(membership.clone());
    }

    pub(crate) fn met_other_epoch(&self) {
        self.metrics.own.other_epoch.inc();
    }

    /// This member learnt that it does not belong to the cluster any more.
    pub(crate) fn removed(&self) {
        if !self.removed.send_replace(true) {
            tracing::warn!(member = %self.me, "this member has been removed from the cluster");
        }
    }

    pub(crate) fn fail(&self, reason: String) {
        self.fault.send_if_modified(|fault| {
            let first = fault.is_none();
            if first {
                tracing::error!(reason, "consensus stopped by a fault");
                *fault = Some(Fault(reason));
            }
            first
        });
    }

    /// Runs a task on the Raft thread until the member stops.
    pub(crate) fn spawn(self: &Arc<Self>, task: impl Future<Output = ()> + Send + 'static) {
        let stop = self.stop.clone();
        self.host.spawn(async move {
            tokio::select! {
                () = stop.cancelled() => {}
                () = task => {}
            }
        });
    }
}

/// Tells that a checkpoint is on its way to another member, until it is dropped.
pub(crate) struct Sending(Arc<Shared>);

impl Sending {
    pub(crate) fn begin(shared: &Arc<Shared>) -> Sending {
        shared.sending.fetch_add(1, Ordering::Relaxed);
        Sending(Arc::clone(shared))
    }
}

impl Drop for Sending {
    fn drop(&mut self) {
        self.0.sending.fetch_sub(1, Ordering::Relaxed);
    }
}
