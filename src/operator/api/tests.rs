//! Forward compatibility of the status, and bounds in the schema.

use serde_json::{Value, json};

use super::*;

const TIME: &str = "2026-01-02T03:04:05Z";

fn schema() -> Value {
    json!(crds())[0]["spec"]["versions"][0]["schema"]["openAPIV3Schema"].take()
}

#[test]
fn unknown_enum_values_do_not_hide_the_rest_of_the_status() {
    let condition = |kind, status, reason| json!({ "type": kind, "status": status, "reason": reason, "message": "", "lastTransitionTime": TIME });
    let record = |kind| json!({ "kind": kind, "reason": "", "began": TIME });
    let status = json!({
        "clusterId": "c1", "featureLevel": 7, "phase": "Future", "futureField": {},
        "operation": { "kind": "Future", "step": "" },
        "history": [record("Future"), record("Roll")],
        "conditions": [
            condition("Ready", "True", "Future"),
            condition("Future", "True", "AsSpecified"),
            condition("Degraded", "Future", "AsSpecified"),
            condition("Available", "True", "QuorumHealthy"),
        ],
        "recovery": { "plan": {
            "id": "a", "epoch": "1-a", "source": "db-0", "verdict": "Future", "survivors": [], "token": "",
        } },
    });
    let status: KvorumClusterStatus = serde_json::from_value(status).unwrap();
    assert_eq!((status.cluster_id.as_deref(), status.feature_level), (Some("c1"), Some(7)));
    assert_eq!((status.phase, status.operation), (None, None));
    assert!(matches!(status.history[..], [OperationRecord { kind: OperationKind::Roll, .. }]));
    assert!(matches!(status.conditions[..], [Condition { kind: ConditionType::Available, .. }]));
    assert_eq!(status.recovery.unwrap().plan.unwrap().verdict, RecoveryVerdict::LossPossible);
}

#[test]
fn a_voter_with_unknown_health_and_state_is_still_a_voter() {
    let member = |role| json!({ "name": "db-0", "role": role, "health": "Future", "state": "Future" });
    let status = json!({ "members": [member("Voter"), member("Future")] });
    let status: KvorumClusterStatus = serde_json::from_value(status).unwrap();
    let members: Vec<_> = status.members.iter().map(|m| (m.role, m.health, m.state)).collect();
    assert_eq!(members, [(MemberRole::Voter, MemberHealth::Unknown, MemberState::Starting)]);
}

#[test]
fn condition_types_and_reasons_are_open_strings() {
    let condition = &schema()["properties"]["status"]["properties"]["conditions"]["items"]["properties"];
    for field in ["type", "reason"] {
        assert_eq!(condition[field]["type"], "string");
        assert_eq!(condition[field].get("enum"), None);
    }
}

#[test]
fn every_int32_is_bounded() {
    fn check(schema: &Value) -> usize {
        if schema["format"] == "int32" {
            assert!(schema["minimum"].as_f64().is_some_and(|min| min >= f64::from(i32::MIN)), "{schema}");
            assert!(schema["maximum"].as_f64().is_some_and(|max| max <= f64::from(i32::MAX)), "{schema}");
            return 1;
        }
        schema.as_object().map_or(0, |fields| fields.values().map(check).sum())
    }
    assert!(check(&schema()) > 20);
    let level = &schema()["properties"]["spec"]["properties"]["featureLevel"];
    assert_eq!((level["minimum"].as_f64(), level["maximum"].as_f64()), (Some(0.0), Some(5.0)));
}

/// Client-side `kubectl apply` stores the JSON in an annotation, which is limited to 256 KiB.
#[test]
fn every_crd_is_well_below_the_annotation_limit() {
    for crd in crds() {
        let bytes = json!(crd).to_string().len();
        assert!(bytes < 232 << 10, "{} has {bytes} bytes", crd.spec.names.kind);
    }
}

#[test]
fn a_protection_is_applied_as_a_whole_and_may_be_null() {
    let all = json!(crds());
    for (crd, name) in [(0, "auth"), (0, "tls"), (0, "networkPolicy"), (2, "archive"), (2, "drill")] {
        let root = &all[crd]["spec"]["versions"][0]["schema"]["openAPIV3Schema"];
        let section = &root["properties"]["spec"]["properties"][name];
        assert_eq!(section["x-kubernetes-map-type"], "atomic", "{name}");
        assert_eq!((&section["nullable"], section.get("default")), (&json!(true), None), "{name}");
    }
}

/// Otherwise an upgrade of the CRDs would look like an edit, and restart the members.
#[test]
fn the_defaults_of_the_schema_do_not_change_a_spec() {
    fn add_defaults(value: &mut Value, schema: &Value) {
        let Some(fields) = value.as_object_mut() else { return };
        for (name, field) in schema["properties"].as_object().into_iter().flatten() {
            if let Some(default) = field.get("default") {
                fields.entry(name).or_insert(default.clone());
            }
            fields.get_mut(name).into_iter().for_each(|value| add_defaults(value, field));
        }
    }
    let pod = json!({ "resources": {}, "affinity": {} });
    let mut spec = json!({ "pod": pod, "service": {}, "bootstrap": { "transferPod": pod } });
    spec["pod"]["securityContext"] = json!({});
    let before: KvorumClusterSpec = serde_json::from_value(spec.clone()).unwrap();
    add_defaults(&mut spec, &schema()["properties"]["spec"]);
    assert_eq!(spec["pod"]["labels"], json!({}));
    assert_eq!(serde_json::from_value::<KvorumClusterSpec>(spec).unwrap(), before);
}

#[test]
fn a_transfer_pod_keeps_the_identity_of_its_schedule() {
    let parse = |text| serde_yaml::from_str::<crate::HelperPodSettings>(text).unwrap();
    let schedule = parse("{serviceAccountName: s3, image: a, labels: {id: a}, env: [{name: A}, {name: B}]}");
    assert_eq!(
        parse("{image: b, labels: {team: b}, env: [{name: B, value: b}]}").or(schedule),
        parse(
            "{serviceAccountName: s3, image: b, labels: {id: a, team: b}, env: [{name: A}, {name: B, value: b}]}"
        )
    );
}
