//! Customized Pods, Services and PVCs, the NetworkPolicy, the space quota and the cluster chart.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use crate::bench::{Bench, NAMESPACE, SYSTEM};
use crate::cluster::{Access, Cluster};
use crate::scenes::{STEP, condition, text};

const BUSYBOX: &str = "localhost/busybox:1";
const ZONE: &str = "topology.kubernetes.io/zone";
const LABELED_KINDS: [&str; 3] = ["pods", "persistentvolumeclaims", "services"];

/// The API server accepts every sample and a client-side apply of the CRDs, and explains invalid settings.
pub(crate) fn validation(bench: &'static Bench) -> Result<()> {
    for directory in ["crds", "manifests/samples"] {
        bench.kubectl(&[
            "apply",
            "--dry-run=server",
            "--filename",
            &bench.path(directory).to_string_lossy(),
        ])?;
    }
    let cases = fs::read_to_string(bench.path("src/operator/planner/validate/invalid_platform_specs.yaml"))?;
    let mut cases: BTreeMap<String, Value> = serde_yaml::from_str(&cases)?;
    cases.insert("spec.pod.labels.team".to_owned(), json!({ "pod": { "labels": { "team": "a b" } } }));
    for (expected, spec) in cases {
        let result = bench.apply_exact_cluster("invalid", &spec.to_string());
        ensure!(
            result.as_ref().is_err_and(|error| error.to_string().contains(&expected)),
            "{expected}: {result:?}"
        );
    }
    Ok(())
}

/// Runs the customized sample, then changes and removes settings without a restart.
pub(crate) fn fit(bench: &'static Bench) -> Result<()> {
    let sample = fs::read_to_string(bench.path("manifests/samples/customized.yaml"))?;
    bench.apply(&sample.replace("busybox:1.37", BUSYBOX).replace("quota: 1Gi", "quota: 1Mi"))?;
    let db = Cluster { bench, name: "customized" };
    db.wait_ready(3)?;
    let before = db.uids("pods")?;
    check_pods(&db)?;
    check_network_policy(&db)?;
    check_metadata(&db)?;
    check_quota(&db)?;
    ensure!(db.uids("pods")? == before, "a member was restarted");
    db.delete()?;
    check_zones(bench)
}

fn check_pods(db: &Cluster) -> Result<()> {
    let in_sidecar = ["exec", "customized-0", "--container=disk-usage", "--", "stat", "-c", "%u"];
    let owners = db.bench.kubectl(&[&in_sidecar[..], &["/data/data", "/scratch/reports"]].concat())?;
    ensure!(owners == "10001\n10001\n", "the server and the init container ran as {owners:?}");
    let pods = db.bench.api.of_cluster("pods", db.name)?;
    let nodes: BTreeSet<_> = pods.iter().map(|pod| text(&pod["spec"]["nodeName"])).collect();
    ensure!(nodes.len() == 3, "without zones, the members run only on {nodes:?}");
    for annotations in pods.iter().map(|pod| &pod["metadata"]["annotations"]) {
        ensure!(annotations["cluster-autoscaler.kubernetes.io/safe-to-evict"] == "true", "{annotations}");
        ensure!(annotations["karpenter.sh/do-not-disrupt"] == "true", "the volume is local: {annotations}");
    }
    let port = db.bench.api.get("services", "customized-client")?["spec"]["ports"][0]["nodePort"].take();
    let mut node_port = Access::to_pod(db.bench, db.name, &text(&pods[0]["status"]["hostIP"]))?;
    node_port.address.set_port(serde_json::from_value(port)?);
    db.bench.wait("the node port serves", STEP, || {
        db.bench.run(node_port.etcdctl(db.bench).args(["put", "key", "value"])).map(|_| true)
    })
}

