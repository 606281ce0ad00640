//! Reads the past of a key range from a store, without restoring it.
//!
//! The records come from archive segments, and from the revisions that a backup's snapshot had not compacted. They are
//! filtered while they stream, so memory use does not depend on the size of the store. A record is a [`KeyValue`],
//! and a deletion is one with version 0.

mod newest;
mod outline;

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::pin::pin;

use futures::{StreamExt, TryStreamExt, stream};
use jiff::Timestamp;
use kvorum_core::transfer::{FailureReason as Reason, TransferError};
use kvorum_proto::mvccpb::event::EventType;
use kvorum_proto::mvccpb::{Event, KeyValue};
use kvorum_snapshot::Summary;
use prost::Message;
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc::Sender;

pub use crate::format::ancestry::Ancestry;
pub use crate::format::jumps::{Jump, find_jumps};
pub use outline::{ClusterIdentity, Inventory, Outline};

use crate::base::{Base, Row};
use crate::catalog::Catalog;
use crate::catalog::withheld::Subject;
use crate::error::Result;
use crate::format::layout::{Manifest, SegmentName};
use crate::format::segment::{TIME_RESOLUTION, from_micros};
use crate::history::History;
use crate::legacy::audit;
use crate::progress::{Progress, silent};
use crate::restore::plan::{self, Plan, Target};
use crate::restore::{Selection, select};
use crate::segments;
use crate::store::Store;

const CONCURRENT_READS: usize = 4;

/// Keys as in a range request: an empty `end` selects only `start`, and a zero byte leaves the end open.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyRange {
    pub start: Vec<u8>,
    pub end: Vec<u8>,
}

impl KeyRange {
    pub fn contains(&self, key: &[u8]) -> bool {
        match &self.end[..] {
            [] => key == self.start,
            end => key >= &self.start[..] && (end == [0] || key < end),
        }
    }
}

/// Revisions of which a source had every change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Searched {
    pub source: Source,
    pub first: i64,
    pub last: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Source {
    Cluster,
    Archive,
    Backup,
}

/// When an archiver received a revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Received {
    pub time: Timestamp,
    /// Set if the archiver was behind. The write then happened between this and `time`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub not_before: Option<Timestamp>,
}

/// The contents of a store at the time at which it was opened.
pub struct Reader {
    store: Store,
    catalog: Catalog,
    scope: Selection,
    scratch: PathBuf,
    progress: Progress,
    /// The last snapshot with its path, because consecutive reads often need the same one.
    downloaded: Cell<Option<(String, Base)>>,
}

impl Reader {
    /// The schedule and the history of `scope` limit what is read.
    ///
    /// A denied or cold object only leaves points out of reach, and the error for such a point names it.
    pub async fn open(store: Store, scope: Selection, scratch: PathBuf, progress: Progress) -> Result<Self> {
        let catalog = audit::load_catalog(&store, &scratch).await?;
        catalog.require_served("the store's past is unknown", |object| {
            let is_in_scope = match (&object.subject, &scope.schedule) {
                (Subject::Manifest(entry), Some(schedule)) => entry.may_be_of(schedule),
                _ => true,
            };
            is_in_scope && object.is_transient()
        })?;
        Ok(Self { store, catalog, scope, scratch, progress, downloaded: Cell::default() })
    }

    /// Maps a time to a revision as a restore does.
    pub async fn revision_at(&self, history: &str, time: Timestamp) -> Result<i64> {
        let selection = self.select(history, Target::Time(time))?;
        Ok(self.plan(&selection).await?.revision)
    }

    /// Returns the history and the revision of a backup.
    pub fn locate_backup(&self, name: &str) -> Result<(String, i64)> {
        let selection = Selection { backup: Some(name.to_owned()), ..self.scope.clone() };
        let history = select::history(&self.catalog, &selection)?.id.to_owned();
        Ok((history, self.catalog.backup(name)?.manifest.min_revision))
    }

