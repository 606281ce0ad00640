//! How copied volumes show in the conditions.

use kvorum_api::ConditionStatus::{False, True};
use kvorum_api::{ConditionReason, ConditionType};

use crate::assess::assess;
use crate::condition::Verdict;
use crate::observed::Observed;
use crate::reason::Reason;
use crate::step::Plan;

/// Names the cause in the conditions that would report a lost quorum or an unreachable network.
pub(super) fn adjust(
    observed: &Observed,
    plan: Option<&Plan>,
    kind: ConditionType,
    verdict: Verdict,
) -> Verdict {
    let may_hide_cause = |plan: &&Plan| !matches!(plan.reason, Reason::Hibernated | Reason::Deleting);
    let Some((origin, plan)) = observed.copy_origin().zip(plan.filter(may_hide_cause)) else {
        return verdict;
    };
    let status = match kind {
        ConditionType::Ready | ConditionType::Available | ConditionType::QuorumLost => False,
        ConditionType::Degraded => True,
        _ => return verdict,
    };
    let mut message = Reason::Copied { origin: origin.to_owned() }.to_string();
    if matches!(plan.reason, Reason::FileRestore { .. } | Reason::UnsafeFileRestore { .. }) {
        message += &format!("; {}", plan.reason);
    }
    let action = plan.waiting_on.as_ref().and_then(|waiting_on| waiting_on.manual_action());
    message.extend(action.map(|action| format!("; {action}")));
    if assess(observed).origin().migration().is_some() {
        message +=
            "; an independent copy continues an unfinished migration in spec.bootstrap, with the same source";
    }
    Verdict::new(status, ConditionReason::CopiedVolumes, message)
}
