//! What the pings to one peer tell: how far away it is, and what its clock shows.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

/// Round trips are judged by spans of this length, so that a stall of some seconds is one bad span
/// and not a distant peer.
const SPAN: Duration = Duration::from_secs(60);

/// Spans that count: what is tuned by them is not to follow every mood of a network.
const SPANS: usize = 10;

/// Measurements kept of the span that runs; more would only cost memory.
const MEASUREMENTS_MAX: usize = 256;

/// Measurements among which the one with the shortest round trip says what the clock shows.
const CLOCK_READINGS: usize = 16;

/// How far a peer's clock is ahead of ours, as well as that can be known from here.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClockDifference {
    /// Microseconds; negative where the peer's clock is behind.
    pub ahead_micros: i64,
    /// Half of the round trip: the truth is no farther than this from `ahead_micros`.
    pub error: Duration,
}

impl ClockDifference {
    /// How far the clocks certainly are apart.
    pub fn at_least(&self) -> Duration {
        Duration::from_micros(self.ahead_micros.unsigned_abs()).saturating_sub(self.error)
    }
}

/// One answered ping.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Measurement {
    pub at: Instant,
    pub round_trip: Duration,
    /// Our clock when the answer came, and the peer's when it gave it; microseconds since 1970.
    pub ours_micros: i64,
    pub theirs_micros: i64,
}

impl Measurement {
    /// Takes the answer to have been given in the middle of the round trip (Cristian, 1989).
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
    /// The span that runs: when it began, and what was measured in it.
    began: Option<Instant>,
    measured: Vec<Duration>,
    /// The medians of the spans before it.
    medians: VecDeque<Duration>,
    clocks: VecDeque<ClockDifference>,
}

impl Probes {
    pub(crate) fn add(&mut self, measurement: &Measurement) {
        let Measurement { at, round_trip, .. } = *measurement;
        self.first.get_or_insert(at);
        self.last = Some((at, round_trip));
        let began = *self.began.get_or_insert(at);
        if at.duration_since(began) >= SPAN {
            self.medians.extend(median(&mut self.measured));
            self.measured.clear();
            self.began = Some(at);
            keep(&mut self.medians, SPANS);
        }
        if self.measured.len() < MEASUREMENTS_MAX {
            self.measured.push(round_trip);
        }
        self.clocks.push_back(measurement.difference());
        keep(&mut self.clocks, CLOCK_READINGS);
    }

    /// The latest round trip.
    pub(crate) fn round_trip(&self) -> Option<Duration> {
        self.last.map(|(_, round_trip)| round_trip)
    }

    /// How long what is known reaches back.
    pub(crate) fn measured_for(&self) -> Duration {
        let (Some(first), Some((last, _))) = (self.first, self.last) else { return Duration::ZERO };
        last.duration_since(first).min(SPANS as u32 * SPAN)
    }

    /// What a round trip takes when the network is at its slowest: the greatest of the medians of
    /// the last minutes that are over, for one slow answer is the median of a minute that has just begun. The median
    /// of what there is while the first one runs.
    pub(crate) fn usual_round_trip(&self) -> Option<Duration> {
        self.medians.iter().copied().max().or_else(|| median(&mut self.measured.clone()))
    }

    /// By the measurement that left least room for error.
    pub(crate) fn clock(&self) -> Option<ClockDifference> {
        self.clocks.iter().copied().min_by_key(|clock| clock.error)
    }
}

fn median(measured: &mut [Duration]) -> Option<Duration> {
    measured.sort_unstable();
    measured.get(measured.len() / 2).copied()
}

fn keep<T>(queue: &mut VecDeque<T>, most: usize) {
    while queue.len() > most {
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
            // One of the stalls goes on into the next minute.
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
        // Answered when the peer's clock showed 10 s, the way back took all of the 4 s.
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
