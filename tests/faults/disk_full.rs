//! Members on a volume that fills up. The volume is a tmpfs in a private mount namespace.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::time::Duration;

use futures::future::join_all;
use kvorum_core::feature::FeatureLevel;
use kvorum_core::verdict::Cause;
use kvorum_proto::kvorumpb::{Tenant, TenantGetRequest, TenantSetRequest};
use kvorum_testkit::call::{range, retry};
use kvorum_testkit::cluster::Cluster;
use kvorum_testkit::context::{TestContext, kvorum_test};
use kvorum_testkit::go_clients::GoClients;
use kvorum_testkit::member::Member;
use kvorum_testkit::process::{self, Process};
use kvorum_testkit::programs::program;
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};

use crate::space::{
    alarms, compact, defragment, delete, disarm, metric, plan, put, put_request, range_request,
};
use crate::testbed::launch;

const LIMIT: Duration = Duration::from_secs(60);
const VALUE_BYTES: usize = 50_000;
const NO_SPACE: &str = "etcdserver: mvcc: database space exceeded";

struct Volume {
    path: PathBuf,
    _namespace: Process,
}

impl Volume {
    /// Starts the cluster with the data directory of member 0 on a volume of 64 MiB.
    async fn start(ctx: &TestContext, cluster: &mut Cluster) -> Volume {
        let script = "mkdir volume && mount -t tmpfs -o size=64m tmpfs volume && mkdir -m 700 volume/data && exec sleep 600";
        let user = (!rustix::process::geteuid().is_root()).then_some("--map-root-user");
        let arguments = user.into_iter().chain(["--mount", "sh", "-c", script]).map(String::from).collect();
        let namespace = Process::start(&launch(ctx, "unshare".into(), arguments));
        let (path, member) = (namespace.proc_dir().join("cwd/volume"), &mut cluster.members[0]);
        member.data_dir = path.join("data");
        until("the tmpfs to be mounted", WAIT_TIMEOUT, async || holds(member.data_dir.exists(), &path)).await;
        member.flags.push(format!("--data-dir={}", member.data_dir.display()));
        cluster.start().await;
        Volume { path, _namespace: namespace }
    }

    /// Fills the volume with a foreign file, except for `free_bytes`.
    fn fill(&self, free_bytes: u64) {
        let mut file = File::create(self.path.join("foreign")).unwrap();
        assert_eq!(io::copy(&mut io::repeat(1), &mut file).unwrap_err().kind(), ErrorKind::StorageFull);
        file.set_len(file.metadata().unwrap().len() - free_bytes).unwrap();
    }

    fn has_ballast(&self) -> bool {
        // The file is empty until its space is allocated.
        fs::metadata(self.path.join("data/ballast")).is_ok_and(|file| file.len() > 0)
    }

    async fn wait_for_ballast(&self) {
        until("the ballast file", WAIT_TIMEOUT, async || holds(self.has_ballast(), "missing")).await;
    }

    fn segment_bytes(&self) -> i64 {
        let files = fs::read_dir(self.path.join("data/member/snap")).unwrap().flatten();
        let segments = files.filter(|file| file.path().extension() == Some("segment".as_ref()));
        segments.flat_map(|file| file.metadata()).map(|file| file.len() as i64).sum()
    }
}

async fn load(member: &Member, keys: usize) {
    for number in 0..keys {
        put(member.client(), number, VALUE_BYTES).await.unwrap();
    }
}

/// Asserts that only this member raises NOSPACE, and that it refuses puts but serves its first keys.
async fn expect_alarm(member: &Member) {
    let (id, client) = (member.id().await, member.client());
    until("the NOSPACE alarm", WAIT_TIMEOUT, async || {
        let raised: Vec<_> = alarms(client).await.iter().map(|alarm| alarm.member_id).collect();
        holds(raised == [id.0], raised)
    })
    .await;
    assert_eq!(put(client, 0, 1).await.unwrap_err().text(), Some(NO_SPACE));
    let values = range(client, &range_request(0, 20)).await.kvs.into_iter().map(|kv| kv.value);
    assert!(values.eq((0..20).map(|number| put_request(number, VALUE_BYTES).value)));
}

/// Follows the runbook, and keeps every tenth key so that all segments must be copied.
async fn recover(member: &Member) {
    let client = member.client();
    for kept in (0..1400).step_by(10) {
        delete(client, kept + 1, kept + 10).await.unwrap();
    }
    compact(client).await;
    defragment(client).await;
    disarm(client).await;
    load(member, 2).await;
    assert_eq!(alarms(client).await, []);
    assert_eq!(range(client, &range_request(10, 11)).await.kvs[0].value, put_request(10, VALUE_BYTES).value);
}

