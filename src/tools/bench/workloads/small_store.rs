//! The memory of a small store, after both servers have done the same counted work.

use std::time::Duration;

use anyhow::{Error, Result, bail, ensure};
use kvorum_ctl::bench::load::Load;
use kvorum_ctl::bench::operation::Operation;
use kvorum_proto::etcdserverpb as pb;
use tokio::time::sleep;

use super::Share;
use crate::cluster::Cluster;
use crate::figures::Figures;
use crate::pods;
use crate::traffic::{connect, fill, operation, put, range_of, revision};
use crate::usage::anonymous_megabytes;

/// How long a server has to return memory before each figure.
pub(super) const QUIET: Duration = Duration::from_secs(3);
const PUTS: usize = 50_000;
const PUT: Operation = Operation::Put { key_size: 8, value_size: 256, key_space: 100_000, sequential: true };
const CONNECTIONS: usize = 30;
const PODS: usize = 1000;
/// One Pod in this many is updated, as often before each list.
const UPDATE_STRIDE: usize = 5;
const UPDATES_PER_TRANSACTION: usize = 4;
const LISTS: usize = 6;

/// The Pods get a new cluster, which replaces `cluster`.
pub(super) async fn measure(cluster: &mut Cluster, share: Share) -> Result<Figures> {
    let mut figures = Figures::new();
    put_small_values(cluster, share.of(PUTS), 100).await?;
    figures.push(("anonymous MB after puts from 100 clients", quiet_memory(cluster).await?));
    put_small_values(cluster, share.of(PUTS), 1000).await?;
    figures.push(("anonymous MB after as many from 1,000", quiet_memory(cluster).await?));

    cluster.check_running()?;
    *cluster = Cluster::prepare(cluster.spec.clone())?;
    cluster.launch().await?;
    let count = share.of(PODS);
    fill(&connect(&cluster.members, 1).await?, count, 8, pods::pod, 0).await?;
    figures.push(("anonymous MB with only Pods", quiet_memory(cluster).await?));
    update_and_list(cluster, count).await?;
    figures.push(("anonymous MB after their updates and lists", quiet_memory(cluster).await?));
    Ok(figures)
}

async fn quiet_memory(cluster: &Cluster) -> Result<f64> {
    sleep(QUIET).await;
    anonymous_megabytes(&cluster.pids())
}

async fn put_small_values(cluster: &Cluster, total: usize, clients: usize) -> Result<()> {
    let load = Load {
        operation: PUT,
        connections: CONNECTIONS,
        clients,
        total: Some(total),
        at_most: None,
        per_second: 0,
    };
    let report = kvorum_ctl::bench::measure(&load, &cluster.client, &[]).await.map_err(Error::msg)?;
    if let Some(error) = report.first_error {
        bail!("{} of {total} puts failed: {error}", report.errors);
    }
    Ok(())
}

/// After each list, it compacts to the revision of the previous one.
async fn update_and_list(cluster: &Cluster, count: usize) -> Result<()> {
    let client = cluster.members[0].connect().await?;
    let updated: Vec<_> = (0..count).step_by(UPDATE_STRIDE).collect();
    let mut previous = None;
    for list in 0..LISTS {
        for version in (1..=UPDATE_STRIDE).map(|pass| (list * UPDATE_STRIDE + pass) as u64) {
            for batch in updated.chunks(UPDATES_PER_TRANSACTION) {
                let puts = batch.iter().map(|pod| operation(put(pods::key(*pod), pods::pod(*pod, version))));
                client.txn(&pb::TxnRequest { success: puts.collect(), ..Default::default() }).await?;
            }
        }
        let response = client.range(&range_of(pods::PREFIX)).await?;
        ensure!(response.kvs.len() == count, "a list has {} of {count} Pods", response.kvs.len());
        if let Some(revision) = previous.replace(revision(response.header)?) {
            client.compact(&pb::CompactionRequest { revision, physical: false }).await?;
        }
    }
    Ok(())
}
