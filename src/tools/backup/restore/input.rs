//! Reads the data of a restore: a snapshot, and the archived revisions that follow it.
//!
//! A survey reads everything and finds what to load, before the cluster is touched. A bump compacts all history, so
//! such a restore loads only the records that are live at its target. It then needs no more space than the source
//! did at that revision, however large the source was before. The segments that hold those records are read twice.
//!
//! A packed backup marks its live records. Without an archive, its header therefore replaces the survey, and the member
//! builds its files during the download. It adopts them only after the whole backup has been verified.

use std::ops::Range;
use std::path::Path;
use std::pin::pin;
use std::sync::Arc;

use futures::{Stream, StreamExt, TryStreamExt, stream};
use kvorum_client::Client;
use kvorum_core::transfer::{FailureReason as Reason, TransferError};
use kvorum_proto::kvorumpb::Record;
use kvorum_proto::mvccpb::event::EventType;
use kvorum_proto::mvccpb::{Event, KeyValue};
use kvorum_snapshot::Summary;
use kvorum_snapshot::packed::Header;
use kvorum_transfer::load::{Import, LoadOptions, Sink, blocking, copy_record, size};
use prost::Message;

use super::live::{LiveFinder, LiveSet};
use super::lower::{KeyRevisions, Renumbering};
use super::plan::Plan;
use super::replay::Replay;
use crate::base::{Base, Row};
use crate::error::Result;
use crate::format::layout::SegmentName;
use crate::format::segment::Segment;
use crate::progress::Progress;
use crate::store::Store;
use crate::{packed, segments};

pub(super) struct Input<'a> {
    pub base: Base,
    /// Absent for a plain snapshot.
    pub archive: Option<(&'a Store, &'a Plan)>,
    pub progress: &'a Progress,
}

/// Which of the records a restore loads.
#[derive(Clone)]
enum Kept {
    /// The history is kept.
    All,
    /// Those that a packed backup marks. It has this many.
    Current(u64),
    Listed(Arc<LiveSet>),
}

/// What a survey of the live records does besides finding them.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Extra {
    Nothing,
    ListRevisions,
    /// Also checks the values and the history of a packed backup's old versions.
    VerifyAll,
}

/// What a restore will load.
pub(super) struct Survey {
    pub base: Summary,
    /// The target. If the history is kept, the base until [`Input::load`] has replayed the archive.
    pub replay: Replay,
    /// The stored size of the records to load.
    bytes: u64,
    kept: Kept,
    /// The segments that hold live records.
    parts: Vec<Part>,
    /// Empty unless the survey was asked for them.
    pub key_revisions: KeyRevisions,
    pub renumbering: Option<Arc<Renumbering>>,
}

/// An import that lacks only its promotion.
pub(super) struct Loaded {
    pub import: Import,
    pub base: Summary,
    pub replay: Replay,
    /// The cluster's revision. It differs from the replay's if the keys were renumbered.
    pub revision: i64,
}

/// The records that a segment adds to the revisions up to `after`.
struct Part {
    name: SegmentName,
    after: i64,
    records: Range<u64>,
}

impl Survey {
    fn new(base: Summary, replay: Replay, bytes: u64, kept: Kept) -> Self {
        Self {
            base,
            replay,
            bytes,
            kept,
            parts: Vec::new(),
            key_revisions: KeyRevisions::default(),
            renumbering: None,
        }
    }

    /// Returns the revision that the cluster has with the records so far.
    fn revision(&self) -> i64 {
        self.renumbering.as_deref().map_or(self.replay.revision, Renumbering::last_revision)
    }

    /// Returns the space quota that the load needs. It does not include the replay of a history that is kept.
    pub(super) fn store_bytes(&self) -> u64 {
        size::quota_for(self.bytes)
    }
}

impl<'a> Input<'a> {
    pub(super) async fn open(
        store: &'a Store,
        plan: &'a Plan,
        scratch: &Path,
        progress: &'a Progress,
    ) -> Result<Self> {
        let base = Base::open(store, &plan.base, scratch, progress).await?;
        Ok(Self { base, archive: Some((store, plan)), progress })
    }