async fn fill_a_follower(ctx: &TestContext, flags: &[&str]) -> (Volume, Cluster) {
    let mut cluster = Cluster::prepare(ctx, plan(3, flags));
    let volume = Volume::start(ctx, &mut cluster).await;
    cluster.move_leader_to(1).await;
    let client = cluster.members[1].client();
    // The writers ignore the alarm, and offer twice the size of the volume.
    let writers = (0..4).map(async |writer| {
        for number in (writer..2800).step_by(4) {
            let result = put(client, number, VALUE_BYTES).await;
            assert!(result.as_ref().err().is_none_or(|error| error.text() == Some(NO_SPACE)), "{result:?}");
            // The follower stays in sync.
            range(cluster.members[0].client(), &range_request(0, 0)).await;
        }
    });
    join_all(writers).await;
    let stored = client.status().await.unwrap().db_size_in_use;
    ctx.note(&format!("NOSPACE at {} MiB of data on 64 MiB", stored >> 20));
    assert!(stored > 16 << 20, "the operator's quota for this volume does not fit");
    expect_alarm(&cluster.members[0]).await;
    cluster.members[0].kill();
    cluster.members[0].start();
    expect_alarm(&cluster.members[0]).await;
    recover(&cluster.members[0]).await;
    cluster.assert_equal_stores().await;
    (volume, cluster)
}

#[test]
fn a_follower_raises_the_alarm_restarts_and_recovers() {
    kvorum_test(LIMIT, async |ctx| {
        let (volume, cluster) = fill_a_follower(ctx, &[]).await;
        let (client, log) = (cluster.members[0].client(), cluster.members[0].log_text());
        assert!(!log.contains("deleted the ballast"), "the reserve was too small");
        assert!(log.contains("finished defragmenting directory"));
        assert_eq!(metric(client, "etcd_disk_backend_defrag_duration_seconds_count").await, 1.0);
        assert_eq!(metric(client, "etcd_disk_defrag_inflight").await, 0.0);
        let (status, on_disk) = (client.status().await.unwrap(), volume.segment_bytes());
        // The last two values may be only in memory.
        for size in [status.db_size, status.db_size_in_use] {
            assert!(size.abs_diff(on_disk) < 3 * VALUE_BYTES as u64, "{on_disk} bytes on disk: {status:?}");
        }
    });
}

#[test]
fn feature_level_0_keeps_space_for_a_full_checkpoint() {
    kvorum_test(LIMIT, async |ctx| {
        let (volume, _cluster) = fill_a_follower(ctx, &["--kvorum-max-feature-level=0"]).await;
        assert!(!volume.has_ballast() && volume.segment_bytes() == 0);
    });
}

#[test]
fn the_ballast_rescues_a_member_whose_volume_is_filled_by_another_file() {
    for is_running in [true, false] {
        kvorum_test(LIMIT, async |ctx| {
            let mut cluster = Cluster::prepare(ctx, plan(1, &[]));
            let volume = Volume::start(ctx, &mut cluster).await;
            volume.wait_for_ballast().await;
            load(&cluster.members[0], 400).await;
            if !is_running {
                cluster.members[0].kill();
            }
            volume.fill(0);
            if !is_running {
                cluster.members[0].start();
            }
            expect_alarm(&cluster.members[0]).await;
            recover(&cluster.members[0]).await;
            assert!(cluster.members[0].log_text().contains("deleted the ballast"));
            fs::remove_file(volume.path.join("foreign")).unwrap();
            volume.wait_for_ballast().await;
        });
    }
}

#[test]
fn the_ballast_makes_room_for_a_recovery_by_hand() {
    kvorum_test(LIMIT, async |ctx| {
        let mut cluster = Cluster::prepare(ctx, plan(3, &[]));
        let volume = Volume::start(ctx, &mut cluster).await;
        let lost = format!("--lost={},{}", cluster.members[1].id().await, cluster.members[2].id().await);
        load(&cluster.members[0], 2).await;
        volume.wait_for_ballast().await;
        cluster.members.iter_mut().for_each(Member::kill);
        volume.fill(0);
        let survivor = &mut cluster.members[0];
        let recover = |words: &[&str]| {
            let mut command = std::process::Command::new(program("kvorumctl"));
            let output =
                command.arg("recover").args(words).arg(&lost).arg(&survivor.data_dir).output().unwrap();
            assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
            output.stdout
        };
        let planned: serde_json::Value = serde_json::from_slice(&recover(&["plan", "-w=json"])).unwrap();
        assert!(volume.has_ballast(), "a plan changes nothing");
        recover(&["apply", "--no-copy", "--plan", planned["plan"].as_str().unwrap()]);
        survivor.start();
        assert_eq!(range(survivor.client(), &range_request(0, 2)).await.kvs.len(), 2);
    });
}

