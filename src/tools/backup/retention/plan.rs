//! Decides what retention deletes. Each history is counted by itself, in order of revision. One that has ended loses all
//! its backups once its successors have `keep_last`, so that repeated restores do not pile them up.

use std::collections::BTreeSet;
use std::time::Duration;

use jiff::Timestamp;
use kvorum_core::transfer::{FailureReason as Reason, Gap, PruneResult};

use super::Retention;
use super::age::{self, before};
use crate::catalog::{Backup, Catalog, Chain, Span};
use crate::error::Result;
use crate::format::ancestry::Ancestry;
use crate::format::layout::{self, AuthVersion, ChainHeader, Manifest, SegmentName};
use crate::format::rules::RulesName;
use crate::history::{ANCESTOR_SILENCE, Histories, History};

/// A chain that was extended this recently may still be in use. It is twice the longest flush interval.
pub(crate) const ACTIVE_CHAIN_AGE: Duration = Duration::from_hours(2);
/// A snapshot that has had no manifest for this long was left by a crash.
const ABANDONED_SNAPSHOT_AGE: Duration = Duration::from_hours(24);

#[derive(Clone, Copy, Debug)]
pub(crate) struct Scope<'a> {
    /// Retention applies to this history, and to those that it has replaced once they have been silent for a month.
    pub history: &'a str,
    /// The name of the backup that was just saved.
    pub saved: Option<&'a str>,
}

/// What to delete.
#[derive(Debug, Default)]
pub(crate) struct Deletions<'a> {
    pub backups: Vec<&'a Manifest>,
    pub segments: Vec<(&'a str, SegmentName)>,
    pub gaps: Vec<(&'a str, Gap)>,
    pub auth: Vec<(&'a str, AuthVersion)>,
    pub rules: Vec<&'a RulesName>,
    pub chains: Vec<&'a str>,
    /// The paths of objects that nothing refers to.
    pub abandoned: Vec<&'a str>,
    /// The last good backup of each history that loses something. The plan is valid only if they are restorable.
    pub survivors: Vec<&'a Manifest>,
    /// The replaced histories that lose everything that the schedule has written.
    pub expired: Vec<String>,
    pub result: PruneResult,
}

/// Returns the selected history, or else the one that the schedule wrote last by the store's clock.
pub(super) fn current_history(catalog: &Catalog, schedule: &str, selected: Option<&str>) -> Result<String> {
    let histories = Histories::of(catalog);
    let own: Vec<_> = histories.iter().filter_map(|history| history.of_schedule(Some(schedule))).collect();
    if let Some(id) = selected {
        let message =
            format!("--history={id}: schedule {schedule} has no such history; see `kvorumctl backup list`");
        let found = own.iter().find(|history| history.id == id);
        return found.map(|_| id.to_owned()).ok_or_else(|| Reason::BackupNotFound.error(message));
    }
    let succession = histories.succession();
    let remains = |old: &&History<'_>| !own.iter().any(|new| succession.replaces(new.id, old.id));
    let times = |history: &&History<'_>| history.backups.last().map(|last| (last.modified, last.info().time));
    Ok(own.iter().filter(remains).max_by_key(times).map(|last| last.id.to_owned()).unwrap_or_default())
}

pub(crate) fn plan<'a>(
    catalog: &'a Catalog,
    retention: &Retention,
    scope: Scope<'_>,
    now: Timestamp,
) -> Deletions<'a> {
    let (histories, schedule) = (Histories::of(catalog), retention.schedule.as_str());
    let mut deletions = Deletions::default();
    if scope.saved.is_some() && was_replaced_recently(&histories, scope.history, now) {
        return deletions.count(catalog.backups.iter().filter(|backup| backup.belongs_to(schedule)).count());
    }
    let continued = ended_ancestors(&histories, scope.history, now);
    for history in
        histories.iter().filter(|history| history.id == scope.history || continued.contains(history.id))
    {
        let Some(history) = history.of_schedule(Some(schedule)) else { continue };
        if let Some(successor) = displacing_backup(&histories, &history, scope.history, retention, now) {
            deletions.expire(catalog, &history, successor);
            continue;
        }
        let kept = deletions.prune(catalog, &history, retention, scope.saved, now);
        if history.id == scope.history {
            deletions.result.oldest_kept = kept.iter().map(|backup| backup.info().time).min();
        }
    }
    for id in continued.iter().copied().chain([scope.history]) {
        if !deletions.expired.iter().any(|expired| expired == id) {
            deletions.trim_rules(catalog, id, schedule);
        }
    }
    let own = || catalog.backups.iter().filter(|backup| backup.belongs_to(schedule));
    if own().any(Backup::is_good) {
        // After a save, the age counts from the backup before it, so one wrong clock cannot expire a running upload.
        let earlier = own().filter(|backup| Some(backup.info().name.as_str()) != scope.saved);
        let last_save = earlier.map(|backup| backup.modified).max().unwrap_or(Timestamp::MIN);
        deletions.sweep(catalog, schedule, if scope.saved.is_some() { last_save.min(now) } else { now });
    }
    deletions.count(own().count())
}

