//! Prepares discovery: runs the operator-managed service, or checks an external token before members use it.

use kvorum_api::OperationKind;

use super::attempt::{Attempt, granted_disk};
use super::refused;
use crate::observed::{Observed, ProcessState, Service, Stand, TokenState};
use crate::plan::action::{act, wait};
use crate::reason::WaitingOn;
use crate::settings::Settings;
use crate::step::{Plan, Step};
use crate::validate::Validated;

/// Returns `None` once discovery is ready, or if it is not needed.
pub(super) fn plan(validated: &Validated, observed: &Observed, attempt: &Attempt) -> Option<Plan> {
    let (operation, size) = (OperationKind::Form, attempt.names.len());
    // The members go on without any service once they know each other.
    let knows = |name| observed.unborn(name).is_some_and(|unborn| unborn.stand != Stand::Searching);
    let all_know = attempt.names.iter().all(knows);
    let Some(token) = &attempt.own_token else {
        // A grant proves that the members have discovered each other.
        let have_met = all_know || attempt.names.iter().any(|name| granted_disk(observed, name).is_some());
        return refused::by_the_registry(observed, attempt).filter(|_| !have_met);
    };
    let reason = attempt.reason();
    let waits = |detail: &str| {
        let waiting_on = WaitingOn::Discovery { detail: detail.to_owned() };
        wait(reason.clone(), Some(waiting_on), Some(operation), None)
    };
    let Some(service) = &observed.registry.service else {
        let step = Step::ServeDiscovery { token: token.clone(), size };
        return Some(act(step, reason, operation, None));
    };
    if service.state.is_stopping() {
        return Some(waits("stopping"));
    }
    if service.is_over() || is_obsolete(service, &validated.settings.of_discovery(token, size)) {
        return Some(act(Step::EndDiscovery, reason, operation, None));
    }
    if all_know {
        return None;
    }
    if let ProcessState::Starting { detail } | ProcessState::Failing { detail } = &service.state {
        return Some(waits(detail));
    }
    match &observed.registry.token {
        Some(TokenState::Size(held)) if *held == size => None,
        Some(TokenState::Size(held)) => Some(waits(&format!("its token is for {held} members"))),
        Some(TokenState::Silent { detail }) => Some(waits(detail)),
        Some(TokenState::Bad { text }) => Some(waits(&format!("its token has the invalid size {text}"))),
        Some(TokenState::Unknown) => Some(waits("its token does not exist yet")),
        None => Some(waits("starting")),
    }
}

/// Returns whether the service has the wrong token or size, or is down with outdated settings.
/// Recreating it is safe because the members register again.
fn is_obsolete(service: &Service, wanted: &Settings) -> bool {
    let runs = service.state == ProcessState::Running;
    service.settings.token() != wanted.token() || !runs && service.settings != *wanted
}