#[test]
fn a_migration_without_space_raises_the_alarm_and_completes_later() {
    kvorum_test(LIMIT, async |ctx| {
        let mut cluster =
            Cluster::prepare(ctx, plan(1, &["--kvorum-max-feature-level=0", "--snapshot-count=230"]));
        let volume = Volume::start(ctx, &mut cluster).await;
        let member = &mut cluster.members[0];
        load(member, 240).await;
        until("a checkpoint", WAIT_TIMEOUT, async || {
            holds(member.log_text().contains("saved snapshot"), "none")
        })
        .await;
        member.stop().await;
        volume.fill(9 << 20);
        member.flags.retain(|flag| !flag.contains("feature-level"));
        member.start();
        member.wait_for_level(FeatureLevel::LATEST).await;
        expect_alarm(member).await;
        assert_eq!(volume.segment_bytes(), 0);
        recover(member).await;
        assert!(volume.segment_bytes() > 0);
    });
}

async fn wait_for_stepped_aside(member: &Member, is_expected: bool) {
    until("the member to step aside or return", WAIT_TIMEOUT, async || {
        let state = member.state().await?;
        holds(state.stepped_aside == is_expected, state)
    })
    .await;
}

#[test]
fn a_leader_whose_volume_another_program_fills_steps_aside_and_returns() {
    kvorum_test(LIMIT, async |ctx| {
        let mut cluster = Cluster::prepare(ctx, plan(3, &[]));
        let volume = Volume::start(ctx, &mut cluster).await;
        volume.wait_for_ballast().await;
        let mut clients = GoClients::start(ctx, &cluster, &cluster.members[0]).await;
        let before = cluster.move_leader_to(0).await;
        volume.fill(0);
        wait_for_stepped_aside(&cluster.members[0], true).await;
        let leader = cluster.next_leader(before, WAIT_TIMEOUT).await.leader;
        // This is far more than the ballast and the WAL's spare files hold.
        load(&cluster.members[leader], 300).await;
        assert_eq!(alarms(cluster.members[leader].client()).await, []);
        let full = &cluster.members[0];
        assert!(full.log_text().contains("write-ahead log is waiting for free space"));
        assert!(!full.client().ready().await.unwrap().healthy);
        until("the stall", WAIT_TIMEOUT, async || full.state().await?.blocked.ok_or_else(String::new)).await;
        clients.assert_served(10).await;
        assert_eq!(full.client().http_get("/livez").await.unwrap().code, 200);
        for command in ["endpoint status", "snapshot save stalled.db"] {
            let arguments =
                command.split(' ').chain(["--endpoints", &full.client_url]).map(String::from).collect();
            let (code, output) =
                process::run(&launch(ctx, program("kvorumctl").into(), arguments), WAIT_TIMEOUT).await;
            assert_eq!(code, Some(0), "{output}");
        }
        let refused = full.client().put(&put_request(0, 1)).await.unwrap_err();
        assert!(refused.to_string().contains("stepped aside"), "{refused}");

        fs::remove_file(volume.path.join("foreign")).unwrap();
        wait_for_stepped_aside(full, false).await;
        cluster.members[0].ready().await;
        cluster.assert_equal_stores().await;
    });
}

#[test]
fn a_member_that_restarts_on_a_full_volume_reports_it_and_returns() {
    kvorum_test(LIMIT, async |ctx| {
        let mut cluster = Cluster::prepare(ctx, plan(3, &[]));
        let volume = Volume::start(ctx, &mut cluster).await;
        volume.wait_for_ballast().await;
        cluster.move_leader_to(1).await;
        volume.fill(0);
        wait_for_stepped_aside(&cluster.members[0], true).await;
        load(&cluster.members[1], 300).await;
        cluster.members[0].kill();
        // This takes any space that the process has held.
        let mut rest = File::create(volume.path.join("rest")).unwrap();
        assert_eq!(io::copy(&mut io::repeat(1), &mut rest).unwrap_err().kind(), ErrorKind::StorageFull);
        cluster.members[0].start();
        until("the member to name its full volume", WAIT_TIMEOUT, async || {
            let state = cluster.members[0].state().await?;
            let causes = state.verdict.unwrap_or_default();
            let has_causes = causes.has(Cause::Starting) && causes.has(Cause::VolumeFull);
            holds(has_causes && state.reason.starts_with("its volume is full"), state)
        })
        .await;

        fs::remove_file(volume.path.join("foreign")).unwrap();
        cluster.members[0].ready().await;
        cluster.assert_equal_stores().await;
    });
}

