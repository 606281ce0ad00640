//! The audit log and the slow-request log name the caller, and neither can block a request.

use std::fs::{self, File};
use std::io::Read;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use kvorum_testkit::address::Address;
use kvorum_testkit::cluster::Cluster;
use kvorum_testkit::context::kvorum_test;
use kvorum_testkit::load::put_request;
use kvorum_testkit::local::LocalCluster;
use kvorum_testkit::member::Member;
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};
use serde_json::{Value, json};

use super::{
    Caller, DENIED, LIMIT, METHODS, PASSWORD, base64, grpc_frame, plan, restart, routes, shell,
    start_with_auth,
};
use crate::certificates::Authority;

const VALUE: &str = "confidential";
const FLAG: &str = "--kvorum-audit-log=audit.log";

fn records(text: &str) -> Vec<Value> {
    text.lines().filter_map(|line| serde_json::from_str(line).ok()).collect()
}

/// Returns whether `record` has all fields of `expected`. A null stands for an absent field.
fn has(record: &Value, expected: &Value) -> bool {
    expected.as_object().unwrap().iter().all(|(name, value)| record[name] == *value)
}

/// Stops the member, which writes all queued records.
async fn audit_log(member: &mut Member) -> String {
    member.stop().await;
    let path = member.data_dir.with_file_name("audit.log");
    assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
    fs::read_to_string(path).unwrap()
}

