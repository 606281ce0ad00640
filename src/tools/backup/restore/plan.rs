//! Chooses the base backup and the segments for a recovery target.
//!
//! Every target becomes a revision of one history first. The latest point is the highest revision that the store shows
//! any trace of, so a plan that cannot reach it is refused.

use std::collections::BTreeSet;
use std::fmt;

use jiff::Timestamp;
use kvorum_core::transfer::{FailureReason as Reason, TransferError, Window};

use super::{Selection, select, time};
use crate::catalog::{Backup, Catalog, Span};
use crate::error::Result;
use crate::format::layout::{Manifest, SegmentName};
use crate::history::{Histories, History};
use crate::store::Store;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Target {
    /// The latest recoverable point or, if a backup is named, that backup alone.
    #[default]
    Latest,
    Revision(i64),
    Time(Timestamp),
}

impl Target {
    pub(super) fn is_within(self, window: &Window) -> bool {
        match self {
            Target::Latest => true,
            Target::Revision(revision) => (window.start_revision..=window.end_revision).contains(&revision),
            Target::Time(time) => (window.start_time..=window.end_time).contains(&time),
        }
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Target::Latest => f.write_str("the latest point"),
            Target::Revision(revision) => write!(f, "revision {revision}"),
            Target::Time(time) => write!(f, "time {time}"),
        }
    }
}

#[derive(Debug, PartialEq)]
pub(crate) struct Plan {
    pub base: Manifest,
    pub chain: String,
    /// In order and without gaps. They may overlap each other and the base, and go beyond `revision`.
    pub segments: Vec<SegmentName>,
    /// The last revision to restore.
    pub revision: i64,
    /// The history's highest revision in the store.
    pub seen_revision: i64,
    /// The names of the withheld objects that a better plan would have needed.
    pub skipped: BTreeSet<String>,
}

impl Plan {
    pub(crate) fn backup_only(backup: &Backup) -> Plan {
        let (base, revision) = (backup.manifest.clone(), backup.info().revision);
        Plan {
            base,
            chain: String::new(),
            segments: Vec::new(),
            revision,
            seen_revision: 0,
            skipped: BTreeSet::new(),
        }
    }

    fn replay(base: &Backup, span: Span<'_>, revision: i64) -> Plan {
        let segments = span.segments_between(base.manifest.min_revision, revision);
        Plan { chain: span.chain.id.clone(), segments, revision, ..Plan::backup_only(base) }
    }

    /// Checks the revision that the snapshot and the segments really had.
    pub(crate) fn check_reached(&self, revision: i64) -> Result<()> {
        let lowest = if self.segments.is_empty() { self.base.min_revision } else { self.revision };
        if (lowest..=self.revision).contains(&revision) {
            return Ok(());
        }
        Err(Reason::BackupCorrupt.error(format!(
            "backup {} leads to revision {revision} instead of {}; use another backup",
            self.base.info.name, self.revision
        )))
    }
}

/// It reads from the store only to map a time to a revision.
pub(crate) async fn prepare(store: &Store, catalog: &Catalog, selection: &Selection) -> Result<Plan> {
    let choice = Choice::new(catalog, selection)?;
    let revision = match selection.target {
        Target::Time(time) if choice.exact_backup().is_none() => {
            let mut spans: Vec<_> = choice.bases().into_iter().map(|(_, span, _)| span).collect();
            spans.dedup_by_key(|span| (&span.chain.id, span.after));
            time::resolve(store, &choice.history, &spans, time).await?
        }
        _ => None,
    };
    choice.plan(revision)
}

/// Returns the named backup, or else the last one of the history that qualifies.
pub(crate) fn newest_backup<'a>(catalog: &'a Catalog, selection: &Selection) -> Result<&'a Backup> {
    let Choice { history, named, .. } = Choice::new(catalog, selection)?;
    if let Some(backup) = named {
        return Ok(backup);
    }
    let backups_only = History { chains: Vec::new(), ..history };
    select::check_backups(catalog, &backups_only, selection)?;
    let backup = backups_only.backups.last().ok_or_else(|| {
        Reason::BackupNotFound.error(format!("history {} has no backups; select another", backups_only.id))
    })?;
    if backup.is_good() { Ok(backup) } else { Err(not_good(backup, "name a backup")) }
}

/// The part of a catalog that a selection leaves.
pub(crate) struct Choice<'a> {
    catalog: &'a Catalog,
    selection: Selection,
    history: History<'a>,
    named: Option<&'a Backup>,
}

impl<'a> Choice<'a> {
    pub(crate) fn new(catalog: &'a Catalog, selection: &Selection) -> Result<Self> {
        let history = select::history(catalog, selection)?;
        let named = selection.backup.as_deref().map(|name| catalog.backup(name)).transpose()?;
        Ok(Self { catalog, selection: selection.clone(), history, named })
    }

    /// `revision_at_time` is that of a time target, if the archive has it.
    pub(crate) fn plan(&self, revision_at_time: Option<i64>) -> Result<Plan> {
        let plan = match (self.selection.target, self.named) {
            (Target::Latest, Some(backup)) => Some(Plan::backup_only(backup)),
            (Target::Latest, None) => Some(self.latest()?),
            (Target::Revision(revision), _) => self.reach(revision),
            (Target::Time(_), _) => match self.exact_backup() {
                Some(backup) => Some(Plan::backup_only(backup)),
                None => revision_at_time.and_then(|revision| self.reach(revision)),
            },
        };
        let whole =
            Histories::of(self.catalog).get(self.history.id).map(|history| history.summary().revision);
        plan.map(|plan| Plan { seen_revision: whole.unwrap_or(0), ..plan })
            .ok_or_else(|| self.outside_window())
    }

