//! Turns times and backup names into revisions, and revisions into times.
//!
//! The cluster knows its times to about a second. An archive has finer and older ones, so it is asked unless the
//! cluster's answer is exact. A store that would only refine an answer gets a few seconds to respond.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use kvorum_backup::past::{Ancestry, Outline};
use kvorum_core::transfer::FailureReason as Reason;
use serde::Serialize;
use tokio::time::timeout;

use super::Past;
use crate::store::Request;
use crate::times::{Lookup, Row, Times};
use crate::{Coverage, Keys, Received, Result, Revisions, Source, Version};

const RECENT: SignedDuration = SignedDuration::from_mins(1);
/// `history` prints the end of a row of times, which can be this far ahead.
const FUTURE_MARGIN: SignedDuration = SignedDuration::from_secs(1);
const OPTIONAL_LISTING_TIME: Duration = Duration::from_secs(5);

/// How a time was understood.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct ResolvedTime {
    pub time: Timestamp,
    pub revision: i64,
    pub source: Source,
    /// If false, some later revisions may also have existed at that time.
    pub exact: bool,
}

impl Past {
    pub(crate) async fn look_up(&self, time: Timestamp) -> Result<Lookup> {
        Ok(match self.cluster.timeline().await? {
            Some(timeline) => Times::new(timeline).look_up(time),
            None => {
                Lookup::Unknown("the cluster records no times, which needs Kvorum at feature level 4".into())
            }
        })
    }

    pub(super) async fn revision_at(&mut self, time: Timestamp) -> Result<i64> {
        if time.duration_since(self.opened) > FUTURE_MARGIN {
            return Err(Reason::InvalidArgument.error(format!(
                "time {time} is in the future: it is now {:.0}. Check its time zone, or use an age such as 10m",
                self.opened
            )));
        }
        let own = match self.is_foreign().await? {
            true => Lookup::Unknown("--history selects only the store".into()),
            false => self.look_up(time).await?,
        };
        let (revision, source, exact) = match own {
            Lookup::Exact(revision) => (revision.min(self.cluster.start.revision), Source::Cluster, true),
            Lookup::Within(row) => match self.refine(time, row).await {
                Some(revision) => (revision, Source::Archive, true),
                None => (self.round_down(time, row).await, Source::Cluster, false),
            },
            Lookup::Unknown(cause) if self.has_store() => {
                let stored = self.stored_revision_at(time).await;
                (
                    stored.map_err(|error| error.reason.error(format!("{error}. Also, {cause}")))?,
                    Source::Archive,
                    true,
                )
            }
            Lookup::Unknown(cause) => {
                return Err(Reason::InvalidArgument.error(format!(
                    "cannot find the revision at time {time}: {cause}. Run `diff` without a point to see the revisions \
                     of recent deletions, or set --store to a store with the cluster's archive"
                )));
            }
        };
        self.resolved.push(ResolvedTime { time, revision, source, exact });
        Ok(revision)
    }

    /// Returns the revision before the row. That matters only if the row may have changed one of the keys.
    async fn round_down(&mut self, time: Timestamp, Row { revisions, earliest, latest }: Row) -> i64 {
        let now = self.cluster.start.revision;
        let mut coverage = Coverage::new(Revisions { last: revisions.last.min(now), ..revisions });
        let mut has_change = false;
        let searched =
            self.cluster.search(&self.keys.range(), &mut coverage, &mut |_| has_change = true).await;
        if has_change || searched.is_err() || !coverage.gaps().is_empty() {
            self.warn(format!(
                "the cluster wrote {revisions} between {earliest} and {latest}, so time {time} is rounded down to \
                 revision {}",
                revisions.first - 1
            ));
        }
        (revisions.first - 1).min(now)
    }

