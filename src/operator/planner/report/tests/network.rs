//! The ClockSkew and TimingMismatch conditions.

use std::time::Duration;

use kvorum_api::{ConditionReason, ConditionStatus, ConditionType, TimingMode};
use kvorum_core::types::MemberId;

use super::{assert_condition, look, report_of};
use crate::Report;
use crate::observed::{Measured, Observed};
use crate::timing;

/// Sets the measurements between all three members. `ahead` has each member's clock offset in milliseconds.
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
    let condition = report.status.conditions.iter().find(|condition| condition.kind == kind);
    condition.map(|condition| condition.message.clone()).unwrap_or_default()
}

const MILLI: Duration = Duration::from_millis(1);

#[test]
fn clock_skew_names_the_members_and_the_offset() {
    let mut observed = look(&[]);
    measured(&mut observed, MILLI, [0, 3_700, 0]);
    let report = report_of(&observed);
    assert_condition(&report, ConditionType::ClockSkew, ConditionStatus::True, ConditionReason::ClocksDiffer);
    assert_eq!(
        message(&report, ConditionType::ClockSkew),
        "the clock of db-1 is 3 s ahead of db-0, the clock of db-1 is 3 s ahead of db-2"
    );
    // Clock skew does not make the cluster unready.
    assert_condition(&report, ConditionType::Ready, ConditionStatus::True, ConditionReason::AsSpecified);
}

#[test]
fn a_slow_drift_does_not_change_the_message() {
    let mut observed = look(&[]);
    let messages: std::collections::BTreeSet<_> = (3_600_000..3_630_000)
        .step_by(1_000)
        .map(|ahead| {
            measured(&mut observed, MILLI, [0, ahead, 0]);
            message(&report_of(&observed), ConditionType::ClockSkew)
        })
        .collect();
    assert_eq!(messages.len(), 1, "{messages:?}");
}

#[test]
fn the_measurement_error_does_not_count_as_skew() {
    let mut observed = look(&[]);
    measured(&mut observed, Duration::from_secs(1), [0, 1_400, 0]);
    let report = report_of(&observed);
    assert_condition(&report, ConditionType::ClockSkew, ConditionStatus::False, ConditionReason::ClocksAgree);
}

#[test]
fn clock_skew_has_hysteresis() {
    let mut observed = look(&[]);
    for (skew, is_raised) in
        [(900, false), (1_100, true), (900, true), (600, true), (400, false), (900, false)]
    {
        measured(&mut observed, MILLI, [0, 0, -skew]);
        let report = report_of(&observed);
        let status = if is_raised { ConditionStatus::True } else { ConditionStatus::False };
        let reason = if is_raised { ConditionReason::ClocksDiffer } else { ConditionReason::ClocksAgree };
        assert_condition(&report, ConditionType::ClockSkew, status, reason);
        observed.last_status = report.status;
    }
    measured(&mut observed, MILLI, [0, 0, 5_000]);
    observed.last_status = report_of(&observed).status;
    observed.measured.clear();
    assert_eq!(
        report_of(&observed).status,
        observed.last_status,
        "the condition stays without new measurements"
    );
}

#[test]
fn a_timing_mismatch_suggests_values() {
    let mut observed = look(&[]);
    measured(&mut observed, Duration::from_millis(99), [0; 3]);
    let report = report_of(&observed);
    assert_condition(
        &report,
        ConditionType::TimingMismatch,
        ConditionStatus::False,
        ConditionReason::TimingFits,
    );
    measured(&mut observed, Duration::from_millis(163), [0; 3]);
    let report = report_of(&observed);
    assert_condition(
        &report,
        ConditionType::TimingMismatch,
        ConditionStatus::True,
        ConditionReason::HeartbeatTooShort,
    );
    assert_eq!(
        message(&report, ConditionType::TimingMismatch),
        "peer round-trip latency is up to 170 ms, too high for a heartbeat interval of 100 ms and an \
         election timeout of 1000 ms: in spec.timing, set heartbeatIntervalMs 200 and electionTimeoutMs \
         2000, or mode Auto"
    );
    observed.spec.timing.heartbeat_interval_ms = 200;
    let report = report_of(&observed);
    assert_condition(
        &report,
        ConditionType::TimingMismatch,
        ConditionStatus::True,
        ConditionReason::ElectionTooShort,
    );
    observed.spec.timing.election_timeout_ms = 2_000;
    let report = report_of(&observed);
    assert_condition(
        &report,
        ConditionType::TimingMismatch,
        ConditionStatus::False,
        ConditionReason::TimingFits,
    );
}

