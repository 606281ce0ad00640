//! Each way to lose a disk, for a minority and for a majority of three real members under the local operator.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use kvorum::api::{ConditionReason, ConditionStatus, ConditionType, RecoveryVerdict};
use kvorum_testkit::call::range;
use kvorum_testkit::context::{TestContext, kvorum_test};
use kvorum_testkit::edit;
use kvorum_testkit::load::put;
use kvorum_testkit::local::{LocalCluster, STEADY, ordinal};
use kvorum_testkit::process::{is_alive, kill, signal};
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};
use rustix::process::Signal;

const TIMEOUT: Duration = Duration::from_secs(300);

/// The member that keeps its disk.
const SURVIVOR: u32 = 2;

/// The number of keys written before the backups, and again after them.
const KEYS: usize = 10;

#[derive(Clone, Copy)]
enum Loss {
    /// The volume is gone, with its metadata.
    Deleted,
    /// The volume remains without data, like a local disk after a reset.
    Emptied,
    /// A bit is flipped in the WAL.
    Corrupted,
    /// `identity.json` is unreadable, so the server exits before it can report anything.
    Unreadable,
    /// An earlier copy replaces the data.
    RolledBack,
}

/// The detection window leaves emptied members time to reach the survivor before it is inspected.
fn spec(treat_as_lost: &str) -> String {
    format!("{{{STEADY}, recovery: {{detectionWindowSeconds: 8, treatAsLost: [{treat_as_lost}]}}}}")
}

fn data(local: &LocalCluster, member: u32) -> PathBuf {
    local.member(member).join("data")
}

fn copy(from: &Path, to: &Path) {
    assert!(Command::new("cp").arg("-a").args([from, to]).status().expect("cp runs").success());
}

async fn write_keys(local: &LocalCluster, prefix: &str) {
    let client = local.client(&[SURVIVOR]);
    for number in 1..=KEYS {
        put(&client, &format!("key/{prefix}-{number}"), "value").await;
    }
    let last = format!("key/{prefix}-{KEYS}");
    until("the keys to be in every WAL", WAIT_TIMEOUT, async || {
        holds((0..3).all(|member| edit::is_in_log(&data(local, member), &last)), &last)
    })
    .await;
}

/// Starts a cluster, writes to it, and inflicts `loss` on `members` at the same moment.
async fn lose(ctx: &TestContext, loss: Loss, members: &[u32], leader: u32) -> LocalCluster {
    let local = LocalCluster::start_ready(ctx, &spec("")).await;
    local.move_leader_to(leader).await;
    let processes = local.processes();
    let pid = |member: u32| processes[&format!("db-{member}")];
    let backup = |member: u32| ctx.dir().join(format!("backup-{member}"));
    write_keys(&local, "early").await;
    for &member in members {
        signal(pid(member), Signal::STOP);
        copy(&data(&local, member), &backup(member));
        signal(pid(member), Signal::CONT);
    }
    write_keys(&local, "late").await;

    let operator = local.operator.as_ref().expect("the operator runs");
    operator.signal(Signal::STOP);
    members.iter().for_each(|&member| signal(pid(member), Signal::STOP));
    members.iter().for_each(|&member| kill(pid(member)));
    for &member in members {
        until("the member to exit", WAIT_TIMEOUT, async || holds(!is_alive(pid(member)), member)).await;
        let data = data(&local, member);
        match loss {
            Loss::Deleted => fs::remove_dir_all(local.member(member)).expect("the volume is deleted"),
            Loss::Emptied => fs::remove_dir_all(&data).expect("the data is deleted"),
            Loss::Corrupted => edit::damage_log(&data, "key/early-3"),
            Loss::Unreadable => {
                fs::write(data.join("member/identity.json"), "\0").expect("the file is written")
            }
            Loss::RolledBack => {
                fs::remove_dir_all(&data).expect("the data is deleted");
                copy(&backup(member), &data);
            }
        }
    }
    operator.signal(Signal::CONT);
    local
}

/// Checks that the cluster becomes ready with `voters`, and that each accepts writes and has every key.
async fn assert_repaired(mut local: LocalCluster, voters: &[&str]) {
    local.wait_for_voters_within(2 * WAIT_TIMEOUT, voters).await;
    for voter in voters {
        let client = local.client(&[ordinal(voter)]);
        put(&client, "repaired", voter).await;
        assert_eq!(range(&client, &crate::prefix_request("key/")).await.kvs.len(), 2 * KEYS, "{voter}");
    }
    local.wait_for_voters(voters).await;
    local.stop().await;
}

