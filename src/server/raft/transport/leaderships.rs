//! Compares leadership IDs in the handshake, so before any vote, entry or snapshot. Both members are in one epoch.
//!
//! A dialer lists the leaderships that it has applied. A leader adds its own, from its first entry on and without an
//! end, because all committed entries of earlier terms precede that entry.
//!
//! **Invariants.** Only different IDs at one log index are a conflict. Members in conflict exchange nothing. A member
//! withdraws only if the conflict is with a leader, and it knows no other one.

use kvorum_core::types::{LogIndex, MemberId, Revision, Term};
use kvorum_state::apply::State;
use kvorum_state::timeline::{self, Leadership, Timeline};
use kvorum_storage::wal::Wal;

use super::message::Link;
use crate::node::status::StatusCell;
use crate::node::vote::LatestVote;

const NO_END: u64 = u64::MAX;

/// Returns the ID under which a process leads in `term`. It is as random as the ID of the process.
pub(crate) fn leadership_id(process_id: u64, term: u64) -> u64 {
    process_id ^ term.wrapping_mul(0x9e37_79b9_7f4a_7c15)
}

pub(crate) struct Leaderships {
    pub state: State,
    pub status: StatusCell,
    pub latest_vote: LatestVote,
    pub wal: Wal,
}

pub(super) struct Conflict {
    pub index: LogIndex,
    pub must_withdraw: bool,
}

impl Leaderships {
    fn applied(&self) -> (LogIndex, Term, Vec<Leadership>) {
        let (index, term) = self.state.applied();
        (index, term, self.state.timeline().leaderships(index, Revision(0)))
    }

    /// Returns the list for a handshake.
    pub(super) fn present(&self, link: Link, process_id: u64) -> Vec<Leadership> {
        let ((applied, _, mut list), status) = (self.applied(), self.status.get());
        // The status shows a new leader only after its first dials.
        let leads = matches!(link, Link::Append | Link::Snapshot) || status.is_leader();
        let vote = self
            .latest_vote
            .get()
            .filter(|vote| leads && vote.committed && vote.leader_id.voted_for == status.me);
        if let Some(vote) = vote.filter(|_| self.state.feature_level() >= Timeline::FEATURE_LEVEL) {
            let term = vote.leader_id.term.0;
            let earlier_entries = match self.wal.terms().pop() {
                Some((last_term, first)) if last_term == term => first,
                _ => self.wal.bounds().1.map_or(0, |last| last + 1),
            };
            let (id, first_index) = (leadership_id(process_id, term), earlier_entries.max(applied.0) + 1);
            list.push(Leadership { id, term, first_index, last_index: NO_END, revisions: None });
        }
        list
    }

    pub(super) fn find_conflict(&self, dialer: MemberId, theirs: &[Leadership]) -> Option<Conflict> {
        let (_, term, ours) = self.applied();
        let current = theirs.last().filter(|last| last.last_index == NO_END);
        // Later leaders have rightly replaced the uncommitted entries of a deposed one.
        let is_deposed = current.is_some_and(|current| current.term < term.0);
        let index = timeline::find_conflict(&ours, &theirs[..theirs.len() - usize::from(is_deposed)])?;
        let must_withdraw =
            current.is_some() && self.status.get().leader.is_none_or(|leader| leader == dialer);
        Some(Conflict { index, must_withdraw })
    }
}
