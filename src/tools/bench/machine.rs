//! Describes the hardware and kernel that the figures depend on.

use std::fs;
use std::path::Path;

use crate::usage::read_counter;

pub(crate) fn describe() -> String {
    let cpus = std::thread::available_parallelism().map_or(0, std::num::NonZero::get);
    let read = |file: &str| fs::read_to_string(file).unwrap_or_default();
    let info = read("/proc/cpuinfo");
    let model = info
        .lines()
        .find_map(|line| line.strip_prefix("model name")?.split_once(": "))
        .map_or("", |(_, name)| name);
    let memory = read_counter("/proc/meminfo", "MemTotal:");
    let kernel = read("/proc/sys/kernel/osrelease");
    format!(
        "{cpus} CPUs ({model}), {} GB, Linux {}, data on {}",
        memory.unwrap_or_default() / 1_000_000,
        kernel.trim(),
        file_system(&std::env::temp_dir())
    )
}

/// The type of the file system that holds `directory`.
fn file_system(directory: &Path) -> String {
    let mounts = fs::read_to_string("/proc/self/mounts").unwrap_or_default();
    let holds = |line: &str| {
        let mut fields = line.split(' ');
        let (_, at, kind) = (fields.next()?, fields.next()?, fields.next()?);
        directory.starts_with(at).then(|| (at.len(), kind.to_owned()))
    };
    mounts.lines().filter_map(holds).max().map_or("an unknown file system".to_owned(), |(_, kind)| kind)
}
