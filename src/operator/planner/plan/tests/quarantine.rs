//! How long the volumes of replaced members are kept, and how many of them.

use kvorum_api::RetentionPolicy;

use super::model::World;
use super::stories::without_syncs;
use crate::observed::PodState;

/// Replaces the oldest member, and waits a minute.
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

fn quarantined(world: &World) -> Vec<&str> {
    world.status.quarantined.iter().map(|volume| &*volume.name).collect()
}

#[test]
fn the_status_lists_a_quarantined_volume_with_its_contents_until_it_expires() {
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
    assert!(quarantined(&world).is_empty());
}

#[test]
fn the_oldest_volumes_beyond_quarantine_max_are_deleted() {
    let mut world = World::settled(3);
    world.spec.replacement.max_per_hour = 16;
    for _ in 0..4 {
        replace_one(&mut world);
    }
    assert_eq!(quarantined(&world), ["db-0", "db-1", "db-2", "db-3"]);
    world.spec.storage.retention.quarantine_max = 2;
    assert_eq!(
        without_syncs(world.settle())[0],
        "delete the volume of db-0: the quarantine of volume db-0 has ended: \
         spec.storage.retention.quarantineMax is 2"
    );
    assert_eq!(quarantined(&world), ["db-2", "db-3"]);
    world.assert_at_rest();
}

/// The user may need the data for a recovery.
#[test]
fn no_quarantined_volume_is_deleted_while_a_member_is_unhealthy() {
    let mut world = World::settled(3);
    replace_one(&mut world);
    let away = world.name(2);
    world.cut_off.insert(away);
    world.wait(200 * 3600);
    world.spec.replacement.enabled = false;
    let story = world.settle();
    assert!(story.iter().all(|line| !line.starts_with("delete")), "{story:#?}");
    // The same holds without a quorum.
    world.cut_off.insert(world.name(1));
    let story = world.settle();
    assert!(story.iter().all(|line| !line.starts_with("delete")), "{story:#?}");
    assert_eq!(quarantined(&world), ["db-0"]);
    world.cut_off.clear();
    world.settle();
    assert!(quarantined(&world).is_empty());
}

/// A Pod on an unreachable node may still write to the volume.
#[test]
fn a_quarantined_volume_is_not_deleted_while_a_pod_uses_it() {
    let mut world = World::settled(3);
    let first = world.name(0);
    let mut pod = world.pods[&first].clone();
    replace_one(&mut world);
    pod.state = PodState::Stopping;
    world.pods.insert(first.clone(), pod);
    world.stuck.insert(first);
    world.wait(200 * 3600);
    world.settle();
    assert_eq!(quarantined(&world), ["db-0"]);
    world.stuck.clear();
    world.settle();
    assert!(quarantined(&world).is_empty());
}

/// The PVC was missing when its member was replaced, so the operator could not annotate it as quarantined.
#[test]
fn a_volume_that_reappears_after_its_member_was_replaced_is_quarantined() {
    let mut world = World::settled(3);
    world.spec.storage.retention.on_scale_in = RetentionPolicy::Delete;
    let away = world.name(1);
    let volume = world.volumes[&away].clone();
    world.lose_volume(&away);
    world.settle();
    world.volumes.insert(away, volume);
    let story = without_syncs(world.settle());
    assert_eq!(story[0], "retain the volume of db-1: db-1 was removed from the cluster");
    assert_eq!(quarantined(&world), ["db-1"]);
    world.assert_at_rest();
}
