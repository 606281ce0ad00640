//! Applies spec edits that correct a stuck bootstrap. Only volumes that never had a grant are deleted.

use kvorum_api::OperationKind;

use super::attempt::{Attempt, granted_disk};
use crate::names::MemberName;
use crate::observed::{Observed, ProcessState};
use crate::plan::claims;
use crate::reason::Reason;
use crate::step::{Plan, Way};
use crate::validate::Validated;

/// Deletes unbound PVCs that differ from `spec.storage`.
pub(super) fn recreate_claims(validated: &Validated, observed: &Observed, attempt: &Attempt) -> Option<Plan> {
    // The PVCs record the member names, so each is recreated before the next is deleted, if possible.
    let is_due = |name| !observed.disks.contains_key(name) && !observed.start_failures.contains_key(name);
    if attempt.names.iter().any(is_due) {
        return None;
    }
    let mut ungranted = attempt.names.iter().filter(|name| granted_disk(observed, name).is_none());
    ungranted.find_map(|name| claims::discard_outdated(validated, observed, name, OperationKind::Form))
}

/// Deletes the initial members if Kubernetes cannot run them all and `spec.replicas` was lowered. Bootstrap then
/// starts over. Discovery is excluded, because a token or the DNS records fix the cluster size.
pub(super) fn shrink(validated: &Validated, observed: &Observed, attempt: &Attempt) -> Option<Plan> {
    let names = &attempt.names;
    let runs = |name: &MemberName| {
        observed.processes.get(name).is_some_and(|process| process.state == ProcessState::Running)
    };
    let starts_over = validated.replicas < names.len()
        && attempt.way == Way::List
        && observed.disks.values().any(|disk| disk.claim.is_some())
        && !names.iter().all(runs)
        && names.iter().all(|name| granted_disk(observed, name).is_none());
    if !starts_over {
        return None;
    }
    let reason = Reason::TooMany { have: names.len(), want: validated.replicas };
    names.iter().find_map(|name| claims::discard(observed, name, reason.clone(), OperationKind::Form))
}
