//! A token bucket that limits the bytes of a kind of log record, because clients decide how often it is written.
//!
//! A burst of 256 KiB passes, and then 1 KiB a second. A record passes whole if the bucket is not empty, and may leave
//! it in debt, so a suppressed record is never formatted.

use std::sync::LazyLock;
use std::time::{Duration, Instant};

use prometheus::{IntCounter, IntCounterVec, Opts};

const BURST_BYTES: u32 = 256 << 10;
const TIME_PER_BYTE: Duration = Duration::from_nanos(1_000_000_000 / 1024);

/// It belongs to the process, because the log is set up before the member's metrics.
pub(crate) static SUPPRESSED: LazyLock<IntCounterVec> = LazyLock::new(|| {
    let help =
        "Repeated warnings, and audit records of unidentified callers, that exceeded their rate limit.";
    IntCounterVec::new(Opts::new("kvorum_log_suppressed_records_total", help), &["log"])
        .expect("the name and the label are valid")
});

#[derive(Clone)]
pub struct Throttle {
    /// When the bucket will be full again.
    full_at: Option<Instant>,
    suppressed: u64,
    total: IntCounter,
}

impl Throttle {
    /// `log` is the label in the metric.
    pub fn new(log: &str) -> Throttle {
        Throttle { full_at: None, suppressed: 0, total: SUPPRESSED.with_label_values(&[log]) }
    }

    /// Returns `None` if a record must be suppressed. Otherwise returns how many were since the last one that passed.
    pub fn admit(&mut self, now: Instant) -> Option<u64> {
        if self.full_at.is_none_or(|full_at| full_at < now + TIME_PER_BYTE * BURST_BYTES) {
            return Some(std::mem::take(&mut self.suppressed));
        }
        self.suppressed += 1;
        self.total.inc();
        None
    }

    /// Takes the size of an admitted record from the bucket.
    pub fn charge(&mut self, bytes: usize, now: Instant) {
        let cost = TIME_PER_BYTE * u32::try_from(bytes).unwrap_or(u32::MAX);
        self.full_at = Some(self.full_at.map_or(now, |full_at| full_at.max(now)) + cost);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_burst_passes_and_then_a_steady_rate_that_reports_the_rest() {
        let (mut throttle, start) = (Throttle::new("throttle-test"), Instant::now());
        let mut flood = |seconds| {
            let now = start + Duration::from_secs(seconds);
            let passed =
                (0..1000).filter_map(|_| throttle.admit(now).inspect(|_| throttle.charge(1000, now)));
            passed.fold((0, 0), |(passed, reported), suppressed| (passed + 1, reported + suppressed))
        };
        assert_eq!([0, 10, 100_000].map(&mut flood), [(263, 0), (10, 737), (263, 990)]);
    }
}
