//! Starts the member's tasks.

use std::sync::Arc;

use tokio::sync::{Mutex, watch};

use super::{Builder, Callers};
use crate::election::campaign::Campaigner;
use crate::election::connectivity::ConnectivityCheck;
use crate::election::heartbeat::Heartbeats;
use crate::election::step_aside::StepAside;
use crate::handle::Parts;
use crate::log::builds::BuildCleanup;
use crate::log::retention::Retention;
use crate::log::role_changes;
use crate::membership::promotion;
use crate::repair::repairer::Repairer;
use crate::repair::scrub::Scrubber;
use crate::requests::submit::Submitter;
use crate::resources::caches::age_caches;
use crate::resources::monitor::CapacityMonitor;
use crate::transport::twin;

impl Builder {
    pub(super) fn spawn_consensus_tasks(&self, parts: &Parts, callers: &Callers, pre_vote: bool) {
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
        let (changes, roles) = watch::channel(());
        tasks.spawn(role_changes::relay(raft.clone(), changes));
        tasks.spawn(parts.monitor.clone().run(roles.clone()));
        tasks.spawn(heartbeats.run(roles.clone()));
        tasks.spawn(ConnectivityCheck { transfer: parts.transfer.clone() }.run());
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
        tasks.spawn(promotion::run(parts.changes.clone(), roles.clone()));
        tasks.spawn(parts.negotiation.clone().run());
        tasks.spawn(campaigner.run(roles));
    }

    pub(super) fn spawn_repair_tasks(&self, parts: &Parts, scrub_bytes_per_second: u64) {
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

    pub(super) fn spawn_storage_tasks(&self, parts: &Parts) {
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
        self.tasks.spawn(age_caches(self.engine.clone(), self.wal.clone()));
        self.tasks.spawn(parts.reclaimer.clone().run());
        self.tasks.spawn(retention.clone().limit_wal());
        self.tasks.spawn(retention.make_checkpoints());
        if self.capacity.is_checked {
            self.tasks.spawn(CapacityMonitor::new(parts.admission.limiter.clone()).run());
            self.tasks.spawn(parts.admission.limiter.clone().poll_peer_limits());
        }
    }
}
