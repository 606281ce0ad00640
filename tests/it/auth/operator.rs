//! `spec.auth` under the local operator.

use std::fs;
use std::path::PathBuf;

use kvorum::api::ConditionReason::{
    AuthEnforced, AuthWithoutTLS, AwaitingPromotion, PasswordUnavailable, ProtectionOmitted,
    SharedCertificateIsUser,
};
use kvorum::api::ConditionStatus::{False, True};
use kvorum::api::ConditionType::{AuthReady, DataImported, Ready};
use kvorum::api::Phase;
use kvorum::client::{Client, Identity, Names, Tls, User};
use kvorum::proto::etcdserverpb as pb;
use kvorum_testkit::call::{range, retry};
use kvorum_testkit::cluster::Cluster;
use kvorum_testkit::context::kvorum_test;
use kvorum_testkit::load::put;
use kvorum_testkit::local::{LocalCluster, condition};
use kvorum_testkit::member::TIMEOUTS;
use kvorum_testkit::process::kill;
use kvorum_testkit::programs::program;
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};
use serde_json::json;

use super::required::PENDING;
use super::{Caller, DENIED, LIMIT, NO_USER, PASSWORD, base64, plan, shell, start_with_auth};

const ROLES: &str = "roles: [{name: app, permissions: [{access: ReadWrite, prefix: app/}]}]";

fn secret(local: &LocalCluster, path: &str) -> PathBuf {
    local.dir.join("secrets").join(path)
}

fn read_secret(local: &LocalCluster, path: &str) -> String {
    fs::read_to_string(secret(local, path)).unwrap_or_default()
}

async fn log_in(local: &LocalCluster, name: &str, secret: &str) -> Caller {
    let anonymous = Caller::anonymous(&local.client_url(0));
    let response = until(&format!("{name} to log in"), WAIT_TIMEOUT, async || {
        let password = read_secret(local, &format!("{secret}/password"));
        anonymous.call("Authenticate", json!({"name": name, "password": password})).await
    })
    .await;
    anonymous.with_token(response["token"].as_str().unwrap())
}

/// A new operator reconciles at once, and remembers nothing.
fn restart_operator(local: &mut LocalCluster) {
    local.kill_operator();
    local.start();
}

#[test]
fn auth_is_turned_on_repaired_and_turned_off_in_a_running_cluster() {
    kvorum_test(LIMIT, async |ctx| {
        let spec = |users: &str| format!("{{auth: {{{ROLES}, users: [{users}]}}}}");
        let mut local = LocalCluster::start_ready(ctx, "{}").await;
        let anonymous = Caller::anonymous(&local.client_url(0));
        let status = local.apply(&spec("{name: app, roles: [app]}"), 3).await;
        assert_eq!(anonymous.put("key").await.unwrap_err(), NO_USER);
        assert_eq!(condition(&status, AuthReady), (True, AuthWithoutTLS));
        let processes = local.processes();
        let (root, app) =
            (log_in(&local, "root", "db-root").await, log_in(&local, "app", "db-user-app").await);
        for ordinal in 0..3 {
            let app = Caller { url: local.client_url(ordinal), ..app.clone() };
            app.put("app/key").await.unwrap();
            assert_eq!(app.put("other").await.unwrap_err(), DENIED);
        }

        // Drift is repaired without revoking the tokens of unchanged passwords.
        local.kill_operator();
        for (method, request) in [
            ("UserAdd", json!({"name": "manual", "password": PASSWORD})),
            ("UserGrantRole", json!({"user": "app", "role": "root"})),
            (
                "RoleGrantPermission",
                json!({"name": "app", "perm": {"permType": "WRITE", "key": base64("other")}}),
            ),
            ("UserChangePassword", json!({"name": "root", "password": PASSWORD})),
        ] {
            root.call(method, request).await.expect(method);
        }
        let old_token = read_secret(&local, "db-credentials/operator");
        fs::remove_dir_all(secret(&local, "db-credentials")).unwrap();
        local.start();
        until("the drift to be repaired", WAIT_TIMEOUT, async || {
            let result = app.put("other").await;
            holds(result == Err(DENIED.to_owned()), result)
        })
        .await;
        let root = log_in(&local, "root", "db-root").await;
        assert_ne!(read_secret(&local, "db-credentials/operator"), old_token);

        // A missing password delays no other change.
        local.write(&spec("{name: Given, roles: [app], passwordSecretRef: {name: given}}"));
        local.wait_for_condition(Ready, False, PasswordUnavailable).await;
        until("app to be removed", WAIT_TIMEOUT, async || holds(!secret(&local, "db-user-app").exists(), ()))
            .await;
        assert_eq!(
            root.call("UserList", json!({})).await.unwrap()["users"],
            json!(["Given", "manual", "root"])
        );
        fs::create_dir(secret(&local, "given")).unwrap();
        fs::write(secret(&local, "given/password"), PASSWORD).unwrap();
        restart_operator(&mut local);
        log_in(&local, "Given", "given").await.put("app/key").await.unwrap();
        let output = format!("{:?}{}", local.ready().await, local.log_text());
        for path in ["db-root/password", "given/password", "db-credentials/operator"] {
            assert!(!output.contains(&read_secret(&local, path)), "{path} was disclosed");
        }
        assert_eq!(local.processes(), processes);
        assert!(local.log_text().contains("! AuthWithoutTLS"), "{}", local.log_text());

        let status = local.apply("{disable: [auth]}", 3).await;
        assert_eq!((status.auth, status.credentials_secret), (None, None));
        assert_eq!(anonymous.call("UserList", json!({})).await.unwrap()["users"], json!(["manual", "root"]));
        local.stop().await;
    });
}

