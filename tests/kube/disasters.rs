//! What tools apply again after a disaster: the same manifests from Git, or exported resources without their status.

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use crate::backups::{BACKUP, Resource, SCHEDULE, stored_names, wait_metric};
use crate::bench::{Bench, NAMESPACE};
use crate::cluster::Cluster;
use crate::install::create_namespace;
use crate::object_store::ObjectStore;
use crate::plugin::Plugin;
use crate::restores::{block_on, ensure_value, restore};
use crate::scenes::{STEP, text};

/// An empty cluster backs up into the prefix of the lost one. It deletes nothing, and is not restored by default.
pub(crate) fn recreated_namespace(bench: &'static Bench) -> Result<()> {
    let store = block_on(ObjectStore::start())?;
    let create_cluster = || {
        bench.apply(&store.secret(NAMESPACE).to_string())?;
        let db = Cluster::create(bench, "phoenix", "{replicas: 1}")?;
        db.wait_ready(1).map(|()| db)
    };
    let create_schedule = || {
        let spec = json!({
            "clusterName": "phoenix", "schedule": "@annually", "store": store.spec("phoenix"),
            "retention": { "keepLast": 1 }, "archive": { "flushIntervalSeconds": 1 },
        });
        let schedule = Resource::create(bench, SCHEDULE, "yearly", spec)?;
        schedule.wait("Ready", "Scheduled")?;
        schedule.wait("Archiving", "Archiving").map(|_| schedule)
    };
    create_cluster()?.etcdctl(&["put", "key", "saved"])?;
    let status = create_schedule()?.wait("HistoriesKnown", "NoUnrelatedHistory")?;
    let backup = bench.api.get("kvorumbackups", &text(&status["lastSuccessfulBackup"]))?;
    let lost = text(&backup["status"]["history"]);
    ensure!(lost.len() == 16, "{backup}");
    bench.kubectl(&["delete", "namespace", NAMESPACE, "--timeout=2m"])?;
    let before = stored_names(&store, "phoenix")?;

    create_namespace(bench)?;
    let db = create_cluster()?;
    let schedule = create_schedule()?;
    let status = schedule.wait("HistoriesKnown", "UnrelatedHistory")?;
    let unrelated = &status["unrelatedHistories"]["newest"][0];
    ensure!(unrelated["id"] == lost && unrelated["revision"] == 2, "{status}");
    let after = stored_names(&store, "phoenix")?;
    ensure!(
        !before.is_empty() && before.iter().all(|name| after.contains(name)),
        "{before:?} became {after:?}"
    );
    bench.wait("a Warning names the lost history", STEP, || {
        Ok(bench.kubectl(&["events", "--for=kvbs/yearly", "--types=Warning"])?.contains(&lost))
    })?;
    wait_metric(&db, "kvorum_backup_unacknowledged_histories", 1.0)?;
    let plugin = Plugin::install(bench)?;
    plugin.prints("status phoenix", &format!(r#""acknowledgedHistories":["{lost}"]"#))?;

    let latest = restore(bench, "latest", 1, json!({ "schedule": { "name": "yearly" } }))?;
    latest.wait_ready(1)?;
    ensure_value(&latest, "saved")?;
    latest.delete()?;
    let command = format!("restore selected --schedule=yearly --history={lost} --timeout=3m");
    plugin.prints(&command, &format!("revision 2 of history {lost} as of 20"))?;
    plugin.prints("ctl selected -- get key", "saved")?;
    Cluster { bench, name: "selected" }.delete()?;

    schedule.patch(&format!("{{acknowledgedHistories: ['{lost}']}}"))?;
    schedule.wait("HistoriesKnown", "Acknowledged")?;
    plugin.prints("status phoenix", "No action needed")?;
    schedule.delete()?;
    bench.kubectl(&["delete", "secret", "s3-credentials"])?;
    db.delete()
}

/// Backups that return without their status refer to their old data, even before their cluster exists.
pub(crate) fn adoption(bench: &'static Bench) -> Result<()> {
    let store = block_on(ObjectStore::start())?;
    bench.apply(&store.secret(NAMESPACE).to_string())?;
    let db = Cluster::create(bench, "exported", "{replicas: 1}")?;
    db.wait_ready(1)?;
    db.etcdctl(&["put", "key", "saved"])?;
    let manual = json!({ "clusterName": db.name, "store": store.spec(db.name) });
    let mut scheduled = manual.clone();
    scheduled["scheduleName"] = json!("nightly");
    let mut exports = Vec::new();
    for (name, spec) in [("manual", &manual), ("nightly-1", &scheduled), ("nightly-2", &scheduled)] {
        let backup = Resource::create(bench, BACKUP, name, spec.clone())?;
        backup.wait_until("has its ID in an annotation", |backup| {
            backup["metadata"]["annotations"]["kvorum.dev/backup-id"].is_string()
        })?;
        exports.push(backup.get()?);
        backup.delete()?;
        db.etcdctl(&["put", "key", "newer"])?;
    }
    db.delete()?;
    let before = stored_names(&store, "exported")?;

    let db = restore(bench, "exported", 1, json!({ "backup": { "name": "manual" } }))?;
    exports[1]["spec"]["retention"] = json!({ "keepLast": 1 });
    for export in &exports {
        let status = apply_without_status(bench, export)?.wait("Succeeded", "Adopted")?;
        for field in ["backupId", "revision", "snapshotTime", "history"] {
            ensure!(status[field] == export["status"][field], "{field} differs: {status}");
        }
    }
    db.wait_ready(1)?;
    ensure_value(&db, "saved")?;

    let mut pruned = exports[1].clone();
    pruned["metadata"] = json!({ "name": "pruned", "annotations": { "kvorum.dev/backup-id": "pruned" } });
    ensure!(apply_without_status(bench, &pruned)?.wait("Succeeded", "BackupNotFound")?["phase"] == "Failed");
    let after = stored_names(&store, "exported")?;
    ensure!(before.len() == 3 && after == before, "{before:?} became {after:?}");
    bench.kubectl(&[
        "delete",
        "kvb/manual",
        "kvb/nightly-1",
        "kvb/nightly-2",
        "kvb/pruned",
        "secret/s3-credentials",
    ])?;
    db.delete()
}

/// Keeps what Velero keeps by default.
fn apply_without_status(bench: &'static Bench, export: &Value) -> Result<Resource> {
    let (name, annotations) = (text(&export["metadata"]["name"]), &export["metadata"]["annotations"]);
    let metadata = json!({ "name": name, "annotations": annotations });
    let manifest = json!({ "apiVersion": export["apiVersion"], "kind": BACKUP, "metadata": metadata, "spec": export["spec"] });
    bench.apply(&manifest.to_string())?;
    Ok(Resource::named(bench, BACKUP, &name))
}

/// A rehearsal beside production saves to the same store. Its schedule reports that until the plugin declares its role.
pub(crate) fn rehearsal(bench: &'static Bench) -> Result<()> {
    let store = block_on(ObjectStore::start())?;
    bench.apply(&store.secret(NAMESPACE).to_string())?;
    let create_schedule = |name, cluster: &str| {
        let spec = json!({ "clusterName": cluster, "schedule": "@annually", "store": store.spec("shared") });
        Resource::create(bench, SCHEDULE, name, spec)
    };
    let production = Cluster::create(bench, "production", "{replicas: 1}")?;
    production.wait_ready(1)?;
    production.etcdctl(&["put", "key", "saved"])?;
    let nightly = create_schedule("nightly", production.name)?;
    nightly.wait("HistoriesKnown", "NoUnrelatedHistory")?;
    let site = text(
        &serde_json::from_str::<Value>(&bench.kubectl(&["get", "namespace/kube-system", "-ojson"])?)?["metadata"]
            ["uid"],
    );
    for key in block_on(store.keys("shared"))?.iter().filter(|key| key.ends_with("manifest.json")) {
        let manifest: Value = serde_json::from_slice(&block_on(store.read(key))?)?;
        ensure!(manifest["site"] == site, "{manifest}");
    }

    let rehearsal = restore(bench, "rehearsal", 1, json!({ "store": store.spec("shared") }))?;
    rehearsal.wait_ready(1)?;
    rehearsal.etcdctl(&["put", "key", "rehearsed"])?;
    let schedule = create_schedule("rehearsed", rehearsal.name)?;
    let status = schedule.wait("HistoriesKnown", "RoleUndeclared")?;
    schedule.wait("Ready", "Scheduled")?;
    ensure!(status.to_string().contains("kubectl kvorum declare rehearsal --replace"), "{status}");

    let plugin = Plugin::install(bench)?;
    plugin.fails("declare production --copy", "reports no undeclared history")?;
    plugin.prints("declare rehearsal --copy", "Declared.")?;
    schedule.wait("HistoriesKnown", "NoUnrelatedHistory")?;
    schedule.delete()?;
    rehearsal.delete()?;
    nightly.delete()?;
    production.delete()?;

    let restored = restore(bench, "production", 1, json!({ "store": store.spec("shared") }))?;
    restored.wait_ready(1)?;
    ensure_value(&restored, "saved")?;
    let nightly = create_schedule("nightly", restored.name)?;
    nightly.wait("HistoriesKnown", "NoUnrelatedHistory")?;
    nightly.delete()?;
    bench.kubectl(&["delete", "kvb", "--all"])?;
    bench.kubectl(&["delete", "secret", "s3-credentials"])?;
    restored.delete()
}