#[test]
fn the_audit_log_has_callers_and_results_but_no_values_or_secrets() {
    kvorum_test(LIMIT, async |ctx| {
        let (mut member, callers) = start_with_auth(ctx, &[FLAG]).await;
        let (app, root, anonymous) = (&callers.app, &callers.root, &callers.anonymous);
        let put = |key: &str, value: &str| json!({"key": base64(key), "value": base64(value)});
        app.call("Put", put("app/\n\u{9b}", VALUE)).await.unwrap();
        assert_eq!(app.call("Put", put("secret/2", VALUE)).await.unwrap_err(), DENIED);
        app.call("Put", put("app/huge", &VALUE.repeat(200_000))).await.unwrap_err();
        app.call("Put", put("app/large", &VALUE.repeat(50_000))).await.unwrap();
        let txn = json!({
            "compare": [{"key": base64("app/large"), "target": "VALUE", "result": "NOT_EQUAL", "value": base64(VALUE)}],
            "success": [{"request_range": {"key": base64("app/large")}}, {"request_put": put("app/txn", VALUE)}],
        });
        app.call("Txn", txn).await.unwrap();
        let range = json!({"key": base64("app/"), "range_end": base64("app0")}).to_string();
        assert_eq!(app.http("POST", "/v3/kv/deleterange", &range).await.0, 200);
        assert_eq!(app.http("POST", "/v3/kv/put", &format!(r#"{{"lease": "{VALUE}"}}"#)).await.0, 400);
        assert_eq!(app.http("POST", "/kvorum/founding/grant/1", "").await.0, 403);
        anonymous.call("Authenticate", json!({"name": "app", "password": VALUE})).await.unwrap_err();
        anonymous.call("Authenticate", json!({"name": PASSWORD, "password": "app"})).await.unwrap_err();
        root.call("UserChangePassword", json!({"name": "app", "password": VALUE})).await.unwrap();

        let text = audit_log(&mut member).await;
        for secret in [VALUE, &base64(VALUE), PASSWORD, "$2a$", root.token.as_ref().unwrap()] {
            assert!(!text.contains(secret), "{secret} is in {text}");
        }
        assert!(text.bytes().all(|byte| byte == b'\n' || (b' '..=b'~').contains(&byte)), "{text}");
        let (records, put_path) = (records(&text), "/etcdserverpb.KV/Put");
        let expected = [
            json!({"method": put_path, "protocol": "grpc", "user": "app", "credential": "token", "code": "OK",
                "writes": [{"op": "put", "key": r"app/\n\xc2\x9b"}], "revision": 3, "member": "m0"}),
            json!({"user": "app", "writes": [{"op": "put", "key": "secret/2"}], "code": "PermissionDenied",
                "error": DENIED, "revision": null}),
            json!({"method": put_path, "code": "ResourceExhausted", "writes": null}),
            json!({"code": "OK", "revision": 4}),
            json!({"writes": [{"op": "put", "key": "app/txn", "branch": "success"}], "succeeded": true, "revision": 5}),
            json!({"protocol": "gateway", "user": "app", "deleted": 3,
                "writes": [{"op": "delete", "key": "app/", "range-end": "app0"}]}),
            json!({"protocol": "gateway", "method": put_path, "code": "InvalidArgument"}),
            json!({"protocol": "http", "method": "POST /kvorum/founding/grant/1", "user": "app", "code": "403"}),
            json!({"user": "app", "credential": "password", "code": "InvalidArgument"}),
            json!({"user": null, "credential": "password", "code": "InvalidArgument"}),
            json!({"user": "root", "arguments": {"user": "app"}, "code": "OK"}),
        ];
        for (record, expected) in records[records.len() - expected.len()..].iter().zip(&expected) {
            assert!(has(record, expected), "{record} lacks {expected}");
            assert!(record["remote"].as_str().unwrap().starts_with("127."), "{record}");
        }
        assert!(records.iter().zip(1..).all(|(record, sequence)| record["sequence"] == sequence), "{text}");
    });
}

#[test]
fn refused_calls_add_a_bounded_amount_and_displace_no_other_record() {
    kvorum_test(LIMIT, async |ctx| {
        let (mut member, callers) = start_with_auth(ctx, &[FLAG]).await;
        let puts = |prefix: &str, count| {
            let put = |number| json!({"request_put": {"key": base64(&format!("{prefix}{number}"))}});
            json!({"success": (0..count).map(put).collect::<Vec<_>>()})
        };
        callers.anonymous.call("Txn", puts("app/", 2000)).await.unwrap_err();
        callers.root.call("Txn", puts("app/", 2000)).await.unwrap_err();
        // Each byte takes five in a line, so these records would take 1 MB.
        let flood = puts(&"\x01".repeat(512), 5);
        for _ in 0..100 {
            callers.anonymous.call("Txn", flood.clone()).await.unwrap_err();
        }
        callers.app.call("Txn", puts("secret/", 100)).await.unwrap_err();
        callers.app.call("Txn", puts("app/", 100)).await.unwrap();
        let suppressed = counter(&member, "suppressed", "audit").await;

        let text = audit_log(&mut member).await;
        assert!(text.len() < 512 << 10, "{} bytes", text.len());
        let records = records(&text);
        let listed =
            |record: &Value| Some((record["writes"].as_array()?.len(), record["omitted-writes"].as_u64()));
        let txns = records.iter().filter(|record| record["method"] == "/etcdserverpb.KV/Txn");
        let expected = [
            vec![(4, Some(1996)); 2],
            vec![(4, Some(1)); 100 - suppressed as usize],
            vec![(4, Some(96)), (100, None)],
        ];
        assert_eq!(txns.filter_map(listed).collect::<Vec<_>>(), expected.concat());
    });
}

#[test]
fn a_record_names_the_certificate_whatever_decides_the_permissions() {
    kvorum_test(LIMIT, async |ctx| {
        let (address, ca) = (Address::claim(), Authority::new(ctx.dir(), "ca"));
        let identity = ca.issue("billing", &[&address.ip().to_string()]);
        let url = address.client_url().replace("http:", "https:");
        let mut member = Cluster::start_new(ctx, plan(1, &[FLAG])).await.members.remove(0);
        let flags = [
            &format!("--listen-client-urls={},{url}", member.client_url),
            &format!("--trusted-ca-file={}", ca.file.display()),
            &format!("--cert-file={}", identity.certificate.display()),
            &format!("--key-file={}", identity.key.display()),
            "--client-cert-auth",
        ];
        restart(&mut member, &flags).await;
        fs::write(ctx.dir().join("put"), grpc_frame(&put_request("key", ""))).unwrap();
        let grpc = format!("-H content-type:application/grpc --data-binary @put {url}/etcdserverpb.KV/Put");
        for request in [
            grpc.clone(),
            format!("-H token:stale {grpc}"),
            format!(r#"-d '{{"key": "a2V5"}}' {url}/v3/kv/put"#),
            format!("-d 'no JSON' {url}/v3/kv/put"),
        ] {
            let tls = "--cacert ca.pem --cert billing.pem --key billing.key";
            shell(ctx, &format!("curl -sS --noproxy '*' -o response {tls} {request}")).await;
        }
        Caller::anonymous(&member.client_url).put("key").await.unwrap();
        let records = records(&audit_log(&mut member).await);
        let fields = |record: &Value| json!([record["certificate"], record["credential"], record["code"]]);
        let expected = [
            json!(["billing", "certificate", "OK"]),
            json!(["billing", "invalid", "OK"]),
            json!(["billing", "none", "OK"]),
            json!(["billing", null, "InvalidArgument"]),
            json!([null, "none", "OK"]),
        ];
        assert_eq!(records.iter().map(fields).collect::<Vec<_>>(), expected);
    });
}

/// A new RPC counts as a write until it is listed here.
#[test]
fn every_rpc_that_is_not_a_read_is_audited_when_it_is_refused() {
    const READS: &str = "KV/Range KV/RangeStream KV/Txn Watch/Watch Lease/LeaseKeepAlive Lease/LeaseTimeToLive \
        Lease/LeaseLeases Cluster/MemberList Maintenance/Status Maintenance/Hash Maintenance/HashKV Auth/AuthStatus \
        Auth/UserGet Auth/UserList Auth/RoleGet Auth/RoleList Election/Leader Election/Observe Standby/Status \
        Standby/Scan Standby/Inspect Usage/Activity Usage/Prefixes Timeline/Get Timeline/Hold Health/Check Health/Watch \
        Backup/Rules Tenants/Get Tenants/List Tenants/Leases";
    kvorum_test(LIMIT, async |ctx| {
        let (mut member, callers) = start_with_auth(ctx, &[FLAG]).await;
        let mut expected = Vec::new();
        for method in METHODS.iter() {
            let name = format!("{}/{}", method.parent_service().name(), method.name());
            let result = callers.anonymous.call(&name, routes::request(&name)).await;
            if !READS.split(' ').any(|read| read == name) {
                assert!(result.is_err(), "{name}");
                expected.push(super::grpc_path(method));
            }
        }
        let records = records(&audit_log(&mut member).await);
        let refused = records.iter().filter(|record| record["code"] != "OK");
        assert_eq!(refused.map(|record| record["method"].as_str().unwrap()).collect::<Vec<_>>(), expected);
    });
}

#[test]
fn concurrent_calls_are_numbered_in_the_order_of_their_lines() {
    kvorum_test(LIMIT, async |ctx| {
        let flags = [FLAG, "--unsafe-no-fsync", "--kvorum-api-threads=4"];
        let mut member = Cluster::start_new(ctx, plan(1, &flags)).await.members.remove(0);
        let caller = Caller::anonymous(&member.client_url);
        let writers = (0..50).map(async |_| {
            for _ in 0..20 {
                caller.put("key").await.unwrap();
            }
        });
        futures::future::join_all(writers).await;
        let records = records(&audit_log(&mut member).await);
        let numbers: Vec<_> = records.iter().map(|record| record["sequence"].as_u64().unwrap()).collect();
        assert_eq!(numbers, (1..=1000).collect::<Vec<_>>());
    });
}

#[test]
fn a_slow_request_is_logged_with_its_client_user_and_range() {
    kvorum_test(LIMIT, async |ctx| {
        let (member, callers) = start_with_auth(ctx, &["--warning-unary-request-duration=1ns"]).await;
        let range = |key| json!({"key": base64(key), "range_end": base64("app0")});
        callers.app.call("Range", range("app/grpc")).await.unwrap();
        callers.app.http("POST", "/v3/kv/range", &range("app/\x1b").to_string()).await;
        for key in ["app/grpc", r"app/\x1b"] {
            let expected = json!({"msg": "request stats", "user": "app", "key": key, "range-end": "app0"});
            let find = async || {
                records(&member.log_text())
                    .into_iter()
                    .find(|line| has(line, &expected))
                    .ok_or(key.to_owned())
            };
            let line = until("the line", WAIT_TIMEOUT, find).await;
            assert!(line["remote"].as_str().unwrap().starts_with("127."), "{line}");
        }
    });
}

/// Opens a named pipe for both directions, which does not wait for the other end.
fn open_pipe(path: &Path) -> File {
    File::options().read(true).write(true).open(path).unwrap()
}

async fn counter(member: &Member, kind: &str, log: &str) -> u64 {
    let metrics = member.client().http_get("/metrics").await.unwrap().text();
    let name = format!("kvorum_log_{kind}_records_total{{log=\"{log}\"}} ");
    metrics.lines().find_map(|line| line.strip_prefix(&name)).unwrap().parse().unwrap()
}

#[test]
fn stalled_log_destinations_block_no_request_and_dropped_records_are_counted() {
    kvorum_test(LIMIT, async |ctx| {
        shell(ctx, "mkfifo audit server").await;
        let (audit, server) = (ctx.dir().join("audit"), ctx.dir().join("server"));
        let (mut audit_pipe, _server_pipe) = (open_pipe(&audit), open_pipe(&server));
        let flags = [
            &format!("--kvorum-audit-log={}", audit.display()),
            &format!("--log-outputs={}", server.display()),
            "--warning-unary-request-duration=1ns",
            "--unsafe-no-fsync",
        ];
        let mut member = Cluster::start_new(ctx, plan(1, &flags)).await.members.remove(0);
        // Each byte takes five in a line.
        let key = bytes::Bytes::from(vec![0xff; 512]);
        let request = kvorum::proto::etcdserverpb::DeleteRangeRequest {
            key: key.clone(),
            range_end: key,
            prev_kv: false,
        };
        for _ in 0..20 {
            let calls = (0..100).map(|_| member.client().delete_range(&request));
            futures::future::try_join_all(calls).await.unwrap();
        }
        let lost = counter(&member, "dropped", "audit").await;
        // The slow-request warnings fill the pipe, but are throttled before they fill the queue.
        assert!(lost > 0 && counter(&member, "suppressed", "server").await > 0);
        let reader = tokio::task::spawn_blocking(move || {
            let (mut lines, mut buffer) = (0, vec![0; 1 << 16]);
            while lines < 2000 - lost {
                let length = audit_pipe.read(&mut buffer).unwrap();
                lines += buffer[..length].iter().filter(|byte| **byte == b'\n').count() as u64;
            }
            lines
        });
        assert_eq!(reader.await.unwrap() + lost, 2000);
        // The server's log is still stalled.
        member.stop().await;
    });
}

#[test]
fn a_standby_audits_the_writes_that_it_refuses_and_a_bad_destination_stops_the_start() {
    kvorum_test(LIMIT, async |ctx| {
        let mut member = Cluster::prepare(ctx, plan(1, &["--kvorum-standby"])).members.remove(0);
        for (destination, error) in [("true", "names no destination"), ("absent/audit", "a writable file")] {
            member.flags.push(format!("--kvorum-audit-log={destination}"));
            member.start();
            assert_eq!(member.wait_for_exit().await.code(), Some(1));
            assert!(member.log_text().contains(error), "{}", member.log_text());
        }
        member.flags.push(FLAG.to_owned());
        member.start();
        member.ready().await;
        Caller::anonymous(&member.client_url).put("early").await.unwrap_err();
        let text = audit_log(&mut member).await;
        let expected =
            json!({"credential": "none", "writes": [{"op": "put", "key": "early"}], "code": "Unavailable"});
        assert!(records(&text).iter().any(|record| has(record, &expected)), "{text}");
    });
}

fn has_variable(local: &LocalCluster) -> bool {
    let lines = local.processes().into_values().map(|pid| fs::read_to_string(format!("/proc/{pid}/environ")));
    lines.flatten().any(|line| line.contains("KVORUM_AUDIT_LOG=stdout"))
}

#[test]
fn the_operator_passes_the_flag_only_from_feature_level_2() {
    kvorum_test(LIMIT, async |ctx| {
        let mut local = LocalCluster::new(ctx);
        local.write("{replicas: 1, auditLog: true, featureLevel: 1}");
        local.start();
        until("the condition", WAIT_TIMEOUT, async || {
            let conditions = local.status()?.conditions;
            let message = "spec.auditLog is waiting for feature level 2";
            holds(conditions.iter().any(|condition| condition.message.contains(message)), &conditions)
        })
        .await;
        assert!(!has_variable(&local));
        local.write("{replicas: 1, auditLog: true}");
        until("the flag", WAIT_TIMEOUT, async || holds(has_variable(&local), local.log_text())).await;
        local.ready().await;
        until("a record", WAIT_TIMEOUT, async || {
            let _ = local.client(&[0]).put(&kvorum_testkit::load::put_request("audited", VALUE)).await;
            let log = fs::read_to_string(local.member(0).join("log")).unwrap();
            holds(records(&log).iter().any(|record| record["writes"][0]["key"] == "audited"), "none")
        })
        .await;
        local.stop().await;
    });
}

#[test]
fn a_new_cluster_has_its_audit_log_from_the_first_start() {
    kvorum_test(LIMIT, async |ctx| {
        let mut local = LocalCluster::start_ready(ctx, "{replicas: 1, auditLog: true}").await;
        assert!(has_variable(&local), "{}", local.log_text());
        let history = local.status().unwrap().history;
        assert!(history.iter().all(|entry| entry.kind != kvorum::api::OperationKind::Roll), "{history:?}");
        local.stop().await;
    });
}
