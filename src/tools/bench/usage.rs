//! What the members have used, according to `/proc`, their block device and their data directories.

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
    device: DeviceMeter,
    wake_ups: u64,
}

impl Meter {
    pub(crate) fn start(pids: Vec<u32>) -> Meter {
        Meter { device: DeviceMeter::start(), cpu: cpu::Usage::now(&pids), wake_ups: wake_ups(&pids), pids }
    }

    /// Returns the user and system time since the start. Like the other counters, it is a sum over the processes.
    pub(crate) fn cpu_seconds(&self) -> Result<f64> {
        Ok(cpu::Usage::now(&self.pids).since(&self.cpu).servers.context(UNREADABLE)?.as_secs_f64())
    }

    /// See [`DeviceMeter::written_bytes`].
    pub(crate) fn written_bytes(&self) -> Option<f64> {
        self.device.written_bytes()
    }

    /// Returns how often a thread went to sleep. Threads that have exited are missing.
    pub(crate) fn wake_ups(&self) -> f64 {
        wake_ups(&self.pids) as f64 - self.wake_ups as f64
    }
}

/// Counts writes at the block device of `$TMPDIR`. A process's own count, `write_bytes`, includes the whole of each
/// folio that it dirties, although the file system writes only the changed blocks.
pub(crate) struct DeviceMeter(Option<u64>);

impl DeviceMeter {
    pub(crate) fn start() -> DeviceMeter {
        DeviceMeter(device_written_bytes())
    }

    /// Returns the bytes that all processes have written since the start, or `None` if there is no such device.
    pub(crate) fn written_bytes(&self) -> Option<f64> {
        Some(device_written_bytes()?.saturating_sub(self.0?) as f64)
    }
}

/// Returns the CPU time of the children that still run, `pids`, and of all that have ended. Unlike a [`Meter`], it
/// allows processes to start and end during a measurement.
pub(crate) fn children_cpu_seconds(pids: &[u32]) -> Result<f64> {
    // The positions of `utime` and `cutime` after the program's name. The system time follows each.
    const OWN: usize = 11;
    const ENDED_CHILDREN: usize = 13;
    let ticks = |pid: u32, field: usize| -> Option<u64> {
        let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
        let times = stat.rsplit_once(')')?.1.split_whitespace().skip(field).take(2);
        times.map(|time| time.parse::<u64>().ok()).sum()
    };
    let running: u64 = pids.iter().filter_map(|pid| ticks(*pid, OWN)).sum();
    let ended = ticks(std::process::id(), ENDED_CHILDREN).context(UNREADABLE)?;
    Ok((running + ended) as f64 / rustix::param::clock_ticks_per_second() as f64)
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

/// Syncs the file system of `$TMPDIR`, and returns the bytes that its block device has written since boot.
#[cfg(target_os = "linux")]
fn device_written_bytes() -> Option<u64> {
    use rustix::fs::{major, minor, syncfs};

    let directory = fs::File::open(std::env::temp_dir()).ok()?;
    let device = directory.metadata().ok()?.dev();
    syncfs(&directory).ok()?;
    let stat = fs::read_to_string(format!("/sys/dev/block/{}:{}/stat", major(device), minor(device))).ok()?;
    // The kernel counts sectors of 512 bytes, whatever the device has.
    Some(stat.split_whitespace().nth(6)?.parse::<u64>().ok()? * 512)
}

#[cfg(not(target_os = "linux"))]
fn device_written_bytes() -> Option<u64> {
    None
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
