//! Bootstrap with each discovery method, and the cases in which the operator refuses to bootstrap.

use kvorum_api::{ConditionReason, ConditionStatus, ConditionType, Phase};
use kvorum_core::reason::ReasonCode;
use serde_json::{Value, json};

use super::model::World;
use super::stories::{assert_story, without_syncs};
use crate::observed::{BootstrapStage, PodState, Response, TokenState, Uninitialized, VolumeState};

fn world(replicas: i32, bootstrap: Value) -> World {
    let mut world = World::new(replicas);
    world.spec.bootstrap = crate::fixtures::bootstrap(bootstrap);
    world
}

#[track_caller]
fn assert_refused(world: &World, reason: ConditionReason, text: &str) {
    let degraded = world.status.conditions.iter().find(|condition| condition.kind == ConditionType::Degraded);
    let degraded = degraded.expect("the condition is set");
    assert_eq!((degraded.status, degraded.reason), (ConditionStatus::True, reason), "{}", degraded.message);
    assert!(degraded.message.contains(text), "{}", degraded.message);
    let ready = world.status.conditions.iter().find(|condition| condition.kind == ConditionType::Ready);
    assert_eq!(
        ready.map(|condition| (condition.status, condition.reason)),
        Some((ConditionStatus::False, reason))
    );
    assert_eq!(world.status.phase, Some(Phase::Refused));
}

/// Starts the initial members. Afterwards their Pods run, and wait for a bootstrap grant or for peer discovery.
fn start_initial_members(world: &mut World) {
    let _started = world.reconcile(1.0, true);
    let names: Vec<_> = world.pods.keys().cloned().collect();
    for name in &names {
        assert!(world.advance(name), "{name} does not run");
    }
}

/// Each status update costs the API server a write. The four updates report the start, the grants, that the cluster
/// serves, and that only the operator can change its membership.
#[test]
fn a_bootstrap_updates_the_status_four_times() {
    for size in [1, 3] {
        let mut world = World::new(size);
        let mut statuses = vec![world.status.clone()];
        for _ in 0..20 {
            let _plan = world.reconcile(1.0, true);
            if statuses.last() != Some(&world.status) {
                statuses.push(world.status.clone());
            }
            world.advance_all();
        }
        world.assert_at_rest();
        assert_eq!(statuses.len() - 1, 4, "{statuses:#?}");
    }
}

/// The other members have bootstrapped and already list the late one. It may take any time to finish.
#[test]
fn an_initial_member_that_is_slow_to_bootstrap_is_not_replaced() {
    let mut world = World::new(3);
    start_initial_members(&mut world);
    let _granted = world.reconcile(1.0, true);
    let late = world.name(2);
    while world.advance_all() > 0 {}
    for _ in 0..3 {
        world.wait(60);
        let mut look = world.look();
        let directory_id = look
            .seen
            .volume(&late)
            .unwrap()
            .annotations
            .as_ref()
            .and_then(|annotations| annotations.grant.clone());
        assert!(directory_id.is_some());
        let uninitialized = Uninitialized {
            directory_id,
            stage: BootstrapStage::Meeting,
            reason: "meets the others".to_owned(),
            reason_code: None,
        };
        look.seen.set_response(late.clone(), Response::Uninitialized(uninitialized));
        let plan = world.reconcile_seeing(&look);
        assert!(!plan.step.changes_membership(), "{}: {}", plan.step, plan.reason);
    }
    world.settle();
    world.assert_at_rest();
}

/// Flux uninstalls a release whose install times out, at whatever point the bootstrap has reached.
#[test]
fn a_resource_that_is_deleted_just_after_its_grants_returns_by_itself() {
    for (size, has_bootstrapped) in [(1, true), (3, true), (1, false), (3, false)] {
        let mut world = World::new(size);
        start_initial_members(&mut world);
        let _granted = world.reconcile(1.0, true);
        if has_bootstrapped {
            while world.advance_all() > 0 {}
        }
        let ids = |world: &World| Vec::from_iter(world.list.iter().map(|listed| listed.id));
        let before = ids(&world);
        assert_eq!(!before.is_empty(), has_bootstrapped);
        world.recreate("kkk");
        world.settle();
        world.assert_at_rest();
        assert!(world.epoch.is_first() && (!has_bootstrapped || ids(&world) == before));
    }
}

