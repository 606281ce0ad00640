//! An open file of an [`Fs`](super::Fs).

use std::io;
use std::ops::Range;

/// An open file. Positions are bytes from its start.
pub trait File: Send + Sync {
    fn write_at(&self, data: &[u8], offset: u64) -> io::Result<()>;
    /// Gives the file blocks there, so that a later write and its sync need not.
    fn write_zeros(&self, range: Range<u64>) -> io::Result<()> {
        self.write_at(&vec![0; (range.end - range.start) as usize], range.start)
    }
    /// Fills the buffer as far as the file reaches; returns how much was read.
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize>;
    /// Fills the buffer and returns true, if that is possible without waiting for the disk.
    fn read_cached_at(&self, _buffer: &mut [u8], _offset: u64) -> bool {
        false
    }
    fn size_bytes(&self) -> io::Result<u64>;
    /// Returns when all data written before is durable. After an error nothing is known of any of it.
    fn sync_data(&self) -> io::Result<()>;
}