/// The backups from before a failover are production's, so those of a returned cluster must not displace them.
fn was_replaced_recently(histories: &Histories<'_>, id: &str, now: Timestamp) -> bool {
    let successors = histories.iter().filter(|new| histories.succession().replaces(new.id, id));
    successors
        .map(|new| new.extent().start_time)
        .min()
        .is_some_and(|start| start > before(now, ANCESTOR_SILENCE))
}

/// Returns the histories that `id` is known to replace, and to which nothing has been added for a long time.
fn ended_ancestors<'a>(histories: &'a Histories<'_>, id: &str, now: Timestamp) -> BTreeSet<&'a str> {
    let births = histories.get(id).map(|history| age::birth_times(&history.backups, now)).unwrap_or_default();
    let limit = age::cutoff(&births, ANCESTOR_SILENCE, now);
    let has_ended = |history: &History<'_>| {
        history.extent().end_time < limit && history.backups.iter().all(|backup| backup.modified < limit)
    };
    let replaced = histories.succession().prunable(id).into_iter();
    replaced.filter(|id| histories.get(id).is_some_and(has_ended)).collect()
}

/// Returns the newest backup of the history `current`, if nothing of its ancestor `old` needs to stay.
fn displacing_backup<'a>(
    histories: &Histories<'a>,
    old: &History<'_>,
    current: &str,
    retention: &Retention,
    now: Timestamp,
) -> Option<&'a Backup> {
    let schedule = Some(retention.schedule.as_str());
    let succession = histories.succession();
    let own = histories.get(current)?.of_schedule(schedule)?;
    let later = histories.iter().filter(|new| {
        succession.replaces(new.id, old.id) && (new.id == current || succession.replaces(current, new.id))
    });
    let backups = later.filter_map(|new| new.of_schedule(schedule)).flat_map(|new| new.backups);
    let count = backups.filter(|backup| backup.is_good() && !backup.manifest.for_auth_change).count();
    let cutoff = age::cutoff(&age::birth_times(&own.backups, now), retention.keep_within, now);
    let is_old = old.extent().end_time < cutoff && old.backups.iter().all(|backup| backup.modified < cutoff);
    let newest = own.backups.iter().copied().rfind(|backup| backup.is_good());
    newest.filter(|_| is_old && count >= retention.keep_last.get())
}

/// Returns `None` if the ID is neither a history's nor that of a chain without one.
pub(super) fn whole_history<'a>(catalog: &'a Catalog, id: &str) -> Option<Deletions<'a>> {
    let backups = catalog.backups.iter().filter(|backup| backup.info().history == id);
    let mut deletions =
        Deletions { backups: backups.map(|backup| &backup.manifest).collect(), ..Default::default() };
    let orphans = catalog.orphans.iter().map(|orphan| &orphan.chain).filter(|chain| chain.id == id);
    for chain in catalog.chains.iter().filter(|chain| chain.header.history == id).chain(orphans) {
        deletions.delete_chain(chain);
    }
    deletions.rules.extend(catalog.rules_of(id).map(|(name, _)| name));
    (!deletions.backups.is_empty() || !deletions.chains.is_empty())
        .then(|| deletions.count(catalog.backups.len()))
}

