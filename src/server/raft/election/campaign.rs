//! Elections by timeout: a voter campaigns if it hears from no leader for a random time between T and 2 T.
//!
//! This replaces openraft's timer, whose lower bound is also its timeout for votes. A vote needs nearly T on a
//! slow disk, which would leave that timer no range to randomize.

use std::time::Duration;

use kvorum_core::types::MemberId;
use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use crate::host::Host;
use crate::log::role_changes::RoleChanges;
use crate::log::{Raft, RaftExt};
use crate::node::election_timer::{ElectionTimer, LeaderContact};
use crate::node::fitness::FitnessCell;
use crate::node::vote_floor::VoteFloor;
use crate::transport::placement::Placement;

/// An unfit member campaigns only after this many election timeouts without a leader. A fit one has tried twice by then.
const UNFIT_DELAY: u32 = 4;

pub(crate) struct Campaigner {
    pub me: MemberId,
    pub election_timeout: Duration,
    pub pre_vote: bool,
    pub raft: Raft,
    pub timer: ElectionTimer,
    pub vote_floor: VoteFloor,
    pub fitness: FitnessCell,
    pub leader_contact: LeaderContact,
    pub placement: watch::Receiver<Placement>,
    pub host: Host,
}

impl Campaigner {
    /// Starts elections until Raft stops. openraft ignores them on a learner.
    pub(crate) async fn run(self, mut roles: RoleChanges) {
        let Self {
            me,
            election_timeout: election,
            pre_vote,
            raft,
            timer,
            vote_floor,
            fitness,
            leader_contact,
            placement,
            host,
        } = self;
        let random_timeout = || host.random_duration(election..2 * election);
        let metrics = raft.server_metrics();
        let mut timeout = random_timeout();
        // As in etcd, the first election after a start comes early.
        let first_deadline = Instant::now() + timeout / 2;
        let mut has_campaigned_alone = false;
        let mut term = metrics.borrow_watched().vote.leader_id.term;
        loop {
            let (is_leader, is_sole_voter) = {
                let metrics = metrics.borrow_watched();
                // A member with a long timeout would otherwise lose every election, and never draw another.
                if std::mem::replace(&mut term, metrics.vote.leader_id.term) != term {
                    timeout = random_timeout();
                }
                (metrics.state == ServerState::Leader, metrics.membership_config.voter_ids().eq([me]))
            };
            let deadline = timer.started().map_or(first_deadline, |started| started + timeout);
            let is_running = if is_leader {
                has_campaigned_alone = false;
                roles.changed().await.is_ok()
            } else if Instant::now() >= deadline || (is_sole_voter && !has_campaigned_alone) {
                has_campaigned_alone = is_sole_voter;
                timeout = random_timeout();
                timer.reset();
                let yields = !fitness.verdict.get().may_lead()
                    && !is_sole_voter
                    && !leader_contact.is_silent_for(UNFIT_DELAY * election);
                let is_unreached = placement.borrow().is_unreached && !is_sole_voter;
                yields
                    || is_unreached
                    || !vote_floor.admits(raft.last_log_id())
                    || raft.trigger().elect(pre_vote && !is_sole_voter).await.is_ok()
            } else {
                // A reset can bring a delayed deadline forward.
                let check_at = deadline.min(Instant::now() + election);
                !matches!(timeout_at(check_at, roles.changed()).await, Ok(Err(_)))
            };
            if !is_running {
                return;
            }
        }
    }
}
