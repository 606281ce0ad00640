//! Recovery from quorum loss.

use kvorum_api::{
    ConditionReason, ConditionStatus, ConditionType, MembershipMode, Phase, RecoveryPolicy, RecoveryVerdict,
    RetentionPolicy,
};

use super::model::World;
use super::stories::{assert_story, with_a_learner_about_to_start, without_syncs};
use crate::effective::EffectiveSpec;
use crate::names::MemberName;
use crate::observed::{Node, VolumeState};
use crate::reason::Reason;
use crate::step::Step;

pub(super) const WAITS_FOR_FENCING: &str = "waits for manual action: make sure that db-0, db-2 cannot run again; \
    if node node-of-db-0 has failed, power it off and run \
    `kubectl taint node node-of-db-0 node.kubernetes.io/out-of-service=nodeshutdown:NoExecute`; \
    if node node-of-db-2 has failed, power it off and run \
    `kubectl taint node node-of-db-2 node.kubernetes.io/out-of-service=nodeshutdown:NoExecute`";

pub(super) fn lose_volumes(world: &mut World, ordinals: &[u32]) {
    for ordinal in ordinals {
        let lost = world.name(*ordinal);
        world.lose_volume(&lost);
    }
}

/// Settles, waits out the detection window, and settles again. Returns the story of both parts.
pub(super) fn settle(world: &mut World) -> Vec<String> {
    let mut story = without_syncs(world.settle());
    world.wait(11);
    story.extend(without_syncs(world.settle()));
    story
}

pub(super) fn plan_of(world: &World) -> kvorum_api::RecoveryPlan {
    let recovery = world.status.recovery.as_ref().expect("the status has a recovery section");
    recovery.plan.clone().expect("there is a plan")
}

pub(super) fn confirm(world: &mut World) {
    world.confirmed.plan = Some(plan_of(world).id);
}

#[track_caller]
pub(super) fn assert_condition(
    world: &World,
    kind: ConditionType,
    status: ConditionStatus,
    reason: ConditionReason,
) {
    let condition = world
        .status
        .conditions
        .iter()
        .find(|condition| condition.kind == kind)
        .expect("the condition is set");
    assert_eq!((condition.status, condition.reason), (status, reason), "{}", condition.message);
}

pub(super) fn voters(world: &World) -> Vec<String> {
    world.list.iter().map(|listed| listed.name.clone()).collect()
}

#[test]
fn losing_two_of_three_volumes_creates_a_plan_that_needs_confirmation() {
    let mut world = World::settled(3);
    lose_volumes(&mut world, &[0, 2]);
    let story = settle(&mut world);
    let id = plan_of(&world).id;
    assert_story(
        &story[1..],
        &format!(
            "stop db-1: db-0, db-2 are lost, at most 1 of 3 voters remain; inspecting the surviving volumes
            waits for db-1 to start
            start db-1: db-0, db-2 are lost, at most 1 of 3 voters remain; inspecting the surviving volumes
            waits for db-1 to start
            waits for manual action: annotate the resource with kvorum.dev/confirm-recovery={id}"
        ),
    );
    assert!(
        story[0].starts_with("waits for quorum to be restored; recovery planning starts at 1970"),
        "{story:?}"
    );
    let plan = plan_of(&world);
    assert_eq!((plan.source.as_str(), plan.verdict), ("db-1", RecoveryVerdict::LossPossible));
    assert_eq!(plan.absent, ["db-0", "db-2"]);
    assert!(plan.why[0].starts_with("only 1 of 3 voter volumes survived intact"), "{:?}", plan.why);
    assert_eq!(plan.survivors.len(), 1);
    assert_eq!(plan.begun, None);
    assert_eq!(world.status.phase, Some(Phase::Unavailable));
    assert_condition(&world, ConditionType::QuorumLost, ConditionStatus::True, ConditionReason::QuorumLost);
    assert_condition(
        &world,
        ConditionType::Recovery,
        ConditionStatus::True,
        ConditionReason::AwaitingConfirmation,
    );
    // The ID of another plan does not confirm this one.
    world.confirmed.plan = Some("0f0f0f".to_owned());
    assert_eq!(world.reconcile(1.0, true).step, Step::Nothing);
    confirm(&mut world);
    let story = without_syncs(world.settle());
    assert!(
        story[0].starts_with(
            "stop db-1: db-0, db-2 are lost, at most 1 of 3 voters remain; starting the recovery"
        ),
        "{story:?}"
    );
    assert!(
        story.contains(&format!("start db-1: rebuilding the cluster from db-1 with plan {id}")),
        "{story:?}"
    );
    world.assert_at_rest();
    assert_eq!(voters(&world), ["db-1", "db-3", "db-4"]);
    assert_eq!(world.status.epoch, Some(format!("1-{id}")));
    assert_condition(&world, ConditionType::Recovery, ConditionStatus::False, ConditionReason::Settled);
    let recovery = world.status.recovery.clone().expect("the status has a recovery section");
    assert_eq!((recovery.plan, recovery.since), (None, None));
    let done = &recovery.history[0];
    assert_eq!((done.plan.as_str(), done.source.as_str(), done.automatic), (id.as_str(), "db-1", false));
    assert!(done.whole_at.is_some());
}

