//! A Markdown table of Kvorum's figures beside etcd's.

use std::fmt::Write;

pub(crate) const HEADER: &str = "| workload | metric | kvorum | etcd | ratio |\n|---|---|--:|--:|--:|\n";

/// The metrics of one workload on one server. A value is NaN if this machine cannot measure it.
pub(crate) type Figures = Vec<(&'static str, f64)>;

/// Returns one line for each metric.
pub(crate) fn compare(mut title: &str, ours: Figures, theirs: Figures) -> String {
    let mut lines = String::new();
    for ((metric, ours), (_, theirs)) in ours.into_iter().zip(theirs) {
        let (title, ratio) = (std::mem::take(&mut title), format_ratio(ours / theirs));
        let _ = writeln!(lines, "| {title} | {metric} | {} | {} | {ratio} |", round(ours), round(theirs));
    }
    lines
}

fn round(value: f64) -> String {
    if value.is_nan() {
        return "-".to_owned();
    }
    let decimals = [100.0, 10.0].iter().filter(|limit| value < **limit).count();
    format!("{value:.decimals$}")
}

fn format_ratio(ratio: f64) -> String {
    match ratio {
        ratio if !ratio.is_finite() => "-".to_owned(),
        ratio if ratio < 0.01 => format!("**{ratio:.3}**"),
        ratio => format!("**{ratio:.2}**"),
    }
}
