//! Length-prefixed frames, which carry all messages between members.
//!
//! ```text
//! length u32   bytes after this field
//! kind   u8    the type of the body; see `message`
//! id     u64   matches a response to its request on the control link
//! body
//! ```

use std::io;
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use futures::FutureExt;
use prometheus::IntCounter;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt, ReadHalf, WriteHalf};

use crate::codec::invalid_data;
use crate::host::PeerStream;

/// Far above any valid frame, since an append holds about 1 MiB or a single entry.
const LENGTH_MAX: usize = 1 << 30;
const HEADER_BYTES: usize = 9;
const READ_AHEAD: usize = 64 << 10;
/// A new buffer is allocated only below this much spare capacity. A frame keeps its whole buffer alive, so a buffer per
/// read would waste its size on every small entry that stays in memory.
const SPARE_BYTES_MIN: usize = 4 << 10;

#[derive(Clone, Debug)]
pub(crate) struct Frame {
    pub kind: u8,
    pub id: u64,
    pub body: Bytes,
}

/// Splits a byte stream into frames. Cancelling `next` loses no data.
pub(crate) struct FrameReader<R = ReadHalf<PeerStream>> {
    from: R,
    buffer: BytesMut,
    received_bytes: Option<IntCounter>,
    is_current: Option<Box<dyn Fn() -> bool + Send + Sync>>,
}

/// The sending half of a connection. Dropping it closes that direction.
pub(crate) struct FrameWriter {
    to: WriteHalf<PeerStream>,
    sent_bytes: Option<IntCounter>,
}

impl FrameWriter {
    pub(crate) fn new(to: WriteHalf<PeerStream>) -> Self {
        Self { to, sent_bytes: None }
    }

    /// Counts the bytes that are sent from now on.
    pub(crate) fn counted_by(mut self, sent_bytes: IntCounter) -> Self {
        self.sent_bytes = Some(sent_bytes);
        self
    }

    /// Sends the frames and leaves `frames` empty.
    pub(crate) async fn send(&mut self, frames: &mut BytesMut) -> io::Result<()> {
        if let Some(sent_bytes) = &self.sent_bytes {
            sent_bytes.inc_by(frames.len() as u64);
        }
        self.to.write_all_buf(frames).await?;
        // TLS may hold back the end of the last frame.
        self.to.flush().await
    }
}

impl Drop for FrameWriter {
    fn drop(&mut self) {
        // The reader may live on in a task of openraft.
        let _ = self.to.shutdown().now_or_never();
    }
}

impl<R: AsyncRead + Unpin> FrameReader<R> {
    pub(crate) fn new(from: R) -> Self {
        Self { from, buffer: BytesMut::new(), received_bytes: None, is_current: None }
    }

    /// Counts the bytes that are received from now on.
    pub(crate) fn counted_by(self, received_bytes: IntCounter) -> Self {
        Self { received_bytes: Some(received_bytes), ..self }
    }

    /// Fails in place of the first frame that arrives after another directory has taken the peer's place.
    pub(crate) fn only_while(self, is_current: impl Fn() -> bool + Send + Sync + 'static) -> Self {
        Self { is_current: Some(Box::new(is_current)), ..self }
    }

    /// Returns the next frame.
    ///
    /// # Errors
    /// `UnexpectedEof` if the peer has closed the connection, even between frames.
    pub(crate) async fn next(&mut self) -> io::Result<Frame> {
        self.next_up_to(LENGTH_MAX).await
    }

    /// Like [`Self::next`], but fails before it buffers a frame that is longer than `length_max`.
    pub(crate) async fn next_up_to(&mut self, length_max: usize) -> io::Result<Frame> {
        loop {
            if let Some(frame) = self.take_buffered(length_max)? {
                return Ok(frame);
            }
            self.fill().await?;
        }
    }

