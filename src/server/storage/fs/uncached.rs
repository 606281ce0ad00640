//! Reads a file with direct I/O. The scrub then verifies the disk instead of the page cache, and evicts nothing.

use std::fs;
use std::io;
use std::ops::Range;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;

use parking_lot::Mutex;
use rustix::fs::OFlags;

use super::file::File;

/// Direct I/O needs offsets, lengths and addresses that are multiples of the device's block size.
const ALIGNMENT: usize = 4096;
/// The kernel does not read ahead for direct I/O, so each read fetches this much.
const WINDOW_BYTES: usize = 256 << 10;

pub(super) struct UncachedFile {
    file: fs::File,
    window: Mutex<Window>,
}

/// The part of the file that was read last.
struct Window {
    buffer: Vec<u8>,
    range: Range<u64>,
}

impl Window {
    fn aligned(&mut self) -> &mut [u8] {
        let start = self.buffer.as_ptr().align_offset(ALIGNMENT);
        &mut self.buffer[start..start + WINDOW_BYTES]
    }

    fn move_to(&mut self, file: &fs::File, offset: u64) -> io::Result<()> {
        let start = offset - offset % ALIGNMENT as u64;
        self.range = start..start;
        self.range.end += file.read_at(self.aligned(), start)? as u64;
        Ok(())
    }
}

impl UncachedFile {
    /// Fails with `InvalidInput` if the file system does not support direct I/O.
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        let file =
            fs::File::options().read(true).custom_flags(OFlags::DIRECT.bits().cast_signed()).open(path)?;
        let mut window = Window { buffer: vec![0; WINDOW_BYTES + ALIGNMENT], range: 0..0 };
        // Some file systems refuse only the read. Any other error is left to the reader, who may not need this block.
        match file.read_at(&mut window.aligned()[..ALIGNMENT], 0) {
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => Err(error),
            _ => Ok(Self { file, window: window.into() }),
        }
    }
}

impl File for UncachedFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let (mut window, mut filled) = (self.window.lock(), 0);
        while filled < buffer.len() {
            let at = offset + filled as u64;
            if !window.range.contains(&at) {
                window.move_to(&self.file, at)?;
            }
            let Range { start, end } = window.range;
            let count = (end.saturating_sub(at) as usize).min(buffer.len() - filled);
            if count == 0 {
                break;
            }
            buffer[filled..][..count].copy_from_slice(&window.aligned()[(at - start) as usize..][..count]);
            filled += count;
        }
        Ok(filled)
    }

    fn size_bytes(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn write_at(&self, _data: &[u8], _offset: u64) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Disk, Fs};
    use super::*;

    #[test]
    fn any_range_reads_as_it_was_written() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("file");
        let data: Vec<u8> = (0..2 * WINDOW_BYTES + 777).map(|index| (index % 251) as u8).collect();
        fs::write(&path, &data).unwrap();
        let file = Disk::default().open_uncached(&path).unwrap();
        for (offset, len) in
            [(0, 12), (4095, 2), (5, WINDOW_BYTES + 9), (data.len() - 3, 50), (data.len(), 1)]
        {
            let mut buffer = vec![0; len];
            let count = file.read_at(&mut buffer, offset as u64).unwrap();
            assert_eq!(buffer[..count], data[offset..data.len().min(offset + len)]);
        }
    }
}
