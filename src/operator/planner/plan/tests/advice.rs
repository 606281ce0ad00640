//! Situations in which a user follows the advice literally, each in many seeded orders of events and operator crashes.

use kvorum_api::{AutoGrow, InPlaceResult, NextAction};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use super::model::World;
use crate::reason::Reason;
use crate::settings::Settings;
use crate::step::Step;

const SEEDS: u64 = 8;
const GIB: i64 = 1 << 30;

/// A cluster on volumes of the default 5Gi that cannot grow.
fn cluster(replicas: i32) -> World {
    let mut world = World::new(replicas);
    world.volume_bytes_max = Some(5 << 30);
    world.settle();
    world.wait(600);
    world.start_writes();
    world
}

/// Runs until nothing has happened for ten minutes, and returns the advice that the user followed.
fn run(world: &mut World, seed: u64, mut check: impl FnMut(&World)) -> Vec<NextAction> {
    let mut random = StdRng::seed_from_u64(seed);
    let mut followed = Vec::new();
    let mut idle = 0;
    for _ in 0..2_000 {
        let plan = world.reconcile(if random.random_ratio(1, 5) { random.random() } else { 1.0 }, true);
        check(world);
        if plan.step != Step::Nothing || random.random_bool(0.3) || world.advance_all() > 0 {
            idle = if plan.step == Step::Nothing { idle } else { 0 };
        } else if let Some(action) = world.asked().filter(|_| world.help()) {
            followed.push(action);
        } else if idle < 30 {
            idle += 1;
            world.wait(20);
        } else {
            assert_eq!(
                plan.reason,
                Reason::AsSpecified,
                "seed {seed}: stuck at {:?}",
                world.status.next_step
            );
            world.assert_as_specified();
            return followed;
        }
    }
    panic!("seed {seed} never ends: {:#?}", &world.history[world.history.len() - 20..]);
}

fn break_spec(world: &mut World) {
    world.spec.image = Some("broken".to_owned());
    world.broken = Some(Settings::of(&world.spec));
}

#[test]
fn a_resource_that_is_recreated_on_any_of_its_volumes_gets_its_data_back() {
    for case in 0..27_u32 {
        let fates: String = (0..3).map(|at| ['k', 'l', 'h'][(case / 3_u32.pow(at) % 3) as usize]).collect();
        if fates == "lll" {
            continue;
        }
        let mut world = cluster(3);
        let written = world.log.clone();
        world.recreate(&fates);
        let is_adoptable = fates.matches('k').count() >= 2 && !fates.contains('h');
        let followed = run(&mut world, case.into(), |world| {
            let may_serve = is_adoptable || world.confirmed.plan.is_some();
            assert!(
                may_serve || world.pods.values().all(|pod| pod.holds),
                "{fates}: a member runs unconfirmed"
            );
        });
        assert_eq!(
            followed,
            Vec::from_iter((!is_adoptable).then_some(NextAction::ConfirmRecovery)),
            "{fates}"
        );
        assert!(world.log.holds_all_of(&written), "{fates}");
    }
}

#[test]
fn a_volume_that_arrives_late_completes_the_quorum() {
    let mut world = cluster(3);
    let late = world.volumes[&world.name(1)].clone();
    world.recreate("kll");
    world.settle();
    let name = world.name(1);
    world.volumes.insert(name, late);
    assert_eq!(run(&mut world, 0, |_| {}), []);
    assert!(world.epoch.is_first());
}

#[test]
fn a_quorum_of_an_older_membership_is_not_adopted() {
    let mut world = cluster(3);
    let old = world.volumes.clone();
    for ordinal in 0..2 {
        world.member_to_replace = Some(ordinal);
        run(&mut world, 0, |_| {});
    }
    world.volumes.extend(old.iter().map(|(name, volume)| (name.clone(), volume.clone())));
    world.recreate("kkllk");
    assert_eq!(run(&mut world, 0, |_| {}), [NextAction::ConfirmRecovery]);
    assert_eq!(world.status.recovery.as_ref().unwrap().history[0].source, "db-4");
}

