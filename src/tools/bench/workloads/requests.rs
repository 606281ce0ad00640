//! Rows that repeat one kind of request as fast as the cluster serves it, and report the servers' CPU for each.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use kvorum_client::Client;
use kvorum_core::types::Revision;
use kvorum_proto::etcdserverpb::{self as pb, compare};
use tokio::sync::Mutex;
use tokio::time::sleep;

use super::SETTLE;
use crate::cluster::Cluster;
use crate::figures::Figures;
use crate::output::say;
use crate::pods;
use crate::traffic::{
    connect, end_of, fill, guarded, operation, put, receive, receive_created, saturate, watch_prefix,
};
use crate::usage::{Meter, children_cpu_seconds};

/// With frequent checkpoints, a restart replays no Pod into the server's caches.
pub(super) const COLD_FLAG: &str = "--snapshot-count=100";
const CHECKPOINT_PUTS: usize = 300;
const PODS: usize = 4000;
const PAGE_SIZE: usize = 500;
const LARGE_KEYS: usize = 100;
const PODS_PER_LARGE_VALUE: usize = 14;
const SMALL_KEYS: usize = 1000;
const WATCHERS: usize = 50_000;
const CPU: &str = "CPU us per request";
const RATE: &str = "requests per second";

pub(super) async fn list(cluster: &Cluster, duration: Duration) -> Result<Figures> {
    write_pods(cluster).await?;
    let pages = page_requests();
    repeat(cluster, 2, duration, async |client: Client, number: usize| {
        read_page(&client, &pages[number % pages.len()]).await
    })
    .await
}

/// Restarts the member before each pass over the Pods. The restarts take part of `duration`, and only one figure
/// includes their CPU time.
pub(super) async fn list_cold(cluster: &mut Cluster, duration: Duration) -> Result<Figures> {
    write_pods(cluster).await?;
    for _ in 0..CHECKPOINT_PUTS {
        cluster.client.put(&put("/filler".into(), "v".into())).await?;
    }
    sleep(SETTLE).await;
    let pages = page_requests();
    let mut count = 0.0;
    let mut cpu_seconds = 0.0;
    let mut cpu_seconds_with_starts = 0.0;
    let mut seconds = 0.0;
    let end = Instant::now() + duration;
    while Instant::now() < end {
        cluster.members[0].kill();
        evict(&cluster.members[0].data_dir).context("evicting the data from the page cache")?;
        let before_start = children_cpu_seconds(&[])?;
        cluster.repair().await?;
        let client = cluster.members[0].connect().await?;
        let used = Meter::start(cluster.pids());
        let started = Instant::now();
        for page in &pages {
            read_page(&client, page).await?;
        }
        seconds += started.elapsed().as_secs_f64();
        cpu_seconds += used.cpu_seconds()?;
        cpu_seconds_with_starts += children_cpu_seconds(&cluster.pids())? - before_start;
        count += pages.len() as f64;
    }
    Ok(vec![
        (CPU, cpu_seconds * 1e6 / count),
        ("CPU us per request, with the start", cpu_seconds_with_starts * 1e6 / count),
        (RATE, count / seconds),
    ])
}

pub(super) async fn conflict(cluster: &Cluster, duration: Duration) -> Result<Figures> {
    write_pods(cluster).await?;
    repeat(cluster, 30, duration, async |client: Client, number: usize| {
        let key = pods::key(number % PODS);
        let txn = guarded(key.clone(), 1, operation(put(key, pods::pod(number % PODS, 2))));
        ensure!(!client.txn(&txn).await?.succeeded, "a stale update succeeded");
        Ok(())
    })
    .await
}

pub(super) async fn compare_value(cluster: &Cluster, duration: Duration) -> Result<Figures> {
    fill(&connect(&cluster.members, 6).await?, SMALL_KEYS, 10, pods::tiny, 0).await?;
    repeat(cluster, 100, duration, async |client: Client, number: usize| {
        let key = pods::key(number % SMALL_KEYS);
        let value = pods::tiny(number % SMALL_KEYS, 0);
        let unchanged = pb::Compare {
            key: key.clone(),
            target: compare::CompareTarget::Value.into(),
            target_union: Some(compare::TargetUnion::Value(value.clone())),
            ..Default::default()
        };
        let txn = pb::TxnRequest {
            compare: vec![unchanged],
            success: vec![operation(put(key, value))],
            failure: Vec::new(),
        };
        ensure!(client.txn(&txn).await?.succeeded, "a compare with the stored value failed");
        Ok(())
    })
    .await
}

pub(super) async fn catch_up(cluster: &Cluster, duration: Duration) -> Result<Figures> {
    let start_revision = write_pods(cluster).await?;
    repeat(cluster, 1, duration, async |client: Client, _: usize| {
        let request = pb::WatchCreateRequest { start_revision, prev_kv: true, ..watch_prefix(pods::PREFIX) };
        let mut stream = client.watch(request).await?;
        let mut events = 0;
        while events < PODS {
            let response = receive(&mut stream).await?;
            ensure!(!response.canceled, "the server canceled a watch: {}", response.cancel_reason);
            events += response.events.len();
        }
        Ok(())
    })
    .await
}

