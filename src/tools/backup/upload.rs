//! Streams a snapshot through zstd, and age if the store has recipients, into the store.

use std::io::{self, Write};
use std::thread;
use std::time::Duration;

use bytes::Bytes;
use flate2::Crc;
use futures::{Stream, StreamExt, TryStreamExt, stream};
use jiff::Timestamp;
use kvorum_core::transfer::{FailureReason as Reason, TransferError};
use object_store::MultipartUpload;
use tokio::sync::mpsc;

use crate::digest::PendingDigest;
use crate::error::Result;
use crate::format::COMPRESSION_LEVEL;
use crate::format::layout::Manifest;
use crate::member::{Member, cluster_error};
use crate::pipe::{Reader, channel, pipe};
use crate::progress::Progress;
use crate::store::Store;

const PART_BYTES_MIN: usize = 8 << 20;
/// S3 allows 10,000 parts. The others are for what compression and encryption add to incompressible data.
const PLANNED_PARTS_MAX: u64 = 9000;
const CONCURRENT_PARTS: usize = 2;
/// Cleanup must not delay the error of an unreachable store for long.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(3);

pub(crate) struct Uploaded<T> {
    pub checked: T,
    /// Absent for a packed backup.
    pub digest: Option<PendingDigest>,
    /// The CRC-32 of the bytes that were sent. Unlike a SHA-256, it does not slow the upload.
    pub crc: u32,
}

/// Uploads a member's snapshot, and records its time and size in the manifest. In etcd's format, it also starts to read the
/// member's digest at that revision, before a compaction can remove it. `check` reads the plain bytes on another thread.
pub(crate) async fn upload_snapshot<T: Send + 'static>(
    member: &Member,
    store: &Store,
    manifest: &mut Manifest,
    check: impl FnOnce(Reader) -> Result<T> + Send + 'static,
    progress: &Progress,
) -> Result<Uploaded<T>> {
    let path = manifest.snapshot_path();
    // This comes first, so that a failing store costs the cluster no snapshot.
    let mut upload = store.start_upload(&path).await?;
    let transfer = async {
        let (total_bytes, snapshot) = open_snapshot(member, manifest, progress.clone()).await?;
        let digest = (!manifest.packed).then(|| PendingDigest::start(member, manifest.info.revision));
        let sent = upload_compressed(snapshot, part_bytes(total_bytes), check, store, &path, upload.as_mut());
        sent.await.map(|sent| (sent, digest))
    };
    match transfer.await {
        Ok(((size, crc, checked), digest)) => {
            manifest.info.size_bytes = size;
            Ok(Uploaded { checked, digest, crc })
        }
        Err(error) => {
            let _ = tokio::time::timeout(CLEANUP_TIMEOUT, upload.abort()).await;
            Err(error)
        }
    }
}

/// Some stores need parts of equal size, so it is chosen at the start, from the size without compression.
fn part_bytes(total_bytes: u64) -> usize {
    (total_bytes.div_ceil(PLANNED_PARTS_MAX) as usize).next_multiple_of(1 << 20).max(PART_BYTES_MIN)
}

pub(crate) async fn discard_snapshot(store: &Store, manifest: &Manifest) {
    let _ = tokio::time::timeout(CLEANUP_TIMEOUT, store.delete([manifest.snapshot_path()])).await;
}

/// Starts a snapshot in the manifest's format, and records its time there, and its revision if the member states it.
/// Also returns its size without compression.
pub(crate) async fn open_snapshot(
    member: &Member,
    manifest: &mut Manifest,
    progress: Progress,
) -> Result<(u64, impl Stream<Item = Result<Bytes>> + use<>)> {
    let client = &member.client;
    let mut responses =
        if manifest.packed { client.pack().await } else { client.snapshot().await }.map_err(cluster_error)?;
    let first = responses.next().await.transpose().map_err(cluster_error)?.unwrap_or_default();
    let after = Member::probe(member.client.clone()).await?;
    manifest.leaderships = member.check_continued_by(&after)?;
    manifest.info.time = Timestamp::now();
    manifest.info.revision = first.header.map_or(0, |header| header.revision);
    manifest.info.suspect = manifest.info.suspect.take().or(after.find_corruption().await?);

    let total = first.remaining_bytes;
    let rest = stream::unfold(responses, async |mut responses| Some((responses.next().await?, responses)));
    let chunks = stream::iter([Ok(first)]).chain(rest).map_err(cluster_error).map_ok(move |response| {
        progress("Uploading", total.saturating_sub(response.remaining_bytes), total);
        response.blob
    });
    Ok((total, chunks.try_filter(|chunk| std::future::ready(!chunk.is_empty()))))
}

