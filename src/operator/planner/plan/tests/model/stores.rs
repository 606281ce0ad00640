//! Adds a backup store, a schedule, the survey and restore jobs and the members' standby mode to the model. Its user
//! pastes the commands that `status.nextStep` prints.
//!
//! It asserts that no cluster starts empty beside a history unless the user has said so, that a Ready cluster has the data
//! that was asked for, and that only the user discards volumes with data.

use std::collections::{BTreeMap, BTreeSet};

use kvorum_api::{ConditionStatus, ConditionType, KvorumClusterSpec, NextAction, RestoreBootstrap};
use kvorum_core::transfer::FailureReason;
use serde_json::{Value, json};

use super::{Look, World};
use crate::assess::assess;
use crate::helper::{Failure, HelperReason};
use crate::import::{Action, Job, JobKind, JobRequest, JobState, Jobs, Standby, StandbyPhase, job_kinds};
use crate::job::tests::Model;
use crate::names::{CONFIRM, CONFIRM_EMPTY, MemberName};
use crate::observed::{Memory, PodState, Schedule};
use crate::report::Transfers;
use crate::step::{Plan, Step};
use crate::validate::document_with_status;

pub(in crate::plan::tests) const HISTORY: &str = "00000000000000aa";

/// The data that the members have.
#[derive(Clone, Debug, PartialEq)]
pub(in crate::plan::tests) enum Data {
    /// They refuse clients until a restore.
    Waiting,
    Empty,
    /// Contains the revision that was asked for, if any.
    Restored(Option<i64>),
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(in crate::plan::tests) enum Store {
    Empty,
    /// The schedule has written the history.
    Scheduled,
    /// The history has only manual backups.
    Manual,
}

#[derive(Clone, Copy, Debug)]
pub(in crate::plan::tests) enum Event {
    Reconcile,
    AdvanceMembers,
    AdvanceJob(JobKind),
    /// The manifest has the schedule after the cluster.
    CreateSchedule,
    /// The user runs the first or the second command of the advice.
    Paste(usize),
    /// The operator dies after it has published the status.
    Crash,
    KillMember,
    EvictJob(JobKind),
    LoseStatus,
    /// The resource is deleted and created from the first manifest.
    Recreate,
    /// The first manifest is applied again.
    Revert,
    BreakStore,
    /// Every timeout passes.
    Wait,
}

#[derive(Clone)]
pub(in crate::plan::tests) struct Namespace {
    pub(in crate::plan::tests) world: World,
    pub(in crate::plan::tests) store: Store,
    pub(in crate::plan::tests) is_readable: bool,
    /// `spec.acknowledgedHistories`, once the schedule exists.
    pub(in crate::plan::tests) schedule: Option<Vec<String>>,
    /// `None` until a cluster is bootstrapped, and once its volumes are wiped or quarantined.
    pub(in crate::plan::tests) data: Option<Data>,
    /// The arguments of every job so far.
    pub(in crate::plan::tests) commands: Vec<String>,
    manifest: KvorumClusterSpec,
    jobs: BTreeMap<JobKind, (Job, JobRequest)>,
    /// The members whose Pods have `--kvorum-standby`.
    standby: BTreeSet<MemberName>,
    /// A restore has loaded its snapshot into the waiting members, but has not promoted them.
    is_loaded: bool,
    /// The user has given the token for an empty start.
    has_confirmed: bool,
}

impl Namespace {
    pub(in crate::plan::tests) fn new(replicas: i32, store: Store, restore: Value) -> Self {
        let mut world = World::new(replicas);
        world.freeze_clock();
        world.volume_bytes_max = Some(u64::MAX);
        world.spec.bootstrap.restore = serde_json::from_value(restore).unwrap();
        Self {
            manifest: (*world.spec).clone(),
            world,
            store,
            is_readable: true,
            schedule: None,
            data: None,
            commands: Vec::new(),
            jobs: BTreeMap::new(),
            standby: BTreeSet::new(),
            is_loaded: false,
            has_confirmed: false,
        }
    }

    /// Deletes the resource, and creates it with this source over the same volumes.
    pub(in crate::plan::tests) fn recreate(&mut self, restore: Value) {
        self.manifest.bootstrap.restore = serde_json::from_value(restore).unwrap();
        self.apply(Event::Recreate);
    }

