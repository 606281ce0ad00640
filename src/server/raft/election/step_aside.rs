//! Moves the leadership away from a member whose storage is unfit (see [`crate::node::fitness`]).
//!
//! It moves only to a fit voter, so it never goes back and forth between unfit members. That voter must have caught up,
//! unless this member is stuck and none has. The entries that the voters lack may be on a hung disk, and the transfer
//! then lets them elect a leader without those entries.

use std::sync::Arc;

use tokio::sync::Mutex;
use tokio::time::{Instant, sleep};

use super::transfer::LeaderTransfer;
use crate::log::RaftExt;
use crate::node::fitness::FitnessCell;

pub(crate) struct StepAside {
    pub fitness: FitnessCell,
    pub transfer: Arc<LeaderTransfer>,
    pub handing_over: Mutex<()>,
}

impl StepAside {
    /// Runs until the member stops. It sleeps unless this member is unfit.
    pub(crate) async fn run(self: Arc<Self>) {
        loop {
            self.fitness.verdict.wait_for(|verdict| !verdict.may_lead()).await;
            self.hand_over().await;
            sleep(self.transfer.timing.ping_interval()).await;
        }
    }

    /// Makes one attempt, if this member leads.
    pub(crate) async fn hand_over(&self) {
        let _one_at_a_time = self.handing_over.lock().await;
        let LeaderTransfer { timing, raft, status, peers, .. } = &*self.transfer;
        if !status.get().is_leader() {
            return;
        }
        let mut voters = raft.voters();
        let reports = peers.ask_fitness(voters.clone()).await;
        let mut targets: Vec<_> =
            reports.iter().filter(|(_, report)| report.is_fit).map(|(id, _)| *id).collect();
        let is_caught_up = |id: &_| self.transfer.is_caught_up(*id);
        if !self.fitness.get().is_stuck || targets.iter().any(is_caught_up) {
            targets.retain(is_caught_up);
        }
        if targets.is_empty() || !status.get().is_leader() {
            return;
        }
        voters.retain(|id| !targets.contains(id));
        tracing::warn!("this member's storage is damaged, full or stalled; giving up leadership");
        let deadline = Instant::now() + timing.transfer_timeout();
        if let Err(error) = self.transfer.move_to_best_except(voters, deadline).await {
            tracing::warn!(%error, "leadership transfer was not confirmed");
        }
    }
}
