//! Scenes in which a member is lost for good: its claim, its node, or the place that it had.

use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::Value;

use crate::bench::Bench;
use crate::operators;
use crate::scenes::{STEP, Stage, condition, text};

/// A follower's claim and Pod are deleted: another member comes, with a new name and a new claim.
pub(crate) fn replace(stage: &Stage) -> Result<()> {
    let leader = stage.leader()?;
    let pods = stage.objects("pods")?;
    let follower = pods.keys().find(|name| **name != leader).context("no follower")?;
    lose_disk(stage, follower)
}

pub(crate) fn replace_leader(stage: &Stage) -> Result<()> {
    lose_disk(stage, &stage.leader()?)
}

fn lose_disk(stage: &Stage, name: &str) -> Result<()> {
    stage.bench.kubectl(&["delete", "persistentvolumeclaim", name, "--wait=false"])?;
    stage.bench.kubectl(&["delete", "pod", name, "--wait=false"])?;
    replaced(stage, name)?;
    let told = stage.cluster()?["status"]["replaced"].as_array().cloned().unwrap_or_default();
    ensure!(told.iter().any(|told| told["member"] == name), "{name} is not among those replaced: {told:?}");
    Ok(())
}

/// Another member serves in its place, and all is well.
fn replaced(stage: &Stage, name: &str) -> Result<()> {
    stage.bench.wait(&format!("{name} is replaced"), STEP * 2, || {
        let status = stage.cluster()?["status"].clone();
        let members = status["members"].as_array().cloned().unwrap_or_default();
        let voters: Vec<_> = members.iter().filter(|member| member["role"] == "Voter").collect();
        if voters.len() != 3 || voters.iter().any(|member| member["name"] == name) {
            bail!("voters {voters:?}, {}", status["operation"]);
        }
        Ok(true)
    })?;
    stage.wait_ready(3)
}