#[test]
fn a_restore_does_not_stop_a_serving_cluster_for_a_spec_that_cannot_run() {
    for seed in 0..3 * SEEDS {
        let mut world = cluster(3);
        world.feature_level = kvorum_core::feature::FeatureLevel::LATEST;
        (world.is_unschedulable, world.hangs) = (seed % 3 == 0, seed % 3 == 1);
        world.spec.recovery.restore = serde_yaml::from_str("schedule: {name: daily}").unwrap();
        world.settle();
        break_spec(&mut world);
        for reconcile in 0..80 {
            if reconcile == seed / 3 {
                world.spec.recovery.restore.as_mut().unwrap().confirm =
                    world.status.in_place_restore.clone().unwrap().confirmation;
            }
            let _plan = world.reconcile(1.0, true);
            world.advance_all();
            world.wait(5);
        }
        let last = world.status.in_place_restore.clone().unwrap().last.unwrap();
        assert_eq!(last.result, InPlaceResult::Refused);
        assert!(last.message.contains("revert the spec"), "{last:?}");
        assert_eq!(run(&mut world, seed, |world| assert!(world.quorate())).len(), 1);
    }
}

#[test]
fn a_growth_that_cannot_happen_does_not_block_a_replacement() {
    for seed in 0..SEEDS {
        let mut world = cluster(3);
        world.spec.storage.auto_grow = Some(AutoGrow { max_size: "40Gi".to_owned() });
        world.used_bytes = GIB * 9 / 10;
        world.settle();
        assert_eq!(world.asked(), Some(NextAction::FixVolumes));
        world.lose_volume(&world.name((seed % 3) as u32));
        assert_eq!(run(&mut world, seed, |_| {}), []);
    }
}

#[test]
fn volumes_shrink_without_a_missing_voter_and_only_if_the_data_fits() {
    let sizes = |world: &World| {
        Vec::from_iter(world.pods.keys().map(|name| world.volumes[name].requested_bytes >> 30))
    };
    for seed in 0..SEEDS {
        let mut world = cluster(3);
        world.used_bytes = GIB / 2;
        world.spec.storage = serde_yaml::from_str("{size: 1Gi, quota: 256Mi, allowShrink: true}").unwrap();
        world.lose_volume(&world.name(0));
        run(&mut world, seed, |_| {});
        assert_eq!((sizes(&world), world.asked()), (vec![5; 3], Some(NextAction::FixVolumes)));
        world.used_bytes = GIB / 8;
        run(&mut world, seed, |world| assert!(world.serving_voters() >= 3));
        assert_eq!((sizes(&world), world.asked()), (vec![1; 3], None));
    }
}

#[test]
fn a_leaderless_cluster_gets_only_the_new_timing_one_member_at_a_time() {
    for seed in 0..SEEDS {
        let mut world = cluster(3);
        (world.election_ms_min, world.spec.snapshot_count) = (5_000, 77);
        let mut had_leader = false;
        let followed = run(&mut world, seed, |world| {
            had_leader |= world.quorate();
            assert!(world.serving_voters() >= 2);
            assert!(had_leader || world.pods.values().all(|pod| !pod.settings.to_text().contains("77")));
        });
        assert_eq!(followed, [NextAction::RestoreElection]);
    }
}

#[test]
fn no_member_restarts_for_new_timing_while_a_voter_does_not_respond() {
    let mut world = cluster(3);
    (world.election_ms_min, world.spec.timing.election_timeout_ms) = (5_000, 5_000);
    world.hidden_from_operator.insert(world.name(2));
    for _ in 0..10 {
        assert_eq!(world.reconcile(1.0, true).step, Step::Nothing);
        world.wait(60);
    }
}

#[test]
fn a_pod_can_be_built_from_older_settings() {
    let parse = |text| serde_yaml::from_str::<kvorum_api::KvorumClusterSpec>(text).unwrap();
    let old = parse("{image: a, storage: {quota: 1Gi}, pod: {extraArgs: [--x], nodeSelector: {a: b}}}");
    let new = parse("{image: b, snapshotCount: 5, autoCompaction: {retention: 1h}}");
    assert_eq!(Settings::of(&old).apply_to(&new), Some(old));
}

#[test]
fn a_bootstrap_names_the_unresponsive_member_that_it_waits_for() {
    let mut world = World::new(3);
    world.hidden_from_operator.insert(world.name(1));
    for seconds in (0..=140).step_by(20) {
        let _plan = world.reconcile(1.0, true);
        assert!(seconds > 100 || world.asked().is_none());
        world.advance_all();
        world.wait(20);
    }
    assert!(world.status.next_step.as_ref().unwrap().message.contains("nodes of db-1,"));
}
