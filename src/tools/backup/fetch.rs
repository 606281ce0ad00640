//! Writes a backup as a plain etcd snapshot. It needs no cluster, and after a failure the output stays as it was.

use std::fs::File;
use std::io;
use std::path::Path;

use kvorum_core::transfer::{Accepted, BackupInfo, FailureReason as Reason, TransferError};
use kvorum_snapshot::Checksum;
use kvorum_transfer::load::blocking;
use tempfile::NamedTempFile;

use crate::encryption::Identities;
use crate::error::Result;
use crate::format::tenants;
use crate::legacy::audit;
use crate::progress::Progress;
use crate::restore::caveat::SKIPPED_WITHHELD;
use crate::restore::withheld::{self, Purpose};
use crate::restore::{Selection, access, served};
use crate::snapshot_file::{SnapshotFile, scan_failed, write_snapshot};
use crate::store::Store;

/// Fetches the named or newest backup. The result has the size of the file. Also returns a warning if the file lacks a
/// part of the backup, or withheld objects were skipped.
pub async fn fetch(
    store: &Store,
    selection: &Selection,
    accepted: &Accepted,
    output: &Path,
    progress: &Progress,
) -> Result<(BackupInfo, Option<String>)> {
    let output = Output::new(output)?;
    let mut catalog = audit::load_catalog(store, output.directory).await?;
    let plan = served::prepare(store, &mut catalog, selection, Purpose::Fetch).await?;
    let manifest = &plan.base;
    let skipped = withheld::find(&catalog, selection, &plan, Purpose::Fetch);
    let risks = [access::assess_file(&catalog, manifest), withheld::assess(&skipped, &plan)?];
    accepted.require_all(risks.into_iter().flatten())?;
    let file = output.create()?;
    // A mounted bucket cannot open a file by its name while that is being written.
    let handle = file.as_file().try_clone().map_err(|error| output.failed(&error))?;
    write_snapshot(store, manifest, handle, progress).await?;
    let snapshot_bytes = output.persist(file).map_err(|error| output.failed(&error))?;
    let warning = tenants::are_held(manifest).then(|| {
        format!(
            "snapshots hold no tenant limits, so {} lacks those of the backup; to keep them, restore from the store \
             with `kvorumctl backup restore`",
            output.path.display()
        )
    });
    let warnings = (!skipped.is_empty()).then(|| SKIPPED_WITHHELD.to_owned()).into_iter().chain(warning);
    let info = BackupInfo { snapshot_bytes, ..manifest.info.clone() };
    Ok((info, warnings.reduce(|first, next| first + ". Also, " + &next)))
}

/// Does the same for a backup's object that has left its store. The result has only its path, revision and size.
pub async fn fetch_file(
    path: &str,
    identities: &Identities,
    output: &Path,
    progress: &Progress,
) -> Result<BackupInfo> {
    let output = Output::new(output)?;
    let (snapshot, _) = SnapshotFile::from_file(path, identities, output.directory, progress).await?;
    let plain = snapshot.path();
    let summary = blocking(move || kvorum_snapshot::summarize(&plain, Checksum::Require, &|_, _| {})).await;
    let revision = summary.map_err(|error| scan_failed(path, error.error))?.revision;
    let mut file = output.create()?;
    let copied = File::open(snapshot.path()).and_then(|mut plain| io::copy(&mut plain, file.as_file_mut()));
    let snapshot_bytes = copied.and_then(|_| output.persist(file)).map_err(|error| output.failed(&error))?;
    Ok(BackupInfo { name: path.to_owned(), revision, snapshot_bytes, ..BackupInfo::default() })
}

struct Output<'a> {
    path: &'a Path,
    directory: &'a Path,
}

impl<'a> Output<'a> {
    fn new(path: &'a Path) -> Result<Self> {
        // The final rename must not replace a link, a device or a pipe.
        if path.symlink_metadata().is_ok_and(|metadata| !metadata.is_file()) {
            return Err(
                Reason::InvalidArgument.error(format!("--output={}: use a regular file", path.display()))
            );
        }
        let directory =
            path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
        Ok(Self { path, directory })
    }

    fn create(&self) -> Result<NamedTempFile> {
        tempfile::Builder::new()
            .suffix(".part")
            .tempfile_in(self.directory)
            .map_err(|error| self.failed(&error))
    }

    /// Returns the file's size.
    fn persist(&self, file: NamedTempFile) -> io::Result<u64> {
        file.as_file().sync_all()?;
        let size = file.persist(self.path)?.metadata()?.len();
        File::open(self.directory)?.sync_all().map(|()| size)
    }

    fn failed(&self, error: &io::Error) -> TransferError {
        Reason::LocalIoError.error(format!("cannot write {}: {error}", self.path.display()))
    }
}
