//! Writes the data frames of a WebSocket without copying them.
//!
//! tungstenite copies each frame into a buffer that never shrinks, and that no budget counts. Data frames therefore go
//! into a slot below tungstenite, whose own writes and flushes send that frame first.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::buf::Chain;
use bytes::{Buf, Bytes};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_tungstenite::tungstenite::protocol::frame::FrameHeader;
use tokio_tungstenite::tungstenite::protocol::frame::coding::{Data, OpCode};

/// The unwritten part of one frame: its header, and then its payload.
#[derive(Clone, Default)]
pub(super) struct FrameSlot(Arc<Mutex<Option<Chain<Bytes, Bytes>>>>);

impl FrameSlot {
    /// Queues a frame. The WebSocket must have just been flushed, because it could otherwise be within a frame.
    pub(super) fn put(&self, kind: Data, is_final: bool, payload: Bytes) {
        let header = FrameHeader { is_final, opcode: OpCode::Data(kind), ..FrameHeader::default() };
        let mut encoded = Vec::<u8>::new();
        header.format(payload.len() as u64, &mut encoded).expect("a write to memory succeeds");
        *self.0.lock() = Some(Buf::chain(Bytes::from(encoded), payload));
    }
}

/// A stream that writes the frame in its slot before anything else.
pub(super) struct FrameWriter<S> {
    pub(super) stream: S,
    pub(super) slot: FrameSlot,
}

impl<S: AsyncWrite + Unpin> FrameWriter<S> {
    fn poll_drain(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut slot = self.slot.0.lock();
        let Some(frame) = slot.as_mut() else { return Poll::Ready(Ok(())) };
        while frame.has_remaining() {
            let slices = [IoSlice::new(frame.first_ref()), IoSlice::new(frame.last_ref())];
            let written = ready!(Pin::new(&mut self.stream).poll_write_vectored(cx, &slices))?;
            if written == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            frame.advance(written);
        }
        *slot = None;
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for FrameWriter<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buf)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for FrameWriter<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        ready!(self.poll_drain(cx))?;
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_drain(cx))?;
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_drain(cx))?;
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};

    use super::*;

    #[tokio::test]
    async fn a_control_frame_waits_for_a_data_frame_that_is_partly_written() {
        let (mut client, stream) = duplex(3);
        let slot = FrameSlot::default();
        let mut writer = FrameWriter { stream, slot: slot.clone() };
        slot.put(Data::Text, true, Bytes::from_static(b"hello"));
        assert!(writer.flush().now_or_never().is_none());
        let mut received = [0_u8; 9];
        tokio::try_join!(writer.write_all(b"\x8a\x00"), client.read_exact(&mut received)).unwrap();
        assert_eq!(&received, b"\x81\x05hello\x8a\x00");
        assert!(slot.0.lock().is_none(), "a written frame is freed");
    }
}
