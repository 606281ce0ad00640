//! Ordinary user mistakes. Each scenario creates and deletes its own cluster.

use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use crate::bench::Bench;
use crate::cluster::Cluster;
use crate::scenes::{STEP, Stage, endpoint, text};

const PVCS: &str = "persistentvolumeclaims";

/// An orphaning deletion keeps Pods and PVCs under both retention policies, and a new resource adopts them.
pub(crate) fn orphan(stage: &Stage) -> Result<()> {
    let db = Cluster::create(stage.bench, "orphan", "{replicas: 1}")?;
    db.wait_ready(1)?;
    let before = (db.uids("pods")?, db.uids(PVCS)?);
    for policy in ["Retain", "Delete"] {
        db.patch(&format!("{{storage: {{retention: {{onDelete: {policy}}}}}}}"))?;
        db.wait_ready(1)?;
        db.bench.kubectl(&["delete", "kvc", db.name, "--cascade=orphan", "--timeout=90s"])?;
        db.bench.apply_cluster(db.name, "{replicas: 1}")?;
        db.wait_ready(1)?;
        let after = (db.uids("pods")?, db.uids(PVCS)?);
        ensure!(after == before, "with {policy}, {before:?} became {after:?}");
    }
    db.delete()
}

/// A scale-out that exceeds a quota costs no voter and can be reverted.
pub(crate) fn quota(stage: &Stage) -> Result<()> {
    let db = Cluster::create(stage.bench, "quota", "{}")?;
    db.wait_ready(3)?;
    db.with_full_quota(|| {
        db.patch("{replicas: 5}")?;
        db.wait_status(&["MemberCannotStart", "exceeded quota"])?;
        db.wait_warning("exceeded quota")?;
        db.bench.kubectl(&["delete", "pod", "quota-1"])?;
        db.bench.wait("the voter runs again", STEP * 2, || {
            Ok(db.bench.api.get("pods", "quota-1")?["status"]["phase"] == "Running")
        })?;
        db.patch("{replicas: 3}")?;
        db.wait_ready(3)
    })?;
    db.delete()
}

/// The status explains each unschedulable Pod, and correcting the spec leaves no unbound PVC behind.
pub(crate) fn unschedulable(stage: &Stage) -> Result<()> {
    let cases = [
        ("class", "storage: {className: locl}", "StorageClass locl does not exist"),
        ("size", "storage: {size: 500Gi}", "spec.storage.size"),
        ("cpu", "pod: {resources: {requests: {cpu: 6400}}}", "Insufficient cpu"),
    ];
    let clusters =
        cases.map(|(name, spec, _)| Cluster::create(stage.bench, name, &format!("{{replicas: 1, {spec}}}")));
    for (db, (_, _, cause)) in clusters.into_iter().zip(cases) {
        let db = db?;
        db.wait_status(&["MemberCannotStart", cause])?;
        db.wait_warning(cause)?;
        db.bench.apply_cluster(db.name, "{replicas: 1}")?;
        db.wait_ready(1)?;
        ensure!(db.uids(PVCS)?.len() == 1, "PVCs are left over: {:?}", db.uids(PVCS)?);
        db.delete()?;
    }
    Ok(())
}

/// The status names an OOM kill and the field that fixes it.
pub(crate) fn out_of_memory(stage: &Stage) -> Result<()> {
    // The member keeps its values in memory and ignores its limit, as 0.1 does.
    let spec = "{replicas: 1, featureLevel: 0, \
                pod: {extraArgs: [--kvorum-memory-limit-bytes=-1], resources: {limits: {memory: 48Mi}}}}";
    let db = Cluster::create(stage.bench, "oom", spec)?;
    db.wait_ready(1)?;
    let endpoint = endpoint(db.bench, db.name)?;
    let value = tempfile::NamedTempFile::new()?;
    std::fs::write(&value, "x".repeat(1_400_000))?;
    db.bench.wait("a Warning reports the OOM kill", STEP * 3, || {
        // The write fails while the member is down.
        db.bench
            .tool("etcdctl")
            .args(["--endpoints", &endpoint, "put", "key"])
            .stdin(value.reopen()?)
            .output()?;
        let cause = "OOMKilled at 48Mi: raise spec.pod.resources.limits.memory";
        Ok(db.warnings()?.iter().any(|warning| warning.contains(cause)))
    })?;
    db.patch("{pod: {resources: {limits: {memory: 1Gi}}}}")?;
    db.wait_ready(1)?;
    let warnings = db.warnings()?;
    ensure!(
        !warnings.iter().any(|warning| warning.starts_with("Halted")),
        "the fix was blamed: {warnings:?}"
    );
    db.delete()
}