    /// Sends records that include the last one of each key up to `revision`. Their order is not that of the
    /// revisions, because the snapshot and the archive are read at the same time.
    pub async fn read_state(
        &self,
        history: &str,
        range: &KeyRange,
        revision: i64,
        records: Sender<KeyValue>,
    ) -> Result<()> {
        let selection = self.select(history, Target::Revision(revision))?;
        let plan = match self.plan(&selection).await {
            Err(error) if error.reason == Reason::TargetOutsideWindow => {
                let Some(later) = first_backup_from(&self.history(history)?, revision) else {
                    return Err(error);
                };
                let found = self.read_backup(later, range, 1..=revision, &records).await?;
                return if (found.compacted..=found.revision).contains(&revision) {
                    Ok(())
                } else {
                    Err(error)
                };
            }
            plan => plan?,
        };
        let (archived, silent) = (plan.base.min_revision + 1..=revision, silent());
        let (base, replayed) = tokio::try_join!(
            self.read_backup(&plan.base, range, 1..=revision, &records),
            self.read_archive(&plan.chain, &plan.segments, range, archived, &records, &silent),
        )?;
        let is_joined = base.revision >= plan.base.min_revision;
        plan.check_reached(if is_joined { replayed.max(base.revision) } else { base.revision })
    }

    /// Sends the records of these revisions in order, and returns the revisions for which they are complete.
    /// For the others, it sends the records that a backup still has.
    pub async fn read_changes(
        &self,
        history: &str,
        range: &KeyRange,
        revisions: RangeInclusive<i64>,
        records: Sender<KeyValue>,
    ) -> Result<Vec<Searched>> {
        let history = self.history(history)?;
        let (spans, mut searched) = (history.spans(), Vec::new());
        let (mut first, end) = revisions.into_inner();
        while first <= end {
            let last;
            if let Some(span) = spans.iter().rfind(|span| span.after < first && first <= span.last) {
                last = span.last.min(end);
                let (chain, names) = (&span.chain.id, span.segments_between(first - 1, last));
                let last =
                    self.read_archive(chain, &names, range, first..=last, &records, &self.progress).await?;
                searched.push(Searched { source: Source::Archive, first, last });
            } else {
                let starts = spans.iter().map(|span| span.after).filter(|after| *after >= first);
                let backup = first_backup_from(&history, first);
                last = starts.chain(backup.map(|backup| backup.info.revision)).fold(end, i64::min);
                if let Some(backup) = backup {
                    let found = self.read_backup(backup, range, first..=last, &records).await?;
                    let (first, last) = (first.max(found.compacted + 1), last.min(found.revision));
                    searched.extend((first <= last).then_some(Searched {
                        source: Source::Backup,
                        first,
                        last,
                    }));
                }
            }
            first = last.saturating_add(1);
        }
        Ok(searched)
    }

    /// Returns the times of those revisions that the archive has. It reads only their segments.
    pub async fn read_times(
        &self,
        history: &str,
        revisions: &BTreeSet<i64>,
    ) -> Result<BTreeMap<i64, Received>> {
        let history = self.history(history)?;
        let names =
            history.chains.iter().flat_map(|chain| chain.segments.iter().map(|name| (&chain.id, *name)));
        let needed = names.filter(|(_, name)| {
            revisions.range(name.after + 1..).next().is_some_and(|revision| *revision <= name.last)
        });
        let reads = stream::iter(needed).map(|(chain, name)| segments::read(&self.store, chain, name));
        let (mut segments, mut times) = (pin!(reads.buffered(CONCURRENT_READS)), BTreeMap::new());
        while let Some(segment) = segments.try_next().await? {
            for record in segment.records.iter().filter(|record| revisions.contains(&record.revision)) {
                let (time, not_before) = (record.time(), from_micros(record.not_before));
                let is_late = record.not_before > 0 && time.duration_since(not_before) > TIME_RESOLUTION;
                let received = Received { time, not_before: is_late.then_some(not_before) };
                let known = times.entry(record.revision).or_insert(received);
                if time < known.time {
                    *known = received;
                }
            }
        }
        Ok(times)
    }

    async fn plan(&self, selection: &Selection) -> Result<Plan> {
        plan::prepare(&self.store, &self.catalog, selection).await.map_err(|error| match error.reason {
            Reason::TargetOutsideWindow => self.catalog.mention_withheld(error),
            _ => error,
        })
    }

