//! Upgrades a cluster that the last release's operator created, while clients write to it.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use tokio::runtime::Handle;

use crate::auth::{ensure_fails, root_login};
use crate::bench::Bench;
use crate::cluster::Cluster;
use crate::install::install_chart;
use crate::operators;
use crate::scenes::{STEP, Stage, condition, delete_pod};

const NEW: &str = env!("CARGO_PKG_VERSION");

/// How long to wait for a restart that must not happen.
const SETTLE_TIME: Duration = Duration::from_secs(10);

/// The last release, and the commit that `tests/tools/kvorum-0.7` builds.
pub(crate) const OLD_RELEASE: &str = "0.7";
pub(crate) const OLD_COMMIT: &str = "59eaad6";
const OLD: &str = "0.7.0";
/// The members can be rolled back only while they are held at the last release's feature level.
const OLD_LEVEL: u32 = 4;

pub(crate) fn from_old_release(stage: &Stage) -> Result<()> {
    check_members(stage, OLD)?;
    stage.check_progress()?;
    let before = identities(stage)?;
    stage.patch(r#"{"spec": {"pod": {"labels": {"team": "a"}}}}"#)?;
    stage.wait_ready(3)?;
    let default_tls = DefaultTls::create_all(stage.bench)?;
    upgrade_operator(stage)?;
    default_tls.into_iter().try_for_each(DefaultTls::check_and_delete)?;
    for version in [NEW, OLD, NEW] {
        stage.bench.say(format!("updating the members to {version}"));
        roll_out(stage, version)?;
    }

    // Replacing a member would hide that a release could not read the other's data.
    let after = identities(stage)?;
    ensure!(after == before, "the cluster or a member was replaced: {before:?} became {after:?}");
    stage.check_progress()
}

/// `status.image` pins the members to the old release, so the new operator must not restart them.
fn upgrade_operator(stage: &Stage) -> Result<()> {
    let (bench, before) = (stage.bench, stage.lives()?);
    let old_holder = operators::holder(bench)?;
    stage.unnoticed(|| {
        install_chart(bench, &bench.chart("kvorum-operator"))?;
        bench.wait("the new operator holds the Lease", STEP, || {
            let holder = operators::holder(bench)?;
            Ok(!holder.is_empty() && holder != old_holder)
        })?;
        std::thread::sleep(SETTLE_TIME);
        stage.wait_ready(3)
    })?;
    stage.patch(r#"{"spec": {"pod": null}}"#)?;
    bench.wait("the label is removed", STEP, || Ok(bench.api.list("pods", "team")?.is_empty()))?;
    let after = stage.lives()?;
    ensure!(after == before, "the operator upgrade restarted members: {before:?} became {after:?}");
    // An old member would not start if the new operator passed it a new flag.
    delete_pod(stage)?;
    bench.wait("all members still run the old release", STEP, || check_members(stage, OLD).map(|()| true))?;
    stage.check_progress()
}

fn roll_out(stage: &Stage, version: &str) -> Result<()> {
    stage.patch(
        &json!({"spec": {"image": format!("kvorum:{version}"), "featureLevel": OLD_LEVEL}}).to_string(),
    )?;
    stage.wait_ready(3)?;
    check_members(stage, version)?;
    let ready = condition(&stage.cluster()?, "FeatureLevelReady").clone();
    let reason = if version == OLD { "FeatureLevelCurrent" } else { "FeatureLevelDeferred" };
    ensure!(ready["reason"] == reason, "{ready}");
    stage.check_progress()
}

/// Asks each member directly for its version and feature level.
fn check_members(stage: &Stage, version: &str) -> Result<()> {
    let level = OLD_LEVEL;
    let pods = stage.objects("pods")?;
    ensure!(pods.len() == 3, "expected three Pods, found {:?}", pods.keys());
    for member in pods.keys() {
        let access = stage.address(member)?;
        let response = Handle::current().block_on(access.client()?.http_get("/kvorum/state"))?;
        let state: Value = serde_json::from_str(&response.text())?;
        ensure!(
            state["version"] == version && state["featureLevel"] == level,
            "expected {member} to run {version} at feature level {level}: {state}"
        );
    }
    Ok(())
}

/// A cluster of the old release without a `tls` section. It must keep the default that it was created with.
struct DefaultTls {
    db: Cluster,
    /// Its `status.defaultTls`.
    default: &'static str,
    /// The UIDs of its Pods. Empty if the old operator has deleted the resource, and left only the volume.
    pods: BTreeMap<String, String>,
}

impl DefaultTls {
    fn create_all(bench: &'static Bench) -> Result<[Self; 6]> {
        Ok([
            Self::create(bench, "open", "Plaintext")?,
            Self::create(bench, "password", "Peers")?,
            Self::create(bench, "mutual", "Mutual")?,
            Self::create(bench, "open-retained", "Plaintext")?.keep_only_volume()?,
            Self::create(bench, "password-retained", "Peers")?.keep_only_volume()?,
            Self::create(bench, "mutual-retained", "Mutual")?.keep_only_volume()?,
        ])
    }

    fn create(bench: &'static Bench, name: &'static str, default: &'static str) -> Result<Self> {
        let spec = match default {
            "Plaintext" => "{replicas: 1, bootstrap: {plaintext: true}}",
            _ => Self::spec_to_adopt(default),
        };
        let db = Cluster::create_exact(bench, name, spec)?;
        db.wait_ready(1)?;
        let cluster = Self { pods: db.uids("pods")?, db, default };
        cluster.etcdctl(&["put", "key", "saved"])?;
        Ok(cluster)
    }

    /// Only the volume shows whether a cluster without `auth` is open.
    fn spec_to_adopt(default: &str) -> &'static str {
        if default == "Peers" { "{replicas: 1, auth: {}}" } else { "{replicas: 1}" }
    }

    fn keep_only_volume(self) -> Result<Self> {
        self.db.delete_resource()?;
        Ok(Self { pods: BTreeMap::new(), ..self })
    }

    fn check_and_delete(self) -> Result<()> {
        let db = &self.db;
        if !self.pods.is_empty() {
            self.check_unchanged()?;
            ensure!(db.uids("pods")? == self.pods, "the operator upgrade restarted {}", db.name);
            db.delete_resource()?;
        }
        db.bench.apply_exact_cluster(db.name, Self::spec_to_adopt(self.default))?;
        self.check_unchanged()?;
        self.db.delete()
    }

    fn check_unchanged(&self) -> Result<()> {
        let db = &self.db;
        db.wait_ready(1)?;
        db.check_default_tls(self.default)?;
        ensure!(self.etcdctl(&["get", "key"])?.contains("saved"), "{} has lost the key", db.name);
        let members = self.etcdctl(&["member", "list"])?;
        ensure!(members.contains("https:") == (self.default != "Plaintext"), "{members}");
        if self.default == "Peers" {
            ensure_fails(db.etcdctl(&["get", "key"]), "user name is empty")?;
        }
        Ok(())
    }

    /// Uses the password or the certificate that the cluster requires.
    fn etcdctl(&self, arguments: &[&str]) -> Result<String> {
        match self.default {
            "Peers" => self.db.etcdctl(&[&[root_login(&self.db)?.as_str()], arguments].concat()),
            _ => self.db.etcdctl_as_advertised(arguments),
        }
    }
}

/// Returns the member IDs and the cluster ID.
fn identities(stage: &Stage) -> Result<Vec<Value>> {
    let status = &stage.cluster()?["status"];
    let members = status["members"].as_array().into_iter().flatten();
    Ok(members.map(|member| &member["id"]).chain([&status["clusterId"]]).cloned().collect())
}
