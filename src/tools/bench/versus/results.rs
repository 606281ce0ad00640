//! The measured values of one server.

use std::collections::BTreeMap;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Metric {
    Rate,
    P50,
    P99,
    P999,
    ServerCpu,
    ClientCpu,
    Written,
    Anonymous,
    Resident,
    Elapsed,
    WriteGap,
    Reclaimed,
    Errors,
}

impl Metric {
    /// Returns the name and the unit.
    pub(super) fn label(self) -> &'static str {
        match self {
            Metric::Rate => "requests/s",
            Metric::P50 => "p50 ms",
            Metric::P99 => "p99 ms",
            Metric::P999 => "p99.9 ms",
            Metric::ServerCpu => "server CPU us",
            Metric::ClientCpu => "client CPU us",
            Metric::Written => "kB written per put",
            Metric::Anonymous => "anonymous MB",
            Metric::Resident => "resident MB",
            Metric::Elapsed => "time ms",
            Metric::WriteGap => "longest write gap ms",
            Metric::Reclaimed => "reclaimed MB",
            Metric::Errors => "failed requests",
        }
    }
}

/// One round of one row.
pub(super) type Sample = BTreeMap<Metric, f64>;

/// The samples of each row, or the reason that it failed, by row ID.
#[derive(Default)]
pub(super) struct Results(BTreeMap<&'static str, Result<Vec<Sample>, String>>);

impl Results {
    /// Adds a round. A failure discards the row's other rounds, because they alone would flatter the server.
    pub(super) fn record(&mut self, row: &'static str, outcome: Result<Sample, String>) {
        match (self.0.entry(row).or_insert(Ok(Vec::new())), outcome) {
            (Ok(samples), Ok(sample)) => samples.push(sample),
            (Err(_), _) => {}
            (entry, Err(error)) => *entry = Err(error),
        }
    }

    pub(super) fn has_samples(&self) -> bool {
        self.0.values().any(Result::is_ok)
    }

    pub(super) fn error(&self, row: &str) -> Option<&str> {
        self.0.get(row)?.as_ref().err().map(String::as_str)
    }

    pub(super) fn values(&self, row: &str, metric: Metric) -> Vec<f64> {
        let Some(Ok(samples)) = self.0.get(row) else { return Vec::new() };
        samples.iter().filter_map(|sample| sample.get(&metric).copied()).collect()
    }

    pub(super) fn median(&self, row: &str, metric: Metric) -> Option<f64> {
        crate::figures::median(self.values(row, metric))
    }
}

pub(super) fn ratio(numerator: Option<f64>, denominator: Option<f64>) -> Option<f64> {
    Some(numerator? / denominator?).filter(|ratio| ratio.is_finite())
}

/// Formats a value with fewer decimals the larger it is.
pub(super) fn format_value(value: f64) -> String {
    let decimals = [100.0, 10.0, 0.1].iter().filter(|limit| value < **limit).count();
    format!("{value:.decimals$}")
}

pub(super) fn describe(sample: &Sample) -> String {
    let parts = sample.iter().map(|(metric, value)| format!("{} {}", metric.label(), format_value(*value)));
    parts.collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_has_its_median_until_a_round_fails() {
        let mut results = Results::default();
        for (value, median) in [(3.0, 3.0), (1.0, 2.0), (2.0, 2.0), (9.0, 2.5)] {
            results.record("put", Ok([(Metric::Rate, value)].into()));
            assert_eq!(results.median("put", Metric::Rate), Some(median));
        }
        results.record("put", Err("timeout".into()));
        assert_eq!((results.median("put", Metric::Rate), results.error("put")), (None, Some("timeout")));
    }

    #[test]
    fn small_ratios_keep_their_digits() {
        assert_eq!([0.005, 0.25, 12.34, 986.4].map(format_value), ["0.005", "0.25", "12.3", "986"]);
        assert_eq!(ratio(Some(1.0), Some(0.0)), None);
    }
}
