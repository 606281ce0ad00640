//! Clusters of old and current members.

use std::process::Command;
use std::time::Duration;

use kvorum_client::Role;
use kvorum_core::feature::FeatureLevel;
use kvorum_testkit::call::{add_member, promote_member, retry};
use kvorum_testkit::cluster::{Cluster, ClusterConfig};
use kvorum_testkit::context::{TestContext, kvorum_test};
use kvorum_testkit::load::Load;
use kvorum_testkit::member::Member;
use kvorum_testkit::tools::{Server, server};
use kvorum_testkit::wait::WAIT_TIMEOUT;

use crate::{OLD_LEVEL, OLD_RELEASE, hold_level, old_program, old_server};

pub(crate) const LIMIT: Duration = Duration::from_secs(90);

/// A cluster that writes checkpoints often keeps little of its log, and can be rolled back.
fn config_of(server: Server) -> ClusterConfig {
    let flags =
        vec!["--snapshot-count=50".to_owned(), "--snapshot-catchup-entries=10".to_owned(), hold_level()];
    ClusterConfig { server, flags, ..ClusterConfig::default() }
}

pub(crate) async fn cluster_of(ctx: &TestContext, server: Server) -> Cluster {
    Cluster::start_new(ctx, config_of(server)).await
}

pub(crate) async fn restart_with(member: &mut Member, server: Server) {
    member.stop().await;
    member.program = server.path;
    member.start();
    member.ready().await;
}

/// Restarts these members one at a time, and lets each of them lead for a while.
async fn update(cluster: &mut Cluster, load: &Load, members: &[usize], server: Server) {
    for at in members {
        restart_with(&mut cluster.members[*at], server.clone()).await;
        load.wait_for_writes(100, WAIT_TIMEOUT).await;
        cluster.move_leader_to(*at).await;
        load.wait_for_writes(100, WAIT_TIMEOUT).await;
    }
}

#[test]
fn a_rolling_update_loses_no_write_and_can_be_rolled_back_after_a_crash() {
    kvorum_test(LIMIT, async |ctx| {
        let mut cluster = cluster_of(ctx, old_server()).await;
        let history = cluster.members[0].history().await;
        let load = Load::start(&cluster, 4);
        update(&mut cluster, &load, &[0, 1, 2], server()).await;
        for member in &mut cluster.members {
            member.kill();
            member.program = old_server().path;
        }
        cluster.start().await;
        load.wait_for_writes(100, WAIT_TIMEOUT).await;
        for member in &cluster.members {
            let state = member.state().await.unwrap();
            assert!(state.version.starts_with(OLD_RELEASE), "{state:?}");
            assert_eq!(state.feature_level, Some(OLD_LEVEL));
            assert_eq!(member.history().await, history);
        }
        load.verify(&mut cluster).await;
    });
}

#[test]
fn a_partial_update_can_be_rolled_back() {
    kvorum_test(LIMIT, async |ctx| {
        let mut cluster = cluster_of(ctx, old_server()).await;
        let load = Load::start(&cluster, 4);
        update(&mut cluster, &load, &[0, 1], server()).await;
        cluster.members[2].kill();
        load.wait_for_writes(300, WAIT_TIMEOUT).await;
        cluster.start().await;
        update(&mut cluster, &load, &[1, 0], old_server()).await;
        assert!(cluster.members[0].data_dir.join("proxy").exists(), "the guard against etcd stays");
        load.verify(&mut cluster).await;
    });
}

#[test]
fn a_cluster_that_is_held_at_any_level_is_updated_and_rolled_back() {
    kvorum_test(LIMIT * 4, async |ctx| {
        for level in 0..OLD_LEVEL.0 {
            let mut cluster = Cluster::prepare(ctx, config_of(old_server()));
            cluster.members[0].flags.retain(|flag| *flag != hold_level());
            cluster.members[0].environment = vec![("KVORUM_MAX_FEATURE_LEVEL".into(), level.to_string())];
            cluster.start().await;
            let load = Load::start(&cluster, 4);
            update(&mut cluster, &load, &[0, 1], server()).await;
            send_snapshot(&mut cluster, &load, 2).await;
            update(&mut cluster, &load, &[2], server()).await;
            update(&mut cluster, &load, &[0, 1], old_server()).await;
            send_snapshot(&mut cluster, &load, 2).await;
            assert_eq!(cluster.members[2].state().await.unwrap().feature_level, Some(FeatureLevel(level)));
            load.verify(&mut cluster).await;
        }
    });
}

/// Keeps a member down until it needs a snapshot, and then restarts it on that snapshot.
async fn send_snapshot(cluster: &mut Cluster, load: &Load, to: usize) {
    let received = |member: &Member| member.log_text().matches("receiving snapshot").count();
    let before = received(&cluster.members[to]);
    while received(&cluster.members[to]) == before {
        cluster.members[to].kill();
        load.wait_for_writes(500, WAIT_TIMEOUT).await;
        cluster.start().await;
    }
    cluster.members[to].kill();
    cluster.start().await;
}

