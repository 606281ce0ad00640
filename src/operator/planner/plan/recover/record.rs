//! Records the membership while the cluster has a quorum.
//!
//! A verdict of `Lossless` needs proof that the membership has not changed since. Four rules give it:
//!
//! 1. Every voter reports that it accepts membership changes only from the operator. The spec alone proves nothing,
//!    because it may not be rolled out.
//! 2. The member list is read in a later reconcile than those reports. An earlier change is then in the list, or in no
//!    log that can win an election.
//! 3. A spec that allows other changes withdraws the proof before any Pod starts with it.
//! 4. The operator records each of its own changes before it requests it. The change stays open until the servers have
//!    refused it, or the membership index has moved, after which they refuse a delayed request.

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kvorum_api::{KvorumClusterSpec, MembershipMode, RecordedMember, RecordedMembership, RecoveryStatus};
use kvorum_core::recovery::Config;

use crate::arguments::names;
use crate::assess::assess;
use crate::effective::EffectiveSpec;
use crate::names::MemberName;
use crate::observed::membership::Membership;
use crate::observed::{Guard, Listed, Member, Observed};
use crate::step::Step;

/// Flags with which `spec.pod` can override what a verdict relies on.
const MEMBERSHIP_FLAGS: &[&str] = &["kvorum-managed-membership", "config-file"];
const FSYNC_FLAGS: &[&str] = &["unsafe-no-fsync", "config-file"];

/// Returns whether every Pod of this spec accepts membership changes only from the operator.
pub(super) fn is_managed(spec: &KvorumClusterSpec) -> bool {
    spec.membership == MembershipMode::Managed && !names(spec, MEMBERSHIP_FLAGS)
}

/// Returns whether a Pod of this spec may skip fsync.
pub(super) fn may_not_sync(spec: &KvorumClusterSpec) -> bool {
    names(spec, FSYNC_FLAGS)
}

/// Updates the record. `refused` says that the servers have rejected the last change.
pub(crate) fn record(
    effective: &EffectiveSpec,
    membership: &Membership<'_>,
    step: &Step,
    refused: bool,
    status: &mut RecoveryStatus,
) {
    let observed = membership.observed;
    let managed_since =
        managed_since(effective, membership, status.managed_since.as_ref().map(|since| since.0));
    let before = status.membership.take();
    status.membership = from_member_list(observed).map(|listed| {
        let same_index = before.as_ref().filter(|before| before.index == listed.index);
        RecordedMembership {
            changing: step.changes_membership()
                || (same_index.is_some_and(|before| before.changing) && !refused),
            // Rule 2.
            managed: status.managed_since.is_some() && managed_since.is_some(),
            unsynced: unsynced(effective, observed, before.as_ref()),
            ..listed
        }
    });
    status.managed_since = managed_since.map(Time);
}

/// Applies rule 1 to an observation whose status is not published.
pub fn record_guard(effective: &EffectiveSpec, observed: &Observed, status: &mut Option<RecoveryStatus>) {
    let Some(membership) = Membership::of(observed) else { return };
    let before = status.as_ref().and_then(|status| status.managed_since.as_ref()).map(|since| since.0);
    let since = managed_since(effective, &membership, before);
    if since != before {
        status.get_or_insert_default().managed_since = since.map(Time);
    }
}

/// Without a quorum, takes a newer membership from a survivor's log. The change stays open, because it may not have
/// committed. A log of a later epoch, which a manual recovery leaves, replaces the record.
pub(crate) fn record_change(observed: &Observed, status: &mut RecoveryStatus) {
    let epoch = observed.epoch();
    let is_later = has_epoch_changed(observed);
    let positions = observed.members.values().filter_map(Member::position);
    let configs = positions.filter(|position| position.epoch == epoch).map(|position| &position.config);
    let newest = configs.max_by_key(|config| (config.term, config.index));
    let Some(newest) = newest else { return };
    if status.membership.is_none() && has_outgrown_annotations(observed, newest) {
        let next_ordinal = i32::try_from(observed.first_unused_ordinal()).unwrap_or(i32::MAX);
        status.membership = Some(RecordedMembership {
            // Any log is newer than this.
            index: -1,
            voters: Vec::new(),
            learners: Vec::new(),
            changing: true,
            managed: false,
            next_ordinal,
            unsynced: false,
        });
    }
    let Some(recorded) = &mut status.membership else { return };
    let index = i64::try_from(newest.index).unwrap_or(i64::MAX);
    if index <= recorded.index && !is_later {
        return;
    }
    let before: Vec<_> = recorded.voters.iter().chain(&recorded.learners).cloned().collect();
    let member = |id: &String| {
        let known = before.iter().find(|member| member.id == *id).cloned();
        known.unwrap_or_else(|| {
            let name = id.parse().ok().and_then(|id| observed.name_by_id(id));
            let volume = name.as_ref().and_then(|name| observed.volume(name)?.persistent_volume.clone());
            let name = name.map_or_else(String::new, |name| name.to_string());
            RecordedMember { name, id: id.clone(), volume }
        })
    };
    let sorted_members = |ids: &[String]| {
        let mut members: Vec<_> = ids.iter().map(member).collect();
        members.sort();
        members
    };
    recorded.voters = sorted_members(&newest.voters);
    recorded.learners = sorted_members(&newest.learners);
    recorded.index = index;
    recorded.changing = true;
}

