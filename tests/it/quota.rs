//! The space quota: when the key space is full, and how room is made. Ours alone: etcd may carry out a write that
//! it refuses, when the room went while the write was under way.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use kvorum::client::{Client, Error};
use kvorum::proto::etcdserverpb as pb;
use kvorum::types::MemberId;
use kvorum_testkit::call::{is_transient, range, retry};
use kvorum_testkit::cluster::{Cluster, ClusterConfig};
use kvorum_testkit::context::kvorum_test;
use kvorum_testkit::process::status_field;
use kvorum_testkit::programs::program;
use kvorum_testkit::tools::tool;
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};

use crate::http::COMPACTED;

const FULL: &str = "etcdserver: mvcc: database space exceeded";
/// Three of them share a chunk of the store.
const VALUE_BYTES: usize = 40_000;
const QUOTA_BYTES: usize = 2_000_000;

async fn put(client: &Client, key: &str, value: Vec<u8>) -> Result<i64, Error> {
    let request = pb::PutRequest { key: key.to_owned().into(), value: value.into(), ..Default::default() };
    Ok(client.put(&request).await?.header.unwrap_or_default().revision)
}

/// Writes until the answer is no, and gives the last revision that was written.
async fn fill(client: &Client) -> i64 {
    let mut last = 0;
    for number in 0..2 * QUOTA_BYTES / VALUE_BYTES {
        match put(client, &format!("fill/{number}"), vec![b'x'; VALUE_BYTES]).await {
            Ok(revision) => last = revision,
            // It may have been written all the same.
            Err(error) if is_transient(&error) => {
                let read = range(client, &crate::range_request("fill/0")).await;
                last = read.header.unwrap_or_default().revision;
            }
            Err(error) => {
                assert_eq!(error.text(), Some(FULL), "put {number}");
                return last;
            }
        }
    }
    panic!("twice the quota was written");
}

#[test]
fn a_full_key_space_raises_an_alarm_and_refuses_writes_until_room_is_made() {
    kvorum_test(Duration::from_secs(60), async |ctx| {
        let flags = vec![format!("--quota-backend-bytes={QUOTA_BYTES}")];
        let cluster = Cluster::start_new(ctx, ClusterConfig { flags, ..ClusterConfig::default() }).await;
        let (full, other) = (cluster.members[0].client(), cluster.members[1].client());
        let last = fill(full).await;

        let alarms = retry(async || other.alarms().await).await.expect("alarms are listed").alarms;
        let id = cluster.members[0].id().await;
        let told: Vec<_> = alarms.iter().map(|alarm| (MemberId(alarm.member_id), alarm.alarm())).collect();
        assert_eq!(told, [(id, pb::AlarmType::Nospace)]);
        let refused = retry(async || put(other, "small", b"v".to_vec()).await).await;
        let refused = refused.expect_err("every member refuses");
        assert_eq!(refused.text(), Some(FULL));
        let health = other.http_get("/health").await.expect("/health answers");
        let unhealthy = r#"{"health":"false","reason":"ALARM NOSPACE"}"#;
        assert_eq!((health.code, health.text().trim_end()), (503, unhealthy));
        for format in ["simple", "json", "fields"] {
            let told = [tool("etcdctl"), program("kvorumctl").into()]
                .map(|program| listed(&program, &cluster.members[1].client_url, format));
            assert_eq!(told[0], told[1], "{format}");
        }
        // Reads go on.
        range(other, &crate::range_request("fill/0")).await;

        make_room(full, "fill/", last).await;
        retry(async || put(full, "small", b"v".to_vec()).await).await.expect("there is room again");
        let written = range(full, &crate::range_request("small")).await.kvs[0].create_revision;
        assert_eq!(written, last + 2, "nothing that was refused took effect");
        let last = fill(full).await;
        // One of three is no reason to write the others anew, and is room all the same.
        make_room(full, "fill/9", last).await;
        let again = retry(async || put(full, "fill/9", vec![b'x'; VALUE_BYTES]).await).await;
        again.expect("there is room for one");
    });
}

/// What a client program tells of the alarms. Go's puts one space or two between the fields, by its build.
fn listed(program: &Path, endpoint: &str, format: &str) -> String {
    let line = ["--endpoints", endpoint, "alarm", "list", "--write-out", format];
    let output = Command::new(program).args(line).output().expect("it runs");
    assert!(output.status.success(), "{output:?}");
    String::from_utf8_lossy(&output.stdout).replace("  ", " ")
}

/// The way out that etcd's manual tells: delete, compact, defragment, disarm.
async fn make_room(client: &Client, prefix: &str, last: i64) {
    free_space(client, prefix, last).await;
    disarm(client).await;
}

async fn free_space(client: &Client, prefix: &str, last: i64) {
    let prefix = crate::prefix_request(prefix);
    let all = pb::DeleteRangeRequest { key: prefix.key, range_end: prefix.range_end, prev_kv: false };
    retry(async || client.delete_range(&all).await).await.expect("a delete needs no room");
    let compact = pb::CompactionRequest { revision: last + 1, physical: true };
    let compacted = retry(async || client.compact(&compact).await).await;
    // The second time, when the first had no answer.
    let is_done = compacted.as_ref().err().is_none_or(|error| error.text() == Some(COMPACTED));
    assert!(is_done, "a compaction needs no room: {compacted:?}");
    retry(async || client.defragment().await).await.expect("defragmented");
}

async fn disarm(client: &Client) {
    for alarm in retry(async || client.alarms().await).await.expect("alarms are listed").alarms {
        retry(async || client.disarm(&alarm).await).await.expect("disarmed");
    }
}

#[test]
fn refused_puts_share_their_checks_and_the_first_put_after_a_disarm_passes() {
    kvorum_test(Duration::from_secs(120), async |ctx| {
        let flags = vec![format!("--quota-backend-bytes={QUOTA_BYTES}")];
        let cluster = Cluster::start_new(ctx, ClusterConfig { flags, ..ClusterConfig::default() }).await;
        let client = cluster.members[0].client();
        let last = fill(client).await;
        free_space(client, "fill/", last).await;

        let put_small = async || retry(async || put(client, "small", Vec::new()).await).await;
        for _ in 0..3 {
            for result in futures::future::join_all((0..1000).map(|_| put_small())).await {
                assert_eq!(result.unwrap_err().text(), Some(FULL));
            }
            // An idle thread of the blocking pool lives for some seconds.
            let threads = status_field(cluster.members[0].process().pid().into(), "Threads").unwrap();
            assert!(threads <= 64, "{threads} threads");
        }

        disarm(cluster.members[1].client()).await;
        put_small().await.expect("the alarm is over");
    });
}

#[test]
fn a_member_above_its_own_quota_raises_the_alarm_for_writes_through_another() {
    kvorum_test(Duration::from_secs(60), async |ctx| {
        let mut cluster = Cluster::prepare(ctx, ClusterConfig { members: 2, ..ClusterConfig::default() });
        cluster.members[0].flags.push(format!("--quota-backend-bytes={VALUE_BYTES}"));
        cluster.start().await;
        let (small, client) = (cluster.members[0].id().await, cluster.members[1].client());
        put(client, "large", vec![b'x'; 2 * VALUE_BYTES]).await.unwrap();
        until("the alarm", WAIT_TIMEOUT, async || {
            let list = client.call(&pb::AlarmRequest::default()).await.map_err(|error| error.to_string())?;
            holds(list.alarms.iter().map(|alarm| alarm.member_id).eq([small.0]), list)
        })
        .await;
        assert_eq!(put(client, "more", Vec::new()).await.unwrap_err().text(), Some(FULL));
    });
}
