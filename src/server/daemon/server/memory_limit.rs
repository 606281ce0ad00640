//! Finds the memory limit of this process: the smallest of its cgroup's, the parent cgroups' and the machine's.
//!
//! A cgroup's `memory.high` is no such limit, because the kernel only throttles a process above it. Buffers and caches are
//! sized to stay below it, but it raises no alarm.

use std::fs;
use std::path::{Path, PathBuf};

use kvorum_core::space::MEMORY_BYTES_MIN;

const FLAG_BYTES_MIN: i64 = MEMORY_BYTES_MIN.cast_signed();

/// `None` means no limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct MemoryLimits {
    pub bytes: Option<u64>,
    /// The memory from which buffers and caches are sized.
    pub buffer_bytes: Option<u64>,
}

/// Interprets `--kvorum-memory-limit-bytes`.
pub(super) fn resolve(flag: i64) -> Result<MemoryLimits, String> {
    match flag {
        0 => Ok(detect(&read_lossy)),
        1..FLAG_BYTES_MIN => Err(format!(
            "--kvorum-memory-limit-bytes={flag} is too low; use at least {FLAG_BYTES_MIN}, 0 to detect the limit, \
             or -1 for none"
        )),
        _ => {
            let bytes = u64::try_from(flag).ok();
            Ok(MemoryLimits { bytes, buffer_bytes: bytes })
        }
    }
}

/// Returns whether a limit is only the size of the machine, because neither a cgroup nor the flag sets one.
pub(super) fn is_machine_size(bytes: u64) -> bool {
    field(&read_lossy("/proc/meminfo".as_ref()), "MemTotal:") == Some(bytes >> 10)
}

/// The statistics of the cgroup that counts socket buffers towards the memory limit. Only cgroup v2 does that.
pub(super) struct SocketMemory(PathBuf);

impl SocketMemory {
    pub(super) fn find(limit_bytes: u64) -> Option<SocketMemory> {
        Self::find_with(limit_bytes, &read_lossy)
    }

    /// Ignores a cgroup with a higher limit if it has other processes, because its sockets may be theirs. A container's
    /// limit is higher than the server's if the data directory is in memory.
    fn find_with(limit_bytes: u64, read: &dyn Fn(&Path) -> String) -> Option<SocketMemory> {
        let sets_limit = |cgroup: &PathBuf| {
            read(&cgroup.join("memory.max")).trim().parse().is_ok_and(|max: u64| max <= limit_bytes)
        };
        let is_own = |cgroup: &PathBuf| {
            read(&cgroup.join("memory.max")).trim().parse::<u64>().is_ok()
                && read(&cgroup.join("cgroup.procs")).lines().count() == 1
        };
        let found = cgroups(read).into_iter().find(|cgroup| sets_limit(cgroup) || is_own(cgroup));
        found.map(|cgroup| SocketMemory(cgroup.join("memory.stat")))
    }

    pub(super) fn bytes(&self) -> u64 {
        field(&read_lossy(&self.0), "sock ").unwrap_or(0)
    }
}

/// Returns an empty string for a missing file. The name of an unrelated mount need not be UTF-8.
fn read_lossy(path: &Path) -> String {
    String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).into_owned()
}

/// `read` returns an empty string for a missing file.
fn detect(read: &dyn Fn(&Path) -> String) -> MemoryLimits {
    let machine = field(&read("/proc/meminfo".as_ref()), "MemTotal:").map(|kib| kib << 10);
    let cgroups = cgroups(read);
    let limits = cgroups.iter().flat_map(|cgroup| {
        let read = |name| read(&cgroup.join(name));
        [
            read("memory.max").trim().parse().ok(),
            read("memory.limit_in_bytes").trim().parse().ok(),
            // In v1, this includes the parents that a container cannot see.
            field(&read("memory.stat"), "hierarchical_memory_limit"),
        ]
    });
    let bytes = limits.flatten().chain(machine).min();
    let highs = cgroups.iter().filter_map(|cgroup| read(&cgroup.join("memory.high")).trim().parse().ok());
    // Smaller budgets would refuse ordinary requests.
    let buffer_bytes = highs.map(|high: u64| high.max(MEMORY_BYTES_MIN)).chain(bytes).min();
    MemoryLimits { bytes, buffer_bytes }
}

/// Returns the directories of this process's cgroups and their parents, innermost first.
fn cgroups(read: &dyn Fn(&Path) -> String) -> Vec<PathBuf> {
    let (cgroups, mounts) = (read("/proc/self/cgroup".as_ref()), read("/proc/self/mountinfo".as_ref()));
    mounts.lines().filter_map(|mount| cgroups_below(mount, &cgroups)).flatten().collect()
}

/// Like [`cgroups`], for the hierarchy of one line of `mountinfo`. procfs would refuse a mount with an empty source.
fn cgroups_below(mount: &str, cgroups: &str) -> Option<Vec<PathBuf>> {
    let (location, source) = mount.split_once(" - ")?;
    let lists = |names: &str, name| names.split(',').any(|listed| listed == name);
    // cgroup v2 has one hierarchy, which lists no controller.
    let controller = match source.split(' ').collect::<Vec<_>>()[..] {
        ["cgroup2", ..] => "",
        ["cgroup", _, options] if lists(options, "memory") => "memory",
        _ => return None,
    };
    let mut memberships = cgroups.lines().filter_map(|line| line.split_once(':')?.1.split_once(':'));
    let (_, cgroup) = memberships.find(|(names, _)| lists(names, controller))?;
    let mut fields =
        location.split(' ').skip(3).map(|path| path.replace("\\040", " ").replace("\\134", "\\"));
    let (root, mount_point) = (fields.next()?, fields.next()?);
    let cgroup = Path::new(cgroup).strip_prefix(root).ok()?;
    Some(cgroup.ancestors().map(|cgroup| Path::new(&mount_point).join(cgroup)).collect())
}