    /// Returns the archive's revision at the time, if it agrees with the cluster's row.
    async fn refine(&mut self, time: Timestamp, row: Row) -> Option<i64> {
        if !self.is_store_responding().await {
            return None;
        }
        match self.stored_revision_at(time).await {
            Ok(revision) => {
                (row.revisions.first - 1..=row.revisions.last).contains(&revision).then_some(revision)
            }
            Err(error) if error.reason == Reason::TargetOutsideWindow => None,
            Err(error) => {
                self.warn(format!("the archive's times are missing: {error}"));
                None
            }
        }
    }

    /// A remote store gets no limit, because its Pod must start, and a request to it cannot be abandoned.
    async fn is_store_responding(&mut self) -> bool {
        match &self.store {
            Some(store) if !store.is_remote() && self.lineage.is_none() => {}
            store => return store.is_some(),
        }
        self.listed = timeout(OPTIONAL_LISTING_TIME, self.ask(Request::Inventory, |_| Ok(()))).await.ok();
        if self.listed.is_none() {
            self.warn(format!(
                "the archive's times are missing: the store did not respond in {OPTIONAL_LISTING_TIME:?}"
            ));
        }
        self.listed.is_some()
    }

    async fn stored_revision_at(&mut self, time: Timestamp) -> Result<i64> {
        let (lineage, mut after_fork) = (self.lineage().await?, None);
        for branch in lineage.branches.iter().rev() {
            let Outline { id, last_revision, last_time, .. } = &branch.outline;
            // An idle cluster is archived with a delay, but has not changed since.
            let is_idle = !lineage.is_foreign
                && (branch.last, *last_revision) == (i64::MAX, self.cluster.start.revision)
                && *last_time <= time;
            let revision = match self.ask(Request::RevisionAt { history: id.clone(), time }, |_| Ok(())).await
            {
                Err(error) if error.reason == Reason::TargetOutsideWindow && is_idle => *last_revision,
                Err(error) if error.reason == Reason::TargetOutsideWindow => continue,
                revision => revision?,
            };
            if self.selected.as_ref() == Some(id)
                || lineage.ancestry(branch, revision, Some(time)) != Ancestry::No
            {
                self.check_proven(branch, revision).await?;
                return Ok(revision);
            }
            after_fork.get_or_insert(Reason::TargetOutsideWindow.error(format!(
                "time {time} is revision {revision} of history {id}, but this cluster had branched off from that history \
                 by then; add --history={id} to read it anyway"
            )).answered_by(format!("--history={id}")));
        }
        let mut own = lineage.branches.iter().filter(|branch| branch.last == i64::MAX);
        let may_arrive = self.opened.duration_since(time) < RECENT
            && own.any(|branch| branch.outline.windows.last().is_some_and(|window| window.end_time < time));
        let advice = if may_arrive {
            " yet; if an archiver is running, repeat this after its next upload"
        } else {
            ""
        };
        Err(after_fork
            .unwrap_or_else(|| lineage.refuse(format!("no archive has the revision at time {time}{advice}"))))
    }

    /// Returns the stored revisions from which to search for recent deletions: the archive's at `time`, or else the first
    /// from which the store has changes in `compacted`, and the newest backup's. The search for changes starts after the
    /// second-last backup before the compaction, because it downloads each backup.
    pub(crate) async fn find_stored_starts(
        &mut self,
        keys: &Keys,
        time: Timestamp,
        compacted: Revisions,
    ) -> Result<BTreeSet<i64>> {
        if let Ok(revision) = self.stored_revision_at(time).await {
            return Ok([revision].into());
        }
        let lineage = self.lineage().await?;
        let mut backups = self.backup_revisions().await?;
        backups.retain(|revision| *revision < compacted.last);
        let newest = backups.pop_last();
        let first = backups.pop_last().map_or(compacted.first, |older| compacted.first.max(older + 1));
        let mut coverage = Coverage::new(Revisions { first, ..compacted });
        self.fill_gaps(keys, &mut coverage, &mut |_: Version| {}).await?;
        let start = coverage.searched.first().map(|part| part.first - 1);
        // An archive's first segment can begin before its oldest base backup, so its first state may be a later one.
        let windows = lineage.branches.iter().flat_map(|branch| &branch.outline.windows);
        let base = start.and_then(|start| {
            let reached = windows.filter(|window| window.end_revision >= start);
            reached.map(|window| window.start_revision.max(start)).min()
        });
        Ok([start, base, newest].into_iter().flatten().collect())
    }