    /// Keeps the PVCs with their annotations, as a restore without volume data does.
    pub(in crate::plan::tests) fn wipe_volumes(&mut self) {
        let names: Vec<_> = self.world.volumes.keys().cloned().collect();
        names.iter().for_each(|name| self.world.wipe(name));
        self.forget_cluster();
    }

    fn forget_cluster(&mut self) {
        self.data = None;
        self.is_loaded = false;
        self.world.list.clear();
        self.world.leader = None;
        self.world.cluster.0 += 1;
    }

    fn look(&mut self) -> Look {
        let mut look = self.world.look();
        let seen = &mut look.seen;
        if seen.may_lack_data() {
            let schedule =
                |acknowledged| Schedule { name: "nightly".to_owned(), acknowledged, ..Schedule::default() };
            seen.schedules = Ok(Vec::from_iter(self.schedule.clone().map(schedule)));
        }
        let kinds = job_kinds(seen);
        let jobs = self.jobs.iter().filter(|(kind, _)| kinds.contains(kind));
        let jobs: Jobs = jobs.map(|(kind, (job, _))| (*kind, job.clone())).collect();
        seen.import.jobs = (!kinds.is_empty()).then_some(jobs);
        if seen.may_be_standby() && seen.list().is_some() {
            let phase = match self.data {
                Some(Data::Restored(_)) => StandbyPhase::Promoted,
                _ if self.is_loaded => StandbyPhase::Following,
                _ => StandbyPhase::Empty,
            };
            seen.import.standby = Some(Standby { phase, revision: 1 });
            seen.import.is_waiting = self.data == Some(Data::Waiting) && !self.is_loaded;
        }
        look
    }

    /// Returns whether it changed anything.
    fn reconcile(&mut self, acts: bool) -> bool {
        let before = self.world.status.clone();
        let (plan, actions) = self.decide_and_act(acts);
        before != self.world.status || plan.step != Step::Nothing || !actions.is_empty()
    }

    pub(in crate::plan::tests) fn decide_and_act(&mut self, acts: bool) -> (Plan, Vec<Action>) {
        let look = self.look();
        let decision = self.world.decide_on(look.clone());
        self.world.act(&decision, if acts { 1.0 } else { 0.0 }, true);
        // The history would make every path a separate state.
        self.world.status.history.clear();
        let mut actions = Vec::new();
        if acts && !decision.plan.is_sync() {
            for name in decision.plan.step.starts() {
                self.standby.remove(name);
                self.standby.extend(assess(&look.seen).origin().imports_data().then(|| name.clone()));
            }
            actions = Transfers::decide(&look.seen).actions(&look.seen);
            actions.iter().for_each(|action| self.run(action));
        }
        if !decision.plan.is_sync() {
            self.check_status(&look);
        }
        self.check_volumes();
        let is_replaced =
            Memory::of(&self.world.status).in_place_restore.and_then(|status| status.current.as_ref());
        if is_replaced.is_some_and(|current| current.replaced.is_some()) && !look.seen.is_replacing_in_place()
        {
            self.forget_cluster();
        }
        (decision.plan, actions)
    }

    pub(in crate::plan::tests) fn is_ready(&self) -> bool {
        let mut conditions = self.world.status.conditions.iter();
        conditions.any(|condition| {
            condition.kind == ConditionType::Ready && condition.status == ConditionStatus::True
        })
    }

    fn check_status(&self, look: &Look) {
        if !self.is_ready() {
            return;
        }
        assert!(matches!(self.data, Some(Data::Empty | Data::Restored(_))), "Ready with {:?}", self.data);
        let restore = assess(&look.seen).origin().restore().filter(|restore| !restore.if_available);
        let asked = restore.and_then(|restore| restore.to_revision);
        let is_reported = self.world.asked() == Some(NextAction::RestoreInPlace);
        assert!(
            asked.is_none() || self.data == Some(Data::Restored(asked)) || is_reported,
            "Ready with {:?} instead of revision {asked:?}",
            self.data
        );
    }

