//! Members under a cgroup memory limit.
//!
//! | Variable | Meaning | Default |
//! |---|---|---|
//! | `KVORUM_TEST_DATA_MB` | data in [`large_store`] | 4000 |
//! | `KVORUM_SEED` | seed of [`mix`] | 1 |
//! | `KVORUM_TEST_KINDS` | kinds of requests in [`mix`] | all |
//! | `KVORUM_TEST_PROGRAMS` | directory of `kvorum` and `kvorumctl` | this build |
//! | `KVORUM_TEST_CGROUP` | parent cgroup | see [`cgroup`] |

mod cgroup;
mod large_store;
mod mix;
mod requests;
mod small_voter;

use std::time::Duration;

use futures::future::join_all;
use kvorum::client::{Client, Code, Error};
use kvorum::proto::etcdserverpb as pb;
use kvorum_testkit::call::retry;
use kvorum_testkit::cluster::{Cluster, ClusterConfig};
use kvorum_testkit::context::{TestContext, kvorum_test};
use kvorum_testkit::member::{Member, TIMEOUTS};

use self::cgroup::Cgroup;
use crate::space::{compact, defragment, delete, disarm, metric, plan, put, put_request};

const LIMIT: Duration = Duration::from_secs(120);
const SMALL_LIMIT_BYTES: u64 = 128 << 20;

/// Returns the multiple of the small limit that a member needs for its API threads.
fn scale() -> usize {
    if std::env::var("KVORUM_API_THREADS").is_ok_and(|threads| threads != "1") { 2 } else { 1 }
}

fn confine<'a>(ctx: &'a TestContext, member: &mut Member, limit_bytes: u64) -> Cgroup<'a> {
    let cgroup = Cgroup::new(ctx, &member.name, limit_bytes);
    cgroup.wrap(&mut member.program, &mut member.flags);
    cgroup
}

/// Bind the cgroups before the cluster, so that they outlive its processes.
fn prepare(ctx: &TestContext, plan: ClusterConfig, limit_bytes: u64) -> (Vec<Cgroup<'_>>, Cluster) {
    let mut cluster = Cluster::prepare(ctx, plan);
    (cluster.members.iter_mut().map(|member| confine(ctx, member, limit_bytes)).collect(), cluster)
}

fn assert_exhausted(error: &Error, advice: &str) {
    let is_clear =
        matches!(error, Error::Answered { code: Code::ResourceExhausted, text, .. } if text.contains(advice));
    assert!(is_clear, "{error}");
}

async fn resume_writes(cluster: &mut Cluster) {
    compact(cluster.members[0].client()).await;
    join_all(cluster.members.iter().map(|member| defragment(member.client()))).await;
    disarm(cluster.members[0].client()).await;
    for member in &cluster.members {
        put(member.client(), 0, 1).await.expect("put after the disarm");
    }
    cluster.assert_equal_stores().await;
}

#[test]
fn many_clients_overwrite_a_1_mb_value_in_128_mib() {
    kvorum_test(LIMIT, async |ctx| {
        let (_cgroups, mut cluster) = prepare(ctx, plan(3, &[]), SMALL_LIMIT_BYTES);
        cluster.start().await;
        // Each member has 75 writers with their own connections and 75 that share one.
        let writers = cluster.members.iter().cycle().take(450).enumerate().map(async |(writer, member)| {
            let own = Client::connect([&member.client_url], TIMEOUTS).unwrap();
            let client = if writer % 2 == 0 { own } else { member.client().clone() };
            let client = client.with_call_timeout(LIMIT);
            // On a busy machine, the wait for admission can time out.
            while let Err(error) = put(&client, 0, 1_000_000).await {
                assert_eq!(error.text(), Some("etcdserver: too many requests"));
            }
        });
        join_all(writers).await;
        assert_eq!(metric(&cluster.client(), "kvorum_memory_limit_bytes").await, SMALL_LIMIT_BYTES as f64);
        cluster.members.iter_mut().for_each(Member::kill);
        cluster.start().await;
        cluster.assert_equal_stores().await;
    });
}

#[test]
fn values_in_memory_are_refused_before_the_limit_at_feature_level_0() {
    kvorum_test(LIMIT, async |ctx| {
        let (_cgroups, mut cluster) =
            prepare(ctx, plan(3, &["--kvorum-max-feature-level=0"]), SMALL_LIMIT_BYTES);
        cluster.start().await;
        let client = cluster.members[0].client();
        while put(client, 0, 1_000_000).await.is_ok() {}
        assert_exhausted(&put(client, 0, 1).await.unwrap_err(), "raise the memory limit");
        resume_writes(&mut cluster).await;
    });
}

#[test]
fn a_full_index_refuses_puts_until_keys_are_deleted() {
    kvorum_test(LIMIT, async |ctx| {
        let (_cgroups, mut cluster) = prepare(ctx, plan(3, &["--max-txn-ops=1000"]), SMALL_LIMIT_BYTES);
        cluster.start().await;
        let (client, mut keys) = (cluster.members[0].client().clone(), 0);
        let op = |number| pb::RequestOp {
            request: Some(pb::request_op::Request::RequestPut(put_request(number, 1))),
        };
        loop {
            let txn = pb::TxnRequest { success: (keys..keys + 1000).map(op).collect(), ..Default::default() };
            if retry(async || client.txn(&txn).await).await.is_err() {
                break;
            }
            keys += 1000;
        }
        ctx.note(&format!("the index was full at {keys} keys"));
        cluster.members[1].kill();
        cluster.members[1].start();
        for member in &cluster.members {
            assert_exhausted(&put(member.client(), 0, 1).await.unwrap_err(), "raise the memory limit");
        }
        assert_exhausted(&delete(&client, 0, keys).await.unwrap_err(), "keys per request");
        // Without a compaction, tombstones fill the memory that is left.
        let mut deleted = 0;
        let refusal = loop {
            match delete(&client, deleted, deleted + 10_000).await {
                Ok(()) => deleted += 10_000,
                Err(error) => break error,
            }
        };
        assert!((30_000..keys / 2).contains(&deleted), "{deleted}");
        assert_exhausted(&refusal, "compact");
        compact(&client).await;
        delete(&client, deleted, deleted + 10_000).await.unwrap();
        resume_writes(&mut cluster).await;
    });
}
