//! Limits how often a follower that is far behind with applying tells openraft of a new commit index.
//!
//! openraft queues a command for the state machine at each advance of the commit index. If the member cannot apply, a
//! steady trickle of writes would fill its memory with these commands. Once the queue was full, it would also stop
//! voting and appending.
//!
//! While more than [`BACKLOG_MAX`] entries wait, an append therefore keeps the commit index of an earlier one, as if the
//! leader had not committed more yet. The pause between two advances is a fraction of the time that the backlog has
//! lasted: 3.5 s after an hour, and 84 s after a day. The queue then grows with the logarithm of that time. Heartbeats
//! repeat the commit index, so the last one always arrives.

use tokio::time::Instant;

use crate::types::{LogId, Vote, client_index};

/// Far more than a working member has: it refuses writes before that. An advance by this much is never delayed, because
/// openraft holds a placeholder for each of its entries.
const BACKLOG_MAX: u64 = 16_384;
const PAUSE_DIVISOR: u32 = 1024;

#[derive(Default)]
pub(crate) struct CommitPace {
    /// The leader and the commit index that openraft has got last.
    leader: Option<Vote>,
    passed: Option<LogId>,
    backlog: Option<Backlog>,
}

struct Backlog {
    since: Instant,
    next_advance: Instant,
}

impl CommitPace {
    /// Returns the commit index for openraft. `applied` is a client index, and `now` is called only during a backlog.
    pub(crate) fn limit(
        &mut self,
        leader: Vote,
        committed: Option<LogId>,
        applied: u64,
        now: impl FnOnce() -> Instant,
    ) -> Option<LogId> {
        let passed = client_index(self.passed);
        if self.leader != Some(leader) {
            self.leader = Some(leader);
        } else if committed <= self.passed {
            return committed;
        } else if passed <= applied + BACKLOG_MAX {
            self.backlog = None;
        } else {
            let now = now();
            let backlog = self.backlog.get_or_insert(Backlog { since: now, next_advance: now });
            if now < backlog.next_advance && client_index(committed) < passed + BACKLOG_MAX {
                return self.passed;
            }
            backlog.next_advance = now + (now - backlog.since) / PAUSE_DIVISOR;
        }
        self.passed = committed;
        committed
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use kvorum_core::types::MemberId;

    use super::*;
    use crate::codec::position;
    use crate::types::RaftTerm;

    /// Returns the index that openraft gets.
    fn offer(pace: &mut CommitPace, term: u64, index: u64, applied: u64, now: Instant) -> u64 {
        let leader = Vote::new_committed(RaftTerm(term), MemberId(1));
        pace.limit(leader, Some(position(2, index)), applied, || now).unwrap().index
    }

    #[test]
    fn a_member_that_applies_gets_every_commit_index_at_once() {
        let mut pace = CommitPace::default();
        let start = Instant::now();
        for index in 0..100_000_u64 {
            let now = start + Duration::from_millis(index);
            assert_eq!(offer(&mut pace, 2, index, index.saturating_sub(BACKLOG_MAX), now), index);
        }
    }

    #[test]
    fn a_month_of_writes_queues_few_commands() {
        let mut pace = CommitPace::default();
        let start = Instant::now();
        let writes = 30 * 24 * 3600;
        let mut passed: Vec<u64> = (0..writes)
            .map(|index| offer(&mut pace, 2, index, 0, start + Duration::from_secs(index)))
            .collect();
        passed.dedup();
        assert!(passed.len() < 30_000, "{}", passed.len());
    }

    #[test]
    fn a_delay_ends_with_time_many_entries_a_new_leader_or_the_backlog() {
        const FAR: u64 = 2 * BACKLOG_MAX;
        let start = Instant::now();
        let later = start + Duration::from_secs(3600);
        for (case, term, index, applied, seconds, expected) in [
            ("too soon", 2, FAR + 3, 0, 3, FAR + 2),
            ("the pause is over", 2, FAR + 3, 0, 4, FAR + 3),
            ("many entries", 2, 2 * FAR, 0, 0, 2 * FAR),
            ("a new leader", 3, FAR + 3, 0, 0, FAR + 3),
            ("it has caught up", 2, FAR + 3, FAR, 0, FAR + 3),
            ("a late heartbeat", 2, FAR, 0, 0, FAR),
        ] {
            let mut pace = CommitPace::default();
            offer(&mut pace, 2, FAR, 0, start);
            offer(&mut pace, 2, FAR + 1, 0, start);
            offer(&mut pace, 2, FAR + 2, 0, later);
            let now = later + Duration::from_secs(seconds);
            assert_eq!(offer(&mut pace, term, index, applied, now), expected, "{case}");
        }
    }
}
