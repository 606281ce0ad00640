//! Archiving continues by itself through rotated credentials, a drain and the loss of a node.

use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use jiff::Timestamp;
use serde_json::{Value, json};

use crate::backups::{Resource, SCHEDULE, SECURE, put, wait_for_no_helpers};
use crate::bench::{Bench, NAMESPACE};
use crate::cluster::Cluster;
use crate::object_store::ObjectStore;
use crate::operators;
use crate::plugin::Plugin;
use crate::restores::{block_on, ensure_value, restore};
use crate::scenes::{STEP, condition, text};

const NODES: [&str; 3] = ["node-1", "node-2", "node-3"];

/// How soon after the loss of its node another archiver must work.
const FAILOVER_MAX: Duration = Duration::from_secs(60);

/// A cluster with a schedule that only archives, so the archiver takes the base backup itself.
struct Archived {
    db: Cluster,
    schedule: Resource,
    store: ObjectStore,
}

impl Archived {
    fn create(db: Cluster, pod: Value) -> Result<Self> {
        let store = block_on(ObjectStore::start())?;
        db.bench.apply(&store.secret(NAMESPACE).to_string())?;
        let spec = json!({
            "clusterName": db.name, "schedule": "@yearly", "immediate": false, "store": store.spec(db.name),
            "archive": { "flushIntervalSeconds": 1 }, "pod": pod,
        });
        let schedule = Resource::create(db.bench, SCHEDULE, db.name, spec)?;
        schedule.wait("Archiving", "Archiving")?;
        Ok(Self { db, schedule, store })
    }

    /// Also returns the archiver's node, which runs neither the member nor the operator.
    fn on_own_node(bench: &'static Bench, name: &'static str, pod: Value) -> Result<(Self, &'static str)> {
        let taken = operators::nodes(bench)?;
        let node =
            NODES.into_iter().find(|node| !taken.contains(node)).context("every node has an operator")?;
        bench.kubectl(&["cordon", node])?;
        let db = Cluster::create(bench, name, "{replicas: 1}")?;
        db.wait_ready(1)?;
        bench.kubectl(&[&["cordon"], &NODES[..]].concat())?;
        bench.kubectl(&["uncordon", node])?;
        let archived = Self::create(db, pod);
        bench.kubectl(&[&["uncordon"], &NODES[..]].concat())?;
        Ok((archived?, node))
    }

    fn pods(&self) -> Result<Vec<Value>> {
        self.db.bench.api.list("pods", &format!("kvorum.dev/helper-for={}", self.db.name))
    }

    /// Returns the name of the Pod that last responded to the operator.
    fn archiver(&self) -> Result<String> {
        Ok(text(&self.schedule.get()?["status"]["archiver"]["podName"]))
    }

    fn is_live(&self, name: &str) -> Result<bool> {
        let is_it =
            |pod: &Value| pod["metadata"]["name"] == name && pod["metadata"]["deletionTimestamp"].is_null();
        Ok(self.pods()?.iter().any(is_it))
    }

    /// Waits until a Pod other than `old` archives, and returns the time since `start`.
    fn wait_replaced(&self, old: &str, start: Instant) -> Result<Duration> {
        self.schedule.wait_until(&format!("{old} is replaced"), |schedule| {
            schedule["status"]["archiver"]["podName"] != old
                && condition(schedule, "Archiving")["status"] == "True"
        })?;
        let elapsed = start.elapsed();
        self.db.bench.say(format!("another archiver works after {elapsed:.1?}"));
        self.db.bench.wait(&format!("{old} is deleted"), STEP, || Ok(!self.is_live(old)?))?;
        Ok(elapsed)
    }

    fn wait_archived(&self, revision: i64) -> Result<Value> {
        self.schedule.wait_until(&format!("revision {revision} is archived"), |schedule| {
            schedule["status"]["recoverableWindow"]["lastRevision"] == revision
        })
    }

    fn delete(self) -> Result<()> {
        self.schedule.delete()?;
        wait_for_no_helpers(&self.db)?;
        self.db.bench.kubectl(&["delete", "secret", "s3-credentials"])?;
        self.db.delete()
    }
}

