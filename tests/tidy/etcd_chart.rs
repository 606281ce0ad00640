//! Renders the chart kvorum-etcd with Helm, as the dependency of a parent chart.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use base64::prelude::{BASE64_STANDARD, Engine};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::source::root;

/// Copies the test parent chart into `directory`. `defaults` replaces its values.yaml.
fn parent_chart(directory: &Path, defaults: &str) -> PathBuf {
    let parent = directory.join("parent");
    let copy =
        |from: &str, to| Command::new("cp").arg("-RL").arg(root().join(from)).arg(to).status().unwrap();
    assert!(copy("tests/packaging/charts/parent", parent.clone()).success());
    fs::create_dir(parent.join("charts")).unwrap();
    assert!(copy("charts/kvorum-etcd", parent.join("charts")).success());
    fs::copy(root().join(defaults), parent.join("values.yaml")).unwrap();
    parent
}

/// Returns the objects of the release `app`, or Helm's error. `defaults` replaces the parent's values.yaml.
fn render_with(defaults: &str, overrides: &str) -> Result<Vec<Value>, String> {
    let directory = tempfile::tempdir().expect("a temporary directory");
    template(&parent_chart(directory.path(), defaults), overrides, "1.31.0")
}

fn template(chart: &Path, overrides: &str, kubernetes: &str) -> Result<Vec<Value>, String> {
    let values = chart.with_file_name("values.yaml");
    fs::write(&values, overrides).unwrap();
    let mut helm = Command::new(kvorum_testkit::tools::tool("helm"));
    helm.args(["template", "app"]).arg(chart).args([
        "--namespace=123",
        "--kube-version",
        kubernetes,
        "--values",
    ]);
    let output = helm.arg(values).output().expect("helm runs");
    if !output.status.success() {
        return Err(String::from_utf8_lossy(&output.stderr).into_owned());
    }
    let documents = serde_yaml::Deserializer::from_slice(&output.stdout);
    let objects: Vec<_> =
        documents.map(|document| Value::deserialize(document).expect("it is YAML")).collect();
    let cluster = find(&objects, "KvorumCluster").to_string();
    kvorum_planner::validate::document(&cluster, None).expect("the API server would accept the cluster");
    Ok(objects)
}

fn render(etcd: &str) -> Result<Vec<Value>, String> {
    render_with("tests/packaging/charts/parent/values.yaml", &format!("etcd: {etcd}"))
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
    let published = json!([{ "name": "app-etcd", "user": "root", "importPassword": true, "keys": { "password": "etcd-root-password" } }]);
    assert_eq!(cluster["spec"]["connectionSecrets"], published);
    assert_eq!(*find(&objects, "Secret"), Value::Null);
}

fn spec_of(etcd: &str) -> Value {
    find(&render(etcd).unwrap(), "KvorumCluster")["spec"].clone()
}

#[test]
fn only_an_explicit_value_disables_a_protection() {
    let open = "auth: {rbac: {create: false}}";
    let tls = "auth: {rbac: {create: false}, client: {secureTransport: true, useAutoTLS: true}}";
    for (values, is_plaintext) in
        [("", false), (open, true), (tls, false), ("networkPolicy: {enabled: false}", false)]
    {
        let spec = spec_of(&format!("{{{values}}}"));
        assert_eq!(spec["bootstrap"]["plaintext"] == true, is_plaintext, "{values}");
        assert_eq!(spec["disable"], Value::Null, "{values}");
        assert_eq!(spec["deletionProtection"], Value::Null, "{values}");
    }
    let disabled = spec_of(&format!("{{{open}, kvorum: {{disable: [auth, tls]}}}}"));
    assert_eq!(disabled["disable"], json!(["auth", "tls"]));
    assert!(render("{kvorum: {disable: [auth]}}").unwrap_err().contains("but auth.rbac.create turns it on"));
    for wrong in ["auth", "[rbac]"] {
        let error = render(&format!("{{kvorum: {{disable: {wrong}}}}}")).unwrap_err();
        assert!(error.contains("use a list of tls, auth and networkPolicy"), "{error}");
    }
}

