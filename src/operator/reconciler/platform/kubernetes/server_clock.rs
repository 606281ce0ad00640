//! What time it is by the API server. Times in objects are of its clock, and what is kept for hours or counted by the
//! hour must not go because the operator's own clock is wrong, or another replica's is.

use std::sync::Arc;
use std::time::{Duration, Instant};

use jiff::fmt::rfc2822;
use jiff::{SignedDuration, Timestamp};
use parking_lot::Mutex;

/// Answers tell the time in whole seconds and take a moment; so much more or less is no difference.
const SAME_SECONDS: i64 = 2;

/// So long every answer has to tell another time before that counts, unless this machine has slept. There may be several API servers, each with a clock
/// of its own, and whoever followed each of them would take a member that has just gone for one that went long ago.
const FOLLOWED_AFTER: Duration = Duration::from_secs(600);

/// The clock of the API server: set by its first answer, and going by itself from then on. Until that it is ours.
#[derive(Clone, Default)]
pub struct ServerClock(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    /// The time, ours then, and when it was that.
    set: Option<(Timestamp, Timestamp, Instant)>,
    /// Since when every answer has told another one.
    apart_since: Option<Instant>,
}

impl ServerClock {
    pub fn now(&self) -> Timestamp {
        self.0.lock().at(Instant::now()).unwrap_or_else(Timestamp::now)
    }

    /// An answer came now, with this header `Date` (RFC 9110, section 6.6.1). One that cannot be read says nothing.
    pub fn heard(&self, date: &[u8]) {
        let status = std::str::from_utf8(date).ok().and_then(|date| rfc2822::parse(date).ok());
        if let Some(status) = status {
            self.0.lock().compare(status.timestamp(), Timestamp::now(), Instant::now());
        }
    }
}

impl State {
    fn at(&self, when: Instant) -> Option<Timestamp> {
        let (time, _, set) = self.set?;
        after(time, set, when)
    }

    /// Ours has not gone on like everything else: this machine has slept, or somebody has turned it.
    fn has_ours_leapt(&self, ours: Timestamp, now: Instant) -> bool {
        let expected = self.set.and_then(|(_, then, set)| after(then, set, now));
        expected.is_some_and(|expected| !is_same(expected, ours))
    }

    fn compare(&mut self, theirs: Timestamp, ours: Timestamp, now: Instant) {
        // Ours is the finer one.
        let right = if is_same(theirs, ours) { ours } else { theirs };
        let held = self.at(now);
        if held.is_some_and(|held| is_same(theirs, held)) {
            self.apart_since = None;
            return;
        }
        let since = *self.apart_since.get_or_insert(now);
        let has_slept = is_same(theirs, ours) && self.has_ours_leapt(ours, now);
        if held.is_none() || has_slept || now.saturating_duration_since(since) >= FOLLOWED_AFTER {
            if let Some(held) = held {
                tracing::warn!(expected = %held, actual = %right, "API server clock jumped; using its new time");
            }
            *self = State { set: Some((right, ours, now)), apart_since: None };
        }
    }
}

fn is_same(one: Timestamp, other: Timestamp) -> bool {
    (one.as_second() - other.as_second()).abs() <= SAME_SECONDS
}

fn after(time: Timestamp, set: Instant, when: Instant) -> Option<Timestamp> {
    time.saturating_add(SignedDuration::try_from(when.saturating_duration_since(set)).ok()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(second).expect("it is a time")
    }

    #[test]
    fn the_api_server_tells_the_time() {
        let (start, mut near, mut far) = (Instant::now(), State::default(), State::default());
        near.compare(at(1_001), at(1_000), start);
        assert_eq!(near.at(start), Some(at(1_000)), "a second is no difference");
        far.compare(at(5_000), at(1_000), start);
        assert_eq!(far.at(start), Some(at(5_000)));
        // Ours is turned meanwhile, which changes nothing.
        far.compare(at(5_010), at(9_000), start + Duration::from_secs(10));
        assert_eq!(far.at(start + Duration::from_secs(20)), Some(at(5_020)));
        // The machine has slept for an hour, in which nothing but the clocks went on.
        near.compare(at(4_601), at(4_601), start + Duration::from_secs(1));
        assert_eq!(near.at(start + Duration::from_secs(1)), Some(at(4_601)));
    }

    #[test]
    fn one_of_several_that_has_another_time_is_not_followed() {
        let (start, mut clock) = (Instant::now(), State::default());
        let mut hear = |ahead: i64, second: u64| {
            let (now, time) = (start + Duration::from_secs(second), at(1_000 + second as i64));
            // Ours is right, and the first answer was not.
            clock.compare(
                time + SignedDuration::from_secs(ahead),
                time + SignedDuration::from_secs(300),
                now,
            );
            clock.at(now).expect("it is set").duration_since(time).as_secs()
        };
        for second in 0..2_000 {
            assert_eq!(hear(if second % 60 == 0 { 0 } else { 300 }, second), 0, "{second}");
        }
        // Nobody tells the old one any more.
        for second in 2_000..2_600 {
            hear(300, second);
        }
        assert_eq!(hear(300, 2_601), 300);
    }

    #[test]
    fn a_date_is_read_as_http_writes_it() {
        let clock = ServerClock::default();
        clock.heard(b"Sun, 06 Nov 1994 08:49:37 GMT");
        let status: Timestamp = "1994-11-06T08:49:37Z".parse().expect("it is a time");
        assert!((clock.now() - status).get_seconds() < 60, "{}", clock.now());
        let before = clock.now();
        clock.heard(b"yesterday");
        assert!(clock.now() >= before);
    }
}
