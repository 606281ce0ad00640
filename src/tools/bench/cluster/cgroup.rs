//! A memory cgroup, v1 or v2, for one member or tool.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use anyhow::{Context, Result, anyhow};

use crate::output::say;
use crate::usage::read_counter;

const SAMPLE_INTERVAL: Duration = Duration::from_millis(10);

#[derive(Clone)]
pub(crate) struct MemoryLimit {
    pub bytes: u64,
    /// The directory in which to create the cgroups, instead of the default.
    pub parent: Option<PathBuf>,
}

/// Dropping it reports its peak anonymous memory and removes it.
pub(crate) struct Cgroup {
    member: String,
    path: PathBuf,
    sampler: Option<(Sender<()>, JoinHandle<u64>)>,
}

impl Cgroup {
    pub(crate) fn create(member: &str, limit: &MemoryLimit) -> Result<Cgroup> {
        let parent = limit.parent.clone().unwrap_or_else(default_parent);
        let unusable = |reason: &dyn std::fmt::Display| {
            anyhow!(
                "cannot create a memory cgroup in {}: {reason}; run as root, or set --cgroup to a delegated cgroup",
                parent.display()
            )
        };
        let path = parent.join(format!("kvorum-bench-{:08x}", rand::random::<u32>()));
        fs::create_dir(&path).map_err(|error| unusable(&error))?;
        let mut cgroup = Cgroup { member: member.to_owned(), path: path.clone(), sampler: None };
        let [max, swap] = [["memory.max", "memory.swap.max"], ["memory.limit_in_bytes", "memory.swappiness"]]
            .map(|files| files.map(|file| path.join(file)))
            .into_iter()
            .find(|[max, _]| max.exists())
            .ok_or_else(|| unusable(&"it has no memory controller"))?;
        fs::write(max, limit.bytes.to_string()).map_err(|error| unusable(&error))?;
        if swap.exists() {
            fs::write(swap, "0").context("disabling swap in the cgroup")?;
        }
        cgroup.sampler = Some(sample_peak(path.join("memory.stat")));
        Ok(cgroup)
    }

    /// Returns a command that runs `program` inside this cgroup.
    pub(crate) fn command(&self, program: &str) -> Command {
        let mut command = Command::new("sh");
        command
            .args(["-c", r#"echo $$ > "$0" && exec "$@""#])
            .arg(self.path.join("cgroup.procs"))
            .arg(program);
        command
    }

    /// Stops the sampling, and returns the peak anonymous memory in MiB. It returns `None` the next time.
    pub(crate) fn take_peak(&mut self) -> Option<u64> {
        let (stop, sampler) = self.sampler.take()?;
        drop(stop);
        Some(sampler.join().unwrap_or(0) >> 20)
    }

    pub(super) fn has_oom_kills(&self) -> bool {
        let files = ["memory.oom_control", "memory.events"];
        files.iter().find_map(|file| read_counter(self.path.join(file), "oom_kill")) > Some(0)
    }
}

impl Drop for Cgroup {
    fn drop(&mut self) {
        if let Some(peak) = self.take_peak() {
            say(&format!("{}: peak anonymous memory {peak} MiB", self.member));
        }
        if let Err(error) = fs::remove_dir(&self.path) {
            say(&format!("warning: cannot remove the cgroup {}: {error}", self.path.display()));
        }
    }
}

/// Starts a thread that returns the peak anonymous memory, in bytes, when the sender is dropped.
fn sample_peak(stat: PathBuf) -> (Sender<()>, JoinHandle<u64>) {
    let (stop, stopped) = channel();
    let sampler = thread::spawn(move || {
        let label = if read_counter(&stat, "anon").is_some() { "anon" } else { "rss" };
        let mut peak = 0;
        while stopped.recv_timeout(SAMPLE_INTERVAL) == Err(RecvTimeoutError::Timeout) {
            peak = peak.max(read_counter(&stat, label).unwrap_or(0));
        }
        peak
    });
    (stop, sampler)
}

/// Returns this process's cgroup in v1. In v2 it returns the parent, because a cgroup with processes cannot have
/// limited children.
fn default_parent() -> PathBuf {
    let own = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    let find = |controller| own.lines().find_map(|line| Some(Path::new(line.split_once(controller)?.1)));
    match find(":memory:/") {
        Some(v1) => Path::new("/sys/fs/cgroup/memory").join(v1),
        None => Path::new("/sys/fs/cgroup").join(find("::/").and_then(Path::parent).unwrap_or("".as_ref())),
    }
}
