//! Members that fail, and members that people add by hand, under the operator's local platform: real
//! servers, with clients writing all the while.

use std::time::Duration;

use kvorum::api::{ConditionReason, ConditionStatus, ConditionType};
use kvorum::proto::etcdserverpb as pb;
use kvorum_testkit::address::Address;
use kvorum_testkit::call::range;
use kvorum_testkit::context::kvorum_test;
use kvorum_testkit::edit;
use kvorum_testkit::load::{put, text};
use kvorum_testkit::local::{LocalCluster, is_ready, is_true, pid_of, voters};
use kvorum_testkit::member::Member;
use kvorum_testkit::process::kill;
use kvorum_testkit::tools::tool;
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};

use crate::corruption::{ALL_BY_LOG, READ, WRITTEN};

/// What etcd's own tool answers; people in need have no other.
fn etcdctl(endpoints: &str, arguments: &[&str]) -> Result<String, String> {
    let mut command = std::process::Command::new(tool("etcdctl"));
    let output = command.arg(format!("--endpoints={endpoints}")).args(arguments).output();
    let output = output.map_err(|error| error.to_string())?;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
}

/// The identity of the member with this name or peer URL, while it is listed.
fn listed(endpoints: &str, called: &str) -> Result<Option<String>, String> {
    let list = etcdctl(endpoints, &["member", "list"])?;
    let line = list.lines().find(|line| line.contains(called));
    // Lines begin with the identity.
    Ok(line.and_then(|line| line.split(',').next()).map(str::to_owned))
}

/// It is counted and left alone, whether it serves or not, and scaling waits until it is gone. One that somebody
/// removes is made up for.
#[test]
fn a_member_that_somebody_adds_by_hand_is_left_alone() {
    kvorum_test(Duration::from_secs(300), async |ctx| {
        let (local, load) = LocalCluster::start_with_load(ctx, "{replicas: 3, membership: Open}").await;

        let address = Address::claim();
        let peer_url = address.peer_url();
        let all = [0, 1, 2].map(|ordinal| local.client_url(ordinal)).join(",");
        let told = until("the servers to take another member", WAIT_TIMEOUT, async || {
            let added = etcdctl(&all, &["member", "add", "stranger", &format!("--peer-urls={peer_url}")]);
            // One that was added without an answer is added anew: only the answer tells how to start it.
            if added.is_err()
                && let Some(id) = listed(&all, &peer_url)?
            {
                etcdctl(&all, &["member", "remove", &id])?;
            }
            added
        })
        .await;
        let cluster = told.lines().find_map(|line| line.strip_prefix("ETCD_INITIAL_CLUSTER="));
        let mut flags = Member::url_flags("stranger", &address);
        flags.push(format!("--initial-cluster={}", cluster.expect("it tells the list").trim_matches('"')));
        flags.push("--initial-cluster-state=existing".to_owned());
        let mut stranger = Member::new(&ctx.cluster_dir(), &ctx.server, "stranger", &address, flags);
        stranger.start();
        stranger.ready().await;

        local.write("{replicas: 5, membership: Open}");
        until("the drift to be told", WAIT_TIMEOUT, async || {
            let status = local.status()?;
            let counted = status.replicas == 4 && status.ready_members.as_deref() == Some("3/5");
            holds(
                is_true(&status, ConditionType::MembershipDrift) && counted && !is_ready(&status),
                &status.conditions,
            )
        })
        .await;
        // Down it still counts, and nobody takes it off the list.
        stranger.kill();
        let available = until("three of four to serve", WAIT_TIMEOUT, async || {
            let status = local.status()?;
            let held = status.conditions.iter().find(|held| held.kind == ConditionType::Available);
            holds(held.is_some_and(|held| held.message == "3 of 4 voters are healthy"), &status.conditions)
        });
        available.await;
        load.wait_for_writes(20, WAIT_TIMEOUT).await;
        assert_eq!(voters(&local.status().expect("a status")), ["db-0", "db-1", "db-2"]);
        assert!(!local.log_text().contains("add db-3"), "{}", local.log_text());

        until("the stranger to be removed", WAIT_TIMEOUT, async || match listed(&all, &peer_url)? {
            Some(id) => Err(format!("{:?}", etcdctl(&all, &["member", "remove", &id]))),
            None => Ok(()),
        })
        .await;
        local.wait_for_voters(&["db-0", "db-1", "db-2", "db-3", "db-4"]).await;
        assert!(!is_true(&local.status().expect("a status"), ConditionType::MembershipDrift));

        until("db-4 to be removed", WAIT_TIMEOUT, async || match listed(&all, " db-4,")? {
            Some(id) => Err(format!("{:?}", etcdctl(&all, &["member", "remove", &id]))),
            None => Ok(()),
        })
        .await;
        local.wait_for_voters(&["db-0", "db-1", "db-2", "db-3", "db-5"]).await;
        assert!(!local.processes().contains_key("db-4"), "it runs on");
        local.verify_and_stop(ctx, load).await;
    });
}