/// No member stops for a Pod that the API server rejects. A full quota does not block a rolling update.
pub(crate) fn rejected_pod(stage: &Stage) -> Result<()> {
    let db = Cluster::create(stage.bench, "rejected", "{replicas: 1}")?;
    db.wait_ready(1)?;
    let before = db.uids("pods")?;
    db.with_full_quota(|| {
        for (pod, cause) in [
            ("{nodeSelector: {team: a b}}", "spec.nodeSelector"),
            ("{priorityClassName: nope}", "no PriorityClass with name nope"),
            ("{resources: {requests: {memory: 2Gi}, limits: {memory: 1Gi}}}", "memory limit"),
        ] {
            db.patch(&format!("{{pod: {pod}}}"))?;
            db.wait_status(&["Halted", cause])?;
            db.wait_warning(cause)?;
            db.patch("{pod: null}")?;
            db.wait_ready(1)?;
            ensure!(db.uids("pods")? == before, "the member was stopped for {pod}");
        }
        db.patch("{snapshotCount: 5000}")?;
        db.wait_ready(1)
    })?;
    db.delete()
}

/// A size that no volume can provide can be reverted, and a new StorageClass migrates the members.
pub(crate) fn storage_changes(stage: &Stage) -> Result<()> {
    let db = Cluster::create(stage.bench, "storage", "{}")?;
    db.wait_ready(3)?;
    db.etcdctl(&["put", "key", "kept"])?;
    db.patch("{storage: {size: 500Gi}}")?;
    db.bench.kubectl(&["delete", "pvc,pod", "storage-1", "--wait=false"])?;
    db.wait_status(&["the PVC is unbound"])?;
    db.patch("{storage: {size: 5Gi}}")?;
    db.wait_ready(3)?;

    create_class(db.bench, "other")?;
    db.patch("{storage: {className: other}}")?;
    db.wait_ready(3)?;
    for member in db.uids("pods")?.keys() {
        let class = db.bench.api.get(PVCS, member)?["spec"]["storageClassName"].take();
        ensure!(class == "other", "{member} is still on {class}");
    }
    ensure!(db.etcdctl(&["get", "key"])?.contains("kept"), "the migration lost data");
    db.bench.kubectl(&["delete", "storageclass", "other"])?;
    db.delete()
}

/// Creates a StorageClass with three of the free volumes. They return to the default class when released.
fn create_class(bench: &Bench, name: &str) -> Result<()> {
    bench.apply(&format!(
        "{{apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {{name: {name}}}, \
         provisioner: kubernetes.io/no-provisioner, volumeBindingMode: WaitForFirstConsumer}}"
    ))?;
    let patch = json!({ "spec": { "storageClassName": name } }).to_string();
    let volumes = bench.api.list("persistentvolumes", "")?;
    for volume in volumes.iter().filter(|volume| volume["status"]["phase"] == "Available").take(3) {
        bench.kubectl(&["patch", "pv", &text(&volume["metadata"]["name"]), "--patch", &patch])?;
    }
    Ok(())
}

/// Quorum loss and the request for confirmation raise Warnings.
pub(crate) fn quorum_warnings(stage: &Stage) -> Result<()> {
    let db = Cluster::create(stage.bench, "warn", "{recovery: {detectionWindowSeconds: 2}}")?;
    db.wait_ready(3)?;
    db.bench.kubectl(&["delete", "pvc", "warn-1", "warn-2", "--wait=false"])?;
    db.wait_status(&["DiskMissing", "warn-1, warn-2"])?;
    db.bench.kubectl(&["delete", "pod", "warn-1", "warn-2", "--wait=false"])?;
    db.wait_warning("QuorumLost")?;
    db.wait_status(&["AwaitingConfirmation", "kvorum.dev/confirm-recovery"])?;
    db.wait_warning("AwaitingConfirmation")?;
    db.delete()
}

