//! Mode Auto on a network: when the operator sets another timing, and how that reaches the members.

use std::time::Duration;

use kvorum_api::{Condition, ConditionReason, ConditionStatus, ConditionType, TimingMode};

use super::model::World;

const HOUR: i64 = 3_600;

/// Three members in mode Auto that have measured this round trip for long enough.
fn on_a_network(round_trip_ms: u64) -> World {
    let mut world = World::settled(3);
    world.spec.timing.mode = TimingMode::Auto;
    world.round_trip = Duration::from_millis(round_trip_ms);
    world.together_for = None;
    world.wait(600);
    world
}

fn mismatch(world: &World) -> &Condition {
    let held = world.status.conditions.iter().find(|held| held.kind == ConditionType::TimingMismatch);
    held.expect("all conditions are there")
}

/// Heartbeat and election that were set.
fn set(world: &World) -> Option<(i32, i32)> {
    world.status.timing.as_ref().map(|set| (set.heartbeat_interval_ms, set.election_timeout_ms))
}

/// For what members are restarted until all is at rest, one after the other.
fn rolled(world: &mut World) -> Vec<String> {
    let story = world.settle();
    world.assert_at_rest();
    let restarted = story.iter().filter(|line| line.starts_with("stop "));
    restarted
        .filter_map(|line| Some(line.rsplit_once(" has an outdated spec.timing.")?.1.to_owned()))
        .collect()
}

#[test]
fn auto_raises_elections_first_and_lowers_heartbeats_first() {
    // The last one finds the first half everywhere and gets both at once.
    let two_goes = |first, second| [[first; 3].as_slice(), &[second; 2]].concat();
    let (heartbeats, elections) = ("heartbeatIntervalMs", "electionTimeoutMs");
    let mut world = on_a_network(400);
    assert_eq!(rolled(&mut world), two_goes(elections, heartbeats));
    assert_eq!(set(&world), Some((450, 4_500)));
    assert_eq!(mismatch(&world).reason, ConditionReason::TimingFits);

    world.round_trip = Duration::from_millis(1);
    world.wait(23 * HOUR);
    assert_eq!(rolled(&mut world), [""; 0], "once a day at most");
    world.wait(HOUR);
    let away = world.name(2);
    world.cut_off.insert(away);
    let _plan = world.reconcile(1.0, true);
    assert_eq!(set(&world), Some((450, 4_500)), "only while all are healthy");
    world.cut_off.clear();
    assert_eq!(rolled(&mut world), [""; 0], "only after a long look");
    world.wait(600);
    assert_eq!(rolled(&mut world), two_goes(heartbeats, elections));
    assert_eq!(set(&world), Some((100, 1_000)));
}

/// Also where what would suit is less than a factor of two away.
#[test]
fn auto_mends_every_timing_that_is_too_short() {
    for round_trip_ms in [101, 130, 149] {
        let mut world = on_a_network(round_trip_ms);
        let _plan = world.reconcile(1.0, true);
        assert_eq!(mismatch(&world).status, ConditionStatus::True);
        assert_eq!(rolled(&mut world).len(), 3, "{round_trip_ms} ms");
        assert_eq!(set(&world), Some((150, 1_500)), "{round_trip_ms} ms");
        assert_eq!(mismatch(&world).status, ConditionStatus::False);
    }
}
