//! Released names that Kvorum no longer uses.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::checkpoint::{CheckpointFile, Checkpoints, Position};
use crate::copy::Original;
use crate::fs::Disk;

impl Checkpoints {
    #[deprecated(since = "0.6.0", note = "use `read_only` and `latest`")]
    pub fn look_at(folder: &Path) -> io::Result<Option<CheckpointFile>> {
        Self::read_only(folder).latest()
    }

    #[deprecated(since = "0.6.0", note = "use `read_only` and `newest_passing`")]
    pub fn newest_whole_at(folder: &Path) -> io::Result<Option<CheckpointFile>> {
        Self::read_only(folder).newest_passing(|_| Ok(()))
    }

    #[deprecated(since = "0.6.0", note = "use `read_only` and `drop_newer`")]
    pub fn drop_newer_at(folder: &Path, kept: Option<Position>) -> io::Result<()> {
        Self::read_only(folder).drop_newer(kept)
    }
}

impl Original<'_> {
    #[deprecated(since = "0.6.0", note = "use `Backups::create`")]
    pub fn copy(&self, name: &str) -> io::Result<PathBuf> {
        self.on(&Disk::default()).create(name)
    }

    #[deprecated(since = "0.6.0", note = "use `Backups::create_if_space_allows`")]
    pub fn copy_if_there_is_room(&self, name: &str) -> io::Result<Option<PathBuf>> {
        self.on(&Disk::default()).create_if_space_allows(name)
    }

    #[deprecated(since = "0.6.0", note = "use `Backups::remove_older_than`")]
    pub fn drop_copy_after(&self, age: Duration) -> io::Result<()> {
        self.on(&Disk::default()).remove_older_than(age)
    }

    #[deprecated(since = "0.6.0", note = "use `Backups::exist`")]
    pub fn has_copy(&self) -> bool {
        self.on(&Disk::default()).exist()
    }
}
