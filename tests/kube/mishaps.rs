//! Scenes in which no member is lost: the API server is away, an upgrade does not start, a clock goes wrong.

use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use kvorum_testkit::clocks;
use serde_json::Value;

use crate::bench::{Bench, process_of};
use crate::births::end;
use crate::scenes::{STEP, Stage, condition, text, wait_ready};

/// How long the API server is away.
const AWAY: Duration = Duration::from_secs(60);

/// For how long cluster DNS lets its answers be kept.
const NAMES_LIVE: Duration = Duration::from_secs(30);

/// Clients do not notice, no member is touched, and afterwards the operator goes on by itself.
pub(crate) fn api_server_away(stage: &Stage) -> Result<()> {
    let before = stage.lives()?;
    stage.unnoticed(|| {
        control_plane(stage.bench, "stop", "api")?;
        stage.bench.say("the API server is away");
        std::thread::sleep(AWAY);
        Ok(())
    })?;
    control_plane(stage.bench, "start", "api")?;
    stage.bench.say("the API server is back");
    let after = stage.lives()?;
    ensure!(before == after, "members were {before:?}, and afterwards {after:?}");
    // Whoever mends something is there.
    stage.bench.kubectl(&["delete", "poddisruptionbudget", stage.name()])?;
    stage.bench.wait("the operator makes the disruption budget anew", STEP, || {
        stage.bench.api.get("poddisruptionbudgets", stage.name()).map(|_| true)
    })?;
    stage.wait_ready(3)?;
    comes_to_life(stage.bench)
}

pub(crate) fn control_plane(bench: &Bench, what: &str, program: &str) -> Result<()> {
    let script = bench.path("tests/kube/control-plane.sh");
    bench.run(Command::new(script).args([what, program])).map(drop)
}

/// No name can be looked up: members that know each other go on, whoever leads them, and one that is made again
/// meanwhile finds the others as soon as names are back.
pub(crate) fn dns_away(stage: &Stage) -> Result<()> {
    let leader = stage.leader()?;
    let before = stage.lives()?;
    let follower = before.keys().find(|name| **name != leader).context("no follower")?;
    stage.unnoticed(|| {
        control_plane(stage.bench, "stop", "dns")?;
        stage.bench.say("DNS is away");
        // Longer than anybody may remember a name.
        std::thread::sleep(NAMES_LIVE + Duration::from_secs(5));
        stage.hand_over(&leader, follower)?;
        stage.bench.say(format!("{follower} leads"));
        std::thread::sleep(Duration::from_secs(5));
        Ok(())
    })?;
    ensure!(stage.lives()? == before, "members were {before:?}, and are {:?}", stage.lives()?);
    stage.bench.kubectl(&["delete", "pod", follower])?;
    stage.bench.wait(&format!("{follower} runs again"), STEP, || {
        let pods = stage.objects("pods")?;
        Ok(pods.get(follower).is_some_and(|pod| pod["status"]["phase"] == "Running"))
    })?;
    control_plane(stage.bench, "start", "dns")?;
    stage.wait_ready(3)
}

/// A cluster that is applied now. Scheduler, volumes, endpoints and DNS each find the API server again by themselves,
/// which takes a minute and more: whatever is played next is to find Kubernetes whole.
fn comes_to_life(bench: &Bench) -> Result<()> {
    const NAME: &str = "after-outage";
    bench.apply_cluster(NAME, "{replicas: 3}")?;
    wait_ready(bench, NAME, 3, STEP * 5)?;
    end(bench, NAME)
}

/// An image that no node has: the first member does not come back, no other is touched, and the status says
/// how to go on.
pub(crate) fn upgrade_halts(stage: &Stage) -> Result<()> {
    let before = stage.lives()?;
    stage.patch(r#"{"spec": {"image": "localhost/kvorum:not-there"}}"#)?;
    stage.bench.wait("a member has the new image", STEP, || {
        let images = stage.objects("pods")?;
        Ok(images.values().any(|pod| image(pod).ends_with(":not-there")))
    })?;
    stage.unnoticed(|| {
        stage.bench.wait(
            "the upgrade halts",
            STEP * 2,
            || Ok(stage.cluster()?["status"]["phase"] == "Halted"),
        )
    })?;
    let (cluster, now) = (stage.cluster()?, stage.lives()?);
    let ready = condition(&cluster, "Ready");
    let told = text(&ready["message"]);
    ensure!(ready["reason"] == "Halted" && told.contains("fix or revert"), "Ready names no fix: {ready}");
    ensure!(condition(&cluster, "Available")["status"] == "True", "the rest does not serve: {cluster}");
    let kept = before.iter().filter(|(name, life)| now.get(*name) == Some(*life)).count();
    ensure!(kept == 2, "members were {before:?}, and are {now:?}");
    stage.bench.say(told);
    stage.patch(r#"{"spec": {"image": null}}"#)?;
    stage.wait_ready(3)
}

/// The clock of a member is turned by an hour: nothing of the cluster depends on it, and the status names it.
pub(crate) fn clock_turned(stage: &Stage) -> Result<()> {
    let leader = stage.leader()?;
    let pods = stage.objects("pods")?;
    let follower = pods.keys().find(|name| **name != leader).context("no follower")?;
    let skew = || Ok::<_, anyhow::Error>(condition(&stage.cluster()?, "ClockSkew"));
    let turned = clocks::shift(&process_of(follower)?, Duration::from_secs(3_600))?;
    stage.unnoticed(|| {
        stage.bench.wait(&format!("the clock of {follower} is told of"), STEP, || {
            let (skew, told) = (skew()?, format!("the clock of {follower} is 3500 s ahead"));
            Ok(skew["status"] == "True" && text(&skew["message"]).contains(&told))
        })
    })?;
    turned.reset()?;
    stage.bench.wait("clocks agree again", STEP, || Ok(skew()?["status"] == "False"))?;
    stage.wait_ready(3)
}

fn image(pod: &Value) -> String {
    text(&pod["spec"]["containers"][0]["image"])
}
