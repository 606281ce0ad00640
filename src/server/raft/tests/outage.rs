//! Leases and cancelled writes across a loss of quorum.

use kvorum_core::feature::FeatureLevel;
use kvorum_state::lease::LeaseCommand;

use super::*;

impl TestCluster {
    /// Bootstraps a cluster and waits until every member is at the latest feature level.
    pub(super) async fn at_latest_level(ids: impl IntoIterator<Item = u64>, snapshot_count: u64) -> Self {
        let mut cluster = Self { members: HashMap::new(), snapshot_count, timing: TIMING };
        for id in ids {
            let mut member = TestMember::new(id).await;
            member.feature_levels.allowed = FeatureLevel::LATEST;
            cluster.members.insert(id, member);
        }
        cluster.start_all().await;
        for id in cluster.running() {
            cluster.wait(id, |_| cluster.state(id).history().is_some()).await;
        }
        cluster
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lease_outlives_a_quorum_loss_that_keeps_the_term() {
    const TTL: Duration = Duration::from_secs(4);
    let mut cluster = TestCluster::at_latest_level([1, 2], 10_000).await;
    let (leader, id) = (cluster.leader().await, LeaseId(7));
    let handle = cluster.handle(leader).clone();
    handle.propose(Command::Lease(LeaseCommand::Grant { id, ttl: 4 })).await.unwrap();
    handle.renew_lease(id).await.unwrap();
    cluster.crash(3 - leader).await;
    tokio::time::sleep(TTL + TIMING.election).await;

    // With this timeout the follower starts no election.
    cluster.timing = SLOW;
    let (term, restarted) = (handle.term(), std::time::Instant::now());
    cluster.start(3 - leader);
    cluster.wait(leader, |_| cluster.state(leader).leases().is_empty()).await;
    assert!(restarted.elapsed() >= TTL, "the lease expired {:?} after the outage", restarted.elapsed());
    assert_eq!(handle.term(), term);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_write_that_is_cancelled_without_a_leader_is_dropped() {
    let cluster = TestCluster::found([1, 2, 3]).await;
    let isolated = cluster.leader().await % 3 + 1;
    cluster.isolate(isolated).await;
    cluster.wait(isolated, |status| status.leader.is_none()).await;
    timeout(TIMING.heartbeat, cluster.handle(isolated).propose(put("cancelled"))).await.unwrap_err();
    cluster.reunite(isolated);
    cluster.put(isolated, "later").await.unwrap();
    assert_eq!(cluster.version(isolated, "cancelled"), 0);
}
