//! Fetches a snapshot from a store or a file into a scratch file, and checks it.

use std::fs::File;
use std::io::{BufReader, Read, Seek};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use futures::TryStreamExt;
use jiff::Timestamp;
use kvorum_core::transfer::{FailureReason as Reason, TransferError};
use kvorum_snapshot::FileError;
use kvorum_snapshot::packed::is_packed_file;
use kvorum_transfer::ScratchFile;
use kvorum_transfer::load::{LoadError, blocking};

use crate::download::{copy_failed, read_snapshot, unpack};
use crate::encryption::{Identities, Keys};
use crate::error::Result;
use crate::format::layout::{Manifest, Samples};
use crate::format::samples::{Sampler, Scan};
use crate::progress::Progress;
use crate::store::{Object, Store};
use crate::{packed, pipe, zip};

pub(crate) struct SnapshotFile(ScratchFile);

impl From<File> for SnapshotFile {
    fn from(file: File) -> Self {
        Self(ScratchFile(file))
    }
}

impl SnapshotFile {
    pub(crate) async fn from_backup(
        store: &Store,
        manifest: &Manifest,
        scratch: &Path,
        progress: &Progress,
    ) -> Result<Self> {
        write_snapshot(store, manifest, ScratchFile::create(scratch)?.0, progress).await.map(Self::from)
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
        Ok((Self::extract(path, file.await?, scratch).await?, modified))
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
        if file.read_exact_at(&mut first, 0).is_ok() && first == [0] || zip::is_zip(&file) {
            return Ok((Self::extract(path, file, scratch).await?, modified));
        }
        let (size, input) = (metadata.len(), pipe::read_file(file).map_err(failed));
        let file = unpack(path, input, identities, ScratchFile::create(scratch)?.0, |done| {
            progress("Decompressing", done, size)
        });
        Ok((Self::extract(path, file.await?, scratch).await?, modified))
    }

    /// Takes the snapshot out of a zip file, which cannot be unpacked as a stream, or converts a packed backup that has
    /// left its store. Any other file stays as it is.
    async fn extract(name: &str, file: File, scratch: &Path) -> Result<Self> {
        let is_zip = zip::is_zip(&file);
        let file = ScratchFile(file);
        if !is_zip && !is_packed_file(&file.path()) {
            return Ok(Self(file));
        }
        let (name, ScratchFile(output)) = (name.to_owned(), ScratchFile::create(scratch)?);
        let extract = move || {
            let ScratchFile(mut file) = file;
            if is_zip {
                return zip::extract_snapshot(&name, file, output);
            }
            file.rewind().map_err(|error| copy_failed(&name, &error))?;
            packed::convert(&name, BufReader::new(file), &output).map(|()| output)
        };
        blocking(extract).await.map(Self::from)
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
            kvorum_snapshot::validate(&path, |record, pair| sampler.visit(record, pair), &progress)
                .map(|summary| sampler.finish_with(&summary))
        });
        scan.await.map_err(|FileError { error, .. }| scan_failed(name, error))
    }
}

/// Writes any backup as a verified etcd snapshot, to an empty file that is open for reading too.
pub(crate) async fn write_snapshot(
    store: &Store,
    manifest: &Manifest,
    output: File,
    progress: &Progress,
) -> Result<File> {
    if !manifest.packed {
        return read_snapshot(store, manifest, output, progress).await;
    }
    let convert =
        move |name: &str, input: &mut dyn Read| packed::convert(name, input, &output).map(|()| output);
    packed::read(store, manifest, "Downloading", progress, convert).await
}

pub(crate) fn scan_failed(name: &str, error: kvorum_snapshot::Error) -> TransferError {
    LoadError::Snapshot(FileError { path: name.into(), error }).into()
}
