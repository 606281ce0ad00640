//! The contents of a store.
//!
//! There is no index to keep consistent: `load` builds the catalog from a listing and the JSON documents.

pub(crate) mod gaps;
pub(crate) mod infer;
mod load;

use std::collections::BTreeMap;
use std::sync::OnceLock;

use jiff::{SignedDuration, Timestamp};
use kvorum_core::transfer::{BackupInfo, FailureReason as Reason, Gap, TransferError, Window};

use crate::error::Result;
use crate::format::ancestry::{Ancestry, End, Leaderships};
use crate::format::layout::{Assignments, AuthVersion, ChainHeader, Manifest, SegmentName};
use crate::format::role::Role;

/// Every backup and every chain in `chains` has a history, either its own or one from `infer`.
#[derive(Clone, Debug, Default)]
pub(crate) struct Catalog {
    /// Oldest first.
    pub backups: Vec<Backup>,
    pub chains: Vec<Chain>,
    pub orphans: Vec<Orphan>,
    pub unreadable: Vec<Unreadable>,
    /// The objects in backup directories that no manifest refers to, with their modification times.
    pub unreferenced: Vec<(String, Timestamp)>,
    /// The stored assignments by path.
    pub assignments: BTreeMap<String, Assignments>,
    /// The assignments that are not stored yet.
    pub inferred: BTreeMap<String, String>,
    /// The declarations by history ID.
    pub roles: BTreeMap<String, Role>,
    /// Why the store did not serve an object that could show a fork. Retention then deletes nothing.
    pub missing_evidence: OnceLock<TransferError>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Backup {
    pub manifest: Manifest,
    /// The snapshot exists and has the recorded size.
    pub intact: bool,
    /// When the manifest was written, by the store's clock and in whole seconds.
    pub modified: Timestamp,
}

impl Backup {
    pub(crate) fn info(&self) -> &BackupInfo {
        &self.manifest.info
    }

    pub(crate) fn end(&self) -> End {
        End { revision: self.info().revision, leaderships: self.manifest.leaderships.clone() }
    }

    pub(crate) fn belongs_to(&self, schedule: &str) -> bool {
        self.info().schedule.as_deref() == Some(schedule)
    }

    /// Returns whether a restore may choose it, and whether retention counts it.
    pub(crate) fn is_good(&self) -> bool {
        self.intact && self.info().suspect.is_none()
    }

    /// Returns the recorded time, unless the store shows that the clock was ahead.
    pub(crate) fn time(&self) -> Timestamp {
        self.info()
            .time
            .min(self.modified.saturating_add(SignedDuration::from_secs(1)).unwrap_or(Timestamp::MAX))
    }
}

/// A backup whose manifest is damaged, from a newer release, or not served by the store.
#[derive(Clone, Debug)]
pub(crate) struct Unreadable {
    pub name: String,
    pub time: Timestamp,
    /// The file name of its snapshot, if there is one.
    pub snapshot: Option<String>,
    pub error: TransferError,
}

/// A chain whose history is unknown. Nothing can be restored from it, but it may show that newer data existed.
#[derive(Clone, Debug)]
pub(crate) struct Orphan {
    pub chain: Chain,
    /// Why the header is unknown. Without an error, the chain is waiting for its first base backup.
    pub error: Option<TransferError>,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Chain {
    pub id: String,
    pub header: ChainHeader,
    /// Sorted. The segments of concurrent archivers overlap.
    pub segments: Vec<SegmentName>,
    /// What each archiver recorded for itself.
    pub gaps: Vec<Gap>,
    /// Sorted. The archivers of Kvorum 0.3 and earlier recorded none.
    pub auth: Vec<AuthVersion>,
    /// Those of its last segment, if that has any and [`Chain::read_leaderships`] has run.
    pub leaderships: Option<Leaderships>,
    /// The path of the object that names its history in place of the stored header.
    pub history_marker: Option<String>,
}

impl Chain {
    pub(crate) fn new(id: String, header: ChainHeader) -> Chain {
        Chain {
            id,
            header,
            segments: Vec::new(),
            gaps: Vec::new(),
            auth: Vec::new(),
            leaderships: None,
            history_marker: None,
        }
    }

    pub(crate) fn end(&self) -> End {
        End { revision: self.last_revision(), leaderships: self.leaderships.clone() }
    }

    /// Returns whether the backup has writes that a rollback discarded before the archiver had seen them.
    pub(crate) fn contradicts(&self, backup: &Backup) -> bool {
        let own = self.leaderships.as_ref().filter(|own| backup.info().revision <= own.last_revision());
        own.is_some() && backup.end().is_past_of(own) == Ancestry::No
    }

    pub(crate) fn end_time(&self) -> Timestamp {
        self.segments.iter().map(|segment| segment.time).max().unwrap_or(self.header.start_time)
    }

    pub(crate) fn last_segment(&self) -> Option<SegmentName> {
        self.segments.iter().copied().max_by_key(|segment| (segment.last, segment.time))
    }

