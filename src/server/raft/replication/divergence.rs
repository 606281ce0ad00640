//! Detects a leader whose log contradicts entries that this member has committed.
//!
//! Raft rules this out unless a majority has lost acknowledged entries, as when their volumes are restored from
//! older snapshots. openraft assumes that committed entries match, so the member would serve diverged data.
//!
//! This check compares the terms in each append, and works at every feature level. A rolled-back majority can use a
//! term again, so from level 4 the handshake also compares leadership IDs ([`crate::transport::leaderships`]).
//!
//! **Invariants.** Only committed entries are compared, so an uncommitted tail is still overwritten. After a verdict,
//! no entry reaches openraft, and the daemon stores the verdict before it reports it.

use openraft::async_runtime::watch::WatchReceiver;
use openraft::raft::AppendEntriesRequest;

use crate::log::Raft;
use crate::node::exit::ExitSignals;
use crate::types::{LogId, TypeConfig};

/// Returns whether this member has diverged from its leader, given one more request from that leader.
pub(crate) fn detect(raft: &Raft, exit: &ExitSignals, request: &AppendEntriesRequest<TypeConfig>) -> bool {
    let committed = raft.data_metrics().borrow_watched().local_committed;
    let leader_log = request.prev_log_id.into_iter().chain(request.entries.iter().map(|entry| entry.log_id));
    if let Some(conflict) = committed.and_then(|committed| find_conflict(committed, leader_log)) {
        exit.set_diverged(conflict.index + 1);
    }
    exit.diverged.initialized()
}

/// Returns the first of the leader's entries that cannot be in a log that ends with `committed`.
fn find_conflict(committed: LogId, leader_log: impl Iterator<Item = LogId>) -> Option<LogId> {
    leader_log.take_while(|id| id.index <= committed.index).find(|id| {
        id.leader_id.term > committed.leader_id.term || (id.index == committed.index && *id != committed)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::position;

    #[test]
    fn only_entries_up_to_the_commit_index_can_conflict() {
        let conflict = |log: &[(u64, u64)]| {
            let log = log.iter().map(|(term, index)| position(*term, *index));
            find_conflict(position(3, 10), log).map(|id| id.index)
        };
        assert_eq!(conflict(&[(2, 9), (3, 10), (4, 11)]), None);
        assert_eq!(conflict(&[(3, 7), (4, 8), (4, 9)]), Some(8));
        assert_eq!(conflict(&[(2, 9), (2, 10)]), Some(10));
    }
}
