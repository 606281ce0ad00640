//! The planner against the model, exhaustively: every order of everything that may happen, until
//! nothing new is met. The model asserts at every move what must never be; and from every world
//! that was met the cluster comes to rest once the disturbances stop.
//!
//! What may happen is bounded: so many faults (of members, disks, nodes, the operator), one edit of the
//! spec, one pass that acts on what has changed since it looked. How it happens is not.

mod expand;
mod moves;
mod search;

use std::io::Write;
use std::time::Instant;

use kvorum_api::{OnDrain, RecoveryPolicy};

use self::moves::Span;
use self::search::{Exploration, Ways};
use super::model::World;
use crate::reason::WaitingOn;
use crate::step::Plan;

/// What may still happen to a world.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Budget {
    faults: u8,
    edits: u8,
    races: u8,
}

/// What is explored: nothing else happens.
#[derive(Clone, Copy)]
struct Bounds {
    scope: Scope,
    most: Budget,
}

/// Whom faults hit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Scope {
    /// Members and disks, as long as the others can decide without whom they hit.
    Spared,
    /// Nodes and processes, with the same bound.
    Nodes,
    /// Members, disks, nodes and links, whoever is left; whoever is merely away may come back at any time, and
    /// clients write all the while. What befalls the operator counts as a race.
    Lost,
}

impl Budget {
    const NONE: Budget = Budget { faults: 0, edits: 0, races: 0 };

    fn sum(self) -> usize {
        usize::from(self.faults + self.edits + self.races)
    }

    fn all(most: Budget) -> impl Iterator<Item = Budget> {
        (0..=most.faults).flat_map(move |faults| {
            (0..=most.edits)
                .flat_map(move |edits| (0..=most.races).map(move |races| Budget { faults, edits, races }))
        })
    }

    fn is_within(self, most: Budget) -> bool {
        self.faults <= most.faults && self.edits <= most.edits && self.races <= most.races
    }

    /// One of at most thirty-two, of which `most` is the greatest.
    fn bit(self, most: Budget) -> u32 {
        let at = (self.faults * (most.edits + 1) + self.edits) * (most.races + 1) + self.races;
        1 << at
    }

    /// Budgets with which no more may happen.
    fn covers(self, most: Budget) -> u32 {
        Budget::all(most).filter(|less| less.is_within(self)).fold(0, |all, less| all | less.bit(most))
    }

    /// Budgets with which at least as much may happen.
    fn is_covered_by(self, most: Budget) -> u32 {
        Budget::all(most).filter(|more| self.is_within(*more)).fold(0, |all, more| all | more.bit(most))
    }
}

impl Scope {
    /// What a world is to be from which nothing goes on by itself.
    fn assert_at_rest(self, world: &World, plan: &Plan) {
        match self {
            _ if world.can_be_mended() => world.assert_as_specified(),
            Scope::Spared | Scope::Nodes if !world.list.is_empty() => {}
            // People have done all that a recovery asked them for.
            Scope::Lost if world.status.cluster_id.is_some() => {
                panic!("it does not serve, but {}: {:?}", plan.reason, plan.waiting_on)
            }
            Scope::Spared | Scope::Nodes | Scope::Lost => {
                let asks = matches!(plan.waiting_on, Some(WaitingOn::Person { .. }));
                assert!(asks, "nobody is told what to do, but {}: {:?}", plan.reason, plan.waiting_on);
            }
        }
    }
}

fn explore(replicas: i32, scope: Scope, budget: Budget) {
    explore_from(World::new(replicas), scope, budget);
}

/// As it was when nobody had lost anything, and nothing is waited for any more.
fn settled(replicas: i32) -> World {
    let mut world = World::settled(replicas);
    world.wait(Span::Hours.seconds());
    world.history.clear();
    world
}

fn explore_from(world: World, scope: Scope, budget: Budget) {
    explore_by(Ways::First, [world], Bounds { scope, most: budget });
}

/// From all of these, which meet what comes of each other. They are equal but for what has happened.
fn explore_by<const N: usize>(ways: Ways, mut worlds: [World; N], bounds: Bounds) {
    for world in &mut worlds {
        world.stand_still();
        world.spec.replacement.max_per_hour = 2;
        // Minutes that go by never add up to it, and hours are more: no more is told apart, see `key`.
        world.spec.replacement.unhealthy_after_seconds = 3_600;
    }
    let spec = worlds[0].spec.clone();
    let (replicas, policy, began) = (spec.replicas, spec.recovery.policy, Instant::now());
    let exploration = Exploration::of(worlds, bounds, ways);
    exploration.assert_no_cycle();
    // Told by every run, also of tests that pass.
    let _ = writeln!(
        std::io::stderr(),
        "{replicas} members, {:?}, {policy:?}, {:?}: {} worlds, {} transitions, {} s",
        bounds.scope,
        bounds.most,
        exploration.worlds(),
        exploration.transitions,
        began.elapsed().as_secs()
    );
}

#[test]
fn one_member() {
    explore(1, Scope::Spared, Budget { faults: 2, edits: 0, races: 1 });
    explore(1, Scope::Spared, Budget { faults: 1, edits: 1, races: 1 });
}

#[test]
fn two_members() {
    explore(2, Scope::Spared, Budget { faults: 2, edits: 0, races: 1 });
    explore(2, Scope::Spared, Budget { faults: 1, edits: 1, races: 0 });
}

#[test]
fn three_members() {
    explore(3, Scope::Spared, Budget { faults: 2, edits: 0, races: 0 });
    explore(3, Scope::Spared, Budget { faults: 1, edits: 1, races: 0 });
    explore(3, Scope::Spared, Budget { faults: 1, edits: 0, races: 1 });
}