#[test]
fn argo_cd_keeps_the_password_and_prunes_its_copy_last() {
    const OPTIONS: &str = "argocd.argoproj.io/sync-options";
    for (common, expected) in [
        (json!({}), ["Prune=false", "PruneLast=true"]),
        (json!({ OPTIONS: "Delete=false" }), ["Delete=false,Prune=false", "Delete=false,PruneLast=true"]),
    ] {
        let auth = json!({ "rbac": { "rootPassword": "x" } });
        let values = json!({ "auth": auth, "migration": { "enabled": true }, "commonAnnotations": common });
        let objects = render(&values.to_string()).unwrap();
        let secrets = objects.iter().filter(|object| object["kind"] == "Secret");
        let options = Vec::from_iter(secrets.map(|secret| &secret["metadata"]["annotations"][OPTIONS]));
        assert_eq!(options, expected);
    }
}

#[test]
fn the_documented_overrides_fit_the_known_parents() {
    let page = fs::read_to_string(root().join("docs/move/bitnami.md")).unwrap();
    let section = page.split_once("## Overrides for known charts\n").expect("the page has this heading").1;
    let mayastor = section.split("```").nth(1).unwrap().trim_start_matches("yaml");
    let names = json!([{ "name": "app-etcd-headless", "memberPrefix": "app-etcd" }]);
    for (parent, overrides, field, expected) in [
        ("apisix", "{}", "/autoCompaction", json!({ "mode": "Periodic", "retention": "1h" })),
        ("milvus", "{}", "/timing", json!({ "heartbeatIntervalMs": 500, "electionTimeoutMs": 2500 })),
        ("mayastor", mayastor, "/pod/initContainers/0/image", json!("docker.io/openebs/alpine-bash:4.1.0")),
        ("bitnami-cilium", "{}", "/replicas", json!(1)),
        ("bitnami-apisix", "{}", "/replicas", json!(3)),
        ("bitnami-milvus", "{}", "/replicas", json!(3)),
        ("banyandb", "{}", "/auth/rootPasswordSecretRef/name", json!("app-etcd")),
        ("bitnami-etcd", "{}", "/pod/containerSecurityContext/runAsUser", json!(1001)),
    ] {
        let objects =
            render_with(&format!("tests/packaging/charts/values/{parent}.yaml"), overrides).unwrap();
        let spec = &find(&objects, "KvorumCluster")["spec"];
        assert_eq!(spec.pointer(field), Some(&expected), "{parent}");
        assert_eq!(spec["service"]["aliases"], names, "{parent}");
        assert_eq!(spec["image"], concat!("kvorum:", env!("CARGO_PKG_VERSION")), "{parent}");
        let service = &find(&objects, "Service")["spec"];
        assert_eq!([&service["externalTrafficPolicy"], &service["ports"][0]["nodePort"]], [&Value::Null; 2]);
    }
}

/// Helm 4 does not apply a `null` from a wrapper's values.yaml to the dependency of a dependency.
#[test]
fn a_wrapper_chart_works_with_and_without_null_overrides() {
    let directory = tempfile::tempdir().unwrap();
    let wrapper = directory.path().join("wrapper");
    fs::create_dir_all(wrapper.join("charts")).unwrap();
    parent_chart(&wrapper.join("charts"), "tests/packaging/charts/values/milvus.yaml");
    fs::write(
        wrapper.join("Chart.yaml"),
        "{apiVersion: v2, name: wrapper, version: 1.0.0, dependencies: [{name: parent, version: '*'}]}",
    )
    .unwrap();
    let clusters = ["{}", "{livenessProbe: null, readinessProbe: null, pdb: null, volumePermissions: null}"]
        .map(|etcd| {
            fs::write(wrapper.join("values.yaml"), format!("parent: {{etcd: {etcd}}}")).unwrap();
            find(&template(&wrapper, "{}", "1.31.0").unwrap(), "KvorumCluster").clone()
        });
    assert_eq!(clusters[0], clusters[1]);
}