#[test]
fn a_single_member_that_is_wiped_after_its_grant_does_not_bootstrap_again() {
    let mut world = World::new(1);
    start_initial_members(&mut world);
    let granted = world.reconcile(1.0, true);
    assert_eq!(granted.step.to_string(), "issue bootstrap grants to db-0");
    // The member may have bootstrapped and accepted writes before the operator observes it again.
    let only = world.name(0);
    world.advance(&only);
    world.list.clear();
    world.wipe(&only);
    let story = world.settle();
    assert_eq!(
        story.last().map(String::as_str),
        Some(
            "waits for manual action: if the data is not needed, delete the KvorumCluster and its \
             volumes, then recreate it"
        )
    );
    assert_refused(&world, ConditionReason::FoundingDiskLost, "db-0");
    // The operator also refuses if the whole PVC is gone, including its annotations.
    world.lose_volume(&only);
    world.settle();
    assert!(world.volumes.is_empty());
    assert_refused(&world, ConditionReason::FoundingDiskLost, "refusing to bootstrap an empty cluster");
}

#[test]
fn wiping_the_only_volume_of_a_running_cluster_is_reported_as_data_loss() {
    let mut world = World::settled(1);
    let only = world.name(0);
    world.wipe(&only);
    world.leader = None;
    let story = without_syncs(world.settle());
    assert!(story.iter().all(|line| !line.contains("grant")), "{story:?}");
    let degraded =
        world.status.conditions.iter().find(|condition| condition.reason == ConditionReason::DataLost);
    let degraded = degraded.expect("a condition reports the data loss");
    assert!(
        degraded.message.contains("the volumes of db-0 are missing, empty or corrupt (cluster size 1)"),
        "{}",
        degraded.message
    );
}

#[test]
fn a_bootstrap_survives_one_wiped_volume_of_three_but_not_two() {
    let mut world = World::new(3);
    start_initial_members(&mut world);
    // The operator crashes during the step, after it has recorded the grants and before it has issued all of them.
    let _granted = world.reconcile(0.7, true);
    let lost = world.name(1);
    world.wipe(&lost);
    let mut two_wiped = world.clone();
    world.settle();
    world.assert_at_rest();

    let another = two_wiped.name(2);
    two_wiped.wipe(&another);
    two_wiped.settle();
    assert_refused(&two_wiped, ConditionReason::FoundingDiskLost, "db-1, db-2");
}

/// The volume is bound to the lost node, and has no data yet.
#[test]
fn an_initial_member_whose_node_is_lost_starts_on_another_node() {
    for has_grant in [false, true] {
        let mut world = World::new(3);
        start_initial_members(&mut world);
        if has_grant {
            let _granted = world.reconcile(0.7, true);
        }
        let lost = world.name(0);
        world.lose_node(&lost);
        let story = world.settle();
        assert_eq!(
            story[0],
            "delete the volume of db-0: node node-of-db-0 was lost with the volume of db-0 before \
             bootstrap completed; recreating the volume on another node"
        );
        world.assert_at_rest();
    }
}

#[test]
fn a_single_member_whose_node_is_lost_after_its_grant_does_not_bootstrap_again() {
    let mut world = World::new(1);
    start_initial_members(&mut world);
    let _granted = world.reconcile(1.0, true);
    let only = world.name(0);
    world.lose_node(&only);
    world.settle();
    assert_refused(&world, ConditionReason::FoundingDiskLost, "db-0");
    assert!(world.volumes.contains_key(&only), "the node may come back");
}

