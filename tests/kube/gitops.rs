//! Helm's waiting, deletion protection, restored Pods, and the plugin's requests under Flux.

use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};

use crate::backups::{Resource, SCHEDULE};
use crate::bench::{Bench, NAMESPACE};
use crate::cluster::Cluster;
use crate::health;
use crate::plugin::Plugin;
use crate::restores::{ensure_value, start_etcd};
use crate::scenes::{STEP, text};
use crate::sections::send;

/// `expected` has Argo CD's health and then Flux's.
pub(crate) fn ensure_health(bench: &Bench, object: &Value, expected: &str) -> Result<()> {
    let actual = health::evaluate(&bench.path(""), std::slice::from_ref(object))?.concat();
    ensure!(
        actual == expected,
        "the health of this {} is {actual}, not {expected}: {}",
        object["kind"],
        object["status"]
    );
    Ok(())
}

/// The admission policies that read a status reject a retired member's Pod, and the deletion of a schedule with backups.
pub(crate) fn policies(bench: &'static Bench) -> Result<()> {
    let mut script = Command::new(bench.path("tests/kube/policies.sh"));
    script.env("KUBECONFIG", bench.kubeconfig()).env("PATH", bench.path_with_tools());
    bench.run(script.arg(NAMESPACE)).map(drop)
}

/// `helm --wait` accepts a suspended schedule, hibernation raises no Warning, and a refused uninstall deletes nothing.
pub(crate) fn helm(bench: &'static Bench) -> Result<()> {
    let (db, chart) = (Cluster { bench, name: "from-git" }, bench.chart("kvorum-cluster"));
    let schedule = Resource::named(bench, SCHEDULE, db.name);
    let store = json!({ "persistentVolumeClaim": { "claimName": "unused" } });
    let upgrade = |suspend: bool, flag: &str| {
        let spec = json!({ "schedule": "@yearly", "immediate": false, "suspend": suspend, "store": store });
        let values = format!("--set-json=backupSchedule={spec}");
        let command = ["upgrade", "--install", db.name, &chart.to_string_lossy(), "--namespace", NAMESPACE];
        bench.helm(&[&command[..], &["--set=replicas=1", "--timeout=3m", &values, flag]].concat())
    };
    bench.apply(
        "{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: unused}, \
         spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}",
    )?;
    upgrade(true, "--wait")?;
    schedule.wait("Ready", "Suspended")?;
    ensure_health(bench, &db.get()?, "Healthy Current")?;
    ensure_health(bench, &schedule.get()?, "Healthy Current")?;

    upgrade(false, "--set=hibernate=true")?;
    bench.wait("the cluster is hibernated", STEP * 2, || Ok(db.get()?["status"]["phase"] == "Hibernated"))?;
    let status = schedule.wait("Ready", "ClusterHibernated")?;
    ensure!(status["nextScheduleTime"].is_null(), "a backup is announced: {status}");
    ensure_health(bench, &db.get()?, "Healthy Current")?;
    ensure_health(bench, &schedule.get()?, "Healthy Current")?;
    let warnings = bench.kubectl(&["events", "--for=kvbs/from-git", "--types=Warning"])?;
    ensure!(!warnings.contains("ClusterHibernated"), "{warnings}");

    let wait_for_refusal = |expected: Option<&str>| {
        bench.wait(&format!("deleting the schedule is refused with {expected:?}"), STEP, || {
            match (bench.kubectl(&["delete", "kvbs", db.name, "--dry-run=server"]), expected) {
                (Err(error), Some(phrase)) if error.to_string().contains(phrase) => Ok(true),
                (result, _) => result.map(|_| expected.is_none()),
            }
        })
    };
    let other =
        Cluster::create(bench, "unrelated", "{replicas: 1, hibernate: true, deletionProtection: true}")?;
    wait_for_refusal(None)?;
    schedule.patch("{deletionProtection: true}")?;
    wait_for_refusal(Some("KvorumBackupSchedule from-git has spec.deletionProtection"))?;
    db.patch("{deletionProtection: true}")?;
    // Omitting the field does not lift the schedule's own protection.
    schedule.patch("{deletionProtection: false}")?;
    schedule.patch("{deletionProtection: null}")?;
    wait_for_refusal(None)?;
    let stored = "--patch=status: {lastSuccessfulTime: '2001-01-01T00:00:00Z'}";
    bench.kubectl(&["patch", "kvbs", db.name, "--subresource=status", "--type=merge", stored])?;
    wait_for_refusal(Some("backs up KvorumCluster from-git"))?;
    let uninstall = bench.helm(&["uninstall", db.name, "--namespace", NAMESPACE]);
    ensure!(uninstall.is_err(), "a protected release was uninstalled");
    for object in [db.get()?, schedule.get()?] {
        ensure!(object["metadata"]["deletionTimestamp"].is_null(), "{} is being deleted", object["kind"]);
    }
    schedule.patch("{deletionProtection: false}")?;
    wait_for_refusal(None)?;

    schedule.patch("{deletionProtection: null}")?;
    db.patch("{deletionProtection: false}")?;
    wait_for_refusal(None)?;
    bench.helm(&["uninstall", db.name, "--namespace", NAMESPACE, "--wait"])?;
    ensure!(db.get().is_err() && schedule.get().is_err(), "the second uninstall left a resource");
    bench.kubectl(&["delete", "pvc", "--selector=kvorum.dev/cluster=from-git", "--timeout=60s"])?;
    bench.kubectl(&["delete", "pvc", "unused", "--timeout=60s"])?;
    other.patch("{deletionProtection: false}")?;
    other.delete()
}

