//! Suspends changes while members reject the operator's credential.
//!
//! Such members still serve clients, so the failed requests are no reason to stop, replace or recover anything.

use super::action::wait;
use super::recover;
use super::restart::{self, is_restart};
use crate::auth;
use crate::effective::EffectiveSpec;
use crate::observed::Observed;
use crate::reason::Reason;
use crate::step::Plan;

/// Only restarts members that are not running. They load the current credential when they start.
pub(super) fn plan(effective: &EffectiveSpec, observed: &Observed) -> Option<Plan> {
    if !auth::is_locked_out(observed) {
        return None;
    }
    let restart = (!recover::is_under_way(observed)).then(|| restart::without_list(effective, observed));
    let reason = Reason::CredentialRejected { detail: auth::rejection_message(observed) };
    Some(restart.filter(is_restart).unwrap_or_else(|| wait(reason, None, None, None)))
}
