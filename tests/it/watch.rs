//! Watchers see every write once and in order, whatever happens to leaders and members.

use std::time::Duration;

use kvorum_testkit::cluster::{Cluster, ClusterConfig};
use kvorum_testkit::context::server_test;
use kvorum_testkit::history;
use kvorum_testkit::load::{Load, PREFIX, events};
use kvorum_testkit::wait::WAIT_TIMEOUT;

const END: &str = "load/~watched";

fn is_end(event: &history::Event) -> bool {
    event.key == END
}

#[test]
fn watchers_on_every_member_have_no_gap_and_no_double_across_leader_changes() {
    server_test(Duration::from_secs(60), async |ctx| {
        let plan = ClusterConfig { election: Duration::from_millis(500), ..ClusterConfig::default() };
        let mut cluster = Cluster::start_new(ctx, plan).await;
        let first = cluster.put("first", "of all").await + 1;
        let mut watchers = Vec::new();
        for client in cluster.members.iter().map(|member| member.client().clone()).chain([cluster.client()]) {
            watchers.push(tokio::spawn(async move { events(&client, PREFIX, first, is_end).await }));
        }
        let load = Load::start(&cluster, 3);
        load.wait_for_writes(30, WAIT_TIMEOUT).await;

        let before = cluster.leadership().await;
        cluster.move_leader_to((before.leader + 1) % 3).await;
        load.wait_for_writes(30, WAIT_TIMEOUT).await;

        let before = cluster.leadership().await;
        cluster.members[before.leader].pause();
        cluster.next_leader(before, WAIT_TIMEOUT).await;
        cluster.members[before.leader].resume();
        load.wait_for_writes(30, WAIT_TIMEOUT).await;

        let before = cluster.leadership().await;
        cluster.members[before.leader].kill();
        cluster.next_leader(before, WAIT_TIMEOUT).await;
        cluster.start().await;
        load.wait_for_writes(30, WAIT_TIMEOUT).await;

        let calls = load.stop().await;
        cluster.put(END, "end").await;
        let whole = events(&cluster.client(), PREFIX, 1, is_end).await;
        for watcher in watchers {
            let seen = watcher.await.expect("no watcher fails");
            history::check_order(&seen).unwrap_or_else(|wrong| panic!("{wrong}"));
            assert!(seen == whole, "a watcher saw {} events of {}", seen.len(), whole.len());
        }
        let written = &whole[..whole.len() - 1];
        let judged = history::check(&calls, written).unwrap_or_else(|wrong| panic!("{wrong}"));
        ctx.note(&format!("{judged:?}"));
    });
}
