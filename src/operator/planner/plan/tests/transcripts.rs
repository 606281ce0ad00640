//! Writes the files in `transcripts/`, which specify how the operator makes each kind of change and repair.
//!
//! A transcript shows what happens to a cluster in the model, and then each reconcile that differs from the one before:
//! what the operator sees, what it does and why, and what it reports. `make generate` updates the files.

use std::collections::BTreeMap;
use std::fmt::Write;

use kvorum_api::{ConditionType, OnDrain};
use kvorum_core::feature::FeatureLevel;
use serde_json::{Value, json};

use super::model::stores::{Namespace, Store};
use super::model::{VolumeFault, World};
use super::stores::{at_revision, restored};
use crate::assess::{VolumeRole, assess};
use crate::import::Action;
use crate::names::MemberName;
use crate::observed::{Node, Observed, PodState, Response};
use crate::reason::WaitingOn;
use crate::settings::Settings;
use crate::step::{Plan, Step};

const DIRECTORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/plan/tests/transcripts");

const RECONCILES_MAX: usize = 1000;

/// A model that a transcript can follow.
trait Subject {
    fn world(&self) -> &World;
    /// Returns the plan, and what the operator did to the jobs.
    fn reconcile_once(&mut self) -> (Plan, Vec<Action>);
    /// Returns whether a member or a job has made progress.
    fn advance_once(&mut self) -> bool;
}

impl Subject for World {
    fn world(&self) -> &World {
        self
    }

    fn reconcile_once(&mut self) -> (Plan, Vec<Action>) {
        (self.reconcile(1.0, true), Vec::new())
    }

    fn advance_once(&mut self) -> bool {
        self.advance_all() > 0
    }
}

impl Subject for Namespace {
    fn world(&self) -> &World {
        &self.world
    }

    fn reconcile_once(&mut self) -> (Plan, Vec<Action>) {
        self.world.is_recorded = true;
        self.decide_and_act(true)
    }

    fn advance_once(&mut self) -> bool {
        self.advance()
    }
}

struct Transcript<S = World> {
    subject: S,
    text: String,
    start: jiff::Timestamp,
    /// The last line for each member, and for each other label. A line is written only if it has changed.
    lines: BTreeMap<String, String>,
}

impl<S: Subject> Transcript<S> {
    fn new(subject: S) -> Self {
        let observed = subject.world().observe();
        let mut transcript =
            Self { start: observed.now, subject, text: String::new(), lines: BTreeMap::new() };
        for member in transcript.describe_changes(&observed) {
            writeln!(transcript.text, "{member}").unwrap();
        }
        transcript
    }

    /// Lets something happen, and reconciles until the operator has nothing left to do.
    fn when(&mut self, event: &str, change: impl FnOnce(&mut S)) -> &mut Self {
        writeln!(self.text, "\n> {event}").unwrap();
        change(&mut self.subject);
        for _ in 0..RECONCILES_MAX {
            let status = self.subject.world().status.clone();
            let (plan, actions) = self.reconcile();
            let needs_time = matches!(
                plan.waiting_on,
                Some(WaitingOn::EndpointRemoval { .. } | WaitingOn::Settled { .. })
            );
            if plan.step == Step::Nothing
                && !self.subject.advance_once()
                && actions.is_empty()
                && !needs_time
                && self.subject.world().status == status
            {
                return self;
            }
        }
        panic!("the operator never comes to rest:\n{}", self.text);
    }