    /// Returns 0 if the chain has no segment.
    pub(crate) fn last_revision(&self) -> i64 {
        self.segments.iter().map(|segment| segment.last).max().unwrap_or(0)
    }

    /// Returns the runs of consecutive revisions. There are several only if segments were lost.
    pub(crate) fn spans(&self) -> Vec<Span<'_>> {
        let mut spans: Vec<Span<'_>> = Vec::new();
        for &SegmentName { after, last, time } in &self.segments {
            match spans.last_mut().filter(|span| after <= span.last) {
                Some(span) => (span.last, span.end_time) = (span.last.max(last), span.end_time.max(time)),
                None => spans.push(Span { chain: self, after, last, end_time: time }),
            }
        }
        spans
    }
}

/// The revisions `after + 1` to `last` of a chain, all of which are in the store.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Span<'a> {
    pub chain: &'a Chain,
    pub after: i64,
    pub last: i64,
    pub end_time: Timestamp,
}

impl<'a> Span<'a> {
    pub(crate) fn segments(&self) -> &'a [SegmentName] {
        let all = &self.chain.segments;
        let start = all.partition_point(|segment| segment.after < self.after);
        &all[start..all.partition_point(|segment| segment.after <= self.last)]
    }

    /// Returns segments that hold the revisions `after + 1` to `last`, in order. They may overlap.
    pub(crate) fn segments_between(&self, after: i64, last: i64) -> Vec<SegmentName> {
        let (mut reached, mut segments) = (after, Vec::new());
        for segment in self.segments() {
            if reached < last && segment.last > reached {
                segments.push(*segment);
                reached = segment.last;
            }
        }
        segments
    }

    /// Returns what can be restored by replaying this span onto `base`.
    pub(crate) fn window_from(&self, base: &Backup) -> Option<Window> {
        let (info, header) = (base.info(), &self.chain.header);
        let is_within = self.after <= base.manifest.min_revision && info.revision <= self.last;
        // Kvorum 0.2 compared no digests, so only the time shows that its backup is from the chain's cluster.
        let is_proven =
            base.manifest.samples.is_some() || (header.start_time..=self.end_time).contains(&info.time);
        let is_own = info.history == header.history && !self.chain.contradicts(base);
        (base.intact && is_within && is_proven && is_own).then(|| Window {
            start_revision: info.revision,
            start_time: self.time_of(base).min(self.end_time),
            end_revision: self.last,
            end_time: self.end_time,
        })
    }

    /// Returns a time at which the cluster had reached the revision of `base`. A backup that claims to be older than
    /// the chain may have a clock that was behind, so the archive's time counts.
    fn time_of(&self, base: &Backup) -> Timestamp {
        let start_time = self.chain.header.start_time;
        if base.info().time >= start_time {
            return base.time().max(start_time);
        }
        let reached = self.segments().iter().filter(|segment| segment.last >= base.info().revision);
        reached.map(|segment| segment.time).min().unwrap_or(self.end_time)
    }
}

/// Returns whether the store did not serve an object that may be intact.
fn is_withheld(error: &TransferError) -> bool {
    error.reason.is_transient() || matches!(error.reason, Reason::StoreAccessDenied | Reason::StoreRejected)
}

impl Catalog {
    /// Returns what was read, and records if the store withheld it. A damaged object is no evidence.
    pub(crate) fn accept_evidence<T>(&self, read: Result<T>) -> Option<T> {
        if let Some(error) = read.as_ref().err().filter(|error| is_withheld(error)) {
            self.missing_evidence.get_or_init(|| error.clone());
        }
        read.ok()
    }

    pub(crate) fn chain(&self, id: &str) -> Option<&Chain> {
        self.chains.iter().find(|chain| chain.id == id)
    }

    /// Returns the revision and time of every backup and segment, of any history or none.
    pub(crate) fn points(&self) -> impl Iterator<Item = (i64, Timestamp)> {
        let chains = self.chains.iter().chain(self.orphans.iter().map(|orphan| &orphan.chain));
        let archived = chains.flat_map(|chain| &chain.segments).map(|segment| (segment.last, segment.time));
        self.backups.iter().map(|backup| (backup.info().revision, backup.time())).chain(archived)
    }

    pub(crate) fn backup(&self, name: &str) -> Result<&Backup> {
        let found = self.backups.iter().find(|backup| backup.info().name == name);
        found.ok_or_else(|| match self.unreadable.iter().find(|entry| entry.name == name) {
            Some(entry) => entry.error.clone(),
            None => Reason::BackupNotFound
                .error(format!("the store has no backup {name:?}; `kvorumctl backup list` shows the names")),
        })
    }

    /// Returns the errors of the documents that cannot be read.
    pub(crate) fn errors(&self) -> impl Iterator<Item = &TransferError> {
        let chains = self.orphans.iter().filter_map(|orphan| orphan.error.as_ref());
        self.unreadable.iter().map(|entry| &entry.error).chain(chains)
    }
}
