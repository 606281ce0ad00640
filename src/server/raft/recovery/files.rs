//! The location of a stopped member's Raft storage, on a real or a simulated file system.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, mpsc};

use kvorum_storage::fs::{Disk, Fs};
use kvorum_storage::wal::{Options, Record, Recovered, Wal};
use kvorum_storage::{Checkpoints, ReadOnly};

/// The WAL and the checkpoints of a member on which Raft is not running. Each file of this part adds its methods.
#[derive(Clone)]
pub struct RaftFiles {
    pub fs: Arc<dyn Fs>,
    pub wal: PathBuf,
    pub snap: PathBuf,
}

impl RaftFiles {
    pub fn on_disk(wal: &Path, snap: &Path) -> Self {
        Self { fs: Arc::new(Disk::default()), wal: wal.to_owned(), snap: snap.to_owned() }
    }

    pub fn read_only(wal: &Path, snap: &Path) -> Self {
        Self { fs: Arc::new(ReadOnly), ..Self::on_disk(wal, snap) }
    }

    /// Returns whether there is a checkpoint file, intact or not.
    pub fn has_checkpoint(&self) -> io::Result<bool> {
        Ok(!self.checkpoints().read_fronts(0)?.is_empty())
    }

    pub(super) fn checkpoints(&self) -> Checkpoints {
        Checkpoints::existing_on(Arc::clone(&self.fs), &self.snap)
    }
}

/// Opens a WAL, and durably appends one batch on the caller's thread.
pub(super) fn append(
    fs: Arc<dyn Fs>,
    directory: &Path,
    records: impl FnOnce(Recovered) -> io::Result<Vec<Record>>,
) -> io::Result<()> {
    let (wal, recovered, mut batcher) = Wal::open_without_thread(fs, directory, Options::default(), || {})?;
    let (report, result) = mpsc::channel();
    wal.append(records(recovered)?, move |written| drop(report.send(written)));
    while batcher.collect().is_some() {
        batcher.write_batch();
    }
    result.try_recv().map_err(io::Error::other)?
}
