//! Notices a store on a share that is not mounted. Its path then leads to the local disk, where it looks like a new store.

use std::fs;
use std::path::{Path, PathBuf};

use kvorum_core::text;

pub(super) const FSTAB: &str = "/etc/fstab";
const MOUNTS: &str = "/proc/self/mounts";
const TABLE_BYTES_MAX: u64 = 64 << 20;

/// Returns the mount point at or above `path` that the host declares and has not mounted. It blocks.
pub(super) fn find_unmounted(path: &Path) -> Option<PathBuf> {
    let read = |table: &str| Some(text::read(table.as_ref(), TABLE_BYTES_MAX).ok()?.lossy());
    let declared = mount_points(&read(FSTAB)?).map(|point| resolve(&point)).collect::<Vec<_>>();
    find_missing(&resolve(path), declared, mount_points(&read(MOUNTS)?))
}

fn find_missing(
    path: &Path,
    declared: impl IntoIterator<Item = PathBuf>,
    mounted: impl Iterator<Item = PathBuf>,
) -> Option<PathBuf> {
    let is_above = |point: &PathBuf| path.starts_with(point) && point.parent().is_some();
    // Among the ancestors of one path, a deeper one is greater.
    let nearest = mounted.filter(is_above).max();
    declared.into_iter().filter(is_above).max().filter(|point| Some(point) > nearest.as_ref())
}

/// Both tables have the mount point in their second field.
fn mount_points(table: &str) -> impl Iterator<Item = PathBuf> {
    let lines = table.lines().filter(|line| !line.trim_start().starts_with('#'));
    let points =
        lines.filter_map(|line| line.split_ascii_whitespace().nth(1)).filter(|point| point.starts_with('/'));
    points.map(|point| point.replace("\\040", " ").replace("\\011", "\t").replace("\\134", "\\").into())
}

/// Follows the links in the part of a path that exists.
fn resolve(path: &Path) -> PathBuf {
    let real = path
        .ancestors()
        .find_map(|above| Some(fs::canonicalize(above).ok()?.join(path.strip_prefix(above).ok()?)));
    real.unwrap_or_else(|| path.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_declared_share_that_nothing_is_mounted_on_is_missing() {
        let fstab = "UUID=1 / ext4 defaults 0 1\n/swap none swap sw\n  # old:/a /srv nfs\nnas:/b /mnt/my\\040share/ nfs nofail\n";
        let find =
            |path: &str, mounts: &str| find_missing(path.as_ref(), mount_points(fstab), mount_points(mounts));
        for path in ["/mnt/my share", "/mnt/my share/db"] {
            assert_eq!(find(path, "a / ext4\nb /mnt tmpfs"), Some("/mnt/my share".into()));
            assert_eq!(find(path, "systemd-1 /mnt/my\\040share autofs"), None);
        }
        assert_eq!(find("/mnt/my share/db", "volume /mnt/my\\040share/db ext4"), None);
        assert_eq!([find("/srv/db", ""), find("/mnt/my share2", "")], [None, None]);
    }
}
