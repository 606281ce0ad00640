//! The space check and the rescue file.

use std::os::unix::fs::MetadataExt;

use kvorum::proto::etcdserverpb::PutRequest;
use kvorum_proto::kvorumpb::{Tenant, TenantSetRequest};
use kvorum_testkit::cluster::{Cluster, ClusterConfig};
use kvorum_testkit::context::kvorum_test;
use kvorum_testkit::programs::program;
use kvorum_testkit::tools::etcd;
use kvorum_testkit::wait::{holds, until};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::super::fixture::{compact, delete, prepare, put, source, start};
use super::{Ctl, LIMIT, contents, on_both, set, values};
use crate::tool::assert_contains;

#[test]
fn an_undo_that_does_not_fit_is_refused_and_its_advice_works() {
    on_both(&["--quota-backend-bytes=6000000"], async |ctx, member| {
        let ctl = Ctl::without_store(ctx, &member);
        let mut used = 0;
        for index in 0.. {
            put(&member, &format!("a/{}", index % 20), 100_000).await;
            used = member.client().status().await.unwrap().db_size.max(used + 100_000);
            if used > 4_200_000 {
                break;
            }
        }
        let good = set(&member, "b", "1").await;
        let expected = values(&member).await;
        delete(&member, "a/", "a0").await;
        let line = format!("undo a/ --to-revision={good} --command-timeout=30s");
        assert_contains(&ctl.text(&format!("{line} --dry-run")).await, &["MiB of the space quota"]);
        let confirm = ctl.plan(&line).await;
        assert!(ctl.rescue_files().is_empty(), "a dry run leaves no values behind");
        ctl.fails(&format!("{confirm} --rescue-dir=/dev/null/missing"), "Do not compact").await;
        let refusal = ctl.try_json(&confirm).await.unwrap_err();
        set(&member, "b", "1").await;
        assert_eq!(contents(&member).await, "b=1");
        ctl.follow(&refusal).await;

        let file = ctl.rescue_files().remove(0);
        assert!(file.metadata().unwrap().mode() & 0o777 == 0o600 && refusal.contains(file.to_str().unwrap()));
        ctl.fails(&line, &format!("--confirm {}", confirm.rsplit('=').next().unwrap())).await;
        let intact = std::fs::read_to_string(&file).unwrap();
        for damaged in [&intact[..intact.len() / 2], &intact.replacen("\"value\":\"", "\"value\":\"AAAA", 1)]
        {
            std::fs::write(&file, damaged).unwrap();
            ctl.fails(&confirm, "cannot read the rescue file").await;
        }
        std::fs::write(&file, intact).unwrap();
        ctl.json(&confirm).await;
        assert!(values(&member).await == expected && !file.exists());
    });
}

#[test]
fn a_member_outside_the_endpoints_is_checked_or_else_named() {
    for is_etcd in [false, true] {
        kvorum_test(LIMIT, async |ctx| {
            let server = if is_etcd { etcd() } else { ctx.server.clone() };
            let mut cluster =
                Cluster::prepare(ctx, ClusterConfig { server, members: 3, ..ClusterConfig::default() });
            cluster.members[2].flags.push("--quota-backend-bytes=900000".into());
            cluster.start().await;
            cluster.move_leader_to(0).await;
            let ctl = Ctl::without_store(ctx, &cluster.members[0]);
            put(&cluster.members[0], "a/1", 500_000).await;
            assert_eq!(values(&cluster.members[2]).await.len(), 1);
            let confirm = ctl.plan("undo a/ --dest-prefix=b/").await;
            ctl.fails(&confirm, &format!("free at {}", cluster.members[2].client_url)).await;

            cluster.members[2].kill();
            wait_for_unchecked(&ctl, 1).await;
            let result = ctl.json(&confirm).await;
            assert_eq!(result["result"]["written"], 1);
            for field in ["spaceUnchecked", "warnings"] {
                assert_contains(&result[field].to_string(), &[cluster.members[2].name.as_str()]);
            }
        });
    }
}

/// Waits until the peers' reports have arrived or expired, so that `count` members are unchecked.
async fn wait_for_unchecked(ctl: &Ctl<'_>, count: usize) {
    until("the reports of free space", LIMIT, async || {
        let plan = ctl.try_json("undo a/ --dest-prefix=probe/ --dry-run").await?;
        holds(plan["spaceUnchecked"].as_array().unwrap().len() == count, &plan)
    })
    .await;
}

