//! Backups keep the limits, and restores set them.

use age::secrecy::ExposeSecret;
use kvorum_testkit::context::kvorum_test;
use kvorum_testkit::local::LocalCluster;
use serde_json::{Value, json};

use super::*;

fn backup(ctx: &TestContext, arguments: &str) -> String {
    format!("backup {arguments} --store=file://{}/store", ctx.dir().display())
}

async fn list(client: &Client) -> Vec<kvorumpb::Tenant> {
    let listed = retry(async || client.call(&kvorumpb::TenantListRequest::default()).await).await;
    listed.unwrap().tenants.into_iter().filter_map(|status| status.tenant).collect()
}

async fn quotas(client: &Client) -> Vec<u64> {
    list(client).await.iter().filter_map(|tenant| tenant.quota_bytes).collect()
}

async fn set_managed(client: &Client, name: &str, prefix: &[u8]) {
    let tenant = Some(kvorumpb::Tenant {
        name: name.into(),
        prefix: prefix.to_vec().into(),
        quota_bytes: Some(7000),
        history_quota_bytes: Some(9000),
        managed: true,
    });
    client.call(&kvorumpb::TenantSetRequest { tenant }).await.unwrap();
}

#[test]
fn an_encrypted_backup_restores_the_limits_and_names_a_full_tenant() {
    kvorum_test(LIMIT, async |ctx| {
        let source = &start(ctx, 1, &[]).await.members[0];
        let [root, ..] = enable_auth(source).await;
        put(&root, "/a/large", VALUE_BYTES).await.unwrap();
        set(&root, "a", 1000).await;
        set_managed(&root, "b", b"\0\xff").await;
        let key = age::pq::Identity::generate();
        let file = ctx.dir().join("identity");
        std::fs::write(&file, key.to_string().expose_secret()).unwrap();
        ctl(source, &backup(ctx, &format!("save --user=root:pw --encrypt-to={}", key.to_public())))
            .await
            .unwrap();
        let read = |verb: &str| backup(ctx, &format!("{verb} --identity-file={}", file.display()));

        let target = &start(ctx, 1, &["--kvorum-standby"]).await.members[0];
        for (member, verb) in
            [(source, "drill --user=root:pw"), (target, "restore"), (target, "restore --user=root:pw")]
        {
            assert_has(&ctl(member, &read(verb)).await.unwrap(), "The restored data has 1: \"a\"");
        }
        let mut expected = list(&root).await;
        expected[1].managed = false;
        assert_eq!(list(&log_in(target, "root")).await, expected);
        refusal(put(&log_in(target, "a"), "/a/new", 1).await.unwrap_err());
    });
}

#[test]
fn a_restore_loses_limits_only_if_that_is_accepted() {
    kvorum_test(LIMIT, async |ctx| {
        let source = &start(ctx, 1, &[]).await.members[0];
        for name in ["a", "b", "c"] {
            set(source.client(), name, 1000).await;
        }
        put(source.client(), "key", 1).await.unwrap();
        ctl(source, &backup(ctx, "save --name=one")).await.unwrap();
        let restore = backup(ctx, "restore");

        let old = &start(ctx, 1, &["--kvorum-standby", "--kvorum-max-feature-level=3"]).await.members[0];
        let accepting = format!("{restore} --accept=LostLimits");
        assert_has(&ctl(old, &restore).await.unwrap_err(), "below feature level 4");
        ctl(old, &accepting).await.unwrap();

        let target = &start(ctx, 1, &["--kvorum-standby"]).await.members[0];
        set(target.client(), "a", 2000).await;
        set(target.client(), "b/inner", 3000).await;
        let output = ctl(target, &restore).await.unwrap();
        assert_has(&output, "\"a\" keeps the settings");
        assert_has(&output, "overlaps");
        assert_eq!(quotas(target.client()).await, [2000, 3000, 1000]);

        std::fs::remove_dir_all(ctx.dir().join("store/rules")).unwrap();
        let path = ctx.dir().join("store/backups/one/manifest.json");
        let mut manifest: Value = serde_json::from_slice(&std::fs::read(&path).unwrap()).unwrap();
        for (limits, has_rules, warning) in [
            (json!("00"), true, "limits are damaged"),
            (Value::Null, true, "rules object, which is gone"),
            (Value::Null, false, "limits are unknown"),
        ] {
            (manifest["tenantLimits"], manifest["hasRules"]) = (limits, has_rules.into());
            std::fs::write(&path, manifest.to_string()).unwrap();
            let target = &start(ctx, 1, &["--kvorum-standby"]).await.members[0];
            let result = ctl(target, &restore).await;
            assert_eq!(result.is_ok(), !has_rules, "{result:?}");
            assert_has(&result.unwrap_or_else(|refusal| refusal), warning);
            ctl(target, &accepting).await.unwrap();
            assert!(list(target.client()).await.is_empty());
        }
    });
}

#[test]
fn at_level_4_an_archiver_takes_a_base_after_the_limits_have_changed() {
    kvorum_test(LIMIT, async |ctx| {
        let source = &start(ctx, 1, &["--kvorum-max-feature-level=4"]).await.members[0];
        set(source.client(), "a", 1000).await;
        let mut command = tokio::process::Command::new(program("kvorumctl"));
        command.args(backup(ctx, "archive --schedule=s --flush-interval=1s").split(' '));
        command.args(["--endpoints", &source.client_url]).env_clear().current_dir(ctx.dir());
        let _archiver = command.kill_on_drop(true).spawn().unwrap();
        for (count, quota) in [(1, 1000), (2, 2000)] {
            set(source.client(), "a", quota).await;
            until("a base backup", 2 * WAIT_TIMEOUT, async || {
                let listed = ctl(source, &backup(ctx, "list -w json")).await?;
                (listed.matches("\"intact\"").count() == count).then_some(()).ok_or(listed)
            })
            .await;
        }
        let revision = put(source.client(), "/a/later", 1).await.unwrap();
        let restore = backup(ctx, &format!("restore --to-revision={revision}"));
        let target = &start(ctx, 1, &["--kvorum-standby"]).await.members[0];
        until("the archived revision", WAIT_TIMEOUT, async || ctl(target, &restore).await).await;
        assert_eq!(quotas(target.client()).await, [2000]);
    });
}

#[test]
fn the_spec_overrides_the_restored_limits() {
    kvorum_test(LIMIT, async |ctx| {
        let source = &start(ctx, 1, &[]).await.members[0];
        let [root, ..] = enable_auth(source).await;
        set(&root, "a", 1000).await;
        set_managed(&root, "b", b"/b/").await;
        set(&root, "c", 3000).await;
        put(&root, "key", 1).await.unwrap();
        ctl(source, &backup(ctx, "save --user=root:pw")).await.unwrap();

        let spec = json!({
            "replicas": 1,
            "auth": {},
            "autoCompaction": {"retention": "5m"},
            "tenants": {"defaults": {"quota": "20k"}, "roles": [{"name": "a", "quota": "10k"}]},
            "bootstrap": {"restore": {"directory": ctx.dir().join("store")}},
        });
        let mut local = LocalCluster::start_ready(ctx, &spec.to_string()).await;
        let password = std::fs::read_to_string(local.dir.join("secrets").join("db-root/password")).unwrap();
        let root = local.client(&[0]).as_user(User { name: "root".into(), password });
        until("the limits of the spec", WAIT_TIMEOUT, async || {
            let found = quotas(&root).await;
            (found == [10_000, 20_000, 3000]).then_some(()).ok_or_else(|| format!("{found:?}"))
        })
        .await;
        local.stop().await;
    });
}
