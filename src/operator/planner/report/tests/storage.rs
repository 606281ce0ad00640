//! The reported size and the warning before the space quota is reached.

use super::*;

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
        for (name, answer) in &mut observed.answers {
            if let Answer::Told(member) = answer {
                member.used_bytes = used;
                member.quota_bytes = if name.ordinal() == 1 { 10_000 } else { 20_000 };
            }
        }
        let report = told_of(&observed);
        assert_eq!(report.status.storage.map(|usage| usage.used_bytes), Some(reported));
        assert_eq!(report.status == observed.status, used != reported, "{used}");
        assert_eq!(report.warnings(&observed.status).len(), warnings, "{used}");
        let mut reasons = report.status.conditions.iter().map(|condition| condition.reason);
        assert_eq!(reasons.any(|reason| reason == ConditionReason::QuotaNearlyFull), is_raised, "{used}");
        holds(&report, ConditionType::Ready, ConditionStatus::True, ConditionReason::AsSpecified);
        observed.status = report.status;
    }
    observed.answers.clear();
    assert_eq!(told_of(&observed).status.storage, observed.status.storage);
}
