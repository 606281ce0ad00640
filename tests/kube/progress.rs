//! Lets a run resume. The file `KVORUM_KUBE_PASSED` lists the scenarios that have passed, one on each line.

use std::fs::{self, File};
use std::io::Write as _;
use std::path::PathBuf;

use anyhow::{Context as _, Result};

use crate::catalog::Selection;

/// Without a file, every scenario runs and none is recorded.
pub(crate) struct Progress {
    file: Option<PathBuf>,
}

impl Progress {
    pub(crate) fn from_environment() -> Progress {
        Progress { file: std::env::var_os("KVORUM_KUBE_PASSED").map(PathBuf::from) }
    }

    pub(crate) fn remove_passed(&self, scenarios: &mut Selection) -> Result<()> {
        let Some(file) = self.file.as_ref().filter(|file| file.exists()) else { return Ok(()) };
        let passed = fs::read_to_string(file).with_context(|| format!("read {}", file.display()))?;
        let is_due = |name: &str| !passed.lines().any(|line| line == name);
        scenarios.standalone.retain(|(name, _)| is_due(name));
        scenarios.shared.retain(|(name, _)| is_due(name));
        Ok(())
    }

    pub(crate) fn record(&self, name: &str) -> Result<()> {
        let Some(file) = &self.file else { return Ok(()) };
        let opened = File::options().create(true).append(true).open(file);
        opened
            .and_then(|mut list| writeln!(list, "{name}"))
            .with_context(|| format!("write {}", file.display()))
    }
}
