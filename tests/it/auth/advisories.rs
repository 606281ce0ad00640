//! Regression tests for etcd's security advisories and for the findings of its 2020 audit.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use kvorum_testkit::address::Address;
use kvorum_testkit::context::kvorum_test;
use kvorum_testkit::edit::is_in_log;
use kvorum_testkit::load::put_request;
use kvorum_testkit::tools::tool;
use serde_json::json;

use super::{
    Callers, DENIED, LIMIT, METHODS, NO_USER, PASSWORD, base64, grpc_frame, grpc_path, restart, shell,
    start_with_auth,
};

#[test]
fn indirect_access_to_keys_is_denied() {
    kvorum_test(LIMIT, async |ctx| {
        let (_member, Callers { app, .. }) = start_with_auth(ctx, &[]).await;
        let nested = |op| json!({"failure": [{"request_txn": {"success": [op]}}]});
        let watch = |key, end| json!({"create_request": {"key": base64(key), "range_end": base64(end)}});
        let put = |prev_kv, lease| {
            nested(json!({"request_put": {"key": base64("write"), "prev_kv": prev_kv, "lease": lease}}))
        };
        let get = |key| nested(json!({"request_range": {"key": base64(key)}}));
        for (advisory, method, allowed, denied) in [
            ("GHSA-3p4g-rcw5-8298", "LeaseTimeToLive", json!({"ID": 1}), json!({"ID": 1, "keys": true})),
            ("CVE-2026-33343", "Txn", get("read"), get("write")),
            ("CVE-2026-44283", "Txn", put(false, 0), put(true, 0)),
            ("CVE-2026-44283", "Txn", put(false, 0), put(false, 1)),
            ("GHSA-xg4h-6gfc-h4m8", "Watch/Watch", watch("read", ""), watch("read", "\0")),
            ("GHSA-xg4h-6gfc-h4m8", "Watch/Watch", watch("app/", "app0"), watch("", "app0")),
        ] {
            app.call(method, allowed).await.expect(advisory);
            assert!(app.call(method, denied).await.expect_err(advisory).ends_with(DENIED), "{advisory}");
        }
    });
}

/// CVE-2026-33186.
#[test]
fn malformed_grpc_paths_are_not_served() {
    kvorum_test(LIMIT, async |ctx| {
        let (member, Callers { anonymous, .. }) = start_with_auth(ctx, &[]).await;
        let request = grpc_frame(&put_request("key", ""));
        for path in METHODS.iter().map(grpc_path) {
            for variant in
                [format!("/{path}"), format!("{path}/"), format!("/livez/..{path}"), path.replace('.', "%2e")]
            {
                let response = anonymous.send("POST", &variant, true, request.clone()).await;
                let is_unimplemented = response.headers().get("grpc-status").is_some_and(|code| code == "12");
                let is_redirected = response.status() == 307 && response.headers()["location"] == *path;
                assert!(
                    is_unimplemented || is_redirected || response.status() == 404,
                    "{variant}: {response:?}"
                );
            }
        }
        // hyper cannot send a path without a leading slash.
        fs::write(ctx.dir().join("request"), request).unwrap();
        for (path, is_routed) in [("/etcdserverpb.KV/Put", true), ("etcdserverpb.KV/Put", false)] {
            let curl = "curl -si --noproxy '*' --http2-prior-knowledge -H content-type:application/grpc";
            let script = format!(
                "{curl} --data-binary @request --request-target {path} {} || true",
                member.client_url
            );
            let response = shell(ctx, &script).await.replace("%20", " ");
            assert_eq!(response.contains(NO_USER), is_routed, "{response}");
            assert!(!response.contains("grpc-status: 0"), "{response}");
        }
    });
}