    /// Returns the bases whose window has the target, with the best one last.
    fn bases(&self) -> Vec<(&'a Backup, Span<'a>, Window)> {
        let mut found = Vec::new();
        for span in self.history.spans() {
            let bases: Vec<_> = match self.named {
                Some(base) => Vec::from_iter(span.window_from(base).map(|window| (base, window))),
                None => self.history.bases(span).collect(),
            };
            let usable = bases.into_iter().filter(|(_, window)| self.selection.target.is_within(window));
            found.extend(usable.map(|(base, window)| (base, span, window)));
        }
        found
    }

    /// Returns the best backup that is the target by itself.
    fn exact_backup(&self) -> Option<&'a Backup> {
        let mut allowed = self.history.backups.iter().copied().filter(|backup| match self.named {
            Some(named) => *backup == named,
            None => backup.is_good(),
        });
        let highest = self.history.summary().revision;
        allowed.rfind(|Backup { manifest, .. }| match self.selection.target {
            Target::Latest => manifest.info.revision == highest,
            Target::Revision(revision) => {
                (manifest.min_revision, manifest.info.revision) == (revision, revision)
            }
            // `backup list` prints whole seconds. An archive that has the time is more precise.
            Target::Time(time) => {
                manifest.info.time == time
                    || (Timestamp::from_second(manifest.info.time.as_second())
                        .is_ok_and(|listed| listed == time)
                        && self.bases().is_empty())
            }
        })
    }

    fn reach(&self, revision: i64) -> Option<Plan> {
        let exact = self.exact_backup();
        let usable =
            self.bases().into_iter().filter(|(.., window)| Target::Revision(revision).is_within(window));
        // Users and roles come from the base, so the newest is the closest.
        match usable.max_by_key(|(base, ..)| (base.info().revision, base.time())) {
            Some((base, span, _)) if exact.is_none_or(|backup| backup == base) => {
                Some(Plan::replay(base, span, revision))
            }
            _ => exact.map(Plan::backup_only),
        }
    }

    /// Returns the newest backup from which the archive of another schedule reaches `revision`.
    fn spare_base(&self, revision: i64) -> Option<&'a Backup> {
        let span = self.history.spans().into_iter().rfind(|span| span.last == revision)?;
        self.history.backups.iter().copied().rfind(|backup| {
            backup.is_good()
                && !backup.belongs_to(&span.chain.header.schedule)
                && span.window_from(backup).is_some()
        })
    }

    fn latest(&self) -> Result<Plan> {
        let history = &self.history;
        select::check_backups(self.catalog, history, &self.selection)?;
        select::check_chains(self.catalog, history, &self.selection)?;
        let highest = history.summary().revision;
        let windows: Vec<_> = self.bases().into_iter().map(|(.., window)| window).collect();
        let saved =
            history.backups.iter().filter(|backup| backup.is_good()).map(|backup| backup.info().revision);
        let reachable = windows.iter().map(|window| window.end_revision).chain(saved).max();
        let advice = match (self.spare_base(highest), reachable) {
            (Some(base), _) => format!("restore backup {} to revision {highest} instead", base.info().name),
            (None, Some(revision)) => {
                format!("restore to revision {revision} to accept the loss of later changes")
            }
            (None, None) => "the history has no other backup".to_owned(),
        };
        // Even at the same revision, the last backup may have other users and roles.
        if let Some(last) = history.backups.last().filter(|last| !last.is_good()) {
            let is_bridged = |window: &Window| {
                window.end_revision >= last.info().revision && window.end_time >= last.time()
            };
            if !windows.iter().any(is_bridged) && last.info().revision == highest {
                return Err(not_good(last, &advice));
            }
        }
        self.reach(highest).ok_or_else(|| {
            let span = history.spans().pop();
            let cause = match (span, reachable) {
                (Some(span), Some(revision)) if span.after > revision => {
                    format!("chain {} lacks revisions {} to {}", span.chain.id, revision + 1, span.after)
                }
                _ => format!("the archive up to revision {highest} has no base backup"),
            };
            Reason::BackupCorrupt.error(format!("{cause}; {advice}"))
        })
    }

    fn outside_window(&self) -> TransferError {
        let describe = |(Window { start_revision, end_revision, start_time, end_time }, _)| {
            format!("revisions {start_revision} to {end_revision} ({start_time} to {end_time})")
        };
        let spans = self.history.spans().into_iter().rev();
        let windows: Vec<_> =
            spans.filter_map(|span| self.history.window(span)).take(5).map(describe).collect();
        let base = self.named.map(|backup| format!(" of backup {}", backup.info().name)).unwrap_or_default();
        let mut advice = match windows.as_slice() {
            [] => "has no usable archive, so restore a backup without a target".to_owned(),
            windows => format!("has {}", windows.join(", ")),
        };
        advice.extend(self.catalog.errors().next().map(|error| format!(". Also, {error}")));
        let (target, id) = (self.selection.target, self.history.id);
        Reason::TargetOutsideWindow
            .error(format!("{target} is outside the recoverable window{base}; history {id} {advice}"))
    }
}

fn not_good(backup: &Backup, advice: &str) -> TransferError {
    let name = &backup.info().name;
    match &backup.info().suspect {
        Some(cause) if backup.intact => Reason::BackupSuspect
            .error(format!("the newest backup, {name}, is suspect because {cause}; {advice}")),
        _ => Reason::BackupCorrupt.error(format!(
            "the snapshot of the newest backup, {name}, is missing or has the wrong size; {advice}"
        )),
    }
}