/// The test network enforces no policies, so this checks the object and the Pods that it selects.
fn check_network_policy(db: &Cluster) -> Result<()> {
    let (bench, name) = (db.bench, "customized-members");
    let rules = || anyhow::Ok(bench.api.get("networkpolicies", name)?["spec"]["ingress"].take());
    let wait_for_rules = |count| {
        bench.wait(&format!("the policy has {count} rules"), STEP, || {
            Ok(rules()?.as_array().map(Vec::len) == Some(count))
        })
    };
    db.patch("{networkPolicy: {clients: [{podSelector: {matchLabels: {}}}]}}")?;
    wait_for_rules(3)?;
    db.wait_ready(3)?;
    let operator = rules()?[1]["from"][1].take();
    ensure!(
        operator["namespaceSelector"]["matchLabels"]["kubernetes.io/metadata.name"] == SYSTEM,
        "{operator}"
    );
    let labels = operator["podSelector"]["matchLabels"].as_object().into_iter().flatten();
    let selector: Vec<_> = labels.map(|(key, value)| format!("{key}={}", text(value))).collect();
    let selected =
        bench.kubectl(&["get", "pods", "--namespace", SYSTEM, "--selector", &selector.join(",")])?;
    ensure!(selected.contains("kvorum-operator"), "{operator} does not select the operator");

    db.patch("{networkPolicy: {clients: null}}")?;
    wait_for_rules(2)?;
    bench.kubectl(&["patch", "networkpolicy", name, "--type=merge", "--patch=spec: {ingress: [{}]}"])?;
    wait_for_rules(2)?;
    db.patch("{networkPolicy: null, disable: [networkPolicy]}")?;
    bench.wait("the policy is deleted", STEP, || {
        Ok(bench.api.of_cluster("networkpolicies", db.name)?.is_empty())
    })
}

fn check_metadata(db: &Cluster) -> Result<()> {
    for verb in ["label", "annotate"] {
        db.bench.kubectl(&[verb, &LABELED_KINDS.join(","), "--selector=team=storage", "foreign=kept"])?;
    }
    for entries in
        [json!({ "team": "other", "extra": "1" }), json!({ "team": "other", "extra": null }), Value::Null]
    {
        let both = json!({ "labels": entries, "annotations": entries });
        db.patch(
            &json!({ "pod": both, "storage": both, "service": both, "headlessService": both }).to_string(),
        )?;
        db.bench.wait(&format!("labels and annotations are {entries}"), STEP, || {
            for kind in LABELED_KINDS {
                let objects = db.bench.api.of_cluster(kind, db.name)?;
                let maps = objects
                    .iter()
                    .flat_map(|object| ["labels", "annotations"].map(|map| &object["metadata"][map]));
                for live in maps {
                    let is_current = live["team"] == entries["team"] && live["extra"] == entries["extra"];
                    ensure!(is_current && live["foreign"] == "kept", "{kind}: {live}");
                }
            }
            Ok(true)
        })?;
    }
    let balanced =
        "{type: LoadBalancer, externalTrafficPolicy: Local, loadBalancerSourceRanges: [198.18.0.0/16]}";
    for (service, expected) in [(balanced, "LoadBalancer"), ("null", "ClusterIP")] {
        db.patch(&format!("{{service: {service}}}"))?;
        db.bench.wait(&format!("the Service type is {expected}"), STEP, || {
            Ok(db.bench.api.get("services", "customized-client")?["spec"]["type"] == expected)
        })?;
    }
    db.wait_ready(3)
}

fn check_quota(db: &Cluster) -> Result<()> {
    for _ in 0..8 {
        db.etcdctl_as_advertised(&["put", "key", &"x".repeat(110_000)])?;
    }
    db.wait_warning("QuotaNearlyFull")?;
    let usage = db.get()?["status"]["storage"].take();
    ensure!(usage["quotaBytes"] == 1 << 20 && usage["usedPercent"].as_i64() >= Some(80), "{usage}");
    let put: Value =
        serde_json::from_str(&db.etcdctl_as_advertised(&["put", "key", "small", "--write-out=json"])?)?;
    db.etcdctl_as_advertised(&["compaction", "--physical", &put["header"]["revision"].to_string()])?;
    db.bench.wait("the warning is cleared", STEP, || {
        Ok(condition(&db.get()?, "QuotaPressure")["status"] == "False")
    })
}

/// With two nodes in one zone and one in another, two members must use both zones.
fn check_zones(bench: &'static Bench) -> Result<()> {
    bench.kubectl(&["label", "--overwrite", "nodes", "node-1", "node-2", &format!("{ZONE}=a")])?;
    bench.kubectl(&["label", "--overwrite", "nodes", "node-3", &format!("{ZONE}=b")])?;
    let db = Cluster::create(bench, "zones", "{replicas: 2}")?;
    db.wait_ready(2)?;
    bench.kubectl(&["label", "nodes", "--all", &format!("{ZONE}-")])?;
    let pods = bench.api.of_cluster("pods", db.name)?;
    ensure!(
        pods.iter().filter(|pod| pod["spec"]["nodeName"] == "node-3").count() == 1,
        "the members share a zone"
    );
    db.delete()
}