    /// Returns the revisions of the backups in the cluster's past.
    pub(crate) async fn backup_revisions(&mut self) -> Result<BTreeSet<i64>> {
        let lineage = self.lineage().await?;
        let revisions = lineage.branches.iter().flat_map(|branch| {
            branch
                .outline
                .backups
                .iter()
                .map(|(revision, _)| *revision)
                .filter(|revision| *revision <= branch.last)
        });
        Ok(revisions.collect())
    }

    /// Returns the revision of a backup, for an undo. The backup must be in the cluster's past, or in the selected history.
    pub async fn find_backup(&mut self, name: &str) -> Result<i64> {
        self.needs_proof = true;
        let lineage = self.lineage().await?;
        let (id, revision): (String, i64) =
            self.ask(Request::Backup { name: name.to_owned() }, |_| Ok(())).await?;
        match lineage.branches.iter().find(|branch| branch.outline.id == id) {
            Some(branch) => self.check_proven(branch, revision).await.map(|()| revision),
            None => Err(Reason::AmbiguousHistory.error(format!(
                "backup {name} is not from this cluster's past; to write its values anyway, add --history={id}"
            )).answered_by(format!("--history={id}"))),
        }
    }

    /// Returns when the cluster wrote a revision, if it knows that.
    pub async fn time_of(&self, revision: i64) -> Option<Received> {
        let timeline = self.cluster.timeline().await.ok()?.filter(|_| self.selected.is_none())?;
        Times::new(timeline).time_of(revision)
    }

    /// Returns the known times of these revisions. A failure is only a warning. Unless `are_wanted`, a time that the
    /// cluster lacks is not worth waiting for the store.
    pub(crate) async fn times(
        &mut self,
        revisions: BTreeSet<i64>,
        are_wanted: bool,
    ) -> BTreeMap<i64, Received> {
        let mut times = BTreeMap::new();
        if revisions.is_empty() {
            return times;
        }
        let read = async {
            if !self.is_foreign().await?
                && let Some(own) = self.cluster.timeline().await?.map(Times::new)
            {
                times.extend(
                    revisions.iter().filter_map(|revision| Some((*revision, own.time_of(*revision)?))),
                );
            }
            let is_needed = are_wanted && times.len() < revisions.len() && self.has_store();
            if is_needed || (are_wanted || self.is_store_at_hand()) && self.is_store_responding().await {
                self.add_stored_times(&revisions, &mut times).await?;
            }
            Result::<()>::Ok(())
        };
        if let Err(error) = read.await {
            self.warn(format!("some times of revisions may be missing: {error}"));
        }
        times
    }

    async fn add_stored_times(
        &mut self,
        revisions: &BTreeSet<i64>,
        times: &mut BTreeMap<i64, Received>,
    ) -> Result<()> {
        for branch in &self.lineage().await?.branches {
            let is_rough =
                |revision: &i64| times.get(revision).is_none_or(|known| known.not_before.is_some());
            let revisions = revisions.range(..=branch.last).copied().filter(is_rough).collect();
            let request = Request::Times { history: branch.outline.id.clone(), revisions };
            let mut found: BTreeMap<i64, Received> = self.ask(request, |_| Ok(())).await?;
            // An archiver that was behind knows less than the cluster.
            found.retain(|revision, time| time.not_before.is_none() || !times.contains_key(revision));
            if let Some(revision) = found.keys().next() {
                self.check_proven(branch, *revision).await?;
            }
            times.extend(found);
        }
        let is_exact = |revision: &i64| times.get(revision).is_some_and(|known| known.not_before.is_none());
        if !revisions.iter().all(is_exact)
            && let Some(problem) = &self.lineage().await?.inventory.problem
        {
            self.warn(format!("some times of revisions may be missing: {problem}"));
        }
        Ok(())
    }
}
