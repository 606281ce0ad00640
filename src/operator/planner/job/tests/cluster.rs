//! A cluster with its jobs, its user and a GitOps tool. Members start and stop at once, because the planner's own model
//! covers their faults. A job acts on the members in one event, and reports in a later one.

use std::collections::{BTreeMap, BTreeSet};

use jiff::SignedDuration;
use kvorum_api::{
    ConditionStatus, ConditionType, InPlaceResult, KvorumClusterSpec, MigrationAction, MigrationStep,
    PromotionResult,
};
use kvorum_core::transfer::migration::{MigrationPhase, MigrationStatus as FollowerStatus};
use kvorum_core::transfer::switch::{SwitchMode, SwitchStatus};
use kvorum_core::types::ClusterId;
use serde_json::json;

use super::{Model, explore};
use crate::effective::EffectiveSpec;
use crate::helper::{Failure, HelperReason};
use crate::import::{Action, Admission, Job, JobKind, JobRequest, JobState, Jobs, Standby, StandbyPhase};
use crate::names::MemberName;
use crate::observed::{Observed, Response, Schedule, Volume};
use crate::report::tests::look;
use crate::report::{Outcome, Transfers, report_with_transfers};
use crate::step::{StartOptions, Step};

#[derive(Clone, Copy, Debug, PartialEq)]
enum Scenario {
    /// The user promotes a follower, and then returns to the source.
    Switch,
    /// The user restores in place twice, to different revisions.
    InPlace,
    /// The cluster was recreated with an old source, and its schedule has newer data.
    Recreated,
}

#[derive(Clone, Copy, Debug)]
enum Event {
    Reconcile,
    Advance(JobKind),
    /// The user makes the next request, or confirms it.
    User,
    /// The operator dies after it has published the status.
    Crash,
    Evict(JobKind),
    /// Someone deletes the Pod. It may still act until it is gone.
    Delete(JobKind),
    ActWhileStopping(JobKind),
    /// The container runs a second time.
    Rerun(JobKind),
    /// A wrong image exits with code 0 and does nothing.
    ExitWithoutResult(JobKind),
    /// A change of users has reached the store since the verification, so the load refuses.
    FindRisk,
    LoseStatus,
    /// Every timeout passes.
    Wait,
    /// An earlier manifest is applied again. The first has no request, so it makes a request vanish.
    Apply(usize),
}

/// The members of one bootstrap have three consecutive ordinals.
fn generation(member: &MemberName) -> u32 {
    member.ordinal() / 3
}

#[derive(Clone)]
struct World {
    scenario: Scenario,
    /// The platform's state, without the members' responses.
    platform: Observed,
    /// The replicated state of each generation.
    phases: BTreeMap<u32, StandbyPhase>,
    /// The command of each job, and whether it has acted.
    commands: BTreeMap<JobKind, (JobRequest, bool)>,
    manifests: Vec<(KvorumClusterSpec, Option<String>)>,
    /// What the user meant by each token: a word of the job's command.
    confirmed: BTreeMap<String, String>,
    /// The tokens whose step has started, those whose backup was verified, and those whose step took effect.
    started: BTreeSet<String>,
    verified: BTreeSet<String>,
    done: BTreeSet<String>,
}

impl World {
    fn new(scenario: Scenario) -> Self {
        let mut platform = look(&[]);
        platform.import.jobs = Some(Jobs::new());
        let (bootstrap, phase) = match scenario {
            Scenario::Switch => (
                json!({ "migrate": { "endpoints": ["http://etcd:2379"], "accept": ["WritableSource"] } }),
                StandbyPhase::Empty,
            ),
            Scenario::InPlace => (json!({ "static": {} }), StandbyPhase::OwnData),
            Scenario::Recreated => (
                json!({ "restore": { "store": { "url": "s3://old", "credentialsSecret": "s3" } } }),
                StandbyPhase::Empty,
            ),
        };
        platform.spec.bootstrap = crate::fixtures::bootstrap(bootstrap);
        if scenario == Scenario::Recreated {
            platform.schedules = Ok(vec![Schedule { name: "nightly".into(), ..Schedule::default() }]);
        }
        let mut world = Self {
            scenario,
            manifests: vec![(platform.spec.clone(), None)],
            platform,
            phases: [(0, phase)].into(),
            commands: BTreeMap::new(),
            confirmed: BTreeMap::new(),
            started: BTreeSet::new(),
            verified: BTreeSet::new(),
            done: BTreeSet::new(),
        };
        world.reconcile(true);
        if scenario == Scenario::Switch {
            (0..2).for_each(|_| world.advance(JobKind::Follow));
            world.reconcile(true);
        }
        world
    }

