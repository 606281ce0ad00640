//! Explicit-state model checking of the planner. The search tries every order of events until it finds no new
//! state. The model asserts its invariants at each step, and the cluster must converge from every state.
//!
//! A budget bounds the number of faults, spec edits and races (reconciles that act on a stale observation).
//! The small budgets here run in `make test-slow`. The larger ones are in `long.rs`.

mod expand;
mod long;
mod losses;
mod moves;
mod search;
mod site;
mod stores;
mod swaps;

use std::collections::BTreeSet;
use std::io::Write;
use std::time::Instant;

use kvorum_api::{OnDrain, RecoveryPolicy, RetentionPolicy};

use self::moves::{FaultClass, Span};
use self::search::{Exploration, Paths};
use super::exports::{Since, restored};
use super::model::{Kind, Target, World};
use crate::reason::WaitingOn;
use crate::step::Plan;

/// How many more faults, edits and races may happen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Budget {
    faults: u8,
    edits: u8,
    races: u8,
}

/// The limits of an exploration.
#[derive(Clone, Copy)]
struct Bounds {
    scope: Scope,
    max: Budget,
    /// If set, the fault that uses up `max.faults` is of this class. A path has at most one such fault, so one
    /// exploration for each class covers the same paths as an unrestricted one.
    last_fault: Option<FaultClass>,
}

/// What the faults affect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Scope {
    /// Members and volumes, as long as the other members keep a quorum.
    Members,
    /// Nodes and Pods, with the same bound.
    Nodes,
    /// Pods and nodes of a site with zones and little capacity, with the same bound. No data is lost.
    Site,
    /// Members, volumes, nodes and connections, even if quorum is lost. An unreachable member may return at any time,
    /// and clients keep writing. A fault of the operator counts as a race.
    QuorumLoss,
}

impl Budget {
    const NONE: Budget = Budget { faults: 0, edits: 0, races: 0 };

    fn sum(self) -> usize {
        usize::from(self.faults + self.edits + self.races)
    }

    fn all(max: Budget) -> impl Iterator<Item = Budget> {
        (0..=max.faults).flat_map(move |faults| {
            (0..=max.edits)
                .flat_map(move |edits| (0..=max.races).map(move |races| Budget { faults, edits, races }))
        })
    }

    fn is_within(self, max: Budget) -> bool {
        self.faults <= max.faults && self.edits <= max.edits && self.races <= max.races
    }

    /// Returns this budget's bit in a set of the budgets up to `max`. There can be at most 32 of them.
    fn bit(self, max: Budget) -> u32 {
        let at = (self.faults * (max.edits + 1) + self.edits) * (max.races + 1) + self.races;
        1 << at
    }

    /// Returns the set of budgets that allow at most as much as this one.
    fn covers(self, max: Budget) -> u32 {
        Budget::all(max).filter(|less| less.is_within(self)).fold(0, |all, less| all | less.bit(max))
    }

    /// Returns the set of budgets that allow at least as much as this one.
    fn is_covered_by(self, max: Budget) -> u32 {
        Budget::all(max).filter(|more| self.is_within(*more)).fold(0, |all, more| all | more.bit(max))
    }
}

impl Scope {
    /// Checks a world that makes no more progress on its own.
    fn assert_at_rest(self, world: &World, plan: &Plan) {
        match self {
            Scope::Site => world.assert_no_worse(),
            _ if world.can_self_heal() => world.assert_as_specified(),
            Scope::Members | Scope::Nodes if !world.list.is_empty() => {}
            // The user has done everything that the recovery asked for.
            Scope::QuorumLoss if world.status.cluster_id.is_some() => {
                panic!("the cluster does not serve, and the plan is {}: {:?}", plan.reason, plan.waiting_on)
            }
            Scope::Members | Scope::Nodes | Scope::QuorumLoss => {
                let asks_user = matches!(plan.waiting_on, Some(WaitingOn::ManualAction { .. }));
                assert!(
                    asks_user,
                    "the user gets no advice, and the plan is {}: {:?}",
                    plan.reason, plan.waiting_on
                );
            }
        }
    }
}

fn explore(replicas: i32, scope: Scope, budget: Budget) {
    explore_from(World::new(replicas), scope, budget);
}

/// Returns a healthy cluster in which every timeout has expired.
fn settled(replicas: i32) -> World {
    let mut world = World::settled(replicas);
    world.wait(Span::Hours.seconds());
    world.history.clear();
    world
}

/// Makes the operator reconcile before any time passes.
fn watched(mut world: World) -> World {
    world.is_watched = true;
    world
}

/// Reduces the state space further than [`watched`]: the order of members is ignored, and clients stop writing after
/// the last fault.
fn coarse(mut world: World) -> World {
    (world.ignores_order, world.stops_writes_after_faults) = (true, true);
    watched(world)
}

fn explore_from(world: World, scope: Scope, budget: Budget) {
    explore_by(Paths::First, [world], Bounds { scope, max: budget, last_fault: None });
}

/// Explores from all `worlds` in one search, so that they share states. They must differ only in what has happened.
fn explore_by<const N: usize>(paths: Paths, mut worlds: [World; N], bounds: Bounds) -> Exploration {
    for world in &mut worlds {
        world.freeze_clock();
        world.spec.replacement.max_per_hour = 2;
        // Short waits never add up to this timeout, and `Span::Hours` exceeds it. The key distinguishes no more than that.
        world.spec.replacement.unhealthy_after_seconds = 3_600;
    }
    let spec = worlds[0].spec.clone();
    let replicas = spec.replicas;
    let policy = spec.recovery.policy;
    let start = Instant::now();
    let exploration = Exploration::of(worlds, bounds, paths);
    exploration.assert_no_cycle();
    // Writes to stderr directly, so that passing tests also report their size.
    let _ = writeln!(
        std::io::stderr(),
        "{replicas} members, {:?}, {policy:?}, {:?}: {} worlds, {} transitions, {} s",
        bounds.scope,
        bounds.max,
        exploration.worlds(),
        exploration.transitions,
        start.elapsed().as_secs()
    );
    exploration
}

