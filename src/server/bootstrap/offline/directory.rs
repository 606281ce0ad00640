//! A member's disk while no server runs on it, for tools: where it stands, and beginning anew from it.

use std::io;
use std::path::{Path, PathBuf};

use kvorum_client::Names;
use kvorum_core::recovery::{Epoch, Position, Token};
use kvorum_storage::{DataDir, OpenError};

use super::error::Error;
use super::first_start::Recover;
use super::local_member::LocalMember;
use super::recover::{self, Copies};

/// A disk held by this process.
pub struct Offline {
    local: LocalMember,
    _data: DataDir,
}

impl Offline {
    /// Opens the data folder of a member, and its log's where that lies elsewhere (`--wal-dir`).
    ///
    /// # Errors
    /// [`OpenError::Held`] while a server runs on it, [`Error::Refused`] for a disk that needs a later release, and
    /// what cannot be read.
    pub fn open(data_dir: &Path, wal_dir: Option<&Path>) -> Result<Offline, OfflineError> {
        let data = DataDir::open(data_dir, wal_dir)?;
        let local = LocalMember::open(&data, Names::default()).map_err(Error::from)?;
        local.check_formats().map_err(Error::from)?;
        Ok(Offline { local, _data: data })
    }

    /// Fails if a server runs on the data directory. Changes no file.
    #[doc(hidden)]
    pub fn check_stopped(data_dir: &Path) -> io::Result<()> {
        DataDir::check_unlocked(data_dir)
    }

    /// Where the disk stands. What keeps a member from starting on it is told as what is wrong with the disk.
    pub fn position(&self) -> Position {
        let position = self.local.inspect_data();
        match self.local.unfit() {
            Some(reason) if position.is_whole() => Position { checksum: reason, ..position },
            _ => position,
        }
    }

    /// Which life of the cluster the disk belongs to.
    pub fn epoch(&self) -> Epoch {
        self.local.document().map(|document| document.epoch).unwrap_or_default()
    }

    /// The token by which this disk was to begin anew, where that has not ended yet.
    pub fn unfinished(&self) -> Option<Token> {
        Some(self.local.document()?.recovery?.token)
    }

    /// Copies all that is on this disk into a folder `before-NAME` within it, and says where that is.
    ///
    /// # Errors
    /// As [`kvorum_storage::Original::copy`].
    pub fn copy(&self, name: &str) -> io::Result<PathBuf> {
        self.local.original().copy(name)
    }

    /// Begins the cluster anew on this disk, alone, or ends what was begun; a token that was used already does nothing.
    ///
    /// # Errors
    /// [`Error::Refused`] when the token was made for another disk or another state of this one.
    pub fn begin_anew(&self, token: &Token) -> Result<(), Error> {
        match self.local.unfit() {
            None => recover::carry_out(&self.local, &Recover::With(token.clone()), Copies::No)
                .map_err(Error::from),
            Some(reason) => Err(Error::Refused(reason)),
        }
    }
}

/// Why a disk cannot be looked at.
#[derive(Debug, thiserror::Error)]
pub enum OfflineError {
    #[error(transparent)]
    Open(#[from] OpenError),
    #[error(transparent)]
    Read(#[from] Error),
}
