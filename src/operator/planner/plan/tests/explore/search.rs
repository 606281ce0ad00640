//! How all worlds are met, and what is kept of each: the way there, and where it goes when it is left alone.

use std::collections::{BTreeSet, HashMap};
use std::hash::{BuildHasherDefault, Hasher};
use std::num::NonZero;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Mutex;
use std::{iter, mem, thread};

use super::super::model::World;
use super::expand::{Expansion, Next, Onward, expand};
use super::moves::{Move, take};
use super::{Bounds, Budget};

/// So many worlds wait at most to be gone on from: some gigabytes. With fewer, more are gone on from twice.
const WAITING_MAX: usize = 500_000;

/// So many worlds are gone on from side by side.
const BATCH: usize = 500;

/// After so many worlds more it is told how far it is.
const TOLD_EVERY: usize = 1_000_000;

/// So much that is wrong is enough to begin with.
const WRONG_MAX: usize = 12;

/// The keys of worlds are made of too little then.
const NOT_THE_SAME: &str = "worlds are taken for the same and go on differently";

/// Nobody has gone on from it yet.
const UNKNOWN: u32 = u32::MAX;

/// From which instances of a world it is gone on.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Ways {
    /// From the first that is met: the others are the same.
    First,
    /// From that of every way there, to see whether they are.
    Every,
}

/// A world that was met. There are very many: no more is kept than is needed.
struct Met {
    /// Itself where everything began.
    from: u32,
    /// Counts the moves.
    by: u16,
    /// With how much to come it was met, as bits of [`Budget::covers`].
    covered: u32,
    /// Where it goes when nothing disturbs it any more; itself when it rests.
    onward: u32,
}

/// A world by its number, to be gone on from, and what may still happen to it.
type Waiting = (u32, Box<World>, Budget);

/// Every world that can be met from one.
pub(super) struct Exploration {
    bounds: Bounds,
    met: Vec<Met>,
    known: HashMap<u128, u32, BuildHasherDefault<Hashed>>,
    moves: Vec<Move>,
    numbers: HashMap<Move, u16>,
    /// Worlds yet to be gone on from, by how much may still happen to them.
    next: Vec<Vec<Waiting>>,
    waiting: usize,
    ways: Ways,
    /// Other instances of worlds that were met.
    again: Vec<Waiting>,
    pub(super) transitions: u64,
    /// Where everything began; each world's number is its place here.
    first: Vec<World>,
    /// What must not be and is.
    wrong: BTreeSet<String>,
}

/// Keys are hashes already.
#[derive(Default)]
struct Hashed(u64);