pub(super) async fn put_large(cluster: &Cluster, duration: Duration) -> Result<Figures> {
    write_large_values(cluster).await?;
    repeat(cluster, 4, duration, async |client: Client, number: usize| {
        let key = number % LARGE_KEYS;
        client.put(&put(pods::key(key), large_value(key, 2 + (number / LARGE_KEYS) as u64))).await?;
        Ok(())
    })
    .await
}

pub(super) async fn get_large(cluster: &Cluster, duration: Duration) -> Result<Figures> {
    write_large_values(cluster).await?;
    repeat(cluster, 4, duration, async |client: Client, number: usize| {
        let request = pb::RangeRequest { key: pods::key(number % 10), ..Default::default() };
        ensure!(client.range(&request).await?.kvs.len() == 1, "a large value is missing");
        Ok(())
    })
    .await
}

pub(super) async fn churn_watchers(cluster: &Cluster, duration: Duration) -> Result<Figures> {
    let service = |number: usize| format!("/services/{:08}/", number * 7919 % WATCHERS);
    let watcher = cluster.members[0].connect().await?;
    let mut stream = watcher.watch(watch_prefix(&service(0))).await?;
    receive_created(&mut stream).await?;
    for number in 1..WATCHERS {
        stream.create(watch_prefix(&service(number)));
        receive_created(&mut stream).await?;
    }
    let stream = Mutex::new(stream);
    repeat(cluster, 1, duration, async |client: Client, number: usize| {
        let mut stream = stream.lock().await;
        stream.create(watch_prefix(&format!("/sessions/{number:08}/")));
        let id = receive_created(&mut stream).await?;
        client.put(&put(service(number).into(), "v".into())).await?;
        ensure!(receive(&mut stream).await?.events.len() == 1, "a watcher missed its event");
        stream.cancel(id);
        ensure!(receive(&mut stream).await?.canceled, "a watcher was not canceled");
        Ok(())
    })
    .await
}

pub(super) async fn hash(cluster: &Cluster, duration: Duration) -> Result<Figures> {
    write_pods(cluster).await?;
    repeat(cluster, 1, duration, async |client: Client, _: usize| {
        // A new revision keeps a server from returning its previous hash.
        client.put(&put("/filler".into(), "v".into())).await?;
        client.hash_kv(Revision(0)).await?;
        Ok(())
    })
    .await
}

/// Measures [`saturate`] on new connections, once earlier work has settled.
async fn repeat(
    cluster: &Cluster,
    connections: usize,
    duration: Duration,
    request: impl AsyncFn(Client, usize) -> Result<()>,
) -> Result<Figures> {
    let clients = connect(&cluster.members, connections).await?;
    sleep(SETTLE).await;
    say(&format!("  measuring for {duration:.0?}"));
    let used = Meter::start(cluster.pids());
    let started = Instant::now();
    let count = saturate(&clients, duration, request).await? as f64;
    Ok(vec![(CPU, used.cpu_seconds()? * 1e6 / count), (RATE, count / started.elapsed().as_secs_f64())])
}

/// Creates the Pods and updates each once. Returns the revision of the first update.
async fn write_pods(cluster: &Cluster) -> Result<i64> {
    let clients = connect(&cluster.members, 6).await?;
    fill(&clients, PODS, 10, pods::pod, 0).await?;
    fill(&clients, PODS, 10, pods::pod, 1).await?.into_iter().min().context("no Pod was written")
}

async fn write_large_values(cluster: &Cluster) -> Result<()> {
    let clients = connect(&cluster.members, 4).await?;
    for version in 0..2 {
        fill(&clients, LARGE_KEYS, 1, large_value, version).await?;
    }
    Ok(())
}

fn large_value(key: usize, version: u64) -> Bytes {
    let parts = (0..PODS_PER_LARGE_VALUE).map(|part| pods::pod(key * PODS_PER_LARGE_VALUE + part, version));
    parts.collect::<Vec<_>>().concat().into()
}

fn page_requests() -> Vec<pb::RangeRequest> {
    let mut keys: Vec<_> = (0..PODS).map(pods::key).collect();
    keys.sort();
    let page = |key| pb::RangeRequest {
        key,
        range_end: end_of(pods::PREFIX),
        limit: PAGE_SIZE as i64,
        ..Default::default()
    };
    keys.into_iter().step_by(PAGE_SIZE).map(page).collect()
}

async fn read_page(client: &Client, request: &pb::RangeRequest) -> Result<()> {
    let count = client.range(request).await?.kvs.len();
    ensure!(count == PAGE_SIZE, "a page has {count} Pods instead of {PAGE_SIZE}");
    Ok(())
}

/// Drops a file or a directory tree from the page cache.
fn evict(path: &Path) -> std::io::Result<()> {
    if path.is_dir() {
        return std::fs::read_dir(path)?.try_for_each(|entry| evict(&entry?.path()));
    }
    let file = std::fs::File::open(path)?;
    file.sync_all()?;
    rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed)?;
    Ok(())
}