#[test]
fn an_unchecked_voter_blocks_a_large_plan() {
    for is_etcd in [false, true] {
        kvorum_test(LIMIT, async |ctx| {
            let server = if is_etcd { etcd() } else { ctx.server.clone() };
            let mut cluster =
                Cluster::prepare(ctx, ClusterConfig { server, members: 3, ..ClusterConfig::default() });
            cluster.start().await;
            cluster.move_leader_to(0).await;
            cluster.members[2].kill();
            let member = &cluster.members[0];
            let ctl = Ctl::without_store(ctx, member);
            put(member, "a/1", 900_000).await;
            put(member, "a/2", 900_000).await;
            wait_for_unchecked(&ctl, 1).await;
            let confirm = ctl.plan("undo a/ --dest-prefix=b/").await;
            let output = ctl.try_json(&confirm).await.unwrap_err();
            let (_, refusal) = output.split_once("nothing was written").expect(&output);
            assert_contains(refusal, &[cluster.members[2].name.as_str(), "--skip-space-check"]);
            assert_eq!((values(member).await.len(), ctl.rescue_files().len()), (2, 1));
            assert_eq!(ctl.json(&format!("{confirm} --skip-space-check")).await["result"]["written"], 2);
        });
    }
}

#[test]
fn an_unreachable_voter_is_checked_through_its_peers() {
    kvorum_test(LIMIT, async |ctx| {
        let server = ctx.server.clone();
        let mut cluster =
            Cluster::prepare(ctx, ClusterConfig { server, members: 3, ..ClusterConfig::default() });
        // The advertised URL leads to another member, as that of a load balancer can.
        let advertise = format!("--advertise-client-urls={}", cluster.members[0].client_url);
        cluster.members[2].flags.extend([advertise, "--quota-backend-bytes=5000000".into()]);
        cluster.start().await;
        cluster.move_leader_to(0).await;
        let (member, hidden) = (&cluster.members[0], cluster.members[2].id().await.to_string());
        let ctl = Ctl::without_store(ctx, member);
        put(member, "a/1", 900_000).await;
        put(member, "a/2", 900_000).await;
        wait_for_unchecked(&ctl, 0).await;
        assert_eq!(ctl.undo("undo a/ --dest-prefix=b/").await["result"]["written"], 2);

        until("a report that includes the copy", LIMIT, async || {
            let plan = ctl.try_json("undo a/ --dest-prefix=c/ --dry-run").await?;
            holds(plan["space"].as_array().unwrap().iter().any(|space| space["fits"] == false), &plan)
        })
        .await;
        ctl.fails(&ctl.plan("undo a/ --dest-prefix=c/").await, &format!("free on member {hidden}")).await;
        set(member, "d", "1").await;
        assert_eq!(values(member).await.len(), 5);
    });
}

#[test]
fn deletions_must_fit_unless_the_alarm_is_raised() {
    on_both(&["--quota-backend-bytes=2000000"], async |ctx, member| {
        let (ctl, good) = (Ctl::without_store(ctx, &member), set(&member, "b", "1").await);
        for index in 0..55 {
            put(&member, &format!("a/{index}{}", "k".repeat(20_000)), 1).await;
        }
        let confirm = ctl.plan(&format!("undo a/ --to-revision={good} --summary")).await;
        let refusal = ctl.try_json(&confirm).await.unwrap_err();
        assert_contains(&refusal, &["nothing was written", "--skip-space-check"]);
        // The plan must outlast the advised compaction.
        ctl.follow(&refusal).await;
        let (key, value) = ("c".into(), vec![0_u8; 1_000_000].into());
        member.client().put(&PutRequest { key, value, ..Default::default() }).await.unwrap_err();
        assert_eq!(ctl.json(&confirm).await["result"]["written"], 55);
        assert_eq!(contents(&member).await, "b=1");
    });
}

