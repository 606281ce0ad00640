//! Is the model right? Some of its runs are written down with the end they come to, and `tests/it/traces.rs`
//! repeats them with real servers. Only such runs are of use whose end does not hang on when exactly
//! something happens. `make generate` draws them anew.

use kvorum_testkit::trace::{Action, Event, Trace};
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, IteratorRandom};
use rand::{Rng, SeedableRng};

use super::model::World;
use crate::names::MemberName;

const FILE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../tests/it/traces.json");

/// Each takes real servers about half a minute.
const TRACES: usize = 5;

/// What happens in each.
const EVENTS: usize = 3;

/// Members of the largest cluster that is asked for: all of them run on one small machine.
const REPLICAS_MAX: i32 = 4;

/// Steps in whose wake something may happen.
const AFTER: [&str; 5] = ["AddLearner", "Start", "Promote", "Remove", "Stop"];

/// So many passes may go by between a step and what happens after it.
const LATE_MAX: usize = 4;

/// Takes it. `false` where the cluster could not bear it, or there is nothing of the kind to do.
fn take(world: &mut World, what: &Action) -> bool {
    let named = |name: &str| MemberName::parse("db", name).expect("traces name members");
    let bears = |world: &World, member: &MemberName| {
        world.pods.contains_key(member) && world.votes(member) && world.survives_without(member)
    };
    match what {
        Action::Kill(name) | Action::LoseDisk(name) => {
            let (member, whole) = (named(name), matches!(what, Action::Kill(_)));
            if !bears(world, &member) || (!whole && world.voters() < 3) {
                return false;
            }
            if whole { world.kill(&member) } else { world.lose_volume(&member) }
        }
        Action::KillOperator => drop(world.reconcile(0.3, true)),
        Action::Replicas(replicas) if world.spec.replicas == *replicas => return false,
        Action::Replicas(replicas) => world.spec.replicas = *replicas,
        Action::ElectionTimeoutMs(millis) if world.spec.timing.election_timeout_ms == *millis => {
            return false;
        }
        Action::ElectionTimeoutMs(millis) => world.spec.timing.election_timeout_ms = *millis,
        Action::Move(name) => {
            if !bears(world, &named(name)) {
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

/// Everything happens, each thing so many passes after its step; `None` when it could not.
fn play(trace: &Trace, late: usize) -> Option<World> {
    let mut world = World::settled(trace.members);
    for event in &trace.events {
        if let Some(after) = &event.after {
            let mut met = false;
            world.settle_until(|plan| {
                met = plan.step.kind() == after;
                met
            });
            for _ in 0..late {
                world.advance_all();
                let _plan = world.reconcile(1.0, true);
            }
            met.then_some(())?;
        }
        take(&mut world, &event.what).then_some(())?;
    }
    world.settle();
    world.assert_at_rest();
    Some(world)
}

fn any(world: &World, random: &mut StdRng) -> Action {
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

/// Draws one event after the other; each has to fit to what the cluster is then.
fn draw(random: &mut StdRng) -> Option<Trace> {
    let mut trace = Trace { members: 3, events: Vec::new(), voters: Vec::new(), replaced: Vec::new() };
    while trace.events.len() < EVENTS {
        let after = AFTER.choose(random).filter(|_| !trace.events.is_empty());
        let what = any(&play(&trace, 0)?, random);
        trace.events.push(Event { after: after.map(|after| (*after).to_owned()), what });
    }
    let ends: Option<Vec<_>> =
        (0..=LATE_MAX).map(|late| play(&trace, late).map(|world| end(&world))).collect();
    let ends = ends?;
    let (voters, replaced) = ends.first()?.clone();
    ends.iter().all(|end| *end == ends[0]).then_some(Trace { voters, replaced, ..trace })
}

/// Who votes, and who was replaced.
fn end(world: &World) -> (Vec<String>, Vec<String>) {
    let voters = world.list.iter().map(|listed| listed.name.clone()).collect();
    let replaced = world.status.replaced.iter().map(|replaced| replaced.member.clone()).collect();
    (voters, replaced)
}

#[test]
fn the_traces_that_real_servers_repeat_are_fresh() {
    let mut random = StdRng::seed_from_u64(7);
    let traces: Vec<_> = std::iter::repeat_with(|| draw(&mut random)).flatten().take(TRACES).collect();
    let mut fresh = serde_json::to_string_pretty(&traces).expect("traces are JSON");
    fresh.push('\n');
    if std::env::var_os("KVORUM_UPDATE").is_some() {
        std::fs::write(FILE, &fresh).expect("the file is written");
    }
    let held = std::fs::read_to_string(FILE).unwrap_or_default();
    assert_eq!(held, fresh, "{FILE} is not what the model tells today: make generate");
}