    fn jobs(&mut self) -> &mut Jobs {
        self.platform.import.jobs.as_mut().unwrap()
    }

    fn set_state(&mut self, kind: JobKind, state: JobState) {
        let now = self.platform.now;
        let job = self.jobs().get_mut(&kind).unwrap();
        if matches!(state, JobState::Succeeded(_) | JobState::Failed(_)) {
            job.since = now;
        }
        job.state = state;
    }

    /// Returns the newest generation that has all of its members.
    fn serving(&self) -> Option<u32> {
        let count = |wanted| self.platform.pods().filter(|(name, _)| generation(name) == wanted).count();
        self.phases.keys().copied().rfind(|generation| count(*generation) == 3)
    }

    fn observe(&self) -> Observed {
        let (mut observed, template) = (self.platform.clone(), look(&[]));
        observed.clear_responses();
        for (name, _) in self.platform.pods().filter(|(name, _)| Some(generation(name)) == self.serving()) {
            let mut member =
                template.member(&template.member_name(name.ordinal() % 3)).running().unwrap().clone();
            member.cluster = ClusterId(0xc1 + u64::from(generation(name)));
            for (listed, ordinal) in
                member.list.as_mut().unwrap().members.iter_mut().zip(generation(name) * 3..)
            {
                let name = template.member_name(ordinal);
                (listed.name, listed.peer_urls) =
                    (name.to_string(), vec![template.addressing.peer_url(&name)]);
            }
            observed.set_response(name.clone(), Response::Running(member));
        }
        let phase = self.serving().map(|generation| self.phases[&generation]);
        let is_read = observed.may_be_standby();
        let view = &mut observed.import;
        view.standby = phase.filter(|_| is_read).map(|phase| Standby { phase, revision: 40 });
        view.is_waiting = is_read && phase == Some(StandbyPhase::Empty);
        view.admission = Some(Admission::default());
        if self.scenario == Scenario::Switch {
            let mode =
                if phase == Some(StandbyPhase::Promoted) { SwitchMode::Mirroring } else { SwitchMode::Idle };
            view.switch = Some(SwitchStatus { mode, ..SwitchStatus::default() });
            let phase = MigrationPhase::Following;
            view.follower = Some(FollowerStatus { phase, lag_revisions: Some(0), ..Default::default() });
        }
        let settings = EffectiveSpec::of(&observed).settings;
        observed.pods_mut().for_each(|(_, pod)| pod.settings = settings.clone());
        observed
    }

    /// Returns whether it changed anything.
    fn reconcile(&mut self, acts: bool) -> bool {
        let observed = self.observe();
        let effective = EffectiveSpec::of(&observed);
        let desired = crate::owned_resources(&effective, &observed).volume_annotations;
        let drifted = desired
            .iter()
            .filter(|(name, annotations)| self.platform.member(name).annotations() != Some(annotations));
        let drifted: Vec<_> = drifted.map(|(name, _)| name.to_string()).collect();
        let plan = crate::plan(&effective, &observed, &drifted);
        let transfers = Transfers::decide(&observed);
        let outcome = Outcome::Planned { effective: &effective, plan: &plan, failed: None, refused: false };
        let mut status = report_with_transfers(&observed, outcome, &transfers).status;
        // It would make every path a state of its own, and no decision reads it.
        status.history.clear();
        let has_changed =
            std::mem::replace(&mut self.platform.last_status, status) != self.platform.last_status;
        self.check_status();
        let actions = transfers.actions(&observed);
        if acts {
            self.perform(&plan.step);
            actions.iter().for_each(|action| self.run(action));
        }
        has_changed || plan.step != Step::Nothing || !actions.is_empty()
    }

