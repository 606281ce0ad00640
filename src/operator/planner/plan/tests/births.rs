//! How clusters are born in every way, and how they are not, told as stories.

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
fn refused(world: &World, reason: ConditionReason, words: &str) {
    let degraded = world.status.conditions.iter().find(|held| held.kind == ConditionType::Degraded);
    let degraded = degraded.expect("all conditions are there");
    assert_eq!((degraded.status, degraded.reason), (ConditionStatus::True, reason), "{}", degraded.message);
    assert!(degraded.message.contains(words), "{}", degraded.message);
    let ready = world.status.conditions.iter().find(|held| held.kind == ConditionType::Ready);
    assert_eq!(ready.map(|held| (held.status, held.reason)), Some((ConditionStatus::False, reason)));
    assert_eq!(world.status.phase, Some(Phase::Refused));
}

/// Until the founders run, and have to be given leave or to find each other.
fn until_they_run(world: &mut World) {
    let _started = world.reconcile(1.0, true);
    let names: Vec<_> = world.pods.keys().cloned().collect();
    for name in &names {
        assert!(world.advance(name), "{name} does not run");
    }
}

/// Whoever runs the API server pays for each, once for every cluster: the start, the leave, the cluster that serves, and
/// that nobody else can change who belongs to it.
#[test]
fn of_a_birth_the_status_tells_four_times() {
    for size in [1, 3] {
        let mut world = World::new(size);
        let mut status = vec![world.status.clone()];
        for _ in 0..20 {
            let _plan = world.reconcile(1.0, true);
            if status.last() != Some(&world.status) {
                status.push(world.status.clone());
            }
            world.advance_all();
        }
        world.assert_at_rest();
        assert_eq!(status.len() - 1, 4, "{status:#?}");
    }
}

