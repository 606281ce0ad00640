//! Reads packed backups as they stream, so no value reaches a scratch file.

use std::collections::VecDeque;
use std::fs::File;
use std::io::Read;

use kvorum_core::transfer::TransferError;
use kvorum_snapshot::packed::{Header, PackedRecord, Reader, head_of};
use kvorum_snapshot::{Error, StoredRecord};

use crate::download::{check_sha256, copy_failed, damaged, read_object};
use crate::error::Result;
use crate::format::layout::Manifest;
use crate::format::samples::{NEWEST, Sampler, Scan};
use crate::progress::{Progress, silent};
use crate::store::Store;

/// Passes a stored backup to `consume`, which reads all of it. The result counts only if it matches the manifest.
pub(crate) async fn read<T: Send + 'static>(
    store: &Store,
    manifest: &Manifest,
    stage: &'static str,
    progress: &Progress,
    consume: impl FnOnce(&str, &mut dyn Read) -> Result<T> + Send + 'static,
) -> Result<T> {
    let path = manifest.snapshot_path();
    let (output, sha256) =
        read_object(store, manifest, stage, progress, move |input| consume(&path, input)).await?;
    check_sha256(manifest, &sha256.unwrap_or_default()).map(|()| output)
}

/// Downloads only the start of a backup, so only the header's own checksum is verified.
pub(crate) async fn read_header(store: &Store, manifest: &Manifest) -> Result<Header> {
    let path = manifest.snapshot_path();
    let open = move |input: &mut dyn Read| {
        Reader::open(input).map(Reader::into_header).map_err(|error| failed(&path, error))
    };
    Ok(read_object(store, manifest, "", &silent(), open).await?.0)
}

pub(crate) fn visit(
    name: &str,
    input: impl Read,
    mut visit: impl FnMut(&PackedRecord) -> Result<()>,
) -> Result<Header> {
    let mut reader = Reader::open(input).map_err(|error| failed(name, error))?;
    while let Some(record) = reader.next_record().map_err(|error| failed(name, error))? {
        visit(record)?;
    }
    Ok(reader.into_header())
}

/// Samples the records, and verifies the current values. It decompresses an old version only if that is a sample.
/// Also returns the size of all records without compression.
pub(crate) fn scan(name: &str, input: impl Read, mut sampler: Sampler) -> Result<(Scan, Header, u64)> {
    let invalid = |problem| damaged(name, problem);
    let mut newest = VecDeque::new();
    let mut plain_bytes = 0;
    let header = visit(name, input, |record| {
        plain_bytes += record.quota_bytes();
        let mut body = Vec::new();
        if sampler.needs_body((record.main.0, record.sub)) {
            body = record.body().map_err(invalid)?;
        } else if record.is_current {
            record.verify().map_err(invalid)?;
        }
        let pair = head_of(record);
        sampler.visit_head(with_body(record, &body), &pair);
        if !record.is_tombstone && !pair.key.is_empty() {
            if newest.len() == NEWEST {
                newest.pop_front();
            }
            newest.push_back(record.clone());
        }
        Ok(())
    })?;
    for record in newest {
        sampler.add_newest(with_body(&record, &record.body().map_err(invalid)?), &head_of(&record));
    }
    Ok((sampler.finish_with(&header.summary), header, plain_bytes))
}

pub(crate) fn with_body<'a>(record: &PackedRecord, body: &'a [u8]) -> StoredRecord<'a> {
    StoredRecord { main: record.main, sub: record.sub, is_tombstone: record.is_tombstone, body }
}

/// Writes the etcd snapshot to an empty file that is open for reading too.
pub(crate) fn convert(name: &str, input: impl Read, output: &File) -> Result<()> {
    kvorum_snapshot::packed::convert(input, output).map_err(|error| failed(name, error))
}

fn failed(name: &str, error: Error) -> TransferError {
    match error {
        Error::Spill(error) => copy_failed(name, &error),
        Error::Damaged(problem) => damaged(name, problem),
        Error::Truncated { found, .. } => damaged(name, format!("it ends after {found} bytes")),
        error => damaged(name, error),
    }
}
