//! Decides whether a commit notice (an append without entries) is sent at once or waits for the next entries, and
//! whether the follower responds to it.
//!
//! If a client sends its next put as soon as it has a response, that entry arrives a fraction of a millisecond after
//! the commit. A notice in between would cost the leader and each follower a packet, a response and two wake-ups, for a
//! commit index that the next append carries anyway. If entries do not follow that quickly, notices are sent at once.
//! So only the last put of a burst reaches a follower's watchers later.

use std::time::Duration;

use openraft::raft::AppendEntriesRequest;
use tokio::time::Instant;

use crate::types::{LogId, TypeConfig};

/// The longest delay of a notice, which a follower's watchers and serializable reads can see. A follower whose own
/// clients are waiting gets the notice at once.
pub(crate) const HOLD: Duration = Duration::from_millis(5);

/// Entries that follow a notice within this are worth waiting for.
const SOON: Duration = Duration::from_millis(1);

/// Returns whether the leader needs a response to `request`. `last_entry` is the last entry sent in the same session.
///
/// The response to that entry already tells whether the follower has it, so a notice that refers to it needs none. If
/// such a notice is lost, the next append or heartbeat carries the commit index. Any other append without entries may
/// be a probe for the end of the follower's log.
pub(crate) fn needs_response(request: &AppendEntriesRequest<TypeConfig>, last_entry: Option<LogId>) -> bool {
    let is_notice = request.entries.is_empty() && last_entry.is_some() && request.prev_log_id == last_entry;
    !is_notice
}

/// Tracks whether entries have recently followed notices quickly.
#[derive(Default)]
pub(crate) struct Cadence {
    notice: Option<Instant>,
    entries_follow: bool,
}

impl Cadence {
    /// Returns whether to hold the notice.
    pub(crate) fn on_notice(&mut self, now: Instant) -> bool {
        self.notice.get_or_insert(now);
        self.entries_follow
    }

    /// Entries are being sent, which replace any held notice.
    pub(crate) fn on_entries(&mut self, now: Instant) {
        if let Some(notice) = self.notice.take() {
            self.entries_follow = now.duration_since(notice) < SOON;
        }
    }

    /// A notice was held for [`HOLD`], and no entries came.
    pub(crate) fn on_hold_expired(&mut self) {
        self.entries_follow = false;
    }
}

#[cfg(test)]
mod tests {
    use kvorum_core::types::MemberId;
    use openraft::entry::RaftEntry;

    use super::*;
    use crate::codec::position;
    use crate::types::{Entry, RaftTerm, Vote};

    #[test]
    fn only_a_notice_behind_sent_entries_goes_without_a_response() {
        let cases = [
            ("a notice", Some(7), 0, Some(7), false),
            ("entries", Some(7), 1, Some(7), true),
            ("a probe that opens a session", Some(7), 0, None, true),
            ("a probe of an empty log", None, 0, None, true),
            ("a probe before the sent entries", Some(5), 0, Some(7), true),
        ];
        let at = |index| position(1, index);
        for (case, prev, entries, last_entry, expected) in cases {
            let request = AppendEntriesRequest {
                vote: Vote::new_committed(RaftTerm(1), MemberId(1)),
                prev_log_id: prev.map(at),
                entries: (8..8 + entries).map(|index| Entry::new_blank(at(index))).collect(),
                leader_commit: prev.map(at),
            };
            assert_eq!(needs_response(&request, last_entry.map(at)), expected, "{case}");
        }
    }

    fn after(start: Instant, micros: u64) -> Instant {
        start + Duration::from_micros(micros)
    }

    #[test]
    fn notices_wait_while_entries_follow_soon() {
        let (start, mut cadence) = (Instant::now(), Cadence::default());
        assert!(!cadence.on_notice(start), "nothing is known yet");
        cadence.on_entries(after(start, 300));
        assert!(cadence.on_notice(after(start, 700)));
        cadence.on_entries(after(start, 900));
        assert!(cadence.on_notice(after(start, 1300)));
    }

    #[test]
    fn a_client_that_takes_its_time_holds_nothing_up() {
        let (start, mut cadence) = (Instant::now(), Cadence::default());
        for round in 0..3 {
            let start = after(start, round * 10_000);
            assert!(!cadence.on_notice(start));
            cadence.on_entries(after(start, 5_000));
        }
    }

    #[test]
    fn a_notice_held_in_vain_is_the_last_one_held() {
        let (start, mut cadence) = (Instant::now(), Cadence::default());
        cadence.on_notice(start);
        cadence.on_entries(after(start, 300));
        assert!(cadence.on_notice(after(start, 700)));
        cadence.on_hold_expired();
        assert!(!cadence.on_notice(after(start, 2_000)));
        // Entries that come much later do not predict the next pause.
        cadence.on_entries(after(start, 90_000));
        assert!(!cadence.on_notice(after(start, 90_400)));
    }

    #[test]
    fn two_notices_in_a_row_count_from_the_first() {
        let (start, mut cadence) = (Instant::now(), Cadence::default());
        cadence.on_notice(start);
        cadence.on_notice(after(start, 900));
        cadence.on_entries(after(start, 1_200));
        assert!(!cadence.on_notice(after(start, 1_500)));
    }
}
