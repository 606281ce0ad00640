//! Auth across members, restarts and Raft snapshots, and under the operator.

use kvorum::api::{ConditionReason, ConditionStatus, ConditionType};
use kvorum_testkit::cluster::{Cluster, ClusterConfig};
use kvorum_testkit::context::kvorum_test;
use kvorum_testkit::load::put;
use kvorum_testkit::local::{LocalCluster, STEADY, voters};
use kvorum_testkit::process::kill;
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};
use serde_json::json;

use super::{Caller, Callers, DENIED, INVALID_TOKEN, LIMIT, NO_USER, PASSWORD, base64, enable_auth, plan};

#[test]
fn auth_survives_snapshot_installation_and_restart() {
    kvorum_test(LIMIT, async |ctx| {
        let flags = ["--snapshot-count=20", "--snapshot-catchup-entries=5", "--election-timeout=3000"];
        let mut cluster = Cluster::start_new(ctx, plan(3, &flags)).await;
        let leader = cluster.leadership().await.leader;
        let lagging = (leader + 1) % 3;
        let Callers { anonymous, app, root } = enable_auth(&cluster.members[leader].client_url).await;
        for member in &cluster.members {
            app.at(member).put("app/key").await.unwrap();
        }
        cluster.members[lagging].kill();
        root.call("UserChangePassword", json!({"name": "app", "password": PASSWORD})).await.unwrap();
        root.call("RoleRevokePermission", json!({"role": "app", "key": base64("write")})).await.unwrap();
        root.call("LeaseGrant", json!({"ID": 2, "TTL": 1})).await.unwrap();
        for _ in 0..100 {
            root.put("key").await.unwrap();
        }
        until("the lease to expire", WAIT_TIMEOUT, async || {
            let response = root.call("LeaseLeases", json!({})).await?;
            holds(response["leases"] == json!([{"ID": "1"}]), response)
        })
        .await;
        let hash = root.call("Hash", json!({})).await.unwrap()["hash"].take();
        // The leader may still hold the entries that it was sending. The other follower has purged them.
        let third = root.at(&cluster.members[(leader + 2) % 3]).call("Status", json!({})).await.unwrap();
        root.call("MoveLeader", json!({"targetID": third["header"]["memberId"]})).await.unwrap();

        for restarted in [vec![lagging], vec![0, 1, 2]] {
            restarted.iter().for_each(|index| cluster.members[*index].start());
            for member in &mut cluster.members {
                member.ready().await;
                let anonymous = anonymous.at(member);
                assert_eq!(anonymous.put("key").await.unwrap_err(), NO_USER);
                assert_eq!(app.at(member).put("app/key").await.unwrap_err(), INVALID_TOKEN);
                assert_eq!(anonymous.log_in("app").await.put("write").await.unwrap_err(), DENIED);
                assert_eq!(
                    anonymous.log_in("root").await.call("Hash", json!({})).await.unwrap()["hash"],
                    hash
                );
            }
            cluster.members.iter_mut().for_each(|member| member.kill());
        }
        assert!(cluster.members.iter().any(|member| member.log_text().contains("sending snapshot")));
    });
}

#[test]
fn an_operator_without_credentials_only_restarts_stopped_members() {
    kvorum_test(LIMIT, async |ctx| {
        let spec = format!("{{replicas: 3, {STEADY}, recovery: {{detectionWindowSeconds: 1}}}}");
        let mut local = LocalCluster::start_ready(ctx, &spec).await;
        until("feature level 1", WAIT_TIMEOUT, async || {
            let state = local.client(&[0]).state().await.map_err(|error| error.to_string())?;
            holds(state.feature_level.is_some_and(|level| !level.is_base()), state)
        })
        .await;
        local.move_leader_to(0).await;
        let before = local.processes();
        let Callers { root, .. } = enable_auth(&local.client_url(0)).await;
        local
            .wait_for_condition(
                ConditionType::Available,
                ConditionStatus::Unknown,
                ConditionReason::CredentialRejected,
            )
            .await;
        // Let the detection window pass.
        tokio::time::sleep(std::time::Duration::from_secs(3)).await;
        kill(before["db-1"]);
        until("db-1 to be restarted", WAIT_TIMEOUT, async || {
            holds(local.processes().get("db-1").is_some_and(|pid| *pid != before["db-1"]), local.log_text())
        })
        .await;

        root.call("AuthDisable", json!({})).await.unwrap();
        let status = local.ready().await;
        assert_eq!(voters(&status), ["db-0", "db-1", "db-2"]);
        assert!(
            status.recovery.is_none_or(|recovery| recovery.history.is_empty() && recovery.plan.is_none())
        );
        assert!(
            ["db-0", "db-2"].iter().all(|name| local.processes()[*name] == before[*name]),
            "{}",
            local.log_text()
        );
        local.stop().await;
    });
}

#[test]
fn a_lagging_member_authorizes_administration_with_the_current_auth_state() {
    kvorum_test(LIMIT, async |ctx| {
        let flags = vec!["--bcrypt-cost=4".into(), "--strict-reconfig-check=false".into()];
        let mut cluster = Cluster::start_new(ctx, ClusterConfig { flags, ..ClusterConfig::steady() }).await;
        let leader = cluster.leadership().await.leader;
        let (leader, lagging) = (&cluster.members[leader], &cluster.members[(leader + 1) % 3]);
        let (anonymous, id) = (Caller::anonymous(&lagging.client_url), lagging.id().await);
        lagging.pause();
        // These keep the member busy when it resumes, so it reads the requests before it applies the auth changes.
        for _ in 0..10 {
            put(leader.client(), "large", &"x".repeat(1 << 20)).await;
        }
        enable_auth(&leader.client_url).await;
        let requests = [
            ("KV/Compact", json!({"revision": 2})),
            ("Alarm", json!({"action": "ACTIVATE", "alarm": "NOSPACE"})),
            ("MemberAdd", json!({"peerURLs": ["http://127.0.0.1:1"], "isLearner": true})),
            ("MemberUpdate", json!({"ID": id.0.to_string(), "peerURLs": [lagging.peer_url]})),
        ];
        let calls =
            futures::future::join_all(requests.map(|(method, request)| anonymous.call(method, request)));
        let resume = async {
            tokio::time::sleep(std::time::Duration::from_millis(200)).await;
            lagging.resume();
        };
        for result in tokio::join!(calls, resume).0 {
            assert_eq!(result.unwrap_err(), NO_USER);
        }
    });
}
