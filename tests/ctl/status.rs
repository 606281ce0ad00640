//! `kvorumctl status` on healthy and failing clusters.

use kvorum_core::feature::FeatureLevel;
use kvorum_testkit::address::Address;
use kvorum_testkit::cluster::{Cluster, ClusterConfig};
use kvorum_testkit::context::kvorum_test;
use kvorum_testkit::tools;
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};
use serde_json::{Value, json};

use crate::run;
use crate::story::LIMIT;
use crate::tool::{Tool, assert_contains};

/// Repeats `status` until `is_reached`. Checks the exit code, and returns the JSON and the screen.
async fn status(
    endpoint: &str,
    flags: &str,
    code: i32,
    is_reached: impl Fn(&Value) -> bool,
) -> (Value, String) {
    let ctl = Tool::kvorumctl();
    until("the status", WAIT_TIMEOUT, async || {
        let ran = ctl.run(&run(&format!("status -w json {flags}")), Some(endpoint)).await;
        let summary: Value = serde_json::from_slice(&ran.out).unwrap_or_else(|_| panic!("{ran:?}"));
        holds(is_reached(&summary), &summary)?;
        assert_eq!(ran.code, Some(code), "{summary}");
        let screen = ctl.run(&run(&format!("status {flags}")), Some(endpoint)).await.out;
        // Lines wrap at any word.
        Ok((summary, Vec::from_iter(String::from_utf8_lossy(&screen).split_whitespace()).join(" ")))
    })
    .await
}

fn is(phase: &str) -> impl Fn(&Value) -> bool {
    move |summary| summary["phase"] == phase
}

#[test]
fn status_follows_a_cluster_into_an_outage() {
    kvorum_test(LIMIT, async |ctx| {
        for server in [tools::server(), tools::etcd()] {
            let is_kvorum = server.is_kvorum;
            let mut cluster =
                Cluster::start_new(ctx, ClusterConfig { server, ..ClusterConfig::default() }).await;
            let endpoint = &cluster.members[0].client_url.clone();
            let names = Vec::from_iter(cluster.members.iter().map(|member| member.name.clone()));
            if is_kvorum {
                cluster.members[0].wait_for_level(FeatureLevel::LATEST).await;
            }
            let (summary, screen) = status(endpoint, "", 0, is("Running")).await;
            assert_eq!(summary["featureLevel"], json!(is_kvorum.then_some(FeatureLevel::LATEST.0)));
            assert_eq!(summary["members"][2]["name"], names[2]);
            let facts =
                ["3/3 members ready", "quota", "Alarms none", "TLS off", "Auth off", "No action needed."];
            assert_contains(&screen, &facts);

            cluster.members[2].kill();
            let (summary, screen) = status(endpoint, "", 0, |summary| {
                summary["phase"] == "Degraded" && summary["members"][2]["state"] == "Unreachable"
            })
            .await;
            assert!(summary["leader"].is_string());
            assert_contains(&screen, &["refuses connections", &format!("Start or replace {}.", names[2])]);

            cluster.members[1].kill();
            let (summary, screen) = status(endpoint, "", 1, |summary| summary["leader"].is_null()).await;
            assert_eq!(
                (&summary["phase"], &summary["members"][0]["state"]),
                (&json!("Unavailable"), &json!("NoLeader"))
            );
            let action = format!("Start 1 of: {}, {}.", names[1], names[2]);
            assert_contains(&screen, &["no leader", &action]);
            assert_eq!(summary["authEnabled"], json!(is_kvorum.then_some(false)));

            cluster.members[0].kill();
            assert_contains(&status(endpoint, "", 1, is("Unreachable")).await.1, &["refuses connections"]);
            if is_kvorum {
                // A member that restarts without a quorum serves no member list.
                cluster.members[0].start();
                let has_members = |summary: &Value| summary["members"].as_array().unwrap().len() == 3;
                let (_, screen) = status(endpoint, "", 1, has_members).await;
                assert_contains(&screen, &[&action]);
                cluster.members[0].kill();
            }
            cluster.members.iter_mut().for_each(|member| member.wipe());
        }
    });
}

#[test]
fn status_does_not_count_a_voter_that_has_no_data() {
    kvorum_test(LIMIT, async |ctx| {
        let flags = vec!["--strict-reconfig-check=false".to_owned()];
        let mut cluster =
            Cluster::start_new(ctx, ClusterConfig { members: 2, flags, ..ClusterConfig::default() }).await;
        let (endpoint, address) = (&cluster.members[0].client_url.clone(), Address::claim());
        Tool::kvorumctl()
            .output(&format!("member add new --peer-urls=http://{}:2380", address.ip()), endpoint)
            .await;
        let (_, screen) = status(endpoint, "", 0, is("Degraded")).await;
        assert_contains(&screen, &["2/3 members ready", "no vote yet"]);

        cluster.members[1].kill();
        let (_, screen) = status(endpoint, "", 1, |summary| summary["leader"].is_null()).await;
        assert_contains(&screen, &["has no vote yet", &format!("Start 1 of: {}.", cluster.members[1].name)]);
    });
}

#[test]
fn status_fails_while_the_quota_blocks_writes() {
    kvorum_test(LIMIT, async |ctx| {
        let flags = vec!["--quota-backend-bytes=100000".to_owned()];
        let cluster =
            Cluster::start_new(ctx, ClusterConfig { members: 1, flags, ..ClusterConfig::default() }).await;
        let member = &cluster.members[0];
        let put = run("put a").stdin(&"x".repeat(200_000));
        assert_contains(
            &Tool::kvorumctl().run(&put, Some(&member.client_url)).await.err,
            &["space exceeded"],
        );
        let (summary, screen) = status(&member.client_url, "", 1, is("ReadOnly")).await;
        assert_eq!(summary["alarms"], json!([{ "alarm": "NOSPACE", "member": member.name }]));
        // The refused put has stored nothing.
        assert_contains(&screen, &["There is free space", "alarm disarm"]);
    });
}

#[test]
fn status_needs_neither_credentials_nor_a_login() {
    kvorum_test(LIMIT, async |ctx| {
        let flags = vec!["--bcrypt-cost=4".to_owned()];
        let mut cluster = Cluster::start_new(ctx, ClusterConfig { flags, ..ClusterConfig::default() }).await;
        let (ctl, endpoint) = (Tool::kvorumctl(), &cluster.members[0].client_url.clone());
        for line in ["user add root:secret", "auth enable"] {
            ctl.output(line, endpoint).await;
        }
        let (_, screen) = status(endpoint, "--user=root:secret", 0, is("Running")).await;
        assert_contains(&screen, &["Auth on", "No action needed."]);
        assert_contains(&status(endpoint, "", 0, is("Running")).await.1, &["3/3", "Auth on", "Pass --user"]);
        assert_contains(
            &ctl.error("status --user=root:wrong", endpoint, 2).await,
            &["authentication failed"],
        );

        cluster.members[1..].iter_mut().for_each(|member| member.kill());
        let flags = "--user=root:secret --command-timeout=2s";
        let (_, screen) = status(endpoint, flags, 1, |summary| summary["leader"].is_null()).await;
        assert_contains(&screen, &["the login failed", "Start 1 of", &cluster.members[2].name]);
    });
}
