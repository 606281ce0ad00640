//! Reads what a plan needs, and finds the keys that have changed since it was made.

use std::collections::BTreeMap;

use bytes::Bytes;
use kvorum_core::transfer::{FailureReason as Reason, TransferError};

use crate::plan::Inputs;
use crate::{Coverage, Filter, Keys, Past, PlanId, Point, Result, Revisions, Skip, State, Version, Write};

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

/// The last change to each key of the destination since the plan's revision.
pub struct Drift(pub(crate) BTreeMap<Bytes, Version>);

impl Undo {
    /// Makes a new plan, or makes the one with this ID again.
    pub async fn plan(&mut self, confirmed: Option<PlanId>) -> Result<Plan> {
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
        let inputs = Inputs {
            source_prefix: &self.keys.name,
            destination_prefix: &self.destination.name,
            desired: &desired,
            until: until.as_ref(),
            current: &current,
            is_in_place: is_same_cluster && self.keys == self.destination,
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
        let (keys, mut changes) = (self.destination.clone(), BTreeMap::<Bytes, Version>::new());
        let past = self.target();
        let revisions = Revisions::between(plan.id.revision, past.cluster.head().await?.revision);
        if revisions.last < plan.id.revision {
            return Err(mismatch(plan.id));
        }
        let mut add = |version: Version| {
            if changes.get(&version.key).is_none_or(|known| known.revision <= version.revision) {
                changes.insert(version.key.clone(), version);
            }
        };
        let mut coverage = Coverage::new(revisions);
        past.cluster.search(&keys.range(), &mut coverage, &mut add).await?;
        if !past.is_foreign().await? {
            past.search_store(&keys, &mut coverage, &mut add).await?;
        }
        if coverage.gaps().is_empty() { Ok(Drift(changes)) } else { Err(expired(plan.id.revision)) }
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
         Make a new plan, which has only the writes that are still needed"
    ))
}
