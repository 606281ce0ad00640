//! Starting a member's Raft on a thread of its own.

use std::sync::atomic::Ordering;
use std::sync::mpsc;
use std::sync::{Arc, OnceLock};
use std::thread;
use std::time::Duration;

use kvorum_core::clock::WallClock;
use kvorum_core::recovery::Epoch;
use kvorum_core::types::{ClusterId, MemberId};
use kvorum_state::apply::Applier;
use kvorum_storage::Checkpoints;
use kvorum_storage::wal::{Recovered, Wal};
use kvorum_telemetry::metrics::Metrics;
use openraft::{Config, SnapshotPolicy, StepDownPolicy};
use tokio::runtime;
use tokio::sync::{Mutex, Notify, watch};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::applied::Applied;
use super::courier::Courier;
use super::error::StartError;
use super::handle::Handle;
use super::level_store::{FeatureLevels, LevelStore};
use super::log_store::LogStore;
use super::proposals::Proposals;
use super::shared::{OnApplied, Shared};
use super::state_machine::StateMachine;
use super::transport::{Names, Network};
use super::types::{Raft, client_index};
use super::{
    admit, codec, courier, failover, feature_level, format, heartbeat, read_index, salvage, status, submit,
};

/// How often a leader shows itself, and how long its silence is borne (`--heartbeat-interval`,
/// `--election-timeout`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    pub heartbeat: Duration,
    /// An election begins one to two of these after the last heartbeat.
    pub election: Duration,
}

impl Timing {
    /// Time to resolve a name, and as much again to connect and be welcomed.
    pub(super) fn dial_timeout(&self) -> Duration {
        self.election.max(Duration::from_secs(1))
    }

    /// For how long the answer to a heartbeat counts. Without any for an election timeout a leader takes no writes, so this
    /// is as long as any way there and back with which such an election timeout works.
    fn heartbeat_patience(&self) -> Duration {
        self.heartbeat.max(self.election / 3)
    }

    /// How long a link may be silent before it counts as dead. Generous, for a busy machine is not a
    /// dead one: elections do not hang on it.
    pub(super) fn link_patience(&self) -> Duration {
        (3 * self.election).max(Duration::from_secs(3))
    }

    pub(super) fn ping_interval(&self) -> Duration {
        self.election / 2
    }
}

/// Everything a member's Raft stands on.
pub struct Start {
    pub me: MemberId,
    pub cluster: ClusterId,
    /// Which life of the cluster it is.
    pub epoch: Epoch,
    pub wal: Wal,
    pub recovered: Recovered,
    pub checkpoints: Checkpoints,
    /// Empty; the newest checkpoint is restored into it here.
    pub applier: Applier,
    pub timing: Timing,
    pub wall_clock: WallClock,
    /// Applied entries after which a checkpoint is made (`--snapshot-count`).
    pub snapshot_count: u64,
    /// Entries kept behind a checkpoint for members that lag (`--experimental-snapshot-catchup-entries`).
    pub catchup_entries: u64,
    pub pre_vote: bool,
    /// Largest encoded proposal (`--max-request-bytes`).
    pub max_request_bytes: usize,
    /// Only whoever manages the membership may change it (`--kvorum-managed-membership`).
    pub managed_membership: bool,
    pub feature_levels: FeatureLevels,
    pub on_applied: OnApplied,
    pub names: Names,
    pub metrics: Metrics,
}

/// Restores what the disk holds, applies the log up to what is known to be committed, and starts.
/// Blocks until that is done, so that nothing older than before the restart is ever served.
///
/// # Errors
/// When the checkpoint or the log cannot be read, or the timing makes no sense.
pub fn start(start: Start) -> Result<Handle, StartError> {
    let config = config(&start)?;
    let callers = Callers { courier: Courier::here(), runtime: runtime::Handle::try_current().ok() };
    let (tell, told) = mpsc::channel();
    let body = move || match runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime.block_on(run(start, config, &callers, &tell)),
        // The receiver waits for exactly one message.
        Err(error) => drop(tell.send(Err(StartError::Thread(error)))),
    };
    thread::Builder::new().name("raft".into()).spawn(body).map_err(StartError::Thread)?;
    told.recv().unwrap_or_else(|_| Err(StartError::Raft("the Raft thread exited".into())))
}

/// The thread that starts the member, and calls it.
struct Callers {
    courier: Courier,
    runtime: Option<runtime::Handle>,
}

type Tell = mpsc::Sender<Result<Handle, StartError>>;

/// The Raft thread: open, tell how that went, work until stopped.
async fn run(start: Start, config: Config, callers: &Callers, tell: &Tell) {
    match open(start, config, callers).await {
        Ok(shared) => {
            // The starter waits for exactly one message.
            let _ = tell.send(Ok(Handle { shared: Arc::clone(&shared) }));
            shared.stop.cancelled().await;
            close(&shared).await;
        }
        Err(error) => drop(tell.send(Err(error))),
    }
}

