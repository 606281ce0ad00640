//! The forms of a manifest that kubectl accepts, and the errors for the others.

use serde_json::{Value, json};

use super::parse;

const HEAD: &str = "apiVersion: kvorum.dev/v1alpha1\nkind: KvorumCluster\nmetadata:\n  name: db\n";
const NAMESPACE: &str = r#"{"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "x"}}"#;

fn load(text: &str) -> Value {
    json!(parse(text).unwrap_or_else(|error| panic!("{text}: {error:?}")))
}

#[test]
fn cluster_is_found_in_streams_and_lists() {
    let yaml = format!("{HEAD}spec:\n  replicas: 1\n");
    let json = load(&yaml);
    for text in [
        format!("---\n# comment\n---\n{yaml}---\n"),
        format!("{NAMESPACE}\n---\n{yaml}"),
        format!("{NAMESPACE}{json:#}\n{NAMESPACE}\n"),
        format!("apiVersion: v1\nkind: List\nitems:\n- {NAMESPACE}\n- {json}"),
        format!("{yaml}  storage:\n  #  size: 8Gi\nstatus: {{members: 3}}"),
    ] {
        assert_eq!(load(&text), json, "{text}");
    }
}

#[test]
fn values_follow_kubectl_except_in_string_fields() {
    for (body, pointer, expected) in [
        ("spec: {snapshotCount: 1e+06}", "/spec/snapshotCount", json!(1_000_000)),
        ("spec: {paused: yes}", "/spec/paused", json!(true)),
        ("spec: {replicas: 1, replicas: 5}", "/spec/replicas", json!(5)),
        (
            "spec: {pod: {resources: {requests: &r {memory: 1Gi}, limits: {<<: *r, cpu: }}}}",
            "/spec/pod/resources/limits",
            json!({"memory": "1Gi"}),
        ),
        (
            "spec: {pod: {env: [{name: N, value: 010}]}}",
            "/spec/pod/env/0",
            json!({"name": "N", "value": "010"}),
        ),
        ("  annotations: {a: , b: no}\nspec: {}", "/metadata/annotations", json!({"a": "", "b": "no"})),
    ] {
        assert_eq!(load(&format!("{HEAD}{body}")).pointer(pointer), Some(&expected), "{body}");
    }
}

#[test]
fn mistakes_are_named() {
    for (text, expected) in [
        (String::new(), "contains no KvorumCluster"),
        (format!("{HEAD}---\n{HEAD}"), "contains 2 KvorumClusters"),
        (format!("{HEAD}spec: {{}}\n---\n  replicas: 5"), "object 2 of the manifest has no kind"),
        (format!("{NAMESPACE}\n---\n{HEAD}kind: Cluster"), "kind is \"Cluster\""),
        (format!("{HEAD}spec:"), "spec is missing"),
        (format!("{HEAD}spec:\n  storge:"), "spec.storge is unknown"),
        (format!("{HEAD}  labels: {{version: 1}}\nspec: {{}}"), "metadata.labels.version: invalid type"),
        (format!("{HEAD}spec: {}", "[".repeat(50_000)), "line 5: nesting exceeds"),
    ] {
        let problems = parse(&text).expect_err(expected).0;
        assert!(problems[0].contains(expected), "{expected}: {problems:?}");
    }
}
