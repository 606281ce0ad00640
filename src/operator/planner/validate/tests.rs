//! Invalid documents and their error messages.

use kvorum_api::KvorumCluster;
use serde_json::{Value, json};

use super::document;

/// Returns a document with this spec.
fn with(spec: Value) -> Value {
    json!({
        "apiVersion": "kvorum.dev/v1alpha1",
        "kind": "KvorumCluster",
        "metadata": { "name": "db" },
        "spec": spec,
    })
}

fn errors_of(value: &Value) -> Vec<String> {
    document(&value.to_string(), None).map_or_else(|invalid| invalid.0, |_| Vec::new())
}

#[test]
fn schema_errors_report_field_value_and_fix() {
    let cases = [
        (
            json!({ "replicas": 0 }),
            "spec.replicas is 0: must be 1 or more; to stop all members and keep their data, set spec.hibernate to true",
        ),
        (json!({ "replicas": 10 }), "spec.replicas is 10: must be 9 or less"),
        (json!({ "replicas": "three" }), "spec.replicas is \"three\": must be an integer"),
        (json!({ "replicas": 2.5 }), "spec.replicas is 2.5: must be an integer"),
        (json!({ "paused": "yes" }), "spec.paused is \"yes\": must be true or false"),
        (
            json!({ "timing": { "electionTimeoutMs": 60000 } }),
            "spec.timing.electionTimeoutMs is 60000: must be 50000 or less",
        ),
        (
            json!({ "timing": { "heartbeatIntervalMs": 0 } }),
            "spec.timing.heartbeatIntervalMs is 0: must be 1 or more",
        ),
        (json!({ "featureLevel": 6 }), "spec.featureLevel is 6: must be 5 or less"),
        (json!({ "snapshotCount": -1 }), "spec.snapshotCount is -1: must be 1 or more"),
        (
            json!({ "recovery": { "policy": "Never" } }),
            "spec.recovery.policy is \"Never\": must be one of Automatic, Confirm, Manual, AcceptLoss",
        ),
        (
            json!({ "recovery": { "detectionWindowSeconds": 0 } }),
            "spec.recovery.detectionWindowSeconds is 0: must be 1 or more",
        ),
        (json!({ "image": "" }), "spec.image is \"\": must have 1 characters or more"),
        (
            json!({ "storage": { "retention": { "onDelete": "Recycle" } } }),
            "spec.storage.retention.onDelete is \"Recycle\": must be one of Retain, Delete",
        ),
        (json!({ "pod": { "extraArgs": ["--a", 1] } }), "spec.pod.extraArgs[1] is 1: must be a string"),
        (
            json!({ "storage": { "size": "much" } }),
            "spec.storage.size is much: must be a quantity such as 8Gi",
        ),
        (
            json!({ "autoCompaction": { "retention": "1 day" } }),
            "spec.autoCompaction.retention is 1 day: must be a number of hours, or a span such as 30m, 8h or 7d",
        ),
    ];
    for (spec, message) in cases {
        assert_eq!(errors_of(&with(spec)), [message]);
    }
}

#[test]
fn a_retention_may_be_days_or_an_unquoted_number() {
    let manifest = |compaction: Value| with(json!({ "autoCompaction": compaction }));
    let spec = |compaction: Value| {
        document(&manifest(compaction).to_string(), None).map_err(|invalid| invalid.0).unwrap().spec
    };
    let revisions = spec(json!({ "mode": "Revision", "retention": 1000, "minRetention": 10 }));
    assert_eq!(revisions.auto_compaction.retention, "1000");
    let days = spec(json!({ "retention": "7d", "minRetention": "2d" }));
    assert!(
        crate::arguments::environment(&days).iter().any(|variable| variable.value.as_deref() == Some("48h"))
    );
    let has_default = |compaction: Value| {
        let variables = crate::arguments::environment(&spec(compaction));
        variables.iter().any(|variable| variable.name == "KVORUM_DEFAULT_COMPACTION_MIN_RETENTION")
    };
    assert!(has_default(json!({})) && !has_default(json!({ "minRetention": 0 })));
    let mixed =
        crate::arguments::environment(&spec(json!({ "retention": "1d12h", "minRetention": "1d30m" })));
    assert!(mixed.iter().any(|variable| variable.value.as_deref() == Some("24h30m0s")));
    for (compaction, expected) in [
        (json!({ "retention": "1d12h", "minRetention": "37h" }), "which is 1d12h"),
        (json!({ "retention": -1 }), "0 or more"),
        (json!({ "retention": 23, "minRetention": "1d" }), "which is 23"),
        (json!({ "mode": "Revision", "retention": "7d" }), "number of revisions"),
    ] {
        let errors = errors_of(&manifest(compaction)).concat();
        assert!(errors.contains(expected), "{errors}");
    }
}

