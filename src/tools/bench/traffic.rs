//! Sends requests: at a fixed rate whatever the responses take, or as fast as the cluster stores them.

use std::cell::Cell;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use futures::future::try_join_all;
use futures::{StreamExt, TryStreamExt, stream};
use kvorum_client::{Client, WatchStream};
use kvorum_proto::etcdserverpb::{self as pb, compare};
use tokio::task::JoinSet;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::cluster::Member;
use crate::pods;
use crate::wait::{OPERATION_TIMEOUT, RETRY_PAUSE, until, within};

/// Puts per second.
pub(crate) const LIGHT_RATE: f64 = 200.0;
/// etcd can hold a read that came too early until its request timeout.
const PROBE_TIMEOUT: Duration = Duration::from_millis(500);

/// The latencies of requests that all succeeded, in ascending order.
pub(crate) struct Latencies(Vec<Duration>);

impl Latencies {
    pub(crate) fn count(&self) -> usize {
        self.0.len()
    }

    /// Returns NaN if there was no request.
    pub(crate) fn millis(&self, quantile: f64) -> f64 {
        let rank = (self.0.len().saturating_sub(1) as f64 * quantile) as usize;
        self.0.get(rank).map_or(f64::NAN, |latency| latency.as_secs_f64() * 1e3)
    }
}

/// Returns clients with one connection each, spread over the members.
pub(crate) async fn connect(members: &[Member], count: usize) -> Result<Vec<Client>> {
    let mut clients = Vec::new();
    for member in members.iter().cycle().take(count) {
        clients.push(member.connect().await?);
    }
    Ok(clients)
}

/// Starts `per_second` requests a second until `stop`, each at the next client. Fails if one fails.
pub(crate) async fn at_rate<C: Clone, F>(
    clients: &[C],
    per_second: f64,
    stop: &CancellationToken,
    mut request: impl FnMut(C, usize) -> F,
) -> Result<Latencies>
where
    F: Future<Output = Result<()>> + Send + 'static,
{
    let (mut ticks, mut running) =
        (tokio::time::interval(Duration::from_secs(1).div_f64(per_second)), JoinSet::new());
    for (number, client) in clients.iter().cycle().enumerate() {
        if stop.run_until_cancelled(ticks.tick()).await.is_none() {
            break;
        }
        let request = request(client.clone(), number);
        running.spawn(async move {
            let started = Instant::now();
            request.await.map(|()| started.elapsed())
        });
    }
    let latencies: Result<Vec<_>> = running.join_all().await.into_iter().collect();
    let mut latencies = latencies.context("a request under load failed")?;
    latencies.sort();
    Ok(Latencies(latencies))
}

/// Keeps one request in flight on each client for `duration`, and sends at least one. Each request gets the next
/// number. Returns how many were sent.
pub(crate) async fn saturate<C: Clone>(
    clients: &[C],
    duration: Duration,
    request: impl AsyncFn(C, usize) -> Result<()>,
) -> Result<usize> {
    let sent = Cell::new(0_usize);
    let started = Instant::now();
    let work = async |client: &C| {
        while sent.get() == 0 || started.elapsed() < duration {
            request(client.clone(), sent.replace(sent.get() + 1)).await?;
        }
        anyhow::Ok(())
    };
    try_join_all(clients.iter().map(work)).await?;
    Ok(sent.get())
}

pub(crate) fn stop_after(duration: Duration) -> CancellationToken {
    let stop = CancellationToken::new();
    let timer = stop.clone();
    tokio::spawn(async move {
        sleep(duration).await;
        timer.cancel();
    });
    stop
}

/// Puts 200 values of 2 kB a second, to 1,000 keys.
pub(crate) async fn light_load(clients: &[Client], stop: &CancellationToken) -> Result<Latencies> {
    at_rate(clients, LIGHT_RATE, stop, |client, number| {
        let (key, version) = (number % 1000, (number / 1000) as u64);
        let request = put(format!("/light/{key}").into(), pods::small(key, version));
        async move { client.put(&request).await.map(drop).map_err(Into::into) }
    })
    .await
}

