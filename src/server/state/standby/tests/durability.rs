//! Seeded imports that are interrupted by snapshots and power losses.

use std::io;
use std::path::Path;
use std::sync::Arc;

use kvorum_storage::Checkpoints;
use kvorum_storage::checkpoint::Position;
use kvorum_storage::fs_forgetful::Forgetful;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use super::fixture::{Node, apply, contents, migrate, migrate_to};
use crate::apply::{Applier, Command};
use crate::engine::{Engine, Reclaim};
use crate::tenant::tests::{assert_counters_match, settings};

#[test]
fn an_import_equals_its_source_even_with_a_snapshot_after_every_entry() {
    for seed in 0..40 {
        let (target, source) = migrate(&mut StdRng::seed_from_u64(seed));
        assert_eq!(contents(&target.applier), contents(&source.applier), "seed {seed}");
        let mut member = Applier::new();
        for command in target.log {
            apply(&mut member, command).outcome.unwrap();
            let mut snapshot = Vec::new();
            member.checkpoint().write_to(&mut snapshot).unwrap();
            member = Applier::new();
            member.restore(&mut &snapshot[..]).unwrap();
            member.state().store().finish_compaction();
        }
        assert_eq!(contents(&member), contents(&source.applier), "seed {seed}");
        assert_eq!(member.state().import(), target.applier.state().import(), "seed {seed}");
    }
}

#[test]
fn tenant_counters_equal_a_scan_through_restarted_imports() {
    let mut compared = 0;
    for seed in 0..20 {
        let (random, mut target, mut member) =
            (&mut StdRng::seed_from_u64(seed), Node::new(), Applier::new());
        target.run(Command::RaiseFeatureLevel(kvorum_core::tenant::FEATURE_LEVEL));
        target.run(Command::SetTenant(Box::new(settings("a", ["k", "k1"][seed as usize % 2], Some(1)))));
        for command in migrate_to(target, random).0.log {
            apply(&mut member, command).outcome.unwrap();
            if random.random_ratio(1, 4) {
                member.state().store().trim_once();
            }
            compared += assert_counters_match(&member.state());
        }
    }
    assert!(compared > 500, "{compared}");
}

/// Starts from the newest checkpoint and applies the rest of the log, with the engine's background work in between.
fn resume(fs: &Forgetful, leader: &Node, random: &mut StdRng) -> io::Result<()> {
    let checkpoints = Checkpoints::open_on(Arc::new(fs.clone()), Path::new("snap"), 2)?;
    let mut applier = Applier::new();
    let engine = Engine::open(checkpoints.clone(), &mut applier, Some(1500))?;
    let state = applier.state();
    let save = |applier: &Applier| {
        engine.save(Position { term: 1, index: state.applied().0.0 }, b"", applier.checkpoint())
    };
    let reclaim = |applier: &Applier, scope| {
        while engine.reclaim(scope)? {
            save(applier)?;
        }
        io::Result::Ok(())
    };
    for command in &leader.log[state.applied().0.0 as usize..] {
        apply(&mut applier, command.clone()).outcome.unwrap();
        match random.random_range(0..10) {
            0 => crate::engine::verify(&checkpoints, &save(&applier)?.file)?,
            1 => reclaim(&applier, engine.start_defragment()?)?,
            2 | 3 => reclaim(&applier, Reclaim::Sparse)?,
            _ => engine.flush(u64::MAX)?,
        }
    }
    reclaim(&applier, engine.start_defragment()?)?;
    fs.clear_faults();
    assert_eq!(contents(&applier), contents(&leader.applier));
    let live: u64 = state.store().segment_usage().values().map(|usage| usage.live_bytes).sum();
    assert_eq!(engine.segments().bytes(), live, "the abandoned import's segments are deleted");
    Ok(())
}

#[test]
fn a_restarted_import_survives_power_losses_and_leaks_no_segment() {
    let mut crashes = 0;
    for seed in 0..20 {
        let random = &mut StdRng::seed_from_u64(seed);
        let (leader, _) = migrate(random);
        let mut fs = Forgetful::default();
        for _ in 0..30 {
            fs.lose_power_after(random.random_range(0..80));
            let Err(error) = resume(&fs, &leader, random) else { break };
            assert!(error.to_string().contains("power is lost"), "seed {seed}: {error}");
            crashes += 1;
            fs.persist_some_names(random);
            fs = fs.crash(random);
        }
        resume(&fs, &leader, random).unwrap();
    }
    assert!(crashes > 100, "only {crashes} crashes");
}
