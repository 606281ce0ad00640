//! Stops the old members for a restore in place, and deletes the new members if the restore is cancelled. `bootstrap`
//! creates the new members.
//!
//! Old members without PVCs are set aside instead, because a cancellation needs their data. They are deleted once the
//! restore has succeeded, or if the new members need their room.

use jiff::SignedDuration;
use kvorum_api::{InPlacePhase, OperationKind, RestoreCause};

use super::action::{act, wait};
use super::{claims, ephemeral, health, membership, start_options};
use crate::advice::Advice;
use crate::assess::assess;
use crate::effective::EffectiveSpec;
use crate::names::MemberName;
use crate::observed::membership::Membership;
use crate::observed::{Observed, VolumeAnnotations};
use crate::reason::{Reason, WaitingOn};
use crate::step::{Basis, Plan, StartOptions, Step};

/// Twice a Pod's grace period. A Pod that needs longer is probably on a lost node.
const STOP_TIMEOUT: SignedDuration = SignedDuration::from_secs(60);

const OPERATION: OperationKind = OperationKind::Recover;

pub(super) fn plan(observed: &Observed) -> Option<Plan> {
    let current = observed.current_restore()?;
    let first_new = current.replaced.as_ref().map_or(i64::MAX, |replaced| replaced.next_ordinal.into());
    let mut old = observed.names_of(|member| member.pod.is_some());
    old.retain(|name| i64::from(name.ordinal()) < first_new && !assess(observed).is_set_aside(name));
    match current.phase {
        InPlacePhase::Verifying => None,
        InPlacePhase::Stopping
            if observed.is_restore_withdrawn()
                || (current.cause == RestoreCause::Loss && observed.list().is_some())
                || unproven_settings(observed).is_some() =>
        {
            Some(wait(Reason::RevertingRestore, None, Some(OPERATION), None))
        }
        InPlacePhase::Stopping => Some(fence(observed, old)),
        // Another tool may have recreated an old Pod.
        InPlacePhase::Restoring => {
            (!old.is_empty()).then(|| fence(observed, old)).or_else(|| make_room(observed))
        }
        InPlacePhase::Reverting => Some(revert(observed)),
    }
}

/// Returns start options like those of the first new member, for the platform to check.
pub fn new_member_options(effective: &EffectiveSpec, observed: &Observed) -> StartOptions {
    let member = observed.member_name(observed.next_ordinal());
    start_options::resume(effective, observed, &member, &VolumeAnnotations::unknown(observed))
}

/// Stops the old members. Only the removal of a Pod proves that it no longer serves.
fn fence(observed: &Observed, old: Vec<MemberName>) -> Plan {
    let reason = Reason::RestoringInPlace;
    let is_overdue = |name: &&MemberName| {
        let since = health::unhealthy_since(observed, name)
            .max(observed.current_restore().map(|current| current.start_time.0));
        since.is_some_and(|since| observed.now.duration_since(since) >= STOP_TIMEOUT)
    };
    let can_set_aside = |name: &MemberName| {
        let is_silent = observed.response(name).is_none() && is_overdue(&name);
        ephemeral::stop_loses_data(observed, name)
            && !is_silent
            && observed.release_too_old_for_loss().is_none()
    };
    let unfenced = old.into_iter().filter(|name| !ephemeral::is_held(observed, name));
    let (stopping, running): (Vec<_>, Vec<_>) =
        unfenced.partition(|name| observed.member(name).is_stopping());
    let (restarting, running): (Vec<_>, Vec<_>) = running.into_iter().partition(can_set_aside);
    if !running.is_empty() {
        return act(Step::Hibernate { members: running, basis: Basis::Requested }, reason, OPERATION, None);
    }
    let mut unasked =
        restarting.iter().filter(|name| observed.pod(name).is_some_and(|pod| !pod.is_inspect_only));
    if let Some(step) = unasked.find_map(|name| ephemeral::restart(observed, name, true)) {
        return act(step, reason, OPERATION, None);
    }
    let waiting_on = match stopping.iter().find(is_overdue) {
        Some(name) => {
            let nodes = observed.pod(name).and_then(|pod| pod.node.clone()).into_iter().collect();
            Some(Advice::FenceMembers { members: vec![name.to_string()], nodes }.into())
        }
        None => Some([stopping, restarting].concat())
            .filter(|all| !all.is_empty())
            .map(|members| WaitingOn::Stopping { members }),
    };
    wait(reason, waiting_on, Some(OPERATION), None)
}

/// Deletes an old member that was set aside if a new one lacks a node or exceeds a ResourceQuota.
fn make_room(observed: &Observed) -> Option<Plan> {
    let successor = observed.members.keys().find(|name| {
        membership::is_overdue(observed, name) || (observed.pod(name).is_none() && observed.lacks_quota(name))
    })?;
    let member = observed.members.keys().find(|name| assess(observed).is_set_aside(name))?;
    let reason = Reason::SuccessorNeedsRoom { member: member.clone(), successor: successor.clone() };
    Some(act(Step::Stop { member: member.clone(), basis: Basis::Requested }, reason, OPERATION, Some(member)))
}

/// Deletes the Pods and the PVCs of the new members.
fn revert(observed: &Observed) -> Plan {
    let new_volumes = assess(observed).volumes().filter(|found| found.role.is_active());
    let pods = observed.pods().map(|(name, _)| name).filter(|name| !assess(observed).is_set_aside(name));
    let members = pods.chain(new_volumes.map(|found| found.name));
    let plans = members.filter_map(|name| {
        claims::discard(observed, name, Basis::Requested, Reason::RevertingRestore, OPERATION)
    });
    let next = plans.min_by_key(|plan| plan.step == Step::Nothing);
    next.unwrap_or_else(|| wait(Reason::RevertingRestore, None, Some(OPERATION), None))
}

/// Returns a message if the cluster serves, but no member is healthy with the current settings.
///
/// The old members would return with those settings too, so a restore that stopped them could not be reverted.
pub(crate) fn unproven_settings(observed: &Observed) -> Option<String> {
    let membership = Membership::of(observed)?;
    let settings = EffectiveSpec::of(observed).settings;
    let mut updated =
        membership.members.iter().filter(|member| member.pod.is_some_and(|pod| pod.settings == settings));
    if updated.any(|member| member.healthy()) {
        return None;
    }
    let fields = membership.members.iter().find(|member| member.healthy())?.outdated(&settings).join(", ");
    Some(format!(
        "no member serves with the new {fields}, so new members may not start; wait for the rolling update, or \
         revert the spec"
    ))
}
