//! Voters that share a node or a zone.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use serde_json::Value;

use crate::bench::Bench;
use crate::cluster::Cluster;
use crate::plugin::Plugin;
use crate::scenes::{STEP, condition, text};

const ZONE: &str = "topology.kubernetes.io/zone";

/// The cluster starts while one node is missing, as a replacement does during a node outage.
pub(crate) fn rebalance(bench: &'static Bench) -> Result<()> {
    bench.kubectl(&["cordon", "node-3"])?;
    let db = Cluster::create(bench, "crowded", "{replacement: {rebalance: false}}")?;
    db.wait_ready(3)?;
    db.etcdctl(&["put", "key", "value"])?;
    wait_for_placement(&db, "TooFewNodes")?;
    let before = db.uids("pods")?;

    bench.kubectl(&["uncordon", "node-3"])?;
    wait_for_placement(&db, "QuorumOnOneNode")?;
    db.wait_warning("QuorumOnOneNode")?;
    Plugin::install(bench)?.prints("status crowded", "would cost the quorum")?;
    ensure!(db.uids("pods")? == before, "a member moved although spec.replacement.rebalance is false");

    // With zones, the new Pod's affinity has both kinds of rule.
    for node in ["node-1", "node-2", "node-3"] {
        bench.kubectl(&["label", "--overwrite", "node", node, &format!("{ZONE}=zone-of-{node}")])?;
    }
    // Rebalancing is on by default.
    db.patch("{replacement: {rebalance: null}}")?;
    wait_for_placement(&db, "MembersSpread")?;
    db.wait_ready(3)?;
    let status = db.get()?["status"].take();
    let voters =
        status["members"].as_array().into_iter().flatten().filter(|member| member["role"] == "Voter");
    let nodes: BTreeSet<_> = voters.map(|member| text(&member["node"])).collect();
    ensure!(nodes.len() == 3 && status["nextOrdinal"] == 4, "{status}");
    ensure!(db.etcdctl(&["get", "key", "--print-value-only"])? == "value\n", "the key is gone");

    bench.kubectl(&["label", "--overwrite", "nodes", "--all", &format!("{ZONE}=only")])?;
    bench.wait("the single zone is named", STEP, || {
        Ok(text(&condition(&db.get()?, "PlacementSafe")["message"]).contains("zone only can"))
    })?;
    bench.kubectl(&["label", "nodes", "--all", &format!("{ZONE}-")])?;
    db.delete()
}

fn wait_for_placement(db: &Cluster, reason: &str) -> Result<()> {
    db.bench.wait(&format!("PlacementSafe has the reason {reason}"), STEP * 3, || {
        let placement: Value = condition(&db.get()?, "PlacementSafe");
        ensure!(placement["reason"] == reason, "{placement}");
        Ok(true)
    })
}

/// The leadership moves to a preferred zone, without a restart or a Warning.
pub(crate) fn leader_zone(bench: &'static Bench) -> Result<()> {
    let db = Cluster::create(bench, "zoned", "{}")?;
    db.wait_ready(3)?;
    let (status, pods) = (db.get()?["status"].take(), db.uids("pods")?);
    let follower = &status["members"][usize::from(status["leader"] == "zoned-0")];
    bench.kubectl(&["label", "node", &text(&follower["node"]), &format!("{ZONE}=near")])?;
    db.patch("{leader: {preferredZones: [near]}}")?;
    bench.wait("the leader runs in the zone", STEP * 2, || {
        Ok(db.get()?["status"]["leader"] == follower["name"])
    })?;
    ensure!(db.uids("pods")? == pods && db.warnings()?.is_empty(), "{:?}", db.warnings()?);
    bench.kubectl(&["label", "nodes", "--all", &format!("{ZONE}-")])?;
    db.delete()
}

/// The operator of the default install acts again long before Kubernetes' default toleration of 300 s has ended.
pub(crate) fn operator_node_lost(bench: &'static Bench) -> Result<()> {
    let db = Cluster::create(bench, "unattended", "{}")?;
    db.wait_ready(3)?;
    let node =
        bench.kubectl(&["-n", "kvorum-system", "get", "pods", "-o", "jsonpath={.items[0].spec.nodeName}"])?;
    let power = |verb: &str| {
        bench.run(std::process::Command::new(bench.path("tests/kube/node.sh")).args([verb, &node]))
    };
    let start = std::time::Instant::now();
    power("stop")?;
    bench.wait("an operator reports the lost member", STEP * 3, || {
        Ok(db.get()?["status"]["readyMembers"] == "2/3")
    })?;
    bench.say(format!("an operator acted after {:.0?}", start.elapsed()));
    power("start")?;
    db.wait_ready(3)?;
    db.delete()
}
