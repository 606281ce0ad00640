//! The memory limit of a member's container.

use anyhow::{Result, ensure};

use crate::bench::Bench;
use crate::cluster::Cluster;
use crate::scenes::STEP;

fn memory(limit: &str) -> String {
    format!("{{pod: {{resources: {{limits: {{memory: {limit}}}}}}}}}")
}

/// A memory limit that the key index has outgrown reaches no Pod, even if all are deleted. One that fits is applied.
pub(crate) fn lower_memory(bench: &'static Bench) -> Result<()> {
    let db = Cluster::create(bench, "limited", &memory("512Mi"))?;
    db.wait_ready(3)?;
    for number in 0..300 {
        db.etcdctl(&["put", &format!("{number}{}", "k".repeat(120_000)), "value"])?;
    }
    let serves_with = |expected: &str| {
        db.wait_ready(3)?;
        for name in db.uids("pods")?.keys() {
            let resources = bench.api.get("pods", name)?["spec"]["containers"][0]["resources"].take();
            ensure!(resources["limits"]["memory"] == expected, "{name} has {resources}");
        }
        bench.wait("a put succeeds", STEP, || Ok(db.etcdctl(&["put", "key", "value"]).is_ok()))
    };
    let pods = db.uids("pods")?;
    db.patch(&memory("128Mi"))?;
    db.wait_warning("cannot apply spec.pod.resources.limits.memory")?;
    serves_with("512Mi")?;
    ensure!(db.uids("pods")? == pods, "a held limit has restarted a Pod");

    bench.kubectl(&["delete", "pod", "limited-0", "limited-1", "limited-2"])?;
    bench.wait("all Pods are recreated", STEP, || Ok(db.uids("pods")?.len() == 3))?;
    serves_with("512Mi")?;

    db.patch(&memory("448Mi"))?;
    serves_with("448Mi")?;
    db.delete()
}