    fn reconcile(&mut self) -> (Plan, Vec<Action>) {
        let observed = self.subject.world().observe();
        let (plan, actions) = self.subject.reconcile_once();
        let seen = self.describe_changes(&observed);
        let action = match (&plan.step, &plan.waiting_on) {
            (Step::Nothing, Some(waiting_on)) => format!("wait for {waiting_on}"),
            (step, _) => step.to_string(),
        };
        let decision = self.keep_if_new("decision", format!("{action}: {}", plan.reason));
        let report = self.keep_if_new("report", self.describe_status());
        let warning = self
            .subject
            .world()
            .event
            .as_ref()
            .filter(|event| event.warning)
            .map(|event| event.reason.clone());

        let mut rows: Vec<_> = seen.into_iter().map(|member| ("sees", member)).collect();
        if decision.is_some() {
            rows.extend([("does", action), ("because", plan.reason.to_string())]);
        }
        rows.extend(actions.iter().map(|action| match action {
            Action::Start(request) => ("runs", format!("kvorumctl {}", request.args.join(" "))),
            Action::Remove(kind) => ("removes", format!("the job {}", kind.name("db"))),
        }));
        rows.extend(report.map(|report| ("reports", report)));
        rows.extend(warning.map(|reason| ("warns", reason)));
        let seconds = observed.now.duration_since(self.start).as_secs();
        for (index, (label, line)) in rows.into_iter().enumerate() {
            let time =
                if index == 0 { format!("\n{:02}:{:02}", seconds / 60, seconds % 60) } else { " ".repeat(5) };
            writeln!(self.text, "{time}  {label:7}  {line}").unwrap();
        }
        (plan, actions)
    }

    fn describe_changes(&mut self, observed: &Observed) -> Vec<String> {
        let members = (0..observed.next_ordinal()).map(|ordinal| observed.member_name(ordinal));
        members
            .filter_map(|name| {
                self.keep_if_new(&name.to_string(), format!("{name}: {}", describe_member(observed, &name)))
            })
            .collect()
    }

    fn describe_status(&self) -> String {
        let status = &self.subject.world().status;
        let mut parts = Vec::from_iter(status.phase.map(|phase| format!("{phase:?}")));
        for condition in &status.conditions {
            let is_notable = condition.status == kvorum_api::ConditionStatus::True
                && matches!(condition.kind, ConditionType::Degraded | ConditionType::QuorumLost);
            if condition.kind == ConditionType::Ready || is_notable {
                parts.push(format!("{:?}={:?} ({:?})", condition.kind, condition.status, condition.reason));
            }
        }
        parts.join(", ")
    }

    fn keep_if_new(&mut self, label: &str, line: String) -> Option<String> {
        let previous = self.lines.insert(label.to_owned(), line.clone());
        (previous.as_ref() != Some(&line)).then_some(line)
    }

    #[track_caller]
    fn check(&self, name: &str, title: &str) {
        let path = format!("{DIRECTORY}/{name}.txt");
        let text = format!("# {title}\n\n{}", self.text).replace("\n\n\n", "\n\n");
        if std::env::var_os("KVORUM_UPDATE").is_some() {
            std::fs::write(&path, &text).unwrap();
        }
        let stored = std::fs::read_to_string(&path).unwrap_or_default();
        assert!(
            stored == text,
            "{path} has changed. If you intend that, run make generate. It now is:\n{text}"
        );
    }
}

impl Transcript {
    fn after(&mut self, seconds: i64) -> &mut Self {
        self.when(&format!("{seconds} seconds pass."), |world| world.wait(seconds))
    }
}