/// Half of an even number of voters overlaps every majority, so it has every committed entry. Fewer voters may not.
#[test]
fn only_a_lossless_recovery_under_the_automatic_policy_needs_no_confirmation() {
    let half = [(2, &[1][..]), (4, &[0, 2]), (6, &[0, 1, 5])];
    let less = [(3, &[0, 2][..]), (4, &[0, 1, 2]), (5, &[0, 2, 4]), (6, &[0, 1, 2, 3])];
    let cases = half.map(|case| (case, true)).into_iter().chain(less.map(|case| (case, false)));
    for ((replicas, lost), lossless) in cases {
        for policy in [RecoveryPolicy::Automatic, RecoveryPolicy::Confirm, RecoveryPolicy::Manual] {
            let mut world = World::settled(replicas);
            world.spec.recovery.policy = policy;
            lose_volumes(&mut world, lost);
            let story = settle(&mut world);
            if lossless && policy == RecoveryPolicy::Automatic {
                world.assert_at_rest();
                let done = world.status.recovery.clone().expect("the status has a recovery section").history;
                assert!(done[0].automatic && done[0].verdict == RecoveryVerdict::Lossless, "{done:?}");
                assert_eq!((world.epoch.counter(), done.len()), (1, 1));
                continue;
            }
            let plan = plan_of(&world);
            assert!(plan.begun.is_none(), "{story:?}");
            let verdict = if lossless { RecoveryVerdict::Lossless } else { RecoveryVerdict::LossPossible };
            assert_eq!(plan.verdict, verdict, "{replicas}: {plan:?}");
            assert_eq!(plan.why.is_empty(), lossless, "{plan:?}");
            let reason = match policy {
                RecoveryPolicy::Manual => ConditionReason::ManualOnly,
                _ => ConditionReason::AwaitingConfirmation,
            };
            assert_condition(&world, ConditionType::Recovery, ConditionStatus::True, reason);
            let touched = story.iter().any(|line| line.starts_with("stop"));
            assert_eq!(touched, policy != RecoveryPolicy::Manual, "{story:?}");
        }
    }
}

/// An event that precedes the loss of the volumes.
type Setup<'a> = &'a dyn Fn(&mut World);

