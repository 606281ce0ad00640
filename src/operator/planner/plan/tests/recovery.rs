//! The majority is gone, and what becomes of the cluster, told as stories.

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

pub(super) fn lose_volumes(world: &mut World, ordinals: &[u32]) {
    for ordinal in ordinals {
        let lost = world.name(*ordinal);
        world.lose_volume(&lost);
    }
}

/// What is waited for last; time goes by until members may be judged.
pub(super) fn settle(world: &mut World) -> Vec<String> {
    let mut story = without_syncs(world.settle());
    world.wait(11);
    story.extend(without_syncs(world.settle()));
    story
}

pub(super) fn plan_of(world: &World) -> kvorum_api::RecoveryPlan {
    let recovery = world.status.recovery.as_ref().expect("the status tells of recoveries");
    recovery.plan.clone().expect("there is a plan")
}

pub(super) fn confirm(world: &mut World) {
    world.confirmed.plan = Some(plan_of(world).id);
}

#[track_caller]
pub(super) fn holds(world: &World, kind: ConditionType, status: ConditionStatus, reason: ConditionReason) {
    let held = world.status.conditions.iter().find(|held| held.kind == kind).expect("it is there");
    assert_eq!((held.status, held.reason), (status, reason), "{}", held.message);
}

pub(super) fn voters(world: &World) -> Vec<String> {
    world.list.iter().map(|listed| listed.name.clone()).collect()
}

#[test]
fn two_of_three_disks_lost_is_a_plan_that_waits_for_a_person() {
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
    holds(&world, ConditionType::QuorumLost, ConditionStatus::True, ConditionReason::QuorumLost);
    holds(&world, ConditionType::Recovery, ConditionStatus::True, ConditionReason::AwaitingConfirmation);
    // Another name is no leave.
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
    holds(&world, ConditionType::Recovery, ConditionStatus::False, ConditionReason::Settled);
    let recovery = world.status.recovery.clone().expect("it is told");
    assert_eq!((recovery.plan, recovery.since), (None, None));
    let done = &recovery.history[0];
    assert_eq!((done.plan.as_str(), done.source.as_str(), done.automatic), (id.as_str(), "db-1", false));
    assert!(done.whole_at.is_some());
}

/// Half of an even number is one of every majority; less than that, or less than a majority of an odd
/// number, is not.
#[test]
fn nobody_is_asked_for_a_recovery_that_loses_nothing_only() {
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
                let done = world.status.recovery.clone().expect("it is told").history;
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
            holds(&world, ConditionType::Recovery, ConditionStatus::True, reason);
            let touched = story.iter().any(|line| line.starts_with("stop"));
            assert_eq!(touched, policy != RecoveryPolicy::Manual, "{story:?}");
        }
    }
}

/// What happens to a world before it loses disks.
type Happens<'a> = &'a dyn Fn(&mut World);

