//! The search over all reachable states. For each state it keeps only the path to it and its undisturbed successor.

use std::collections::{BTreeSet, HashMap};
use std::hash::{BuildHasherDefault, Hasher};
use std::num::NonZero;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Mutex;
use std::{iter, mem, thread};

use super::super::model::World;
use super::expand::{Expansion, Onward, Successor, expand};
use super::moves::{Move, take};
use super::{Bounds, Budget};

/// The soft limit of the queue, which then takes a few gigabytes. With a lower limit, more states are expanded twice.
const QUEUED_MAX: usize = 500_000;

/// The number of states that are expanded in parallel.
const BATCH: usize = 500;

/// The search prints its progress after this many new states.
const PROGRESS_EVERY: usize = 1_000_000;

/// The search stops after this many distinct violations.
const VIOLATIONS_MAX: usize = 12;

/// This violation means that the state key omits something that matters.
const KEY_TOO_COARSE: &str = "states with equal keys have different successors";

/// The successor of a state that has not been expanded yet.
const UNKNOWN: u32 = u32::MAX;

/// Which of the worlds with the same key are expanded.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Paths {
    /// Only the first. The others are assumed to behave the same.
    First,
    /// The world of every path, to check that assumption.
    Every,
}

/// A visited state. It is kept small, because there are very many.
struct Visited {
    /// The index of the predecessor. An initial state has its own index.
    from: u32,
    /// The move from the predecessor, as an index into `Exploration::moves`.
    by: u16,
    /// The budgets that its visits have covered, as bits of [`Budget::covers`].
    covered: u32,
    /// The index of the undisturbed successor. A state at rest has its own index.
    onward: u32,
}

/// A state to expand: its index, its world, and its remaining budget.
type Queued = (u32, Box<World>, Budget);

/// All states that are reachable from the initial ones.
pub(super) struct Exploration {
    bounds: Bounds,
    visited: Vec<Visited>,
    index_by_key: HashMap<u128, u32, BuildHasherDefault<IdentityHasher>>,
    moves: Vec<Move>,
    move_indexes: HashMap<Move, u16>,
    /// The states to expand, grouped by the sum of their remaining budget.
    queues: Vec<Vec<Queued>>,
    queued: usize,
    paths: Paths,
    /// Further worlds with the key of a visited state, for [`Paths::Every`].
    duplicates: Vec<Queued>,
    pub(super) transitions: u64,
    /// The initial worlds. Each has the same index here and in `visited`.
    initial: Vec<World>,
    /// The messages of the violated invariants.
    violations: BTreeSet<String>,
}

/// Keys are hashes already.
#[derive(Default)]
struct IdentityHasher(u64);

