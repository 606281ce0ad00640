//! Recovery that uses the backups: the comparison in a recovery plan, and restores in place.

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use crate::backups::{BACKUP, Resource, SCHEDULE, wait_for_no_helpers};
use crate::bench::{Bench, NAMESPACE, OF_OPERATOR};
use crate::cluster::Cluster;
use crate::object_store::ObjectStore;
use crate::plugin::Plugin;
use crate::recovery::Lost;
use crate::restores::block_on;
use crate::scenes::{STEP, text};
use crate::without_volumes::wait_for_loss;

const NAME: &str = "orders";
const KEPT: [(&str, &str); 4] = [
    ("services", "orders-client"),
    ("secrets", "orders-ca"),
    ("secrets", "orders-root"),
    ("secrets", "orders-client-tls"),
];

/// The only survivor is behind the archive. The plan says so, and the restore that it recommends loses nothing.
pub(crate) fn survivor_behind_archive(bench: &'static Bench) -> Result<()> {
    let (fixture, store) = Fixture::create(bench, 3)?;
    let Fixture { db, plugin, .. } = &fixture;
    let kept = fixture.identities()?;
    plugin.prints("ctl orders -- put early 1", "OK")?;
    fixture.wait_archived(2)?;

    // orders-1 stays down, and so misses the next writes.
    db.patch("{paused: true}")?;
    bench.wait("the cluster is paused", STEP, || Ok(db.get()?["status"]["phase"] == "Paused"))?;
    bench.kubectl(&["delete", "pod", "orders-1"])?;
    for value in 1..=5 {
        plugin.prints(&format!("ctl orders -- put late {value}"), "OK")?;
    }
    fixture.wait_archived(7)?;
    Lost { bench, name: NAME }.lose(&[0, 2])?;
    bench.wait("the other members are gone", STEP, || Ok(bench.api.of_cluster("pods", NAME)?.is_empty()))?;
    db.patch("{paused: false}")?;

    db.wait_status(&["AwaitingConfirmation", "5 revisions newer than orders-1 at 2"])?;
    let compared = db.get()?["status"]["recovery"]["plan"]["backups"].take();
    ensure!(compared["newer"] == "Backup" && compared["backupRevision"] == 7, "{compared}");
    plugin.prints("recover orders --dry-run", "THIS PLAN LOSES WRITES THAT A BACKUP HAS")?;
    plugin
        .prints("restore orders --in-place --schedule=nightly --yes --timeout=4m", "restored revision 7")?;
    fixture.ensure_value("late", "5")?;
    ensure!(fixture.identities()? == kept, "a Service or Secret has changed");
    bench.wait("the survivor's PVC is quarantined", STEP, || {
        Ok(db.get()?["status"]["quarantined"][0]["name"] == "orders-1")
    })?;
    fixture.delete(store)
}

