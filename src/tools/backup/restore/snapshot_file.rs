//! An uncompressed snapshot on local disk, because reading a bbolt database needs random access.

use std::fs::File;
use std::os::fd::AsRawFd;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use futures::TryStreamExt;
use kvorum_core::transfer::FailureReason as Reason;

use crate::download::{read_backup, unpack};
use crate::layout::Manifest;
use crate::{Progress, Result, Store, pipe};

pub(super) struct SnapshotFile(File);

impl SnapshotFile {
    pub(super) async fn from_backup(
        store: &Store,
        manifest: &Manifest,
        scratch: &Path,
        progress: &Progress,
    ) -> Result<Self> {
        read_backup(store, manifest, create(scratch)?, progress).await.map(Self)
    }

    pub(super) async fn from_object(
        store: &Store,
        path: &str,
        scratch: &Path,
        progress: &Progress,
    ) -> Result<Self> {
        let (size, input) = store.stream(path).await?;
        unpack(path, input, create(scratch)?, |done| progress("Downloading", done, size)).await.map(Self)
    }

    /// Reads a plain snapshot in place, and copies a compressed one or a pipe.
    pub(super) async fn from_file(path: &str, scratch: &Path, progress: &Progress) -> Result<Self> {
        let failed = |error: std::io::Error| {
            let is_missing = error.kind() == std::io::ErrorKind::NotFound;
            let reason = if is_missing { Reason::BackupNotFound } else { Reason::LocalIoError };
            reason.error(format!("cannot read snapshot {path}: {error}"))
        };
        let (file, mut first) = (File::open(path).map_err(failed)?, [0]);
        if file.read_exact_at(&mut first, 0).is_ok() && first == [0] {
            return Ok(Self(file));
        }
        let size = file.metadata().map_err(failed)?.len();
        let input = pipe::read_file(file).map_err(failed);
        unpack(path, input, create(scratch)?, |done| progress("Decompressing", done, size)).await.map(Self)
    }

    /// Returns a path that is valid until `self` is dropped.
    pub(super) fn path(&self) -> PathBuf {
        format!("/proc/self/fd/{}", self.0.as_raw_fd()).into()
    }
}

/// The file has no name, so a killed restore leaves no copy of the data behind.
fn create(scratch: &Path) -> Result<File> {
    tempfile::tempfile_in(scratch).map_err(|error| {
        Reason::LocalIoError.error(format!(
            "cannot create a file in {}: {error}; set --scratch-dir to a writable directory",
            scratch.display()
        ))
    })
}