impl Hasher for IdentityHasher {
    fn write(&mut self, bytes: &[u8]) {
        let (half, _) = bytes.split_at(8);
        self.0 = half.iter().fold(0, |all, byte| all << 8 | u64::from(*byte));
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

impl Exploration {
    #[expect(clippy::print_stdout, reason = "a search that takes minutes must show its progress")]
    pub(super) fn of<const N: usize>(worlds: [World; N], bounds: Bounds, paths: Paths) -> Exploration {
        let queues = (0..=bounds.max.sum()).map(|_| Vec::new()).collect();
        let mut exploration = Exploration {
            bounds,
            visited: Vec::new(),
            index_by_key: HashMap::default(),
            moves: Vec::new(),
            move_indexes: HashMap::new(),
            queues,
            queued: 0,
            paths,
            duplicates: Vec::new(),
            transitions: 0,
            initial: worlds.to_vec(),
            violations: BTreeSet::new(),
        };
        for (at, world) in (0..).zip(worlds) {
            let by = Move::Reconciliation;
            let key = world.key();
            let first = Successor { by, key, world: Some(Box::new(world)), budget: bounds.max };
            assert_eq!(exploration.visit(first, at), at, "two initial states have the same key");
        }
        while exploration.violations.len() < VIOLATIONS_MAX {
            let batch = exploration.batch();
            if batch.is_empty() {
                break;
            }
            let before = exploration.visited.len();
            exploration.process_batch(&batch, paths);
            let duplicates = mem::take(&mut exploration.duplicates);
            duplicates
                .chunks(BATCH)
                .for_each(|duplicates| exploration.process_batch(duplicates, Paths::First));
            if exploration.visited.len() / PROGRESS_EVERY > before / PROGRESS_EVERY {
                println!("{} worlds, {} queued", exploration.visited.len(), exploration.queued);
            }
        }
        assert!(
            exploration.violations.is_empty(),
            "invariants are violated on the paths above: {:#?}",
            exploration.violations
        );
        exploration
    }

    pub(super) fn worlds(&self) -> usize {
        self.visited.len()
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = u128> {
        self.index_by_key.keys().copied()
    }

    /// Returns the next state to expand. The largest budget comes first, because it makes visits with smaller budgets
    /// unnecessary. If the queue is too long, the smallest comes first, because it leads to the fewest new states.
    fn pop(&mut self) -> Option<Queued> {
        loop {
            let next = match self.queued > QUEUED_MAX {
                true => self.queues.iter_mut().find_map(Vec::pop)?,
                false => self.queues.iter_mut().rev().find_map(Vec::pop)?,
            };
            self.queued -= 1;
            let (at, _, budget) = &next;
            let with_more = budget.is_covered_by(self.bounds.max) & !budget.bit(self.bounds.max);
            if self.visited[*at as usize].covered & with_more == 0 {
                return Some(next);
            }
        }
    }

    fn batch(&mut self) -> Vec<Queued> {
        iter::from_fn(|| self.pop()).take(BATCH).collect()
    }

    fn process_batch(&mut self, batch: &[Queued], paths: Paths) {
        let expansions = self.expand_batch(batch, paths);
        batch
            .iter()
            .zip(expansions)
            .for_each(|((at, world, _), expansion)| self.record_expansion(*at, world, expansion));
    }

    /// Expands the batch on all CPUs. The order of the results does not depend on the number of CPUs.
    fn expand_batch(&self, batch: &[Queued], paths: Paths) -> Vec<Expansion> {
        let threads = thread::available_parallelism().map_or(1, NonZero::get);
        let is_visited = |key, budget: Budget| {
            let at = self.index_by_key.get(&key);
            let is_visited =
                at.is_some_and(|at| self.visited[*at as usize].covered & budget.bit(self.bounds.max) != 0);
            is_visited && paths == Paths::First
        };
        let remaining = Mutex::new(batch.iter().enumerate());
        let work = || {
            let next = || remaining.lock().expect("no worker panics while it holds the lock").next();
            let expand = |(at, (_, world, budget)): (usize, &Queued)| {
                (at, expand(world, self.bounds, *budget, &is_visited))
            };
            iter::from_fn(next).map(expand).collect::<Vec<_>>()
        };
        let mut expansions: Vec<_> = thread::scope(|scope| {
            let workers: Vec<_> = (0..threads).map(|_| scope.spawn(work)).collect();
            workers
                .into_iter()
                .flat_map(|worker| worker.join().expect("`expand` catches violations"))
                .collect()
        });
        expansions.sort_unstable_by_key(|(at, _)| *at);
        expansions.into_iter().map(|(_, expansion)| expansion).collect()
    }

    fn record_expansion(&mut self, at: u32, world: &World, expansion: Expansion) {
        self.transitions += expansion.successors.len() as u64;
        let next: Vec<_> = expansion.successors.into_iter().map(|next| self.visit(next, at)).collect();
        for violation in expansion.violations {
            let message = violation.message.replace(|letter: char| letter.is_ascii_digit(), "N");
            if !self.violations.contains(&message) {
                let path = self.describe(at, violation.by.as_ref());
                self.report_violation(message, &path);
            }
        }
        let onward = match expansion.onward {
            Onward::To(one) => next[one],
            Onward::Rests => at,
            Onward::Unknown => return,
        };
        let before = mem::replace(&mut self.visited[at as usize].onward, onward);
        // The planner depends on the order of members, so successors may differ if the key ignores that order.
        let is_same = before == UNKNOWN || before == onward || self.initial[0].ignores_order;
        if !is_same && !self.violations.contains(KEY_TOO_COARSE) {
            let described =
                [at, before, onward].map(|at| self.describe(at, None)).join("\n--- continues as ---\n");
            let first = describe_reconcile("first", &self.replay(at, None));
            self.report_violation(
                KEY_TOO_COARSE.to_owned(),
                &format!("{described}\n{first}\n{}", describe_reconcile("other", world)),
            );
        }
    }

    /// Prints the first path to a violation at once, because the search may run for hours more.
    #[expect(clippy::print_stdout, reason = "a search that takes hours must show a violation at once")]
    fn report_violation(&mut self, message: String, path: &str) {
        println!("{message}, after\n{path}\n");
        self.violations.insert(message);
    }

    fn move_index(&mut self, what: &Move) -> u16 {
        if let Some(index) = self.move_indexes.get(what) {
            return *index;
        }
        let move_index = u16::try_from(self.moves.len()).expect("there are fewer than 2^16 distinct moves");
        self.moves.push(what.clone());
        self.move_indexes.insert(what.clone(), move_index);
        move_index
    }

    fn visit(&mut self, next: Successor, from: u32) -> u32 {
        let new_index = u32::try_from(self.visited.len()).expect("2^32 states do not fit into memory");
        let at = *self.index_by_key.entry(next.key).or_insert(new_index);
        if at == new_index {
            let by = self.move_index(&next.by);
            self.visited.push(Visited { from, by, covered: 0, onward: UNKNOWN });
        }
        let covered = &mut self.visited[at as usize].covered;
        match next.world {
            Some(world) if *covered & next.budget.bit(self.bounds.max) == 0 => {
                *covered |= next.budget.covers(self.bounds.max);
                self.queues[next.budget.sum()].push((at, world, next.budget));
                self.queued += 1;
            }
            Some(world) if self.paths == Paths::Every => self.duplicates.push((at, world, Budget::NONE)),
            _ => {}
        }
        at
    }

    /// Describes the path to a state, and the move `then`.
    fn describe(&self, at: u32, then: Option<&Move>) -> String {
        self.replay(at, then).history.join("\n")
    }

    /// Repeats the path to a state and the move `then`, and records the history.
    fn replay(&self, mut at: u32, then: Option<&Move>) -> World {
        let mut moves: Vec<_> = then.into_iter().collect();
        let mut state = &self.visited[at as usize];
        while state.from != at {
            moves.push(&self.moves[usize::from(state.by)]);
            at = state.from;
            state = &self.visited[at as usize];
        }
        let mut world = self.initial[at as usize].clone();
        world.is_recorded = true;
        for what in moves.into_iter().rev() {
            world.history.push(format!("{what:?}"));
            // The last move may panic on the violation.
            let _taken = catch_unwind(AssertUnwindSafe(|| {
                let decision = world.decide();
                take(&mut world, what, &decision)
            }));
        }
        world
    }

    /// Asserts that every state leads to a state at rest if nothing disturbs it.
    pub(super) fn assert_no_cycle(&self) {
        #[derive(Clone, Copy, PartialEq)]
        enum Seen {
            No,
            OnPath,
            Rests,
        }
        let mut seen = vec![Seen::No; self.visited.len()];
        for start in 0..self.visited.len() {
            let mut path = Vec::new();
            let mut at = start;
            while seen[at] == Seen::No {
                seen[at] = Seen::OnPath;
                path.push(at);
                at = self.visited[at].onward as usize;
            }
            let is_last = path.last() == Some(&at);
            let converges = is_last || seen[at] == Seen::Rests;
            assert!(converges, "the cluster never converges:\n{}", self.cycle(at));
            path.into_iter().for_each(|at| seen[at] = Seen::Rests);
        }
    }

    /// Describes the path to each state of a cycle.
    fn cycle(&self, start: usize) -> String {
        let mut around = Vec::new();
        let mut at = start;
        while around.is_empty() || at != start {
            let to = self.visited[at].onward as usize;
            around.push(self.describe(u32::try_from(to).unwrap_or_default(), None));
            at = to;
        }
        around.join("\n\n")
    }
}

/// Shows the status before and after a reconcile. A path leads only to the first state with a key.
fn describe_reconcile(which: &str, world: &World) -> String {
    let mut next = world.clone();
    let _plan = next.reconcile(1.0, true);
    let [before, after] = [world, &next].map(|world| serde_json::to_string(&*world.status).unwrap());
    format!("--- the {which} state at {} has the status ---\n{before}\n--- and then ---\n{after}", world.now)
}
