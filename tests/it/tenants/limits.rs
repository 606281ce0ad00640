//! Each limit, the commands and the access rules.

use futures::future::join_all;
use kvorum_core::feature::FeatureLevel;
use kvorum_testkit::context::kvorum_test;
use kvorum_testkit::member::TIMEOUTS;
use serde_json::Value;

use super::*;

#[test]
fn a_full_tenant_is_refused_alone_and_resumes_after_a_delete() {
    kvorum_test(LIMIT, async |ctx| {
        let cluster = start(ctx, 3, &["--quota-backend-bytes=3000000"]).await;
        let [root, a, b] = enable_auth(&cluster.members[0]).await;
        set(&root, "a", 1 << 20).await;
        put(&a, "/a/pod", 5000).await.unwrap();
        // Together, these writes in flight exceed the cluster's quota.
        let refusals =
            join_all((0..80).map(async |writer| fill(&a, &format!("/a/fill/{writer}/"), 1000).await)).await;
        assert_has(&refusals[0], "etcdserver: mvcc: database space exceeded: tenant \"a\" uses ");
        assert_has(&refusals[0], "delete keys or raise its quota");
        let live = usage(&a, "a").await.live_bytes;
        assert!((990_000..=1 << 20).contains(&live), "{live}");

        set(&root, "a", live).await;
        let elsewhere = log_in(&cluster.members[1], "a");
        usage(&elsewhere, "a").await;
        for client in [&a, &root, &elsewhere] {
            refusal(put(client, "/a/new", 0).await.unwrap_err());
        }
        refusal(put(&a, "/a/pod", 7000).await.unwrap_err());
        put(&a, "/a/pod", 5100).await.unwrap();
        assert_eq!(a.value("/a/pod".into()).await.unwrap().unwrap().len(), 5100);
        put(&b, "/b/key", VALUE_BYTES).await.unwrap();
        assert_no_alarm(&root).await;

        delete(&a, "/a/fill/").await;
        put(&elsewhere, "/a/new", VALUE_BYTES).await.unwrap();
    });
}

#[test]
fn history_counts_until_a_compaction() {
    kvorum_test(LIMIT, async |ctx| {
        let cluster = start(ctx, 1, &[]).await;
        let client = &cluster.client();
        set(client, "a", 500_000).await;
        put(client, "/a/lease", 500).await.unwrap();
        assert_has(&refusal(put(client, "/a/huge", 600_000).await.unwrap_err()), "write less at once");
        let error = fill(client, "/a/", 1).await;
        assert_has(&error, "deleting keys frees no history");
        assert_has(&error, "automatic compaction is off");
        refusal(
            client.put(&pb::PutRequest { ignore_value: true, ..put_request("/a/0", "") }).await.unwrap_err(),
        );
        let revision = put(client, "/a/lease", 500).await.unwrap();
        client.compact(&pb::CompactionRequest { revision, physical: true }).await.unwrap();
        assert_eq!(usage(client, "a").await.history_bytes, 0);
        put(client, "/a/0", VALUE_BYTES).await.unwrap();
    });
}

#[test]
fn overcommitted_tenants_leave_space_for_the_next() {
    kvorum_test(LIMIT, async |ctx| {
        let cluster = start(ctx, 1, &["--quota-backend-bytes=5000000"]).await;
        let client = &cluster.client();
        for (name, percents) in [("a", 78..=80), ("b", 15..=17), ("c", 2..=4)] {
            set(client, name, 1 << 30).await;
            assert_has(
                &fill(client, &format!("/{name}/"), 1000).await,
                "its share of the cluster's space quota",
            );
            let percent = usage(client, name).await.live_bytes / 50_000;
            assert!(percents.contains(&percent), "{name} holds {percent}%");
        }
        put(client, "other", 1000).await.unwrap();
        assert_no_alarm(client).await;
    });
}

#[test]
fn a_flood_through_all_members_raises_no_alarm() {
    kvorum_test(LIMIT, async |ctx| {
        let cluster = start(ctx, 3, &["--quota-backend-bytes=5000000"]).await;
        for member in &cluster.members {
            set(member.client(), "a", 1 << 30).await;
        }
        let flood = async |writer: usize| {
            fill(cluster.members[writer % 3].client(), &format!("/a/{writer}/"), 1000).await
        };
        join_all((0..240).map(flood)).await;
        ctx.note(&format!("{:?}", usage(&cluster.client(), "a").await));
        put(&cluster.client(), "other", 1000).await.unwrap();
        assert_no_alarm(&cluster.client()).await;
    });
}

#[test]
fn the_lowest_quota_of_any_voter_counts_from_the_first_write() {
    outgrow_another_member("--quota-backend-bytes=900000", 0, "its share of the cluster's space quota");
}

#[test]
fn the_lowest_memory_limit_of_any_voter_counts_from_the_first_write() {
    // Long keys take all but 1 MiB of the 32 MiB of index memory.
    outgrow_another_member("--kvorum-memory-limit-bytes=134217728", 31, "its share of the index memory");
}

