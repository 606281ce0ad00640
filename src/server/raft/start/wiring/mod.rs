//! Builds the parts, gives each what it uses, and starts their tasks. No other module knows all of them.
//!
//! openraft is created from the log store, the state machine and the network, so those and everything under them are
//! built first. The parts that call openraft follow.

mod parts;
mod tasks;

use std::sync::{Arc, OnceLock};

use kvorum_core::clock::WallClock;
use kvorum_core::space::memory::Part;
use kvorum_core::types::MemberId;
use kvorum_state::apply::State;
use kvorum_state::engine::Engine;
use kvorum_storage::Checkpoints;
use kvorum_storage::wal::Wal;
use kvorum_telemetry::metrics::Metrics;
use openraft::Config;
use tokio::sync::{Mutex, watch};
use tokio_util::sync::CancellationToken;

use super::options::Start;
use crate::codec;
use crate::error::StartError;
use crate::handle::Handle;
use crate::host::Host;
use crate::lease::timers::LeaseTimers;
use crate::log::disk_reads::DiskReads;
use crate::log::replay::replay;
use crate::log::state_machine::{ApplyContext, StateMachine};
use crate::log::store::{CommitHint, LogStore, VoteStore};
use crate::log::sync_gate::SyncGate;
use crate::log::{Raft, checkpoint};
use crate::node::election_timer::{ElectionTimer, LeaderContact};
use crate::node::exit::ExitSignals;
use crate::node::fitness::FitnessCell;
use crate::node::leader_commit::LeaderCommit;
use crate::node::levels::LevelStore;
use crate::node::running_time::RunningClock;
use crate::node::status::StatusCell;
use crate::node::tasks::Tasks;
use crate::node::verdict::VerdictCell;
use crate::pending::applied::AppliedIndex;
use crate::pending::proposals::Proposals;
use crate::pending::reads::Reads;
use crate::pending::unpacked::UnpackedEntries;
use crate::pending::waker::BatchWaker;
use crate::recovery::{format, salvage};
use crate::replication::append::AppendContext;
use crate::replication::lag::LagPolicy;
use crate::replication::network::{ClientFactory, Network};
use crate::replication::snapshot::SnapshotSender;
use crate::resources::capacity::Capacity;
use crate::resources::engine::AsyncEngine;
use crate::resources::flush::Flusher;
use crate::resources::wal_pressure::WalPressure;
use crate::timing::Timing;
use crate::transfer::Transfers;
use crate::transport::control::ControlContext;
use crate::transport::dial::{Dialer, Identity};
use crate::transport::forward::ForwardContext;
use crate::transport::leaderships::Leaderships;
use crate::transport::peers::Peers;
use crate::types::{StoredMembership, client_index};

/// The runtime that starts the member, and from which most requests come.
pub(crate) struct Callers {
    waker: BatchWaker,
    host: Option<Host>,
}

impl Callers {
    pub(crate) fn on(host: Option<Host>) -> Self {
        Self { waker: host.as_ref().map(BatchWaker::new).unwrap_or_default(), host }
    }
}

/// Opens the storage, starts openraft and spawns the member's tasks.
pub(super) async fn open(
    start: Start,
    config: Config,
    host: Host,
    callers: &Callers,
) -> Result<Handle, StartError> {
    let pre_vote = start.pre_vote;
    let scrub_bytes_per_second = start.scrub_bytes_per_second;
    let (builder, mut log, mut state_machine) = open_storage(start, host, callers)?;
    // Replaying the WAL writes the values after the checkpoint again, so their old segments must go first.
    builder.engine.segments().remove_unused().map_err(StartError::Checkpoint)?;
    replay(&mut log, &mut state_machine).await.map_err(|error| StartError::Raft(error.to_string()))?;
    let network = Arc::new(builder.network());
    let raft =
        Raft::new(builder.me, Arc::new(config), ClientFactory(Arc::clone(&network)), log, state_machine)
            .await;
    let raft = raft.map_err(|error| StartError::Raft(error.to_string()))?;
    network.appends.lag_policy.raft_metrics.get_or_init(|| raft.metrics());
    let parts = builder.parts(raft);
    builder.spawn_consensus_tasks(&parts, callers, pre_vote);
    builder.spawn_storage_tasks(&parts);
    builder.spawn_repair_tasks(&parts, scrub_bytes_per_second);
    Ok(Handle { parts: Arc::new(parts) })
}

