//! What a member gives back during a long pause, and what its next requests then cost.
//!
//! The clusters of all servers and rounds share one pause. Only one of them is under load at a time.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use tokio::time::sleep;

use super::small_store::QUIET;
use super::{Flags, ROW_TIMEOUT, Row, Share, spec};
use crate::cluster::Cluster;
use crate::figures::{Figures, compare};
use crate::output::say;
use crate::pods;
use crate::traffic::{connect, fill, put, range_of};
use crate::usage::{ThreadMeter, anonymous_megabytes};
use crate::wait::within;

/// All Pods together fit into Kvorum's cache of values.
const LISTED_PODS: usize = 3000;
const UPDATED_PODS: usize = 500;
/// The updated Pods are not listed, so that neither measurement fills a cache for the other.
const UPDATED_PREFIX: &str = "/updated";

const BEFORE: [&str; 4] =
    ["list before, ms", "list before, CPU ms", "update before, ms", "update before, CPU us"];
const AFTER: [&str; 4] = ["list after, ms", "list after, CPU ms", "update after, ms", "update after, CPU us"];

/// Runs all turns, and returns the row's lines of the table.
pub(super) async fn run(flags: &Flags, row: Row, share: Share, pause: Duration) -> Result<String> {
    let (_, title, _) = row;
    let names = flags.comparison.names();
    let mut columns = vec![Figures::new(); names.len()];
    let mut waiting = Vec::new();
    for (column, server) in flags.comparison.turns() {
        let cluster = Cluster::start(spec(flags, server, row)).await?;
        match within(ROW_TIMEOUT, before(&cluster, share)).await {
            Ok(figures) => columns[column].extend(figures),
            Err(error) => return cluster.finish(Err(error), flags.keep).context(names[column]),
        }
        waiting.push((column, cluster));
    }
    say(&format!("pause: waiting for {pause:.0?}"));
    sleep(pause).await;
    for (column, cluster) in waiting {
        let outcome = within(ROW_TIMEOUT, after(&cluster, share)).await;
        columns[column].extend(cluster.finish(outcome, flags.keep).context(names[column])?);
    }
    Ok(compare(title, &names, &columns))
}

async fn before(cluster: &Cluster, share: Share) -> Result<Figures> {
    let clients = connect(&cluster.members, 6).await?;
    for version in 0..2 {
        fill(&clients, share.of(LISTED_PODS), 10, pods::pod, version).await?;
    }
    drop(clients);
    // The first pass creates the updated Pods, and fills the caches.
    list_and_update(cluster, share, 0).await?;
    sleep(QUIET).await;
    let mut figures: Figures = BEFORE.into_iter().zip(list_and_update(cluster, share, 1).await?).collect();
    sleep(QUIET).await;
    figures.push(("anonymous MB before", anonymous_megabytes(&cluster.pids())?));
    Ok(figures)
}

async fn after(cluster: &Cluster, share: Share) -> Result<Figures> {
    let mut figures = vec![("anonymous MB after", anonymous_megabytes(&cluster.pids())?)];
    figures.extend(AFTER.into_iter().zip(list_and_update(cluster, share, 2).await?));
    Ok(figures)
}

/// Returns the values of the metrics in [`BEFORE`] or [`AFTER`]. Those of an update are means.
async fn list_and_update(cluster: &Cluster, share: Share, version: u64) -> Result<[f64; 4]> {
    let client = cluster.members[0].connect().await?;
    let used = ThreadMeter::start(cluster.pids());
    let started = Instant::now();
    let mut pages = client.pages(range_of(pods::PREFIX));
    let mut listed = 0;
    while let Some(page) = pages.next().await? {
        listed += page.kvs.len();
    }
    let list_seconds = started.elapsed().as_secs_f64();
    let list_cpu_seconds = used.cpu_seconds();
    ensure!(listed == share.of(LISTED_PODS), "a list has {listed} of {} Pods", share.of(LISTED_PODS));

    let update = |pod: usize| put(format!("{UPDATED_PREFIX}/{pod}").into(), pods::pod(listed + pod, version));
    let updates: Vec<_> = (0..share.of(UPDATED_PODS)).map(update).collect();
    let used = ThreadMeter::start(cluster.pids());
    let started = Instant::now();
    for request in &updates {
        client.put(request).await?;
    }
    let count = updates.len() as f64;
    let update_seconds = started.elapsed().as_secs_f64() / count;
    Ok([list_seconds * 1e3, list_cpu_seconds * 1e3, update_seconds * 1e3, used.cpu_seconds() * 1e6 / count])
}