#[test]
fn unknown_fields_are_refused_at_every_depth() {
    let errors = errors_of(&with(json!({ "replica": 3 })));
    assert_eq!(errors.len(), 1);
    assert!(
        errors[0].starts_with("spec.replica is unknown: valid fields are auditLog, auth, autoCompaction,"),
        "{errors:?}"
    );
    let errors = errors_of(&with(json!({ "timing": { "electionMs": 1000 } })));
    assert_eq!(
        errors,
        ["spec.timing.electionMs is unknown: valid fields are electionTimeoutMs, \
             heartbeatIntervalMs, mode"]
    );
    let mut stray = with(json!({}));
    stray["replicas"] = json!(3);
    assert_eq!(errors_of(&stray), ["replicas is unknown: a KvorumCluster has metadata and spec"]);
    assert_eq!(errors_of(&with(json!({ "bootstrap": { "static": { "size": 3 } } }))).len(), 1);
}

#[test]
fn a_document_that_is_not_a_kvorum_cluster_is_refused() {
    let mut other = with(json!({}));
    other["kind"] = json!("EtcdCluster");
    assert_eq!(errors_of(&other), ["kind is \"EtcdCluster\": must be KvorumCluster"]);
    let mut old = with(json!({}));
    old["apiVersion"] = json!("kvorum.dev/v1");
    assert_eq!(errors_of(&old), ["apiVersion is \"kvorum.dev/v1\": must be kvorum.dev/v1alpha1"]);
    let mut nameless = with(json!({}));
    nameless["metadata"] = json!({});
    assert_eq!(errors_of(&nameless), ["metadata.name is missing: must be the name of the cluster"]);
    assert!(document("replicas: [", None).is_err());
}

