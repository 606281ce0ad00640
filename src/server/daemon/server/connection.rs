//! The I/O object of an HTTP connection.

use std::io::{self, IoSlice};
use std::os::fd::{AsFd, BorrowedFd};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use kvorum_tls::{Socket, Stream};
use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Sleep, sleep};

use super::authority::{AuthorityFilter, PREFACE};
use super::backlog::Backlog;
use super::header_timer::HeaderTimer;
use super::overload::Client;
use crate::rpc::pressure::{self, Pacer};
use crate::rpc::refusals::CloseCause;

/// How long a GET request may still be answered after its client has closed the sending side, as `nc` does.
///
/// hyper drops a request at the end of the stream. Its `half_close` option would instead keep the gateway's watches,
/// locks and writes running after their client has gone.
const HALF_CLOSE_GRACE: Duration = Duration::from_secs(1);
/// The kernel may exceed its limit on unsent data by one segment.
const SEGMENT_BYTES_MAX: usize = 64 << 10;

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
    filter: AuthorityFilter,
    backlog: Backlog,
    /// hyper has no timeout while it waits for these bytes.
    preface_bytes_left: usize,
    is_protocol_known: bool,
    deadline: Option<Pin<Box<Sleep>>>,
    header_timer: HeaderTimer,
    unanswered: Unanswered,
    grace: Option<Pin<Box<Sleep>>>,
    pacer: Pacer,
    /// The kernel's buffer for this socket when a write blocks.
    blocked_bytes: usize,
    is_write_blocked: bool,
    /// The input that has piled up in the kernel while reading was paused.
    paused_bytes: usize,
    /// It is held here so that a WebSocket still counts against the connection limit, and can be shed.
    slot: ConnectionSlot,
}

/// A connection's place in its pool.
pub(super) struct ConnectionSlot {
    pub(super) _permit: OwnedSemaphorePermit,
    pub(super) client: Arc<Client>,
    /// Whether reading slows down when memory is short.
    pub(super) is_paced: bool,
}

impl Connection {
    /// Limits the unsent data in the kernel, which would otherwise buffer megabytes for each stalled client.
    pub(super) fn new(
        stream: Stream,
        received: Bytes,
        slot: ConnectionSlot,
        timeout: Duration,
        unsent_bytes_max: u32,
        header_bytes_max: u32,
        streams_max: u32,
    ) -> Connection {
        let socket = descriptor(&stream);
        let socket = SockRef::from(&socket);
        // A Unix socket has no such option, but its buffer has a fixed size.
        let blocked_bytes = match socket.set_tcp_notsent_lowat(unsent_bytes_max) {
            Ok(()) => unsent_bytes_max as usize + SEGMENT_BYTES_MAX,
            Err(_) => socket.send_buffer_size().unwrap_or(0),
        };
        let deadline = Some(Box::pin(sleep(timeout)));
        Connection {
            stream,
            received,
            filter: AuthorityFilter::new(header_bytes_max),
            backlog: Backlog::new(streams_max),
            preface_bytes_left: PREFACE.len(),
            is_protocol_known: false,
            deadline,
            header_timer: HeaderTimer::default(),
            unanswered: Unanswered::Nothing,
            grace: None,
            pacer: Pacer::default(),
            blocked_bytes,
            is_write_blocked: false,
            paused_bytes: 0,
            slot,
        }
    }

    /// Returns the timer for hyper's timeout on HTTP/1 headers.
    pub(super) fn header_timer(&self) -> HeaderTimer {
        self.header_timer.clone()
    }

    fn report_socket_bytes(&self) {
        let unsent_bytes = if self.is_write_blocked { self.blocked_bytes } else { 0 };
        self.slot.client.footprint.set_socket_bytes(unsent_bytes + self.paused_bytes);
        let unanswered_frames = if self.is_write_blocked { self.backlog.frames() } else { 0 };
        self.slot.client.footprint.set_unanswered_frames(unanswered_frames);
    }

    fn finish_write(
        &mut self,
        cx: &Context<'_>,
        written: Poll<io::Result<usize>>,
    ) -> Poll<io::Result<usize>> {
        (self.unanswered, self.is_write_blocked) = (Unanswered::Nothing, written.is_pending());
        self.report_socket_bytes();
        if let Poll::Ready(Ok(bytes)) = written {
            self.slot.client.footprint.count_moved(bytes);
            self.backlog.count_written(bytes);
        }
        self.slot.client.check(cx, written)
    }

