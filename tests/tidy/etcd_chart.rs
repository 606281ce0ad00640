//! Renders the chart kvorum-etcd with Helm, as the dependency of a parent chart.

use std::fs;
use std::process::Command;

use base64::prelude::{BASE64_STANDARD, Engine};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::source::root;

#[expect(dead_code, reason = "only the path of helm is needed")]
#[path = "../common/tools.rs"]
mod tools;

/// Returns the objects of the release `app`, or Helm's error. `defaults` replaces the parent's values.yaml.
fn render_with(defaults: &str, overrides: &str) -> Result<Vec<Value>, String> {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let (parent, values) = (directory.path().join("parent"), directory.path().join("values.yaml"));
    let copy =
        |from: &str, to| Command::new("cp").arg("-RL").arg(root().join(from)).arg(to).status().unwrap();
    assert!(copy("tests/charts/parent", parent.clone()).success());
    fs::create_dir(parent.join("charts")).unwrap();
    assert!(copy("charts/kvorum-etcd", parent.join("charts")).success());
    fs::copy(root().join(defaults), parent.join("values.yaml")).unwrap();
    fs::write(&values, overrides).unwrap();
    let mut helm = Command::new(tools::tool("helm"));
    helm.args(["template", "app"]).arg(parent).args(["--namespace=123", "--kube-version=1.33.0", "--values"]);
    let output = helm.arg(values).output().expect("helm runs");
    if !output.status.success() {
        return Err(String::from_utf8_lossy(&output.stderr).into_owned());
    }
    let documents = serde_yaml::Deserializer::from_slice(&output.stdout);
    let objects: Vec<_> =
        documents.map(|document| Value::deserialize(document).expect("it is YAML")).collect();
    let cluster = find(&objects, "KvorumCluster").to_string();
    kvorum::operator::validate::document(&cluster, None).expect("the API server would accept the cluster");
    Ok(objects)
}

fn render(etcd: &str) -> Result<Vec<Value>, String> {
    render_with("tests/charts/parent/values.yaml", &format!("etcd: {etcd}"))
}

fn find<'a>(objects: &'a [Value], kind: &str) -> &'a Value {
    objects.iter().find(|object| object["kind"] == kind).unwrap_or(&Value::Null)
}

#[test]
fn the_default_is_repeatable_and_has_the_names_that_parents_expect() {
    let objects = render("{}").unwrap();
    assert_eq!(objects, render("{}").unwrap());
    let (service, cluster) = (find(&objects, "Service"), find(&objects, "KvorumCluster"));
    assert_eq!([&service["metadata"]["name"], &service["metadata"]["namespace"]], ["app-etcd", "123"]);
    assert_eq!(service["spec"]["selector"]["kvorum.dev/cluster"], cluster["metadata"]["name"]);
    assert_eq!(cluster["metadata"]["annotations"]["kvorum.dev/operator-name"], "app-etcd-kv-operator");
    let published =
        json!([{ "name": "app-etcd", "user": "root", "keys": { "password": "etcd-root-password" } }]);
    assert_eq!(cluster["spec"]["connectionSecrets"], published);
    assert_eq!(*find(&objects, "Secret"), Value::Null);
}

#[test]
fn the_documented_overrides_fit_the_known_parents() {
    let page = fs::read_to_string(root().join("docs/move/subchart.md")).unwrap();
    for (parent, refused, field, expected) in [
        (
            "APISIX",
            "image.repository is",
            "/autoCompaction",
            json!({ "mode": "Periodic", "retention": "1h" }),
        ),
        (
            "Milvus",
            "pdb.create is",
            "/timing",
            json!({ "heartbeatIntervalMs": 500, "electionTimeoutMs": 2500 }),
        ),
        (
            "Mayastor",
            "volumePermissions.enabled is",
            "/autoCompaction",
            json!({ "mode": "Revision", "retention": "100" }),
        ),
    ] {
        let defaults = format!("tests/charts/values/{}.yaml", parent.to_lowercase());
        let error = render_with(&defaults, "{}").unwrap_err();
        assert!(error.contains(refused), "{error}");
        let section = page.split_once(&format!("### {parent}\n")).expect("the page has this heading").1;
        let overrides = section.split("```").nth(1).unwrap().trim_start_matches("yaml");
        let objects = render_with(&defaults, overrides).unwrap();
        let spec = &find(&objects, "KvorumCluster")["spec"];
        assert_eq!((spec.pointer(field), spec.get("auth")), (Some(&expected), None), "{parent}");
    }
}

