//! Measures a member's return and its replacement, on two versions of each Pod.
//!
//! After each measurement, every Pod is read from the members that received data.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use kvorum_proto::etcdserverpb as pb;
use tokio::time::sleep;

use super::{Contender, MEMBERS, Results, cost};
use crate::cluster::{Cluster, Member, replace};
use crate::figures::Figures;
use crate::pods;
use crate::traffic::{end_of, put, wait_until_serving};

/// With a short log, a member that was down needs a snapshot, as it does in a busy cluster.
const SHORT_LOG: [&str; 2] = ["--snapshot-count=200", "--snapshot-catchup-entries=50"];
/// Enough entries for two checkpoints.
const PURGING_PUTS: usize = 500;
/// Lets earlier work end. etcd also refuses a new member until the others have been connected for five seconds.
pub(super) const QUIET_TIME: Duration = Duration::from_secs(6);
const LOADED_VERSION: u64 = 1;
/// One Pod in this many changes while the member is down.
const CHANGE_STRIDE: usize = 50;
const PAGE_SIZE: usize = 500;

pub(super) async fn measure(contender: &Contender<'_>) -> Result<Results> {
    let mut cluster = Cluster::start(contender.spec(Duration::ZERO, &SHORT_LOG)).await?;
    let outcome = maintain(contender, &mut cluster).await;
    cluster.finish(outcome, contender.flags.keep)
}

async fn maintain(contender: &Contender<'_>, cluster: &mut Cluster) -> Result<Results> {
    for version in 0..=LOADED_VERSION {
        contender.write_pods(cluster, version).await?;
    }
    sleep(QUIET_TIME).await;
    Ok(vec![
        contender.report("a member returns after 2% changed", bring_back(cluster, contender.pods).await)?,
        contender.report("replace a member", replace_follower(cluster, contender.pods).await)?,
    ])
}

async fn bring_back(cluster: &mut Cluster, count: usize) -> Result<Figures> {
    let leader = cluster.leadership().await?.leader;
    let (client, follower) = (cluster.members[leader].connect().await?, (leader + 1) % MEMBERS);
    cluster.members[follower].kill();
    for pod in (0..count).step_by(CHANGE_STRIDE) {
        client.put(&put(pods::key(pod), changed_pod(pod))).await?;
    }
    // The second round purges what the leader kept while it still expected the follower.
    for _ in 0..2 {
        for _ in 0..PURGING_PUTS {
            client.put(&put("/filler".into(), "v".into())).await?;
        }
        sleep(QUIET_TIME).await;
    }
    let cost = cost::measure(cluster, async |cluster| {
        cluster.members[follower].start()?;
        wait_until_serving(&mut cluster.members[follower]).await
    })
    .await?;
    let member = &cluster.members[follower];
    check_values(member, count, changed_pod).await?;
    ensure!(
        member.has_received_snapshot().await?,
        "{} caught up from the log instead of a snapshot",
        member.name
    );
    Ok(cost.with_traffic())
}

async fn replace_follower(cluster: &mut Cluster, count: usize) -> Result<Figures> {
    let follower = (cluster.leadership().await?.leader + 1) % MEMBERS;
    replace::remove_member(cluster, follower).await?.close()?;
    sleep(QUIET_TIME).await;
    // A new member of etcd can idle for seconds between its promotion and its first read, which would flatter Kvorum.
    let cost = cost::measure(cluster, async |cluster| replace::add_member(cluster).await.map(drop)).await?;
    wait_until_serving(&mut cluster.members[MEMBERS - 1]).await?;
    check_values(&cluster.members[MEMBERS - 1], count, changed_pod).await?;
    Ok(cost.with_traffic())
}

fn changed_pod(pod: usize) -> Bytes {
    pods::pod(pod, LOADED_VERSION + u64::from(pod.is_multiple_of(CHANGE_STRIDE)))
}

/// Fails unless the member has the keys of `count` Pods, each with its `value`.
pub(super) async fn check_values(
    member: &Member,
    count: usize,
    value: impl Fn(usize) -> Bytes,
) -> Result<()> {
    let client = member.connect().await?;
    let mut expected: Vec<_> = (0..count).map(|pod| (pods::key(pod), pod)).collect();
    expected.sort();
    let mut next = Bytes::from(pods::PREFIX);
    for (number, page) in (1..).zip(expected.chunks(PAGE_SIZE)) {
        // With a limit instead of an end, etcd would count all remaining keys for each page.
        let range_end = expected.get(number * PAGE_SIZE).map_or(end_of(pods::PREFIX), |(key, _)| key.clone());
        let key = std::mem::replace(&mut next, range_end.clone());
        let request = pb::RangeRequest { key, range_end, ..Default::default() };
        let found = client.range(&request).await.context("reading the Pods back")?.kvs;
        let expected = page.iter().map(|(key, pod)| (key.clone(), value(*pod)));
        let is_equal = found.into_iter().map(|pair| (pair.key, pair.value)).eq(expected);
        ensure!(is_equal, "{} has wrong Pods from {:?} on", member.name, request.key);
    }
    Ok(())
}
