//! Clocks that differ and timings that do not fit, as users are told.

use std::time::Duration;

use kvorum_api::{ConditionReason, ConditionStatus, ConditionType, TimingMode};
use kvorum_core::types::MemberId;

use super::{holds, look, report_of};
use crate::Report;
use crate::observed::{Measured, Observed};
use crate::timing;

/// All pairs of three members; the clock of each is `ahead` of the first one's, in milliseconds.
fn measured(observed: &mut Observed, round_trip: Duration, ahead: [i64; 3]) {
    let ids = 1..=3u64;
    let pairs = ids.clone().flat_map(|from| ids.clone().map(move |to| (from, to)));
    let measured = pairs.filter(|(from, to)| from != to).map(|(from, to)| Measured {
        from: MemberId(from),
        to: MemberId(to),
        round_trip,
        measured_for: Duration::from_secs(600),
        clock_ahead_micros: 1_000 * (ahead[to as usize - 1] - ahead[from as usize - 1]),
        clock_error: round_trip / 2,
    });
    observed.measured = measured.collect();
}

fn message(report: &Report, kind: ConditionType) -> String {
    let held = report.status.conditions.iter().find(|held| held.kind == kind);
    held.map(|held| held.message.clone()).unwrap_or_default()
}

const MILLI: Duration = Duration::from_millis(1);

#[test]
fn a_clock_that_is_off_is_named_with_its_difference() {
    let mut observed = look(&[]);
    measured(&mut observed, MILLI, [0, 3_700, 0]);
    let report = report_of(&observed);
    holds(&report, ConditionType::ClockSkew, ConditionStatus::True, ConditionReason::ClocksDiffer);
    assert_eq!(
        message(&report, ConditionType::ClockSkew),
        "the clock of db-1 is 3 s ahead of db-0, the clock of db-1 is 3 s ahead of db-2"
    );
    // It is no reason to call the cluster unready.
    holds(&report, ConditionType::Ready, ConditionStatus::True, ConditionReason::AsSpecified);
}

#[test]
fn a_clock_that_drifts_writes_no_status_at_every_look() {
    let mut observed = look(&[]);
    let said: std::collections::BTreeSet<_> = (3_600_000..3_630_000)
        .step_by(1_000)
        .map(|ahead| {
            measured(&mut observed, MILLI, [0, ahead, 0]);
            message(&report_of(&observed), ConditionType::ClockSkew)
        })
        .collect();
    assert_eq!(said.len(), 1, "{said:?}");
}

#[test]
fn what_the_network_may_have_cost_is_no_difference() {
    let mut observed = look(&[]);
    measured(&mut observed, Duration::from_secs(1), [0, 1_400, 0]);
    let report = report_of(&observed);
    holds(&report, ConditionType::ClockSkew, ConditionStatus::False, ConditionReason::ClocksAgree);
}

#[test]
fn clocks_that_come_together_are_told_of_until_they_are_near() {
    let mut observed = look(&[]);
    for (apart, reported) in
        [(900, false), (1_100, true), (900, true), (600, true), (400, false), (900, false)]
    {
        measured(&mut observed, MILLI, [0, 0, -apart]);
        let report = report_of(&observed);
        let status = if reported { ConditionStatus::True } else { ConditionStatus::False };
        let reason = if reported { ConditionReason::ClocksDiffer } else { ConditionReason::ClocksAgree };
        holds(&report, ConditionType::ClockSkew, status, reason);
        observed.last_status = report.status;
    }
    measured(&mut observed, MILLI, [0, 0, 5_000]);
    observed.last_status = report_of(&observed).status;
    observed.measured.clear();
    assert_eq!(report_of(&observed).status, observed.last_status, "nobody has measured anything else");
}