async fn open(start: Start, config: Config, callers: &Callers) -> Result<Arc<Shared>, StartError> {
    let levels = LevelStore::new(start.feature_levels.clone());
    let log = LogStore::open(start.wal.clone(), &start.recovered, levels.clone()).map_err(StartError::Log)?;
    let shared = share(&start, &callers.courier, &log, levels);
    let state_machine = StateMachine::open(
        start.applier,
        start.checkpoints,
        start.snapshot_count,
        Arc::clone(&shared),
        start.on_applied,
    )
    .map_err(StartError::Checkpoint)?;
    if salvage::has_gap(&start.recovered, state_machine.last()) {
        return Err(StartError::Checkpoint(codec::bad(salvage::NO_CHECKPOINT.to_owned())));
    }
    format::check_entries(client_index(state_machine.last()), |range, bytes| start.wal.read(range, bytes))
        .map_err(StartError::Log)?;
    let network = Network(Arc::clone(&shared));
    let raft = Raft::new(start.me, Arc::new(config), network, log, state_machine).await;
    let raft = raft.map_err(|error| StartError::Raft(error.to_string()))?;
    // Set once, here.
    let _ = shared.raft.set(raft);
    shared.spawn(status::follow(Arc::clone(&shared)));
    shared.spawn(heartbeat::run(Arc::clone(&shared)));
    shared.spawn(submit::run(Arc::clone(&shared)));
    shared.spawn(read_index::run(Arc::clone(&shared)));
    courier::ring_for_readers(&shared, callers.runtime.as_ref());
    shared.spawn(failover::run(Arc::clone(&shared)));
    shared.spawn(admit::run(Arc::clone(&shared)));
    shared.spawn(feature_level::run(Arc::clone(&shared)));
    shared.spawn(make_checkpoints(Arc::clone(&shared)));
    Ok(shared)
}

fn share(start: &Start, courier: &Courier, log: &LogStore, levels: LevelStore) -> Arc<Shared> {
    Arc::new(Shared {
        me: start.me,
        cluster: start.cluster,
        epoch: start.epoch.clone(),
        strangers: Default::default(),
        levels,
        timing: start.timing,
        wall_clock: start.wall_clock.clone(),
        max_request_bytes: start.max_request_bytes.min(codec::ENVELOPE_BYTES_MAX),
        managed_membership: start.managed_membership,
        runtime: runtime::Handle::current(),
        state: start.applier.state(),
        wal: start.wal.clone(),
        checkpoints: start.checkpoints.clone(),
        names: start.names.clone(),
        metrics: start.metrics.clone(),
        applied: Applied::new(courier.clone()),
        proposals: Proposals::new(courier.clone()),
        reads: Default::default(),
        promise: log.promise(),
        led: Default::default(),
        peers: Default::default(),
        status: watch::Sender::new(status::Status { me: start.me, ..Default::default() }),
        leader_clock: Default::default(),
        campaigns: Default::default(),
        memberships: Default::default(),
        removed: watch::Sender::new(false),
        fault: watch::Sender::new(None),
        committed_hint: log.hint(),
        flushed: log.flushed(),
        catchup_entries: start.catchup_entries,
        checkpoint_due: Notify::new(),
        sending: Default::default(),
        changing: Mutex::new(()),
        stop: CancellationToken::new(),
        stopped: CancellationToken::new(),
        raft: OnceLock::new(),
    })
}

/// What one append brings over.
pub(super) const APPEND_ENTRIES_MAX: u64 = 4096;

/// Nobody waits longer for a checkpoint to arrive.
const SENT_WITHIN: Duration = Duration::from_secs(600);

/// Asks openraft for a checkpoint whenever the state machine says one is due. openraft drops the log
/// behind it, but for the entries that it keeps for members that lag. Whoever is being sent the last one needs what came
/// after it: without that it would be sent the next one, and so on for as long as clients write (etcd waits, too).
async fn make_checkpoints(shared: Arc<Shared>) {
    loop {
        shared.checkpoint_due.notified().await;
        let since = Instant::now();
        // The log grows meanwhile.
        while shared.sending.load(Ordering::Relaxed) > 0
            && since.elapsed() < SENT_WITHIN
            && !shared.checkpoints.is_short()
        {
            sleep(shared.timing.election).await;
        }
        let Ok(raft) = shared.raft() else { return };
        if raft.trigger().snapshot().await.is_err() {
            return;
        }
    }
}

async fn close(shared: &Shared) {
    if let Ok(raft) = shared.raft() {
        // An error means that its task is gone already.
        let _ = raft.shutdown().await;
    }
    if let Err(error) = shared.committed_hint.settle().await {
        tracing::warn!(%error, "failed to save the commit index");
    }
    shared.peers.close();
    shared.proposals.stop();
    shared.reads.stop();
    shared.applied.stop();
    shared.stopped.cancel();
}

fn config(start: &Start) -> Result<Config, StartError> {
    let millis = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    let (heartbeat, election) = (millis(start.timing.heartbeat), millis(start.timing.election));
    let patience = millis(start.timing.heartbeat_patience());
    let config = Config {
        // openraft gives an answer no more time than there is between two of its heartbeats, so these are ours.
        enable_heartbeat: false,
        heartbeat_interval: patience,
        // An election begins `max` plus a random time between `min` and `max` after the last
        // heartbeat. `min` is also how long openraft waits for a vote, which costs the voter a sync:
        // on a slow disk one heartbeat interval would be too little.
        election_timeout_min: patience + 1,
        election_timeout_max: election,
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: start.catchup_entries,
        max_payload_entries: APPEND_ENTRIES_MAX,
        enable_pre_vote: Some(start.pre_vote),
        enable_leader_restore: Some(false),
        removed_leader_step_down: StepDownPolicy::After(20),
        install_snapshot_timeout: 600_000,
        // Each advance of the commit index waits here while one long entry is applied. When it is full, openraft
        // stands still, heartbeats included.
        state_machine_channel_size: Some(1 << 20),
        ..Config::default()
    };
    config.validate().map_err(|error| StartError::Timing {
        heartbeat_ms: heartbeat,
        election_ms: election,
        reason: error.to_string(),
    })
}
