//! The snapshot link: one checkpoint with its values from the leader to a member that fell too far behind, on
//! a connection of its own, so that nothing waits behind it.

use std::io::{self, BufWriter, Read, Write};
use std::sync::Arc;

use bytes::{Buf, Bytes, BytesMut};
use kvorum_state::engine::Saved;
use kvorum_telemetry::metrics::SnapshotMetrics;
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::dial::dial;
use super::frame::{FrameReader, FrameWriter};
use super::message::{Link, Reply, SnapshotPart};
use crate::checkpoint::SnapshotData;
use crate::codec::{self, bad};
use crate::peers::Peer;
use crate::shared::{Sending, Shared};
use crate::types::{Snapshot, SnapshotMeta, Vote};

const PIECE_BYTES: usize = 1 << 20;

/// Sends a checkpoint and waits until the receiver installed it; answers with the receiver's vote.
pub(super) async fn send(
    shared: &Arc<Shared>,
    peer: &Peer,
    vote: Vote,
    saved: Arc<Saved>,
) -> io::Result<Vote> {
    let transfer = peer.metrics.sent_snapshots.begin();
    let _sending = Sending::begin(shared);
    let mut connection = dial(shared, peer, Link::Snapshot).await?;
    tracing::info!(peer = %peer.id, index = saved.file.position.index + 1, bytes = saved.size_bytes(), "sending snapshot");
    put(shared, &mut connection.writer, &SnapshotPart::Head { vote, meta: saved.file.meta.clone() }).await?;
    let (sender, mut pieces) = mpsc::channel(1);
    let reading = shared.with_engine(move |engine| {
        let mut out = BufWriter::with_capacity(PIECE_BYTES, PieceWriter(sender));
        engine.send(&saved, &mut out)?;
        out.flush()
    });
    while let Some(piece) = pieces.recv().await {
        put(shared, &mut connection.writer, &SnapshotPart::Piece(piece)).await?;
    }
    reading.await?;
    put(shared, &mut connection.writer, &SnapshotPart::End).await?;
    match Reply::get(timeout(shared.timing.install_timeout(), connection.reader.next()).await??)? {
        Reply::Snapshot(vote) => {
            transfer.done();
            Ok(vote)
        }
        other => Err(bad(format!("expected a snapshot response, received {other:?}"))),
    }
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
    let (last, last_membership) = codec::get_checkpoint_meta(meta.clone())?;
    tracing::info!(index = last.index + 1, "receiving snapshot");
    let (sender, pieces) = mpsc::channel(1);
    let storing =
        shared.with_engine(|engine| engine.receive(&mut PieceReader { pieces, current: Bytes::new() }));
    loop {
        let piece = match SnapshotPart::get(timeout(shared.timing.store_timeout(), reader.next()).await??)? {
            SnapshotPart::Piece(piece) => piece,
            SnapshotPart::End => break,
            SnapshotPart::Head { .. } => return Err(bad("received a second snapshot header".into())),
        };
        if sender.send(piece).await.is_err() {
            break;
        }
    }
    drop(sender);
    let received = storing.await.inspect_err(|error| tracing::warn!(%error, "cannot store the snapshot"))?;
    if received.meta != meta {
        return Err(bad("the snapshot does not match its header".into()));
    }
    let meta = SnapshotMeta { last_log_id: Some(last), last_membership };
    let snapshot = Snapshot { meta, snapshot: SnapshotData::Received(Box::new(received)) };
    let raft = shared.raft().map_err(io::Error::other)?;
    let response = raft.install_full_snapshot(vote, snapshot).await.map_err(io::Error::other)?;
    transfer.done();
    let mut out = BytesMut::new();
    Reply::Snapshot(response.vote).put(0, &mut out);
    writer.send(&mut out).await
}

/// Passes a blocking thread's output to the connection.
struct PieceWriter(mpsc::Sender<Bytes>);

impl Write for PieceWriter {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        let piece = &data[..data.len().min(PIECE_BYTES)];
        self.0.blocking_send(Bytes::copy_from_slice(piece)).map_err(|_| io::ErrorKind::BrokenPipe)?;
        Ok(piece.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Passes the connection's input to a blocking thread.
struct PieceReader {
    pieces: mpsc::Receiver<Bytes>,
    current: Bytes,
}

impl Read for PieceReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.current.is_empty() {
            let Some(piece) = self.pieces.blocking_recv() else { return Ok(0) };
            self.current = piece;
        }
        (&mut self.current).reader().read(buffer)
    }
}
