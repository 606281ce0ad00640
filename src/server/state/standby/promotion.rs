//! Ends an import: installs leases and auth, and bumps the revision.

use std::collections::HashSet;
use std::sync::Arc;

use bytes::Bytes;
use kvorum_core::types::LogIndex;
use kvorum_proto::kvorumpb as pb;

use super::leases;
use crate::auth::{AuthImage, AuthStore, ROOT};
use crate::import::{Import, Mode, Phase, Refusal, SourceAuth};
use crate::lease::TTL_MAX;
use crate::mvcc::IMPORTED_REVISION_MAX;
use crate::replicated::State;

pub(super) fn promote(
    state: &State,
    mut import: Import,
    index: LogIndex,
    request: pb::PromoteRequest,
) -> Result<Import, Refusal> {
    let pb::PromoteRequest { revision, bump_to, fence, .. } = request;
    if import.phase == Phase::Promoted && revision == import.revision.0 {
        return Ok(import);
    }
    import.require_phase(Phase::Following)?;
    check_fence(&import, fence)?;
    check_revisions(&import, revision, bump_to)?;
    let missing_ttl = match request.missing_lease_ttl {
        0 => leases::DEFAULT_TTL,
        ttl @ 1..=TTL_MAX => ttl,
        ttl => {
            return Err(Refusal::invalid(format!("missing_lease_ttl {ttl} is not between 1 and {TTL_MAX}")));
        }
    };
    let ttls = leases::check_list(&request.leases)?;
    let auth = request.auth.map(|auth| install_auth(state, auth, import.switch.is_some())).transpose()?;

    match &mut import.switch {
        Some(switch) => switch.promote(auth),
        None => leases::attach_all_keys(state, index),
    }
    let missing_leases = leases::set_ttls(state, index, &ttls, Some(missing_ttl));
    bump(state, bump_to);
    Ok(Import { phase: Phase::Promoted, missing_leases, upload: None, ..import })
}

/// Checks that a promotion belongs to the current attempt. Only an idle standby can be promoted without a fence.
fn check_fence(import: &Import, fence: u64) -> Result<(), Refusal> {
    let current = import.switch.as_ref().map_or(0, |switch| switch.fence);
    match import.mode() {
        Mode::Idle | Mode::Fencing | Mode::Switching if fence == current => Ok(()),
        _ if fence != 0 => Err(Refusal::wrong_phase(format!("the attempt with fence {fence:x} was aborted"))),
        mode => Err(Refusal::wrong_phase(format!(
            "a promotion in mode {mode:?} must lock the source; add --fence"
        ))),
    }
}

pub(super) fn check_revisions(import: &Import, revision: i64, bump_to: i64) -> Result<(), Refusal> {
    if revision != import.revision.0 {
        return Err(Refusal::out_of_order("revision", revision, import.revision));
    }
    if bump_to != 0 && !(revision..=IMPORTED_REVISION_MAX).contains(&bump_to) {
        return Err(Refusal::invalid(format!(
            "bump_to {bump_to} is not between {revision} and {IMPORTED_REVISION_MAX}"
        )));
    }
    Ok(())
}

/// Raises the revision and compacts there, unless `bump_to` is 0.
pub(super) fn bump(state: &State, bump_to: i64) {
    let by = bump_to.abs_diff(state.store().revision().0);
    // It fails only if the store is already compacted at `bump_to`.
    if bump_to != 0 && state.store().write().bump(by).is_ok() {
        state.store().compaction_decided();
    }
}

/// Replaces the users and roles, which ends all logins. With `keeps_equal`, those with an unchanged password stay.
pub(super) fn install_auth(state: &State, auth: pb::Auth, keeps_equal: bool) -> Result<SourceAuth, Refusal> {
    let (enabled, revision, current) = (auth.enabled, auth.revision, state.auth());
    let store = build_auth(auth, &current).map_err(Refusal::invalid)?;
    let contents = |store: &AuthStore| AuthImage { revision: 0, ..store.export() };
    if !keeps_equal || contents(&store) != contents(&current) {
        let is_unchanged =
            |user: &str| store.password_hash(user).is_ok_and(|hash| current.password_hash(user) == Ok(hash));
        state.sessions().retain(|user| keeps_equal && is_unchanged(user));
        state.set_auth(Arc::new(store));
    }
    Ok(SourceAuth { enabled, revision, local_revision: state.auth().revision() })
}

fn build_auth(auth: pb::Auth, current: &AuthStore) -> Result<AuthStore, String> {
    let pb::Auth { enabled, mut revision, users, roles } = auth;
    check_names("user", users.iter().map(|user| &user.name))?;
    check_names("role", roles.iter().map(|role| &role.name))?;
    if enabled && !users.iter().any(|user| user.name == ROOT && user.roles.iter().any(|role| role == ROOT)) {
        return Err("auth is enabled, but there is no root user with the root role".to_owned());
    }
    if !current.is_unused() {
        // JWTs of the replaced users must count as outdated.
        revision = revision.max(current.revision().saturating_add(1));
    }
    Ok(AuthStore::import(AuthImage { enabled, revision, users, roles }))
}

fn check_names<'a>(kind: &str, mut names: impl Iterator<Item = &'a Bytes>) -> Result<(), String> {
    let mut seen = HashSet::new();
    match names.find(|name| name.is_empty() || !seen.insert(*name)) {
        Some(name) => Err(format!("{kind} name \"{}\" is empty or is listed twice", name.escape_ascii())),
        None => Ok(()),
    }
}
