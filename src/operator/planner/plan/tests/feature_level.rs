//! Upgrade, deferral and rollback. The model's default image runs this release, and its level starts at 0.

use kvorum_api::ConditionReason::{
    AsSpecified, DowngradeRefused, FeatureLevelAlreadyRaised, FeatureLevelCurrent, FeatureLevelDeferred,
    FeatureLevelPending, MembersTooOld, StaleView,
};
use kvorum_api::ConditionStatus::{False, True, Unknown};
use kvorum_api::ConditionType::{Degraded, FeatureLevelReady, Ready};
use kvorum_api::{Condition, ConditionReason, ConditionStatus, ConditionType, KvorumClusterStatus, Phase};
use kvorum_core::feature::FeatureLevel;
use kvorum_core::types::Release;

use super::model::World;
use crate::feature::minimum_release;
use crate::observed::Response;
use crate::reason::{Halt, Reason};
use crate::report::Report;
use crate::settings::Settings;
use crate::step::Step;

fn edit(world: &mut World, minor: u32, level: Option<i32>) {
    world.spec.image = Some(format!("kvorum:0.{minor}"));
    world.spec.feature_level = level;
    world.releases.push((Settings::of(&world.spec), Release { major: 0, minor }));
}

fn apply(world: &mut World, minor: u32, level: Option<i32>) {
    edit(world, minor, level);
    world.settle();
}

fn raised(replicas: i32) -> World {
    let mut world = World::settled(replicas);
    apply(&mut world, 7, None);
    world.feature_level = FeatureLevel(4);
    world.settle();
    world
}

fn condition(world: &World, kind: ConditionType) -> Option<&Condition> {
    world.status.conditions.iter().find(|condition| condition.kind == kind)
}

#[track_caller]
fn assert_condition(
    world: &World,
    kind: ConditionType,
    status: ConditionStatus,
    reason: ConditionReason,
    text: &str,
) {
    let found = condition(world, kind).expect("the condition is set");
    assert_eq!((found.status, found.reason), (status, reason), "{}", found.message);
    assert!(found.message.contains(text), "{}", found.message);
}

#[test]
fn taking_over_a_cluster_restarts_nothing_and_adds_no_condition() {
    let mut world = World::settled(3);
    assert_eq!(Settings::of(&world.spec).to_text(), "{}");
    world.status.feature_level = None;
    for condition in &mut world.status.conditions {
        condition.message = "written by 0.6".to_owned();
    }
    assert_eq!(world.reconcile(1.0, true).step, Step::Nothing);
    assert_eq!((world.status.feature_level, &world.event), (Some(0), &None));
    assert_eq!(condition(&world, FeatureLevelReady), None);
    world.assert_at_rest();
}

#[test]
fn a_cluster_that_is_held_at_a_low_level_is_updated_and_rolled_back() {
    for replicas in [1, 2, 3, 5] {
        let mut world = World::settled(replicas);
        for minor in [7, 6, 5, 6, 7] {
            apply(&mut world, minor, Some(0));
            world.assert_at_rest();
            assert_eq!(world.status.kvorum_version, Some(format!("0.{minor}")));
            if minor == 7 {
                assert_condition(
                    &world,
                    FeatureLevelReady,
                    True,
                    FeatureLevelDeferred,
                    "keeps the level at 0",
                );
            }
            assert_eq!((world.status.pending_changes.len(), &world.status.next_step), (0, &None));
        }
    }
}

#[test]
fn members_before_the_last_release_get_one_warning_that_holds_nothing_up() {
    let mut world = World::new(3);
    world.feature_level = FeatureLevel(4);
    let warnings = |world: &World, previous: &KvorumClusterStatus| {
        let report = Report { status: (*world.status).clone(), event: None };
        let events = report.warnings(previous).into_iter();
        events.filter(|event| event.warning && event.reason == "MembersTooOld").count()
    };
    for (minor, replicas) in [(5, 3), (6, 5)] {
        let previous = (*world.status).clone();
        world.spec.replicas = replicas;
        apply(&mut world, minor, None);
        world.assert_at_rest();
        assert_condition(&world, FeatureLevelReady, True, MembersTooOld, &format!("run Kvorum 0.{minor}"));
        assert_condition(&world, FeatureLevelReady, True, MembersTooOld, "through Kvorum 0.7");
        assert_condition(&world, Ready, True, AsSpecified, "");
        assert_eq!([warnings(&world, &previous), warnings(&world, &world.status)], [1, 0]);
    }
    for minor in [7, 8] {
        apply(&mut world, minor, None);
        world.assert_at_rest();
        assert_condition(&world, FeatureLevelReady, True, FeatureLevelCurrent, "level 4");
        assert_eq!(warnings(&world, &KvorumClusterStatus::default()), 0);
    }
}

