//! Routine operations, such as bootstrap, scaling and rolling updates, and the helpers that check a story.

use kvorum_api::{Phase, RetentionPolicy};
use serde_json::json;

use super::model::World;
use crate::effective::EffectiveSpec;
use crate::observed::{PodState, VolumeAnnotations};
use crate::plan::owned_resources;
use crate::settings::Settings;
use crate::step::Step;

#[track_caller]
pub(super) fn assert_story(story: &[String], expected: &str) {
    let expected: Vec<_> = expected.trim().lines().map(str::trim).collect();
    assert_eq!(story.join("\n"), expected.join("\n"));
}

#[test]
fn three_members_bootstrap_together() {
    let mut world = World::new(3);
    assert_story(
        &world.settle(),
        "
        start initial members db-0, db-1, db-2: bootstrapping a cluster of 3 members
        waits for db-0, db-1, db-2 to start
        issue bootstrap grants to db-0, db-1, db-2: bootstrapping a cluster of 3 members
        waits for db-0, db-1, db-2 to complete bootstrap
        update the annotations of db-0, the annotations of db-1, the annotations of db-2: owned resources are out of date
        rests: the cluster matches the spec
        ",
    );
    world.assert_at_rest();
    assert_eq!(world.status.phase, Some(Phase::Running));
    assert_eq!(world.status.ready_members.as_deref(), Some("3/3"));
    assert_eq!(world.status.cluster_id.as_deref(), Some("c1"));
}

#[test]
fn a_single_member_bootstraps_alone() {
    let mut world = World::new(1);
    let story = world.settle();
    assert_eq!(story[0], "start initial members db-0: bootstrapping a cluster of 1 member");
    world.assert_at_rest();
}

#[test]
fn members_join_one_at_a_time_as_learners() {
    let mut world = World::settled(3);
    world.spec.replicas = 5;
    assert_story(
        &without_syncs(world.settle()),
        "
        start db-3: the cluster has 3 members, spec.replicas is 5
        add db-3 as learner: the cluster has 3 members, spec.replicas is 5
        waits for db-3 to start
        waits for db-3 to catch up
        promote db-3: learner db-3 is in sync
        start db-4: the cluster has 4 members, spec.replicas is 5
        add db-4 as learner: the cluster has 4 members, spec.replicas is 5
        waits for db-4 to start
        waits for db-4 to catch up
        promote db-4: learner db-4 is in sync
        rests: the cluster matches the spec
        ",
    );
    world.assert_at_rest();
}

#[test]
fn a_scale_in_removes_the_newest_members_and_transfers_leadership_first() {
    let mut world = World::settled(5);
    let newest = world.list[4].id;
    world.leader = Some(newest);
    world.spec.replicas = 3;
    assert_story(
        &without_syncs(world.settle()),
        "
        update db-3 as leaving, db-4 as leaving: owned resources are out of date
        waits for db-3, db-4 to be removed from the Service endpoints
        remove member db-3: the cluster has 5 members, spec.replicas is 3
        stop db-3: db-3 is no longer a member
        transfer leadership from db-4 to db-0: db-4 is the leader and is about to stop
        remove member db-4: the cluster has 4 members, spec.replicas is 3
        stop db-4: db-4 is no longer a member
        waits for db-3, db-4 to stop
        retain the volume of db-3: db-3 was removed from the cluster
        retain the volume of db-4: db-4 was removed from the cluster
        rests: the cluster matches the spec
        ",
    );
    world.assert_at_rest();
}

/// The servers would reject the removal, so the operator does not request it yet.
#[test]
fn a_scale_in_waits_until_new_members_have_been_connected_for_five_seconds() {
    let mut world = World::new(5);
    world.settle();
    world.spec.replicas = 3;
    let story = without_syncs(world.settle());
    assert_eq!(story[0], "waits for db-1, db-2, db-3, db-4 to stay connected to the leader for 5 s");
    world.assert_at_rest();
}

