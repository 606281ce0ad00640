//! Passes `accept` to the jobs of a restore or a migration, and words their refusals for a manifest.
//!
//! The names travel in a variable, because the job's image may be too old for the flag.

use kvorum_api::{Bootstrap, ConditionReason, ImportFailure, MigrateBootstrap};
use kvorum_core::transfer::{Accepted, Risk};
use serde_json::json;

use super::kubectl::or_patch;
use super::supervise::failure;
use crate::observed::Observed;

/// Returns the value of the variable, unless nothing is accepted.
pub fn accepted(observed: &Observed, bootstrap: &Bootstrap) -> Option<String> {
    if let Some(migrate) = &bootstrap.migrate {
        return migrate.accept.iter().find(|name| *name == MigrateBootstrap::WRITABLE_SOURCE).cloned();
    }
    let restore = bootstrap.restore.as_ref()?;
    let mut names = restore.accept.clone();
    // The members refuse clients until the operator has applied `spec.auth` again. That corrects only the users that
    // it declares, so it does not cover lost changes.
    if observed.spec.auth.is_some() {
        names.push(Risk::OpenAccess.to_string());
    }
    (!names.is_empty()).then(|| names.join(","))
}

/// Returns the failure of a restore job, if its message is a refusal that `accept` answers.
pub(super) fn refusal(observed: &Observed, message: &str) -> Option<ImportFailure> {
    Some(failure(ConditionReason::RiskNotAccepted, reword(observed, message)?))
}

/// Replaces the `--accept` in a refusal with the edit that has the same effect.
pub(crate) fn reword(observed: &Observed, message: &str) -> Option<String> {
    let (cause, names) = Accepted::split_refusal(message)?;
    let (section, earlier) = match observed.restore_request() {
        Some(request) => ("recovery", &request.accept),
        None => ("bootstrap", &observed.spec.bootstrap.restore.as_ref()?.accept),
    };
    let accept = json!(Vec::from_iter(earlier.iter().map(String::as_str).chain(names)));
    let patch = json!({ "spec": { section: { "restore": { "accept": accept } } } });
    let command = or_patch(observed, &format!("kvc {}", observed.cluster.name), &patch);
    Some(format!("{cause:.600}. To go on anyway, set spec.{section}.restore.accept to {accept}{command}"))
}

/// Returns the risks that a reworded refusal asks for.
pub fn asked_risks(message: &str) -> Accepted {
    let names = message.rsplit_once(".restore.accept to ").map_or("", |(_, names)| names);
    Risk::OF_RESTORE.into_iter().filter(|risk| names.contains(&format!("\"{risk}\""))).collect()
}