    /// Like [`Self::next`], but fails with `TimedOut` if no byte arrives for `silence`.
    pub(crate) async fn next_unless_silent(&mut self, silence: Duration) -> io::Result<Frame> {
        loop {
            if let Some(frame) = self.take_buffered(LENGTH_MAX)? {
                return Ok(frame);
            }
            tokio::time::timeout(silence, self.fill()).await??;
        }
    }

    async fn fill(&mut self) -> io::Result<()> {
        if self.buffer.capacity() - self.buffer.len() < SPARE_BYTES_MIN {
            self.buffer.reserve(READ_AHEAD);
        }
        let count = match self.from.read_buf(&mut self.buffer).await {
            // TLS reports a close without its alert as an error. Frames have lengths, so none is truncated unnoticed.
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => 0,
            result => result?,
        };
        if count == 0 {
            return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "the peer closed the connection"));
        }
        if let Some(received_bytes) = &self.received_bytes {
            received_bytes.inc_by(count as u64);
        }
        Ok(())
    }

    /// Returns the next frame if it is completely in the buffer.
    fn take_buffered(&mut self, length_max: usize) -> io::Result<Option<Frame>> {
        let Some(length) = self.buffer.first_chunk().map(|length| u32::from_le_bytes(*length) as usize)
        else {
            return Ok(None);
        };
        if !(HEADER_BYTES..=length_max).contains(&length) {
            return Err(invalid_data(format!(
                "invalid frame length {length}: must be {HEADER_BYTES} to {length_max} bytes"
            )));
        }
        if self.buffer.len() < 4 + length {
            return Ok(None);
        }
        if self.is_current.as_ref().is_some_and(|is_current| !is_current()) {
            return Err(superseded());
        }
        self.buffer.advance(4);
        let mut body = self.buffer.split_to(length).freeze();
        let (kind, id) = (body.get_u8(), body.get_u64_le());
        Ok(Some(Frame { kind, id, body }))
    }
}

pub(super) fn superseded() -> io::Error {
    io::Error::new(io::ErrorKind::ConnectionRefused, "the member has moved to another data directory")
}

/// Appends a frame whose body is what `fill` writes.
pub(crate) fn put_frame(to: &mut BytesMut, kind: u8, id: u64, fill: impl FnOnce(&mut BytesMut)) {
    let start = to.len();
    to.put_u32_le(0);
    to.put_u8(kind);
    to.put_u64_le(id);
    fill(to);
    let length = u32::try_from(to.len() - start - 4).expect("no frame comes near 4 GiB");
    to[start..start + 4].copy_from_slice(&length.to_le_bytes());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn frames_come_out_as_they_went_in_however_they_are_cut() {
        let mut sent = BytesMut::new();
        put_frame(&mut sent, 1, 7, |body| body.put_slice(b"first"));
        put_frame(&mut sent, 2, 8, |_| {});
        let mut bytewise = one_byte_at_a_time(&sent);
        let mut reader = FrameReader::new(&mut bytewise);
        let first = reader.next().await.unwrap();
        assert_eq!((first.kind, first.id, first.body.as_ref()), (1, 7, b"first".as_ref()));
        let second = reader.next().await.unwrap();
        assert_eq!((second.kind, second.id, second.body.len()), (2, 8, 0));
        assert_eq!(reader.next().await.unwrap_err().kind(), io::ErrorKind::UnexpectedEof);
    }

    #[tokio::test]
    async fn an_impossible_length_is_refused() {
        let mut reader = FrameReader::new(&b"\xff\xff\xff\xff"[..]);
        assert_eq!(reader.next().await.unwrap_err().kind(), io::ErrorKind::InvalidData);
    }

    fn one_byte_at_a_time(bytes: &[u8]) -> impl AsyncRead + Unpin {
        let pieces: Vec<_> =
            bytes.iter().map(|byte| Ok::<_, io::Error>(Bytes::copy_from_slice(&[*byte]))).collect();
        tokio_util::io::StreamReader::new(futures::stream::iter(pieces))
    }
}
