//! Chooses the point that a drill restores, and decides whether it is recent enough.
//!
//! A store cannot show that its newest objects were deleted, or that nothing writes to it any more. Without the
//! cluster's revision as a yardstick, a drill would restore an older point and pass.

use std::time::Duration;

use jiff::Timestamp;
use kvorum_core::transfer::{FailureReason as Reason, KeyDigest};

use crate::catalog::Catalog;
use crate::encryption::Identities;
use crate::error::Result;
use crate::format::key_digest;
use crate::format::layout::Timeline;
use crate::history::Histories;
use crate::history::identify::Source;
use crate::restore::plan::{Choice, Plan};
use crate::restore::{Selection, relatives, select};

/// How recent the latest point must be. A point that has the cluster's revision always is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Freshness {
    /// Within this time, the store must have every write that the cluster acknowledged before the drill.
    Current(Duration),
    /// For backups without an archive.
    Behind { max_age: Option<Duration>, min_revision: Option<i64> },
}

pub(super) struct Point {
    pub selection: Selection,
    pub plan: Plan,
    /// The last time at which the store shows the cluster at the plan's revision.
    pub time: Timestamp,
    pub warnings: Vec<String>,
    /// Why a restore without `--history` would refuse.
    pub question: Option<String>,
}

/// Plans a restore of the latest point of the cluster's own history. Fails if a restore would choose another.
pub(super) fn latest(catalog: &Catalog, schedule: Option<&str>, cluster: &Source<'_>) -> Result<Point> {
    let histories = Histories::of(catalog);
    let own = histories.iter().filter(|history| cluster.may_own(history));
    // A cluster on older volumes keeps its identity, but only its new history grows.
    let own = own.filter_map(|history| history.of_schedule(schedule)).max_by_key(|own| own.summary().time);
    let Some(history) = own else {
        let scope = schedule.map(|name| format!(" by schedule {name}")).unwrap_or_default();
        let message = format!(
            "the store has no backup of this cluster{scope}. If the cluster was recreated or restored, take one"
        );
        return Err(catalog
            .errors()
            .next()
            .cloned()
            .unwrap_or_else(|| Reason::BackupNotFound.error(message)));
    };
    let (id, schedule) = (history.id.to_owned(), schedule.map(str::to_owned));
    let default = Selection { schedule, place: history.place(), ..Selection::default() };
    let mut question = None;
    let warnings = match select::history(catalog, &default).map(|chosen| chosen.id) {
        Ok(chosen) if chosen == id => Vec::from_iter(
            relatives::find(catalog, &default, chosen).and_then(|code| relatives::describe(&code)),
        ),
        Ok(chosen) => {
            let is_successor = histories.succession().replaces(chosen, &id);
            let declaration =
                if is_successor { format!("{chosen} --copy") } else { format!("{id} --replace") };
            return Err(Reason::AmbiguousHistory.error(format!(
                "a restore would choose history {chosen}, but this cluster's is {id}. If restores should choose this \
                 cluster, run `kvorumctl backup declare {declaration}`; otherwise give it its own store or schedule"
            )));
        }
        // The restore would give no wrong data, and the user may have accepted the other histories.
        Err(error) => {
            question = Some(format!("a restore of this cluster needs --history={id}: {error}"));
            Vec::new()
        }
    };
    let selection = Selection { history: Some(id), ..default };
    let plan = Choice::new(catalog, &selection)?.plan(None)?;
    Ok(Point { selection, plan, time: history.summary().time, warnings, question })
}

/// Returns whether an archiver could still remove the cause of an error.
pub(super) fn may_appear(catalog: &Catalog, reason: Reason) -> bool {
    let awaits_base = catalog.orphans.iter().any(|orphan| orphan.error.is_none());
    awaits_base || (reason == Reason::BackupStale && !catalog.chains.is_empty())
}

impl Point {
    /// Only an incarnation shows that the digest is from this cluster, and not from an earlier one with its ID.
    pub(super) fn recorded_digest(
        &self,
        cluster: &Timeline,
        identities: &Identities,
    ) -> Result<Option<KeyDigest>> {
        let base = &self.plan.base;
        let applies = base.info.revision == self.plan.revision
            && !cluster.incarnation.is_empty()
            && base.timeline() == *cluster;
        if applies { key_digest::recorded(base, identities) } else { Ok(None) }
    }
}

impl Freshness {
    pub(super) fn wait(self) -> Duration {
        match self {
            Self::Current(wait) => wait,
            Self::Behind { .. } => Duration::ZERO,
        }
    }

    /// `cluster_revision` was read before the store.
    pub(super) fn check(self, point: &Point, cluster_revision: i64, now: Timestamp) -> Result<()> {
        let (revision, time) = (point.plan.revision, point.time);
        let age = Duration::try_from(now.duration_since(time)).unwrap_or_default();
        let problem = match self {
            _ if revision >= cluster_revision => return Ok(()),
            Self::Current(_) => format!(
                "the cluster was at revision {cluster_revision} when the drill began; check the archiver. Without \
                 an archive, set --max-age"
            ),
            Self::Behind { min_revision: Some(minimum), .. } if revision < minimum => {
                format!("revision {minimum} was backed up; check what deletes objects from the store")
            }
            Self::Behind { max_age: Some(limit), .. } if age > limit => {
                format!("it must not be older than {limit:?}; check that backups still run")
            }
            Self::Behind { .. } => return Ok(()),
        };
        Err(Reason::BackupStale.error(format!(
            "the latest point in the store is revision {revision} of {time:.0}, but {problem}"
        )))
    }
}
