//! Streams a checkpoint below feature level 3 over a link, between blocking work on the two members.

use std::io::{self, Read, Write};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use tokio::time::timeout;

use super::frame::{Frame, FrameReader, FrameWriter};
use super::message::SnapshotPart;
use crate::codec::invalid_data;
use crate::host::Host;
use crate::timing::Timing;
use crate::types::Vote;

/// The sending side of one stream.
pub(crate) struct PieceSender<'a> {
    pub host: &'a Host,
    pub timing: &'a Timing,
    pub writer: &'a mut FrameWriter,
    /// Whether to send empty pieces while the disk is slow.
    pub has_pings: bool,
}

impl PieceSender<'_> {
    /// Sends the header, what `write` writes, and the end.
    pub(crate) async fn send(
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
