//! The reported size and the warning before the space quota is reached.

use kvorum_api::AutoGrowStatus;
use kvorum_core::space::{Forecast, Limit, Usage};

use super::*;
use crate::observed::{Growth, MemberSpace};

#[test]
fn size_and_warning_change_only_beyond_their_margins() {
    let mut observed = look(&[]);
    for (used, reported, is_raised, warnings) in [
        (5_000, 5_000, false, 0),
        (5_099, 5_000, false, 0),
        (4_901, 5_000, false, 0),
        (7_900, 7_900, false, 0),
        (8_000, 8_000, true, 1),
        (9_000, 9_000, true, 0),
        (7_500, 7_500, true, 0),
        (7_400, 7_400, false, 0),
    ] {
        for (name, response) in observed.responses_mut() {
            if let Response::Running(member) = response {
                member.used_bytes = used;
                member.quota_bytes = if name.ordinal() == 1 { 10_000 } else { 20_000 };
            }
        }
        let report = report_of(&observed);
        assert_eq!(report.status.storage.map(|usage| usage.used_bytes), Some(reported));
        assert_eq!(report.status == observed.last_status, used != reported, "{used}");
        assert_eq!(report.warnings(&observed.last_status).len(), warnings, "{used}");
        let mut reasons = report.status.conditions.iter().map(|condition| condition.reason);
        assert_eq!(reasons.any(|reason| reason == ConditionReason::QuotaNearlyFull), is_raised, "{used}");
        assert_condition(&report, ConditionType::Ready, ConditionStatus::True, ConditionReason::AsSpecified);
        observed.last_status = report.status;
    }
    observed.clear_responses();
    assert_eq!(report_of(&observed).status.storage, observed.last_status.storage);
}

fn filled(limit: Limit, used_bytes: u64, history_bytes: u64, forecast: Forecast) -> Observed {
    let mut observed = look(&[]);
    let usage = Usage { limit, limit_bytes: 100, used_bytes, history_bytes, forecast };
    let limits = vec![Usage { limit: Limit::Quota, limit_bytes: 10_000, ..usage }, usage];
    observed.state_mut(&observed.member_name(1)).space =
        Some(MemberSpace { limits, quota_alarms: Vec::new() });
    observed
}

#[test]
fn the_advice_fits_the_tightest_limit_and_what_fills_it() {
    let steady = Forecast::Steady;
    let soon = Forecast::FullInSeconds(86_400);
    for (limit, used, history, forecast, retention, advice) in [
        (Limit::Memory, 85, 80, steady, "8h", Some("limits.memory, or set spec.autoCompaction.minRetention")),
        (Limit::Disk, 85, 5, steady, "8h", Some("live keys take most of it, so raise spec.storage.size")),
        (Limit::Memory, 15, 12, soon, "0", Some("kubectl patch kvc db -n prod")),
        (Limit::Quota, 55, 52, steady, "0s", Some("kubectl patch kvc db -n prod")),
        (Limit::Memory, 15, 12, steady, "0", None),
        (Limit::Memory, 70, 65, soon, "8h", None),
    ] {
        let mut observed = filled(limit, used, history, forecast);
        observed.spec.auto_compaction.retention = retention.to_owned();
        let status = report_of(&observed).status;
        assert_eq!(status.capacity.unwrap().full_time.is_some(), forecast == soon);
        let message = status.next_step.map(|step| step.message);
        assert_eq!(message.is_some(), advice.is_some(), "{message:?}");
        assert!(message.iter().zip(advice).all(|(message, advice)| message.contains(advice)), "{message:?}");
    }
}

#[test]
fn without_auto_grow_only_the_alarm_of_the_quota_is_disarmed_and_only_with_room() {
    for (is_of_quota, used, disarms) in [(true, 50, true), (true, 95, false), (false, 50, false)] {
        let mut observed = filled(Limit::Memory, used, 0, Forecast::Steady);
        let name = observed.member_name(1);
        let Some(Response::Running(member)) = observed.response_mut(&name) else { unreachable!() };
        member.no_space = true;
        let id = member.member;
        observed.state_mut(&name).space.as_mut().unwrap().quota_alarms.extend(is_of_quota.then_some(id));
        assert_eq!(crate::space::decide(&observed).disarm, disarms);
    }
}

#[test]
fn while_puts_fail_the_advice_helps_at_once() {
    for (used, advice) in [(99, "`kubectl kvorum ctl db -n prod -- compaction 7`"), (20, "about to disarm")] {
        let mut observed = filled(Limit::Quota, used, used, Forecast::FullInSeconds(3_000));
        for (_, response) in observed.responses_mut() {
            let Response::Running(member) = response else { unreachable!() };
            (member.no_space, member.revision) = (true, 7);
        }
        let ids: Vec<_> = observed.running().map(|(_, status)| status.member).collect();
        observed
            .states_mut()
            .filter_map(|state| state.space.as_mut())
            .for_each(|space| space.quota_alarms.extend(&ids));
        let status = report_of(&observed).status;
        assert_eq!(status.capacity.unwrap().full_time.unwrap().0 <= observed.now, used == 99);
        let message = status.next_step.unwrap().message;
        assert!(message.contains(advice), "{message}");
    }
}

#[test]
fn a_pending_size_names_the_field_that_requested_it() {
    for (declared, grown, cause) in [
        ("5Gi", None, r#"spec.storage.size "5Gi""#),
        ("5Gi", Some("10Gi"), r#"status.autoGrow.size "10Gi""#),
        ("20Gi", Some("10Gi"), r#"spec.storage.size "20Gi""#),
    ] {
        let mut observed = look(&[]);
        observed.spec.storage.size = declared.to_owned();
        observed.last_status.auto_grow =
            grown.map(|size| AutoGrowStatus { size: Some(size.to_owned()), ..AutoGrowStatus::default() });
        let name = observed.member_name(1);
        observed.volume_mut(&name).unwrap().smaller = Some(Growth::Growing);

        let report = report_of(&observed);
        assert_condition(&report, ConditionType::Ready, ConditionStatus::False, ConditionReason::Maintaining);
        let ready = report.status.conditions.iter().find(|condition| condition.kind == ConditionType::Ready);
        assert_eq!(ready.unwrap().message, format!("{cause} is not yet applied to db-1"));
    }
}
