//! A *history* is one sequence of revisions, in which a revision always has the same contents. Every backup and chain
//! belongs to one, so revisions can order them and a clock need not.
//!
//! `identify` finds the history of a new backup by its `ancestry`. If that is unknown, it compares `samples` of its
//! records with the store's `evidence`.
//! `legacy` does that for the objects of Kvorum 0.2, which name none.
//!
//! A restored, migrated or recovered cluster starts a new history, whose manifests name the old one as an *ancestor*.
//! Whether it has also replaced that one is for [`crate::succession`] to decide. `standing` gives that rule the facts of a
//! store, `unrecorded` the entries of older releases, and `enter` stores new entries.

pub(crate) mod enter;
pub(crate) mod evidence;
pub(crate) mod identify;
mod standing;
mod unrecorded;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::OnceLock;
use std::time::Duration;

use jiff::Timestamp;
use kvorum_core::transfer::{Gap, HistorySummary, Window};

use crate::catalog::{Backup, Catalog, Chain, Span, gaps};
use crate::format::ancestry::End;
use crate::format::layout::{Ancestor, AuthVersion, Timeline};
use crate::format::role::Role;
use crate::format::segment::merge_gaps;
use crate::succession::{Place, Succession};

/// The cluster from which another was restored may still run, and show that only with its next monthly backup.
pub(crate) const ANCESTOR_SILENCE: Duration = Duration::from_hours(32 * 24);

#[derive(Clone, Debug, Default)]
pub(crate) struct History<'a> {
    pub id: &'a str,
    /// In order of revision, and then of time.
    pub backups: Vec<&'a Backup>,
    pub chains: Vec<&'a Chain>,
    /// The role that `backup declare` has stored.
    pub declared: Option<Role>,
}