#[test]
fn the_quota_of_a_voter_that_is_down_counts_after_the_restart_of_another() {
    kvorum_test(LIMIT, async |ctx| {
        let mut cluster = Cluster::prepare(ctx, ClusterConfig { members: 5, ..ClusterConfig::steady() });
        cluster.members[0].flags.push("--quota-backend-bytes=900000".into());
        cluster.start().await;
        cluster.move_leader_to(1).await;
        for member in &cluster.members {
            member.wait_for_level(FeatureLevel::LATEST).await;
            set(member.client(), "a", 1 << 30).await;
            put(member.client(), "/a/small", 100).await.unwrap();
        }
        cluster.members[0].kill();
        cluster.members[2].kill();
        cluster.members[2].start();
        cluster.members[2].ready().await;
        let client = cluster.members[2].client();
        // The branch is charged but never taken, so an attempt before the next report stores nothing.
        let request =
            Some(pb::request_op::Request::RequestPut(put_request("/a/large", &"v".repeat(1 << 20))));
        let probe = pb::TxnRequest { failure: vec![pb::RequestOp { request }], ..Default::default() };
        let error =
            until("the refusal", LIMIT, async || client.txn(&probe).await.err().ok_or("accepted".to_owned()))
                .await;
        assert_has(&refusal(error), "its share of the cluster's space quota");
        put(client, "/a/small", 100).await.unwrap();
    });
}

/// Sends a write that fits every member but the one with `flag`.
fn outgrow_another_member(flag: &str, long_keys: usize, expected: &str) {
    kvorum_test(LIMIT, async |ctx| {
        let mut cluster = Cluster::prepare(ctx, ClusterConfig { members: 3, ..ClusterConfig::steady() });
        cluster.members[0].flags.push(flag.into());
        cluster.start().await;
        let (client, long) = (cluster.members[2].client().clone(), "k".repeat(1 << 20));
        cluster.members[2].wait_for_level(FeatureLevel::LATEST).await;
        for number in 0..long_keys {
            put(&client, &format!("{number}{long}"), 0).await.unwrap();
        }
        let assert_refused = async || {
            assert_has(&refusal(put(&client, &format!("/a/{long}"), 0).await.unwrap_err()), expected);
            put(&client, "/a/small", 100).await.unwrap();
            assert_no_alarm(&client).await;
        };
        set(&client, "a", 1 << 30).await;
        assert_refused().await;

        cluster.members[2].kill();
        cluster.members[2].start();
        assert_refused().await;

        cluster.members[0].kill();
        assert_refused().await;

        // A voter that has never reported does not stop the tenant.
        cluster.members[2].kill();
        cluster.members[2].start();
        put(&client, "/a/small", 100).await.unwrap();
    });
}

#[test]
fn leases_cannot_take_all_memory() {
    kvorum_test(LIMIT, async |ctx| {
        let cluster = start(ctx, 1, &["--kvorum-memory-limit-bytes=134217728"]).await;
        let [root, a, b] = enable_auth(&cluster.members[0]).await;
        set(&root, "a", 1 << 30).await;
        // Long keys take most of the 32 MiB of index memory, which saves granting 40,000 leases.
        for number in 0..30 {
            put(&root, &format!("{number}{}", "k".repeat(1 << 20)), 0).await.unwrap();
        }
        let grant = async |client: &Client, id| client.call(&pb::LeaseGrantRequest { ttl: 3600, id }).await;
        grant(&a, 1).await.unwrap();
        let leak = async |_| loop {
            if let Err(error) = retry(async || grant(&a, 0).await).await {
                assert_has(&refusal(error), "its share of the index memory");
                break;
            }
        };
        join_all((0..32).map(leak)).await;
        let leases = usage(&a, "a").await.leases;
        assert!(leases > 1000, "{leases}");
        grant(&b, 0).await.unwrap();
        put(&b, "/b/key", 100).await.unwrap();
        assert_eq!(a.keep_alive_once(kvorum::types::LeaseId(1)).await.unwrap().ttl, 3600);
        a.call(&pb::LeaseRevokeRequest { id: 1 }).await.unwrap();
        assert_eq!(usage(&a, "a").await.leases, leases - 1);
        assert_no_alarm(&root).await;
    });
}