/// In mode Auto, the values in the spec may not be in effect, so advice to edit them would not help.
#[test]
fn mode_auto_reports_the_values_that_it_will_set() {
    let mut observed = look(&[]);
    observed.spec.timing.mode = TimingMode::Auto;
    measured(&mut observed, Duration::from_millis(130), [0; 3]);
    let text = message(&report_of(&observed), ConditionType::TimingMismatch);
    assert!(text.contains("1000 ms: mode Auto sets 150 and 1500 ms after"), "{text}");
}

/// The comparison ignores line breaks.
#[test]
fn the_docs_show_the_actual_messages() {
    let words = |text: &str| text.split_whitespace().collect::<Vec<_>>().join(" ");
    let page = words(include_str!("../../../../../docs/fix/slow.md"));
    let mut observed = look(&[]);
    measured(&mut observed, Duration::from_millis(155), [0, 0, 4_200]);
    for condition in report_of(&observed).status.conditions {
        if matches!(condition.kind, ConditionType::ClockSkew | ConditionType::TimingMismatch) {
            let text = format!(
                "{:?}={:?} {:?}: {}",
                condition.kind, condition.status, condition.reason, condition.message
            );
            assert!(page.contains(&text), "{text}");
        }
    }
    observed.spec.timing.mode = TimingMode::Auto;
    let text = message(&report_of(&observed), ConditionType::TimingMismatch);
    let (_, remedy) = text.rsplit_once(": ").expect("the message has a remedy");
    assert!(page.contains(remedy), "{remedy}");
    let suited = timing::suited(Duration::from_millis(155));
    let heartbeat = suited.heartbeat_interval_ms;
    let election = suited.election_timeout_ms;
    let command = format!("\"heartbeatIntervalMs\":{heartbeat},\"electionTimeoutMs\":{election}}}");
    assert!(page.contains(&command), "{command}");
}

#[test]
fn good_first_measurements_do_not_change_the_status() {
    let mut observed = look(&[]);
    observed.last_status = report_of(&observed).status;
    measured(&mut observed, MILLI, [0; 3]);
    assert_eq!(report_of(&observed).status, observed.last_status);
}

#[test]
fn latency_is_ignored_in_the_first_minute() {
    let mut observed = look(&[]);
    measured(&mut observed, Duration::from_millis(500), [0; 3]);
    let check = |seconds, reason| {
        let mut observed = observed.clone();
        observed.measured.iter_mut().for_each(|pair| pair.measured_for = Duration::from_secs(seconds));
        let status = if reason == ConditionReason::TimingFits {
            ConditionStatus::False
        } else {
            ConditionStatus::True
        };
        assert_condition(&report_of(&observed), ConditionType::TimingMismatch, status, reason);
    };
    check(59, ConditionReason::TimingFits);
    check(60, ConditionReason::HeartbeatTooShort);
}

#[test]
fn both_conditions_are_unknown_if_no_member_responds() {
    let mut observed = look(&[]);
    observed.clear_responses();
    let report = report_of(&observed);
    assert_condition(&report, ConditionType::ClockSkew, ConditionStatus::Unknown, ConditionReason::StaleView);
    assert_condition(
        &report,
        ConditionType::TimingMismatch,
        ConditionStatus::Unknown,
        ConditionReason::StaleView,
    );
}