/// Returns a case for each CEL rule and result: the old spec if it is an update, the new spec, and the expected error.
fn cel_cases() -> Vec<(Option<Value>, Value, Option<&'static str>)> {
    let timing = |heartbeat, election| json!({ "timing": { "heartbeatIntervalMs": heartbeat, "electionTimeoutMs": election } });
    let size = |size: &str| json!({ "storage": { "size": size } });
    let class = |class: &str| json!({ "storage": { "className": class } });
    let args = |args: &[&str]| json!({ "pod": { "extraArgs": args } });
    let env = |name: &str| json!({ "pod": { "env": [{ "name": name, "value": "1" }] } });
    let bootstrap = |method: Value| json!({ "bootstrap": method });
    let token_url = |url: &str| json!({ "bootstrap": { "discovery": { "url": url } } });
    let compaction =
        |mode: &str, retention: &str| json!({ "autoCompaction": { "mode": mode, "retention": retention } });
    vec![
        (None, json!({}), None),
        (None, timing(100, 500), None),
        (
            None,
            timing(100, 499),
            Some(
                "spec.timing.electionTimeoutMs is 499: must be at least five times spec.timing.heartbeatIntervalMs, which is 100, so 500 or more",
            ),
        ),
        (None, compaction("Revision", "1000"), None),
        (None, compaction("Periodic", "1h30m"), None),
        (
            None,
            compaction("Revision", "1h"),
            Some(
                "spec.autoCompaction.retention is 1h: with mode Revision it must be a number of revisions, such as 10000",
            ),
        ),
        (None, size("0Gi"), Some("spec.storage.size is 0Gi: must be at least 64Mi, such as 8Gi")),
        (Some(size("1Gi")), size("5"), Some("spec.storage.size is 5: must be at least 64Mi, such as 8Gi")),
        (Some(size("5")), size("5"), None),
        (Some(size("1Gi")), size("1.5Gi"), None),
        (Some(size("500Gi")), size("64Mi"), None),
        (Some(class("fast")), class("slow"), None),
        (Some(class("fast")), json!({}), None),
        (Some(json!({})), class("fast"), None),
        (None, args(&["--snapshot-count=5", "--kvorum-hold-when-removed", "name"]), None),
        (
            None,
            args(&["--data-dir=/a"]),
            Some("spec.pod.extraArgs contains --data-dir=/a: the operator manages this setting; remove it"),
        ),
        (Some(args(&["--data-dir=/a"])), args(&["--data-dir=/a", "--log-level=debug"]), None),
        (
            Some(args(&["--data-dir=/a"])),
            args(&["--data-dir=/a", "-name", "a"]),
            Some("spec.pod.extraArgs contains -name: the operator manages this setting; remove it"),
        ),
        (None, args(&["--auth-token=simple", "--discovery-cacert=/ca.pem"]), None),
        (
            None,
            args(&["--listen-client-http-urls"]),
            Some(
                "spec.pod.extraArgs contains --listen-client-http-urls: the operator manages this setting; remove it",
            ),
        ),
        (
            None,
            args(&["--peer-auto-tls"]),
            Some("spec.pod.extraArgs contains --peer-auto-tls: remove it and set spec.tls instead"),
        ),
        (
            None,
            env("ETCD_CERT_FILE"),
            Some("spec.pod.env sets ETCD_CERT_FILE: remove it and set spec.tls instead"),
        ),
        (Some(env("ETCD_NAME")), env("ETCD_NAME"), None),
        (
            Some(timing(100, 500)),
            timing(101, 500),
            Some(
                "spec.timing.electionTimeoutMs is 500: must be at least five times spec.timing.heartbeatIntervalMs, which is 101, so 505 or more",
            ),
        ),
        (None, env("ETCD_QUOTA_BACKEND_BYTES"), None),
        (
            None,
            env("ETCD_SNAPSHOT_COUNT"),
            Some("spec.pod.env sets ETCD_SNAPSHOT_COUNT: remove it and set spec.snapshotCount instead"),
        ),
        (
            None,
            env("KVORUM_HOLD"),
            Some("spec.pod.env sets KVORUM_HOLD: the operator manages this setting; remove it"),
        ),
        (None, bootstrap(json!({ "static": {} })), None),
        (None, bootstrap(json!({ "discovery": { "service": {} } })), None),
        (
            None,
            bootstrap(json!({ "discovery": { "url": "http://10.0.0.9:8087/v2/keys/discovery/abc" } })),
            None,
        ),
        (
            None,
            bootstrap(json!({ "discovery": { "etcd": { "endpoints": ["10.0.0.9:2379"], "token": "abc" } } })),
            None,
        ),
        (None, bootstrap(json!({ "srv": { "own": {} } })), None),
        (None, bootstrap(json!({ "srv": { "domain": "cluster.example.com" } })), None),
        (
            None,
            bootstrap(json!({})),
            Some("spec.bootstrap is empty: set exactly one of static, discovery and srv, such as static: {}"),
        ),
        (
            None,
            bootstrap(json!({ "static": {}, "srv": { "own": {} } })),
            Some("spec.bootstrap sets static srv: set exactly one of static, discovery and srv"),
        ),
        (
            None,
            bootstrap(json!({ "discovery": {} })),
            Some(
                "spec.bootstrap.discovery is empty: set exactly one of url, etcd and service, such as \
                 service: {}",
            ),
        ),
        (
            None,
            bootstrap(json!({ "discovery": { "url": "http://h/t", "service": {} } })),
            Some("spec.bootstrap.discovery sets url service: set exactly one of url, etcd and service"),
        ),
        (None, token_url("http://h/t/"), None),
        (None, token_url("https://discovery.etcd.io/abc"), None),
        (
            None,
            token_url("ftp://h/t"),
            Some("spec.bootstrap.discovery.url is ftp://h/t: must be http[s]://HOST:PORT/PATH/TOKEN"),
        ),
        (
            None,
            token_url("http://h:8087/"),
            Some("spec.bootstrap.discovery.url is http://h:8087/: must be http[s]://HOST:PORT/PATH/TOKEN"),
        ),
        (
            None,
            token_url("http://h/t?size=3"),
            Some("spec.bootstrap.discovery.url is http://h/t?size=3: must be http[s]://HOST:PORT/PATH/TOKEN"),
        ),
        (
            None,
            bootstrap(
                json!({ "discovery": { "etcd": { "endpoints": ["h:1", "https://h:2"], "token": "t" } } }),
            ),
            None,
        ),
        (
            None,
            bootstrap(json!({
                "discovery": { "etcd": { "endpoints": ["https://h:1", "http://h:2", "h:3"], "token": "t" } }
            })),
            Some(
                "spec.bootstrap.discovery.etcd.endpoints mixes http://h:2 and https://h:1: all \
                 endpoints must use the same scheme",
            ),
        ),
        (
            None,
            bootstrap(json!({ "discovery": { "etcd": { "endpoints": ["h:1"], "token": "a/b" } } })),
            Some("spec.bootstrap.discovery.etcd.token is a/b: must not contain a slash"),
        ),
        (
            None,
            bootstrap(json!({ "srv": {} })),
            Some("spec.bootstrap.srv is empty: set exactly one of domain and own, such as own: {}"),
        ),
        (
            None,
            bootstrap(json!({ "srv": { "domain": "a.b", "own": {} } })),
            Some("spec.bootstrap.srv sets domain and own: set exactly one of domain and own"),
        ),
        (
            None,
            bootstrap(json!({ "srv": { "domain": "a..b" } })),
            Some("spec.bootstrap.srv.domain is a..b: must be a domain such as cluster.example.com"),
        ),
        (Some(token_url("http://h/t")), token_url("http://h/t"), None),
        (
            Some(token_url("http://h/t")),
            token_url("http://h/u"),
            Some(
                "spec.bootstrap is discovery.url http://h/u: the field is immutable; revert it to \
                 discovery.url http://h/t",
            ),
        ),
        (
            Some(bootstrap(json!({ "srv": { "own": {} } }))),
            json!({}),
            Some("spec.bootstrap is static: the field is immutable; revert it to srv.own"),
        ),
        (
            Some(json!({})),
            bootstrap(json!({ "srv": { "own": {} } })),
            Some("spec.bootstrap is srv.own: the field is immutable; revert it to static"),
        ),
        (
            Some(bootstrap(
                json!({ "discovery": { "etcd": { "endpoints": ["h:1", "h:2"], "token": "t" } } }),
            )),
            bootstrap(json!({ "discovery": { "service": {} } })),
            Some(
                "spec.bootstrap is discovery.service: the field is immutable; revert it to \
                 discovery.etcd t at h:1,h:2",
            ),
        ),
        (Some(json!({ "bootstrap": { "static": {} } })), json!({}), None),
        (None, json!({ "recovery": { "source": "db-1", "treatAsLost": ["db-0", "db-2"] } }), None),
        (None, json!({ "recovery": { "source": "db-1" } }), None),
        (None, json!({ "pod": { "extraArgs": ["--force-new-clusters", "force-new-cluster"] } }), None),
        (
            None,
            json!({ "pod": { "extraArgs": ["--log-level=debug", "-force-new-cluster=true"] } }),
            Some(
                "spec.pod.extraArgs contains --force-new-cluster: each member would start its own \
                 cluster; remove it and use spec.recovery after quorum loss",
            ),
        ),
        (
            None,
            json!({ "pod": { "env": [{ "name": "ETCD_FORCE_NEW_CLUSTER", "value": "true" }] } }),
            Some(
                "spec.pod.env sets ETCD_FORCE_NEW_CLUSTER: each member would start its own cluster; \
                 remove it and use spec.recovery after quorum loss",
            ),
        ),
        (None, json!({ "recovery": { "treatAsLost": ["db-1"] } }), None),
        (
            None,
            json!({ "recovery": { "source": "db-1", "treatAsLost": ["db-0", "db-1"] } }),
            Some("spec.recovery.source is db-1: must not also be listed in spec.recovery.treatAsLost"),
        ),
    ]
}

