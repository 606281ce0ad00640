//! Ends an import: installs leases and auth, and bumps the revision.

use std::collections::HashSet;
use std::sync::Arc;

use bytes::Bytes;
use kvorum_core::types::{LeaseId, LogIndex};
use kvorum_proto::kvorumpb as pb;

use super::{Import, Phase, Refusal};
use crate::apply::State;
use crate::auth::{AuthImage, AuthStore, ROOT};
use crate::lease::{LeaseTable, TTL_MAX};
use crate::mvcc::IMPORTED_REVISION_MAX;

const DEFAULT_MISSING_LEASE_TTL: i64 = 60;

pub(super) fn promote(
    state: &State,
    import: Import,
    index: LogIndex,
    request: pb::PromoteRequest,
) -> Result<Import, Refusal> {
    let pb::PromoteRequest { revision, bump_to, .. } = request;
    if import.phase == Phase::Promoted && revision == import.revision.0 {
        return Ok(import);
    }
    import.require_phase(Phase::Following)?;
    if revision != import.revision.0 {
        return Err(Refusal::out_of_order("revision", revision, import.revision));
    }
    if bump_to != 0 && !(revision..=IMPORTED_REVISION_MAX).contains(&bump_to) {
        return Err(Refusal::invalid(format!(
            "bump_to {bump_to} is not between {revision} and {IMPORTED_REVISION_MAX}"
        )));
    }
    let leases = build_leases(state, index, &request).map_err(Refusal::invalid)?;
    let missing_leases = (leases.len() - request.leases.len()) as u64;
    let auth =
        request.auth.map(|auth| build_auth(auth, &state.auth())).transpose().map_err(Refusal::invalid)?;

    if let Some(auth) = auth {
        state.sessions().clear();
        state.set_auth(Arc::new(auth));
    }
    *state.leases_mut() = leases;
    // It fails only if the store is already compacted at `bump_to`.
    if bump_to != 0 && state.store().write().bump(bump_to.abs_diff(revision)).is_ok() {
        state.store().compaction_decided();
    }
    Ok(Import { phase: Phase::Promoted, missing_leases, upload: None, ..import })
}

/// Grants the listed leases and any other that a key refers to. Such a key would otherwise never expire, and
/// deleting it here would add a revision that the source does not have.
fn build_leases(state: &State, index: LogIndex, request: &pb::PromoteRequest) -> Result<LeaseTable, String> {
    let missing_ttl = match request.missing_lease_ttl {
        0 => DEFAULT_MISSING_LEASE_TTL,
        ttl @ 1..=TTL_MAX => ttl,
        ttl => return Err(format!("missing_lease_ttl {ttl} is not between 1 and {TTL_MAX}")),
    };
    let mut table = LeaseTable::default();
    for &pb::Lease { id, ttl } in &request.leases {
        if id == 0 || table.get(LeaseId(id)).is_some() {
            return Err(format!("lease ID {id:x} is zero or is listed twice"));
        }
        if !(1..=TTL_MAX).contains(&ttl) {
            return Err(format!("ttl {ttl} of lease {id:x} is not between 1 and {TTL_MAX}"));
        }
        table.grant(LeaseId(id), ttl, index);
    }
    state.store().visit_leased_keys(|id, key| {
        if table.get(id).is_none() {
            table.grant(id, missing_ttl, index);
        }
        table.attach(id, key);
    });
    Ok(table)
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
