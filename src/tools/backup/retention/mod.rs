//! Deletes a schedule's old backups, and the archive segments that only they need.
//!
//! `plan` decides for one history and those that it has replaced. Before anything is deleted, the backup that remains
//! must have been verified, and backups of Kvorum 0.2 must be shown to belong to the history. No object that
//! could change the plan may be `withheld`.

mod age;
pub(crate) mod plan;
pub(crate) mod single;
mod whole;
mod withheld;

use std::collections::BTreeSet;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::time::Duration;

use jiff::Timestamp;
use kvorum_core::transfer::{Accepted, FailureReason as Reason, PruneResult, UnrelatedHistories};

use crate::catalog::withheld::Subject;
use crate::catalog::{Catalog, infer};
use crate::error::Result;
use crate::format::layout::{self, ChainHeader, Manifest};
use crate::format::role::Declaration;
use crate::history::{Histories, enter};
use crate::legacy::audit;
use crate::progress::silent;
use crate::scanner::check_backup;
use crate::store::Store;
use plan::Deletions;
pub(crate) use plan::{ACTIVE_CHAIN_AGE, Scope};

/// An upload that has not grown for this long was left by a crash.
const STALE_UPLOAD_AGE: Duration = Duration::from_mins(10);

/// A backup is kept if either rule keeps it.
#[derive(Clone, Debug)]
pub struct Retention {
    pub schedule: String,
    pub keep_last: NonZeroUsize,
    pub keep_within: Duration,
}

pub struct PruneOptions {
    pub retention: Retention,
    /// By default, the one that the schedule wrote last.
    pub history: Option<String>,
    pub dry_run: bool,
    pub scratch_dir: PathBuf,
}

#[derive(Debug, Default)]
pub struct Pruned {
    pub result: PruneResult,
    /// The names of the deleted backups.
    pub names: Vec<String>,
    /// The histories that were left alone.
    pub unrelated: UnrelatedHistories,
}

pub async fn prune(store: &Store, options: &PruneOptions) -> Result<Pruned> {
    let PruneOptions { retention, history, dry_run, scratch_dir } = options;
    let catalog = audit::load_catalog(store, scratch_dir).await?;
    let selected = history.as_deref();
    let history = plan::current_history(&catalog, &retention.schedule, selected)
        .map_err(|error| catalog.explain(error))?;
    if selected.is_none() {
        withheld::check_choice(&catalog, &retention.schedule, &history)?;
    }
    let pruning = Pruning { store, retention, scratch: scratch_dir, dry_run: *dry_run };
    // This also removes the leftovers of failed uploads, so it runs even if the schedule has nothing.
    let pruned = pruning.run(catalog, Scope { history: &history, saved: None }).await?;
    if history.is_empty() {
        return Err(Reason::BackupNotFound.error(format!(
            "--schedule={}: the store has no backup of this schedule; `kvorumctl backup list` shows the schedules",
            retention.schedule
        )));
    }
    Ok(pruned)
}

/// Deletes every backup and chain of a history, or one chain that belongs to none.
pub async fn delete_history(
    store: &Store,
    id: &str,
    accepted: &Accepted,
    dry_run: bool,
    scratch: &Path,
) -> Result<Pruned> {
    let catalog = audit::load_catalog(store, scratch).await?;
    withheld::check_history(&catalog, id, accepted)?;
    let deletions = plan::whole_history(&catalog, id).ok_or_else(|| {
        let message = format!("the store has no history {id:?}; `kvorumctl backup list` shows the IDs");
        catalog.explain(Reason::BackupNotFound.error(message))
    })?;
    accepted.require_all(whole::find_risks(&Histories::of(&catalog), id, Timestamp::now()))?;
    if !dry_run {
        delete(store, &catalog, &deletions).await?;
        let is_declared = catalog.roles.contains_key(id) || catalog.is_role_withheld(id);
        store.delete(is_declared.then(|| Declaration::path(id))).await?;
        enter::enter_end(store, &catalog, id).await?;
    }
    Ok(Pruned { names: Vec::from_iter(deletions.names()), result: deletions.result, ..Default::default() })
}

