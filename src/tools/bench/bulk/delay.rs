//! Measures puts at the leader and linearizable reads at a follower, with a delay between the members.

use std::time::Duration;

use anyhow::{Result, ensure};
use kvorum_client::Client;
use kvorum_proto::etcdserverpb as pb;

use super::{Contender, MEMBERS, Results};
use crate::cluster::Cluster;
use crate::figures::Figures;
use crate::pods;
use crate::traffic::{at_rate, put, stop_after};

const ROUND_TRIPS_MS: [u64; 3] = [2, 30, 100];
const PUTS_PER_SECOND: f64 = 300.0;
const READS_PER_SECOND: f64 = 200.0;
const KEYS: usize = 100;
const WARM_UP: Duration = Duration::from_secs(2);
const TIMED: Duration = Duration::from_secs(7);

pub(super) async fn measure(contender: &Contender<'_>) -> Result<Results> {
    let mut results = Vec::new();
    for millis in ROUND_TRIPS_MS {
        let spec = contender.spec(Duration::from_millis(millis), &["--election-timeout=2000"]);
        let cluster = Cluster::start(spec).await?;
        let outcome = measure_latencies(&cluster).await;
        let figures = cluster.finish(outcome, contender.flags.keep);
        results.push(contender.report(&format!("round trip of {millis} ms"), figures)?);
    }
    Ok(results)
}

async fn measure_latencies(cluster: &Cluster) -> Result<Figures> {
    let values: Vec<_> = (0..KEYS).map(|key| pods::small(key, 0)).collect();
    let write = |client: Client, number: usize| {
        let request = put(pods::key(number % KEYS), values[number % KEYS].clone());
        async move { client.put(&request).await.map(drop).map_err(anyhow::Error::from) }
    };
    let read = |client: Client, number: usize| async move {
        client.range(&pb::RangeRequest { key: pods::key(number % KEYS), ..Default::default() }).await?;
        anyhow::Ok(())
    };
    let leadership = cluster.leadership().await?;
    let leader = [cluster.members[leadership.leader].connect().await?];
    let follower = [cluster.members[(leadership.leader + 1) % MEMBERS].connect().await?];
    at_rate(&leader, PUTS_PER_SECOND, &stop_after(WARM_UP), write).await?;
    let puts = at_rate(&leader, PUTS_PER_SECOND, &stop_after(TIMED), write).await?;
    let reads = at_rate(&follower, READS_PER_SECOND, &stop_after(TIMED), read).await?;
    ensure!(cluster.leadership().await?.term == leadership.term, "the leader changed");
    Ok(vec![
        ("put, p50 ms", puts.millis(0.5)),
        ("put, p90 ms", puts.millis(0.9)),
        ("follower read, p50 ms", reads.millis(0.5)),
        ("follower read, p90 ms", reads.millis(0.9)),
    ])
}