    fn check_volumes(&mut self) {
        let world = &self.world;
        let members: Vec<_> = world.list.iter().filter_map(|listed| world.name_of(listed)).collect();
        let is_retired = |name| world.volumes.get(name).is_some_and(|volume| volume.annotations.retired);
        if !members.iter().any(is_retired) {
            return;
        }
        let may_discard = self.data == Some(Data::Waiting) || world.confirmed.empty.is_some();
        assert!(may_discard, "volumes with {:?} were discarded", self.data);
        if members.iter().all(|name| is_retired(name) && !world.pods.contains_key(name)) {
            self.forget_cluster();
        }
    }

    fn advance_members(&mut self) -> bool {
        let is_formed = !self.world.list.is_empty();
        let has_moved = self.world.advance_all() > 0;
        if !is_formed && !self.world.list.is_empty() {
            let mut initial_members = self.world.list.iter().filter_map(|listed| self.world.name_of(listed));
            let is_standby = initial_members.any(|name| self.standby.contains(&name));
            self.data = Some(if is_standby { Data::Waiting } else { Data::Empty });
            let is_acknowledged = self.schedule.as_ref().is_none_or(|ids| ids.contains(&HISTORY.to_owned()));
            let may_be_empty = self.store == Store::Empty || is_acknowledged || self.has_confirmed;
            assert!(is_standby || may_be_empty, "the cluster has started empty beside its backups");
        }
        has_moved
    }

    fn run(&mut self, action: &Action) {
        match action {
            Action::Start(request) => {
                let since = self.world.now;
                let job = Job { key: request.key.clone(), state: JobState::Running, since, address: None };
                assert_eq!(self.jobs.insert(request.kind, (job, request.clone())), None);
                self.commands.push(request.args.join(" "));
            }
            Action::Remove(kind) => self.set_state(*kind, JobState::Stopping),
        }
    }

    fn set_state(&mut self, kind: JobKind, state: JobState) {
        let (job, _) = self.jobs.get_mut(&kind).unwrap();
        (job.state, job.since) = (state, self.world.now);
    }

