//! Moves the leadership away from a member whose storage is unfit (see [`crate::node::fitness`]).
//!
//! It moves only to a fit voter that has caught up, so it never goes back and forth between unfit members.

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
        voters.retain(|id| {
            !reports.get(id).is_some_and(|fitness| fitness.is_fit) || !self.transfer.is_caught_up(*id)
        });
        if reports.keys().all(|id| voters.contains(id)) || !status.get().is_leader() {
            return;
        }
        tracing::warn!("this member's storage is damaged, full or stalled; giving up leadership");
        let deadline = Instant::now() + timing.transfer_timeout();
        if let Err(error) = self.transfer.move_to_best_except(voters, deadline).await {
            tracing::warn!(%error, "leadership transfer was not confirmed");
        }
    }
}
