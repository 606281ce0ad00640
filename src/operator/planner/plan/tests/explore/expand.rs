//! All that may come of one world next. Pure, so that many are gone on from at the same time.

use std::panic::{AssertUnwindSafe, catch_unwind};

use super::super::model::{Decision, World};
use super::moves::{Move, disturbances, take, try_undisturbed};
use super::{Bounds, Budget, Scope, swaps};

/// What comes of a world.
pub(super) struct Expansion {
    pub(super) next: Vec<Next>,
    pub(super) onward: Onward,
    pub(super) wrong: Vec<Wrong>,
}

/// A world that a move leads to.
pub(super) struct Next {
    pub(super) by: Move,
    pub(super) key: u128,
    /// `None` for one that was met before with as much to come.
    pub(super) world: Option<Box<World>>,
    /// What may still happen to it.
    pub(super) budget: Budget,
}

/// Where a world goes when nothing disturbs it any more.
#[derive(Clone, Copy)]
pub(super) enum Onward {
    /// To this one of the next.
    To(usize),
    Rests,
    /// Something went wrong before.
    Unknown,
}

/// What must not be, and the move that brought it about, if it took one.
pub(super) struct Wrong {
    pub(super) said: String,
    pub(super) by: Option<Move>,
}

/// Where all moves begin.
struct Here<'a, Met> {
    world: &'a World,
    /// What the operator makes of it: the same for every move.
    decision: Decision,
    is_met: &'a Met,
}

/// Takes every move that is possible. `is_met` tells whether a world was met before with as much to come.
pub(super) fn expand(
    world: &World,
    bounds: Bounds,
    budget: Budget,
    is_met: &impl Fn(u128, Budget) -> bool,
) -> Expansion {
    let mut all = Expansion { next: Vec::new(), onward: Onward::Unknown, wrong: Vec::new() };
    let decided = all.guarded(Some(&Move::Reconciliation), || world.clone().decide());
    let Some(decision) = decided else { return all };
    let here = Here { world, decision, is_met };
    try_undisturbed(world, &here.decision, bounds.scope, |what| all.go(&here, what, budget));
    let key = world.key();
    if world.has_no_order
        && all.wrong.is_empty()
        && all.next.iter().all(|next| next.key == key)
        && let Some(moves) = all.guarded(None, || swaps::path_to_progress(world, bounds.scope)).flatten()
    {
        all.go(&here, Move::Sequence(moves), budget);
    }
    // Where it went wrong, nobody knows how it would have gone on.
    if !all.wrong.is_empty() {
        return all;
    }
    all.onward = all.undisturbed(world, key, bounds.scope, &here.decision);
    for (what, left) in disturbances(world, bounds, budget) {
        all.go(&here, what, left);
    }
    all
}

impl Expansion {
    /// `false` when there is nothing of the kind to do, or when it must not be.
    fn go<Met: Fn(u128, Budget) -> bool>(&mut self, here: &Here<'_, Met>, by: Move, budget: Budget) -> bool {
        let mut world = here.world.clone();
        let taken = self.guarded(Some(&by), || take(&mut world, &by, &here.decision)).unwrap_or(false);
        if taken {
            let key = world.key();
            let world = (!(here.is_met)(key, budget)).then(|| Box::new(world));
            self.next.push(Next { by, key, world, budget });
        }
        taken
    }

    /// Until here nothing disturbed it. If nothing goes on by itself, it is as the spec says, or a person is told what
    /// to do.
    fn undisturbed(&mut self, world: &World, key: u128, scope: Scope, decision: &Decision) -> Onward {
        match self.next.iter().position(|next| next.key != key) {
            Some(next) => Onward::To(next),
            None => {
                self.guarded(None, || {
                    // With what this pass tells.
                    let mut world = world.clone();
                    world.act(decision, 1.0, true);
                    scope.assert_at_rest(&world, &decision.plan);
                });
                Onward::Rests
            }
        }
    }

    /// Nobody goes on from what must not be.
    fn guarded<T>(&mut self, by: Option<&Move>, run: impl FnOnce() -> T) -> Option<T> {
        catch_unwind(AssertUnwindSafe(run))
            .map_err(|panic| {
                let said = panic.downcast_ref::<String>().cloned();
                let said = said.or_else(|| panic.downcast_ref::<&str>().map(|said| (*said).to_owned()));
                self.wrong.push(Wrong { said: said.unwrap_or_default(), by: by.cloned() });
            })
            .ok()
    }
}
