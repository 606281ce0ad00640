//! Clusters of old and current members.

use std::time::Duration;

use kvorum_client::{Role, ServerState};
use kvorum_core::feature::FeatureLevel;
use kvorum_testkit::call::{add_member, promote_member};
use kvorum_testkit::cluster::{Cluster, ClusterConfig};
use kvorum_testkit::context::{TestContext, kvorum_test};
use kvorum_testkit::edit::{checksums, snap_files};
use kvorum_testkit::load::Load;
use kvorum_testkit::member::Member;
use kvorum_testkit::tools::{Server, server};
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};

use crate::Old;

pub(crate) const LIMIT: Duration = Duration::from_secs(90);

/// The level from which a cluster has a history ID.
const HISTORY_LEVEL: FeatureLevel = FeatureLevel(2);

impl Old {
    pub(crate) fn server(self) -> Server {
        Server { path: self.program("kvorum"), is_kvorum: true }
    }
}

/// A cluster that writes checkpoints often and keeps little of its log.
pub(crate) async fn cluster_of(ctx: &TestContext, server: Server) -> Cluster {
    let flags = vec!["--snapshot-count=50".to_owned(), "--snapshot-catchup-entries=10".to_owned()];
    Cluster::start_new(ctx, ClusterConfig { server, flags, ..ClusterConfig::default() }).await
}

