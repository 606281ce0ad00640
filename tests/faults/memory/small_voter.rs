//! A voter with 128 MiB has stopped applying, while the others have no limit. Its log grows by many small entries and
//! by some large ones. It must keep appending and voting within its limit, also after a restart.

use futures::future::join_all;
use kvorum::client::Client;
use kvorum::proto::etcdserverpb as pb;
use kvorum_core::feature::FeatureLevel;
use kvorum_testkit::call::retry;
use kvorum_testkit::cluster::Cluster;
use kvorum_testkit::context::kvorum_test;
use kvorum_testkit::member::Member;
use kvorum_testkit::wait::{holds, until};

use super::cgroup::Cgroup;
use super::{LIMIT, SMALL_LIMIT_BYTES};
use crate::space::{BULK_TIMEOUT, plan, put, put_request};

/// At 72 bytes each, they would exceed the memory that the full key index leaves.
const SMALL_PUTS: usize = 1_000_000;
/// The 64 entries that openraft reads at a time would do so too.
const LARGE_PUTS: usize = 128;
const WRITERS: usize = 500;

#[test]
fn a_voter_that_cannot_apply_keeps_appending_in_128_mib() {
    kvorum_test(BULK_TIMEOUT, async |ctx| {
        let cgroup = Cgroup::new(ctx, "the small voter", SMALL_LIMIT_BYTES);
        let mut cluster = Cluster::prepare(ctx, plan(3, &["--unsafe-no-fsync"]));
        let small = &mut cluster.members[2];
        let unconfined = (small.program.clone(), small.flags.clone());
        cgroup.wrap(&mut small.program, &mut small.flags);
        cluster.start().await;
        cluster.members[2].wait_for_level(FeatureLevel::LATEST).await;
        cluster.move_leader_to(0).await;
        let client = cluster.members[0].client().clone();

        outgrow_the_index(&client).await;
        let writers = (0..WRITERS).map(async |writer| {
            for _ in 0..SMALL_PUTS / WRITERS {
                put(&client, writer, 10).await.unwrap();
            }
        });
        join_all(writers).await;
        for _ in 0..LARGE_PUTS {
            put(&client, 0, 1 << 20).await.unwrap();
        }
        wait_for_unapplied_log(&mut cluster).await;

        // The remaining voter needs the small one for its election and for every commit.
        cluster.members.iter_mut().for_each(Member::kill);
        cluster.members[0].start();
        cluster.members[2].start();
        until("a write with the small voter", LIMIT, async || {
            assert!(cluster.members[2].is_running(), "the small voter has exited");
            client.put(&put_request(0, 1)).await.map_err(|error| error.to_string())
        })
        .await;
        wait_for_unapplied_log(&mut cluster).await;

        let small = &mut cluster.members[2];
        small.kill();
        (small.program, small.flags) = unconfined;
        small.start();
        until("the voter to apply its log", BULK_TIMEOUT, async || {
            let position = small.state().await?.position;
            holds(position.applied > SMALL_PUTS as u64, position.applied)
        })
        .await;
        cluster.start().await;
        cluster.assert_equal_stores().await;
    });
}

/// Writes 80 MB of keys.
async fn outgrow_the_index(client: &Client) {
    for number in 0..8000 {
        let request = pb::PutRequest { key: format!("{number:010000}").into(), ..Default::default() };
        retry(async || client.put(&request).await).await.unwrap();
    }
}

/// Waits until the small voter knows that the puts are committed, and checks that it has applied none of them.
async fn wait_for_unapplied_log(cluster: &mut Cluster) {
    let committed = cluster.members[0].state().await.unwrap().position.committed;
    let small = &mut cluster.members[2];
    until("the small voter to have the whole log", LIMIT, async || {
        assert!(small.is_running(), "the small voter has exited");
        let position = small.state().await?.position;
        assert!(position.applied + (SMALL_PUTS as u64) < committed, "{position:?}");
        holds(position.last_index >= committed && position.committed >= committed, position)
    })
    .await;
}
