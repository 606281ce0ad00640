//! Custom metadata, Services, NetworkPolicies and sidecars, from the spec to the detected drift.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::ResourceExt;
use kvorum_planner::effective::EffectiveSpec;
use kvorum_planner::names::PROTECTED_LABEL;
use kvorum_planner::settings::Settings;
use serde_json::{Value, from_value, json};

use super::tests::{effective, member, settled};
use super::{Found, drift, observe};
use crate::objects::metadata::{Eviction, patch, update_claim, update_pod};
use crate::objects::{self, SETTINGS};

const SAFE_TO_EVICT: &str = "cluster-autoscaler.kubernetes.io/safe-to-evict";

fn with_spec(spec: Value) -> EffectiveSpec {
    let spec = from_value(spec).unwrap();
    EffectiveSpec { settings: Settings::of(&spec), spec, ..effective() }
}

fn drifts(found: &Found, effective: &EffectiveSpec) -> Vec<String> {
    drift::drifted(found, effective, &settled().1).iter().map(ToString::to_string).collect()
}

#[test]
fn a_pod_of_the_0_1_operator_is_patched_and_not_restarted() {
    let mut pod = settled().0.pods[&member(0)].clone();
    let settings = json!({
        "spec.pod.labels": r#"{"team":"a","old":"x","kvorum.dev/role":"mine"}"#,
        "spec.pod.annotations": r#"{"port":"2381"}"#,
    });
    pod.metadata = from_value(json!({
        "labels": { "team": "a", "old": "x", "foreign": "y", "kvorum.dev/role": "voter" },
        "annotations": { SETTINGS: settings.to_string(), "port": "rewritten by a webhook" },
    }))
    .unwrap();
    let desired =
        with_spec(json!({ "pod": { "labels": { "team": "b" }, "annotations": { "port": "2381" } } }));
    assert_eq!(observe::settings_of(&pod), desired.settings);

    let update = |metadata: &mut ObjectMeta| update_pod(metadata, &desired.spec, Eviction::default());
    let changes = &patch(&pod.metadata, update).unwrap()["metadata"];
    assert_eq!(changes["labels"], json!({ "team": "b", "old": null }));
    assert_eq!(changes["annotations"].get("port"), None);
    update(&mut pod.metadata);
    assert_eq!(patch(&pod.metadata, update), None);
}

#[test]
fn eviction_is_allowed_if_the_cluster_survives_it_and_nothing_forbids_it() {
    for (spec, annotations, expected) in [
        (json!({}), json!({}), json!("true")),
        (json!({ "replicas": 1 }), json!({}), Value::Null),
        (json!({ "pod": { "annotations": { SAFE_TO_EVICT: "false" } } }), json!({}), json!("false")),
        (json!({}), json!({ SAFE_TO_EVICT: "false" }), json!("false")),
    ] {
        let mut metadata = from_value(json!({ "annotations": annotations })).unwrap();
        update_pod(&mut metadata, &with_spec(spec).spec, Eviction::default());
        assert_eq!(json!(metadata.annotations)[SAFE_TO_EVICT], expected);
        assert_eq!(json!(metadata.annotations)["karpenter.sh/do-not-disrupt"] == "true", expected.is_null());
    }
}

#[test]
fn autoscalers_keep_the_node_of_a_local_volume_and_wait_while_a_voter_is_down() {
    let hints = |metadata: &ObjectMeta| {
        [SAFE_TO_EVICT, "karpenter.sh/do-not-disrupt"].map(|key| json!(metadata.annotations)[key].clone())
    };
    let mut metadata = ObjectMeta::default();
    for (loses_volume, is_denied, expected) in [
        (true, false, json!(["true", "true"])),
        (true, true, json!(["false", "true"])),
        (false, false, json!(["true", null])),
    ] {
        update_pod(&mut metadata, &effective().spec, Eviction { loses_volume, is_denied });
        assert_eq!(json!(hints(&metadata)), expected);
    }
}

#[test]
fn pvc_annotations_never_replace_the_identity_or_the_prune_protection() {
    let mut claim = settled().0.claims[&member(0)].clone();
    let identity = objects::parse_annotations(claim.annotations());
    let annotations =
        json!({ "kvorum.dev/retired": "true", "argocd.argoproj.io/sync-options": "Replace=false" });
    for (spec, is_set) in [(json!({ "storage": { "annotations": annotations } }), true), (json!({}), false)] {
        update_claim(&mut claim.metadata, &with_spec(spec).spec);
        assert_eq!(objects::parse_annotations(claim.annotations()), identity);
        assert!(objects::prune_protection(claim.annotations()).is_empty());
        assert_eq!(claim.annotations()["argocd.argoproj.io/sync-options"].contains("Replace"), is_set);
    }
}

