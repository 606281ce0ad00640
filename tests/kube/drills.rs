//! Restore drills of a schedule, from SeaweedFS and from a PVC.

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};

use crate::backups::{Resource, SCHEDULE, SECURE, put, wait_for_no_helpers, wait_metric};
use crate::bench::{Bench, NAMESPACE};
use crate::cluster::Cluster;
use crate::gitops::ensure_health;
use crate::object_store::ObjectStore;
use crate::plugin::Plugin;
use crate::restores::block_on;
use crate::scenes::{condition, text};

const VERIFIED: &str = "RestoreVerified";

/// Requests a drill, and returns the status when it has ended with `reason`.
pub(crate) fn drill(db: &Cluster, schedule: &Resource, request: &str, reason: &str) -> Result<Value> {
    let annotation = format!("kvorum.dev/drill-request={request}");
    db.bench.kubectl(&["annotate", "kvbs", db.name, "--overwrite", &annotation])?;
    schedule.wait_until(&format!("the drill {request:?} ends with {reason}"), |schedule| {
        let attempt = &schedule["status"]["drill"]["attempt"];
        attempt["request"] == request
            && attempt["finished"] == true
            && condition(schedule, VERIFIED)["reason"] == reason
    })
}

/// A drill of a cluster with TLS and auth passes, fails on one damaged segment, and passes after the runbook's repair.
pub(crate) fn damaged_segment(bench: &'static Bench) -> Result<()> {
    let db = Cluster::create(bench, "drilled", SECURE)?;
    let store = block_on(ObjectStore::start())?;
    bench.apply(&store.secret(NAMESPACE).to_string())?;
    db.wait_ready(1)?;
    let spec = json!({
        "clusterName": db.name, "schedule": "@yearly", "immediate": false, "store": store.spec(db.name),
        "archive": { "flushIntervalSeconds": 1 }, "drill": { "schedule": "@yearly" },
    });
    let schedule = Resource::create(bench, SCHEDULE, db.name, spec)?;
    let archiver = schedule.wait(VERIFIED, "DrillPassed")?["archiver"].take();

    let revision = put(&db)?;
    let status = drill(&db, &schedule, "intact", "DrillPassed")?;
    let passed = &status["drill"]["lastSuccess"];
    ensure!(
        passed["revision"] == revision && passed["keys"] == 1 && passed["reference"] == "Cluster",
        "{status}"
    );
    ensure!(status["archiver"] == archiver, "a drill replaced the archiver: {status}");
    wait_metric(&db, "kvorum_backup_drill_last_success_timestamp_seconds", 1e9)?;
    wait_metric(&db, "kvorum_backup_drill_restore_duration_seconds", 0.001)?;
    ensure_health(bench, &schedule.get()?, "Healthy Current")?;
    let plugin = Plugin::install(bench)?;
    plugin.prints("status drilled", "Drill      passed")?;

    let keys = block_on(store.keys(db.name))?;
    let name = format!("/{:019}-{revision:019}-", revision - 1);
    let segment =
        keys.iter().find(|key| key.contains(&name)).with_context(|| format!("no {name} in {keys:?}"))?;
    block_on(store.overwrite(segment, "damaged"))?;
    let status = drill(&db, &schedule, "damaged", "BackupCorrupt")?;
    ensure!(text(&status["drill"]["lastFailure"]["message"]).contains(&name), "{status}");
    ensure!(bench.kubectl(&["events", "--for=kvbs/drilled", "--types=Warning"])?.contains("BackupCorrupt"));
    ensure_health(bench, &schedule.get()?, "Degraded Current")?;
    plugin.prints("status drilled", "Drill      FAILED")?;
    bench.say(plugin.run("status drilled")?);

    block_on(store.remove(segment))?;
    schedule.wait_until("the archiver has begun a new window", |schedule| {
        schedule["status"]["recoverableWindow"]["firstRevision"] == revision
    })?;
    drill(&db, &schedule, "hole", "BackupCorrupt")?;
    let listing = block_on(store.list(db.name))?;
    let backups = listing["backups"].as_array().context("the listing has no backups")?;
    for backup in backups.iter().filter(|backup| backup["revision"] != revision) {
        block_on(store.run(db.name, &["delete", "--force", &text(&backup["name"])]))?;
    }
    drill(&db, &schedule, "repaired", "DrillPassed")?;

    schedule.delete()?;
    wait_for_no_helpers(&db)?;
    bench.kubectl(&["delete", "secret", "s3-credentials"])?;
    db.delete()
}

/// Without an archive, a drill passes after a compaction. One that cannot run is reported, and is not a pass.
pub(crate) fn compacted(bench: &'static Bench) -> Result<()> {
    let db = Cluster::create(bench, "compacted", "{replicas: 1}")?;
    let spec = json!({
        "clusterName": db.name, "schedule": "@yearly", "drill": { "schedule": "@yearly", "timeoutSeconds": 10 },
        "store": { "persistentVolumeClaim": { "claimName": "drilled" } },
    });
    db.wait_ready(1)?;
    db.etcdctl(&["put", "key", "saved"])?;
    let schedule = Resource::create(bench, SCHEDULE, db.name, spec)?;
    // The PVC is missing, so there is nothing to restore.
    schedule.wait(VERIFIED, "DrillOverdue")?;
    schedule.patch("{drill: {timeoutSeconds: 600}}")?;
    bench.apply(
        "---\n{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: drilled}, \
         spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}",
    )?;
    schedule.wait(VERIFIED, "DrillPassed")?;

    db.etcdctl(&["put", "key", "later"])?;
    db.etcdctl(&["compact", "3"])?;
    let status = drill(&db, &schedule, "compacted", "DrillPassed")?;
    let passed = &status["drill"]["lastSuccess"];
    ensure!(passed["revision"] == 2 && passed["reference"] == "Recorded", "{status}");

    schedule.delete()?;
    wait_for_no_helpers(&db)?;
    db.delete()?;
    bench.kubectl(&["delete", "pvc", "drilled", "--timeout=60s"]).map(drop)
}
