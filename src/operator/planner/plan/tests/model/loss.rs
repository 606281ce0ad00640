//! Adds clients, an archive and the jobs of a restore to the model, for `AcceptLoss` and members without PVCs. It has no user.
//!
//! | Invariant | Checked in |
//! |---|---|
//! | The operator's steps and granted evictions lose neither the quorum nor a write | `check_clients` |
//! | No started member returns on another directory | [`World::give_data`] |
//! | No client sees a lower revision, or one revision with two values | `check_clients` |
//! | Silence is no loss, and nothing older than a survivor or the archive is restored | `check_restore` |
//! | Once the faults end, the cluster converges, and each loss is reported once | `settle` |

use std::collections::{BTreeMap, BTreeSet};

use kvorum_api::{InPlacePhase, RecoveryPolicy, StorageMedium};
use kvorum_core::recovery::{BUMP, Epoch, Token};
use kvorum_core::transfer::FailureReason;
use kvorum_core::types::ClusterId;
use serde_json::json;

use super::logs::Log;
use super::{Look, World};
use crate::assess::assess;
use crate::helper::{Failure, HelperReason};
use crate::import::{Action, Job, JobKind, JobRequest, JobState, Standby, StandbyPhase, job_kinds};
use crate::job::tests::Model;
use crate::names::MemberName;
use crate::observed::{
    BackupSource, Backups, Listed, Node, PodState, Response, RestorePoint, Schedule, VolumeState,
};
use crate::report::Transfers;
use crate::step::Step;

/// Exceeds the detection window and the time that members get to respond.
const TICK_SECONDS: i64 = 45;

/// A member's place among the Pods, oldest first.
type Place = usize;

#[derive(Clone, Copy, Debug)]
pub(in crate::plan::tests) enum Event {
    Reconcile,
    /// The operator dies after it has published the status, and made half of the step's calls.
    Crash,
    /// The operator acts on what it observed before this member's eviction.
    RaceEviction(Place),
    Advance(Place),
    AdvanceAll,
    AdvanceJobs,
    Tick,
    /// A client writes, and this member lags.
    Write(Option<Place>),
    Archive,
    Evict(Place),
    Cordon(Place),
    Update,
    ScaleTo(i32),
    SetMedium(Option<StorageMedium>),
    RestartContainer(Place),
    /// This many members lose their Pods and volumes, from the place on.
    Lose(Place, usize),
    Reboot(Place),
    CutOff(Place),
    BreakStore,
    Heal,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Data {
    Absent,
    /// A standby refuses clients.
    Waiting,
    Serving,
    Promoted,
}

/// The cluster that a restore in place has set aside.
#[derive(Clone)]
struct Replaced {
    cluster: ClusterId,
    epoch: Epoch,
    list: Vec<Listed>,
    log: Log,
    data: Data,
}

#[derive(Clone)]
pub(in crate::plan::tests) struct Unattended {
    pub(in crate::plan::tests) world: World,
    has_schedule: bool,
    is_readable: bool,
    /// A job has read the store since the cluster last served.
    was_read: bool,
    /// The cluster that wrote last, and its revision.
    archive: Option<(ClusterId, i64)>,
    jobs: BTreeMap<JobKind, (Job, JobRequest)>,
    standby: BTreeSet<MemberName>,
    data: Data,
    replaced: Option<Replaced>,
    last_cluster: ClusterId,
    /// A revision is its log index plus the offset of its cluster and epoch.
    offsets: Vec<(ClusterId, Epoch, i64)>,
    /// The last that clients have seen: the cluster, its acknowledged log and its revision.
    seen: Option<(ClusterId, Log, i64)>,
    /// How often clients have missed acknowledged writes.
    losses: i64,
    /// How often a restore or a recovery has ended.
    repairs: i64,
    /// Something other than the operator and the budget has taken a member.
    has_failed: bool,
}

impl Unattended {
    pub(in crate::plan::tests) fn new(
        replicas: i32,
        medium: Option<StorageMedium>,
        has_schedule: bool,
    ) -> Self {
        let mut world = World::new(replicas);
        world.freeze_clock();
        (world.spec.recovery.policy, world.spec.storage.medium) = (RecoveryPolicy::AcceptLoss, medium);
        world.spec.replacement.max_per_hour = 16;
        world.applied_budget = Some(0);
        world.feature_level = kvorum_core::feature::FeatureLevel(5);
        Self {
            last_cluster: world.cluster,
            world,
            has_schedule,
            is_readable: true,
            was_read: false,
            archive: None,
            jobs: BTreeMap::new(),
            standby: BTreeSet::new(),
            data: Data::Absent,
            replaced: None,
            offsets: Vec::new(),
            seen: None,
            losses: 0,
            repairs: 0,
            has_failed: false,
        }
    }

