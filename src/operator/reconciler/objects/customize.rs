//! Applies security contexts, scheduling defaults, extra containers and volumes from `spec.pod`.
//!
//! Defaults are not part of the rolling settings, so a new default applies when a Pod is next created.

use k8s_openapi::api::core::v1::{
    Affinity, Capabilities, Container, NodeSelectorRequirement, NodeSelectorTerm, Pod, PodAffinityTerm,
    PodAntiAffinity, PodSecurityContext, PreferredSchedulingTerm, SeccompProfile, SecurityContext,
    TopologySpreadConstraint, WeightedPodAffinityTerm,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelectorRequirement;
use kvorum_api::PodSettings;
use kvorum_planner::observed::Avoid;

use super::pod::some_list;
use super::{CLUSTER_LABEL, USER, match_labels};

const NODE: &str = "kubernetes.io/hostname";
pub(crate) const ZONE: &str = "topology.kubernetes.io/zone";

/// Sharing a node is worse than sharing a zone.
const NODE_WEIGHT: i32 = 100;
const ZONE_WEIGHT: i32 = 50;

/// Returns the security context of all Pods of a cluster. The defaults meet the restricted Pod Security Standard.
pub(crate) fn pod_security_context(settings: &PodSettings) -> PodSecurityContext {
    let mut context = settings.security_context.clone().unwrap_or_else(|| PodSecurityContext {
        run_as_user: Some(USER),
        run_as_group: Some(USER),
        fs_group: Some(USER),
        ..PodSecurityContext::default()
    });
    context.run_as_non_root.get_or_insert(true);
    context.fs_group_change_policy.get_or_insert_with(|| "OnRootMismatch".to_owned());
    context.seccomp_profile.get_or_insert_with(|| SeccompProfile {
        type_: "RuntimeDefault".to_owned(),
        localhost_profile: None,
    });
    context
}

/// Returns the security context of containers that do not have their own.
pub(crate) fn container_security_context(settings: &PodSettings) -> SecurityContext {
    let mut context = settings.container_security_context.clone().unwrap_or_default();
    context.allow_privilege_escalation.get_or_insert(false);
    context.read_only_root_filesystem.get_or_insert(true);
    context
        .capabilities
        .get_or_insert_with(Capabilities::default)
        .drop
        .get_or_insert_with(|| vec!["ALL".to_owned()]);
    context
}

/// Returns the user's constraints, or a best-effort spread across nodes.
pub(super) fn spread(cluster: &str, settings: &PodSettings) -> Vec<TopologySpreadConstraint> {
    some_list(&settings.topology_spread_constraints).unwrap_or_else(|| {
        vec![TopologySpreadConstraint {
            max_skew: 1,
            topology_key: NODE.to_owned(),
            when_unsatisfiable: "ScheduleAnyway".to_owned(),
            label_selector: Some(match_labels(&[(CLUSTER_LABEL, cluster)])),
            ..TopologySpreadConstraint::default()
        }]
    })
}

/// Adds a preference for other zones, unless the user has set preferences about neighboring Pods.
///
/// This is not a second spread constraint, because the scheduler scores only nodes that have the keys of all
/// constraints. Nodes without a zone label would lose the spread across nodes.
pub(super) fn affinity(cluster: &str, settings: &PodSettings, places: &Avoid) -> Option<Affinity> {
    let mut affinity = settings.affinity.clone().unwrap_or_default();
    let anti_affinity = affinity.pod_anti_affinity.as_ref();
    let has_own_spread = !settings.topology_spread_constraints.is_empty()
        || anti_affinity
            .is_some_and(|own| own.preferred_during_scheduling_ignored_during_execution.is_some());
    if has_own_spread {
        return prefer_free_places(settings.affinity.clone(), places);
    }
    if affinity.pod_affinity.is_some() {
        return settings.affinity.clone();
    }
    let avoid = |key: &str, weight| WeightedPodAffinityTerm {
        weight,
        pod_affinity_term: PodAffinityTerm {
            topology_key: key.to_owned(),
            label_selector: Some(match_labels(&[(CLUSTER_LABEL, cluster)])),
            ..PodAffinityTerm::default()
        },
    };
    let anti_affinity = affinity.pod_anti_affinity.get_or_insert_with(PodAntiAffinity::default);
    let mut terms = vec![avoid(NODE, NODE_WEIGHT), avoid(ZONE, ZONE_WEIGHT)];
    // The members that stay count twice. If every node has a member, the predecessor's node is therefore the best.
    if let Some(predecessor) = &places.predecessor {
        let staying = LabelSelectorRequirement {
            key: super::MEMBER_LABEL.to_owned(),
            operator: "NotIn".to_owned(),
            values: Some(vec![predecessor.to_string()]),
        };
        for mut term in terms.clone() {
            term.pod_affinity_term.label_selector.get_or_insert_default().match_expressions =
                Some(vec![staying.clone()]);
            terms.push(term);
        }
    }
    anti_affinity.preferred_during_scheduling_ignored_during_execution.get_or_insert(terms);
    Some(affinity)
}

/// Makes a successor prefer the nodes and zones with the fewest voters that stay. The user's own rules count its
/// predecessor too, so they would rate that member's place no higher than the others.
fn prefer_free_places(mut affinity: Option<Affinity>, places: &Avoid) -> Option<Affinity> {
    let nodes = places.occupied_nodes.chunks(1).map(|node| {
        let match_fields = Some(vec![rule("metadata.name", "NotIn", node)]);
        (NODE_WEIGHT, NodeSelectorTerm { match_fields, match_expressions: None })
    });
    let zones = places.occupied_zones.chunks(1).map(|zone| {
        let match_expressions = Some(vec![rule(ZONE, "NotIn", zone)]);
        (ZONE_WEIGHT, NodeSelectorTerm { match_fields: None, match_expressions })
    });
    for (weight, preference) in nodes.chain(zones) {
        let node_affinity = affinity.get_or_insert_default().node_affinity.get_or_insert_default();
        let terms =
            node_affinity.preferred_during_scheduling_ignored_during_execution.get_or_insert_default();
        terms.push(PreferredSchedulingTerm { weight, preference });
    }
    affinity
}

fn rule(key: &str, operator: &str, values: &[String]) -> NodeSelectorRequirement {
    NodeSelectorRequirement { key: key.to_owned(), operator: operator.to_owned(), values: some_list(values) }
}

/// Adds `avoid` to each required term of the node affinity, because the terms are alternatives.
///
/// Karpenter adds no node for a Pod that selects nodes by name, so a node is avoided through its members if they are known.
pub(super) fn avoiding(mut affinity: Option<Affinity>, avoid: &Avoid) -> Option<Affinity> {
    if !avoid.neighbors.is_empty() {
        let neighbors = LabelSelectorRequirement {
            key: super::MEMBER_LABEL.to_owned(),
            operator: "In".to_owned(),
            values: some_list(&avoid.neighbors),
        };
        let mut term = PodAffinityTerm { topology_key: NODE.to_owned(), ..PodAffinityTerm::default() };
        term.label_selector.get_or_insert_default().match_expressions = Some(vec![neighbors]);
        let anti_affinity = affinity.get_or_insert_default().pod_anti_affinity.get_or_insert_default();
        anti_affinity.required_during_scheduling_ignored_during_execution.get_or_insert_default().push(term);
    }
    let nodes = if avoid.neighbors.is_empty() { avoid.nodes.as_slice() } else { &[] };
    if nodes.is_empty() && avoid.zones.is_empty() {
        return affinity;
    }
    let mut affinity = affinity.unwrap_or_default();
    let node_affinity = affinity.node_affinity.get_or_insert_default();
    let terms = &mut node_affinity
        .required_during_scheduling_ignored_during_execution
        .get_or_insert_default()
        .node_selector_terms;
    if terms.is_empty() {
        terms.push(NodeSelectorTerm::default());
    }
    for term in terms {
        // A field selector takes only one value.
        for node in nodes.chunks(1) {
            term.match_fields.get_or_insert_default().push(rule("metadata.name", "NotIn", node));
        }
        if !avoid.zones.is_empty() {
            let zones = [rule(ZONE, "Exists", &[]), rule(ZONE, "NotIn", &avoid.zones)];
            term.match_expressions.get_or_insert_default().extend(zones);
        }
    }
    Some(affinity)
}

/// Adds the user's containers, volumes and mounts to a member's Pod.
pub(super) fn add_extras(pod: &mut Pod, settings: &PodSettings) {
    let Some(spec) = &mut pod.spec else { return };
    let sidecars = settings
        .sidecars
        .iter()
        .map(|sidecar| Container { restart_policy: Some("Always".to_owned()), ..sidecar.clone() });
    for mut container in settings.init_containers.iter().cloned().chain(sidecars) {
        container.security_context.get_or_insert_with(|| container_security_context(settings));
        spec.init_containers.get_or_insert_default().push(container);
    }
    spec.volumes.get_or_insert_default().extend_from_slice(&settings.volumes);
    spec.containers[0].volume_mounts.get_or_insert_default().extend_from_slice(&settings.volume_mounts);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn beside_spread_constraints_a_successor_only_prefers_free_places() {
        let settings =
            PodSettings { topology_spread_constraints: vec![Default::default()], ..Default::default() };
        assert_eq!(affinity("db", &settings, &Avoid::default()), None);
        let places = Avoid {
            occupied_nodes: vec!["node-1".to_owned()],
            occupied_zones: vec!["zone-a".to_owned()],
            ..Avoid::default()
        };
        let text = serde_json::json!(avoiding(affinity("db", &settings, &places), &places)).to_string();
        assert_eq!(
            ["node-1", "zone-a", "required", "podAntiAffinity"].map(|part| text.contains(part)),
            [true, true, false, false]
        );
    }

    #[test]
    fn a_crowded_node_is_avoided_without_its_name() {
        let list = |item: &str| vec![item.to_owned()];
        let avoid = Avoid {
            nodes: list("node-1"),
            zones: list("zone-a"),
            neighbors: list("db-0"),
            ..Avoid::default()
        };
        let text = serde_json::json!(avoiding(None, &avoid)).to_string();
        assert_eq!(
            ["db-0", "zone-a", "node-1", "matchFields"].map(|part| text.contains(part)),
            [true, true, false, false]
        );
    }
}
