//! Recovery from quorum loss when the best surviving volume is only partly readable.

use kvorum_api::{ConditionReason, ConditionStatus, ConditionType, RecoveryVerdict};

use super::begun::{about_to_rebuild, rebuilt_without_the_others};
use super::model::World;
use super::recovery::{assert_condition, confirm, lose_volumes, plan_of, settle, voters};

/// Damages the member's volume, so that its log is readable only up to the entry `last`.
fn damage(world: &mut World, ordinal: u32, last: u64) {
    let name = world.name(ordinal);
    world.readable.insert(name.clone(), last);
    world.unfit.insert(name);
}

/// With one or two members, the damage is the only reason why the recovery may lose data.
#[test]
fn a_damaged_last_volume_is_the_source_after_confirmation() {
    let cases: [(i32, u32, &[u32]); 3] = [(1, 0, &[]), (2, 1, &[0]), (3, 1, &[0, 2])];
    for (replicas, damaged, others) in cases {
        let mut world = World::settled(replicas);
        damage(&mut world, damaged, 30_000);
        lose_volumes(&mut world, others);
        settle(&mut world);
        assert_condition(
            &world,
            ConditionType::Recovery,
            ConditionStatus::True,
            ConditionReason::AwaitingConfirmation,
        );
        let plan = plan_of(&world);
        let source = format!("db-{damaged}");
        assert_eq!((&plan.source, plan.verdict), (&source, RecoveryVerdict::LossPossible));
        assert_eq!(plan.absent, others.iter().map(|other| format!("db-{other}")).collect::<Vec<_>>());
        let damage = format!("the volume of {source} is damaged and readable only up to entry 1.30000: ");
        assert!(plan.why[0].starts_with(&damage), "{:?}", plan.why);
        confirm(&mut world);
        world.settle();
        world.assert_at_rest();
        assert_eq!((voters(&world).len(), &voters(&world)[0]), (replicas as usize, &source));
    }
}

/// The confirmation must name the ID of the cluster whose data is discarded.
#[test]
fn a_damaged_last_volume_can_be_discarded_for_an_empty_cluster() {
    let mut world = World::settled(1);
    damage(&mut world, 0, 30_000);
    settle(&mut world);
    world.confirmed.empty = Some("c1".to_owned());
    settle(&mut world);
    world.assert_at_rest();
    assert_eq!(world.status.cluster_id.as_deref(), Some("c2"));
}

#[test]
fn a_damaged_volume_with_a_longer_log_is_the_source_only_if_the_user_names_it() {
    let mut world = World::settled(3);
    damage(&mut world, 0, 49_995);
    let intact = world.name(1);
    world.volumes.get_mut(&intact).expect("the volume exists").log.last -= 10;
    lose_volumes(&mut world, &[2]);
    settle(&mut world);
    let plan = plan_of(&world);
    assert_eq!((&*plan.source, &*plan.given_up[0]), ("db-1", "entries 49991 to 49995 of db-0 (last term 1)"));
    world.spec.recovery.source = Some("db-0".to_owned());
    world.settle();
    let plan = plan_of(&world);
    assert_eq!(
        (&*plan.source, plan.absent.as_slice(), plan.given_up.len()),
        ("db-0", &["db-2".to_owned()][..], 0)
    );
    confirm(&mut world);
    world.settle();
    world.assert_at_rest();
    assert_eq!(voters(&world), ["db-0", "db-3", "db-4"]);
}

/// An unresponsive member does not block the recovery forever. The user can name the damaged volume as the source, or
/// declare the member lost.
#[test]
fn a_damaged_volume_can_be_named_as_source_while_another_member_is_unreachable() {
    let mut world = World::settled(3);
    damage(&mut world, 0, 30_000);
    lose_volumes(&mut world, &[1]);
    let unreachable = world.name(2);
    world.cut_off.insert(unreachable);
    settle(&mut world);
    world.wait(60);
    world.settle();
    assert_condition(
        &world,
        ConditionType::Recovery,
        ConditionStatus::True,
        ConditionReason::RecoveryRefused,
    );
    world.spec.recovery.source = Some("db-0".to_owned());
    world.settle();
    assert_eq!(plan_of(&world).source, "db-0");
}

/// The source of a recovery is damaged before any other member has joined the rebuilt cluster.
#[test]
fn a_plan_from_an_earlier_epoch_mentions_a_damaged_volume_of_a_later_one() {
    let (mut world, source) = rebuilt_without_the_others(3);
    damage(&mut world, 1, 50_000);
    world.nodes.clear();
    let story = settle(&mut world);
    assert!(story.last().is_some_and(|last| last.contains("confirm-recovery")), "{story:#?}");
    let plan = plan_of(&world);
    assert_ne!(plan.source, source.to_string());
    let names_later_epoch = |why: &String| why.starts_with("the volume of db-1 has the later epoch 1-");
    assert!(plan.why.iter().any(names_later_epoch), "{:#?}", plan.why);
    world.spec.recovery.source = Some(source.to_string());
    world.settle();
    assert_eq!(plan_of(&world).source, source.to_string());
    confirm(&mut world);
    world.settle();
    world.assert_at_rest();
    assert_eq!(world.epoch.counter(), 2);
}

/// The volume was intact when the plan was made. The source reads it again before it changes anything.
#[test]
fn damage_that_the_source_finds_before_rebuilding_needs_a_new_confirmation() {
    let (mut world, _source) = about_to_rebuild();
    let first = plan_of(&world).id;
    damage(&mut world, 1, 40_000);
    settle(&mut world);
    let plan = plan_of(&world);
    assert!(plan.begun.is_none() && plan.id != first, "{plan:?}");
    assert!(plan.why.iter().any(|why| why.contains("readable only up to entry 1.40000")), "{:?}", plan.why);
    confirm(&mut world);
    world.settle();
    world.assert_at_rest();
    assert_eq!(voters(&world), ["db-1", "db-3", "db-4"]);
}