#[test]
fn a_restarted_initial_member_gets_its_grant_again() {
    let mut world = World::new(3);
    start_initial_members(&mut world);
    let _granted = world.reconcile(1.0, true);
    let restarted = world.name(2);
    world.kill(&restarted);
    world.settle();
    world.assert_at_rest();
}

#[test]
fn the_status_reports_the_wait_for_the_initial_members_when_it_starts_them() {
    let mut world = World::new(3);
    let _started = world.reconcile(1.0, true);
    let operation = world.status.operation.clone().expect("the status has an operation");
    assert_eq!(operation.waiting_on.as_deref(), Some("db-0, db-1, db-2 to start"));
    let _waits = world.reconcile(1.0, true);
    world.advance(&world.name(1));
    let _waits = world.reconcile(1.0, true);
    assert_eq!(world.status.operation, Some(operation));
}

#[test]
fn the_operator_runs_a_discovery_service_until_bootstrap_completes() {
    let mut world = world(3, json!({ "discovery": { "service": {} } }));
    assert_story(
        &world.settle(),
        "
        start a discovery service for 3 members: bootstrapping a cluster of 3 members
        start initial members db-0, db-1, db-2: bootstrapping a cluster of 3 members
        waits for db-0, db-1, db-2 to start
        issue bootstrap grants to db-0, db-1, db-2: bootstrapping a cluster of 3 members
        waits for db-0, db-1, db-2 to complete bootstrap
        stop the discovery service: bootstrap is complete
        update the annotations of db-0, the annotations of db-1, the annotations of db-2: owned resources are out of date
        rests: the cluster matches the spec
        ",
    );
    world.assert_at_rest();
    assert_eq!(world.service, None);
    assert_eq!(world.status.founding, None);
    let tokens: Vec<_> = world.registered.keys().map(String::as_str).collect();
    assert_eq!(tokens, ["http://db-discovery.prod.svc:8087/uid-1-1"]);
    // Later members join through the cluster, and do not register with the discovery service.
    world.spec.replicas = 4;
    world.settle();
    world.assert_at_rest();
    assert_eq!(world.registered.values().map(|entries| entries.len()).sum::<usize>(), 3);
}

#[test]
fn the_discovery_token_is_recorded_in_the_status_before_it_is_used() {
    let mut world = world(3, json!({ "discovery": { "service": {} } }));
    let planned = world.reconcile(0.0, true);
    assert_eq!(planned.step.kind(), "ServeDiscovery");
    let founding = world.status.founding.clone().expect("the status records the bootstrap");
    assert_eq!(founding.attempt, 1);
    assert_eq!(founding.by.as_deref(), Some("http://db-discovery.prod.svc:8087/uid-1-1"));
}

#[test]
fn a_volume_lost_during_discovery_restarts_the_bootstrap_with_a_new_token() {
    let mut world = world(3, json!({ "discovery": { "service": {} } }));
    for _ in 0..2 {
        let _plan = world.reconcile(1.0, true);
    }
    let names: Vec<_> = world.pods.keys().cloned().collect();
    // All three Pods run, and two of the members have registered.
    for name in names.iter().chain(&names[..2]) {
        assert!(world.advance(name), "{name} makes no progress");
    }
    world.wipe(&names[0]);
    let story = world.settle();
    let again = "db-0 lost its volume during bootstrap; restarting with a new discovery token (attempt 2)";
    assert!(story.contains(&format!("stop db-0: {again}")), "{story:#?}");
    assert!(story.contains(&format!("stop the discovery service: {again}")), "{story:#?}");
    world.assert_at_rest();
    assert!(world.registered.contains_key("http://db-discovery.prod.svc:8087/uid-1-2"));
}

