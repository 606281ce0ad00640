//! Quotas together with the other features. `migration::tenants` has the standby and the switch.

use std::path::Path;

use kvorum::proto::v3lockpb::LockRequest;
use kvorum_testkit::context::kvorum_test;
use kvorum_testkit::gateway::{Gateway, base64, lines};
use kvorum_testkit::local::LocalCluster;
use serde_json::json;

use super::*;

const NO_LIMITS: &str = "hold no tenant limits";

#[test]
fn snapshots_say_that_they_lack_the_limits_and_a_script_sets_them_again() {
    kvorum_test(LIMIT, async |ctx| {
        let source = &mut start(ctx, 1, &[]).await.members[0];
        assert!(!ctl(source, "snapshot save plain.db").await.unwrap().contains(NO_LIMITS));
        set(source.client(), "a", 200_000).await;
        ctl(source, "tenant set --prefix=$(x)' --quota=1Mi --history-quota=3Mi -- -é;b").await.unwrap();
        fill(source.client(), "/a/", 1000).await;
        let (before, script) =
            (usage(source.client(), "a").await, ctl(source, "tenant list --commands").await.unwrap());
        let backup = |verb: &str| format!("backup {verb} --store=file://{}/store", ctx.dir().display());
        assert!(!ctl(source, &backup("save")).await.unwrap().contains(NO_LIMITS));
        let file = ctx.dir().join("fetched.db");
        let fetch = backup(&format!("fetch --output={}", file.display()));
        for line in [fetch.as_str(), "snapshot save a.db"] {
            assert_has(&ctl(source, line).await.unwrap(), NO_LIMITS);
        }
        source.stop().await;
        assert_has(&source.log_text(), NO_LIMITS);
        let mut offline = tokio::process::Command::new(program("kvorumctl"));
        offline.args(["snapshot", "save", "b.db", "--data-dir"]).arg(&source.data_dir).current_dir(ctx.dir());
        assert_has(&text(&offline.output().await.unwrap().stderr), NO_LIMITS);

        let target = &start(ctx, 1, &["--kvorum-standby"]).await.members[0];
        ctl(target, &format!("backup restore --snapshot={}", file.display())).await.unwrap();
        assert_has(&ctl(target, "tenant list").await.unwrap(), "no tenants");
        let mut bash = tokio::process::Command::new("/bin/bash");
        bash.args(["-c", &script, "tenants.sh", "--command-timeout=30s", "--endpoints", &target.client_url]);
        let output =
            bash.env("PATH", Path::new(program("kvorumctl")).parent().unwrap()).output().await.unwrap();
        assert!(output.status.success(), "{output:?}");
        assert_eq!(ctl(target, "tenant list --commands").await.unwrap(), script);
        assert_eq!(usage(target.client(), "a").await, before);
        refusal(put(target.client(), "/a/new", VALUE_BYTES).await.unwrap_err());
    });
}

#[test]
fn an_undo_beyond_a_quota_is_refused_until_that_is_raised() {
    kvorum_test(LIMIT, async |ctx| {
        let member = &start(ctx, 1, &[]).await.members[0];
        let [root, a, _] = enable_auth(member).await;
        set(&root, "a", 320_000).await;
        fill(&a, "/a/", 1000).await;
        let undo =
            format!("--user=a:pw undo /a/ --max-txn-ops=2 --to-revision={}", delete(&a, "/a/").await - 1);
        let plan = async || ctl(member, &format!("{undo} --dry-run")).await.unwrap();
        assert!(!plan().await.contains("does not fit"));
        set(&root, "a", 220_000).await;
        let plan = plan().await;
        assert_has(&plan, "does not fit");
        let confirm = format!(
            "{undo} --rescue-dir={} --confirm={}",
            ctx.dir().display(),
            plan.split(' ').skip_while(|word| *word != "--confirm").nth(1).unwrap()
        );
        assert_has(&ctl(member, &confirm).await.unwrap_err(), "of tenant \"a\", which has");
        set(&root, "a", 320_000).await;
        ctl(member, &confirm).await.unwrap();
        assert_eq!(usage(&a, "a").await.keys, 6);
    });
}

#[test]
fn limits_and_leases_outlast_a_recovery_and_the_end_of_auth() {
    kvorum_test(LIMIT, async |ctx| {
        let mut cluster = start(ctx, 3, &["--snapshot-count=5"]).await;
        let [root, a, _] = enable_auth(&cluster.members[0]).await;
        set(&root, "a", 400_000).await;
        a.call(&pb::LeaseGrantRequest { ttl: 3600, id: 1 }).await.unwrap();
        fill(&a, "/a/", 1000).await;
        let before = usage(&a, "a").await;
        root.call(&pb::AuthDisableRequest {}).await.unwrap();
        cluster.members[0].stop().await;
        cluster.members.truncate(1);
        crate::recovery::by_hand(&cluster.members[0]);
        cluster.start().await;
        let after = usage(&cluster.client(), "a").await;
        assert_eq!((after.live_bytes, after.leases), (before.live_bytes, 1));
        refusal(put(&cluster.client(), "/a/new", VALUE_BYTES).await.unwrap_err());
    });
}

#[test]
fn the_gateway_and_locks_obey_the_quota() {
    kvorum_test(LIMIT, async |ctx| {
        let member = &start(ctx, 1, &[]).await.members[0];
        assert_has(
            &ctl(member, "tenant set a --prefix=/a/ --quota=1").await.unwrap(),
            "authentication is disabled",
        );
        let put = json!({"key": base64("/a/key")});
        for (path, body) in [("/v3/kv/txn", json!({"failure": [{"request_put": put}]})), ("/v3/kv/put", put)]
        {
            let response = Gateway::new(&member.client_url).send(http::Method::POST, path, body).await;
            assert_eq!(response.status(), 429);
            assert_has(
                &futures::StreamExt::collect::<String>(lines(response.into_body())).await,
                "raise its quota",
            );
        }
        let lock = member.client().call(&LockRequest { name: "/a/lock".into(), lease: 0 }).await;
        assert_has(&lock.unwrap_err().to_string(), "tenant \"a\" uses");
    });
}

/// Writes more than the cluster's quota, and waits whenever the tenant has used its share.
async fn write_patiently(client: &Client, count: usize, keys: usize) {
    set(client, "a", 1 << 30).await;
    for number in 0..count {
        let key = format!("/a/{}", number % keys);
        until("space for the tenant", 2 * WAIT_TIMEOUT, async || {
            put(client, &key, VALUE_BYTES).await.map_err(refusal)
        })
        .await;
    }
    assert_eq!(usage(client, "a").await.keys, keys as u64);
    assert_no_alarm(client).await;
}

#[test]
fn early_compaction_frees_a_tenant_that_has_used_its_share() {
    kvorum_test(LIMIT, async |ctx| {
        let flags = [
            "--quota-backend-bytes=2000000",
            "--auto-compaction-mode=revision",
            "--auto-compaction-retention=1000",
            "--kvorum-auto-compaction-min-retention=5",
        ];
        write_patiently(&start(ctx, 1, &flags).await.client(), 70, 1).await;
    });
}

#[test]
fn automatic_growth_frees_a_tenant_that_has_used_its_share() {
    kvorum_test(LIMIT, async |ctx| {
        let spec = "{replicas: 1, storage: {size: 1Gi, quota: 8Mi, autoGrow: {maxSize: 2Gi}}}";
        let mut local = LocalCluster::start_ready(ctx, spec).await;
        write_patiently(&local.client(&[0]), 180, 180).await;
        local.stop().await;
    });
}