    /// Returns a settled cluster with a write in its archive.
    pub(in crate::plan::tests) fn serving(
        replicas: i32,
        medium: Option<StorageMedium>,
        has_schedule: bool,
    ) -> Self {
        let mut this = Self::new(replicas, medium, has_schedule);
        this.converge();
        [Event::Write(None), Event::Archive].into_iter().for_each(|event| this.apply(event));
        this
    }

    fn offset(&self, epoch: &Epoch) -> Option<i64> {
        let found =
            self.offsets.iter().rfind(|(cluster, own, _)| *cluster == self.world.cluster && own == epoch);
        found.map(|(.., offset)| *offset)
    }

    fn revision_of(&self, name: &MemberName) -> Option<i64> {
        let volume = self.world.volumes.get(name).filter(|volume| volume.data.is_some())?;
        Some(self.offset(&volume.epoch)? + volume.log.last.cast_signed())
    }

    fn set_revision(&mut self, revision: i64) {
        let World { cluster, epoch, log, .. } = &self.world;
        self.offsets.push((*cluster, epoch.clone(), revision - log.last.cast_signed()));
    }

    fn serves(&self) -> bool {
        matches!(self.data, Data::Serving | Data::Promoted) && self.world.quorate()
    }

    fn look(&mut self) -> Look {
        let mut look = self.world.look();
        let seen = &mut look.seen;
        for (name, member) in &mut seen.members {
            let position = match member.status.value_mut() {
                Some(Response::Running(status)) => {
                    status.revision = self.revision_of(name).unwrap_or(1);
                    status.position.as_mut()
                }
                Some(Response::Held { position, .. }) => Some(position),
                _ => None,
            };
            position.into_iter().for_each(|position| position.revision = self.revision_of(name));
        }
        let is_lost = seen.memory().recovery.is_some_and(|recovery| recovery.since.is_some());
        seen.has_read_backups = (is_lost || seen.may_lack_data()) && !seen.awaits_grants();
        let schedule = Schedule {
            name: "nightly".to_owned(),
            has_archive: true,
            is_unreported: self.archive.is_none(),
            has_reported: self.archive.is_some(),
            ..Schedule::default()
        };
        seen.schedules = Ok(Vec::from_iter(self.has_schedule.then_some(schedule)));
        if let Some((_, revision)) = self.archive.filter(|_| seen.has_read_backups) {
            let source = BackupSource::Archive { schedule: "nightly".to_owned() };
            seen.backups =
                Backups::Newest(RestorePoint { source, revision, time: seen.now, may_be_newer: true });
        }
        let kinds = job_kinds(seen);
        let jobs = self.jobs.iter().filter(|(kind, _)| kinds.contains(kind));
        seen.import.jobs =
            (!kinds.is_empty()).then(|| jobs.map(|(kind, (job, _))| (*kind, job.clone())).collect());
        if seen.may_be_standby() && seen.list().is_some() {
            let phase = match self.data {
                Data::Promoted => StandbyPhase::Promoted,
                Data::Serving => StandbyPhase::OwnData,
                Data::Absent | Data::Waiting => StandbyPhase::Empty,
            };
            seen.import.standby =
                Some(Standby { phase, revision: self.archive.map_or(1, |(_, revision)| revision) });
            seen.import.is_waiting = self.data == Data::Waiting;
        }
        look
    }

