//! The current operator takes over a local cluster from the 0.1 operator. `tests/kube` does so on Kubernetes.

use std::path::Path;
use std::time::Duration;

use crate::common::bench::{Turn, our_story};
use crate::common::tools::tool;
use crate::common::wait::{holds, until};
use crate::local::{Local, SETTLES_WITHIN, STEADY};

/// Restarts the operator so that it starts members from `server`. Running members keep running.
fn restart_operator(local: &mut Local, operator: &Path, server: &Path) {
    local.operator = None;
    local.launch.program = operator.to_owned();
    *local.launch.arguments.last_mut().unwrap() = server.display().to_string();
    local.start();
}

async fn wait_for_version(local: &Local, release: &str, level: i32) {
    until(&format!("release {release} at level {level}"), SETTLES_WITHIN, async || {
        let status = local.status()?;
        let runs = status.kvorum_version.as_ref().is_some_and(|version| version.starts_with(release));
        holds(runs && status.feature_level == Some(level), status)
    })
    .await;
}

#[test]
fn the_new_operator_takes_over_upgrades_and_rolls_back() {
    our_story(Turn::Alone, Duration::from_secs(180), async |bench| {
        let mut local = Local::new(bench);
        let (operator, old_server) = (local.launch.program.clone(), tool("kvorum-0.1"));
        let spec = |fields: &str| format!("{{{STEADY}, {fields}}}");
        local.write(&spec("replicas: 2"));
        restart_operator(&mut local, &tool("kvorum-operator-0.1"), &old_server);
        let cluster_id = local.ready().await.cluster_id;
        let (load, processes) = (local.load(), local.processes());

        restart_operator(&mut local, &operator, &old_server);
        local.settle(&spec("replicas: 3"), 3).await;
        wait_for_version(&local, "0.1", 0).await;
        assert!(processes.iter().all(|(name, pid)| local.processes()[name] == *pid), "a member restarted");

        // A local cluster has no image, so another field starts each rolling update.
        for (server, fields, release, level) in [
            (&bench.server.path, "featureLevel: 0", "0.2", 0),
            (&old_server, "featureLevel: 0, snapshotCount: 500", "0.1", 0),
            (&bench.server.path, "snapshotCount: 500", "0.2", 1),
        ] {
            restart_operator(&mut local, &operator, server);
            assert_eq!(local.settle(&spec(fields), 3).await.cluster_id, cluster_id);
            wait_for_version(&local, release, level).await;
        }
        local.end(bench, load).await;
    });
}
