//! The PodDisruptionBudget, which limits how many voters a drain or another eviction can stop.

use k8s_openapi::api::policy::v1::{PodDisruptionBudget, PodDisruptionBudgetSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, LabelSelectorRequirement};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kvorum_planner::effective::EffectiveSpec;

use super::{CLUSTER_LABEL, LEAVING, ROLE_LABEL, VOTER, labels, match_labels, owned};

/// Builds a budget with an integer `minAvailable` over the voters' Pods.
///
/// It never uses `maxUnavailable`. Kubernetes computes that from the KvorumCluster's `spec.replicas`, so during a scale-in
/// it would allow evictions that break the quorum.
pub fn budget(effective: &EffectiveSpec, min_available: u32) -> PodDisruptionBudget {
    PodDisruptionBudget {
        metadata: owned(effective.name.clone(), effective, labels(&effective.name)),
        spec: Some(PodDisruptionBudgetSpec {
            min_available: Some(IntOrString::Int(min_available.try_into().unwrap_or(i32::MAX))),
            selector: Some(LabelSelector {
                match_expressions: Some(vec![LabelSelectorRequirement {
                    key: ROLE_LABEL.to_owned(),
                    operator: "In".to_owned(),
                    // A leaving member votes until it is removed.
                    values: Some(vec![LEAVING.to_owned(), VOTER.to_owned()]),
                }]),
                ..match_labels(&[(CLUSTER_LABEL, &effective.name)])
            }),
            // The quorum may depend on an unready voter, so it can be evicted only if enough others are ready.
            unhealthy_pod_eviction_policy: Some("IfHealthyBudget".to_owned()),
            ..PodDisruptionBudgetSpec::default()
        }),
        status: None,
    }
}
