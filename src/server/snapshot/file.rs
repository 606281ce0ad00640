//! Operations on snapshot files. None of them modifies the file.

use std::path::Path;

use aws_lc_rs::digest::{Digest, SHA256_OUTPUT_LEN};
use kvorum_core::membership::AlarmKind;
use kvorum_core::transfer::switch::is_fence;
use kvorum_core::types::Revision;
use kvorum_proto::mvccpb::KeyValue;
use kvorum_storage::segments::Segments;

use crate::bbolt::Database;
use crate::import::{
    load_into, read_applied, read_compacted, read_fingerprint, scan_records, validate_records,
};
use crate::schema::{bucket, decode_alarm};
use crate::source::{FileSource, HashingSource};
use crate::{Applied, Error, FileError, HashKv, Progress, Snapshot, Source, Status, StoredRecord, Summary};

/// The values of a larger file are hashed from a temporary file, if one can be created.
const HASHED_IN_MEMORY_BYTES_MAX: u64 = 16 << 20;

/// What to do about the SHA-256 at the end. A database that was copied from a data directory has none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Checksum {
    Require,
    VerifyIfPresent,
    Ignore,
}

/// Checks that the file ends with the SHA-256 of its contents.
pub fn verify(path: &Path, progress: Progress<'_>) -> Result<(), FileError> {
    let verify = || verify_checksum(&FileSource::open(path)?, progress);
    verify().map_err(|error| error.in_file(path))
}

/// Checks the structure of the file, and its checksum if it has one.
pub fn status(path: &Path, progress: Progress<'_>) -> Result<Status, FileError> {
    read_file_once(path, Checksum::VerifyIfPresent, progress, crate::status::read)
        .map_err(|error| error.in_file(path))
}

/// Returns the hash of the history up to `revision`, or of all history if that is 0.
pub fn hash_kv(path: &Path, revision: i64, progress: Progress<'_>) -> Result<HashKv, FileError> {
    let is_large = FileSource::open(path).is_ok_and(|file| file.size() > HASHED_IN_MEMORY_BYTES_MAX);
    let segments = is_large.then(Segments::temporary).and_then(Result::ok);
    // `etcdutl hashkv` writes to the file, so the checksum is stale after that has run.
    let snapshot = load_file(path, Checksum::Ignore, 0, segments.as_ref(), progress)?;
    let hashed = snapshot.image.store().hash_kv(Revision(revision));
    hashed.map(|(hash, _)| hash).map_err(|error| Error::Revision(error).in_file(path))
}

/// Runs [`load`](crate::load) on a file. The values go to `segments` if given, and otherwise stay in memory.
pub fn load_file(
    path: &Path,
    checksum: Checksum,
    bump: u64,
    segments: Option<&Segments>,
    progress: Progress<'_>,
) -> Result<Snapshot, FileError> {
    read_file_once(path, checksum, progress, |source, progress| load_into(source, bump, segments, progress))
        .map_err(|error| error.in_file(path))
}

/// Returns [`Summary::compacted`] without decoding the records.
pub fn compacted_revision(path: &Path, checksum: Checksum) -> Result<i64, FileError> {
    read_file(path, checksum, &|_, _| {}, read_compacted).map_err(|error| error.in_file(path))
}

/// Reads the position and the members of the database in an etcd data directory, without decoding the records.
pub fn applied(path: &Path) -> Result<Applied, FileError> {
    read_file(path, Checksum::Ignore, &|_, _| {}, read_applied).map_err(|error| error.in_file(path))
}

/// Returns the revision and [`Snapshot::fingerprint`], in constant memory.
pub fn fingerprint(path: &Path) -> Result<(i64, u64), FileError> {
    read_file(path, Checksum::Ignore, &|_, _| {}, read_fingerprint).map_err(|error| error.in_file(path))
}

/// Returns the fences of a switch that had locked the cluster.
pub fn fences(path: &Path) -> Result<Vec<u64>, FileError> {
    let read = |source: &dyn Source, progress: Progress<'_>| {
        let (mut database, mut alarms) = (Database::open(source, progress)?, Vec::new());
        let rows = database.buckets()?.remove(bucket::ALARM.as_bytes()).ok_or(Error::NotASnapshot)?;
        database.scan(rows, &mut |key, _| {
            alarms.extend(prost::Message::decode(key).ok().and_then(decode_alarm));
            Ok(())
        })?;
        alarms.retain(|alarm| alarm.kind == AlarmKind::Corrupt && is_fence(alarm.member.0));
        Ok(alarms.iter().map(|alarm| alarm.member.0).collect())
    };
    read_file(path, Checksum::Ignore, &|_, _| {}, read).map_err(|error| error.in_file(path))
}

