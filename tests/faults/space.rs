//! Client operations that fill and free a member's space.

use std::sync::LazyLock;
use std::time::Duration;

use kvorum::client::{Client, Error};
use kvorum::proto::etcdserverpb as pb;
use kvorum_testkit::call::{range, retry};
use kvorum_testkit::cluster::ClusterConfig;
use kvorum_testkit::programs::program;
use kvorum_testkit::tools::Server;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

/// The time for a call that reads or writes all data.
pub(crate) const BULK_TIMEOUT: Duration = Duration::from_secs(1200);

pub(crate) fn plan(members: usize, flags: &[&str]) -> ClusterConfig {
    let server = Server { path: program("kvorum").into(), is_kvorum: true };
    ClusterConfig {
        server,
        members,
        flags: flags.iter().map(ToString::to_string).collect(),
        ..ClusterConfig::default()
    }
}

/// The value is incompressible, so that it fills a disk, and at most 1 MiB long.
pub(crate) fn put_request(number: usize, value_bytes: usize) -> pb::PutRequest {
    static NOISE: LazyLock<Vec<u8>> = LazyLock::new(|| {
        let mut noise = vec![0; 2 << 20];
        StdRng::seed_from_u64(1).fill(&mut noise[..]);
        noise
    });
    let (key, value) = (format!("key/{number:012}"), NOISE[number % (1 << 20)..][..value_bytes].to_vec());
    pb::PutRequest { key: key.into(), value: value.into(), ..Default::default() }
}

pub(crate) fn range_request(from: usize, to: usize) -> pb::RangeRequest {
    pb::RangeRequest {
        key: put_request(from, 0).key,
        range_end: put_request(to, 0).key,
        ..Default::default()
    }
}

pub(crate) async fn put(client: &Client, number: usize, value_bytes: usize) -> Result<(), Error> {
    let request = put_request(number, value_bytes);
    retry(async || client.put(&request).await).await.map(drop)
}

pub(crate) async fn delete(client: &Client, from: usize, to: usize) -> Result<(), Error> {
    let pb::RangeRequest { key, range_end, .. } = range_request(from, to);
    let request = pb::DeleteRangeRequest { key, range_end, prev_kv: false };
    retry(async || client.delete_range(&request).await).await.map(drop)
}

pub(crate) async fn compact(client: &Client) {
    let revision = range(client, &range_request(0, 0)).await.header.unwrap().revision;
    client.compact(&pb::CompactionRequest { revision, physical: true }).await.expect("compact");
}

/// Defragments a member after it has applied all earlier writes.
pub(crate) async fn defragment(client: &Client) {
    range(client, &range_request(0, 0)).await;
    client.defragment().await.expect("defragment");
}

pub(crate) async fn alarms(client: &Client) -> Vec<pb::AlarmMember> {
    retry(async || client.alarms().await).await.expect("list the alarms").alarms
}

pub(crate) async fn disarm(client: &Client) {
    for alarm in alarms(client).await {
        retry(async || client.disarm(&alarm).await).await.expect("disarm");
    }
}

pub(crate) async fn metric(client: &Client, name: &str) -> f64 {
    let page = client.http_get("/metrics").await.expect("get /metrics");
    let value = page.text().lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok());
    value.unwrap_or_else(|| panic!("no metric {name}"))
}
