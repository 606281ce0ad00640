//! What people do to the membership themselves, told as stories.

use kvorum_api::{ConditionReason, ConditionStatus, ConditionType, Phase};
use kvorum_core::types::MemberId;

use super::model::World;
use super::stories::{assert_story, without_syncs};
use crate::effective::EffectiveSpec;
use crate::observed::Listed;
use crate::step::Step;

const STRANGER: MemberId = MemberId(0xf0);

const HANDS_OFF: &str = "rests: found unmanaged members: stranger (http://10.0.0.9:2380); until you remove them, the \
     operator adds no members and removes only members that lost their volume";

/// Somebody adds a member by hand, and it serves.
pub(super) fn a_stranger_joins(world: &mut World) {
    world.list.push(Listed {
        id: STRANGER,
        name: "stranger".to_owned(),
        peer_urls: vec!["http://10.0.0.9:2380".to_owned()],
        learner: false,
    });
    world.strangers.insert(STRANGER);
    world.changed();
}

pub(super) fn a_stranger_leaves(world: &mut World) {
    world.list.retain(|listed| listed.id != STRANGER);
    world.strangers.clear();
    world.changed();
}

/// Somebody removes a member by hand.
pub(super) fn a_member_leaves(world: &mut World) {
    world.list.remove(1);
    world.changed();
}

/// Three members at rest, and a stranger.
fn with_a_stranger() -> World {
    let mut world = World::settled(3);
    a_stranger_joins(&mut world);
    world
}

#[track_caller]
fn drifts(world: &World, status: ConditionStatus) {
    let held = world.status.conditions.iter().find(|held| held.kind == ConditionType::MembershipDrift);
    let held = held.expect("the condition is there");
    assert_eq!(held.status, status, "{}", held.message);
}

#[test]
fn a_member_that_was_added_by_hand_is_counted_and_left_alone() {
    let mut world = with_a_stranger();
    world.spec.replicas = 5;
    assert_story(&world.settle(), HANDS_OFF);
    assert_eq!(world.status.phase, Some(Phase::Degraded));
    drifts(&world, ConditionStatus::True);
    assert_eq!((world.status.replicas, world.status.ready_members.as_deref()), (4, Some("3/5")));
    let ready = world.status.conditions.iter().find(|held| held.kind == ConditionType::Ready);
    assert_eq!(ready.map(|held| held.reason), Some(ConditionReason::MembershipDrift));
    // It counts: while it is away no other may go.
    world.spec.snapshot_count = 500;
    world.strangers.clear();
    let story = without_syncs(world.settle());
    let waits = story.last().expect("a story");
    assert!(waits.ends_with("to be healthy (healthy voters: 3, required: 4)"), "{waits}");
    assert_eq!(world.serving_voters(), 3);
    world.strangers.insert(STRANGER);
    let story = without_syncs(world.settle());
    assert!(story.iter().any(|line| line.starts_with("stop db-")), "{story:?}");
    // What was asked for is done when the stranger has gone.
    a_stranger_leaves(&mut world);
    world.settle();
    world.assert_at_rest();
    drifts(&world, ConditionStatus::False);
}

/// Kubernetes asks nobody else before it takes a member from its node.
#[test]
fn a_member_that_was_added_by_hand_counts_in_what_a_drain_may_take() {
    let mut world = with_a_stranger();
    let kept = |world: &mut World| {
        world.connect();
        let observed = world.observe();
        let effective = EffectiveSpec::of(&observed);
        crate::plan::owned_resources(&effective, &observed).min_available
    };
    assert_eq!(kept(&mut world), 2);
    // Of four voters three are needed, and it does not serve.
    world.strangers.clear();
    assert_eq!(kept(&mut world), 3);
    a_stranger_leaves(&mut world);
    assert_eq!(kept(&mut world), 2);
    // Nor may the only one of ours go where another cannot serve without it.
    let mut world = World::settled(1);
    a_stranger_joins(&mut world);
    assert_eq!(kept(&mut world), 1);
    a_stranger_leaves(&mut world);
    assert_eq!(kept(&mut world), 0);
}

/// Whoever changes the membership by hand is not to be surprised by another hand.
#[test]
fn nobody_who_may_come_back_is_replaced_while_a_stranger_is_there() {
    let mut world = with_a_stranger();
    let away = world.name(2);
    world.cut_off(&away);
    world.settle();
    world.wait(3600);
    let story = without_syncs(world.settle());
    assert!(story.iter().all(|line| line.starts_with("waits") || line.starts_with("rests")), "{story:?}");
    a_stranger_leaves(&mut world);
    world.settle();
    world.assert_at_rest();
}

/// It only counts against the majority. Another comes when the stranger has gone.
#[test]
fn a_member_whose_disk_is_lost_leaves_while_a_stranger_is_there() {
    let mut world = with_a_stranger();
    let lost = world.name(2);
    world.lose_volume(&lost);
    let story = without_syncs(world.settle());
    assert_eq!(story[0], "remove member db-2: db-2 has failed: its volume is missing");
    assert_eq!(story.last().map(String::as_str), Some(HANDS_OFF));
    assert_eq!((world.voters(), world.serving_voters()), (3, 3));
    a_stranger_leaves(&mut world);
    world.settle();
    world.assert_at_rest();
}

#[test]
fn without_a_stranger_that_counted_a_majority_may_be_gone() {
    let mut world = with_a_stranger();
    world.strangers.clear();
    let lost = world.name(2);
    world.kill(&lost);
    assert!(!world.quorate());
    let story = without_syncs(world.settle());
    assert_eq!(story[0], "start db-2: db-2 terminated: exit code 137");
}

#[test]
fn a_member_that_was_removed_by_hand_is_followed_by_another() {
    let mut world = World::settled(3);
    a_member_leaves(&mut world);
    assert_story(
        &without_syncs(world.settle()),
        "
        stop db-1: db-1 is no longer a member
        start db-3: the cluster has 2 members, spec.replicas is 3
        add db-3 as learner: the cluster has 2 members, spec.replicas is 3
        waits for db-3 to start
        retain the volume of db-1: db-1 was removed from the cluster
        waits for db-3 to start
        waits for db-3 to catch up
        promote db-3: learner db-3 is in sync
        rests: the cluster matches the spec
        ",
    );
    world.assert_at_rest();
}

/// A founder that is known by its identity alone, and has not told it yet, is not taken for one that
/// has left: it is neither stopped nor is its disk given up.
#[test]
fn a_founder_that_has_not_said_who_it_is_is_not_taken_for_one_that_left() {
    let mut world = World::settled(3);
    let silent = world.name(1);
    world.list[1].peer_urls = vec!["http://m1.cluster.test:2380".to_owned()];
    world.volumes.get_mut(&silent).expect("it has a disk").annotations.member_id = None;
    world.status.members.clear();
    let kept = world.volumes.clone();
    for _ in 0..5 {
        let plan = world.reconcile(1.0, true);
        assert!(!matches!(plan.step, Step::Stop { .. } | Step::ReleaseVolume { .. }), "{}", plan.step);
    }
    assert!(world.volumes.keys().eq(kept.keys()));
    assert!(world.volumes.values().all(|volume| !volume.annotations.retired));
}