async fn confirm_recovery(local: LocalCluster, spec: &str) {
    local
        .wait_for_condition(
            ConditionType::Recovery,
            ConditionStatus::True,
            ConditionReason::AwaitingConfirmation,
        )
        .await;
    let plan = local.status().expect("a status").recovery.and_then(|recovery| recovery.plan).expect("a plan");
    assert_eq!((ordinal(&plan.source), plan.verdict), (SURVIVOR, RecoveryVerdict::LossPossible));
    local.wait_until_blocked_on(&format!("kvorum.dev/confirm-recovery={}", plan.id)).await;
    local.write_with_annotation(spec, "confirm-recovery", &plan.id);
    assert_repaired(local, &["db-2", "db-3", "db-4"]).await;
}

fn assert_minority_is_replaced(loss: Loss) {
    kvorum_test(TIMEOUT, async |ctx| {
        assert_repaired(lose(ctx, loss, &[0], SURVIVOR).await, &["db-1", "db-2", "db-3"]).await;
    });
}

fn assert_majority_is_recovered(loss: Loss) {
    kvorum_test(TIMEOUT, async |ctx| {
        confirm_recovery(lose(ctx, loss, &[0, 1], 0).await, &spec("")).await;
    });
}

fn assert_rollback_catches_up(members: &[u32], leader: u32) {
    kvorum_test(TIMEOUT, async |ctx| {
        assert_repaired(lose(ctx, Loss::RolledBack, members, leader).await, &["db-0", "db-1", "db-2"]).await;
    });
}

#[test]
fn a_deleted_minority_is_replaced() {
    assert_minority_is_replaced(Loss::Deleted);
}

#[test]
fn an_emptied_minority_is_replaced() {
    assert_minority_is_replaced(Loss::Emptied);
}

#[test]
fn a_corrupted_minority_is_replaced() {
    assert_minority_is_replaced(Loss::Corrupted);
}

#[test]
fn a_rolled_back_follower_catches_up() {
    assert_rollback_catches_up(&[0], SURVIVOR);
}

#[test]
fn a_rolled_back_leader_catches_up() {
    assert_rollback_catches_up(&[0], 0);
}

#[test]
fn a_deleted_majority_is_recovered() {
    assert_majority_is_recovered(Loss::Deleted);
}

#[test]
fn an_emptied_majority_is_recovered() {
    assert_majority_is_recovered(Loss::Emptied);
}

#[test]
fn a_corrupted_majority_is_recovered() {
    assert_majority_is_recovered(Loss::Corrupted);
}

#[test]
fn a_rolled_back_majority_catches_up_from_the_surviving_leader() {
    assert_rollback_catches_up(&[0, 1], SURVIVOR);
}

/// The rolled-back members form a quorum that never saw the late keys, so the survivor's data has diverged.
#[test]
fn a_rolled_back_majority_that_elects_a_leader_replaces_the_survivor_only_on_request() {
    kvorum_test(TIMEOUT, async |ctx| {
        let mut local = lose(ctx, Loss::RolledBack, &[0, 1], 0).await;
        let survivor = local.processes()["db-2"];
        signal(survivor, Signal::STOP);
        put(&local.client(&[0, 1]), "key/diverged", "value").await;
        signal(survivor, Signal::CONT);
        local.wait_until_blocked_on("save the writes that only this volume holds").await;
        let conditions = local.status().expect("a status").conditions;
        assert!(
            conditions.iter().any(|condition| condition.message.contains("conflicts with committed entry"))
        );
        local.write_with_annotation(&spec(""), "replace", "db-2");
        local.wait_for_voters_within(2 * WAIT_TIMEOUT, &["db-0", "db-1", "db-3"]).await;
        assert_eq!(range(&local.client(&[3]), &crate::prefix_request("key/")).await.kvs.len(), KEYS + 1);

        local.wait_for_quarantine(&[SURVIVOR]).await;
        local.stop().await;
    });
}

#[test]
fn a_majority_that_cannot_report_its_loss_is_recovered_as_the_status_advises() {
    kvorum_test(TIMEOUT, async |ctx| {
        let local = lose(ctx, Loss::Unreadable, &[0, 1], 0).await;
        local.wait_until_blocked_on("identity.json").await;
        local.wait_until_blocked_on("spec.recovery.treatAsLost").await;
        let spec = spec("db-0, db-1");
        local.write(&spec);
        confirm_recovery(local, &spec).await;
    });
}
