//! Follows docs/kubernetes/production.md with the production sample.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use k8s_openapi::api::core::v1::Secret;
use serde_json::Value;
use tokio::runtime::Handle;

use crate::bench::{Bench, NAMESPACE};
use crate::cluster::Cluster;
use crate::object_store::ObjectStore;
use crate::scenes::{STEP, condition, endpoint};

const NAME: &str = "production";

/// Applies the sample with the test's backup store, and waits until it archives. `edit` may change the cluster.
pub(crate) fn apply(bench: &'static Bench, edit: impl Fn(&str) -> String) -> Result<(Cluster, ObjectStore)> {
    let (manifest, store) = prepare(bench, edit)?;
    bench.apply(&manifest)?;
    Ok((wait_archiving(bench)?, store))
}

/// Starts the backup store, and returns the sample's manifest for it.
pub(crate) fn prepare(bench: &Bench, edit: impl Fn(&str) -> String) -> Result<(String, ObjectStore)> {
    let store = Handle::current().block_on(ObjectStore::start())?;
    bench.apply(&store.secret(NAMESPACE).to_string())?;
    let sample = fs::read_to_string(bench.path("manifests/samples/production.yaml"))?;
    let (cluster, schedule) = sample.split_once("---\n").context("the sample has two documents")?;
    let mut schedule: Value = serde_yaml::from_str(schedule)?;
    schedule["spec"]["store"] = store.spec(NAME);
    Ok((format!("{}---\n{}", edit(cluster), serde_yaml::to_string(&schedule)?), store))
}

pub(crate) fn wait_archiving(bench: &'static Bench) -> Result<Cluster> {
    let db = Cluster { bench, name: NAME };
    db.wait_ready(3)?;

    bench.wait("a backup has succeeded and changes are archived", STEP * 3, || {
        let schedule = bench.api.get("kvorumbackupschedules", NAME)?;
        let (status, archiving) = (&schedule["status"], condition(&schedule, "Archiving"));
        ensure!(status["lastSuccessfulBackup"].is_string() && archiving["status"] == "True", "{status}");
        Ok(true)
    })?;
    Ok(db)
}

pub(crate) fn sample(bench: &'static Bench) -> Result<()> {
    let (db, _store) = apply(bench, str::to_owned)?;
    bench.api.get("networkpolicies", "production-members")?;
    check_application(bench)?;
    let admitted = bench.api.list("pods", "kvorum.dev/helper-for=production")?;
    ensure!(!admitted.is_empty(), "the archiver lacks the label that the NetworkPolicy admits");
    crate::operators::wait_until_idle(bench)?;
    delete(db)
}

/// Deletes the PVC and the Pod of `production-1`, despite the sample's deletion protection.
pub(crate) fn lose_volume(bench: &Bench) -> Result<()> {
    bench.kubectl(&["label", "--overwrite", "pvc/production-1", "kvorum.dev/deletion-protection=false"])?;
    bench.kubectl(&["delete", "pvc/production-1", "pod/production-1", "--wait=false"]).map(drop)
}

/// Takes the sample through a rolling update, which `edit` starts, a replacement, a backup and a restore.
pub(crate) fn live(db: &Cluster, edit: impl FnOnce() -> Result<()>) -> Result<()> {
    let (plugin, before) = (crate::plugin::Plugin::install(db.bench)?, db.uids("pods")?);
    plugin.prints("ctl production -- put key saved", "OK")?;
    edit()?;
    db.bench.wait("all Pods are new", STEP * 3, || {
        Ok(db.uids("pods")?.iter().all(|(name, uid)| before.get(name) != Some(uid)))
    })?;
    db.wait_ready(3)?;
    lose_volume(db.bench)?;
    db.bench
        .wait("the member is replaced", STEP * 3, || Ok(db.uids("pods")?.contains_key("production-3")))?;
    db.wait_ready(3)?;
    plugin.run("backup production")?;
    plugin.prints("ctl production -- del key", "1")?;
    plugin.prints(
        "restore production --in-place --schedule=production --to-revision=2 --yes --timeout=6m",
        "restored revision 2",
    )?;
    db.wait_ready(3)?;
    plugin.prints("ctl production -- get key", "saved")
}

pub(crate) fn delete(db: Cluster) -> Result<()> {
    let bench = db.bench;

    bench.kubectl(&[
        "patch",
        "kvbs/production",
        "--type=merge",
        "--patch=spec: {deletionProtection: false}",
    ])?;
    bench.kubectl(&["delete", "kvbs/production", "secret/s3-credentials"])?;
    bench.kubectl(&["delete", "kvorumbackups", "--all"])?;
    db.patch("{deletionProtection: false}")?;
    db.delete()
}

/// Returns the files of the two Secrets that the page names.
pub(crate) fn credentials(bench: &Bench) -> Result<tempfile::TempDir> {
    let directory = tempfile::tempdir()?;
    for name in ["production-client-tls", "production-user-app"] {
        let secret: Secret = serde_json::from_value(bench.api.get("secrets", name)?)?;
        for (key, value) in secret.data.into_iter().flatten() {
            fs::write(directory.path().join(key), value.0)?;
        }
    }
    Ok(directory)
}

fn check_application(bench: &Bench) -> Result<()> {
    let directory = credentials(bench)?;
    let password = fs::read_to_string(directory.path().join("password"))?;
    let endpoint = endpoint(bench, NAME)?.replace("http:", "https:");
    let put = |key: &str| {
        let mut etcdctl = bench.tool("etcdctl");
        etcdctl.current_dir(&directory).env("ETCDCTL_USER", "app").env("ETCDCTL_PASSWORD", &password);
        // The host cannot resolve the Service's name, and the certificate does not cover its IP address.
        etcdctl.args(["--insecure-skip-tls-verify", "--cert=tls.crt", "--key=tls.key", "--dial-timeout=30s"]);
        bench.run(etcdctl.args(["--command-timeout=30s", "--endpoints", &endpoint, "put", key, "value"]))
    };
    put("/app/key")?;
    let outside = put("/other/key");
    ensure!(
        outside.as_ref().is_err_and(|error| error.to_string().contains("permission denied")),
        "{outside:?}"
    );
    Ok(())
}
