//! Adds entries to the succession record of a store, for a save, an archiver or a declaration.

use std::collections::BTreeSet;
use std::path::Path;

use bytes::Bytes;
use jiff::Timestamp;
use kvorum_core::transfer::FailureReason as Reason;

use super::identify::{Origin, RELATIVES_MAX, Source};
use super::standing::verb_of;
use super::{Histories, History};
use crate::catalog::{Backup, Catalog, infer};
use crate::error::Result;
use crate::format::entry::{Entry, Verb};
use crate::format::layout::{self, Ancestor, Manifest};
use crate::format::role::{Declaration, Role};
use crate::legacy::audit;
use crate::store::Store;
use crate::succession::{Claim, Writer};

/// Limits the earlier entries and the revisions of other histories in one manifest.
const REPEATED_MAX: usize = 512;

/// Completes a new manifest with its history's entries. The cluster must have been read after the catalog.
pub(crate) fn enter_backup(
    catalog: &Catalog,
    manifest: &mut Manifest,
    source: &Source<'_>,
    acknowledged: &BTreeSet<String>,
) {
    let id = manifest.info.history.clone();
    let before = Histories::of(catalog);
    let mut others = Vec::from_iter(before.iter().filter(|other| other.id != id).map(History::summary));
    others.sort_by_key(|summary| summary.time);
    manifest.seen =
        others.into_iter().rev().take(REPEATED_MAX).map(|other| (other.id, other.revision)).collect();
    let mut own = Vec::from_iter(before.succession().entries_of(&id).cloned());
    let is_first = own.is_empty();
    own.extend(is_first.then(|| Entry::new(before.succession().next_number(), &id, Verb::Begins)));
    manifest.succession = own.iter().map(Entry::to_string).collect();

    let mut catalog = catalog.clone();
    catalog.backups.push(Backup { manifest: manifest.clone(), intact: true, modified: Timestamp::now() });
    let histories = Histories::of(&catalog);
    let Some(history) = histories.get(&id) else { return };
    let writer = Writer {
        is_suspect: manifest.info.suspect.is_some(),
        acknowledged: acknowledged.clone(),
        ..describe_writer(&histories, history, source)
    };
    let added = histories.succession().record(&writer);
    let taken_over = added.iter().filter(|entry| matches!(entry.verb, Verb::Assumes | Verb::Replaces));
    let taken_over = Vec::from_iter(taken_over.filter(|_| !writer.restored_from.is_empty()));
    if is_first && manifest.role != Some(Role::Copy) {
        tell_earlier_releases(manifest, &histories, history, &taken_over);
    }
    manifest.succession = choose_repeated(own, added).iter().map(Entry::to_string).collect();
}

/// Keeps the first entry, which marks the history as recorded, and the newest ones. It keeps all that are `added`, because
/// the store gets them from the manifest.
fn choose_repeated(mut own: Vec<Entry>, added: Vec<Entry>) -> Vec<Entry> {
    own.drain(1..own.len().saturating_sub(REPEATED_MAX).max(1));
    own.extend(added);
    own
}

fn describe_writer(histories: &Histories<'_>, history: &History<'_>, source: &Source<'_>) -> Writer {
    let parents = histories.parents(history);
    let select = |is_selected: &dyn Fn(&Ancestor, &History<'_>) -> bool| -> BTreeSet<String> {
        let stored = parents
            .iter()
            .filter(|fork| histories.get(&fork.history).is_some_and(|old| is_selected(fork, old)));
        stored.map(|fork| fork.history.clone()).collect()
    };
    let own = history.timeline();
    let is_same_epoch = |old: &History<'_>| own.may_equal(&old.timeline());
    let is_recovered = |old: &History<'_>| {
        let timeline = old.timeline();
        timeline.cluster_id == own.cluster_id
            && !timeline.epoch.is_empty()
            && timeline.epoch != own.epoch
            && (timeline.incarnation.is_empty() || history.has_volumes_of(old))
    };
    let restored_from = match source.origin {
        _ if !histories.is_restored(history) => BTreeSet::new(),
        Origin::Restored(ancestor) => BTreeSet::from([ancestor.history.clone()]),
        Origin::Imported { cluster_id: None, .. } => select(&|fork, _| fork.revision > 0),
        Origin::Imported { .. } | Origin::Older { .. } | Origin::Empty => BTreeSet::new(),
    };
    Writer {
        id: history.id.to_owned(),
        succeeds: select(&|fork, old| fork.migrated || (is_same_epoch(old) && !fork.cloned)),
        volumes_of: select(&|fork, old| {
            fork.cloned || (is_recovered(old) && !restored_from.contains(old.id))
        }),
        restored_from,
        claim: source.claim,
        is_away: source.away_at.is_some(),
        ..Writer::default()
    }
}

/// Kvorum 0.7 reads no entries. It follows a restore that has the role `Replacement` and names its predecessors.
fn tell_earlier_releases(
    manifest: &mut Manifest,
    histories: &Histories<'_>,
    history: &History<'_>,
    taken_over: &[&Entry],
) {
    let succession = histories.succession();
    let is_original =
        |entry: &&&Entry| succession.ids().all(|other| !succession.is_copy_of(&entry.other, other));
    let last = Vec::from_iter(taken_over.iter().filter(is_original).map(|entry| entry.other.as_str()));
    if last.is_empty() {
        return;
    }
    manifest.role = Some(Role::Replacement);
    let seen_time = histories.parents(history).first().and_then(|fork| fork.seen_time);
    let is_replaced = |id: &str| last.iter().any(|new| *new == id || succession.replaces(new, id));
    for other in histories.iter().filter(|other| is_replaced(other.id)) {
        let is_named = manifest.continues.iter().any(|fork| fork.history == other.id);
        if !is_named && manifest.continues.len() < RELATIVES_MAX {
            let seen_revision = other.summary().revision;
            let history = other.id.to_owned();
            manifest.continues.push(Ancestor { history, seen_revision, seen_time, ..Ancestor::default() });
        }
    }
}

