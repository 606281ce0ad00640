//! The history ID in `/kvorum/state`. `standby.rs` and `recovery.rs` check that imports and recoveries keep it.

use std::time::Duration;

use kvorum::client::Role;
use kvorum_testkit::call::add_member;
use kvorum_testkit::cluster::{Cluster, ClusterConfig};
use kvorum_testkit::context::kvorum_test;
use kvorum_testkit::member::Member;

#[test]
fn the_history_id_lasts_as_long_as_the_data() {
    kvorum_test(Duration::from_secs(60), async |ctx| {
        let flags = vec!["--snapshot-count=5".into(), "--snapshot-catchup-entries=1".into()];
        let mut cluster =
            Cluster::start_new(ctx, ClusterConfig { members: 1, flags, ..ClusterConfig::default() }).await;
        let first = cluster.members[0].state().await.unwrap();
        let history = first.history.unwrap();
        assert!(history.id.len() == 16 && u64::from_str_radix(&history.id, 16).unwrap() != 0, "{history:?}");

        // The same flags give the same cluster ID.
        cluster.members[0].kill();
        cluster.members[0].wipe();
        cluster.start().await;
        let second = cluster.members[0].state().await.unwrap();
        assert_eq!(second.position.cluster_id, first.position.cluster_id);
        assert_ne!(second.history.as_ref().unwrap().id, history.id);

        while cluster.members[0].log_text().matches("saved snapshot").count() < 4 {
            cluster.put("key", "value").await;
        }
        let client = cluster.client();
        add_member(&client, &cluster.prepare_joining().peer_url, Role::Voter).await;
        cluster.start().await;
        assert!(cluster.members[1].log_text().contains("receiving snapshot"));
        cluster.members.iter_mut().for_each(Member::kill);
        cluster.start().await;
        for member in &cluster.members {
            assert_eq!(member.state().await.unwrap().history, second.history);
        }
    });
}
