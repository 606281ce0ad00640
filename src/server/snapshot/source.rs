//! Positioned reads from a file or from memory.

use std::io::{self, BufRead, BufReader, Read};
use std::path::Path;
use std::sync::Arc;

use kvorum_storage::fs::{self, File};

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
