//! Computes the desired state of owned resources: Services, the PodDisruptionBudget, Pod labels and PVC
//! annotations. The platform compares it with the actual state and reports the drift.

use std::collections::{BTreeMap, BTreeSet};

use kvorum_api::{OperationKind, RetentionPolicy};

use super::action::act;
use super::start_options::volume_annotations;
use super::{adoption, health, initial_members, membership, safety};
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

/// What should stand around the members.
pub fn owned_resources(effective: &EffectiveSpec, observed: &Observed) -> OwnedResources {
    let (voters, membership) = (voters(effective, observed), Membership::of(observed));
    OwnedResources {
        finalizer: effective.retention.on_delete == RetentionPolicy::Delete,
        names: names(effective, observed, voters.len()),
        leaving: membership
            .as_ref()
            .map(|membership| membership::leaving_voters(effective, membership))
            .unwrap_or_default(),
        min_available: min_available(voters.len(), effective.replicas, membership.as_ref()),
        has_voter_down: membership.as_ref().is_some_and(|membership| {
            membership
                .managed_voters()
                .any(|voter| health::is_down_for(observed, voter, health::RESTARTED_WITHIN))
        }),
        volume_annotations: desired_annotations(effective, observed),
        voters,
    }
}

/// Members that found a cluster together look each other up. One alone is looked up by nobody before there is a cluster,
/// and until then Kubernetes would write each of its steps down for DNS.
fn names(effective: &EffectiveSpec, observed: &Observed, voters: usize) -> bool {
    voters > 1 || effective.spec.bootstrap.srv.is_some() || observed.cluster_id().is_some()
}

/// How many voters must stay in a voluntary disruption: a quorum of the larger of today's and
/// tomorrow's set, and never more than one away. An integer, because Kubernetes counts a
/// percentage or a maxUnavailable from the size in the spec, which in the middle of a scale-in
/// is not the size of the cluster. One member has none to spare, and holding it would hold the
/// node for ever. Members that others made vote, too, and only those that serve make up for one of ours.
fn min_available(ours: usize, wanted: usize, membership: Option<&Membership<'_>>) -> u32 {
    let (others, serving) = membership.map_or((0, 0), Membership::foreign_votes);
    if ours + others <= 1 {
        return 0;
    }
    let quorum = safety::quorum((ours + others).max(wanted));
    let least = quorum.saturating_sub(serving).max(ours.saturating_sub(1));
    u32::try_from(least).unwrap_or(u32::MAX)
}

/// As listed; as last published when nobody vouches for a list; the founders before that.
fn voters(effective: &EffectiveSpec, observed: &Observed) -> BTreeSet<MemberName> {
    if let Some(membership) = Membership::of(observed) {
        return membership.managed_voters().map(|listed_member| listed_member.name.clone()).collect();
    }
    let published = observed.memory().members.voter_names();
    let published: BTreeSet<_> =
        published.filter_map(|name| MemberName::parse(&observed.cluster.name, name)).collect();
    // A new cluster has its ID before its first leader, and so before its first member list.
    let is_forming = observed.memory().was_doing(OperationKind::Form);
    if !published.is_empty() || (observed.memory().cluster_id.is_some() && !is_forming) {
        return published;
    }
    initial_members::ordinals(effective, observed)
        .into_iter()
        .map(|ordinal| observed.member_name(ordinal))
        .collect()
}

/// The disks of listed members carry all that is known of them. Without a list marks stay as
/// they are, but for the cluster they belong to, the owner of one that is taken over, and the life that a disk
/// itself says it is in.
fn desired_annotations(
    effective: &EffectiveSpec,
    observed: &Observed,
) -> BTreeMap<MemberName, VolumeAnnotations> {
    let Some(membership) = Membership::of(observed) else {
        // Whoever gives the data up, those of earlier lives among them, may want them back.
        let given_up = observed.is_data_loss_confirmed().then(|| to_the_second(observed));
        let counts = |annotations: &VolumeAnnotations| {
            observed.is_in_use(annotations)
                || (given_up.is_some() && observed.is_of_earlier_epoch(annotations))
        };
        let kept = observed.annotations();
        let kept = kept.filter_map(|(name, annotations)| {
            let in_its_epoch = in_its_epoch(observed, name, annotations);
            in_its_epoch
                .or_else(|| counts(annotations).then(|| annotations.clone()))
                .map(|annotations| (name, annotations))
        });
        let cluster_id = observed.cluster_id();
        // All adopted volumes get the newest membership, so that replaced members do not count as lost voters.
        let adopted = adoption::adopting(observed)
            .and(observed.previous_memberships().into_iter().max_by_key(|voters| voters.len()));
        let kept = kept.map(|(name, annotations)| {
            let quarantined = annotations.quarantined.or(given_up);
            let origin = observed.reported_origin(&annotations).or(annotations.origin.clone());
            let (owner, voters) =
                (observed.owner_to_record(&annotations), adopted.unwrap_or(&annotations.voters).clone());
            let protections = observed.protections_to_record();
            (
                name.clone(),
                VolumeAnnotations {
                    owner,
                    voters,
                    cluster_id,
                    quarantined,
                    origin,
                    protections,
                    ..annotations
                },
            )
        });
        return kept.collect();
    };
    let replaced = membership::replaced_members(effective, &membership);
    let members = membership.members.iter().filter(|member| member.volume.is_some());
    let mut all: BTreeMap<_, _> = kept(observed).collect();
    let volume_annotations = members.map(|member| {
        let quarantined = replaced.contains(&member.name).then(|| quarantined_since(observed, member));
        (
            member.name.clone(),
            VolumeAnnotations { quarantined, ..volume_annotations(effective, &membership, member) },
        )
    });
    all.extend(volume_annotations);
    all.extend(replaced_by_restore(observed));
    update_unused_volumes(observed, &mut all);
    all
}

