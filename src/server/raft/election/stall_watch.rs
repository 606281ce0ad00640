//! Gathers the evidence for [`crate::node::stall`], and publishes the verdict.
//!
//! It runs on the callers' runtime and uses [`DirectLinks`], but only while the member makes no progress.

use std::sync::Arc;

use futures::future::join_all;
use kvorum_core::types::MemberId;
use kvorum_core::verdict::Cause;
use openraft::async_runtime::WatchReceiver;
use tokio::time::{Instant, sleep, timeout};

use super::transfer::LeaderTransfer;
use crate::error::Error;
use crate::log::RaftExt;
use crate::log::disk_reads::DiskReads;
use crate::log::sync_gate::SyncGate;
use crate::node::fitness::FitnessCell;
use crate::node::stall::{Standstill, reached_by};
use crate::node::vote_floor::VoteFloor;
use crate::pending::applied::AppliedIndex;
use crate::pending::proposals::{Proposals, Timeouts};
use crate::transport::dial::Dialer;
use crate::transport::direct::DirectLinks;
use crate::transport::fitness_message::Progress;
use crate::transport::message::{Reply, Request};
use crate::types::client_index;

pub(crate) struct StallWatch {
    pub transfer: Arc<LeaderTransfer>,
    pub dialer: Arc<Dialer>,
    pub sync_gate: SyncGate,
    pub disk_reads: DiskReads,
    pub vote_floor: VoteFloor,
    pub applied: Arc<AppliedIndex>,
    pub proposals: Arc<Proposals>,
    pub fitness: FitnessCell,
}

impl StallWatch {
    pub(crate) fn progress(&self) -> Progress {
        let position = self.applied.index().min(self.sync_gate.first_unsynced().unwrap_or(u64::MAX));
        Progress { position, has_stalled: self.fitness.verdict.get().stall().is_some() }
    }

    /// Runs until the member stops.
    pub(crate) async fn run(self: Arc<Self>) {
        let LeaderTransfer { timing, raft, status, .. } = &*self.transfer;
        let (mut stuck, mut stalled) = (Standstill::default(), Standstill::default());
        let links = DirectLinks::new(self.dialer.clone());
        let mut last_position = 0;
        loop {
            let position = self.progress().position;
            let known = client_index(raft.last_log_id()).max(client_index(self.vote_floor.get()));
            let has_work = position < known
                || self.sync_gate.first_unsynced().is_some()
                || status.get().leader.is_none();
            let has_moved = std::mem::replace(&mut last_position, position) != position;
            if (has_work && !has_moved) || self.fitness.get().is_stuck {
                let reports = self.ask_voters(&links).await;
                let (now, own, fitness) = (Instant::now(), self.progress().position, self.fitness.get());
                // A slower machine finishes a long entry later than its peers.
                let is_busy = fitness.is_applying_long_entry && fitness.apply_wait.is_none();
                let limit = if is_busy { timing.store_timeout() } else { timing.stall_timeout() };
                let best = reports.iter().copied().max().max(self.blocked_end());
                let has_stalled =
                    stalled.observe(now, own, reached_by(raft.voters().len() / 2 + 1, reports), limit);
                let is_stuck = stuck.observe(now, own, best, limit) || has_stalled;
                self.fitness.update(|fitness| fitness.is_stuck = is_stuck);
                self.publish(has_stalled.then(|| self.cause(own)));
            } else {
                links.close();
            }
            sleep(if has_work { timing.ping_interval() } else { timing.election }).await;
        }
    }

    /// Returns the positions of the other voters that respond.
    async fn ask_voters(&self, links: &DirectLinks) -> Vec<u64> {
        let ask = |voter| timeout(self.transfer.timing.dial_timeout(), self.ask(voter, links));
        join_all(self.transfer.raft.voters().into_iter().map(ask))
            .await
            .into_iter()
            .flatten()
            .flatten()
            .collect()
    }

    async fn ask(&self, voter: MemberId, links: &DirectLinks) -> Option<u64> {
        let peer = self.transfer.peers.get(voter)?;
        if !links.is_open(voter) && !peer.control.is_up() {
            return None;
        }
        let Reply::Fitness(fitness) = links.request(&peer, Request::Fitness).await? else { return None };
        Some(fitness.progress.position)
    }

    /// Returns the end of a leader's log while it waits for its WAL. Its followers may need entries from that disk, and
    /// then never get ahead.
    fn blocked_end(&self) -> Option<u64> {
        let LeaderTransfer { timing, raft, status, .. } = &*self.transfer;
        // Many short reads are a follower that is catching up.
        let is_blocked =
            self.sync_gate.first_unsynced().is_some() || self.disk_reads.longest_wait() >= timing.election;
        (is_blocked && status.get().is_leader()).then(|| client_index(raft.last_log_id()))
    }

    fn cause(&self, own: u64) -> Cause {
        let committed = client_index(self.transfer.raft.data_metrics().borrow_watched().local_committed);
        if self.sync_gate.first_unsynced() == Some(own) || self.dialer.leaderships.wal.is_waiting_for_space()
        {
            Cause::WalStalled
        } else if committed > own {
            Cause::ApplyStalled
        } else {
            Cause::ReplicationStalled
        }
    }

    fn publish(&self, stall: Option<Cause>) {
        let has_changed = self.fitness.verdict.update(|verdict| {
            let cleared = verdict.stall().map_or(verdict, |earlier| verdict.with(earlier, false));
            stall.map_or(cleared, |cause| cleared.with(cause, true))
        });
        if has_changed {
            match stall {
                Some(cause) => {
                    tracing::warn!(%cause, "this member has stalled; sending its clients to the others")
                }
                None => tracing::info!("this member accepts clients again"),
            }
        }
        if stall.is_some() {
            self.end_requests();
        }
    }

    /// Fails the waiting requests, which a blocked Raft thread would never time out.
    fn end_requests(&self) {
        let (LeaderTransfer { timing, reads, .. }, now) = (&*self.transfer, Instant::now());
        let timeouts = Timeouts { request: timing.election, link_lost: timing.election, leader_term: None };
        self.proposals.expire(now, timeouts, |_| Error::Timeout);
        self.applied.expire(now + timing.request_timeout());
        reads.take_round().readers.into_iter().for_each(|reader| drop(reader.send(Err(Error::Stalled))));
    }
}
