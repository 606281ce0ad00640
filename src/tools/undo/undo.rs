//! Reads what a plan needs, and finds the keys that have changed since it was made.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kvorum_core::transfer::{FailureReason as Reason, TransferError};

use crate::plan::Inputs;
use crate::{
    Coverage, Filter, Keys, Kind, Past, PlanId, Point, Result, Revisions, Skip, State, Version, Write,
};

/// A request to make `destination` equal to `keys` at the point `to`.
pub struct Undo {
    pub source: Past,
    /// The destination's cluster, if it is not the source's.
    pub other_cluster: Option<Past>,
    pub keys: Keys,
    pub destination: Keys,
    pub to: Point,
    /// Leave the changes after this point alone.
    pub until: Option<Point>,
    pub filter: Filter,
}

pub struct Plan {
    pub id: PlanId,
    /// The source at the point to return to.
    pub desired: State,
    pub until_revision: Option<i64>,
    /// In the order of their keys.
    pub writes: Vec<Write>,
    pub skipped: Vec<Skip>,
}

impl Plan {
    pub(crate) fn creates(&self, key: &Bytes) -> bool {
        let found = self.writes.binary_search_by(|write| write.key.cmp(key));
        found.is_ok_and(|index| self.writes[index].kind() == Kind::Created)
    }
}

/// The changes to the destination in some revisions, such as those since the plan.
#[derive(Default)]
pub struct Drift {
    /// The last change to each key.
    pub(crate) changes: BTreeMap<Bytes, Version>,
    /// The keys with a deletion, even if it is not their last change.
    pub(crate) deleted: BTreeSet<Bytes>,
    pub(crate) last_revision: i64,
}

impl Undo {
    pub fn destination_client(&self) -> &kvorum_client::Client {
        &self.other_cluster.as_ref().unwrap_or(&self.source).cluster.client
    }

    /// Makes a new plan, or makes the one with this ID again.
    pub async fn plan(&mut self, confirmed: Option<PlanId>) -> Result<Plan> {
        self.source.needs_proof = true;
        let start = self.target().cluster.start;
        let is_same_cluster = start.cluster_id == self.source.cluster.start.cluster_id;
        if is_same_cluster {
            self.check_disjoint()?;
        }
        let revision = confirmed.map_or(start.revision, |id| id.revision);
        if let Some(id) = confirmed.filter(|_| revision > start.revision) {
            return Err(mismatch(id));
        }
        // The destination comes first, because the cluster may compact it while the store is read.
        let destination = self.destination.clone();
        let current = match self.target().read_own(&destination, revision, false).await {
            Err(error) if error.reason == Reason::TargetOutsideWindow => return Err(expired(revision)),
            current => current?,
        };
        let desired = match (self.to, confirmed.and_then(|id| id.source_revision)) {
            (Point::Now, Some(pinned)) => self.source.read_own(&self.keys, pinned, true).await?,
            (point, _) => self.source.state(&self.keys, point).await?,
        };
        let until = match self.until {
            Some(point) => Some(self.source.state(&self.keys, point).await?),
            None => None,
        };
        let until_revision = until.as_ref().map(|state| state.revision);
        if let Some(until) = until_revision.filter(|until| *until < desired.revision) {
            return Err(Reason::InvalidArgument.error(format!(
                "the range to undo ends at revision {until}, before it starts at revision {}; swap the two",
                desired.revision
            )));
        }
        let is_in_place = is_same_cluster && self.keys == self.destination;
        if is_in_place && self.other_cluster.is_some() {
            self.source.warn("--dest-endpoints has the source's cluster ID; unless it is a copy, the plan changes the source".into());
        }
        if !is_in_place && desired.versions().next().is_none() {
            return Err(Reason::InvalidArgument.error(format!(
                "\"{}\" has no keys at revision {}, so the move would only delete; check the prefix and the point",
                self.keys.name.escape_ascii(),
                desired.revision
            )));
        }
        let changed_later = match until_revision.filter(|_| is_in_place) {
            Some(until) => self.find_later_changes(Revisions::between(until, revision)).await?,
            None => BTreeSet::new(),
        };
        let inputs = Inputs {
            source_prefix: &self.keys.name,
            destination_prefix: &self.destination.name,
            desired: &desired,
            until: until.as_ref(),
            current: &current,
            is_in_place,
            changed_later: &changed_later,
            filter: self.filter,
        };
        let (writes, skipped) = inputs.decide()?;
        let id = PlanId::new(start.cluster_id, &inputs, &writes, self.to == Point::Now);
        match confirmed {
            Some(confirmed) if confirmed != id => Err(mismatch(confirmed)),
            _ => Ok(Plan { id, desired, until_revision, writes, skipped }),
        }
    }