/// No other member can confirm that the cluster was never bootstrapped.
#[test]
fn a_single_member_with_a_discovery_service_does_not_start_over_after_its_grant() {
    let mut world = world(1, json!({ "discovery": { "service": {} } }));
    let only = world.name(0);
    while world.reconcile(1.0, true).step.kind() != "Grant" {
        world.advance(&only);
    }
    world.wipe(&only);
    world.settle();
    assert_refused(&world, ConditionReason::FoundingDiskLost, "db-0");
}

#[test]
fn a_bootstrap_survives_a_crash_of_the_discovery_service() {
    let mut world = world(3, json!({ "discovery": { "service": {} } }));
    for _ in 0..2 {
        let _plan = world.reconcile(1.0, true);
    }
    if let Some(service) = &mut world.service {
        service.state = PodState::Terminated { detail: "exit code 137".to_owned() };
    }
    world.settle();
    world.assert_at_rest();
}

/// The image cannot be pulled, or the Pod fits on no node. The user only has to fix the spec, and deletes nothing.
#[test]
fn a_discovery_service_that_cannot_start_is_recreated_when_the_spec_is_fixed() {
    let unschedulable =
        "0/3 nodes are available: 3 node(s) didn't match Pod's node affinity/selector".to_owned();
    for state in [
        PodState::Failing { detail: "ImagePullBackOff: not found".to_owned() },
        PodState::Starting { detail: unschedulable },
    ] {
        let mut world = world(3, json!({ "discovery": { "service": {} } }));
        (world.spec.image, world.spec.pod.node_selector) =
            (Some("kvorum:typo".to_owned()), [node_label("gpu")].into());
        let _served = world.reconcile(1.0, true);
        let (PodState::Failing { detail } | PodState::Starting { detail }) = state.clone() else {
            panic!("the state has no detail");
        };
        world.service.as_mut().expect("the service exists").state = state;
        let waits = format!("waits for the discovery service: {detail}");
        assert_eq!(world.settle(), [waits]);
        let waiting_on = world.status.operation.clone().and_then(|operation| operation.waiting_on);
        assert_eq!(waiting_on, Some(format!("the discovery service: {detail}")));

        (world.spec.image, world.spec.pod.node_selector) = (None, Default::default());
        let story = world.settle();
        assert!(story[0].starts_with("stop the discovery service"), "{story:#?}");
        world.assert_at_rest();
    }
}

fn node_label(kind: &str) -> (String, String) {
    ("kind".to_owned(), kind.to_owned())
}

#[test]
fn a_running_discovery_service_is_recreated_only_if_the_replica_count_changes() {
    let mut world = world(3, json!({ "discovery": { "service": {} } }));
    let _served = world.reconcile(1.0, true);
    world.spec.pod.node_selector = [node_label("fast")].into();
    let before = world.clone().settle();
    assert!(before[0].starts_with("start initial members db-0, db-1, db-2"), "{before:#?}");
    // No volume exists yet that records the initial cluster size.
    world.spec.replicas = 5;
    let story = world.settle();
    assert!(story[0].starts_with("stop the discovery service"), "{story:#?}");
    assert!(story[1].starts_with("start a discovery service for 5 members"), "{story:#?}");
    world.assert_at_rest();
}

#[test]
fn an_external_discovery_token_is_checked_before_it_is_used() {
    let url = "http://10.0.0.9:8087/abc";
    let mut world = world(3, json!({ "discovery": { "url": url } }));
    world.token = Some(TokenState::Unknown);
    world.settle();
    assert_refused(&world, ConditionReason::DiscoveryTokenUnknown, url);
    world.token = Some(TokenState::Bad { text: "three".to_owned() });
    world.settle();
    assert_refused(&world, ConditionReason::DiscoverySizeWrong, "is \"three\", expected 3");
    world.token = Some(TokenState::Size(5));
    world.settle();
    assert_refused(&world, ConditionReason::DiscoverySizeWrong, "is for 5 members, spec.replicas is 3");
    assert!(world.volumes.is_empty() && world.pods.is_empty(), "a member was created");
    world.token = Some(TokenState::Size(3));
    world.settle();
    world.assert_at_rest();
    assert_eq!(world.registered[url].len(), 3);
}