/// A restore to the revision before a mistaken delete, after a refused and a canceled attempt. Then all volumes are lost.
pub(crate) fn mistaken_delete(bench: &'static Bench) -> Result<()> {
    let (fixture, mut store) = Fixture::create(bench, 1)?;
    let Fixture { db, plugin, .. } = &fixture;
    plugin.prints("ctl orders -- put key saved", "OK")?;
    plugin.prints("ctl orders -- del key", "1")?;
    fixture.wait_archived(3)?;
    let (pods, claims) = (db.uids("pods")?, db.uids("persistentvolumeclaims")?);
    plugin.fails("restore orders --in-place --pvc=missing --yes", "PVC missing does not exist")?;
    plugin
        .fails("restore orders --in-place --schedule=nightly --to-revision=99 --yes", "was not restored")?;
    ensure!(db.uids("pods")? == pods, "a refused restore stopped a member");

    db.patch("{recovery: {restore: {toRevision: 2, confirm: null}}}")?;
    fixture.confirm()?;
    fixture.wait_restore("the old member stops", |status| status["current"]["verifiedRevision"] == 2)?;
    store.stop();
    db.wait_status(&["LoadingData"])?;
    db.patch("{recovery: {restore: {confirm: null}}}")?;
    fixture.wait_restore("the restore is canceled", |status| status["last"]["result"] == "Canceled")?;
    db.wait_ready(1)?;
    ensure!(db.uids("persistentvolumeclaims")? == claims, "the cancellation changed the PVCs");
    ensure!(fixture.get("key")?["header"]["revision"] == 3, "the old data is gone");
    block_on(store.resume())?;

    fixture.confirm()?;
    fixture.wait_restore("new members start", |status| status["current"]["phase"] == "Restoring")?;
    bench.kubectl(&[&["delete", "pods", "--force", "--grace-period=0"], &OF_OPERATOR[..]].concat())?;
    fixture.wait_restore("the restore succeeds", |status| status["last"]["result"] == "Succeeded")?;
    db.wait_ready(1)?;
    let restored = fixture.ensure_value("key", "saved")?;
    ensure!(restored > 1_000_000_003, "the revision is {restored}");

    plugin.prints("ctl orders -- put key newer", "OK")?;
    fixture.wait_archived(restored + 1)?;
    let ordinal = db.get()?["status"]["inPlaceRestore"]["firstOrdinal"].as_u64().unwrap_or_default();
    Lost { bench, name: NAME }.lose(&[ordinal.try_into()?])?;
    bench.wait("the status names the restore", STEP * 2, || {
        Ok(text(&db.get()?["status"]["manualAction"])
            .contains("restore orders --in-place --schedule=nightly"))
    })?;
    plugin.prints("restore orders --in-place --schedule=nightly --yes --timeout=4m", "orders is ready")?;
    ensure!(fixture.ensure_value("key", "newer")? > restored + 1, "the revision did not rise");
    fixture.delete(store)
}

/// A restore is refused while a ResourceQuota has no room for its volumes. After a disaster that also takes every status,
/// the advice names the archive, and a user that was removed from the spec does not return.
pub(crate) fn checks_and_access(bench: &'static Bench) -> Result<()> {
    let (fixture, mut store) = Fixture::create(bench, 1)?;
    let Fixture { db, plugin, .. } = &fixture;
    db.patch("{auth: {users: [{name: leaver, roles: [root]}]}}")?;
    db.wait_ready(1)?;
    plugin.prints("ctl orders -- user add manual:secret", "created")?;
    plugin.prints("ctl orders -- put key old", "OK")?;
    let backup = json!({ "clusterName": NAME, "store": store.spec(NAME) });
    let backup = Resource::create(bench, BACKUP, "with-leaver", backup)?;
    backup.wait("Succeeded", "Verified")?;
    db.patch("{auth: {users: []}}")?;
    db.wait_ready(1)?;

    let pods = db.uids("pods")?;
    let claims = bench.api.list("persistentvolumeclaims", "")?.len();
    bench.kubectl(&["create", "quota", "volumes", &format!("--hard=persistentvolumeclaims={claims}")])?;
    bench.wait("the quota is enforced", STEP, || {
        Ok(bench.api.get("resourcequotas", "volumes")?["status"]["used"].is_object())
    })?;
    let restore = "restore orders --in-place --backup=with-leaver --yes --timeout=4m";
    plugin.fails(restore, "persistentvolumeclaims")?;
    db.wait_warning("RestoreRefused")?;
    db.wait_ready(1)?;
    ensure!(db.uids("pods")? == pods, "a refused restore stopped a member");
    bench.kubectl(&["delete", "quota", "volumes"])?;

    plugin.prints(restore, "orders is ready")?;
    let users = plugin.run("ctl orders -- user list")?;
    ensure!(users.split_whitespace().eq(["manual", "root"]), "the users are {users}");
    bench.wait("the unmanaged user is reported", STEP, || {
        Ok(db.get()?["status"]["conditions"].to_string().contains("not in spec.auth"))
    })?;

    plugin.prints("ctl orders -- put key newest", "OK")?;
    fixture.wait_archived(fixture.ensure_value("key", "newest")?)?;
    let mut schedule = fixture.schedule.get()?;
    bench.kubectl(&["delete", "kvbs/nightly", "--cascade=foreground"])?;
    Lost { bench, name: NAME }.lose(&[1])?;
    db.wait_status(&["DataLost"])?;
    Resource::create(bench, SCHEDULE, "nightly", schedule["spec"].take())?;
    bench.wait("the advice names the schedule", STEP, || {
        Ok(text(&db.get()?["status"]["manualAction"]).contains("--in-place --schedule=nightly"))
    })?;
    plugin.prints("restore orders --in-place --schedule=nightly --yes --timeout=4m", "orders is ready")?;
    fixture.ensure_value("key", "newest")?;

    db.patch("{auth: null, disable: [auth]}")?;
    bench.wait("auth is off", STEP * 2, || Ok(db.get()?["status"]["auth"].is_null()))?;
    db.wait_ready(1)?;
    // The archiver records a change of access before the next revision. The checks must find it in the store.
    plugin.prints("ctl orders -- put key open", "OK")?;
    fixture.wait_archived(fixture.ensure_value("key", "open")?)?;
    // Without the stored rules, the archive shows only that the users have changed.
    for key in block_on(store.keys(NAME))?.iter().filter(|key| key.starts_with("orders/rules/")) {
        block_on(store.remove(key))?;
    }
    let pods = db.uids("pods")?;
    let accepting = format!("{restore} --accept=LostAccessChanges");
    plugin.fails(restore, "--yes --timeout=4m --accept=LostAccessChanges")?;
    db.wait_ready(1)?;
    ensure!(db.uids("pods")? == pods, "a refused restore stopped a member");
    refuse_during_load(&fixture, &mut store)?;
    fixture.ensure_value("key", "open")?;
    plugin.prints(&accepting, "orders is ready")?;
    db.wait_warning("AuthRestored")?;
    plugin.prints("status orders", "on, as in the restored backup")?;
    backup.delete()?;
    fixture.delete(store)
}

