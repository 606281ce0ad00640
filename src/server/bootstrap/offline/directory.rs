//! Inspects and recovers a member's data directory while no server runs on it.

use std::io;
use std::path::{Path, PathBuf};

use kvorum_core::recovery::{Epoch, Position, Token};
use kvorum_storage::{DataDir, OpenError};

use crate::directory::store::MemberDirectory;
use crate::error::Error;
use crate::flags::Recover;
use crate::host::Host;
use crate::steps::recover;
use crate::steps::recover::Backup;

/// A data directory that this process has locked.
pub struct OfflineDirectory {
    host: Host,
    directory: MemberDirectory,
    _data: DataDir,
}

impl OfflineDirectory {
    /// Opens a data directory. `wal_dir` is the server's `--wal-dir`.
    ///
    /// # Errors
    /// [`OpenError::Held`] if a server runs on it, [`Error::Refused`] if it needs a later release, or an I/O error.
    pub fn open(data_dir: &Path, wal_dir: Option<&Path>) -> Result<OfflineDirectory, OfflineError> {
        Self::open_on(Host::default(), data_dir, wal_dir)
    }

    /// Like [`OfflineDirectory::open`], on any host.
    pub fn open_on(
        host: Host,
        data_dir: &Path,
        wal_dir: Option<&Path>,
    ) -> Result<OfflineDirectory, OfflineError> {
        let data = host.open_directory(data_dir, wal_dir)?;
        let directory =
            MemberDirectory::open(&host, data.layout()).map_err(Error::from)?.for_manual_recovery();
        directory.check_formats().map_err(Error::from)?;
        Ok(OfflineDirectory { host, directory, _data: data })
    }

    /// Fails if a server runs on the data directory. Changes no file.
    pub fn check_stopped(data_dir: &Path) -> io::Result<()> {
        DataDir::check_unlocked(data_dir)
    }

    /// Returns the directory's position. Anything that keeps a member from starting on it is reported as damage.
    pub fn position(&self) -> Position {
        let position = self.directory.inspect_data();
        match self.directory.why_unusable() {
            Some(reason) if position.is_intact() => Position { checksum: reason, ..position },
            _ => position,
        }
    }

    /// Returns the directory's epoch.
    pub fn epoch(&self) -> Epoch {
        self.directory.document().map(|document| document.epoch).unwrap_or_default()
    }

    /// Returns the token of an interrupted recovery.
    pub fn unfinished(&self) -> Option<Token> {
        Some(self.directory.document()?.recovery?.token)
    }

    /// Copies the directory to `before-NAME` inside it, and returns that path.
    ///
    /// # Errors
    /// As [`kvorum_storage::Backups::create`].
    pub fn copy(&self, name: &str) -> io::Result<PathBuf> {
        self.directory.backups().create(name)
    }

    /// Forces a new single-member cluster, or finishes an interrupted recovery. A used token has no effect.
    ///
    /// # Errors
    /// [`Error::Refused`] if the token was issued for another directory, or this one has changed since.
    pub fn begin_anew(&self, token: &Token) -> Result<(), Error> {
        match self.directory.why_unusable() {
            None => recover::run(&self.host, &self.directory, &Recover::With(token.clone()), Backup::Skip)
                .map_err(Error::from),
            Some(reason) => Err(Error::Refused(reason)),
        }
    }
}

/// Why a data directory cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum OfflineError {
    #[error(transparent)]
    Open(#[from] OpenError),
    #[error(transparent)]
    Read(#[from] Error),
}