#[test]
fn five_members() {
    explore(5, Scope::Spared, Budget { faults: 1, edits: 0, races: 1 });
}

/// A world is gone on from once, however it was met. That shows all only if nothing that counts is left out where
/// worlds are told apart.
#[test]
fn what_is_taken_for_the_same_goes_on_alike() {
    let every = |world, most, scope| explore_by(Ways::Every, [world], Bounds { scope, most });
    let budget = Budget { faults: 1, edits: 0, races: 1 };
    every(World::new(1), Budget { edits: 1, ..budget }, Scope::Spared);
    every(World::new(3), budget, Scope::Spared);
    let mut world = settled(2);
    world.begin_to_write();
    every(world, budget, Scope::Lost);
}

/// Nodes are cordoned, drained, emptied and lost; members wait for them, or leave them.
#[test]
fn nodes() {
    for (on_drain, faults) in [(OnDrain::Wait, 2), (OnDrain::Migrate, 1)] {
        let mut world = settled(3);
        world.spec.replacement.on_drain = on_drain;
        explore_from(world.clone(), Scope::Nodes, Budget { faults, edits: 0, races: 1 });
        explore_from(world, Scope::Nodes, Budget { faults: 1, edits: 1, races: 0 });
    }
}

/// A founder's node goes before there is a cluster, or while it forms.
#[test]
fn nodes_of_founders() {
    explore(3, Scope::Nodes, Budget { faults: 1, edits: 0, races: 1 });
    explore(1, Scope::Nodes, Budget { faults: 2, edits: 0, races: 0 });
}

/// A majority may be lost, come back, or be given up: by the operator alone where nothing can be missing, by a
/// person's leave, or by a person's hand.
fn lost(replicas: i32, policy: RecoveryPolicy, budget: Budget) {
    explore_from(written_to(replicas, policy), Scope::Lost, budget);
}

fn written_to(replicas: i32, policy: RecoveryPolicy) -> World {
    let mut world = settled(replicas);
    world.spec.recovery.policy = policy;
    world.begin_to_write();
    world
}

const POLICIES: [RecoveryPolicy; 3] =
    [RecoveryPolicy::Automatic, RecoveryPolicy::Confirm, RecoveryPolicy::Manual];

#[test]
fn lost_majorities() {
    for policy in POLICIES {
        lost(1, policy, Budget { faults: 2, edits: 0, races: 1 });
        lost(2, policy, Budget { faults: 1, edits: 0, races: 1 });
        lost(3, policy, Budget { faults: 1, edits: 0, races: 0 });
    }
}

/// Everything that may happen at once, which takes too long for every run: `make explore`, for a machine that has
/// nothing else to do.
mod all_of_it {
    use super::*;

    const ALL: Budget = Budget { faults: 2, edits: 1, races: 1 };

    /// Too many worlds come of five at once, and of three whose majority is lost. Fewer do when the operator passes
    /// before any time goes by, those in which the same members came in another order are taken for one, and clients
    /// write no more once the last fault has come.
    fn coarse(mut world: World) -> World {
        (world.is_watched, world.has_no_order, world.falls_silent) = (true, true, true);
        world
    }

    #[test]
    #[ignore = "takes long: make explore"]
    fn one_member() {
        explore(1, Scope::Spared, ALL);
    }

    /// A step that was given up as lost took effect, and then somebody acts on what is over.
    #[test]
    #[ignore = "takes long: make explore"]
    fn one_member_and_two_races() {
        explore(1, Scope::Spared, Budget { races: 2, ..ALL });
    }

    #[test]
    #[ignore = "takes long: make explore"]
    fn two_members() {
        explore(2, Scope::Spared, ALL);
    }

    #[test]
    #[ignore = "takes long: make explore"]
    fn three_members() {
        explore(3, Scope::Spared, ALL);
    }

    #[test]
    #[ignore = "takes long: make explore"]
    fn five_members() {
        explore(5, Scope::Spared, Budget { faults: 1, edits: 1, races: 1 });
        explore(5, Scope::Spared, Budget { faults: 2, edits: 0, races: 1 });
    }

    /// Those that are born come to what those that are settled have met already.
    #[test]
    #[ignore = "takes long: make explore"]
    fn five_members_settled_and_born() {
        let worlds = [settled(5), World::new(5)].map(coarse);
        explore_by(Ways::First, worlds, Bounds { scope: Scope::Spared, most: ALL });
    }

    #[test]
    #[ignore = "takes long: make explore"]
    fn nodes() {
        for (on_drain, faults) in [(OnDrain::Wait, 2), (OnDrain::Migrate, 1)] {
            let mut world = settled(3);
            world.spec.replacement.on_drain = on_drain;
            explore_from(world, Scope::Nodes, Budget { faults, ..ALL });
        }
    }

    #[test]
    #[ignore = "takes long: make explore"]
    fn what_is_taken_for_the_same_goes_on_alike() {
        let mut watched = World::new(1);
        watched.is_watched = true;
        explore_by(Ways::Every, [watched], Bounds { scope: Scope::Spared, most: ALL });
    }

    #[test]
    #[ignore = "takes long: make explore"]
    fn lost_majorities() {
        let most = Budget { faults: 2, edits: 0, races: 0 };
        for policy in POLICIES {
            explore_from(coarse(written_to(2, policy)), Scope::Lost, most);
            explore_from(coarse(written_to(3, policy)), Scope::Lost, most);
        }
        let five = coarse(written_to(5, RecoveryPolicy::Automatic));
        explore_from(five, Scope::Lost, Budget { faults: 1, ..most });
    }
}