/// Makes the API calls of Flux's kustomize-controller for one cluster.
struct Flux<'a>(&'a Cluster);

impl Flux<'_> {
    const MANAGER: &'static str = "kustomize-controller";

    /// Takes over the fields of every manager that starts with `kubectl`, and applies `spec` with force.
    fn sync(&self, spec: &str) -> Result<()> {
        let Cluster { bench, name } = *self.0;
        if let Ok(cluster) = self.0.get() {
            let entries = cluster["metadata"]["managedFields"].as_array().cloned().unwrap_or_default();
            let (taken, mut kept): (Vec<_>, Vec<_>) = entries.into_iter().partition(|entry| {
                text(&entry["manager"]).starts_with("kubectl") && entry["subresource"].is_null()
            });
            if !taken.is_empty() {
                let own = kept
                    .iter_mut()
                    .find(|entry| entry["manager"] == Self::MANAGER)
                    .context("Flux owns nothing")?;
                taken.iter().for_each(|entry| add_fields(&mut own["fieldsV1"], &entry["fieldsV1"]));
                let patch = json!([{ "op": "replace", "path": "/metadata/managedFields", "value": kept }]);
                bench.kubectl(&["patch", "kvc", name, "--type=json", "--patch", &patch.to_string()])?;
            }
        }
        let spec: Value = serde_yaml::from_str(spec)?;
        let object = json!({ "apiVersion": "kvorum.dev/v1alpha1", "kind": "KvorumCluster", "metadata": { "name": name }, "spec": spec });
        let apply = ["apply", "--server-side", "--force-conflicts", "--field-manager", Self::MANAGER];
        send(bench, &apply, &[object]).map(drop)
    }

    /// Syncs once before `request`, and again and again while it runs.
    fn sync_during(&self, spec: &str, request: impl FnOnce() -> Result<()> + Send) -> Result<()> {
        self.sync(spec)?;
        std::thread::scope(|scope| {
            let request = scope.spawn(request);
            while !request.is_finished() {
                self.sync(spec)?;
                std::thread::sleep(Duration::from_secs(1));
            }
            request.join().expect("the thread does not panic")
        })
    }

    /// Syncs as soon as the operator has taken up the token at `pointer`, which brings back an old one.
    fn revert(&self, spec: &str, pointer: &str) -> Result<String> {
        let token = self.0.get()?.pointer(pointer).map(text).context("the request has no token")?;
        self.0.bench.wait("the operator has started", STEP, || {
            let status = self.0.get()?["status"].take();
            let records = [
                "/inPlaceRestore/current/confirmation",
                "/inPlaceRestore/last/confirmation",
                "/migration/lastPromotion/token",
            ];
            Ok(records.iter().any(|record| status.pointer(record).is_some_and(|used| *used == token)))
        })?;
        self.sync(spec)?;
        ensure!(
            self.0.get()?.pointer(pointer).is_some_and(|old| *old != token),
            "the old token did not return"
        );
        Ok(token)
    }
}

fn add_fields(set: &mut Value, more: &Value) {
    for (name, inner) in more.as_object().into_iter().flatten() {
        if set[name].is_null() {
            set[name] = json!({});
        }
        add_fields(&mut set[name], inner);
    }
}