#[test]
fn a_network_that_is_too_slow_for_the_timing_is_told_with_what_would_suit() {
    let mut observed = look(&[]);
    measured(&mut observed, Duration::from_millis(99), [0; 3]);
    let report = report_of(&observed);
    holds(&report, ConditionType::TimingMismatch, ConditionStatus::False, ConditionReason::TimingFits);
    measured(&mut observed, Duration::from_millis(163), [0; 3]);
    let report = report_of(&observed);
    holds(&report, ConditionType::TimingMismatch, ConditionStatus::True, ConditionReason::HeartbeatTooShort);
    assert_eq!(
        message(&report, ConditionType::TimingMismatch),
        "peer round-trip latency is up to 170 ms, too high for a heartbeat interval of 100 ms and an \
         election timeout of 1000 ms: in spec.timing, set heartbeatIntervalMs 200 and electionTimeoutMs \
         2000, or mode Auto"
    );
    observed.spec.timing.heartbeat_interval_ms = 200;
    let report = report_of(&observed);
    holds(&report, ConditionType::TimingMismatch, ConditionStatus::True, ConditionReason::ElectionTooShort);
    observed.spec.timing.election_timeout_ms = 2_000;
    let report = report_of(&observed);
    holds(&report, ConditionType::TimingMismatch, ConditionStatus::False, ConditionReason::TimingFits);
}

/// In mode Auto the values of the spec may not be the ones that hold, and to edit them would do nothing.
#[test]
fn mode_auto_tells_what_it_is_about_to_do() {
    let mut observed = look(&[]);
    observed.spec.timing.mode = TimingMode::Auto;
    measured(&mut observed, Duration::from_millis(130), [0; 3]);
    let status = message(&report_of(&observed), ConditionType::TimingMismatch);
    assert!(status.contains("1000 ms: mode Auto sets 150 and 1500 ms after"), "{status}");
}

/// But for where lines break.
#[test]
fn the_page_on_clocks_and_timing_shows_what_is_told() {
    let words = |text: &str| text.split_whitespace().collect::<Vec<_>>().join(" ");
    let page = words(include_str!("../../../../../docs/operations/clocks-and-timing.md"));
    let mut observed = look(&[]);
    measured(&mut observed, Duration::from_millis(155), [0, 0, 4_200]);
    for held in report_of(&observed).status.conditions {
        if matches!(held.kind, ConditionType::ClockSkew | ConditionType::TimingMismatch) {
            let status = format!("{:?}={:?} {:?}: {}", held.kind, held.status, held.reason, held.message);
            assert!(page.contains(&status), "{status}");
        }
    }
    observed.spec.timing.mode = TimingMode::Auto;
    let status = message(&report_of(&observed), ConditionType::TimingMismatch);
    let (_, way_out) = status.rsplit_once(": ").expect("it names a way out");
    assert!(page.contains(way_out), "{way_out}");
    let suited = timing::suited(Duration::from_millis(155));
    let (heartbeat, election) = (suited.heartbeat_interval_ms, suited.election_timeout_ms);
    let command = format!("\"heartbeatIntervalMs\":{heartbeat},\"electionTimeoutMs\":{election}}}");
    assert!(page.contains(&command), "{command}");
}

#[test]
fn the_first_measurements_are_no_news_where_all_is_well() {
    let mut observed = look(&[]);
    observed.last_status = report_of(&observed).status;
    measured(&mut observed, MILLI, [0; 3]);
    assert_eq!(report_of(&observed).status, observed.last_status);
}

#[test]
fn members_that_have_just_started_are_not_taken_for_distant_ones() {
    let mut observed = look(&[]);
    measured(&mut observed, Duration::from_millis(500), [0; 3]);
    let reported = |seconds, reason| {
        let mut observed = observed.clone();
        observed.measured.iter_mut().for_each(|pair| pair.measured_for = Duration::from_secs(seconds));
        let status = if reason == ConditionReason::TimingFits {
            ConditionStatus::False
        } else {
            ConditionStatus::True
        };
        holds(&report_of(&observed), ConditionType::TimingMismatch, status, reason);
    };
    reported(59, ConditionReason::TimingFits);
    reported(60, ConditionReason::HeartbeatTooShort);
}

#[test]
fn where_nobody_tells_of_others_nothing_is_claimed() {
    let mut observed = look(&[]);
    observed.clear_responses();
    let report = report_of(&observed);
    holds(&report, ConditionType::ClockSkew, ConditionStatus::Unknown, ConditionReason::StaleView);
    holds(&report, ConditionType::TimingMismatch, ConditionStatus::Unknown, ConditionReason::StaleView);
}
