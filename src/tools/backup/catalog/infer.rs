//! Finds the histories of backups and chains that name none, because Kvorum 0.2 wrote them.
//!
//! Objects with one cluster ID and epoch are taken in order of time. A revision that goes back shows a recreated
//! cluster, and starts a new history. The result is stored before anything is deleted, because it depends on the
//! objects that are left.

use std::collections::BTreeMap;

use jiff::{SignedDuration, Timestamp};

use super::Catalog;
use crate::error::Result;
use crate::format::layout::{self, Assignments, ChainHeader, derive_id};
use crate::store::Store;

/// Two backups that ran at once may have their revisions and times in opposite order.
const CONCURRENT_WITHIN: SignedDuration = SignedDuration::from_secs(2);
/// Keeps a document below the size that the catalog reads.
const ASSIGNMENTS_PER_DOCUMENT: usize = 2000;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Event {
    ChainStart(usize),
    Backup(usize),
    ChainEnd(usize),
}

/// Fills in every missing history from the stored assignments, or else by inference.
pub(crate) fn assign_histories(catalog: &mut Catalog) {
    let mut documents: Vec<_> = catalog.assignments.values().collect();
    documents.sort_by_key(|document| document.rank);
    let stored: BTreeMap<_, _> =
        documents.into_iter().flat_map(|document| document.histories.clone()).collect();
    let mut events = BTreeMap::<(String, String), Vec<(Timestamp, i64, Event)>>::new();
    for (index, backup) in catalog.backups.iter().enumerate() {
        let info = backup.info();
        let events = events.entry((info.cluster_id.clone(), info.epoch.clone())).or_default();
        events.push((backup.time(), info.revision, Event::Backup(index)));
    }
    for (index, chain) in catalog.chains.iter().enumerate() {
        let Some(first) = chain.segments.first() else { continue };
        let ChainHeader { timeline, start_time, .. } = &chain.header;
        let events = events.entry((timeline.cluster_id.clone(), timeline.epoch.clone())).or_default();
        events.push((*start_time, first.after, Event::ChainStart(index)));
        events.push((chain.end_time().max(*start_time), chain.last_revision(), Event::ChainEnd(index)));
    }
    for mut events in events.into_values() {
        events.sort_unstable_by_key(|&(time, _, event)| (time, event));
        assign_in_order(catalog, &events, &stored);
    }
}

fn assign_in_order(
    catalog: &mut Catalog,
    events: &[(Timestamp, i64, Event)],
    stored: &BTreeMap<String, String>,
) {
    let (mut current, mut highest) = (None::<String>, BTreeMap::<String, (i64, Timestamp)>::new());
    for &(time, revision, event) in events {
        let (path, history) = match event {
            Event::Backup(index) => {
                let manifest = &mut catalog.backups[index].manifest;
                (manifest.snapshot_path(), &mut manifest.info.history)
            }
            Event::ChainStart(index) | Event::ChainEnd(index) => {
                let chain = &mut catalog.chains[index];
                (ChainHeader::path(&chain.id), &mut chain.header.history)
            }
        };
        if history.is_empty() {
            *history = stored.get(&path).cloned().unwrap_or_else(|| {
                let continued = current.clone().filter(|id| {
                    highest.get(id).is_none_or(|&earlier| !has_gone_back(earlier, (revision, time)))
                });
                let id = continued.unwrap_or_else(|| derive_id(&[&path]));
                catalog.inferred.insert(path, id.clone());
                id
            });
        }
        if !matches!(event, Event::ChainEnd(_)) {
            current = Some(history.clone());
        }
        // After retention, a chain's first revision is later than its start.
        if !matches!(event, Event::ChainStart(_)) {
            let highest = highest.entry(history.clone()).or_default();
            *highest = (*highest).max((revision, time));
        }
    }
}

fn has_gone_back(earlier: (i64, Timestamp), (revision, time): (i64, Timestamp)) -> bool {
    let is_concurrent = time.duration_since(earlier.1) < CONCURRENT_WITHIN && revision > earlier.0 / 2;
    revision < earlier.0 && !is_concurrent
}

/// Stores the inferred histories, unless a withheld object could lead to others.
pub(crate) async fn persist(store: &Store, catalog: &Catalog) -> Result<()> {
    if catalog.withheld.iter().any(|object| catalog.may_change_inference(object)) {
        return Ok(());
    }
    let rank = catalog.assignments.values().map(|document| document.rank + 1).max().unwrap_or(0);
    let entries: Vec<_> = catalog.inferred.clone().into_iter().collect();
    for entries in entries.chunks(ASSIGNMENTS_PER_DOCUMENT) {
        let document = Assignments { rank, histories: entries.iter().cloned().collect() };
        let path = format!("{}/{}.json", layout::HISTORIES, layout::generate_name());
        store.put(&path, layout::encode(&document)).await?;
    }
    Ok(())
}