/// Wrong store credentials do not stop the working archiver. Corrected ones and new cluster credentials replace it.
pub(crate) fn rotation(bench: &'static Bench) -> Result<()> {
    let db = Cluster::create(bench, "rotated", SECURE)?;
    db.wait_ready(1)?;
    let archived = Archived::create(db, json!({}))?;
    let first = archived.archiver()?;
    let mut secret = archived.store.secret(NAMESPACE);
    secret["stringData"]["AWS_SECRET_ACCESS_KEY"] = json!("wrong-password");
    bench.apply(&secret.to_string())?;
    archived.schedule.wait("Archiving", "StoreAccessDenied")?;
    ensure!(archived.is_live(&first)?, "{first} was stopped for an archiver that does not work");

    let mut secret = archived.store.secret(NAMESPACE);
    secret["stringData"]["AWS_REGION"] = json!("us-east-1");
    bench.apply(&secret.to_string())?;
    archived.wait_replaced(&first, Instant::now())?;

    let second = archived.archiver()?;
    bench.kubectl(&["delete", "secret", "rotated-credentials"])?;
    archived.wait_replaced(&second, Instant::now())?;
    let third = archived.archiver()?;
    bench.kubectl(&["annotate", "secret", "s3-credentials", "refreshed=true"])?;
    archived.wait_archived(put(&archived.db)?)?;
    ensure!(archived.archiver()? == third, "a change of metadata replaced {third}");
    archived.delete()
}

/// `kubectl drain` needs no flag to evict the archiver.
pub(crate) fn drain(bench: &'static Bench) -> Result<()> {
    let (archived, node) = Archived::on_own_node(bench, "drained", json!({}))?;
    let (old, start) = (archived.archiver()?, Instant::now());
    let output = bench.kubectl(&["drain", node, "--timeout=60s"])?;
    ensure!(output.contains(&old), "{old} was not evicted: {output}");
    archived.wait_replaced(&old, start)?;
    bench.kubectl(&["uncordon", node])?;
    archived.delete()
}

/// Another archiver takes over while the old Pod cannot terminate. The cluster's times cover the outage.
pub(crate) fn node_lost(bench: &'static Bench) -> Result<()> {
    // This Kubernetes notices a lost node much sooner than a default one, so its eviction must not help.
    let patient =
        json!({ "key": "node.kubernetes.io/unreachable", "operator": "Exists", "effect": "NoExecute" });
    let (archived, node) = Archived::on_own_node(bench, "bereft", json!({ "tolerations": [patient] }))?;
    // The next archiver continues a chain only if it has a revision to compare with the cluster.
    archived.db.etcdctl(&["put", "key", "before"])?;
    archived.wait_archived(2)?;
    let power = |verb| bench.run(Command::new(bench.path("tests/kube/node.sh")).args([verb, node]));
    let (old, plugin, start) = (archived.archiver()?, Plugin::install(bench)?, Instant::now());
    power("stop")?;
    archived.db.etcdctl(&["put", "key", "wanted"])?;
    archived.schedule.wait("Archiving", "ArchiverUnreachable")?;
    let in_outage = Timestamp::now();
    archived.db.etcdctl(&["put", "key", "mistake"])?;
    plugin.prints("status bereft", "Archiving is not confirmed")?;
    let elapsed = archived.wait_replaced(&old, start)?;
    ensure!(elapsed < FAILOVER_MAX, "archiving resumed after {elapsed:?}");
    ensure!(archived.pods()?.iter().any(|pod| pod["metadata"]["name"] == old), "{old} is not stuck");

    archived.wait_archived(4)?;
    let copy =
        restore(bench, "in-outage", 1, json!({ "schedule": { "name": "bereft" }, "toTime": in_outage }))?;
    copy.wait_ready(1)?;
    ensure_value(&copy, "wanted")?;
    copy.delete()?;

    power("start")?;
    bench.wait(&format!("{node} is back and has removed {old}"), STEP * 2, || {
        Ok(archived.pods()?.len() == 1
            && condition(&bench.api.get("nodes", node)?, "Ready")["status"] == "True")
    })?;
    archived.delete()
}