    /// Reads at the pace that the backlog and memory allow, counts the bytes, and enforces the deadline for the first ones.
    fn poll_metered(&mut self, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let filled = buf.filled().len();
        let is_paused = self.backlog.poll_ready(cx, self.slot.client.footprint.calls()).is_pending()
            || (self.slot.is_paced && self.pacer.poll_ready(cx).is_pending());
        let read = if is_paused {
            self.paused_bytes = rustix::io::ioctl_fionread(descriptor(&self.stream)).unwrap_or(0) as usize;
            Poll::Pending
        } else {
            let read = self.poll_with_grace(cx, buf);
            self.paused_bytes = self.paused_bytes.saturating_sub(buf.filled().len() - filled);
            read
        };
        pressure::count(buf.filled().len() - filled);
        self.slot.client.footprint.count_read(buf.filled().len() - filled);
        self.report_socket_bytes();
        let read = self.slot.client.check(cx, read);
        let Some(deadline) = &mut self.deadline else { return read };
        if read.is_pending() {
            return deadline.as_mut().poll(cx).map(|()| Err(CloseCause::HeaderTimeout.error()));
        }
        self.preface_bytes_left = self.preface_bytes_left.saturating_sub(buf.filled().len() - filled);
        if self.preface_bytes_left == 0 {
            self.deadline = None;
        }
        read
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

    /// Collects the start of the stream in `received`, with `buf` as scratch space. hyper and `coalesce` choose the
    /// protocol from their first read, so that read must not end within the HTTP/2 preface.
    fn poll_first_bytes(&mut self, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let filled = buf.filled().len();
        while [PREFACE, b"GET "]
            .iter()
            .any(|start| start.len() > self.received.len() && start.starts_with(&self.received))
        {
            ready!(Pin::new(&mut self.stream).poll_read(cx, buf))?;
            if buf.filled().len() == filled {
                break;
            }
            self.received = [&self.received, &buf.filled()[filled..]].concat().into();
            buf.set_filled(filled);
        }
        Poll::Ready(Ok(()))
    }

    fn poll_received(&mut self, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if !self.is_protocol_known {
            ready!(self.poll_first_bytes(cx, buf))?;
            self.is_protocol_known = true;
        }
        if self.received.is_empty() {
            return Pin::new(&mut self.stream).poll_read(cx, buf);
        }
        buf.put_slice(&self.received.split_to(self.received.len().min(buf.remaining())));
        Poll::Ready(Ok(()))
    }
}

fn descriptor(stream: &Stream) -> BorrowedFd<'_> {
    match stream.socket() {
        Socket::Tcp(socket) => socket.as_fd(),
        Socket::Unix(socket) => socket.as_fd(),
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.slot.client.footprint.set_socket_bytes(0);
        // After an orderly close, the kernel would keep the unsent data for minutes.
        if self.slot.client.is_shed() {
            let _ = SockRef::from(&descriptor(&self.stream)).set_linger(Some(Duration::ZERO));
        }
    }
}

impl AsyncRead for Connection {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let filled = buf.filled().len();
        loop {
            if let Some(bytes) = this.filter.take_output(buf.remaining()) {
                buf.put_slice(&bytes);
                return Poll::Ready(Ok(()));
            }
            ready!(this.poll_metered(cx, buf))?;
            let input = &buf.filled()[filled..];
            if input.is_empty() {
                return Poll::Ready(Ok(()));
            }
            this.header_timer.note_input();
            let passed = this.filter.push(input)?;
            this.backlog.count_read(this.filter.take_frames());
            this.slot.client.footprint.count_small_frames(this.filter.take_small_frames());
            buf.set_filled(filled + passed);
            // An empty read would mean the end of the stream.
            if passed > 0 {
                return Poll::Ready(Ok(()));
            }
        }
    }
}

impl AsyncWrite for Connection {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(cx, buf);
        self.finish_write(cx, written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write_vectored(cx, bufs);
        self.finish_write(cx, written)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = Pin::new(&mut self.stream).poll_flush(cx);
        if flushed.is_ready() {
            self.backlog.clear();
        }
        // TLS accepts a write into its own buffer, so it is the flush that blocks.
        if self.stream.is_tls() {
            self.is_write_blocked = flushed.is_pending();
            self.report_socket_bytes();
        }
        self.slot.client.check(cx, flushed)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