/// Half of four disks is left, and something is in doubt: a person is asked, and told what.
#[test]
fn whatever_makes_the_record_doubtful_makes_half_of_the_disks_no_proof() {
    let edit = |world: &mut World, membership: MembershipMode| {
        world.spec.membership = membership;
        world.settle();
    };
    let cases: [(&str, Happens<'_>); 6] = [
        ("manual membership changes", &|world| edit(world, MembershipMode::Open)),
        ("manual membership changes", &|world| {
            // It is asked for again, and not yet rolled out.
            edit(world, MembershipMode::Open);
            world.spec.membership = MembershipMode::Managed;
            let _plan = world.reconcile(1.0, true);
        }),
        ("manual membership changes", &|world| {
            // Opened after the loss: a majority that comes back for a moment is open, too.
            world.status.recovery.as_mut().expect("it is told").since = None;
            world.spec.membership = MembershipMode::Open;
        }),
        ("was not recorded", &|world| world.status = Default::default()),
        ("change was in progress", &|world| {
            // Asked for and called off; the call may be on its way still.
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
    for (words, happens) in cases {
        let mut world = World::settled(4);
        happens(&mut world);
        lose_volumes(&mut world, &[0, 2]);
        let story = settle(&mut world);
        let planned = world.status.recovery.as_ref().is_some_and(|recovery| recovery.plan.is_some());
        assert!(planned, "{words}: {story:#?}");
        let plan = plan_of(&world);
        assert!(plan.why.iter().any(|why| why.contains(words)), "{words}: {plan:?}");
        assert!(plan.verdict == RecoveryVerdict::LossPossible && plan.begun.is_none(), "{story:?}");
        holds(&world, ConditionType::Recovery, ConditionStatus::True, ConditionReason::AwaitingConfirmation);
        confirm(&mut world);
        world.settle();
        world.assert_at_rest();
    }
}

/// A mode that was opened and closed again counts once it is everywhere in effect.
#[test]
fn a_membership_that_is_managed_again_is_proof_again() {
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
fn disks_that_were_put_in_the_place_of_others_are_no_proof() {
    let mut world = World::settled(2);
    lose_volumes(&mut world, &[1]);
    world.wait(11);
    world.spec.recovery.policy = RecoveryPolicy::Manual;
    let _plan = world.reconcile(1.0, true);
    world.wait(11);
    let why = |volume: &str| {
        let mut observed = world.observe();
        let recorded = observed.last_status.recovery.as_mut().and_then(|status| status.membership.as_mut());
        recorded.expect("it is recorded").voters[0].volume = Some("pv-1".to_owned());
        observed
            .volumes_mut()
            .for_each(|(_, member_volume)| member_volume.persistent_volume = Some(volume.to_owned()));
        let effective = EffectiveSpec::of(&observed);
        match crate::plan(&effective, &observed, &[]).reason {
            Reason::Recover { plan: Some(plan), .. } => plan.verdict.to_string(),
            other => panic!("{other}"),
        }
    };
    assert_eq!(why("pv-1"), "Lossless");
    assert!(why("pv-2").contains("may lack its latest writes"), "{}", why("pv-2"));
}

#[test]
fn no_more_recoveries_are_begun_by_nobodys_leave_than_the_spec_says() {
    let mut world = World::settled(2);
    lose_volumes(&mut world, &[1]);
    settle(&mut world);
    world.assert_at_rest();
    // Within the hour it happens again.
    lose_volumes(&mut world, &[2]);
    settle(&mut world);
    let plan = plan_of(&world);
    assert!(plan.verdict == RecoveryVerdict::Lossless && plan.begun.is_none(), "{plan:?}");
    holds(&world, ConditionType::Recovery, ConditionStatus::True, ConditionReason::AwaitingConfirmation);
    world.wait(3600);
    world.settle();
    world.assert_at_rest();
    assert_eq!(world.epoch.counter(), 2);
}

/// Their disks could be used nowhere else. What runs there all the same, nobody sees: it is waited for
/// until Kubernetes has collected it.
#[test]
fn members_on_nodes_that_are_gone_are_lost() {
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
    assert_story(
        &story[story.len() - 1..],
        "waits for manual action: make sure that db-0, db-2 cannot run again, and delete any remaining Pods",
    );
    assert!(plan_of(&world).begun.is_none());
    for name in &away {
        world.pods.remove(name);
    }
    world.settle();
    world.assert_at_rest();
    assert_eq!(voters(&world), ["db-1", "db-3", "db-4"]);
    // The nodes come back, with what they had.
    world.nodes.clear();
    world.cut_off.clear();
    world.settle();
    world.assert_at_rest();
    assert!(away.iter().all(|name| !world.pods.contains_key(name)));
}

#[test]
fn a_node_that_is_gone_proves_nothing_against_a_member_that_answers_or_when_it_comes_back() {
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
fn nodes_that_the_operator_may_not_see_are_not_gone() {
    let mut world = World::settled(3);
    for name in [world.name(0), world.name(2)] {
        world.nodes.insert(name.clone(), Node::Gone);
        world.cut_off.insert(name);
    }
    world.nodes_hidden = Some("the operator may not read Nodes".to_owned());
    settle(&mut world);
    world.wait(3600);
    world.settle();
    assert!(world.status.recovery.as_ref().is_none_or(|recovery| recovery.plan.is_none()));
}

/// A majority of the old members comes back, with all it had: nothing of it is started, and the new life
/// goes on.
#[test]
fn an_old_majority_that_comes_back_later_decides_nothing() {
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
fn the_whole_cluster_stopped_is_a_plain_restart() {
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
fn whoever_merely_does_not_answer_is_waited_for_until_a_person_names_it() {
    let mut world = World::settled(3);
    let (away, kept) = (world.name(2), world.name(1));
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
    holds(&world, ConditionType::Recovery, ConditionStatus::True, ConditionReason::AwaitingUnknown);
    assert!(!world.pods[&kept].holds);
    // Named, it is stopped where that can be done; nothing is begun before it is gone.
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

/// It takes no part as it is. Stopped and started again, it would never come to say anything.
#[test]
fn whoever_is_slow_to_say_where_it_stands_holds_nothing_up() {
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
fn nothing_is_begun_while_old_members_could_be_a_majority() {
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
    assert_story(
        &story,
        "waits for manual action: make sure that db-0, db-2 cannot run again, and delete any remaining Pods",
    );
    holds(&world, ConditionType::Recovery, ConditionStatus::True, ConditionReason::Fencing);
    assert!(plan_of(&world).begun.is_none());
    // One of them is known to be gone: the other cannot decide anything alone, and is met by nobody.
    world.pods.remove(&away[0]);
    world.settle();
    world.cut_off.clear();
    world.stuck.clear();
    world.settle();
    world.assert_at_rest();
    assert_eq!(voters(&world), ["db-1", "db-3", "db-4"]);
}

/// These two are not coming back, a person says, and gives the cluster up for an empty one: the first of their disks
/// has just gone into quarantine.
fn give_up(world: &mut World, away: &[MemberName; 2]) {
    world.spec.recovery.treat_as_lost = away.iter().map(ToString::to_string).collect();
    settle(world);
    holds(world, ConditionType::DataLost, ConditionStatus::True, ConditionReason::DataLost);
    world.confirmed.empty = Some("c1".to_owned());
    while !world.volumes[&away[0]].annotations.retired {
        let _plan = world.reconcile(1.0, true);
    }
}

/// It was to make way for an empty cluster, and then another disk returned to begin from.
#[test]
fn whoever_runs_on_a_disk_that_was_given_up_counts_among_old_members() {
    let mut world = World::settled(3);
    let (source, away) = (world.name(1), [world.name(0), world.name(2)]);
    for name in &away {
        world.cut_off(name);
        world.stuck.insert(name.clone());
    }
    world.lose_node(&source);
    give_up(&mut world, &away);
    world.come_back(&source);
    settle(&mut world);
    confirm(&mut world);
    world.settle();
    holds(&world, ConditionType::Recovery, ConditionStatus::True, ConditionReason::Fencing);
    away.iter().for_each(|away| _ = world.pods.remove(away));
    world.settle();
    world.assert_at_rest();
    assert_eq!(voters(&world), ["db-1", "db-3", "db-4"]);
}

#[test]
fn a_majority_that_returns_before_it_is_begun_calls_the_plan_off() {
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
fn an_old_member_that_comes_back_later_meets_nobody_and_its_disk_is_kept() {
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
fn the_longest_log_begins_anew() {
    let mut world = World::settled(5);
    for (ordinal, behind) in [(1, 7), (3, 2)] {
        let name = world.name(ordinal);
        world.volumes.get_mut(&name).expect("it has a disk").log.last -= behind;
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
    let before = world.name(3);
    world.volumes.get_mut(&before).expect("it has a disk").log.last -= 10;
    lose_volumes(&mut world, &[1, 4]);
    settle(&mut world);
    holds(&world, ConditionType::Recovery, ConditionStatus::True, ConditionReason::RecoveryRefused);
    let said = &world.status.operation.as_ref().expect("it waits").reason;
    assert!(said.contains("db-3, ends at entry 1.49990, but the cluster had already reached"), "{said}");
    // A disk that is not behind is no step back.
    world.volumes.get_mut(&before).expect("it has a disk").log.last += 10;
    settle(&mut world);
    confirm(&mut world);
    world.settle();
    world.assert_at_rest();
    let epoch = world.status.epoch.clone().expect("it has one");
    assert!(epoch.starts_with("2-"), "{epoch}");
}

/// Before, in the middle of and after each step of a recovery the operator dies, its status written or
/// not: the end is the same, and nothing is done that must not be.
#[test]
fn the_operator_may_die_at_any_step_of_a_recovery() {
    let parts = [(0.0, true), (0.3, true), (0.6, false), (1.0, true), (1.0, false)];
    let deaths = (0..60).flat_map(|crash_at| parts.map(|part| (crash_at, part)));
    for (crash_at, (part, published)) in deaths {
        // By a person's leave, and by nobody's.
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
fn a_status_that_is_lost_while_the_source_begins_anew_begins_nothing_twice() {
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
fn all_disks_lost_founds_nothing_until_a_person_gives_the_data_up() {
    for replicas in [1, 3] {
        let mut world = World::settled(replicas);
        let names: Vec<_> = world.volumes.keys().cloned().collect();
        let corrupt = names.last().expect("there is one").clone();
        for name in &names {
            world.lose_volume(name);
        }
        let story = settle(&mut world);
        assert_story(
            &story[story.len() - 1..],
            "waits for manual action: restore a volume, restore a backup with spec.recovery.restore, or discard all data and start an empty cluster \
             by annotating the resource with kvorum.dev/confirm-empty-cluster=c1",
        );
        holds(&world, ConditionType::DataLost, ConditionStatus::True, ConditionReason::DataLost);
        holds(&world, ConditionType::Ready, ConditionStatus::False, ConditionReason::DataLost);
        world.confirmed.empty = Some("c2".to_owned());
        assert_eq!(world.reconcile(1.0, true).step, Step::Nothing);
        world.confirmed.empty = Some("c1".to_owned());
        settle(&mut world);
        world.assert_at_rest();
        assert_eq!(world.status.cluster_id.as_deref(), Some("c2"));
        assert!(!voters(&world).contains(&corrupt.to_string()), "a name is used again");
        holds(&world, ConditionType::DataLost, ConditionStatus::False, ConditionReason::Settled);
    }
}

/// Its disk was given up with the others, and is kept.
#[test]
fn whoever_returns_when_its_disk_was_given_up_does_not_stop_an_empty_cluster() {
    let mut world = World::settled(3);
    world.spec.recovery.policy = RecoveryPolicy::Manual;
    let (corrupt, away) = (world.name(0), [world.name(1), world.name(2)]);
    world.unfit.insert(corrupt);
    away.iter().for_each(|away| world.cut_off(away));
    give_up(&mut world, &away);
    world.come_back(&away[0]);
    settle(&mut world);
    assert_eq!(world.status.cluster_id.as_deref(), Some("c2"));
    let kept: Vec<_> = world.status.quarantined.iter().map(|kept| &*kept.name).collect();
    assert_eq!(kept, ["db-0", "db-1", "db-2"]);
}

/// It has no node yet when members are judged, so that it is started to hold still, and says that there is nothing
/// on its disk: no more is to come of it.
#[test]
fn a_learner_that_has_yet_to_start_is_nothing_to_wait_for() {
    let mut world = with_a_learner_about_to_start(1);
    let voter = world.name(0);
    world.lose_node(&voter);
    let _suspected = world.reconcile(1.0, true);
    world.wait(11);
    let story = without_syncs(world.settle());
    assert_story(
        &story[story.len() - 1..],
        "waits for manual action: restore a volume, restore a backup with spec.recovery.restore, or discard all data and start an empty cluster by \
         annotating the resource with kvorum.dev/confirm-empty-cluster=c1",
    );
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
fn disks_that_cannot_be_read_are_lost_and_kept() {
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

/// Members are held before the source has come up, or they are not; the spec leaves it to people, or it does not.
#[test]
fn what_a_person_has_recovered_by_hand_is_the_cluster_from_then_on() {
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
            // The next loss is judged by what was recorded since.
            lose_volumes(&mut world, &[1, 3]);
            settle(&mut world);
            assert_eq!(plan_of(&world).why.len(), 1, "{:?}", plan_of(&world).why);
        }
    }
}

/// Its process is over, and nobody but the operator makes it again.
#[test]
fn left_to_people_whoever_is_left_is_kept_running() {
    let mut world = World::settled(3);
    world.spec.recovery.policy = RecoveryPolicy::Manual;
    lose_volumes(&mut world, &[0, 2]);
    settle(&mut world);
    let left = world.name(1);
    world.lose_pod(&left);
    let story = without_syncs(world.settle());
    assert_eq!(story[0], "start db-1: db-1 is not running");
    assert!(world.pods.contains_key(&left));
    assert_eq!(plan_of(&world).source, "db-1");
}

/// What can be read of it is told, and goes further than what is whole.
#[test]
fn a_damaged_disk_that_reached_further_is_told_as_given_up() {
    let mut world = World::settled(3);
    let (damaged, source) = (world.name(0), world.name(1));
    world.unfit.insert(damaged);
    world.volumes.get_mut(&source).expect("it has a disk").log.last -= 10;
    lose_volumes(&mut world, &[2]);
    settle(&mut world);
    let plan = plan_of(&world);
    assert_eq!((plan.source.as_str(), plan.absent), ("db-1", vec!["db-0".to_owned(), "db-2".to_owned()]));
    let seen: Vec<_> = plan.survivors.iter().map(|left| (&*left.member, &*left.checksum)).collect();
    assert_eq!(seen, [("db-0", "a checksum of the log does not fit"), ("db-1", "ok")]);
    assert_eq!(plan.given_up, ["entries 49991 to 50000 of db-0 (last term 1)"]);
    confirm(&mut world);
    world.settle();
    world.assert_at_rest();
}

/// Kubernetes says so of a claim whose volume is gone, and binds it to no other.
#[test]
fn a_volume_that_is_gone_is_a_disk_that_is_lost() {
    let lose = |world: &mut World, ordinals: &[u32]| {
        for name in ordinals.iter().map(|ordinal| world.name(*ordinal)).collect::<Vec<_>>() {
            world.volumes.get_mut(&name).expect("it has a disk").state = VolumeState::Lost;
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

/// The last look told of a learner. It has been promoted since, and is lost: the one that is left is half of two.
#[test]
fn a_voter_that_nobody_recorded_counts() {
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
