//! Carries the messages of a transfer in both directions, on a snapshot or repair link.
//!
//! Either side may wait long for its disk. A task of its own sends pings meanwhile, so that the other side can
//! distinguish a slow peer from a dead link.

use std::future::pending;
use std::io;

use bytes::BytesMut;
use kvorum_state::engine::{Offer, Part};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

use super::dial::Connection;
use super::frame::{Frame, FrameReader, FrameWriter, put_frame};
use super::message::{kind, unexpected};
use super::repair_message::RepairRequest;
use crate::codec::invalid_data;
use crate::host::Host;
use crate::timing::Timing;

pub(crate) fn get_part(frame: &Frame) -> io::Result<Part> {
    match frame.kind {
        kind::TRANSFER_PART => Part::decode(frame.body.clone()),
        _ => unexpected(frame, "part of a transfer"),
    }
}

pub(super) fn put_part(part: &Part, to: &mut BytesMut) {
    put_frame(to, kind::TRANSFER_PART, 0, |body| {
        body.reserve(part.encoded_len());
        part.encode(body);
    });
}

/// Dropping it closes the connection, after the last message has been sent.
pub(crate) struct PartLink {
    pub host: Host,
    timing: Timing,
    outgoing: mpsc::Sender<Part>,
    incoming: mpsc::Receiver<io::Result<Part>>,
}

impl PartLink {
    pub(crate) fn new(host: &Host, timing: Timing, reader: FrameReader, writer: FrameWriter) -> Self {
        let ((outgoing, unsent), (received, incoming)) = (mpsc::channel(1), mpsc::channel(1));
        host.spawn(async move {
            let dropped = async {
                received.closed().await;
                sleep(timing.link_timeout()).await;
            };
            // The peer's last message may explain a failed write, so only the reader ends the link.
            let write = async {
                write_parts(timing, unsent, writer).await;
                pending().await
            };
            tokio::select! {
                biased;
                () = read_parts(timing, reader, &received) => {}
                () = write => {}
                () = dropped => {}
            }
        });
        Self { host: host.clone(), timing, outgoing, incoming }
    }

    /// Begins a transfer on a new repair link.
    pub(crate) async fn request(
        host: &Host,
        timing: Timing,
        connection: Connection,
        request: &RepairRequest,
    ) -> io::Result<Self> {
        let (Connection { reader, mut writer, .. }, mut out) = (connection, BytesMut::new());
        request.put(&mut out);
        writer.send(&mut out).await?;
        Ok(Self::new(host, timing, reader, writer))
    }

    pub(crate) async fn send(&self, part: Part) -> io::Result<()> {
        timeout(self.timing.store_timeout(), self.outgoing.send(part))
            .await?
            .map_err(|_| io::ErrorKind::BrokenPipe.into())
    }

    pub(crate) async fn receive(&mut self) -> io::Result<Part> {
        timeout(self.timing.install_timeout(), self.incoming.recv())
            .await?
            .ok_or(io::ErrorKind::UnexpectedEof)?
    }

    /// Returns a message or an error that has already arrived.
    pub(crate) fn try_receive(&mut self) -> Option<io::Result<Part>> {
        self.incoming.try_recv().ok()
    }

    /// Receives the offer of a state, or else of a build.
    pub(crate) async fn receive_offer(&mut self, of_state: bool) -> io::Result<Offer> {
        match self.receive().await? {
            Part::Offer(offer) if offer.state.is_empty() != of_state => Ok(offer),
            _ => Err(invalid_data("the peer did not offer what was requested".into())),
        }
    }
}

async fn read_parts(timing: Timing, mut reader: FrameReader, received: &mpsc::Sender<io::Result<Part>>) {
    loop {
        match reader.next_unless_silent(timing.bulk_link_timeout()).await {
            Ok(frame) if frame.is_ping() => {}
            // Closing a socket with unread data would reset it, and could lose this side's last message.
            Ok(frame) => _ = received.send(get_part(&frame)).await,
            Err(error) => return drop(received.try_send(Err(error))),
        }
    }
}

async fn write_parts(timing: Timing, mut unsent: mpsc::Receiver<Part>, mut writer: FrameWriter) {
    let mut out = BytesMut::new();
    while writer.send(&mut out).await.is_ok() {
        match timeout(timing.ping_interval(), unsent.recv()).await {
            Ok(Some(part)) => put_part(&part, &mut out),
            Ok(None) => return,
            Err(_) => put_frame(&mut out, kind::PING, 0, |_| {}),
        }
    }
}
