//! The majority is gone, and the best that is left is a disk of which only a part can be read.

use kvorum_api::{ConditionReason, ConditionStatus, ConditionType, RecoveryVerdict};

use super::begun::{about_to_begin, begun_while_the_others_are_away};
use super::model::World;
use super::recovery::{confirm, holds, lose_volumes, plan_of, settle, voters};

/// Its disk is damaged, and its log can be read up to this entry.
fn damage(world: &mut World, ordinal: u32, last: u64) {
    let name = world.name(ordinal);
    world.readable.insert(name.clone(), last);
    world.unfit.insert(name);
}

/// Of one and of two members nothing else would be in doubt.
#[test]
fn what_can_be_read_of_the_only_disk_that_is_left_begins_anew_when_a_person_agrees() {
    let cases: [(i32, u32, &[u32]); 3] = [(1, 0, &[]), (2, 1, &[0]), (3, 1, &[0, 2])];
    for (replicas, damaged, others) in cases {
        let mut world = World::settled(replicas);
        damage(&mut world, damaged, 30_000);
        lose_volumes(&mut world, others);
        settle(&mut world);
        holds(&world, ConditionType::Recovery, ConditionStatus::True, ConditionReason::AwaitingConfirmation);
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

/// Whoever would rather have an empty cluster says so of this very one.
#[test]
fn what_can_be_read_of_a_damaged_disk_may_be_given_up() {
    let mut world = World::settled(1);
    damage(&mut world, 0, 30_000);
    settle(&mut world);
    world.confirmed.empty = Some("c1".to_owned());
    settle(&mut world);
    world.assert_at_rest();
    assert_eq!(world.status.cluster_id.as_deref(), Some("c2"));
}

#[test]
fn a_damaged_disk_that_reaches_further_than_a_whole_one_begins_anew_when_a_person_names_it() {
    let mut world = World::settled(3);
    damage(&mut world, 0, 49_995);
    let whole = world.name(1);
    world.volumes.get_mut(&whole).expect("it has a disk").log.last -= 10;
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

/// Nobody is waited for without end who says nothing: a person may name the damaged disk, or say who is lost.
#[test]
fn a_damaged_disk_may_be_named_while_another_member_is_silent() {
    let mut world = World::settled(3);
    damage(&mut world, 0, 30_000);
    lose_volumes(&mut world, &[1]);
    let silent = world.name(2);
    world.cut_off.insert(silent);
    settle(&mut world);
    world.wait(60);
    world.settle();
    holds(&world, ConditionType::Recovery, ConditionStatus::True, ConditionReason::RecoveryRefused);
    world.spec.recovery.source = Some("db-0".to_owned());
    world.settle();
    assert_eq!(plan_of(&world).source, "db-0");
}

/// What was begun anew was damaged before others had joined it.
#[test]
fn a_damaged_disk_of_a_later_life_is_told_beside_a_whole_one_of_the_life_before() {
    let (mut world, source) = begun_while_the_others_are_away(3);
    damage(&mut world, 1, 50_000);
    world.nodes.clear();
    let story = settle(&mut world);
    assert!(story.last().is_some_and(|last| last.contains("confirm-recovery")), "{story:#?}");
    let plan = plan_of(&world);
    assert_ne!(plan.source, source.to_string());
    let status = |why: &String| why.starts_with("the volume of db-1 has the later epoch 1-");
    assert!(plan.why.iter().any(status), "{:#?}", plan.why);
    world.spec.recovery.source = Some(source.to_string());
    world.settle();
    assert_eq!(plan_of(&world).source, source.to_string());
    confirm(&mut world);
    world.settle();
    world.assert_at_rest();
    assert_eq!(world.epoch.counter(), 2);
}

/// It was whole when the plan was made, and is read again before anything is done to it.
#[test]
fn damage_that_the_source_finds_when_it_is_to_begin_is_told_and_a_person_asked_again() {
    let (mut world, _source) = about_to_begin();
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
