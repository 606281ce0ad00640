//! Members with node-local volumes whose nodes are cordoned, drained or lost.

use kvorum_api::OnDrain;

use super::model::World;
use super::stories::{assert_story, changes, with_a_learner_about_to_start, without_syncs};
use crate::observed::{Listed, Node, PodState};

fn migrating(replicas: i32) -> World {
    let mut world = World::settled(replicas);
    world.spec.replacement.on_drain = OnDrain::Migrate;
    world
}

#[test]
fn a_cordon_alone_migrates_no_member() {
    for on_drain in [OnDrain::Wait, OnDrain::Migrate] {
        let mut world = World::settled(3);
        world.spec.replacement.on_drain = on_drain;
        let cordoned = world.name(1);
        world.nodes.insert(cordoned, Node::Cordoned);
        assert_story(&world.settle(), "rests: the cluster matches the spec");
        world.wait(24 * 3600);
        world.settle();
        world.assert_at_rest();
    }
}

/// A drain is not a failure, however long it lasts.
#[test]
fn a_drained_member_waits_for_its_node_by_default() {
    let mut world = World::settled(3);
    let drained = world.name(1);
    let id = world.list[1].id;
    world.drain(&drained);
    let waits = "waits for node node-of-db-1 to be uncordoned so that db-1 can start; set \
         spec.replacement.onDrain to Migrate to replace the member instead";
    world.settle();
    world.wait(24 * 3600);
    assert_eq!(without_syncs(world.settle()), [waits]);
    world.nodes.clear();
    world.settle();
    world.assert_at_rest();
    assert_eq!(world.list[1].id, id);
}

/// Its new Pod could not be scheduled, and the new settings would be blamed for that.
#[test]
fn an_update_does_not_restart_a_member_on_a_cordoned_node() {
    for on_drain in [OnDrain::Wait, OnDrain::Migrate] {
        let mut world = World::settled(3);
        world.spec.replacement.on_drain = on_drain;
        let cordoned = world.name(1);
        world.set_node(&cordoned, Node::Cordoned);
        world.spec.snapshot_count = 500;
        let story = without_syncs(world.settle());
        assert!(story.iter().all(|line| !line.starts_with("stop db-1")), "{story:#?}");
        let waits = story.last().expect("a story");
        assert!(
            waits.starts_with("waits for node node-of-db-1 to be uncordoned so that db-1 can be restarted"),
            "{waits}"
        );
        assert_eq!(world.serving_voters(), 3);
        world.nodes.clear();
        world.settle();
        world.assert_at_rest();
    }
}

/// A learner has no data that is worth waiting for.
#[test]
fn a_learner_whose_node_is_drained_is_replaced() {
    let mut world = with_a_learner_about_to_start(3);
    let learner = world.name(3);
    while !world.list.iter().all(Listed::started) {
        world.advance(&learner);
    }
    world.drain(&learner);
    let story = without_syncs(world.settle());
    assert!(story.iter().any(|line| line.starts_with("promote db-4")), "{story:#?}");
    world.assert_at_rest();
}

/// One of three voters is down, so the servers reject a new member until that voter is removed.
#[test]
fn a_drained_member_is_replaced_if_on_drain_is_migrate() {
    let mut world = migrating(3);
    world.spec.replacement.enabled = false;
    let drained = world.name(1);
    world.leader = Some(world.list[1].id);
    world.drain(&drained);
    let reason = "migrating db-1: its volume is bound to drained node node-of-db-1";
    assert_eq!(
        changes(world.settle()),
        [
            &*format!("remove member db-1: {reason}"),
            "add db-3 as learner: the cluster has 2 members, spec.replicas is 3",
            "promote db-3: learner db-3 is in sync",
        ]
    );
    world.assert_at_rest();
    // A migration is not a failure, and does not count against `maxPerHour`.
    assert!(world.status.replaced.is_empty());
    assert!(world.volumes[&drained].annotations.quarantined.is_some());
}

#[test]
fn a_healthy_member_on_a_draining_node_is_removed_after_its_successor_is_promoted() {
    let mut world = migrating(3);
    let draining = world.name(1);
    world.nodes.insert(draining.clone(), Node::Draining);
    let story = without_syncs(world.settle());
    let reason = "migrating db-1: its volume is bound to drained node node-of-db-1";
    assert_eq!(story[1], format!("add db-3 as learner: {reason}"));
    let at = |line: &str| story.iter().position(|step| step.starts_with(line)).expect(line);
    assert!(at("promote db-3") < at(&format!("remove member db-1: {reason}")), "{story:#?}");
    world.assert_at_rest();
    assert!(world.status.replaced.is_empty());
}

/// The operator does not force-delete the Pod on the dead node, and creates no new Pod for the member.
#[test]
fn a_member_whose_volume_is_bound_to_a_deleted_node_is_replaced_at_once() {
    let mut world = World::settled(3);
    let lost = world.name(2);
    world.pods.get_mut(&lost).expect("the Pod exists").state = PodState::Stopping;
    world.stuck.insert(lost.clone());
    world.nodes.insert(lost.clone(), Node::Gone);
    let story = without_syncs(world.settle());
    assert_eq!(
        story[0],
        "remove member db-2: db-2 has failed: its volume is bound to node node-of-db-2, which is gone"
    );
    assert!(story.iter().all(|line| !line.starts_with("start db-2")), "{story:#?}");
    assert_eq!((world.voters(), world.serving_voters()), (3, 3));
    world.stuck.clear();
    world.settle();
    world.assert_at_rest();
    assert!(world.volumes[&lost].annotations.quarantined.is_some());
}

/// Without permission to list Nodes, the operator treats a drained member like any unreachable one.
#[test]
fn no_member_is_migrated_if_the_operator_cannot_list_nodes() {
    let mut world = migrating(3);
    world.nodes_error = Some("the operator may not list Nodes".to_owned());
    let drained = world.name(1);
    world.drain(&drained);
    let story = without_syncs(world.settle());
    assert!(story.iter().all(|line| !line.starts_with("remove")), "{story:#?}");
    let pending = &world.status.pending_changes[0];
    assert_eq!(
        (&*pending.field, &*pending.wanted, pending.because.as_deref()),
        ("spec.replacement.onDrain", "\"Migrate\"", Some("the operator may not list Nodes"))
    );
    world.wait(300);
    let story = without_syncs(world.settle());
    assert!(
        story[1].starts_with("remove member db-1: db-1 has failed: unreachable from the leader"),
        "{story:#?}"
    );
}