/// Two of four volumes survive, but the recorded membership may be wrong. The plan needs confirmation, and says why.
#[test]
fn half_of_the_volumes_are_not_lossless_if_the_recorded_membership_is_in_doubt() {
    let edit = |world: &mut World, membership: MembershipMode| {
        world.spec.membership = membership;
        world.settle();
    };
    let cases: [(&str, Setup<'_>); 6] = [
        ("manual membership changes", &|world| edit(world, MembershipMode::Open)),
        ("manual membership changes", &|world| {
            // The spec is back to Managed, but that is not rolled out yet.
            edit(world, MembershipMode::Open);
            world.spec.membership = MembershipMode::Managed;
            let _plan = world.reconcile(1.0, true);
        }),
        ("manual membership changes", &|world| {
            // The mode is set to Open too late to be rolled out. A majority that returns briefly could still accept manual
            // changes.
            world.status.recovery.as_mut().expect("the status has a recovery section").since = None;
            world.spec.membership = MembershipMode::Open;
        }),
        ("was not recorded", &|world| world.status = Default::default()),
        ("change was in progress", &|world| {
            // A scale-out is reverted, but its request to add a learner may still be in flight.
            world.spec.replicas = 5;
            world.settle_until(|plan| plan.step.kind() == "Start");
            while !matches!(world.reconcile(0.0, true).step, Step::AddLearner { .. }) {}
            world.spec.replicas = 4;
            let _plan = world.reconcile(1.0, true);
        }),
        ("the recorded membership is stale", &|world| {
            let old = world.status.clone();
            world.spec.replicas = 5;
            world.settle();
            world.spec.replicas = 4;
            world.settle();
            world.status = old;
        }),
    ];
    for (text, setup) in cases {
        let mut world = World::settled(4);
        setup(&mut world);
        lose_volumes(&mut world, &[0, 2]);
        let story = settle(&mut world);
        let planned = world.status.recovery.as_ref().is_some_and(|recovery| recovery.plan.is_some());
        assert!(planned, "{text}: {story:#?}");
        let plan = plan_of(&world);
        assert!(plan.why.iter().any(|why| why.contains(text)), "{text}: {plan:?}");
        assert!(plan.verdict == RecoveryVerdict::LossPossible && plan.begun.is_none(), "{story:?}");
        assert_condition(
            &world,
            ConditionType::Recovery,
            ConditionStatus::True,
            ConditionReason::AwaitingConfirmation,
        );
        confirm(&mut world);
        world.settle();
        world.assert_at_rest();
    }
}

/// The recorded membership is trusted again once every member runs in mode Managed.
#[test]
fn a_recovery_is_lossless_again_after_the_membership_returns_to_managed() {
    let mut world = World::settled(4);
    for membership in [MembershipMode::Open, MembershipMode::Managed] {
        world.spec.membership = membership;
        world.settle();
    }
    lose_volumes(&mut world, &[0, 2]);
    settle(&mut world);
    world.assert_at_rest();
    assert_eq!(world.epoch.counter(), 1);
}

#[test]
fn a_recovery_from_a_swapped_persistent_volume_is_not_lossless() {
    let mut world = World::settled(2);
    lose_volumes(&mut world, &[1]);
    world.wait(11);
    world.spec.recovery.policy = RecoveryPolicy::Manual;
    let _plan = world.reconcile(1.0, true);
    world.wait(11);
    let verdict = |persistent_volume: &str| {
        let mut observed = world.observe();
        let recorded =
            observed.last_status.recovery.as_mut().and_then(|recovery| recovery.membership.as_mut());
        recorded.expect("it is recorded").voters[0].volume = Some("pv-1".to_owned());
        observed
            .volumes_mut()
            .for_each(|(_, volume)| volume.persistent_volume = Some(persistent_volume.to_owned()));
        let effective = EffectiveSpec::of(&observed);
        match crate::plan(&effective, &observed, &[]).reason {
            Reason::Recover { plan: Some(plan), .. } => plan.verdict.to_string(),
            other => panic!("{other}"),
        }
    };
    assert_eq!(verdict("pv-1"), "Lossless");
    assert!(verdict("pv-2").contains("may lack its latest writes"), "{}", verdict("pv-2"));
}

#[test]
fn automatic_recoveries_are_rate_limited() {
    let mut world = World::settled(2);
    lose_volumes(&mut world, &[1]);
    settle(&mut world);
    world.assert_at_rest();
    // The quorum is lost again within the hour.
    lose_volumes(&mut world, &[2]);
    settle(&mut world);
    let plan = plan_of(&world);
    assert!(plan.verdict == RecoveryVerdict::Lossless && plan.begun.is_none(), "{plan:?}");
    assert_condition(
        &world,
        ConditionType::Recovery,
        ConditionStatus::True,
        ConditionReason::AwaitingConfirmation,
    );
    world.wait(3600);
    world.settle();
    world.assert_at_rest();
    assert_eq!(world.epoch.counter(), 2);
}

/// The volumes are bound to the deleted nodes. The members may still run there unseen, so the recovery waits until
/// Kubernetes has removed their Pods.
#[test]
fn members_on_deleted_nodes_count_as_lost() {
    let mut world = World::settled(3);
    let away = [world.name(0), world.name(2)];
    for name in &away {
        world.nodes.insert(name.clone(), Node::Gone);
        world.cut_off.insert(name.clone());
        world.stuck.insert(name.clone());
    }
    settle(&mut world);
    let plan = plan_of(&world);
    assert_eq!((plan.source.as_str(), plan.verdict), ("db-1", RecoveryVerdict::LossPossible));
    assert_eq!(plan.absent, ["db-0", "db-2"]);
    confirm(&mut world);
    let story = without_syncs(world.settle());
    assert!(story.iter().any(|line| line.starts_with("stop db-0:")), "{story:?}");
    assert_story(&story[story.len() - 1..], WAITS_FOR_FENCING);
    assert!(plan_of(&world).begun.is_none());
    for name in &away {
        world.pods.remove(name);
    }
    world.settle();
    world.assert_at_rest();
    assert_eq!(voters(&world), ["db-1", "db-3", "db-4"]);
    // The nodes return with the old volumes.
    world.nodes.clear();
    world.cut_off.clear();
    world.settle();
    world.assert_at_rest();
    assert!(away.iter().all(|name| !world.pods.contains_key(name)));
}

#[test]
fn a_deleted_node_causes_no_recovery_if_its_member_responds_or_the_node_returns() {
    let mut world = World::settled(3);
    let names = [0, 1, 2].map(|ordinal| world.name(ordinal));
    for name in &names[..2] {
        world.nodes.insert(name.clone(), Node::Gone);
    }
    settle(&mut world);
    assert_eq!((world.serving_voters(), world.epoch.counter()), (3, 0));
    for name in &names[..2] {
        world.lose_pod(name);
    }
    settle(&mut world);
    assert_eq!(plan_of(&world).absent, ["db-0", "db-1"]);
    world.nodes.clear();
    world.settle();
    world.assert_at_rest();
    assert_eq!(
        (voters(&world), world.epoch.counter()),
        (vec!["db-0".into(), "db-1".into(), "db-2".into()], 0)
    );
}

#[test]
fn nodes_that_the_operator_cannot_read_do_not_count_as_deleted() {
    let mut world = World::settled(3);
    for name in [world.name(0), world.name(2)] {
        world.nodes.insert(name.clone(), Node::Gone);
        world.cut_off.insert(name);
    }
    world.nodes_error = Some("the operator may not read Nodes".to_owned());
    settle(&mut world);
    world.wait(3600);
    world.settle();
    assert!(world.status.recovery.as_ref().is_none_or(|recovery| recovery.plan.is_none()));
}

/// The old members return with their data. None of them is started, and the new epoch continues.
#[test]
fn an_old_majority_that_returns_after_a_recovery_is_not_started() {
    let mut world = World::settled(3);
    let away = [world.name(0), world.name(2)];
    for name in &away {
        world.cut_off.insert(name.clone());
        world.pods.remove(name);
    }
    world.spec.recovery.treat_as_lost = away.iter().map(ToString::to_string).collect();
    settle(&mut world);
    confirm(&mut world);
    world.settle();
    world.assert_at_rest();
    world.cut_off.clear();
    world.spec.recovery.treat_as_lost.clear();
    world.settle();
    world.assert_at_rest();
    assert_eq!(voters(&world), ["db-1", "db-3", "db-4"]);
    for name in &away {
        assert!(!world.pods.contains_key(name));
        assert!(world.volumes[name].annotations.quarantined.is_some(), "{name}");
    }
}

#[test]
fn losing_all_pods_causes_a_restart_and_no_recovery() {
    let mut world = World::settled(3);
    for ordinal in 0..3 {
        let name = world.name(ordinal);
        world.lose_pod(&name);
    }
    world.wait(3600);
    let story = without_syncs(world.settle());
    assert!(story.iter().all(|line| !line.contains("inspect")), "{story:?}");
    world.assert_at_rest();
    assert_eq!(world.status.epoch, None);
}

#[test]
fn an_unreachable_member_blocks_a_recovery_until_it_is_declared_lost() {
    let mut world = World::settled(3);
    let away = world.name(2);
    let survivor = world.name(1);
    lose_volumes(&mut world, &[0]);
    world.cut_off.insert(away.clone());
    settle(&mut world);
    world.wait(3600);
    let story = without_syncs(world.settle());
    assert_story(
        &story[story.len() - 1..],
        "waits for manual action: bring db-2 back, or list permanently lost members in \
         spec.recovery.treatAsLost",
    );
    assert_condition(
        &world,
        ConditionType::Recovery,
        ConditionStatus::True,
        ConditionReason::AwaitingUnknown,
    );
    assert!(!world.pods[&survivor].holds);
    // Once the member is declared lost, the operator tries to stop it before the recovery starts.
    world.stuck.insert(away.clone());
    world.spec.recovery.treat_as_lost = vec![away.to_string()];
    let _planned = settle(&mut world);
    confirm(&mut world);
    let story = without_syncs(world.settle());
    assert!(story[0].starts_with("stop db-2:") && story[0].contains("fencing the old members"), "{story:?}");
    world.stuck.clear();
    world.settle();
    world.assert_at_rest();
    assert_eq!(voters(&world), ["db-1", "db-3", "db-4"]);
}

/// The pending Pod is inspect-only, so it cannot vote. Recreating it would only keep it from ever reporting.
#[test]
fn a_survivor_that_is_slow_to_report_its_log_does_not_block_a_recovery() {
    let mut world = World::settled(5);
    let slow = world.name(4);
    lose_volumes(&mut world, &[0, 1, 2]);
    world.drain(&slow);
    settle(&mut world);
    world.wait(60);
    settle(&mut world);
    let plan = plan_of(&world);
    assert_eq!((plan.source.as_str(), plan.survivors.len()), ("db-3", 1));
    assert!(world.pods[&slow].holds && world.pods[&slow].state.is_starting());
    confirm(&mut world);
    let story = without_syncs(world.settle());
    assert!(story[0].starts_with("stop db-3:") && story[0].contains("starting the recovery"), "{story:?}");
    world.assert_at_rest();
    assert_eq!(voters(&world), ["db-3", "db-5", "db-6", "db-7", "db-8"]);
    assert!(world.volumes[&slow].annotations.quarantined.is_some());
}

#[test]
fn no_recovery_starts_while_the_old_members_could_form_a_quorum() {
    let mut world = World::settled(3);
    let away = [world.name(0), world.name(2)];
    for name in &away {
        world.cut_off.insert(name.clone());
        world.stuck.insert(name.clone());
    }
    world.spec.recovery.treat_as_lost = away.iter().map(ToString::to_string).collect();
    settle(&mut world);
    confirm(&mut world);
    world.settle();
    world.wait(3600);
    let story = without_syncs(world.settle());
    assert_story(&story, WAITS_FOR_FENCING);
    assert_condition(&world, ConditionType::Recovery, ConditionStatus::True, ConditionReason::Fencing);
    assert!(plan_of(&world).begun.is_none());
    // Once one Pod is gone, the other old member cannot form a quorum.
    world.pods.remove(&away[0]);
    world.settle();
    world.cut_off.clear();
    world.stuck.clear();
    world.settle();
    world.assert_at_rest();
    assert_eq!(voters(&world), ["db-1", "db-3", "db-4"]);
}

const WAITS_FOR_DATA: &str = "waits for manual action: restore a volume, or restore a backup with spec.recovery.restore; \
    to discard all data and start an empty cluster, annotate the resource with kvorum.dev/confirm-empty-cluster=c1, or run \
    `kubectl annotate kvc db kvorum.dev/confirm-empty-cluster=c1 --overwrite -n prod`";

/// Declares these two members lost, and confirms an empty cluster. The operator crashes once it has retired the first of
/// their volumes.
pub(super) fn discard_data(world: &mut World, away: &[MemberName; 2]) {
    world.spec.recovery.treat_as_lost = away.iter().map(ToString::to_string).collect();
    settle(world);
    assert_condition(world, ConditionType::DataLost, ConditionStatus::True, ConditionReason::DataLost);
    world.confirmed.empty = Some("c1".to_owned());
    let plan = world.reconcile((f64::from(away[0].ordinal()) + 1.0) / 3.0, true);
    let is_retired = away.each_ref().map(|name| world.volumes[name].annotations.retired);
    assert_eq!(is_retired, [true, false], "{plan:?}");
}

/// The volume was retired for an empty cluster, but then another volume returned that can be the source.
#[test]
fn a_member_that_may_run_on_a_retired_volume_is_fenced_too() {
    let mut world = World::settled(3);
    let source = world.name(1);
    let away = [world.name(0), world.name(2)];
    for name in &away {
        world.cut_off(name);
        world.stuck.insert(name.clone());
    }
    world.lose_node(&source);
    discard_data(&mut world, &away);
    world.come_back(&source);
    settle(&mut world);
    confirm(&mut world);
    world.settle();
    assert_condition(&world, ConditionType::Recovery, ConditionStatus::True, ConditionReason::Fencing);
    away.iter().for_each(|away| _ = world.pods.remove(away));
    world.settle();
    world.assert_at_rest();
    assert_eq!(voters(&world), ["db-1", "db-3", "db-4"]);
}

#[test]
fn a_quorum_that_returns_before_the_recovery_starts_cancels_the_plan() {
    let mut world = World::settled(5);
    let back = world.name(4);
    lose_volumes(&mut world, &[0, 1]);
    world.cut_off.insert(back.clone());
    world.spec.recovery.treat_as_lost = vec![back.to_string()];
    settle(&mut world);
    assert!(plan_of(&world).begun.is_none());
    world.cut_off.clear();
    let story = without_syncs(world.settle());
    assert_eq!(story[0], "stop db-2: db-2 is in inspect-only mode and can help restore quorum");
    world.spec.recovery.treat_as_lost.clear();
    world.settle();
    world.assert_at_rest();
    assert_eq!(world.status.epoch, None);
    assert_eq!(voters(&world), ["db-2", "db-3", "db-4", "db-5", "db-6"]);
}

#[test]
fn an_old_member_that_returns_is_not_started_and_its_volume_is_quarantined() {
    let mut world = World::settled(3);
    world.spec.storage.retention.on_scale_in = RetentionPolicy::Delete;
    let away = world.name(2);
    lose_volumes(&mut world, &[0]);
    world.cut_off.insert(away.clone());
    world.spec.recovery.treat_as_lost = vec![away.to_string()];
    world.pods.remove(&away);
    settle(&mut world);
    confirm(&mut world);
    world.settle();
    world.assert_at_rest();
    let annotations = &world.volumes[&away].annotations;
    assert!(annotations.quarantined.is_some() && annotations.retired, "{annotations:?}");
    world.cut_off.clear();
    world.settle();
    world.assert_at_rest();
    assert!(!world.pods.contains_key(&away));
}

#[test]
fn the_survivor_with_the_longest_log_is_the_source() {
    let mut world = World::settled(5);
    for (ordinal, behind) in [(1, 7), (3, 2)] {
        let name = world.name(ordinal);
        world.volumes.get_mut(&name).expect("the volume exists").log.last -= behind;
    }
    lose_volumes(&mut world, &[0, 2, 4]);
    settle(&mut world);
    let plan = plan_of(&world);
    assert_eq!(plan.source, "db-3");
    assert_eq!(plan.survivors.iter().map(|survivor| &*survivor.member).collect::<Vec<_>>(), ["db-1", "db-3"]);
    confirm(&mut world);
    world.settle();
    world.assert_at_rest();
    let other = world.name(1);
    assert!(world.volumes[&other].annotations.quarantined.is_some());
}

#[test]
fn a_second_recovery_does_not_go_backwards() {
    let mut world = World::settled(3);
    lose_volumes(&mut world, &[0, 2]);
    settle(&mut world);
    confirm(&mut world);
    world.settle();
    world.assert_at_rest();
    let survivor = world.name(3);
    world.volumes.get_mut(&survivor).expect("the volume exists").log.last -= 10;
    lose_volumes(&mut world, &[1, 4]);
    settle(&mut world);
    assert_condition(
        &world,
        ConditionType::Recovery,
        ConditionStatus::True,
        ConditionReason::RecoveryRefused,
    );
    let reason = &world.status.operation.as_ref().expect("it waits").reason;
    assert!(reason.contains("db-3, ends at entry 1.49990, but the cluster had already reached"), "{reason}");
    // The recovery is allowed if the volume is not behind.
    world.volumes.get_mut(&survivor).expect("the volume exists").log.last += 10;
    settle(&mut world);
    confirm(&mut world);
    world.settle();
    world.assert_at_rest();
    let epoch = world.status.epoch.clone().expect("the status has an epoch");
    assert!(epoch.starts_with("2-"), "{epoch}");
}

/// The operator crashes before, during or after each step, with or without writing its status. The result is the same.
#[test]
fn a_recovery_survives_an_operator_crash_at_any_step() {
    let parts = [(0.0, true), (0.3, true), (0.6, false), (1.0, true), (1.0, false)];
    let crashes = (0..60).flat_map(|crash_at| parts.map(|part| (crash_at, part)));
    for (crash_at, (part, published)) in crashes {
        // Three members need a confirmation, and four recover automatically.
        for replicas in [3, 4] {
            let mut world = World::settled(replicas);
            lose_volumes(&mut world, &[0, 2]);
            for step in 0..60 {
                let crashed = step == crash_at;
                let _plan = world.reconcile(if crashed { part } else { 1.0 }, !crashed || published);
                world.advance_all();
                let plan = world.status.recovery.as_ref().and_then(|recovery| recovery.plan.as_ref());
                world.confirmed.plan = plan.map(|plan| plan.id.clone()).or(world.confirmed.plan.take());
            }
            world.wait(60);
            world.settle();
            world.assert_at_rest();
            assert_eq!(voters(&world)[0], "db-1");
            assert_eq!(world.status.recovery.as_ref().map(|recovery| recovery.history.len()), Some(1));
        }
    }
}

#[test]
fn losing_the_status_during_a_recovery_does_not_rebuild_the_cluster_twice() {
    let mut world = World::settled(3);
    lose_volumes(&mut world, &[0, 2]);
    settle(&mut world);
    confirm(&mut world);
    let source = world.name(1);
    while world.volumes[&source].annotations.token.is_none() {
        let _plan = world.reconcile(1.0, true);
        world.advance_all();
    }
    world.status = Default::default();
    world.lose_pod(&source);
    world.settle();
    world.assert_at_rest();
    assert_eq!(voters(&world)[0], "db-1");
    assert_eq!(world.epoch.counter(), 1);
}

#[test]
fn losing_all_volumes_bootstraps_nothing_until_the_user_discards_the_data() {
    for replicas in [1, 3] {
        let mut world = World::settled(replicas);
        let names: Vec<_> = world.volumes.keys().cloned().collect();
        let corrupt = names.last().expect("there is one").clone();
        for name in &names {
            world.lose_volume(name);
        }
        let story = settle(&mut world);
        assert_story(&story[story.len() - 1..], WAITS_FOR_DATA);
        assert_condition(&world, ConditionType::DataLost, ConditionStatus::True, ConditionReason::DataLost);
        assert_condition(&world, ConditionType::Ready, ConditionStatus::False, ConditionReason::DataLost);
        world.confirmed.empty = Some("c2".to_owned());
        assert_eq!(world.reconcile(1.0, true).step, Step::Nothing);
        world.confirmed.empty = Some("c1".to_owned());
        settle(&mut world);
        world.assert_at_rest();
        assert_eq!(world.status.cluster_id.as_deref(), Some("c2"));
        assert!(!voters(&world).contains(&corrupt.to_string()), "a name is used again");
        assert_condition(&world, ConditionType::DataLost, ConditionStatus::False, ConditionReason::Settled);
    }
}

/// The member's volume was discarded with the others, and stays in quarantine.
#[test]
fn a_member_that_returns_after_its_data_was_discarded_does_not_block_an_empty_cluster() {
    let mut world = World::settled(3);
    world.spec.recovery.policy = RecoveryPolicy::Manual;
    let corrupt = world.name(0);
    let away = [world.name(1), world.name(2)];
    world.unfit.insert(corrupt);
    away.iter().for_each(|away| world.cut_off(away));
    discard_data(&mut world, &away);
    world.come_back(&away[0]);
    settle(&mut world);
    assert_eq!(world.status.cluster_id.as_deref(), Some("c2"));
    let kept: Vec<_> = world.status.quarantined.iter().map(|kept| &*kept.name).collect();
    assert_eq!(kept, ["db-0", "db-1", "db-2"]);
}

/// The learner has no node yet when the members are classified. It is started in inspect-only mode, and reports an empty
/// volume.
#[test]
fn a_recovery_does_not_wait_for_a_learner_that_never_started() {
    let mut world = with_a_learner_about_to_start(1);
    let voter = world.name(0);
    world.lose_node(&voter);
    let _suspected = world.reconcile(1.0, true);
    world.wait(11);
    let story = without_syncs(world.settle());
    assert_story(&story[story.len() - 1..], WAITS_FOR_DATA);
    world.nodes.clear();
    world.settle();
    world.assert_at_rest();
}

#[test]
fn a_learner_that_the_status_does_not_list_can_be_the_source() {
    for loses_status in [false, true] {
        let mut world = with_a_learner_about_to_start(1);
        let learner = world.name(1);
        while world.advance(&learner) {}
        let recorded = world.status.recovery.as_ref().unwrap().membership.as_ref().unwrap();
        assert!(recorded.learners.is_empty());
        lose_volumes(&mut world, &[0]);
        world.lose_pod(&learner);
        if loses_status {
            world.status = Default::default();
        }
        settle(&mut world);
        assert_eq!(plan_of(&world).source, "db-1");
        confirm(&mut world);
        world.settle();
        world.assert_at_rest();
    }
}

#[test]
fn corrupt_volumes_count_as_lost_and_are_quarantined() {
    let mut world = World::settled(3);
    world.spec.storage.retention.on_scale_in = RetentionPolicy::Delete;
    for ordinal in [0, 1] {
        let corrupt = world.name(ordinal);
        world.unfit.insert(corrupt);
    }
    settle(&mut world);
    assert_eq!(plan_of(&world).absent, ["db-0", "db-1"]);
    confirm(&mut world);
    world.settle();
    world.assert_at_rest();
    for ordinal in [0, 1] {
        let corrupt = world.name(ordinal);
        assert!(world.volumes[&corrupt].annotations.quarantined.is_some(), "{corrupt}");
    }
}

/// This holds under every policy, and whether or not the operator starts to inspect members before the source is up.
#[test]
fn the_operator_adopts_a_cluster_that_was_recovered_by_hand() {
    for policy in [RecoveryPolicy::Automatic, RecoveryPolicy::Confirm, RecoveryPolicy::Manual] {
        for is_slow in [false, true] {
            let mut world = World::settled(3);
            world.spec.recovery.policy = policy;
            lose_volumes(&mut world, &[0, 2]);
            settle(&mut world);
            assert!(world.recover_by_hand());
            let _start = world.reconcile(1.0, true);
            world.wait(if is_slow { 60 } else { 0 });
            let story = without_syncs(world.settle());
            world.assert_at_rest();
            assert_eq!(voters(&world), ["db-1", "db-3", "db-4"], "{policy:?}, {is_slow}: {story:#?}");
            assert_eq!(world.status.epoch, Some(world.epoch.to_string()));
            assert!(
                world
                    .volumes
                    .values()
                    .all(|volume| volume.annotations.retired || volume.annotations.epoch == world.epoch)
            );
            // The next quorum loss is evaluated against the membership that was recorded after the recovery.
            lose_volumes(&mut world, &[1, 3]);
            settle(&mut world);
            assert_eq!(plan_of(&world).why.len(), 1, "{:?}", plan_of(&world).why);
        }
    }
}

/// Only the operator recreates a deleted Pod.
#[test]
fn the_manual_policy_keeps_the_survivors_running() {
    let mut world = World::settled(3);
    world.spec.recovery.policy = RecoveryPolicy::Manual;
    lose_volumes(&mut world, &[0, 2]);
    settle(&mut world);
    let survivor = world.name(1);
    world.lose_pod(&survivor);
    let story = without_syncs(world.settle());
    assert_eq!(story[0], "start db-1: db-1 is not running");
    assert!(world.pods.contains_key(&survivor));
    assert_eq!(plan_of(&world).source, "db-1");
}

/// The readable part of the damaged log is longer than the intact log.
#[test]
fn the_plan_lists_the_extra_entries_of_a_damaged_volume_as_discarded() {
    let mut world = World::settled(3);
    let damaged = world.name(0);
    let source = world.name(1);
    world.unfit.insert(damaged);
    world.volumes.get_mut(&source).expect("the volume exists").log.last -= 10;
    lose_volumes(&mut world, &[2]);
    settle(&mut world);
    let plan = plan_of(&world);
    assert_eq!((plan.source.as_str(), plan.absent), ("db-1", vec!["db-0".to_owned(), "db-2".to_owned()]));
    let seen: Vec<_> =
        plan.survivors.iter().map(|survivor| (&*survivor.member, &*survivor.checksum)).collect();
    assert_eq!(seen, [("db-0", "a checksum of the log does not fit"), ("db-1", "ok")]);
    assert_eq!(plan.given_up, ["entries 49991 to 50000 of db-0 (last term 1)"]);
    confirm(&mut world);
    world.settle();
    world.assert_at_rest();
}

/// Kubernetes marks a PVC as Lost if its PersistentVolume is gone, and binds it to no other.
#[test]
fn a_pvc_in_phase_lost_counts_as_a_lost_volume() {
    let lose = |world: &mut World, ordinals: &[u32]| {
        for name in ordinals.iter().map(|ordinal| world.name(*ordinal)).collect::<Vec<_>>() {
            world.volumes.get_mut(&name).expect("the volume exists").state = VolumeState::Lost;
            world.lose_pod(&name);
        }
    };
    let mut world = World::settled(3);
    lose(&mut world, &[1]);
    let story = without_syncs(world.settle());
    assert!(story[0].starts_with("remove member db-1"), "{story:?}");
    world.assert_at_rest();
    lose(&mut world, &[0, 2]);
    settle(&mut world);
    assert_eq!(plan_of(&world).absent, ["db-0", "db-2"]);
    confirm(&mut world);
    world.settle();
    world.assert_at_rest();
}

/// The operator last observed db-1 as a learner. It has since been promoted and lost, so db-0 is one of two voters.
#[test]
fn a_recovery_accounts_for_a_promotion_that_the_operator_has_not_observed() {
    let mut world = World::settled(1);
    world.spec.replicas = 2;
    let promoted = (0..60).any(|_| {
        let promotes = matches!(world.reconcile(1.0, true).step, Step::Promote { .. });
        promotes || world.advance_all() > 60
    });
    assert!(promoted);
    lose_volumes(&mut world, &[1]);
    settle(&mut world);
    let plan = plan_of(&world);
    assert_eq!((plan.source.as_str(), plan.verdict), ("db-0", RecoveryVerdict::LossPossible));
    confirm(&mut world);
    world.settle();
    world.assert_at_rest();
}
