//! What a backup Pod can access, and what it inherits from its cluster.

use serde_json::{Value, from_value, json};

use super::Image;
use super::backup::backup_pod;

fn build(mut spec: Value, cluster_spec: Value, status: Value) -> Value {
    let metadata = json!({ "name": "db", "namespace": "prod", "uid": "abcdef" });
    spec["clusterName"] = json!("db");
    let backup = from_value(json!({ "metadata": metadata, "spec": spec })).unwrap();
    let cluster =
        from_value(json!({ "metadata": metadata, "spec": cluster_spec, "status": status })).unwrap();
    json!(backup_pod(&backup, &cluster, &Image { name: "default:1".into(), pull_policy: "Never".into() }))
}

#[test]
fn a_backup_gets_literal_arguments_and_only_the_read_only_credential() {
    let store = json!({
        "url": "s3://b/$(AWS_SECRET_ACCESS_KEY)", "credentialsSecret": "s3", "caSecret": "ca",
        "encryption": { "type": "KMS", "kmsKeyId": "--key" },
    });
    let spec = json!({ "store": store, "scheduleName": "nightly", "retention": { "maxAge": "30d" } });
    let status =
        json!({ "endpoints": ["https://db-client.prod.svc:2379"], "credentialsSecret": "db-credentials" });
    let pod = build(spec, json!({}), status);
    let args: Vec<String> = from_value(pod["spec"]["containers"][0]["args"].clone()).unwrap();
    for expected in [
        "--endpoints=https://db-client.prod.svc:2379",
        "--store=s3://b/$$(AWS_SECRET_ACCESS_KEY)",
        "--keep-within=720h",
        "--sse=aws:kms",
        "--sse-kms-key-id=--key",
    ] {
        assert!(args.iter().any(|arg| arg == expected), "{expected} is not in {args:?}");
    }
    assert!(!args.iter().any(|arg| arg.contains("workload-identity")));
    let credential =
        json!({ "secretName": "db-credentials", "items": [{ "key": "backup", "path": "backup" }] });
    assert_eq!(pod["spec"]["volumes"][1]["secret"], credential);
}

#[test]
fn a_backup_follows_its_cluster_but_is_never_selected_as_a_member() {
    let spec = json!({
        "store": { "persistentVolumeClaim": { "claimName": "backups" } },
        "pod": { "labels": { "kvorum.dev/cluster": "db" }, "serviceAccountName": "backup" },
    });
    let members = json!({
        "securityContext": { "runAsUser": 1234 }, "nodeSelector": { "pool": "db" }, "serviceAccountName": "member",
    });
    let status = json!({ "endpoints": ["http://db-client.prod.svc:2379"], "image": "pinned:1" });
    let pod = build(spec, json!({ "pod": members, "tls": {} }), status);
    assert_eq!(pod["metadata"]["labels"].get(super::CLUSTER_LABEL), None);
    let spec = &pod["spec"];
    assert_eq!(spec["securityContext"]["runAsUser"], 1234);
    assert_eq!([&spec["nodeSelector"]["pool"], &spec["serviceAccountName"]], ["db", "backup"]);
    assert_eq!(spec["containers"][0]["image"], "pinned:1");
    assert!(!spec.to_string().contains("https"), "TLS has not been rolled out yet");
}
