//! A Markdown table of Kvorum's figures beside etcd's.

use std::collections::HashSet;
use std::fmt::Write;

/// The metrics of one workload on one server. A value is NaN if this machine cannot measure it.
/// A metric occurs once for each round.
pub(crate) type Figures = Vec<(&'static str, f64)>;

/// Returns the head of the table. Each server after the first also gets a column for a ratio.
pub(crate) fn header(servers: &[&'static str]) -> String {
    let names = column_names(servers);
    format!("| workload | metric | {} |\n|---|---|{}\n", names.join(" | "), "--:|".repeat(names.len()))
}

pub(crate) fn column_names(servers: &[&'static str]) -> Vec<&'static str> {
    let mut names = vec![servers[0]];
    for &server in &servers[1..] {
        let ratio = match server {
            "etcd" => "ratio",
            "plain" => "ratio of plain",
            _ => "ratio to earlier",
        };
        names.extend([server, ratio]);
    }
    names
}

/// Returns which server is divided by which, for the ratio that follows the server at `index`. It is the first server's
/// ratio to that one. Only the plain build is divided by etcd, which then is the second server.
pub(crate) fn ratio_terms(servers: &[&str], index: usize) -> [usize; 2] {
    if servers[index] == "plain" { [index, 1] } else { [0, index] }
}

/// Returns one line for each metric of the first server.
pub(crate) fn compare(mut title: &str, names: &[&str], servers: &[Figures]) -> String {
    let mut lines = String::new();
    let mut seen = HashSet::new();
    for &(metric, _) in servers[0].iter().filter(|figure| seen.insert(figure.0)) {
        let (medians, cells): (Vec<f64>, Vec<String>) =
            servers.iter().map(|figures| summarize(figures, metric)).unzip();
        let _ = write!(lines, "| {} | {metric} | {} |", std::mem::take(&mut title), cells[0]);
        for (index, cell) in cells.iter().enumerate().skip(1) {
            let [dividend, divisor] = ratio_terms(names, index);
            let _ = write!(lines, " {cell} | {} |", format_ratio(medians[dividend] / medians[divisor]));
        }
        lines.push('\n');
    }
    lines
}

/// Returns the median of a metric's rounds, and its cell.
fn summarize(figures: &[(&str, f64)], metric: &str) -> (f64, String) {
    let values: Vec<_> = figures.iter().filter(|figure| figure.0 == metric).map(|figure| figure.1).collect();
    let range = format_range(&values, round);
    let median = median(values).unwrap_or(f64::NAN);
    (median, round(median) + &range)
}

pub(crate) fn median(mut values: Vec<f64>) -> Option<f64> {
    values.sort_by(f64::total_cmp);
    let last = values.len().checked_sub(1)?;
    Some(f64::midpoint(values[last / 2], values[values.len() / 2]))
}

/// Returns a suffix such as ` (3 to 5)`, or nothing if the rounds do not differ.
pub(crate) fn format_range(values: &[f64], format: fn(f64) -> String) -> String {
    let least = values.iter().copied().fold(f64::INFINITY, f64::min);
    let most = values.iter().copied().fold(f64::NEG_INFINITY, f64::max);
    if least < most { format!(" ({} to {})", format(least), format(most)) } else { String::new() }
}

pub(crate) fn round(value: f64) -> String {
    if value.is_nan() {
        return "-".to_owned();
    }
    let decimals = [100.0, 10.0].iter().filter(|limit| value < **limit).count();
    format!("{value:.decimals$}")
}

pub(crate) fn format_ratio(ratio: f64) -> String {
    match ratio {
        ratio if !ratio.is_finite() => "-".to_owned(),
        ratio if ratio < 0.01 => format!("**{ratio:.3}**"),
        ratio => format!("**{ratio:.2}**"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rounds_give_a_median_a_range_and_a_ratio_to_each_server() {
        let ours = vec![("ms", 900.0), ("ms", 100.0), ("ms", 200.0)];
        let lines = compare(
            "put",
            &["kvorum", "etcd", "earlier"],
            &[ours, vec![("ms", 400.0)], vec![("ms", f64::NAN)]],
        );
        assert_eq!(lines, "| put | ms | 200 (100 to 900) | 400 | **0.50** | - | - |\n");
    }

    #[test]
    fn the_plain_build_is_divided_by_etcd() {
        let names = ["kvorum", "etcd", "plain"];
        let servers = [200.0, 400.0, 300.0].map(|millis| vec![("ms", millis)]);
        assert!(header(&names).contains("| kvorum | etcd | ratio | plain | ratio of plain |"));
        assert_eq!(
            compare("put", &names, &servers),
            "| put | ms | 200 | 400 | **0.50** | 300 | **0.75** |\n"
        );
    }
}
