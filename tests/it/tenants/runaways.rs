//! A runaway reaches its own limits first, and can be repaired. A small voter stops no one.

use futures::future::join_all;
use kvorum_core::feature::FeatureLevel;
use kvorum_testkit::context::kvorum_test;
use kvorum_testkit::wait::holds;
use serde_json::Value;

use super::*;

async fn undo(member: &Member, arguments: &str) -> Result<String, String> {
    let plan = ctl(member, &format!("undo {arguments} --dry-run")).await?;
    ctl(member, &format!("undo {arguments} --confirm={}", plan.split([' ', ':']).nth(1).unwrap())).await
}

#[test]
fn leaked_leases_stop_at_their_allowance_and_root_revokes_them() {
    kvorum_test(LIMIT, async |ctx| {
        let member = &start(ctx, 1, &[]).await.members[0];
        let [root, a, b] = enable_auth(member).await;
        set(&root, "a", 10_000).await;
        let grant = async |client: &Client, id| client.call(&pb::LeaseGrantRequest { ttl: 3600, id }).await;
        for ids in Vec::from_iter(1..=1000).chunks(50) {
            assert!(join_all(ids.iter().map(|id| grant(&a, *id))).await.iter().all(Result::is_ok));
        }
        assert_has(&refusal(grant(&a, 0).await.unwrap_err()), "has 1000 of 1000 leases");
        grant(&b, 5000).await.unwrap();
        for (client, key, lease) in [(&a, "/a/own", 1), (&a, "/a/shared", 2), (&root, "/b/shared", 2)] {
            client.put(&pb::PutRequest { lease, ..put_request(key, "") }).await.unwrap();
        }
        assert_has(&ctl(member, "--user=a:pw tenant leases a").await.unwrap_err(), "permission denied");
        assert_eq!(ctl(member, "--user=root:pw tenant leases a").await.unwrap().lines().count(), 1001);
        let revoked = ctl(member, "--user=root:pw tenant leases a --revoke").await.unwrap();
        assert_has(&revoked, "Revoked leases: 999.");
        assert_has(&revoked, "/b/shared");
        let left = root.call(&pb::LeaseLeasesRequest {}).await.unwrap().leases;
        assert_eq!(Vec::from_iter(left.iter().map(|lease| lease.id)), [2, 5000]);
        grant(&a, 0).await.unwrap();
    });
}

#[test]
fn an_overwrite_loop_is_refused_below_early_compaction() {
    kvorum_test(LIMIT, async |ctx| {
        let flags = [
            "--quota-backend-bytes=3000000",
            "--auto-compaction-retention=8h",
            "--kvorum-auto-compaction-min-retention=1s",
        ];
        let member = &start(ctx, 1, &flags).await.members[0];
        let client = member.client();
        set(client, "a", 1 << 30).await;
        set(client, "b", 1 << 20).await;
        let good = put(client, "/a/0", VALUE_BYTES + 1).await.unwrap();
        assert_has(&fill(client, "/a/", 1).await, "would discard the history of the others");
        assert!((70..=72).contains(&member.state().await.unwrap().limits[0].percent()));
        for _ in 0..2 {
            put(client, "/b/key", 10).await.unwrap();
        }
        let arguments = format!("/a/ --to-revision={good}");
        assert_has(&undo(member, &arguments).await.unwrap_err(), "tenant set a --quota=none");
        ctl(member, "tenant set a --quota=none").await.unwrap();
        undo(member, &arguments).await.unwrap();
    });
}

#[test]
fn undo_deletes_first_in_a_full_tenant_and_advises_only_tenant_set() {
    kvorum_test(LIMIT, async |ctx| {
        let member = &start(ctx, 1, &[]).await.members[0];
        let client = member.client();
        set(client, "a", 500_000).await;
        let arguments =
            format!("/a/ --to-revision={}", put(client, "/a/config", 2 * VALUE_BYTES).await.unwrap());
        delete(client, "/a/").await;
        fill(client, "/a/junk", 1000).await;
        assert_has(&undo(member, &arguments).await.unwrap(), "It deletes first");
        assert_eq!(usage(client, "a").await.keys, 1);

        delete(client, "/a/").await;
        fill(client, "/a/hot", 1).await;
        let error = undo(member, &arguments).await.unwrap_err();
        assert!(!error.contains("kvorumctl compaction"), "{error}");
        ctl(
            member,
            error
                .lines()
                .find(|line| line.contains("tenant set"))
                .unwrap()
                .trim_start_matches("  kvorumctl "),
        )
        .await
        .unwrap();
        undo(member, &arguments).await.unwrap();
    });
}