impl<'a> History<'a> {
    /// Drops the manual backups, and the backups and chains of other schedules. Returns `None` if nothing is left.
    pub(crate) fn of_schedule(&self, schedule: Option<&str>) -> Option<History<'a>> {
        let mut history = self.clone();
        if let Some(schedule) = schedule {
            history.backups.retain(|backup| backup.belongs_to(schedule));
            history.chains.retain(|chain| chain.header.schedule == schedule);
        }
        (!history.backups.is_empty() || !history.chains.is_empty()).then_some(history)
    }

    pub(crate) fn timelines(&self) -> impl Iterator<Item = Timeline> {
        let saved = self.backups.iter().map(|backup| backup.manifest.timeline());
        saved.chain(self.chains.iter().map(|chain| chain.header.timeline.clone()))
    }

    /// Includes the incarnation if any backup or chain has it.
    pub(crate) fn timeline(&self) -> Timeline {
        self.timelines().max_by_key(|timeline| timeline.incarnation.len()).unwrap_or_default()
    }

    /// Returns the revision and time at which each backup was taken, and each segment ended.
    fn points(&self) -> impl Iterator<Item = (i64, Timestamp)> {
        let segments = self.chains.iter().flat_map(|chain| &chain.segments);
        let saved = self.backups.iter().map(|backup| (backup.info().revision, backup.time()));
        saved.chain(segments.map(|segment| (segment.last, segment.time)))
    }

    /// Returns the first and last revision and time that the store has, whether or not they can be restored.
    pub(crate) fn extent(&self) -> Window {
        let start_revision = self.points().map(|(revision, _)| revision).min().unwrap_or_default();
        let start_time = self.points().map(|(_, time)| time).min().unwrap_or_default();
        let end_time = self.points().map(|(_, time)| time).max().unwrap_or_default();
        let end_revision = self.summary().revision;
        Window { start_revision, start_time, end_revision, end_time }
    }

    /// Returns the outermost ends of its backups and chains, the highest first.
    pub(crate) fn ends(&self) -> Vec<End> {
        let archived = self.chains.iter().map(|chain| chain.end());
        End::outermost(self.backups.iter().map(|backup| backup.end()).chain(archived).collect())
    }

    pub(crate) fn summary(&self) -> HistorySummary {
        let (revision, time) = self.points().max().unwrap_or_default();
        let snapshot_bytes = self.backups.last().map_or(0, |backup| backup.info().snapshot_bytes);
        HistorySummary { id: self.id.to_owned(), revision, time, snapshot_bytes }
    }

    pub(crate) fn ancestors(&self) -> BTreeSet<&'a Ancestor> {
        self.backups.iter().flat_map(|backup| &backup.manifest.continues).collect()
    }

    /// Returns the schedules that wrote to it.
    pub(crate) fn schedules(&self) -> BTreeSet<&'a str> {
        let saved = self.backups.iter().filter_map(|backup| backup.info().schedule.as_deref());
        saved.chain(self.chains.iter().map(|chain| chain.header.schedule.as_str())).collect()
    }

    /// Returns the last access rules that any of its backups and chains recorded.
    pub(crate) fn newest_auth(&self) -> Option<AuthVersion> {
        let saved = self.backups.iter().filter_map(|backup| backup.manifest.auth);
        saved.chain(self.chains.iter().filter_map(|chain| chain.auth.last().copied())).max()
    }

    /// Returns whether this history was still in use after `child` had branched off as `record` describes.
    fn lived_on(&self, record: &Ancestor, child: &History<'_>) -> bool {
        let Window { end_revision, end_time, .. } = self.extent();
        end_revision > record.seen_revision
            || end_time > record.seen_time.unwrap_or_else(|| child.extent().start_time)
    }

    /// Returns its ancestors, and the histories that it left by a rollback.
    pub(crate) fn predecessors(&self) -> BTreeSet<&'a str> {
        self.ancestors()
            .iter()
            .map(|ancestor| ancestor.history.as_str())
            .chain(self.distinct_from())
            .collect()
    }

    /// Returns whether no restore or migration separates the two, but at most a recovery, a rollback or a clone.
    pub(crate) fn has_volumes_of(&self, other: &History<'_>) -> bool {
        let incarnation = self.timeline().incarnation;
        !incarnation.is_empty() && incarnation == other.timeline().incarnation
    }

    /// Returns where the newest backup with an owner was taken.
    pub(crate) fn place(&self) -> Option<Place> {
        let mut manifests = self.backups.iter().rev().map(|backup| &backup.manifest);
        manifests
            .find_map(|manifest| Some(Place { owner: manifest.owner.clone()?, site: manifest.site.clone() }))
    }

    pub(crate) fn distinct_from(&self) -> BTreeSet<&'a str> {
        self.backups.iter().flat_map(|backup| &backup.manifest.distinct_from).map(String::as_str).collect()
    }

    /// Returns the spans of all chains. The one that reaches furthest comes last.
    pub(crate) fn spans(&self) -> Vec<Span<'a>> {
        let mut spans: Vec<_> = self.chains.iter().flat_map(|chain| chain.spans()).collect();
        spans.sort_by_key(|span| (span.last, span.end_time));
        spans
    }

    /// Returns the base backups of a span, oldest first. Only those of its schedule count, because retention
    /// keeps segments for no others.
    pub(crate) fn bases(&self, span: Span<'a>) -> impl DoubleEndedIterator<Item = (&'a Backup, Window)> {
        let schedule = &span.chain.header.schedule;
        let own = self.backups.iter().filter(move |backup| backup.belongs_to(schedule) && backup.is_good());
        own.filter_map(move |&backup| Some((backup, span.window_from(backup)?)))
    }

    /// Returns what a span can restore, and the gaps in it.
    pub(crate) fn window(&self, span: Span<'a>) -> Option<(Window, Vec<Gap>)> {
        let (_, window) = self.bases(span).next()?;
        let repeated = self.repeated_times().into_iter();
        let repeated =
            repeated.filter(|gap| window.start_time < gap.end_time && gap.start_time < window.end_time);
        Some((window, merge_gaps(repeated.chain(gaps::within(span.chain, &window)))))
    }

    /// Returns the periods that two chains claim for different revisions, because a clock was set back.
    pub(crate) fn repeated_times(&self) -> Vec<Gap> {
        let overlap = |chain: &&Chain| {
            let (start_time, end_time) = (chain.header.start_time, chain.header.clock_set_back_from?);
            let earlier =
                self.chains.iter().find(|other| other.id != chain.id && other.end_time() >= end_time)?;
            let revision_at = |chain: &Chain, time| {
                let past = chain.segments.iter().filter(|segment| segment.time <= time);
                past.map(|segment| segment.last).max().or(chain.segments.first().map(|segment| segment.after))
            };
            let (start_revision, end_revision) =
                (revision_at(earlier, start_time)?, revision_at(chain, end_time)?);
            Some(Gap { start_time, end_time, start_revision, end_revision })
        };
        self.chains.iter().filter_map(overlap).collect()
    }

    /// Returns when the store first had the history's last revision.
    pub(crate) fn last_write_time(&self) -> Timestamp {
        self.points().min_by_key(|&(revision, time)| (Reverse(revision), time)).unwrap_or_default().1
    }
}

/// The histories of a catalog, and how they are related.
pub(crate) struct Histories<'a> {
    catalog: &'a Catalog,
    all: BTreeMap<&'a str, History<'a>>,
    succession: OnceLock<Succession>,
}

impl<'a> Histories<'a> {
    pub(crate) fn of(catalog: &'a Catalog) -> Self {
        let mut all = BTreeMap::<&str, History<'_>>::new();
        for backup in &catalog.backups {
            all.entry(&backup.info().history).or_default().backups.push(backup);
        }
        for chain in catalog.chains.iter().filter(|chain| !chain.segments.is_empty()) {
            all.entry(&chain.header.history).or_default().chains.push(chain);
        }
        for (id, history) in &mut all {
            (history.id, history.declared) = (id, catalog.roles.get(*id).copied());
            history.backups.sort_by_key(|backup| (backup.info().revision, backup.time()));
        }
        Self { catalog, all, succession: OnceLock::new() }
    }

    pub(crate) fn get(&self, id: &str) -> Option<&History<'a>> {
        self.all.get(id)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &History<'a>> {
        self.all.values()
    }

    /// Returns the ancestors of a history's own fork, without those that it inherited from them.
    pub(crate) fn parents(&self, history: &History<'a>) -> Vec<&'a Ancestor> {
        let mut own = history.ancestors();
        for parent in history.ancestors().into_iter().filter_map(|ancestor| self.get(&ancestor.history)) {
            own = &own - &parent.ancestors();
        }
        // Only the times show what it inherited from a history that has been deleted.
        let fork = own.iter().filter_map(|ancestor| ancestor.seen_time).max();
        own.into_iter().filter(|ancestor| ancestor.seen_time == fork).collect()
    }
}