/// Opens the log store and the state machine, and checks that they fit together.
pub(crate) fn open_storage(
    mut start: Start,
    host: Host,
    callers: &Callers,
) -> Result<(Builder, LogStore, StateMachine), StartError> {
    let levels = LevelStore::new(start.feature_levels.clone());
    let log = LogStore::open(host.clone(), start.wal.clone(), &start.recovered, levels.clone())
        .map_err(StartError::Log)?;
    let engine =
        Engine::open(start.checkpoints.clone(), &mut start.applier, None).map_err(StartError::Checkpoint)?;
    let builder = Builder::new(&start, host, &callers.waker, &log, levels, engine);
    let state_machine = StateMachine::open(
        start.applier,
        log.clone(),
        start.snapshot_count,
        builder.apply_context(),
        start.on_applied,
    )
    .map_err(StartError::Checkpoint)?;
    if salvage::has_gap(&start.recovered, state_machine.last()) {
        return Err(StartError::Checkpoint(codec::invalid_data(salvage::NO_CHECKPOINT.to_owned())));
    }
    let saved = builder.engine.latest().map(|saved| checkpoint::meta(&saved.file)).transpose();
    salvage::check_end(&start.recovered, &saved.map_err(StartError::Checkpoint)?.unwrap_or_default())
        .map_err(StartError::Log)?;
    format::check_entries(client_index(state_machine.last()), |range, bytes| start.wal.read(range, bytes))
        .map_err(StartError::Log)?;
    Ok((builder, log, state_machine))
}

/// Without `votes`, the dialer is good only for repair links.
pub(super) fn dialer(
    start: &Start,
    host: Host,
    levels: LevelStore,
    state: State,
    votes: Option<&VoteStore>,
) -> Dialer {
    let (latest_vote, incarnations) =
        votes.map(|votes| (votes.latest.clone(), votes.incarnations.clone())).unwrap_or_default();
    let leaderships = Leaderships {
        state: state.clone(),
        status: StatusCell::new(start.me),
        latest_vote,
        wal: start.wal.clone(),
    };
    let identity = Identity {
        me: start.me,
        cluster: start.cluster,
        epoch: start.epoch.clone(),
        lineage: start.lineage.clone(),
        levels,
        peer_urls: start.peer_urls.clone(),
        process_id: host.random(),
        is_strict: start.strict_peer_urls,
    };
    Dialer {
        identity,
        timing: start.timing,
        state,
        names: start.names.clone(),
        tls: start.tls.clone(),
        exit: Arc::new(ExitSignals::new(start.me)),
        metrics: start.metrics.clone(),
        host,
        verdict: VerdictCell::default(),
        own_address_checked: CancellationToken::new(),
        placement: watch::Sender::default(),
        incarnations,
        leaderships,
    }
}

/// The values that several parts need. It exists only during [`open`], and no part can refer to it.
pub(crate) struct Builder {
    me: MemberId,
    timing: Timing,
    catchup_entries: u64,
    max_request_bytes: usize,
    managed_membership: bool,
    wall_clock: WallClock,
    metrics: Metrics,

    tasks: Tasks,
    exit: Arc<ExitSignals>,
    status: StatusCell,
    fitness: FitnessCell,
    running: RunningClock,
    votes: VoteStore,
    election_timer: ElectionTimer,
    leader_contact: LeaderContact,
    leader_commit: LeaderCommit,
    change_lock: Arc<Mutex<()>>,

    proposals: Arc<Proposals>,
    reads: Arc<Reads>,
    applied: Arc<AppliedIndex>,
    lease_timers: Arc<LeaseTimers>,

    identity: Identity,
    dialer: Arc<Dialer>,
    peers: Arc<Peers>,
    transfers: Arc<Transfers>,

    state: State,
    applied_membership: watch::Sender<StoredMembership>,
    wal: Wal,
    checkpoints: Checkpoints,
    engine: AsyncEngine,
    commit_hint: CommitHint,
    sync_gate: SyncGate,
    disk_reads: DiskReads,
    flusher: Arc<Flusher>,
    capacity: Arc<Capacity>,
    wal_pressure: Arc<WalPressure>,
}