/// Kvorum 0.6 refuses a cluster if any of its volumes has a protection that the spec does not show. Once the spec shows
/// them all, the volumes of former members must not keep that refusal up.
fn update_unused_volumes(
    observed: &Observed,
    volume_annotations: &mut BTreeMap<MemberName, VolumeAnnotations>,
) {
    let current = observed.protections_to_record();
    for (name, volume) in observed.volumes() {
        let Some(annotations) = volume_annotations.get(name).or(volume.annotations.as_ref()) else {
            continue;
        };
        if annotations.protections.is_beyond_spec() && annotations.protections != current {
            volume_annotations.insert(
                name.clone(),
                VolumeAnnotations { protections: current.clone(), ..annotations.clone() },
            );
        }
    }
}

/// The mark of a disk that says it is in another life than is written there: it did not begin the one it was to
/// begin, or a person has begun one on it by hand. As long as a recovery counts on it, that has the say.
fn in_its_epoch(
    observed: &Observed,
    name: &MemberName,
    annotations: &VolumeAnnotations,
) -> Option<VolumeAnnotations> {
    let position = observed.member(name).position().filter(|position| position.epoch != annotations.epoch)?;
    let plan = observed.memory().recovery.and_then(|recovery| recovery.plan.as_ref());
    if plan.is_some_and(|plan| plan.begun.is_some() && plan.source == name.to_string()) {
        return None;
    }
    let ours = annotations.cluster_id.is_some_and(|cluster| cluster.to_string() == position.cluster_id);
    let voters = position.config.voters.iter().filter_map(|id| observed.name_by_id(id.parse().ok()?));
    let voters = voters.map(|name| name.ordinal()).collect();
    let epoch = position.epoch.clone();
    // A manual recovery is the user's consent to use the volume.
    let owner = if epoch.counter() > annotations.epoch.counter() {
        &observed.cluster.uid
    } else {
        &annotations.owner
    };
    (ours && !annotations.retired && annotations.cluster_id == observed.cluster_id()).then(|| {
        VolumeAnnotations { owner: owner.clone(), epoch, voters, token: None, ..annotations.clone() }
    })
}

/// Disks that are kept, whatever becomes of others: those of the cluster's lives before its last recovery, and those of
/// members that were replaced, found again where they were away meanwhile.
fn kept(observed: &Observed) -> impl Iterator<Item = (MemberName, VolumeAnnotations)> {
    let volume_annotations =
        observed.volumes().filter_map(|(name, volume)| Some((name.clone(), volume.annotations.clone()?)));
    let replaced = |name: &MemberName| {
        let name = name.to_string();
        observed.memory().replaced.iter().any(|replaced| replaced.member == name)
    };
    let kept = volume_annotations.filter(move |(name, annotations)| {
        observed.is_of_earlier_epoch(annotations) || (observed.is_in_use(annotations) && replaced(name))
    });
    kept.map(|(name, annotations)| {
        (
            name,
            VolumeAnnotations {
                quarantined: Some(annotations.quarantined.unwrap_or_else(|| to_the_second(observed))),
                ..annotations
            },
        )
    })
}

/// Retires and quarantines the old volumes once a restore in place has succeeded.
fn replaced_by_restore(observed: &Observed) -> impl Iterator<Item = (MemberName, VolumeAnnotations)> {
    let volumes = observed.replaced_volumes.iter().filter(|_| observed.current_restore().is_none());
    volumes.filter_map(|(name, volume)| {
        let annotations = VolumeAnnotations {
            retired: true,
            quarantined: Some(to_the_second(observed)),
            ..volume.annotations.clone()?
        };
        Some((name.clone(), annotations))
    })
}

/// As the mark says already; it tells whole seconds, as people do.
fn quarantined_since(observed: &Observed, member: &ListedMember<'_>) -> jiff::Timestamp {
    let annotated = member.volume.and_then(|volume| volume.annotations.as_ref()?.quarantined);
    annotated.unwrap_or_else(|| to_the_second(observed))
}

fn to_the_second(observed: &Observed) -> jiff::Timestamp {
    jiff::Timestamp::from_second(observed.now.as_second()).unwrap_or(observed.now)
}