/// Returns the entries of a history whose cluster has been found to serve after the catalog was read.
pub(crate) fn find_outlived(histories: &Histories<'_>, id: &str) -> Vec<Entry> {
    histories.succession().record(&Writer { id: id.to_owned(), ..Writer::default() })
}

/// Stores `added`, and the entries that so far only manifests or declaration documents hold. It also stores those that
/// were inferred for the history `id`. The catalog gets all of them.
pub(crate) async fn store_entries(
    store: &Store,
    catalog: &mut Catalog,
    id: &str,
    added: Vec<Entry>,
) -> Result<()> {
    let histories = Histories::of(catalog);
    let known =
        histories.succession().entries().iter().filter(|entry| entry.number > 0 || entry.history == id);
    let mut missing: Vec<_> =
        known.filter(|entry| !catalog.entries.contains(entry)).cloned().chain(added).collect();
    // An ID from a damaged manifest must not become a path.
    missing.retain(|entry| Entry::parse(&entry.to_string()).as_ref() == Some(entry));
    // Until `Begins` is stored, readers still infer the other entries.
    missing.sort_by_key(|entry| (entry.number, entry.verb == Verb::Begins));
    for entry in missing {
        store.put(&entry.path(), Bytes::new()).await?;
        catalog.entries.insert(entry);
    }
    Ok(())
}

/// Sets or changes the role of a history.
pub async fn declare(store: &Store, id: &str, role: Role, scratch: &Path) -> Result<Declaration> {
    declare_in(store, &mut audit::load_catalog(store, scratch).await?, id, role).await
}

pub(crate) async fn declare_in(
    store: &Store,
    catalog: &mut Catalog,
    id: &str,
    role: Role,
) -> Result<Declaration> {
    let histories = Histories::of(catalog);
    let history = histories.get(id).ok_or_else(|| {
        catalog.explain(Reason::BackupNotFound.error(format!(
            "the store has no history {id:?}; take a backup of the cluster, and find its ID with `kvorumctl backup list`"
        )))
    })?;
    let is_inferred = catalog.inferred.values().any(|inferred| inferred == id);
    // A declaration names the other histories, so the next attempt may find more of them.
    catalog.require_served("nothing was declared", |object| {
        (is_inferred && catalog.may_change_inference(object))
            || (object.is_document() && object.is_transient())
    })?;
    let mut entries = histories.succession().declare(id, verb_of(role));
    let Some(number) = entries.first().map(|entry| entry.number) else {
        return Err(Reason::InvalidArgument.error(format!(
            "history {id} cannot be a {}, because every other history in the store is its copy or its successor; \
             declare that history instead",
            role.as_str()
        )));
    };
    let of: Vec<_> = entries.iter().map(|entry| entry.other.clone()).collect();
    let declaration = Declaration { history: id.to_owned(), role, of };
    infer::persist(store, catalog).await?;
    // Kvorum 0.7 applies the document to the history's predecessors.
    let mut stored = history.declared;
    if declaration.of.iter().any(|other| history.predecessors().contains(other.as_str())) {
        match store.put(&Declaration::path(id), layout::encode(&declaration)).await {
            Ok(()) => stored = Some(role),
            // A write-once bucket keeps the first document.
            Err(error) if stored.is_some() && !error.reason.is_transient() => {}
            Err(error) => return Err(error),
        }
    }
    entries.extend(stored.map(|role| Entry::new(number, id, Verb::Adopts).about(role.as_str(), 0)));
    store_entries(store, catalog, id, entries).await?;
    catalog.roles.extend(stored.map(|role| (id.to_owned(), role)));
    Ok(declaration)
}

/// Records that a history was deleted, if entries name it.
pub(crate) async fn enter_end(store: &Store, catalog: &Catalog, id: &str) -> Result<()> {
    let histories = Histories::of(catalog);
    let succession = histories.succession();
    if !succession
        .entries()
        .iter()
        .any(|entry| entry.other == id || (entry.history == id && entry.number > 0))
    {
        return Ok(());
    }
    let end = Entry::new(succession.next_number(), id, Verb::Ends);
    store_entries(store, &mut catalog.clone(), id, vec![end]).await
}

impl Claim {
    pub(crate) fn of(role: Role, is_declared: bool) -> Self {
        match role {
            Role::Replacement if is_declared => Self::Replacement,
            Role::Replacement => Self::AssumedReplacement,
            Role::Copy => Self::Copy,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_manifest_drops_only_entries_that_an_earlier_one_has() {
        let entries = |numbers: std::ops::Range<u64>| {
            Vec::from_iter(numbers.map(|number| Entry::new(number, "a", Verb::Acknowledges)))
        };
        let expected = [entries(0..1), entries(600 - REPEATED_MAX as u64..2000)].concat();
        assert_eq!(choose_repeated(entries(0..600), entries(600..2000)), expected);
    }
}
