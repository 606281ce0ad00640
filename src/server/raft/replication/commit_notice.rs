//! Decides whether a commit notice (an append without entries) is sent at once or waits for the next entries.
//!
//! If a client sends its next put as soon as it has a response, that entry arrives a fraction of a millisecond after
//! the commit. A notice in between would cost the leader and each follower a packet, a response and two wake-ups, for a
//! commit index that the next append carries anyway. If entries do not follow that quickly, notices are sent at once.
//! So only the last put of a burst reaches a follower's watchers later.

use std::time::Duration;

use tokio::time::Instant;

/// The longest delay of a notice, which a follower's watchers and serializable reads can see. A follower whose own
/// clients are waiting gets the notice at once.
pub(crate) const HOLD: Duration = Duration::from_millis(5);

/// Entries that follow a notice within this are worth waiting for.
const SOON: Duration = Duration::from_millis(1);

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
    use super::*;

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
