//! Evaluates the measurements of `check` with etcdctl's thresholds.

use std::collections::BTreeMap;
use std::time::Duration;

const MIN_THROUGHPUT_RATIO: f64 = 0.9;
const MAX_LATENCY_SECONDS: f64 = 0.5;
const MAX_STDDEV_SECONDS: f64 = 0.1;

#[derive(Default)]
pub(super) struct Stats {
    pub elapsed: Duration,
    /// The latency of each successful write, in seconds.
    pub latencies: Vec<f64>,
    pub errors: BTreeMap<String, usize>,
}

pub(super) struct Report {
    pub text: String,
    pub passed: bool,
}

impl Report {
    fn add(&mut self, passed: bool, [pass, fail]: [&str; 2], value: String) {
        self.text += &format!("{} {value}\n", if passed { pass } else { fail });
        self.passed &= passed;
    }
}

impl Stats {
    pub(super) fn record(&mut self, result: Result<Duration, String>) {
        match result {
            Ok(latency) => self.latencies.push(latency.as_secs_f64()),
            Err(error) => *self.errors.entry(error).or_default() += 1,
        }
    }

    pub(super) fn perf_report(&self, target_rate: u32) -> Report {
        let count = self.latencies.len() as f64;
        let rate = count / self.elapsed.as_secs_f64();
        let slowest = self.latencies.iter().copied().fold(0.0, f64::max);
        let mean = self.latencies.iter().sum::<f64>() / count.max(1.0);
        let squares = self.latencies.iter().fold(0.0, |sum, latency| sum + (latency - mean).powi(2));
        let stddev = (squares / count.max(1.0)).sqrt();

        let mut report = self.error_report();
        report.add(
            rate / f64::from(target_rate) > MIN_THROUGHPUT_RATIO,
            ["PASS: Throughput is", "FAIL: Throughput too low:"],
            format!("{} writes/s", rate.floor() + 1.0),
        );
        report.add(
            slowest <= MAX_LATENCY_SECONDS,
            ["PASS: Slowest request took", "Slowest request took too long:"],
            format!("{slowest:.6}s"),
        );
        report.add(
            stddev <= MAX_STDDEV_SECONDS,
            ["PASS: Stddev is", "Stddev too high:"],
            format!("{stddev:.6}s"),
        );
        report.text += if report.passed { "PASS\n" } else { "FAIL\n" };
        report
    }

    pub(super) fn data_scale_report(&self, bytes_used: f64) -> Report {
        let mut report = self.error_report();
        if report.passed {
            let megabytes = bytes_used / (1024.0 * 1024.0);
            report.text = format!("PASS: Approximate system memory used : {megabytes:.2} MB.\n");
        }
        report
    }

    fn error_report(&self) -> Report {
        let passed = self.errors.is_empty();
        let mut text = if passed { "" } else { "FAIL: too many errors\n" }.to_owned();
        text.extend(self.errors.iter().map(|(error, count)| format!("FAIL: ERROR({error}) -> {count}\n")));
        Report { text, passed }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stats(latencies: Vec<f64>) -> Stats {
        Stats { elapsed: Duration::from_secs(1), latencies, ..Stats::default() }
    }

    #[test]
    fn fast_run_passes() {
        let report = stats([0.01, 0.03].repeat(70)).perf_report(150);
        assert!(report.passed);
        assert_eq!(
            report.text,
            "PASS: Throughput is 141 writes/s\nPASS: Slowest request took 0.030000s\n\
             PASS: Stddev is 0.010000s\nPASS\n"
        );
    }

    #[test]
    fn each_threshold_fails_the_run() {
        let mut with_error = stats(vec![0.01; 150]);
        with_error.record(Err("etcdserver: no leader".to_owned()));
        assert!(!with_error.data_scale_report(1.0).passed);
        for (stats, line) in [
            (with_error, "FAIL: too many errors\nFAIL: ERROR(etcdserver: no leader) -> 1\n"),
            (stats(vec![0.01; 135]), "FAIL: Throughput too low: 136 writes/s\n"),
            (stats(vec![0.6; 150]), "Slowest request took too long: 0.600000s\n"),
            (stats([0.0, 0.4].repeat(75)), "Stddev too high: 0.200000s\n"),
            (stats(Vec::new()), "Stddev is 0.000000s\n"),
        ] {
            let Report { text, passed } = stats.perf_report(150);
            assert!(!passed && text.contains(line) && text.ends_with("\nFAIL\n"), "{text}");
        }
    }
}
