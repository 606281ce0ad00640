//! Real members find damage in their files and repair it, without a membership change.

use std::fs;
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::time::Duration;

use kvorum::proto::etcdserverpb as pb;
use kvorum_client::{RepairState, Role, ServerState};
use kvorum_core::feature::FeatureLevel;
use kvorum_testkit::call::{add_member, range, remove_member};
use kvorum_testkit::cluster::{Cluster, ClusterConfig};
use kvorum_testkit::context::{TestContext, kvorum_test};
use kvorum_testkit::edit;
use kvorum_testkit::load::put_request;
use kvorum_testkit::member::Member;
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};

use crate::range_request;

const LIMIT: Duration = Duration::from_secs(180);
const VALUES: [&str; 3] = ["the first canary", "the second canary", "the third canary"];
const SCRUB: &str = "--kvorum-scrub-bytes-per-second=1000000000";
const NO_SCRUB: &str = "--kvorum-scrub-bytes-per-second=0";

/// Returns a cluster in whose checkpoints each of `VALUES` is stored under its own text.
async fn cluster(ctx: &TestContext, members: usize, scrub: &str) -> Cluster {
    let flags = ["--snapshot-count=10", "--snapshot-catchup-entries=2", scrub].map(String::from).into();
    let cluster = Cluster::start_new(ctx, ClusterConfig { members, flags, ..ClusterConfig::default() }).await;
    cluster.members[0].wait_for_level(FeatureLevel::LATEST).await;
    for (key, value) in VALUES.iter().enumerate() {
        cluster.put(&key.to_string(), value).await;
    }
    for member in &cluster.members {
        until("a checkpoint", WAIT_TIMEOUT, async || {
            cluster.put("filler", "").await;
            holds(edit::segment_with(&member.data_dir, VALUES[2]).is_some(), "none")
        })
        .await;
    }
    cluster
}

fn damage_value(member: &Member, value: &str) {
    edit::flip(&edit::segment_with(&member.data_dir, value).unwrap(), value);
}

async fn repair_of(member: &Member, is_expected: impl Fn(&RepairState) -> bool) -> RepairState {
    until(&format!("the repair of {}", member.name), WAIT_TIMEOUT, async || {
        let repair = member.state().await?.repair.unwrap_or_default();
        holds(is_expected(&repair), &repair).map(|()| repair)
    })
    .await
}

async fn repaired(member: &Member, repairs: u64) -> String {
    repair_of(member, |repair| repair.repairs >= repairs && repair.damage.is_empty()).await.last_repaired
}

/// Restarts all members, so that the values come from their files.
async fn assert_intact(cluster: &mut Cluster) {
    cluster.members.iter_mut().for_each(Member::kill);
    cluster.start().await;
    for member in &cluster.members {
        for (key, value) in VALUES.iter().enumerate() {
            assert_eq!(range(member.client(), &range_request(&key.to_string())).await.kvs[0].value, value);
        }
        assert_eq!(member.state().await.unwrap().repair, None);
    }
    cluster.assert_equal_stores().await;
}

#[test]
fn the_scrub_repairs_a_different_value_on_each_member() {
    kvorum_test(LIMIT, async |ctx| {
        let mut cluster = cluster(ctx, 3, SCRUB).await;
        cluster.members.iter().zip(VALUES).for_each(|(member, value)| damage_value(member, value));
        for member in &cluster.members {
            assert!(repaired(member, 1).await.contains(".segment: checksum mismatch"));
            let metrics = member.client().http_get("/metrics").await.unwrap();
            assert!(metrics.text().contains("kvorum_storage_repairs_total{kind=\"segment\"} 1\n"));
        }
        assert_intact(&mut cluster).await;
    });
}

#[test]
fn the_scrub_repairs_a_lost_segment_a_checkpoint_and_the_wal() {
    kvorum_test(LIMIT, async |ctx| {
        let mut cluster = cluster(ctx, 3, SCRUB).await;
        let [first, second, third] = &cluster.members[..] else { unreachable!() };
        fs::remove_file(edit::segment_with(&first.data_dir, VALUES[0]).unwrap()).unwrap();
        edit::damage_log(&third.data_dir, VALUES[0]);
        until("a damaged checkpoint to be found", WAIT_TIMEOUT, async || {
            // A later checkpoint may replace the damaged one before the scrub reads it.
            let newest = edit::checkpoint_with(&second.data_dir, "KVORUMCP");
            newest.inspect(|newest| edit::flip(newest, "KVORUMCP"));
            second.state().await?.repair.ok_or_else(String::new)
        })
        .await;
        assert!(repaired(first, 1).await.ends_with("the file is missing"));
        assert!(repaired(third, 1).await.starts_with("WAL segment"));
        until("an intact checkpoint", WAIT_TIMEOUT, async || {
            holds(edit::checkpoint_with(&second.data_dir, "KVORUMCP").is_some(), "none")
        })
        .await;
        assert!(repaired(second, 1).await.starts_with("checkpoint"));
        assert_intact(&mut cluster).await;
    });
}

