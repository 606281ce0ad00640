//! Connects async byte streams to blocking code, so that compression and hashing overlap with the transfer.

use std::io::{self, BufRead, Read};
use std::pin::pin;

use bytes::{Buf, Bytes};
use futures::{Stream, TryStreamExt, stream};
use kvorum_transfer::load::blocking;
use tokio::sync::mpsc;

use crate::error::Result;

pub(crate) const CHUNK_BYTES: usize = 256 * 1024;
const QUEUED_CHUNKS: usize = 16;

/// Feeds `input` to `consume`. An error of the input takes precedence over the early end that `consume` sees.
pub(crate) async fn pipe<T: Send + 'static>(
    input: impl Stream<Item = Result<Bytes>>,
    consume: impl FnOnce(Reader) -> Result<T> + Send + 'static,
) -> Result<T> {
    let (sender, reader) = channel();
    let produce = async move {
        let mut input = pin!(input);
        while let Some(chunk) = input.try_next().await? {
            if sender.send(chunk).await.is_err() {
                break;
            }
        }
        Ok(())
    };
    let consume = blocking(move || consume(reader));
    tokio::try_join!(produce, consume).map(|((), output)| output)
}

/// The reader ends when the sender is dropped.
pub(crate) fn channel() -> (mpsc::Sender<Bytes>, Reader) {
    let (sender, chunks) = mpsc::channel(QUEUED_CHUNKS);
    (sender, Reader { chunks, batch: Vec::new(), current: Bytes::new() })
}

pub(crate) fn read_file(file: std::fs::File) -> impl Stream<Item = io::Result<Bytes>> {
    stream::try_unfold(file, |file| {
        blocking(move || {
            let mut chunk = Vec::with_capacity(CHUNK_BYTES);
            let count = (&file).take(CHUNK_BYTES as u64).read_to_end(&mut chunk)?;
            Ok((count > 0).then(|| (chunk.into(), file)))
        })
    })
}

pub(crate) struct Reader {
    chunks: mpsc::Receiver<Bytes>,
    /// Chunks that have left the queue, with the next one last.
    batch: Vec<Bytes>,
    current: Bytes,
}

impl Reader {
    /// Empties the queue at once, so that a faster producer is not woken for each chunk.
    fn receive(&mut self) -> Option<Bytes> {
        if self.batch.is_empty() {
            self.chunks.blocking_recv_many(&mut self.batch, QUEUED_CHUNKS);
            self.batch.reverse();
        }
        self.batch.pop()
    }

    /// Returns `None` at the end of the input.
    pub(crate) fn next_chunk(&mut self) -> Option<Bytes> {
        if self.current.is_empty() { self.receive() } else { Some(std::mem::take(&mut self.current)) }
    }
}

impl BufRead for Reader {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        while self.current.is_empty()
            && let Some(chunk) = self.receive()
        {
            self.current = chunk;
        }
        Ok(&self.current)
    }

    fn consume(&mut self, count: usize) {
        self.current.advance(count);
    }
}

impl Read for Reader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.fill_buf()?.read(buffer)?;
        self.consume(count);
        Ok(count)
    }
}
