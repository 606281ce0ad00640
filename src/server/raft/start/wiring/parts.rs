//! Builds the parts that call openraft.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use tokio::sync::Mutex;
use tokio_util::sync::CancellationToken;

use super::Builder;
use crate::election::failover::Failover;
use crate::election::stall_watch::StallWatch;
use crate::election::transfer::LeaderTransfer;
use crate::election::voter::Voter;
use crate::handle::Parts;
use crate::lease::batch::{LeaseClient, QueryQueue};
use crate::lease::leader::LeaseLeader;
use crate::log::Raft;
use crate::log::reclaim::Reclaimer;
use crate::membership::change::MembershipChanges;
use crate::membership::feature_level::LevelNegotiation;
use crate::membership::moving::Moves;
use crate::monitor::Monitor;
use crate::peer_server::{ControlService, PeerServer};
use crate::repair::report::RepairReport;
use crate::repair::source::RepairSource;
use crate::replication::follower::Follower;
use crate::replication::snapshot::SnapshotReceiver;
use crate::requests::admission::Admission;
use crate::requests::appender::Appender;
use crate::requests::forwarded::ForwardReceiver;
use crate::requests::leadership::LeadershipCheck;
use crate::requests::read_index::ReadIndex;
use crate::requests::write_check::WriteCheck;
use crate::resources::flow_control::{FlowControl, Window};
use crate::resources::limiter::Limiter;
use crate::transport::accept::Acceptor;
use crate::transport::direct::DirectLinks;

impl Builder {
    pub(super) fn parts(&self, raft: Raft) -> Parts {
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
        let limiter = Arc::new(Limiter {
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
            stop: self.tasks.stop.clone(),
            timing: self.timing,
            status: self.status.clone(),
            peer_poll: Default::default(),
            refused_snapshot: Default::default(),
            holds: Default::default(),
        });
        let window = Window::new(self.capacity.resources.buffer_plan(), self.wal.budget_bytes());
        let flow_control = FlowControl {
            timing: self.timing,
            window,
            limiter: limiter.clone(),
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
            limiter,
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
            applied: self.applied.clone(),
            commit_pace: Default::default(),
        });
        let control = ControlService {
            limiter: admission.limiter.clone(),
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
                disk_reads: self.disk_reads.clone(),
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
                arrivals: Default::default(),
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
                was_disk_full: false.into(),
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
}