/// CVE-2021-28235, and the audit's findings on credentials in the WAL and on short passwords.
#[test]
fn secrets_reach_neither_logs_nor_the_wal() {
    kvorum_test(LIMIT, async |ctx| {
        let flags =
            ["--log-level=debug", "--warning-unary-request-duration=1ns", "--warning-apply-duration=1ns"];
        let (mut member, Callers { root, .. }) = start_with_auth(ctx, &flags).await;
        for (method, request, is_ok) in [
            ("Authenticate", json!({"name": "root", "password": format!("{PASSWORD}!")}), false),
            ("Authenticate", json!({"name": PASSWORD, "password": "root"}), false),
            ("UserAdd", json!({"name": "long", "password": PASSWORD.repeat(6)}), false),
            ("UserAdd", json!({"name": "short-password", "password": "a"}), true),
            ("UserAdd", json!({"name": "cn", "password": PASSWORD, "options": {"no_password": true}}), true),
            ("UserChangePassword", json!({"name": "cn", "password": PASSWORD}), true),
            ("Authenticate", json!({"name": "cn", "password": PASSWORD}), false),
        ] {
            assert_eq!(root.call(method, request.clone()).await.is_ok(), is_ok, "{method} {request}");
        }
        assert_eq!(
            root.http("POST", "/v3/auth/authenticate", &json!({"password": [PASSWORD]}).to_string()).await.0,
            400
        );
        assert!(root.with_token(PASSWORD).put("key").await.is_err());
        member.stop().await;
        let log = member.log_text();
        assert!(log.contains("short-password") && is_in_log(&member.data_dir, "short-password"));
        assert!(log.contains("a new password is shorter than 8 characters"));
        assert!(!log.contains("$2a$"));
        for secret in [PASSWORD, &root.token.unwrap()[..16]] {
            assert!(!log.contains(secret) && !is_in_log(&member.data_dir, secret), "{secret}");
        }
    });
}

/// CVE-2018-16886, and the audit's finding on the logging of certificate users.
#[test]
fn a_certificate_names_the_user_only_over_grpc() {
    kvorum_test(LIMIT, async |ctx| {
        let (address, directory) = (Address::claim(), ctx.dir().display());
        let (ip, url) = (address.ip(), address.client_url().replace("http:", "https:"));
        let new = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes";
        shell(ctx, &format!("{new} -subj /CN=ca -keyout ca.key -out ca.crt")).await;
        for (name, subject) in [("root", "/CN=root"), ("app", "/CN=app"), ("unnamed", "/O=test")] {
            let extensions = format!("-addext basicConstraints=CA:FALSE -addext subjectAltName=IP:{ip}");
            let files = format!("-CA ca.crt -CAkey ca.key -keyout {name}.key -out {name}.crt");
            shell(ctx, &format!("{new} -subj {subject} {extensions} {files}")).await;
        }
        let (mut member, _) = start_with_auth(ctx, &[]).await;
        // The server's own certificate is root's.
        member.flags.extend([
            format!("--listen-client-urls={},{url}", member.client_url),
            format!("--trusted-ca-file={directory}/ca.crt"),
            format!("--cert-file={directory}/root.crt"),
            format!("--key-file={directory}/root.key"),
        ]);
        let etcdctl = format!(
            "{} --endpoints={url} --dial-timeout=20s --command-timeout=20s",
            tool("etcdctl").display()
        );
        let check = async |name: &str, command: &str, expected: &str| {
            let output =
                shell(ctx, &format!("{command} --cacert ca.crt --cert {name}.crt --key {name}.key || true"))
                    .await;
            assert!(output.contains(expected), "{name}: {command}: {output}");
        };
        restart(&mut member, &[]).await;
        check("root", &format!("{etcdctl} put key value"), NO_USER).await;

        restart(&mut member, &["--client-cert-auth"]).await;
        check("app", &format!("{etcdctl} put app/key value"), "OK").await;
        check("app", &format!("{etcdctl} put key value"), DENIED).await;
        check("root", &format!("{etcdctl} --user=app:{PASSWORD} put key value"), DENIED).await;
        check("root", &format!("{etcdctl} role add new"), "Role new created").await;
        let gateway = format!("curl -sS --noproxy '*' -d {{}} {url}/v3/auth/user/list");
        check("unnamed", &gateway, NO_USER).await;
        check("root", &gateway, "CommonName of client sending a request against gateway").await;
        member.stop().await;
        assert!(
            member.log_text().lines().any(|line| line.contains("AuthRoleAdd") && line.contains("\"root\""))
        );
    });
}

/// The audit's findings on directory permissions and on negative retention.
#[test]
fn unsafe_settings_are_reported() {
    kvorum_test(LIMIT, async |ctx| {
        let (mut member, _) = start_with_auth(ctx, &[]).await;
        assert_eq!(fs::metadata(&member.data_dir).unwrap().permissions().mode() & 0o777, 0o700);
        assert!(!member.log_text().contains("check file permission"));
        fs::set_permissions(&member.data_dir, fs::Permissions::from_mode(0o755)).unwrap();
        restart(&mut member, &[]).await;
        member.stop().await;
        assert!(member.log_text().contains("check file permission"));

        member.flags.push("--auto-compaction-retention=-1".to_owned());
        member.start();
        assert!(!member.wait_for_exit().await.success());
        assert!(member.log_text().contains("error parsing CompactionRetention"));
    });
}
