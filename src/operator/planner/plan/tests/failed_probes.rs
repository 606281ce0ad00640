//! A member responds over gRPC or to its peers, but its state request fails.

use super::model::{VolumeFault, World};
use super::stories::changes;

fn has_line(story: &[String], text: &str) -> bool {
    story.iter().any(|line| line.contains(text))
}

#[test]
fn an_update_keeps_the_repair_source_of_a_damaged_voter_that_misses_a_request() {
    let mut world = World::settled(3);
    let damaged = world.name(2);
    world.volume_faults.insert(damaged.clone(), VolumeFault::Damaged);
    world.spec.snapshot_count = 500;
    assert!(has_line(&world.settle(), "waits for db-2 to repair its files"));

    world.unreadable.insert(damaged.clone());
    let story = world.settle();
    assert!(!has_line(&story, "stop db-") && has_line(&story, "kvorum.dev/replace=db-2"), "{story:#?}");

    world.unreadable.clear();
    world.volume_faults.clear();
    world.settle();
    world.assert_at_rest();
}

#[test]
fn a_member_with_a_hung_disk_is_replaced_on_time_although_it_misses_requests() {
    let mut world = World::settled(3);
    let hung = world.name(2);
    world.volume_faults.insert(hung.clone(), VolumeFault::Hung);
    world.settle();
    for _ in 0..5 {
        assert!(world.votes(&hung));
        world.unreadable.insert(hung.clone());
        world.settle();
        world.unreadable.clear();
        world.wait(61);
        world.settle();
    }
    assert!(!world.votes(&hung));
    world.assert_at_rest();
}

#[test]
fn a_member_that_has_reconnected_gets_a_new_timer_although_its_state_is_unknown() {
    let mut world = World::settled(3);
    world.connection_age = None;
    let member = world.name(2);
    world.cut_off(&member);
    world.settle();
    world.wait(200);
    world.come_back(&member);
    world.hidden_from_operator.insert(member.clone());
    world.settle();
    assert_eq!(world.status.members[2].unreachable_since, None);
}

#[test]
fn replacing_the_unreadable_voter_ends_the_wait() {
    let edits: [fn(&mut World); 2] =
        [|world| world.spec.snapshot_count = 500, |world| world.spec.replicas = 3];
    for edit in edits {
        let mut world = World::settled(5);
        let unreadable = world.name(2);
        world.unreadable.insert(unreadable.clone());
        edit(&mut world);
        let story = world.settle();
        assert!(changes(story.clone()).is_empty() && !has_line(&story, "stop db-"), "{story:#?}");

        world.member_to_replace = Some(2);
        world.settle();
        assert!(!world.votes(&unreadable));
        world.assert_at_rest();
    }
}

#[test]
fn an_unreadable_voter_does_not_delay_a_repair_or_a_scale_out() {
    let mut world = World::settled(3);
    world.unreadable.insert(world.name(1));
    world.lose_volume(&world.name(2));
    world.spec.replicas = 4;
    world.settle();
    world.assert_at_rest();
}