/// Writes one version of `count` Pods, `batch` to a transaction. Returns the revision of each transaction.
pub(crate) async fn fill(
    clients: &[Client],
    count: usize,
    batch: usize,
    values: impl Fn(usize, u64) -> Bytes,
    version: u64,
) -> Result<Vec<i64>> {
    let write = async |(first, client): (usize, &Client)| {
        let puts =
            (first..count.min(first + batch)).map(|pod| operation(put(pods::key(pod), values(pod, version))));
        let txn = pb::TxnRequest { success: puts.collect(), ..Default::default() };
        revision(client.txn(&txn).await.context("a write of the initial load failed")?.header)
    };
    stream::iter((0..count).step_by(batch).zip(clients.iter().cycle()))
        .map(write)
        .buffered(clients.len())
        .try_collect()
        .await
}

pub(crate) fn put(key: Bytes, value: Bytes) -> pb::PutRequest {
    pb::PutRequest { key, value, ..Default::default() }
}

pub(crate) fn operation(put: pb::PutRequest) -> pb::RequestOp {
    pb::RequestOp { request: Some(pb::request_op::Request::RequestPut(put)) }
}

pub(crate) fn read_operation(range: pb::RangeRequest) -> pb::RequestOp {
    pb::RequestOp { request: Some(pb::request_op::Request::RequestRange(range)) }
}

pub(crate) fn delete_operation(key: Bytes) -> pb::RequestOp {
    let delete = pb::DeleteRangeRequest { key, ..Default::default() };
    pb::RequestOp { request: Some(pb::request_op::Request::RequestDeleteRange(delete)) }
}

/// Returns kube-apiserver's transaction, which writes if the key is still at `last_revision`, and otherwise reads it.
pub(crate) fn guarded(key: Bytes, last_revision: i64, write: pb::RequestOp) -> pb::TxnRequest {
    let unchanged = pb::Compare {
        key: key.clone(),
        target: compare::CompareTarget::Mod.into(),
        target_union: Some(compare::TargetUnion::ModRevision(last_revision)),
        ..Default::default()
    };
    pb::TxnRequest {
        compare: vec![unchanged],
        success: vec![write],
        failure: vec![read_operation(pb::RangeRequest { key, ..Default::default() })],
    }
}

/// Returns the number of keys under `prefix`, which ends in a slash.
pub(crate) async fn count_keys(client: &Client, prefix: &str) -> Result<usize> {
    let request = pb::RangeRequest { count_only: true, ..range_of(prefix) };
    Ok(usize::try_from(client.range(&request).await?.count)?)
}

pub(crate) fn range_of(prefix: &str) -> pb::RangeRequest {
    pb::RangeRequest { key: prefix.to_owned().into(), range_end: end_of(prefix), ..Default::default() }
}

pub(crate) fn revision(header: Option<pb::ResponseHeader>) -> Result<i64> {
    Ok(header.context("the response has no header")?.revision)
}

/// Returns the end of the range of keys under `prefix`, which ends in a slash.
pub(crate) fn end_of(prefix: &str) -> Bytes {
    format!("{}0", prefix.trim_end_matches('/')).into()
}

pub(crate) fn watch_prefix(prefix: &str) -> pb::WatchCreateRequest {
    pb::WatchCreateRequest { key: prefix.to_owned().into(), range_end: end_of(prefix), ..Default::default() }
}

pub(crate) async fn receive(stream: &mut WatchStream) -> Result<pb::WatchResponse> {
    Ok(stream.next().await.context("the watch stream ended")??)
}

/// Returns the ID of the new watcher.
pub(crate) async fn receive_created(stream: &mut WatchStream) -> Result<i64> {
    let response = receive(stream).await?;
    ensure!(response.created && !response.canceled, "the server refused a watch: {}", response.cancel_reason);
    Ok(response.watch_id)
}

/// Waits for a linearizable read. Each attempt has a new connection, so that no client backoff is part of a result.
pub(crate) async fn wait_until_serving(member: &mut Member) -> Result<()> {
    let request = pb::RangeRequest { key: pods::key(0), ..Default::default() };
    until("a linearizable read", OPERATION_TIMEOUT, async || {
        // A member that has exited ends the wait, and the check below reports it.
        if member.check_running().is_err() {
            return Ok(());
        }
        let read = within(PROBE_TIMEOUT, async { Ok(member.connect().await?.range(&request).await?) }).await;
        if read.is_err() {
            sleep(RETRY_PAUSE).await;
        }
        read.map(drop)
    })
    .await?;
    member.check_running()
}
