//! Checks that the generated CRDs meet the needs of Kubernetes and of their readers.

use kvorum_api::{ConditionType, KvorumClusterStatus, REPLICAS_MAX, RecoveryVerdict, crds, crds_yaml};
use serde_json::{Value, json};

use crate::validate::document;

fn schema() -> Value {
    serde_json::to_value(crds()).expect("a CRD is JSON")
}

/// Visits every object in `value`, with its path.
fn visit_objects<'a>(value: &'a Value, path: &str, visit: &mut dyn FnMut(&str, &'a Value)) {
    match value {
        Value::Object(fields) => {
            visit(path, value);
            fields.iter().for_each(|(field, value)| visit_objects(value, &format!("{path}.{field}"), visit));
        }
        Value::Array(items) => items.iter().for_each(|value| visit_objects(value, path, visit)),
        _ => {}
    }
}

/// YAML 1.1 parsers, including kubectl's, read these words as booleans unless they are quoted.
#[test]
fn no_word_is_read_as_a_boolean() {
    let words = ["y", "n", "yes", "no", "on", "off"];
    let yaml = crds_yaml().expect("a CRD is YAML");
    for (number, line) in yaml.lines().enumerate() {
        let bare = line.trim_start_matches([' ', '-']);
        let (key, value) = bare.split_once(": ").unwrap_or((bare.trim_end_matches(':'), bare));
        for word in [key, value] {
            assert!(!words.contains(&word.to_lowercase().as_str()), "line {}: {line}", number + 1);
        }
    }
}

/// The API server warns of unsigned formats at every installation.
#[test]
fn no_number_is_unsigned() {
    visit_objects(&schema(), "", &mut |path, value| {
        let format = value.get("format").and_then(Value::as_str).unwrap_or_default();
        assert!(!format.starts_with("uint"), "{path}");
    });
}

/// `kubectl explain` describes each field, and says how a change to it is applied.
#[test]
fn every_field_of_the_spec_says_how_it_changes() {
    let crds = schema();
    let spec = &crds[0]["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"];
    let mut fields = 0;
    for group in [
        "",
        "/timing",
        "/storage",
        "/storage/retention",
        "/replacement",
        "/recovery",
        "/autoCompaction",
        "/pod",
        "/service",
        "/headlessService",
        "/networkPolicy",
        "/bootstrap",
        "/bootstrap/discovery",
        "/bootstrap/discovery/etcd",
        "/bootstrap/srv",
    ] {
        let schema = spec.pointer(&group.replace('/', "/properties/")).expect("the group is there");
        for (field, schema) in schema["properties"].as_object().expect("it has fields") {
            let description = schema["description"].as_str().unwrap_or_default();
            let says_how = ["rolling update", "does not restart Pods", "Immutable"]
                .iter()
                .any(|phrase| description.replace('\n', " ").contains(phrase));
            // For an object, the descriptions of its fields say that.
            let has_fields = schema.get("properties").is_some();
            assert!(!description.is_empty() && (says_how || has_fields), "{group}/{field}: {description}");
            fields += 1;
        }
    }
    assert!(fields > 25, "{fields}");
}

/// Without a bound the API server cannot estimate what a rule costs, and refuses the CRD.
#[test]
fn strings_and_lists_are_bounded() {
    let crds = schema();
    let root = &crds[0]["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"];
    // Kubernetes' own types are used unchanged, and a map is bounded by its number of entries.
    let exempt = [
        "resources",
        "tolerations",
        "affinity",
        "topologySpread",
        "env",
        "imagePullSecrets",
        "additionalProperties",
        "securityContext",
        "containerSecurityContext",
        "initContainers",
        "sidecars",
        "volumes",
        "volumeMounts",
        "clients.items",
        "metrics.items",
    ];
    let mut unbounded = Vec::new();
    visit_objects(root, "", &mut |path, value| {
        if exempt.iter().any(|part| path.contains(part)) || value.get("enum").is_some() {
            return;
        }
        let bounded = match value.get("type").and_then(Value::as_str) {
            Some("string") if value.get("format").is_none() => value.get("maxLength").is_some(),
            Some("array") => value.get("maxItems").is_some(),
            Some("integer") if path.starts_with(".spec") => value.get("maximum").is_some(),
            _ => true,
        };
        unbounded.extend((!bounded).then(|| path.to_owned()));
    });
    assert!(unbounded.is_empty(), "{unbounded:?}");
    assert_eq!(root["spec"]["properties"]["replicas"]["maximum"], f64::from(REPLICAS_MAX));
}

#[test]
fn observed_generation_defaults_to_minus_one() {
    let status = &schema()[0]["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["status"];
    assert_eq!(status["default"]["observedGeneration"], -1);
}

#[test]
fn the_samples_are_valid() {
    let samples = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../manifests/samples");
    let mut read = 0;
    for entry in std::fs::read_dir(samples).expect("there are samples") {
        let path = entry.expect("the directory can be read").path();
        let text = std::fs::read_to_string(&path).expect("it can be read");
        let sample = document(&text, None);
        assert!(sample.is_ok(), "{}: {sample:?}", path.display());
        read += 1;
    }
    assert!(read >= 3);
}

/// Otherwise one status that a later release wrote would hide every cluster from this release.
#[test]
fn unknown_status_values_of_a_later_release_are_ignored() {
    let condition = |kind: &str| {
        json!({
            "type": kind, "status": "True", "reason": "AsSpecified", "message": "",
            "lastTransitionTime": "2026-01-02T03:04:05Z",
        })
    };
    let conditions = [condition("Ready"), condition("Enlightened")];
    let done = json!({
        "plan": "1", "source": "db-0", "verdict": "Wondrous", "at": "2026-01-02T03:04:05Z", "automatic": true,
    });
    let recovery = json!({ "history": [done] });
    let status =
        json!({ "phase": "Dreaming", "clusterId": "c1", "conditions": conditions, "recovery": recovery });
    let status: KvorumClusterStatus = crate::fixtures::status(status);
    assert_eq!((status.phase, status.cluster_id.as_deref()), (None, Some("c1")));
    let recovery = status.recovery.expect("it is there");
    assert_eq!(recovery.history[0].verdict, RecoveryVerdict::LossPossible);
    assert_eq!(
        status.conditions.iter().map(|condition| condition.kind).collect::<Vec<_>>(),
        [ConditionType::Ready]
    );
}