#[test]
fn the_notes_list_the_values_without_an_effect() {
    let directory = tempfile::tempdir().unwrap();
    let parent = parent_chart(directory.path(), "tests/packaging/charts/values/milvus.yaml");
    // `helm template` omits the notes, so they become a template of their own.
    let templates = parent.join("charts/kvorum-etcd/templates");
    let notes = fs::read_to_string(templates.join("NOTES.txt")).unwrap();
    let object = "{{ dict \"kind\" \"Notes\" \"text\" (include \"notes\" .) | toJson }}";
    fs::write(
        templates.join("notes.yaml"),
        format!("{{{{ define \"notes\" }}}}{notes}{{{{ end }}}}{object}"),
    )
    .unwrap();
    let overrides =
        "etcd: {disasterRecovery: {enabled: false, pvc: {size: 2Gi}}, extraEnvVars: [{name: BITNAMI_DEBUG}]}";
    let objects = template(&parent, overrides, "1.31.0").unwrap();
    let listed = find(&objects, "Notes")["text"].as_str().unwrap().split_once("no effect:\n").unwrap().1;
    let paths = listed.lines().flat_map(|line| line[2..].split_once(": ").unwrap().0.split(", "));
    let expected = [
        "disasterRecovery",
        "extraEnvVars[BITNAMI_DEBUG]",
        "image",
        "livenessProbe",
        "pdb",
        "readinessProbe",
    ];
    assert_eq!(paths.collect::<BTreeSet<_>>(), expected.into());
}

#[test]
fn parent_values_add_to_the_defaults() {
    assert!(render("{prefix: /app, ownSetting: 1}").unwrap_err().contains("ownSetting is not a value"));
    assert_eq!(spec_of("{prefix: /app, ownSetting: 1, parentValues: [ownSetting]}"), spec_of("{}"));
}

#[test]
fn a_dependency_refuses_an_old_kubernetes() {
    let directory = tempfile::tempdir().unwrap();
    let parent = parent_chart(directory.path(), "tests/packaging/charts/parent/values.yaml");
    assert!(template(&parent, "{}", "1.30.9").unwrap_err().contains("Kubernetes is v1.30.9"));
    template(&parent, "{}", "1.31.1-gke.100").unwrap();
}

#[test]
fn member_names_never_replace_those_of_the_old_etcd() {
    let migration = "auth: {rbac: {create: false}}, migration: {enabled: true";
    for (values, has_names) in [
        ("{}".to_owned(), true),
        (format!("{{{migration}}}}}"), false),
        (format!("{{{migration}, cutOver: true}}}}"), true),
        (
            format!(
                "{{{migration}, cutOver: true}}, kvorum: {{bootstrap: {{migrate: {{forward: true}}}}}}}}"
            ),
            false,
        ),
    ] {
        let name = spec_of(&values)["service"]["aliases"][0]["name"].clone();
        assert_eq!(name == "app-etcd-headless", has_names, "{values}");
    }
}

#[test]
fn without_member_names_the_operator_may_not_write_endpoints() {
    for enabled in [true, false] {
        let objects = render(&format!("{{service: {{headless: {{enabled: {enabled}}}}}}}")).unwrap();
        let rules = find(&objects, "Role")["rules"].as_array().unwrap();
        let writes = |rule: &Value| rule["resources"][0] == "endpointslices" && rule["verbs"][0] == "create";
        assert_eq!(rules.iter().any(writes), enabled);
        assert_eq!(find(&objects, "KvorumCluster")["spec"].get("service").is_some(), enabled);
    }
}