#[test]
fn undo_knows_the_time_between_a_restore_and_the_first_write() {
    kvorum_test(LIMIT, async |ctx| {
        let source = &start(ctx, 1, &[]).await.members[0];
        let target = &start(ctx, 1, &["--kvorum-standby"]).await.members[0];
        put(source.client(), "/a/key", 1).await.unwrap();
        for (member, verb) in [(source, "save"), (target, "restore")] {
            ctl(member, &format!("backup {verb} --store={}/store", ctx.dir().display())).await.unwrap();
        }
        tokio::time::sleep(Duration::from_millis(1100)).await;
        let time = jiff::Timestamp::now();
        tokio::time::sleep(Duration::from_millis(10)).await;
        delete(target.client(), "/a/").await;
        assert_has(&undo(target, "/a/ --to-time=1h").await.unwrap_err(), "the earliest time");
        assert_has(&undo(target, &format!("/a/ --to-time={time}")).await.unwrap(), "Wrote 1 of 1");
    });
}

#[test]
fn names_stay_as_they_are_and_compaction_by_revision_gets_a_warning() {
    kvorum_test(LIMIT, async |ctx| {
        let member = &start(ctx, 1, &["--auto-compaction-mode=revision", "--auto-compaction-retention=1000"])
            .await
            .members[0];
        assert_has(
            &ctl(member, "tenant set münchen --prefix=/ü/ --quota=1Mi").await.unwrap(),
            "compacts by revision",
        );
        let row: Value =
            serde_json::from_str(&ctl(member, "tenant get münchen -w json").await.unwrap()).unwrap();
        assert_eq!([&row["name"], &row["prefix"]], ["münchen", "/ü/"]);
    });
}

#[test]
fn a_small_voter_steps_aside_still_counts_and_returns_with_more_memory() {
    kvorum_test(LIMIT, async |ctx| {
        let mut cluster = Cluster::prepare(ctx, ClusterConfig::default());
        cluster.members[2].flags.push("--kvorum-memory-limit-bytes=33554432".into());
        cluster.start().await;
        cluster.members[2].wait_for_level(FeatureLevel::LATEST).await;
        cluster.move_leader_to(0).await;
        let client = cluster.members[0].client().clone();
        let grow = async |prefix: &str| {
            for number in 0..12 {
                put(&client, &format!("{prefix}{number}{}", "k".repeat(1 << 20)), 0).await.unwrap();
            }
        };
        grow("first").await;
        until("the status to name the limit", WAIT_TIMEOUT, async || {
            let (Ok(status) | Err(status)) = ctl(&cluster.members[0], "status").await;
            holds(
                status.contains("The memory limit of m2 is 32.0 MiB") && status.contains("stepped aside"),
                status,
            )
        })
        .await;
        set(&client, "a", 1 << 30).await;
        cluster.members[1].kill();
        cluster.members[2].kill();
        cluster.members[2].start();
        until("the member to step aside again", WAIT_TIMEOUT, async || {
            put(&client, "key", 1).await.map_err(|error| error.to_string())?;
            let (Ok(status) | Err(status)) = ctl(&cluster.members[0], "status").await;
            holds(status.contains("stepped aside"), status)
        })
        .await;
        grow("/a/").await;
        assert_no_alarm(&client).await;
        let index = cluster.members[2].state().await.unwrap().limits.pop().unwrap();
        assert!(index.used_bytes < 19 << 20, "{index:?}");
        let (Ok(status) | Err(status)) = ctl(&cluster.members[0], "status").await;
        assert!(!status.contains("Compact"), "the member would not apply a cleanup: {status}");

        cluster.members[2].kill();
        cluster.members[2].flags.pop();
        cluster.members[2].start();
        until("the member to serve", WAIT_TIMEOUT, async || {
            put(cluster.members[2].client(), "key", 1).await.map_err(|error| error.to_string())
        })
        .await;
    });
}