/// Returns the backups to keep, and the time before which an ended chain is obsolete.
fn keep<'a>(
    history: &History<'a>,
    retention: &Retention,
    saved: Option<&str>,
    now: Timestamp,
) -> (Vec<&'a Backup>, Timestamp) {
    let backups = &history.backups;
    let births = age::birth_times(backups, now);
    let has_age = !retention.keep_within.is_zero();
    let cutoff = if has_age { age::cutoff(&births, retention.keep_within, now) } else { Timestamp::MAX };
    let is_young = |index: usize| births[index] >= cutoff;
    let recent = cutoff.min(age::cutoff(&births, ACTIVE_CHAIN_AGE, now));

    let good = (0..backups.len()).rev().filter(|index| backups[*index].is_good());
    // Without a good backup, everything is kept.
    let among_all = good.clone().take(retention.keep_last.get()).min().unwrap_or(0);
    // The bases for new access rules can be many, and must not shorten the period that the schedule covers.
    let is_extra = |index: usize| backups[index].manifest.for_auth_change;
    let scheduled = good.filter(|index| !is_extra(*index));
    let among_scheduled = scheduled.take(retention.keep_last.get()).min().unwrap_or(0);
    let newest =
        backups.iter().rfind(|backup| backup.is_good()).map(|backup| backup.end()).unwrap_or_default();
    let has_own_writes = |span: &Span<'_>| {
        span.last > newest.revision
            || (span.chain.last_revision() <= newest.revision
                && span.chain.end().is_past_of(newest.leaderships.as_ref()) == Ancestry::No)
    };
    let mut needed = BTreeSet::from_iter(saved);
    needed.extend(branch_ends(history).into_iter().map(|backup| backup.info().name.as_str()));
    for span in history.spans().into_iter().filter(|span| span.end_time >= recent || has_own_writes(span)) {
        // A restore to the cutoff starts from the last base before it.
        let is_old =
            |base: &Backup| backups.iter().position(|other| *other == base).is_some_and(|at| !is_young(at));
        needed.extend(
            history.bases(span).rfind(|(base, _)| is_old(base)).map(|(base, _)| base.info().name.as_str()),
        );
    }
    let is_kept = |index: &usize| {
        let by_count = if is_extra(*index) { among_all } else { among_scheduled };
        *index >= by_count || is_young(*index) || needed.contains(backups[*index].info().name.as_str())
    };
    ((0..backups.len()).filter(is_kept).map(|index| backups[index]).collect(), recent)
}

/// Returns the backups with writes that the later ones are known to lack. Two branches can share a history if their
/// saves ran at once, or could not list the store.
fn branch_ends<'a>(history: &History<'a>) -> Vec<&'a Backup> {
    let good: Vec<_> = history.backups.iter().copied().filter(|backup| backup.is_good()).collect();
    let is_end = |index: &usize| {
        let end = good[*index].end();
        let mut later =
            good[index + 1..].iter().map(|later| end.is_past_of(later.manifest.leaderships.as_ref()));
        later.clone().all(|found| found != Ancestry::Yes) && later.any(|found| found == Ancestry::No)
    };
    (0..good.len()).filter(is_end).map(|index| good[index]).collect()
}

impl<'a> Deletions<'a> {
    pub(crate) fn names(&self) -> BTreeSet<String> {
        self.backups.iter().map(|backup| backup.info.name.clone()).collect()
    }

    /// Its rules objects stay while a manual backup or another schedule needs them.
    fn expire(&mut self, catalog: &'a Catalog, history: &History<'a>, successor: &'a Backup) {
        self.backups.extend(history.backups.iter().map(|backup| &backup.manifest));
        history.chains.iter().for_each(|chain| self.delete_chain(chain));
        let all = catalog.backups.iter().filter(|backup| backup.info().history == history.id);
        if all.count() == history.backups.len() {
            self.rules.extend(catalog.rules_of(history.id).map(|(name, _)| name));
        }
        self.survivors.push(&successor.manifest);
        self.expired.push(history.id.to_owned());
    }

    /// Returns the backups that the history keeps.
    fn prune(
        &mut self,
        catalog: &'a Catalog,
        history: &History<'a>,
        retention: &Retention,
        saved: Option<&str>,
        now: Timestamp,
    ) -> Vec<&'a Backup> {
        let (kept, recent) = keep(history, retention, saved, now);
        let Some(last) = kept.iter().rfind(|backup| backup.is_good()) else { return kept };
        let count_before = self.backups.len() + self.segments.len();
        let names: BTreeSet<_> = kept.iter().map(|backup| &backup.info().name).collect();
        let expired = history.backups.iter().filter(|backup| !names.contains(&backup.info().name));
        self.backups.extend(expired.map(|backup| &backup.manifest));