#[test]
fn a_following_cluster_serves_no_anonymous_client() {
    kvorum_test(LIMIT, async |ctx| {
        let source = Cluster::start_new(ctx, plan(1, &[])).await.members.remove(0);
        Caller::anonymous(&source.client_url).put("secret").await.unwrap();
        let spec = |token: Option<String>| {
            let migrate = json!({"endpoints": [source.client_url], "accept": ["WritableSource"], "promotionToken": token});
            json!({"replicas": 1, "tls": {"allowPlaintextClients": true}, "auth": {}, "bootstrap": {"migrate": migrate}})
        };
        let mut local = LocalCluster::new(ctx);
        local.write(&spec(None).to_string());
        local.start();
        local.wait_for_condition(DataImported, False, AwaitingPromotion).await;
        let (anonymous, read) = (Caller::anonymous(&local.client_url(0)), json!({"key": base64("secret")}));
        assert!(anonymous.call("Range", read.clone()).await.unwrap_err().contains(PENDING));

        let token = until("a promotion token", WAIT_TIMEOUT, async || {
            local
                .status()?
                .migration
                .and_then(|status| status.promotion_token)
                .ok_or_else(|| "absent".to_owned())
        })
        .await;
        local.write(&spec(Some(token)).to_string());
        until("auth to be enabled", WAIT_TIMEOUT, async || {
            let error = anonymous.call("Range", read.clone()).await.unwrap_err();
            holds(error == NO_USER, error)
        })
        .await;
        let root = log_in(&local, "root", "db-root").await;
        assert_eq!(root.call("Range", read).await.unwrap()["count"], "1");
        assert!(root.call("AuthDisable", json!({})).await.unwrap_err().contains("cannot be disabled"));

        root.call("UserAdd", json!({"name": "db-client", "password": PASSWORD})).await.unwrap();
        restart_operator(&mut local);
        local.wait_for_condition(AuthReady, True, SharedCertificateIsUser).await;
        local.stop().await;
    });
}

#[test]
fn restored_users_are_kept_also_while_auth_is_omitted() {
    kvorum_test(LIMIT, async |ctx| {
        let (source, _) = start_with_auth(ctx, &[]).await;
        let (ctl, url) = (program("kvorumctl"), &source.client_url);
        shell(ctx, &format!("'{ctl}' --endpoints={url} --user=root:{PASSWORD} snapshot save source.db"))
            .await;
        let mut spec = json!({
            "replicas": 1, "auth": {"users": [{"name": "declared"}]},
            "bootstrap": {"restore": {"directory": ctx.dir(), "snapshot": "source.db"}},
        });
        let mut local = LocalCluster::start_ready(ctx, &spec.to_string()).await;
        let root = log_in(&local, "root", "db-root").await;
        assert_eq!(
            root.call("UserList", json!({})).await.unwrap()["users"],
            json!(["app", "declared", "root"])
        );
        root.log_in("app").await.put("app/key").await.unwrap();

        // An omitted section stays in force, and stops no repair.
        let passwords =
            || ["db-root/password", "db-user-declared/password"].map(|path| read_secret(&local, path));
        let before = passwords();
        spec.as_object_mut().unwrap().remove("auth");
        local.write(&spec.to_string());
        local.wait_for_condition(Ready, False, ProtectionOmitted).await;
        assert_eq!(local.status().unwrap().phase, Some(Phase::Degraded));
        kill(local.processes()["db-0"]);
        until("the member to return and refuse an anonymous client", WAIT_TIMEOUT, async || {
            let error = local.client(&[0]).value("key".into()).await.unwrap_err();
            holds(error.text() == Some(NO_USER), &error)
        })
        .await;
        local.wait_for_condition(Ready, False, ProtectionOmitted).await;
        assert_eq!(passwords(), before);
        log_in(&local, "declared", "db-user-declared").await;
        local.stop().await;
    });
}

