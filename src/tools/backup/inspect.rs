//! Lists, verifies and downloads backups. None of this needs a cluster or write access.

use std::fs::File;
use std::path::Path;
use std::pin::pin;

use futures::TryStreamExt;
use kvorum_core::transfer::{BackupInfo, FailureReason as Reason, Window};
use serde::Serialize;

use crate::archive::segment;
use crate::catalog::Catalog;
use crate::restore::plan;
use crate::{Progress, Result, Store, download};

#[derive(Debug, Serialize)]
pub struct Listing {
    /// Oldest first.
    pub backups: Vec<ListedBackup>,
    pub windows: Vec<ListedWindow>,
    /// The errors of documents that cannot be read.
    pub warnings: Vec<String>,
}

#[derive(Debug, Serialize)]
pub struct ListedBackup {
    #[serde(flatten)]
    pub info: BackupInfo,
    /// The snapshot exists and has the recorded size.
    pub intact: bool,
}

#[derive(Debug, Serialize)]
pub struct ListedWindow {
    pub chain: String,
    pub schedule: String,
    #[serde(flatten)]
    pub window: Window,
}

#[derive(Debug, Serialize)]
pub struct Verification {
    pub backup: BackupInfo,
    pub segments: usize,
    /// The last revision that was verified.
    pub revision: i64,
}

pub async fn list(store: &Store, schedule: Option<&str>) -> Result<Listing> {
    let catalog = Catalog::load(store).await?.restrict_to(schedule);
    let windows = catalog.windows().into_iter().map(|(chain, window)| ListedWindow {
        chain: chain.id.clone(),
        schedule: chain.header.schedule.clone(),
        window,
    });
    let backups = catalog.backups.iter();
    Ok(Listing {
        backups: backups
            .map(|backup| ListedBackup { info: backup.info().clone(), intact: backup.intact })
            .collect(),
        windows: windows.collect(),
        warnings: catalog.unreadable.iter().map(|entry| entry.error.to_string()).collect(),
    })
}

/// Reads and checks everything that a restore with the same arguments would read.
pub async fn verify(
    store: &Store,
    selection: &crate::Selection,
    progress: &Progress,
) -> Result<Verification> {
    let catalog = Catalog::load(store).await?.restrict_to(selection.schedule.as_deref());
    let plan = plan::choose(&catalog, selection.backup.as_deref(), selection.target)?;
    download::read_backup(store, &plan.base, std::io::sink(), progress).await?;
    let mut revision = plan.base.info.revision;
    let mut segments = pin!(segment::read_all(store, &plan.chain, &plan.segments, progress));
    while let Some(segment) = segments.try_next().await? {
        let included = segment.records.iter().filter(|record| selection.target.includes(record));
        revision = included.fold(revision, |revision, record| revision.max(record.revision));
    }
    Ok(Verification { backup: plan.base.info.clone(), segments: plan.segments.len(), revision })
}

/// Saves the named or newest backup as a plain etcd snapshot. If this fails, `output` stays as it was.
pub async fn fetch(
    store: &Store,
    name: Option<&str>,
    schedule: Option<&str>,
    output: &Path,
    progress: &Progress,
) -> Result<BackupInfo> {
    let failed = |error| Reason::LocalIoError.error(format!("cannot write {}: {error}", output.display()));
    // The final rename must not replace a link, a device or a pipe.
    if output.symlink_metadata().is_ok_and(|metadata| !metadata.is_file()) {
        return Err(
            Reason::InvalidArgument.error(format!("--output={}: use a regular file", output.display()))
        );
    }
    let catalog = Catalog::load_backups(store).await?.restrict_to(schedule);
    let manifest = &catalog.backup(name)?.manifest;
    let directory = output.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let file = tempfile::Builder::new().suffix(".part").tempfile_in(directory).map_err(failed)?;
    download::read_backup(store, manifest, file.reopen().map_err(failed)?, progress).await?;
    file.as_file().sync_all().map_err(failed)?;
    file.persist(output).map_err(|error| failed(error.error))?;
    File::open(directory).and_then(|directory| directory.sync_all()).map_err(failed)?;
    Ok(manifest.info.clone())
}
