//! Upgrades a cluster that an earlier operator created, while clients write to it.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use kvorum::client::{Client, Timeouts};
use kvorum_core::feature::FeatureLevel;
use serde_json::{Value, json};
use tokio::runtime::Handle;

use crate::install::install_chart;
use crate::operators;
use crate::scenes::{STEP, Stage, condition, delete_pod};

const NEW: &str = env!("CARGO_PKG_VERSION");

/// How long to wait for a restart or a level change that must not happen.
const SETTLE_TIME: Duration = Duration::from_secs(10);

/// An earlier release.
#[derive(Clone, Copy)]
pub(crate) struct Old {
    pub(crate) name: &'static str,
    /// The commit that `tests/tools/kvorum-NAME` builds.
    pub(crate) commit: &'static str,
    version: &'static str,
    level: i64,
}

const RELEASES: [Old; 5] = [
    Old { name: "0.1", commit: "6b891b0", version: "0.1.0", level: 0 },
    Old { name: "0.2", commit: "337d04c", version: "0.2.0", level: 1 },
    Old { name: "0.3", commit: "630559b", version: "0.3.0", level: 2 },
    Old { name: "0.4", commit: "be2e07f", version: "0.4.0", level: 3 },
    Old { name: "0.5", commit: "ebed94c", version: "0.5.0", level: 4 },
];

impl Old {
    /// Returns the release that the scenario starts from.
    pub(crate) fn from_environment() -> Result<Self> {
        let name = std::env::var("KVORUM_UPGRADE_FROM").unwrap_or_else(|_| "0.5".to_owned());
        RELEASES.into_iter().find(|release| release.name == name).with_context(|| {
            let names = RELEASES.map(|release| release.name).join(", ");
            format!("KVORUM_UPGRADE_FROM is {name:?}: use one of {names}")
        })
    }

    /// Returns the releases between this one and the current one, oldest first.
    pub(crate) fn later(self) -> impl Iterator<Item = Self> {
        RELEASES.into_iter().skip_while(move |release| release.name != self.name).skip(1)
    }
}

pub(crate) fn from_old_release(stage: &Stage) -> Result<()> {
    let old = Old::from_environment()?;
    check_members(stage, old.version, old.level)?;
    stage.check_progress()?;
    let before = identities(stage)?;
    // The 0.1 operator records labels among the rolling settings.
    stage.patch(r#"{"spec": {"pod": {"labels": {"team": "a"}}}}"#)?;
    stage.wait_ready(3)?;
    upgrade_operator(stage, old)?;

    let upgrades: Vec<_> = old
        .later()
        .map(|later| (later.version, later.level))
        .chain([(NEW, FeatureLevel::LATEST.0.into())])
        .collect();
    let (next, _) = upgrades[0];
    if next != NEW {
        skip_a_release(stage)?;
    }

    stage.bench.say(format!("upgrading the members to {next} at the old feature level"));
    roll_out(stage, next, old.level)?;
    std::thread::sleep(SETTLE_TIME);
    let reason = if is_latest(old.level) { "FeatureLevelCurrent" } else { "FeatureLevelDeferred" };
    wait_for_level(stage, next, old.level, reason)?;

    stage.bench.say(format!("rolling back to {}", old.name));
    roll_out(stage, old.version, old.level)?;

    let mut reached = old.level;
    for (version, level) in upgrades {
        stage.bench.say(format!("upgrading to {version} and requesting feature level {level}"));
        roll_out(stage, version, reached)?;
        stage.patch(&json!({"spec": {"featureLevel": level}}).to_string())?;
        wait_for_level(stage, version, level, "FeatureLevelCurrent")?;
        stage.wait_ready(3)?;
        reached = level;
    }

    // Replacing a member would hide that a release could not read the other's data.
    let after = identities(stage)?;
    ensure!(after == before, "the cluster or a member was replaced: {before:?} became {after:?}");
    stage.check_progress()
}

/// `status.image` pins the members to the old release, so the new operator must not restart them.
fn upgrade_operator(stage: &Stage, old: Old) -> Result<()> {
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
    bench.wait("all members still run the old release", STEP, || {
        check_members(stage, old.version, old.level).map(|()| true)
    })?;
    stage.check_progress()
}

/// The update halts at the first member. The status then advises the next release, which the caller rolls out.
fn skip_a_release(stage: &Stage) -> Result<()> {
    stage.patch(&json!({"spec": {"image": format!("kvorum:{NEW}")}}).to_string())?;
    stage.bench.wait("the update that skips a release halts", STEP * 3, || {
        Ok(condition(&stage.cluster()?, "Degraded")["reason"] == "VersionSkew")
    })?;
    stage.check_progress()
}

fn is_latest(level: i64) -> bool {
    level == i64::from(FeatureLevel::LATEST.0)
}

/// Runs a rolling update to `version` that stays at feature level `level`. The latest level needs no setting for that.
fn roll_out(stage: &Stage, version: &str, level: i64) -> Result<()> {
    let held = (!is_latest(level)).then_some(level);
    stage
        .patch(&json!({"spec": {"image": format!("kvorum:{version}"), "featureLevel": held}}).to_string())?;
    stage.wait_ready(3)?;
    check_members(stage, version, level)?;
    stage.check_progress()
}

fn wait_for_level(stage: &Stage, version: &str, level: i64, reason: &str) -> Result<()> {
    stage.bench.wait(&format!("the feature level is {level} ({reason})"), STEP * 3, || {
        let cluster = stage.cluster()?;
        let (actual, ready) = (&cluster["status"]["featureLevel"], condition(&cluster, "FeatureLevelReady"));
        ensure!(*actual == level && ready["reason"] == reason, "status.featureLevel is {actual}: {ready}");
        check_members(stage, version, level).map(|()| true)
    })
}

/// Asks each member directly for its version and feature level. A 0.1 member reports no level.
fn check_members(stage: &Stage, version: &str, level: i64) -> Result<()> {
    let pods = stage.objects("pods")?;
    ensure!(pods.len() == 3, "expected three Pods, found {:?}", pods.keys());
    for member in pods.keys() {
        let client = Client::connect([stage.address(member)?], Timeouts::default())?;
        let response = Handle::current().block_on(client.http_get("/kvorum/state"))?;
        let state: Value = serde_json::from_str(&response.text())?;
        ensure!(
            state["version"] == version && state["featureLevel"].as_i64().unwrap_or(0) == level,
            "expected {member} to run {version} at feature level {level}: {state}"
        );
    }
    Ok(())
}

/// Returns the member IDs and the cluster ID.
fn identities(stage: &Stage) -> Result<Vec<Value>> {
    let status = &stage.cluster()?["status"];
    let members = status["members"].as_array().into_iter().flatten();
    Ok(members.map(|member| &member["id"]).chain([&status["clusterId"]]).cloned().collect())
}
