//! Helpers for the benchmarks that write a section of docs/reference/benchmarks.md.

// A dependency on kvorum-bench would make every test compile that crate.
#[path = "../../src/tools/bench/markers.rs"]
mod markers;

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result};

/// Replaces the generated `section` of the page that `KVORUM_FIGURES` names. Does nothing without that variable.
pub fn publish(section: &str, text: &str) -> Result<()> {
    let Ok(name) = std::env::var("KVORUM_FIGURES") else { return Ok(()) };
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(&name);
    let page = std::fs::read_to_string(&path).with_context(|| format!("read {name}"))?;
    let page = markers::replace_section(&page, section, text).with_context(|| {
        let lines = markers::markers(section).join("\n");
        format!("{name} has no generated section: add the lines\n{lines}")
    })?;
    Ok(std::fs::write(path, page)?)
}

/// Returns the median and the maximum, in seconds.
pub fn median_and_worst(mut times: Vec<Duration>) -> [f64; 2] {
    times.sort();
    let count = times.len();
    [(times[(count - 1) / 2] + times[count / 2]) / 2, times[count - 1]].map(|time| time.as_secs_f64())
}
