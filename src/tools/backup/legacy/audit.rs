//! Compares the contents of backups of Kvorum 0.2, which have no samples in their manifests.
//!
//! `catalog::infer` cannot see a recreated cluster that passed the old one's revision before its first backup. The snapshots
//! can, but each must be downloaded. So retention compares the backups that it is about to delete, and other commands
//! compare as many of the newest as a budget allows.

use std::collections::BTreeSet;
use std::path::Path;

use jiff::Timestamp;
use kvorum_core::transfer::FailureReason as Reason;

use crate::catalog::withheld::Subject;
use crate::catalog::{Backup, Catalog};
use crate::error::Result;
use crate::format::layout::{ChainHeader, Manifest, Samples, derive_id};
use crate::format::samples::Match;
use crate::progress::silent;
use crate::scanner::scan_backup;
use crate::store::Store;

const BUDGET_BYTES: u64 = 64 << 20;
const BUDGET_BACKUPS: usize = 16;

/// Loads the catalog for a command that reads.
pub(crate) async fn load_catalog(store: &Store, scratch: &Path) -> Result<Catalog> {
    let mut catalog = Catalog::load_with_leaderships(store).await?;
    for history in histories(&catalog) {
        let mut bytes = 0;
        let newest = unsampled(&catalog, &history).rev().take(BUDGET_BACKUPS).take_while(|backup| {
            bytes += backup.info().snapshot_bytes;
            bytes <= BUDGET_BYTES
        });
        let mut manifests: Vec<_> = newest.map(|backup| backup.manifest.clone()).collect();
        manifests.reverse();
        match split_where_different(store, &mut catalog, &manifests, scratch).await {
            // A command that needs scratch space reports that itself.
            Err(error) if error.reason == Reason::LocalIoError => break,
            result => result?,
        };
    }
    Ok(catalog)
}

/// Compares each of the named backups with the next one, and returns whether that found another history.
pub(crate) async fn check_before_deleting(
    store: &Store,
    catalog: &mut Catalog,
    names: &BTreeSet<String>,
    scratch: &Path,
) -> Result<bool> {
    let mut is_split = false;
    for history in histories(catalog) {
        let (mut manifests, mut follows_named) = (Vec::new(), false);
        for backup in unsampled(catalog, &history) {
            let is_named = names.contains(&backup.info().name);
            manifests.extend((is_named || follows_named).then(|| backup.manifest.clone()));
            follows_named = is_named;
        }
        is_split |= split_where_different(store, catalog, &manifests, scratch).await?;
    }
    Ok(is_split)
}

fn histories(catalog: &Catalog) -> BTreeSet<String> {
    catalog.backups.iter().map(|backup| backup.info().history.clone()).collect()
}

fn unsampled<'a>(catalog: &'a Catalog, history: &'a str) -> impl DoubleEndedIterator<Item = &'a Backup> {
    let own = catalog.backups.iter().filter(move |backup| backup.info().history == history);
    own.filter(|backup| backup.manifest.samples.is_none() && backup.intact)
}

/// `manifests` are of one history, oldest first.
async fn split_where_different(
    store: &Store,
    catalog: &mut Catalog,
    manifests: &[Manifest],
    scratch: &Path,
) -> Result<bool> {
    if manifests.len() < 2 {
        return Ok(false);
    }
    let (mut previous, mut samples, mut is_split) = (None::<&Manifest>, Samples::default(), false);
    for manifest in manifests {
        let scan = match scan_backup(store, manifest, Some(&samples), scratch, &silent()).await {
            Err(error) if error.reason.is_transient() || error.reason == Reason::LocalIoError => {
                return Err(error);
            }
            scan => catalog.classify(Subject::Snapshot { backup: manifest.info.name.clone() }, scan),
        };
        // A damaged backup shows nothing about the others.
        let Some(scan) = scan else { continue };
        if let Some(last) = previous.filter(|_| scan.compare(&samples) == Match::Differs) {
            split_after(catalog, last);
            is_split = true;
        }
        (previous, samples) = (Some(manifest), scan.samples);
    }
    Ok(is_split)
}

/// Moves a backup, and the objects of its history that are older, into a new history.
fn split_after(catalog: &mut Catalog, last: &Manifest) {
    let (old, new) = (&last.info.history, derive_id(&[&last.snapshot_path(), "last"]));
    let mut reassign = |path: String, history: &mut String, time: Timestamp| {
        if history == old && time <= last.info.time {
            history.clone_from(&new);
            catalog.inferred.insert(path, new.clone());
        }
    };
    for Backup { manifest, .. } in
        catalog.backups.iter_mut().filter(|backup| backup.manifest.samples.is_none())
    {
        reassign(manifest.snapshot_path(), &mut manifest.info.history, manifest.info.time);
    }
    for chain in &mut catalog.chains {
        reassign(ChainHeader::path(&chain.id), &mut chain.header.history, chain.header.start_time);
    }
}
