//! Finds out whether this process may use the blocks that ext4 reserves, by default 5% for root.
//!
//! The kernel grants them to the user `resuid`, to the group `resgid` unless that is 0, and to a process with
//! `CAP_SYS_RESOURCE`. A trial allocation would show the same, but would take the last free blocks from other programs.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::Path;

use parking_lot::Mutex;
use rustix::fs::{major, minor, stat};

const CAP_SYS_RESOURCE: u64 = 1 << 24;
/// ext4 keeps 2% of its blocks for its own metadata, but at most this many.
const METADATA_BLOCKS_MAX: u64 = 4096;

/// The result for each device. Free space is measured often, and a host can have thousands of mounts.
static MAY_USE: Mutex<BTreeMap<String, bool>> = Mutex::new(BTreeMap::new());

/// Returns how many of a volume's `free` blocks this process may take, given that any user may take `available`.
pub(super) fn usable_blocks(folder: &Path, total: u64, free: u64, available: u64) -> u64 {
    // `total` omits the inode tables and the journal, so a fortieth of it covers the 2%.
    let with_reserve = free.saturating_sub(METADATA_BLOCKS_MAX.min(total / 40));
    if with_reserve > available && may_use(folder).unwrap_or(false) { with_reserve } else { available }
}

fn may_use(folder: &Path) -> io::Result<bool> {
    let device = stat(folder)?.st_dev;
    let device = format!("{}:{}", major(device), minor(device));
    if let Some(known) = MAY_USE.lock().get(&device) {
        return Ok(*known);
    }
    let mounts = read_proc("mountinfo")?;
    let is_granted = is_granted(&device, &mounts, &read_proc("status")?, &read_proc("uid_map")?);
    MAY_USE.lock().insert(device, is_granted);
    Ok(is_granted)
}

/// Reads a file about this process. A missing one counts as empty, and a mount point's name need not be UTF-8.
fn read_proc(name: &str) -> io::Result<String> {
    match fs::read(Path::new("/proc/self").join(name)) {
        Ok(bytes) => Ok(String::from_utf8_lossy(&bytes).into_owned()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(String::new()),
        Err(error) => Err(error),
    }
}

/// Applies the kernel's rule to the process's files `mountinfo`, `status` and `uid_map`.
fn is_granted(device: &str, mounts: &str, status: &str, uid_map: &str) -> bool {
    // In a user namespace, the IDs and capabilities are not those that the file system checks. A kernel without such
    // namespaces has no map.
    if !uid_map.is_empty() && !uid_map.split_whitespace().eq(["0", "0", "4294967295"]) {
        return false;
    }
    let Some(options) = find_ext_options(device, mounts) else { return false };
    let option = |name: &str| options.split(',').find_map(|option| option.strip_prefix(name)).unwrap_or("0");
    let field = |name: &str| {
        status.lines().find_map(|line| line.strip_prefix(name)).unwrap_or_default().split_whitespace()
    };
    // The fourth ID is the one for file systems.
    let is_user = field("Uid:").nth(3) == Some(option("resuid="));
    let group = option("resgid=");
    let is_in_group = group != "0" && field("Gid:").skip(3).chain(field("Groups:")).any(|id| id == group);
    let capabilities = field("CapEff:").find_map(|mask| u64::from_str_radix(mask, 16).ok()).unwrap_or(0);
    is_user || is_in_group || capabilities & CAP_SYS_RESOURCE != 0
}

/// Returns the options of the file system on `device`, if that is ext2, ext3 or ext4. On others, the blocks that are free
/// but not available are no reserve.
fn find_ext_options<'a>(device: &str, mounts: &'a str) -> Option<&'a str> {
    let mount = mounts.lines().find(|line| line.split(' ').nth(2) == Some(device))?;
    let mut fields = mount.split_once(" - ")?.1.split(' ');
    if matches!(fields.next()?, "ext2" | "ext3" | "ext4") { fields.nth(1) } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MOUNTS: &str = "\
        30 1 8:1 / / rw,relatime shared:1 - ext4 /dev/sda1 rw,errors=remount-ro\n\
        31 30 8:2 / /data rw - ext4 /dev/sda2 rw,resuid=999,resgid=50\n\
        32 30 0:40 / /pool rw - btrfs /dev/sdb rw\n";
    const HOST: &str = "         0          0 4294967295\n";

    fn status(id: u32, groups: &str, capabilities: u64) -> String {
        let ids = format!("1\t1\t1\t{id}");
        format!("Name:\tkvorum\nUid:\t{ids}\nGid:\t{ids}\nGroups:\t{groups}\nCapEff:\t{capabilities:016x}\n")
    }

    #[test]
    fn the_reserve_counts_only_for_those_whom_ext4_grants_it() {
        for (case, device, status, uid_map, expected) in [
            ("root in a container", "8:1", status(0, "", 0xa804_25fb), HOST, true),
            ("an ordinary user", "8:1", status(999, "", 0), HOST, false),
            ("root's group", "8:1", status(999, "0 ", 0), HOST, false),
            ("the capability", "8:1", status(999, "", CAP_SYS_RESOURCE), HOST, true),
            ("a user namespace", "8:1", status(0, "", u64::MAX), "0 100000 65536\n", false),
            ("a kernel without user namespaces", "8:1", status(0, "", 0), "", true),
            ("another user's reserve", "8:2", status(0, "", 0), HOST, false),
            ("the reserve's user", "8:2", status(999, "", 0), HOST, true),
            ("the reserve's group", "8:2", status(50, "", 0), HOST, true),
            ("a supplementary group", "8:2", status(7, "4 50 ", 0), HOST, true),
            ("another file system", "0:40", status(0, "", u64::MAX), HOST, false),
            ("an unlisted device", "8:3", status(0, "", u64::MAX), HOST, false),
        ] {
            assert_eq!(is_granted(device, MOUNTS, &status, uid_map), expected, "{case}");
        }
    }

    #[test]
    fn the_blocks_for_metadata_never_count() {
        assert_eq!(usable_blocks(Path::new("/"), 1 << 30, 4096, 0), 0);
        assert_eq!(usable_blocks(Path::new("/"), 30_000, 700 + 655, 700), 700);
    }
}