    fn select(&self, history: &str, target: Target) -> Result<Selection> {
        if self.scope.history.as_deref().is_some_and(|only| only != history) {
            return Err(Reason::BackupNotFound.error(format!("history {history} is not the selected one")));
        }
        Ok(Selection { history: Some(history.to_owned()), target, ..self.scope.clone() })
    }

    fn history(&self, id: &str) -> Result<History<'_>> {
        select::history(&self.catalog, &self.select(id, Target::Latest)?)
    }

    async fn read_backup(
        &self,
        backup: &Manifest,
        range: &KeyRange,
        revisions: RangeInclusive<i64>,
        records: &Sender<KeyValue>,
    ) -> Result<Summary> {
        let (range, records) = (range.clone(), records.clone());
        let visit = move |(): &mut (), row: Row<'_>| {
            if !revisions.contains(&row.revision()) {
                return Ok(());
            }
            let key = row.key()?;
            if key.is_empty() || !range.contains(&key) {
                return Ok(());
            }
            records.blocking_send(from_row(row)?).map_err(|_| abandoned())
        };
        Ok(self.scan(backup, (), visit).await?.1)
    }

    async fn scan<S: Send + 'static>(
        &self,
        backup: &Manifest,
        state: S,
        visit: impl FnMut(&mut S, Row<'_>) -> Result<()> + Send + 'static,
    ) -> Result<(S, Summary)> {
        let (path, progress) = (backup.snapshot_path(), &self.progress);
        let kept = self.downloaded.take().filter(|(kept, _)| *kept == path);
        let base = match kept {
            Some((_, base)) => base,
            None => Base::open(&self.store, backup, &self.scratch, progress).await?,
        };
        let result = base.scan("Searching", progress, state, visit).await;
        self.downloaded.set(Some((path, base)));
        result
    }

    /// Returns the last revision that it read.
    async fn read_archive(
        &self,
        chain: &str,
        names: &[SegmentName],
        range: &KeyRange,
        revisions: RangeInclusive<i64>,
        records: &Sender<KeyValue>,
        progress: &Progress,
    ) -> Result<i64> {
        let mut segments = pin!(segments::read_all(&self.store, chain, names, progress));
        let mut reached = revisions.start() - 1;
        while let Some(segment) = segments.try_next().await? {
            for record in segment.records {
                if record.revision <= reached || record.revision > *revisions.end() {
                    continue;
                }
                reached += 1;
                if record.revision != reached || record.events.is_empty() {
                    return Err(
                        Reason::BackupCorrupt.error(format!("chain {chain} lacks revision {reached}"))
                    );
                }
                for pair in record.events.into_iter().filter_map(from_event) {
                    if range.contains(&pair.key) {
                        records.send(pair).await.map_err(|_| abandoned())?;
                    }
                }
            }
        }
        Ok(reached)
    }
}

/// Returns the backup that is the most likely to have kept `revision`: later ones are compacted further.
fn first_backup_from<'a>(history: &History<'a>, revision: i64) -> Option<&'a Manifest> {
    let found = history.backups.iter().find(|backup| backup.is_good() && backup.info().revision >= revision);
    found.map(|backup| &backup.manifest)
}

/// Converts a watch event to a record.
pub fn from_event(event: Event) -> Option<KeyValue> {
    let is_put = event.r#type() == EventType::Put;
    event.kv.map(|pair| if is_put { pair } else { deletion(pair.mod_revision, pair) })
}

fn from_row(row: Row<'_>) -> Result<KeyValue> {
    let record = row.to_record()?;
    // A slice of the record would keep its whole buffer for as long as the key.
    let pair = KeyValue::decode(&record.key_value[..]).map_err(|error| row.damaged(error))?;
    Ok(if record.tombstone { deletion(record.revision, pair) } else { pair })
}

fn deletion(mod_revision: i64, pair: KeyValue) -> KeyValue {
    KeyValue { key: pair.key, mod_revision, ..KeyValue::default() }
}

fn abandoned() -> TransferError {
    Reason::Interrupted.error("the records are no longer needed")
}