/// The client Service works as soon as the cluster is Ready, and the operator reverts a broken selector.
pub(crate) fn ready_service(stage: &Stage) -> Result<()> {
    let db = Cluster::create(stage.bench, "ready", "{}")?;
    db.wait_ready(3)?;
    let ip = text(&db.bench.api.get("services", "ready-client")?["spec"]["clusterIP"]);
    let address = SocketAddr::new(ip.parse()?, 2379);
    let connect = || TcpStream::connect_timeout(&address, Duration::from_secs(5));
    connect()?;
    db.bench.kubectl(&["patch", "service", "ready-client", "--patch", "spec: {selector: {typo: x}}"])?;
    db.bench.wait("the Service selects the members again", STEP, || {
        let service = db.bench.api.get("services", "ready-client")?;
        Ok(service["spec"]["selector"]["typo"].is_null() && connect().is_ok())
    })?;
    db.wait_ready(3)?;
    db.delete()
}

/// Settings that cannot work are rejected by name, and a larger volume raises the space quota.
pub(crate) fn unusable_settings(stage: &Stage) -> Result<()> {
    let db = Cluster::create(stage.bench, "small", "{replicas: 1, storage: {size: 1Gi}}")?;
    db.wait_ready(1)?;
    for (spec, message) in [
        ("{storage: {size: '5'}}", "spec.storage.size is 5: must be at least 64Mi"),
        ("{pod: {extraArgs: [--data-dir=/other]}}", "contains --data-dir=/other"),
        ("{pod: {env: [{name: ETCD_SNAPSHOT_COUNT, value: '5'}]}}", "set spec.snapshotCount"),
        ("{pod: {resources: {limits: {memory: 1GB}}}}", "spec.pod.resources.limits.memory"),
    ] {
        let result = db.patch(spec);
        ensure!(
            result.as_ref().is_err_and(|error| error.to_string().contains(message)),
            "{spec}: {result:?}"
        );
    }
    let quota = || anyhow::Ok(db.get()?["status"]["storage"]["quotaBytes"].as_u64());
    db.bench.wait("a 1Gi volume has a quota of 256 MiB", STEP, || Ok(quota()? == Some(256 << 20)))?;
    db.patch("{storage: {size: 5Gi}}")?;
    db.wait_ready(1)?;
    db.bench.wait("the quota has grown with the volume", STEP, || Ok(quota()? >= Some(2 << 30)))?;
    db.delete()
}

/// A resource that was stored before the CRD had its current rules can still be edited and reconciled.
pub(crate) fn stored_settings(stage: &Stage) -> Result<()> {
    const SPEC: &str = "{replicas: 1, storage: {size: 32Mi}, pod: {extraArgs: [--initial-cluster-token=t], \
        env: [{name: KVORUM_HOLD, value: 'false'}]}}";
    let bench = stage.bench;
    let crd = "crd/kvorumclusters.kvorum.dev";
    let current: Value = serde_json::from_str(&bench.kubectl(&["get", crd, "--output=json"])?)?;
    let patch_rules = |op: &str| {
        let patch =
            ["storage/properties/size", "pod/properties/extraArgs", "pod/properties/env"].map(|field| {
                let spec = "/spec/versions/0/schema/openAPIV3Schema/properties/spec";
                let path = format!("{spec}/properties/{field}/x-kubernetes-validations");
                json!({ "op": op, "path": path, "value": current.pointer(&path) })
            });
        bench.kubectl(&["patch", crd, "--type=json", "--patch", &json!(patch).to_string()])
    };
    let db = Cluster { bench, name: "stored" };
    patch_rules("remove")?;
    bench.wait("the old spec is stored", STEP, || bench.apply_cluster(db.name, SPEC).map(|()| true))?;
    patch_rules("add")?;
    let copy = format!(
        "{{apiVersion: kvorum.dev/v1alpha1, kind: KvorumCluster, metadata: {{name: copy}}, spec: {SPEC}}}"
    );
    bench.wait("the rules apply again", STEP, || Ok(bench.apply_dry(&copy).is_err()))?;
    db.wait_ready(1)?;
    db.patch("{pod: {extraArgs: [--initial-cluster-token=t, --log-level=warn]}}")?;
    db.wait_ready(1)?;
    db.delete()
}
