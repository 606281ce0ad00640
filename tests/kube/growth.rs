//! Volumes that grow and shrink.

use std::process::Stdio;

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use crate::backups::{BACKUP, Resource};
use crate::bench::{Bench, NAMESPACE};
use crate::cluster::Cluster;
use crate::object_store::ObjectStore;
use crate::restores::block_on;
use crate::scenes::{STEP, condition, endpoint};

const NAME: &str = "filling";

/// The test volumes have 10Gi.
const STORAGE: &str = "{size: 10Gi, quota: 8Mi, autoGrow: {maxSize: 20Gi}}";

/// A client fills the cluster. It grows once, reports its limit, and accepts writes again once the user has freed space.
/// Its backup restores into a cluster with the same manifest.
pub(crate) fn until_the_limit(bench: &'static Bench) -> Result<()> {
    let db = Cluster::create(bench, NAME, &format!("{{replicas: 3, storage: {STORAGE}}}"))?;
    db.wait_ready(3)?;
    let value = tempfile::NamedTempFile::new()?;
    std::fs::write(&value, vec![b'x'; 1 << 20])?;
    let mut written = 0;
    let mut put = || -> Result<bool> {
        written += 1;
        let mut command = bench.tool("etcdctl");
        command.args(["--endpoints", &endpoint(bench, NAME)?, "put", &format!("/logs/app/{written}")]);
        Ok(command.stdin(value.reopen()?).stdout(Stdio::null()).stderr(Stdio::null()).status()?.success())
    };
    ensure!(
        (0..20).map(|_| put()).any(|accepted| accepted.is_ok_and(|accepted| !accepted)),
        "it never filled"
    );
    expand_volumes(bench, &db)?;
    bench.wait("puts succeed again", STEP * 3, &mut put)?;
    db.wait_ready(3)?;
    ensure!(db.get()?["status"]["storage"]["quotaBytes"] == 16 << 20, "{}", db.get()?["status"]);
    ensure!(put()? && put()?, "the larger quota is not in force");
    restore_beyond_the_declared_quota(bench)?;

    ensure!(
        (0..20).map(|_| put()).any(|accepted| accepted.is_ok_and(|accepted| !accepted)),
        "it never filled again"
    );
    db.wait_warning("the largest prefixes are \"/logs/app/")?;
    let cluster = db.get()?;
    ensure!(condition(&cluster, "QuotaPressure")["reason"] == "StorageLimitReached", "{cluster}");
    ensure!(cluster["spec"]["storage"]["size"] == "10Gi", "the operator edited the spec");

    let deleted: Value = serde_json::from_str(&db.etcdctl(&["del", "--prefix", "/logs/", "-w", "json"])?)?;
    ensure!(deleted["deleted"].as_i64() >= Some(14), "keys are missing: {deleted}");
    db.etcdctl(&["compact", "--physical", &deleted["header"]["revision"].to_string()])?;
    bench.wait("puts succeed after the cleanup", STEP * 2, &mut put)?;
    db.wait_ready(3)?;
    db.delete()
}

fn restore_beyond_the_declared_quota(bench: &'static Bench) -> Result<()> {
    let store = block_on(ObjectStore::start())?;
    bench.apply(&store.secret(NAMESPACE).to_string())?;
    let backup = json!({ "clusterName": NAME, "store": store.spec(NAME) });
    let backup = Resource::create(bench, BACKUP, "grown", backup)?;
    backup.wait("Succeeded", "Verified")?;
    let spec =
        format!("{{replicas: 1, storage: {STORAGE}, bootstrap: {{restore: {{backup: {{name: grown}}}}}}}}");
    let copy = Cluster::create(bench, "refilled", &spec)?;
    expand_volumes(bench, &copy)?;
    copy.wait_ready(1)?;
    copy.delete()?;
    backup.delete()?;
    bench.kubectl(&["delete", "secret", "s3-credentials"]).map(drop)
}

/// Waits for the operator's request, and then reports what a CSI driver would.
fn expand_volumes(bench: &Bench, db: &Cluster) -> Result<()> {
    bench.wait("the PVCs request 20Gi", STEP, || {
        let claims = bench.api.of_cluster("persistentvolumeclaims", db.name)?;
        let has_request = |claim: &Value| claim["spec"]["resources"]["requests"]["storage"] == "20Gi";
        Ok(!claims.is_empty() && claims.iter().all(has_request))
    })?;
    ensure!(
        db.get()?["status"]["storage"]["quotaBytes"] == 8 << 20,
        "the quota rose before the volumes grew"
    );
    let grown = json!({ "status": { "capacity": { "storage": "20Gi" } } }).to_string();
    for claim in db.uids("persistentvolumeclaims")?.keys() {
        bench.kubectl(&["patch", "pvc", claim, "--subresource=status", "--patch", &grown])?;
    }
    Ok(())
}

/// An expansion that needs a restart gets one. The volume then shrinks, but only with the opt-in.
pub(crate) fn restart_and_shrink(bench: &'static Bench) -> Result<()> {
    let db = Cluster::create(bench, "resized", "{replicas: 1, storage: {size: 10Gi}}")?;
    db.wait_ready(1)?;
    db.etcdctl(&["put", "key", "value"])?;
    let (pods, created) =
        (db.uids("pods")?, bench.api.get("pods", "resized-0")?["metadata"]["creationTimestamp"].take());
    db.patch("{storage: {size: 20Gi}}")?;
    let report = |status: Value| {
        bench.kubectl(&[
            "patch",
            "pvc",
            "resized-0",
            "--subresource=status",
            "--patch",
            &json!({ "status": status }).to_string(),
        ])
    };
    report(
        json!({ "conditions": [{ "type": "FileSystemResizePending", "status": "True", "lastTransitionTime": created }] }),
    )?;
    bench.wait("the member restarts", STEP * 3, || Ok(db.uids("pods")? != pods))?;
    report(json!({ "conditions": null, "capacity": { "storage": "20Gi" } }))?;
    db.wait_ready(1)?;

    ensure!(db.patch("{storage: {size: 1Gi}}").is_err(), "a smaller size needs no opt-in");
    db.patch("{storage: {size: 1Gi, allowShrink: true}}")?;
    db.wait_ready(1)?;
    let status = db.get()?["status"].take();
    ensure!(status["leader"] == "resized-1" && status["provisionedSize"] == "1Gi", "{status}");
    ensure!(db.etcdctl(&["get", "key", "--print-value-only"])? == "value\n", "the key is gone");

    db.patch("{replicas: 3}")?;
    db.wait_ready(3)?;
    db.patch("{storage: {size: 512Mi}}")?;
    bench.wait(
        "all three have shrunk",
        STEP * 3,
        || Ok(db.get()?["status"]["provisionedSize"] == "512Mi"),
    )?;
    db.wait_ready(3)?;
    let warnings = db.warnings()?;
    ensure!(!warnings.iter().any(|warning| warning.starts_with("QuorumOnOneNode")), "{warnings:?}");
    db.delete()
}
