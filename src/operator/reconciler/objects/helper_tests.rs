//! What backup and archiver Pods can access, what they inherit from their cluster, and where they run.

use k8s_openapi::api::core::v1::Pod;
use kvorum_api::{KvorumBackupSchedule, RestoreBootstrap};
use kvorum_planner::backup::reader::ReaderStart;
use kvorum_planner::import::JobKind;
use serde_json::{Value, from_value, json};

use super::Image;
use super::archiver::{archiver_pod, avoid_lost};
use super::backup::backup_pod;
use super::drill::drill_pod;
use super::reader::reader_pod;
use super::secrets_hash::{secret_uses, secrets_hash};
use super::store::restore_access;

fn default_image() -> Image {
    Image { name: "default:1".into(), pull_policy: "Never".into() }
}

fn archiver(mut spec: Value, members: Value, second: i64) -> Pod {
    let metadata = json!({ "name": "db", "namespace": "prod", "uid": "abcdef" });
    (spec["clusterName"], spec["schedule"], spec["archive"]) = (json!("db"), json!("@daily"), json!({}));
    let schedule = from_value(json!({ "metadata": metadata, "spec": spec })).unwrap();
    let status =
        json!({ "credentialsSecret": "db-credentials", "endpoints": ["https://db-client.prod.svc:2379"] });
    let cluster =
        from_value(json!({ "metadata": metadata, "spec": { "pod": members }, "status": status })).unwrap();
    archiver_pod(&schedule, &cluster, &default_image(), jiff::Timestamp::from_second(second).unwrap())
        .unwrap()
}

fn on_volume() -> Value {
    json!({ "store": { "persistentVolumeClaim": { "claimName": "backups" } } })
}

fn build(mut spec: Value, cluster_spec: Value, status: Value) -> Value {
    let metadata = json!({ "name": "db", "namespace": "prod", "uid": "abcdef" });
    spec["clusterName"] = json!("db");
    let backup = from_value(json!({ "metadata": metadata, "spec": spec })).unwrap();
    let cluster =
        from_value(json!({ "metadata": metadata, "spec": cluster_spec, "status": status })).unwrap();
    json!(backup_pod(&backup, Some(&cluster), &default_image()))
}

