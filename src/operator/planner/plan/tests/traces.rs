//! Checks the model against reality. Some of its runs are recorded with their outcomes, and `tests/it/traces.rs`
//! repeats them with real servers. A run is used only if its outcome does not depend on the exact timing of its events.
//! `make generate` regenerates the traces.

use kvorum_testkit::trace::{Action, Event, Trace};
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, IteratorRandom};
use rand::{Rng, SeedableRng};

use super::model::World;
use crate::names::MemberName;

const FILE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../tests/it/traces.json");

/// Each trace takes about half a minute with real servers.
const TRACES: usize = 5;

/// The number of events in each trace.
const EVENTS: usize = 3;

/// The largest cluster size. All members run on one small machine.
const REPLICAS_MAX: i32 = 4;

/// The steps that an event can follow.
const AFTER: [&str; 5] = ["AddLearner", "Start", "Promote", "Remove", "Stop"];

/// The most reconciles between a step and the event that follows it.
const LATE_MAX: usize = 4;

/// Applies the action. Returns false if the cluster would not survive it, or if it would change nothing.
fn apply(world: &mut World, what: &Action) -> bool {
    let named = |name: &str| MemberName::parse("db", name).expect("traces name members");
    let tolerates_loss = |world: &World, member: &MemberName| {
        world.pods.contains_key(member) && world.votes(member) && world.survives_without(member)
    };
    match what {
        Action::Kill(name) | Action::LoseDisk(name) => {
            let member = named(name);
            let keeps_volume = matches!(what, Action::Kill(_));
            if !tolerates_loss(world, &member) || (!keeps_volume && world.voters() < 3) {
                return false;
            }
            if keeps_volume { world.kill(&member) } else { world.lose_volume(&member) }
        }
        Action::KillOperator => drop(world.reconcile(0.3, true)),
        Action::Replicas(replicas) if world.spec.replicas == *replicas => return false,
        Action::Replicas(replicas) => world.spec.replicas = *replicas,
        Action::ElectionTimeoutMs(millis) if world.spec.timing.election_timeout_ms == *millis => {
            return false;
        }
        Action::ElectionTimeoutMs(millis) => world.spec.timing.election_timeout_ms = *millis,
        Action::Move(name) => {
            if !tolerates_loss(world, &named(name)) {
                return false;
            }
            world.member_to_replace = Some(named(name).ordinal());
        }
        Action::Sleep => {
            world.spec.hibernate = true;
            world.settle();
            world.assert_at_rest();
            world.spec.hibernate = false;
        }
    }
    true
}

/// Plays each event `late` reconciles after its step. Returns `None` if an event is not possible.
fn play(trace: &Trace, late: usize) -> Option<World> {
    let mut world = World::settled(trace.members);
    for event in &trace.events {
        if let Some(after) = &event.after {
            let mut has_reached_step = false;
            world.settle_until(|plan| {
                has_reached_step = plan.step.kind() == after;
                has_reached_step
            });
            for _ in 0..late {
                world.advance_all();
                let _plan = world.reconcile(1.0, true);
            }
            if !has_reached_step {
                return None;
            }
        }
        if !apply(&mut world, &event.what) {
            return None;
        }
    }
    world.settle();
    world.assert_at_rest();
    Some(world)
}

fn random_action(world: &World, random: &mut StdRng) -> Action {
    let member = world.pods.keys().choose(random).map(ToString::to_string).unwrap_or_default();
    match random.random_range(0..9) {
        0 | 1 => Action::Kill(member),
        2 | 3 => Action::LoseDisk(member),
        4 => Action::KillOperator,
        5 => Action::Replicas(random.random_range(3..=REPLICAS_MAX)),
        6 => Action::ElectionTimeoutMs(6_000),
        7 => Action::Sleep,
        _ => Action::Move(member),
    }
}

/// Generates a trace event by event, so that each event fits the state of the cluster at that point.
fn generate(random: &mut StdRng) -> Option<Trace> {
    let mut trace = Trace { members: 3, events: Vec::new(), voters: Vec::new(), replaced: Vec::new() };
    while trace.events.len() < EVENTS {
        // The first event follows no step. It still draws one, because skipping the draw would change the traces.
        let after = AFTER.choose(random).filter(|_| !trace.events.is_empty());
        let what = random_action(&play(&trace, 0)?, random);
        trace.events.push(Event { after: after.map(|after| (*after).to_owned()), what });
    }
    let outcomes: Option<Vec<_>> =
        (0..=LATE_MAX).map(|late| play(&trace, late).map(|world| outcome(&world))).collect();
    let outcomes = outcomes?;
    let (voters, replaced) = outcomes.first()?.clone();
    outcomes.iter().all(|outcome| *outcome == outcomes[0]).then_some(Trace { voters, replaced, ..trace })
}

/// Returns the names of the voters, and those of the replaced members.
fn outcome(world: &World) -> (Vec<String>, Vec<String>) {
    let voters = world.list.iter().map(|listed| listed.name.clone()).collect();
    let replaced = world.status.replaced.iter().map(|replaced| replaced.member.clone()).collect();
    (voters, replaced)
}

#[test]
fn the_recorded_traces_are_up_to_date() {
    let mut random = StdRng::seed_from_u64(7);
    let traces: Vec<_> = std::iter::repeat_with(|| generate(&mut random)).flatten().take(TRACES).collect();
    let mut fresh = serde_json::to_string_pretty(&traces).expect("traces are JSON");
    fresh.push('\n');
    if std::env::var_os("KVORUM_UPDATE").is_some() {
        std::fs::write(FILE, &fresh).expect("the file is written");
    }
    let stored = std::fs::read_to_string(FILE).unwrap_or_default();
    assert_eq!(stored, fresh, "{FILE} is out of date: run make generate");
}
