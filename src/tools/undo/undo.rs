//! Reads what a plan needs, and finds the keys that have changed since it was made.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use aws_lc_rs::digest::{SHA256, digest};
use bytes::{Buf, Bytes};
use kvorum_core::transfer::{FailureReason as Reason, TransferError};

use crate::plan::Inputs;
use crate::{
    Coverage, Filter, Keys, Kind, Past, PlanId, Point, RescueFile, Result, Revisions, Skip, SpaceCheck,
    State, Version, Write, kubernetes, rescue, space,
};

/// A request to make `destination` equal to `keys` at the point `to`.
pub struct Undo {
    pub source: Past,
    /// The destination's cluster, if it is not the source's.
    pub other_cluster: Option<Past>,
    pub keys: Keys,
    pub destination: Keys,
    /// The user has said that the name is a prefix, so it may include [neighbors](Keys::is_neighbor).
    pub is_prefix_explicit: bool,
    pub to: Point,
    /// Leave the changes after this point alone.
    pub until: Option<Point>,
    pub filter: Filter,
    /// Create only the objects of this Kubernetes namespace. Without a point, return to just before its deletion.
    pub namespace: Option<String>,
    /// The points as the user gave them, such as `to=10m`. It is empty if there are none.
    pub wording: String,
    /// Absent if the user has no directory for rescue files.
    pub rescue_dir: Option<PathBuf>,
    /// The file that holds the plan, once it is saved or found.
    pub rescue_file: Option<RescueFile>,
    /// Stop writing if the rest of the plan no longer fits.
    pub checks_space: bool,
}

pub struct Plan {
    pub id: PlanId,
    /// The source at the point to return to.
    pub desired: State,
    pub until_revision: Option<i64>,
    /// In the order of their keys.
    pub writes: Vec<Write>,
    pub skipped: Vec<Skip>,
    /// The leadership that wrote the plan's revision, if it is known.
    pub(crate) leadership: Option<u64>,
    pub(crate) origin: Origin,
}

/// Where a plan's values were read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Origin {
    Cluster,
    /// Computing the plan again needs the destination's history from this revision on.
    Store {
        needed_revision: i64,
    },
    RescueFile,
}

impl Plan {
    /// Returns how far the destination can be compacted without voiding the plan, once its values are saved.
    pub fn compaction_limit(&self) -> i64 {
        match self.origin {
            Origin::Store { needed_revision } => needed_revision,
            Origin::Cluster | Origin::RescueFile => self.id.revision,
        }
    }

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
    /// Makes a new plan, or makes the one with this ID again.
    pub async fn plan(&mut self, confirmed: Option<PlanId>) -> Result<Plan> {
        self.source.needs_proof = true;
        if let Some(namespace) = &self.namespace {
            kubernetes::check_not_terminating(&mut self.source, &self.keys.name, namespace).await?;
        }
        if let Some(id) = confirmed
            && let Some(plan) = self.load(id).await?
        {
            return Ok(plan);
        }
        let mut result = self.compute(confirmed).await;
        if let Some(id) =
            self.rescue_directory().filter(|_| confirmed.is_none()).and_then(|found| found.find_newest())
        {
            let advice = format!(
                "an unfinished undo has a rescue file; to resume it, repeat the command with --confirm {id}"
            );
            match &mut result {
                Ok(_) => self.source.warn(advice),
                Err(error) => error.message += &format!(". But {advice}"),
            }
        }
        result
    }

