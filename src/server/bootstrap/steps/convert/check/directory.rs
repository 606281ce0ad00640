//! The checks of a data directory on which etcd is running.

use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use kvorum_core::membership::Member;
use kvorum_core::types::{ClusterId, MemberId};
use kvorum_snapshot::etcd_wal::WalSummary;
use kvorum_snapshot::{Applied, Error, FileError};
use kvorum_storage::fs::{Disk, Fs};
use kvorum_storage::{EtcdFiles, Layout};

use super::super::open::{check_no_kvorum_member, normalize_members};
use super::{Checked, ConversionVerdict, Survey, failed, unknown};

/// etcd may reuse a database page or purge a segment while it is being read.
const READ_ATTEMPTS: usize = 5;
const REPLACE: &str = "Remove this member and add it again with an empty data directory. If it is the only one, save a \
                       snapshot and restore it with `kvorumctl snapshot restore` instead of converting";

pub(super) struct Files {
    pub database: PathBuf,
    pub member: MemberId,
    cluster: ClusterId,
    pub applied: Applied,
}

fn cannot_read(path: &Path, error: &io::Error) -> ConversionVerdict {
    let advice = if error.kind() == ErrorKind::PermissionDenied {
        "Run the check as root"
    } else {
        "Check --data-dir and --wal-dir"
    };
    unknown(format!("cannot read {path:?}: {error}. {advice}"))
}

pub(super) fn unusable(error: Error) -> ConversionVerdict {
    match error {
        Error::UnsupportedVersion(version) => failed(format!(
            "the database has storage version {version:?}, which is newer than this release reads. Downgrade etcd to 3.7"
        )),
        Error::WalDamaged { .. } => failed(format!("{error}. {REPLACE}")),
        Error::Damaged(cause) => {
            failed(format!("the database is damaged: {cause}. Replace this member, or restore a backup"))
        }
        _ => failed("the database is truncated or is not etcd's. Replace this member, or restore a backup"),
    }
}

fn classify(FileError { path, error }: FileError) -> ConversionVerdict {
    match error {
        Error::Io(error) => cannot_read(&path, &error),
        error => unusable(error),
    }
}

impl Files {
    pub(super) fn read(layout: &Layout) -> Checked<Self> {
        (1..READ_ATTEMPTS)
            .fold(Self::read_once(layout), |result, _| result.or_else(|_| Self::read_once(layout)))
    }

    fn read_once(layout: &Layout) -> Checked<Self> {
        let (root, wal_dir) = (&layout.root, layout.wal_dir.as_deref());
        let find = || match EtcdFiles::find_unlocked(root, wal_dir) {
            Ok(Some(files)) => Ok(files),
            Ok(None) if layout.identity().exists() => {
                Err(failed(format!("{root:?} already belongs to a Kvorum member")))
            }
            Ok(None) => Err(failed(format!("{root:?} has no member/snap/db. Pass etcd's --data-dir"))),
            Err(error) if error.kind() == ErrorKind::InvalidData => Err(failed(error)),
            Err(error) => Err(cannot_read(root, &error)),
        };
        let mut applied = kvorum_snapshot::applied(&find()?.database).map_err(classify)?;
        // The segments are listed after the database was read, so that they reach its last entry.
        let files = find()?;
        check_no_kvorum_member(layout, &files).map_err(failed)?;
        let wal = WalSummary::read_growing(&files.segments).map_err(classify)?;
        let (member, cluster) = wal
            .owner
            .ok_or_else(|| failed(format!("{:?} has no WAL. Pass etcd's --wal-dir", files.wal_dir)))?;
        normalize_members(&mut applied, &wal, &files);
        Ok(Self { database: files.database, member, cluster, applied })
    }

    pub(super) fn describe(&self) -> String {
        format!("the WAL of member {} is intact", self.member)
    }

    /// Checks that a conversion would arrive at the members that etcd lists.
    pub(super) fn check_identity(&self, survey: &Survey) -> Checked {
        if self.cluster.0 != survey.cluster {
            return Err(failed(format!(
                "the directory belongs to cluster {:x}, but the endpoints to {:x}. Check --data-dir and --endpoints",
                self.cluster.0, survey.cluster
            )));
        }
        if !survey.members.iter().any(|member| member.id == self.member.0) {
            return Err(failed(format!("member {} was removed. Do not convert its directory", self.member)));
        }
        let describe = |id: u64, urls: &[String], is_learner| {
            format!("{} {id:x} at {}", if is_learner { "learner" } else { "voter" }, urls.join(","))
        };
        let mut listed: Vec<_> = survey
            .members
            .iter()
            .map(|member| describe(member.id, &member.peer_ur_ls, member.is_learner))
            .collect();
        let mut stored: Vec<_> = self
            .applied
            .members
            .iter()
            .map(|Member { id, peer_urls, is_learner, .. }| describe(id.0, peer_urls, *is_learner))
            .collect();
        listed.sort();
        stored.sort();
        if listed == stored {
            return Ok("the directory has the members that etcd lists".into());
        }
        Err(failed(format!(
            "the directory has the members {stored:?}, but etcd lists {listed:?}. If the members have just changed, run \
             the check again. Otherwise restart each member on the latest patch release of its etcd version"
        )))
    }

    pub(super) fn check_volume(&self, root: &Path) -> Checked {
        let member = root.join("member");
        if is_mount_point(&member, root).map_err(|error| cannot_read(&member, &error))? {
            return Err(failed(format!(
                "{member:?} is a mount point, so a conversion cannot move it. Stop etcd, move the volume's contents \
                 into a directory named member, and mount the volume at {root:?}"
            )));
        }
        let free = Disk::default().space(root).map_err(|error| cannot_read(root, &error))?.free;
        let needed = 2 * self.applied.size_bytes;
        let sizes = format!(
            "{} MiB are free, and a conversion needs up to {} MiB",
            free >> 20,
            needed.div_ceil(1 << 20)
        );
        if free < needed {
            Err(failed(format!("{sizes}. Enlarge the volume, or free space on it")))
        } else {
            Ok(sizes)
        }
    }
}

/// A bind mount can be on its parent's device, and then shows only in the mount table.
fn is_mount_point(path: &Path, parent: &Path) -> io::Result<bool> {
    let metadata = path.symlink_metadata()?;
    let escaped = path.canonicalize()?.to_string_lossy().replace(' ', "\\040");
    let mounts = std::fs::read("/proc/self/mountinfo")?;
    let is_listed =
        String::from_utf8_lossy(&mounts).lines().any(|line| line.split(' ').nth(4) == Some(&escaped));
    Ok(metadata.is_dir() && (is_listed || metadata.dev() != parent.metadata()?.dev()))
}