#[test]
fn reverting_a_scale_in_returns_the_member_to_the_service() {
    let mut world = World::settled(3);
    world.spec.replicas = 2;
    let plan = world.reconcile(1.0, true);
    assert_eq!(plan.step.to_string(), "update db-2 as leaving");
    world.spec.replicas = 3;
    assert_story(
        &world.settle(),
        "
        update db-2 as voter: owned resources are out of date
        rests: the cluster matches the spec
        ",
    );
    world.assert_at_rest();
}

#[test]
fn a_scale_in_removes_an_unhealthy_member_first() {
    let mut world = World::settled(5);
    let down = world.name(1);
    world.spec.replicas = 4;
    world.pods.get_mut(&down).expect("the Pod exists").state =
        PodState::Failing { detail: "CrashLoopBackOff".into() };
    let story = without_syncs(world.settle());
    assert_eq!(story[0], "remove member db-1: the cluster has 5 members, spec.replicas is 4");
    world.assert_at_rest();
}

#[test]
fn scaling_in_and_out_never_reuses_a_member_name() {
    let mut world = World::settled(3);
    world.spec.storage.retention.on_scale_in = RetentionPolicy::Delete;
    for replicas in [1, 3, 2, 1, 3] {
        world.spec.replicas = replicas;
        world.settle();
        world.assert_at_rest();
    }
    let names: Vec<_> = world.status.members.iter().map(|member| member.name.as_str()).collect();
    assert_eq!(names, ["db-0", "db-5", "db-6"]);
}

#[test]
fn a_rolling_update_restarts_one_member_at_a_time_and_the_leader_last() {
    let mut world = World::settled(3);
    let first = world.list[0].id;
    world.leader = Some(first);
    world.spec.timing.election_timeout_ms = 2_000;
    assert_story(
        &without_syncs(world.settle()),
        "
        stop db-1: rolling update: db-1 has an outdated spec.timing.electionTimeoutMs
        waits for db-1 to stop
        start db-1: db-1 is not running
        waits for db-1 to run: it has no node yet
        stop db-2: rolling update: db-2 has an outdated spec.timing.electionTimeoutMs
        waits for db-2 to stop
        start db-2: db-2 is not running
        waits for db-2 to run: it has no node yet
        transfer leadership from db-0 to db-1: db-0 is the leader and is about to stop
        stop db-0: rolling update: db-0 has an outdated spec.timing.electionTimeoutMs
        waits for db-0 to stop
        start db-0: db-0 is not running
        waits for db-0 to run: it has no node yet
        rests: the cluster matches the spec
        ",
    );
    world.assert_at_rest();
}

#[test]
fn a_rolling_update_completes_with_one_or_two_members() {
    for replicas in [1, 2] {
        let mut world = World::settled(replicas);
        world.spec.snapshot_count = 500;
        world.settle();
        world.assert_at_rest();
    }
}

#[test]
fn a_bad_image_reaches_only_one_member_and_can_be_fixed() {
    let mut world = World::settled(3);
    world.spec.image = Some("kvorum:typo".to_owned());
    world.broken = Some(Settings::of(&world.spec));
    let story = world.settle();
    assert_eq!(story.last().map(String::as_str), Some("waits for db-1 to run: ImagePullBackOff"));
    assert_eq!(world.serving_voters(), 2);
    let pending: Vec<_> =
        world.status.pending_changes.iter().map(|change| (&*change.field, change.members.len())).collect();
    assert_eq!(pending, [("spec.image", 2)]);
    world.spec.image = Some("kvorum:good".to_owned());
    let story = without_syncs(world.settle());
    assert_eq!(story[0], "stop db-1: db-1 cannot start (ImagePullBackOff) and the spec has changed");
    world.assert_at_rest();
}

#[test]
fn a_bad_image_can_be_fixed_during_bootstrap() {
    let mut world = World::new(3);
    world.spec.image = Some("kvorum:typo".to_owned());
    world.broken = Some(Settings::of(&world.spec));
    let story = world.settle();
    assert_eq!(story.last().map(String::as_str), Some("waits for db-0 to run: ImagePullBackOff"));
    world.spec.image = None;
    world.settle();
    world.assert_at_rest();
}

