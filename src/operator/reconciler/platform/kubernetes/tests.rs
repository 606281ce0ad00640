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
use crate::objects;

const UID: &str = "0f8c";

pub(super) fn effective() -> EffectiveSpec {
    let spec = KvorumClusterSpec::default();
    EffectiveSpec {
        proven_size: None,
        keeps_network_policies: false,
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
        copied_from: None,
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
        peer_discovery: PeerDiscovery::List,
        settings: effective.settings.clone(),
        hold: false,
        avoid: Default::default(),
        annotations: annotations(),
    };
    let image = Image { name: "kvorum:1".into(), pull_policy: "Never".into() };
    objects::pod(&effective, &start_options, &image, None)
}

/// Returns a cluster of two voters and a learner, without any drift.
pub(super) fn settled() -> (Found, OwnedResources) {
    let effective = effective();
    let claim = |ordinal| (member(ordinal), objects::claim(&effective, &member(ordinal), &annotations()));
    let services = [objects::headless_service(&effective), objects::client_service(&effective)];
    let budget = objects::budget(&effective, 1, false);
    let mut cluster = KvorumCluster::new("db", KvorumClusterSpec::default());
    cluster.metadata.uid = Some(UID.into());
    let found = Found {
        local_volumes: Default::default(),
        declared_storage: None,
        claim_sizes: Default::default(),
        grown_spec: Box::new(cluster.spec.clone()),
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
        budgets_learners: false,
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

#[test]
fn defaults_and_foreign_metadata_are_not_drift() {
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
    type Change = fn(&mut Found, &mut OwnedResources);
    let cases: [(&str, Change); 8] = [
        ("the finalizer", |_, wanted| wanted.finalizer = true),
        ("the finalizer", |found, _| {
            found.cluster.metadata.finalizers = Some(vec![objects::FINALIZER.into()])
        }),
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

/// A Service of an earlier resource with the same name is adopted, or it would be garbage-collected.
#[test]
fn another_owner_is_drift() {
    let drifts = drifts(|found, _| {
        let service = found.services.get_mut("db-client").unwrap();
        service.metadata.owner_references.as_mut().unwrap()[0].uid = "older".into();
    });
    assert_eq!(drifts, ["Service db-client"]);
}

/// A budget that is left from a larger cluster is lowered, so that the last member can be evicted.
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
fn the_headless_service_is_not_created_until_it_is_wanted() {
    let unnamed = |found: &mut Found, wanted: &mut OwnedResources| {
        wanted.names = false;
        found.services.remove("db-members");
    };
    assert_eq!(drifts(unnamed), [""; 0]);
    assert_eq!(drifts(|_, wanted| wanted.names = false), [""; 0], "an existing Service stays");
}

/// If a volume is deleted, its PVC stays, and Kubernetes never binds it again.
#[test]
fn a_pvc_in_phase_lost_is_a_lost_volume() {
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

#[test]
fn terminating_pods_and_pvcs_are_not_updated() {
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
        // A healthy container of another program comes first.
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

fn waiting(reason: &str, message: &str) -> Option<ContainerState> {
    let waiting = ContainerStateWaiting { reason: Some(reason.into()), message: Some(message.into()) };
    Some(ContainerState { waiting: Some(waiting), ..ContainerState::default() })
}

fn exited(exit_code: i32) -> Option<ContainerState> {
    let terminated = ContainerStateTerminated { exit_code, ..ContainerStateTerminated::default() };
    Some(ContainerState { terminated: Some(terminated), ..ContainerState::default() })
}

/// Kubernetes keeps the end of a failed container's log as its termination message.
fn exited_with_log(exit_code: i32, log: &str) -> Option<ContainerState> {
    let mut state = exited(exit_code);
    state.as_mut()?.terminated.as_mut()?.message = Some(log.into());
    state
}

#[test]
fn the_pod_state_follows_the_phase_and_the_container() {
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
    let terminated = |detail: &str| PodState::Terminated { detail: detail.into() };
    let full = exited_with_log(1, "starting\n{\"level\":\"error\",\"error\":\"No space left on device\"}\n");
    let pull_backoff = "Back-off pulling image \"kvorum:1\": ErrImagePull: not found";
    let why = "invalid value \"x\" for flag -heartbeat-interval: parse error";
    let bad_flag = exited_with_log(2, &format!("{why}\nUsage:\n\n  etcd [flags]\n    Start a server.\n\n"));
    let crashing = waiting("CrashLoopBackOff", "back-off 10s restarting failed container=member");
    let mut restarted = status("Running", crashing.clone());
    restarted.container_statuses.as_mut().unwrap()[1].last_state = exited(1);
    let cases = [
        (PodStatus::default(), starting("the Pod is not scheduled yet")),
        (unscheduled, starting("0/3 nodes are available")),
        (status("Pending", waiting("ContainerCreating", "why")), starting("ContainerCreating: why")),
        (status("Pending", waiting("ErrImagePull", "not found")), failing("ErrImagePull: not found")),
        (status("Pending", waiting("ImagePullBackOff", pull_backoff)), failing("ErrImagePull: not found")),
        (status("Pending", waiting("ImagePullBackOff", "why")), failing("ImagePullBackOff: why")),
        (status("Running", Some(ContainerState::default())), PodState::Running),
        (status("Running", crashing), failing("CrashLoopBackOff")),
        (status("Running", exited(1)), failing("the container exited with code 1")),
        (status("Failed", exited(137)), terminated("the container exited with code 137")),
        (status("Succeeded", exited(0)), terminated("the container exited with code 0")),
        (PodStatus { message: Some("Evicted".into()), ..status("Failed", None) }, terminated("Evicted")),
        (status("Running", full), failing("the container exited with code 1: No space left on device")),
        (status("Running", bad_flag), failing(&format!("the container exited with code 2: {why}"))),
        (restarted, failing("the container exited with code 1")),
    ];
    for (status, state) in cases {
        let pod = Pod { status: Some(status.clone()), ..pod(1) };
        assert_eq!(observe::describe_pod(&pod, UID).state, state, "{status:?}");
    }
}

/// A container in a crash loop runs briefly each time. It has recovered only if it was ready since its restart.
#[test]
fn a_restart_counts_until_the_container_is_ready() {
    let at = |second| Some(Time(jiff::Timestamp::from_second(second).unwrap()));
    let has_restarted = |restart_count, ready: &str, since| {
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
    assert!(has_restarted(3, "False", 100), "unready since it ended");
    assert!(!has_restarted(0, "False", 90), "it starts for the first time");
    assert!(!has_restarted(3, "True", 105));
    assert!(!has_restarted(3, "False", 500), "it was ready, and is not any more");
}

/// The phase is ignored, because it means nothing on a dead node. The member is not queried either: if its node is slow to
/// stop it, it would seem to serve, and the next member could be stopped.
#[test]
fn a_terminating_pod_is_stopping_in_every_phase() {
    let running = status("Running", Some(ContainerState::default()));
    for status in [running, status("Running", None), status("Failed", None), status("Pending", None)] {
        let mut pod = Pod { status: Some(status), ..pod(1) };
        pod.metadata.deletion_timestamp = Some(now());
        let described = observe::describe_pod(&pod, UID);
        assert_eq!((described.state, described.client_url), (PodState::Stopping, None));
    }
    let of_earlier_cluster =
        Pod { status: Some(status("Running", Some(ContainerState::default()))), ..pod(1) };
    assert_eq!(observe::describe_pod(&of_earlier_cluster, "another").state, PodState::Stopping);
}

/// Pods lose their owner in a restore from backup, or in an orphaning deletion.
#[test]
fn a_pod_without_an_owner_is_adopted() {
    let mut orphan = Pod { status: Some(status("Running", Some(ContainerState::default()))), ..pod(1) };
    orphan.metadata.owner_references = None;
    assert_eq!(observe::describe_pod(&orphan, UID).state, PodState::Running);
    assert_eq!(
        drifts(|found, _| drop(found.pods.insert(member(1), orphan))),
        ["role label of Pod db-1 to voter"]
    );
}

/// The node would reject a new Pod too, for as long as its disk is full.
#[test]
fn a_pod_that_its_node_rejects_is_recreated_after_a_backoff() {
    let (mut found, _) = settled();
    let rejected = found.pods.get_mut(&member(1)).unwrap();
    rejected.status = Some(PodStatus { message: Some("Evicted".into()), ..status("Failed", None) });
    let mut state_after = |seconds| {
        let created = found.now - jiff::SignedDuration::from_secs(seconds);
        found.pods.get_mut(&member(1)).unwrap().metadata.creation_timestamp = Some(Time(created));
        observe::observed(&found).unwrap().pod(&member(1)).unwrap().state.clone()
    };
    assert_eq!(state_after(2), PodState::Failing { detail: "Evicted".into() });
    assert_eq!(state_after(10), PodState::Terminated { detail: "Evicted".into() });
}

#[test]
fn a_running_pod_is_queried_at_its_ip_address() {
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

/// The Pod records when it left the client Service, so that the time survives a restart of the operator.
#[test]
fn a_leaving_voter_is_drift_until_its_pod_has_a_timestamp() {
    let relabel = |since: Option<&str>| {
        drifts(|found, wanted| {
            wanted.leaving.insert(member(1));
            let metadata = &mut found.pods.get_mut(&member(1)).unwrap().metadata;
            metadata.labels.as_mut().unwrap().insert(objects::ROLE_LABEL.into(), objects::LEAVING.into());
            let annotations = metadata.annotations.as_mut().unwrap();
            annotations.extend(since.map(|since| (objects::LEFT_SERVICE_AT.to_owned(), since.to_owned())));
        })
    };
    assert_eq!(relabel(Some("2026-11-22T21:00:00Z")), [""; 0]);
    assert_eq!(relabel(None), ["role label of Pod db-1 to leaving"]);
    assert_eq!(relabel(Some("a while ago")), ["role label of Pod db-1 to leaving"]);
}

/// A member that has returned in time must not stay quarantined.
#[test]
fn an_outdated_volume_annotation_is_drift() {
    let drifts = drifts(|found, _| {
        let annotations = found.claims.get_mut(&member(1)).unwrap().metadata.annotations.as_mut().unwrap();
        annotations.insert("kvorum.dev/quarantined".into(), "2026-11-22T21:00:00Z".into());
    });
    assert_eq!(drifts, ["annotations of PVC db-1"]);
}
