//! Timing mode Auto: when the operator changes the timing, and how it rolls the change out.

use std::time::Duration;

use kvorum_api::{Condition, ConditionReason, ConditionStatus, ConditionType, TimingMode};

use super::model::World;

const HOUR: i64 = 3_600;

/// Returns three members in mode Auto that have measured this round-trip time for long enough.
fn on_a_network(round_trip_ms: u64) -> World {
    let mut world = World::settled(3);
    world.spec.timing.mode = TimingMode::Auto;
    world.round_trip = Duration::from_millis(round_trip_ms);
    world.connection_age = None;
    world.wait(600);
    world
}

fn mismatch(world: &World) -> &Condition {
    let condition =
        world.status.conditions.iter().find(|condition| condition.kind == ConditionType::TimingMismatch);
    condition.expect("the condition is set")
}

/// Returns the heartbeat interval and the election timeout in the status, in milliseconds.
fn timing(world: &World) -> Option<(i32, i32)> {
    world.status.timing.as_ref().map(|timing| (timing.heartbeat_interval_ms, timing.election_timeout_ms))
}

/// Settles the cluster, and returns the timing field that caused each restart.
fn restart_causes(world: &mut World) -> Vec<String> {
    let story = world.settle();
    world.assert_at_rest();
    let restarted = story.iter().filter(|line| line.starts_with("stop "));
    restarted
        .filter_map(|line| Some(line.rsplit_once(" has an outdated spec.timing.")?.1.to_owned()))
        .collect()
}

#[test]
fn auto_raises_the_election_timeout_first_and_lowers_the_heartbeat_interval_first() {
    // The last member gets both changes in one restart, because all others already have the first change.
    let two_rounds = |first, second| [[first; 3].as_slice(), &[second; 2]].concat();
    let heartbeats = "heartbeatIntervalMs";
    let elections = "electionTimeoutMs";
    let mut world = on_a_network(400);
    assert_eq!(restart_causes(&mut world), two_rounds(elections, heartbeats));
    assert_eq!(timing(&world), Some((450, 4_500)));
    assert_eq!(mismatch(&world).reason, ConditionReason::TimingFits);

    world.round_trip = Duration::from_millis(1);
    world.wait(23 * HOUR);
    assert_eq!(restart_causes(&mut world), [""; 0], "once a day at most");
    world.wait(HOUR);
    let away = world.name(2);
    world.cut_off.insert(away);
    let _plan = world.reconcile(1.0, true);
    assert_eq!(timing(&world), Some((450, 4_500)), "only while all are healthy");
    world.cut_off.clear();
    assert_eq!(restart_causes(&mut world), [""; 0], "only after a long measurement");
    world.wait(600);
    assert_eq!(restart_causes(&mut world), two_rounds(heartbeats, elections));
    assert_eq!(timing(&world), Some((100, 1_000)));
}

/// This holds even if the suitable timing is less than twice the current one.
#[test]
fn auto_raises_every_timing_that_is_too_short() {
    for round_trip_ms in [101, 130, 149] {
        let mut world = on_a_network(round_trip_ms);
        let _plan = world.reconcile(1.0, true);
        assert_eq!(mismatch(&world).status, ConditionStatus::True);
        assert_eq!(restart_causes(&mut world).len(), 3, "{round_trip_ms} ms");
        assert_eq!(timing(&world), Some((150, 1_500)), "{round_trip_ms} ms");
        assert_eq!(mismatch(&world).status, ConditionStatus::False);
    }
}
