//! The PodDisruptionBudget, which limits how many voters a drain or another eviction can stop.

use k8s_openapi::api::policy::v1::{PodDisruptionBudget, PodDisruptionBudgetSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, LabelSelectorRequirement};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kvorum_planner::effective::EffectiveSpec;

use super::{CLUSTER_LABEL, LEARNER, LEAVING, ROLE_LABEL, VOTER, labels, match_labels, owned};

/// Builds a budget with an integer `minAvailable` over the voters' Pods, and with `has_learners` over all members' Pods.
///
/// It never uses `maxUnavailable`. Kubernetes computes that from the KvorumCluster's `spec.replicas`, so during a scale-in
/// it would allow evictions that break the quorum.
pub fn budget(effective: &EffectiveSpec, min_available: u32, has_learners: bool) -> PodDisruptionBudget {
    // A leaving member votes until it is removed.
    let roles = has_learners.then_some(LEARNER).into_iter().chain([LEAVING, VOTER]);
    PodDisruptionBudget {
        metadata: owned(effective.name.clone(), effective, labels(&effective.name)),
        spec: Some(PodDisruptionBudgetSpec {
            min_available: Some(IntOrString::Int(min_available.try_into().unwrap_or(i32::MAX))),
            selector: Some(LabelSelector {
                match_expressions: Some(vec![LabelSelectorRequirement {
                    key: ROLE_LABEL.to_owned(),
                    operator: "In".to_owned(),
                    values: Some(roles.map(str::to_owned).collect()),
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

pub(crate) fn selects_learners(budget: &PodDisruptionBudget) -> bool {
    let rules = budget.spec.as_ref().and_then(|spec| spec.selector.as_ref()?.match_expressions.as_ref());
    rules.into_iter().flatten().flat_map(|rule| rule.values.iter().flatten()).any(|role| role == LEARNER)
}
