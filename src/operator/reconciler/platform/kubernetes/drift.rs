//! Compares the owned resources with their desired state. It makes no requests.
//!
//! An object is up to date if it contains every desired field. Fields that other clients or defaults add are not drift.

use std::fmt;

use k8s_openapi::api::core::v1::{Pod, Service};
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::ResourceExt;
use kvorum_planner::effective::EffectiveSpec;
use kvorum_planner::names::{MemberName, SERVICE_ALIAS};
use kvorum_planner::observed::VolumeAnnotations;
use kvorum_planner::step::OwnedResources;
use serde::Serialize;
use serde_json::Value;

use super::aliases::{self, AliasChange};
use super::budget::next_min_available;
use super::observe::belongs_to;
use super::volumes::{expansion_name, needs_expansion};
use super::{Found, network_policy};
use crate::objects::metadata::{Eviction, patch, update_claim, update_pod};
use crate::objects::{
    FINALIZER, LEARNER, LEAVING, ROLE_LABEL, SETTINGS, VOTER, budget, client_service, headless_service,
    left_service_at, prune_protection,
};

/// One update of an owned resource.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Drift {
    Finalizer { wanted: bool },
    Service(Box<Service>),
    Alias(AliasChange),
    Budget(Box<PodDisruptionBudget>),
    Role { member: MemberName, role: &'static str },
    Annotations { member: MemberName, kind: &'static str, annotations: Box<VolumeAnnotations> },
    Size { member: MemberName, size: String },
    PruneProtection { member: MemberName },
    Policy(Box<NetworkPolicy>),
    ObsoletePolicy(Box<NetworkPolicy>),
    PodMetadata { member: MemberName, patch: Value },
    ClaimMetadata { member: MemberName, patch: Value },
}

impl fmt::Display for Drift {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Finalizer { .. } => f.write_str("the finalizer"),
            Self::Service(service) => write!(f, "Service {}", service.name_any()),
            Self::Alias(change) => write!(f, "{SERVICE_ALIAS} {}", change.name()),
            Self::Budget(budget) => write!(f, "PodDisruptionBudget {}", budget.name_any()),
            Self::Role { member, role } => write!(f, "role label of Pod {member} to {role}"),
            Self::Annotations { member, kind, .. } => write!(f, "annotations of {kind} {member}"),
            Self::PruneProtection { member } => write!(f, "Argo CD annotations of PVC {member}"),
            Self::Policy(policy) => f.write_str(&network_policy::describe(&policy.name_any())),
            Self::ObsoletePolicy(policy) => write!(f, "obsolete NetworkPolicy {}", policy.name_any()),
            Self::PodMetadata { member, .. } => write!(f, "labels and annotations of Pod {member}"),
            Self::ClaimMetadata { member, .. } => write!(f, "labels and annotations of PVC {member}"),
            Self::Size { member, size } => f.write_str(&expansion_name(&member.to_string(), size)),
        }
    }
}

/// Returns the updates that the owned resources need.
pub(super) fn drifted(found: &Found, effective: &EffectiveSpec, wanted: &OwnedResources) -> Vec<Drift> {
    let mut drifts = Vec::new();
    let has_finalizer = found.cluster.finalizers().iter().any(|finalizer| finalizer == FINALIZER);
    if has_finalizer != wanted.finalizer {
        drifts.push(Drift::Finalizer { wanted: wanted.finalizer });
    }
    let services = [(headless_service(effective), wanted.names), (client_service(effective), true)];
    for (mut service, is_needed) in services {
        let live = found.services.get(&service.name_any());
        // Detects that all custom settings were removed from the spec.
        if live.is_some_and(|live| live.annotations().contains_key(SETTINGS)) {
            service.annotations_mut().entry(SETTINGS.to_owned()).or_insert_with(|| "{}".to_owned());
        }
        if needs_apply(live, &service, is_needed) {
            drifts.push(Drift::Service(Box::new(service)));
        }
    }
    drifts.extend(aliases::changes(&found.services, effective).into_iter().map(Drift::Alias));
    let live = found.budgets.get(&effective.name);
    let min_available = next_min_available(live, wanted.min_available, &wanted.voters, &found.pods);
    let budget = budget(effective, min_available, wanted.budgets_learners);
    if needs_apply(live, &budget, wanted.min_available > 0) {
        drifts.push(Drift::Budget(Box::new(budget)));
    }
    drifts.extend(network_policy::drifted(&found.policies, effective));
    drifts.extend(pod_metadata(found, effective, wanted));
    drifts.extend(roles(found, effective, wanted));
    drifts.extend(volume_annotations(found, wanted));
    drifts.extend(sizes(found, effective, wanted));
    // A concurrent patch would make the versioned update of the annotations fail with a conflict.
    if !drifts.iter().any(|drift| matches!(drift, Drift::Annotations { .. })) {
        drifts.extend(unprotected_claims(found));
        drifts.extend(claim_metadata(found, effective));
    }
    drifts
}

