//! Fetches a snapshot from a store, a file or a stream into a scratch file, and checks it.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use futures::{Stream, TryStreamExt};
use jiff::Timestamp;
use kvorum_core::transfer::FailureReason as Reason;
use kvorum_snapshot::FileError;
use kvorum_transfer::ScratchFile;

use crate::download::{self, read_backup, read_snapshot, unpack};
use crate::history::samples::{Sampler, Scan};
use crate::layout::{AuthVersion, Manifest, Samples};
use crate::load::{LoadError, blocking};
use crate::store::Object;
use crate::{Identities, Keys, Progress, Result, Store, pipe};

pub(crate) struct SnapshotFile(ScratchFile);

impl From<File> for SnapshotFile {
    fn from(file: File) -> Self {
        Self(ScratchFile(file))
    }
}

impl SnapshotFile {
    pub(crate) fn create(scratch: &Path) -> Result<Self> {
        ScratchFile::create(scratch).map(Self)
    }

    /// Reads back a new upload, and records its size and checksum in the manifest.
    pub(crate) async fn read_back(
        self,
        store: &Store,
        manifest: &mut Manifest,
        progress: &Progress,
    ) -> Result<Self> {
        let (file, size, sha256) = read_snapshot(store, manifest, self.0.0, "Verifying", progress).await?;
        (manifest.info.snapshot_bytes, manifest.info.sha256) = (size, sha256);
        Ok(file.into())
    }

    /// Returns another handle, for writing the snapshot.
    pub(crate) fn writer(&self) -> Result<File> {
        self.0.0.try_clone().map_err(|error| download::copy_failed("the snapshot", &error))
    }

    /// Checks the snapshot against its own checksum, and returns its size.
    pub(crate) async fn check_checksum(&self, name: &str) -> Result<u64> {
        let (file, name) = (self.writer()?, name.to_owned());
        blocking(move || download::check_file(&name, &file)).await
    }

    pub(crate) async fn from_backup(
        store: &Store,
        manifest: &Manifest,
        scratch: &Path,
        progress: &Progress,
    ) -> Result<Self> {
        read_backup(store, manifest, ScratchFile::create(scratch)?.0, progress).await.map(Self::from)
    }

    pub(crate) async fn from_stream(
        input: impl Stream<Item = Result<Bytes>>,
        scratch: &Path,
    ) -> Result<Self> {
        unpack("the snapshot", input, &Identities::default(), ScratchFile::create(scratch)?.0, |_| ())
            .await
            .map(Self::from)
    }

    /// Also returns the object's modification time.
    pub(crate) async fn from_object(
        store: &Store,
        path: &str,
        scratch: &Path,
        progress: &Progress,
    ) -> Result<(Self, Timestamp)> {
        let (Object { size, modified, .. }, input) = store.stream(path).await?;
        let file = unpack(path, input, &store.keys.identities, ScratchFile::create(scratch)?.0, |done| {
            progress("Downloading", done, size)
        });
        Ok((file.await?.into(), modified))
    }

    /// Reads a plain snapshot in place, and copies a compressed one or a pipe. Also returns the file's
    /// modification time, which is 1970 for a pipe.
    pub(crate) async fn from_file(
        path: &str,
        identities: &Identities,
        scratch: &Path,
        progress: &Progress,
    ) -> Result<(Self, Timestamp)> {
        let failed = |error: std::io::Error| {
            let is_missing = error.kind() == std::io::ErrorKind::NotFound;
            let reason = if is_missing { Reason::BackupNotFound } else { Reason::LocalIoError };
            reason.error(format!("cannot read snapshot {path}: {error}"))
        };
        let (file, mut first) = (File::open(path).map_err(failed)?, [0]);
        let metadata = file.metadata().map_err(failed)?;
        let modified = metadata.modified().ok().filter(|_| metadata.is_file());
        let modified = modified.and_then(|time| time.try_into().ok()).unwrap_or_default();
        if file.read_exact_at(&mut first, 0).is_ok() && first == [0] {
            return Ok((file.into(), modified));
        }
        let (size, input) = (metadata.len(), pipe::read_file(file).map_err(failed));
        let file = unpack(path, input, identities, ScratchFile::create(scratch)?.0, |done| {
            progress("Decompressing", done, size)
        });
        Ok((file.await?.into(), modified))
    }

    /// Returns a path that is valid until `self` is dropped.
    pub(crate) fn path(&self) -> PathBuf {
        self.0.path()
    }

    /// Checks every record as a restore does, and looks up the records at `expected`.
    pub(crate) async fn scan<'a>(
        &self,
        name: &str,
        expected: impl IntoIterator<Item = &'a Samples>,
        progress: &Progress,
    ) -> Result<Scan> {
        self.scan_with(name, Sampler::new(expected, &Keys::default()), progress).await
    }

    pub(crate) async fn scan_with(
        &self,
        name: &str,
        mut sampler: Sampler,
        progress: &Progress,
    ) -> Result<Scan> {
        let (path, progress) = (self.path(), progress.clone());
        let scan = blocking(move || {
            let progress = |done, total| progress("Checking", done, total);
            let summary =
                kvorum_snapshot::validate(&path, |record, pair| sampler.visit(record, pair), &progress)?;
            let mut scan = sampler.finish(summary.revision, summary.compacted);
            scan.auth = AuthVersion::of(&summary.auth);
            Ok(scan)
        });
        scan.await.map_err(|error| LoadError::Snapshot(FileError { path: name.into(), ..error }).into())
    }

    /// Checks a backup without a private key. An encrypted one was scanned when it was saved, so its hash is enough.
    pub(crate) async fn check_backup(
        store: &Store,
        manifest: &Manifest,
        scratch: &Path,
        progress: &Progress,
    ) -> Result<()> {
        if manifest.is_encrypted() {
            let (sha256, _) = download::hash_ciphertext(store, manifest, progress).await?;
            return download::check_sha256(manifest, &sha256);
        }
        Self::scan_backup(store, manifest, None, scratch, progress).await.map(drop)
    }

    /// Downloads a backup and runs [`Self::scan`] on it.
    pub(crate) async fn scan_backup(
        store: &Store,
        manifest: &Manifest,
        expected: Option<&Samples>,
        scratch: &Path,
        progress: &Progress,
    ) -> Result<Scan> {
        let file = Self::from_backup(store, manifest, scratch, progress).await?;
        file.scan(&manifest.snapshot_path(), expected, progress).await
    }
}
