//! The records of a backup or a snapshot, in either format, for a reader that may need several passes.

use std::io::Read;
use std::path::Path;

use bytes::Bytes;
use kvorum_core::transfer::{FailureReason as Reason, TransferError};
use kvorum_proto::kvorumpb::Record;
use kvorum_snapshot::packed::PackedRecord;
use kvorum_snapshot::{Checksum, FileError, StoredRecord, Summary};
use kvorum_transfer::load::{LoadError, blocking, copy_record};
use prost::Message;

use crate::error::Result;
use crate::format::layout::Manifest;
use crate::packed;
use crate::progress::Progress;
use crate::snapshot_file::SnapshotFile;
use crate::store::Store;

pub(crate) enum Base {
    /// The checksum is what the next pass must still verify.
    File { file: SnapshotFile, name: String, checksum: Checksum },
    /// Each pass downloads it again.
    Packed { store: Box<Store>, manifest: Box<Manifest> },
}

/// One row of etcd's `key` bucket.
#[derive(Clone, Copy)]
pub(crate) enum Row<'a> {
    Plain(StoredRecord<'a>),
    Packed(&'a PackedRecord),
}

/// Decodes the key of a key-value without copying its value.
#[derive(Message)]
struct KeyOnly {
    #[prost(bytes = "vec", tag = "1")]
    key: Vec<u8>,
}

impl Row<'_> {
    pub(crate) fn revision(self) -> i64 {
        match self {
            Self::Plain(record) => record.main.0,
            Self::Packed(record) => record.main.0,
        }
    }

    /// The record of a revision bump has no key.
    pub(crate) fn key(self) -> Result<Vec<u8>> {
        match self {
            Self::Plain(record) => Ok(KeyOnly::decode(record.body).map_err(|error| self.damaged(error))?.key),
            Self::Packed(record) => Ok(record.key().to_vec()),
        }
    }

    /// Returns the record with its plain value.
    pub(crate) fn to_record(self) -> Result<Record> {
        match self {
            Self::Plain(record) => Ok(copy_record(record)),
            Self::Packed(record) => {
                let key_value = Bytes::from(record.body().map_err(|problem| self.damaged(problem))?);
                Ok(Record { key_value, ..copy_record(packed::with_body(record, &[])) })
            }
        }
    }

    pub(crate) fn damaged(self, problem: impl std::fmt::Display) -> TransferError {
        Reason::BackupCorrupt.error(format!("revision {} of a backup is damaged: {problem}", self.revision()))
    }
}

impl Base {
    /// Downloads and verifies an etcd snapshot. It reads nothing of a packed backup yet.
    pub(crate) async fn open(
        store: &Store,
        manifest: &Manifest,
        scratch: &Path,
        progress: &Progress,
    ) -> Result<Self> {
        if manifest.packed {
            return Ok(Self::Packed { store: store.clone().into(), manifest: manifest.clone().into() });
        }
        let file = SnapshotFile::from_backup(store, manifest, scratch, progress).await?;
        Ok(Self::File { file, name: manifest.info.name.clone(), checksum: Checksum::Ignore })
    }

    pub(crate) fn name(&self) -> &str {
        match self {
            Self::File { name, .. } => name,
            Self::Packed { manifest, .. } => &manifest.info.name,
        }
    }

    pub(crate) fn is_packed(&self) -> bool {
        matches!(self, Self::Packed { .. })
    }

    /// Spares the later passes over a file its checksum.
    pub(crate) fn set_verified(&mut self) {
        if let Self::File { checksum, .. } = self {
            *checksum = Checksum::Ignore;
        }
    }

    /// Visits the records in order, on the blocking pool. They are verified only if the pass succeeds.
    pub(crate) async fn scan<S: Send + 'static>(
        &self,
        stage: &'static str,
        progress: &Progress,
        mut state: S,
        mut visit: impl FnMut(&mut S, Row<'_>) -> Result<()> + Send + 'static,
    ) -> Result<(S, Summary)> {
        let (path, name, checksum) = match self {
            Self::File { file, name, checksum } => (file.path(), name.clone(), *checksum),
            Self::Packed { store, manifest } => {
                let scan = move |name: &str, input: &mut dyn Read| {
                    let header = packed::visit(name, input, |record| visit(&mut state, Row::Packed(record)))?;
                    Ok((state, header.summary))
                };
                return packed::read(store, manifest, stage, progress, scan).await;
            }
        };
        let progress = progress.clone();
        blocking(move || {
            let mut failure = None;
            let visit = |record: StoredRecord<'_>| {
                failure = visit(&mut state, Row::Plain(record)).err();
                if failure.is_some() {
                    Err(std::io::Error::other("the scan was stopped").into())
                } else {
                    Ok(())
                }
            };
            match kvorum_snapshot::scan(&path, checksum, visit, &|done, total| progress(stage, done, total)) {
                Ok(summary) => Ok((state, summary)),
                Err(error) => Err(failure
                    .unwrap_or_else(|| LoadError::Snapshot(FileError { path: name.into(), ..error }).into())),
            }
        })
        .await
    }
}
