//! Three members with 256 MiB each hold far more data than that. At most four copies of it are on disk at once.

use std::fs;
use std::time::{Duration, Instant};

use futures::future::join_all;
use kvorum::client::{Client, Code, Error, Role};
use kvorum::proto::etcdserverpb::{self as pb, kv_client::KvClient};
use kvorum::proto::mvccpb::KeyValue;
use kvorum::types::Revision;
use kvorum_testkit::call::{add_member, promote_member, range, remove_member, retry};
use kvorum_testkit::cluster::Cluster;
use kvorum_testkit::context::{TestContext, kvorum_test};
use kvorum_testkit::member::{Member, TIMEOUTS};
use kvorum_testkit::process::run;
use kvorum_testkit::programs::program;
use kvorum_testkit::wait::{holds, until};
use tokio::time::sleep;

use super::cgroup::Cgroup;
use super::{confine, prepare};
use crate::space::{BULK_TIMEOUT, plan, put, put_request, range_request};
use crate::testbed::launch;

const LIMIT_BYTES: u64 = 256 << 20;
const VALUE_BYTES: usize = 10_000;
const WRITERS: usize = 96;
const FLAGS: &[&str] = &["--quota-backend-bytes=17179869184"];

#[test]
fn data_larger_than_memory_is_served_replicated_and_restored() {
    let megabytes = std::env::var("KVORUM_TEST_DATA_MB").map_or(Ok(4000), |text| text.parse::<usize>());
    let keys = megabytes.expect("KVORUM_TEST_DATA_MB is a number") * 1_000_000 / VALUE_BYTES;
    kvorum_test(BULK_TIMEOUT, async |ctx| {
        let (mut cgroups, mut cluster) = prepare(ctx, plan(3, FLAGS), LIMIT_BYTES);
        cluster.start().await;
        let started = Instant::now();
        let done = |phase| ctx.note(&format!("{phase} {keys} keys, at {:.0?}", started.elapsed()));
        load_and_read(&cluster, keys, &done).await;
        let hash = hash(&cluster.members[0]).await;

        replace_member(ctx, &mut cluster, &mut cgroups).await;
        for member in &cluster.members {
            assert_eq!(self::hash(member).await, hash, "{}", member.name);
        }
        done("replaced a member with");

        // The snapshot file is larger than the data, so one member's copy goes first.
        cluster.move_leader_to(0).await;
        discard(cluster.members.remove(2));
        let endpoint = format!("--endpoints={}", cluster.members[0].client_url);
        snapshot_command(ctx, "save", vec![endpoint]).await;
        cluster.members.drain(..).for_each(discard);
        done("saved");

        let (_cgroups, mut restored) = prepare(ctx, plan(1, FLAGS), LIMIT_BYTES);
        restore(ctx, &mut restored.members[0]).await;
        assert_eq!(self::hash(&restored.members[0]).await, hash);
        done("restored");
    });
}

