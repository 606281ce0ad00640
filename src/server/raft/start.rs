//! Starting a member's Raft on a thread of its own.

use std::sync::mpsc;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use kvorum_core::clock::WallClock;
use kvorum_core::recovery::Epoch;
use kvorum_core::types::{ClusterId, MemberId};
use kvorum_state::apply::Applier;
use kvorum_state::engine::Engine;
use kvorum_storage::Checkpoints;
use kvorum_storage::wal::{Recovered, Wal};
use kvorum_telemetry::metrics::Metrics;
use openraft::{Config, SnapshotPolicy, StepDownPolicy};
use tokio::sync::{Mutex, Notify, watch};
use tokio_util::sync::CancellationToken;

use crate::election::{campaign as election, failover, heartbeat};
use crate::error::StartError;
use crate::handle::Handle;
use crate::host::{Host, Simulator};
use crate::log::state_machine::StateMachine;
use crate::log::store::LogStore;
use crate::log::{reclaim as maintenance, retention};
use crate::membership::{feature_level, promotion as admit};
use crate::node::levels::{FeatureLevels, LevelStore};
use crate::pending::applied::Applied;
use crate::pending::proposals::Proposals;
use crate::pending::waker as courier;
use crate::pending::waker::Courier;
use crate::recovery::{format, salvage};
use crate::requests::{read_index, submit};
use crate::resources::capacity;
use crate::resources::capacity::{Capacity, Resources};
use crate::resources::flow_control::Window;
use crate::shared::{OnApplied, Shared};
use crate::timing::Timing;
use crate::transport::{Names, Network};
use crate::types::{Raft, client_index};
use crate::{codec, lease, monitor as status};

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
    /// If set, the member raises NOSPACE before it exhausts them.
    pub resources: Option<Resources>,
    pub on_applied: OnApplied,
    /// The URLs that this member advertises now. Peers try them beside those in the member list.
    pub peer_urls: Vec<String>,
    pub names: Names,
    /// Secures connections to `https` and `unixs` peers.
    pub tls: kvorum_tls::Connector,
    pub metrics: Metrics,
}

/// Restores what the disk holds, applies the log up to what is known to be committed, and starts.
/// Blocks until that is done, so that nothing older than before the restart is ever served.
///
/// # Errors
/// When the checkpoint or the log cannot be read, or the timing makes no sense.
pub fn start(start: Start) -> Result<Handle, StartError> {
    let config = config(&start)?;
    let callers = Callers::on(Host::current());
    let (tell, told) = mpsc::channel();
    Host::spawn_thread("raft", move |built| match built {
        Ok((runtime, host)) => runtime.block_on(run(start, config, host, &callers, &tell)),
        // The receiver waits for exactly one message.
        Err(error) => drop(tell.send(Err(StartError::Thread(error)))),
    })
    .map_err(StartError::Thread)?;
    told.recv().unwrap_or_else(|_| Err(StartError::Raft("the Raft thread exited".into())))
}

/// Like [`start`], but runs the member on the caller's runtime and on a simulated machine.
#[doc(hidden)]
pub async fn start_simulated(start: Start, simulator: Arc<dyn Simulator>) -> Result<Handle, StartError> {
    let (config, host) = (config(&start)?, Host::simulated(simulator));
    let shared = open(start, config, host.clone(), &Callers::on(Some(host.clone()))).await?;
    let handle = Handle { shared: Arc::clone(&shared) };
    host.spawn(async move { close_when_stopped(&shared).await });
    Ok(handle)
}

/// The thread that starts the member, and calls it.
struct Callers {
    courier: Courier,
    host: Option<Host>,
}

impl Callers {
    fn on(host: Option<Host>) -> Self {
        Self { courier: host.as_ref().map(Courier::to).unwrap_or_default(), host }
    }
}

type Tell = mpsc::Sender<Result<Handle, StartError>>;

/// The Raft thread: open, tell how that went, work until stopped.
async fn run(start: Start, config: Config, host: Host, callers: &Callers, tell: &Tell) {
    match open(start, config, host, callers).await {
        Ok(shared) => {
            // The starter waits for exactly one message.
            let _ = tell.send(Ok(Handle { shared: Arc::clone(&shared) }));
            close_when_stopped(&shared).await;
        }
        Err(error) => drop(tell.send(Err(error))),
    }
}

/// Opens the log store and the state machine, and checks that they fit together.
pub(crate) fn open_storage(
    mut start: Start,
    host: Host,
    courier: &Courier,
) -> Result<(Arc<Shared>, LogStore, StateMachine), StartError> {
    let levels = LevelStore::new(start.feature_levels.clone());
    let log = LogStore::open(host.clone(), start.wal.clone(), &start.recovered, levels.clone())
        .map_err(StartError::Log)?;
    let engine =
        Engine::open(start.checkpoints.clone(), &mut start.applier, None).map_err(StartError::Checkpoint)?;
    let shared = share(&start, host, courier, &log, levels, engine);
    let state_machine =
        StateMachine::open(start.applier, start.snapshot_count, Arc::clone(&shared), start.on_applied)
            .map_err(StartError::Checkpoint)?;
    if salvage::has_gap(&start.recovered, state_machine.last()) {
        return Err(StartError::Checkpoint(codec::bad(salvage::NO_CHECKPOINT.to_owned())));
    }
    format::check_entries(client_index(state_machine.last()), |range, bytes| start.wal.read(range, bytes))
        .map_err(StartError::Log)?;
    Ok((shared, log, state_machine))
}