/// A container or volume that passes validation but cannot run is named, and affects only one member.
pub(crate) fn broken_containers(bench: &'static Bench) -> Result<()> {
    let db = Cluster::create(bench, "broken", "{}")?;
    db.wait_ready(3)?;
    let never_ready = json!({
        "name": "proxy", "image": BUSYBOX, "command": ["sh", "-c", "trap exit TERM; sleep 999 & wait"],
        "readinessProbe": { "exec": { "command": ["false"] } },
    });
    let failing = json!({ "name": "setup", "image": BUSYBOX, "command": ["false"] });
    let missing_volume = json!({
        "volumes": [{ "name": "extra", "configMap": { "name": "absent" } }],
        "volumeMounts": [{ "name": "extra", "mountPath": "/extra" }],
    });
    for (pod, cause) in [
        (json!({ "sidecars": [never_ready] }), "container proxy is not ready"),
        (json!({ "initContainers": [failing] }), "container setup exited with code 1"),
        (missing_volume, "spec.pod.volumes (ConfigMap absent)"),
    ] {
        let before = db.uids("pods")?;
        db.patch(&json!({ "pod": pod }).to_string())?;
        db.wait_status(&[cause])?;
        db.patch("{pod: null}")?;
        db.wait_ready(3)?;
        let after = db.uids("pods")?;
        let kept = before.iter().filter(|(name, uid)| after.get(*name) == Some(uid)).count();
        ensure!(kept == 2, "{cause}: {before:?} became {after:?}");
    }
    db.delete()
}

/// `helm upgrade` keeps the size and the deletion protection unless the values set them.
pub(crate) fn helm_scale(bench: &'static Bench) -> Result<()> {
    let chart = bench.chart("kvorum-cluster");
    let db = Cluster { bench, name: "by-helm" };
    for mode in ["--server-side=true", "--server-side=false"] {
        let upgrade = |values: &str| {
            let command =
                ["upgrade", "--install", db.name, &chart.to_string_lossy(), "--namespace", NAMESPACE];
            bench.helm(&[&command[..], &[mode, "--set=paused=true", "--set", values]].concat())?;
            anyhow::Ok(db.get()?["spec"].take())
        };
        // The 0.1 chart always rendered these two.
        upgrade("replicas=3,deletionProtection=false")?;
        db.patch("{deletionProtection: true}")?;
        for size in [5, 7] {
            bench.kubectl(&["scale", "kvc", db.name, &format!("--replicas={size}")])?;
            let spec = upgrade(&format!("snapshotCount={size}"))?;
            let is_kept = spec["replicas"] == size && spec["deletionProtection"] == true;
            ensure!(is_kept && spec["snapshotCount"] == size, "{mode}: {spec}");
        }
        db.patch("{deletionProtection: false}")?;
        bench.helm(&["uninstall", db.name, "--namespace", NAMESPACE, "--wait"])?;
    }
    let values = bench.path("charts/kvorum-cluster/values-production.yaml");
    let render = [
        "template",
        "production",
        &chart.to_string_lossy(),
        "--namespace",
        NAMESPACE,
        "--values",
        &values.to_string_lossy(),
    ];
    let rendered = tempfile::NamedTempFile::new()?;
    fs::write(&rendered, bench.helm(&render)?)?;
    let [from_chart, from_sample] =
        [rendered.path(), &bench.path("manifests/samples/production.yaml")].map(|file| {
            let output = bench.kubectl(&[
                "create",
                "--dry-run=server",
                r#"--output=jsonpath={.spec}{"\n"}"#,
                "--filename",
                &file.to_string_lossy(),
            ])?;
            let mut specs = BTreeSet::new();
            for line in output.lines() {
                let mut spec: Value = serde_json::from_str(line)?;
                // The chart marks the PVCs of its release, to recognize them after a rename.
                if let Some(Value::Object(labels)) = spec.pointer_mut("/storage/labels") {
                    labels.remove("charts.kvorum.dev/release");
                }
                specs.insert(spec.to_string());
            }
            anyhow::Ok(specs)
        });
    let (from_chart, from_sample) = (from_chart?, from_sample?);
    ensure!(
        from_chart.len() == 2 && from_chart == from_sample,
        "the chart gives {from_chart:?}, not {from_sample:?}"
    );
    Ok(())
}