/// Its volume was cloned, or bound to the wrong claim: two that vote as one member could both become leaders.
#[test]
fn a_member_on_the_disk_of_another_takes_no_part_and_is_replaced() {
    kvorum_test(Duration::from_secs(180), async |ctx| {
        let (local, load) = LocalCluster::start_with_load(ctx, "{replicas: 3}").await;
        local.while_operator_paused(|| {
            let [wrong, right] = [1, 2].map(|ordinal| local.member(ordinal));
            kill(pid_of(&wrong));
            kill(pid_of(&right));
            std::fs::remove_dir_all(wrong.join("data")).expect("it is there");
            let mut copy = std::process::Command::new("cp");
            let copied = copy.arg("-a").args([right.join("data"), wrong.join("data")]).status();
            assert!(copied.expect("cp runs").success());
        });
        local.wait_for_voters(&["db-0", "db-2", "db-3"]).await;
        assert!(
            local.log_text().contains("the data directory belongs to db-2, not to db-1"),
            "{}",
            local.log_text()
        );
        local.verify_and_stop(ctx, load).await;
    });
}

/// No checksum tells that something is wrong with its disk; the other members' data do.
#[test]
fn a_member_whose_data_differ_is_replaced_and_its_disk_kept() {
    kvorum_test(Duration::from_secs(180), async |ctx| {
        let mut local = LocalCluster::start_ready(
            ctx,
            &format!(
                "{{replicas: 3, snapshotCount: 20, corruptionCheck: {{intervalSeconds: 2}}, \
             pod: {{extraArgs: [{ALL_BY_LOG}]}}}}"
            ),
        )
        .await;
        put(&local.client(&[0]), "canary", WRITTEN).await;
        let load = local.load();
        load.wait_for_writes(60, WAIT_TIMEOUT).await;

        // Nobody looks while the disk of one is changed.
        local.kill_operator();
        let folder = local.dir.join("members/db-1");
        let segment = until("the canary to be in a checkpoint", WAIT_TIMEOUT, async || {
            let found = edit::segment_with(&folder.join("data"), WRITTEN);
            found.ok_or_else(|| "it is not".to_owned())
        })
        .await;
        kill(pid_of(&folder));
        let newest = edit::segment_with(&folder.join("data"), WRITTEN);
        edit::change_value(&newest.unwrap_or(segment), WRITTEN, READ);
        local.start();
        until("somebody to say what is wrong", WAIT_TIMEOUT, async || {
            let status = local.status()?;
            let held = status.conditions.iter().find(|held| held.kind == ConditionType::DataDiffers);
            let told = held.filter(|held| held.status == ConditionStatus::True);
            let told = told.is_some_and(|told| told.message.contains("db-1"));
            // Who looks late finds it replaced; the operator's log has the reason.
            let is_over = status.replaced.iter().any(|replaced| replaced.member == "db-1");
            holds(told || is_over, &status.conditions)
        })
        .await;
        local.wait_for_voters(&["db-0", "db-2", "db-3"]).await;
        load.wait_for_writes(20, WAIT_TIMEOUT).await;
        let told = local.log_text();
        assert!(told.contains("data differs from the majority's"), "{told}");
        assert!(folder.join("data").exists(), "its disk is gone");
        for ordinal in [0, 2, 3] {
            let read = range(&local.client(&[ordinal]), &crate::range_request("canary")).await.kvs;
            assert_eq!(text(&read[0].value), WRITTEN, "db-{ordinal}");
        }
        until("nobody's data to differ", WAIT_TIMEOUT, async || {
            let conditions = local.status()?.conditions;
            let held = conditions.iter().find(|held| held.kind == ConditionType::DataDiffers);
            holds(held.is_some_and(|held| held.status == ConditionStatus::False), &conditions)
        })
        .await;
        local.verify_and_stop(ctx, load).await;
    });
}

#[test]
fn the_corrupt_alarm_is_reported_until_it_is_disarmed() {
    kvorum_test(Duration::from_secs(60), async |ctx| {
        let mut local = LocalCluster::start_ready(ctx, "{replicas: 1}").await;
        let url = local.client_url(0);
        let mut client = pb::maintenance_client::MaintenanceClient::connect(url.clone()).await.unwrap();
        let alarm = pb::AlarmRequest {
            action: pb::alarm_request::AlarmAction::Activate.into(),
            member_id: local.client(&[0]).status().await.unwrap().leader,
            alarm: pb::AlarmType::Corrupt.into(),
        };
        client.alarm(alarm).await.unwrap();
        local
            .wait_for_condition(ConditionType::Degraded, ConditionStatus::True, ConditionReason::CorruptAlarm)
            .await;
        assert!(!is_ready(&local.status().unwrap()));

        etcdctl(&url, &["alarm", "disarm"]).unwrap();
        local.ready().await;
        local.stop().await;
    });
}