fn pod_metadata(
    found: &Found,
    effective: &EffectiveSpec,
    wanted: &OwnedResources,
) -> impl Iterator<Item = Drift> {
    let pods = found.pods.iter().filter(|(_, pod)| belongs_to(pod, &effective.uid));
    pods.filter(|(_, pod)| pod.metadata.deletion_timestamp.is_none()).filter_map(|(member, pod)| {
        let eviction =
            Eviction { loses_volume: found.local_volumes.contains(member), is_denied: wanted.has_voter_down };
        let patch = patch(&pod.metadata, |metadata| update_pod(metadata, &effective.spec, eviction))?;
        Some(Drift::PodMetadata { member: member.clone(), patch })
    })
}

fn claim_metadata(found: &Found, effective: &EffectiveSpec) -> impl Iterator<Item = Drift> {
    let claims = found.claims.iter().filter(|(_, claim)| claim.metadata.deletion_timestamp.is_none());
    claims.filter_map(|(member, claim)| {
        let patch = patch(&claim.metadata, |metadata| update_claim(metadata, &effective.spec))?;
        Some(Drift::ClaimMetadata { member: member.clone(), patch })
    })
}

/// Covers retained and quarantined PVCs too.
fn unprotected_claims(found: &Found) -> impl Iterator<Item = Drift> {
    let unprotected = found.claims.iter().filter(|(_, claim)| {
        claim.metadata.deletion_timestamp.is_none() && !prune_protection(claim.annotations()).is_empty()
    });
    unprotected.map(|(member, _)| Drift::PruneProtection { member: member.clone() })
}

fn roles<'a>(
    found: &'a Found,
    effective: &'a EffectiveSpec,
    wanted: &'a OwnedResources,
) -> impl Iterator<Item = Drift> + 'a {
    let stays = |pod: &Pod| belongs_to(pod, &effective.uid) && pod.metadata.deletion_timestamp.is_none();
    let staying = found.pods.iter().filter(move |(_, pod)| stays(pod));
    staying.filter_map(|(member, pod)| {
        let role = match (wanted.voters.contains(member), wanted.leaving.contains(member)) {
            (true, true) => LEAVING,
            (true, false) => VOTER,
            (false, _) => LEARNER,
        };
        let has_label = pod.labels().get(ROLE_LABEL).is_some_and(|label| label == role);
        let is_current = has_label
            && !pod.owner_references().is_empty()
            && (role != LEAVING || left_service_at(pod).is_some());
        (!is_current).then(|| Drift::Role { member: member.clone(), role })
    })
}

fn volume_annotations<'a>(found: &'a Found, wanted: &'a OwnedResources) -> impl Iterator<Item = Drift> + 'a {
    wanted.volume_annotations.iter().filter_map(|(member, annotations)| {
        let holder = found.holder(member)?;
        let is_terminating = holder.metadata().deletion_timestamp.is_some();
        (!is_terminating && !holder.has(annotations)).then(|| Drift::Annotations {
            member: member.clone(),
            kind: holder.kind(),
            annotations: Box::new(annotations.clone()),
        })
    })
}

/// Expands only the PVCs of members. Retained PVCs keep their size.
fn sizes<'a>(
    found: &'a Found,
    effective: &'a EffectiveSpec,
    wanted: &'a OwnedResources,
) -> impl Iterator<Item = Drift> + 'a {
    let claims =
        wanted.volume_annotations.keys().filter_map(|member| Some((member, found.claims.get(member)?)));
    let staying = claims.filter(|(_, claim)| claim.metadata.deletion_timestamp.is_none());
    let to_expand = staying.filter(|(_, claim)| needs_expansion(&found.classes, claim, &effective.spec));
    let size = &effective.spec.storage.size;
    to_expand.map(|(member, _)| Drift::Size { member: member.clone(), size: size.clone() })
}

/// Returns whether to apply `wanted`. An object that is not needed is updated if it exists, but is not created.
fn needs_apply<K: Serialize>(live: Option<&K>, wanted: &K, is_needed: bool) -> bool {
    let Some(live) = live else { return is_needed };
    match (serde_json::to_value(live), serde_json::to_value(wanted)) {
        (Ok(live), Ok(wanted)) => !contains(&live, &wanted),
        _ => true,
    }
}

/// Returns whether `live` contains all of `wanted`.
pub(super) fn contains(live: &Value, wanted: &Value) -> bool {
    match (live, wanted) {
        (Value::Object(live), Value::Object(wanted)) => {
            // An extra label in a selector would deselect the members.
            let matches = |key: &str, live, wanted| {
                if key == "selector" { live == wanted } else { contains(live, wanted) }
            };
            wanted.iter().all(|(key, value)| live.get(key).is_some_and(|live| matches(key, live, value)))
        }
        (Value::Array(live), Value::Array(wanted)) => {
            wanted.iter().all(|value| live.iter().any(|item| contains(item, value)))
        }
        (live, wanted) => live == wanted,
    }
}
