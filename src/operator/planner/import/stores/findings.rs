//! Decides which stores must be read, and what their listings mean.

use kvorum_api::{RestoreBootstrap, StoreCheck, StoreListing};
use serde_json::json;

use crate::assess::{Origin, VolumeRole, assess};
use crate::helper::short_hash;
use crate::import::point::fixed_point;
use crate::observed::import::StandbyPhase;
use crate::observed::{DataFault, Observed, Response, Schedule};

/// What the check decides.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// Whether a new cluster starts empty, restores or waits.
    Bootstrap,
    /// Whether members that wait for a restore with `ifAvailable` get one.
    Standby,
    /// Whether a backup replaces adopted volumes that are all empty.
    EmptyVolumes,
}

/// Returns `None` if the stores do not matter now.
pub(crate) fn purpose(observed: &Observed) -> Option<Purpose> {
    let is_optional = optional_source(observed).is_some();
    let has_fixed_source = assess(observed).origin().imports_data() && !is_optional;
    if has_fixed_source || observed.deleting || observed.current_restore().is_some() {
        return None;
    }
    let is_pending = observed.recorded_restore().is_pending;
    if observed.cluster_id().is_none() {
        return (is_pending || !observed.has_granted()).then_some(Purpose::Bootstrap);
    }
    if !is_optional || observed.is_discarding() {
        return None;
    }
    if has_only_empty_volumes(observed) {
        return Some(Purpose::EmptyVolumes);
    }
    let phase = observed.import.standby.as_ref().map(|standby| standby.phase);
    let has_data = matches!(phase, Some(StandbyPhase::Promoted | StandbyPhase::OwnData));
    (is_pending && !has_data).then_some(Purpose::Standby)
}

/// Returns the source if it has `ifAvailable`, and a listing can show whether it has a backup.
pub(super) fn optional_source(observed: &Observed) -> Option<&RestoreBootstrap> {
    let restore = observed.spec.bootstrap.restore.as_ref()?;
    (restore.if_available && Origin::is_listed(restore) && !observed.is_replacing_in_place())
        .then_some(restore)
}

/// Returns whether this resource has never served, and a member has read each volume that it adopted and found it
/// empty. A volume that is missing, damaged, copied or still being filled is not known to be empty.
fn has_only_empty_volumes(observed: &Observed) -> bool {
    let is_new = !observed.has_had_quorum() && observed.memory().in_place_restore.is_none();
    if !is_new || !observed.owns_data() || observed.is_fenced() {
        return false;
    }
    let volumes = assess(observed)
        .volumes()
        .filter(|found| found.role.is_active() && found.role != VolumeRole::Reserved);
    volumes.map(|found| found.name).all(|name| {
        let member = observed.member(name);
        let is_empty = match member.status.value() {
            Some(Response::Held { position, .. }) => position.is_intact() && position.member_id.is_empty(),
            _ => member.explain(DataFault::Lost).is_some(),
        };
        let is_filling = observed.pod(name).is_some_and(|pod| pod.file_restore.is_some());
        is_empty && !is_filling && observed.foreign_origin(name).is_none()
    })
}

/// A store to list.
#[derive(Clone, Debug)]
pub(super) struct Target<'a> {
    /// Changes with every setting that could change the listing.
    pub(super) key: String,
    /// `None` for the source in the spec.
    pub(super) schedule: Option<&'a Schedule>,
    /// Lists only the data of the schedule with this name.
    pub(super) only: Option<&'a str>,
}

impl<'a> Target<'a> {
    fn of_schedule(observed: &Observed, schedule: &'a Schedule) -> Self {
        let key = short_hash(&json!([schedule.name, schedule.store, observed.spec.image]).to_string());
        Self { key, schedule: Some(schedule), only: None }
    }

    /// Another cluster may share the store of this one's schedule, so only that schedule's data counts as the source's.
    fn of_source(observed: &'a Observed, restore: &RestoreBootstrap) -> Self {
        let own = own_schedule(observed, restore);
        let is_named = restore.backup_id.is_some() || restore.history.is_some();
        let only = own.filter(|_| !is_named).map(|schedule| schedule.name.as_str());
        let spec = &observed.spec;
        let settings = json!([restore, own.map(|own| &own.store), spec.bootstrap.transfer_pod, spec.image]);
        Self { key: short_hash(&settings.to_string()), schedule: None, only }
    }

    pub(super) fn listing<'c>(&self, check: &'c StoreCheck) -> Option<&'c StoreListing> {
        check.stores.iter().find(|listing| listing.key == self.key)
    }
}

fn own_schedule<'a>(observed: &'a Observed, restore: &RestoreBootstrap) -> Option<&'a Schedule> {
    let name = &restore.schedule.as_ref()?.name;
    observed.schedules.iter().flatten().find(|schedule| schedule.name == *name)
}

/// Why a cluster must not start empty.
#[derive(Clone, Debug)]
pub(super) enum Obstacle<'a> {
    /// The schedule's store has histories that it does not acknowledge, newest first.
    Histories { schedule: &'a Schedule, ids: Vec<&'a str> },
    /// `schedule` is `None` for the source, and if the schedules cannot be listed.
    Unreadable { schedule: Option<&'a Schedule>, problem: String },
    /// The source names a point or a history, which shows that this is not the first day, and its store is empty.
    Missing { selection: String },
}

