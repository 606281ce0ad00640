//! Tracks the API server's clock. Timestamps in objects come from that clock, so a wrong clock on this or another operator
//! replica must not end a retention period or an hourly limit early.

use std::sync::Arc;
use std::time::{Duration, Instant};

use jiff::fmt::rfc2822;
use jiff::{SignedDuration, Timestamp};
use parking_lot::Mutex;

/// Two times this close count as equal, because a `Date` header has whole seconds and a response takes time to arrive.
const TOLERANCE_SECONDS: i64 = 2;

/// A different time is adopted only after every response has shown a different time for this long, unless this machine was
/// suspended. Several API servers may have different clocks. Following each of them could make a member that has just
/// failed look as if it failed long ago.
const ADOPT_AFTER: Duration = Duration::from_secs(600);

/// The API server's clock. The first response sets it, and it then advances monotonically. Until then it is the system
/// clock.
#[derive(Clone, Default)]
pub struct ServerClock(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    /// The adopted time, and the system time and the instant at which it was adopted.
    anchor: Option<(Timestamp, Timestamp, Instant)>,
    /// Since when every response has disagreed with this clock.
    differs_since: Option<Instant>,
}

impl ServerClock {
    pub fn now(&self) -> Timestamp {
        self.0.lock().at(Instant::now()).unwrap_or_else(Timestamp::now)
    }

    /// Records the `Date` header (RFC 9110, section 6.6.1) of a response that has just arrived. Ignores a malformed date.
    pub fn record_date(&self, date: &[u8]) {
        if let Some(date) = std::str::from_utf8(date).ok().and_then(|date| rfc2822::parse(date).ok()) {
            self.0.lock().compare(date.timestamp(), Timestamp::now(), Instant::now());
        }
    }
}

impl State {
    fn at(&self, when: Instant) -> Option<Timestamp> {
        let (time, _, set_at) = self.anchor?;
        advance(time, set_at, when)
    }

    /// Returns whether the system clock has departed from the monotonic clock, because it was set or the machine was
    /// suspended.
    fn has_system_clock_jumped(&self, system_time: Timestamp, now: Instant) -> bool {
        let expected = self.anchor.and_then(|(_, then, set_at)| advance(then, set_at, now));
        expected.is_some_and(|expected| !is_same(expected, system_time))
    }

    fn compare(&mut self, server_time: Timestamp, system_time: Timestamp, now: Instant) {
        // The system clock has a finer resolution than the header.
        let new_time = if is_same(server_time, system_time) { system_time } else { server_time };
        let current = self.at(now);
        if current.is_some_and(|current| is_same(server_time, current)) {
            self.differs_since = None;
            return;
        }
        let since = *self.differs_since.get_or_insert(now);
        let was_suspended =
            is_same(server_time, system_time) && self.has_system_clock_jumped(system_time, now);
        if current.is_none() || was_suspended || now.saturating_duration_since(since) >= ADOPT_AFTER {
            if let Some(current) = current {
                tracing::warn!(expected = %current, actual = %new_time, "API server clock jumped; using its new time");
            }
            *self = State { anchor: Some((new_time, system_time, now)), differs_since: None };
        }
    }
}

fn is_same(one: Timestamp, other: Timestamp) -> bool {
    (one.as_second() - other.as_second()).abs() <= TOLERANCE_SECONDS
}

fn advance(time: Timestamp, set_at: Instant, when: Instant) -> Option<Timestamp> {
    time.saturating_add(SignedDuration::try_from(when.saturating_duration_since(set_at)).ok()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(second).expect("a valid time")
    }

    #[test]
    fn the_clock_follows_the_api_server() {
        let start = Instant::now();
        let mut near = State::default();
        let mut far = State::default();
        near.compare(at(1_001), at(1_000), start);
        assert_eq!(near.at(start), Some(at(1_000)), "one second is within the tolerance");
        far.compare(at(5_000), at(1_000), start);
        assert_eq!(far.at(start), Some(at(5_000)));
        // A jump of the system clock alone changes nothing.
        far.compare(at(5_010), at(9_000), start + Duration::from_secs(10));
        assert_eq!(far.at(start + Duration::from_secs(20)), Some(at(5_020)));
        // The machine was suspended for an hour, during which the monotonic clock stood still.
        near.compare(at(4_601), at(4_601), start + Duration::from_secs(1));
        assert_eq!(near.at(start + Duration::from_secs(1)), Some(at(4_601)));
    }

    #[test]
    fn a_different_time_is_adopted_only_if_every_response_has_it() {
        let start = Instant::now();
        let mut clock = State::default();
        let mut respond = |ahead: i64, second: u64| {
            let now = start + Duration::from_secs(second);
            let time = at(1_000 + second as i64);
            // The system clock is right, and the first response was wrong.
            clock.compare(
                time + SignedDuration::from_secs(ahead),
                time + SignedDuration::from_secs(300),
                now,
            );
            clock.at(now).expect("it is set").duration_since(time).as_secs()
        };
        for second in 0..2_000 {
            assert_eq!(respond(if second % 60 == 0 { 0 } else { 300 }, second), 0, "{second}");
        }
        // No server reports the old time any more.
        for second in 2_000..2_600 {
            respond(300, second);
        }
        assert_eq!(respond(300, 2_601), 300);
    }

    #[test]
    fn an_http_date_sets_the_clock() {
        let clock = ServerClock::default();
        clock.record_date(b"Sun, 06 Nov 1994 08:49:37 GMT");
        let date: Timestamp = "1994-11-06T08:49:37Z".parse().expect("a valid time");
        assert!((clock.now() - date).get_seconds() < 60, "{}", clock.now());
        let before = clock.now();
        clock.record_date(b"yesterday");
        assert!(clock.now() >= before);
    }
}
