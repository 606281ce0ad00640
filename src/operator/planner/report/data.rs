//! The DataDiffers condition.

use kvorum_api::{Condition, ConditionReason, ConditionStatus, ConditionType, KvorumClusterStatus};

use crate::condition::{Conditions, Verdict};
use crate::observed::{Agreement, DataFault, Observed, Response};

const DISPUTED: &str =
    "the last check found that the members hold different data, and that no majority agrees";

/// Returns the condition that says that members hold different data and no majority agrees.
pub(super) fn dispute(status: &KvorumClusterStatus) -> Option<&Condition> {
    let condition = Conditions(&status.conditions).get(ConditionType::DataDiffers);
    condition.filter(|condition| condition.reason == ConditionReason::NoMajority)
}

/// Reports the members whose data is corrupt or differs from that of the others.
pub(super) fn data_differs(observed: &Observed) -> Verdict {
    let differs = |reason, message: String| Verdict::new(ConditionStatus::True, reason, message);
    let corrupt = observed.responses().find_map(|(member, response)| match response {
        Response::Unusable { fault: DataFault::Corrupt, detail, .. } => Some(format!("{member}: {detail}")),
        _ => None,
    });
    if let Some(message) = corrupt {
        return differs(ConditionReason::MemberCorrupt, message);
    }
    match &observed.compared {
        Some(compared) => match compared.agreement {
            Agreement::Agree => {}
            Agreement::Differ => return differs(ConditionReason::MemberCorrupt, compared.detail.clone()),
            Agreement::NoMajority => return differs(ConditionReason::NoMajority, compared.detail.clone()),
        },
        // A new leader has not run a corruption check yet, so a dispute stands.
        None if observed.data_are_disputed() => {
            let message = dispute(&observed.last_status).map_or(DISPUTED, |before| &before.message);
            return differs(ConditionReason::NoMajority, message.to_owned());
        }
        None => {}
    }
    // The message is the same before and after a check that passes, so a steady cluster causes no writes.
    let message = "no data inconsistency detected".to_owned();
    Verdict::new(ConditionStatus::False, ConditionReason::Settled, message)
}
