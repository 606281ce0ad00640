//! The snapshot link: one checkpoint file from the leader to a member that fell too far behind, on
//! a connection of its own, so that nothing waits behind it.

use std::io::{self, Read, Write};
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use kvorum_storage::checkpoint::{CheckpointFile, CheckpointWriter};
use kvorum_telemetry::metrics::SnapshotMetrics;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use super::dial::dial;
use super::frame::{FrameReader, FrameWriter};
use super::message::{Link, Reply, SnapshotPart};
use crate::checkpoint::{self, SnapshotData};
use crate::codec::{self, bad};
use crate::peers::Peer;
use crate::shared::{Sending, Shared};
use crate::types::{Snapshot, SnapshotMeta, Vote};

const PIECE_BYTES: usize = 1 << 20;

/// Sends `file` and waits until the receiver installed it; answers with the receiver's vote.
pub(super) async fn send(
    shared: &Arc<Shared>,
    peer: &Peer,
    vote: Vote,
    file: &CheckpointFile,
) -> io::Result<Vote> {
    let transfer = peer.metrics.sent_snapshots.begin();
    let _sending = Sending::begin(shared);
    let mut connection = dial(shared, peer, Link::Snapshot).await?;
    tracing::info!(peer = %peer.id, index = file.position.index + 1, bytes = file.size_bytes, "sending snapshot");
    put(shared, &mut connection.writer, &SnapshotPart::Head { vote, meta: file.meta.clone() }).await?;
    let mut from = shared.checkpoints.read_raw(file)?;
    loop {
        let (piece, read_on) = spawn_blocking(move || read_piece(&mut from).map(|piece| (piece, from)))
            .await
            .map_err(io::Error::other)??;
        if piece.is_empty() {
            break;
        }
        from = read_on;
        put(shared, &mut connection.writer, &SnapshotPart::Piece(piece)).await?;
    }
    put(shared, &mut connection.writer, &SnapshotPart::End).await?;
    match Reply::get(timeout(shared.timing.install_timeout(), connection.reader.next()).await??)? {
        Reply::Snapshot(vote) => {
            transfer.done();
            Ok(vote)
        }
        other => Err(bad(format!("expected a snapshot response, received {other:?}"))),
    }
}

fn read_piece(from: &mut impl Read) -> io::Result<Bytes> {
    let mut piece = Vec::with_capacity(PIECE_BYTES);
    from.take(PIECE_BYTES as u64).read_to_end(&mut piece)?;
    Ok(piece.into())
}

async fn put(shared: &Shared, writer: &mut FrameWriter, part: &SnapshotPart) -> io::Result<()> {
    let mut out = BytesMut::new();
    part.put(&mut out);
    timeout(shared.timing.store_timeout(), writer.send(&mut out)).await?
}

/// Takes one snapshot in and has it installed.
pub(super) async fn receive(
    shared: &Arc<Shared>,
    metrics: &SnapshotMetrics,
    mut reader: FrameReader,
    mut writer: FrameWriter,
) -> io::Result<()> {
    let transfer = metrics.begin();
    let SnapshotPart::Head { vote, meta } = SnapshotPart::get(reader.next().await?)? else {
        return Err(bad("the snapshot header is missing".into()));
    };
    let (last, last_membership) = codec::get_checkpoint_meta(meta)?;
    tracing::info!(index = last.index + 1, "receiving snapshot");
    let checkpoints = shared.checkpoints.clone();
    spawn_blocking(move || checkpoints.drop_older()).await.map_err(io::Error::other)??;
    let mut file = Box::new(shared.checkpoints.receive(checkpoint::position(&last))?);
    loop {
        match SnapshotPart::get(timeout(shared.timing.store_timeout(), reader.next()).await??)? {
            SnapshotPart::Piece(piece) => file = write_piece(file, piece).await?,
            SnapshotPart::End => break,
            SnapshotPart::Head { .. } => {
                return Err(bad("received a second snapshot header".into()));
            }
        }
    }
    let meta = SnapshotMeta { last_log_id: Some(last), last_membership };
    let snapshot = Snapshot { meta, snapshot: SnapshotData::Received(file) };
    let raft = shared.raft().map_err(io::Error::other)?;
    let response = raft.install_full_snapshot(vote, snapshot).await.map_err(io::Error::other)?;
    transfer.done();
    let mut out = BytesMut::new();
    Reply::Snapshot(response.vote).put(0, &mut out);
    writer.send(&mut out).await
}

async fn write_piece(mut file: Box<CheckpointWriter>, piece: Bytes) -> io::Result<Box<CheckpointWriter>> {
    spawn_blocking(move || file.write_all(&piece).map(|()| file)).await.map_err(io::Error::other)?
}
