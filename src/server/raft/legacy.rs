//! The snapshot stream, which sends a checkpoint below feature level 3 as one sequence of all its values.
//!
//! The sender goes by the level of its newest checkpoint, and a raise forces no checkpoint. So a cluster at any level
//! uses the stream after a restore, and while it rises from old data. `kvorum_state`'s `engine/legacy.rs` writes and
//! reads the content, on the blocking pool.
//!
//! From [`PING_LEVEL`] on, the sender sends empty pieces and the receiver sends pongs while they wait for their disks,
//! so that both can distinguish a slow peer from a dead link.

use std::io::{self, Read, Write};
use std::pin::pin;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use kvorum_core::clock::WallClock;
use kvorum_core::feature::FeatureLevel;
use tokio::time::{sleep, timeout};

use crate::codec::invalid_data;
use crate::host::Host;
use crate::timing::Timing;
use crate::transport::frame::{Frame, FrameReader, FrameWriter};
use crate::transport::message::{Reply, SnapshotPart};
use crate::types::Vote;

/// Both sides compare this with the sender's stored level, so they agree on whether the stream has pings.
pub(crate) const PING_LEVEL: FeatureLevel = FeatureLevel(2);

/// The sending side of one stream.
pub(crate) struct PieceSender<'a> {
    pub host: &'a Host,
    pub timing: &'a Timing,
    pub writer: &'a mut FrameWriter,
    /// Whether to send empty pieces while the disk is slow.
    pub has_pings: bool,
}

impl PieceSender<'_> {
    /// Sends what `write` writes, and returns the receiver's vote once it has installed the snapshot.
    pub(crate) async fn send(
        self,
        reader: &mut FrameReader,
        vote: Vote,
        meta: Bytes,
        write: impl FnOnce(&mut dyn Write) -> io::Result<()> + Send + 'static,
    ) -> io::Result<Vote> {
        let timing = self.timing;
        let silence = if self.has_pings { timing.bulk_link_timeout() } else { Duration::MAX };
        let mut response = pin!(read_response(reader, silence));
        tokio::select! {
            biased;
            sent = self.send_parts(vote, meta, write) => {
                sent?;
                timeout(timing.install_timeout(), response).await?
            }
            response = &mut response => response,
        }
    }

    /// Sends the header, what `write` writes, and the end.
    async fn send_parts(
        mut self,
        vote: Vote,
        meta: Bytes,
        write: impl FnOnce(&mut dyn Write) -> io::Result<()> + Send + 'static,
    ) -> io::Result<()> {
        self.send_part(&SnapshotPart::Head { vote, meta }).await?;
        let (mut pieces, reading) = self.host.spawn_writer(write);
        let ping_interval = if self.has_pings { self.timing.ping_interval() } else { Duration::MAX };
        while let Some(piece) = timeout(ping_interval, pieces.recv()).await.unwrap_or(Some(Bytes::new())) {
            self.send_part(&SnapshotPart::Piece(piece)).await?;
        }
        reading.await??;
        self.send_part(&SnapshotPart::End).await
    }

    async fn send_part(&mut self, part: &SnapshotPart) -> io::Result<()> {
        let mut out = BytesMut::new();
        part.put(&mut out);
        timeout(self.timing.store_timeout(), self.writer.send(&mut out)).await?
    }
}

async fn read_response(reader: &mut FrameReader, silence: Duration) -> io::Result<Vote> {
    loop {
        match Reply::get(reader.next_unless_silent(silence).await?)? {
            Reply::Pong(_) => {}
            Reply::Snapshot(vote) => return Ok(vote),
            other => return Err(invalid_data(format!("expected a snapshot response, received {other:?}"))),
        }
    }
}

/// Tells the sender that the receiver is still installing. Returns when the connection breaks.
pub(crate) async fn send_pongs(
    timing: &Timing,
    clock: &WallClock,
    writer: &mut FrameWriter,
    out: &mut BytesMut,
) {
    while writer.send(out).await.is_ok() {
        sleep(timing.ping_interval()).await;
        Reply::Pong(clock.micros()).put(0, out);
    }
}

/// Returns the sender's vote and the checkpoint's metadata.
pub(crate) fn get_head(frame: Frame) -> io::Result<(Vote, Bytes)> {
    match SnapshotPart::get(frame)? {
        SnapshotPart::Head { vote, meta } => Ok((vote, meta)),
        _ => Err(invalid_data("the snapshot header is missing".into())),
    }
}

/// Passes the pieces after the header to `read`. It has returned when this does, even if the link breaks.
pub(crate) async fn receive_pieces<T: Send + 'static>(
    host: &Host,
    reader: &mut FrameReader,
    silence: Duration,
    read: impl FnOnce(&mut dyn Read) -> T + Send + 'static,
) -> io::Result<T> {
    let (sender, storing) = host.spawn_reader(read);
    let forward = async move {
        loop {
            let piece = match SnapshotPart::get(reader.next_unless_silent(silence).await?)? {
                SnapshotPart::Piece(piece) => piece,
                SnapshotPart::End => return Ok(()),
                SnapshotPart::Head { .. } => {
                    return Err(invalid_data("received a second snapshot header".into()));
                }
            };
            if sender.send(piece).await.is_err() {
                return Ok(());
            }
        }
    };
    let forwarded = forward.await;
    let stored = storing.await?;
    forwarded.map(|()| stored)
}
