//! Three members with 128 MiB each and a nearly full index get the largest requests of every kind, several kinds at
//! once. Each request must be served or refused with a reason, and no member may be killed, also on replay.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use kvorum::proto::etcdserverpb as pb;
use kvorum_testkit::call::range;
use kvorum_testkit::cluster::Cluster;
use kvorum_testkit::context::kvorum_test;
use kvorum_testkit::wait::{holds, until};
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{Rng, SeedableRng};

use super::requests::{KINDS, Outcome, Target};
use super::{SMALL_LIMIT_BYTES, prepare, scale};
use crate::space::{BULK_TIMEOUT, disarm, metric, plan, range_request};

const KINDS_AT_ONCE: usize = 6;
const PASSES: usize = 2;
const FLAGS: &[&str] = &["--max-txn-ops=8000", "--quota-backend-bytes=8589934592"];

#[test]
fn the_largest_requests_of_every_kind_fit_in_128_mib() {
    kvorum_test(3 * BULK_TIMEOUT, async |ctx| {
        let seed = ctx.use_seed(kvorum_testkit::context::seed_or(1));
        let mut random = StdRng::seed_from_u64(seed);

        let (_cgroups, mut cluster) = prepare(ctx, plan(3, FLAGS), scale() as u64 * SMALL_LIMIT_BYTES);
        cluster.start().await;
        let mut outcomes = BTreeMap::<_, BTreeMap<Outcome, usize>>::new();
        let mut kinds = KINDS.to_vec();
        let wanted = std::env::var("KVORUM_TEST_KINDS").ok();
        kinds.retain(|kind| wanted.as_ref().is_none_or(|wanted| wanted.contains(&format!("{kind:?}"))));
        for _ in 0..PASSES {
            kinds.shuffle(&mut random);
            for round in kinds.chunks(KINDS_AT_ONCE) {
                refill(&cluster).await;
                // All kinds of a round hit one member, so that their memory adds up.
                let (member, restarted) = (random.random_range(0..3), random.random_range(0..3));
                ctx.note(&format!("seed {seed}: {round:?} on member {member}"));
                let target = Target::new(&cluster, member);
                for (kind, sent) in
                    round.iter().zip(join_all(round.iter().map(|kind| target.send(*kind))).await)
                {
                    sent.into_iter().for_each(|outcome| {
                        *outcomes.entry(*kind).or_default().entry(outcome).or_default() += 1
                    });
                }
                for member in &mut cluster.members {
                    assert!(member.is_running(), "{} has exited", member.name);
                }
                cluster.members[restarted].kill();
                cluster.members[restarted].start();
                // It is not healthy if the round has raised an alarm.
                range(cluster.members[restarted].client(), &range_request(0, 0)).await;
            }
        }
        outcomes.iter().for_each(|(kind, counts)| ctx.note(&format!("{kind:?}: {counts:?}")));
        for (kind, counts) in outcomes {
            // Other kinds in its rounds may have raised the alarm or used up the memory.
            // With more memory, a kind may fit that is otherwise refused.
            let fits = scale() > 1 && counts.contains_key(&Outcome::Served);
            if !counts.contains_key(&kind.expected()) && !fits {
                refill(&cluster).await;
                let alone = Target::new(&cluster, 0).send(kind).await;
                assert!(alone.contains(&kind.expected()), "{kind:?} alone: {alone:?}");
            }
        }
        cluster.assert_equal_stores().await;
    });
}

/// Compacts, waits until writes work again, and restores the data that the last round has deleted.
async fn refill(cluster: &Cluster) {
    let client = cluster.members[0].client().clone().with_call_timeout(Duration::from_secs(120));
    let target = Target::new(cluster, 0);
    until("writes to work without a defragmentation", Duration::from_secs(300), async || {
        let cleaned = target.clean_up().await;
        // This fails if nothing was written since the last attempt.
        let revision = range(&client, &range_request(0, 0)).await.header.unwrap().revision;
        let _ = client.compact(&pb::CompactionRequest { revision, physical: true }).await;
        disarm(&client).await;
        cleaned.and(target.fill().await).map_err(|error| error.to_string())
    })
    .await;
    until("the index to be nearly full", Duration::from_secs(30), async || {
        let used = metric(&client, "kvorum_memory_index_bytes").await;
        holds(used > 0.7 * metric(&client, "kvorum_memory_index_limit_bytes").await, used)
    })
    .await;
}
