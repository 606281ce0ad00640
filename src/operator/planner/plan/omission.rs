//! Stops all work while the spec omits a section that protects the data. See [`crate::assess::Protections`].

use kvorum_api::NextAction;

use super::action::wait;
use crate::advice::Advice;
use crate::observed::Observed;
use crate::protection::{advise, describe_omission};
use crate::reason::Reason;
use crate::step::Plan;

/// Waits until the spec sets or disables each omitted section.
pub(super) fn plan(observed: &Observed) -> Option<Plan> {
    let reason = Reason::ProtectionOmitted { detail: describe_omission(observed)? };
    let advice = Advice::Reported { action: NextAction::StateProtection, message: advise(observed) };
    Some(wait(reason, Some(advice.into()), None, None))
}
