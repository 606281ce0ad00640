//! How long the disks of members that were replaced are kept, and how many.

use kvorum_api::RetentionPolicy;

use super::model::World;
use super::stories::without_syncs;
use crate::observed::PodState;

/// Replaces the oldest of the members, and lets a minute go by.
fn replace_one(world: &mut World) {
    let oldest = world
        .list
        .iter()
        .map(|listed| listed.name.clone())
        .min_by_key(|name| name.len() * 1000 + ordinal(name));
    let name = world.name(ordinal(&oldest.expect("a member")) as u32);
    world.unfit.insert(name);
    world.settle();
    world.wait(60);
    world.assert_at_rest();
}

fn ordinal(name: &str) -> usize {
    name.rsplit('-').next().and_then(|digits| digits.parse().ok()).expect("names end with an ordinal")
}

fn listed(world: &World) -> Vec<&str> {
    world.status.quarantined.iter().map(|volume| &*volume.name).collect()
}

#[test]
fn disks_of_replaced_members_are_listed_with_what_they_hold_and_when_they_go() {
    let mut world = World::settled(3);
    replace_one(&mut world);
    let [volume] = &world.status.quarantined[..] else { panic!("{:?}", world.status.quarantined) };
    assert_eq!(volume.name, "db-0");
    assert_eq!(volume.holds, "data of member 2 of cluster c1 at the time of its removal");
    assert_eq!(volume.until.0.duration_since(volume.since.0).as_hours(), 168);
    world.wait(168 * 3600);
    assert_eq!(
        without_syncs(world.settle()),
        [
            "delete the volume of db-0: the quarantine of volume db-0 has ended: \
             spec.storage.retention.quarantineHours is 168",
            "rests: the cluster matches the spec"
        ]
    );
    assert!(listed(&world).is_empty());
}

#[test]
fn of_more_disks_than_are_to_be_kept_the_oldest_go() {
    let mut world = World::settled(3);
    world.spec.replacement.max_per_hour = 16;
    for _ in 0..4 {
        replace_one(&mut world);
    }
    assert_eq!(listed(&world), ["db-0", "db-1", "db-2", "db-3"]);
    world.spec.storage.retention.quarantine_max = 2;
    assert_eq!(
        without_syncs(world.settle())[0],
        "delete the volume of db-0: the quarantine of volume db-0 has ended: \
         spec.storage.retention.quarantineMax is 2"
    );
    assert_eq!(listed(&world), ["db-2", "db-3"]);
    world.assert_at_rest();
}

/// Somebody may want the data back.
#[test]
fn none_goes_while_a_member_does_not_serve() {
    let mut world = World::settled(3);
    replace_one(&mut world);
    let away = world.name(2);
    world.cut_off.insert(away);
    world.wait(200 * 3600);
    world.spec.replacement.enabled = false;
    let story = world.settle();
    assert!(story.iter().all(|line| !line.starts_with("delete")), "{story:#?}");
    // Nor without a majority.
    world.cut_off.insert(world.name(1));
    let story = world.settle();
    assert!(story.iter().all(|line| !line.starts_with("delete")), "{story:#?}");
    assert_eq!(listed(&world), ["db-0"]);
    world.cut_off.clear();
    world.settle();
    assert!(listed(&world).is_empty());
}

/// On a node that is out of reach it may still be written to.
#[test]
fn none_goes_while_a_process_has_it() {
    let mut world = World::settled(3);
    let first = world.name(0);
    let mut pod = world.pods[&first].clone();
    replace_one(&mut world);
    pod.state = PodState::Stopping;
    world.pods.insert(first.clone(), pod);
    world.stuck.insert(first);
    world.wait(200 * 3600);
    world.settle();
    assert_eq!(listed(&world), ["db-0"]);
    world.stuck.clear();
    world.settle();
    assert!(listed(&world).is_empty());
}

/// Nobody could write on it that it is kept when its member was replaced.
#[test]
fn a_disk_that_is_found_again_when_its_member_has_been_replaced_is_kept() {
    let mut world = World::settled(3);
    world.spec.storage.retention.on_scale_in = RetentionPolicy::Delete;
    let away = world.name(1);
    let volume = world.volumes[&away].clone();
    world.lose_volume(&away);
    world.settle();
    world.volumes.insert(away, volume);
    let story = without_syncs(world.settle());
    assert_eq!(story[0], "retain the volume of db-1: db-1 was removed from the cluster");
    assert_eq!(listed(&world), ["db-1"]);
    world.assert_at_rest();
}