#[test]
fn a_compaction_during_the_prompt_loses_nothing() {
    kvorum_test(LIMIT, async |ctx| {
        let member = source(ctx).await;
        let ctl = Ctl::without_store(ctx, &member);
        for (answer, directory) in
            [("y\n", "/dev/null/missing"), ("y\n", "kvorum/undo"), ("n\n", "kvorum/undo")]
        {
            let line =
                format!("undo a --to-revision={} --rescue-dir={directory}", set(&member, "a", "1").await);
            delete(&member, "a", "").await;
            let confirm = ctl.plan(&line).await;
            let shell = format!("{} --endpoints={} {line}", program("kvorumctl"), member.client_url);
            let mut terminal = tokio::process::Command::new("script");
            terminal.args(["-qfec", &shell, "/dev/null"]).current_dir(ctx.dir()).kill_on_drop(true);
            let mut child = terminal
                .stdin(std::process::Stdio::piped())
                .stdout(std::process::Stdio::piped())
                .spawn()
                .unwrap();
            let (mut keyboard, mut screen) = (child.stdin.take().unwrap(), String::new());
            while !screen.ends_with("[y/N]") {
                screen.push(child.stdout.as_mut().unwrap().read_u8().await.expect(&screen).into());
            }
            assert_eq!(screen.contains("cannot write a rescue file"), directory.starts_with('/'), "{screen}");
            compact(&member, set(&member, "b", "1").await).await;
            keyboard.write_all(answer.as_bytes()).await.unwrap();
            assert_eq!(child.wait_with_output().await.unwrap().status.success(), answer == "y\n");
            if answer == "n\n" {
                ctl.json(&confirm).await;
            }
            assert_eq!((contents(&member).await.as_str(), ctl.rescue_files().len()), ("a=1 b=1", 0));
        }
    });
}

#[test]
fn the_quotas_of_a_tenant_count_too() {
    kvorum_test(LIMIT, async |ctx| {
        let member = source(ctx).await;
        let ctl = Ctl::without_store(ctx, &member);
        let (quota_bytes, history_quota_bytes) = (Some(100_000), Some(10_000));
        let tenant = Tenant {
            name: "t".into(),
            prefix: "t/".into(),
            quota_bytes,
            history_quota_bytes,
            managed: false,
        };
        member.client().call(&TenantSetRequest { tenant: Some(tenant) }).await.unwrap();
        let good = put(&member, "t/a/1", 60_000).await;
        let expected = values(&member).await;
        ctl.fails(&ctl.plan("undo t/a/ --dest-prefix=t/b/").await, "tenant set t --quota=1Mi").await;
        delete(&member, "t/a/1", "").await;
        let confirm = ctl.plan(&format!("undo t/ --to-revision={good}")).await;
        let refusal = ctl.try_json(&confirm).await.unwrap_err();
        assert_contains(&refusal, &["nothing was written", "quota with history of tenant \"t\""]);
        ctl.follow(&refusal).await;
        ctl.json(&confirm).await;
        assert!(values(&member).await == expected);
    });
}

#[test]
fn the_memory_limit_counts_too() {
    kvorum_test(LIMIT, async |ctx| {
        let mut member = prepare(ctx, &ctx.server);
        member.flags.push("--kvorum-memory-limit-bytes=67108864".into());
        let member = start(member).await;
        member.wait_for_level(kvorum_core::feature::FeatureLevel::LATEST).await;
        let (ctl, mut good) = (Ctl::without_store(ctx, &member), 0);
        // The index may take 16 MiB. The keys, their tombstones and the undo need 6 MB each.
        for index in 0..60 {
            good = put(&member, &format!("a/{index}{}", "k".repeat(100_000)), 1).await;
        }
        delete(&member, "a/", "a0").await;
        let confirm = ctl.plan(&format!("undo a/ --to-revision={good} --summary")).await;
        let refusal = ctl.try_json(&confirm).await.unwrap_err();
        assert_contains(&refusal, &["nothing was written", "index memory"]);
        ctl.follow(&refusal).await;
        assert_eq!(ctl.json(&confirm).await["result"]["written"], 60);
        set(&member, "b", "1").await;
    });
}