    /// No condition is true, and no request has succeeded, without its evidence.
    fn check_status(&self) {
        let status = &self.platform.last_status;
        let phase = self.serving().map(|generation| self.phases[&generation]);
        for condition in
            status.conditions.iter().filter(|condition| condition.status == ConditionStatus::True)
        {
            let holds = match condition.kind {
                ConditionType::DataImported => phase.is_none_or(|phase| phase == StandbyPhase::Promoted),
                ConditionType::Ready => matches!(phase, Some(StandbyPhase::Promoted | StandbyPhase::OwnData)),
                _ => true,
            };
            assert!(holds, "{condition:?} in phase {phase:?}");
        }
        let step = status.migration.as_ref().and_then(|migration| migration.last_promotion.as_ref());
        let step = step.filter(|step| step.result == PromotionResult::Succeeded).map(|step| &step.token);
        let restore = status.in_place_restore.as_ref().and_then(|restore| restore.last.as_ref());
        let restore =
            restore.filter(|last| last.result == InPlaceResult::Succeeded).map(|last| &last.confirmation);
        assert!(step.or(restore).is_none_or(|token| self.done.contains(token)), "it never took effect");
    }

    fn restore_token(&self) -> Option<String> {
        Some(self.platform.current_restore()?.confirmation.clone())
    }

    fn perform(&mut self, step: &Step) {
        match step {
            Step::Nothing => {}
            Step::Apply { owned_resources, .. } => {
                for (name, annotations) in &owned_resources.volume_annotations {
                    self.platform.volume_mut(name).unwrap().annotations = Some(annotations.clone());
                }
            }
            Step::Form { initial_members, .. } => {
                assert!(self.started.insert(self.restore_token().unwrap()), "a restore ran twice");
                self.phases.insert(generation(&initial_members[0].member), StandbyPhase::Empty);
                initial_members.iter().for_each(|options| self.start(options));
            }
            Step::Start(options) => self.start(options),
            Step::Stop { member, .. } => self.platform.member_mut(member).pod = None,
            Step::Hibernate { members, .. } => {
                assert!(
                    self.verified.contains(&self.restore_token().unwrap()),
                    "stopped without a verification"
                );
                members.iter().for_each(|name| self.platform.member_mut(name).pod = None);
            }
            Step::ReleaseVolume { member, .. } => {
                assert_eq!(
                    self.phases[&generation(member)],
                    StandbyPhase::Empty,
                    "released data that has served"
                );
                self.platform.member_mut(member).volume = None;
            }
            step => panic!("unexpected step: {step}"),
        }
    }

    fn start(&mut self, options: &StartOptions) {
        let member = self.platform.member_mut(&options.member);
        member.volume = Some(Volume::usable(Some(options.annotations.clone())));
        member.pod = look(&[]).members.into_values().next().unwrap().pod;
    }

    fn run(&mut self, action: &Action) {
        let request = match action {
            Action::Start(request) => request,
            Action::Remove(kind) => return self.set_state(*kind, JobState::Stopping),
        };
        let token = match (request.kind, self.scenario) {
            (JobKind::Promote, _) => {
                assert!(self.started.insert(request.key.clone()), "a step ran twice");
                Some(request.key.clone())
            }
            (JobKind::Verify | JobKind::Restore, Scenario::InPlace) => self.restore_token(),
            (JobKind::Restore, _) => {
                Some(self.confirmed.keys().next().expect("the source is confirmed").clone())
            }
            _ => None,
        };
        assert!(token.is_none_or(|token| request.args.contains(&self.confirmed[&token])), "{request:?}");
        let job = Job {
            key: request.key.clone(),
            state: JobState::Starting,
            since: self.platform.now,
            address: None,
        };
        assert_eq!(self.jobs().insert(request.kind, job), None);
        self.commands.insert(request.kind, (request.clone(), false));
    }

    fn advance(&mut self, kind: JobKind) {
        let (request, has_acted) = self.commands[&kind].clone();
        match self.jobs()[&kind].state {
            JobState::Starting => self.set_state(kind, JobState::Running),
            JobState::Running if !has_acted => self.act(kind),
            JobState::Running if kind != JobKind::Follow => {
                let revision = if request.schedule.is_some() { 90 } else { 40 };
                let result = json!({ "succeeded": { "revision": revision, "storeBytes": 1, "backup": { "history": "h" } } });
                self.set_state(kind, JobState::Succeeded(result.to_string()));
            }
            JobState::Stopping => {
                self.jobs().remove(&kind);
                self.commands.remove(&kind);
            }
            _ => {}
        }
    }

