//! The I/O object of an HTTP connection.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use kvorum_tls::Stream;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Sleep, sleep};

use super::overload::Client;
use crate::rpc::pressure::{self, Pacer};

/// hyper reads up to this many bytes, without a timeout, to choose between HTTP/1 and HTTP/2.
const HTTP2_PREFACE_BYTES: usize = 24;
/// How long a GET request may still be answered after its client has closed the sending side, as `nc` does.
///
/// hyper drops a request at the end of the stream. Its `half_close` option would instead keep the gateway's watches,
/// locks and writes running after their client has gone.
const HALF_CLOSE_GRACE: Duration = Duration::from_secs(1);

/// What the client has sent since the last write.
enum Unanswered {
    Nothing,
    Get,
    Other,
}

/// A stream with a deadline for its first bytes, and a grace period at its end.
pub(super) struct Connection {
    stream: Stream,
    /// Bytes that were taken from the stream before it was served.
    received: Bytes,
    preface_bytes_left: usize,
    deadline: Option<Pin<Box<Sleep>>>,
    unanswered: Unanswered,
    grace: Option<Pin<Box<Sleep>>>,
    pacer: Pacer,
    /// It is held here so that a WebSocket still counts against the connection limit, and can be shed.
    slot: ConnectionSlot,
}

/// A connection's place in its pool.
pub(super) struct ConnectionSlot {
    pub(super) _permit: OwnedSemaphorePermit,
    /// `None` if the connection is never shed.
    pub(super) client: Option<Arc<Client>>,
}

impl ConnectionSlot {
    fn check<T>(&self, cx: &Context<'_>, io: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        match &self.client {
            Some(client) => client.check(cx, io),
            None => io,
        }
    }
}

impl Connection {
    pub(super) fn new(
        stream: Stream,
        received: Bytes,
        slot: ConnectionSlot,
        timeout: Duration,
    ) -> Connection {
        let deadline = Some(Box::pin(sleep(timeout)));
        Connection {
            stream,
            received,
            preface_bytes_left: HTTP2_PREFACE_BYTES,
            deadline,
            unanswered: Unanswered::Nothing,
            grace: None,
            pacer: Pacer::default(),
            slot,
        }
    }

    /// Reads, and delays the end of the stream if a GET request is unanswered.
    fn poll_with_grace(&mut self, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if self.grace.is_none() {
            let filled = buf.filled().len();
            ready!(self.poll_received(cx, buf))?;
            match (&self.unanswered, &buf.filled()[filled..]) {
                (Unanswered::Get, []) => self.grace = Some(Box::pin(sleep(HALF_CLOSE_GRACE))),
                (Unanswered::Nothing, [b'G', b'E', b'T', b' ', ..]) => self.unanswered = Unanswered::Get,
                (Unanswered::Nothing, _) => self.unanswered = Unanswered::Other,
                _ => {}
            }
        }
        self.grace.as_mut().map_or(Poll::Ready(Ok(())), |grace| grace.as_mut().poll(cx).map(Ok))
    }

    fn poll_received(&mut self, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if self.received.is_empty() {
            return Pin::new(&mut self.stream).poll_read(cx, buf);
        }
        buf.put_slice(&self.received.split_to(self.received.len().min(buf.remaining())));
        Poll::Ready(Ok(()))
    }
}

impl AsyncRead for Connection {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let filled = buf.filled().len();
        let read = match this.slot.client.is_none() || this.pacer.poll_ready(cx).is_ready() {
            true => this.poll_with_grace(cx, buf),
            false => Poll::Pending,
        };
        pressure::count(buf.filled().len() - filled);
        let read = this.slot.check(cx, read);
        let Some(deadline) = &mut this.deadline else { return read };
        if read.is_pending() {
            return deadline.as_mut().poll(cx).map(|()| Err(io::ErrorKind::TimedOut.into()));
        }
        this.preface_bytes_left = this.preface_bytes_left.saturating_sub(buf.filled().len() - filled);
        if this.preface_bytes_left == 0 {
            this.deadline = None;
        }
        read
    }
}

impl AsyncWrite for Connection {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.unanswered = Unanswered::Nothing;
        let written = Pin::new(&mut self.stream).poll_write(cx, buf);
        self.slot.check(cx, written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.unanswered = Unanswered::Nothing;
        let written = Pin::new(&mut self.stream).poll_write_vectored(cx, bufs);
        self.slot.check(cx, written)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = Pin::new(&mut self.stream).poll_flush(cx);
        self.slot.check(cx, flushed)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
