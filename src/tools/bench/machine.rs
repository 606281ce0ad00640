//! Describes the hardware and kernel that the figures depend on.

use std::fs;
use std::path::Path;

use procfs::{CpuInfo, Current, Meminfo};

pub(crate) fn describe() -> String {
    let cpus = std::thread::available_parallelism().map_or(0, std::num::NonZero::get);
    let model = CpuInfo::current().map(|info| processor(&info)).unwrap_or_default();
    let memory_kib = Meminfo::current().map_or(0, |memory| memory.mem_total >> 10);
    let kernel = fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    format!(
        "{cpus} CPUs ({model}), {} GB, Linux {}, data on {}",
        memory_kib / 1_000_000,
        kernel.trim(),
        file_system(&std::env::temp_dir())
    )
}

/// A virtual machine may give many processors one name, so the numbers follow it. Arm has other fields than x86.
fn processor(info: &CpuInfo) -> String {
    let fields = [
        ("model name", ""),
        ("cpu family", "family "),
        ("model", "model "),
        ("CPU implementer", "implementer "),
        ("CPU part", "part "),
    ];
    let known =
        fields.iter().filter_map(|(field, label)| Some(format!("{label}{}", info.get_field(0, field)?)));
    known.collect::<Vec<_>>().join(", ")
}

/// The type of the file system that holds `directory`.
pub(crate) fn file_system(directory: &Path) -> String {
    let mounts = procfs::mounts().unwrap_or_default().into_iter();
    let holders = mounts.filter(|mount| directory.starts_with(&mount.fs_file));
    let innermost = holders.max_by_key(|mount| mount.fs_file.len());
    innermost.map_or("an unknown file system".to_owned(), |mount| mount.fs_vfstype)
}
