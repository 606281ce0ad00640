//! Deletes one backup by name. With `force`, the name can also be a chain's ID or the path of a withheld object.
//!
//! An archive restores only on top of a base backup, so deleting a backup can cost more than its own revision.
//! [`assess`] compares the history with and without it. The backups that take over are downloaded and checked first.

use std::collections::BTreeSet;
use std::path::Path;

use kvorum_core::transfer::{FailureReason as Reason, PruneResult, TransferError, Window};

use super::plan::Deletions;
use super::{Pruned, delete, mark_if_damaged, withheld};
use crate::catalog::withheld::{Summary, is_withheld};
use crate::catalog::{Backup, Catalog, Chain, Unreadable};
use crate::error::Result;
use crate::format::layout::{BACKUPS, HISTORIES, Manifest};
use crate::history::{Histories, History};
use crate::legacy::audit;
use crate::store::Store;

pub struct DeleteOptions<'a> {
    pub name: &'a str,
    /// Delete even if recoverable points are lost.
    pub force: bool,
    pub dry_run: bool,
    pub scratch_dir: &'a Path,
}

/// What deleting a backup does to its history.
#[derive(Debug, Default)]
pub(crate) struct Assessment<'a> {
    /// What can no longer be restored, each as a clause about the backup.
    pub losses: Vec<String>,
    /// The backups that take over. The losses are complete only if these are restorable.
    pub survivors: Vec<&'a Manifest>,
}

/// Returns the result and the losses that `force` accepted. Archive segments stay until the next prune.
pub async fn delete_backup(store: &Store, options: &DeleteOptions<'_>) -> Result<(Pruned, Vec<String>)> {
    let &DeleteOptions { name, force, dry_run, scratch_dir } = options;
    let mut catalog = audit::load_catalog(store, scratch_dir).await?;
    if let Err(error) = catalog.backup(name) {
        return delete_other(store, &catalog, error, options).await;
    }
    audit::check_before_deleting(store, &mut catalog, &BTreeSet::from([name.to_owned()]), scratch_dir)
        .await?;
    let mut verified = BTreeSet::new();
    let (losses, needed) = loop {
        let backup = catalog.backup(name)?;
        let Assessment { mut losses, survivors } = assess(&catalog, backup);
        if let Some(found) = Summary::of(withheld::find_for_backup(&catalog, backup, !losses.is_empty())) {
            let loss = format!("{}, so it is unknown what needs the backup", found.describe());
            if !force {
                return Err(refuse_withheld(name, &loss, &found.first.error));
            }
            losses.push(loss);
        }
        if !losses.is_empty() && !force {
            return Err(refusal(name, &losses));
        }
        let unverified = survivors.iter().copied().find(|backup| !verified.contains(&backup.info.name));
        let Some(manifest) = unverified.cloned() else {
            break (losses, Vec::from_iter(survivors.iter().map(|backup| backup.info.name.clone())));
        };
        mark_if_damaged(store, &mut catalog, &manifest, scratch_dir).await?;
        verified.insert(manifest.info.name);
    };
    if !dry_run {
        // Records the inferred histories, which the deletion could change.
        delete(store, &catalog, &Deletions::default()).await?;
        delete_manifest(store, name, if force { &[] } else { &needed }).await?;
        store.delete([catalog.backup(name)?.manifest.snapshot_path()]).await?;
    }
    Ok((deleted(name, catalog.backups.len() - 1), losses))
}

/// Deletes the manifest, and puts it back if a backup that takes over is gone by then. Of two deletions that rely on
/// each other's backup, the one that looks last sees the other's manifest missing, so at most one succeeds.
async fn delete_manifest(store: &Store, name: &str, needed: &[String]) -> Result<()> {
    let path = Manifest::path(name);
    let Some(manifest) = store.get(&path).await? else {
        return Err(Reason::BackupNotFound.error(format!("another command is deleting backup {name}")));
    };
    store.delete([path.clone()]).await?;
    for other in needed {
        let error = match store.get(&Manifest::path(other)).await {
            Ok(Some(_)) => continue,
            Ok(None) => {
                refusal(name, &[format!("another command is deleting {other}, which would replace it")])
            }
            Err(error) => error,
        };
        store.put(&path, manifest).await?;
        return Err(error);
    }
    Ok(())
}

/// Deletes what the name means if it is no readable backup's. `error` says why it is not.
async fn delete_other(
    store: &Store,
    catalog: &Catalog,
    error: TransferError,
    options: &DeleteOptions<'_>,
) -> Result<(Pruned, Vec<String>)> {
    let name = options.name;
    match catalog.unread_backups().find(|entry| entry.name == name) {
        Some(_) if error.reason == Reason::UnsupportedVersion => return Err(error),
        Some(entry) => return delete_unreadable(store, catalog, entry, options).await,
        None => {}
    }
    if let Some(chain) = catalog.all_chains().find(|chain| chain.id == name) {
        return delete_chain(store, catalog, chain, options).await;
    }
    let is_segment = |chain: &Chain| chain.segments.iter().any(|segment| segment.path(&chain.id) == name);
    let is_listed = (name.starts_with(HISTORIES)
        && catalog.withheld.iter().any(|object| object.name() == name))
        || (name.contains('/') && catalog.all_chains().any(is_segment));
    if !is_listed {
        return Err(error);
    }
    let Some(cause) = store.get(name).await.err().filter(is_withheld) else {
        return Err(
            Reason::InvalidArgument.error(format!("{name} was not deleted, because the store serves it"))
        );
    };
    let loss = format!("{name} may be intact, and a restore may need it");
    if !options.force {
        return Err(refuse_withheld(name, &loss, &cause));
    }
    if !options.dry_run {
        store.delete([name.to_owned()]).await?;
    }
    let mut result = Deletions::default().count(catalog.backups.len()).result;
    result.deleted_segments = u64::from(!name.starts_with(HISTORIES));
    Ok((Pruned { result, ..Pruned::default() }, vec![loss]))
}