    /// Returns whether it has changed anything.
    fn reconcile(&mut self, part: f64, evicted: Option<Place>) -> bool {
        let (look, before) = (self.look(), self.world.status.clone());
        let decision = self.world.decide_on(look.clone());
        let plan = &decision.plan;
        match evicted {
            Some(place) => {
                self.evict(place);
                self.world.act_late(&decision);
            }
            None => self.world.act(&decision, part, true),
        }
        self.world.status.history.clear();
        let mut actions = Vec::new();
        if !plan.is_sync() {
            for name in plan.step.starts().into_iter().filter(|name| !look.found.volumes.contains_key(name)) {
                self.standby.remove(name);
                self.standby.extend(assess(&look.seen).origin().imports_data().then(|| name.clone()));
            }
            if part >= 1.0 {
                actions = Transfers::decide(&look.seen).actions(&look.seen);
                actions.iter().for_each(|action| self.run(action));
            }
        }
        if plan.has_discarded() {
            self.forget_cluster();
        }
        self.follow_restore(&look);
        before != self.world.status || plan.step != Step::Nothing || !actions.is_empty()
    }

    fn follow_restore(&mut self, look: &Look) {
        let current = self.world.status.in_place_restore.as_ref().and_then(|status| status.current.clone());
        if let Some(current) = current.as_ref().filter(|_| look.seen.current_restore().is_none()) {
            self.world.assert_majority_is_lost(&look.seen);
            self.check_restore(current.verified_revision);
        }
        match (current.is_some_and(|current| current.replaced.is_some()), self.replaced.clone()) {
            (true, None) => {
                self.world.assert_fenced_if_formed();
                let World { cluster, epoch, list, log, .. } = self.world.clone();
                self.replaced =
                    Some(Replaced { cluster, epoch, list: (*list).clone(), log, data: self.data });
                self.forget_cluster();
            }
            (false, Some(old)) => {
                self.replaced = None;
                if look.seen.current_restore().is_some_and(|ended| ended.phase == InPlacePhase::Reverting) {
                    assert_ne!(self.data, Data::Promoted, "a cluster that has served is reverted");
                    (self.world.cluster, self.world.epoch, self.world.log) =
                        (old.cluster, old.epoch, old.log);
                    (*self.world.list, self.data) = (old.list, old.data);
                }
            }
            _ => {}
        }
    }

    fn forget_cluster(&mut self) {
        self.last_cluster.0 += 1;
        self.data = Data::Absent;
        self.world.list.clear();
        self.release_unrecorded_names();
        (self.world.cluster, self.world.epoch, self.world.leader) =
            (self.last_cluster, Epoch::default(), None);
    }

    /// A learner may be lost with the quorum before anything records its name. Its ID is never used again.
    fn release_unrecorded_names(&mut self) {
        let recorded = self.world.status.next_ordinal.cast_unsigned();
        self.world.used.retain(|ordinal| *ordinal < recorded);
    }

    fn check_restore(&self, revision: Option<i64>) {
        assert_eq!(revision, self.archive.map(|(_, revision)| revision), "the archive's end is not restored");
        assert!(self.was_read || !self.has_schedule, "the store was not read");
        for (name, volume) in self.world.volumes.iter().filter(|(name, _)| self.world.listed(name).is_some())
        {
            let is_newer = self.revision_of(name).is_some_and(|own| Some(own) >= revision);
            let is_survivor = volume.state == VolumeState::Usable && volume.annotations.member_id.is_some();
            assert!(!(is_newer && is_survivor), "{name} has later data than {revision:?}");
        }
    }

