//! Combines the writes of an HTTP/2 connection, as `TCP_CORK` does but without its system calls.
//!
//! h2 writes and flushes each DATA frame of 256 bytes or more separately. That costs one packet and one TLS record
//! per response. [`Output::drive`] collects the writes of one poll and sends them when that poll ends, so no
//! response waits for a later one.

use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::{Buf, BytesMut};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::{Semaphore, SemaphorePermit};

/// A larger write is combined with others only in a large buffer.
const SMALL_WRITE_BYTES: usize = 8 << 10;
const BUFFER_BYTES_MAX: usize = 32 << 10;
/// Clients limit a frame to 16 KiB, and copying one costs much less than sending it alone.
const LARGE_BUFFER_BYTES: usize = 128 << 10;

/// A stalled connection keeps its buffer, so the whole process has only a few large ones.
static LARGE_BUFFERS: Semaphore = Semaphore::const_new(8);

/// A stream that must be used inside [`Output::drive`] if it carries HTTP/2.
pub(super) struct Coalescing<S>(Arc<Mutex<Buffered<S>>>);

/// Sends what was written to a [`Coalescing`] stream.
pub(super) struct Output<S>(Arc<Mutex<Buffered<S>>>);

struct Buffered<S> {
    stream: S,
    /// Set by the first read. HTTP/1 is not buffered, because an upgrade moves the stream to another task.
    is_http2: Option<bool>,
    buffer: BytesMut,
    large_buffer: Option<SemaphorePermit<'static>>,
    needs_flush: bool,
}

pub(super) fn wrap<S>(stream: S) -> (Coalescing<S>, Output<S>) {
    let buffered =
        Buffered { stream, is_http2: None, buffer: BytesMut::new(), large_buffer: None, needs_flush: false };
    let shared = Arc::new(Mutex::new(buffered));
    (Coalescing(shared.clone()), Output(shared))
}

impl<S: AsyncWrite + Unpin> Output<S> {
    /// Runs `connection`, and flushes the stream after each poll.
    pub(super) fn drive<C: Future>(
        &self,
        mut connection: Pin<&mut C>,
    ) -> impl Future<Output = io::Result<C::Output>> {
        poll_fn(move |cx| {
            let polled = connection.as_mut().poll(cx);
            let mut buffered = self.0.lock();
            if buffered.needs_flush {
                // A full socket wakes this task later. An orderly end has already flushed in `poll_shutdown`.
                buffered.needs_flush = buffered.poll_flush(cx)?.is_pending();
            }
            polled.map(Ok)
        })
    }
}

impl<S: AsyncWrite + Unpin> Buffered<S> {
    /// Makes room for a write, and returns false if it does not fit.
    fn reserve(&mut self, len: usize) -> bool {
        let total = self.buffer.len() + len;
        if len <= SMALL_WRITE_BYTES && total <= BUFFER_BYTES_MAX {
            self.buffer.reserve(len);
            return true;
        }
        if total > LARGE_BUFFER_BYTES {
            return false;
        }
        if self.large_buffer.is_none() {
            let Ok(permit) = LARGE_BUFFERS.try_acquire() else { return false };
            self.large_buffer = Some(permit);
            self.buffer.reserve(LARGE_BUFFER_BYTES - self.buffer.len());
        }
        total <= self.buffer.capacity()
    }

    fn poll_drain(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.buffer.is_empty() {
            match ready!(Pin::new(&mut self.stream).poll_write(cx, &self.buffer))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written => self.buffer.advance(written),
            }
        }
        // An idle connection holds no buffer.
        self.buffer = BytesMut::new();
        self.large_buffer = None;
        Poll::Ready(Ok(()))
    }

    fn poll_flush(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_drain(cx))?;
        Pin::new(&mut self.stream).poll_flush(cx)
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Coalescing<S> {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let mut this = self.0.lock();
        ready!(Pin::new(&mut this.stream).poll_read(cx, buf))?;
        this.is_http2.get_or_insert_with(|| buf.filled().starts_with(b"PRI * HTTP/2.0"));
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Coalescing<S> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(buf)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let mut this = self.0.lock();
        let len = bufs.iter().map(|buf| buf.len()).sum();
        this.needs_flush = this.is_http2 == Some(true);
        while !(this.needs_flush && this.reserve(len)) {
            if this.buffer.is_empty() {
                return Pin::new(&mut this.stream).poll_write_vectored(cx, bufs);
            }
            ready!(this.poll_drain(cx))?;
        }
        bufs.iter().for_each(|buf| this.buffer.extend_from_slice(buf));
        Poll::Ready(Ok(len))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut this = self.0.lock();
        // Also without a write, so that `backlog` limits the frames that one poll reads.
        this.needs_flush = this.is_http2 == Some(true);
        if this.needs_flush { Poll::Ready(Ok(())) } else { this.poll_flush(cx) }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut this = self.0.lock();
        ready!(this.poll_drain(cx))?;
        this.needs_flush = false;
        Pin::new(&mut this.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures::FutureExt;
    use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};

    use super::*;

    async fn connect(request: &str) -> (DuplexStream, Coalescing<DuplexStream>, Output<DuplexStream>) {
        let (mut client, server) = duplex(100);
        let (mut server, output) = wrap(server);
        client.write_all(request.as_bytes()).await.unwrap();
        server.read_exact(&mut vec![0; request.len()]).await.unwrap();
        (client, server, output)
    }

    #[tokio::test]
    async fn only_http2_waits_for_the_end_of_the_poll() {
        for (request, waits) in [("PRI * HTTP/2.0\r\n", true), ("POST /v3/watch HTTP/1.1\r\n", false)] {
            let (mut client, mut server, output) = connect(request).await;
            let exchange = async {
                server.write_all(b"aa").await.unwrap();
                server.flush().await.unwrap();
                assert_eq!(client.read_u8().now_or_never().is_none(), waits);
                client.read_u8().await.unwrap()
            };
            assert_eq!(output.drive(pin!(exchange)).await.unwrap(), b'a');
        }
    }

    #[tokio::test]
    async fn a_slow_reader_gets_all_writes_in_order_from_a_bounded_buffer() {
        let (mut client, mut server, output) = connect("PRI * HTTP/2.0\r\n").await;
        let sizes = [1, 300, 9000, 8000, 8000, 8000, 8000, 8000, 70_000, 70_000, 200_000, 500];
        let writes: Vec<Vec<u8>> = (0..).zip(sizes).map(|(byte, size)| vec![byte; size]).collect();
        let writing = pin!(async {
            for write in &writes {
                server.write_all(write).await.unwrap();
                assert!(server.0.lock().buffer.len() <= LARGE_BUFFER_BYTES);
            }
            server.shutdown().await.unwrap();
        });
        let mut received = Vec::new();
        tokio::try_join!(output.drive(writing), client.read_to_end(&mut received)).unwrap();
        assert!(received == writes.concat());
    }
}