#[test]
fn snapshots_are_installed_in_both_directions() {
    kvorum_test(LIMIT, async |ctx| {
        for upgraded in [&[0][..], &[1, 2]] {
            let mut cluster = cluster_of(ctx, old_server()).await;
            let load = Load::start(&cluster, 4);
            update(&mut cluster, &load, upgraded, server()).await;
            // Member 0 runs one release, and both members that can send it a snapshot run the other.
            send_snapshot(&mut cluster, &load, 0).await;
            load.verify(&mut cluster).await;
        }
    });
}

/// Returns a stopped cluster that the old release has restored from a snapshot with one key.
async fn restored_cluster(ctx: &TestContext) -> Cluster {
    let source = Cluster::start_new(ctx, ClusterConfig { members: 1, ..config_of(old_server()) }).await;
    source.put("restored", "value").await;
    let snapshot = ctx.cluster_dir().path.join("snapshot.db");
    let succeed = |command: &mut Command| {
        let output = command.output().unwrap();
        assert!(output.status.success(), "{output:?}");
    };
    let snapshot_command = |verb: &str| {
        let mut command = Command::new(old_program("kvorumctl"));
        command.args(["snapshot", verb]).arg(&snapshot);
        command
    };
    succeed(snapshot_command("save").args(["--endpoints", &source.members[0].client_url]));
    let cluster = Cluster::prepare(ctx, config_of(old_server()));
    for member in &cluster.members {
        let is_identity = |flag: &&String| {
            ["--name=", "--initial-cluster=", "--initial-advertise"]
                .iter()
                .any(|start| flag.starts_with(start))
        };
        let flags = member.flags.iter().filter(is_identity);
        succeed(snapshot_command("restore").args(flags).arg("--data-dir").arg(&member.data_dir));
    }
    cluster
}

/// A restored cluster stays at level 1 while one of its members has never started.
#[test]
fn a_restored_cluster_is_updated_before_its_last_member_starts() {
    kvorum_test(LIMIT * 2, async |ctx| {
        for (running, last) in [(server(), old_server()), (old_server(), server())] {
            let mut cluster = restored_cluster(ctx).await;
            cluster.members[..2].iter_mut().for_each(Member::start);
            cluster.members[0].ready().await;
            let load = Load::start(&cluster, 4);
            for member in &mut cluster.members[..2] {
                restart_with(member, running.clone()).await;
                load.wait_for_writes(250, WAIT_TIMEOUT).await;
                assert_eq!(member.state().await.unwrap().feature_level, Some(FeatureLevel(1)));
            }
            cluster.members[2].program = last.path;
            cluster.start().await;
            assert!(cluster.members[2].log_text().contains("receiving snapshot"));
            cluster.members[2].wait_for_level(OLD_LEVEL).await;
            let value = retry(async || cluster.members[2].client().value("restored".into()).await).await;
            assert_eq!(value.unwrap().unwrap(), "value");
            load.verify(&mut cluster).await;
        }
    });
}

#[test]
fn an_old_member_joins_and_leads_a_new_cluster() {
    kvorum_test(LIMIT, async |ctx| {
        let mut cluster = cluster_of(ctx, server()).await;
        cluster.put("before", "value").await;
        let client = cluster.client();
        let joiner = cluster.prepare_joining();
        joiner.program = old_server().path;
        let id = add_member(&client, &joiner.peer_url, Role::Learner).await;
        joiner.start();
        promote_member(&client, id).await;
        joiner.ready().await;
        cluster.move_leader_to(3).await;
        cluster.put("after", "value").await;
        cluster.assert_equal_stores().await;
    });
}

#[test]
fn old_and_new_members_bootstrap_a_cluster_together() {
    kvorum_test(LIMIT, async |ctx| {
        let mut cluster = Cluster::prepare(ctx, ClusterConfig::default());
        cluster.members[0].program = old_server().path;
        cluster.start().await;
        cluster.put("key", "value").await;
        cluster.assert_equal_stores().await;
        assert_eq!(cluster.members[1].state().await.unwrap().feature_level, Some(OLD_LEVEL));
    });
}

#[test]
fn the_level_rises_once_the_last_member_is_updated() {
    kvorum_test(LIMIT, async |ctx| {
        let mut cluster =
            Cluster::start_new(ctx, ClusterConfig { server: old_server(), ..ClusterConfig::default() }).await;
        let load = Load::start(&cluster, 4);
        update(&mut cluster, &load, &[0, 1], server()).await;
        assert_eq!(cluster.members[1].state().await.unwrap().feature_level, Some(OLD_LEVEL));
        update(&mut cluster, &load, &[2], server()).await;
        cluster.members[0].wait_for_level(FeatureLevel::LATEST).await;
        load.verify(&mut cluster).await;
    });
}
