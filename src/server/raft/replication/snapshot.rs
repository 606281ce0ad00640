//! The snapshot link: one checkpoint with its values from the leader to a member that fell too far behind, on
//! a connection of its own, so that nothing waits behind it.
//!
//! Either side may wait long for its disk. From [`PING_LEVEL`] on, the sender then sends empty pieces and the receiver
//! sends pongs, so that both can tell a slow peer from a dead link.

use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use kvorum_core::feature::MemberLevels;
use kvorum_state::engine::Saved;
use kvorum_telemetry::metrics::SnapshotMetrics;
use tokio::time::{sleep, timeout};

use crate::codec;
use crate::codec::bad;
use crate::log::checkpoint::SnapshotData;
use crate::shared::{Sending, Shared};
use crate::transport::PING_LEVEL;
use crate::transport::dial::{Connection, dial};
use crate::transport::frame::{FrameReader, FrameWriter};
use crate::transport::message::{Link, Reply, SnapshotPart};
use crate::transport::peer::Peer;
use crate::types::{Snapshot, SnapshotMeta, Vote};

/// Sends a checkpoint and waits until the receiver installed it; answers with the receiver's vote.
pub(crate) async fn send(
    shared: &Arc<Shared>,
    peer: &Peer,
    vote: Vote,
    saved: Arc<Saved>,
) -> io::Result<Vote> {
    let transfer = peer.metrics.sent_snapshots.begin();
    let _sending = Sending::begin(shared);
    // Read before the handshake, from which the receiver decides whether to send pongs.
    let has_pings = shared.levels.get().stored >= PING_LEVEL;
    let Connection { mut reader, mut writer, .. } = dial(shared, peer, Link::Snapshot).await?;
    tracing::info!(peer = %peer.id, index = saved.file.position.index + 1, bytes = saved.size_bytes(), "sending snapshot");
    let silence = if has_pings { shared.timing.bulk_link_timeout() } else { Duration::MAX };
    let mut response = pin!(read_response(&mut reader, silence));
    let vote = tokio::select! {
        biased;
        sent = send_parts(shared, &mut writer, vote, saved, has_pings) => {
            sent?;
            timeout(shared.timing.install_timeout(), response).await??
        }
        response = &mut response => response?,
    };
    transfer.done();
    Ok(vote)
}

async fn send_parts(
    shared: &Shared,
    writer: &mut FrameWriter,
    vote: Vote,
    saved: Arc<Saved>,
    has_pings: bool,
) -> io::Result<()> {
    put(shared, writer, &SnapshotPart::Head { vote, meta: saved.file.meta.clone() }).await?;
    let engine = Arc::clone(&shared.engine);
    let (mut pieces, reading) = shared.host.spawn_writer(move |out| engine.send(&saved, out));
    let ping_interval = if has_pings { shared.timing.ping_interval() } else { Duration::MAX };
    while let Some(piece) = timeout(ping_interval, pieces.recv()).await.unwrap_or(Some(Bytes::new())) {
        put(shared, writer, &SnapshotPart::Piece(piece)).await?;
    }
    reading.await??;
    put(shared, writer, &SnapshotPart::End).await
}

async fn read_response(reader: &mut FrameReader, silence: Duration) -> io::Result<Vote> {
    loop {
        match Reply::get(reader.next_unless_silent(silence).await?)? {
            Reply::Pong(_) => {}
            Reply::Snapshot(vote) => return Ok(vote),
            other => return Err(bad(format!("expected a snapshot response, received {other:?}"))),
        }
    }
}

async fn put(shared: &Shared, writer: &mut FrameWriter, part: &SnapshotPart) -> io::Result<()> {
    let mut out = BytesMut::new();
    part.put(&mut out);
    timeout(shared.timing.store_timeout(), writer.send(&mut out)).await?
}

/// Takes one snapshot in and has it installed.
pub(crate) async fn receive(
    shared: &Arc<Shared>,
    metrics: &SnapshotMetrics,
    sender_levels: MemberLevels,
    reader: FrameReader,
    mut writer: FrameWriter,
) -> io::Result<()> {
    let transfer = metrics.begin();
    let has_pings = sender_levels.stored >= PING_LEVEL;
    let silence = if has_pings { shared.timing.bulk_link_timeout() } else { shared.timing.store_timeout() };
    // This keeps the rest of a pong that was being sent when the install finished.
    let mut out = BytesMut::new();
    let mut install = pin!(install(shared, reader, silence));
    let vote = tokio::select! {
        vote = &mut install => vote?,
        // The install may still succeed after the sender has gone.
        () = send_pongs(shared, &mut writer, &mut out), if has_pings => install.await?,
    };
    transfer.done();
    Reply::Snapshot(vote).put(0, &mut out);
    writer.send(&mut out).await
}

/// Returns when the connection breaks.
async fn send_pongs(shared: &Shared, writer: &mut FrameWriter, out: &mut BytesMut) {
    while writer.send(out).await.is_ok() {
        sleep(shared.timing.ping_interval()).await;
        Reply::Pong(shared.wall_clock.micros()).put(0, out);
    }
}

/// Returns this member's vote after the install.
async fn install(shared: &Shared, mut reader: FrameReader, silence: Duration) -> io::Result<Vote> {
    let SnapshotPart::Head { vote, meta } = SnapshotPart::get(reader.next_unless_silent(silence).await?)?
    else {
        return Err(bad("the snapshot header is missing".into()));
    };
    let (last, last_membership) = codec::get_checkpoint_meta(meta.clone())?;
    tracing::info!(index = last.index + 1, "receiving snapshot");
    let engine = Arc::clone(&shared.engine);
    let (sender, storing) = shared.host.spawn_reader(move |input| engine.receive(input));
    loop {
        let piece = match SnapshotPart::get(reader.next_unless_silent(silence).await?)? {
            SnapshotPart::Piece(piece) => piece,
            SnapshotPart::End => break,
            SnapshotPart::Head { .. } => return Err(bad("received a second snapshot header".into())),
        };
        if sender.send(piece).await.is_err() {
            break;
        }
    }
    drop(sender);
    let received = storing.await?.inspect_err(|error| tracing::warn!(%error, "cannot store the snapshot"))?;
    if received.meta != meta {
        return Err(bad("the snapshot does not match its header".into()));
    }
    let meta = SnapshotMeta { last_log_id: Some(last), last_membership };
    let snapshot = Snapshot { meta, snapshot: SnapshotData::Received(Box::new(received)) };
    let raft = shared.raft().map_err(io::Error::other)?;
    Ok(raft.install_full_snapshot(vote, snapshot).await.map_err(io::Error::other)?.vote)
}
