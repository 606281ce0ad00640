//! Real members send each other only the stored bytes that they lack.

use std::fs;
use std::path::Path;
use std::time::Duration;

use kvorum::client::Role;
use kvorum_testkit::call::{add_member, remove_member};
use kvorum_testkit::cluster::{Cluster, ClusterConfig};
use kvorum_testkit::context::{TestContext, kvorum_test};
use kvorum_testkit::edit;
use kvorum_testkit::member::Member;
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

const LIMIT: Duration = Duration::from_secs(180);
const KEYS: u64 = 60;
/// It shrinks to about a third.
const VALUE_BYTES: u64 = 50_000;
const STORED_BYTES: u64 = KEYS * VALUE_BYTES / 3;

fn value(seed: u64) -> String {
    let mut random = StdRng::seed_from_u64(seed);
    (0..VALUE_BYTES).map(|_| random.random_range('a'..='d')).collect()
}

async fn cluster(ctx: &TestContext, flags: &[&str]) -> Cluster {
    let flags =
        ["--snapshot-count=10", "--snapshot-catchup-entries=2"].iter().chain(flags).map(ToString::to_string);
    let mut cluster =
        Cluster::start_new(ctx, ClusterConfig { flags: flags.collect(), ..ClusterConfig::steady() }).await;
    for member in &cluster.members {
        member.history().await;
    }
    cluster.move_leader_to(0).await;
    for key in 0..KEYS {
        cluster.put(&key.to_string(), &value(key)).await;
    }
    for member in &cluster.members {
        pass_checkpoints(&cluster, member).await;
    }
    cluster
}

/// Writes until the member's checkpoint has all earlier writes.
async fn pass_checkpoints(cluster: &Cluster, member: &Member) {
    let count = || member.log_text().matches("saved snapshot").count();
    let wanted = count() + 3;
    while count() < wanted {
        cluster.put("filler", "").await;
    }
}

/// Returns a field of the report of the member's last transfer.
fn reported(member: &Member, field: &str) -> u64 {
    let log = member.log_text();
    let line =
        log.lines().rfind(|line| line.contains("received data files")).expect("the member got no snapshot");
    let (_, rest) = line.split_once("data files").and_then(|(_, fields)| fields.split_once(field)).unwrap();
    rest.split(|c: char| !c.is_ascii_digit()).find_map(|digits| digits.parse().ok()).unwrap()
}

/// Replaces the last member, and returns the old one. The new one is not started.
async fn replace(cluster: &mut Cluster, seed: Option<&Path>) -> Member {
    let (client, id) = (cluster.members[0].client().clone(), cluster.members[2].id().await);
    let mut old = cluster.members.remove(2);
    old.kill();
    remove_member(&client, id).await;
    let new = cluster.prepare_joining();
    new.flags.extend(seed.map(|seed| format!("--kvorum-seed-dir={}", seed.display())));
    add_member(&client, &new.peer_url, Role::Voter).await;
    old
}

#[test]
fn peers_get_compressed_entries_and_a_returning_member_only_the_changes() {
    kvorum_test(LIMIT, async |ctx| {
        let mut cluster = cluster(ctx, &[]).await;
        let metrics = cluster.members[1].client().http_get("/metrics").await.unwrap();
        let text = metrics.text();
        let lines = text.lines().filter(|line| line.starts_with("etcd_network_peer_received_bytes_total"));
        let received: u64 = lines.map(|line| line.rsplit(' ').next().unwrap().parse::<u64>().unwrap()).sum();
        assert!((STORED_BYTES / 2..2 * STORED_BYTES).contains(&received), "{received}");

        cluster.members[2].kill();
        cluster.put("0", &value(KEYS)).await;
        until("a purged log", WAIT_TIMEOUT, async || {
            pass_checkpoints(&cluster, &cluster.members[0]).await;
            let metrics = cluster.members[0].client().http_get("/metrics").await.unwrap();
            let has_failed =
                |line: &str| line.starts_with("etcd_network_snapshot_send_failures") && !line.ends_with(" 0");
            holds(metrics.text().lines().any(has_failed), "no snapshot is due")
        })
        .await;
        cluster.start().await;
        cluster.assert_equal_stores().await;
        assert!(reported(&cluster.members[2], "received") < STORED_BYTES / 5);
        assert!(reported(&cluster.members[2], "reused") > STORED_BYTES / 2);
    });
}

#[test]
fn a_replacement_copies_from_a_seed_only_of_its_own_epoch() {
    kvorum_test(LIMIT, async |ctx| {
        let mut cluster = cluster(ctx, &[]).await;
        let (seed, old_id) = (cluster.members[2].data_dir.clone(), cluster.members[2].id().await);
        let _old = replace(&mut cluster, Some(&seed)).await;
        let before = edit::checksums(&seed);
        cluster.start().await;
        cluster.assert_equal_stores().await;
        assert!(reported(&cluster.members[2], "received") < STORED_BYTES / 5);
        assert_ne!(cluster.members[2].id().await, old_id);
        assert_eq!(edit::checksums(&seed), before);

        let path = seed.join("member/identity.json");
        let mut identity: serde_json::Value = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
        identity["epoch"] = "1-abcdef12".into();
        fs::write(path, identity.to_string()).unwrap();
        let _old = replace(&mut cluster, Some(&seed)).await;
        cluster.start().await;
        cluster.assert_equal_stores().await;
        assert!(cluster.members[2].log_text().contains("it belongs to epoch"));
        assert!(reported(&cluster.members[2], "received") > STORED_BYTES / 2);
    });
}

#[test]
fn a_slow_transfer_continues_from_the_next_leader() {
    kvorum_test(LIMIT, async |ctx| {
        let mut cluster = cluster(ctx, &["--kvorum-transfer-bytes-per-second=100000"]).await;
        let _old = replace(&mut cluster, None).await;
        cluster.members[2].start();
        until("the first blocks", WAIT_TIMEOUT, async || {
            let files = fs::read_dir(cluster.members[2].data_dir.join("member/snap")).into_iter().flatten();
            let bytes: u64 = files.flat_map(|file| file?.metadata()).map(|file| file.len()).sum();
            holds(bytes > STORED_BYTES / 4, bytes)
        })
        .await;
        cluster.members[0].kill();
        cluster.start().await;
        cluster.assert_equal_stores().await;
        assert!(reported(&cluster.members[2], "reused") > STORED_BYTES / 8);
    });
}
