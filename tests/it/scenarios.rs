//! More of what happens to clusters in their lives, under the operator's local platform: real servers, with clients
//! writing all the while, and every acknowledged write there at the end.

use std::time::Duration;

use kvorum::api::{ConditionReason, ConditionStatus, ConditionType};
use rustix::process::Signal;
use tokio_util::sync::CancellationToken;

use crate::common::bench::{Turn, our_story};
use crate::common::edit;
use crate::common::load::put;
use crate::common::wait::{holds, until};
use crate::local::{Local, SETTLES_WITHIN, chance, is_ready, kill, pid_of, signal, voters, watch_lists};

const STORY: Duration = Duration::from_secs(300);

/// Every size on the way, none among them; and while it is paused nothing changes, whatever the document says.
#[test]
fn one_member_grows_to_seven_and_back_to_one() {
    our_story(Turn::Shared, STORY, async |bench| {
        let (local, load) = Local::at_work(bench, "{replicas: 1}").await;
        kill(local.processes()["db-0"]);
        load.progress(50, SETTLES_WITHIN).await;

        local.write("{replicas: 7, paused: true}");
        local
            .condition_becomes(ConditionType::Progressing, ConditionStatus::False, ConditionReason::Paused)
            .await;
        assert_eq!(local.processes().len(), 1);
        local.write("{replicas: 1, hibernate: true}");
        local
            .condition_becomes(
                ConditionType::Progressing,
                ConditionStatus::False,
                ConditionReason::Hibernated,
            )
            .await;
        assert!(local.processes().is_empty());
        let grown = local.settle("{replicas: 7}", 7).await;
        assert_eq!(voters(&grown).len(), 7);
        // Who leads is the last of those that leave.
        local.hand_over_to(6).await;
        let shrunk = local.settle("{replicas: 1}", 1).await;
        assert_eq!(voters(&shrunk), ["db-0"]);
        local.end(bench, load).await;
    });
}

/// It says itself that its disk cannot be trusted, and is replaced at once; the disk is kept.
#[test]
fn a_member_whose_log_is_damaged_is_replaced() {
    our_story(Turn::Shared, STORY, async |bench| {
        let local = Local::born(bench, "{replicas: 3}").await;
        put(&local.client(&[1]), "canary", "to be damaged").await;
        let load = local.load();
        load.progress(50, SETTLES_WITHIN).await;
        let folder = local.member(1);
        // What lies at the end of a log may be cut off as torn.
        put(&local.client(&[1]), "behind", "what is damaged").await;
        until("db-1 to have written it", SETTLES_WITHIN, async || {
            holds(edit::is_in_log(&folder.join("data"), "what is damaged"), "it has not")
        })
        .await;
        local.at_once(|| {
            kill(pid_of(&folder));
            edit::damage_log(&folder.join("data"), "canary");
        });
        local.voters_become(&["db-0", "db-2", "db-3"]).await;
        let status = local.status().expect("a status");
        assert!(status.replaced[0].because.contains("corrupt at offset"), "{:?}", status.replaced);
        local.keeps_disks(&[1]).await;
        local.end(bench, load).await;
    });
}

/// As with a zone: the three that are left decide, and two new ones come one after the other.
#[test]
fn two_of_five_are_lost_at_once_and_replaced() {
    our_story(Turn::Shared, STORY, async |bench| {
        let (local, load) = Local::at_work(bench, "{replicas: 5, replacement: {maxPerHour: 2}}").await;
        local.lose_disks(&[1, 3]);
        local.voters_become_within(2 * SETTLES_WITHIN, &["db-0", "db-2", "db-4", "db-5", "db-6"]).await;
        local.end(bench, load).await;
    });
}

#[test]
fn a_learner_that_hangs_gives_way_to_another() {
    our_story(Turn::Shared, STORY, async |bench| {
        let (local, load) = Local::at_work(bench, "{replicas: 3}").await;
        local.write("{replicas: 4, replacement: {unhealthyAfterSeconds: 10}}");
        // Before it can have caught up.
        until("db-3 to be started", SETTLES_WITHIN, async || {
            let pid = local.processes().get("db-3").copied().ok_or("it is not")?;
            signal(pid, Signal::STOP);
            Ok(())
        })
        .await;
        local.voters_become_within(2 * SETTLES_WITHIN, &["db-0", "db-1", "db-2", "db-4"]).await;
        local.end(bench, load).await;
    });
}

#[test]
fn no_more_members_are_replaced_within_an_hour_than_the_document_allows() {
    our_story(Turn::Shared, STORY, async |bench| {
        let (local, load) = Local::at_work(bench, "{replicas: 3, replacement: {maxPerHour: 1}}").await;
        local.lose_disks(&[0]);
        local.voters_become(&["db-1", "db-2", "db-3"]).await;
        local.lose_disks(&[1]);
        local.waits_for("(spec.replacement.maxPerHour is 1)").await;
        load.progress(20, SETTLES_WITHIN).await;
        local.write("{replicas: 3, replacement: {maxPerHour: 2}}");
        local.voters_become(&["db-2", "db-3", "db-4"]).await;
        local.end(bench, load).await;
    });
}

/// While the cluster is born, grows, is restarted and shrinks.
#[test]
fn an_operator_that_dies_again_and_again_gets_there_all_the_same() {
    our_story(Turn::Shared, STORY, async |bench| {
        let mut random = chance(bench);
        let mut local = Local::new(bench);
        local.write("{replicas: 3}");
        local.start();
        local.kill_operators(&mut random).await;
        local.ready().await;
        let load = local.load();
        let stop = CancellationToken::new();
        let watcher = watch_lists(local.client(&[0, 1, 2]), stop.clone());
        for (spec, size) in [
            ("{replicas: 5}", 5),
            ("{replicas: 5, snapshotCount: 5000}", 5),
            ("{replicas: 3, snapshotCount: 5000}", 3),
        ] {
            let before = local.status().expect("a status").observed_generation;
            local.write(spec);
            local.kill_operators(&mut random).await;
            until(&format!("{spec} to be followed"), 2 * SETTLES_WITHIN, async || {
                let status = local.status()?;
                let is_whole = is_ready(&status) && voters(&status).len() == size;
                let is_followed = status.observed_generation > before && status.pending_changes.is_empty();
                holds(is_whole && is_followed, &status.operation)
            })
            .await;
        }
        load.progress(20, SETTLES_WITHIN).await;
        stop.cancel();
        let looks = watcher.await.expect("the watcher does not panic");
        assert!(looks.unwrap_or_else(|wrong| panic!("{wrong}")) > 100);
        local.end(bench, load).await;
    });
}
