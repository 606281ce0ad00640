//! A ballast file reserves disk space. The member deletes it if something else has filled the volume, so that it
//! can still start and commit alarms, deletes and compactions.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use rustix::fs::{FallocateFlags, fallocate};

use super::fs::{Disk, Fs, Space};

pub(super) const BALLAST_FILE: &str = "ballast";

/// The ballast file of one directory, whether or not it exists.
#[derive(Clone, Debug)]
pub struct Ballast {
    directory: PathBuf,
}

impl Ballast {
    pub fn new(directory: &Path) -> Self {
        Self { directory: directory.to_owned() }
    }

    /// Returns the size of the file on a volume.
    pub fn size_bytes(space: Space) -> u64 {
        (space.total / 16).min(16 << 20)
    }

    /// Returns the size of the file, or 0 if it does not exist.
    pub fn allocated_bytes(&self) -> u64 {
        fs::metadata(self.path()).map_or(0, |file| file.len())
    }

    /// Allocates the file if that leaves `keep_free` bytes.
    pub fn restore(&self, keep_free: u64) -> io::Result<()> {
        let space = Disk::default().space(&self.directory)?;
        let bytes = Self::size_bytes(space);
        if self.allocated_bytes() >= bytes || space.free < keep_free + bytes {
            return Ok(());
        }
        match fallocate(File::create(self.path())?, FallocateFlags::empty(), 0, bytes) {
            Err(rustix::io::Errno::OPNOTSUPP) => Disk::default().open(&self.path())?.write_zeros(0..bytes),
            result => Ok(result?),
        }
    }

    /// Deletes the file. Returns whether it existed.
    pub fn release(&self) -> bool {
        // XFS frees the blocks of an unlinked file in the background, but truncates at once.
        let is_released = File::options().write(true).truncate(true).open(self.path()).is_ok()
            && fs::remove_file(self.path()).is_ok();
        if is_released {
            tracing::warn!(path = %self.path().display(), "deleted the ballast file because the volume is full");
        }
        is_released
    }

    /// Deletes the file if the volume has almost no free space.
    pub fn release_if_full(&self) {
        if Disk::default().space(&self.directory).is_ok_and(|space| space.free < Self::size_bytes(space) / 2)
        {
            self.release();
        }
    }

    fn path(&self) -> PathBuf {
        self.directory.join(BALLAST_FILE)
    }
}