    /// Gives a new cluster or a new epoch its revisions, and checks what its clients see.
    fn check_clients(&mut self) {
        let World { cluster, epoch, log, .. } = self.world.clone();
        if self.data == Data::Absent && !self.world.list.is_empty() {
            let mut members = self.world.list.iter().filter_map(|listed| self.world.name_of(listed));
            self.data =
                if members.any(|name| self.standby.contains(&name)) { Data::Waiting } else { Data::Serving };
            self.world.start_writes();
            self.set_revision(1);
        } else if self.data != Data::Absent && self.offset(&epoch).is_none() {
            let tokens = self.world.pods.values().filter_map(|pod| pod.token.as_ref()?.parse::<Token>().ok());
            let bump = tokens.filter(|token| token.epoch == epoch).map(|token| token.bump).next().unwrap();
            let before = self.offset(&self.world.old_lists.last().unwrap().0).unwrap();
            self.offsets.push((cluster, epoch.clone(), before + bump.cast_signed()));
            self.repairs += 1;
            self.release_unrecorded_names();
        }
        // One or two members on PVCs restart without a quorum.
        let has_pvcs = self.world.volumes.values().any(|volume| !volume.is_ephemeral);
        if !self.serves() {
            return assert!(
                self.seen.is_none() || self.has_failed || has_pvcs,
                "the quorum is lost without a failure"
            );
        }
        let offset = self.offset(&epoch).unwrap();
        if let Some((last_cluster, last_log, revision)) = &self.seen {
            let is_whole = *last_cluster == cluster && log.holds_all_of(last_log);
            // The first revision that may have another value.
            let own = if *last_cluster == cluster { log.common(last_log) } else { log.last };
            assert!(
                offset + own.cast_signed() >= *revision + i64::from(!is_whole),
                "revision {revision} returns"
            );
            assert!(is_whole || self.has_failed, "a write is lost without a failure");
            self.losses += i64::from(!is_whole);
        }
        self.seen = Some((cluster, log.clone(), offset + log.last.cast_signed()));
        self.was_read &=
            self.world.status.recovery.as_ref().is_some_and(|recovery| recovery.sources.is_some());
    }

    fn run(&mut self, action: &Action) {
        let since = self.world.now;
        match action {
            Action::Start(request) => {
                let job = Job { key: request.key.clone(), state: JobState::Running, since, address: None };
                assert_eq!(self.jobs.insert(request.kind, (job, request.clone())), None);
            }
            Action::Remove(kind) => self.jobs.get_mut(kind).unwrap().0.state = JobState::Stopping,
        }
    }

    /// Returns whether any has made progress.
    fn advance_jobs(&mut self) -> bool {
        let before = self.jobs.clone();
        self.jobs.retain(|_, (job, _)| job.state != JobState::Stopping);
        for (kind, (_, request)) in before.iter().filter(|(_, (job, _))| job.state == JobState::Running) {
            let state = match self.execute(request) {
                Ok(result) => JobState::Succeeded(json!({ "succeeded": result }).to_string()),
                Err(reason) => JobState::Failed(Failure {
                    reason: HelperReason::Transfer(reason),
                    message: reason.to_string(),
                }),
            };
            let (job, _) = self.jobs.get_mut(kind).unwrap();
            (job.state, job.since) = (state, self.world.now);
        }
        before != self.jobs
    }

    /// A restore gets no help from the clock here, so the operator's floor alone must keep the revisions apart.
    fn execute(&mut self, request: &JobRequest) -> Result<serde_json::Value, FailureReason> {
        let flag = |name| request.args.iter().find_map(|argument| argument.strip_prefix(name));
        let is_empty = flag("--empty").is_some();
        if !is_empty && !self.is_readable {
            return Err(FailureReason::StoreAccessDenied);
        }
        self.was_read |= request.kind == JobKind::Verify;
        let (cluster, revision) = match self.archive {
            _ if request.kind == JobKind::Survey => return Ok(json!({ "histories": [], "warnings": [] })),
            _ if is_empty => (ClusterId(0), 1),
            archive => archive.ok_or(FailureReason::BackupNotFound)?,
        };
        let history = format!("{:016x}", cluster.0);
        if request.kind == JobKind::Verify {
            let backup = json!({ "history": history, "clusterId": cluster.to_string() });
            return Ok(json!({ "revision": revision, "storeBytes": 1, "backup": backup }));
        }
        if !self.world.quorate() {
            return Err(FailureReason::ClusterUnavailable);
        }
        assert_ne!(self.data, Data::Serving, "a cluster that has served is restored into");
        if self.data == Data::Waiting {
            let floor = flag("--above-revision=").map_or(0, |text| text.parse().unwrap());
            self.set_revision(revision.max(floor) + BUMP.cast_signed());
            (self.data, self.repairs) = (Data::Promoted, self.repairs + 1);
        }
        Ok(json!({ "restoredRevision": revision, "history": if is_empty { "" } else { &history } }))
    }