async fn delete_chain(
    store: &Store,
    catalog: &Catalog,
    chain: &Chain,
    options: &DeleteOptions<'_>,
) -> Result<(Pruned, Vec<String>)> {
    let loss = format!("chain {} is an archive up to revision {}", chain.id, chain.last_revision());
    if !options.force {
        let message = format!("nothing was deleted, because {loss}; add --force to delete it anyway");
        return Err(Reason::InvalidArgument.error(message).answered_by("--force"));
    }
    let mut deletions = Deletions::default();
    deletions.delete_chain(chain);
    if !options.dry_run {
        delete(store, catalog, &deletions).await?;
    }
    Ok((Pruned { result: deletions.count(catalog.backups.len()).result, ..Pruned::default() }, vec![loss]))
}

/// Without its manifest, nothing shows what depends on a backup.
async fn delete_unreadable(
    store: &Store,
    catalog: &Catalog,
    Unreadable { name, snapshot, error, .. }: &Unreadable,
    options: &DeleteOptions<'_>,
) -> Result<(Pruned, Vec<String>)> {
    let losses = vec![format!("its manifest is unreadable ({error}) and its snapshot may be intact")];
    if !options.force && is_withheld(error) {
        return Err(refuse_withheld(name, "the store withholds its manifest", error));
    }
    if !options.force {
        return Err(refusal(name, &losses));
    }
    if !options.dry_run {
        // The manifest goes last, so that an interrupted deletion can be repeated.
        store.delete(snapshot.iter().map(|file| format!("{BACKUPS}/{name}/{file}"))).await?;
        store.delete([Manifest::path(name)]).await?;
    }
    Ok((deleted(name, catalog.backups.len()), losses))
}

fn deleted(name: &str, kept: usize) -> Pruned {
    let result = PruneResult { kept_backups: kept as u64, deleted_backups: 1, ..PruneResult::default() };
    Pruned { result, names: vec![name.to_owned()], ..Pruned::default() }
}

/// Keeps the store's reason. It offers no override after a transient error, because the next attempt may need none.
fn refuse_withheld(name: &str, problem: &str, cause: &TransferError) -> TransferError {
    let refuse = |advice: &str| {
        cause.reason.error(format!("{name} was not deleted, because {problem}. {advice}. The cause: {cause}"))
    };
    if cause.reason.is_transient() {
        return refuse("Try again");
    }
    refuse("Make it readable, or add --force to delete anyway").answered_by("--force")
}

fn refusal(name: &str, losses: &[String]) -> TransferError {
    Reason::InvalidArgument
        .error(format!(
            "backup {name} was not deleted, because {}; add --force to delete it anyway",
            losses.join(", and ")
        ))
        .answered_by("--force")
}

pub(crate) fn assess<'a>(catalog: &'a Catalog, backup: &Backup) -> Assessment<'a> {
    let (histories, info) = (Histories::of(catalog), backup.info());
    let Some(before) = histories.get(&info.history).filter(|_| backup.intact) else {
        return Assessment::default();
    };
    let mut after = before.clone();
    after.backups.retain(|other| other.info().name != info.name);

    let mut assessment = Assessment::default();
    let mut reaches_revision = None;
    for span in before.spans() {
        let next = after.bases(span).next();
        if let Some((base, _)) = next.filter(|(_, window)| window.end_revision >= info.revision) {
            reaches_revision = Some(base);
        }
        let Some((_, window)) = before.bases(span).next().filter(|(first, _)| *first == backup) else {
            continue;
        };
        assessment.survivors.extend(next.map(|(base, _)| &base.manifest));
        assessment.losses.extend(lost_window(&window, next.map(|(_, window)| window)));
    }
    match newest_good(&after).filter(|other| other.info().revision >= info.revision).or(reaches_revision) {
        Some(other) => assessment.survivors.push(&other.manifest),
        None if newest_good(&after).is_none() => {
            assessment.losses.push(format!("history {} has no other good backup", info.history));
        }
        None if backup.is_good() => {
            assessment.losses.push(format!("nothing else restores revision {} or later", info.revision));
        }
        None => assessment.survivors.extend(newest_good(&after).map(|other| &other.manifest)),
    }
    assessment
}

fn newest_good<'a>(history: &History<'a>) -> Option<&'a Backup> {
    history.backups.iter().copied().rfind(|backup| backup.is_good())
}

/// Describes the part of a window that precedes what is `left` of it.
fn lost_window(window: &Window, left: Option<Window>) -> Option<String> {
    let (revision, time) =
        left.map_or((window.end_revision, window.end_time), |left| (left.start_revision, left.start_time));
    let is_lost = left.is_none() || revision > window.start_revision || time > window.start_time;
    is_lost.then(|| {
        format!(
            "the archive needs it to restore {:.0} to {time:.0} (revisions {} to {revision})",
            window.start_time, window.start_revision
        )
    })
}
