//! Membership changes that the user makes by hand. A stranger is a member that the operator does not manage.

use kvorum_api::{ConditionReason, ConditionStatus, ConditionType, Phase};
use kvorum_core::types::MemberId;

use super::model::World;
use super::stories::{assert_story, without_syncs};
use crate::effective::EffectiveSpec;
use crate::observed::Listed;
use crate::step::Step;

const STRANGER: MemberId = MemberId(0xf0);

const RESTS_FOR_STRANGER: &str = "rests: found unmanaged members: stranger (http://10.0.0.9:2380); until you remove them, \
     the operator adds no members and removes only members that lost their volume";

/// Adds a healthy member that the operator does not manage.
pub(super) fn add_unmanaged_member(world: &mut World) {
    world.list.push(Listed {
        id: STRANGER,
        name: "stranger".to_owned(),
        peer_urls: vec!["http://10.0.0.9:2380".to_owned()],
        learner: false,
    });
    world.unmanaged.insert(STRANGER);
    world.changed();
}

pub(super) fn remove_unmanaged_member(world: &mut World) {
    world.list.retain(|listed| listed.id != STRANGER);
    world.unmanaged.clear();
    world.changed();
}

/// Removes the second member without the operator.
pub(super) fn remove_member_by_hand(world: &mut World) {
    world.list.remove(1);
    world.changed();
}

/// Returns a settled cluster of three members and a stranger.
fn with_a_stranger() -> World {
    let mut world = World::settled(3);
    add_unmanaged_member(&mut world);
    world
}

#[track_caller]
fn assert_drift(world: &World, status: ConditionStatus) {
    let condition =
        world.status.conditions.iter().find(|condition| condition.kind == ConditionType::MembershipDrift);
    let condition = condition.expect("the condition is set");
    assert_eq!(condition.status, status, "{}", condition.message);
}

#[test]
fn an_unmanaged_member_counts_as_a_voter_and_is_left_alone() {
    let mut world = with_a_stranger();
    world.spec.replicas = 5;
    assert_story(&world.settle(), RESTS_FOR_STRANGER);
    assert_eq!(world.status.phase, Some(Phase::Degraded));
    assert_drift(&world, ConditionStatus::True);
    assert_eq!((world.status.replicas, world.status.ready_members.as_deref()), (4, Some("3/5")));
    let ready = world.status.conditions.iter().find(|condition| condition.kind == ConditionType::Ready);
    assert_eq!(ready.map(|condition| condition.reason), Some(ConditionReason::MembershipDrift));
    // The stranger counts toward the quorum, so no other member is restarted while it is down.
    world.spec.snapshot_count = 500;
    world.unmanaged.clear();
    let story = without_syncs(world.settle());
    let waits = story.last().expect("a story");
    assert!(waits.ends_with("to be healthy (healthy voters: 3, required: 4)"), "{waits}");
    assert_eq!(world.serving_voters(), 3);
    world.unmanaged.insert(STRANGER);
    let story = without_syncs(world.settle());
    assert!(story.iter().any(|line| line.starts_with("stop db-")), "{story:?}");
    // The scale-out proceeds once the stranger is removed.
    remove_unmanaged_member(&mut world);
    world.settle();
    world.assert_at_rest();
    assert_drift(&world, ConditionStatus::False);
}

/// Kubernetes checks only the PodDisruptionBudget before it evicts a member.
#[test]
fn the_disruption_budget_accounts_for_an_unmanaged_member() {
    let mut world = with_a_stranger();
    let min_available = |world: &mut World| {
        world.connect();
        let observed = world.observe();
        let effective = EffectiveSpec::of(&observed);
        crate::plan::owned_resources(&effective, &observed).min_available
    };
    assert_eq!(min_available(&mut world), 2);
    // The quorum is three of four voters, and the stranger is down.
    world.unmanaged.clear();
    assert_eq!(min_available(&mut world), 3);
    remove_unmanaged_member(&mut world);
    assert_eq!(min_available(&mut world), 2);
    // The only managed member must not be evicted either, because the stranger has no quorum without it.
    let mut world = World::settled(1);
    add_unmanaged_member(&mut world);
    assert_eq!(min_available(&mut world), 1);
    remove_unmanaged_member(&mut world);
    assert_eq!(min_available(&mut world), 0);
}

/// A user who changes the membership by hand does not expect the operator to change it too.
#[test]
fn an_unreachable_member_is_not_replaced_while_an_unmanaged_member_exists() {
    let mut world = with_a_stranger();
    let away = world.name(2);
    world.cut_off(&away);
    world.settle();
    world.wait(3600);
    let story = without_syncs(world.settle());
    assert!(story.iter().all(|line| line.starts_with("waits") || line.starts_with("rests")), "{story:?}");
    remove_unmanaged_member(&mut world);
    world.settle();
    world.assert_at_rest();
}

/// A voter without data only raises the quorum. Its replacement is added once the stranger is removed.
#[test]
fn a_member_without_a_volume_is_removed_although_an_unmanaged_member_exists() {
    let mut world = with_a_stranger();
    let lost = world.name(2);
    world.lose_volume(&lost);
    let story = without_syncs(world.settle());
    assert_eq!(story[0], "remove member db-2: db-2 has failed: its volume is missing");
    assert_eq!(story.last().map(String::as_str), Some(RESTS_FOR_STRANGER));
    assert_eq!((world.voters(), world.serving_voters()), (3, 3));
    remove_unmanaged_member(&mut world);
    world.settle();
    world.assert_at_rest();
}

#[test]
fn a_crashed_member_is_restarted_when_a_down_unmanaged_member_costs_the_quorum() {
    let mut world = with_a_stranger();
    world.unmanaged.clear();
    let lost = world.name(2);
    world.kill(&lost);
    assert!(!world.quorate());
    let story = without_syncs(world.settle());
    assert_eq!(story[0], "start db-2: db-2 terminated: exit code 137");
}

#[test]
fn a_member_that_was_removed_by_hand_is_replaced() {
    let mut world = World::settled(3);
    remove_member_by_hand(&mut world);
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

/// Only its member ID could match db-1 to the member list, and it has not reported that ID yet. The operator neither stops
/// it nor releases its volume.
#[test]
fn an_initial_member_with_an_unknown_id_is_not_treated_as_removed() {
    let mut world = World::settled(3);
    let unidentified = world.name(1);
    world.list[1].peer_urls = vec!["http://m1.cluster.test:2380".to_owned()];
    world.volumes.get_mut(&unidentified).expect("the volume exists").annotations.member_id = None;
    world.status.members.clear();
    let kept = world.volumes.clone();
    for _ in 0..5 {
        let plan = world.reconcile(1.0, true);
        assert!(!matches!(plan.step, Step::Stop { .. } | Step::ReleaseVolume { .. }), "{}", plan.step);
    }
    assert!(world.volumes.keys().eq(kept.keys()));
    assert!(world.volumes.values().all(|volume| !volume.annotations.retired));
}