    fn member(&self, place: Place) -> Option<MemberName> {
        self.world.pods.keys().nth(place).cloned()
    }

    fn evict(&mut self, place: Place) {
        if let Some(name) = self.member(place).filter(|name| self.world.may_evict(name)) {
            self.world.drain(&name);
        }
    }

    fn fail(&mut self, places: impl Iterator<Item = Place>, fault: impl Fn(&mut World, &MemberName)) {
        for name in Vec::from_iter(places.filter_map(|place| self.member(place))) {
            self.has_failed = true;
            fault(&mut self.world, &name);
        }
        self.world.elect();
    }

    /// Runs until the operator has nothing to do, however much time passes.
    pub(in crate::plan::tests) fn converge(&mut self) {
        let mut idle = 0;
        for _ in 0..600 {
            let mut is_busy = self.reconcile(1.0, None);
            self.check_clients();
            is_busy |= self.advance_jobs() | (self.world.advance_all() > 0);
            self.check_clients();
            if is_busy {
                continue;
            }
            let is_ready =
                self.world.status.phase == Some(kvorum_api::Phase::Running) && self.jobs.is_empty();
            idle += 1;
            if is_ready || idle > 30 {
                break;
            }
            self.world.wait(TICK_SECONDS << (idle / 5));
        }
        assert_eq!(self.world.status.phase, Some(kvorum_api::Phase::Running), "{}", self.describe());
    }

    fn describe(&self) -> String {
        let plan = self.world.decide_on(self.clone().look()).plan;
        let pods =
            Vec::from_iter(self.world.pods.iter().map(|(name, pod)| format!("{name}: {:?}", pod.state)));
        format!("{}: {}, {:?}; {pods:?}; {:?}", plan.step, plan.reason, plan.waiting_on, self.world.list)
    }

    /// Returns the events that a run without failures can have, beside the progress of the members.
    pub(in crate::plan::tests) fn routine(&self) -> Vec<Event> {
        let places = 0..self.world.pods.len();
        let each =
            places.flat_map(|place| [Event::Evict(place), Event::RaceEviction(place), Event::Cordon(place)]);
        let edits = (1..=4).map(Event::ScaleTo).chain([Event::Update, Event::SetMedium(None), Event::Crash]);
        each.chain(edits).collect()
    }

    pub(in crate::plan::tests) fn failures(&self) -> Vec<Event> {
        let count = self.world.pods.len();
        let each = (0..count).flat_map(|place| {
            let losses = (1..=count - place).map(move |members| Event::Lose(place, members));
            losses.chain([Event::RestartContainer(place), Event::Reboot(place), Event::CutOff(place)])
        });
        each.chain(self.has_schedule.then_some(Event::BreakStore)).collect()
    }
}

impl Model for Unattended {
    type Event = Event;

    fn events(&self) -> (Vec<Event>, Vec<Event>) {
        let ordinary = vec![Event::Reconcile, Event::AdvanceAll, Event::AdvanceJobs, Event::Tick];
        (ordinary, [self.routine(), self.failures(), vec![Event::Write(None)]].concat())
    }

