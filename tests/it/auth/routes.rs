//! Calls every RPC, gateway route and HTTP route with each kind of credentials (CVE-2026-33413).

use kvorum_daemon::rpc::gateway::ROUTES;
use kvorum_testkit::context::kvorum_test;
use serde_json::{Value, json};

use super::{Callers, DENIED, INVALID_TOKEN, LIMIT, METHODS, NO_USER, base64, grpc_path, start_with_auth};

/// Returns the expected auth error for an invalid token, no token, `app` and root. A new RPC is root-only.
fn expected_errors(method: &str) -> [Option<&'static str>; 4] {
    match method {
        "Auth/Authenticate" | "Health/Check" | "Health/Watch" | "Standby/Status" => [None; 4],
        "Auth/AuthStatus" => [Some(INVALID_TOKEN), None, None, None],
        "Cluster/MemberList" | "Lease/LeaseGrant" | "Maintenance/Status" | "Timeline/Get" => {
            [Some(INVALID_TOKEN), Some(NO_USER), None, None]
        }
        _ => [Some(INVALID_TOKEN), Some(NO_USER), Some(DENIED), None],
    }
}

/// Returns a request that concerns the key `secret/1` or its lease, if the method can.
pub(super) fn request(method: &str) -> Value {
    let (key, name) = (base64("secret/1"), base64("secret"));
    match method.split_once('/').unwrap() {
        ("KV", "Compact") => json!({}),
        ("KV", "Txn") => json!({"compare": [{"key": key}]}),
        ("KV", _) | ("Lock", "Unlock") => json!({"key": key}),
        ("Watch", _) => json!({"create_request": {"key": key}}),
        ("Lease", "LeaseRevoke" | "LeaseKeepAlive") => json!({"ID": 1}),
        ("Lease", "LeaseTimeToLive") => json!({"ID": 1, "keys": true}),
        ("Maintenance", "Alarm") => json!({"action": "DEACTIVATE", "alarm": "NOSPACE"}),
        ("Auth", "UserAdd" | "UserGet") => json!({"name": "root"}),
        ("Lock", _) | ("Election", "Campaign") => json!({"name": name, "lease": 1}),
        ("Election", "Leader" | "Observe") => json!({"name": name}),
        ("Election", _) => json!({"leader": {"name": name, "key": key, "rev": 2, "lease": 1}}),
        _ => json!({}),
    }
}

fn auth_error(response: &str) -> Option<&'static str> {
    [INVALID_TOKEN, NO_USER, DENIED].into_iter().find(|error| response.contains(error))
}

/// Undoes what root's call may have done.
async fn reset(callers: &mut Callers, method: &str) {
    match method {
        "Auth/AuthDisable" => {
            callers.root.call("AuthEnable", json!({})).await.unwrap();
            callers.root = callers.anonymous.log_in("root").await;
            callers.app = callers.anonymous.log_in("app").await;
        }
        "Lease/LeaseRevoke" => {
            drop(callers.root.call("LeaseGrant", json!({"ID": 1, "TTL": 3600})).await.unwrap())
        }
        _ => {}
    }
    callers.root.call("Put", json!({"key": base64("secret/1"), "lease": 1})).await.unwrap();
}

#[test]
fn every_route_denies_by_default() {
    kvorum_test(LIMIT, async |ctx| {
        let (_member, mut callers) = start_with_auth(ctx, &[]).await;
        let invalid = callers.anonymous.with_token("aaaaaaaaaaaaaaaa.99999999");
        let grpc = METHODS.iter().map(|method| (None, grpc_path(method)));
        let gateway = ROUTES.iter().flat_map(|(route, path)| {
            ["/v3", "/v3beta"].map(|prefix| (Some(route.replacen("/v3", prefix, 1)), path.to_string()))
        });
        assert!(METHODS.len() > 50 && ROUTES.len() > 40);
        for (route, path) in grpc.chain(gateway) {
            let method = path.rsplit('.').next().unwrap();
            let all = [&invalid, &callers.anonymous, &callers.app, &callers.root];
            for (caller, expected) in all.into_iter().zip(expected_errors(method)) {
                let response = match &route {
                    Some(route) => caller.http("POST", route, &request(method).to_string()).await.1,
                    None => caller.call(method, request(method)).await.err().unwrap_or_default(),
                };
                assert_eq!(auth_error(&response), expected, "{method} {route:?}: {response}");
            }
            reset(&mut callers, method).await;
        }

        let all = [&invalid, &callers.anonymous, &callers.app, &callers.root];
        let public = "/health /livez /livez/serializable_read /readyz /readyz/linearizable_read /metrics /version /kvorum/state";
        let peer_only = "/members /members/hashkv /kvorum/founding/hello /kvorum/data/look /kvorum/data/1/1";
        for (method, paths, statuses) in [
            ("GET", public, [200; 4]),
            ("POST", "/kvorum/founding/grant/1", [401, 401, 403, 409]),
            ("POST", "/livez/../kvorum/founding/grant/1", [404; 4]),
            ("GET", peer_only, [404; 4]),
            ("POST", peer_only, [404; 4]),
        ] {
            for path in paths.split(' ') {
                for (caller, expected) in all.into_iter().zip(statuses) {
                    assert_eq!(caller.http(method, path, "").await.0, expected, "{method} {path}");
                }
            }
        }
    });
}

#[test]
fn a_user_can_work_within_its_permissions() {
    kvorum_test(LIMIT, async |ctx| {
        let (_member, Callers { app, root, .. }) = start_with_auth(ctx, &[]).await;
        root.call("LeaseRevoke", json!({"ID": 1})).await.unwrap();
        let prefix = json!({"key": base64("app/"), "range_end": base64("app0")});
        for (method, request) in [
            ("LeaseGrant", json!({"ID": 2, "TTL": 3600})),
            ("Put", json!({"key": base64("app/a"), "lease": 2, "prev_kv": true})),
            ("Range", prefix.clone()),
            ("Watch/Watch", json!({"create_request": prefix})),
            (
                "Txn",
                json!({"compare": [{"key": base64("read")}], "success": [{"request_delete_range": prefix}]}),
            ),
            ("Lock", json!({"name": base64("app/lock"), "lease": 2})),
            ("Campaign", json!({"name": base64("app/election"), "lease": 2})),
            ("LeaseKeepAlive", json!({"ID": 2})),
            ("LeaseTimeToLive", json!({"ID": 2, "keys": true})),
            ("LeaseLeases", json!({})),
            ("LeaseRevoke", json!({"ID": 2})),
            ("Alarm", json!({})),
        ] {
            app.call(method, request).await.expect(method);
        }
        assert_eq!(app.call("UserGet", json!({"name": "app"})).await.unwrap()["roles"], json!(["app"]));
        assert_eq!(
            app.call("RoleGet", json!({"role": "app"})).await.unwrap()["perm"][1],
            json!({"key": base64("read")})
        );
    });
}