/// The discovery service may accept the members although it denies the operator.
#[test]
fn the_status_reports_a_peer_discovery_that_takes_more_than_a_minute() {
    let mut world = world(3, json!({ "discovery": { "url": "http://10.0.0.9:8087/abc" } }));
    world.token = Some(TokenState::Silent { detail: "403 Forbidden".to_owned() });
    start_initial_members(&mut world);
    let soon = world.reconcile(1.0, true);
    world.wait(61);
    let late = world.reconcile(1.0, true);
    let [soon, late] = [soon, late].map(|plan| plan.waiting_on.expect("it waits").to_string());
    assert_eq!(soon, "db-0, db-1, db-2 to start");
    assert_eq!(late, "db-0 to discover its peers: it has yet to register");
}

#[test]
fn a_token_that_disappears_after_the_members_have_started_does_not_block_bootstrap() {
    let mut world = world(3, json!({ "discovery": { "url": "http://10.0.0.9:8087/abc" } }));
    world.token = Some(TokenState::Size(3));
    start_initial_members(&mut world);
    world.token = Some(TokenState::Unknown);
    world.settle();
    world.assert_at_rest();
}

#[test]
fn each_discovery_error_of_a_member_maps_to_a_condition_reason() {
    let cases = [
        ("discovery: cluster is full", ReasonCode::DiscoveryTokenUsed, ConditionReason::DiscoveryTokenUsed),
        (
            "discovery: found duplicate id",
            ReasonCode::DiscoveryDuplicateId,
            ConditionReason::FoundingDiskLost,
        ),
        ("discovery: found duplicate name", ReasonCode::DuplicateName, ConditionReason::DuplicateName),
        ("discovery: size key is bad", ReasonCode::DiscoverySizeWrong, ConditionReason::DiscoverySizeWrong),
        (
            "discovery: bad discovery endpoint",
            ReasonCode::InvalidConfiguration,
            ConditionReason::FoundingRefused,
        ),
    ];
    for (text, code, reason) in cases {
        let mut world = world(3, json!({ "discovery": { "url": "http://10.0.0.9:8087/abc" } }));
        let _started = world.reconcile(1.0, true);
        let message = format!("failed to join discovery cluster ({text}): http://10.0.0.9:8087/abc");
        let name = world.name(1);
        world.refused.insert(name, (code, message.clone()));
        let story = world.settle();
        assert!(story.iter().all(|line| !line.contains("grant")), "{text}: {story:?}");
        assert_refused(&world, reason, &format!("db-1 cannot bootstrap: {message}"));
        assert!(world.list.is_empty(), "{text}: a cluster was formed");
    }
}

#[test]
fn a_bootstrap_error_that_may_be_temporary_is_retried_later() {
    let records = (
        json!({ "srv": { "own": {} } }),
        "SRV records of db-members.prod.svc list 2 members (a,b), 3 would be right, and that did not change",
        ReasonCode::RecordsIncomplete,
        "publish SRV records for 3 members",
        ConditionReason::RecordsIncomplete,
    );
    let user = (
        json!({ "discovery": { "etcd": { "endpoints": ["h:1"], "token": "t" } } }),
        "failed to join discovery cluster (etcdserver: permission denied): t at h:1",
        ReasonCode::DiscoveryDenied,
        "give the discovery user read and write access to the token's keys, or set another user in \
         spec.pod.extraArgs",
        ConditionReason::FoundingRefused,
    );
    for (method, message, code, advice, reason) in [records, user] {
        let mut world = world(3, method);
        let _started = world.reconcile(1.0, true);
        let name = world.name(2);
        world.refused.insert(name.clone(), (code, message.to_owned()));
        let story = world.settle();
        let last = story.last().expect("a story");
        assert!(last.starts_with(&format!("waits for manual action: {advice}; next retry at")), "{last}");
        assert_refused(&world, reason, message);
        world.wait(61);
        let again = world.reconcile(1.0, true);
        assert_eq!(again.step.to_string(), "stop db-2");
        world.refused.clear();
        world.settle();
        world.assert_at_rest();
    }
}

