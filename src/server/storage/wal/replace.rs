//! Another log in the place of a damaged one, in the same folder, whenever power is lost.
//!
//! Its segments are numbered on from the old ones. While it is written, `N.unfinished` says that those from N on do not
//! count; it becomes `N.begin` when all of it is durable, and from then on only they do. The next opening removes what
//! does not count, and then what says so.

use std::io;
use std::path::Path;
use std::sync::Arc;

use super::files::{BEGIN_SUFFIX, UNFINISHED_SUFFIX};
use super::handle::Wal;
use super::index::Index;
use super::options::Options;
use super::record::Record;
use super::recovery::{Scan, tidy};
use crate::fs::Fs;

impl Wal {
    /// Puts a log that holds these records in the place of the one in `folder`, on which no log may be open; durable
    /// when this returns. A crash before that leaves the old one.
    ///
    /// # Errors
    /// What `records` give, and what cannot be read or written.
    pub fn replace(
        fs: Arc<dyn Fs>,
        folder: &Path,
        records: impl Iterator<Item = io::Result<Vec<Record>>>,
    ) -> io::Result<()> {
        replace(fs, folder, records)
    }
}

/// Writes a log that holds these records; durable when this returns.
///
/// # Errors
/// What cannot be read or written; the old log is then as it was.
fn replace(
    fs: Arc<dyn Fs>,
    folder: &Path,
    records: impl Iterator<Item = io::Result<Vec<Record>>>,
) -> io::Result<()> {
    let files = tidy(&*fs, folder)?;
    let first = files.next_sequence();
    let marker = |suffix| folder.join(format!("{first:016x}{suffix}"));
    fs.create(&marker(UNFINISHED_SUFFIX))?;
    fs.sync_folder(folder)?;
    // The watermark must not move before the new log counts. The member upgrades that log when it starts.
    let empty = Scan { index: Index::default(), next_sequence: first, spares: files.spares };
    let log = Wal::start(Arc::clone(&fs), folder, Options::default(), empty)?;
    for records in records {
        log.write(records?)?;
    }
    drop(log);
    fs.rename(&marker(UNFINISHED_SUFFIX), &marker(BEGIN_SUFFIX))?;
    fs.sync_folder(folder)
}