fn describe_member(observed: &Observed, name: &MemberName) -> String {
    let pod = match observed.pod(name).map(|pod| &pod.state) {
        None => "no Pod",
        Some(PodState::Starting { .. }) => "Pod pending",
        Some(PodState::Running) => "Pod running",
        Some(PodState::Failing { .. }) => "Pod failing",
        Some(PodState::Terminated { .. }) => "Pod terminated",
        Some(PodState::Stopping) => "Pod terminating",
    };
    let role = assess(observed).role(name);
    let volume = match observed.volume(name) {
        None => Some("no volume"),
        Some(_) if role.is_some_and(VolumeRole::is_retired) => Some("volume retired"),
        Some(_) if role == Some(VolumeRole::Replaced) => Some("volume replaced"),
        Some(volume) if volume.is_terminating() => Some("volume terminating"),
        Some(volume) if observed.lost_node_of(volume).is_some() => Some("node gone"),
        Some(volume) if observed.stopped_node_of(volume).is_some() => Some("node out of service"),
        Some(volume) if observed.closed_node_of(volume).is_some() => Some("node cordoned"),
        Some(_) => None,
    };
    let member = observed.member(name);
    let response = observed.response(name).map(|response| match response {
        Response::Running(status) if status.learner => "learner",
        Response::Running(status) if status.leader.is_none() => "has no leader",
        Response::Running(status) if !status.healthy => "unhealthy voter",
        Response::Running(status) if status.leader == Some(status.member) => "leader",
        Response::Running(_) => "follower",
        Response::Unusable { .. } => "reports unusable data",
        Response::TooOld { .. } => "too old for its data",
        Response::Uninitialized(_) => "in no cluster yet",
        Response::Held { .. } => "inspect-only",
    });
    let response = response.or(member.status.error().map(|_| "no response"));
    let fault = match member.hung_disk() {
        _ if member.is_damaged() => Some("repairing its files"),
        Some(_) => Some("disk hangs"),
        None => member.state.error().map(|_| "state request failed"),
    };
    [Some(pod), volume, response, fault].into_iter().flatten().collect::<Vec<_>>().join(", ")
}

fn running(replicas: i32) -> Transcript {
    Transcript::new(World::settled(replicas))
}

fn member(ordinal: u32) -> MemberName {
    MemberName::new("db", ordinal)
}

fn take_out_of_service(world: &mut World, ordinal: u32) {
    world.set_node(&member(ordinal), Node::OutOfService);
    world.lose_pod(&member(ordinal));
}

fn lose_two_volumes(world: &mut World) {
    world.lose_volume(&member(0));
    world.lose_volume(&member(2));
}

#[test]
fn changes() {
    Transcript::new(World::new(3))
        .when("The user creates a cluster of three.", |_| {})
        .check("bootstrap", "All initial members start together, and wait for their bootstrap grants");
    running(3)
        .when("The user sets spec.replicas to 5.", |world| world.spec.replicas = 5)
        .check("scale-out", "Each new member joins as a learner, and the next one waits for its promotion");
    running(5)
        .when("The user sets spec.replicas to 3.", |world| world.spec.replicas = 3)
        .check("scale-in", "Members leave the Service first, and then the cluster, one at a time");
    running(3)
        .when("The user changes spec.snapshotCount.", |world| world.spec.snapshot_count = 500)
        .check("rolling-update", "The followers restart first, and the leader transfers its leadership");
    running(3)
        .when("The user sets an image that does not exist.", |world| {
            world.spec.image = Some("kvorum:typo".to_owned());
            world.broken = Some(Settings::of(&world.spec));
        })
        .after(31)
        .when("The user reverts the image.", |world| world.spec.image = None)
        .check("rolling-update-halts", "A bad image stops at the first member");
    running(3)
        .when("The user asks to replace db-1.", |world| world.member_to_replace = Some(1))
        .check("replace-on-request", "A healthy member stays until its successor has a vote");
    running(3)
        .when("The user sets spec.hibernate.", |world| world.spec.hibernate = true)
        .when("The user removes spec.hibernate.", |world| world.spec.hibernate = false)
        .check("hibernate", "The leader stops last, and all members wake on their volumes");
    running(3)
        .when("The user deletes the resource, keeps the PVCs, and creates it again.", |world| {
            world.pods.clear();
            world.uid = "uid-2".to_owned();
            world.status = Default::default();
        })
        .check("adopt-volumes", "A new resource starts the members on the retained volumes");
}

