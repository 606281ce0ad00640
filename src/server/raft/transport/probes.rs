//! Estimates a peer's round-trip time and clock offset from pings. The estimates are only reported, and never affect
//! consensus.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

/// Round trips are grouped in windows of this length, so that a stall of a few seconds is not mistaken for distance.
const WINDOW: Duration = Duration::from_secs(60);

/// The number of windows to keep, so that timing derived from them does not follow short fluctuations.
const WINDOWS: usize = 10;

/// Bounds the memory of the current window.
const MEASUREMENTS_MAX: usize = 256;

/// The clock offset comes from the fastest of this many recent measurements.
const CLOCK_READINGS: usize = 16;

/// An estimate of how far a peer's clock is ahead of this member's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClockDifference {
    /// In microseconds. It is negative if the peer's clock is behind.
    pub ahead_micros: i64,
    /// Half the round trip, which bounds the error of `ahead_micros`.
    pub error: Duration,
}

impl ClockDifference {
    /// Returns a lower bound of the distance between the clocks.
    pub fn at_least(&self) -> Duration {
        Duration::from_micros(self.ahead_micros.unsigned_abs()).saturating_sub(self.error)
    }
}

/// The result of one ping.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Measurement {
    pub at: Instant,
    pub round_trip: Duration,
    /// This member's clock when the response arrived, and the peer's when it responded, in microseconds since 1970.
    pub ours_micros: i64,
    pub theirs_micros: i64,
}

impl Measurement {
    /// Assumes that the peer responded in the middle of the round trip (Cristian, 1989).
    fn difference(&self) -> ClockDifference {
        let half = self.round_trip / 2;
        let then = self.ours_micros.saturating_sub(i64::try_from(half.as_micros()).unwrap_or(i64::MAX));
        ClockDifference { ahead_micros: self.theirs_micros.saturating_sub(then), error: half }
    }
}

/// The measurements of one peer while its link is up.
#[derive(Default)]
pub(crate) struct Probes {
    first: Option<Instant>,
    last: Option<(Instant, Duration)>,
    /// The start of the current window, and its measurements.
    window_start: Option<Instant>,
    measured: Vec<Duration>,
    /// The medians of the earlier windows.
    medians: VecDeque<Duration>,
    clocks: VecDeque<ClockDifference>,
}

impl Probes {
    pub(crate) fn add(&mut self, measurement: &Measurement) {
        let Measurement { at, round_trip, .. } = *measurement;
        self.first.get_or_insert(at);
        self.last = Some((at, round_trip));
        let window_start = *self.window_start.get_or_insert(at);
        if at.duration_since(window_start) >= WINDOW {
            self.medians.extend(median(&mut self.measured));
            self.measured.clear();
            self.window_start = Some(at);
            truncate_front(&mut self.medians, WINDOWS);
        }
        if self.measured.len() < MEASUREMENTS_MAX {
            self.measured.push(round_trip);
        }
        self.clocks.push_back(measurement.difference());
        truncate_front(&mut self.clocks, CLOCK_READINGS);
    }

    /// Returns the latest round trip.
    pub(crate) fn round_trip(&self) -> Option<Duration> {
        self.last.map(|(_, round_trip)| round_trip)
    }

    /// Returns the period that the measurements cover.
    pub(crate) fn measured_for(&self) -> Duration {
        let (Some(first), Some((last, _))) = (self.first, self.last) else { return Duration::ZERO };
        last.duration_since(first).min(WINDOWS as u32 * WINDOW)
    }

    /// Returns the highest median of the completed windows. The current window counts only if it is the first, because
    /// one slow response can be the median of a window that has just started.
    pub(crate) fn usual_round_trip(&self) -> Option<Duration> {
        self.medians.iter().copied().max().or_else(|| median(&mut self.measured.clone()))
    }

    /// Returns the estimate with the smallest error.
    pub(crate) fn clock(&self) -> Option<ClockDifference> {
        self.clocks.iter().copied().min_by_key(|clock| clock.error)
    }
}

fn median(measured: &mut [Duration]) -> Option<Duration> {
    measured.sort_unstable();
    measured.get(measured.len() / 2).copied()
}

fn truncate_front<T>(queue: &mut VecDeque<T>, length_max: usize) {
    while queue.len() > length_max {
        queue.pop_front();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn measurement(start: Instant, second: u64, millis: u64) -> Measurement {
        Measurement {
            at: start + Duration::from_secs(second),
            round_trip: Duration::from_millis(millis),
            ours_micros: 0,
            theirs_micros: 0,
        }
    }

    #[test]
    fn a_stall_is_not_distance() {
        let (start, mut probes) = (Instant::now(), Probes::default());
        for second in 0..300 {
            // One stall continues into the next minute.
            let stalls = second % 60 > 40 || second == 240;
            probes.add(&measurement(start, second, if stalls { 3_000 } else { 2 }));
            assert_eq!(probes.usual_round_trip(), Some(Duration::from_millis(2)), "{second}");
        }
        assert_eq!(probes.round_trip(), Some(Duration::from_millis(3_000)));
    }

    #[test]
    fn a_slow_quarter_of_an_hour_counts_for_ten_minutes() {
        let (start, mut probes) = (Instant::now(), Probes::default());
        let slow = |second| second < 120;
        for second in 0..1_000 {
            probes.add(&measurement(start, second, if slow(second) { 80 } else { 2 }));
            let expected = if second < 60 * 12 { 80 } else { 2 };
            if second % 60 == 30 {
                assert_eq!(probes.usual_round_trip(), Some(Duration::from_millis(expected)), "{second}");
            }
        }
    }

    #[test]
    fn nothing_is_known_before_the_first_answer() {
        let probes = Probes::default();
        assert_eq!(probes.usual_round_trip(), None);
        assert_eq!(probes.clock(), None);
    }

    #[test]
    fn the_quickest_answer_tells_the_time() {
        let (start, mut probes) = (Instant::now(), Probes::default());
        // The peer responded at 10 s on its clock, and the response took the whole 4 s.
        let slow =
            Measurement { ours_micros: 4_000_000, theirs_micros: 10_000_000, ..measurement(start, 0, 4_000) };
        let quick =
            Measurement { ours_micros: 5_001_000, theirs_micros: 15_000_000, ..measurement(start, 1, 2) };
        probes.add(&slow);
        assert_eq!(probes.clock().unwrap().at_least(), Duration::from_secs(6));
        probes.add(&quick);
        let clock = probes.clock().unwrap();
        assert_eq!((clock.ahead_micros, clock.error), (10_000_000, Duration::from_millis(1)));
        assert_eq!(clock.at_least(), Duration::from_millis(9_999));
    }

    #[test]
    fn a_clock_that_is_behind_differs_as_much() {
        let behind = Measurement { ours_micros: 7_200_000_000, ..measurement(Instant::now(), 0, 0) };
        assert_eq!(behind.difference().ahead_micros, -7_200_000_000);
        assert_eq!(behind.difference().at_least(), Duration::from_secs(7_200));
    }
}