fn has_segments(member: &Member) -> bool {
    !snap_files(&member.data_dir, "segment").is_empty()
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

pub(crate) fn a_rolling_update_loses_no_write_and_ends_rollback(old: Old) {
    kvorum_test(LIMIT, async |ctx| {
        let mut cluster = cluster_of(ctx, old.server()).await;
        let load = Load::start(&cluster, 4);
        update(&mut cluster, &load, &[0, 1, 2], server()).await;
        for member in &cluster.members {
            member.wait_for_level(FeatureLevel::LATEST).await;
            until("the migration", WAIT_TIMEOUT, async || holds(has_segments(member), &member.name)).await;
        }
        let history = cluster.members[0].history().await;
        assert_eq!(history.since_revision > 1, old.level < HISTORY_LEVEL, "{history:?}");
        cluster.members.iter_mut().for_each(Member::kill);
        cluster.start().await;

        let member = &mut cluster.members[0];
        member.stop().await;
        let before = checksums(&member.data_dir.join("member"));
        member.program = old.server().path;
        member.start();
        let needed = FeatureLevel::LATEST.first_release().unwrap().to_string();
        until("the old release to refuse the data", WAIT_TIMEOUT, async || {
            let state = member.state().await?;
            holds(state.state == ServerState::Refused && state.needs_release == needed, state)
        })
        .await;
        assert_eq!(checksums(&member.data_dir.join("member")), before);
        restart_with(member, server()).await;
        assert_eq!(member.history().await, history);
        ctx.note(&format!("{:?}", load.verify(&mut cluster).await));
    });
}

pub(crate) fn a_rolling_update_loses_no_write_and_can_be_rolled_back_after_a_crash(old: Old) {
    kvorum_test(LIMIT, async |ctx| {
        let mut cluster = cluster_of(ctx, old.server()).await;
        let history = cluster.members[0].history().await;
        let load = Load::start(&cluster, 4);
        update(&mut cluster, &load, &[0, 1, 2], server()).await;
        for member in &mut cluster.members {
            member.kill();
            member.program = old.server().path;
        }
        cluster.start().await;
        load.wait_for_writes(100, WAIT_TIMEOUT).await;
        for member in &cluster.members {
            let state = member.state().await.unwrap();
            assert!(state.version.starts_with(old.name), "{state:?}");
            assert_eq!(state.feature_level, Some(FeatureLevel::LATEST));
            assert_eq!(member.history().await, history);
        }
        load.verify(&mut cluster).await;
    });
}

pub(crate) fn a_partial_update_can_be_rolled_back(old: Old) {
    kvorum_test(LIMIT, async |ctx| {
        let mut cluster = cluster_of(ctx, old.server()).await;
        let load = Load::start(&cluster, 4);
        update(&mut cluster, &load, &[0, 1], server()).await;
        // A member that is down holds the level back too.
        cluster.members[2].kill();
        load.wait_for_writes(300, WAIT_TIMEOUT).await;
        cluster.start().await;
        update(&mut cluster, &load, &[1, 0], old.server()).await;
        assert!(cluster.members[0].data_dir.join("proxy").exists(), "the guard against etcd stays");
        load.verify(&mut cluster).await;
    });
}

pub(crate) fn a_complete_update_with_a_deferred_level_can_be_rolled_back(old: Old) {
    kvorum_test(LIMIT, async |ctx| {
        let mut cluster = cluster_of(ctx, old.server()).await;
        let load = Load::start(&cluster, 4);
        cluster.members[0].environment = vec![("KVORUM_MAX_FEATURE_LEVEL".into(), old.level.to_string())];
        update(&mut cluster, &load, &[0, 1, 2], server()).await;
        for member in &cluster.members {
            let state = member.state().await.unwrap();
            assert_eq!(state.feature_level, Some(old.level));
            assert_eq!(state.history.is_some(), old.level >= HISTORY_LEVEL);
            assert_eq!(has_segments(member), !old.level.is_base());
        }
        update(&mut cluster, &load, &[0, 1, 2], old.server()).await;
        load.verify(&mut cluster).await;
    });
}

pub(crate) fn snapshots_are_installed_in_both_directions(old: Old) {
    kvorum_test(LIMIT, async |ctx| {
        for upgraded in [&[0][..], &[1, 2]] {
            let mut cluster = cluster_of(ctx, old.server()).await;
            let load = Load::start(&cluster, 4);
            update(&mut cluster, &load, upgraded, server()).await;
            // Member 0 runs one release, and both members that can send it a snapshot run the other.
            let received = |member: &Member| member.log_text().matches("receiving snapshot").count();
            let before = received(&cluster.members[0]);
            while received(&cluster.members[0]) == before {
                cluster.members[0].kill();
                load.wait_for_writes(500, WAIT_TIMEOUT).await;
                cluster.start().await;
            }
            cluster.members[0].kill();
            cluster.start().await;
            load.verify(&mut cluster).await;
        }
    });
}

pub(crate) fn an_old_member_gets_no_data_from_a_raised_cluster_until_it_is_upgraded(old: Old) {
    kvorum_test(LIMIT, async |ctx| {
        let mut cluster = cluster_of(ctx, server()).await;
        cluster.put("key", "value").await;
        let client = cluster.client();
        let joiner = cluster.prepare_joining();
        joiner.program = old.server().path;
        let id = add_member(&client, &joiner.peer_url, Role::Learner).await;
        joiner.start();
        let (needed, supported) = (FeatureLevel::LATEST, old.level);
        let refusal = format!("needs feature level {needed}, but the peer supports only level {supported}");
        until("the refusal to be logged", WAIT_TIMEOUT, async || {
            let log = cluster.members[0].log_text();
            holds(log.contains(&refusal), "not yet")
        })
        .await;
        let joiner = &mut cluster.members[3];
        assert_eq!(joiner.state().await.unwrap().position.last_index, 0);

        joiner.stop().await;
        joiner.program = server().path;
        joiner.start();
        promote_member(&client, id).await;
        joiner.wait_for_level(FeatureLevel::LATEST).await;
        cluster.assert_equal_stores().await;
    });
}

pub(crate) fn an_old_member_joins_and_leads_a_new_cluster(old: Old) {
    kvorum_test(LIMIT, async |ctx| {
        let mut cluster = cluster_of(ctx, server()).await;
        cluster.put("before", "value").await;
        let client = cluster.client();
        let joiner = cluster.prepare_joining();
        joiner.program = old.server().path;
        let id = add_member(&client, &joiner.peer_url, Role::Learner).await;
        joiner.start();
        promote_member(&client, id).await;
        joiner.ready().await;
        cluster.move_leader_to(3).await;
        cluster.put("after", "value").await;
        cluster.assert_equal_stores().await;
    });
}

pub(crate) fn old_and_new_members_bootstrap_a_cluster_together(old: Old) {
    kvorum_test(LIMIT, async |ctx| {
        let mut cluster = Cluster::prepare(ctx, ClusterConfig::default());
        cluster.members[0].program = old.server().path;
        cluster.start().await;
        cluster.put("key", "value").await;
        cluster.assert_equal_stores().await;
        assert_eq!(cluster.members[1].state().await.unwrap().feature_level, Some(old.level));
    });
}
