//! The load that three API servers of a 5,000-node Kubernetes put on their store.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use kvorum_client::Client;
use kvorum_proto::etcdserverpb::{self as pb, compare};
use tokio::sync::Mutex;
use tokio::task::JoinSet;

use crate::pods;
use crate::traffic::{Latencies, at_rate, end_of, fill, operation, put, revision, stop_after};
use crate::wait::{SHORT_TIMEOUT, until};

pub(super) const DURATION: Duration = Duration::from_secs(60);
const LEASES: &str = "/registry/leases/kube-node-lease/";
const BATCH: usize = 10;
/// Kubernetes compacts every five minutes. The run is shorter, so it compacts more often.
const COMPACTIONS_PER_SECOND: f64 = 1.0 / 20.0;

/// The revision of each object, as an API server's cache has it.
type Revisions = Arc<[AtomicI64]>;

pub(super) struct Kubernetes {
    scale: f64,
    pods: Revisions,
    leases: Revisions,
}

impl Kubernetes {
    pub(super) async fn create(clients: &[Client], scale: f64) -> Result<Self> {
        let [pods, nodes] = [150_000.0, 5_000.0].map(|count: f64| (count * scale).ceil() as usize);
        let revisions = fill(clients, pods, BATCH, pods::pod, 0).await?;
        let pods = (0..pods).map(|pod| revisions[pod / BATCH].into()).collect();
        Ok(Self { scale, pods, leases: (0..nodes).map(|_| 0.into()).collect() })
    }

    /// Returns the latencies of Pod updates, Lease updates and list pages, once every watch has seen every update.
    pub(super) async fn run(&self, servers: &[Client], duration: Duration) -> Result<[Latencies; 3]> {
        let (events, mut watches) = watch(servers).await?;
        let stop = stop_after(duration);
        let pods = at_rate(servers, 1000.0 * self.scale, &stop, |client, number| {
            // Upstream's write test also patches a subset: 10,000 Pods.
            let hot = self.pods.len().div_ceil(15);
            let pod = number % hot * 15;
            update(
                client,
                self.pods.clone(),
                pod,
                put(pods::key(pod), pods::pod(pod, 1 + (number / hot) as u64)),
            )
        });
        let leases = at_rate(servers, 500.0 * self.scale, &stop, |client, number| {
            let node = number % self.leases.len();
            let value = pods::small(node, number as u64).slice(1500..);
            update(client, self.leases.clone(), node, put(format!("{LEASES}node-{node}").into(), value))
        });
        let cursor = Arc::new(Mutex::new(Bytes::from(pods::PREFIX)));
        let pages = at_rate(servers, self.scale, &stop, |client, _| list_page(client, cursor.clone()));
        let previous = Arc::new(AtomicI64::new(0));
        let compactions =
            at_rate(servers, COMPACTIONS_PER_SECOND, &stop, |client, _| compact(client, previous.clone()));
        let (pods, leases, pages, _) = tokio::try_join!(pods, leases, pages, compactions)?;
        let expected = servers.len() * (pods.count() + leases.count());
        if let Some(ended) = watches.try_join_next() {
            ended?.context("a watch failed")?;
        }
        until("the watches", SHORT_TIMEOUT, async || {
            let seen = events.load(Relaxed);
            ensure!(seen == expected, "they delivered {seen} of {expected} events");
            Ok(())
        })
        .await?;
        Ok([pods, leases, pages])
    }
}

/// Watches both resources at each server, with previous values. Returns the number of events so far.
async fn watch(servers: &[Client]) -> Result<(Arc<AtomicUsize>, JoinSet<Result<()>>)> {
    let (events, mut tasks) = (Arc::new(AtomicUsize::new(0)), JoinSet::new());
    for (server, prefix) in servers.iter().flat_map(|server| [(server, pods::PREFIX), (server, LEASES)]) {
        // A follower may not have applied the whole initial load yet.
        server.value(prefix.to_owned()).await?;
        let request = pb::WatchCreateRequest {
            key: prefix.into(),
            range_end: end_of(prefix),
            prev_kv: true,
            ..Default::default()
        };
        let (mut stream, events) = (server.watch(request).await?, events.clone());
        let first = stream.next().await.transpose()?;
        ensure!(first.is_some_and(|response| response.created), "the server refused a watch on {prefix}");
        tasks.spawn(async move {
            while let Some(response) = stream.next().await {
                events.fetch_add(response?.events.len(), Relaxed);
            }
            anyhow::Ok(())
        });
    }
    Ok((events, tasks))
}

async fn update(client: Client, revisions: Revisions, index: usize, put: pb::PutRequest) -> Result<()> {
    let unchanged = pb::Compare {
        key: put.key.clone(),
        target: compare::CompareTarget::Mod.into(),
        target_union: Some(compare::TargetUnion::ModRevision(revisions[index].load(Relaxed))),
        ..Default::default()
    };
    let txn = pb::TxnRequest { compare: vec![unchanged], success: vec![operation(put)], failure: Vec::new() };
    let response = client.txn(&txn).await?;
    ensure!(
        response.succeeded,
        "an update was overtaken by the next one; lower --scale (KVORUM_WORKLOAD_SCALE)"
    );
    revisions[index].store(revision(response.header)?, Relaxed);
    Ok(())
}

async fn list_page(client: Client, cursor: Arc<Mutex<Bytes>>) -> Result<()> {
    let mut key = cursor.lock().await;
    let request = pb::RangeRequest {
        key: key.clone(),
        range_end: end_of(pods::PREFIX),
        limit: 500,
        ..Default::default()
    };
    let page = client.range(&request).await?;
    *key = page
        .kvs
        .last()
        .filter(|_| page.more)
        .map_or(pods::PREFIX.into(), |last| [&last.key[..], b"\0"].concat().into());
    Ok(())
}

/// Compacts to the revision of the previous call.
async fn compact(client: Client, previous: Arc<AtomicI64>) -> Result<()> {
    let revision = previous.swap(revision(client.status().await?.header)?, Relaxed);
    if revision > 0 {
        client.compact(&pb::CompactionRequest { revision, physical: false }).await?;
    }
    Ok(())
}