        let is_obsolete = |chain: &Chain| {
            chain.end_time() < recent
                && chain.last_revision() <= last.info().revision
                && chain.end().is_past_of(last.manifest.leaderships.as_ref()) != Ancestry::No
        };
        let is_young = |base: &&&Backup| base.time() > before(now, retention.keep_within);
        for chain in &history.chains {
            let spans = chain.spans();
            let bases = kept.iter().filter(|base| spans.iter().any(|span| span.window_from(base).is_some()));
            match bases.filter(|base| base.is_good()).collect::<Vec<_>>().as_slice() {
                [] if is_obsolete(chain) => self.delete_chain(chain),
                // The few objects before a chain's first base may still be protected in a write-once bucket.
                bases if !retention.keep_within.is_zero() && bases.iter().all(is_young) => {}
                bases => self.trim(chain, bases),
            }
        }
        let baseless =
            catalog.orphans.iter().filter(|orphan| orphan.error.is_none()).map(|orphan| &orphan.chain);
        for chain in
            baseless.filter(|chain| chain.header.schedule == retention.schedule && is_obsolete(chain))
        {
            if chain.header.timeline == last.manifest.timeline() && !self.chains.contains(&chain.id.as_str())
            {
                self.delete_chain(chain);
            }
        }
        if self.backups.len() + self.segments.len() > count_before {
            self.survivors.push(&last.manifest);
        }
        kept
    }

    /// Deletes the rules objects that are older than every backup that the schedule keeps. The newest always stays.
    fn trim_rules(&mut self, catalog: &'a Catalog, id: &str, schedule: &str) {
        let own = catalog
            .backups
            .iter()
            .filter(|backup| backup.info().history == id && backup.belongs_to(schedule));
        let kept = own.filter(|backup| !self.backups.contains(&&backup.manifest));
        let oldest = kept.map(|backup| backup.modified).min();
        let expired = catalog.rules_of(id).rev().skip(1).filter(|(_, modified)| Some(**modified) < oldest);
        self.rules.extend(expired.map(|(name, _)| name));
    }

    /// Deletes the segments before the oldest base. The segment with the base's own revision stays, because it shows
    /// when the cluster reached that revision even if the base's clock was behind.
    fn trim(&mut self, chain: &'a Chain, bases: &[&&Backup]) {
        let revision = bases.iter().map(|base| base.manifest.min_revision).min();
        let (time, tip) = (bases.iter().map(|base| base.time()).min(), chain.last_segment());
        let is_old = |last: i64, end: Timestamp| Some(last) <= revision && Some(end) < time;
        let dates_base = |name: &SegmentName| Some(name.last) == revision && !name.is_heartbeat();
        let is_expired =
            |name: &&SegmentName| is_old(name.last, name.time) && Some(**name) != tip && !dates_base(name);
        let segments = chain.segments.iter().filter(is_expired);
        self.segments.extend(segments.map(|segment| (chain.id.as_str(), *segment)));
        let gaps = chain.gaps.iter().filter(|gap| is_old(gap.end_revision, gap.end_time));
        self.gaps.extend(gaps.map(|gap| (chain.id.as_str(), *gap)));
        let oldest =
            bases.iter().map(|base| base.manifest.auth).min().flatten().min(chain.auth.last().copied());
        let versions = chain.auth.iter().filter(|version| Some(**version) < oldest);
        self.auth.extend(versions.map(|version| (chain.id.as_str(), *version)));
    }

    pub(super) fn delete_chain(&mut self, chain: &'a Chain) {
        self.segments.extend(chain.segments.iter().map(|segment| (chain.id.as_str(), *segment)));
        self.gaps.extend(chain.gaps.iter().map(|gap| (chain.id.as_str(), *gap)));
        self.auth.extend(chain.auth.iter().map(|version| (chain.id.as_str(), *version)));
        self.chains.push(&chain.id);
        self.abandoned.extend(chain.history_marker.as_deref());
    }

    /// Deletes the schedule's abandoned snapshots, and the assignments whose objects are all gone.
    fn sweep(&mut self, catalog: &'a Catalog, schedule: &str, now: Timestamp) {
        let limit = before(now, ABANDONED_SNAPSHOT_AGE);
        for (path, modified) in &catalog.unreferenced {
            let is_own =
                path.rsplit_once('/').is_some_and(|(_, file)| layout::is_snapshot_of(file, schedule));
            if is_own && *modified < limit {
                self.abandoned.push(path);
            }
        }
        if catalog.errors().next().is_none() && catalog.withheld_documents().is_none() {
            let snapshots = catalog.backups.iter().map(|backup| backup.manifest.snapshot_path());
            let paths: BTreeSet<_> =
                snapshots.chain(catalog.chains.iter().map(|chain| ChainHeader::path(&chain.id))).collect();
            let unused = catalog
                .assignments
                .iter()
                .filter(|(_, used)| !used.histories.keys().any(|path| paths.contains(path)));
            self.abandoned.extend(unused.map(|(path, _)| path.as_str()));
        }
    }

    pub(super) fn count(mut self, backups_before: usize) -> Self {
        self.result.kept_backups = (backups_before - self.backups.len()) as u64;
        self.result.deleted_backups = self.backups.len() as u64;
        self.result.deleted_segments = self.segments.len() as u64;
        self
    }
}
