//! What the members have used, according to `/proc`, their block device and their data directories.

use std::collections::HashMap;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use anyhow::{Context, Result};
use kvorum_ctl::bench::cpu;
use procfs::process::{Process, Status};
use rustix::fs::{major, minor, syncfs};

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

/// Counts CPU time in nanoseconds, for work that is too short for the ticks of a [`Meter`]. It misses the time of
/// threads that exit meanwhile.
pub(crate) struct ThreadMeter {
    pids: Vec<u32>,
    nanos: HashMap<i32, u64>,
}

impl ThreadMeter {
    pub(crate) fn start(pids: Vec<u32>) -> ThreadMeter {
        ThreadMeter { nanos: thread_nanos(&pids), pids }
    }

    /// Returns NaN if the kernel keeps no such statistics.
    pub(crate) fn cpu_seconds(&self) -> f64 {
        let before = |thread: i32| self.nanos.get(&thread).copied().unwrap_or_default();
        let used =
            thread_nanos(&self.pids).into_iter().map(|(thread, nanos)| nanos.saturating_sub(before(thread)));
        match used.sum::<u64>() {
            0 => f64::NAN,
            nanos => nanos as f64 / 1e9,
        }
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
    let stats = processes(pids).flat_map(|process| process.stat());
    let running: u64 = stats.map(|stat| stat.utime + stat.stime).sum();
    let own = Process::myself().and_then(|own| own.stat()).context(UNREADABLE)?;
    Ok((running as f64 + (own.cutime + own.cstime) as f64) / procfs::ticks_per_second() as f64)
}

/// Returns the largest resident memory of the processes, including mapped files.
pub(crate) fn resident_megabytes(pids: &[u32]) -> Result<f64> {
    largest_megabytes(pids, |status| status.vmrss)
}

/// Returns the largest resident memory that is not backed by a file.
pub(crate) fn anonymous_megabytes(pids: &[u32]) -> Result<f64> {
    largest_megabytes(pids, |status| status.rssanon)
}

/// Returns the space that is allocated to a file or a directory tree.
pub(crate) fn disk_megabytes(path: &Path) -> f64 {
    let Ok(metadata) = fs::symlink_metadata(path) else { return 0.0 };
    let entries = fs::read_dir(path).into_iter().flatten().flatten();
    metadata.blocks() as f64 * 512e-6 + entries.map(|entry| disk_megabytes(&entry.path())).sum::<f64>()
}

/// Returns the number after `label` in a cgroup's file that has one counter on each line.
pub(crate) fn read_counter(file: impl AsRef<Path>, label: &str) -> Option<u64> {
    fs::read_to_string(file).ok()?.lines().find_map(|line| {
        let mut words = line.split_whitespace();
        words.next().filter(|first| *first == label).and(words.next())?.parse().ok()
    })
}

/// Leaves out the processes that have exited.
fn processes(pids: &[u32]) -> impl Iterator<Item = Process> {
    pids.iter().flat_map(|pid| Process::new(pid.cast_signed()))
}

fn largest_megabytes(pids: &[u32], field: fn(Status) -> Option<u64>) -> Result<f64> {
    let kibibytes = processes(pids).flat_map(|process| process.status()).filter_map(field).max();
    Ok(kibibytes.context(UNREADABLE)? as f64 * 1024e-6)
}

/// Syncs the file system of `$TMPDIR`, and returns the bytes that its block device has written since boot.
fn device_written_bytes() -> Option<u64> {
    let directory = fs::File::open(std::env::temp_dir()).ok()?;
    let device = directory.metadata().ok()?.dev();
    syncfs(&directory).ok()?;
    let stat = fs::read_to_string(format!("/sys/dev/block/{}:{}/stat", major(device), minor(device))).ok()?;
    // The kernel counts sectors of 512 bytes, whatever the device has.
    Some(stat.split_whitespace().nth(6)?.parse::<u64>().ok()? * 512)
}

fn thread_nanos(pids: &[u32]) -> HashMap<i32, u64> {
    let threads = processes(pids).flat_map(|process| process.tasks()).flatten().flatten();
    threads.filter_map(|thread| Some((thread.tid, thread.schedstat().ok()?.sum_exec_runtime))).collect()
}

fn wake_ups(pids: &[u32]) -> u64 {
    let threads = processes(pids).flat_map(|process| process.tasks()).flatten().flatten();
    threads.filter_map(|thread| thread.status().ok()?.voluntary_ctxt_switches).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_counter_is_found_by_its_whole_label() {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, "oom_kill_disable 1\noom_kill 2\n").unwrap();
        let found = ["oom_kill", "oom"].map(|label| read_counter(&file, label));
        assert_eq!(found, [Some(2), None]);
    }

    #[test]
    fn the_counters_of_a_running_process_are_read() {
        let touched = std::hint::black_box(vec![1_u8; 32_000_000]);
        let own = [std::process::id()];
        let anonymous = anonymous_megabytes(&own).unwrap();
        assert!((touched.len() as f64 / 1e6..32_000.0).contains(&anonymous), "{anonymous} MB");
        assert!(resident_megabytes(&own).unwrap() >= 32.0);
        // The kernel counts CPU time in ticks, so the first reads may find none.
        assert!((0..1_000_000).any(|_| children_cpu_seconds(&own).unwrap() > 0.0));
        std::thread::park_timeout(std::time::Duration::from_millis(10));
        assert!(wake_ups(&own) > 0);
        assert!(resident_megabytes(&[i32::MAX.cast_unsigned()]).is_err());
    }
}