    async fn compute(&mut self, confirmed: Option<PlanId>) -> Result<Plan> {
        let start = self.target().cluster.start;
        let is_same_cluster = match &self.other_cluster {
            Some(other) => self.source.cluster.may_be(&other.cluster).await?,
            None => true,
        };
        if is_same_cluster {
            self.check_disjoint()?;
        }
        self.check_separators()?;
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
        let pinned = confirmed.and_then(|id| id.source_revision);
        let to = match (&self.namespace, self.to, pinned) {
            (Some(_), Point::Now, Some(pinned)) => Point::Revision(pinned),
            (Some(namespace), Point::Now, None) => {
                let (past, prefix) = (&mut self.source, &self.keys.name);
                let found = kubernetes::before_deletion(past, prefix, namespace, revision).await?;
                kubernetes::warn_of_earlier_deletion(past, prefix, namespace, found).await?;
                Point::Revision(found)
            }
            _ => self.to,
        };
        let desired = match (to, pinned) {
            (Point::Now, Some(pinned)) => match self.source.read_own(&self.keys, pinned, true).await {
                Err(error) if error.reason == Reason::TargetOutsideWindow => {
                    return Err(error.reason.error(format!("the source has compacted the plan's revision {pinned}; make a new plan, without --confirm")));
                }
                state => state?,
            },
            (point, pinned) => self.source.state(&self.keys, pin(point, pinned)).await?,
        };
        let until = match self.until {
            Some(point) => Some(
                self.source.state(&self.keys, pin(point, confirmed.and_then(|id| id.until_revision))).await?,
            ),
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
        let is_from_other_history = self.source.is_foreign().await?;
        let is_move = !is_in_place || self.other_cluster.is_some() || is_from_other_history;
        if is_move && desired.versions().next().is_none() {
            return Err(Reason::InvalidArgument.error(format!(
                "\"{}\" has no keys at revision {}, so the move would only delete; check the prefix and the point",
                self.keys.name.escape_ascii(),
                desired.revision
            )));
        }
        if is_in_place {
            self.check_other_cluster().await?;
        }
        if desired.versions().chain(current.versions()).next().is_none() {
            return Err(Reason::TargetOutsideWindow.error(format!(
                "\"{}\" has no keys now or at revision {}; check the prefix and the point",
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
        let (mut writes, mut skipped) = inputs.decide()?;
        if let Some(namespace) = &self.namespace {
            (writes, skipped) =
                narrow(&mut self.source, &self.keys.name, namespace, writes, &desired, &current).await?;
        }
        if let Some(marked) =
            writes.iter().filter_map(|write| write.desired.as_ref()).find(|version| version.is_marked)
        {
            self.source.warn(format!(
                "Kubernetes will delete \"{}\" again, because its deletion had begun by revision {}; `diff` shows an \
                 earlier point",
                marked.key.escape_ascii(),
                marked.revision
            ));
        }
        let has_time = matches!(self.to, Point::Time(_)) || matches!(self.until, Some(Point::Time(_)));
        let is_pinned = self.to == Point::Now || has_time;
        let id = PlanId::new(start.cluster_id, &inputs, &writes, is_pinned.then_some(&self.wording));
        if let Some(confirmed) = confirmed.filter(|confirmed| *confirmed != id) {
            return Err(mismatch(confirmed));
        }
        self.check_neighbors(&writes, [&desired, &current])?;
        if !is_same_cluster || is_from_other_history {
            let source_revision = self.source.last_revision().await?;
            self.warn_of_move(source_revision, revision);
        }
        let until_in_cluster = until.as_ref().filter(|state| is_same_cluster && !state.is_stored);
        let needed_revision = until_in_cluster.map_or(revision, |state| state.revision);
        let origin = if desired.is_stored { Origin::Store { needed_revision } } else { Origin::Cluster };
        let leadership = self.target().cluster.leadership_of(revision).await?;
        Ok(Plan { id, desired, until_revision, writes, skipped, leadership, origin })
    }

    fn rescue_directory(&mut self) -> Option<rescue::Directory> {
        let clusters = [self.source.cluster.start.cluster_id, self.target().cluster.start.cluster_id];
        let Self { keys, destination, filter, wording, source, other_cluster, .. } = &*self;
        let switches = [keys.is_prefix, filter.only_deleted, filter.include_leased, other_cluster.is_some()];
        let request =
            serde_json::json!([clusters, keys.name, destination.name, switches, wording, source.selected]);
        let request = digest(&SHA256, request.to_string().as_bytes()).as_ref().get_u64();
        Some(rescue::Directory { path: self.rescue_dir.clone()?, request })
    }

    async fn load(&mut self, id: PlanId) -> Result<Option<Plan>> {
        let Some(directory) = self.rescue_directory() else { return Ok(None) };
        let loaded = directory.load(id, &self.source.scratch).map_err(|error| {
            Reason::LocalIoError.error(format!(
                "cannot read the rescue file {}: {error}; nothing was written. To read the values from the cluster or \
                 the store instead, move that file away",
                directory.path_of(id).display()
            ))
        })?;
        let Some((plan, file)) = loaded else { return Ok(None) };
        let leadership = self.target().cluster.leadership_of(id.revision).await?;
        if leadership.zip(plan.leadership).is_some_and(|(now, then)| now != then) {
            // The file is from a rolled-back cluster or a twin. The same ID may still be valid for this one.
            return Ok(None);
        }
        self.rescue_file = Some(file);
        Ok(Some(plan))
    }

    /// Saves the plan to [`Self::rescue_file`], unless its values are in a store or a file already, or it has no writes.
    pub fn rescue(&mut self, plan: &Plan) -> Result<(), String> {
        if plan.origin == Origin::Cluster && !plan.writes.is_empty() {
            let directory = self.rescue_directory().ok_or("the user has no home directory")?;
            self.rescue_file =
                Some(directory.save(plan).map_err(|error| format!("{}: {error}", directory.path.display()))?);
        }
        Ok(())
    }

    /// Returns whether the cluster is known to still have the plan's values.
    pub async fn has_values(&self, plan: &Plan) -> bool {
        self.source.cluster.first_readable(plan.desired.revision).await == Ok(plan.desired.revision)
    }

    /// Returns what the writes that remain need of each limit, and which limits are unknown.
    pub async fn check_space(&mut self, plan: &Plan, drift: &Drift) -> SpaceCheck {
        let remaining =
            Vec::from_iter(plan.writes.iter().filter(|write| !drift.changes.contains_key(&write.key)));
        let cluster = &mut self.target().cluster;
        let (check, baseline) = space::check(&cluster.client, &remaining).await;
        cluster.space_baseline = baseline;
        check
    }

    /// Reads the changes since the plan. A transaction's comparison alone would miss a key that was created and
    /// deleted again, such as one that an interrupted run restored and that a user has deleted since.
    pub async fn find_drift(&mut self, plan: &Plan) -> Result<Drift> {
        let revisions = Revisions::between(plan.id.revision, self.target().cluster.head().await?.revision);
        if revisions.last < plan.id.revision {
            return Err(mismatch(plan.id));
        }
        let (mut drift, is_complete) = match self.read_changes(revisions).await {
            // The values are in hand, so a broken store must not stop the undo.
            Err(error) if self.source.has_store() => {
                self.source.warn(format!("cannot read the changes since the plan: {error}"));
                self.source.release();
                self.read_changes(revisions).await?
            }
            changes => changes?,
        };
        if !is_complete || plan.origin == Origin::RescueFile {
            self.compare_keys(plan, &mut drift).await?;
        }
        if !is_complete && plan.writes.iter().any(|write| write.kind() == Kind::Created) {
            self.source.warn(format!(
                "the plan's revision {} has been compacted, so the undo may create a key that a client has created and \
                 deleted again since then",
                plan.id.revision
            ));
        }
        Ok(drift)
    }

    /// Adds the changes that the keys themselves show, which no compaction hides.
    async fn compare_keys(&mut self, plan: &Plan, drift: &mut Drift) -> Result<()> {
        let (range, mut current) = (self.destination.range(), State::new(0, None));
        self.target().cluster.read(&range, 0, |pair| current.add(pair)).await?;
        let done = self.rescue_file.as_ref().map_or(0, |file| file.done);
        for (index, write) in plan.writes.iter().enumerate() {
            let missing = || Version { key: write.key.clone(), ..Version::default() };
            let found = current.get(&write.key).cloned().unwrap_or_else(missing);
            // A key that an earlier run created, and that is missing again, was deleted by a client.
            let is_deleted = index < done && write.kind() == Kind::Created;
            if is_deleted
                || (found.revision, &found.digest) != (write.expected_revision, &write.expected_digest)
            {
                drift.changes.insert(write.key.clone(), found);
            }
        }
        Ok(())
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
            past.fill_gaps(&keys, &mut coverage, &mut add).await?;
        }
        Ok((drift, coverage.gaps().is_empty()))
    }

    /// Returns the destination's cluster.
    pub(crate) fn target(&mut self) -> &mut Past {
        self.other_cluster.as_mut().unwrap_or(&mut self.source)
    }

    /// The destination's revision is never raised, because that would compact the history of its other clients.
    fn warn_of_move(&mut self, revision: i64, destination_revision: i64) {
        let change = match destination_revision < revision {
            true => format!("the revision falls from {revision} to about {destination_revision}"),
            false => "the keys get new revisions".to_owned(),
        };
        self.source.warn(format!(
            "{change}, so restart every client of these keys, and the clients of a kube-apiserver too; otherwise their \
             watches can miss events. The history, leases, users, roles and tenant limits stay behind"
        ));
    }

    /// Refuses a copy to another cluster that would revert the source instead.
    async fn check_other_cluster(&mut self) -> Result<()> {
        let Some(other) = &self.other_cluster else { return Ok(()) };
        if self.source.cluster.is(&other.cluster).await? {
            return Err(Reason::InvalidArgument.error(
                "--dest-endpoints reaches the source cluster, so the copy would change its own source; correct the \
                 endpoints or add --dest-prefix. To undo in the source, remove --dest-endpoints",
            ));
        }
        self.source.warn(
            "--dest-endpoints has the source's cluster ID; unless it is a copy, the plan changes the source"
                .into(),
        );
        Ok(())
    }

    /// `/app/config` also selects `/app/config-old`. If the name is also a key or a directory, the user may mean only
    /// that, so the plan must not replace or delete a neighbor.
    fn check_neighbors(&mut self, writes: &[Write], states: [&State; 2]) -> Result<()> {
        let keys = &self.destination;
        let mut versions = states.iter().flat_map(|state| state.versions());
        if self.is_prefix_explicit || versions.all(|version| keys.is_neighbor(&version.key)) {
            return Ok(());
        }
        let describe = |neighbor: &Write| {
            format!(
                "\"{}\" is a prefix, so the plan includes \"{}\"; add --prefix=false for one key, or a final slash for \
                 the keys below it",
                keys.name.escape_ascii(),
                neighbor.key.escape_ascii()
            )
        };
        let mut neighbors = writes.iter().filter(|write| keys.is_neighbor(&write.key));
        if let Some(lost) = neighbors.clone().find(|write| write.kind() != Kind::Created) {
            let refusal = Reason::ConfirmationRequired
                .error(format!("{}. To change all keys with this prefix, add --prefix=true", describe(lost)));
            return Err(refusal.answered_by("--prefix=false").answered_by("--prefix=true"));
        }
        if let Some(warning) = neighbors.next().map(describe) {
            self.source.warn(warning);
        }
        Ok(())
    }

    fn check_separators(&self) -> Result<()> {
        let (source, destination) = (&self.keys.name, &self.destination.name);
        let ends = source.last().zip(destination.last()).filter(|_| self.keys.is_prefix);
        if ends.is_some_and(|(old, new)| old.is_ascii_punctuation() != new.is_ascii_punctuation()) {
            return Err(Reason::InvalidArgument.error(format!(
                "only one of \"{}\" and --dest-prefix=\"{}\" ends with a separator, so the move would garble the keys \
                 and could include a neighboring prefix; end both with one",
                source.escape_ascii(),
                destination.escape_ascii()
            )));
        }
        Ok(())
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

/// Returns those of the `missing` keys that return with the namespace, and those that it leaves out.
async fn narrow(
    past: &mut Past,
    prefix: &[u8],
    namespace: &str,
    missing: Vec<Write>,
    desired: &State,
    current: &State,
) -> Result<(Vec<Write>, Vec<Skip>)> {
    if desired.get(&kubernetes::namespace_key(prefix, namespace)).is_none_or(|version| version.is_marked) {
        return Err(Reason::InvalidArgument.error(format!(
            "at revision {}, namespace {namespace} was missing or terminating under \"{}\"; check the prefix, or remove \
             the point to have it found",
            desired.revision,
            prefix.escape_ascii()
        )));
    }
    let keys = Keys { name: [prefix, kubernetes::SERVICES.as_bytes(), b"/"].concat(), is_prefix: true };
    let services = past.read_own(&keys, current.revision, true).await?;
    let selection = kubernetes::select(prefix, namespace, missing, [desired, current, &services])?;
    selection.warnings.into_iter().for_each(|warning| past.warn(warning));
    Ok((selection.writes, selection.skipped))
}

/// Replaces a time with the revision that it meant in a confirmed plan.
fn pin(point: Point, pinned: Option<i64>) -> Point {
    pinned.filter(|_| matches!(point, Point::Time(_))).map_or(point, Point::Revision)
}

fn mismatch(id: PlanId) -> TransferError {
    Reason::ConfirmationRequired.error(format!(
        "plan {id} was made for another cluster, or with other arguments; nothing was written. Repeat the arguments of \
         the plan, or make a new one with --dry-run"
    ))
}

fn expired(revision: i64) -> TransferError {
    Reason::ConfirmationRequired.error(format!(
        "the plan's revision {revision} has been compacted, and the plan has no rescue file here; nothing was written. \
         If an earlier run saved one elsewhere, set --rescue-dir to its directory. Otherwise make a new plan, \
         with --store if its point is compacted too, and review it: it also reverts what clients have written since, \
         unless you add --only-deleted"
    ))
}