#[test]
fn size_can_be_reverted_down_to_the_provisioned_size() {
    let sized = |size: &str| with(json!({ "storage": { "size": size } }));
    let mut old = sized("500Gi");
    old["status"] = json!({ "provisionedSize": "1Gi" });
    let check = |size| super::rules::evaluate(&sized(size), Some(&old));
    assert_eq!(check("1Gi"), [""; 0]);
    assert_eq!(
        check("1G"),
        [
            "spec.storage.size is 1G: volumes cannot shrink; use 1Gi or more, or set spec.storage.allowShrink to replace them"
        ]
    );
}

#[test]
fn stored_values_that_admission_rejects_are_still_reconciled() {
    let mut observed = crate::observed::Observed::empty();
    observed.spec.storage.size = "1Mi".to_owned();
    observed.spec.pod.extra_args = vec!["--data-dir=/var/lib/kvorum/other".to_owned()];
    assert_eq!(super::validate(&observed).err(), None);
}

#[test]
fn cel_rules_report_field_value_and_fix() {
    for (old, new, expected) in cel_cases() {
        let old = old.map(|old| KvorumCluster::from_json(with(old)).expect("it parses"));
        let new = with(new);
        let errors = document(&new.to_string(), old.as_ref().map(|old| &old.spec));
        let errors = errors.map_or_else(|invalid| invalid.0, |_| Vec::new());
        assert_eq!(errors, expected.into_iter().collect::<Vec<_>>(), "{new}");
    }
}

#[test]
fn names_become_dns_labels() {
    let long = "a".repeat(41);
    for (name, is_valid) in [
        ("db", true),
        ("a-1", true),
        (&long, false),
        ("1db", false),
        ("db-", false),
        ("d.b", false),
        ("Db", false),
    ] {
        let mut value = with(json!({}));
        value["metadata"]["name"] = json!(name);
        let errors = errors_of(&value);
        assert_eq!(errors.is_empty(), is_valid, "{name}");
    }
}

#[test]
fn resource_amounts_must_be_quantities() {
    let errors =
        |amount| errors_of(&with(json!({ "pod": { "resources": { "limits": { "memory": amount } } } })));
    for valid in ["1Gi", "500m", ".5", "+1.5G", "1e9", "1E"] {
        assert_eq!(errors(valid), [""; 0], "{valid}");
    }
    for invalid in ["1GB", "1gi", "-1", "Gi", "1 Gi", "1.2.3"] {
        let message =
            format!("spec.pod.resources.limits.memory is {invalid}: must be a quantity such as 1Gi or 500m");
        assert_eq!(errors(invalid), [message]);
    }
}
