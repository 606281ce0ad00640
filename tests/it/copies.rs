//! A copy of a data directory never acts as its original, and a member that has moved still returns.

use std::process::Command;
use std::time::Duration;

use kvorum::reason::ReasonCode;
use kvorum_client::ServerState;
use kvorum_core::feature::FeatureLevel;
use kvorum_testkit::call::{range, retry};
use kvorum_testkit::cluster::{Cluster, ClusterConfig};
use kvorum_testkit::context::{TestContext, kvorum_test};
use kvorum_testkit::load::put;
use kvorum_testkit::member::Member;
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};

use crate::range_request;

const LEVEL_3: &str = "--kvorum-max-feature-level=3";
const STRICT: &str = "--kvorum-strict-peer-urls";
const LIMIT: Duration = Duration::from_secs(180);

/// Returns a cluster whose member 0 is stopped, and a copy of that member at another address.
async fn cluster_and_copy(ctx: &TestContext, flags: &[&str]) -> (Cluster, Member) {
    let level = if flags.contains(&LEVEL_3) { FeatureLevel(3) } else { FeatureLevel::LATEST };
    let flags = flags.iter().map(|flag| (*flag).to_owned()).collect();
    let mut cluster = Cluster::start_new(ctx, ClusterConfig { flags, ..ClusterConfig::default() }).await;
    cluster.members[0].wait_for_level(level).await;
    cluster.members[0].stop().await;
    cluster.prepare_joining();
    let mut copy = cluster.members.pop().unwrap();
    let copied = Command::new("cp").arg("-a").args([&cluster.members[0].data_dir, &copy.data_dir]).status();
    assert!(copied.unwrap().success());
    copy.flags.extend(["--name=m0".to_owned(), format!("--data-dir={}", copy.data_dir.display())]);
    (cluster, copy)
}

async fn assert_is_marked(copy: &Member) {
    until("the copy to be marked", WAIT_TIMEOUT, async || {
        let state = copy.state().await?;
        holds((state.state, state.reason_code) == (ServerState::Safe, Some(ReasonCode::DataCopied)), state)
    })
    .await;
}

#[test]
fn a_copy_that_has_seen_its_twin_stays_out_while_the_twin_is_down() {
    kvorum_test(LIMIT, async |ctx| {
        let (mut cluster, mut copy) = cluster_and_copy(ctx, &[]).await;
        cluster.start().await;
        copy.start();
        assert_is_marked(&copy).await;
        assert!(!copy.log_text().contains("established TCP streaming connection"));

        cluster.members[0].stop().await;
        copy.stop().await;
        copy.start();
        assert_is_marked(&copy).await;
        cluster.start().await;
        cluster.assert_equal_stores().await;
    });
}

#[test]
fn a_moved_member_needs_a_quorum_without_it_and_then_bars_its_old_directory() {
    kvorum_test(LIMIT, async |ctx| {
        let (mut cluster, mut moved) = cluster_and_copy(ctx, &[]).await;
        cluster.members[1].kill();
        moved.start();
        let advice =
            until("the advice", WAIT_TIMEOUT, async || moved.state().await?.blocked.ok_or_else(String::new))
                .await;
        assert!(advice.contains("2 other voters"), "{advice}");
        cluster.members[1].start();
        moved.ready().await;
        cluster.members[0].start();
        assert_is_marked(&cluster.members[0]).await;
        cluster.members[2].stop().await;
        put(moved.client(), "key", "the moved member completes the quorum").await;
    });
}

#[test]
fn below_level_4_a_moved_member_returns_until_its_registered_address_responds() {
    kvorum_test(LIMIT, async |ctx| {
        let (mut cluster, mut moved) = cluster_and_copy(ctx, &[LEVEL_3]).await;
        moved.start();
        moved.ready().await;
        put(moved.client(), "key", "through the moved member").await;

        cluster.members[0].start();
        assert_is_marked(&moved).await;
        cluster.members[0].ready().await;
        assert_eq!(range(cluster.members[0].client(), &range_request("key")).await.count, 1);
    });
}

#[test]
fn strict_mode_admits_another_address_only_after_a_member_update() {
    move_in_strict_mode(&[STRICT]);
}

#[test]
fn below_level_4_strict_mode_also_needs_a_member_update() {
    move_in_strict_mode(&[STRICT, LEVEL_3]);
}

fn move_in_strict_mode(flags: &'static [&'static str]) {
    kvorum_test(LIMIT, async move |ctx| {
        let (cluster, mut moved) = cluster_and_copy(ctx, flags).await;
        moved.start();
        until("the refusal", WAIT_TIMEOUT, async || {
            holds(moved.log_text().contains(&format!("--peer-urls={}`", moved.peer_url)), "not logged")
        })
        .await;
        assert!(!moved.log_text().contains("established TCP streaming connection"));

        let (id, client) = (moved.id().await, cluster.members[1].client());
        retry(async || client.update_member(id, std::slice::from_ref(&moved.peer_url), None).await)
            .await
            .unwrap();
        moved.ready().await;
    });
}

#[test]
fn after_a_member_update_the_process_at_the_old_address_is_the_copy() {
    kvorum_test(LIMIT, async |ctx| {
        let (mut cluster, mut moved) = cluster_and_copy(ctx, &[]).await;
        cluster.start().await;
        // A process that opens a link before it has seen the update looks restarted, and a quorum admits it again.
        put(cluster.members[0].client(), "key", "opens the link to the leader").await;
        let (id, client) = (cluster.members[0].id().await, cluster.members[1].client());
        retry(async || client.update_member(id, std::slice::from_ref(&moved.peer_url), None).await)
            .await
            .unwrap();
        for member in &cluster.members {
            range(member.client(), &range_request("applied")).await;
        }
        moved.start();
        moved.ready().await;
        assert_is_marked(&cluster.members[0]).await;
    });
}
