//! Streams bytes between blocking work and a task, one piece at a time.
//!
//! A simulation has no thread that could wait for the task, so it buffers the whole stream.

use std::io::{self, BufWriter, Read, Write};
use std::sync::Arc;

use bytes::{Buf, Bytes};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use super::{Host, run_inline};

const PIECE_BYTES: usize = 1 << 20;
/// Small, so that a fault can interrupt a small stream.
const SIMULATED_PIECE_BYTES: usize = 4 << 10;

impl Host {
    /// Starts blocking work, and returns the pieces that it writes.
    pub(crate) fn spawn_writer(
        &self,
        work: impl FnOnce(&mut dyn Write) -> io::Result<()> + Send + 'static,
    ) -> (mpsc::Receiver<Bytes>, JoinHandle<io::Result<()>>) {
        let (sender, pieces) = mpsc::channel(1);
        let task = match self.simulator.as_ref().map(Arc::clone) {
            None => self.spawn_blocking(move || {
                let mut out = BufWriter::with_capacity(PIECE_BYTES, PieceWriter(sender));
                work(&mut out)?;
                out.flush()
            }),
            Some(simulator) => self.spawn(async move {
                let mut out = Vec::new();
                run_inline(Arc::clone(&simulator), || work(&mut out)).await?;
                for piece in out.chunks(SIMULATED_PIECE_BYTES) {
                    sender
                        .send(Bytes::copy_from_slice(piece))
                        .await
                        .map_err(|_| io::ErrorKind::BrokenPipe)?;
                    simulator.blocking_delay().await;
                }
                Ok(())
            }),
        };
        (pieces, task)
    }

    /// Starts blocking work that reads the pieces sent to it. Dropping the sender ends its input.
    pub(crate) fn spawn_reader<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut dyn Read) -> T + Send + 'static,
    ) -> (mpsc::Sender<Bytes>, JoinHandle<T>) {
        let (sender, mut pieces) = mpsc::channel::<Bytes>(1);
        let task = match self.simulator.as_ref().map(Arc::clone) {
            None => self.spawn_blocking(move || work(&mut PieceReader { pieces, current: Bytes::new() })),
            Some(simulator) => self.spawn(async move {
                let mut input = Vec::new();
                while let Some(piece) = pieces.recv().await {
                    input.extend_from_slice(&piece);
                }
                run_inline(simulator, move || work(&mut &input[..])).await
            }),
        };
        (sender, task)
    }
}

struct PieceWriter(mpsc::Sender<Bytes>);

impl Write for PieceWriter {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        let piece = &data[..data.len().min(PIECE_BYTES)];
        self.0.blocking_send(Bytes::copy_from_slice(piece)).map_err(|_| io::ErrorKind::BrokenPipe)?;
        Ok(piece.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

struct PieceReader {
    pieces: mpsc::Receiver<Bytes>,
    current: Bytes,
}

impl Read for PieceReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.current.is_empty() {
            let Some(piece) = self.pieces.blocking_recv() else { return Ok(0) };
            self.current = piece;
        }
        (&mut self.current).reader().read(buffer)
    }
}