/// Visits the records in revision order. Only leases and auth are kept in memory.
pub fn scan(
    path: &Path,
    checksum: Checksum,
    visit: impl FnMut(StoredRecord<'_>) -> Result<(), Error>,
    progress: Progress<'_>,
) -> Result<Summary, FileError> {
    read_file(path, checksum, progress, |source, progress| scan_records(source, visit, progress))
        .map_err(|error| error.in_file(path))
}

/// Runs [`scan`] only to check the structure and to get the summary.
pub fn summarize(path: &Path, checksum: Checksum, progress: Progress<'_>) -> Result<Summary, FileError> {
    scan(path, checksum, |_| Ok(()), progress)
}

/// Runs [`scan`] with the checks that an import applies to each record. It does not verify the checksum.
/// `visit` also gets the decoded record without its value.
pub fn validate(
    path: &Path,
    visit: impl FnMut(StoredRecord<'_>, &KeyValue),
    progress: Progress<'_>,
) -> Result<Summary, FileError> {
    read_file(path, Checksum::Ignore, progress, |source, progress| validate_records(source, visit, progress))
        .map_err(|error| error.in_file(path))
}

/// Verifies the checksum and then runs `read`. Each pass counts as half of the progress.
fn read_file<T>(
    path: &Path,
    checksum: Checksum,
    progress: Progress<'_>,
    read: impl FnOnce(&dyn Source, Progress<'_>) -> Result<T, Error>,
) -> Result<T, Error> {
    let file = FileSource::open(path)?;
    let result =
        if checksum == Checksum::Require || checksum == Checksum::VerifyIfPresent && has_checksum(&file) {
            verify_checksum(&file, &|done, total| progress(done / 2, total))?;
            read(&file, &|done, total| progress(total.midpoint(done), total))?
        } else {
            read(&file, progress)?
        };
    progress(file.size(), file.size());
    Ok(result)
}

/// Like [`read_file`], but hashes while `read` runs. So `read` must pass on no data except in its result.
fn read_file_once<T>(
    path: &Path,
    checksum: Checksum,
    progress: Progress<'_>,
    read: impl FnOnce(&dyn Source, Progress<'_>) -> Result<T, Error>,
) -> Result<T, Error> {
    let file = FileSource::open(path)?;
    if checksum == Checksum::Ignore || !has_checksum(&file) {
        return read_file(path, checksum, progress, read);
    }
    let hashing = HashingSource::new(&file, checksum_offset(&file));
    let result = read(&hashing, progress);
    // A wrong checksum explains any other error.
    compare_checksum(&file, hashing.finish(|_| {})?)?;
    result.inspect(|_| progress(file.size(), file.size()))
}

/// The size of a database is a multiple of 512.
fn has_checksum(file: &FileSource) -> bool {
    file.size() % 512 == SHA256_OUTPUT_LEN as u64
}

fn verify_checksum(file: &FileSource, progress: Progress<'_>) -> Result<(), Error> {
    if !has_checksum(file) {
        // Prefer the error for a truncated or unrelated file, because skipping the check would not help.
        Database::open(file, progress)?;
        return Err(Error::ChecksumMissing);
    }
    let hashing = HashingSource::new(file, checksum_offset(file));
    compare_checksum(file, hashing.finish(|done| progress(done + SHA256_OUTPUT_LEN as u64, file.size()))?)
}

fn checksum_offset(file: &FileSource) -> u64 {
    file.size() - SHA256_OUTPUT_LEN as u64
}

fn compare_checksum(file: &FileSource, found: Digest) -> Result<(), Error> {
    let mut expected = [0; SHA256_OUTPUT_LEN];
    file.read_exact_at(&mut expected, checksum_offset(file))?;
    if found.as_ref() != expected {
        return Err(Error::ChecksumMismatch { expected: hex::encode(expected), found: hex::encode(found) });
    }
    Ok(())
}
