//! Computes the desired state of owned resources: Services, the PodDisruptionBudget, Pod labels and PVC
//! annotations. The platform compares it with the actual state and reports the drift.

use std::collections::{BTreeMap, BTreeSet};

use kvorum_api::{OperationKind, RetentionPolicy};

use super::action::act;
use super::start_options::volume_annotations;
use super::{adoption, health, initial_members, membership, safety};
use crate::assess::{VolumeRole, assess};
use crate::backup::whole_seconds;
use crate::effective::EffectiveSpec;
use crate::names::MemberName;
use crate::observed::membership::{ListedMember, Membership};
use crate::observed::{Observed, VolumeAnnotations};
use crate::reason::Reason;
use crate::step::{OwnedResources, Plan, Step};

pub(super) fn plan(effective: &EffectiveSpec, observed: &Observed, drifted: &[String]) -> Option<Plan> {
    if drifted.is_empty() {
        return None;
    }
    let step =
        Step::Apply { owned_resources: owned_resources(effective, observed), drifted: drifted.to_vec() };
    let reason = adoption::adopting(observed).map_or(Reason::Drift, |members| Reason::Adopt { members });
    Some(act(step, reason, OperationKind::Maintain, None))
}

/// Returns the desired state of the owned resources.
pub fn owned_resources(effective: &EffectiveSpec, observed: &Observed) -> OwnedResources {
    let voters = voters(effective, observed);
    let membership = Membership::of(observed);
    let budgets_learners = observed.has_ephemeral_members();
    OwnedResources {
        finalizer: effective.retention.on_delete == RetentionPolicy::Delete,
        names: needs_dns(effective, observed, voters.len()),
        leaving: membership
            .as_ref()
            .map(|membership| membership::leaving_voters(effective, membership))
            .unwrap_or_default(),
        min_available: min_available(voters.len(), effective.replicas, membership.as_ref())
            .max(if budgets_learners { min_without_volumes(voters.len(), membership.as_ref()) } else { 0 }),
        budgets_learners,
        has_voter_down: membership.as_ref().is_some_and(|membership| {
            membership
                .managed_voters()
                .any(|voter| health::is_down_for(observed, voter, health::RESTARTED_WITHIN))
        }),
        volume_annotations: desired_annotations(effective, observed),
        voters,
    }
}

/// Returns whether the headless Service is needed. Several initial members must resolve each other's names. A single
/// one needs no DNS before the cluster exists, and the Service would only add an endpoint update to each change of its Pod.
fn needs_dns(effective: &EffectiveSpec, observed: &Observed, voters: usize) -> bool {
    voters > 1 || effective.spec.bootstrap.srv.is_some() || observed.cluster_id().is_some()
}

/// Returns the PodDisruptionBudget's `minAvailable`: a quorum of the current or the desired voters, whichever are more.
/// At most one managed voter may be evicted at a time. Unmanaged voters count towards the size of the quorum, but only
/// those that serve lower the result. A single voter gets 0, because its node could otherwise never be drained.
///
/// The result is an integer, because Kubernetes computes a percentage or `maxUnavailable` from `spec.replicas`. That is
/// not the size of the cluster during a scale-in.
fn min_available(managed: usize, replicas: usize, membership: Option<&Membership<'_>>) -> u32 {
    let (unmanaged, unmanaged_serving) = membership.map_or((0, 0), Membership::unmanaged_votes);
    if managed + unmanaged <= 1 {
        return 0;
    }
    let quorum = safety::quorum((managed + unmanaged).max(replicas));
    let minimum = quorum.saturating_sub(unmanaged_serving).max(managed.saturating_sub(1));
    u32::try_from(minimum).unwrap_or(u32::MAX)
}

/// Returns the lowest `minAvailable` if an eviction destroys a member's data. It allows one eviction among three or
/// more voters, and none among fewer. A learner counts, because it may be promoted before the budget is updated.
fn min_without_volumes(voters: usize, membership: Option<&Membership<'_>>) -> u32 {
    let members = membership.map_or(voters, |membership| membership.members.len());
    u32::try_from(members - usize::from(voters >= 3)).unwrap_or(u32::MAX)
}

/// Returns the voters in the member list, or else those in the last status, or else the initial members.
fn voters(effective: &EffectiveSpec, observed: &Observed) -> BTreeSet<MemberName> {
    if let Some(membership) = Membership::of(observed) {
        return membership.managed_voters().map(|voter| voter.name.clone()).collect();
    }
    let published = observed.memory().members.voter_names();
    let published: BTreeSet<_> =
        published.filter_map(|name| MemberName::parse(&observed.cluster.name, name)).collect();
    // A new cluster has its ID before its first leader, and so before its first member list.
    let is_bootstrapping = observed.memory().was_doing(OperationKind::Form);
    if !published.is_empty() || (observed.memory().cluster_id.is_some() && !is_bootstrapping) {
        return published;
    }
    initial_members::ordinals(effective, observed)
        .into_iter()
        .map(|ordinal| observed.member_name(ordinal))
        .collect()
}

