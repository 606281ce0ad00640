//! A namespace that is copied with its volumes, as Velero's namespace mapping does.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use crate::bench::Bench;
use crate::cluster::Cluster;
use crate::scenes::{STEP, condition, text};

const NAME: &str = "twin";
const COPY: &str = "kvorum-copy";

/// The copy and its Pods never reach the original, and one confirmation makes it an independent cluster.
pub(crate) fn namespace(bench: &'static Bench) -> Result<()> {
    let db = Cluster::create(bench, NAME, "{replicas: 3, recovery: {detectionWindowSeconds: 2}}")?;
    db.wait_ready(3)?;
    db.etcdctl(&["put", "key", "shared"])?;
    let kubectl = |line: &str| bench.run(bench.tool("kubectl").args(["-n", COPY]).args(line.split(' ')));
    let get =
        || -> Result<Value> { Ok(serde_json::from_str(&kubectl(&format!("get kvc {NAME} -o json"))?)?) };
    kubectl(&format!("create namespace {COPY}"))?;
    bench.wait("the namespace accepts Pods", STEP, || Ok(kubectl("get serviceaccount default").is_ok()))?;
    for claim in bench.api.of_cluster("persistentvolumeclaims", NAME)? {
        copy_claim(bench, claim)?;
    }
    for mut pod in bench.api.of_cluster("pods", NAME)? {
        pod["spec"]["nodeName"].take();
        create(bench, "v1", "Pod", pod)?;
    }
    // The copied Pods run without an operator, and one of them could take this member's place.
    bench.wait("the copied Pods run", STEP, || {
        Ok(kubectl("get pods --no-headers")?.matches("Running").count() == 3)
    })?;
    let follower = ["twin-0", "twin-1"]
        .into_iter()
        .find(|name| db.get().is_ok_and(|db| db["status"]["leader"] != *name));
    bench.kubectl(&["delete", "pod", follower.context("no follower")?])?;
    db.wait_ready(3)?;
    let stray = kubectl(&format!(
        "exec {} -- etcdctl --command-timeout=2s put key stray",
        follower.unwrap_or_default()
    ));
    ensure!(stray.is_err(), "a copied Pod accepted a write");

    create(bench, "kvorum.dev/v1alpha1", "KvorumCluster", db.get()?)?;
    bench.wait("the copy offers to become independent", STEP * 2, || {
        let copy = get()?;
        let ready = condition(&copy, "Ready");
        ensure!(
            ready["reason"] == "CopiedVolumes" && text(&ready["message"]).contains("kvorum-demo/twin"),
            "{ready}"
        );
        Ok(text(&copy["status"]["manualAction"]).contains("independent"))
    })?;
    let plan = text(&get()?["status"]["recovery"]["plan"]["id"]);
    kubectl(&format!("annotate kvc {NAME} kvorum.dev/confirm-recovery={plan}"))?;
    kubectl(&format!("wait kvc/{NAME} --for=condition=Ready --timeout=3m"))?;

    let member = text(&get()?["status"]["leader"]);
    let etcdctl = |line: &str| kubectl(&format!("exec {member} -- etcdctl {line}"));
    ensure!(etcdctl("get key --print-value-only")?.trim() == "shared", "the copy lacks the data");
    ensure!(!etcdctl("member list")?.contains("kvorum-demo"), "the copy lists an address of the original");
    etcdctl("put key copied")?;
    ensure!(
        db.etcdctl(&["get", "key", "--print-value-only"])?.trim() == "shared",
        "the copy wrote to the original"
    );
    db.wait_ready(3)?;
    kubectl(&format!("delete namespace {COPY} --wait=false"))?;
    db.delete()
}

/// Creates the object in the other namespace, without its status, owners and identity.
fn create(bench: &Bench, version: &str, kind: &str, object: Value) -> Result<()> {
    let Value::Object(mut metadata) = object["metadata"].clone() else {
        anyhow::bail!("no metadata: {object}")
    };
    metadata.retain(|field, _| ["name", "labels", "annotations"].contains(&field.as_str()));
    let file = tempfile::NamedTempFile::new()?;
    serde_json::to_writer(
        &file,
        &json!({ "apiVersion": version, "kind": kind, "metadata": metadata, "spec": object["spec"] }),
    )?;
    bench.run(bench.tool("kubectl").args(["-n", COPY, "create", "--filename"]).arg(file.path())).map(drop)
}

/// Copies the files of the running member to a free volume on the same node, and binds a PVC to that.
fn copy_claim(bench: &Bench, mut claim: Value) -> Result<()> {
    let original = text(&claim["spec"]["volumeName"]);
    let (node, _) = original.split_once("-volume-").context("not a test volume")?;
    let target = copy_to_free_volume(bench, &directory(bench, &original), node, &mut claim)?;
    create(bench, "v1", "PersistentVolumeClaim", claim)?;
    bench.wait(&format!("{target} is bound"), STEP, || {
        Ok(bench.api.get("persistentvolumes", &target)?["status"]["phase"] == "Bound")
    })
}

/// Copies `files` to a free volume on `node`, points the PVC at that volume, and returns its name.
pub(crate) fn copy_to_free_volume(
    bench: &Bench,
    files: &Path,
    node: &str,
    claim: &mut Value,
) -> Result<String> {
    let volumes = bench.api.list("persistentvolumes", "")?;
    let mut free = volumes.iter().filter(|volume| volume["status"]["phase"] == "Available");
    let target =
        free.find(|volume| text(&volume["metadata"]["name"]).starts_with(node)).context("no free volume")?;
    let target = text(&target["metadata"]["name"]);
    bench.run(Command::new("cp").args(["-a", "-T"]).arg(files).arg(directory(bench, &target)))?;
    claim["spec"]["volumeName"] = json!(target);
    if let Some(annotations) = claim["metadata"]["annotations"].as_object_mut() {
        annotations.retain(|key, _| !key.contains("kubernetes.io/"));
    }
    Ok(target)
}

fn directory(bench: &Bench, volume: &str) -> PathBuf {
    bench.kubeconfig().with_file_name(volume.replace("-volume-", "/volumes/"))
}
