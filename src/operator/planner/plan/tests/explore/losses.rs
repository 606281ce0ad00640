//! Explores `AcceptLoss` and members without PVCs: every order of a few faults, and random runs with many.

use kvorum_api::StorageMedium::{self, EmptyDir};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{Rng, SeedableRng};

use crate::job::tests::{Model, explore};
use crate::plan::tests::model::loss::{Event, Unattended};

pub(super) fn every_order(replicas: i32, medium: Option<StorageMedium>, faults: u8) {
    for has_schedule in [false, true] {
        assert!(explore(Unattended::serving(replicas, medium, has_schedule), faults) > 100);
    }
}

fn next_event(model: &Unattended, has_failures: bool, random: &mut StdRng) -> Event {
    let place = random.random_range(0..5);
    match random.random_range(0..100) {
        0..35 => Event::Reconcile,
        35..50 => Event::Advance(place),
        50..65 => Event::AdvanceAll,
        65..73 => Event::AdvanceJobs,
        73..81 => Event::Tick,
        81..86 => Event::Write(random.random_bool(0.5).then_some(place)),
        86..90 => Event::Archive,
        90..92 => Event::Heal,
        92..96 if has_failures => *model.failures().choose(random).unwrap_or(&Event::Tick),
        _ => *model.routine().choose(random).unwrap(),
    }
}

pub(super) fn random_runs(seeds: std::ops::Range<u64>) {
    let failed = seeds.filter_map(|seed| {
        let (mut random, mut trail) = (StdRng::seed_from_u64(seed), Vec::new());
        let medium = (seed % 4 != 0).then_some(EmptyDir);
        let (replicas, has_schedule) = (random.random_range(1..=4), random.random());
        let run = std::panic::AssertUnwindSafe(|| {
            let start = if seed % 5 == 0 { Unattended::new } else { Unattended::serving };
            let mut model = start(replicas, medium, has_schedule);
            model.world.is_recorded = true;
            for _ in 0..150 {
                let event = next_event(&model, seed % 4 != 1, &mut random);
                model.apply(event);
                trail.push(format!("{event:?} {}", std::mem::take(&mut model.world.history).join("; ")));
            }
            model.settle();
        });
        std::panic::catch_unwind(run).err()?;
        Some(format!(
            "seed {seed}, {replicas} members, {medium:?}, schedule {has_schedule}:\n{}",
            trail.join("\n")
        ))
    });
    let failed = Vec::from_iter(failed);
    assert!(failed.is_empty(), "{} runs have failed:\n{}", failed.len(), failed.join("\n\n"));
}

#[test]
fn any_one_fault() {
    (1..=3).for_each(|replicas| every_order(replicas, Some(EmptyDir), 1));
    every_order(2, None, 1);
}

#[test]
fn any_one_fault_during_the_bootstrap() {
    assert!(explore(Unattended::new(1, Some(EmptyDir), true), 1) > 100);
}

#[test]
fn many_faults() {
    random_runs(0..1000);
}