#[test]
fn repairs() {
    running(3)
        .when("The server of db-1 is killed.", |world| world.kill(&member(1)))
        .check("pod-ends", "A member restarts on its volume, and keeps its ID");
    running(3)
        .when("db-1 loses its volume.", |world| world.lose_volume(&member(1)))
        .check("volume-lost", "A member without its data is replaced at once");
    running(3).when("The network cuts db-2 off.", |world| world.cut_off(&member(2))).after(301).check(
        "member-unreachable",
        "An unreachable member is replaced after spec.replacement.unhealthyAfterSeconds",
    );
    running(3)
        .when("The network cuts db-2 off.", |world| world.cut_off(&member(2)))
        .after(200)
        .when("The network recovers.", |world| assert!(world.come_back(&member(2))))
        .check("member-returns", "A member that returns in time is not replaced");
    running(3)
        .when("Only the operator cannot reach db-2.", |world| {
            assert!(world.hidden_from_operator.insert(member(2)))
        })
        .after(3600)
        .check("operator-partitioned", "A member that the leader still reaches has not failed");
    running(3)
        .when("The disk of db-2 hangs.", |world| {
            world.volume_faults.insert(member(2), VolumeFault::Hung);
        })
        .after(200)
        .when("Its state request fails.", |world| assert!(world.unreadable.insert(member(2))))
        .when("It responds again, and its disk still hangs.", |world| world.unreadable.clear())
        .after(101)
        .check("disk-hangs", "A failed request does not restart the replacement timer");
    running(3)
        .when("db-2 finds damaged files, and the user changes spec.snapshotCount.", |world| {
            world.volume_faults.insert(member(2), VolumeFault::Damaged);
            world.spec.snapshot_count = 500;
        })
        .when("db-2 has repaired its files.", |world| world.volume_faults.clear())
        .check("repair-delays-update", "No intact voter stops while another one repairs itself from it");
    running(3)
        .when("The node of db-2 is deleted, with its local volume.", |world| world.lose_node(&member(2)))
        .check("node-gone", "A member whose volume is on a deleted node is replaced at once");
    running(3)
        .when("The node of db-2 is tainted as out of service, and another node has room.", |world| {
            take_out_of_service(world, 2)
        })
        .check(
            "node-out-of-service",
            "The voter on a node that is out of service stays until its successor has room",
        );
    running(3)
        .when("The nodes of db-1 and db-2 are tainted as out of service.", |world| {
            (1..3).for_each(|ordinal| take_out_of_service(world, ordinal));
        })
        .after(3600)
        .when("The taints are removed.", |world| world.nodes.clear())
        .check(
            "nodes-out-of-service",
            "The taint does not prove that a volume is lost, so no recovery starts",
        );
    running(3)
        .when("The node of db-1 is drained.", |world| world.drain(&member(1)))
        .after(3600)
        .when("The node is uncordoned.", |world| world.nodes.clear())
        .check("drain-wait", "By default, a member with a local volume waits for its drained node");
    running(3)
        .when("The user sets spec.replacement.onDrain to Migrate, and drains the node of db-1.", |world| {
            world.spec.replacement.on_drain = OnDrain::Migrate;
            world.drain(&member(1));
        })
        .check("drain-migrate", "With Migrate, a new member on another node takes its place");
}

#[test]
fn recoveries() {
    running(3)
        .when("All Pods are deleted.", |world| (0..3).for_each(|ordinal| world.lose_pod(&member(ordinal))))
        .check("all-pods-lost", "Recreating the Pods restores the quorum without a recovery");
    running(3)
        .when("db-0 and db-2 lose their volumes.", lose_two_volumes)
        .after(11)
        .when("The user confirms the recovery plan.", super::recovery::confirm)
        .check("recovery-confirmed", "A recovery that may lose writes waits for the user");
    running(2).when("db-1 loses its volume.", |world| world.lose_volume(&member(1))).after(11).check(
        "recovery-automatic",
        "If the survivor provably has every write, the recovery needs no confirmation",
    );
}

fn with_schedule(mut namespace: Namespace) -> Transcript<Namespace> {
    namespace.schedule = Some(Vec::new());
    Transcript::new(namespace)
}

