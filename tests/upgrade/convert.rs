//! Directories that one release has converted or recovered, under the other release.

use kvorum_testkit::cluster::{Cluster, ClusterConfig};
use kvorum_testkit::context::{TestContext, kvorum_test};
use kvorum_testkit::tools::{Server, server, tool};

use crate::server::{LIMIT, cluster_of, restart_with};
use crate::{hold_level, old_server};

/// Returns a stopped etcd cluster that has held several elections, and its last term.
async fn stopped_etcd(ctx: &TestContext) -> (Cluster, u64) {
    let server = Server { path: tool("etcd"), is_kvorum: false };
    let mut cluster = Cluster::start_new(ctx, ClusterConfig { server, ..ClusterConfig::default() }).await;
    for leader in [0, 1, 2, 0] {
        cluster.move_leader_to(leader).await;
    }
    cluster.put("before", "etcd").await;
    let term = cluster.leadership().await.term;
    for member in &mut cluster.members {
        member.stop().await;
    }
    (cluster, term)
}

#[test]
fn a_converted_cluster_runs_under_the_other_release() {
    kvorum_test(LIMIT * 3, async |ctx| {
        for is_current in [[true; 3], [true, false, false], [false; 3]] {
            let release = |is_current| if is_current { server() } else { old_server() };
            let (mut cluster, etcd_term) = stopped_etcd(ctx).await;
            for (member, is_current) in cluster.members.iter_mut().zip(is_current) {
                member.program = release(is_current).path;
                member.flags.push(hold_level());
            }
            cluster.start().await;
            let term = cluster.leadership().await.term;
            assert!(term > etcd_term, "term {term} after etcd's {etcd_term}");
            for (member, is_current) in cluster.members.iter_mut().zip(is_current) {
                restart_with(member, release(!is_current)).await;
            }
            assert!(cluster.leadership().await.term >= term);
            cluster.put("after", "kvorum").await;
            cluster.assert_equal_stores().await;
        }
    });
}

#[test]
fn a_recovered_member_runs_under_the_other_release() {
    kvorum_test(LIMIT * 2, async |ctx| {
        for (recovering, other) in [(server(), old_server()), (old_server(), server())] {
            let mut cluster = cluster_of(ctx, recovering.clone()).await;
            let revision = cluster.put("before", "recovery").await;
            cluster.assert_equal_stores().await;
            cluster.members.truncate(1);
            cluster.members[0].flags.push("--force-new-cluster".to_owned());
            restart_with(&mut cluster.members[0], recovering).await;
            let term = cluster.leadership().await.term;
            cluster.members[0].flags.pop();
            restart_with(&mut cluster.members[0], other).await;
            assert!(cluster.leadership().await.term > term);
            assert!(cluster.put("after", "recovery").await > revision);
        }
    });
}