pub(crate) struct Pruning<'a> {
    pub store: &'a Store,
    pub retention: &'a Retention,
    pub scratch: &'a Path,
    pub dry_run: bool,
}

impl Pruning<'_> {
    pub(crate) async fn run(&self, mut catalog: Catalog, scope: Scope<'_>) -> Result<Pruned> {
        let (now, mut verified) = (Timestamp::now(), BTreeSet::from_iter(scope.saved.map(str::to_owned)));
        // Each round verifies a backup or splits a history, so the plan settles.
        loop {
            let deletions = plan::plan(&catalog, self.retention, scope, now);
            withheld::check_plan(&catalog, &self.retention.schedule, scope, &deletions)?;
            let unverified = deletions.survivors.iter().find(|backup| !verified.contains(&backup.info.name));
            if let Some(manifest) = unverified.copied().cloned() {
                mark_if_damaged(self.store, &mut catalog, &manifest, self.scratch).await?;
                verified.insert(manifest.info.name);
                continue;
            }
            let names = deletions.names();
            if !audit::check_before_deleting(self.store, &mut catalog, &names, self.scratch).await? {
                break;
            }
        }
        let deletions = plan::plan(&catalog, self.retention, scope, now);
        withheld::check_plan(&catalog, &self.retention.schedule, scope, &deletions)?;
        if !self.dry_run {
            self.store.remove_stale_uploads(STALE_UPLOAD_AGE).await?;
            delete(self.store, &catalog, &deletions).await?;
            for id in &deletions.expired {
                enter::enter_end(self.store, &catalog, id).await?;
            }
        }
        let unrelated = Histories::of(&catalog).unrelated_to(scope.history);
        Ok(Pruned { names: Vec::from_iter(deletions.names()), result: deletions.result, unrelated })
    }
}

/// Marks the backup as not intact if it cannot be restored, and records if the store withholds its snapshot.
async fn mark_if_damaged(
    store: &Store,
    catalog: &mut Catalog,
    manifest: &Manifest,
    scratch: &Path,
) -> Result<()> {
    let checked = match check_backup(store, manifest, scratch, &silent()).await {
        Err(error) if error.reason == Reason::LocalIoError => return Err(error),
        checked => checked,
    };
    if catalog.classify(Subject::Snapshot { backup: manifest.info.name.clone() }, checked).is_none() {
        let unusable = catalog.backups.iter_mut().filter(|backup| backup.manifest == *manifest);
        unusable.for_each(|backup| backup.intact = false);
    }
    Ok(())
}

async fn delete(store: &Store, catalog: &Catalog, deletions: &Deletions<'_>) -> Result<()> {
    let Deletions { backups, segments, gaps, auth, rules, chains, abandoned, .. } = deletions;
    let persisted = infer::persist(store, catalog).await;
    let is_full = persisted.as_ref().is_err_and(|error| error.reason == Reason::StoreFull);
    if !is_full {
        persisted?;
    }
    // In this order, an interruption leaves no manifest without its data and nothing without an owner.
    store.delete(backups.iter().map(|backup| Manifest::path(&backup.info.name))).await?;
    store.delete(backups.iter().map(|backup| backup.snapshot_path())).await?;
    for batch in segments.chunks(10_000) {
        store.delete(batch.iter().map(|(chain, segment)| segment.path(chain))).await?;
    }
    store.delete(gaps.iter().map(|(chain, gap)| layout::gap_path(chain, gap))).await?;
    store.delete(auth.iter().map(|(chain, version)| version.path(chain))).await?;
    store.delete(rules.iter().map(|name| name.path())).await?;
    store.delete(chains.iter().map(|chain| ChainHeader::path(chain))).await?;
    store.delete(abandoned.iter().map(|&path| path.to_owned())).await?;
    if is_full { infer::persist(store, catalog).await } else { Ok(()) }
}