#[test]
fn the_alarm_of_a_full_volume_clears_itself() {
    kvorum_test(LIMIT, async |ctx| {
        let mut cluster = Cluster::prepare(ctx, plan(1, &[]));
        let volume = Volume::start(ctx, &mut cluster).await;
        let member = &cluster.members[0];
        volume.wait_for_ballast().await;
        load(member, 20).await;
        volume.fill(0);
        expect_alarm(member).await;
        fs::remove_file(volume.path.join("foreign")).unwrap();
        until("the alarm to end", WAIT_TIMEOUT, async || {
            holds(alarms(member.client()).await.is_empty(), "raised")
        })
        .await;
        load(member, 2).await;
    });
}

#[test]
fn a_tenant_whose_quota_exceeds_the_volume_is_refused_alone() {
    fill_a_tenant(1);
}

#[test]
fn a_tenant_is_refused_before_it_fills_the_smaller_volume_of_another_member() {
    fill_a_tenant(3);
}

/// Writes through the last member, while the first has the small volume.
fn fill_a_tenant(members: usize) {
    kvorum_test(LIMIT, async |ctx| {
        let mut cluster = Cluster::prepare(ctx, plan(members, &[]));
        let _volume = Volume::start(ctx, &mut cluster).await;
        let writer = &cluster.members[members - 1];
        writer.wait_for_level(FeatureLevel::LATEST).await;
        let client = writer.client();
        let (prefix, quota_bytes) = (put_request(0, VALUE_BYTES).key.slice(..1), Some(1 << 30));
        let tenant = Some(Tenant { name: "a".into(), prefix, quota_bytes, ..Tenant::default() });
        client.call(&TenantSetRequest { tenant }).await.unwrap();
        let mut stored = 100;
        load(writer, stored).await;
        until("the small volume to count", WAIT_TIMEOUT, async || {
            let status = client.call(&TenantGetRequest { name: "a".into() }).await.unwrap().status.unwrap();
            holds(status.used_percent >= Some(5), status)
        })
        .await;
        let error = loop {
            // The member with the small volume stays in sync.
            range(cluster.members[0].client(), &range_request(0, 0)).await;
            match put(client, stored, VALUE_BYTES).await {
                Ok(_) => stored += 1,
                Err(error) => break error.to_string(),
            }
        };
        assert!(
            error.contains("its share of the fullest member's disk") && stored > 200,
            "{stored}: {error}"
        );
        client.put(&kvorum_testkit::load::put_request("~other", "value")).await.unwrap();
        assert_eq!(alarms(client).await, []);

        delete(client, 0, stored).await.unwrap();
        compact(client).await;
        until("the tenant to resume", WAIT_TIMEOUT, async || {
            put(client, 0, VALUE_BYTES).await.map_err(|error| error.to_string())
        })
        .await;
    });
}

#[test]
fn a_follower_that_cannot_apply_stays_within_its_memory_limit() {
    kvorum_test(2 * LIMIT, async |ctx| {
        let mut cluster = Cluster::prepare(ctx, plan(3, &["--kvorum-memory-limit-bytes=128Mi"]));
        cluster.members[0].flags.push(format!("--wal-dir={}", ctx.dir().join("wal").display()));
        let volume = Volume::start(ctx, &mut cluster).await;
        cluster.move_leader_to(1).await;
        volume.fill(0);
        for (round, puts) in [0..200, 200..220].into_iter().enumerate() {
            let [follower, leader, _] = &mut cluster.members[..] else { unreachable!() };
            if round > 0 {
                follower.kill();
                follower.start();
            }
            for number in puts {
                retry(async || put(leader.client(), number, 1_000_000).await).await.unwrap();
            }
            let committed = leader.client().state().await.unwrap().position.committed;
            until("the follower to learn of the commits", WAIT_TIMEOUT, async || {
                let position = follower.client().state().await.map_err(|error| error.to_string())?.position;
                holds(position.committed >= committed, position)
            })
            .await;
            let used = process::status_field(follower.process().pid().into(), "RssAnon").unwrap() / 1024;
            assert!(used < 128, "the follower uses {used} MiB in round {round}");
        }
    });
}
