//! The current operator takes over a local cluster from an old one. `tests/kube` does so on Kubernetes.

use std::time::Duration;

use kvorum_core::types::Release;
use kvorum_testkit::context::kvorum_test;
use kvorum_testkit::local::{LocalCluster, STEADY};
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};

use crate::{OLD_LEVEL, OLD_RELEASE, old_program};

async fn wait_for_version(local: &LocalCluster, release: &str) {
    let level = OLD_LEVEL;
    until(&format!("release {release} at level {level}"), WAIT_TIMEOUT, async || {
        let status = local.status()?;
        let runs = status.kvorum_version.as_ref().is_some_and(|version| version.starts_with(release));
        holds(runs && status.feature_level == Some(level.0.cast_signed()), status)
    })
    .await;
}

#[test]
fn the_new_operator_takes_over_upgrades_and_rolls_back() {
    kvorum_test(Duration::from_secs(360), async |ctx| {
        let mut local = LocalCluster::new(ctx);
        let (operator, old_server) = (local.launch.program.clone(), old_program("kvorum"));
        let spec = |fields: &str| format!("{{{STEADY}, featureLevel: {OLD_LEVEL}, {fields}}}");
        local.write(&spec("replicas: 2"));
        local.restart_operator(&old_program("kvorum-operator"), &old_server);
        let cluster_id = local.ready().await.cluster_id;
        let (load, processes) = (local.load(), local.processes());

        local.restart_operator(&operator, &old_server);
        // The cluster must stay open because the old operator has recorded that, and not because its spec says so.
        local.is_plaintext = false;
        local.apply(&spec("replicas: 3"), 3).await;
        wait_for_version(&local, OLD_RELEASE).await;
        assert!(processes.iter().all(|(name, pid)| local.processes()[name] == *pid), "a member restarted");

        // A local cluster has no image, so a new snapshot count starts each rolling update.
        let new = Release::own().to_string();
        let steps = [(&ctx.server.path, new.as_str()), (&old_server, OLD_RELEASE), (&ctx.server.path, &new)];
        for (snapshot_count, (server, release)) in (501..).zip(steps) {
            local.restart_operator(&operator, server);
            let changed = spec(&format!("snapshotCount: {snapshot_count}"));
            assert_eq!(local.apply(&changed, 3).await.cluster_id, cluster_id);
            wait_for_version(&local, release).await;
        }
        local.verify_and_stop(ctx, load).await;
    });
}

/// The third member starts before it is added, because the second must first stay connected for five seconds.
#[test]
fn old_members_join_and_leave_an_open_cluster() {
    kvorum_test(Duration::from_secs(240), async |ctx| {
        let mut local = LocalCluster::new(ctx);
        let operator = local.launch.program.clone();
        let spec = |replicas| format!("{{{STEADY}, membership: Open, replicas: {replicas}}}");
        local.write(&spec(1));
        local.restart_operator(&operator, &old_program("kvorum"));
        local.ready().await;
        let load = local.load();
        local.write(&spec(3));
        local.wait_for_voters(&["db-0", "db-1", "db-2"]).await;
        local.write_with_annotation(&spec(3), "replace", "db-1");
        local.wait_for_voters(&["db-0", "db-2", "db-3"]).await;
        local.verify_and_stop(ctx, load).await;
    });
}
