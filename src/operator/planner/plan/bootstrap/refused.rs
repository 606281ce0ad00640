//! Founders that no waiting brings to a cluster. While one is refused nobody gets leave, so nothing is formed by
//! the others.

use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use kvorum_api::{ConditionType, OperationKind};

use super::attempt::Attempt;
use crate::advice::Advice;
use crate::effective::EffectiveSpec;
use crate::names::MemberName;
use crate::observed::{BootstrapStage, Observed, Response, TokenState, Uninitialized};
use crate::plan::action::{act, wait};
use crate::reason::{Reason, Refusal, WaitingOn};
use crate::step::{PeerDiscovery, Plan, Step};

/// Between a refusal that may pass and another try.
const RETRY_AFTER: SignedDuration = SignedDuration::from_secs(60);

/// Why the member is out: in its own words.
pub(super) fn why(observed: &Observed, name: &MemberName) -> Option<(Refusal, String)> {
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

/// While it is waited for people, or for another try.
const CHECK_REFUSED_AFTER: Duration = Duration::from_secs(5);

/// What a refused founder means for all of them.
pub(super) fn plan(effective: &EffectiveSpec, observed: &Observed, attempt: &Attempt) -> Option<Plan> {
    let refused = |name: &&MemberName| {
        let given_up = why(observed, name).is_some();
        let pod = observed.pod(name);
        let mended = pod.is_none_or(|pod| pod.state.is_stopping() || pod.settings != effective.settings);
        given_up && !mended && !attempt.is_of_earlier_attempt(observed, name)
    };
    let name = attempt.names.iter().find(refused)?;
    let (refusal, why) = why(observed, name)?;
    let reason = Reason::FoundingRefused { refusal, detail: format!("{name} cannot bootstrap: {why}") };
    let advice = Advice::FixBootstrap { refusal, size: attempt.names.len() };
    if !refusal.may_pass() {
        let person = advice.into();
        return Some(seldom(wait(reason, Some(person), Some(OperationKind::Form), Some(name))));
    }
    let at = since(observed, refusal).saturating_add(RETRY_AFTER).unwrap_or(Timestamp::MAX);
    if observed.now >= at {
        let step = Step::Stop { member: name.clone() };
        return Some(act(step, reason, OperationKind::Form, Some(name)));
    }
    let retry = Some(WaitingOn::Retry { at, what: advice.to_string() });
    Some(seldom(wait(reason, retry, Some(OperationKind::Form), Some(name))))
}

/// What is out of our hands is not looked at all the time.
fn seldom(plan: Plan) -> Plan {
    Plan { check_again_after: CHECK_REFUSED_AFTER, ..plan }
}

/// Returns when the status first reported the refusal.
fn since(observed: &Observed, refusal: Refusal) -> Timestamp {
    match observed.memory().conditions.if_true(ConditionType::Degraded) {
        Some(degraded) if degraded.reason == refusal.condition() => degraded.last_transition_time.0,
        _ => observed.now,
    }
}

/// What a registry that is not ours holds against the token, before any member has used it.
pub(super) fn by_the_registry(observed: &Observed, attempt: &Attempt) -> Option<Plan> {
    let size = attempt.names.len();
    let place = match &attempt.way {
        PeerDiscovery::Token { url } => url.clone(),
        PeerDiscovery::Keys { endpoints, token } => format!("{token} at {}", endpoints.join(",")),
        PeerDiscovery::List | PeerDiscovery::Records { .. } => return None,
    };
    let (refusal, detail) = match observed.registry.token.as_ref()? {
        TokenState::Size(held) if *held == size => return None,
        // The members try it themselves, and tell what comes of it.
        TokenState::Silent { .. } => return None,
        TokenState::Size(held) => (
            Refusal::SizeWrong,
            format!("discovery token {place} is for {held} members, spec.replicas is {size}"),
        ),
        TokenState::Bad { text } => {
            (Refusal::SizeWrong, format!("the size of discovery token {place} is {text:?}, expected {size}"))
        }
        TokenState::Unknown => {
            (Refusal::TokenUnknown, format!("discovery token {place} was not found: its size is not set"))
        }
    };
    let person = Advice::FixBootstrap { refusal, size }.into();
    let reason = Reason::FoundingRefused { refusal, detail };
    Some(seldom(wait(reason, Some(person), Some(OperationKind::Form), None)))
}