#[test]
fn only_root_changes_limits_and_a_user_sees_only_its_own() {
    kvorum_test(LIMIT, async |ctx| {
        let member = &start(ctx, 1, &[]).await.members[0];
        let [root, a, _] = enable_auth(member).await;
        let run =
            async |user: &str, line: &str| ctl(member, &format!("--user={user}:pw tenant {line}")).await;
        put(&a, "/a/key", VALUE_BYTES).await.unwrap();
        assert_has(&run("root", "set a --prefix=/a/ --quota=1Ki").await.unwrap(), "Kubernetes cannot delete");
        for (flag, limits) in [
            ("--history-quota=5k", "--quota=1024 --history-quota=5000"),
            ("--quota=2k", "--quota=2000 --history-quota=5000"),
            ("--prefix=/typo/", "--quota=2000 --history-quota=5000"),
            ("--prefix=/a/ --history-quota=auto", "--quota=2000 --history-quota=auto"),
            ("--history-quota=5k", "--quota=2000 --history-quota=5000"),
            ("--quota=none", "--quota=none --history-quota=auto"),
        ] {
            let printed = run("root", &format!("set a {flag}")).await.unwrap();
            assert_eq!(printed.contains("may write outside the prefix"), flag.contains("typo"), "{printed}");
            assert_has(&run("root", "list --commands").await.unwrap(), limits);
        }
        let tenant =
            kvorumpb::Tenant { name: "m".into(), prefix: "/m/".into(), managed: true, ..Default::default() };
        root.call(&kvorumpb::TenantSetRequest { tenant: Some(tenant) }).await.unwrap();
        usage(&root, "m").await;
        assert_has(&run("root", "list --commands").await.unwrap(), "\n# Set by the operator: kvorumctl");
        assert_has(&run("root", "set typo --prefix=/t/").await.unwrap(), "role \"typo\" does not exist");
        set(&root, "b", 1 << 20).await;
        let before = run("root", "list -w json").await.unwrap();

        for line in ["get b", "get missing", "list", "set a --quota=1Gi", "set b", "remove a", "remove b"] {
            assert_has(&run("a", line).await.unwrap_err(), "permission denied");
        }
        let own: Value = serde_json::from_str(&run("a", "get a -w json").await.unwrap()).unwrap();
        assert_eq!((&own["keys"], &own["quotaBytes"]), (&1.into(), &Value::Null));
        let permitted =
            a.call(&kvorumpb::TenantListRequest { permitted_only: true, serializable: true }).await;
        assert_eq!(
            Vec::from_iter(permitted.unwrap().tenants.into_iter().map(|it| it.tenant.unwrap().name)),
            ["a"]
        );

        for (line, error) in [
            ("set a --prefix=/b/x", "overlaps prefix \"/b/\" of tenant \"b\""),
            ("set b --quota=400m", "--quota=\"400m\": use a size"),
            ("set b --quota=", "--quota=\"\": use a size"),
            ("set b --prefix=", "prefix has 0 bytes"),
            ("set a --history-quota=1Gi", "without a quota"),
            ("set c", "set its --prefix"),
            ("remove c", "tenant \"c\" does not exist"),
        ] {
            assert_has(&run("root", line).await.unwrap_err(), error);
        }
        assert_eq!(run("root", "list -w json").await.unwrap(), before);
        run("root", "remove a").await.unwrap();
        assert!(a.value("/a/key".into()).await.unwrap().is_some());
    });
}

#[test]
fn top_and_the_metrics_show_a_tenant_until_it_is_removed() {
    kvorum_test(LIMIT, async |ctx| {
        let flags = vec!["--bcrypt-cost=4".into()];
        let mut cluster =
            Cluster::prepare(ctx, ClusterConfig { members: 1, flags, ..ClusterConfig::default() });
        let metrics_url = cluster.members[0].client_url.replace(":2379", ":2381");
        cluster.members[0].flags.push(format!("--listen-metrics-urls={metrics_url}"));
        cluster.start().await;
        let member = &cluster.members[0];
        let [root, a, _] = enable_auth(member).await;
        set(&root, "a", 125_000).await;
        fill(&a, "/a/", 1000).await;
        assert_has(&ctl(member, "--user=root:pw status").await.unwrap(), "A tenant uses 80% of a limit");
        let top = "--user=root:pw top --once --interval=100ms";
        assert_has(&ctl(member, top).await.unwrap(), "80%        1  a\n");
        let report: Value =
            serde_json::from_str(&ctl(member, &format!("{top} -w json")).await.unwrap()).unwrap();
        let live = &report["tenants"][0]["liveBytes"];
        assert_eq!(live, &report["storage"]["total"]["liveBytes"]);

        let public = a.http_get("/metrics").await.unwrap().text();
        assert!(public.contains("used_ratio{tenant=") && !public.contains("_bytes{tenant="), "{public}");
        let monitor = Client::connect([&metrics_url], TIMEOUTS).unwrap().with_call_timeout(WAIT_TIMEOUT);
        let scrape = async || monitor.http_get("/metrics").await.unwrap().text();
        let metrics = scrape().await;
        let live = live.to_string();
        for (name, value) in [
            ("keys", "2"),
            ("live_bytes", &live),
            ("history_bytes", "0"),
            ("quota_bytes", "125000"),
            ("used_ratio", "0.8"),
            ("refused_total", "1"),
            ("requests_total", "3"),
        ] {
            let series = format!("kvorum_tenant_{name}{{tenant=\"a\"}} ");
            assert_eq!(metrics.lines().find_map(|line| line.strip_prefix(&series)), Some(value), "{name}");
        }
        root.call(&kvorumpb::TenantRemoveRequest { name: "a".into() }).await.unwrap();
        assert!(!scrape().await.contains("kvorum_tenant_"));
    });
}
