//! The highest entry that this member has announced as committed, or has applied, since it became the leader.
//!
//! It is updated before either happens, so it covers every write that any client can have seen. That makes it a valid
//! read index once a quorum confirms the leadership (see [`crate::requests::leadership`]).

use std::sync::Arc;

use parking_lot::Mutex;

use crate::types::{LogId, Vote};

/// Clones share the value.
#[derive(Clone, Default)]
pub(crate) struct LeaderCommit(Arc<Mutex<Option<TermCommit>>>);

#[derive(Clone, Copy)]
struct TermCommit {
    term: u64,
    committed: Option<LogId>,
}

impl LeaderCommit {
    /// Call this before sending the commit index to a follower.
    pub(crate) fn record_sent(&self, vote: &Vote, committed: Option<LogId>) {
        let mut current = self.0.lock();
        let term = vote.leader_id.term.0;
        let known = current.filter(|current| current.term == term).and_then(|current| current.committed);
        *current = Some(TermCommit { term, committed: known.max(committed) });
    }

    /// Call this before applying an entry. It has no effect on a member that has not led since it started.
    pub(crate) fn record_applied(&self, entry: LogId) {
        if let Some(current) = &mut *self.0.lock() {
            current.committed = current.committed.max(Some(entry));
        }
    }

    /// Returns a client index that covers every acknowledged write, or `None` until an entry of `term` is known to
    /// be committed.
    pub(crate) fn index_in(&self, term: u64) -> Option<u64> {
        let current = self.0.lock().filter(|current| current.term == term)?;
        let committed = current.committed.filter(|entry| entry.leader_id.term.0 == term)?;
        Some(committed.index + 1)
    }
}

#[cfg(test)]
mod tests {
    use kvorum_core::types::MemberId;

    use super::*;
    use crate::codec::position;
    use crate::types::RaftTerm;

    enum Event {
        Sent(u64, Option<(u64, u64)>),
        Applied(u64, u64),
    }

    #[test]
    fn a_leader_answers_only_from_what_is_committed_in_its_term() {
        use Event::{Applied, Sent};
        let cases = [
            ("no events", vec![], 3, None),
            ("has not led since the start", vec![Applied(3, 9)], 3, None),
            ("sent no commit index", vec![Sent(3, None)], 3, None),
            ("only earlier terms are committed", vec![Sent(3, Some((2, 9)))], 3, None),
            ("sent an index of its own term", vec![Sent(3, Some((3, 9)))], 3, Some(10)),
            ("applied more than it sent", vec![Sent(3, Some((3, 9))), Applied(3, 12)], 3, Some(13)),
            ("a delayed append", vec![Sent(3, Some((3, 9))), Sent(3, Some((3, 7)))], 3, Some(10)),
            ("asked for another term", vec![Sent(3, Some((3, 9)))], 4, None),
            ("elected again", vec![Sent(3, Some((3, 9))), Sent(5, Some((3, 9)))], 5, None),
            ("another member has led since", vec![Sent(3, Some((3, 9))), Applied(4, 12)], 3, None),
        ];
        for (case, events, term, expected) in cases {
            let commit = LeaderCommit::default();
            for event in events {
                match event {
                    Sent(term, committed) => commit.record_sent(
                        &Vote::new_committed(RaftTerm(term), MemberId(1)),
                        committed.map(|(term, index)| position(term, index)),
                    ),
                    Applied(term, index) => commit.record_applied(position(term, index)),
                }
            }
            assert_eq!(commit.index_in(term), expected, "{case}");
        }
    }
}
