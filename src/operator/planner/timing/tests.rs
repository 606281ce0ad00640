use std::time::Duration;

use jiff::SignedDuration;
use kvorum_core::types::MemberId;

use super::*;
use crate::observed::{Measured, Observed};
use crate::report::tests::look;
use crate::settings::Settings;

fn timing(heartbeat: i32, election: i32) -> Timing {
    Timing { heartbeat_interval_ms: heartbeat, election_timeout_ms: election, ..Timing::default() }
}

fn pair(timing: &Timing) -> (i32, i32) {
    (timing.heartbeat_interval_ms, timing.election_timeout_ms)
}

/// Returns three members in mode Auto that have measured this round-trip time for long enough.
fn auto(round_trip_ms: u64) -> Observed {
    let mut observed = look(&[]);
    observed.spec.timing.mode = TimingMode::Auto;
    measure(&mut observed, round_trip_ms, 600);
    observed
}

fn measure(observed: &mut Observed, round_trip_ms: u64, seconds: u64) {
    let ids = 1..=3u64;
    let pairs = ids.clone().flat_map(|from| ids.clone().map(move |to| (from, to)));
    let measured = pairs.filter(|(from, to)| from != to).map(|(from, to)| Measured {
        from: MemberId(from),
        to: MemberId(to),
        round_trip: Duration::from_millis(round_trip_ms),
        measured_for: Duration::from_secs(seconds),
        clock_ahead_micros: 0,
        clock_error: Duration::ZERO,
    });
    observed.measured = measured.collect();
}

fn decided_pair(observed: &Observed, settled: bool) -> Option<(i32, i32)> {
    decided(observed, settled).map(|decided| (decided.heartbeat_interval_ms, decided.election_timeout_ms))
}

#[test]
fn suited_timing_is_between_etcds_defaults_and_the_schema_limit() {
    for (millis, heartbeat, election) in [
        (0, 100, 1_000),
        (1, 100, 1_000),
        (99, 100, 1_000),
        (101, 150, 1_500),
        (163, 200, 2_000),
        (60_000, 10_000, 50_000),
    ] {
        assert_eq!(pair(&suited(Duration::from_millis(millis))), (heartbeat, election), "{millis} ms");
    }
}

#[test]
fn suited_timing_has_no_mismatch() {
    for millis in (0..5_000).step_by(7) {
        let mut observed = auto(0);
        measure(&mut observed, millis, 600);
        let suited = suited(Duration::from_millis(millis));
        assert_eq!(mismatch(&suited, &observed), None, "{millis} ms");
        assert!(suited.heartbeat_interval_ms * ELECTION_HEARTBEATS_MIN <= suited.election_timeout_ms);
    }
}

#[test]
fn auto_fixes_a_mismatch_and_otherwise_ignores_small_changes() {
    assert_eq!(decided_pair(&auto(99), true), None);
    assert_eq!(decided_pair(&auto(101), true), Some((150, 1_500)));
    assert_eq!(decided_pair(&auto(190), true), Some((200, 2_000)));
    for (round_trip_ms, expected) in [(101, None), (99, Some((100, 1_000)))] {
        let mut long = auto(round_trip_ms);
        long.spec.timing.heartbeat_interval_ms = 200;
        long.spec.timing.election_timeout_ms = 2_000;
        assert_eq!(decided_pair(&long, true), expected, "{round_trip_ms} ms");
    }
    let mut fixed = auto(190);
    fixed.spec.timing.mode = TimingMode::Fixed;
    assert_eq!(decided_pair(&fixed, true), None);
}

#[test]
fn auto_waits_for_a_ready_cluster_and_complete_measurements() {
    assert_eq!(decided_pair(&auto(190), false), None);
    let mut young = auto(190);
    measure(&mut young, 190, 599);
    assert_eq!(decided_pair(&young, true), None);
    let mut partial = auto(190);
    partial.measured.pop();
    assert_eq!(decided_pair(&partial, true), None);
}

#[test]
fn auto_changes_at_most_once_a_day() {
    let mut observed = auto(190);
    observed.last_status.timing = decided(&observed, true);
    measure(&mut observed, 2, 600);
    observed.now += SignedDuration::from_hours(23);
    assert_eq!(decided_pair(&observed, true), Some((200, 2_000)));
    observed.now += SignedDuration::from_hours(1);
    assert_eq!(decided_pair(&observed, true), Some((100, 1_000)));
    assert_eq!(pair(&wanted(&observed)), (200, 2_000));
}

/// Restarts one member at a time with the staged timing until nothing changes. Returns the timings at each step.
fn rolling_update(mut running: Vec<Timing>, to: &Timing) -> Vec<Vec<(i32, i32)>> {
    let mut observed = look(&[]);
    observed.spec.timing = to.clone();
    let mut steps = vec![running.iter().map(pair).collect::<Vec<_>>()];
    loop {
        for (member, timing) in observed.members.values_mut().zip(&running) {
            let spec = kvorum_api::KvorumClusterSpec { timing: timing.clone(), ..observed.spec.clone() };
            member.pod.as_mut().unwrap().settings = Settings::of(&spec);
        }
        let next = staged(&observed);
        let Some(behind) = running.iter_mut().find(|timing| pair(timing) != pair(&next)) else {
            return steps;
        };
        *behind = next;
        steps.push(running.iter().map(pair).collect());
        assert!(steps.len() < 20, "{steps:?}");
    }
}

#[test]
fn no_heartbeat_is_ever_too_long_for_another_members_election() {
    let values = [
        timing(100, 500),
        timing(100, 1_000),
        timing(200, 1_000),
        timing(500, 5_000),
        timing(1_000, 5_000),
        timing(10_000, 50_000),
    ];
    for from in &values {
        for to in &values {
            let steps = rolling_update(vec![from.clone(); 3], to);
            assert!(
                steps.last().unwrap().iter().all(|timing| *timing == pair(to)),
                "{from:?} {to:?} {steps:?}"
            );
            for step in &steps {
                let heartbeat = step.iter().map(|timing| timing.0).max().unwrap();
                let election = step.iter().map(|timing| timing.1).min().unwrap();
                assert!(heartbeat * ELECTION_HEARTBEATS_MIN <= election, "{from:?} {to:?} {steps:?}");
            }
        }
    }
}

#[test]
fn elections_go_up_first_and_heartbeats_come_down_first() {
    let up = rolling_update(vec![timing(100, 1_000); 3], &timing(500, 5_000));
    assert_eq!(up[1], [(100, 5_000), (100, 1_000), (100, 1_000)]);
    assert_eq!(up[4], [(500, 5_000), (100, 5_000), (100, 5_000)]);
    assert_eq!(up.len(), 7);
    let down = rolling_update(vec![timing(500, 5_000); 3], &timing(100, 1_000));
    assert_eq!(down[1], [(100, 5_000), (500, 5_000), (500, 5_000)]);
    assert_eq!(down.len(), 7);
}

#[test]
fn a_compatible_change_needs_one_rolling_update() {
    assert_eq!(rolling_update(vec![timing(100, 1_000); 3], &timing(100, 2_000)).len(), 4);
    assert_eq!(rolling_update(vec![timing(100, 1_000); 3], &timing(200, 2_000)).len(), 4);
}

#[test]
fn desired_timing_may_change_during_a_rolling_update() {
    let half_up = vec![timing(500, 5_000), timing(100, 5_000), timing(100, 5_000)];
    let steps = rolling_update(half_up, &timing(100, 1_000));
    assert_eq!(steps.last().unwrap(), &[(100, 1_000); 3]);
}
