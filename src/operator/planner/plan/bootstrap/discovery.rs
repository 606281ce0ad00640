//! Prepares discovery: runs the operator-managed service, or checks an external token before members use it.

use kvorum_api::OperationKind;

use super::attempt::{Attempt, granted_directory};
use super::refused;
use crate::effective::EffectiveSpec;
use crate::observed::{BootstrapStage, Observed, PodState, Service, TokenState};
use crate::plan::action::{act, wait};
use crate::reason::WaitingOn;
use crate::settings::Settings;
use crate::step::{Plan, Step};

/// Returns `None` once discovery is ready, or if it is not needed.
pub(super) fn plan(effective: &EffectiveSpec, observed: &Observed, attempt: &Attempt) -> Option<Plan> {
    let operation = OperationKind::Form;
    let size = attempt.names.len();
    // The members need no discovery service once they know their peers.
    let knows_peers = |name| {
        observed
            .member(name)
            .uninitialized()
            .is_some_and(|uninitialized| uninitialized.stage != BootstrapStage::Searching)
    };
    let all_know_peers = attempt.names.iter().all(knows_peers);
    let Some(token) = &attempt.own_token else {
        // A grant proves that the members have discovered each other.
        let have_met =
            all_know_peers || attempt.names.iter().any(|name| granted_directory(observed, name).is_some());
        return if have_met { None } else { refused::check_external_token(observed, attempt) };
    };
    let reason = attempt.reason();
    let wait_for = |detail: &str| {
        let waiting_on = WaitingOn::Discovery { detail: detail.to_owned() };
        wait(reason.clone(), Some(waiting_on), Some(operation), None)
    };
    let Some(service) = &observed.registry.service else {
        let step = Step::ServeDiscovery { token: token.clone(), size };
        return Some(act(step, reason, operation, None));
    };
    if service.state.is_stopping() {
        return Some(wait_for("stopping"));
    }
    if service.is_terminated() || is_obsolete(service, &effective.settings.of_discovery(token, size)) {
        return Some(act(Step::EndDiscovery, reason, operation, None));
    }
    if all_know_peers {
        return None;
    }
    if let PodState::Starting { detail } | PodState::Failing { detail } = &service.state {
        return Some(wait_for(detail));
    }
    match &observed.registry.token {
        Some(TokenState::Size(stored)) if *stored == size => None,
        Some(TokenState::Size(stored)) => Some(wait_for(&format!("its token is for {stored} members"))),
        Some(TokenState::Silent { detail }) => Some(wait_for(detail)),
        Some(TokenState::Bad { text }) => Some(wait_for(&format!("its token has the invalid size {text}"))),
        Some(TokenState::Unknown) => Some(wait_for("its token does not exist yet")),
        None => Some(wait_for("starting")),
    }
}

/// Returns whether the service has the wrong token or size, or is down with outdated settings.
/// Recreating it is safe because the members register again.
fn is_obsolete(service: &Service, wanted: &Settings) -> bool {
    let runs = service.state == PodState::Running;
    service.settings.token() != wanted.token() || !runs && service.settings != *wanted
}
