//! The DataDiffers condition.

use super::*;
use crate::observed::{Agreement, Compared, DataFault};

fn compared(agreement: Agreement) -> Option<Compared> {
    Some(Compared { agreement, detail: "at revision 17: db-0 holds hash a, db-1 holds hash b".to_owned() })
}

#[test]
fn a_corrupt_member_is_named_with_its_explanation() {
    let mut observed = look(&[]);
    let name = crate::MemberName::new("db", 2);
    let detail = "its data differ from what a majority holds: at revision 17".to_owned();
    observed.set_response(name, Response::Unusable { fault: DataFault::Corrupt, detail, position: None });
    let report = report_of(&observed);
    assert_condition(
        &report,
        ConditionType::DataDiffers,
        ConditionStatus::True,
        ConditionReason::MemberCorrupt,
    );
    let condition =
        report.status.conditions.iter().find(|condition| condition.kind == ConditionType::DataDiffers);
    let message = &condition.expect("the condition exists").message;
    assert_eq!(message, "db-2: its data differ from what a majority holds: at revision 17");
}

#[test]
fn no_member_is_replaced_if_no_majority_agrees_on_the_data() {
    let mut observed = look(&[]);
    observed.compared = compared(Agreement::NoMajority);
    let report = report_of(&observed);
    for kind in [ConditionType::DataDiffers, ConditionType::Degraded] {
        assert_condition(&report, kind, ConditionStatus::True, ConditionReason::NoMajority);
    }
    assert_condition(&report, ConditionType::Ready, ConditionStatus::False, ConditionReason::NoMajority);
    assert_condition(
        &report,
        ConditionType::Available,
        ConditionStatus::True,
        ConditionReason::QuorumHealthy,
    );
    assert_eq!(report.status.operation, None, "the operator takes no action");

    // The condition stays until a new leader has run a corruption check.
    observed.last_status = report.status;
    observed.compared = None;
    let report = report_of(&observed);
    assert_condition(&report, ConditionType::DataDiffers, ConditionStatus::True, ConditionReason::NoMajority);
    observed.last_status = report.status;
    observed.compared = compared(Agreement::Agree);
    let report = report_of(&observed);
    assert_condition(&report, ConditionType::DataDiffers, ConditionStatus::False, ConditionReason::Settled);
    assert_condition(&report, ConditionType::Ready, ConditionStatus::True, ConditionReason::AsSpecified);
}

#[test]
fn a_comparison_that_finds_nothing_changes_no_status() {
    let mut observed = look(&[]);
    let before = report_of(&observed).status;
    observed.compared = compared(Agreement::Agree);
    assert_eq!(report_of(&observed).status, before);
}
