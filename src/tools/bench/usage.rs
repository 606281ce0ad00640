//! What the members have used, according to `/proc` and their data directories.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use anyhow::{Context, Result};
use kvorum_ctl::bench::cpu;

const UNREADABLE: &str = "cannot read a member's counters in /proc";

/// The counters of some processes at the start of a measurement.
pub(crate) struct Meter {
    pids: Vec<u32>,
    cpu: cpu::Usage,
    written_bytes: Option<u64>,
    wake_ups: u64,
}

impl Meter {
    pub(crate) fn start(pids: Vec<u32>) -> Meter {
        Meter {
            cpu: cpu::Usage::now(&pids),
            written_bytes: written_bytes(&pids),
            wake_ups: wake_ups(&pids),
            pids,
        }
    }

    /// Returns the user and system time since the start. Like the other counters, it is a sum over the processes.
    pub(crate) fn cpu_seconds(&self) -> Result<f64> {
        Ok(cpu::Usage::now(&self.pids).since(&self.cpu).servers.context(UNREADABLE)?.as_secs_f64())
    }

    /// Returns the bytes that the processes have caused to be written to storage.
    pub(crate) fn written_bytes(&self) -> Result<f64> {
        let (before, now) = self.written_bytes.zip(written_bytes(&self.pids)).context(UNREADABLE)?;
        Ok(now.saturating_sub(before) as f64)
    }

    /// Returns how often a thread went to sleep. Threads that have exited are missing.
    pub(crate) fn wake_ups(&self) -> f64 {
        wake_ups(&self.pids) as f64 - self.wake_ups as f64
    }
}

/// Returns the largest resident memory of the processes, including mapped files.
pub(crate) fn resident_megabytes(pids: &[u32]) -> Result<f64> {
    largest_megabytes(pids, "VmRSS:")
}

/// Returns the largest resident memory that is not backed by a file.
pub(crate) fn anonymous_megabytes(pids: &[u32]) -> Result<f64> {
    largest_megabytes(pids, "RssAnon:")
}

/// Returns the space that is allocated to a file or a directory tree.
pub(crate) fn disk_megabytes(path: &Path) -> f64 {
    let Ok(metadata) = fs::symlink_metadata(path) else { return 0.0 };
    let entries = fs::read_dir(path).into_iter().flatten().flatten();
    metadata.blocks() as f64 * 512e-6 + entries.map(|entry| disk_megabytes(&entry.path())).sum::<f64>()
}

/// Returns the number after `label` in a kernel file that has one counter on each line.
pub(crate) fn read_counter(file: impl AsRef<Path>, label: &str) -> Option<u64> {
    fs::read_to_string(file).ok()?.lines().find_map(|line| {
        let mut words = line.split_whitespace();
        words.next().filter(|first| *first == label).and(words.next())?.parse().ok()
    })
}

fn largest_megabytes(pids: &[u32], label: &str) -> Result<f64> {
    let kibibytes = pids.iter().filter_map(|pid| read_counter(format!("/proc/{pid}/status"), label)).max();
    Ok(kibibytes.context(UNREADABLE)? as f64 * 1024e-6)
}

fn written_bytes(pids: &[u32]) -> Option<u64> {
    pids.iter().map(|pid| read_counter(format!("/proc/{pid}/io"), "write_bytes:")).sum()
}

fn wake_ups(pids: &[u32]) -> u64 {
    let threads =
        pids.iter().filter_map(|pid| fs::read_dir(format!("/proc/{pid}/task")).ok()).flatten().flatten();
    threads.filter_map(|thread| read_counter(thread.path().join("status"), "voluntary_ctxt_switches:")).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_counter_is_found_by_its_whole_label() {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, "oom_kill_disable 1\noom_kill 2\nRssAnon:\t  3 kB\n").unwrap();
        let found = ["oom_kill", "RssAnon:", "oom"].map(|label| read_counter(&file, label));
        assert_eq!(found, [Some(2), Some(3), None]);
    }
}