#[test]
fn a_write_that_needs_a_damaged_value_waits_for_the_repair_and_the_leader_hands_over() {
    kvorum_test(LIMIT, async |ctx| {
        let mut cluster = cluster(ctx, 3, NO_SCRUB).await;
        let leader = cluster.leadership().await.leader;
        let member = &cluster.members[leader];
        damage_value(member, VALUES[0]);
        let write = pb::PutRequest { prev_kv: true, ignore_value: true, ..put_request("0", "") };
        assert_eq!(member.client().put(&write).await.unwrap().prev_kv.unwrap().value, VALUES[0]);
        repaired(member, 1).await;
        assert!(member.log_text().contains("storage is damaged, full or stalled; giving up leadership"));
        assert_intact(&mut cluster).await;
    });
}

#[test]
fn a_damaged_leader_does_not_stop_a_replacement() {
    kvorum_test(LIMIT, async |ctx| {
        let mut cluster = cluster(ctx, 3, NO_SCRUB).await;
        cluster.move_leader_to(0).await;
        damage_value(&cluster.members[0], VALUES[1]);
        let client = cluster.members[1].client().clone();
        let old = cluster.members[2].id().await;
        cluster.members.remove(2).kill();
        remove_member(&client, old).await;
        add_member(&client, &cluster.prepare_joining().peer_url, Role::Voter).await;
        cluster.start().await;
        repaired(&cluster.members[0], 1).await;
        assert_intact(&mut cluster).await;
    });
}

#[test]
fn a_member_that_cannot_load_its_checkpoint_fetches_one_and_keeps_its_id() {
    kvorum_test(LIMIT, async |ctx| {
        let mut cluster = cluster(ctx, 3, NO_SCRUB).await;
        let id = cluster.members[0].id().await;
        for extension in ["checkpoint", "segment"] {
            let member = &mut cluster.members[0];
            member.stop().await;
            let files = edit::snap_files(&member.data_dir, extension);
            files.iter().for_each(|file| fs::write(file, "damaged").unwrap());
            member.start();
            member.ready().await;
            assert!(repaired(member, 1).await.contains(extension));
            assert_eq!(member.id().await, id);
        }
        assert_intact(&mut cluster).await;
    });
}

#[test]
fn a_missing_segment_is_written_again_without_waiting_for_the_scrub() {
    kvorum_test(LIMIT, async |ctx| {
        let mut cluster = cluster(ctx, 1, "--kvorum-scrub-bytes-per-second=1").await;
        let member = &cluster.members[0];
        fs::remove_file(edit::segment_with(&member.data_dir, VALUES[0]).unwrap()).unwrap();
        assert!(repaired(member, 1).await.contains("the file is missing"));
        assert_intact(&mut cluster).await;
    });
}

#[test]
fn a_list_that_has_begun_waits_for_the_repair() {
    kvorum_test(LIMIT, async |ctx| {
        let cluster = cluster(ctx, 3, NO_SCRUB).await;
        cluster.put("0-large", &"v".repeat(300_000)).await;
        let member = &cluster.members[0];
        damage_value(member, VALUES[2]);
        let request = pb::RangeRequest { range_end: "3".into(), ..range_request("0") };
        let listed = member.client().range(&request).await.unwrap();
        assert_eq!(listed.kvs[3].value, VALUES[2]);
        repaired(member, 1).await;
    });
}

#[test]
fn a_sole_member_reports_a_damaged_value_and_serves_the_rest() {
    kvorum_test(LIMIT, async |ctx| {
        let mut cluster = cluster(ctx, 1, SCRUB).await;
        let member = &cluster.members[0];
        damage_value(member, VALUES[0]);
        repair_of(member, |repair| repair.damage.contains("checksum mismatch")).await;
        let refused = member.client().range(&range_request("0")).await.unwrap_err();
        assert_eq!(refused.text(), Some("etcdserver: cannot read a value from this member's disk"));
        assert_eq!(range(member.client(), &range_request("1")).await.kvs[0].value, VALUES[1]);

        // The damage ends with the last revision that has the value.
        let revision = cluster.put("0", VALUES[0]).await;
        member.client().compact(&pb::CompactionRequest { revision, physical: true }).await.unwrap();
        repaired(member, 1).await;
        assert_intact(&mut cluster).await;
    });
}

