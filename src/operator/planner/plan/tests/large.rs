//! Timeouts allow for members that read 30 GB before they respond.

use kvorum_api::StorageStatus;

use super::model::World;
use super::recovery::{lose_volumes, plan_of, settle};

fn with_30_gb(replicas: i32) -> World {
    let mut world = World::settled(replicas);
    world.status.storage =
        Some(StorageStatus { used_bytes: 30_000_000_000, quota_bytes: 40_000_000_000, used_percent: 75 });
    world
}

#[test]
fn a_member_is_not_replaced_while_it_may_be_reading_its_data() {
    let mut world = with_30_gb(3);
    world.cut_off.insert(world.name(2));
    world.settle();
    world.wait(590);
    world.settle();
    assert!(world.status.replaced.is_empty());
    world.wait(11);
    world.settle();
    assert_eq!(world.status.replaced[0].member, "db-2");
}

#[test]
fn a_recovery_waits_for_a_survivor_that_may_be_verifying_its_data() {
    let mut world = with_30_gb(5);
    lose_volumes(&mut world, &[0, 1, 2]);
    world.drain(&world.name(4));
    settle(&mut world);
    world.wait(560);
    settle(&mut world);
    assert_eq!(world.status.recovery.as_ref().unwrap().plan, None);
    world.wait(100);
    settle(&mut world);
    assert_eq!(plan_of(&world).source, "db-3");
}
