//! Handles initial members that refuse to bootstrap. No grant is issued meanwhile, so the other members cannot bootstrap
//! either.

use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use kvorum_api::OperationKind;

use super::attempt::Attempt;
use crate::advice::Advice;
use crate::effective::EffectiveSpec;
use crate::names::MemberName;
use crate::observed::{BootstrapStage, Observed, Response, TokenState, Uninitialized};
use crate::plan::action::{act, wait};
use crate::reason::{Reason, Refusal, WaitingOn};
use crate::step::{Basis, PeerDiscovery, Plan, Step};

/// The delay before a member is restarted after a refusal that may be temporary.
const RETRY_AFTER: SignedDuration = SignedDuration::from_secs(60);

/// Returns the kind of the member's refusal and its explanation, if it refuses to bootstrap.
pub(super) fn refusal_of(observed: &Observed, name: &MemberName) -> Option<(Refusal, String)> {
    match observed.response(name)? {
        Response::Uninitialized(Uninitialized {
            stage: BootstrapStage::Refused,
            reason,
            reason_code,
            ..
        }) => Some((Refusal::classify(*reason_code), reason.clone())),
        Response::Unusable { detail, .. } => Some((Refusal::VolumeLost, detail.clone())),
        Response::TooOld { needs } => {
            Some((Refusal::TooOld, format!("its data requires Kvorum {needs} or later")))
        }
        Response::Uninitialized(_) | Response::Running(_) | Response::Held { .. } => None,
    }
}

/// The poll interval while the operator waits for the user or for a retry.
const CHECK_REFUSED_AFTER: Duration = Duration::from_secs(5);

/// Reports the first refusal, and restarts that member after a delay if the refusal may be temporary.
pub(super) fn plan(effective: &EffectiveSpec, observed: &Observed, attempt: &Attempt) -> Option<Plan> {
    let is_blocking = |name: &&MemberName| {
        let has_refused = refusal_of(observed, name).is_some();
        let pod = observed.pod(name);
        let is_being_recreated =
            pod.is_none_or(|pod| pod.state.is_stopping() || pod.settings != effective.settings);
        has_refused && !is_being_recreated && !attempt.is_of_earlier_attempt(observed, name)
    };
    let name = attempt.names.iter().find(is_blocking)?;
    let (refusal, explanation) = refusal_of(observed, name)?;
    let reason =
        Reason::FoundingRefused { refusal, detail: format!("{name} cannot bootstrap: {explanation}") };
    let advice = Advice::FixBootstrap { refusal, size: attempt.names.len() };
    if !refusal.may_be_temporary() {
        return Some(poll_slowly(wait(reason, Some(advice.into()), Some(OperationKind::Form), Some(name))));
    }
    let since = observed.facts().refused_since.as_ref().map_or(observed.now, |since| since.0);
    let at = since.saturating_add(RETRY_AFTER).unwrap_or(Timestamp::MAX);
    if observed.now >= at {
        let step = Step::Stop { member: name.clone(), basis: Basis::NoQuorum };
        return Some(act(step, reason, OperationKind::Form, Some(name)));
    }
    let retry = Some(WaitingOn::Retry { at, what: advice.to_string() });
    Some(poll_slowly(wait(reason, retry, Some(OperationKind::Form), Some(name))))
}

/// The operator cannot fix a refusal, so it polls less often.
fn poll_slowly(plan: Plan) -> Plan {
    Plan { check_again_after: CHECK_REFUSED_AFTER, ..plan }
}

/// Reports a token that an external discovery service does not know, or has with the wrong size, before members use it.
pub(super) fn check_external_token(observed: &Observed, attempt: &Attempt) -> Option<Plan> {
    let size = attempt.names.len();
    let place = match &attempt.way {
        PeerDiscovery::Token { url } => url.clone(),
        PeerDiscovery::Keys { endpoints, token } => format!("{token} at {}", endpoints.join(",")),
        PeerDiscovery::List | PeerDiscovery::Records { .. } => return None,
    };
    let (refusal, detail) = match observed.registry.token.as_ref()? {
        TokenState::Size(stored) if *stored == size => return None,
        // The members contact the service themselves, and report the result.
        TokenState::Silent { .. } => return None,
        TokenState::Size(stored) => (
            Refusal::SizeWrong,
            format!("discovery token {place} is for {stored} members, spec.replicas is {size}"),
        ),
        TokenState::Bad { text } => {
            (Refusal::SizeWrong, format!("the size of discovery token {place} is {text:?}, expected {size}"))
        }
        TokenState::Unknown => {
            (Refusal::TokenUnknown, format!("discovery token {place} was not found: its size is not set"))
        }
    };
    let waiting_on = Advice::FixBootstrap { refusal, size }.into();
    let reason = Reason::FoundingRefused { refusal, detail };
    Some(poll_slowly(wait(reason, Some(waiting_on), Some(OperationKind::Form), None)))
}