#[test]
fn a_terminated_or_deleted_pod_is_recreated_on_the_same_volume() {
    let mut world = World::settled(3);
    let killed = world.name(1);
    let deleted = world.name(2);
    let id = world.list[1].id;
    world.kill(&killed);
    let story = world.settle();
    assert_eq!(story[0], "start db-1: db-1 terminated: exit code 137");
    world.lose_pod(&deleted);
    let story = world.settle();
    assert_eq!(story[0], "start db-2: db-2 is not running");
    world.assert_at_rest();
    assert_eq!(world.list[1].id, id);
}

#[test]
fn all_members_are_restarted_if_all_pods_are_gone() {
    let mut world = World::settled(3);
    let names: Vec<_> = world.pods.keys().cloned().collect();
    names.iter().for_each(|name| world.lose_pod(name));
    let story = without_syncs(world.settle());
    assert_story(
        &story,
        "
        start db-0: db-0 is not running
        start db-1: db-1 is not running
        start db-2: db-2 is not running
        waits for db-0, db-1, db-2 to start
        rests: the cluster matches the spec
        ",
    );
    world.assert_at_rest();
}

#[test]
fn no_change_starts_while_a_member_is_down() {
    let mut world = World::settled(3);
    let away = world.name(2);
    world.pods.get_mut(&away).expect("the Pod exists").state = PodState::Stopping;
    world.spec.replicas = 5;
    world.spec.snapshot_count = 500;
    let plan = world.reconcile(1.0, true);
    assert_eq!(
        plan.waiting_on.map(|waiting_on| waiting_on.to_string()).as_deref(),
        Some("db-2 to be healthy (healthy voters: 2, required: 3)")
    );
}

#[test]
fn a_change_of_replicas_during_bootstrap_is_applied_afterwards() {
    let mut world = World::new(3);
    let _interrupted = world.reconcile(0.7, false);
    world.spec.replicas = 1;
    let story = without_syncs(world.settle());
    assert!(story[0].starts_with("start initial members db-1, db-2"), "{story:?}");
    world.assert_at_rest();
}

#[test]
fn a_scale_out_can_be_reverted_after_it_has_started() {
    let mut world = World::settled(3);
    world.spec.replicas = 5;
    let _added = world.reconcile(1.0, true);
    world.spec.replicas = 3;
    let story = without_syncs(world.settle());
    assert_eq!(story.last().map(String::as_str), Some("rests: the cluster matches the spec"));
    world.assert_at_rest();
}

#[test]
fn losing_the_status_does_not_bootstrap_a_second_cluster() {
    let mut world = World::settled(3);
    world.status = Default::default();
    let names: Vec<_> = world.pods.keys().cloned().collect();
    names.iter().for_each(|name| world.lose_pod(name));
    world.settle();
    world.assert_at_rest();
}

#[test]
fn a_recreated_cluster_adopts_all_its_volumes() {
    let mut world = World::settled(3);
    world.pods.clear();
    world.status = Default::default();
    world.uid = "uid-2".to_owned();
    let story = world.settle();
    assert!(
        story[0].ends_with("adopting the volumes of 3 members of a previous cluster with this name"),
        "{story:?}"
    );
    world.assert_at_rest();
    assert!(world.volumes.values().all(|volume| volume.annotations.owner == "uid-2"));
}

#[test]
fn a_recreated_cluster_adopts_a_quorum_and_replaces_the_missing_member() {
    let mut world = World::settled(3);
    world.pods.clear();
    world.status = Default::default();
    world.uid = "uid-2".to_owned();
    let missing = world.name(1);
    world.volumes.remove(&missing);
    let story = world.settle();
    assert!(story.iter().any(|line| line.starts_with("remove member db-1")), "{story:?}");
    assert!(world.epoch.is_first());
    world.assert_at_rest();
}

#[test]
fn retired_volumes_of_an_earlier_cluster_are_not_adopted() {
    let mut world = World::settled(3);
    world.pods.clear();
    world.list.clear();
    world.status = Default::default();
    world.uid = "uid-2".to_owned();
    for volume in world.volumes.values_mut() {
        volume.annotations = VolumeAnnotations { retired: true, ..volume.annotations.clone() };
    }
    world.settle();
    world.assert_at_rest();
    let names: Vec<_> = world.status.members.iter().map(|member| member.name.as_str()).collect();
    assert_eq!(names, ["db-3", "db-4", "db-5"]);
}