impl Builder {
    fn new(
        start: &Start,
        host: Host,
        waker: &BatchWaker,
        log: &LogStore,
        levels: LevelStore,
        engine: Engine,
    ) -> Self {
        let Start { me, timing, .. } = *start;
        let (state, metrics) = (start.applier.state(), start.metrics.clone());
        let dialer = Arc::new(dialer(start, host.clone(), levels, state.clone(), Some(&log.votes)));
        let status = dialer.leaderships.status.clone();
        let (tasks, engine) = (Tasks::new(host.clone()), AsyncEngine::new(engine, host.clone()));
        let capacity = Arc::new(Capacity::new(start.resources.clone()));
        let memory = capacity.resources.buffer_plan();
        engine.segments().enable_cache(memory.bytes(Part::ValueCache));
        state.sessions().limit_memory(memory.bytes(Part::Tokens));
        let mut proposals = Proposals::new(me, status.clone(), waker.clone(), host.random());
        proposals.unpacked = UnpackedEntries::new(memory.bytes(Part::UnpackedEntries));
        proposals.traced = log.traced.clone();
        let proposals = Arc::new(proposals);

        let (identity, exit) = (dialer.identity.clone(), dialer.exit.clone());
        let control = ControlContext { timing, dialer: dialer.clone(), wall_clock: start.wall_clock.clone() };
        let forward = ForwardContext {
            timing,
            dialer: dialer.clone(),
            status: status.clone(),
            proposals: proposals.clone(),
        };
        let peers = Arc::new(Peers::new(me, control, forward, tasks.clone(), metrics.clone()));
        let transfers = Transfers {
            options: start.transfer.clone(),
            engine: engine.clone(),
            dialer: dialer.clone(),
            peers: peers.clone(),
        };
        Self {
            me,
            timing,
            catchup_entries: start.catchup_entries,
            max_request_bytes: start.max_request_bytes.min(codec::ENVELOPE_BYTES_MAX),
            managed_membership: start.managed_membership,
            wall_clock: start.wall_clock.clone(),
            votes: log.votes.clone(),
            election_timer: log.election_timer.clone(),
            fitness: FitnessCell::new(dialer.verdict.clone()),
            running: RunningClock::default(),
            leader_contact: LeaderContact::default(),
            leader_commit: LeaderCommit::default(),
            change_lock: Arc::default(),
            reads: Arc::default(),
            applied: Arc::new(AppliedIndex::new(waker.clone())),
            lease_timers: Arc::new(LeaseTimers::new(
                timing.election,
                status.clone(),
                state.clone(),
                metrics.clone(),
            )),
            peers,
            transfers: Arc::new(transfers),
            applied_membership: watch::Sender::default(),
            wal: start.wal.clone(),
            checkpoints: start.checkpoints.clone(),
            commit_hint: log.commit_hint.clone(),
            sync_gate: log.sync_gate.clone(),
            disk_reads: log.disk_reads.clone(),
            flusher: Arc::new(Flusher::new(engine.clone())),
            capacity,
            wal_pressure: Arc::default(),
            metrics,
            tasks,
            exit,
            status,
            proposals,
            identity,
            dialer,
            state,
            engine,
        }
    }

    fn apply_context(&self) -> ApplyContext {
        ApplyContext {
            me: self.me,
            running: self.running.clone(),
            transfers: self.transfers.clone(),
            wal_budget: self.wal.budget_bytes(),
            levels: self.identity.levels.clone(),
            state: self.state.clone(),
            engine: self.engine.clone(),
            leader_commit: self.leader_commit.clone(),
            applied: self.applied.clone(),
            applied_membership: self.applied_membership.clone(),
            proposals: self.proposals.clone(),
            lease_timers: self.lease_timers.clone(),
            flusher: self.flusher.clone(),
            capacity: self.capacity.clone(),
            wal_pressure: self.wal_pressure.clone(),
            exit: self.exit.clone(),
            fitness: self.fitness.clone(),
            stop: self.tasks.stop.clone(),
            metrics: self.metrics.clone(),
            host: self.tasks.host.clone(),
        }
    }

    fn network(&self) -> Network {
        let lag_policy = LagPolicy {
            catchup_entries: self.catchup_entries,
            wal_pressure: self.wal_pressure.clone(),
            raft_metrics: OnceLock::new(),
        };
        Network {
            election_timeout: self.timing.election,
            peers: self.peers.clone(),
            appends: Arc::new(AppendContext {
                timing: self.timing,
                dialer: self.dialer.clone(),
                leader_commit: self.leader_commit.clone(),
                sync_gate: self.sync_gate.clone(),
                lag_policy,
            }),
            snapshots: SnapshotSender {
                transfers: self.transfers.clone(),
                timing: self.timing,
                dialer: self.dialer.clone(),
                levels: self.identity.levels.clone(),
                engine: self.engine.clone(),
                wal_pressure: self.wal_pressure.clone(),
                host: self.tasks.host.clone(),
            },
            leader_commit: self.leader_commit.clone(),
            election_timer: self.election_timer.clone(),
            vote_floor: self.votes.floor.clone(),
            metrics: self.metrics.clone(),
        }
    }
}