/// The volumes never had a bootstrap grant, so they cannot contain a cluster.
#[test]
fn volumes_of_an_abandoned_bootstrap_do_not_block_a_new_one() {
    let mut world = world(3, json!({ "discovery": { "url": "http://10.0.0.9:8087/abc" } }));
    let _started = world.reconcile(1.0, true);
    world.pods.clear();
    world.status = Default::default();
    world.uid = "uid-2".to_owned();
    world.spec.bootstrap = crate::fixtures::bootstrap(json!({ "static": {} }));
    world.settle();
    world.assert_at_rest();
    let voters: Vec<_> = world.list.iter().map(|listed| listed.name.as_str()).collect();
    assert_eq!(voters, ["db-3", "db-4", "db-5"]);
}

fn bootstrap_methods() -> [Value; 3] {
    [json!({ "static": {} }), json!({ "discovery": { "service": {} } }), json!({ "srv": { "own": {} } })]
}

/// The operator crashes before, during or after each step. Its status update may be lost too.
#[test]
fn a_bootstrap_survives_an_operator_crash_at_any_step() {
    for (method, replicas) in
        bootstrap_methods().into_iter().flat_map(|method| [(method.clone(), 1), (method, 3)])
    {
        for crash_at in 0..12 {
            for (part, published) in [(0.0, true), (0.3, true), (0.6, true), (1.0, true), (0.0, false)] {
                let mut world = world(replicas, method.clone());
                for step in 0..12 {
                    let crashes = step == crash_at;
                    let _plan = world.reconcile(if crashes { part } else { 1.0 }, !crashes || published);
                    world.advance_all();
                }
                world.settle();
                world.assert_at_rest();
                assert_eq!(world.service, None);
            }
        }
    }
}

/// The model asserts that no second cluster is ever bootstrapped.
#[test]
fn a_bootstrap_survives_one_wiped_volume_of_three_at_any_step() {
    for method in bootstrap_methods() {
        for (wipe_at, ordinal) in (1..12).flat_map(|at| [(at, 0), (at, 2)]) {
            for part in [0.3, 1.0] {
                let mut world = world(3, method.clone());
                for step in 0..12 {
                    let _plan = world.reconcile(if step + 1 == wipe_at { part } else { 1.0 }, true);
                    let member = world.name(ordinal);
                    if step == wipe_at && world.volumes.contains_key(&member) {
                        world.wipe(&member);
                    }
                    world.advance_all();
                }
                world.settle();
                world.assert_at_rest();
            }
        }
    }
}

#[test]
fn an_initial_member_whose_volume_is_lost_gets_a_new_one() {
    let mut world = World::new(3);
    while world.volumes.len() < 3 {
        let _plan = world.reconcile(1.0, true);
    }
    let name = world.name(1);
    world.volumes.get_mut(&name).expect("the volume exists").state = VolumeState::Lost;
    world.lose_pod(&name);
    world.settle();
    world.assert_at_rest();
}

#[test]
fn a_cluster_does_not_start_empty_beside_the_pvc_of_its_predecessor() {
    let mut world = World::new(3);
    world.predecessor_claim = Some("data-etcd-0".to_owned());
    world.settle();
    assert_eq!(
        (world.status.cluster_id.as_ref(), world.status.phase),
        (None, Some(kvorum_api::Phase::Refused))
    );
    assert_eq!(world.asked(), Some(kvorum_api::NextAction::RestoreOrStartEmpty));
    let claim = world.predecessor_claim.take();
    world.settle();
    world.assert_at_rest();

    // A cluster that has served is never held.
    world.predecessor_claim = claim;
    world.lose_pod(&world.name(0));
    world.settle();
    world.assert_at_rest();
}
