//! This member's latest vote. It is set before the vote is durable, so no other member can act on a newer one.

use std::sync::Arc;

use kvorum_core::types::MemberId;
use parking_lot::Mutex;

use crate::types::Vote;

/// Clones share the vote.
#[derive(Clone, Default)]
pub(crate) struct LatestVote(Arc<Mutex<Option<Vote>>>);

impl LatestVote {
    pub(crate) fn new(vote: Option<Vote>) -> Self {
        Self(Arc::new(Mutex::new(vote)))
    }

    pub(crate) fn set(&self, vote: Vote) {
        *self.0.lock() = Some(vote);
    }

    pub(crate) fn get(&self) -> Option<Vote> {
        *self.0.lock()
    }

    /// Returns the term of the vote if it is for `leader`.
    pub(crate) fn term_for(&self, leader: MemberId) -> Option<u64> {
        self.get().filter(|vote| vote.leader_id.voted_for == leader).map(|vote| vote.leader_id.term.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::RaftTerm;

    #[test]
    fn a_vote_is_for_one_leader_and_one_term() {
        let (me, other, vote) = (MemberId(1), MemberId(2), LatestVote::default());
        assert_eq!(vote.term_for(me), None);
        vote.set(Vote::new_committed(RaftTerm(3), me));
        assert_eq!((vote.term_for(me), vote.term_for(other)), (Some(3), None));
        vote.set(Vote::new_committed(RaftTerm(4), other));
        assert_eq!((vote.term_for(me), vote.term_for(other)), (None, Some(4)));
    }
}
