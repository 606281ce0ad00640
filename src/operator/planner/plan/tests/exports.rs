//! Restoring an export of the namespace, with its Pods and PVC annotations, that is older than the cluster's last change.

use std::panic::{AssertUnwindSafe, catch_unwind};

use kvorum_api::{NextAction, Phase, RetentionPolicy};

use super::model::{Target, World};
use super::recovery::{confirm, lose_volumes, settle};
use crate::names::MemberName;

/// What happens between the export and its restore.
#[derive(Clone, Copy, Debug)]
pub(super) enum Since {
    Writes,
    ScaleTo(i32),
    Replacement,
    RollingUpdate,
    Recovery,
    Hibernation,
}

const HISTORIES: [(i32, Since); 12] = [
    (1, Since::Writes),
    (1, Since::ScaleTo(3)),
    (1, Since::Replacement),
    (3, Since::Writes),
    (3, Since::ScaleTo(1)),
    (3, Since::ScaleTo(5)),
    (3, Since::Replacement),
    (3, Since::RollingUpdate),
    (3, Since::Recovery),
    (3, Since::Hibernation),
    (5, Since::ScaleTo(3)),
    (5, Since::ScaleTo(1)),
];

/// Returns the world just after the restore.
pub(super) fn restored(replicas: i32, since: Since, on_scale_in: RetentionPolicy, target: Target) -> World {
    let mut world = World::settled(replicas);
    world.spec.storage.retention.on_scale_in = on_scale_in;
    world.start_writes();
    let export = world.export();
    assert!(world.write(None));
    match since {
        Since::Writes => {}
        Since::ScaleTo(replicas) => world.spec.replicas = replicas,
        Since::Replacement => world.member_to_replace = Some(0),
        Since::RollingUpdate => world.spec.timing.election_timeout_ms = 2_000,
        Since::Recovery => {
            lose_volumes(&mut world, &[0, 2]);
            settle(&mut world);
            confirm(&mut world);
        }
        Since::Hibernation => world.spec.hibernate = true,
    }
    world.settle();
    world.assert_as_specified();
    world.write(None);
    world.history.clear();
    world.restore_export(&export, target);
    world
}

fn for_each_history(target: Target, check: impl Fn(World)) {
    let mut failed = Vec::new();
    for (replicas, since) in HISTORIES {
        for policy in [RetentionPolicy::Retain, RetentionPolicy::Delete] {
            let world = restored(replicas, since, policy, target);
            let result = catch_unwind(AssertUnwindSafe(|| check(world)));
            failed.extend(result.is_err().then(|| format!("{replicas} members, {since:?}, {policy:?}")));
        }
    }
    assert!(failed.is_empty(), "{target:?} fails for {failed:#?}");
}

/// Lets every timeout pass.
fn rest(world: &mut World) {
    for _ in 0..3 {
        world.settle();
        world.wait(7_200);
    }
    world.settle();
}

/// Follows the advice until the cluster matches its spec. Returns the actions that the user was asked for.
fn follow_advice(world: &mut World) -> Vec<NextAction> {
    let mut asked = Vec::new();
    rest(world);
    while !world.can_self_heal() && !world.spec.hibernate {
        let step = world.status.next_step.clone();
        asked.extend(world.asked());
        assert!(world.help() && asked.len() < 5, "the advice leads nowhere: {step:?}");
        rest(world);
    }
    world.assert_as_specified();
    asked
}

/// Returns the actions that the user was asked for.
fn assert_returns_whole(mut world: World) -> Vec<NextAction> {
    let (cluster, acknowledged) = (world.cluster, world.log.clone());
    let asked = follow_advice(&mut world);
    assert!(
        world.cluster == cluster && world.log.holds_all_of(&acknowledged),
        "data is lost after {asked:?}"
    );
    asked
}

#[test]
fn a_live_cluster_keeps_its_data_without_help() {
    for target in [Target::Live, Target::LiveWithUpdates] {
        for_each_history(target, |world| assert_eq!(assert_returns_whole(world), []));
    }
}

#[test]
fn retained_volumes_return_with_their_newer_data() {
    for_each_history(Target::Retained, |mut world| {
        let is_listed = |name: &MemberName| world.votes(name);
        if world.volumes.keys().any(is_listed) {
            assert_returns_whole(world);
        } else {
            // The export has none of the current members.
            rest(&mut world);
            assert!(world.status.phase != Some(Phase::Running) && world.asked().is_some());
        }
    });
}

#[test]
fn empty_volumes_start_no_cluster_without_a_confirmation() {
    for target in [Target::Empty, Target::Elsewhere] {
        for_each_history(target, |mut world| {
            rest(&mut world);
            assert_ne!(world.status.phase, Some(Phase::Running));
            assert_eq!(world.observe().role_flag() == " --copy", target == Target::Elsewhere);
            assert_eq!(follow_advice(&mut world), [NextAction::RestoreOrDiscard]);
        });
    }
}
