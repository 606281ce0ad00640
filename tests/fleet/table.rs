//! The results, and their table in docs/reference/benchmarks.md.

use std::fmt::Write as _;

use anyhow::Result;
use serde::{Deserialize, Serialize};

/// The results for one kind and number of clusters.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Column {
    pub(crate) kind: String,
    pub(crate) size: usize,
    pub(crate) creation_seconds: f64,
    pub(crate) steady: Steady,
    /// Median and worst, in seconds.
    pub(crate) repair: [f64; 2],
    pub(crate) repair_beside_hung: Option<[f64; 2]>,
    pub(crate) peak_mib: f64,
    pub(crate) restart: Restart,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Steady {
    pub(crate) memory_mib: f64,
    pub(crate) cores: f64,
    pub(crate) reconciles_per_second: f64,
    pub(crate) watches: usize,
    /// Requests other than watches and Lease renewals.
    pub(crate) unexpected: Vec<String>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Restart {
    pub(crate) seconds: f64,
    pub(crate) peak_mib: f64,
    pub(crate) writes: usize,
}

type Cell = fn(&Column) -> String;

const ROWS: &[(&str, Cell)] = &[
    ("Steady: memory, MiB", |column| format!("{:.0}", column.steady.memory_mib)),
    ("Steady: CPU, cores", |column| format!("{:.4}", column.steady.cores)),
    ("Steady: health checks per second", |column| format!("{:.1}", column.steady.reconciles_per_second)),
    ("Steady: watch requests per minute", |column| column.steady.watches.to_string()),
    ("Steady: other requests, except for the Lease", |column| column.steady.unexpected.len().to_string()),
    ("Repair: median / worst, ms", |column| milliseconds(column.repair)),
    ("Repair while 5% of members hang, ms", |column| {
        column.repair_beside_hung.map(milliseconds).unwrap_or_default()
    }),
    ("Creation of the clusters, s", |column| format!("{:.1}", column.creation_seconds)),
    ("Operator restart, s", |column| format!("{:.1}", column.restart.seconds)),
    ("Operator restart: writes", |column| column.restart.writes.to_string()),
    ("Peak memory, MiB", |column| format!("{:.0}", column.peak_mib.max(column.restart.peak_mib))),
];

fn milliseconds([median, worst]: [f64; 2]) -> String {
    format!("{:.0} / {:.0}", median * 1e3, worst * 1e3)
}

pub(crate) fn render(columns: &[Column]) -> Result<String> {
    let (version, cores) = (env!("CARGO_PKG_VERSION"), std::thread::available_parallelism()?);
    let cells = |cell: Cell| columns.iter().map(cell).collect::<Vec<_>>().join(" | ");
    let mut text =
        format!("Measured on Kvorum {version} with `make fleet`, on one {cores}-core machine.\n\n");
    writeln!(text, "| Clusters | {} |", cells(|column| format!("{} {}", column.size, column.kind)))?;
    writeln!(text, "|---|{}", "--:|".repeat(columns.len()))?;
    for (title, cell) in ROWS {
        writeln!(text, "| {title} | {} |", cells(*cell))?;
    }
    Ok(text)
}
