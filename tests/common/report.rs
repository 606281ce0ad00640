//! Helpers for the benchmarks that write a section of docs/benchmarks.md.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result};

/// Replaces the generated `section` of the page that `KVORUM_FIGURES` names. Does nothing without that variable.
pub(crate) fn publish(section: &str, text: &str) -> Result<()> {
    let Ok(name) = std::env::var("KVORUM_FIGURES") else { return Ok(()) };
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(&name);
    let page = std::fs::read_to_string(&path).with_context(|| format!("read {name}"))?;
    let (begin, end) =
        (format!("<!-- generated: {section} -->\n"), format!("<!-- end of generated: {section} -->"));
    let missing = || format!("{name} has no generated section: add the lines\n{begin}{end}");
    let (before, rest) = page.split_once(&begin).with_context(missing)?;
    let (_, after) = rest.split_once(&end).with_context(missing)?;
    Ok(std::fs::write(path, [before, &begin, text, &end, after].concat())?)
}

/// Returns the median and the maximum, in seconds.
pub(crate) fn median_and_worst(mut times: Vec<Duration>) -> [f64; 2] {
    times.sort();
    let count = times.len();
    [(times[(count - 1) / 2] + times[count / 2]) / 2, times[count - 1]].map(|time| time.as_secs_f64())
}
