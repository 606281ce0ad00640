//! Changes of members where nodes or volumes are scarce. Each scenario creates and deletes its own cluster.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, ensure};

use crate::bench::Bench;
use crate::cluster::Cluster;
use crate::scenes::{STEP, text};

const PVCS: &str = "persistentvolumeclaims";
const SHORT_TIMEOUT: &str = "replacement: {unhealthyAfterSeconds: 10}";

/// Returns the node of each voter.
fn voters(db: &Cluster) -> Result<BTreeMap<String, String>> {
    let members = db.get()?["status"]["members"].take();
    let voters = members.as_array().into_iter().flatten().filter(|member| member["role"] == "Voter");
    Ok(voters.map(|voter| (text(&voter["name"]), text(&voter["node"]))).collect())
}

fn check_spread(db: &Cluster) -> Result<()> {
    let mut nodes: Vec<_> = voters(db)?.into_values().collect();
    nodes.sort();
    ensure!(nodes == ["node-1", "node-2", "node-3"], "the voters are on {nodes:?}");
    Ok(())
}

fn wait_for_advice(db: &Cluster, phrase: &str) -> Result<()> {
    db.bench.wait(&format!("the next step names {phrase:?}"), STEP * 2, || {
        let status = db.get()?["status"].take();
        ensure!(text(&status["nextStep"]["message"]).contains(phrase), "{}", status["operation"]);
        Ok(true)
    })
}

fn request_replacement(db: &Cluster, member: &str) -> Result<()> {
    db.bench
        .kubectl(&["annotate", "--overwrite", "kvc", db.name, &format!("kvorum.dev/replace={member}")])
        .map(drop)
}

fn wait_until_replaced(db: &Cluster, member: &str, replicas: usize) -> Result<()> {
    db.bench.wait(&format!("{member} is removed"), STEP * 3, || Ok(!voters(db)?.contains_key(member)))?;
    db.wait_ready(replicas)
}

/// A label stands for a node's health, and a ResourceQuota for nodes with one volume each.
pub(crate) fn no_spare_volume(bench: &'static Bench) -> Result<()> {
    bench.kubectl(&["label", "nodes", "--all", "health=up"])?;
    let db = Cluster::create(
        bench,
        "scarce",
        &format!("{{{SHORT_TIMEOUT}, pod: {{nodeSelector: {{health: up}}}}}}"),
    )?;
    db.wait_ready(3)?;
    let before = voters(&db)?;
    let node = &before["scarce-1"];
    bench.kubectl(&[
        "create",
        "quota",
        db.name,
        &format!("--hard={PVCS}={}", bench.api.list(PVCS, "")?.len()),
    ])?;
    let start_outage = || {
        bench.kubectl(&["label", "node", node, "health-"])?;
        bench.kubectl(&["delete", "pod", "scarce-1"])?;
        wait_for_advice(&db, "exceeded quota")
    };
    start_outage()?;
    bench.kubectl(&["label", "node", node, "health=up"])?;
    db.wait_ready(3)?;
    ensure!(voters(&db)? == before, "the voters changed");

    // If the node does not return, the user replaces the member and follows the advice.
    start_outage()?;
    request_replacement(&db, "scarce-1")?;
    wait_for_advice(&db, "the quarantined PVC scarce-1")?;
    bench.kubectl(&["delete", "pvc", "scarce-1"])?;
    db.wait_ready(3)?;
    bench.kubectl(&["delete", "quota", db.name])?;
    bench.kubectl(&["label", "nodes", "--all", "health-"])?;
    db.delete()
}

/// Three members must be on different nodes, and there are only three.
pub(crate) fn no_spare_node(bench: &'static Bench) -> Result<()> {
    let spec = "{pod: {affinity: {podAntiAffinity: {requiredDuringSchedulingIgnoredDuringExecution: \
        [{topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {kvorum.dev/cluster: apart}}}]}}}}";
    let db = Cluster::create(bench, "apart", spec)?;
    db.wait_ready(3)?;
    let before = voters(&db)?;
    let old_pods = db.uids("pods")?;
    db.patch("{replicas: 4, timing: {heartbeatIntervalMs: 150}}")?;
    bench.wait("all voters are updated", STEP * 3, || {
        let pods = db.uids("pods")?;
        Ok(old_pods.iter().all(|(name, old)| pods.get(name).is_some_and(|new| new != old)))
    })?;
    wait_for_advice(&db, "anti-affinity")?;
    bench.kubectl(&["delete", "pod", "apart-2"])?;
    db.patch(&format!("{{replicas: 3, {SHORT_TIMEOUT}}}"))?;
    db.wait_ready(3)?;
    ensure!(voters(&db)? == before && db.uids(PVCS)?.len() == 3, "{:?}", db.uids(PVCS)?);

    // This Pod cannot run, and holds the only node that its successor could use.
    bench.kubectl(&["set", "image", "pod/apart-1", "*=kvorum:missing"])?;
    bench.wait("the Pod is deleted to make room", STEP * 3, || {
        let events = bench.api.list("events", "")?;
        Ok(events
            .iter()
            .any(|event| text(&event["message"]).contains("may hold the room that apart-3 needs")))
    })?;
    db.wait_ready(3)?;
    check_spread(&db)?;
    db.delete()
}

/// The scheduler favors the first node, and the user's constraint counts the member that is about to leave.
pub(crate) fn spread_is_kept(bench: &'static Bench) -> Result<()> {
    let spec = "{replicas: 4, membership: Open, pod: {\
        affinity: {nodeAffinity: {preferredDuringSchedulingIgnoredDuringExecution: [{weight: 1, preference: \
        {matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [node-1]}]}}]}}, \
        topologySpreadConstraints: [{maxSkew: 1, topologyKey: kubernetes.io/hostname, \
        whenUnsatisfiable: DoNotSchedule, labelSelector: {matchLabels: {kvorum.dev/cluster: even}}}]}}";
    let db = Cluster::create(bench, "even", spec)?;
    db.wait_ready(4)?;
    // The first replacement leaves the newest member alone on its node, so the scale-in must choose another.
    for (replicas, node) in [(4, "node-3"), (3, "node-2")] {
        let (member, _) = voters(&db)?.into_iter().find(|(_, own)| own == node).context("an empty node")?;
        request_replacement(&db, &member)?;
        wait_until_replaced(&db, &member, replicas)?;
        db.patch("{replicas: 3}")?;
        db.wait_ready(3)?;
        check_spread(&db)?;
    }
    db.delete()
}