#[test]
fn a_requested_level_waits_for_the_leader() {
    let mut world = World::settled(3);
    apply(&mut world, 7, Some(1));
    assert_eq!(world.status.phase, Some(Phase::Running));
    assert_condition(&world, FeatureLevelReady, False, FeatureLevelPending, "all members are connected");
    world.feature_level = FeatureLevel(4);
    apply(&mut world, 7, Some(4));
    assert_condition(&world, FeatureLevelReady, True, FeatureLevelCurrent, "level 4");
    assert_eq!(world.status.feature_level, Some(4));
}

#[test]
fn a_rollback_below_the_raised_level_halts() {
    let mut world = raised(3);
    apply(&mut world, 4, None);
    assert_condition(&world, Degraded, True, DowngradeRefused, "0.5");
    assert_eq!(world.serving_voters(), 2);
}

#[test]
fn ending_a_deferral_is_a_rolling_update() {
    let mut world = World::settled(3);
    apply(&mut world, 7, Some(0));
    edit(&mut world, 7, Some(1));
    let mut look = world.look();
    let Some(Response::Running(member)) = look.seen.response_mut(&world.name(2)) else {
        panic!("db-2 is down")
    };
    member.levels.as_mut().unwrap().allowed = FeatureLevel::BASE;
    let reason = world.reconcile_seeing(&look).reason;
    assert!(
        matches!(&reason, Reason::SettingsDiffer { fields, .. } if fields == &["spec.featureLevel"]),
        "{reason}"
    );
    assert_condition(&world, FeatureLevelReady, False, FeatureLevelPending, "in effect on db-2");
}

#[test]
fn a_raised_level_is_not_lowered() {
    let mut world = raised(3);
    apply(&mut world, 7, Some(0));
    world.assert_at_rest();
    assert_condition(&world, FeatureLevelReady, False, FeatureLevelAlreadyRaised, "cannot be lowered");
}

#[test]
fn a_stored_level_halts_a_rollback_before_the_cluster_level_rises() {
    let mut world = World::settled(3);
    apply(&mut world, 7, Some(0));
    edit(&mut world, 4, Some(0));
    world.settle_until(|plan| matches!(plan.step, Step::Start(_)));
    while world.advance_all() > 0 {}
    let mut look = world.look();
    let newer = &look
        .seen
        .select(|member| member.release())
        .find(|(_, release)| release.minor == 7)
        .unwrap()
        .0
        .clone();
    let Some(Response::Running(member)) = look.seen.response_mut(newer) else { panic!("{newer} is down") };
    member.levels.as_mut().unwrap().stored = FeatureLevel(4);
    let plan = world.reconcile_seeing(&look);
    assert!(matches!(plan.reason, Reason::Halted { why: Halt::Older { .. }, .. }), "{}", plan.reason);
    assert_eq!((plan.step, world.status.feature_level), (Step::Nothing, Some(0)));
}

#[test]
fn an_old_learner_is_reported_and_not_replaced() {
    let mut world = raised(3);
    world.spec.replicas = 4;
    apply(&mut world, 4, None);
    world.wait(3_600);
    world.settle();
    assert_condition(&world, Degraded, True, DowngradeRefused, "its peers refuse it");
    assert_condition(&world, FeatureLevelReady, False, MembersTooOld, "db-3 cannot join");
    assert_eq!((world.serving_voters(), world.status.replaced.len()), (3, 0));
    apply(&mut world, 7, None);
    world.assert_at_rest();
    assert!(world.votes(&world.name(3)));
}

#[test]
fn a_refused_voter_is_restarted_with_a_corrected_image_even_without_quorum() {
    let mut world = raised(2);
    apply(&mut world, 4, None);
    assert!(!world.quorate());
    assert_condition(&world, Degraded, True, DowngradeRefused, "its peers refuse it");
    apply(&mut world, 7, None);
    world.assert_at_rest();
}

#[test]
fn the_reported_level_changes_only_when_a_healthy_voter_reports_another() {
    let mut world = raised(3);
    world.spec.hibernate = true;
    world.settle();
    assert_eq!(world.status.feature_level, Some(4));
    // The volumes are restored from copies that predate the raise.
    world.feature_level = FeatureLevel::BASE;
    world.spec.hibernate = false;
    world.settle();
    assert_eq!(world.status.feature_level, Some(0));
}

#[test]
fn the_level_is_unknown_before_bootstrap() {
    let mut world = World::new(3);
    edit(&mut world, 7, Some(1));
    let _plan = world.reconcile(1.0, true);
    assert_eq!(world.status.feature_level, None);
    assert_condition(&world, FeatureLevelReady, Unknown, StaleView, "no member");
}

#[test]
fn an_unknown_level_needs_a_later_release() {
    assert!(minimum_release(FeatureLevel(FeatureLevel::LATEST.0 + 1)) > Release::own());
}
