//! More of what happens to clusters in their lives, under the operator's local platform: real servers, with clients
//! writing all the while, and every acknowledged write there at the end.

use std::time::Duration;

use kvorum::api::{ConditionReason, ConditionStatus, ConditionType};
use kvorum_testkit::context::kvorum_test;
use kvorum_testkit::edit;
use kvorum_testkit::load::put;
use kvorum_testkit::local::{LocalCluster, is_ready, pid_of, voters, watch_member_lists};
use kvorum_testkit::process::{kill, signal};
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};
use rustix::process::Signal;
use tokio_util::sync::CancellationToken;

const STORY: Duration = Duration::from_secs(300);

/// Every size on the way, none among them; and while it is paused nothing changes, whatever the document says.
#[test]
fn one_member_grows_to_seven_and_back_to_one() {
    kvorum_test(STORY, async |ctx| {
        let (local, load) = LocalCluster::start_with_load(ctx, "{replicas: 1}").await;
        kill(local.processes()["db-0"]);
        load.wait_for_writes(50, WAIT_TIMEOUT).await;

        local.write("{replicas: 7, paused: true}");
        local
            .wait_for_condition(ConditionType::Progressing, ConditionStatus::False, ConditionReason::Paused)
            .await;
        assert_eq!(local.processes().len(), 1);
        local.write("{replicas: 1, hibernate: true}");
        local
            .wait_for_condition(
                ConditionType::Progressing,
                ConditionStatus::False,
                ConditionReason::Hibernated,
            )
            .await;
        assert!(local.processes().is_empty());
        let grown = local.apply("{replicas: 7}", 7).await;
        assert_eq!(voters(&grown).len(), 7);
        // Who leads is the last of those that leave.
        local.move_leader_to(6).await;
        let shrunk = local.apply("{replicas: 1}", 1).await;
        assert_eq!(voters(&shrunk), ["db-0"]);
        local.verify_and_stop(ctx, load).await;
    });
}

/// It says itself that its disk cannot be trusted, and is replaced at once; the disk is kept.
#[test]
fn a_member_whose_log_is_damaged_is_replaced() {
    kvorum_test(STORY, async |ctx| {
        let local = LocalCluster::start_ready(ctx, "{replicas: 3}").await;
        put(&local.client(&[1]), "canary", "to be damaged").await;
        let load = local.load();
        load.wait_for_writes(50, WAIT_TIMEOUT).await;
        let folder = local.member(1);
        // What lies at the end of a log may be cut off as torn.
        put(&local.client(&[1]), "behind", "what is damaged").await;
        until("db-1 to have written it", WAIT_TIMEOUT, async || {
            holds(edit::is_in_log(&folder.join("data"), "what is damaged"), "it has not")
        })
        .await;
        local.while_operator_paused(|| {
            kill(pid_of(&folder));
            edit::damage_log(&folder.join("data"), "canary");
        });
        local.wait_for_voters(&["db-0", "db-2", "db-3"]).await;
        let status = local.status().expect("a status");
        assert!(status.replaced[0].because.contains("corrupt at offset"), "{:?}", status.replaced);
        local.wait_for_quarantine(&[1]).await;
        local.verify_and_stop(ctx, load).await;
    });
}

/// As with a zone: the three that are left decide, and two new ones come one after the other.
#[test]
fn two_of_five_are_lost_at_once_and_replaced() {
    kvorum_test(STORY, async |ctx| {
        let (local, load) =
            LocalCluster::start_with_load(ctx, "{replicas: 5, replacement: {maxPerHour: 2}}").await;
        local.lose_disks(&[1, 3]);
        local.wait_for_voters_within(2 * WAIT_TIMEOUT, &["db-0", "db-2", "db-4", "db-5", "db-6"]).await;
        local.verify_and_stop(ctx, load).await;
    });
}

#[test]
fn a_learner_that_hangs_gives_way_to_another() {
    kvorum_test(STORY, async |ctx| {
        let (local, load) = LocalCluster::start_with_load(ctx, "{replicas: 3}").await;
        local.write("{replicas: 4, replacement: {unhealthyAfterSeconds: 10}}");
        // Before it can have caught up.
        until("db-3 to be started", WAIT_TIMEOUT, async || {
            let pid = local.processes().get("db-3").copied().ok_or("it is not")?;
            signal(pid, Signal::STOP);
            Ok(())
        })
        .await;
        local.wait_for_voters_within(2 * WAIT_TIMEOUT, &["db-0", "db-1", "db-2", "db-4"]).await;
        local.verify_and_stop(ctx, load).await;
    });
}

#[test]
fn no_more_members_are_replaced_within_an_hour_than_the_document_allows() {
    kvorum_test(STORY, async |ctx| {
        let (local, load) =
            LocalCluster::start_with_load(ctx, "{replicas: 3, replacement: {maxPerHour: 1}}").await;
        local.lose_disks(&[0]);
        local.wait_for_voters(&["db-1", "db-2", "db-3"]).await;
        local.lose_disks(&[1]);
        local.wait_until_blocked_on("(spec.replacement.maxPerHour is 1)").await;
        load.wait_for_writes(20, WAIT_TIMEOUT).await;
        local.write("{replicas: 3, replacement: {maxPerHour: 2}}");
        local.wait_for_voters(&["db-2", "db-3", "db-4"]).await;
        local.verify_and_stop(ctx, load).await;
    });
}

/// While the cluster is born, grows, is restarted and shrinks.
#[test]
fn an_operator_that_dies_again_and_again_gets_there_all_the_same() {
    kvorum_test(STORY, async |ctx| {
        let mut random = ctx.rng();
        let mut local = LocalCluster::new(ctx);
        local.write("{replicas: 3}");
        local.start();
        local.kill_operator_repeatedly(&mut random).await;
        local.ready().await;
        let load = local.load();
        let stop = CancellationToken::new();
        let watcher = watch_member_lists(local.client(&[0, 1, 2]), stop.clone());
        for (spec, size) in [
            ("{replicas: 5}", 5),
            ("{replicas: 5, snapshotCount: 5000}", 5),
            ("{replicas: 3, snapshotCount: 5000}", 3),
        ] {
            let before = local.status().expect("a status").observed_generation;
            local.write(spec);
            local.kill_operator_repeatedly(&mut random).await;
            local
                .until(&format!("{spec} to be followed"), async || {
                    let status = local.status()?;
                    let is_whole = is_ready(&status) && voters(&status).len() == size;
                    let is_followed =
                        status.observed_generation > before && status.pending_changes.is_empty();
                    holds(is_whole && is_followed, &status.operation)
                })
                .await;
        }
        load.wait_for_writes(20, WAIT_TIMEOUT).await;
        stop.cancel();
        let looks = watcher.await.expect("the watcher does not panic");
        assert!(looks.unwrap_or_else(|wrong| panic!("{wrong}")) > 100);
        local.verify_and_stop(ctx, load).await;
    });
}