async fn open(
    start: Start,
    config: Config,
    host: Host,
    callers: &Callers,
) -> Result<Arc<Shared>, StartError> {
    let (pre_vote, has_resources) = (start.pre_vote, start.resources.is_some());
    let (shared, log, state_machine) = open_storage(start, host, &callers.courier)?;
    // Replaying the WAL writes the values after the checkpoint again, so their old segments must go first.
    shared.engine.segments().remove_unused().map_err(StartError::Checkpoint)?;
    let network = Network(Arc::clone(&shared));
    let raft = Raft::new(shared.me, Arc::new(config), network, log, state_machine).await;
    let raft = raft.map_err(|error| StartError::Raft(error.to_string()))?;
    // Set once, here.
    let _ = shared.raft.set(raft);
    shared.spawn(status::follow(Arc::clone(&shared)));
    shared.spawn(heartbeat::run(Arc::clone(&shared)));
    shared.spawn(submit::run(Arc::clone(&shared)));
    shared.spawn(read_index::run(Arc::clone(&shared)));
    courier::ring_for_readers(&shared, callers.host.as_ref());
    let beside_callers = callers.host.as_ref().unwrap_or(&shared.host);
    beside_callers.spawn(lease::send_batches(Arc::clone(&shared), beside_callers.clone()));
    shared.spawn(lease::expire_leases(Arc::clone(&shared)));
    shared.spawn(lease::commit_ticks(Arc::clone(&shared)));
    shared.spawn(failover::run(Arc::clone(&shared)));
    shared.spawn(admit::run(Arc::clone(&shared)));
    shared.spawn(feature_level::run(Arc::clone(&shared)));
    shared.spawn(election::run(Arc::clone(&shared), pre_vote));
    shared.spawn(maintenance::run_flushes(Arc::clone(&shared)));
    shared.spawn(maintenance::run_reclaims(Arc::clone(&shared)));
    shared.spawn(retention::limit_wal(Arc::clone(&shared)));
    shared.spawn(retention::make_checkpoints(Arc::clone(&shared)));
    if has_resources {
        shared.spawn(capacity::monitor(Arc::clone(&shared)));
    }
    Ok(shared)
}

fn share(
    start: &Start,
    host: Host,
    courier: &Courier,
    log: &LogStore,
    levels: LevelStore,
    engine: Engine,
) -> Arc<Shared> {
    let resources = start.resources.clone().unwrap_or_default();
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
        state: start.applier.state(),
        wal: start.wal.clone(),
        checkpoints: start.checkpoints.clone(),
        engine: Arc::new(engine),
        maintenance: Default::default(),
        window: Window::new(resources.memory_bytes, start.wal.budget_bytes()),
        capacity: Capacity::new(resources),
        names: start.names.clone(),
        tls: start.tls.clone(),
        metrics: start.metrics.clone(),
        applied: Applied::new(courier.clone()),
        proposals: Proposals::new(courier.clone(), host.random()),
        lease_batches: lease::Batches::new(),
        lease_timers: Default::default(),
        reads: Default::default(),
        promise: log.promise(),
        election_timer: log.election_timer(),
        retention: Default::default(),
        peer_urls: start.peer_urls.clone(),
        led: Default::default(),
        peers: Default::default(),
        status: watch::Sender::new(status::Status { me: start.me, ..Default::default() }),
        leader_clock: Default::default(),
        campaigns: Default::default(),
        vote_floor: Default::default(),
        memberships: Default::default(),
        removed: watch::Sender::new(false),
        fault: watch::Sender::new(None),
        diverged: Default::default(),
        committed_hint: log.hint(),
        flushed: log.flushed(),
        catchup_entries: start.catchup_entries,
        checkpoint_due: Notify::new(),
        sending: Default::default(),
        changing: Mutex::new(()),
        stop: CancellationToken::new(),
        stopped: CancellationToken::new(),
        raft: OnceLock::new(),
        host,
    })
}

/// What one append brings over.
pub(crate) const APPEND_ENTRIES_MAX: u64 = 4096;

async fn close_when_stopped(shared: &Shared) {
    shared.stop.cancelled().await;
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
    // `heartbeat` and `election` run the timers. openraft uses the three intervals only as the heartbeat timeout,
    // the vote timeout and the leader lease. All should be one election timeout, but must be ascending.
    let heartbeat_timeout = heartbeat.max(election.saturating_sub(2));
    let config = Config {
        enable_heartbeat: false,
        enable_elect: false,
        heartbeat_interval: heartbeat_timeout,
        election_timeout_min: heartbeat_timeout + 1,
        election_timeout_max: election,
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: start.catchup_entries,
        max_payload_entries: APPEND_ENTRIES_MAX,
        enable_pre_vote: Some(start.pre_vote),
        enable_leader_restore: Some(false),
        removed_leader_step_down: StepDownPolicy::After(20),
        install_snapshot_timeout: millis(start.timing.install_timeout()),
        // A follower that restarts on an older copy of its data catches up.
        allow_log_reversion: Some(true),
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