/// Expands a state along every path to it, to check that states with equal keys behave the same.
/// The other explorations rely on that to expand each state only once.
fn check_state_keys(world: World, scope: Scope, budget: Budget) {
    explore_by(Paths::Every, [world], Bounds { scope, max: budget, last_fault: None });
}

/// Cordons, drains and loses the nodes of a three-member cluster.
fn explore_nodes(on_drain: OnDrain, budget: Budget) {
    let mut world = settled(3);
    world.spec.replacement.on_drain = on_drain;
    explore_from(world, Scope::Nodes, budget);
}

/// Lets the cluster lose quorum under writes. Quorum may return, or be recovered according to `policy`.
fn explore_quorum_loss(replicas: i32, policy: RecoveryPolicy, budget: Budget) {
    explore_from(under_writes(replicas, policy), Scope::QuorumLoss, budget);
}

fn under_writes(replicas: i32, policy: RecoveryPolicy) -> World {
    let mut world = settled(replicas);
    world.spec.recovery.policy = policy;
    world.start_writes();
    world
}

const FAULT: Budget = Budget { faults: 1, edits: 0, races: 0 };
const FAULT_RACE: Budget = Budget { faults: 1, edits: 0, races: 1 };
const FAULT_EDIT: Budget = Budget { faults: 1, edits: 1, races: 0 };
const FAULT_EDIT_RACE: Budget = Budget { faults: 1, edits: 1, races: 1 };
const TWO_FAULTS: Budget = Budget { faults: 2, edits: 0, races: 0 };
const TWO_FAULTS_RACE: Budget = Budget { faults: 2, edits: 0, races: 1 };

#[test]
fn one_member() {
    explore(1, Scope::Members, TWO_FAULTS_RACE);
}

#[test]
fn one_member_with_an_edit() {
    explore(1, Scope::Members, FAULT_EDIT_RACE);
}

#[test]
fn two_members() {
    explore(2, Scope::Members, TWO_FAULTS_RACE);
}

#[test]
fn two_members_with_an_edit() {
    explore(2, Scope::Members, FAULT_EDIT);
}

#[test]
fn three_members_with_a_race() {
    explore(3, Scope::Members, FAULT_RACE);
}

#[test]
fn five_members() {
    explore(5, Scope::Members, FAULT_RACE);
}

#[test]
fn state_keys_of_three_members() {
    check_state_keys(World::new(3), Scope::Members, FAULT_RACE);
}

#[test]
fn the_pieces_of_a_split_exploration_reach_the_states_of_the_whole() {
    let cases = [
        (settled(3), Scope::Members, FAULT),
        (settled(1), Scope::Members, TWO_FAULTS_RACE),
        (under_writes(1, RecoveryPolicy::Automatic), Scope::QuorumLoss, TWO_FAULTS_RACE),
    ];
    let classes = [FaultClass::Pod, FaultClass::Volume, FaultClass::Node, FaultClass::Network];
    for (world, scope, max) in cases {
        let states = |last_fault| -> BTreeSet<_> {
            explore_by(Paths::First, [world.clone()], Bounds { scope, max, last_fault }).keys().collect()
        };
        let whole = states(None);
        let pieces = classes.map(Some).map(states);
        assert!(pieces.iter().any(|piece| piece.len() < whole.len()), "{scope:?}: no piece is smaller");
        let union = BTreeSet::from_iter(pieces.into_iter().flatten());
        assert_eq!(union.symmetric_difference(&whole).count(), 0, "{scope:?}, {max:?}");
    }
}

#[test]
fn three_members_under_a_policy_that_rewrites_their_objects() {
    let mut world = settled(3);
    world.rewrite(&Kind::OWNED);
    explore_from(world, Scope::Members, FAULT);
}

#[test]
fn node_faults() {
    explore_nodes(OnDrain::Wait, TWO_FAULTS_RACE);
    explore_nodes(OnDrain::Migrate, FAULT_RACE);
}

#[test]
fn node_faults_during_bootstrap() {
    explore(3, Scope::Nodes, FAULT_RACE);
    explore(1, Scope::Nodes, TWO_FAULTS);
}

#[test]
fn quorum_loss() {
    for policy in [RecoveryPolicy::Automatic, RecoveryPolicy::Confirm, RecoveryPolicy::Manual] {
        explore_quorum_loss(1, policy, TWO_FAULTS_RACE);
        explore_quorum_loss(2, policy, FAULT_RACE);
    }
}

#[test]
fn an_older_export_is_restored() {
    let cases = [
        (1, Since::ScaleTo(3), Target::Retained),
        (1, Since::Writes, Target::Empty),
        (1, Since::Writes, Target::Elsewhere),
        (3, Since::Replacement, Target::LiveWithUpdates),
    ];
    for (replicas, since, target) in cases {
        let world = restored(replicas, since, RetentionPolicy::Retain, target);
        explore_from(world, Scope::QuorumLoss, Budget { faults: 0, edits: 0, races: 1 });
    }
}

#[test]
fn recreated_on_some_of_its_volumes() {
    for fates in ["kkl", "kll", "hkl"] {
        let mut world = under_writes(3, RecoveryPolicy::Automatic);
        world.recreate(fates);
        explore_from(world, Scope::QuorumLoss, Budget { faults: 0, edits: 0, races: 1 });
    }
}