#[test]
fn an_undo_stops_if_another_client_takes_its_space() {
    kvorum_test(LIMIT, async |ctx| {
        let mut member = prepare(ctx, &ctx.server);
        member.flags.push("--quota-backend-bytes=1500000".into());
        let member = start(member).await;
        let (ctl, mut good) = (Ctl::without_store(ctx, &member), 0);
        for index in 0..50 {
            good = put(&member, &format!("a/{index}"), 10_000).await;
        }
        delete(&member, "a/", "a0").await;
        let confirm = ctl.plan(&format!("undo a/ --to-revision={good}")).await;
        let child = ctl.command(&format!("{confirm} --rate=1")).spawn().unwrap();
        until("the first write", LIMIT, async || holds(!values(&member).await.is_empty(), "no key")).await;
        put(&member, "b", 600_000).await;
        let output = child.wait_with_output().await.unwrap();
        assert_contains(&String::from_utf8_lossy(&output.stderr), &["no longer fit the space quota"]);
        set(&member, "c", "1").await;
        ctl.follow(&ctl.try_json(&confirm).await.unwrap_err()).await;
        ctl.json(&confirm).await;
        assert_eq!(values(&member).await.len(), 52);
    });
}

#[test]
fn an_undo_continues_without_a_member_but_stops_before_it_outgrows_it() {
    for is_etcd in [false, true] {
        kvorum_test(LIMIT, async |ctx| {
            let server = if is_etcd { etcd() } else { ctx.server.clone() };
            let mut cluster =
                Cluster::prepare(ctx, ClusterConfig { server, members: 3, ..ClusterConfig::default() });
            let quota = if is_etcd { 5_000_000 } else { 2_600_000 };
            // By default, etcd's size lags behind its writes, and the other client below would exceed the quota.
            for member in &mut cluster.members {
                member.flags.push("--backend-batch-limit=1".into());
            }
            cluster.members[2].flags.push(format!("--quota-backend-bytes={quota}"));
            cluster.start().await;
            cluster.move_leader_to(0).await;
            let [member, _, small] = &mut cluster.members[..] else { unreachable!() };
            let (ctl, id) = (Ctl::without_store(ctx, member), small.id().await);
            for index in 0..100 {
                put(member, &format!("a/{index}"), 10_000).await;
            }
            let confirm = ctl.plan("undo a/ --dest-prefix=b/").await;
            let child = ctl.command(&format!("{confirm} --rate=1")).spawn().unwrap();
            let wait_for_writes = async |count: usize| {
                let goal = values(member).await.len() + count;
                until("more writes", LIMIT, async || holds(values(member).await.len() >= goal, goal)).await;
            };
            wait_for_writes(1).await;
            small.kill();
            wait_for_unchecked(&ctl, 1).await;
            wait_for_writes(2).await;
            while member.client().status().await.unwrap().db_size < quota - 400_000 {
                put(member, "c", 25_000).await;
            }
            let output = child.wait_with_output().await.unwrap();
            let expected = format!("no longer fit the space quota of member {id}");
            assert_contains(&String::from_utf8_lossy(&output.stderr), &[expected.as_str()]);

            small.start();
            small.ready().await;
            wait_for_unchecked(&ctl, 0).await;
            assert_contains(
                &ctl.try_json(&confirm).await.unwrap_err(),
                &["nothing was written", "space quota"],
            );
            set(small, "d", "1").await;
        });
    }
}

#[test]
fn an_undo_stops_until_the_only_member_with_a_quota_returns() {
    kvorum_test(LIMIT, async |ctx| {
        let mut cluster = Cluster::prepare(ctx, ClusterConfig::steady());
        for member in &mut cluster.members[..2] {
            member.flags.push("--quota-backend-bytes=-1".into());
        }
        cluster.start().await;
        cluster.move_leader_to(0).await;
        let [member, _, limited] = &mut cluster.members[..] else { unreachable!() };
        let (ctl, id) = (Ctl::without_store(ctx, member), limited.id().await);
        for index in 0..100 {
            put(member, &format!("a/{index}"), 1).await;
        }
        let confirm = ctl.plan("undo a/ --dest-prefix=b/").await;
        let child = ctl.command(&format!("{confirm} --rate=1")).spawn().unwrap();
        until("the first write", LIMIT, async || holds(values(member).await.len() > 100, "no key")).await;
        limited.kill();
        let output = child.wait_with_output().await.unwrap();
        let expected = format!("cannot check the space quota of member {id}");
        assert_contains(&String::from_utf8_lossy(&output.stderr), &[expected.as_str()]);

        limited.start();
        limited.ready().await;
        ctl.json(&confirm).await;
        assert_eq!(values(member).await.len(), 200);
    });
}