    /// Surveys a restore that keeps the history.
    pub(super) async fn survey_history(&self) -> Result<Survey> {
        let add = |bytes: &mut u64, row: Row<'_>| {
            *bytes += match row {
                Row::Plain(record) => size::stored_bytes(&copy_record(record)),
                Row::Packed(record) => record.quota_bytes(),
            };
            Ok(())
        };
        let (bytes, base) = self.base.scan("Measuring", self.progress, 0, add).await?;
        let replay = self.start_replay(&base);
        Ok(Survey::new(base, replay, bytes, Kept::All))
    }

    /// Surveys a restore of a packed backup's current records. Returns `None` if the restore needs more than those.
    pub(super) async fn survey_header(&self) -> Result<Option<Survey>> {
        let Some((store, plan)) =
            self.archive.filter(|(_, plan)| plan.base.packed && plan.segments.is_empty())
        else {
            return Ok(None);
        };
        let Header { summary, current, .. } = packed::read_header(store, &plan.base).await?;
        plan.check_reached(summary.revision)?;
        let replay = self.start_replay(&summary);
        Ok(Some(Survey::new(summary, replay, current.bytes, Kept::Current(current.keys.keys))))
    }

    /// Surveys a restore that compacts the history.
    pub(super) async fn survey_live(&self, scratch: &Path, extra: Extra) -> Result<Survey> {
        let add = move |finder: &mut LiveFinder, row: Row<'_>| match row {
            Row::Plain(record) => finder.add(&copy_record(record)),
            Row::Packed(record) if extra == Extra::VerifyAll => {
                record.verify().map_err(|problem| row.damaged(problem))?;
                finder.add_packed(record)
            }
            Row::Packed(record) if record.is_current => finder.add_packed(record),
            Row::Packed(_) => {
                finder.skip();
                Ok(())
            }
        };
        let finder = LiveFinder::new(self.base.name(), scratch);
        let (mut finder, base) = self.base.scan("Measuring", self.progress, finder, add).await?;
        let (mut replay, mut parts) = (self.start_replay(&base), Vec::new());
        if let Some((store, plan)) = self.archive {
            let mut segments = pin!(self.read_segments(store, plan, &plan.segments));
            while let Some((index, segment)) = segments.try_next().await? {
                let (after, first) = (replay.revision, finder.records());
                for (revision, change) in (after + 1..).zip(replay.read(segment, plan.revision)) {
                    if change.revision != revision || change.events.is_empty() {
                        return Err(finder.damaged(revision, "is missing"));
                    }
                    to_records(revision, change.events).try_for_each(|record| finder.add(&record))?;
                }
                parts.push(Part { name: plan.segments[index], after, records: first..finder.records() });
            }
            plan.check_reached(replay.revision)?;
        }
        let has_skipped = self.base.is_packed() && extra != Extra::VerifyAll;
        let compacted = if has_skipped { base.revision } else { base.compacted };
        let (live, key_revisions) = blocking(move || {
            let mut revisions = KeyRevisions::default();
            let live = finder.finish(compacted, |revision| {
                if extra == Extra::ListRevisions {
                    revisions.add(revision);
                }
            });
            live.map(|live| (live, revisions))
        })
        .await?;
        parts.retain(|part| part.records.clone().any(|index| live.contains(index)));
        Ok(Survey {
            parts,
            key_revisions,
            ..Survey::new(base, replay, live.bytes, Kept::Listed(Arc::new(live)))
        })
    }

    /// Starts an import, and brings it to the target revision.
    pub(super) async fn load(&self, client: &Client, source: &str, mut survey: Survey) -> Result<Loaded> {
        let revision = survey.revision();
        let (compacted, expected) = match &survey.kept {
            Kept::All => (survey.base.compacted, None),
            Kept::Current(records) => (revision, Some(*records)),
            Kept::Listed(live) => (revision, Some(live.records)),
        };
        let mut import = Import::begin(client, source, compacted).await?;
        let options =
            LoadOptions { compact_revision: compacted, total_bytes: Some(survey.bytes), allow_reads: false };
        let check = |records, base: &Summary| {
            if expected.is_some_and(|expected| expected != records) || base.revision != survey.base.revision {
                let name = self.base.name();
                return Err(Reason::BackupCorrupt
                    .error(format!("{name} changed while it was being read; restore from a copy")));
            }
            Ok(revision)
        };
        let base = import.load_all(options, |sink| self.send(sink, &survey), check).await?;
        if let (Kept::All, Some((store, plan))) = (&survey.kept, self.archive) {
            let segments = segments::read_all(store, &plan.chain, &plan.segments, self.progress);
            survey.replay.run(&import, segments, plan.revision).await?;
            plan.check_reached(survey.replay.revision)?;
        }
        Ok(Loaded { import, revision: survey.revision(), base, replay: survey.replay })
    }

    async fn send(&self, sink: Sink, survey: &Survey) -> Result<(Sink, Summary)> {
        let (kept, renumbering) = (survey.kept.clone(), survey.renumbering.clone());
        let send = move |(sink, next): &mut (Sink, u64), row: Row<'_>| {
            let index = std::mem::replace(next, *next + 1);
            if !kept.contains(index, row) {
                return Ok(());
            }
            if let (Row::Packed(record), None) = (row, &renumbering)
                && sink.blocking_send_frame(record).map_err(stopped)?
            {
                return Ok(());
            }
            sink.blocking_send(renumber(row.to_record()?, renumbering.as_deref())).map_err(stopped)
        };
        let ((mut sink, _), base) = self.base.scan("Loading", self.progress, (sink, 0), send).await?;
        let (Some((store, plan)), Kept::Listed(live)) = (self.archive, &survey.kept) else {
            return Ok((sink, base));
        };
        let names: Vec<_> = survey.parts.iter().map(|part| part.name).collect();
        let mut segments = pin!(self.read_segments(store, plan, &names));
        while let Some((index, segment)) = segments.try_next().await? {
            let part = &survey.parts[index];
            let new = segment.records.into_iter().filter(|record| record.revision > part.after);
            let records = new.flat_map(|record| to_records(record.revision, record.events));
            for (_, record) in part.records.clone().zip(records).filter(|(index, _)| live.contains(*index)) {
                sink.send(renumber(record, survey.renumbering.as_deref())).await.map_err(stopped)?;
            }
        }
        Ok((sink, base))
    }

    fn start_replay(&self, base: &Summary) -> Replay {
        Replay::starting_at(base.revision, self.archive.map(|(_, plan)| plan.base.info.time))
    }

    /// Yields each segment with its index in `names`.
    fn read_segments(
        &self,
        store: &Store,
        plan: &Plan,
        names: &[SegmentName],
    ) -> impl Stream<Item = Result<(usize, Segment)>> {
        let segments = segments::read_all(store, &plan.chain, names, self.progress);
        stream::iter(0..).zip(segments).map(|(index, segment)| segment.map(|segment| (index, segment)))
    }
}

