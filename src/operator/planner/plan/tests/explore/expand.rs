//! Computes the successors of one state. This is pure, so that many states can be expanded in parallel.

use std::panic::{AssertUnwindSafe, catch_unwind};

use super::super::model::{Decision, World};
use super::moves::{Move, disturbances, take, try_undisturbed};
use super::{Bounds, Budget, Scope, swaps};

/// The result of expanding one state.
pub(super) struct Expansion {
    pub(super) successors: Vec<Successor>,
    pub(super) onward: Onward,
    pub(super) violations: Vec<Violation>,
}

/// A state that a move leads to.
pub(super) struct Successor {
    pub(super) by: Move,
    pub(super) key: u128,
    /// `None` if the state was already visited with at least this budget.
    pub(super) world: Option<Box<World>>,
    /// The budget that remains after the move.
    pub(super) budget: Budget,
}

/// Where a state leads without further faults, edits or races.
#[derive(Clone, Copy)]
pub(super) enum Onward {
    /// To the successor with this index.
    To(usize),
    Rests,
    /// An invariant was violated first.
    Unknown,
}

/// A violated invariant, and the move that caused it, if any.
pub(super) struct Violation {
    pub(super) message: String,
    pub(super) by: Option<Move>,
}

/// The state that is being expanded.
struct Origin<'a, IsVisited> {
    world: &'a World,
    /// The operator's decision in this state, which is the same for every move.
    decision: Decision,
    is_visited: &'a IsVisited,
}

/// Tries every possible move. `is_visited` returns whether a state was already visited with at least this budget.
pub(super) fn expand(
    world: &World,
    bounds: Bounds,
    budget: Budget,
    is_visited: &impl Fn(u128, Budget) -> bool,
) -> Expansion {
    let mut expansion = Expansion { successors: Vec::new(), onward: Onward::Unknown, violations: Vec::new() };
    let decided = expansion.catch_violation(Some(&Move::Reconciliation), || world.clone().decide());
    let Some(decision) = decided else { return expansion };
    let origin = Origin { world, decision, is_visited };
    try_undisturbed(world, &origin.decision, bounds.scope, |what| expansion.try_move(&origin, what, budget));
    let key = world.key();
    if world.ignores_order
        && expansion.violations.is_empty()
        && expansion.successors.iter().all(|next| next.key == key)
        && let Some(moves) =
            expansion.catch_violation(None, || swaps::path_to_progress(world, bounds.scope)).flatten()
    {
        expansion.try_move(&origin, Move::Sequence(moves), budget);
    }
    // After a violation, the undisturbed successor is unknown.
    if !expansion.violations.is_empty() {
        return expansion;
    }
    expansion.onward = expansion.undisturbed(world, key, bounds.scope, &origin.decision);
    for (what, remaining) in disturbances(world, bounds, budget) {
        expansion.try_move(&origin, what, remaining);
    }
    expansion
}

impl Expansion {
    /// Adds the successor of a move. Returns false if the move is not possible, or if it violates an invariant.
    fn try_move<IsVisited: Fn(u128, Budget) -> bool>(
        &mut self,
        origin: &Origin<'_, IsVisited>,
        by: Move,
        budget: Budget,
    ) -> bool {
        let mut world = origin.world.clone();
        let taken =
            self.catch_violation(Some(&by), || take(&mut world, &by, &origin.decision)).unwrap_or(false);
        if taken {
            let key = world.key();
            let world = (!(origin.is_visited)(key, budget)).then(|| Box::new(world));
            self.successors.push(Successor { by, key, world, budget });
        }
        taken
    }

    /// Picks the first successor that differs from this state, so it must run before any disturbance is added. If there
    /// is none, checks the state with [`Scope::assert_at_rest`].
    fn undisturbed(&mut self, world: &World, key: u128, scope: Scope, decision: &Decision) -> Onward {
        match self.successors.iter().position(|next| next.key != key) {
            Some(next) => Onward::To(next),
            None => {
                self.catch_violation(None, || {
                    // The check needs the status of this reconcile.
                    let mut world = world.clone();
                    world.act(decision, 1.0, true);
                    scope.assert_at_rest(&world, &decision.plan);
                });
                Onward::Rests
            }
        }
    }

    /// Runs `run`. If it panics, records a violation and returns `None`.
    fn catch_violation<T>(&mut self, by: Option<&Move>, run: impl FnOnce() -> T) -> Option<T> {
        catch_unwind(AssertUnwindSafe(run))
            .map_err(|panic| {
                let message = panic.downcast_ref::<String>().cloned();
                let message =
                    message.or_else(|| panic.downcast_ref::<&str>().map(|message| (*message).to_owned()));
                self.violations.push(Violation { message: message.unwrap_or_default(), by: by.cloned() });
            })
            .ok()
    }
}