fn tls_client(local: &LocalCluster, ordinal: u32, secret_name: &str) -> Client {
    let file = |key| secret(local, secret_name).join(key);
    let identity = Some(Identity { certificate: file("tls.crt"), key: file("tls.key") });
    let tls = Tls { ca: Some(file("ca.crt")), identity, ..Tls::default() };
    let url = local.client_url(ordinal).replace("http:", "https:");
    Client::connect_with(tls, Names::default(), [url], TIMEOUTS).unwrap()
}

#[test]
fn scaling_replacement_and_recovery_work_with_tls_and_auth() {
    kvorum_test(2 * LIMIT, async |ctx| {
        let spec = |replicas: usize| {
            format!(
                "{{replicas: {replicas}, tls: {{}}, recovery: {{detectionWindowSeconds: 1}}, \
                 auth: {{{ROLES}, users: [{{name: app, roles: [app], authentication: Certificate}}]}}}}"
            )
        };
        let mut local = LocalCluster::start_ready(ctx, &spec(2)).await;
        put(&tls_client(&local, 0, "db-user-app-tls"), "app/key", "kept").await;
        local.apply(&spec(3), 3).await;
        local.lose_disks(&[0]);
        local.wait_for_voters(&["db-1", "db-2", "db-3"]).await;
        local.apply(&spec(2), 2).await;
        // Until then, a recovery needs a confirmation, because that volume might be a voter's.
        until("the volume of db-3 to be released", WAIT_TIMEOUT, async || {
            let log = std::fs::read_to_string(&local.launch.log).unwrap();
            holds(log.contains("the volume of db-3"), log)
        })
        .await;

        until("the membership to be recorded", WAIT_TIMEOUT, async || {
            let membership = local.status()?.recovery.and_then(|recovery| recovery.membership);
            holds(
                membership.as_ref().is_some_and(|recorded| recorded.managed && !recorded.changing),
                membership,
            )
        })
        .await;
        local.lose_disks(&[1]);
        local.wait_for_voters(&["db-2", "db-4"]).await;
        let status = local.ready().await;
        assert_eq!(condition(&status, AuthReady), (True, AuthEnforced));
        assert_eq!(status.recovery.unwrap().history.len(), 1);

        let (app, shared) =
            (tls_client(&local, 4, "db-user-app-tls"), tls_client(&local, 4, "db-client-tls"));
        let request = crate::range_request("app/key");
        assert_eq!(range(&app, &request).await.kvs[0].value, "kept");
        assert_eq!(retry(async || shared.range(&request).await).await.unwrap_err().text(), Some(DENIED));
        let root = shared
            .as_user(User { name: "root".to_owned(), password: read_secret(&local, "db-root/password") });
        assert_eq!(root.call(&pb::AuthUserListRequest {}).await.unwrap().users, ["app", "root"]);
        local.stop().await;
    });
}