    /// Reads the changes since the plan. A transaction's comparison alone would miss a key that was created and
    /// deleted again, such as one that an interrupted run restored and that a user has deleted since.
    pub async fn find_drift(&mut self, plan: &Plan) -> Result<Drift> {
        let revisions = Revisions::between(plan.id.revision, self.target().cluster.head().await?.revision);
        if revisions.last < plan.id.revision {
            return Err(mismatch(plan.id));
        }
        match self.read_changes(revisions).await? {
            (drift, true) => Ok(drift),
            (_, false) => Err(expired(plan.id.revision)),
        }
    }

    /// The states at both ends do not show a key that was created and deleted again in between.
    async fn find_later_changes(&mut self, revisions: Revisions) -> Result<BTreeSet<Bytes>> {
        if self.source.is_foreign().await? {
            return Ok(BTreeSet::new());
        }
        let (drift, is_complete) = self.read_changes(revisions).await?;
        if !is_complete {
            self.source.warn(format!(
                "some of {revisions} cannot be read, so the plan may create a key that was created and deleted again in them"
            ));
        }
        Ok(drift.changes.into_keys().collect())
    }

    /// Also returns whether all revisions could be read.
    async fn read_changes(&mut self, revisions: Revisions) -> Result<(Drift, bool)> {
        let (keys, mut drift) =
            (self.destination.clone(), Drift { last_revision: revisions.last, ..Drift::default() });
        let past = self.target();
        let mut add = |version: Version| {
            if version.kind() == Kind::Deleted {
                drift.deleted.insert(version.key.clone());
            }
            if drift.changes.get(&version.key).is_none_or(|known| known.revision <= version.revision) {
                drift.changes.insert(version.key.clone(), version);
            }
        };
        let mut coverage = Coverage::new(revisions);
        past.cluster.search(&keys.range(), &mut coverage, &mut add).await?;
        if !past.is_foreign().await? {
            past.search_store(&keys, &mut coverage, &mut add).await?;
        }
        Ok((drift, coverage.gaps().is_empty()))
    }

    /// Returns the destination's cluster.
    pub(crate) fn target(&mut self) -> &mut Past {
        self.other_cluster.as_mut().unwrap_or(&mut self.source)
    }

    fn check_disjoint(&self) -> Result<()> {
        let (source, destination) = (&self.keys.name, &self.destination.name);
        let is_nested = source.starts_with(destination) || destination.starts_with(source);
        if self.keys.is_prefix && is_nested && source != destination {
            return Err(Reason::InvalidArgument.error(format!(
                "--dest-prefix=\"{}\" overlaps the prefix \"{}\", so the move would change its own source; use a \
                 separate prefix",
                destination.escape_ascii(),
                source.escape_ascii()
            )));
        }
        Ok(())
    }
}

fn mismatch(id: PlanId) -> TransferError {
    Reason::ConfirmationRequired.error(format!(
        "plan {id} was made for another cluster, or with other arguments; nothing was written. Repeat the arguments of \
         the plan, or make a new one with --dry-run"
    ))
}

fn expired(revision: i64) -> TransferError {
    Reason::ConfirmationRequired.error(format!(
        "the plan's revision {revision} has been compacted, so later changes cannot be detected; nothing was written. \
         Make a new plan and review it: it also reverts what clients have written since, unless you add --only-deleted"
    ))
}
