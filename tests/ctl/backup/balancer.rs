//! The commands behind a load balancer that also leads to a member that does not serve.

use kvorum_client::ServerState;
use kvorum_core::feature::FeatureLevel;
use kvorum_testkit::balancer::Balancer;
use kvorum_testkit::cluster::{Cluster, ClusterConfig};
use kvorum_testkit::context::kvorum_test;
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};

use super::LIMIT;
use super::fixture::{Store, compact, delete, keys, put, standby};
use super::undo::Ctl;

#[test]
fn a_member_without_its_disk_breaks_no_command() {
    kvorum_test(2 * LIMIT, async |ctx| {
        let mut cluster = Cluster::start_new(ctx, ClusterConfig::default()).await;
        cluster.members[0].wait_for_level(FeatureLevel::LATEST).await;
        put(&cluster.members[2], "a", 8).await;
        let balancer = Balancer::start(&cluster.members).await;
        let store = Store::directory(ctx).with_variable("ETCDCTL_ENDPOINTS", &balancer.url());
        let archiver = store.archive("100ms");
        let (chain, _) = archiver.reach(2).await;

        let [serving, _, wiped] = &mut cluster.members[..] else { unreachable!() };
        wiped.kill();
        wiped.wipe();
        wiped.start();
        until("the member to report its lost disk", WAIT_TIMEOUT, async || {
            let state = wiped.client().state().await.map_err(|error| error.to_string())?;
            holds(state.state == ServerState::Safe, &state)
        })
        .await;

        for _ in 0..3 {
            balancer.reload();
            let good = put(serving, "a", 8).await;
            assert_eq!(archiver.reach(good).await.0, chain);
            store.ok("save --schedule=s").await;
            let mistake = delete(serving, "a", "").await;
            archiver.reach(mistake).await;
            compact(serving, mistake).await;
            let ctl = Ctl(store.clone());
            ctl.try_json(&ctl.try_plan(&format!("undo a --to-revision={good}")).await.unwrap())
                .await
                .unwrap();
            assert_eq!(keys(serving, 0).await.len(), 1);
        }
        assert_eq!(archiver.reach(put(serving, "b", 8).await).await.0, chain);
        store.ok("drill").await;
        assert_eq!(store.ok("list").await["histories"].as_array().unwrap().len(), 1);

        let target = standby(ctx).await;
        let balancer = Balancer::start([&*wiped, &target]).await;
        store.with_variable("ETCDCTL_ENDPOINTS", &balancer.url()).ok("restore").await;
        assert_eq!(keys(&target, 0).await, keys(serving, 0).await);
    });
}

#[test]
fn a_chain_survives_a_crash_of_all_members_just_after_an_election() {
    kvorum_test(2 * LIMIT, async |ctx| {
        let mut cluster = Cluster::start_new(ctx, ClusterConfig::default()).await;
        cluster.members[0].wait_for_level(FeatureLevel::LATEST).await;
        cluster.move_leader_to(0).await;
        let balancer = Balancer::start(&cluster.members).await;
        let store = Store::directory(ctx).with_variable("ETCDCTL_ENDPOINTS", &balancer.url());
        let revision = cluster.put("a", "before").await;
        let archiver = store.archive("1h");
        let (chain, _) = archiver.reach(revision).await;

        cluster.move_leader_to(1).await;
        cluster.put("a", "from a leader that the archiver does not know").await;
        // The archiver does not show what it has received until it uploads that.
        tokio::time::sleep(std::time::Duration::from_secs(1)).await;
        cluster.members.iter_mut().for_each(|member| member.kill());
        archiver.stop().await;

        cluster.start().await;
        let archiver = store.archive("100ms");
        assert_eq!(archiver.reach(cluster.put("a", "after").await).await.0, chain);
        assert_eq!(keys(&store.restore("restore").await.0, 0).await, keys(&cluster.members[0], 0).await);
    });
}
