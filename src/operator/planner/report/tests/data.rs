//! Members that hold different data, as a condition.

use super::*;
use crate::observed::{Agreement, Compared, DataFault};

fn compared(agreement: Agreement) -> Option<Compared> {
    Some(Compared { agreement, detail: "at revision 17: db-0 holds hash a, db-1 holds hash b".to_owned() })
}

#[test]
fn a_member_that_steps_out_for_its_data_is_named_with_what_it_says() {
    let mut observed = look(&[]);
    let name = crate::MemberName::new("db", 2);
    let detail = "its data differ from what a majority holds: at revision 17".to_owned();
    observed.set_response(name, Response::Unusable { fault: DataFault::Corrupt, detail, position: None });
    let report = report_of(&observed);
    holds(&report, ConditionType::DataDiffers, ConditionStatus::True, ConditionReason::MemberCorrupt);
    let status = report.status.conditions.iter().find(|held| held.kind == ConditionType::DataDiffers);
    let status = &status.expect("it is there").message;
    assert_eq!(status, "db-2: its data differ from what a majority holds: at revision 17");
}

#[test]
fn members_that_differ_without_a_majority_need_a_person_and_nobody_is_replaced() {
    let mut observed = look(&[]);
    observed.compared = compared(Agreement::NoMajority);
    let report = report_of(&observed);
    for kind in [ConditionType::DataDiffers, ConditionType::Degraded] {
        holds(&report, kind, ConditionStatus::True, ConditionReason::NoMajority);
    }
    holds(&report, ConditionType::Ready, ConditionStatus::False, ConditionReason::NoMajority);
    holds(&report, ConditionType::Available, ConditionStatus::True, ConditionReason::QuorumHealthy);
    assert_eq!(report.status.operation, None, "nothing is done about it");

    // A new leader has not compared yet; then it has.
    observed.last_status = report.status;
    observed.compared = None;
    let report = report_of(&observed);
    holds(&report, ConditionType::DataDiffers, ConditionStatus::True, ConditionReason::NoMajority);
    observed.last_status = report.status;
    observed.compared = compared(Agreement::Agree);
    let report = report_of(&observed);
    holds(&report, ConditionType::DataDiffers, ConditionStatus::False, ConditionReason::Settled);
    holds(&report, ConditionType::Ready, ConditionStatus::True, ConditionReason::AsSpecified);
}

#[test]
fn a_comparison_that_finds_nothing_changes_no_status() {
    let mut observed = look(&[]);
    let before = report_of(&observed).status;
    observed.compared = compared(Agreement::Agree);
    assert_eq!(report_of(&observed).status, before);
}