#[test]
fn a_paused_cluster_is_not_changed() {
    let mut world = World::settled(3);
    world.spec.paused = true;
    world.spec.replicas = 5;
    assert_story(&world.settle(), "rests: reconciliation is paused because spec.paused is true");
    assert_eq!(world.status.phase, Some(Phase::Paused));
}

/// Drops repeated lines, and the updates of PVC annotations, which most tests are not about.
pub(super) fn without_syncs(story: Vec<String>) -> Vec<String> {
    let mut kept: Vec<String> = Vec::new();
    for line in story.into_iter().filter(|line| !line.starts_with("update the annotations")) {
        if kept.last() != Some(&line) {
            kept.push(line);
        }
    }
    kept
}

/// Returns only the membership changes of a story.
pub(super) fn changes(story: Vec<String>) -> Vec<String> {
    let changes = |line: &String| ["remove", "add", "promote"].iter().any(|verb| line.starts_with(verb));
    story.into_iter().filter(changes).collect()
}

/// Returns a cluster that is scaling out by one member. The learner has been added, and its Pod does not run yet.
pub(super) fn with_a_learner_about_to_start(replicas: i32) -> World {
    let mut world = World::settled(replicas);
    world.spec.replicas += 1;
    let learner = world.name(replicas.unsigned_abs());
    while world.volumes.get(&learner).is_none_or(|volume| volume.annotations.member_id.is_none()) {
        let _plan = world.reconcile(1.0, true);
    }
    world
}

/// The event names the step, and is emitted by the reconcile that takes it. A sync of owned resources has no event.
#[test]
fn each_step_is_reported_by_one_event() {
    type Edit = fn(&mut World);
    let kill = |world: &mut World| world.kill(&world.name(1));
    let edits: [(Edit, usize); 9] = [
        (|_| {}, 100),
        (|world| world.spec.replicas = 5, 100),
        (|world| world.spec.snapshot_count = 500, 100),
        (|world| world.spec.replicas = 3, 100),
        // The same step repeats, first at once and then later.
        (kill, 2),
        (kill, 100),
        (kill, 100),
        (|world| world.spec.hibernate = true, 100),
        (|world| world.spec.hibernate = false, 100),
    ];
    let mut world = World::new(3);
    let mut steps = 0;
    for (edit, reconciles) in edits {
        edit(&mut world);
        for _ in 0..reconciles {
            let plan = world.reconcile(1.0, true);
            if plan.step == Step::Nothing {
                world.advance_all();
            } else if !plan.is_sync() {
                let event = world.event.take().unwrap_or_else(|| panic!("{} has no event", plan.step));
                assert!(event.note.starts_with(&format!("{}: {}", plan.step, plan.reason)), "{}", event.note);
                steps += 1;
            }
        }
    }
    assert!(steps > 30, "{steps}");
}

/// This holds even if the quorum could spare more, because the rest is the margin for an unplanned failure.
#[test]
fn no_more_than_one_voter_may_be_evicted_at_once() {
    for (replicas, min_available) in [(1, 0), (2, 2), (3, 2), (4, 3), (5, 4), (7, 6)] {
        let seen = World::settled(replicas).look().seen;
        assert_eq!(
            owned_resources(&EffectiveSpec::of(&seen), &seen).min_available,
            min_available,
            "of {replicas}"
        );
    }
}

/// A single member needs no DNS name before it has bootstrapped, unless it looks itself up in SRV records.
#[test]
fn the_headless_service_exists_once_a_member_needs_dns() {
    let has_headless_service = |mut world: World| {
        let seen = world.look().seen;
        owned_resources(&EffectiveSpec::of(&seen), &seen).names
    };
    assert!(!has_headless_service(World::new(1)));
    assert!(has_headless_service(World::new(2)));
    assert!(has_headless_service(World::settled(1)));
    let mut with_srv = World::new(1);
    with_srv.spec.bootstrap = crate::fixtures::bootstrap(json!({ "srv": { "own": {} } }));
    assert!(has_headless_service(with_srv));
}
