//! Nodes that are cordoned, drained, emptied and lost, with disks that can be used nowhere else.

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
fn a_cordon_alone_moves_nobody() {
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

/// However long it takes: a drain is no failure.
#[test]
fn a_member_whose_node_is_drained_waits_for_it() {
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

/// It could not come back, and the setting would be blamed for that.
#[test]
fn nobody_is_started_again_who_would_find_his_node_closed() {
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

/// It holds nothing that would be worth waiting for.
#[test]
fn a_learner_whose_node_is_drained_makes_way_for_another() {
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

/// One of three is down, so the servers take nobody new before it has left.
#[test]
fn a_drained_member_moves_where_the_spec_says_so() {
    let mut world = migrating(3);
    world.spec.replacement.enabled = false;
    let drained = world.name(1);
    world.leader = Some(world.list[1].id);
    world.drain(&drained);
    let moves = "migrating db-1: its volume is bound to drained node node-of-db-1";
    assert_eq!(
        changes(world.settle()),
        [
            &*format!("remove member db-1: {moves}"),
            "add db-3 as learner: the cluster has 2 members, spec.replicas is 3",
            "promote db-3: learner db-3 is in sync",
        ]
    );
    world.assert_at_rest();
    // It has not failed, and spends nothing of what may be replaced within an hour.
    assert!(world.status.replaced.is_empty());
    assert!(world.volumes[&drained].annotations.quarantined.is_some());
}

/// One that is driven from its node and still serves makes room only when another serves.
#[test]
fn a_member_on_a_node_that_is_being_emptied_leaves_when_another_serves_in_its_place() {
    let mut world = migrating(3);
    let driven = world.name(1);
    world.nodes.insert(driven.clone(), Node::Draining);
    let story = without_syncs(world.settle());
    let moves = "migrating db-1: its volume is bound to drained node node-of-db-1";
    assert_eq!(story[1], format!("add db-3 as learner: {moves}"));
    let at = |line: &str| story.iter().position(|status| status.starts_with(line)).expect(line);
    assert!(at("promote db-3") < at(&format!("remove member db-1: {moves}")), "{story:#?}");
    world.assert_at_rest();
    assert!(world.status.replaced.is_empty());
}

/// Nothing is forced on a dead node, and nothing more is made for it either.
#[test]
fn a_member_whose_node_is_gone_with_its_disk_is_replaced_at_once() {
    let mut world = World::settled(3);
    let lost = world.name(2);
    world.pods.get_mut(&lost).expect("it runs").state = PodState::Stopping;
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

/// Without the right to see nodes a drained member is without contact like any other.
#[test]
fn nodes_that_cannot_be_seen_are_no_reason_to_move() {
    let mut world = migrating(3);
    world.nodes_hidden = Some("the operator may not list Nodes".to_owned());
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