    fn act(&mut self, kind: JobKind) {
        let (request, _) = self.commands[&kind].clone();
        self.commands.insert(kind, (request.clone(), true));
        let serving = self.serving();
        let (from, to) = match (kind, request.args[1].as_str()) {
            (JobKind::Verify, _) => return self.verified.extend([request.key]),
            (JobKind::Follow, _) => (StandbyPhase::Empty, StandbyPhase::Following),
            (JobKind::Restore, _) => (StandbyPhase::Empty, StandbyPhase::Promoted),
            (_, "promote") => (StandbyPhase::Following, StandbyPhase::Promoted),
            (_, "return") => (StandbyPhase::Promoted, StandbyPhase::Following),
            _ => return,
        };
        if let Some(generation) = serving.filter(|generation| self.phases[generation] == from) {
            self.phases.insert(generation, to);
            self.done.extend(if kind == JobKind::Promote { Some(request.key) } else { self.restore_token() });
        }
    }

    fn follow_user(&mut self) {
        let (count, before) = (self.confirmed.len(), self.manifest());
        let Observed { spec, last_status: status, confirmed, .. } = &mut self.platform;
        let given = match self.scenario {
            Scenario::Switch => {
                status.migration.clone().and_then(|found| found.promotion_token).map(|token| {
                    let (action, word) =
                        [(MigrationAction::Promote, "promote"), (MigrationAction::Return, "return")][count];
                    let migrate = spec.bootstrap.migrate.as_mut().unwrap();
                    (migrate.step, migrate.promotion_token) =
                        (Some(MigrationStep { action, ..Default::default() }), Some(token.clone()));
                    (token, word.to_owned())
                })
            }
            Scenario::InPlace
                if status.in_place_restore.as_ref().is_some_and(|found| found.current.is_some()) =>
            {
                None
            }
            Scenario::InPlace => {
                let request = json!({ "schedule": { "name": "daily" }, "toRevision": 7 + count });
                let mut request: kvorum_api::InPlaceRestore = serde_json::from_value(request).unwrap();
                let offered = status.in_place_restore.clone().and_then(|found| found.confirmation);
                request.confirm = offered.filter(|token| crate::in_place::is_for(token, &request));
                let given =
                    request.confirm.clone().map(|token| (token, format!("--to-revision={}", 7 + count)));
                spec.recovery.restore = Some(request);
                given
            }
            Scenario::Recreated => status.pending_confirmation.clone().map(|pending| {
                confirmed.token = Some(pending.token.clone());
                (pending.token, "restore".to_owned())
            }),
        };
        match given {
            // The operator has not seen the last request yet.
            Some((token, _)) if self.confirmed.contains_key(&token) => {
                (self.platform.spec, self.platform.confirmed.token) = before;
            }
            Some(given) => {
                self.confirmed.extend([given]);
                self.manifests.push(self.manifest());
            }
            None => {}
        }
    }

    fn manifest(&self) -> (KvorumClusterSpec, Option<String>) {
        (self.platform.spec.clone(), self.platform.confirmed.token.clone())
    }

    fn is_user_done(&self) -> bool {
        let restore = self.platform.last_status.in_place_restore.clone().unwrap_or_default();
        let given = self.platform.spec.recovery.restore.as_ref().and_then(|request| request.confirm.clone());
        self.confirmed.len() == 2 || (given.is_some() && given == restore.confirmation)
    }
}

impl Model for World {
    type Event = Event;

    fn events(&self) -> (Vec<Event>, Vec<Event>) {
        let mut ordinary = vec![Event::Reconcile];
        ordinary.extend((!self.is_user_done()).then_some(Event::User));
        let mut faults = vec![Event::Crash, Event::LoseStatus, Event::Wait];
        faults.extend(
            (0..self.manifests.len()).filter(|at| self.manifests[*at] != self.manifest()).map(Event::Apply),
        );
        for (&kind, job) in self.platform.import.jobs.iter().flatten() {
            ordinary.push(Event::Advance(kind));
            let has_acted = self.commands[&kind].1;
            if (self.scenario, kind, &job.state) == (Scenario::InPlace, JobKind::Restore, &JobState::Starting)
            {
                faults.push(Event::FindRisk);
            }
            faults.extend(match job.state {
                _ if kind == JobKind::Follow => Vec::new(),
                JobState::Stopping if !has_acted => vec![Event::ActWhileStopping(kind)],
                JobState::Starting => {
                    vec![Event::Evict(kind), Event::Delete(kind), Event::ExitWithoutResult(kind)]
                }
                JobState::Running => vec![Event::Evict(kind), Event::Delete(kind)],
                JobState::Succeeded(_) => vec![Event::Rerun(kind), Event::Delete(kind)],
                _ => Vec::new(),
            });
        }
        (ordinary, faults)
    }