/// Returns the desired annotations of the PVCs. The PVC of a listed member records everything that is known about it.
fn desired_annotations(
    effective: &EffectiveSpec,
    observed: &Observed,
) -> BTreeMap<MemberName, VolumeAnnotations> {
    let Some(membership) = Membership::of(observed) else { return annotations_without_list(observed) };
    let replaced = membership::replaced_members(effective, &membership);
    let mut desired: BTreeMap<_, _> = quarantine_old_volumes(observed).collect();
    for member in membership.members.iter().filter(|member| member.volume.is_some()) {
        let quarantined = replaced.contains(&member.name).then(|| quarantined_since(observed, member));
        let annotations =
            VolumeAnnotations { quarantined, ..volume_annotations(effective, &membership, member) };
        desired.insert(member.name.clone(), annotations);
    }
    desired.extend(replaced_by_restore(observed));
    desired
}

/// Without a member list, the annotations mostly stay as they are. They change for a new cluster ID, an adoption,
/// new protections, and the epoch or origin that a member reports.
fn annotations_without_list(observed: &Observed) -> BTreeMap<MemberName, VolumeAnnotations> {
    let cluster_id = observed.cluster_id();
    // All adopted volumes get the newest membership, so that replaced members do not count as lost voters.
    let adopted_voters = adoption::adopting(observed)
        .and(observed.previous_memberships().into_iter().max_by_key(|voters| voters.len()));
    let protections = assess(observed).protections_to_record();
    let active = assess(observed).volumes().filter(|found| found.role.is_active());
    let desired = active.filter_map(|found| {
        let current = found.annotations()?;
        let annotations = with_reported_epoch(observed, found.name, current)
            .or_else(|| found.role.is_in_use().then(|| current.clone()))?;
        let annotations = VolumeAnnotations {
            owner: observed.owner_to_record(&annotations),
            voters: adopted_voters.unwrap_or(&annotations.voters).clone(),
            cluster_id,
            origin: observed.reported_origin(&annotations).or(annotations.origin.clone()),
            protections: protections.clone(),
            ..annotations
        };
        Some((found.name.clone(), annotations))
    });
    desired.collect()
}

/// Returns corrected annotations if the member reports another epoch than its PVC records. Either a planned recovery did
/// not take effect, or the user has recovered the volume manually. The source of a started recovery is not corrected.
fn with_reported_epoch(
    observed: &Observed,
    name: &MemberName,
    annotations: &VolumeAnnotations,
) -> Option<VolumeAnnotations> {
    let position = observed.member(name).position().filter(|position| position.epoch != annotations.epoch)?;
    let plan = observed.memory().recovery.and_then(|recovery| recovery.plan.as_ref());
    if plan.is_some_and(|plan| plan.begun.is_some() && plan.source == name.to_string()) {
        return None;
    }
    let is_same_cluster =
        annotations.cluster_id.is_some_and(|cluster| cluster.to_string() == position.cluster_id);
    if !is_same_cluster || annotations.cluster_id != observed.cluster_id() {
        return None;
    }
    let voters = position.config.voters.iter().filter_map(|id| observed.name_by_id(id.parse().ok()?));
    let voters = voters.map(|name| name.ordinal()).collect();
    let epoch = position.epoch.clone();
    let corrected = VolumeAnnotations { epoch, voters, token: None, ..annotations.clone() };
    // A manual recovery is the user's consent to use the volume.
    Some(match corrected.epoch.counter() > annotations.epoch.counter() {
        true => VolumeAnnotations { owner: observed.cluster.uid.clone(), ..corrected },
        false => corrected,
    })
}

/// Quarantines the volumes of earlier epochs, and those of replaced members. That includes a volume that was missing
/// during the replacement and has reappeared.
fn quarantine_old_volumes(observed: &Observed) -> impl Iterator<Item = (MemberName, VolumeAnnotations)> {
    let was_replaced = |name: &MemberName| {
        let name = name.to_string();
        observed.memory().replaced.iter().any(|replaced| replaced.member == name)
    };
    let old = assess(observed).volumes().filter(move |found| {
        found.role == VolumeRole::EarlierEpoch || (found.role.is_in_use() && was_replaced(found.name))
    });
    old.filter_map(|found| Some((found.name, found.annotations()?))).map(|(name, annotations)| {
        let quarantined = annotations.quarantined.or(Some(whole_seconds(observed.now)));
        (name.clone(), VolumeAnnotations { quarantined, ..annotations.clone() })
    })
}

/// Retires and quarantines the old volumes once a restore in place has succeeded.
fn replaced_by_restore(observed: &Observed) -> impl Iterator<Item = (MemberName, VolumeAnnotations)> {
    assess(observed).annotated(|role| role == VolumeRole::Replaced).filter_map(|(name, annotations)| {
        if observed.current_restore().is_some() {
            return None;
        }
        let annotations = VolumeAnnotations {
            retired: true,
            quarantined: Some(whole_seconds(observed.now)),
            ..annotations.clone()
        };
        Some((name.clone(), annotations))
    })
}

/// Returns the time that the member's PVC already records, or else the current time in whole seconds.
fn quarantined_since(observed: &Observed, member: &ListedMember<'_>) -> jiff::Timestamp {
    let annotated = member.volume.and_then(|volume| volume.annotations.as_ref()?.quarantined);
    annotated.unwrap_or_else(|| whole_seconds(observed.now))
}
