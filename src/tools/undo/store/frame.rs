//! The wire format of a remote store.
//!
//! ```text
//! greeting  "kvorum-past" VERSION     the client's first, then the server's
//! frame     KIND LENGTH PAYLOAD       LENGTH is a big-endian u32
//!
//! client    Q request (JSON)
//! server    P pair (protobuf)   V version (protobuf)   K keepalive      any number of these, then
//!           R reply (JSON)   or   F failure (JSON)                      and then
//!           E the SHA-256 of the response's other frames
//! ```
//!
//! A response counts only once its `E` frame has arrived and matches, so a cut or damaged stream is never a shorter
//! result. Readers ignore unknown JSON and protobuf fields. Any other change needs a new version.

use std::io;

use aws_lc_rs::digest::{Context, SHA256};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader, BufWriter};

pub(super) const VERSION: u8 = 1;
const MAGIC: &[u8; 11] = b"kvorum-past";

pub(super) const REQUEST: u8 = b'Q';
pub(super) const PAIR: u8 = b'P';
pub(super) const KEY_VERSION: u8 = b'V';
pub(super) const KEEPALIVE: u8 = b'K';
pub(super) const REPLY: u8 = b'R';
pub(super) const FAILURE: u8 = b'F';
pub(super) const END: u8 = b'E';

const BUFFER_BYTES: usize = 64 << 10;

pub(super) struct FrameWriter {
    output: BufWriter<Box<dyn AsyncWrite + Send + Unpin>>,
    digest: Context,
}

impl FrameWriter {
    pub(super) fn new(output: Box<dyn AsyncWrite + Send + Unpin>) -> Self {
        Self { output: BufWriter::with_capacity(BUFFER_BYTES, output), digest: Context::new(&SHA256) }
    }

    pub(super) async fn greet(&mut self) -> io::Result<()> {
        self.output.write_all(MAGIC).await?;
        self.output.write_u8(VERSION).await?;
        self.flush().await
    }

    pub(super) async fn write(&mut self, kind: u8, payload: &[u8]) -> io::Result<()> {
        let length = u32::try_from(payload.len()).map_err(io::Error::other)?;
        for part in [&[kind][..], &length.to_be_bytes(), payload] {
            self.digest.update(part);
            self.output.write_all(part).await?;
        }
        Ok(())
    }

    /// Completes a response.
    pub(super) async fn end(&mut self) -> io::Result<()> {
        let digest = self.digest.clone().finish();
        self.write(END, digest.as_ref()).await?;
        self.digest = Context::new(&SHA256);
        self.flush().await
    }

    pub(super) async fn flush(&mut self) -> io::Result<()> {
        self.output.flush().await
    }
}

pub(super) struct FrameReader {
    input: BufReader<Box<dyn AsyncRead + Send + Unpin>>,
    digest: Context,
}

impl FrameReader {
    pub(super) fn new(input: Box<dyn AsyncRead + Send + Unpin>) -> Self {
        Self { input: BufReader::with_capacity(BUFFER_BYTES, input), digest: Context::new(&SHA256) }
    }

    /// Returns the peer's version, or `None` if the stream is empty.
    pub(super) async fn read_greeting(&mut self) -> io::Result<Option<u8>> {
        let Some(first) = self.read_first_byte().await? else { return Ok(None) };
        let mut magic = [first; MAGIC.len()];
        self.input.read_exact(&mut magic[1..]).await?;
        if magic != *MAGIC {
            return Err(invalid("it does not start with the greeting"));
        }
        self.input.read_u8().await.map(Some)
    }

    /// Returns the kind and the payload, or `None` if the stream ends between two frames.
    pub(super) async fn read(&mut self) -> io::Result<Option<(u8, Vec<u8>)>> {
        let Some(kind) = self.read_first_byte().await? else { return Ok(None) };
        let (length, mut payload) = (self.input.read_u32().await?, Vec::new());
        // The buffer grows as the bytes arrive, because a damaged length can be anything.
        if (&mut self.input).take(length.into()).read_to_end(&mut payload).await? < length as usize {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        if kind != END {
            [&[kind][..], &length.to_be_bytes(), &payload].iter().for_each(|part| self.digest.update(part));
        } else if std::mem::replace(&mut self.digest, Context::new(&SHA256)).finish().as_ref() != payload {
            return Err(invalid("its checksum does not match"));
        }
        Ok(Some((kind, payload)))
    }

    async fn read_first_byte(&mut self) -> io::Result<Option<u8>> {
        let mut byte = [0];
        Ok((self.input.read(&mut byte).await? > 0).then_some(byte[0]))
    }
}

pub(super) fn invalid(problem: impl std::fmt::Display) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, problem.to_string())
}