/// Lets the verification pass and the load refuse, as a change of users between the two does. The old member returns.
fn refuse_during_load(fixture: &Fixture, store: &mut ObjectStore) -> Result<()> {
    let db = &fixture.db;
    let claims = db.uids("persistentvolumeclaims")?;
    db.patch("{recovery: {restore: {accept: [LostAccessChanges], confirm: null}}}")?;
    fixture.confirm()?;
    fixture.wait_restore("the old member stops", |status| status["current"]["verifiedRevision"].is_i64())?;
    store.stop();
    db.wait_status(&["LoadingData"])?;
    db.patch("{recovery: {restore: {accept: null}}}")?;
    db.bench.wait("the load has restarted", STEP, || {
        Ok(!db.bench.api.get("pods", "orders-restore")?["spec"].to_string().contains("LostAccessChanges"))
    })?;
    block_on(store.resume())?;
    let status = fixture.wait_restore("the restore ends", |status| status["current"].is_null())?;
    let last = &status["last"];
    ensure!(last["result"] == "Refused" && text(&last["message"]).contains("LostAccessChanges"), "{last}");
    db.wait_ready(1)?;
    ensure!(db.uids("persistentvolumeclaims")? == claims, "the refusal changed the PVCs");
    Ok(())
}

/// All data is lost twice, with and without PVCs. The cluster comes back from its archive with its users and Secrets.
pub(crate) fn accepted_loss(bench: &'static Bench) -> Result<()> {
    for storage in ["{}", "{medium: EmptyDir, size: 512Mi}"] {
        let fields =
            format!("storage: {storage}, recovery: {{policy: AcceptLoss, detectionWindowSeconds: 5}}");
        let (fixture, store) = Fixture::create_with(bench, 1, &fields)?;
        let Fixture { db, plugin, .. } = &fixture;
        let kept = fixture.identities()?;
        plugin.prints("ctl orders -- user add manual:secret", "created")?;
        for count in 1..=2 {
            plugin.prints(&format!("ctl orders -- put key {count}"), "OK")?;
            let written = fixture.ensure_value("key", &count.to_string())?;
            fixture.wait_archived(written)?;
            let member = db.uids("pods")?.into_keys().next().unwrap_or_default();
            let objects = [format!("pvc/{member}"), format!("pod/{member}")];
            bench.kubectl(&["delete", "--wait=false", "--ignore-not-found", &objects[0], &objects[1]])?;
            wait_for_loss(db, count, "Backup")?;
            db.wait_ready(1)?;
            ensure!(db.get()?["status"]["lastLoss"]["revision"] == written, "another point was restored");
            ensure!(fixture.ensure_value("key", &count.to_string())? > written, "the revision did not rise");
        }
        ensure!(plugin.run("ctl orders -- user list")?.contains("manual"), "a user is gone");
        ensure!(fixture.identities()? == kept, "a Service or Secret has changed");
        plugin.prints("status orders", "Accepted a loss")?;
        fixture.delete(store)?;
    }
    Ok(())
}