/// The plugin's requests finish while Flux syncs. If Git has another value, the plugin warns or refuses.
pub(crate) fn plugin_requests(bench: &'static Bench) -> Result<()> {
    let plugin = &Plugin::install(bench)?;
    restore_under_flux(&Cluster { bench, name: "synced" }, plugin)?;
    migrate_under_flux(&Cluster { bench, name: "moving" }, plugin)?;
    ["synced", "moving"].into_iter().try_for_each(|name| Cluster { bench, name }.delete())
}

fn restore_under_flux(db: &Cluster, plugin: &Plugin) -> Result<()> {
    let (bench, flux, plain) = (db.bench, Flux(db), "{replicas: 1, disable: [tls]}");
    flux.sync(plain)?;
    db.patch("{auditLog: false}")?;
    flux.sync(plain)?;
    ensure!(db.get()?["spec"]["auditLog"].is_null(), "the imitation of Flux keeps what kubectl has set");
    bench.apply(
        "{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: synced-backups}, \
         spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}",
    )?;
    db.wait_ready(1)?;
    for name in ["first", "second"] {
        db.etcdctl(&["put", "key", name])?;
        plugin
            .prints(&format!("backup synced --name={name} --pvc=synced-backups --timeout=3m"), "verified")?;
    }
    flux.sync_during(plain, || {
        plugin.prints("restore synced --in-place --backup=first --yes --timeout=4m", "synced is ready")
    })?;
    ensure_value(db, "first")?;

    let used = db.get()?["spec"]["recovery"]["restore"]["confirm"].take();
    let old = format!(
        "{{replicas: 1, disable: [tls], recovery: {{restore: {{backup: {{name: first}}, confirm: {used}}}}}}}"
    );
    let second = "restore synced --in-place --backup=second --yes --no-wait";
    flux.sync(&old)?;
    plugin.warns(second, "Flux manages an earlier request")?;
    let token = flux.revert(&old, "/spec/recovery/restore/confirm")?;
    bench.wait("the restore succeeds", STEP * 4, || {
        let status = db.get()?["status"]["inPlaceRestore"].take();
        ensure!(
            status["last"]["confirmation"] == token && status["last"]["result"] == "Succeeded",
            "{status}"
        );
        Ok(true)
    })?;
    db.wait_ready(1)?;
    ensure_value(db, "second")?;

    flux.sync("{replicas: 1, disable: [tls], recovery: {restore: {backup: {name: first}}}}")?;
    let before = db.get()?["spec"].take();
    plugin.fails(second, "Flux manages spec.recovery.restore.backup")?;
    ensure!(db.get()?["spec"] == before, "a refused request changed the spec");

    let member = text(&db.get()?["status"]["leader"]);
    flux.sync_during(plain, || plugin.prints(&format!("replace synced {member} --timeout=3m"), "Replaced"))?;
    bench.kubectl(&["delete", "kvb/first", "kvb/second", "pvc/synced-backups", "--wait=false"]).map(drop)
}

fn migrate_under_flux(db: &Cluster, plugin: &Plugin) -> Result<()> {
    let (flux, (url, _etcd, _data)) = (Flux(db), start_etcd(db.bench)?);
    let git = |more: &str| {
        format!("{{replicas: 1, disable: [tls], bootstrap: {{migrate: {{endpoints: ['{url}'], {more}}}}}}}")
    };
    flux.sync(&git("forward: false"))?;
    db.wait_status(&["AwaitingPromotion"])?;
    plugin.fails("migrate forward moving", "Flux manages spec.bootstrap.migrate.forward")?;

    let old = git("promotionToken: old");
    flux.sync_during(&old, || plugin.prints("migrate forward moving --timeout=3m", "moving forwards"))?;
    plugin.warns("promote moving --yes --no-wait", "Flux manages an earlier request")?;
    let token = flux.revert(&old, "/spec/bootstrap/migrate/promotionToken")?;
    db.bench.wait("the promotion succeeds", STEP * 2, || {
        let last = db.get()?["status"]["migration"]["lastPromotion"].take();
        ensure!(last["token"] == token && last["result"] == "Succeeded", "{last}");
        Ok(true)
    })?;
    flux.sync_during(&git(""), || {
        plugin.prints("migrate finish moving --yes --timeout=2m", "locked for good")
    })?;
    flux.sync("{replicas: 1, disable: [tls]}")?;
    ensure!(
        db.get()?["spec"]["bootstrap"]["migrate"].is_null(),
        "the plugin's fields keep the source in the spec"
    );
    db.wait_ready(1)?;
    ensure_value(db, "value")
}