/// The others are a cluster already, and say that it belongs to them. It is on its way, however long that takes.
#[test]
fn a_founder_that_has_yet_to_hear_of_its_cluster_has_not_failed() {
    let mut world = World::new(3);
    until_they_run(&mut world);
    let _granted = world.reconcile(1.0, true);
    let late = world.name(2);
    while world.advance_all() > 0 {}
    for _ in 0..3 {
        world.wait(60);
        let mut look = world.look();
        let volume = look
            .seen
            .volume(&late)
            .unwrap()
            .annotations
            .as_ref()
            .and_then(|annotations| annotations.grant.clone());
        assert!(volume.is_some());
        let uninitialized = Uninitialized {
            directory_id: volume,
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

#[test]
fn one_disk_that_is_wiped_before_anybody_saw_its_cluster_founds_nothing() {
    let mut world = World::new(1);
    until_they_run(&mut world);
    let granted = world.reconcile(1.0, true);
    assert_eq!(granted.step.to_string(), "issue bootstrap grants to db-0");
    // It may have formed and taken writes; the operator has not looked.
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
    refused(&world, ConditionReason::FoundingDiskLost, "db-0");
    // Nor when all of the disk is gone, and with it the mark.
    world.lose_volume(&only);
    world.settle();
    assert!(world.volumes.is_empty());
    refused(&world, ConditionReason::FoundingDiskLost, "refusing to bootstrap an empty cluster");
}

#[test]
fn the_only_disk_of_a_formed_cluster_is_wiped_and_the_resource_says_so() {
    let mut world = World::settled(1);
    let only = world.name(0);
    world.wipe(&only);
    world.leader = None;
    let story = without_syncs(world.settle());
    assert!(story.iter().all(|line| !line.contains("grant")), "{story:?}");
    let degraded = world.status.conditions.iter().find(|held| held.reason == ConditionReason::DataLost);
    let degraded = degraded.expect("it says that the data are lost");
    assert!(
        degraded.message.contains("the volumes of db-0 are missing, empty or corrupt (cluster size 1)"),
        "{}",
        degraded.message
    );
}

#[test]
fn one_disk_of_three_may_die_while_the_cluster_forms_and_two_may_not() {
    let mut world = World::new(3);
    until_they_run(&mut world);
    // It dies in the middle: all is written down, one has leave.
    let _granted = world.reconcile(0.7, true);
    let lost = world.name(1);
    world.wipe(&lost);
    let mut twice = world.clone();
    world.settle();
    world.assert_at_rest();

    let another = twice.name(2);
    twice.wipe(&another);
    twice.settle();
    refused(&twice, ConditionReason::FoundingDiskLost, "db-1, db-2");
}

/// Its disk can be used nowhere else, and nothing is on it yet.
#[test]
fn a_founder_whose_node_goes_begins_on_another() {
    for has_grant in [false, true] {
        let mut world = World::new(3);
        until_they_run(&mut world);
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
fn the_only_founder_whose_node_goes_after_it_had_leave_founds_nothing_elsewhere() {
    let mut world = World::new(1);
    until_they_run(&mut world);
    let _granted = world.reconcile(1.0, true);
    let only = world.name(0);
    world.lose_node(&only);
    world.settle();
    refused(&world, ConditionReason::FoundingDiskLost, "db-0");
    assert!(world.volumes.contains_key(&only), "the node may come back");
}

#[test]
fn a_founder_that_is_restarted_gets_leave_again() {
    let mut world = World::new(3);
    until_they_run(&mut world);
    let _granted = world.reconcile(1.0, true);
    let restarted = world.name(2);
    world.kill(&restarted);
    world.settle();
    world.assert_at_rest();
}

#[test]
fn to_wait_for_what_was_started_is_told_with_the_start() {
    let mut world = World::new(3);
    let _started = world.reconcile(1.0, true);
    let status = world.status.operation.clone().expect("it is told");
    assert_eq!(status.waiting_on.as_deref(), Some("db-0, db-1, db-2 to start"));
    let _waits = world.reconcile(1.0, true);
    world.advance(&world.name(1));
    let _waits = world.reconcile(1.0, true);
    assert_eq!(world.status.operation, Some(status));
}

#[test]
fn the_operator_runs_a_discovery_service_until_the_cluster_is_formed() {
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
    // From now on members join through the cluster itself.
    world.spec.replicas = 4;
    world.settle();
    world.assert_at_rest();
    assert_eq!(world.registered.values().map(|entries| entries.len()).sum::<usize>(), 3);
}

#[test]
fn the_token_is_latched_before_it_is_used() {
    let mut world = world(3, json!({ "discovery": { "service": {} } }));
    let planned = world.reconcile(0.0, true);
    assert_eq!(planned.step.kind(), "ServeDiscovery");
    let founding = world.status.founding.clone().expect("it is written down");
    assert_eq!(founding.attempt, 1);
    assert_eq!(founding.by.as_deref(), Some("http://db-discovery.prod.svc:8087/uid-1-1"));
}

#[test]
fn a_disk_that_is_lost_on_the_way_makes_all_begin_again_with_a_new_token() {
    let mut world = world(3, json!({ "discovery": { "service": {} } }));
    for _ in 0..2 {
        let _plan = world.reconcile(1.0, true);
    }
    let names: Vec<_> = world.pods.keys().cloned().collect();
    // They run, and two of the three have registered.
    for name in names.iter().chain(&names[..2]) {
        assert!(world.advance(name), "{name} does not go on");
    }
    world.wipe(&names[0]);
    let story = world.settle();
    let again = "db-0 lost its volume during bootstrap; restarting with a new discovery token (attempt 2)";
    assert!(story.contains(&format!("stop db-0: {again}")), "{story:#?}");
    assert!(story.contains(&format!("stop the discovery service: {again}")), "{story:#?}");
    world.assert_at_rest();
    assert!(world.registered.contains_key("http://db-discovery.prod.svc:8087/uid-1-2"));
}

/// With one member there is nobody to tell that nothing was formed.
#[test]
fn one_member_with_a_discovery_service_does_not_begin_again_once_it_had_leave() {
    let mut world = world(1, json!({ "discovery": { "service": {} } }));
    let only = world.name(0);
    while world.reconcile(1.0, true).step.kind() != "Grant" {
        world.advance(&only);
    }
    world.wipe(&only);
    world.settle();
    refused(&world, ConditionReason::FoundingDiskLost, "db-0");
}

#[test]
fn the_discovery_service_may_die_on_the_way() {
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

/// Its image cannot be had, or no node takes it: the document is corrected, and nobody has to delete anything.
#[test]
fn a_discovery_service_that_does_not_come_to_run_is_made_again_from_a_corrected_spec() {
    let unfit = "0/3 nodes are available: 3 node(s) didn't match Pod's node affinity/selector".to_owned();
    for state in [
        PodState::Failing { detail: "ImagePullBackOff: not found".to_owned() },
        PodState::Starting { detail: unfit },
    ] {
        let mut world = world(3, json!({ "discovery": { "service": {} } }));
        (world.spec.image, world.spec.pod.node_selector) =
            (Some("kvorum:typo".to_owned()), [node("gpu")].into());
        let _served = world.reconcile(1.0, true);
        let (PodState::Failing { detail } | PodState::Starting { detail }) = state.clone() else {
            panic!("it runs");
        };
        world.service.as_mut().expect("it is made").state = state;
        let waits = format!("waits for the discovery service: {detail}");
        assert_eq!(world.settle(), [waits]);
        let status = world.status.operation.clone().and_then(|operation| operation.waiting_on);
        assert_eq!(status, Some(format!("the discovery service: {detail}")));

        (world.spec.image, world.spec.pod.node_selector) = (None, Default::default());
        let story = world.settle();
        assert!(story[0].starts_with("stop the discovery service"), "{story:#?}");
        world.assert_at_rest();
    }
}

fn node(kind: &str) -> (String, String) {
    ("kind".to_owned(), kind.to_owned())
}

/// A service that runs serves on, whatever of the spec changes that is no matter to the members.
#[test]
fn a_discovery_service_that_runs_is_left_alone_until_it_is_for_another_number_of_members() {
    let mut world = world(3, json!({ "discovery": { "service": {} } }));
    let _served = world.reconcile(1.0, true);
    world.spec.pod.node_selector = [node("fast")].into();
    let before = world.clone().settle();
    assert!(before[0].starts_with("start initial members db-0, db-1, db-2"), "{before:#?}");
    // No disk is there that would say for how many the cluster is to begin.
    world.spec.replicas = 5;
    let story = world.settle();
    assert!(story[0].starts_with("stop the discovery service"), "{story:#?}");
    assert!(story[1].starts_with("start a discovery service for 5 members"), "{story:#?}");
    world.assert_at_rest();
}

#[test]
fn a_token_of_others_is_looked_at_before_it_is_used() {
    let url = "http://10.0.0.9:8087/abc";
    let mut world = world(3, json!({ "discovery": { "url": url } }));
    world.token = Some(TokenState::Unknown);
    world.settle();
    refused(&world, ConditionReason::DiscoveryTokenUnknown, url);
    world.token = Some(TokenState::Bad { text: "three".to_owned() });
    world.settle();
    refused(&world, ConditionReason::DiscoverySizeWrong, "is \"three\", expected 3");
    world.token = Some(TokenState::Size(5));
    world.settle();
    refused(&world, ConditionReason::DiscoverySizeWrong, "is for 5 members, spec.replicas is 3");
    assert!(world.volumes.is_empty() && world.pods.is_empty(), "a member was begun");
    world.token = Some(TokenState::Size(3));
    world.settle();
    world.assert_at_rest();
    assert_eq!(world.registered[url].len(), 3);
}

/// The operator need not be let in where the members are.
#[test]
fn what_a_founder_still_looks_for_after_a_minute_is_told() {
    let mut world = world(3, json!({ "discovery": { "url": "http://10.0.0.9:8087/abc" } }));
    world.token = Some(TokenState::Silent { detail: "403 Forbidden".to_owned() });
    until_they_run(&mut world);
    let soon = world.reconcile(1.0, true);
    world.wait(61);
    let late = world.reconcile(1.0, true);
    let [soon, late] = [soon, late].map(|plan| plan.waiting_on.expect("it waits").to_string());
    assert_eq!(soon, "db-0, db-1, db-2 to start");
    assert_eq!(late, "db-0 to discover its peers: it has yet to register");
}

/// It was there when they registered, and nobody needs it any more.
#[test]
fn a_token_that_goes_when_all_have_met_holds_nobody_up() {
    let mut world = world(3, json!({ "discovery": { "url": "http://10.0.0.9:8087/abc" } }));
    world.token = Some(TokenState::Size(3));
    until_they_run(&mut world);
    world.token = Some(TokenState::Unknown);
    world.settle();
    world.assert_at_rest();
}

#[test]
fn what_members_say_of_a_failure_becomes_one_reason() {
    let story = [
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
    for (words, code, reason) in story {
        let mut world = world(3, json!({ "discovery": { "url": "http://10.0.0.9:8087/abc" } }));
        let _started = world.reconcile(1.0, true);
        let said = format!("failed to join discovery cluster ({words}): http://10.0.0.9:8087/abc");
        let name = world.name(1);
        world.refused.insert(name, (code, said.clone()));
        let story = world.settle();
        assert!(story.iter().all(|line| !line.contains("grant")), "{words}: {story:?}");
        refused(&world, reason, &format!("db-1 cannot bootstrap: {said}"));
        assert!(world.list.is_empty(), "{words}: a cluster was formed");
    }
}

#[test]
fn what_may_pass_is_tried_again_by_and_by() {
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
    for (way, said, code, way_out, reason) in [records, user] {
        let mut world = world(3, way);
        let _started = world.reconcile(1.0, true);
        let name = world.name(2);
        world.refused.insert(name.clone(), (code, said.to_owned()));
        let story = world.settle();
        let last = story.last().expect("a story");
        assert!(last.starts_with(&format!("waits for manual action: {way_out}; next retry at")), "{last}");
        refused(&world, reason, said);
        world.wait(61);
        let again = world.reconcile(1.0, true);
        assert_eq!(again.step.to_string(), "stop db-2");
        world.refused.clear();
        world.settle();
        world.assert_at_rest();
    }
}

/// Nothing was ever formed on them, for they never had leave.
#[test]
fn disks_of_a_birth_that_was_given_up_are_not_in_the_way() {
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

fn ways() -> [Value; 3] {
    [json!({ "static": {} }), json!({ "discovery": { "service": {} } }), json!({ "srv": { "own": {} } })]
}

/// Before, in the middle of, and after each step; its status may be lost, too.
#[test]
fn the_operator_may_die_at_any_step_of_a_birth() {
    for (way, replicas) in ways().into_iter().flat_map(|way| [(way.clone(), 1), (way, 3)]) {
        for crash_at in 0..12 {
            for (part, published) in [(0.0, true), (0.3, true), (0.6, true), (1.0, true), (0.0, false)] {
                let mut world = world(replicas, way.clone());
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

/// The model has it that never a second cluster is formed.
#[test]
fn one_disk_of_three_may_die_at_any_moment_of_a_birth() {
    for way in ways() {
        for (dies_at, ordinal) in (1..12).flat_map(|at| [(at, 0), (at, 2)]) {
            for part in [0.3, 1.0] {
                let mut world = world(3, way.clone());
                for step in 0..12 {
                    let _plan = world.reconcile(if step + 1 == dies_at { part } else { 1.0 }, true);
                    let member = world.name(ordinal);
                    if step == dies_at && world.volumes.contains_key(&member) {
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
fn a_founder_whose_volume_is_gone_gets_another() {
    let mut world = World::new(3);
    while world.volumes.len() < 3 {
        let _plan = world.reconcile(1.0, true);
    }
    let name = world.name(1);
    world.volumes.get_mut(&name).expect("it has a disk").state = VolumeState::Lost;
    world.lose_pod(&name);
    world.settle();
    world.assert_at_rest();
}
