//! Draws the main ratios as an SVG bar chart, followed by every result of the tables in which etcd is better.
//!
//! The chart has its own background, so it is readable even if the page's theme differs from the browser's.

use std::fmt::Write;

use super::results::{Metric, Results, format_value, ratio};
use super::rows::{ROWS, Row, Scale};
use super::tables::{LOAD_COLUMNS, OTHER_METRICS};

const WIDTH: usize = 800;
const LINE_HEIGHT: usize = 21;
const DETAIL_HEIGHT: usize = 14;
const PLOT_TOP: usize = 58;
const BAR_LEFT: f64 = 430.0;
const BAR_WIDTH_MAX: f64 = 200.0;

/// Longer bars end in an arrow, so that one outlier does not shrink the others.
const RATIO_MAX: f64 = 2.0;

/// A smaller ratio above 1 is printed as 1.00, and counts as a tie.
const LOSS_MIN: f64 = 1.005;

const STYLE: &str = "<style>
text { fill: #1f2328 } .card { fill: #ffffff; stroke: #8c959f } line { stroke: #8c959f }
.lower { fill: #2f81f7 } .higher { fill: #db6d28 }
@media (prefers-color-scheme: dark) { text { fill: #e6edf3 } .card { fill: #0d1117 } }
</style>";

struct Group {
    title: &'static str,
    unit: &'static str,
    /// The row ID, the metric and the label of each bar.
    bars: &'static [(&'static str, Metric, &'static str)],
}

const GROUPS: [Group; 5] = [
    Group {
        title: "Server CPU per request",
        unit: "µs",
        bars: &[
            ("keys-load", Metric::ServerCpu, "Loading 1 M keys"),
            ("keys-put", Metric::ServerCpu, "Put, 1 M keys"),
            ("keys-get", Metric::ServerCpu, "Linearizable get, 1 M keys"),
            ("tool", Metric::ServerCpu, "Put by etcd's benchmark tool"),
            ("secure-1000", Metric::ServerCpu, "Put with TLS and authentication"),
            ("keepalive", Metric::ServerCpu, "Lease keep-alive"),
            ("update", Metric::ServerCpu, "Kubernetes update"),
            ("list", Metric::ServerCpu, "Kubernetes list page"),
            ("watch-10000", Metric::ServerCpu, "Event to 10,000 watchers"),
        ],
    },
    Group {
        title: "Put latency",
        unit: "ms",
        bars: &[
            ("keys-load", Metric::P99, "p99, loading 1 M keys"),
            ("put-1", Metric::P999, "p99.9, 1 client"),
            ("keys-put", Metric::P999, "p99.9, 100 clients, 1 M keys"),
            ("values-put", Metric::P999, "p99.9, 100 clients, 1 GB of values"),
        ],
    },
    Group {
        title: "Anonymous memory",
        unit: "MB",
        bars: &[
            ("keys-memory", Metric::Anonymous, "1 M keys"),
            ("values-memory", Metric::Anonymous, "1 GB of values"),
        ],
    },
    Group {
        title: "Disk writes",
        unit: "kB",
        bars: &[("values-put", Metric::Written, "Small put, 1 GB of values")],
    },
    Group {
        title: "Interruptions",
        unit: "ms",
        bars: &[
            ("keys-restart", Metric::Elapsed, "Restart, 1 M keys"),
            ("values-restart", Metric::Elapsed, "Restart, 1 GB of values"),
            ("values-defragment", Metric::WriteGap, "Write gap on a defragmenting member"),
            ("failover", Metric::Elapsed, "kill -9 of the leader to the next write"),
        ],
    },
];

struct Bar {
    label: &'static str,
    /// A second line, if the group's title does not say what was measured.
    detail: Option<String>,
    ratio: f64,
    values: String,
}

/// Returns `None` if no charted row has results for both servers.
pub(super) fn render(kvorum: &Results, etcd: &Results, scale: Scale) -> Option<String> {
    let mut groups = Vec::from(GROUPS.map(|group| (group.title, group.measured_bars(kvorum, etcd))));
    groups.push(("Every result of this benchmark in which etcd is better", etcd_wins(kvorum, etcd)));
    let largest = groups.iter().flat_map(|(_, bars)| bars).map(|bar| bar.ratio).reduce(f64::max)?;
    let etcd_width = BAR_WIDTH_MAX / largest.clamp(1.0, RATIO_MAX);
    let (mut body, mut y) = (String::new(), PLOT_TOP - LINE_HEIGHT / 2);
    for (title, bars) in groups.iter().filter(|(_, bars)| !bars.is_empty()) {
        y += LINE_HEIGHT * 4 / 3;
        let _ = writeln!(body, r#"<text x="16" y="{y}" font-weight="bold">{title}</text>"#);
        for bar in bars {
            y += LINE_HEIGHT;
            body += &bar.draw(y, etcd_width);
            if let Some(detail) = &bar.detail {
                y += DETAIL_HEIGHT;
                let _ =
                    writeln!(body, r#"<text x="28" y="{y}" font-size="11" opacity="0.75">{detail}</text>"#);
            }
        }
    }
    let note = if scale == Scale::FULL { String::new() } else { format!(", data scaled by {}", scale.0) };
    let title = format!("Kvorum relative to etcd (lower is better){note}");
    Some(format!(
        r#"<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{height}" viewBox="0 0 {WIDTH} {height}"
 role="img" font-family="Helvetica, Arial, sans-serif" font-size="13">
<title>{title}</title>
{STYLE}
<rect class="card" width="{WIDTH}" height="{height}" rx="6"/>
<text x="16" y="28" font-size="16" font-weight="bold">{title}</text>
<text x="{etcd_x:.1}" y="{PLOT_TOP}" text-anchor="middle">etcd = 1</text>
<text x="{right}" y="{PLOT_TOP}" text-anchor="end">Kvorum / etcd</text>
{body}<line x1="{etcd_x:.1}" x2="{etcd_x:.1}" y1="{top}" y2="{bottom}" stroke-dasharray="4 3"/>
</svg>
"#,
        height = y + LINE_HEIGHT,
        etcd_x = BAR_LEFT + etcd_width,
        right = WIDTH - 16,
        top = PLOT_TOP + 6,
        bottom = y + 6,
    ))
}

/// Returns a bar for each result in which etcd is better, with the largest difference first.
fn etcd_wins(kvorum: &Results, etcd: &Results) -> Vec<Bar> {
    let mut bars: Vec<Bar> = Vec::new();
    for row in &ROWS {
        let metrics = LOAD_COLUMNS.into_iter().chain(OTHER_METRICS);
        bars.extend(metrics.filter_map(|metric| compare(row, metric, kvorum, etcd)));
    }
    bars.retain(|bar| bar.ratio >= LOSS_MIN);
    bars.sort_by(|a, b| b.ratio.total_cmp(&a.ratio));
    bars
}

/// Returns the bar of one result. If more is better, the ratio is inverted, so that a longer bar is always worse.
fn compare(row: &Row, metric: Metric, kvorum: &Results, etcd: &Results) -> Option<Bar> {
    let (ours, theirs) = (kvorum.median(row.id, metric), etcd.median(row.id, metric));
    let (cost, note) = match metric {
        Metric::Rate | Metric::Reclaimed => (ratio(theirs, ours)?, ", ratio inverted"),
        _ => (ratio(ours, theirs)?, ""),
    };
    Some(Bar {
        label: row.title,
        detail: Some(format!("{}{note} ({})", metric.label(), row.setup.title())),
        ratio: cost,
        values: format!("{} / {}", format_value(ours?), format_value(theirs?)),
    })
}

impl Group {
    fn measured_bars(&self, kvorum: &Results, etcd: &Results) -> Vec<Bar> {
        let bars = self.bars.iter().filter_map(|&(row, metric, label)| {
            let (ours, theirs) = (kvorum.median(row, metric), etcd.median(row, metric));
            let values = format!("{} / {} {}", format_value(ours?), format_value(theirs?), self.unit);
            Some(Bar { label, detail: None, ratio: ratio(ours, theirs)?, values })
        });
        bars.collect()
    }
}

impl Bar {
    /// Draws one line of the chart, with its text baseline at `y`.
    fn draw(&self, y: usize, etcd_width: f64) -> String {
        let Bar { label, ratio, values, .. } = self;
        format!(
            r#"<text x="28" y="{y}">{label}</text>
<text x="{ratio_x}" y="{y}" text-anchor="end" font-weight="bold">{number}</text>
<path class="{class}" d="M{BAR_LEFT} {top} h{width:.1} {tip} H{BAR_LEFT} z"/>
<text x="{right}" y="{y}" text-anchor="end">{values}</text>
"#,
            ratio_x = BAR_LEFT - 8.0,
            number = format_value(*ratio),
            class = if *ratio > 1.0 { "higher" } else { "lower" },
            top = y - 12,
            width = (ratio.min(RATIO_MAX) * etcd_width).max(1.0),
            tip = if *ratio > RATIO_MAX { "l10 7 l-10 7" } else { "v14" },
            right = WIDTH - 16,
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_bar_names_a_row() {
        for (id, ..) in GROUPS.iter().flat_map(|group| group.bars) {
            assert!(ROWS.iter().any(|row| row.id == *id), "{id}");
        }
    }

    #[test]
    fn a_bar_needs_both_results_and_is_proportional() {
        let (mut kvorum, mut etcd) = (Results::default(), Results::default());
        kvorum.record("list", Ok([(Metric::ServerCpu, 100.0)].into()));
        assert_eq!(render(&kvorum, &etcd, Scale::FULL), None);
        etcd.record("list", Ok([(Metric::ServerCpu, 400.0)].into()));
        let chart = render(&kvorum, &etcd, Scale::FULL).unwrap();
        assert_eq!(chart.matches("<path").count(), 1);
        assert!(chart.contains(">0.25<") && chart.contains(" h50.0 "), "{chart}");
        assert!(!chart.contains("etcd is better"), "{chart}");
    }

    #[test]
    fn every_result_that_etcd_wins_is_drawn_with_the_largest_first() {
        let (mut kvorum, mut etcd) = (Results::default(), Results::default());
        for (row, metric, ours) in [
            ("put-100", Metric::P999, 119.0),
            ("put-1000", Metric::Rate, 300.0),
            ("get-100", Metric::Rate, 80.0),
            ("get-1000", Metric::P50, 100.1),
            ("leases-memory", Metric::Anonymous, 90.0),
        ] {
            kvorum.record(row, Ok([(metric, ours)].into()));
            etcd.record(row, Ok([(metric, 100.0)].into()));
        }
        let ratios: Vec<_> = etcd_wins(&kvorum, &etcd).iter().map(|bar| format_value(bar.ratio)).collect();
        assert_eq!(ratios, ["1.25", "1.19"]);
        let chart = render(&kvorum, &etcd, Scale::FULL).unwrap();
        assert_eq!(chart.matches(r#"<path class="higher""#).count(), 2);
        assert!(chart.contains(">put, 100 clients<") && chart.contains(">p99.9 ms (8 B keys"), "{chart}");
    }

    /// The widths are for DejaVu Sans, the usual fallback on Linux. `tests/packaging/docs/browser.sh` measures the real chart.
    #[test]
    fn every_label_ends_before_its_number() {
        let (indent, letter, number) = (28.0, 7.2, 56.0);
        let labels = GROUPS.iter().flat_map(|group| group.bars).map(|bar| bar.2);
        for label in labels.chain(ROWS.iter().map(|row| row.title)) {
            assert!(indent + letter * (label.len() as f64) + number <= BAR_LEFT, "{label}");
        }
    }
}