    fn apply(&mut self, event: Event) {
        match event {
            Event::Reconcile => drop(self.reconcile(true)),
            Event::Crash => drop(self.reconcile(false)),
            Event::Advance(kind) => self.advance(kind),
            Event::User => self.follow_user(),
            Event::Evict(kind) => {
                let failure = Failure { reason: HelperReason::PodFailed, message: "evicted".into() };
                self.set_state(kind, JobState::Failed(failure));
            }
            Event::FindRisk => {
                let message = "users changed, or add --accept=LostAccessChanges".into();
                self.set_state(
                    JobKind::Restore,
                    JobState::Failed(Failure { reason: HelperReason::PodFailed, message }),
                );
            }
            Event::Delete(kind) => self.set_state(kind, JobState::Stopping),
            Event::ActWhileStopping(kind) => self.act(kind),
            Event::Rerun(kind) => {
                self.set_state(kind, JobState::Running);
                self.commands.get_mut(&kind).unwrap().1 = false;
            }
            Event::ExitWithoutResult(kind) => self.set_state(kind, JobState::Succeeded(String::new())),
            Event::LoseStatus => {
                self.platform.last_status = Default::default();
                self.platform.now += SignedDuration::from_millis(1);
            }
            Event::Wait => self.platform.now += SignedDuration::from_mins(11),
            Event::Apply(at) => {
                (self.platform.spec, self.platform.confirmed.token) = self.manifests[at].clone()
            }
        }
    }

    fn key(&self) -> String {
        let Observed { spec, last_status: status, confirmed, now, import, .. } = &self.platform;
        let resource = serde_json::to_string(&(&spec.bootstrap, &spec.recovery, status)).unwrap();
        let annotations: Vec<_> = self
            .platform
            .volumes()
            .map(|(_, volume)| serde_json::to_string(&volume.annotations).unwrap())
            .collect();
        let acted: Vec<_> = self.commands.values().map(|(_, has_acted)| has_acted).collect();
        let ghosts = (&self.phases, acted, &self.confirmed, &self.started, &self.verified, &self.done);
        let pods = self.platform.names_of(|member| member.pod.is_some());
        format!("{resource}{:?}", (&confirmed.token, now, pods, annotations, &import.jobs, ghosts))
    }

    fn settle(mut self) {
        for _ in 0..60 {
            let is_busy = self.reconcile(true);
            let kinds: Vec<_> = self.jobs().keys().copied().collect();
            kinds.iter().for_each(|kind| self.advance(*kind));
            let status = &self.platform.last_status;
            let needs_user = status.manual_action.is_some();
            let is_waiting = kinds.iter().any(|kind| *kind != JobKind::Follow)
                || self.platform.current_restore().is_some()
                || self.scenario == Scenario::Recreated && self.phases[&0] != StandbyPhase::Promoted;
            if !is_busy && (needs_user || !is_waiting) {
                let step = status.migration.as_ref().and_then(|migration| migration.last_promotion.as_ref());
                return assert!(step.is_none_or(|step| step.result != PromotionResult::Running));
            }
            if !is_busy {
                self.platform.now += SignedDuration::from_secs(20);
            }
        }
        panic!("it does not come to rest: {:#?}", self.platform.last_status);
    }
}

#[test]
fn a_step_of_a_migration_runs_at_most_once() {
    assert!(explore(World::new(Scenario::Switch), 2) > 1000);
}

#[test]
fn a_restore_in_place_runs_at_most_once_and_only_as_confirmed() {
    assert!(explore(World::new(Scenario::InPlace), 2) > 1000);
}

#[test]
fn an_old_source_is_imported_only_after_a_confirmation() {
    assert!(explore(World::new(Scenario::Recreated), 2) > 1000);
}
