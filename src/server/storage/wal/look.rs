//! Reads the log of a stopped member without changing it.

use std::io;
use std::ops::Range;
use std::path::Path;

use super::error::Error;
use super::index::Index;
use super::record::{Entry, Recovered};
use super::{recovery, salvage};
use crate::fs::{Disk, Fs};

/// A log that is only looked at: nothing in its folder changes, and nobody can write to it through this.
pub struct Look {
    index: Index,
    pub recovered: Recovered,
    /// What ended the reading before the log did; what was read comes before it.
    pub damage: Option<Error>,
}

impl Look {
    /// Reads the log in `folder`; a folder that is not there holds nothing.
    ///
    /// # Errors
    /// [`Error::Io`] or [`Error::UnsupportedVersion`].
    pub fn at(folder: &Path) -> Result<Look, Error> {
        Self::on(&Disk::default(), folder)
    }

    pub fn on(fs: &dyn Fs, folder: &Path) -> Result<Look, Error> {
        let (index, damage) = recovery::look(fs, folder)?;
        Ok(Look { recovered: index.recovered(), index, damage })
    }

    /// What can be read of a damaged log, also behind the damage: parts without a gap, in the order in which they
    /// were written, and at last one without entries. Entries that were purged are among them where they are there
    /// still; what was purged is not told.
    ///
    /// # Errors
    /// What keeps the files from being read.
    pub fn pieces(fs: &dyn Fs, folder: &Path) -> io::Result<Vec<Look>> {
        let pieces = salvage::pieces(fs, folder)?;
        let look = |index: Index| Look { recovered: index.recovered(), index, damage: None };
        Ok(pieces.into_iter().map(look).collect())
    }

    /// As [`Wal::terms`](super::Wal::terms).
    pub fn terms(&self) -> Vec<(u64, u64)> {
        self.index.terms()
    }

    /// As [`Wal::read`](super::Wal::read).
    pub fn read(&self, range: Range<u64>, bytes_max: usize) -> io::Result<Vec<Entry>> {
        self.index.locate(range, bytes_max).load()
    }
}
