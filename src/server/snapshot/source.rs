//! Positioned reads from a file or from memory.

use std::cell::{Cell, RefCell};
use std::io::{self, BufRead, BufReader, Read};
use std::path::Path;
use std::sync::Arc;

use aws_lc_rs::digest::{Context, Digest, SHA256};
use kvorum_storage::fs::{self, File};

/// A [`HashingSource`] reads this much at a time by itself, and fills no longer gap between two reads.
const HASH_STEP_BYTES: u64 = 256 << 10;

/// Bytes that can be read at any offset.
pub trait Source {
    fn size(&self) -> u64;

    /// Fills `buffer`, or fails if the source ends first.
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()>;
}

impl Source for &[u8] {
    fn size(&self) -> u64 {
        self.len() as u64
    }

    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        let rest = usize::try_from(offset).ok().and_then(|offset| self.get(offset..));
        rest.unwrap_or_default().read_exact(buffer)
    }
}

/// The first bytes of a packed backup.
pub(crate) const PACKED_MAGIC: &[u8; 8] = b"KVORUMBK";

pub(crate) fn is_packed(source: &dyn Source) -> bool {
    let mut start = [0; PACKED_MAGIC.len()];
    source.read_exact_at(&mut start, 0).is_ok() && start == *PACKED_MAGIC
}

pub(crate) struct FileSource {
    file: Arc<dyn File>,
    size: u64,
}

impl FileSource {
    pub(crate) fn open(path: &Path) -> io::Result<Self> {
        let file = fs::open_read_only(path)?;
        Ok(Self { size: file.size_bytes()?, file })
    }

    /// Returns a sequential reader that starts at the beginning.
    pub(crate) fn reader(&self) -> impl BufRead {
        BufReader::with_capacity(1 << 20, Cursor { file: &*self.file, offset: 0 })
    }
}

impl Source for FileSource {
    fn size(&self) -> u64 {
        self.size
    }

    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        Cursor { file: &*self.file, offset }.read_exact(buffer)
    }
}

/// Computes the SHA-256 of a source up to `end` from the reads that pass through it.
///
/// The leaves of an [`Export`](crate::Export) are read from front to back, so little is read twice. Reads in any other
/// order give the same digest, because [`Self::finish`] reads what is left.
pub(crate) struct HashingSource<'a> {
    source: &'a dyn Source,
    end: u64,
    hashed_bytes: Cell<u64>,
    digest: RefCell<Context>,
}

impl<'a> HashingSource<'a> {
    pub(crate) fn new(source: &'a dyn Source, end: u64) -> Self {
        Self { source, end, hashed_bytes: Cell::new(0), digest: RefCell::new(Context::new(&SHA256)) }
    }

    /// Hashes the rest, and reports the offset after each step.
    pub(crate) fn finish(self, report: impl Fn(u64)) -> io::Result<Digest> {
        let mut buffer = Vec::new();
        while self.hashed_bytes.get() < self.end {
            self.hash_until(self.end.min(self.hashed_bytes.get() + HASH_STEP_BYTES), &mut buffer)?;
            report(self.hashed_bytes.get());
        }
        Ok(self.digest.into_inner().finish())
    }

    fn hash_until(&self, offset: u64, buffer: &mut Vec<u8>) -> io::Result<()> {
        buffer.resize((offset - self.hashed_bytes.get()) as usize, 0);
        self.source.read_exact_at(buffer, self.hashed_bytes.get())?;
        self.hash(buffer);
        Ok(())
    }

    fn hash(&self, bytes: &[u8]) {
        self.digest.borrow_mut().update(bytes);
        self.hashed_bytes.set(self.hashed_bytes.get() + bytes.len() as u64);
    }
}

impl Source for HashingSource<'_> {
    fn size(&self) -> u64 {
        self.source.size()
    }

    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.source.read_exact_at(buffer, offset)?;
        let is_next = offset.checked_sub(self.hashed_bytes.get()).is_some_and(|gap| gap <= HASH_STEP_BYTES);
        if is_next && offset + buffer.len() as u64 <= self.end {
            self.hash_until(offset, &mut Vec::new())?;
            self.hash(buffer);
        }
        Ok(())
    }
}

struct Cursor<'a> {
    file: &'a dyn File,
    offset: u64,
}

impl Read for Cursor<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.file.read_at(buffer, self.offset)?;
        self.offset += count as u64;
        Ok(count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_in_any_order_give_the_same_digest() {
        let data: Vec<u8> = (0..1_000_032).map(|index| (index % 251) as u8).collect();
        let expected = aws_lc_rs::digest::digest(&SHA256, &data[..1_000_000]);
        let source = data.as_slice();
        let orders: [&[u64]; 4] =
            [&[], &[0, 100, 200], &[900_000, 16, 50, 5000, 0], &[250_000, 500_000, 750_000, 999_932]];
        for offsets in orders {
            let hashing = HashingSource::new(&source, 1_000_000);
            for offset in offsets {
                hashing.read_exact_at(&mut [0; 100], *offset).unwrap();
            }
            assert_eq!(hashing.finish(|_| {}).unwrap().as_ref(), expected.as_ref(), "{offsets:?}");
        }
    }
}
