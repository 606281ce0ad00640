//! When a notice of what is committed goes out alone, and when it waits for entries to ride with.
//!
//! A client that puts again as soon as it is answered has its next entry here a fraction of a
//! millisecond after the last was committed. A notice sent in between costs each follower and the
//! leader a packet, an answer and two wake-ups, and tells nothing that the next entry would not.
//! Where entries do not come so soon, notices go at once: a follower's watchers hear no later, but
//! for the last of a run of puts.

use std::time::Duration;

use tokio::time::Instant;

/// How long a notice waits at most. Behind it are a follower's watchers and serializable reads;
/// a follower whose own clients wait has it at once.
pub(crate) const HOLD: Duration = Duration::from_millis(5);

/// Entries that follow a notice within this are worth waiting for.
const SOON: Duration = Duration::from_millis(1);

/// How soon entries have followed a notice lately.
#[derive(Default)]
pub(crate) struct Cadence {
    notice: Option<Instant>,
    entries_follow: bool,
}

impl Cadence {
    /// There is a notice: whether to hold it.
    pub(crate) fn notice(&mut self, now: Instant) -> bool {
        self.notice.get_or_insert(now);
        self.entries_follow
    }

    /// There are entries; a notice that was held rides with them.
    pub(crate) fn entries(&mut self, now: Instant) {
        if let Some(notice) = self.notice.take() {
            self.entries_follow = now.duration_since(notice) < SOON;
        }
    }

    /// A notice was held until it was late.
    pub(crate) fn held_in_vain(&mut self) {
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
        assert!(!cadence.notice(start), "nothing is known yet");
        cadence.entries(after(start, 300));
        assert!(cadence.notice(after(start, 700)));
        cadence.entries(after(start, 900));
        assert!(cadence.notice(after(start, 1300)));
    }

    #[test]
    fn a_client_that_takes_its_time_holds_nothing_up() {
        let (start, mut cadence) = (Instant::now(), Cadence::default());
        for round in 0..3 {
            let start = after(start, round * 10_000);
            assert!(!cadence.notice(start));
            cadence.entries(after(start, 5_000));
        }
    }

    #[test]
    fn a_notice_held_in_vain_is_the_last_one_held() {
        let (start, mut cadence) = (Instant::now(), Cadence::default());
        cadence.notice(start);
        cadence.entries(after(start, 300));
        assert!(cadence.notice(after(start, 700)));
        cadence.held_in_vain();
        assert!(!cadence.notice(after(start, 2_000)));
        // Much later entries come again; that says nothing of the next pause.
        cadence.entries(after(start, 90_000));
        assert!(!cadence.notice(after(start, 90_400)));
    }

    #[test]
    fn two_notices_in_a_row_count_from_the_first() {
        let (start, mut cadence) = (Instant::now(), Cadence::default());
        cadence.notice(start);
        cadence.notice(after(start, 900));
        cadence.entries(after(start, 1_200));
        assert!(!cadence.notice(after(start, 1_500)));
    }
}