struct Fixture {
    db: Cluster,
    schedule: Resource,
    plugin: Plugin,
}

impl Fixture {
    fn create(bench: &'static Bench, replicas: usize) -> Result<(Self, ObjectStore)> {
        Self::create_with(bench, replicas, "recovery: {detectionWindowSeconds: 5}")
    }

    fn create_with(bench: &'static Bench, replicas: usize, fields: &str) -> Result<(Self, ObjectStore)> {
        let store = block_on(ObjectStore::start())?;
        bench.apply(&store.secret(NAMESPACE).to_string())?;
        let spec = format!("{{replicas: {replicas}, tls: {{}}, auth: {{}}, {fields}}}");
        let db = Cluster::create(bench, NAME, &spec)?;
        db.wait_ready(replicas)?;
        let archive = json!({ "flushIntervalSeconds": 1 });
        let spec = json!({ "clusterName": NAME, "schedule": "@annually", "store": store.spec(NAME), "archive": archive });
        let schedule = Resource::create(bench, SCHEDULE, "nightly", spec)?;
        schedule.wait("Archiving", "Archiving")?;
        Ok((Self { db, schedule, plugin: Plugin::install(bench)? }, store))
    }

    fn wait_archived(&self, revision: i64) -> Result<()> {
        let is_archived =
            |schedule: &Value| schedule["status"]["recoverableWindow"]["lastRevision"] == revision;
        self.schedule.wait_until(&format!("revision {revision} is archived"), is_archived).map(drop)
    }

    fn wait_restore(&self, what: &str, check: impl Fn(&Value) -> bool) -> Result<Value> {
        let mut status = Value::Null;
        self.db.bench.wait(what, STEP * 3, || {
            let mut cluster = self.db.get()?;
            status = cluster["status"]["inPlaceRestore"].take();
            ensure!(check(&status), "{status}");
            Ok(cluster["status"]["observedGeneration"] == cluster["metadata"]["generation"])
        })?;
        Ok(status)
    }

    fn confirm(&self) -> Result<()> {
        let status =
            self.wait_restore("a confirmation is offered", |status| status["confirmation"].is_string())?;
        self.db.patch(&format!("{{recovery: {{restore: {{confirm: {}}}}}}}", status["confirmation"]))
    }

    fn get(&self, key: &str) -> Result<Value> {
        Ok(serde_json::from_str(&self.plugin.run(&format!("ctl orders -- get {key} -w json"))?)?)
    }

    /// Returns the revision.
    fn ensure_value(&self, key: &str, expected: &str) -> Result<i64> {
        let value = self.plugin.run(&format!("ctl orders -- get {key} --print-value-only"))?;
        ensure!(value.trim() == expected, "{key} is {value:?}");
        Ok(self.get(key)?["header"]["revision"].as_i64().unwrap_or_default())
    }

    fn identities(&self) -> Result<Vec<[Value; 2]>> {
        let objects = KEPT.iter().map(|(kind, name)| self.db.bench.api.get(kind, name));
        objects
            .map(|object| object.map(|mut object| [object["metadata"]["uid"].take(), object["data"].take()]))
            .collect()
    }

    fn delete(self, store: ObjectStore) -> Result<()> {
        self.schedule.delete()?;
        // A stopping archiver would otherwise upload to the next scenario's store, which has the same address.
        wait_for_no_helpers(&self.db)?;
        drop(store);
        self.db.bench.kubectl(&["delete", "secret", "s3-credentials"])?;
        self.db.delete()
    }
}