/// The member of a drained node moves to another node; the disk that stays behind is listed.
pub(crate) fn drain_migrate(stage: &Stage) -> Result<()> {
    disable_rebalancing(stage)?;
    let (name, node) = member_alone(stage, |_| true)?;
    stage.patch(r#"{"spec": {"replacement": {"onDrain": "Migrate"}}}"#)?;
    stage.bench.kubectl(&["cordon", &node])?;
    std::thread::sleep(Duration::from_secs(5));
    stage.wait_ready(3)?;
    ensure!(stage.objects("pods")?.contains_key(&name), "a cordon alone moved {name}");
    let drain = ["drain", &node, "--ignore-daemonsets", "--delete-emptydir-data", "--timeout", "60s"];
    stage.bench.kubectl(&drain)?;
    replaced(stage, &name)?;
    let here = stage.objects("pods")?;
    ensure!(here.values().all(|pod| pod["spec"]["nodeName"] != *node), "a member is still on {node}");
    let kept = stage.cluster()?["status"]["quarantined"].as_array().cloned().unwrap_or_default();
    ensure!(kept.iter().any(|disk| disk["name"] == *name), "the disk of {name} is not listed: {kept:?}");
    stage.bench.kubectl(&["uncordon", &node])?;
    stage.patch(r#"{"spec": {"replacement": {"onDrain": "Wait"}}}"#)?;
    move_apart(stage)
}

/// A node dies, and somebody deletes it.
pub(crate) fn node_lost(stage: &Stage) -> Result<()> {
    let node = lose_node(stage, |node| stage.bench.kubectl(&["delete", "node", node]))?;
    comes_back(stage, "start", &node)
}

/// A node dies, and somebody says of it that it will write to no disk any more.
pub(crate) fn node_out_of_service(stage: &Stage) -> Result<()> {
    const TAINT: &str = "node.kubernetes.io/out-of-service";
    let taint = format!("{TAINT}=dead:NoExecute");
    let node = lose_node(stage, |node| stage.bench.kubectl(&["taint", "node", node, &taint]))?;
    stage.bench.kubectl(&["taint", "node", &node, &format!("{TAINT}-")])?;
    comes_back(stage, "start", &node)
}

/// A node is cut off from the others, and all that runs on it runs on. For a moment that costs its member nothing; for
/// longer than a member may be away another comes in its place, and when the node is back the old one is nobody's.
pub(crate) fn node_cut(stage: &Stage) -> Result<()> {
    disable_rebalancing(stage)?;
    let (name, node) = member_without_operator(stage)?;
    stage.patch(r#"{"spec": {"replacement": {"unhealthyAfterSeconds": 20}}}"#)?;
    machine(stage, "cut", &node)?;
    std::thread::sleep(Duration::from_secs(8));
    comes_back(stage, "mend", &node)?;
    ensure!(stage.objects("pods")?.contains_key(&name), "{name} was away for a moment, and was replaced");
    machine(stage, "cut", &node)?;
    replaced(stage, &name)?;
    comes_back(stage, "mend", &node)?;
    stage.patch(r#"{"spec": {"replacement": {"unhealthyAfterSeconds": null}}}"#)?;
    stage.wait_ready(3)
}

/// The member of a dead node is waited for until somebody says that the node is gone for good.
fn lose_node(stage: &Stage, say_so: impl FnOnce(&str) -> Result<String>) -> Result<String> {
    disable_rebalancing(stage)?;
    let (name, node) = member_without_operator(stage)?;
    machine(stage, "stop", &node)?;
    stage.bench.wait(&format!("{node} is known to be down"), STEP * 2, || {
        Ok(condition(&stage.bench.api.get("nodes", &node)?, "Ready")["status"] != "True")
    })?;
    let status = stage.cluster()?["status"].clone();
    let members = status["members"].as_array().cloned().unwrap_or_default();
    let lost = members.iter().find(|member| member["name"] == *name).context("it is not listed any more")?;
    ensure!(lost["unreachableSince"].is_string(), "{name} counts as within reach: {lost}");
    say_so(&node)?;
    replaced(stage, &name)?;
    Ok(node)
}

/// `how` it does: `start` after a stop, `mend` after a cut.
fn comes_back(stage: &Stage, how: &str, node: &str) -> Result<()> {
    machine(stage, how, node)?;
    is_back(stage, node)?;
    // What ran there goes only when the node is back to end it.
    are_gone(stage)?;
    move_apart(stage)
}

fn is_back(stage: &Stage, node: &str) -> Result<()> {
    stage.bench.wait(&format!("{node} is back"), STEP * 2, || {
        Ok(condition(&stage.bench.api.get("nodes", node)?, "Ready")["status"] == "True")
    })
}

/// All but the first.
const OTHER_NODES: [&str; 2] = ["node-2", "node-3"];

/// While new Pods come to the first node alone.
pub(crate) fn on_first_node<T>(bench: &Bench, done: impl FnOnce() -> Result<T>) -> Result<T> {
    for node in OTHER_NODES {
        bench.kubectl(&["cordon", node])?;
    }
    let outcome = done()?;
    for node in OTHER_NODES {
        bench.kubectl(&["uncordon", node])?;
    }
    Ok(outcome)
}

fn are_gone(stage: &Stage) -> Result<()> {
    let gone = || Ok(stage.objects("pods")?.len() == 3);
    stage.bench.wait("nothing is left of who was replaced", STEP, gone)
}

/// A move by the operator would race with [`move_apart`].
fn disable_rebalancing(stage: &Stage) -> Result<()> {
    stage.patch(r#"{"spec": {"replacement": {"rebalance": false}}}"#)
}

/// While a node was away two members came to share another. The next scene may take a node from one of them alone.
fn move_apart(stage: &Stage) -> Result<()> {
    if let Some(place) = places(stage)?.into_iter().find(|place| !place.alone) {
        let asked = format!("kvorum.dev/replace={}", place.member);
        stage.bench.kubectl(&["annotate", "kvorumcluster", stage.name(), &asked, "--overwrite"])?;
        replaced(stage, &place.member)?;
        are_gone(stage)?;
    }
    stage.wait_ready(3)
}

fn machine(stage: &Stage, what: &str, node: &str) -> Result<()> {
    let script = stage.bench.path("tests/kube/node.sh");
    stage.bench.run(Command::new(script).args([what, node])).map(drop)
}

/// The operator cannot act while its own node is lost.
fn member_without_operator(stage: &Stage) -> Result<(String, String)> {
    let operators = operators::nodes(stage.bench)?;
    member_alone(stage, |node| !operators.split(' ').any(|taken| taken == node))
}

/// A member that no other shares its node with, and that node.
fn member_alone(stage: &Stage, fits: impl Fn(&str) -> bool) -> Result<(String, String)> {
    let places = places(stage)?;
    let found = places.iter().find(|place| place.alone && fits(&place.node));
    let found = found.with_context(|| format!("no member has a node to itself: {places:?}"))?;
    Ok((found.member.clone(), found.node.clone()))
}

#[derive(Debug)]
struct Place {
    member: String,
    node: String,
    /// No other member is on that node.
    alone: bool,
}

fn places(stage: &Stage) -> Result<Vec<Place>> {
    let pods = stage.objects("pods")?;
    let node = |pod: &Value| text(&pod["spec"]["nodeName"]);
    let alone = |pod: &Value| pods.values().filter(|other| node(other) == node(pod)).count() == 1;
    let place = |(member, pod): (&String, &Value)| Place {
        member: member.clone(),
        node: node(pod),
        alone: alone(pod),
    };
    Ok(pods.iter().map(place).collect())
}
