//! Whether members are known to hold different data, as a condition.

use kvorum_api::{ConditionReason, ConditionStatus};

use crate::condition::Verdict;
use crate::observed::{Agreement, DataFault, Observed, Response};

/// Which members hold something else than the rest.
pub(super) fn data_differs(observed: &Observed) -> Verdict {
    let differs = |reason, message: String| Verdict::new(ConditionStatus::True, reason, message);
    let unfit = observed.responses().find_map(|(member, response)| match response {
        Response::Unusable { fault: DataFault::Corrupt, detail, .. } => Some(format!("{member}: {detail}")),
        _ => None,
    });
    if let Some(message) = unfit {
        return differs(ConditionReason::MemberCorrupt, message);
    }
    match &observed.compared {
        Some(status) => match status.agreement {
            Agreement::Agree => {}
            Agreement::Differ => return differs(ConditionReason::MemberCorrupt, status.detail.clone()),
            Agreement::NoMajority => return differs(ConditionReason::NoMajority, status.detail.clone()),
        },
        // A new leader has yet to look.
        None => {
            if let Some(before) = observed.memory().conditions.dispute() {
                return before.into();
            }
        }
    }
    // The same before the first comparison and after each: a steady cluster writes no status.
    let message = "no data inconsistency detected".to_owned();
    Verdict::new(ConditionStatus::False, ConditionReason::Settled, message)
}