/// Runs the first or the second command of the advice.
fn paste(choice: usize) -> impl FnOnce(&mut Namespace) {
    move |namespace| {
        let command = namespace.ways().swap_remove(choice);
        assert!(namespace.paste(&command), "{command}");
    }
}

#[test]
fn restores() {
    with_schedule(Namespace::new(3, Store::Scheduled, at_revision(7)))
        .when("The user creates a cluster with spec.bootstrap.restore.", |_| {})
        .check("restore", "The members bootstrap in standby, and a job loads the backup");
    with_schedule(Namespace::new(3, Store::Scheduled, Value::Null))
        .when("The user creates a cluster whose schedule has backups.", |_| {})
        .when("The user runs the command that restores them.", paste(0))
        .check("store-check", "A cluster does not start empty beside its backups");

    let mut serving = Namespace::new(3, Store::Empty, Value::Null);
    serving.world.feature_level = FeatureLevel::LATEST;
    serving.rest();
    serving.store = Store::Scheduled;
    Transcript::new(serving)
        .when("The user sets spec.recovery.restore.", |namespace| {
            let request = json!({ "schedule": { "name": "nightly" }, "toRevision": 7 });
            namespace.world.spec.recovery.restore = serde_json::from_value(request).unwrap();
        })
        .when("The user confirms it.", |Namespace { world, .. }| {
            let offered = world.status.in_place_restore.as_ref().unwrap().confirmation.clone();
            world.spec.recovery.restore.as_mut().unwrap().confirm = offered;
        })
        .check("restore-in-place", "The old volumes stay as they are until new members have the backup");
}

#[test]
fn decisions_about_data() {
    running(3)
        .when("The volumes are copied from another namespace, and get a new resource.", |world| {
            world.pods.clear();
            world.uid = "uid-2".to_owned();
            world.status = Default::default();
            for volume in world.volumes.values_mut() {
                volume.annotations.origin = Some("original/db".to_owned());
            }
        })
        .after(11)
        .check("copy", "Copied volumes are only inspected, until the user makes them independent");

    let mut protected = World::new(3);
    protected.feature_level = FeatureLevel::LATEST;
    protected.spec.network_policy = Some(Default::default());
    protected.spec.tls = Some(Default::default());
    protected.settle();
    Transcript::new(protected)
        .when("A manifest omits networkPolicy, and the Pod of db-1 is deleted.", |world| {
            world.spec.network_policy = None;
            world.lose_pod(&member(1));
        })
        .when("It also omits tls, and the Pod of db-1 is deleted.", |world| {
            world.spec.tls = None;
            world.lose_pod(&member(1));
        })
        .when("The user adds both sections again.", |world| {
            world.spec.network_policy = Some(Default::default());
            world.spec.tls = Some(Default::default());
        })
        .check("omission", "An omitted section turns no protection off");

    running(3)
        .when("All volumes are wiped.", |world| (0..3).for_each(|ordinal| world.wipe(&member(ordinal))))
        .when("The user confirms an empty cluster.", |world| {
            world.confirmed.empty = world.status.cluster_id.clone()
        })
        .check("discard-lost", "An empty cluster replaces a lost one only after a confirmation");
    running(1)
        .when("The user confirms an empty cluster just after the member has returned.", |world| {
            world.confirmed.empty = world.status.cluster_id.clone();
        })
        .when("The volume is wiped.", |world| world.wipe(&member(0)))
        .when("The user removes the annotation.", |world| world.confirmed.empty = None)
        .when("The user sets it again.", |world| world.confirmed.empty = world.status.cluster_id.clone())
        .check("confirmation-spent", "A confirmation does not answer a later loss");
    Transcript::new(restored(3, 7))
        .when("The user recreates the resource with another restore point.", |namespace| {
            namespace.recreate(at_revision(8));
        })
        .when("The user runs the command that discards the volumes.", paste(1))
        .check(
            "discard-other-point",
            "Volumes with other data than the spec asks for are quarantined on request",
        );
}
