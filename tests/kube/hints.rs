//! The operator gives the members their peers' addresses.

use anyhow::{Result, ensure};

use crate::cluster::Cluster;
use crate::mishaps::control_plane;
use crate::scenes::{STEP, Stage, text};

/// A cluster forms, grows, and returns after the loss of all its Pods while DNS is down.
pub(crate) fn without_dns(stage: &Stage) -> Result<()> {
    control_plane(stage.bench, "stop", "dns")?;
    let result = Cluster::create(stage.bench, "hinted", "{replicas: 3}").and_then(form_grow_and_restart);
    control_plane(stage.bench, "start", "dns")?;
    result
}

fn form_grow_and_restart(db: Cluster) -> Result<()> {
    db.wait_ready(3)?;
    db.etcdctl(&["put", "key", "value"])?;
    db.patch("{replicas: 5}")?;
    db.wait_ready(5)?;
    let warnings = db.warnings()?;
    ensure!(!warnings.iter().any(|warning| warning.contains("NoEndpoints")), "{warnings:?}");

    let volumes = db.uids("persistentvolumeclaims")?;
    db.bench.kubectl(&["delete", "pods", &format!("--selector=kvorum.dev/cluster={}", db.name)])?;
    db.bench.wait("each new Pod has the addresses of the others", STEP * 2, || has_current_hints(&db, 5))?;
    db.bench.wait("the new Pods serve the data", STEP, || {
        Ok(db.etcdctl(&["get", "key", "--print-value-only"])?.trim() == "value")
    })?;
    db.wait_ready(5)?;
    ensure!(db.uids("persistentvolumeclaims")? == volumes, "members were replaced");
    db.delete()
}

fn has_current_hints(db: &Cluster, members: usize) -> Result<bool> {
    let pods = db.bench.api.of_cluster("pods", db.name)?;
    for pod in &pods {
        let hints = text(&pod["metadata"]["annotations"]["kvorum.dev/peer-hints"]);
        ensure!(hints.starts_with(&format!("owner {}\n", text(&pod["metadata"]["uid"]))), "{hints:?}");
        for peer in pods.iter().filter(|peer| *peer != pod) {
            let line = format!("\n{} {}.", text(&peer["status"]["podIP"]), text(&peer["metadata"]["name"]));
            ensure!(hints.contains(&line), "{hints:?} lacks {line:?}");
        }
    }
    Ok(pods.len() == members)
}
