//! An interval tree of the watched key ranges. Adding or removing a range takes logarithmic time.
//!
//! It is a treap: a search tree by range, and a heap by a random priority that clients cannot predict. Each node knows
//! the furthest end below it, so a search skips the ranges that end before its key.

use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::hash::{BuildHasher, RandomState};

use bytes::Bytes;

use super::watcher::Token;

#[derive(Default)]
pub(super) struct Ranges {
    root: Tree,
    priorities: RandomState,
    last_id: u64,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum End {
    Before(Bytes),
    Open,
}

impl End {
    fn is_after(&self, key: &[u8]) -> bool {
        !matches!(self, Self::Before(end) if end.as_ref() <= key)
    }
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Interval {
    start: Bytes,
    end: End,
}

impl Interval {
    fn new(start: &Bytes, end: Option<&Bytes>) -> Self {
        Self { start: start.clone(), end: end.cloned().map_or(End::Open, End::Before) }
    }
}

type Tree = Option<Box<Node>>;

struct Node {
    interval: Interval,
    id: u64,
    priority: u64,
    watchers: BTreeSet<Token>,
    furthest: End,
    left: Tree,
    right: Tree,
}

impl Ranges {
    pub(super) fn insert(&mut self, start: &Bytes, end: Option<&Bytes>, token: Token) {
        let interval = Interval::new(start, end);
        let (before, found, after) = split(self.root.take(), &interval);
        let mut node = found.unwrap_or_else(|| {
            self.last_id += 1;
            Box::new(Node {
                furthest: interval.end.clone(),
                interval,
                id: self.last_id,
                priority: self.priorities.hash_one(self.last_id),
                watchers: BTreeSet::new(),
                left: None,
                right: None,
            })
        });
        node.watchers.insert(token);
        self.root = join(join(before, Some(node)), after);
    }

    pub(super) fn remove(&mut self, start: &Bytes, end: Option<&Bytes>, token: Token) {
        let (before, mut found, after) = split(self.root.take(), &Interval::new(start, end));
        found.take_if(|node| node.watchers.remove(&token) && node.watchers.is_empty());
        self.root = join(join(before, found), after);
    }

    /// Visits the ID and the watchers of each range that contains `key`, in the order of the ranges.
    pub(super) fn containing(&self, key: &[u8], visit: &mut impl FnMut(u64, &BTreeSet<Token>)) {
        search(self.root.as_deref(), key, visit);
    }
}

fn search(node: Option<&Node>, key: &[u8], visit: &mut impl FnMut(u64, &BTreeSet<Token>)) {
    let Some(node) = node.filter(|node| node.furthest.is_after(key)) else { return };
    search(node.left.as_deref(), key, visit);
    if node.interval.start.as_ref() <= key {
        if node.interval.end.is_after(key) {
            visit(node.id, &node.watchers);
        }
        search(node.right.as_deref(), key, visit);
    }
}

/// Updates a node whose children have changed.
fn updated(mut node: Box<Node>) -> Box<Node> {
    let ends = node.left.iter().chain(&node.right).map(|child| &child.furthest);
    node.furthest = ends.fold(&node.interval.end, Ord::max).clone();
    node
}

/// Returns the nodes before `at`, its own node, and the nodes after it.
fn split(tree: Tree, at: &Interval) -> (Tree, Tree, Tree) {
    let Some(mut node) = tree else { return (None, None, None) };
    match at.cmp(&node.interval) {
        Ordering::Less => {
            let (before, found, after) = split(node.left.take(), at);
            node.left = after;
            (before, found, Some(updated(node)))
        }
        Ordering::Equal => {
            let before = node.left.take();
            let after = node.right.take();
            (before, Some(updated(node)), after)
        }
        Ordering::Greater => {
            let (before, found, after) = split(node.right.take(), at);
            node.right = before;
            (Some(updated(node)), found, after)
        }
    }
}

fn join(before: Tree, after: Tree) -> Tree {
    match (before, after) {
        (None, tree) | (tree, None) => tree,
        (Some(mut before), Some(after)) if before.priority > after.priority => {
            before.right = join(before.right.take(), Some(after));
            Some(updated(before))
        }
        (before, Some(mut after)) => {
            after.left = join(before, after.left.take());
            Some(updated(after))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn interval_search_finds_what_a_plain_search_finds() {
        // A fixed little generator, so that the test is the same each time.
        let mut seed = 7u64;
        let mut next = move |below: u64| {
            seed = seed.wrapping_mul(6364136223846793005).wrapping_add(1442695040888963407);
            (seed >> 33) % below
        };
        let mut ranges = Ranges::default();
        let mut plain: Vec<(u8, Option<u8>, Token)> = Vec::new();
        for round in 0..400 {
            if next(4) == 0 && !plain.is_empty() {
                let (start, end, token) = plain.swap_remove(next(plain.len() as u64) as usize);
                ranges.remove(&Bytes::from(vec![start]), end.map(|e| Bytes::from(vec![e])).as_ref(), token);
            } else {
                let start = next(40) as u8;
                let end = (next(5) > 0).then(|| start + 1 + next(12) as u8);
                ranges.insert(
                    &Bytes::from(vec![start]),
                    end.map(|e| Bytes::from(vec![e])).as_ref(),
                    Token(round),
                );
                plain.push((start, end, Token(round)));
            }
            let key = next(60) as u8;
            let mut found = Vec::new();
            ranges.containing(&[key], &mut |_, tokens| found.extend(tokens.iter().copied()));
            found.sort();
            let mut expected: Vec<_> = plain
                .iter()
                .filter(|(start, end, _)| *start <= key && end.is_none_or(|end| key < end))
                .map(|(_, _, token)| *token)
                .collect();
            expected.sort();
            assert_eq!(found, expected, "round {round}, key {key}");
        }
    }

    #[test]
    fn ascending_ranges_make_a_shallow_tree_and_leave_nothing_behind() {
        fn depth(node: Option<&Node>) -> usize {
            node.map_or(0, |node| 1 + depth(node.left.as_deref()).max(depth(node.right.as_deref())))
        }
        let key = |number: u64| Bytes::copy_from_slice(&number.to_be_bytes());
        let mut ranges = Ranges::default();
        (0..5000).for_each(|number| ranges.insert(&key(number), Some(&key(number + 1)), Token(number)));
        assert!(depth(ranges.root.as_deref()) < 100);
        (0..5000).for_each(|number| ranges.remove(&key(number), Some(&key(number + 1)), Token(number)));
        assert!(ranges.root.is_none());
    }
}