impl Kept {
    fn contains(&self, index: u64, row: Row<'_>) -> bool {
        match self {
            Self::All => true,
            Self::Current(_) => matches!(row, Row::Packed(record) if record.is_current),
            Self::Listed(live) => live.contains(index),
        }
    }
}

fn renumber(record: Record, renumbering: Option<&Renumbering>) -> Record {
    match renumbering {
        Some(renumbering) => renumbering.apply(record),
        None => record,
    }
}

/// Returns the records that a snapshot would have for the events of a revision.
fn to_records(revision: i64, events: Vec<Event>) -> impl Iterator<Item = Record> {
    (0..).zip(events).map(move |(sub_revision, event)| {
        let is_put = event.r#type == i32::from(EventType::Put);
        // Without a key-value, this gives a tombstone without a key, which the survey refuses.
        let (tombstone, pair) = match event.kv {
            Some(pair) if is_put => (false, pair),
            pair => (true, KeyValue { key: pair.unwrap_or_default().key, ..KeyValue::default() }),
        };
        Record {
            revision,
            sub_revision,
            tombstone,
            key_value: pair.encode_to_vec().into(),
            ..Record::default()
        }
    })
}

fn stopped(error: std::io::Error) -> TransferError {
    Reason::Interrupted.error(format!("the load has stopped: {error}"))
}