impl Hasher for Hashed {
    fn write(&mut self, bytes: &[u8]) {
        let (half, _) = bytes.split_at(8);
        self.0 = half.iter().fold(0, |all, byte| all << 8 | u64::from(*byte));
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

impl Exploration {
    #[expect(clippy::print_stdout, reason = "whoever waits for minutes wants to see that it goes on")]
    pub(super) fn of<const N: usize>(worlds: [World; N], bounds: Bounds, ways: Ways) -> Exploration {
        let next = (0..=bounds.most.sum()).map(|_| Vec::new()).collect();
        let mut exploration = Exploration {
            bounds,
            met: Vec::new(),
            known: HashMap::default(),
            moves: Vec::new(),
            numbers: HashMap::new(),
            next,
            waiting: 0,
            ways,
            again: Vec::new(),
            transitions: 0,
            first: worlds.to_vec(),
            wrong: BTreeSet::new(),
        };
        for (at, world) in (0..).zip(worlds) {
            let (by, key) = (Move::Reconciliation, world.key());
            let first = Next { by, key, world: Some(Box::new(world)), budget: bounds.most };
            assert_eq!(exploration.meet(first, at), at, "it begins twice with the same");
        }
        while exploration.wrong.len() < WRONG_MAX {
            let batch = exploration.batch();
            if batch.is_empty() {
                break;
            }
            let before = exploration.met.len();
            exploration.go_on(&batch, ways);
            let again = mem::take(&mut exploration.again);
            again.chunks(BATCH).for_each(|again| exploration.go_on(again, Ways::First));
            if exploration.met.len() / TOLD_EVERY > before / TOLD_EVERY {
                println!("{} worlds, {} wait", exploration.met.len(), exploration.waiting);
            }
        }
        assert!(exploration.wrong.is_empty(), "it goes wrong, as told above: {:#?}", exploration.wrong);
        exploration
    }

    pub(super) fn worlds(&self) -> usize {
        self.met.len()
    }

    /// Those with most to come first, for a world that was met with more to come needs no second look with
    /// less. When too many wait, those with least: they lead to the fewest others.
    fn next(&mut self) -> Option<Waiting> {
        loop {
            let next = match self.waiting > WAITING_MAX {
                true => self.next.iter_mut().find_map(Vec::pop)?,
                false => self.next.iter_mut().rev().find_map(Vec::pop)?,
            };
            self.waiting -= 1;
            let (at, _, budget) = &next;
            let with_more = budget.is_covered_by(self.bounds.most) & !budget.bit(self.bounds.most);
            if self.met[*at as usize].covered & with_more == 0 {
                return Some(next);
            }
        }
    }

    /// Those to go on from next.
    fn batch(&mut self) -> Vec<Waiting> {
        iter::from_fn(|| self.next()).take(BATCH).collect()
    }

    fn go_on(&mut self, batch: &[Waiting], ways: Ways) {
        let expanded = self.expanded(batch, ways);
        batch
            .iter()
            .zip(expanded)
            .for_each(|((at, world, _), expansion)| self.take_in(*at, world, expansion));
    }

    /// All processors share the work, and its order is the same however many there are.
    fn expanded(&self, batch: &[Waiting], ways: Ways) -> Vec<Expansion> {
        let threads = thread::available_parallelism().map_or(1, NonZero::get);
        let is_met = |key, budget: Budget| {
            let at = self.known.get(&key);
            let is_met =
                at.is_some_and(|at| self.met[*at as usize].covered & budget.bit(self.bounds.most) != 0);
            is_met && ways == Ways::First
        };
        let left = Mutex::new(batch.iter().enumerate());
        let work = || {
            let next = || left.lock().expect("nobody panics with it").next();
            let expand = |(at, (_, world, budget)): (usize, &Waiting)| {
                (at, expand(world, self.bounds, *budget, &is_met))
            };
            iter::from_fn(next).map(expand).collect::<Vec<_>>()
        };
        let mut expanded: Vec<_> = thread::scope(|scope| {
            let workers: Vec<_> = (0..threads).map(|_| scope.spawn(work)).collect();
            workers.into_iter().flat_map(|worker| worker.join().expect("what is wrong is caught")).collect()
        });
        expanded.sort_unstable_by_key(|(at, _)| *at);
        expanded.into_iter().map(|(_, expansion)| expansion).collect()
    }

    fn take_in(&mut self, at: u32, world: &World, expansion: Expansion) {
        self.transitions += expansion.next.len() as u64;
        let next: Vec<_> = expansion.next.into_iter().map(|next| self.meet(next, at)).collect();
        for wrong in expansion.wrong {
            let said = wrong.said.replace(|letter: char| letter.is_ascii_digit(), "N");
            if !self.wrong.contains(&said) {
                let status = self.describe(at, wrong.by.as_ref());
                self.go_wrong(said, &status);
            }
        }
        let onward = match expansion.onward {
            Onward::To(one) => next[one],
            Onward::Rests => at,
            Onward::Unknown => return,
        };
        let before = mem::replace(&mut self.met[at as usize].onward, onward);
        // The planner goes by the order in which members came, so that it goes on differently where that is not told apart.
        let is_same = before == UNKNOWN || before == onward || self.first[0].has_no_order;
        if !is_same && !self.wrong.contains(NOT_THE_SAME) {
            let ways = [at, before, onward].map(|at| self.describe(at, None)).join("\n--- goes on as ---\n");
            let first = describe_reconcile("first", &self.replay(at, None));
            self.go_wrong(
                NOT_THE_SAME.to_owned(),
                &format!("{ways}\n{first}\n{}", describe_reconcile("other", world)),
            );
        }
    }

    /// How it first came about is told at once: the end may be hours away.
    #[expect(clippy::print_stdout, reason = "whoever waits for hours can begin to mend it")]
    fn go_wrong(&mut self, said: String, status: &str) {
        println!("{said}, after\n{status}\n");
        self.wrong.insert(said);
    }

    fn number(&mut self, what: &Move) -> u16 {
        if let Some(known) = self.numbers.get(what) {
            return *known;
        }
        let number = u16::try_from(self.moves.len()).expect("there are not so many kinds of moves");
        self.moves.push(what.clone());
        self.numbers.insert(what.clone(), number);
        number
    }

    fn meet(&mut self, next: Next, from: u32) -> u32 {
        let met = u32::try_from(self.met.len()).expect("so many worlds do not fit into memory");
        let at = *self.known.entry(next.key).or_insert(met);
        if at == met {
            let by = self.number(&next.by);
            self.met.push(Met { from, by, covered: 0, onward: UNKNOWN });
        }
        let covered = &mut self.met[at as usize].covered;
        match next.world {
            Some(world) if *covered & next.budget.bit(self.bounds.most) == 0 => {
                *covered |= next.budget.covers(self.bounds.most);
                self.next[next.budget.sum()].push((at, world, next.budget));
                self.waiting += 1;
            }
            Some(world) if self.ways == Ways::Every => self.again.push((at, world, Budget::NONE)),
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
        let mut met = &self.met[at as usize];
        while met.from != at {
            moves.push(&self.moves[usize::from(met.by)]);
            at = met.from;
            met = &self.met[at as usize];
        }
        let mut world = self.first[at as usize].clone();
        world.is_recorded = true;
        for what in moves.into_iter().rev() {
            world.history.push(format!("{what:?}"));
            // What must not be is where it ends.
            let _taken = catch_unwind(AssertUnwindSafe(|| {
                let decision = world.decide();
                take(&mut world, what, &decision)
            }));
        }
        world
    }

    /// Without disturbance every world leads to one that rests.
    pub(super) fn assert_no_cycle(&self) {
        #[derive(Clone, Copy, PartialEq)]
        enum Seen {
            No,
            OnTheWay,
            Rests,
        }
        let mut seen = vec![Seen::No; self.met.len()];
        for start in 0..self.met.len() {
            let mut path = Vec::new();
            let mut at = start;
            while seen[at] == Seen::No {
                seen[at] = Seen::OnTheWay;
                path.push(at);
                at = self.met[at].onward as usize;
            }
            let is_last = path.last() == Some(&at);
            let comes_to_rest = is_last || seen[at] == Seen::Rests;
            assert!(comes_to_rest, "it never comes to rest:\n{}", self.cycle(at));
            path.into_iter().for_each(|at| seen[at] = Seen::Rests);
        }
    }

    /// How all that is on a circle was met.
    fn cycle(&self, start: usize) -> String {
        let mut around = Vec::new();
        let mut at = start;
        while around.is_empty() || at != start {
            let to = self.met[at].onward as usize;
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
