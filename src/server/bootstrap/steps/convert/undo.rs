//! Returns a converted member to etcd's original files, unless the cluster has changed since.
//!
//! Each member checks only its own log. That is enough for the cluster: an acknowledged write is in the logs of a
//! majority, so those members refuse, and the rest cannot give etcd a quorum.

use std::io;
use std::path::{Path, PathBuf};

use kvorum_snapshot::etcd_wal::WalSummary;
use kvorum_storage::{DataDir, EtcdArchive, EtcdFiles, Layout, OpenError, read_json};

use super::agreement::Record;
use crate::directory::store::{MemberDirectory, OWNER_FILE};
use crate::error::Error;
use crate::host::Host;

const USE_SNAPSHOT: &str =
    "To return to etcd, start Kvorum, save a snapshot and restore it with etcd's etcdutl";

#[derive(Debug, thiserror::Error)]
pub enum UndoError {
    #[error(
        "{0} was not converted from etcd by this release; check --data-dir. If this member's conversion never \
         completed or is already undone, etcd's files are in place: undo any converted members, and then start etcd"
    )]
    NotConverted(PathBuf),
    #[error(
        "the cluster has changed since the conversion, and etcd's original files lack those writes. No file was \
         changed. {USE_SNAPSHOT}"
    )]
    Changed,
    #[error(
        "{0} does not hold the etcd files that this member was converted from; check --wal-dir. {USE_SNAPSHOT}"
    )]
    WrongArchive(PathBuf),
    #[error(transparent)]
    Member(#[from] Error),
    #[error(transparent)]
    Open(#[from] OpenError),
    #[error(transparent)]
    Archive(#[from] kvorum_snapshot::FileError),
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// Puts etcd's files back in place of a stopped member. With `dry_run`, only checks that it could. Blocks.
pub fn undo_conversion(root: &Path, wal_dir: Option<&Path>, dry_run: bool) -> Result<(), UndoError> {
    let layout = Layout::new(root, wal_dir);
    let archive = EtcdArchive::latest(&layout);
    let _lock = if archive.is_moving_back() { None } else { Some(check(&layout, &archive)?) };
    if !dry_run {
        archive.move_back(OWNER_FILE)?;
    }
    Ok(())
}

/// Returns the locked data directory if no write would be lost.
fn check(layout: &Layout, archive: &EtcdArchive) -> Result<DataDir, UndoError> {
    let not_converted = || UndoError::NotConverted(layout.root.clone());
    // If the server was killed while it moved the files, opening the directory completes that.
    let is_half_moved = layout.staged_conversion().exists() && !layout.root.join("member").exists();
    let path = if is_half_moved { layout.staged_conversion() } else { layout.conversion() };
    let record: Record = read_json(&path)?.ok_or_else(not_converted)?;
    let data = DataDir::open(&layout.root, layout.wal_dir.as_deref())?;
    let directory = MemberDirectory::open(&Host::default(), data.layout()).map_err(Error::from)?;
    directory.check_formats().map_err(Error::from)?;
    let document = directory.document().ok_or_else(not_converted)?;
    if document.has_started() {
        directory.why_unusable().map_or(Ok(()), |reason| Err(Error::Refused(reason)))?;
        if kvorum_raft::has_changed_since_import(data.wal())? {
            return Err(UndoError::Changed);
        }
    }
    let files = EtcdFiles::find(&archive.files.root, archive.files.wal_dir.as_deref())?;
    match files.map(|files| WalSummary::read(&files.segments)).transpose()? {
        Some(wal)
            if wal.owner == Some((document.me, document.cluster)) && wal.entries.end() == record.log_end =>
        {
            Ok(data)
        }
        _ => Err(UndoError::WrongArchive(archive.files.root.clone())),
    }
}