#[test]
fn the_label_of_a_pvc_follows_deletion_protection_unless_a_user_has_set_it_to_false() {
    let mut claim = settled().0.claims[&member(0)].clone();
    let label = |metadata: &mut ObjectMeta, spec: Value| {
        update_claim(metadata, &with_spec(spec).spec);
        metadata.labels.as_ref().unwrap().get(PROTECTED_LABEL).cloned().unwrap_or_default()
    };
    let custom = json!({ "labels": { PROTECTED_LABEL: "false" } });
    for (spec, expected) in [
        (json!({}), ""),
        (json!({ "deletionProtection": true }), "true"),
        (json!({ "deletionProtection": true, "storage": custom }), "true"),
        (json!({ "deletionProtection": false }), ""),
    ] {
        assert_eq!(label(&mut claim.metadata, spec), expected);
    }
    claim.labels_mut().insert(PROTECTED_LABEL.to_owned(), "false".to_owned());
    assert_eq!(label(&mut claim.metadata, json!({ "deletionProtection": true })), "false");
}

#[test]
fn removing_a_service_setting_is_drift() {
    let mut found = settled().0;
    let custom = with_spec(json!({ "service": { "labels": { "a": "1", "b": "2" } } }));
    found.services.insert("db-client".to_owned(), objects::client_service(&custom));
    assert_eq!(drifts(&found, &custom), [""; 0]);
    for spec in [json!({ "service": { "labels": { "a": "1" } } }), json!({})] {
        assert_eq!(drifts(&found, &with_spec(spec)), ["Service db-client"]);
    }
}

#[test]
fn the_clients_of_a_cluster_with_tenants_cannot_reach_the_metrics_port() {
    let shared = with_spec(json!({
        "networkPolicy": { "clients": [{ "podSelector": {} }] },
        "auth": {}, "autoCompaction": { "retention": "5m" }, "tenants": {},
    }));
    let policies = objects::network_policies(&shared, "system");
    assert_eq!(json!(policies[0].spec)["ingress"][2]["ports"], json!([{ "port": 2379, "protocol": "TCP" }]));
}

#[test]
fn policies_admit_only_the_listed_sources() {
    let custom = with_spec(json!({
        "networkPolicy": { "metrics": [{ "namespaceSelector": { "matchLabels": {} } }] },
        "bootstrap": { "discovery": { "service": {} } },
    }));
    let policies = objects::network_policies(&custom, "system");
    let members = json!({ "podSelector": { "matchLabels": { "kvorum.dev/cluster": "db" } } });
    let helpers = json!({ "podSelector": { "matchLabels": { "kvorum.dev/helper-for": "db" } } });
    let operator = json!({
        "namespaceSelector": { "matchLabels": { "kubernetes.io/metadata.name": "system" } },
        "podSelector": { "matchLabels": { "kvorum.dev/operator": "true" } },
    });
    let tcp = |port: u16| json!({ "port": port, "protocol": "TCP" });
    assert_eq!(
        json!(policies[0].spec),
        json!({ "podSelector": members["podSelector"], "policyTypes": ["Ingress"], "ingress": [
            { "ports": [tcp(2380)], "from": [members] },
            { "ports": [tcp(2379), tcp(2381)], "from": [members, operator, helpers] },
            { "ports": [tcp(2381)], "from": [{ "namespaceSelector": {} }] },
        ] })
    );
    assert_eq!(
        json!(policies[1].spec)["ingress"],
        json!([{ "ports": [tcp(8087)], "from": [members, operator] }])
    );

    let mut found = settled().0;
    found.policies.operator_namespace = "system".to_owned();
    assert_eq!(drifts(&found, &custom), ["NetworkPolicy db-members", "NetworkPolicy db-discovery"]);
    found.policies.live = policies.into_iter().map(|policy| (policy.name_any(), policy)).collect();
    assert_eq!(drifts(&found, &custom), [""; 0]);
    let mut stricter = custom.clone();
    stricter.spec.network_policy = Some(Default::default());
    assert_eq!(drifts(&found, &stricter), ["NetworkPolicy db-members"]);
    found.policies.live.get_mut("db-discovery").unwrap().owner_references_mut().clear();
    assert_eq!(drifts(&found, &effective()), ["obsolete NetworkPolicy db-members"]);
}

#[test]
fn an_empty_security_context_leaves_the_ids_to_the_platform() {
    let settings = from_value(json!({ "securityContext": {} })).unwrap();
    assert_eq!(
        json!(objects::pod_security_context(&settings)),
        json!({ "runAsNonRoot": true, "fsGroupChangePolicy": "OnRootMismatch", "seccompProfile": { "type": "RuntimeDefault" } })
    );
}

#[test]
fn a_crashing_sidecar_is_named_but_does_not_fail_a_running_member() {
    let pod_in_phase = |phase| {
        let pod = json!({
            "metadata": settled().0.pods[&member(0)].metadata,
            "spec": { "containers": [], "initContainers": [{ "name": "proxy", "restartPolicy": "Always" }] },
            "status": {
                "phase": phase,
                "containerStatuses": [{ "name": "member", "state": { "running": {} } }],
                "initContainerStatuses": [{ "name": "proxy", "lastState": { "terminated": { "exitCode": 3 } } }],
            },
        });
        observe::describe_pod(&from_value(pod).unwrap(), &effective().uid)
    };
    let cause = Some("container proxy exited with code 3 (Error); check its log and spec.pod.sidecars");
    assert_eq!(pod_in_phase("Pending").down(), cause);
    let running = pod_in_phase("Running");
    assert_eq!((running.down(), running.sidecar_failure.as_deref()), (None, cause));
}
