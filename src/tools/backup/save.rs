//! Streams a snapshot through zstd into a store, reads it back, and then writes its manifest.

use std::io::{self, Read};
use std::time::Duration;

use bytes::Bytes;
use futures::{Stream, StreamExt, TryStreamExt, stream};
use jiff::Timestamp;
use kvorum_client::Client;
use kvorum_core::transfer::{BackupInfo, FailureReason as Reason};
use object_store::MultipartUpload;
use tokio::sync::mpsc;

use crate::layout::{self, Manifest};
use crate::member::{Member, cluster_error};
use crate::pipe::{Reader, pipe};
use crate::{Progress, Result, Store, download};

/// S3 allows 10,000 parts, so a compressed backup can have 78 GiB.
const PART_BYTES: usize = 8 << 20;
const CONCURRENT_PARTS: usize = 2;
pub(crate) const COMPRESSION_LEVEL: i32 = 1;
/// Cleanup must not delay the error of an unreachable store for long.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Clone, Debug, Default)]
pub struct SaveOptions {
    /// Generated from the time by default.
    pub name: Option<String>,
    pub schedule: Option<String>,
    /// Makes the save idempotent: an existing backup with the same name and ID is the result.
    pub request_id: Option<String>,
}

pub async fn save(
    client: &Client,
    store: &Store,
    options: SaveOptions,
    progress: &Progress,
) -> Result<BackupInfo> {
    let name = options.name.unwrap_or_else(layout::generate_name);
    let path = Manifest::path(&name);
    let mut manifest = Manifest {
        snapshot: layout::generate_snapshot_file(options.schedule.as_deref()),
        request_id: options.request_id.unwrap_or_else(layout::generate_name),
        info: BackupInfo { name, schedule: options.schedule, ..Default::default() },
        min_revision: 0,
    };
    let stored = match store.get(&path).await? {
        Some(stored) => stored,
        None => {
            write_snapshot(client, store, &mut manifest, progress).await?;
            let encoded = layout::encode(&manifest);
            // After an error the manifest may exist, so the snapshot stays.
            let stored = store.put_if_absent(&path, encoded.clone()).await?;
            if stored != encoded {
                discard_snapshot(store, &manifest).await;
            }
            stored
        }
    };
    match Manifest::decode(&manifest.info.name, &stored) {
        Ok(stored) if stored.request_id == manifest.request_id => Ok(stored.info),
        _ => Err(Reason::BackupExists.error(format!(
            "backup {} already exists in {}; choose another name",
            manifest.info.name, store.url
        ))),
    }
}

/// Uploads and verifies a snapshot, and fills in the manifest.
async fn write_snapshot(
    client: &Client,
    store: &Store,
    manifest: &mut Manifest,
    progress: &Progress,
) -> Result<()> {
    let member = Member::choose(client).await?;
    let path = manifest.snapshot_path();
    // This comes first, so that a failing store costs the cluster no snapshot.
    let mut upload = store.start_upload(&path).await?;
    let transfer = async {
        let snapshot = open_snapshot(member, manifest, progress.clone()).await?;
        upload_compressed(snapshot, store, &path, upload.as_mut()).await
    };
    match transfer.await {
        Ok(size) => manifest.info.size_bytes = size,
        Err(error) => {
            let _ = tokio::time::timeout(CLEANUP_TIMEOUT, upload.abort()).await;
            return Err(error);
        }
    }
    // The member computed the checksum in the snapshot, so this check covers every step since.
    let verified = download::read_snapshot(store, manifest, io::sink(), "Verifying", progress).await;
    if verified.is_err() {
        discard_snapshot(store, manifest).await;
    }
    (_, manifest.info.snapshot_bytes, manifest.info.sha256) = verified?;
    Ok(())
}

async fn discard_snapshot(store: &Store, manifest: &Manifest) {
    let _ = tokio::time::timeout(CLEANUP_TIMEOUT, store.delete([manifest.snapshot_path()])).await;
}

/// Starts a snapshot and records its position in the manifest.
async fn open_snapshot(
    member: Member,
    manifest: &mut Manifest,
    progress: Progress,
) -> Result<impl Stream<Item = Result<Bytes>> + use<>> {
    let mut responses = member.client.snapshot().await.map_err(cluster_error)?;
    let first = responses.next().await.transpose().map_err(cluster_error)?.unwrap_or_default();
    let after = Member::probe(member.client).await?;
    if after.timeline != member.timeline {
        return Err(
            Reason::ClusterUnavailable.error("the cluster's ID or epoch changed during the backup; retry")
        );
    }
    let revision = first.header.as_ref().map(|header| header.revision).filter(|revision| *revision > 0);
    manifest.min_revision = revision.unwrap_or(member.position.revision);
    manifest.info.revision = revision.unwrap_or(after.position.revision);
    manifest.info.time = Timestamp::now();
    manifest.info.cluster_id = after.timeline.cluster_id;
    manifest.info.epoch = after.timeline.epoch;

    let total = first.remaining_bytes;
    let rest = stream::unfold(responses, async |mut responses| Some((responses.next().await?, responses)));
    Ok(stream::iter([Ok(first)]).chain(rest).map_err(cluster_error).map_ok(move |response| {
        progress("Uploading", total.saturating_sub(response.remaining_bytes), total);
        response.blob
    }))
}

/// Returns the compressed size. At most four parts are in memory.
async fn upload_compressed(
    snapshot: impl Stream<Item = Result<Bytes>>,
    store: &Store,
    path: &str,
    upload: &mut dyn MultipartUpload,
) -> Result<u64> {
    let failed = |error| store.error("write", path, &error);
    let (sender, mut parts) = mpsc::channel(1);
    let compression = pipe(snapshot, move |input| {
        compress(input, &sender)
            .map_err(|error| Reason::LocalIoError.error(format!("cannot compress: {error}")))
    });
    let uploads = stream::poll_fn(|context| parts.poll_recv(context))
        .map(|part| upload.put_part(part.into()))
        .buffer_unordered(CONCURRENT_PARTS)
        .map_err(failed);
    let (size, ()) = tokio::try_join!(compression, uploads.try_collect::<()>())?;
    upload.complete().await.map_err(failed)?;
    Ok(size)
}

fn compress(input: Reader, parts: &mpsc::Sender<Vec<u8>>) -> io::Result<u64> {
    let mut encoder = zstd::stream::read::Encoder::with_buffer(input, COMPRESSION_LEVEL)?;
    let mut size = 0;
    loop {
        let mut part = Vec::with_capacity(PART_BYTES);
        size += encoder.by_ref().take(PART_BYTES as u64).read_to_end(&mut part)? as u64;
        if part.is_empty() || parts.blocking_send(part).is_err() {
            return Ok(size);
        }
    }
}