/// Returns the size and the CRC-32 of the object, and the result of `check`. At most four parts are in memory.
async fn upload_compressed<T: Send + 'static>(
    snapshot: impl Stream<Item = Result<Bytes>>,
    part_bytes: usize,
    check: impl FnOnce(Reader) -> Result<T> + Send + 'static,
    store: &Store,
    path: &str,
    upload: &mut dyn MultipartUpload,
) -> Result<(u64, u32, T)> {
    let recipients = store.keys.encryptor().map(|encryptor| encryptor.recipients.clone());
    let failed = |error| store.error("write", path, &error);
    let (sender, mut parts) = mpsc::channel(1);
    let compression = pipe(snapshot, move |input| {
        let parts = Parts { sender, part_bytes, part: Vec::new(), size: 0, crc: Crc::new() };
        let (parts, checked) = match recipients {
            Some(recipients) => {
                let (output, checked) =
                    compress(input, check, recipients.wrap(parts).map_err(compression_failed)?)?;
                (output.finish().map_err(compression_failed)?, checked)
            }
            None => compress(input, check, parts)?,
        };
        parts.finish().map(|(size, crc)| (size, crc, checked)).map_err(compression_failed)
    });
    let uploads = stream::poll_fn(|context| parts.poll_recv(context))
        .map(|part| upload.put_part(part.into()))
        .buffer_unordered(CONCURRENT_PARTS)
        .map_err(failed);
    let (sent, ()) = tokio::try_join!(compression, uploads.try_collect::<()>())?;
    upload.complete().await.map_err(failed)?;
    Ok(sent)
}

fn compress<W: Write, T: Send>(
    mut input: Reader,
    check: impl FnOnce(Reader) -> Result<T> + Send,
    output: W,
) -> Result<(W, T)> {
    let mut encoder = zstd::Encoder::new(output, COMPRESSION_LEVEL).map_err(compression_failed)?;
    let checked = thread::scope(|scope| {
        let (sender, copy) = channel();
        let checking =
            thread::Builder::new().spawn_scoped(scope, || check(copy)).map_err(compression_failed)?;
        while let Some(chunk) = input.next_chunk()
            && sender.blocking_send(chunk.clone()).is_ok()
        {
            encoder.write_all(&chunk).map_err(compression_failed)?;
        }
        drop(sender);
        checking.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })?;
    Ok((encoder.finish().map_err(compression_failed)?, checked))
}

fn compression_failed(error: io::Error) -> TransferError {
    Reason::LocalIoError.error(format!("cannot compress: {error}"))
}

/// Cuts what is written into parts.
struct Parts {
    sender: mpsc::Sender<Vec<u8>>,
    part_bytes: usize,
    part: Vec<u8>,
    size: u64,
    crc: Crc,
}

impl Parts {
    fn send(&mut self) -> io::Result<()> {
        let part = std::mem::take(&mut self.part);
        self.sender.blocking_send(part).map_err(|_| io::Error::other("the upload has stopped"))
    }

    /// Sends the last part, and returns the size and the CRC-32 of all.
    fn finish(mut self) -> io::Result<(u64, u32)> {
        if !self.part.is_empty() {
            self.send()?;
        }
        Ok((self.size, self.crc.sum()))
    }
}

impl Write for Parts {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let free = self.part_bytes - self.part.len();
        let bytes = &bytes[..bytes.len().min(free)];
        self.part.reserve_exact(free);
        self.part.extend_from_slice(bytes);
        self.crc.update(bytes);
        self.size += bytes.len() as u64;
        if self.part.len() == self.part_bytes {
            self.send()?;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn incompressible_data_of_any_size_fits_the_parts_of_s3() {
        assert_eq!([0, 70 << 30].map(part_bytes), [PART_BYTES_MIN; 2]);
        for total in [78_u64 << 30, 100_000_000_000, 4 << 40] {
            assert!((total + total / 10).div_ceil(part_bytes(total) as u64) <= 10_000, "{total}");
        }
    }
}