#[test]
fn a_value_that_no_member_has_costs_only_its_key() {
    kvorum_test(LIMIT, async |ctx| {
        for size in [1, 3] {
            let mut cluster = cluster(ctx, size, NO_SCRUB).await;
            cluster.members.iter().for_each(|member| damage_value(member, VALUES[0]));
            let client = cluster.members[0].client();
            let refused =
                client.put(&pb::PutRequest { ignore_value: true, ..put_request("0", "") }).await.unwrap_err();
            assert!(refused.to_string().contains(r#"the value of "0""#), "{refused}");
            let delete = pb::DeleteRangeRequest { key: "0".into(), prev_kv: true, ..Default::default() };
            let applied = client.delete_range(&delete).await.unwrap_err();
            assert!(applied.to_string().contains("the write was applied"), "{applied}");

            cluster.members.iter_mut().for_each(Member::kill);
            cluster.start().await;
            assert_eq!(range(&cluster.client(), &range_request("0")).await.count, 0);
            assert_eq!(range(&cluster.client(), &range_request("1")).await.kvs[0].value, VALUES[1]);
            cluster.put("0", "new").await;
        }
    });
}

#[test]
fn a_large_delete_names_its_revision_before_it_sends_a_part_of_a_damaged_response() {
    kvorum_test(LIMIT, async |ctx| {
        let cluster = cluster(ctx, 1, NO_SCRUB).await;
        let member = &cluster.members[0];
        cluster.put("!first", &"large ".repeat(200_000)).await;
        damage_value(member, VALUES[2]);
        let revision = cluster.put("!second", &"large ".repeat(200_000)).await + 1;

        let mut etcdctl = Command::new(kvorum_testkit::tools::tool("etcdctl"));
        etcdctl.args(["--endpoints", &member.client_url, "del", "--prev-kv", "!", "3"]);
        let error = String::from_utf8(etcdctl.output().unwrap().stderr).unwrap();
        assert!(
            error.contains(&format!("the write was applied at revision {revision}, but a value")),
            "{error}"
        );
    });
}

#[test]
fn a_committed_write_waits_for_its_value_until_a_recovery_drops_it() {
    kvorum_test(LIMIT, async |ctx| {
        let mut cluster = cluster(ctx, 1, NO_SCRUB).await;
        cluster.members[0].stop().await;
        cluster.start().await;
        until("the value to leave the WAL", WAIT_TIMEOUT, async || {
            cluster.put("filler", "").await;
            holds(!edit::is_in_log(&cluster.members[0].data_dir, VALUES[0]), "it is there")
        })
        .await;
        let member = &mut cluster.members[0];
        member.stop().await;
        member.flags.push("--snapshot-count=1000".into());
        member.start();
        member.ready().await;
        member.client().put(&pb::PutRequest { ignore_value: true, ..put_request("0", "") }).await.unwrap();
        member.kill();
        damage_value(member, VALUES[0]);
        member.start();
        until("the advice", WAIT_TIMEOUT, async || {
            holds(member.log_text().contains("run kvorumctl recover plan"), "none")
        })
        .await;
        member.stop().await;
        let plan = crate::recovery::by_hand(member);
        assert!(plan.contains("a recovery drops entries"), "{plan}");
        cluster.start().await;
        assert_eq!(range(&cluster.client(), &range_request("1")).await.kvs[0].value, VALUES[1]);
    });
}

/// A lease on a file makes every other process wait when it opens the file, as a slow disk would.
#[test]
fn probes_get_a_response_while_a_start_waits_for_the_disk() {
    const HOLD_LEASE: &str = r#"$| = 1; $SIG{IO} = sub { print "opened\n" }; open(F, "+<", $ARGV[0]) or die $!;
        fcntl(F, 1024, 1) or die $!; print "held\n"; <STDIN>"#;
    kvorum_test(LIMIT, async |ctx| {
        let mut cluster = cluster(ctx, 1, NO_SCRUB).await;
        let member = &mut cluster.members[0];
        let segment = edit::segment_with(&member.data_dir, VALUES[0]).unwrap();
        for file in [segment, edit::log(&member.data_dir)] {
            member.stop().await;
            let mut perl = Command::new("perl");
            perl.args(["-e", HOLD_LEASE]).arg(file).stdin(Stdio::piped()).stdout(Stdio::piped());
            let mut holder = perl.spawn().unwrap();
            let mut lines = BufReader::new(holder.stdout.take().unwrap()).lines().map(Result::unwrap);
            assert_eq!(lines.next().unwrap(), "held");
            member.start();
            assert_eq!(lines.next().unwrap(), "opened");
            assert_eq!(member.client().http_get("/livez").await.unwrap().code, 200);
            assert_eq!(member.state().await.unwrap().state, ServerState::Starting);
            // Waiting closes its input, which ends the lease.
            holder.wait().unwrap();
            member.ready().await;
        }
    });
}
