//! A copy of a data directory never acts as its original, and a member that has moved still returns.

use std::process::Command;
use std::time::Duration;

use kvorum::client::ServerState;
use kvorum::feature::FeatureLevel;
use kvorum::reason::ReasonCode;

use crate::common::bench::{Bench, Turn, our_story};
use crate::common::call::{answer, range};
use crate::common::cluster::{Cluster, Plan};
use crate::common::load::put;
use crate::common::member::{Member, PATIENCE};
use crate::common::wait::{holds, until};
use crate::range_request;

const LIMIT: Duration = Duration::from_secs(180);

/// Returns a cluster whose member 0 is stopped, and a copy of that member at another address.
async fn cluster_and_copy(bench: &Bench, flags: &[&str]) -> (Cluster, Member) {
    let flags = flags.iter().map(|flag| (*flag).to_owned()).collect();
    let mut cluster = Cluster::form(bench, Plan { flags, ..Plan::default() }).await;
    cluster.members[0].wait_for_level(FeatureLevel::LATEST).await;
    cluster.members[0].stop().await;
    cluster.place_joining();
    let mut copy = cluster.members.pop().unwrap();
    let copied = Command::new("cp").arg("-a").args([&cluster.members[0].data_dir, &copy.data_dir]).status();
    assert!(copied.unwrap().success());
    copy.flags.extend(["--name=m0".to_owned(), format!("--data-dir={}", copy.data_dir.display())]);
    (cluster, copy)
}

async fn assert_is_marked(copy: &Member) {
    until("the copy to be marked", PATIENCE, async || {
        let state = copy.state().await?;
        holds((state.state, state.reason_code) == (ServerState::Safe, Some(ReasonCode::DataCopied)), state)
    })
    .await;
}

#[test]
fn a_copy_that_has_seen_its_twin_stays_out_while_the_twin_is_down() {
    our_story(Turn::Shared, LIMIT, async |bench| {
        let (mut cluster, mut copy) = cluster_and_copy(bench, &[]).await;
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
fn a_moved_member_returns_until_its_registered_address_responds() {
    our_story(Turn::Shared, LIMIT, async |bench| {
        let (mut cluster, mut moved) = cluster_and_copy(bench, &[]).await;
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
    our_story(Turn::Shared, LIMIT, async |bench| {
        let (cluster, mut moved) = cluster_and_copy(bench, &["--kvorum-strict-peer-urls"]).await;
        moved.start();
        until("the refusal", PATIENCE, async || {
            holds(moved.log_text().contains(&format!("--peer-urls={}`", moved.peer_url)), "not logged")
        })
        .await;
        assert!(!moved.log_text().contains("established TCP streaming connection"));

        let (id, client) = (moved.id().await, cluster.members[1].client());
        answer(async || client.update_member(id, std::slice::from_ref(&moved.peer_url), None).await)
            .await
            .unwrap();
        moved.ready().await;
    });
}

#[test]
fn after_a_member_update_the_process_at_the_old_address_is_the_copy() {
    our_story(Turn::Shared, LIMIT, async |bench| {
        let (mut cluster, mut moved) = cluster_and_copy(bench, &[]).await;
        cluster.start().await;
        let (id, client) = (cluster.members[0].id().await, cluster.members[1].client());
        answer(async || client.update_member(id, std::slice::from_ref(&moved.peer_url), None).await)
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