#[test]
fn values_that_cannot_be_honored_fail_by_name() {
    let cases: [(&str, &[&str]); 9] = [
        (
            "{replicas: 3, replicaCount: 0, auth: {rbac: {creat: true, rootPassword: 1234}}, persistence: {enabled: false}, \
             image.tag: x, service: 2379}",
            &[
                "replicas is not",
                "replicaCount is 0",
                "auth.rbac.creat is not",
                "auth.rbac.rootPassword has the type",
                "persistence.enabled is false",
                "image.tag is not",
                "service has the type",
            ],
        ),
        (
            "{auth: {rbac: {create: false, rootPassword: x}, client: {secureTransport: true}}, fullnameOverride: A, \
             extraEnvVars: [{name: ETCD_ROOT_PASSWORD}, {name: ETCD_DISASTER_RECOVERY}], service: {port: 1, ports: {client: 2}}}",
            &[
                "auth.rbac.rootPassword is set",
                "auth.client.secureTransport needs",
                "fullnameOverride",
                "ETCD_ROOT_PASSWORD",
                "ETCD_DISASTER_RECOVERY",
                "service.port and",
            ],
        ),
        (
            "{persistence: {size: 2Gi}, extraEnvVars: [{name: ETCD_QUOTA_BACKEND_BYTES, value: '1073741825'}]}",
            &["half of persistence.size"],
        ),
        ("{persistentVolumeClaimRetentionPolicy: {enabled: true, whenDeleted: Delete}}", &["whenDeleted"]),
        (
            "{kvorum: {recovery: {polcy: Manual}}, resources: {limts: {}}}",
            &["spec.recovery.polcy", "spec.pod.resources.limts"],
        ),
        ("{kvorum: {replicas: 5}}", &["kvorum.replicas is 5"]),
        ("{kvorum: {deletionProtection: true}}", &["kvorum.deletionProtection"]),
        ("{migration: {enabled: true}}", &["migration.credentialsSecret"]),
        ("{migration: {cutOver: true}}", &["migration.enabled is false"]),
    ];
    for (values, phrases) in cases {
        let error = render(values).unwrap_err();
        assert!(
            phrases.iter().all(|phrase| error.contains(phrase)),
            "{values}: expected {phrases:?} in {error}"
        );
    }
}

#[test]
fn text_stays_text_and_numbers_stay_exact() {
    let text = "a \"b\": {{ .Release.Name }} #c\n---\nkind: Pod\n";
    let values = json!({
        "auth": { "rbac": { "rootPassword": text } },
        "commonAnnotations": { "note": text },
        "podAnnotations": { "note": text },
        "commonLabels": { "number": "010", "app.kubernetes.io/name": "other" },
        "extraEnvVars": [{ "name": "NOTE", "value": text }, { "name": "ETCD_SNAPSHOT_COUNT", "value": "10000000" }],
        "autoCompactionMode": "revision",
        "autoCompactionRetention": 5_000_000,
    });
    let objects = render(&values.to_string()).unwrap();
    let (secret, spec) = (find(&objects, "Secret"), &find(&objects, "KvorumCluster")["spec"]);
    assert_eq!(secret["data"]["etcd-root-password"], BASE64_STANDARD.encode(text));
    assert_eq!(secret["metadata"]["labels"]["number"], "010");
    let copies = [
        &secret["metadata"]["annotations"]["note"],
        &spec["pod"]["annotations"]["note"],
        &spec["pod"]["env"][0]["value"],
    ];
    assert_eq!(copies, [text; 3]);
    assert_eq!(
        (&spec["snapshotCount"], &spec["autoCompaction"]["retention"]),
        (&json!(10_000_000), &json!("5000000"))
    );
}

#[test]
fn tls_covers_the_service_of_a_long_name_under_an_installed_operator() {
    let name = "a".repeat(63);
    let objects = render(&format!(
        "{{fullnameOverride: {name}, operator: {{enabled: false}}, kvorum: {{tls: {{dnsNames: [db.example.com]}}}}, \
         auth: {{rbac: {{existingSecret: own}}, client: {{secureTransport: true, useAutoTLS: true}}}}}}"
    ))
    .unwrap();
    let cluster = find(&objects, "KvorumCluster");
    let names = cluster["spec"]["tls"]["dnsNames"].as_array().unwrap();
    assert!(
        names.contains(&json!(format!("{name}.123.svc.cluster.local")))
            && names.contains(&json!("db.example.com"))
    );
    assert_eq!(
        cluster["spec"]["auth"]["rootPasswordSecretRef"],
        json!({ "name": "own", "key": "etcd-root-password" })
    );
    assert_eq!(
        [find(&objects, "Role"), find(&objects, "Secret"), &cluster["metadata"]["annotations"]],
        [&Value::Null; 3]
    );
}

#[test]
fn the_service_selects_the_old_etcd_until_the_cut_over() {
    for (cut_over, label, value) in
        [(false, "app.kubernetes.io/name", "etcd"), (true, "kvorum.dev/cluster", "app-etcd-kv")]
    {
        let values = format!(
            "{{auth: {{rbac: {{rootPassword: x}}}}, migration: {{enabled: true, cutOver: {cut_over}}}}}"
        );
        let objects = render(&values).unwrap();
        assert_eq!(find(&objects, "Service")["spec"]["selector"][label], value);
        let source = &find(&objects, "KvorumCluster")["spec"]["bootstrap"]["migrate"]["endpoints"];
        assert_eq!(*source, json!(["http://app-etcd-0.app-etcd-headless.123.svc.cluster.local:2379"]));
    }
}