/// A watcher is stalled the whole time, and must then receive every event.
async fn load_and_read(cluster: &Cluster, keys: usize, done: &impl Fn(&'static str)) {
    let (member, pb::RangeRequest { key, range_end, .. }) = (&cluster.members[0], range_request(0, keys));
    let watcher = Client::connect([&member.client_url], TIMEOUTS).unwrap();
    let request = pb::WatchCreateRequest { key, range_end, start_revision: 2, ..Default::default() };
    let mut stalled = watcher.watch(request).await.unwrap();
    let writers = (0..WRITERS).map(async |writer| {
        for number in (writer..keys).step_by(WRITERS) {
            put(cluster.members[writer % 3].client(), number, VALUE_BYTES).await.unwrap();
        }
    });
    join_all(writers).await;
    done("loaded");

    let reads = async {
        tokio::join!(
            scan_pages(member, keys),
            scan_stream(member, keys, None),
            read_large_ranges(member, keys)
        )
    };
    let slow_reader = async {
        loop {
            scan_stream(member, keys, Some(Duration::from_secs(1))).await;
        }
    };
    tokio::select! {
        _ = reads => done("scanned"),
        () = slow_reader => {}
    }

    let (mut revision, last) = (1, member.status().await.unwrap().header.unwrap().revision);
    while revision < last {
        for event in stalled.next().await.expect("the watch is open").unwrap().events {
            revision += 1;
            assert_eq!(event.kv.map(|kv| (kv.mod_revision, kv.value.len())), Some((revision, VALUE_BYTES)));
        }
    }
    done("watched");
}

/// Asserts that `kvs` are consecutive from key `first`. Returns the number of the next key.
fn verify(first: usize, kvs: &[KeyValue]) -> usize {
    for (number, kv) in (first..).zip(kvs) {
        let expected = put_request(number, VALUE_BYTES);
        assert!(kv.key == expected.key && kv.value == expected.value, "key {number} differs");
    }
    first + kvs.len()
}

async fn scan_pages(member: &Member, keys: usize) {
    let mut next = 0;
    while next < keys {
        let page =
            range(member.client(), &pb::RangeRequest { limit: 500, ..range_request(next, keys) }).await;
        next = verify(next, &page.kvs);
        assert_eq!(page.more, next < keys);
    }
}

async fn scan_stream(member: &Member, keys: usize, pause: Option<Duration>) {
    let mut kv =
        KvClient::connect(member.client_url.clone()).await.unwrap().max_decoding_message_size(usize::MAX);
    let (mut stream, mut next) = (kv.range_stream(range_request(0, keys)).await.unwrap().into_inner(), 0);
    while let Some(chunk) = stream.message().await.unwrap() {
        next = verify(next, &chunk.range_response.unwrap().kvs);
        if let Some(pause) = pause {
            sleep(pause).await;
        }
    }
    assert_eq!(next, keys);
}

/// Reads 32 ranges of 20 MB at once, and one that is larger than the limit. Only the last may be refused.
async fn read_large_ranges(member: &Member, keys: usize) {
    let read = async |first: usize, count: usize| {
        let client = Client::connect([&member.client_url], TIMEOUTS)?.with_call_timeout(BULK_TIMEOUT);
        let end = keys.min(first + count);
        let response = retry(async || client.range(&range_request(first, end)).await).await?;
        assert_eq!(verify(first, &response.kvs), end);
        Ok::<_, Error>(())
    };
    join_all((0..32).map(async |reader| read(reader * keys / 32, 2000).await.unwrap())).await;
    let result = read(0, 30_000).await;
    assert!(
        matches!(result, Ok(()) | Err(Error::Answered { code: Code::ResourceExhausted, .. })),
        "{result:?}"
    );
}

async fn hash(member: &Member) -> u32 {
    range(member.client(), &range_request(0, 0)).await;
    member.client().clone().with_call_timeout(BULK_TIMEOUT).hash_kv(Revision(0)).await.unwrap().hash
}

fn discard(mut member: Member) {
    member.kill();
    member.wipe();
}

async fn replace_member<'a>(ctx: &'a TestContext, cluster: &mut Cluster, cgroups: &mut Vec<Cgroup<'a>>) {
    let client = cluster.members[0].client().clone();
    remove_member(&client, cluster.members[2].id().await).await;
    discard(cluster.members.remove(2));
    let member = cluster.prepare_joining();
    cgroups.push(confine(ctx, member, LIMIT_BYTES));
    let id = add_member(&client, &member.peer_url, Role::Learner).await;
    let index = client.status().await.unwrap().raft_applied_index;
    member.start();
    wait_for_index(member, index).await;
    promote_member(&client, id).await;
    member.ready().await;
}

async fn wait_for_index(member: &mut Member, index: u64) {
    until("the member to catch up", BULK_TIMEOUT, async || {
        assert!(member.is_running(), "{} has exited", member.name);
        sleep(Duration::from_millis(200)).await;
        let applied = member.status().await.map_err(|error| error.to_string())?.raft_applied_index;
        holds(applied >= index, applied)
    })
    .await;
}

async fn restore(ctx: &TestContext, member: &mut Member) {
    let flags = vec![
        format!("--data-dir={}", member.data_dir.display()),
        format!("--name={}", member.name),
        format!("--initial-cluster={}={}", member.name, member.peer_url),
        format!("--initial-advertise-peer-urls={}", member.peer_url),
    ];
    snapshot_command(ctx, "restore", flags).await;
    fs::remove_file(ctx.dir().join("snapshot.db")).unwrap();
    member.start();
    wait_for_index(member, 1).await;
}

/// Runs `kvorumctl snapshot` under the members' limit.
async fn snapshot_command(ctx: &TestContext, command: &str, flags: Vec<String>) {
    let cgroup = Cgroup::new(ctx, &format!("snapshot {command}"), LIMIT_BYTES);
    let arguments = ["snapshot", command, "snapshot.db"].map(String::from).into_iter().chain(flags);
    let mut launch = launch(ctx, program("kvorumctl").into(), arguments.collect());
    cgroup.wrap(&mut launch.program, &mut launch.arguments);
    let (code, output) = run(&launch, BULK_TIMEOUT).await;
    assert_eq!(code, Some(0), "{output}");
}