/// Returns whether the log has more voters than any PVC knows of, as it does if the PVCs come from an older export.
fn has_outgrown_annotations(observed: &Observed, config: &Config) -> bool {
    let in_use = assess(observed).in_use();
    let known = in_use.map(|(_, annotations)| annotations.voters.len()).max();
    // Fenced volumes are planned from their logs alone.
    known.is_some_and(|known| config.voters.len() > known) && !observed.is_fenced()
}

/// Returns whether the epoch has changed since the last status.
pub(super) fn has_epoch_changed(observed: &Observed) -> bool {
    let published = observed.memory().epoch.and_then(|epoch| epoch.parse().ok());
    observed.epoch() != published.unwrap_or_default()
}

/// Applies rule 3 while there is no quorum.
pub(crate) fn withdraw_proof(effective: &EffectiveSpec, status: &mut RecoveryStatus) {
    if is_managed(&effective.spec) {
        return;
    }
    status.managed_since = None;
    if let Some(membership) = &mut status.membership {
        membership.managed = false;
    }
}

/// Returns since when rule 1 has held. By rule 3, it still holds for a member that has stopped responding.
fn managed_since(
    effective: &EffectiveSpec,
    membership: &Membership<'_>,
    before: Option<Timestamp>,
) -> Option<Timestamp> {
    let observed = membership.observed;
    let guard = |listed: &Listed| guard_of(observed, listed);
    let reports_open = |listed: &Listed| guard(listed).is_some_and(|guard| !guard.managed);
    let reports_managed = |listed: &Listed| guard(listed).is_some_and(|guard| guard.managed);
    let has_open_member = membership.members.iter().any(|member| reports_open(member.listed));
    // The flags of unmanaged members are unknown.
    if !is_managed(&effective.spec) || !membership.unmanaged.is_empty() || has_open_member {
        return None;
    }
    let all_are_managed = membership.managed_voters().all(|member| reports_managed(member.listed));
    before.or_else(|| all_are_managed.then_some(observed.now))
}

fn guard_of(observed: &Observed, listed: &Listed) -> Option<Guard> {
    observed.members.values().filter_map(Member::guard).find(|guard| guard.member == listed.id)
}

/// Returns whether a member skips fsync, or did so and not all voters have reported since.
fn unsynced(effective: &EffectiveSpec, observed: &Observed, before: Option<&RecordedMembership>) -> bool {
    let skips_fsync = observed.members.values().filter_map(Member::guard).any(|guard| !guard.synced);
    let have_all_reported = observed.list().is_some_and(|list| {
        list.members.iter().all(|listed| listed.learner || guard_of(observed, listed).is_some())
    });
    let may_still_skip = before.is_some_and(|before| before.unsynced) && !have_all_reported;
    may_not_sync(&effective.spec) || skips_fsync || may_still_skip
}

/// Converts the linearizable member list.
fn from_member_list(observed: &Observed) -> Option<RecordedMembership> {
    let list = observed.list()?;
    let member = |listed: &Listed| {
        let managed_name = observed.name_of(listed);
        let volume = managed_name
            .as_ref()
            .and_then(|name: &MemberName| observed.volume(name)?.persistent_volume.clone());
        let name = managed_name.map(|name| name.to_string()).unwrap_or_else(|| listed.name.clone());
        RecordedMember { name, id: listed.id.to_string(), volume }
    };
    let sorted_members = |learner| {
        let mut members: Vec<_> =
            list.members.iter().filter(|listed| listed.learner == learner).map(member).collect();
        members.sort();
        members
    };
    let index = i64::try_from(list.seen?.0).unwrap_or(i64::MAX);

    let next_ordinal = i32::try_from(observed.first_unused_ordinal()).unwrap_or(i32::MAX);

    Some(RecordedMembership {
        index,
        voters: sorted_members(false),
        learners: sorted_members(true),
        changing: false,
        managed: false,
        next_ordinal,
        unsynced: false,
    })
}

#[cfg(test)]
mod tests;