fn field(text: &str, name: &str) -> Option<u64> {
    text.lines().find_map(|line| line.strip_prefix(name)?.split_whitespace().next()?.parse().ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit(mounts: &str, cgroups: &str, files: &[(&str, &str)]) -> Option<u64> {
        limits(mounts, cgroups, "MemTotal:  8 kB\n", files).bytes
    }

    fn limits(mounts: &str, cgroups: &str, meminfo: &str, files: &[(&str, &str)]) -> MemoryLimits {
        let proc =
            [("/proc/self/mountinfo", mounts), ("/proc/self/cgroup", cgroups), ("/proc/meminfo", meminfo)];
        detect(&|path| {
            let file = proc.iter().chain(files).find(|(name, _)| path == Path::new(name));
            file.map_or("", |(_, text)| text).to_owned()
        })
    }

    #[test]
    fn cgroup_v2_uses_the_smallest_limit_on_the_path() {
        let mount = "30 24 0:26 / /cg rw shared:4 - cgroup2 cgroup2 rw";
        assert_eq!(limit(mount, "0::/", &[("/cg/memory.max", "100\n")]), Some(100));
        assert_eq!(limit(mount, "0::/", &[("/cg/memory.max", "max\n")]), Some(8192));
        let nested = [("/cg/pod/db/memory.max", "300\n"), ("/cg/pod/memory.max", "200\n")];
        assert_eq!(limit(mount, "0::/pod/db", &nested), Some(200));
    }

    #[test]
    fn odd_mount_names_do_not_hide_the_limit() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let mounts =
            b"29 24 8:1 / /media/caf\xe9 rw - vfat /dev/sdb1 rw\n30 24 0:26 / /c\\040g rw - cgroup2  rw\n";
        fs::write(&file, mounts).unwrap();
        assert_eq!(limit(&read_lossy(file.path()), "0::/", &[("/c g/memory.max", "100\n")]), Some(100));
    }

    #[test]
    fn memory_high_sizes_the_buffers_but_is_no_limit() {
        let mib = |max: &str, high: &str, parent_high: &str| {
            let files =
                [("/cg/db/memory.max", max), ("/cg/db/memory.high", high), ("/cg/memory.high", parent_high)];
            let found = limits(
                "30 24 0:26 / /cg rw - cgroup2 cgroup2 rw",
                "0::/db",
                "MemTotal: 1048576 kB\n",
                &files,
            );
            [found.bytes, found.buffer_bytes].map(|bytes| bytes.unwrap() >> 20)
        };
        assert_eq!(mib("max\n", "max\n", "max\n"), [1024, 1024]);
        assert_eq!(mib("max\n", "268435456\n", "max\n"), [1024, 256]);
        assert_eq!(mib("536870912\n", "268435456\n", "134217728\n"), [512, 128]);
        assert_eq!(mib("134217728\n", "268435456\n", "max\n"), [128, 128]);
        assert_eq!(mib("max\n", "0\n", "max\n"), [1024, 32]);
    }

    #[test]
    fn cgroup_v1_is_found_below_the_root_of_its_mount() {
        let mounts = "1 2 0:3 / /cg/unified rw - cgroup2 cgroup2 rw\n\
                      1 2 0:4 /pod/a:b /cg/memory ro - cgroup cgroup rw,memory";
        let cgroups = "5:cpu,cpuacct:/\n4:memory:/pod/a:b\n0::/";
        assert_eq!(limit(mounts, cgroups, &[("/cg/memory/memory.limit_in_bytes", "100\n")]), Some(100));
        let unlimited = ("/cg/memory/memory.limit_in_bytes", "9223372036854771712\n");
        assert_eq!(limit(mounts, cgroups, &[unlimited]), Some(8192));
        let parent = ("/cg/memory/memory.stat", "rss 1\nhierarchical_memory_limit 50\n");
        assert_eq!(limit(mounts, cgroups, &[unlimited, parent]), Some(50));
    }

    #[test]
    fn socket_memory_is_read_from_the_cgroup_that_sets_the_limit() {
        let read = |path: &Path| {
            String::from(match path.to_str().unwrap() {
                "/proc/self/mountinfo" => "30 24 0:26 / /cg rw - cgroup2 cgroup2 rw",
                "/proc/self/cgroup" => "0::/pod/db",
                "/cg/pod/db/memory.max" => "max\n",
                "/cg/pod/memory.max" => "200\n",
                _ => "",
            })
        };
        assert_eq!(SocketMemory::find_with(200, &read).unwrap().0, Path::new("/cg/pod/memory.stat"));
        assert!(SocketMemory::find_with(100, &read).is_none());
        let alone = |path: &Path| if path == "/cg/pod/cgroup.procs" { "1\n".to_owned() } else { read(path) };
        assert!(SocketMemory::find_with(100, &alone).is_some());
    }

    #[test]
    fn the_flag_overrides_detection() {
        let both = |bytes| Ok(MemoryLimits { bytes, buffer_bytes: bytes });
        assert_eq!(resolve(1 << 40), both(Some(1 << 40)));
        assert_eq!(resolve(-1), both(None));
        assert!(resolve(256).unwrap_err().contains("=256 is too low"));
    }
}
