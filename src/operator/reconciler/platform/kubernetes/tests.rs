use k8s_openapi::api::core::v1::{
    ContainerState, ContainerStateRunning, ContainerStateTerminated, ContainerStateWaiting, ContainerStatus,
    PersistentVolumeClaimStatus, PodCondition, PodStatus,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kvorum_api::KvorumClusterSpec;
use kvorum_core::recovery::Epoch;
use kvorum_core::types::ClusterId;
use kvorum_planner::observed::{PodState, VolumeAnnotations, VolumeState};
use kvorum_planner::settings::Settings;
use kvorum_planner::step::{InitialClusterState, PeerDiscovery, StartOptions};

use super::*;
use crate::build;

const UID: &str = "0f8c";

pub(super) fn effective() -> EffectiveSpec {
    let spec = KvorumClusterSpec::default();
    EffectiveSpec {
        proven_size: None,
        kept_quota_bytes: None,
        name: "db".into(),
        namespace: "prod".into(),
        uid: UID.into(),
        replicas: 3,
        paused: false,
        retention: spec.storage.retention.clone(),
        settings: Settings::of(&spec),
        spec,
    }
}

pub(super) fn member(ordinal: u32) -> MemberName {
    MemberName::new("db", ordinal)
}

fn annotations() -> VolumeAnnotations {
    VolumeAnnotations {
        origin: None,
        owner: UID.into(),
        cluster_id: None,
        member_id: None,
        voters: [0, 1].into(),
        next_ordinal: 0,
        attempt: 0,
        grant: None,
        epoch: Epoch::default(),
        token: None,
        quarantined: None,
        retired: false,
        protections: Default::default(),
        tls: Default::default(),
        restore: Default::default(),
    }
}

fn pod(ordinal: u32) -> Pod {
    let effective = effective();
    let start_options = StartOptions {
        member: member(ordinal),
        initial_cluster_state: InitialClusterState::Existing,
        initial_cluster: Vec::new(),
        token: UID.into(),
        way: PeerDiscovery::List,
        settings: effective.settings.clone(),
        hold: false,
        avoid: Default::default(),
        annotations: annotations(),
    };
    let image = Image { name: "kvorum:1".into(), pull_policy: "Never".into() };
    build::pod(&effective, &start_options, &image, None)
}

/// A cluster of two voters and a learner whose objects are all as they should be.
pub(super) fn settled() -> (Found, OwnedResources) {
    let effective = effective();
    let claim = |ordinal| (member(ordinal), build::claim(&effective, &member(ordinal), &annotations()));
    let services = [build::headless_service(&effective), build::client_service(&effective)];
    let budget = build::budget(&effective, 1);
    let mut cluster = KvorumCluster::new("db", KvorumClusterSpec::default());
    cluster.metadata.uid = Some(UID.into());
    let found = Found {
        local_volumes: Default::default(),
        declared_storage: None,
        now: Timestamp::now(),
        cluster,
        pods: (0..3).map(|ordinal| (member(ordinal), pod(ordinal))).collect(),
        claims: (0..3).map(claim).collect(),
        services: services.map(|service| (service.metadata.name.clone().unwrap(), service)).into(),
        budgets: [("db".to_owned(), budget)].into(),
        discovery: None,
        topology: Default::default(),
        classes: Default::default(),
        policies: Default::default(),
        slices: None,
        refused: Default::default(),
    };
    let wanted = OwnedResources {
        has_voter_down: false,
        finalizer: false,
        names: true,
        voters: [member(0), member(1)].into(),
        leaving: Default::default(),
        min_available: 1,
        volume_annotations: (0..3).map(|ordinal| (member(ordinal), annotations())).collect(),
    };
    (found, wanted)
}

fn drifts(change: impl FnOnce(&mut Found, &mut OwnedResources)) -> Vec<String> {
    let (mut found, mut wanted) = settled();
    change(&mut found, &mut wanted);
    drift::drifted(&found, &effective(), &wanted).iter().map(ToString::to_string).collect()
}

#[test]
fn a_settled_cluster_has_no_drift() {
    assert_eq!(drifts(|_, _| {}), [""; 0]);
}

/// Defaults of the API server and labels of others are theirs.
#[test]
fn what_others_add_is_no_drift() {
    let drifts = drifts(|found, _| {
        let service = found.services.get_mut("db-client").unwrap();
        service.spec.as_mut().unwrap().cluster_ip = Some("198.19.0.7".into());
        service.metadata.labels.as_mut().unwrap().insert("team".into(), "storage".into());
        let owners = service.metadata.owner_references.as_mut().unwrap();
        owners.insert(0, Default::default());
    });
    assert_eq!(drifts, [""; 0]);
}

#[test]
fn each_difference_is_named() {
    type Spoil = fn(&mut Found, &mut OwnedResources);
    let cases: [(&str, Spoil); 8] = [
        ("the finalizer", |_, wanted| wanted.finalizer = true),
        ("the finalizer", |found, _| found.cluster.metadata.finalizers = Some(vec![build::FINALIZER.into()])),
        ("Service db-members", |found, _| drop(found.services.remove("db-members"))),
        ("PodDisruptionBudget db", |_, wanted| wanted.min_available = 2),
        ("role label of Pod db-2 to voter", |_, wanted| {
            wanted.voters.insert(member(2));
        }),
        ("role label of Pod db-1 to leaving", |_, wanted| {
            wanted.leaving.insert(member(1));
        }),
        ("role label of Pod db-1 to learner", |_, wanted| {
            wanted.voters.remove(&member(1));
        }),
        ("annotations of PVC db-2", |_, wanted| {
            wanted.volume_annotations.get_mut(&member(2)).unwrap().cluster_id = Some(ClusterId(1));
        }),
    ];
    for (named, change) in cases {
        assert_eq!(drifts(change), [named]);
    }
}

/// A Service of an earlier resource of the same name is taken over, or it would go with that one.
#[test]
fn an_extra_label_in_a_selector_is_drift() {
    let drifts = drifts(|found, _| {
        let service = found.services.get_mut("db-client").unwrap().spec.as_mut().unwrap();
        service.selector.as_mut().unwrap().insert("team".into(), "storage".into());
        let budget = found.budgets.get_mut("db").unwrap().spec.as_mut().unwrap();
        budget
            .selector
            .as_mut()
            .unwrap()
            .match_labels
            .as_mut()
            .unwrap()
            .insert("team".into(), "storage".into());
    });
    assert_eq!(drifts, ["Service db-client", "PodDisruptionBudget db"]);
}

#[test]
fn another_owner_is_drift() {
    let drifts = drifts(|found, _| {
        let service = found.services.get_mut("db-client").unwrap();
        service.metadata.owner_references.as_mut().unwrap()[0].uid = "older".into();
    });
    assert_eq!(drifts, ["Service db-client"]);
}

/// One that was made when there were more members is made to let the last one go.
#[test]
fn a_single_member_needs_no_budget() {
    let alone = |found: &mut Found, wanted: &mut OwnedResources| {
        wanted.min_available = 0;
        found.budgets.clear();
    };
    assert_eq!(drifts(alone), [""; 0]);
    assert_eq!(drifts(|_, wanted| wanted.min_available = 0), ["PodDisruptionBudget db"]);
}

#[test]
fn names_that_nobody_asks_for_yet_are_not_made() {
    let unnamed = |found: &mut Found, wanted: &mut OwnedResources| {
        wanted.names = false;
        found.services.remove("db-members");
    };
    assert_eq!(drifts(unnamed), [""; 0]);
    assert_eq!(drifts(|_, wanted| wanted.names = false), [""; 0], "those that are there stay");
}

/// Its volume was deleted or taken away: the claim stays, and Kubernetes binds it to no other.
#[test]
fn a_claim_that_has_lost_its_volume_is_a_lost_disk() {
    let (mut found, _) = settled();
    for (phase, state) in
        [("Bound", VolumeState::Usable), ("Pending", VolumeState::Usable), ("Lost", VolumeState::Lost)]
    {
        let status = PersistentVolumeClaimStatus { phase: Some(phase.into()), ..Default::default() };
        found.claims.get_mut(&member(1)).unwrap().status = Some(status);
        let observed = observe::observed(&found).unwrap();
        assert_eq!(observed.volume(&member(1)).unwrap().state, state, "{phase}");
    }
}

/// A Pod or claim that is going keeps the label and the mark that it has.
#[test]
fn what_is_going_is_left_alone() {
    let drifts = drifts(|found, wanted| {
        found.pods.get_mut(&member(1)).unwrap().metadata.deletion_timestamp = Some(now());
        found.claims.get_mut(&member(1)).unwrap().metadata.deletion_timestamp = Some(now());
        wanted.voters.remove(&member(1));
        wanted.volume_annotations.get_mut(&member(1)).unwrap().retired = true;
    });
    assert_eq!(drifts, [""; 0]);
}

pub(super) fn now() -> Time {
    Time(jiff::Timestamp::UNIX_EPOCH)
}

pub(super) fn status(phase: &str, state: Option<ContainerState>) -> PodStatus {
    PodStatus {
        phase: Some(phase.into()),
        pod_ip: Some("198.18.1.7".into()),
        // Somebody else's comes first, and is well.
        container_statuses: Some(vec![
            ContainerStatus {
                name: "a-proxy".into(),
                state: Some(ContainerState {
                    running: Some(ContainerStateRunning::default()),
                    ..ContainerState::default()
                }),
                ..ContainerStatus::default()
            },
            ContainerStatus { name: "member".into(), state, ..ContainerStatus::default() },
        ]),
        ..PodStatus::default()
    }
}

fn waits(reason: &str, message: &str) -> Option<ContainerState> {
    let waiting = ContainerStateWaiting { reason: Some(reason.into()), message: Some(message.into()) };
    Some(ContainerState { waiting: Some(waiting), ..ContainerState::default() })
}

fn ended(exit_code: i32) -> Option<ContainerState> {
    let terminated = ContainerStateTerminated { exit_code, ..ContainerStateTerminated::default() };
    Some(ContainerState { terminated: Some(terminated), ..ContainerState::default() })
}

/// Of a container that fails Kubernetes keeps the end of the log.
fn ended_saying(exit_code: i32, log: &str) -> Option<ContainerState> {
    let mut state = ended(exit_code);
    state.as_mut()?.terminated.as_mut()?.message = Some(log.into());
    state
}

#[test]
fn how_far_a_pod_is() {
    let unscheduled = PodStatus {
        phase: Some("Pending".into()),
        conditions: Some(vec![PodCondition {
            type_: "PodScheduled".into(),
            status: "False".into(),
            message: Some("0/3 nodes are available".into()),
            ..PodCondition::default()
        }]),
        ..PodStatus::default()
    };
    let starting = |detail: &str| PodState::Starting { detail: detail.into() };
    let failing = |detail: &str| PodState::Failing { detail: detail.into() };
    let over = |detail: &str| PodState::Terminated { detail: detail.into() };
    let full = ended_saying(1, "starting\n{\"level\":\"error\",\"error\":\"No space left on device\"}\n");
    let pulled = "Back-off pulling image \"kvorum:1\": ErrImagePull: not found";
    let why = "invalid value \"x\" for flag -heartbeat-interval: parse error";
    let misled = ended_saying(2, &format!("{why}\nUsage:\n\n  etcd [flags]\n    Start a server.\n\n"));
    let crashing = waits("CrashLoopBackOff", "back-off 10s restarting failed container=member");
    let mut again = status("Running", crashing.clone());
    again.container_statuses.as_mut().unwrap()[1].last_state = ended(1);
    let cases = [
        (PodStatus::default(), starting("the Pod is not scheduled yet")),
        (unscheduled, starting("0/3 nodes are available")),
        (status("Pending", waits("ContainerCreating", "why")), starting("ContainerCreating: why")),
        (status("Pending", waits("ErrImagePull", "not found")), failing("ErrImagePull: not found")),
        (status("Pending", waits("ImagePullBackOff", pulled)), failing("ErrImagePull: not found")),
        (status("Pending", waits("ImagePullBackOff", "why")), failing("ImagePullBackOff: why")),
        (status("Running", Some(ContainerState::default())), PodState::Running),
        (status("Running", crashing), failing("CrashLoopBackOff")),
        (status("Running", ended(1)), failing("the container exited with code 1")),
        (status("Failed", ended(137)), over("the container exited with code 137")),
        (status("Succeeded", ended(0)), over("the container exited with code 0")),
        (PodStatus { message: Some("Evicted".into()), ..status("Failed", None) }, over("Evicted")),
        (status("Running", full), failing("the container exited with code 1: No space left on device")),
        (status("Running", misled), failing(&format!("the container exited with code 2: {why}"))),
        (again, failing("the container exited with code 1")),
    ];
    for (status, state) in cases {
        let pod = Pod { status: Some(status.clone()), ..pod(1) };
        assert_eq!(observe::describe_pod(&pod, UID).state, state, "{status:?}");
    }
}

/// One that ends again and again runs for a moment each time; one that was ready since has come up.
#[test]
fn a_container_that_was_restarted_has_yet_to_come_up() {
    let at = |second| Some(Time(jiff::Timestamp::from_second(second).unwrap()));
    let is_tried_again = |restart_count, ready: &str, since| {
        let running = Some(ContainerStateRunning { started_at: at(100) });
        let mut status = status("Running", Some(ContainerState { running, ..ContainerState::default() }));
        status.container_statuses.as_mut().unwrap()[1].restart_count = restart_count;
        let ready = PodCondition {
            type_: "Ready".into(),
            status: ready.into(),
            last_transition_time: at(since),
            ..PodCondition::default()
        };
        status.conditions = Some(vec![ready]);
        observe::describe_pod(&Pod { status: Some(status), ..pod(1) }, UID).has_restarted
    };
    assert!(is_tried_again(3, "False", 100), "unready since it ended");
    assert!(!is_tried_again(0, "False", 90), "it starts for the first time");
    assert!(!is_tried_again(3, "True", 105));
    assert!(!is_tried_again(3, "False", 500), "it was ready, and is not any more");
}

/// Told to go, it counts as going whatever its phase: on a dead node the phase means nothing. And it is not
/// asked: its node may be slow to stop it, and by its answer it would serve, and the next could be stopped.
#[test]
fn a_pod_that_was_told_to_go_is_going() {
    let runs = status("Running", Some(ContainerState::default()));
    for status in [runs, status("Running", None), status("Failed", None), status("Pending", None)] {
        let mut pod = Pod { status: Some(status), ..pod(1) };
        pod.metadata.deletion_timestamp = Some(now());
        let member_pod = observe::describe_pod(&pod, UID);
        assert_eq!((member_pod.state, member_pod.client_url), (PodState::Stopping, None));
    }
    let of_earlier = Pod { status: Some(status("Running", Some(ContainerState::default()))), ..pod(1) };
    assert_eq!(observe::describe_pod(&of_earlier, "another").state, PodState::Stopping);
}

/// A backup brings Pods back without their owner, and a resource can be deleted without them.
#[test]
fn a_pod_without_an_owner_is_taken_over() {
    let mut left = Pod { status: Some(status("Running", Some(ContainerState::default()))), ..pod(1) };
    left.metadata.owner_references = None;
    assert_eq!(observe::describe_pod(&left, UID).state, PodState::Running);
    assert_eq!(
        drifts(|found, _| drop(found.pods.insert(member(1), left))),
        ["role label of Pod db-1 to voter"]
    );
}

/// Made again at once it would be refused again, as long as the node's disk is full.
#[test]
fn a_pod_that_its_node_does_not_take_is_not_made_again_at_once() {
    let (mut found, _) = settled();
    let rejected = found.pods.get_mut(&member(1)).unwrap();
    rejected.status = Some(PodStatus { message: Some("Evicted".into()), ..status("Failed", None) });
    let mut state_after = |seconds| {
        let made = found.now - jiff::SignedDuration::from_secs(seconds);
        found.pods.get_mut(&member(1)).unwrap().metadata.creation_timestamp = Some(Time(made));
        observe::observed(&found).unwrap().pod(&member(1)).unwrap().state.clone()
    };
    assert_eq!(state_after(2), PodState::Failing { detail: "Evicted".into() });
    assert_eq!(state_after(10), PodState::Terminated { detail: "Evicted".into() });
}

#[test]
fn a_running_pod_is_asked_at_its_address() {
    let running = |ip: &str| {
        let status =
            PodStatus { pod_ip: Some(ip.into()), ..status("Running", Some(ContainerState::default())) };
        observe::describe_pod(&Pod { status: Some(status), ..pod(1) }, UID).client_url
    };
    assert_eq!(running("198.18.1.7").as_deref(), Some("http://198.18.1.7:2379"));
    assert_eq!(running("fd00::7").as_deref(), Some("http://[fd00::7]:2379"));
    let failed = Pod { status: Some(status("Failed", None)), ..pod(1) };
    assert_eq!(observe::describe_pod(&failed, UID).client_url, None);
}

/// A Pod that clients were led away from says so itself, so that a new operator knows.
#[test]
fn a_leaving_voter_is_right_once_it_tells_since_when() {
    let relabel = |since: Option<&str>| {
        drifts(|found, wanted| {
            wanted.leaving.insert(member(1));
            let metadata = &mut found.pods.get_mut(&member(1)).unwrap().metadata;
            metadata.labels.as_mut().unwrap().insert(build::ROLE_LABEL.into(), build::LEAVING.into());
            let annotations = metadata.annotations.as_mut().unwrap();
            annotations.extend(since.map(|since| (build::LEFT_SERVICE_AT.to_owned(), since.to_owned())));
        })
    };
    assert_eq!(relabel(Some("2026-11-22T21:00:00Z")), [""; 0]);
    assert_eq!(relabel(None), ["role label of Pod db-1 to leaving"]);
    assert_eq!(relabel(Some("a while ago")), ["role label of Pod db-1 to leaving"]);
}

/// A member that came back in time is no longer one that has failed.
#[test]
fn a_mark_that_says_more_than_it_should_is_drift() {
    let drifts = drifts(|found, _| {
        let annotations = found.claims.get_mut(&member(1)).unwrap().metadata.annotations.as_mut().unwrap();
        annotations.insert("kvorum.dev/quarantined".into(), "2026-11-22T21:00:00Z".into());
    });
    assert_eq!(drifts, ["annotations of PVC db-1"]);
}
