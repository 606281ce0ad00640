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
use crate::download::copy_failed;
use crate::error::Result;
use crate::format::COMPRESSION_LEVEL;
use crate::format::layout::Manifest;
use crate::member::{Member, cluster_error};
use crate::pipe::{Reader, pipe};
use crate::progress::Progress;
use crate::store::Store;

/// S3 allows 10,000 parts, so a compressed backup can have 78 GiB.
const PART_BYTES: usize = 8 << 20;
const CONCURRENT_PARTS: usize = 2;
const UNCOPIED_CHUNKS_MAX: usize = 16;
/// Cleanup must not delay the error of an unreachable store for long.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(3);

pub(crate) struct Uploaded<W> {
    pub copy: W,
    pub digest: PendingDigest,
    /// The CRC-32 of the bytes that were sent. Unlike a SHA-256, it does not slow the upload.
    pub crc: u32,
}

/// Uploads a member's snapshot, and records its time and size in the manifest. Also starts to read the member's digest
/// at the snapshot's revision, before a compaction can remove that. The plain snapshot is also written to `copy`.
pub(crate) async fn upload_snapshot<W: Write + Send + 'static>(
    member: &Member,
    store: &Store,
    manifest: &mut Manifest,
    copy: W,
    progress: &Progress,
) -> Result<Uploaded<W>> {
    let path = manifest.snapshot_path();
    // This comes first, so that a failing store costs the cluster no snapshot.
    let mut upload = store.start_upload(&path).await?;
    let transfer = async {
        let snapshot = open_snapshot(member, manifest, progress.clone()).await?;
        let digest = PendingDigest::start(member, manifest.info.revision);
        upload_compressed(snapshot, copy, store, &path, upload.as_mut()).await.map(|sent| (sent, digest))
    };
    match transfer.await {
        Ok(((size, crc, copy), digest)) => {
            manifest.info.size_bytes = size;
            Ok(Uploaded { copy, digest, crc })
        }
        Err(error) => {
            let _ = tokio::time::timeout(CLEANUP_TIMEOUT, upload.abort()).await;
            Err(error)
        }
    }
}

pub(crate) async fn discard_snapshot(store: &Store, manifest: &Manifest) {
    let _ = tokio::time::timeout(CLEANUP_TIMEOUT, store.delete([manifest.snapshot_path()])).await;
}

/// Starts a snapshot, and records its time in the manifest, and its revision if the member states it.
pub(crate) async fn open_snapshot(
    member: &Member,
    manifest: &mut Manifest,
    progress: Progress,
) -> Result<impl Stream<Item = Result<Bytes>> + use<>> {
    let mut responses = member.client.snapshot().await.map_err(cluster_error)?;
    let first = responses.next().await.transpose().map_err(cluster_error)?.unwrap_or_default();
    let after = Member::probe(member.client.clone()).await?;
    manifest.leaderships = member.check_continued_by(&after)?;
    manifest.info.time = Timestamp::now();
    manifest.info.revision = first.header.map_or(0, |header| header.revision);
    manifest.info.suspect = manifest.info.suspect.take().or(after.find_corruption().await?);

    let total = first.remaining_bytes;
    let rest = stream::unfold(responses, async |mut responses| Some((responses.next().await?, responses)));
    Ok(stream::iter([Ok(first)]).chain(rest).map_err(cluster_error).map_ok(move |response| {
        progress("Uploading", total.saturating_sub(response.remaining_bytes), total);
        response.blob
    }))
}

/// Returns the size and the CRC-32 of the object, and `copy`. At most four parts are in memory.
async fn upload_compressed<W: Write + Send + 'static>(
    snapshot: impl Stream<Item = Result<Bytes>>,
    mut copy: W,
    store: &Store,
    path: &str,
    upload: &mut dyn MultipartUpload,
) -> Result<(u64, u32, W)> {
    let recipients = store.keys.encryptor().map(|encryptor| encryptor.recipients.clone());
    let failed = |error| store.error("write", path, &error);
    let (sender, mut parts) = mpsc::channel(1);
    let compression = pipe(snapshot, move |input| {
        let parts = Parts { sender, part: Vec::new(), size: 0, crc: Crc::new() };
        let parts = match recipients {
            Some(recipients) => {
                let output = recipients.wrap(parts).map_err(compression_failed)?;
                compress(input, &mut copy, output)?.finish().map_err(compression_failed)?
            }
            None => compress(input, &mut copy, parts)?,
        };
        parts.finish().map(|(size, crc)| (size, crc, copy)).map_err(compression_failed)
    });
    let uploads = stream::poll_fn(|context| parts.poll_recv(context))
        .map(|part| upload.put_part(part.into()))
        .buffer_unordered(CONCURRENT_PARTS)
        .map_err(failed);
    let (sent, ()) = tokio::try_join!(compression, uploads.try_collect::<()>())?;
    upload.complete().await.map_err(failed)?;
    Ok(sent)
}

/// Writes `copy` on another thread, because it hashes and checks the snapshot.
fn compress<W: Write>(mut input: Reader, copy: &mut (impl Write + Send), output: W) -> Result<W> {
    let mut encoder = zstd::Encoder::new(output, COMPRESSION_LEVEL).map_err(compression_failed)?;
    thread::scope(|scope| -> Result<()> {
        let (sender, chunks) = std::sync::mpsc::sync_channel::<Bytes>(UNCOPIED_CHUNKS_MAX);
        let write_copy = move || chunks.into_iter().try_for_each(|chunk| copy.write_all(&chunk));
        let copying = thread::Builder::new().spawn_scoped(scope, write_copy).map_err(compression_failed)?;
        while let Some(chunk) = input.next_chunk()
            && sender.send(chunk.clone()).is_ok()
        {
            encoder.write_all(&chunk).map_err(compression_failed)?;
        }
        drop(sender);
        let copied = copying.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        copied.map_err(|error| copy_failed("the snapshot", &error))
    })?;
    encoder.finish().map_err(compression_failed)
}

fn compression_failed(error: io::Error) -> TransferError {
    Reason::LocalIoError.error(format!("cannot compress: {error}"))
}

/// Cuts what is written into parts of [`PART_BYTES`].
struct Parts {
    sender: mpsc::Sender<Vec<u8>>,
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
        let free = PART_BYTES - self.part.len();
        let bytes = &bytes[..bytes.len().min(free)];
        self.part.reserve_exact(free);
        self.part.extend_from_slice(bytes);
        self.crc.update(bytes);
        self.size += bytes.len() as u64;
        if self.part.len() == PART_BYTES {
            self.send()?;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