#[test]
fn the_network_policy_admits_no_more_than_was_asked() {
    let clients = |values| spec_of(values)["networkPolicy"]["clients"].clone();
    let labeled = json!([{ "podSelector": { "matchLabels": { "app-etcd-client": "true" } } }]);
    assert_eq!(clients("{networkPolicy: {allowExternal: false}}"), labeled);
    assert_eq!(clients("{networkPolicy: {enabled: false, allowExternal: false}}"), Value::Null);
    assert_eq!(clients("{networkPolicy: {enabled: true}}")[1]["ipBlock"]["cidr"], "0.0.0.0/0");
    let both = "{networkPolicy: {enabled: true, allowExternalEgress: true}, kvorum: {networkPolicy: {clients: [{podSelector: {}}]}}}";
    assert_eq!(clients(both), json!([{ "podSelector": {} }]));
}

#[test]
fn volume_permissions_go_to_the_members_user_before_other_containers_run() {
    let first = |values: &str| {
        let values = format!(
            "{{volumePermissions: {{enabled: true}}, initContainers: [{{name: a, image: b}}], {values}}}"
        );
        spec_of(&values)["pod"]["initContainers"][0].clone()
    };
    assert_eq!(first("resources: {limits: {memory: 1Gi}}")["resources"]["limits"]["memory"], "1Gi");
    let default = first("");
    assert_eq!(
        [&default["image"], &default["command"][3]],
        ["docker.io/library/busybox:1.37", "65532:65532"]
    );
    assert_eq!(
        first("containerSecurityContext: {runAsUser: 1000660000}, podSecurityContext: {fsGroup: 0}")["command"]
            [3],
        "1000660000:0"
    );
}

#[test]
fn values_that_cannot_be_honored_fail_by_name() {
    let cases: [(&str, &[&str]); 11] = [
        (
            "{typo: 1, volumePermissions: true, replicaCount: x, fullnameOverride: A, extraEnvVars: [7, {name: ETCD_SNAPSHOT_COUNT, value: x}], \
             kvorum: {tls: 1, polcy: 1, image: other, deletionProtection: true}}",
            &[
                "typo is not",
                "volumePermissions has the type bool",
                "replicaCount is",
                "fullnameOverride",
                "the entry 7",
                "ETCD_SNAPSHOT_COUNT",
                "kvorum.tls is 1",
                "spec.polcy",
                "kvorum.image is",
                "kvorum.deletionProtection",
            ],
        ),
        (
            "{disasterRecovery: {enabled: true}, startFromSnapshot: {enabled: true}, containerPorts: {client: 1}, \
             auth: {token: {ttl: 1m}, client: {enableAuthentication: true}}, networkPolicy: {allowExternalEgress: false}, \
             namespaceOverride: other, existingConfigmap: a, image: {repository: example.com/etcd}}",
            &[
                "disasterRecovery.enabled is true",
                "startFromSnapshot.enabled is true",
                "containerPorts.client is 1",
                "auth.token.ttl is",
                "enableAuthentication asks",
                "networkPolicy.allowExternalEgress is false",
                "namespaceOverride is",
                "existingConfigmap is not supported",
                "image.repository is",
            ],
        ),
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
        assert!(!error.contains("to null"), "{error}");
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
        [
            find(&objects, "Role"),
            find(&objects, "Secret"),
            &cluster["metadata"]["annotations"]["kvorum.dev/operator-name"]
        ],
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

#[test]
fn on_openshift_the_platform_assigns_the_ids_and_permits_member_names() {
    for (mode, has_ids) in [("", false), ("auto", false), ("disabled", true)] {
        let mut helm = Command::new(kvorum_testkit::tools::tool("helm"));
        helm.arg("template").arg(root().join("charts/kvorum-etcd"));
        helm.args(["--kube-version=1.31.0", "--api-versions=security.openshift.io/v1"]);
        helm.arg("--set=podSecurityContext.fsGroup=1001,containerSecurityContext.runAsUser=1001");
        helm.arg(format!("--set=global.compatibility.openshift.adaptSecurityContext={mode}"));
        let text = String::from_utf8(helm.output().unwrap().stdout).unwrap();
        assert!(text.contains("endpointslices/restricted"), "{mode}");
        assert_eq!(["runAsUser", "fsGroup"].map(|id| text.contains(id)), [has_ids; 2], "{mode}");
    }
}
