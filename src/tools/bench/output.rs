//! Results go to standard output, and progress to standard error.

use std::io::Write;

use anyhow::{Context, Result};

pub(crate) fn print(text: &str) -> Result<()> {
    let mut out = std::io::stdout().lock();
    out.write_all(text.as_bytes()).and_then(|()| out.flush()).context("write /dev/stdout")
}

/// Writes a line to standard error. A failure is ignored, so that it cannot end a long run.
pub(crate) fn say(line: &str) {
    let _ = writeln!(std::io::stderr(), "{line}");
}