#[test]
fn a_backup_gets_literal_arguments_and_only_the_read_only_credential() {
    let store = json!({
        "url": "s3://b/$(AWS_SECRET_ACCESS_KEY)", "credentialsSecret": "s3", "caSecret": "ca", "timeoutSeconds": 90,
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
        "--store-timeout=90s",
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

#[test]
fn a_suspect_cluster_is_backed_up_without_retention() {
    let conditions = [("Available", "QuorumHealthy"), ("DataDiffers", "NoMajority")].map(|(kind, reason)| {
        json!({ "type": kind, "status": "True", "reason": reason, "message": "", "lastTransitionTime": "2026-01-01T00:00:00Z" })
    });
    let mut spec = on_volume();
    (spec["scheduleName"], spec["retention"]) = (json!("nightly"), json!({ "keepLast": 1 }));
    for (conditions, prunes) in [(&conditions[..1], true), (&conditions[..], false)] {
        let pod = build(spec.clone(), json!({}), json!({ "conditions": conditions })).to_string();
        assert!(pod.contains("--schedule=nightly") && !pod.contains("--adopt"));
        assert_eq!(pod.contains("--keep-last"), prunes);
    }
}

#[test]
fn a_retention_of_a_few_minutes_never_reaches_the_pod() {
    for (max_age, prunes) in [("1m", false), ("24m", false), ("25m", true), ("1h", true)] {
        let mut spec = on_volume();
        spec["scheduleName"] = json!("nightly");
        spec["retention"] = json!({ "keepLast": 1, "maxAge": max_age });
        assert_eq!(build(spec, json!({}), json!({})).to_string().contains("--keep-"), prunes, "{max_age}");
    }
}

#[test]
fn accepted_plaintext_is_a_variable_and_never_a_flag() {
    let mut spec = on_volume();
    let refusing = build(spec.clone(), json!({}), json!({}))["spec"]["containers"][0].take();
    spec["accept"] = json!(["Plaintext"]);
    let accepting = build(spec, json!({}), json!({}))["spec"]["containers"][0].take();
    assert_eq!(accepting["args"], refusing["args"]);
    assert_eq!(accepting["env"][0], json!({ "name": "KVORUM_ACCEPT", "value": "Plaintext" }));
    assert!(!refusing.to_string().contains("KVORUM_ACCEPT"));
}

#[test]
fn an_adoption_needs_no_cluster_never_prunes_and_runs_an_image_that_supports_it() {
    let metadata = json!({ "name": "db", "namespace": "prod", "uid": "a", "annotations": { "kvorum.dev/backup-id": "db" } });
    let mut spec = on_volume();
    (spec["clusterName"], spec["scheduleName"], spec["retention"]) =
        (json!("db"), json!("s"), json!({ "keepLast": 1 }));
    let backup = from_value(json!({ "metadata": metadata, "spec": spec })).unwrap();
    for (release, image) in [(None, "default:1"), (Some("0.3"), "default:1"), (Some("0.6"), "members:1")] {
        let cluster = release.map(|release| {
            let status = json!({ "kvorumVersion": release });
            from_value(json!({ "metadata": metadata, "spec": { "image": "members:1" }, "status": status }))
                .unwrap()
        });
        let container = backup_pod(&backup, cluster.as_ref(), &default_image())
            .unwrap()
            .spec
            .unwrap()
            .containers
            .remove(0);
        assert_eq!(container.image.unwrap(), image);
        assert_eq!(
            container.args.unwrap().join(" "),
            "backup save --name=db --adopt --store=file:///var/lib/kvorum-backups/ --result-file=/dev/termination-log"
        );
    }
}

#[test]
fn the_archiver_has_an_empty_dir_only_if_it_cannot_write_to_the_images_tmp() {
    for (members, has_empty_dir) in [
        (json!({}), false),
        (json!({ "containerSecurityContext": { "readOnlyRootFilesystem": true } }), true),
        (json!({ "containerSecurityContext": { "runAsUser": 1234 } }), true),
        (json!({ "securityContext": {} }), true),
    ] {
        let pod = json!(archiver(on_volume(), members, 0));
        assert_eq!(pod.to_string().contains("emptyDir"), has_empty_dir);
        assert_eq!(pod["spec"]["containers"][0]["securityContext"]["readOnlyRootFilesystem"], has_empty_dir);
        assert_eq!(pod["metadata"]["annotations"]["cluster-autoscaler.kubernetes.io/safe-to-evict"], "true");
        assert_eq!(pod["metadata"]["ownerReferences"][0]["controller"], true);
    }
}

#[test]
fn the_archiver_leaves_a_lost_node_quickly_unless_its_schedule_says_otherwise() {
    let members = json!({ "tolerations": [{ "operator": "Exists" }] });
    let seconds = |spec| {
        let tolerations = archiver(spec, members.clone(), 0).spec.unwrap().tolerations.unwrap();
        tolerations.iter().map(|toleration| toleration.toleration_seconds).collect::<Vec<_>>()
    };
    let mut spec = on_volume();
    assert_eq!(seconds(spec.clone()), [Some(5), Some(5), None]);
    spec["pod"] =
        json!({ "tolerations": [{ "key": "node.kubernetes.io/unreachable", "tolerationSeconds": 90 }] });
    assert_eq!(seconds(spec), [Some(5), Some(90)]);
}

#[test]
fn a_replacement_avoids_the_lost_archiver_instead_of_joining_its_volume() {
    let old = archiver(on_volume(), json!({}), 0);
    let mut new = archiver(on_volume(), json!({}), 1);
    assert_eq!(old.metadata.annotations, new.metadata.annotations);
    avoid_lost(&mut new, &[]);
    assert!(json!(new)["spec"]["affinity"]["podAffinity"].is_object());
    avoid_lost(&mut new, &[old.metadata.name.clone().unwrap()]);
    let affinity = new.spec.unwrap().affinity.unwrap();
    assert_eq!(affinity.pod_affinity, None);
    let term = affinity
        .pod_anti_affinity
        .unwrap()
        .required_during_scheduling_ignored_during_execution
        .unwrap()
        .remove(0);
    let (label, value) = term.label_selector.unwrap().match_labels.unwrap().pop_first().unwrap();
    assert!(old.metadata.labels.unwrap()[&label] == value && new.metadata.labels.unwrap()[&label] != value);
}

#[test]
fn the_secrets_hash_follows_the_used_values_and_depends_on_the_secrets_uid() {
    let variable =
        json!({ "name": "HTTPS_PROXY", "valueFrom": { "secretKeyRef": { "name": "proxy", "key": "url" } } });
    let store = json!({ "url": "s3://b", "credentialsSecret": "s3", "caSecret": "ca" });
    let pod = archiver(json!({ "store": store, "pod": { "env": [variable] } }), json!({}), 0);
    let hash = |name: &str, pointer: &str| {
        let read = |used: &str| {
            let data = json!({ "url": "YQ==", "backup": "YQ==", "operator": "YQ==", "ca.crt": "YQ==", "host": "YQ==" });
            let mut secret = json!({ "metadata": { "uid": "u", "resourceVersion": "1" }, "data": data });
            if used == name {
                *secret.pointer_mut(pointer).unwrap() = json!("Yg==");
            }
            from_value(secret).unwrap()
        };
        let secrets = secret_uses(&pod).into_iter().map(|used| (read(used.name), used));
        secrets_hash(&secrets.map(|(secret, used)| (used, secret)).collect::<Vec<_>>())
    };
    for (name, pointer, changes) in [
        ("s3", "/data/operator", true),
        ("s3", "/metadata/uid", true),
        ("s3", "/metadata/resourceVersion", false),
        ("proxy", "/data/url", true),
        ("ca", "/data/ca.crt", true),
        ("db-client-tls", "/data/ca.crt", true),
        ("db-client-tls", "/data/host", false),
        ("db-credentials", "/data/backup", true),
        ("db-credentials", "/data/operator", false),
    ] {
        assert_eq!(hash(name, pointer) != hash("", ""), changes, "{name} {pointer}");
    }
}

#[test]
fn only_the_pods_that_decrypt_get_the_private_key() {
    let encryption =
        json!({ "type": "Age", "recipients": ["a", "b"], "identitySecret": "private", "serverSide": "KMS" });
    let mut spec = json!({ "store": { "url": "s3://b/db", "encryption": encryption } });
    for writer in [build(spec.clone(), json!({}), json!({})), json!(archiver(spec.clone(), json!({}), 0))] {
        let writer = writer.to_string();
        for expected in
            ["--encrypt-to=a", "--encrypt-to=b", "--sse=aws:kms", "--digest-key-file", "db-digest-key"]
        {
            assert!(writer.contains(expected), "{expected} is not in {writer}");
        }
        assert!(!writer.contains("private") && !writer.contains("identity"), "{writer}");
    }

    let metadata = json!({ "name": "db", "namespace": "prod", "uid": "abcdef" });
    (spec["clusterName"], spec["schedule"], spec["drill"]) = (json!("db"), json!("@daily"), json!({}));
    let schedule: KvorumBackupSchedule = from_value(json!({ "metadata": metadata, "spec": spec })).unwrap();
    let status =
        json!({ "credentialsSecret": "db-credentials", "kvorumVersion": "0.3", "image": "members:1" });
    let cluster = from_value(json!({ "metadata": metadata, "spec": {}, "status": status })).unwrap();
    let drill = json!(drill_pod(&schedule, &cluster, &default_image())).to_string();
    assert!(
        drill.contains("private") && drill.contains("--identity-file") && !drill.contains("--encrypt-to")
    );

    let start = ReaderStart { id: "a".into(), pod_name: "a".into(), identity_secret: Some("private".into()) };
    let reader = json!(reader_pod(&schedule, Some(&cluster), &default_image(), &start));
    let container = &reader["spec"]["containers"][0];
    assert_eq!(
        (&container["image"], container.get("ports"), container.get("stdin")),
        (&json!("default:1"), None, None)
    );
    assert!(reader.to_string().contains("private") && !reader.to_string().contains("db-credentials"));

    for (own, kind, expected) in [
        (None, JobKind::Verify, Some("private")),
        (Some("other"), JobKind::Restore, Some("other")),
        (Some("other"), JobKind::Survey, None),
    ] {
        let restore = RestoreBootstrap { identity_secret: own.map(str::to_owned), ..Default::default() };
        let volumes = restore_access(&schedule.spec.store, &restore, kind).volumes;
        assert_eq!(
            volumes.first().and_then(|volume| volume.secret.as_ref()?.secret_name.as_deref()),
            expected
        );
    }
}
