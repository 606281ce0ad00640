//! Builds the parts, gives each what it uses, and starts their tasks. No other file knows all of them.
//!
//! openraft is created from the log store, the state machine and the network, so those and everything under them are
//! built first. The parts that call openraft follow.

use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock};

use kvorum_core::clock::WallClock;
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
use crate::election::campaign::Campaigner;
use crate::election::connectivity::ConnectivityCheck;
use crate::election::failover::Failover;
use crate::election::heartbeat::Heartbeats;
use crate::election::stall_watch::StallWatch;
use crate::election::step_aside::StepAside;
use crate::election::transfer::LeaderTransfer;
use crate::election::voter::Voter;
use crate::error::StartError;
use crate::handle::{Handle, Parts};
use crate::host::Host;
use crate::lease::batch::{LeaseClient, QueryQueue};
use crate::lease::leader::LeaseLeader;
use crate::lease::timers::LeaseTimers;
use crate::log::builds::BuildCleanup;
use crate::log::reclaim::Reclaimer;
use crate::log::replay::replay;
use crate::log::retention::Retention;
use crate::log::state_machine::{ApplyContext, StateMachine};
use crate::log::store::{CommitHint, LogStore, VoteStore};
use crate::log::sync_gate::SyncGate;
use crate::log::{Raft, checkpoint};
use crate::membership::change::MembershipChanges;
use crate::membership::feature_level::LevelNegotiation;
use crate::membership::moving::Moves;
use crate::membership::promotion;
use crate::monitor::Monitor;
use crate::node::election_timer::{ElectionTimer, LeaderContact};
use crate::node::exit::ExitSignals;
use crate::node::fitness::FitnessCell;
use crate::node::leader_commit::LeaderCommit;
use crate::node::levels::LevelStore;
use crate::node::running_time::RunningClock;
use crate::node::status::StatusCell;
use crate::node::tasks::Tasks;
use crate::node::verdict::VerdictCell;
use crate::peer_server::{ControlService, PeerServer};
use crate::pending::applied::AppliedIndex;
use crate::pending::proposals::Proposals;
use crate::pending::reads::Reads;
use crate::pending::waker::BatchWaker;
use crate::recovery::{format, salvage};
use crate::repair::repairer::Repairer;
use crate::repair::report::RepairReport;
use crate::repair::scrub::Scrubber;
use crate::repair::source::RepairSource;
use crate::replication::append::AppendContext;
use crate::replication::follower::Follower;
use crate::replication::lag::LagPolicy;
use crate::replication::network::{ClientFactory, Network};
use crate::replication::snapshot::{SnapshotReceiver, SnapshotSender};
use crate::requests::admission::Admission;
use crate::requests::appender::Appender;
use crate::requests::forwarded::ForwardReceiver;
use crate::requests::leadership::LeadershipCheck;
use crate::requests::read_index::ReadIndex;
use crate::requests::submit::Submitter;
use crate::requests::write_check::WriteCheck;
use crate::resources::capacity::{Capacity, CapacityCheck};
use crate::resources::engine::AsyncEngine;
use crate::resources::flow_control::{FlowControl, Window};
use crate::resources::flush::Flusher;
use crate::resources::wal_pressure::WalPressure;
use crate::timing::Timing;
use crate::transfer::Transfers;
use crate::transport::accept::Acceptor;
use crate::transport::control::ControlContext;
use crate::transport::dial::{Dialer, Identity};
use crate::transport::direct::DirectLinks;
use crate::transport::forward::ForwardContext;
use crate::transport::leaderships::Leaderships;
use crate::transport::peers::Peers;
use crate::transport::twin;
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
        let proposals = Arc::new(Proposals::new(me, status.clone(), waker.clone(), host.random()));

        let (identity, exit) = (dialer.identity.clone(), dialer.exit.clone());
        let control = ControlContext { timing, dialer: dialer.clone(), wall_clock: start.wall_clock.clone() };
        let forward = ForwardContext {
            timing,
            dialer: dialer.clone(),
            status: status.clone(),
            state: state.clone(),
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
            flusher: Arc::new(Flusher::new(engine.clone())),
            capacity: Arc::new(Capacity::new(start.resources.clone())),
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
            metrics: self.metrics.clone(),
        }
    }

    fn parts(&self, raft: Raft) -> Parts {
        let transfer = Arc::new(LeaderTransfer {
            me: self.me,
            timing: self.timing,
            raft: raft.clone(),
            status: self.status.clone(),
            reads: self.reads.clone(),
            peers: self.peers.clone(),
        });
        let changes = Arc::new(self.membership_changes(&raft, &transfer));
        let negotiation = Arc::new(self.level_negotiation(&raft));
        let admission = Arc::new(self.admission(&raft, &negotiation));
        let leases = Arc::new(self.lease_client());
        Parts {
            transfers: self.transfers.clone(),
            write_check: WriteCheck::default(),
            timing: self.timing,
            max_request_bytes: self.max_request_bytes,
            status: self.status.clone(),
            state: self.state.clone(),
            applied_membership: self.applied_membership.clone(),
            wal: self.wal.clone(),
            proposals: self.proposals.clone(),
            reads: self.reads.clone(),
            applied: self.applied.clone(),
            peers: self.peers.clone(),
            exit: self.exit.clone(),
            tasks: self.tasks.clone(),
            stopped: CancellationToken::new(),
            monitor: Arc::new(self.monitor(&raft)),
            repairs: Arc::new(RepairReport::new(self.fitness.clone(), self.metrics.clone())),
            reclaimer: Arc::new(self.reclaimer(&raft)),
            server: Arc::new(self.peer_server(&raft, &admission, &changes, &leases.leader)),
            raft,
            transfer,
            changes,
            negotiation,
            admission,
            leases,
        }
    }

    fn membership_changes(&self, raft: &Raft, transfer: &Arc<LeaderTransfer>) -> MembershipChanges {
        MembershipChanges {
            me: self.me,
            timing: self.timing,
            is_managed: self.managed_membership,
            raft: raft.clone(),
            status: self.status.clone(),
            state: self.state.clone(),
            reads: self.reads.clone(),
            applied: self.applied.clone(),
            peers: self.peers.clone(),
            transfer: transfer.clone(),
            metrics: self.metrics.clone(),
            stop: self.tasks.stop.clone(),
            change_lock: self.change_lock.clone(),
        }
    }

    fn level_negotiation(&self, raft: &Raft) -> LevelNegotiation {
        LevelNegotiation {
            me: self.me,
            timing: self.timing,
            raft: raft.clone(),
            status: self.status.clone(),
            state: self.state.clone(),
            levels: self.identity.levels.clone(),
            applied: self.applied.clone(),
            peers: self.peers.clone(),
            host: self.tasks.host.clone(),
            change_lock: self.change_lock.clone(),
        }
    }

    fn admission(&self, raft: &Raft, negotiation: &Arc<LevelNegotiation>) -> Admission {
        let capacity = Arc::new(CapacityCheck {
            me: self.me,
            capacity: self.capacity.clone(),
            state: self.state.clone(),
            engine: self.engine.clone(),
            wal: self.wal.clone(),
            flusher: self.flusher.clone(),
            wal_pressure: self.wal_pressure.clone(),
            reads: self.reads.clone(),
            proposals: self.proposals.clone(),
            peers: self.peers.clone(),
            fitness: self.fitness.clone(),
            metrics: self.metrics.clone(),
            host: self.tasks.host.clone(),
            neighbours: Default::default(),
            timing: self.timing,
            status: self.status.clone(),
            silent_since: Default::default(),
            last_survey: Default::default(),
        });
        let window = Window::new(self.capacity.resources.memory_bytes, self.wal.budget_bytes());
        let flow_control = FlowControl {
            timing: self.timing,
            window,
            capacity: capacity.clone(),
            state: self.state.clone(),
            wal: self.wal.clone(),
            reads: self.reads.clone(),
            host: self.tasks.host.clone(),
        };
        Admission {
            raft: raft.clone(),
            state: self.state.clone(),
            applied: self.applied.clone(),
            negotiation: negotiation.clone(),
            flow_control,
            capacity,
            verdict: self.dialer.verdict.clone(),
            wal_pressure: self.wal_pressure.clone(),
        }
    }

    fn lease_client(&self) -> LeaseClient {
        let leader = Arc::new(LeaseLeader {
            timers: self.lease_timers.clone(),
            status: self.status.clone(),
            state: self.state.clone(),
            reads: self.reads.clone(),
            proposals: self.proposals.clone(),
            metrics: self.metrics.clone(),
        });
        let sync_gate = self.sync_gate.clone();
        LeaseClient {
            direct: DirectLinks::new(self.dialer.clone()),
            verdict: self.dialer.verdict.clone(),
            first_unsynced: Box::new(move || sync_gate.first_unsynced()),
            me: self.me,
            timing: self.timing,
            queries: QueryQueue::new(),
            leader,
            status: self.status.clone(),
            state: self.state.clone(),
            reads: self.reads.clone(),
            peers: self.peers.clone(),
            stop: self.tasks.stop.clone(),
        }
    }

    fn monitor(&self, raft: &Raft) -> Monitor {
        Monitor {
            verdict: self.dialer.verdict.clone(),
            running: self.running.clone(),
            host: self.tasks.host.clone(),
            me: self.me,
            timing: self.timing,
            raft: raft.clone(),
            status: self.status.clone(),
            state: self.state.clone(),
            applied: self.applied.clone(),
            proposals: self.proposals.clone(),
            peers: self.peers.clone(),
            lease_timers: self.lease_timers.clone(),
            election_timer: self.election_timer.clone(),
            leader_contact: self.leader_contact.clone(),
            sync_gate: self.sync_gate.clone(),
            commit_hint: self.commit_hint.clone(),
            exit: self.exit.clone(),
            stop: self.tasks.stop.clone(),
        }
    }

    fn reclaimer(&self, raft: &Raft) -> Reclaimer {
        Reclaimer {
            raft: raft.clone(),
            state: self.state.clone(),
            engine: self.engine.clone(),
            flusher: self.flusher.clone(),
            capacity: self.capacity.clone(),
            metrics: self.metrics.clone(),
            host: self.tasks.host.clone(),
            reclaiming: Mutex::default(),
        }
    }

    fn read_index(&self, raft: &Raft) -> ReadIndex {
        let leadership = LeadershipCheck {
            me: self.me,
            election_timeout: self.timing.election,
            raft: raft.clone(),
            latest_vote: self.votes.latest.clone(),
            leader_commit: self.leader_commit.clone(),
            peers: self.peers.clone(),
        };
        ReadIndex {
            me: self.me,
            timing: self.timing,
            status: self.status.clone(),
            latest_vote: self.votes.latest.clone(),
            reads: self.reads.clone(),
            applied: self.applied.clone(),
            peers: self.peers.clone(),
            leadership,
        }
    }

    fn appender(&self, raft: &Raft) -> Appender {
        Appender {
            raft: raft.clone(),
            timing: self.timing,
            state: self.state.clone(),
            process_id: self.identity.process_id,
            wall_clock: self.wall_clock.clone(),
            running: self.running.clone(),
            stamped: Default::default(),
            stamping: Mutex::default(),
        }
    }

    fn peer_server(
        &self,
        raft: &Raft,
        admission: &Arc<Admission>,
        changes: &Arc<MembershipChanges>,
        leases: &Arc<LeaseLeader>,
    ) -> PeerServer {
        let failover = Arc::new(Failover {
            me: self.me,
            timing: self.timing,
            raft: raft.clone(),
            status: self.status.clone(),
            peers: self.peers.clone(),
            vote_floor: self.votes.floor.clone(),
            fitness: self.fitness.clone(),
            campaign_term: AtomicU64::new(0),
        });
        let follower = Arc::new(Follower {
            wal: self.wal.clone(),
            status: self.status.clone(),
            raft: raft.clone(),
            votes: self.votes.clone(),
            leader_contact: self.leader_contact.clone(),
            election_timer: self.election_timer.clone(),
            exit: self.exit.clone(),
            stop: self.tasks.stop.clone(),
        });
        let control = ControlService {
            capacity: self.capacity.clone(),
            store: self.state.store().clone(),
            raft: raft.clone(),
            wall_clock: self.wall_clock.clone(),
            follower: follower.clone(),
            voter: Voter {
                raft: raft.clone(),
                latest_vote: self.votes.latest.clone(),
                vote_floor: self.votes.floor.clone(),
                failover: failover.clone(),
            },
            failover,
            read_index: Arc::new(self.read_index(raft)),
            changes: changes.clone(),
            leases: leases.clone(),
            stall: Arc::new(StallWatch {
                transfer: changes.transfer.clone(),
                dialer: self.dialer.clone(),
                sync_gate: self.sync_gate.clone(),
                vote_floor: self.votes.floor.clone(),
                applied: self.applied.clone(),
                proposals: self.proposals.clone(),
                fitness: self.fitness.clone(),
            }),
            fitness: self.fitness.clone(),
        };
        PeerServer {
            acceptor: Acceptor {
                identity: self.identity.clone(),
                timing: self.timing,
                dialer: self.dialer.clone(),
                state: self.state.clone(),
                peers: self.peers.clone(),
                metrics: self.metrics.clone(),
                host: self.tasks.host.clone(),
                logged_epochs: Default::default(),
            },
            state: self.state.clone(),
            applied_membership: self.applied_membership.clone(),
            wal: self.wal.clone(),
            follower,
            snapshots: SnapshotReceiver {
                transfers: self.transfers.clone(),
                timing: self.timing,
                raft: raft.clone(),
                engine: self.engine.clone(),
                wall_clock: self.wall_clock.clone(),
                host: self.tasks.host.clone(),
            },
            moves: Arc::new(Moves {
                dialer: self.dialer.clone(),
                votes: self.votes.clone(),
                reads: self.reads.clone(),
                negotiation: admission.negotiation.clone(),
            }),
            forwarded: ForwardReceiver {
                appender: Arc::new(self.appender(raft)),
                admission: admission.clone(),
                peers: self.peers.clone(),
            },
            repairs: RepairSource {
                timing: self.timing,
                raft: raft.clone(),
                state: self.state.clone(),
                transfers: self.transfers.clone(),
                host: self.tasks.host.clone(),
            },
            control,
        }
    }

    fn spawn_consensus_tasks(&self, parts: &Parts, callers: &Callers, pre_vote: bool) {
        let (tasks, raft, control) = (&self.tasks, &parts.raft, &parts.server.control);
        let heartbeats = Heartbeats {
            me: self.me,
            timing: self.timing,
            raft: raft.clone(),
            election_timer: self.election_timer.clone(),
            peers: self.peers.clone(),
            tasks: self.tasks.clone(),
        };
        let submitter = Submitter {
            me: self.me,
            appender: parts.server.forwarded.appender.clone(),
            status: self.status.clone(),
            proposals: self.proposals.clone(),
            peers: self.peers.clone(),
        };
        let campaigner = Campaigner {
            me: self.me,
            election_timeout: self.timing.election,
            pre_vote,
            raft: raft.clone(),
            placement: self.dialer.placement.subscribe(),
            timer: self.election_timer.clone(),
            vote_floor: self.votes.floor.clone(),
            fitness: self.fitness.clone(),
            leader_contact: self.leader_contact.clone(),
            host: self.tasks.host.clone(),
        };
        tasks.spawn(parts.server.moves.clone().start());
        tasks.spawn(twin::watch_own_address(self.dialer.clone()));
        tasks.spawn(parts.monitor.clone().run());
        tasks.spawn(heartbeats.run());
        tasks.spawn(ConnectivityCheck { state: parts.state.clone(), transfer: parts.transfer.clone() }.run());
        tasks.spawn(submitter.appender.clone().stamp_elections(self.status.clone()));
        tasks.spawn(submitter.run());
        tasks.spawn(control.read_index.clone().run());
        // These two run on the callers' runtime, where waking a caller is cheap.
        let (callers, reads) = (callers.host.as_ref().unwrap_or(&tasks.host), self.reads.clone());
        tasks.spawn_on(callers, async move { reads.request_rounds().await });
        callers.spawn(parts.leases.clone().send_batches(callers.clone()));
        tasks.spawn_on(callers, control.stall.clone().run());
        tasks.spawn(parts.leases.leader.clone().expire_leases());
        tasks.spawn(parts.leases.leader.clone().commit_ticks());
        tasks.spawn(control.failover.clone().run());
        tasks.spawn(promotion::run(parts.changes.clone()));
        tasks.spawn(parts.negotiation.clone().run());
        tasks.spawn(campaigner.run());
    }

    fn spawn_repair_tasks(&self, parts: &Parts, scrub_bytes_per_second: u64) {
        let step_aside = Arc::new(StepAside {
            fitness: self.fitness.clone(),
            transfer: parts.transfer.clone(),
            handing_over: Mutex::default(),
        });
        let repairer = Repairer {
            raft: parts.raft.clone(),
            engine: self.engine.clone(),
            wal: self.wal.clone(),
            wal_pressure: self.wal_pressure.clone(),
            dialer: self.dialer.clone(),
            peers: self.peers.clone(),
            fitness: self.fitness.clone(),
            step_aside: step_aside.clone(),
            report: parts.repairs.clone(),
        };
        let scrubber = Scrubber {
            bytes_per_second: scrub_bytes_per_second,
            state: self.state.clone(),
            engine: self.engine.clone(),
            wal: self.wal.clone(),
            report: parts.repairs.clone(),
            metrics: self.metrics.clone(),
        };
        self.tasks.spawn(step_aside.run());
        self.tasks.spawn(repairer.run());
        if scrub_bytes_per_second > 0 {
            self.tasks.spawn(scrubber.run());
        }
    }

    fn spawn_storage_tasks(&self, parts: &Parts) {
        let retention = Arc::new(Retention {
            timing: self.timing,
            raft: parts.raft.clone(),
            state: self.state.clone(),
            wal: self.wal.clone(),
            checkpoints: self.checkpoints.clone(),
            pressure: self.wal_pressure.clone(),
            host: self.tasks.host.clone(),
        });
        let cleanup = BuildCleanup {
            timing: self.timing,
            raft: parts.raft.clone(),
            status: self.status.clone(),
            state: self.state.clone(),
            engine: self.engine.clone(),
            wal: self.wal.clone(),
            proposals: self.proposals.clone(),
        };
        self.tasks.spawn(cleanup.run());
        self.tasks.spawn(self.flusher.clone().run(self.exit.clone()));
        self.tasks.spawn(parts.reclaimer.clone().run());
        self.tasks.spawn(retention.clone().limit_wal());
        self.tasks.spawn(retention.make_checkpoints());
        if self.capacity.is_checked {
            self.tasks.spawn(parts.admission.capacity.clone().run());
            self.tasks.spawn(parts.admission.capacity.clone().poll_peer_limits());
        }
    }
}
