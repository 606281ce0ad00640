//! Service credentials on a member: bootstrap grants, membership changes, the backup role and reloading.

use std::fs;

use kvorum_client::{Credential, ServerState, ServiceRole};
use kvorum_core::feature::FeatureLevel;
use kvorum_daemon::rpc::gateway::ROUTES;
use kvorum_testkit::cluster::Cluster;
use kvorum_testkit::context::kvorum_test;
use kvorum_testkit::programs::program;
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};
use serde_json::json;

use super::routes::request;
use super::{Caller, DENIED, LIMIT, METHODS, enable_auth, grpc_path, plan, shell};

const OPERATOR: &str = "operator-0123456789abcdef0123456789";
const BACKUP: &str = "backup-0123456789abcdef0123456789ab";
const UNLISTED: &str = "unlisted-0123456789abcdef0123456789";

/// The backup credential is denied every other method, including future ones.
const BACKUP_METHODS: &str = "KV/Range KV/RangeStream Watch/Watch Lease/LeaseTimeToLive Lease/LeaseLeases \
    Maintenance/Snapshot Maintenance/Status Maintenance/HashKV Cluster/MemberList Auth/AuthStatus \
    Auth/Authenticate Health/Check Health/Watch Health/List Standby/Status Timeline/Get Timeline/Hold Tenants/List \
    Backup/Rules Backup/Pack";

async fn assert_read_only(backup: &Caller) {
    let gateway = ROUTES.iter().map(|(route, path)| (Some(*route), path.to_string()));
    for (route, path) in METHODS.iter().map(|method| (None, grpc_path(method))).chain(gateway) {
        let method = path.rsplit('.').next().unwrap();
        let response = match route {
            Some(route) => backup.http("POST", route, &request(method).to_string()).await.1,
            None => backup.call(method, request(method)).await.err().unwrap_or_default(),
        };
        let is_allowed = BACKUP_METHODS.split(' ').any(|allowed| allowed == method);
        assert_eq!(!response.contains(DENIED), is_allowed, "{method} {route:?}: {response}");
    }
}

/// Requests each membership change over gRPC and the gateway. None can succeed, so only the error differs.
async fn assert_manages(caller: &Caller, peer_url: &str, expected: bool) {
    for (change, request, error) in [
        ("Add", json!({"peerURLs": [peer_url], "isLearner": true}), "Peer URLs already exists"),
        ("Remove", json!({"ID": 1}), "member not found"),
        ("Promote", json!({"ID": 1}), "member not found"),
        ("Update", json!({"ID": 1, "peerURLs": [peer_url]}), "member not found"),
    ] {
        let route = format!("/v3/cluster/member/{}", change.to_lowercase());
        let gateway = caller.http("POST", &route, &request.to_string()).await.1;
        let grpc = caller.call(&format!("Member{change}"), request).await.unwrap_err();
        let error = if expected { error } else { "managed by an operator" };
        assert!(grpc.contains(error) && gateway.contains(error), "{change}: {grpc}; {gateway}");
    }
}

#[test]
fn only_the_operator_credential_grants_bootstrap_and_changes_members() {
    kvorum_test(LIMIT, async |ctx| {
        let (hashes, token_file) = (ctx.dir().join("hashes"), ctx.dir().join("token"));
        fs::write(
            &hashes,
            ServiceRole::Operator.hash_line(OPERATOR) + &ServiceRole::Backup.hash_line(BACKUP),
        )
        .unwrap();
        fs::write(&token_file, format!("{OPERATOR}\n")).unwrap();
        let file_flag = format!("--kvorum-service-credentials-file={}", hashes.display());
        let flags = [file_flag.as_str(), "--kvorum-managed-membership", "--kvorum-await-founding-grant"];
        let mut member = Cluster::prepare(ctx, plan(1, &flags)).members.remove(0);
        member.start();
        let caller =
            |name, value| Caller { metadata: Some((name, value)), ..Caller::anonymous(&member.client_url) };
        let [operator, backup, unlisted] =
            [OPERATOR, BACKUP, UNLISTED].map(|token| caller("kvorum-credential", token));
        let legacy = caller("kvorum-manager", "kvorum-operator");
        let client = member.client().clone().with_credential(Credential::from_file(&token_file).unwrap());

        let disk = until("the member to wait for a grant", WAIT_TIMEOUT, async || {
            let state = member.state().await?;
            holds(state.state == ServerState::Hold, &state).map(|()| state.position.disk)
        })
        .await;
        let grant = format!("/kvorum/founding/grant/{disk}");
        for caller in [&legacy, &backup, &unlisted] {
            assert_eq!(caller.http("POST", &grant, "").await.0, 403);
        }
        let peer = Caller::anonymous(&member.peer_url);
        assert_eq!(peer.http("POST", &grant, "").await.0, 404);
        client.issue_grant(&disk).await.unwrap();
        member.ready().await;
        member.wait_for_level(FeatureLevel::LATEST).await;
        for path in
            ["/members", "/members/promote/1", "/v3/cluster/member/add", "/etcdserverpb.Cluster/MemberAdd"]
        {
            assert!(matches!(peer.http("POST", path, "{}").await.0, 404 | 405), "{path}");
        }

        for (caller, expected) in [(&legacy, false), (&unlisted, false), (&operator, true)] {
            assert_manages(caller, &member.peer_url, expected).await;
        }
        assert!(legacy.call("Standby/Begin", json!({})).await.unwrap_err().contains(DENIED));
        assert_read_only(&backup).await;

        let root = Caller { metadata: legacy.metadata, ..enable_auth(&member.client_url).await.root };
        assert_manages(&root, &member.peer_url, false).await;
        assert_eq!(root.http("POST", &grant, "").await.0, 403);
        assert_manages(&operator, &member.peer_url, true).await;
        assert_read_only(&backup).await;
        assert!(unlisted.put("key").await.unwrap_err().contains("invalid service credential"));
        let (ctl, url) = (program("kvorumctl"), &member.client_url);
        let put = format!("'{ctl}' --endpoints={url} --credential-file=token put key value");
        assert_eq!(shell(ctx, &put).await, "OK\n");
        assert!(shell(ctx, &format!("! {put} --user=root:a")).await.contains("set only one"));

        // The member and the client both follow their files.
        for (file, contents, is_accepted) in [
            (&hashes, ServiceRole::Operator.hash_line(UNLISTED), false),
            (&token_file, UNLISTED.to_owned(), true),
        ] {
            fs::write(file, contents).unwrap();
            until("the file to be reloaded", WAIT_TIMEOUT, async || {
                let state = client.state().await.map_err(|error| error.to_string())?;
                holds(state.operator_authorized == Some(is_accepted), state)
            })
            .await;
            let reason = client.status().await.err().map(|error| error.reason().unwrap().to_string());
            assert_eq!(reason.as_deref(), (!is_accepted).then_some("CredentialRejected"));
        }
        assert!([OPERATOR, BACKUP, UNLISTED].iter().all(|token| !member.log_text().contains(token)));
    });
}
