//! Describes each [`Drift`] as a write that an admission policy may rewrite, and says which results are intolerable.

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::ResourceExt;
use kvorum_planner::effective::EffectiveSpec;
use kvorum_planner::names::MemberName;
use kvorum_planner::rewrites::Write;
use serde_json::{Value, json};

use super::Found;
use super::drift::Drift;
use super::rewrites::{is_watched, optional};
use super::volumes::expansion_name;
use crate::objects::{LEAVING, LEFT_SERVICE_AT, ROLE_LABEL, alias_services};

impl Drift {
    /// `is_new` says that the cluster is not bootstrapped yet.
    pub(super) fn write(&self, found: &Found, effective: &EffectiveSpec, is_new: bool) -> Write {
        let service = |name: String| (format!("Service {name}"), json!(found.services.get(&name)));
        let pod = |member: &MemberName| (format!("Pod {member}"), json!(found.pods.get(member)));
        let claim = |member: &MemberName| (format!("PVC {member}"), json!(found.claims.get(member)));
        let ((object, live), wanted) = match self {
            Self::Finalizer { wanted } => (
                (format!("KvorumCluster {}", effective.name), json!({ "metadata": found.cluster.metadata })),
                json!(wanted),
            ),
            Self::Service(wanted) => (service(wanted.name_any()), json!(wanted)),
            // The creation, the update and the recreation of an alias all want the same Service.
            Self::Alias(change) => {
                let wanted =
                    alias_services(effective).into_iter().find(|alias| alias.name_any() == change.name());
                (service(change.name()), json!(wanted))
            }
            Self::Budget(wanted) => {
                ((self.to_string(), json!(found.budgets.get(&effective.name))), json!(wanted))
            }
            Self::Policy(wanted) | Self::ObsoletePolicy(wanted) => {
                ((self.to_string(), json!(found.policies.live.get(&wanted.name_any()))), json!(wanted))
            }
            Self::Role { member, role } => (pod(member), json!(role)),
            Self::PodMetadata { member, patch } => (pod(member), patch.clone()),
            Self::ClaimMetadata { member, patch } => (claim(member), patch.clone()),
            Self::PruneProtection { member } => (claim(member), Value::Null),
            Self::Size { member, size } => return size_write(member, size, found.claims.get(member)),
            Self::Annotations { member, annotations, .. } => match found.holder(member) {
                Some(holder) => return holder.write(annotations),
                None => (claim(member), Value::Null),
            },
        };
        let write = optional(self.to_string(), object, &wanted, (!live.is_null()).then_some(&live));
        Write { is_required: !self.tolerates(&live, is_new), ..write }
    }

    /// Returns whether the operator can go on with `object` instead of what it wants. Later steps rely on volume records
    /// and role labels, and a new cluster must not start unprotected.
    pub(super) fn tolerates(&self, object: &Value, is_new: bool) -> bool {
        let metadata = &object["metadata"];
        match self {
            Self::Annotations { .. } => false,
            Self::Role { role, .. } => {
                let left_at = metadata["annotations"][LEFT_SERVICE_AT].as_str();
                let has_left = left_at.is_some_and(|time| time.parse::<jiff::Timestamp>().is_ok());
                metadata["labels"][ROLE_LABEL] == *role && (*role != LEAVING || has_left)
            }
            Self::Policy(wanted) if is_new => {
                let wanted = json!(wanted.spec);
                let spec = &object["spec"];
                is_watched(object)
                    && ["podSelector", "ingress"].iter().all(|field| spec[field] == wanted[field])
                    && spec["policyTypes"].as_array().is_some_and(|types| types.contains(&json!("Ingress")))
            }
            _ => true,
        }
    }
}

pub(super) fn size_write(member: &MemberName, size: &str, live: Option<&PersistentVolumeClaim>) -> Write {
    optional(expansion_name(&member.to_string(), size), format!("PVC {member}"), &size, live)
}

/// Returns whether neither the status nor a volume has a cluster ID.
pub(super) fn is_new(found: &Found) -> bool {
    let mut records =
        found.claims.keys().chain(found.pods.keys()).filter_map(|member| found.holder(member)?.record());
    found.cluster.status.as_ref().is_none_or(|status| status.cluster_id.is_none())
        && records.all(|record| record.cluster_id.is_none())
}