/// What the listings so far show.
#[derive(Debug, Default)]
pub(super) struct Findings<'a> {
    /// The stores that matter, in the order in which they are read.
    pub(super) targets: Vec<Target<'a>>,
    /// Whether a source with `ifAvailable` has a backup.
    pub(super) has_backup: Option<bool>,
    pub(super) obstacles: Vec<Obstacle<'a>>,
    /// Every target has a listing.
    pub(super) is_complete: bool,
}

impl<'a> Findings<'a> {
    pub(super) fn of(observed: &'a Observed, purpose: Purpose, check: &'a StoreCheck) -> Self {
        let source = optional_source(observed);
        if check.confirmed {
            return Self { has_backup: source.map(|_| false), is_complete: true, ..Self::default() };
        }
        let mut findings = Self::default();
        let own = source.and_then(|restore| own_schedule(observed, restore));
        if let Err(error) = &observed.schedules {
            let problem = format!("the operator cannot {error}");
            findings.obstacles.push(Obstacle::Unreadable { schedule: None, problem });
            return findings;
        }
        for schedule in observed.schedules.iter().flatten() {
            if purpose == Purpose::Bootstrap || own == Some(schedule) {
                findings.add_schedule(Target::of_schedule(observed, schedule), schedule, check);
            }
        }
        if let Some(restore) = source {
            findings.add_source(observed, restore, check);
            if findings.has_backup == Some(false)
                && purpose != Purpose::EmptyVolumes
                && let Some(selection) = selection_of(restore)
            {
                findings.has_backup = None;
                findings.obstacles.insert(0, Obstacle::Missing { selection });
            }
        }
        if findings.has_backup == Some(true)
            || (findings.has_backup.is_some() && purpose != Purpose::Bootstrap)
        {
            findings.obstacles.clear();
        }
        findings.is_complete = findings.targets.iter().all(|target| target.listing(check).is_some());
        findings
    }

    fn add_schedule(&mut self, target: Target<'a>, schedule: &'a Schedule, check: &'a StoreCheck) {
        if let Some(listing) = target.listing(check) {
            let ids = unacknowledged(&listing.histories, schedule);
            if !ids.is_empty() {
                self.obstacles.push(Obstacle::Histories { schedule, ids });
            }
            let unreadable = |problem| Obstacle::Unreadable { schedule: Some(schedule), problem };
            self.obstacles.extend(listing.problem.clone().map(unreadable));
        }
        self.targets.push(target);
    }

    fn add_source(&mut self, observed: &'a Observed, restore: &RestoreBootstrap, check: &'a StoreCheck) {
        // The listing of the whole store comes first. On the first day, it is the only one.
        if let Some(schedule) = own_schedule(observed, restore) {
            let Some(whole) = Target::of_schedule(observed, schedule).listing(check) else { return };
            if whole.histories.is_empty() {
                self.has_backup = whole.problem.is_none().then_some(false);
                return;
            }
        }
        let target = Target::of_source(observed, restore);
        match target.listing(check) {
            Some(listing) if !listing.histories.is_empty() => self.has_backup = Some(true),
            Some(StoreListing { problem: Some(problem), .. }) => {
                self.obstacles.insert(0, Obstacle::Unreadable { schedule: None, problem: problem.clone() });
            }
            Some(_) => self.has_backup = Some(false),
            // The schedule's histories are probably those of the source.
            None => self.obstacles.retain(|obstacle| !matches!(obstacle, Obstacle::Histories { .. })),
        }
        self.targets.push(target);
    }
}

fn selection_of(restore: &RestoreBootstrap) -> Option<String> {
    fixed_point(restore).or_else(|| Some(format!("history={}", restore.history.as_ref()?)))
}

fn unacknowledged<'a>(ids: &'a [String], schedule: &Schedule) -> Vec<&'a str> {
    ids.iter().filter(|id| !schedule.acknowledged.contains(id)).map(String::as_str).collect()
}

/// Returns the history that a refusal offers to restore: the newest one that the schedule does not acknowledge.
pub(crate) fn offered_history<'a>(observed: &'a Observed, schedule: &Schedule) -> Option<&'a str> {
    let listing = Target::of_schedule(observed, schedule).listing(observed.store_check()?)?;
    let candidates = [&listing.latest, &listing.histories].map(|ids| unacknowledged(ids, schedule));
    candidates.concat().first().copied()
}

/// Returns what a source with `ifAvailable` selects in its schedule's store.
///
/// A manual backup can be newer than the schedule's own data, so the selection is a whole history if the listings
/// leave no doubt about which.
pub(crate) fn select(observed: &Observed, restore: &RestoreBootstrap) -> Option<RestoreBootstrap> {
    let check = observed.store_check().filter(|_| restore.if_available)?;
    let source = Target::of_source(observed, restore);
    source.only?;
    let schedule = own_schedule(observed, restore)?;
    let whole = Target::of_schedule(observed, schedule).listing(check)?;
    if whole.latest.len() == 1 && whole.problem.is_none() {
        return Some(RestoreBootstrap { schedule: None, ..restore.clone() });
    }
    let own = source.listing(check).filter(|own| own.problem.is_none())?;
    // A revision or a time can be in an earlier history.
    let is_latest = restore.to_revision.is_none() && restore.to_time.is_none();
    match unacknowledged(&own.latest, schedule)[..] {
        [id] if is_latest => Some(RestoreBootstrap { history: Some(id.to_owned()), ..restore.clone() }),
        _ => None,
    }
}
