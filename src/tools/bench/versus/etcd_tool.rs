//! Runs etcd's benchmark tool, as a cross-check of the built-in load generator.

use std::process::Stdio;

use anyhow::{Error, Result, anyhow};
use kvorum_client::Client;
use tokio::process::Command;

use super::results::{Metric, Sample};
use super::rows::{BASELINE_KEYS, KEY_BYTES, Scale, VALUE_BYTES};

pub(super) fn arguments(total: usize, scale: Scale) -> String {
    format!(
        "put --conns=100 --clients=1000 --key-size={KEY_BYTES} --val-size={VALUE_BYTES} --sequential-keys \
         --key-space-size={} --total={total} --precise",
        scale.apply(BASELINE_KEYS)
    )
}

pub(super) async fn put(tool: &str, client: &Client, total: usize, scale: Scale) -> Result<Sample> {
    let output = Command::new(tool)
        .args(arguments(total, scale).split(' '))
        .arg(format!("--endpoints={}", client.endpoints().collect::<Vec<_>>().join(",")))
        .stdin(Stdio::null())
        .kill_on_drop(true)
        .output()
        .await
        .map_err(|error| anyhow!("starting {tool:?}: {error}"))?;
    if !output.status.success() {
        let log = String::from_utf8_lossy(&output.stderr);
        let line = log.lines().last().unwrap_or("no output");
        return Err(anyhow!("{tool} failed ({}): {line}", output.status));
    }
    parse(&String::from_utf8_lossy(&output.stdout)).map_err(Error::msg)
}

fn parse(report: &str) -> Result<Sample, String> {
    // The tool exits with 0 even if requests failed.
    if let Some((_, errors)) = report.split_once("Error distribution:") {
        return Err(format!("requests failed: {}", errors.trim().lines().next().unwrap_or_default()));
    }
    let number_after = |label: &str| -> Option<f64> {
        report
            .lines()
            .find_map(|line| line.trim().strip_prefix(label))?
            .split_whitespace()
            .next()?
            .parse()
            .ok()
    };
    let rate = number_after("Requests/sec:").ok_or("the benchmark tool did not print Requests/sec")?;
    let mut sample = Sample::from([(Metric::Rate, rate)]);
    for (metric, label) in [(Metric::P50, "50% in"), (Metric::P99, "99% in"), (Metric::P999, "99.9% in")] {
        sample.extend(number_after(label).map(|seconds| (metric, seconds * 1e3)));
    }
    Ok(sample)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_is_accepted_only_without_errors() {
        let report = "Summary:\n  Requests/sec:\t9459.5\n\n  50% in 0.125 secs.\n  99.9% in 0.5 secs.\n";
        let expected = [(Metric::Rate, 9459.5), (Metric::P50, 125.0), (Metric::P999, 500.0)];
        assert_eq!(parse(report), Ok(expected.into()));
        assert!(
            parse(&format!("{report}Error distribution:\n  [3]\tno leader\n"))
                .unwrap_err()
                .contains("no leader")
        );
        assert!(parse("").is_err());
    }
}