    fn advance_job(&mut self, kind: JobKind) {
        let (job, request) = self.jobs[&kind].clone();
        match job.state {
            JobState::Stopping => drop(self.jobs.remove(&kind)),
            JobState::Running if kind == JobKind::Restore && self.can_load(&request) => self.is_loaded = true,
            JobState::Running => {
                let state = match self.execute(&request) {
                    Ok(result) => JobState::Succeeded(format!(r#"{{"succeeded":{result}}}"#)),
                    Err(reason) => JobState::Failed(Failure {
                        reason: HelperReason::Transfer(reason),
                        message: reason.to_string(),
                    }),
                };
                self.set_state(kind, state);
            }
            _ => {}
        }
    }

    fn can_load(&self, request: &JobRequest) -> bool {
        self.data == Some(Data::Waiting) && !self.is_loaded && self.clone().execute(request).is_ok()
    }

    fn execute(&mut self, request: &JobRequest) -> Result<String, FailureReason> {
        let flag = |name| request.args.iter().find_map(|argument| argument.strip_prefix(name));
        let has_data = match self.store {
            _ if !self.is_readable => return Err(FailureReason::StoreAccessDenied),
            Store::Empty => false,
            Store::Scheduled => true,
            Store::Manual => flag("--schedule=").is_none(),
        };
        let revision = flag("--to-revision=").map(|text| text.parse().unwrap());
        match request.args[1].as_str() {
            "list" => {
                let histories = Vec::from_iter(has_data.then(|| json!({ "id": HISTORY })));
                Ok(format!(r#"{{"histories":{},"warnings":[]}}"#, json!(histories)))
            }
            _ if !has_data => Err(FailureReason::BackupNotFound),
            "verify" => {
                Ok(json!({ "revision": 90, "storeBytes": 1, "backup": { "history": HISTORY } }).to_string())
            }
            _ if !self.world.quorate() => Err(FailureReason::ClusterUnavailable),
            _ => {
                assert_ne!(self.data, Some(Data::Empty), "a cluster that has served is restored into");
                if self.data == Some(Data::Waiting) {
                    self.data = Some(Data::Restored(revision));
                }
                Ok("{}".to_owned())
            }
        }
    }

    /// Returns the commands in the advice that need no plugin.
    pub(in crate::plan::tests) fn ways(&self) -> Vec<String> {
        let message = self.world.status.next_step.as_ref().map_or("", |step| &step.message);
        let commands = message
            .split('`')
            .filter(|text| text.starts_with("kubectl ") && !text.contains("kvorum restore"));
        commands.map(str::to_owned).collect()
    }

    /// Returns false if the API server rejects the command.
    pub(in crate::plan::tests) fn paste(&mut self, commands: &str) -> bool {
        commands.split(" && ").all(|command| self.run_command(command))
    }

    fn run_command(&mut self, command: &str) -> bool {
        let words: Vec<_> = command.strip_suffix(" -n prod").unwrap().split(' ').collect();
        let patch = |quoted: &str| serde_json::from_str::<Value>(quoted.trim_matches('\'')).unwrap();
        match words[1..] {
            ["annotate", "kvc", "db", removal] if removal.strip_suffix('-') == Some(CONFIRM_EMPTY) => {
                self.world.confirmed.empty = None;
            }
            ["wait", "kvc/db", "--for=jsonpath='{.status.spentConfirmation.removed}'=true"] => {
                self.reconcile(true);
                return self.world.status.spent_confirmation.as_ref().is_some_and(|spent| spent.removed);
            }
            ["annotate", "kvc", "db", annotation, ..] => match annotation.split_once('=').unwrap() {
                (CONFIRM, token) => {
                    self.has_confirmed |= token.starts_with("empty-");
                    self.world.confirmed.token = Some(token.to_owned());
                }
                (CONFIRM_EMPTY, id) => self.world.confirmed.empty = Some(id.to_owned()),
                _ => panic!("unknown annotation: {command}"),
            },
            ["patch", "kvbs", "nightly", "--type=merge", "-p", text] => {
                self.schedule =
                    serde_json::from_value(patch(text)["spec"]["acknowledgedHistories"].take()).unwrap();
            }
            ["patch", "kvc", "db", "--type=json", "-p", text] => {
                assert_eq!(patch(text)[0]["path"], "/spec/bootstrap/restore");
                return self.edit(patch(text)[0]["value"].take());
            }
            ["patch", "kvc", "db", "--type=merge", "-p", text] => {
                assert_eq!(
                    patch(text),
                    json!({ "spec": { "bootstrap": { "restore": { "ifAvailable": true } } } })
                );
                let restore = self.world.spec.bootstrap.restore.clone();
                return self
                    .edit(json!(restore.map(|restore| RestoreBootstrap { if_available: true, ..restore })));
            }
            _ => panic!("unknown command: {command}"),
        }
        true
    }

    /// Sets `spec.bootstrap.restore` if the CRD's rules allow it, and returns whether they do.
    pub(in crate::plan::tests) fn edit(&mut self, restore: Value) -> bool {
        let mut spec = (*self.world.spec).clone();
        spec.bootstrap.restore = serde_json::from_value(restore).unwrap();
        let metadata = json!({ "name": "db" });
        let manifest = json!({ "apiVersion": "kvorum.dev/v1alpha1", "kind": "KvorumCluster", "metadata": metadata, "spec": spec });
        let is_allowed =
            document_with_status(&manifest.to_string(), Some(&self.world.spec), &self.world.status).is_ok();
        if is_allowed {
            *self.world.spec = spec;
        }
        is_allowed
    }

    /// Advances the jobs and the members by one step. Returns whether any has made progress.
    pub(in crate::plan::tests) fn advance(&mut self) -> bool {
        let before = self.jobs.clone();
        let was_loaded = self.is_loaded;
        before.keys().for_each(|kind| self.advance_job(*kind));
        self.advance_members() || before != self.jobs || was_loaded != self.is_loaded
    }

    /// Runs until nothing happens without the user or the clock.
    pub(in crate::plan::tests) fn rest(&mut self) {
        self.schedule.get_or_insert_default();
        for _ in 0..200 {
            let is_busy = self.reconcile(true);
            if !self.advance() && !is_busy {
                return;
            }
        }
        panic!("the cluster does not converge: {:#?}", *self.world.status);
    }
}

impl Model for Namespace {
    type Event = Event;

    fn events(&self) -> (Vec<Event>, Vec<Event>) {
        // The schedule follows its cluster by moments, and a Pod needs longer to start.
        if self.schedule.is_none() {
            return (vec![Event::Reconcile, Event::CreateSchedule], vec![Event::Crash]);
        }
        let mut ordinary = vec![Event::Reconcile, Event::AdvanceMembers];
        ordinary.extend(self.jobs.keys().copied().map(Event::AdvanceJob));
        ordinary.extend((0..self.ways().len()).map(Event::Paste));
        let mut faults =
            vec![Event::Crash, Event::KillMember, Event::LoseStatus, Event::Recreate, Event::Wait];
        faults.extend((*self.world.spec != self.manifest).then_some(Event::Revert));
        faults.extend(self.is_readable.then_some(Event::BreakStore));
        let running = self.jobs.iter().filter(|(_, (job, _))| job.state == JobState::Running);
        faults.extend(running.map(|(kind, _)| Event::EvictJob(*kind)));
        (ordinary, faults)
    }

    fn apply(&mut self, event: Event) {
        match event {
            Event::Reconcile => drop(self.reconcile(true)),
            Event::Crash => drop(self.reconcile(false)),
            Event::AdvanceMembers => drop(self.advance_members()),
            Event::AdvanceJob(kind) => self.advance_job(kind),
            Event::CreateSchedule => self.schedule = Some(Vec::new()),
            Event::Paste(choice) => {
                let command = self.ways().swap_remove(choice);
                assert!(self.paste(&command), "the API server rejects {command}");
            }
            Event::KillMember => {
                let running = self.world.pods.iter().find(|(_, pod)| pod.state == PodState::Running);
                running.map(|(name, _)| name.clone()).inspect(|name| self.world.kill(name));
            }
            Event::EvictJob(kind) => {
                let failure = Failure { reason: HelperReason::PodFailed, message: "evicted".into() };
                self.set_state(kind, JobState::Failed(failure));
            }
            Event::LoseStatus => self.world.status = Default::default(),
            Event::Recreate => {
                self.world.recreate("");
                self.world.grants.clear();
                self.world.confirmed.token = None;
                *self.world.spec = self.manifest.clone();
                self.jobs.clear();
            }
            Event::Revert => drop(self.edit(json!(self.manifest.bootstrap.restore))),
            Event::BreakStore => self.is_readable = false,
            Event::Wait => self.world.wait(660),
        }
    }

    fn key(&self) -> String {
        let world = &self.world;
        let volumes: Vec<_> = world
            .volumes
            .iter()
            .map(|(name, volume)| (name, &volume.annotations, volume.data, volume.state))
            .collect();
        let pods: Vec<_> =
            world.pods.iter().map(|(name, pod)| (name, &pod.state, pod.holds, &pod.settings)).collect();
        let resource = serde_json::to_string(&(&world.uid, &world.spec.bootstrap, &*world.status)).unwrap();
        let members =
            (volumes, pods, &*world.grants, &self.standby, &self.data, self.is_loaded, world.leader);
        let rest =
            (&self.jobs, &self.schedule, self.is_readable, &world.confirmed, self.has_confirmed, world.now);
        format!("{resource}{members:?}{rest:?}")
    }

    /// Asserts that the cluster becomes Ready, whichever command the user chooses.
    fn settle(mut self) {
        self.is_readable = true;
        for choice in 0..2 {
            let mut namespace = self.clone();
            let is_ready = (0..8).any(|_| {
                namespace.rest();
                match namespace.ways().iter().take(choice + 1).next_back() {
                    Some(command) if !namespace.is_ready() => assert!(namespace.paste(command), "{command}"),
                    _ => drop(namespace.world.help()),
                }
                namespace.world.wait(310);
                namespace.rest();
                namespace.is_ready()
            });
            assert!(is_ready, "the cluster does not become Ready: {:#?}", *namespace.world.status);
            assert!(namespace.jobs.is_empty() && namespace.world.observe().store_check().is_none());
        }
    }
}
