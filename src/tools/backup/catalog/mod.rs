//! The contents of a store.
//!
//! There is no index to keep consistent: `load` builds the catalog from a listing and the JSON documents.

pub(crate) mod gaps;
pub(crate) mod infer;
mod load;
pub(crate) mod withheld;

use std::collections::{BTreeMap, BTreeSet};

use jiff::{SignedDuration, Timestamp};
use kvorum_core::transfer::{BackupInfo, FailureReason as Reason, Gap, TransferError, Window};

use crate::error::Result;
use crate::format::ancestry::{Ancestry, End, Leaderships};
use crate::format::entry::Entry;
use crate::format::layout::{self, Assignments, AuthVersion, ChainHeader, Manifest, SegmentName, Timeline};
use crate::format::role::Role;
use crate::format::rules::RulesName;
use withheld::Withheld;

/// Every backup and every chain in `chains` has a history, either its own or one from `infer`.
#[derive(Clone, Debug, Default)]
pub(crate) struct Catalog {
    /// Oldest first.
    pub backups: Vec<Backup>,
    pub chains: Vec<Chain>,
    pub orphans: Vec<Orphan>,
    /// The backups whose manifest is damaged or from a newer release.
    pub unreadable: Vec<Unreadable>,
    /// The objects in backup directories that no manifest refers to, with their modification times.
    pub unreferenced: Vec<(String, Timestamp)>,
    /// The stored assignments by path.
    pub assignments: BTreeMap<String, Assignments>,
    /// The assignments that are not stored yet.
    pub inferred: BTreeMap<String, String>,
    /// The declarations by history ID.
    pub roles: BTreeMap<String, Role>,
    /// The objects of the succession record. Manifests may repeat entries whose objects are gone.
    pub entries: BTreeSet<Entry>,
    /// The rules objects of all histories, with their modification times.
    pub rules: BTreeMap<RulesName, Timestamp>,
    /// The objects that the store did not serve. The other fields say nothing about them.
    pub withheld: Vec<Withheld>,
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

/// What the listing shows of a backup whose manifest cannot be read.
#[derive(Clone, Debug)]
pub(crate) struct Unreadable {
    pub name: String,
    pub time: Timestamp,
    /// The file name of its snapshot, if there is one.
    pub snapshot: Option<String>,
    pub error: TransferError,
}

impl Unreadable {
    pub(crate) fn is_encrypted(&self) -> bool {
        self.snapshot.as_deref().is_some_and(layout::is_encrypted_file)
    }

    pub(crate) fn may_be_of(&self, schedule: &str) -> bool {
        self.snapshot.as_ref().is_none_or(|file| layout::is_snapshot_of(file, schedule))
    }

    /// Returns whether its file name shows that it is from this cluster, perhaps from before an upgrade.
    pub(crate) fn is_from(&self, timeline: &Timeline) -> bool {
        let earlier = Timeline { incarnation: String::new(), ..timeline.clone() };
        [timeline, &earlier].into_iter().any(|timeline| self.has_tag_of(timeline) == Some(true))
    }

    /// Returns false only if its file name shows another cluster. An upgrade can give Kvorum an incarnation.
    pub(crate) fn may_be_from(&self, timeline: &Timeline) -> bool {
        let may_be_upgraded = timeline.incarnation.is_empty() && !timeline.epoch.is_empty();
        may_be_upgraded || self.has_tag_of(timeline).is_none() || self.is_from(timeline)
    }

    fn has_tag_of(&self, timeline: &Timeline) -> Option<bool> {
        layout::is_snapshot_from(self.snapshot.as_ref()?, timeline)
    }

    /// Returns false only if it was stored before `time`. A bucket lists whole seconds.
    pub(crate) fn may_follow(&self, time: Timestamp) -> bool {
        self.time >= time || (self.time.subsec_nanosecond() == 0 && self.time.as_second() == time.as_second())
    }
}

/// A chain whose history is unknown. Nothing can be restored from it, but it may show that newer data existed.
#[derive(Clone, Debug)]
pub(crate) struct Orphan {
    pub chain: Chain,
    /// How the header is damaged. Without an error, the chain is waiting for its first base backup.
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
    /// How one of the segments that this has read is damaged.
    pub damage: Option<TransferError>,
    /// The path of the object that names its history in place of the stored header.
    pub history_marker: Option<String>,
    /// Its archiver stopped before it had stored the history, so only the first base names that.
    pub has_history_of_base: bool,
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
            damage: None,
            history_marker: None,
            has_history_of_base: false,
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

    /// Returns whether a backup of this revision could be one of its bases.
    pub(crate) fn covers(&self, revision: i64) -> bool {
        self.segments.first().is_some_and(|first| (first.after..=self.last_revision()).contains(&revision))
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

impl Catalog {
    pub(crate) fn chain(&self, id: &str) -> Option<&Chain> {
        self.chains.iter().find(|chain| chain.id == id)
    }

    /// Returns the rules objects of a history, oldest first.
    pub(crate) fn rules_of<'a>(
        &'a self,
        history: &str,
    ) -> impl DoubleEndedIterator<Item = (&'a RulesName, &'a Timestamp)> {
        self.rules.iter().filter(move |(name, _)| name.history == history)
    }

    /// Also returns the chains whose history is unknown.
    pub(crate) fn all_chains(&self) -> impl Iterator<Item = &Chain> {
        self.chains
            .iter()
            .chain(self.orphans.iter().map(|orphan| &orphan.chain))
            .chain(self.withheld_chains())
    }

    /// Returns the backups whose manifest is damaged or withheld.
    pub(crate) fn unread_backups(&self) -> impl Iterator<Item = &Unreadable> {
        self.unreadable.iter().chain(self.withheld_manifests())
    }

    /// Returns the revision and time of every backup and segment, of any history or none.
    pub(crate) fn points(&self) -> impl Iterator<Item = (i64, Timestamp)> {
        let archived =
            self.all_chains().flat_map(|chain| &chain.segments).map(|segment| (segment.last, segment.time));
        self.backups.iter().map(|backup| (backup.info().revision, backup.time())).chain(archived)
    }

    pub(crate) fn backup(&self, name: &str) -> Result<&Backup> {
        let found = self.backups.iter().find(|backup| backup.info().name == name);
        found.ok_or_else(|| match self.unread_backups().find(|entry| entry.name == name) {
            Some(entry) => entry.error.clone(),
            None => Reason::BackupNotFound
                .error(format!("the store has no backup {name:?}; `kvorumctl backup list` shows the names")),
        })
    }

    /// Returns the errors of the documents that are damaged or from a newer release.
    pub(crate) fn errors(&self) -> impl Iterator<Item = &TransferError> {
        let chains = self.orphans.iter().filter_map(|orphan| orphan.error.as_ref());
        self.unreadable.iter().map(|entry| &entry.error).chain(chains)
    }
}