    fn apply(&mut self, event: Event) {
        match event {
            Event::Reconcile => drop(self.reconcile(1.0, None)),
            Event::Crash => drop(self.reconcile(0.5, None)),
            Event::RaceEviction(place) => drop(self.reconcile(1.0, Some(place))),
            Event::Advance(place) => drop(self.member(place).map(|name| self.world.advance(&name))),
            Event::AdvanceAll => drop(self.world.advance_all()),
            Event::AdvanceJobs => drop(self.advance_jobs()),
            Event::Tick => self.world.wait(TICK_SECONDS),
            Event::Write(lagging) if self.serves() => {
                self.world.write(lagging.and_then(|place| self.member(place)).as_ref());
            }
            // The archiver starts once the status shows a cluster that serves.
            Event::Archive if self.serves() && self.has_schedule && self.is_readable => {
                let is_known = self.world.status.cluster_id == Some(self.world.cluster.to_string());
                if is_known && self.world.observe().current_restore().is_none() {
                    self.archive = self.seen.as_ref().map(|(cluster, _, revision)| (*cluster, *revision));
                }
            }
            Event::Write(_) | Event::Archive => {}
            Event::Evict(place) => self.evict(place),
            Event::Cordon(place) => {
                _ = self.member(place).map(|name| self.world.set_node(&name, Node::Cordoned));
            }
            Event::Update => self.world.spec.snapshot_count += 1,
            Event::ScaleTo(replicas) => self.world.spec.replicas = replicas,
            Event::SetMedium(medium) => self.world.spec.storage.medium = medium,
            Event::RestartContainer(place) => {
                _ = self.member(place).map(|name| self.world.restart_server(&name));
            }
            Event::Lose(place, count) => self.fail(place..place + count, |world, name| {
                world.volumes.remove(name);
                world.pods.remove(name);
            }),
            Event::Reboot(place) => self.fail(place..=place, World::reboot),
            Event::CutOff(place) => self.fail(place..=place, World::cut_off),
            Event::BreakStore => self.is_readable = false,
            Event::Heal => {
                self.is_readable = true;
                self.world.nodes.clear();
                self.world.cut_off.clone().iter().for_each(|name| _ = self.world.come_back(name));
            }
        }
        self.check_clients();
    }

    fn key(&self) -> String {
        let status = &self.world.status;
        let current = status.in_place_restore.as_ref().and_then(|status| status.current.as_ref());
        let current =
            current.map(|current| (current.phase, current.failure.is_some(), current.verified_revision));
        let sources = status.recovery.as_ref().and_then(|recovery| recovery.sources.as_ref());
        let sources =
            sources.map(|all| Vec::from_iter(all.iter().map(|read| (&read.point, read.problem.is_some()))));
        let jobs = Vec::from_iter(
            self.jobs.iter().map(|(kind, (job, _))| (kind, std::mem::discriminant(&job.state))),
        );
        let import = status.restore.as_ref().map(|import| (import.phase, import.retries.min(3)));
        let is_archived =
            self.archive.map(|(_, end)| self.seen.as_ref().is_some_and(|(.., seen)| end == *seen));
        let spec =
            (self.world.spec.snapshot_count, self.world.spec.storage.medium, self.world.applied_budget);
        let store = (self.is_readable, self.was_read, is_archived);
        let losses =
            (self.losses, status.last_loss.as_ref().map(|loss| loss.count), self.has_failed, self.data);
        format!("{:?}", (self.world.key(), current, sources, jobs, import, spec, store, losses))
    }

    fn settle(mut self) {
        self.apply(Event::Heal);
        self.converge();
        self.world.assert_as_specified();
        let runs = |name| self.world.pods[name].state == PodState::Running && self.world.votes(name);
        assert!(self.world.pods.keys().all(runs), "a Pod is left over: {}", self.describe());
        let reported = self.world.status.last_loss.as_ref().map_or(0, |loss| loss.count);
        assert!(reported <= self.repairs, "{reported} losses are reported after {} repairs", self.repairs);
        assert!(reported >= self.losses.min(1), "a loss is not reported");
    }
}
