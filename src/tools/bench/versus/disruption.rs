//! Measures how long a restart, a leader failure and defragmentation interrupt service.
//!
//! The probes use plain connections, so that no client backoff is part of a result.

use std::cell::Cell;
use std::time::{Duration, Instant};

use anyhow::{Error, Result, anyhow};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use kvorum_client::Client;
use kvorum_ctl::bench::grpc::{Connection, frame};
use kvorum_proto::etcdserverpb as pb;
use tokio::time::{interval, sleep, timeout};

use super::results::{Metric, Sample};
use super::rows::{READ_KEY, VALUE_BYTES};
use super::{MEMBERS, leader};
use crate::cluster::Cluster;

const PROBE_INTERVAL: Duration = Duration::from_millis(5);
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(20);

/// Lets the members reconnect and finish earlier work before a disruption.
const QUIET_TIME: Duration = Duration::from_secs(1);

/// Kills a follower, and measures the time from its start to its first linearizable read.
pub(super) async fn restart(cluster: &mut Cluster) -> Result<Sample> {
    let [_, follower, _] = roles(cluster).await?;
    let client = client_of(cluster, follower)?;
    let member = &mut cluster.members[follower];
    member.kill();
    let start = Instant::now();
    member.start()?;
    while connect_and_read(&client).await.is_err() {
        member.check_running()?;
        sleep(PROBE_INTERVAL).await;
    }
    Ok([(Metric::Elapsed, millis(start.elapsed()))].into())
}

/// Kills the leader, and measures the time until a follower acknowledges a write.
pub(super) async fn fail_over(cluster: &mut Cluster) -> Result<Sample> {
    sleep(QUIET_TIME).await;
    let [leader, follower, _] = roles(cluster).await?;
    let connection = connect_and_write(&client_of(cluster, follower)?).await?;
    let start = Instant::now();
    cluster.members[leader].kill();
    let outcome = timeout(FAILOVER_TIMEOUT, write_until_acknowledged(&connection)).await;
    let elapsed = start.elapsed();
    cluster.repair().await?;
    outcome.map_err(|_| anyhow!("no write succeeded within {FAILOVER_TIMEOUT:?}"))?;
    Ok([(Metric::Elapsed, millis(elapsed))].into())
}

/// Overlaps its attempts, because etcd holds a put that it forwarded to a dead leader until the request times out.
async fn write_until_acknowledged(connection: &Connection) {
    let mut attempts = FuturesUnordered::new();
    let mut ticks = interval(PROBE_INTERVAL);
    loop {
        tokio::select! {
            _ = ticks.tick() => attempts.push(write(connection)),
            Some(outcome) = attempts.next() => if outcome.is_ok() { return },
        }
    }
}

/// Compacts the store, then defragments a follower while one client writes through that follower.
pub(super) async fn defragment(cluster: &Cluster, call_timeout: Duration) -> Result<Sample> {
    let [_, follower, _] = roles(cluster).await?;
    let client = client_of(cluster, follower)?.with_call_timeout(call_timeout);
    let connection = connect_and_write(&client).await?;
    let revision = client.status().await?.header.map_or(0, |header| header.revision);
    client.compact(&pb::CompactionRequest { revision, physical: true }).await?;
    sleep(QUIET_TIME).await;
    let size_before = client.status().await?.db_size;
    let is_done = Cell::new(false);
    let defragment = async {
        let start = Instant::now();
        client.defragment().await?;
        is_done.set(true);
        anyhow::Ok(start.elapsed())
    };
    let (elapsed, gap) =
        tokio::try_join!(defragment, async { Ok(longest_gap(&connection, &is_done).await) })?;
    let reclaimed = size_before - client.status().await?.db_size;
    Ok(Sample::from([
        (Metric::Elapsed, millis(elapsed)),
        (Metric::WriteGap, millis(gap)),
        (Metric::Reclaimed, reclaimed as f64 / 1e6),
    ]))
}

/// Writes continuously until `is_done`, and returns the longest time between two acknowledgements.
async fn longest_gap(connection: &Connection, is_done: &Cell<bool>) -> Duration {
    let mut longest = Duration::ZERO;
    while !is_done.get() {
        let start = Instant::now();
        while write(connection).await.is_err() {
            sleep(PROBE_INTERVAL).await;
        }
        longest = longest.max(start.elapsed());
    }
    longest
}

/// Returns the indexes of the leader and the two followers, in that order.
async fn roles(cluster: &Cluster) -> Result<[usize; MEMBERS]> {
    let leader: String = leader(cluster).await?.endpoints().collect();
    let mut indexes = std::array::from_fn(|index| index);
    indexes.sort_by_key(|index| cluster.members[*index].endpoint != leader);
    Ok(indexes)
}

fn client_of(cluster: &Cluster, member: usize) -> Result<Client> {
    Ok(cluster.client.only(&cluster.members[member].endpoint)?)
}

async fn connect_and_read(client: &Client) -> Result<(), String> {
    let request = pb::RangeRequest { key: READ_KEY.into(), ..Default::default() };
    Connection::open(client).await?.method("KV/Range")?.call(frame(&request)).await.map(drop)
}

async fn connect_and_write(client: &Client) -> Result<Connection> {
    let connection = Connection::open(client).await.map_err(Error::msg)?;
    write(&connection).await.map_err(Error::msg)?;
    Ok(connection)
}

async fn write(connection: &Connection) -> Result<(), String> {
    let value = vec![b'v'; VALUE_BYTES].into();
    let request = pb::PutRequest { key: "bench-probe".into(), value, ..Default::default() };
    connection.method("KV/Put")?.call(frame(&request)).await.map(drop)
}

fn millis(time: Duration) -> f64 {
    time.as_secs_f64() * 1e3
}