#[test]
fn tenants_are_adopted_enforced_restored_and_removed_without_a_restart() {
    use kvorum::api::ConditionReason::{DefaultsNotApplied, TenantNearlyFull};
    use kvorum::api::ConditionType::{TenantPressure, TenantsReady};
    kvorum_test(LIMIT, async |ctx| {
        let spec = |tenants: &str| {
            format!("{{replicas: 1, autoCompaction: {{retention: 5m}}, auth: {{{ROLES}}}, {tenants}}}")
        };
        let mut local = LocalCluster::start_ready(ctx, &spec("")).await;
        let (processes, root) = (local.processes(), log_in(&local, "root", "db-root").await);
        let wait_for_quotas = async |expected: &str| {
            until(expected, WAIT_TIMEOUT, async || {
                let listed = root.call("Tenants/List", json!({})).await?;
                let tenants =
                    listed["tenants"].as_array().into_iter().flatten().map(|status| &status["tenant"]);
                let quotas = tenants.map(|tenant| format!("{}={}", tenant["name"], tenant["quotaBytes"]));
                holds(Vec::from_iter(quotas).join(" ").replace('"', "") == expected, &listed)
            })
            .await;
        };
        root.call("Tenants/Set", json!({"tenant": {"name": "manual", "prefix": base64("manual/")}}))
            .await
            .unwrap();
        local.apply(&spec("tenants: {defaults: {quota: 10k}, roles: [{name: app, quota: 2M}]}"), 1).await;
        wait_for_quotas("app=2000000 manual=null").await;

        // Kamaji creates its roles like this.
        for (name, key, end) in [("hosted", "/uid/", "/uid0"), ("overlapping", "app/a/", "app/a0")] {
            root.call("RoleAdd", json!({"name": name})).await.unwrap();
            let perm = json!({"permType": "READWRITE", "key": base64(key), "range_end": base64(end)});
            root.call("RoleGrantPermission", json!({"name": name, "perm": perm})).await.unwrap();
        }
        wait_for_quotas("app=2000000 hosted=10000 manual=null").await;
        let put = async |key| {
            root.call("Put", json!({"key": base64(key), "value": base64(&"v".repeat(9000))})).await
        };
        put("/uid/1").await.unwrap();
        assert!(put("/uid/2").await.unwrap_err().contains(r#"tenant "hosted""#));

        // A restore of a snapshot loses the limits in the same way.
        local.kill_operator();
        for name in ["app", "hosted"] {
            root.call("Tenants/Remove", json!({"name": name})).await.unwrap();
        }
        local.start();
        wait_for_quotas("app=2000000 hosted=10000 manual=null").await;
        local.wait_for_condition(TenantPressure, True, TenantNearlyFull).await;
        local.wait_for_condition(TenantsReady, True, DefaultsNotApplied).await;
        local.ready().await;

        local.write(&spec(""));
        wait_for_quotas("manual=null").await;
        until("the conditions to be removed", WAIT_TIMEOUT, async || {
            let conditions = local.status()?.conditions;
            holds(conditions.iter().all(|condition| condition.kind != TenantsReady), &conditions)
        })
        .await;
        assert_eq!(local.processes(), processes);
        local.stop().await;
    });
}

#[test]
fn a_removed_user_never_logs_in_after_a_restore() {
    kvorum_test(LIMIT, async |ctx| {
        let mut source = LocalCluster::start_ready(ctx, "{replicas: 1, auth: {users: [{name: gone}]}}").await;
        let login = json!({"name": "gone", "password": read_secret(&source, "db-user-gone/password")});
        let root = read_secret(&source, "db-root/password");
        let flags = format!("--endpoints={} --user=root:{root}", source.client_url(0));
        shell(ctx, &format!("'{}' {flags} snapshot save source.db", program("kvorumctl"))).await;
        source.stop().await;

        let restore = json!({"directory": ctx.dir(), "snapshot": "source.db"});
        let mut local = LocalCluster::named(ctx, "restored");
        local.write(&json!({"replicas": 1, "auth": {}, "bootstrap": {"restore": restore}}).to_string());
        local.start();
        let has_list = || read_secret(&local, "db-credentials/hashes").contains("declared-users");
        local.until("the member to start", async || holds(!local.processes().is_empty(), ())).await;
        assert!(has_list());
        local.until("the cluster", async || holds(local.status()?.cluster_id.is_some(), ())).await;
        let anonymous = Caller::anonymous(&local.client_url(0));
        local
            .until("the list to be withdrawn", async || {
                let error = anonymous.call("Authenticate", login.clone()).await.unwrap_err();
                holds(!has_list(), error)
            })
            .await;
        let root = log_in(&local, "root", "db-root").await;
        assert_eq!(root.call("UserList", json!({})).await.unwrap()["users"], json!(["root"]));
        local.stop().await;
    });
}

#[test]
fn tenant_limits_that_a_new_resource_finds_are_reported_and_kept() {
    use kvorum::api::ConditionReason::TenantsApplied;
    use kvorum::api::ConditionType::TenantsReady;
    kvorum_test(LIMIT, async |ctx| {
        let spec = |tenants: &str| {
            format!("{{replicas: 1, autoCompaction: {{retention: 5m}}, auth: {{{ROLES}}}, {tenants}}}")
        };
        let mut local =
            LocalCluster::start_ready(ctx, &spec("tenants: {roles: [{name: app, quota: 4Mi}]}")).await;
        local.wait_for_condition(TenantsReady, True, TenantsApplied).await;
        local.stop().await;
        fs::remove_file(local.dir.join("status.json")).unwrap();
        local.write(&spec(""));
        local.start();
        let is_reported =
            || Ok::<_, String>(format!("{:?}", local.status()?.pending_changes).contains("does not declare"));
        local.until("the report", async || holds(is_reported()?, ())).await;

        local.apply(&spec("tenants: {}"), 1).await;
        local.wait_for_condition(TenantsReady, True, TenantsApplied).await;
        let root = log_in(&local, "root", "db-root").await;
        let listed = root.call("Tenants/List", json!({})).await.unwrap();
        assert_eq!(listed["tenants"][0]["tenant"]["quotaBytes"], "4194304");
        root.call("Tenants/Remove", json!({"name": "app"})).await.unwrap();
        local.until("the report to end", async || holds(!is_reported()?, ())).await;
        local.stop().await;
    });
}
