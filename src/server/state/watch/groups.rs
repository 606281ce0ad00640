//! The watchers in step with the store, found by key: a hash map for single keys, and an interval tree for ranges.

use std::collections::{BTreeSet, HashMap};
use std::hash::{BuildHasherDefault, Hasher};
use std::sync::Arc;

use bytes::Bytes;
use kvorum_core::types::Revision;

use super::queue::Shared;
use super::ranges::Ranges;
use super::watcher::{Filters, Token, WatchId};
use crate::mvcc::{Event, EventKind, KeyRange};

/// Fibonacci hashing. Tokens come from a counter, so they do not need SipHash.
#[derive(Default)]
struct TokenHasher(u64);

impl Hasher for TokenHasher {
    fn write(&mut self, bytes: &[u8]) {
        bytes.iter().for_each(|byte| self.write_u64(u64::from(*byte)));
    }

    fn write_u64(&mut self, number: u64) {
        self.0 = (self.0 ^ number).wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(26);
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

/// A watcher that gets its events as they happen.
pub(super) struct Synced {
    pub(super) stream: Arc<Shared>,
    pub(super) id: WatchId,
    pub(super) range: KeyRange,
    pub(super) filters: Filters,
    /// Events below it are not for this watcher. Above what was delivered only for starts in the future.
    pub(super) min: Revision,
}

#[derive(Default)]
pub(super) struct Groups {
    watchers: HashMap<Token, Synced, BuildHasherDefault<TokenHasher>>,
    exact: HashMap<Bytes, BTreeSet<Token>>,
    ranges: Ranges,
}

impl Groups {
    pub(super) fn insert(&mut self, token: Token, watcher: Synced) {
        match &watcher.range {
            KeyRange::One(key) => {
                self.exact.entry(key.clone()).or_default().insert(token);
            }
            KeyRange::Span(start, end) => self.ranges.insert(start, Some(end), token),
            KeyRange::From(start) => self.ranges.insert(start, None, token),
        }
        self.watchers.insert(token, watcher);
    }

    pub(super) fn remove(&mut self, token: Token) -> Option<Synced> {
        let watcher = self.watchers.remove(&token)?;
        match &watcher.range {
            KeyRange::One(key) => self.remove_exact(key, token),
            KeyRange::Span(start, end) => self.ranges.remove(start, Some(end), token),
            KeyRange::From(start) => self.ranges.remove(start, None, token),
        }
        Some(watcher)
    }

    fn remove_exact(&mut self, key: &Bytes, token: Token) {
        if let Some(tokens) = self.exact.get_mut(key) {
            tokens.remove(&token);
            if tokens.is_empty() {
                self.exact.remove(key);
            }
        }
    }

    pub(super) fn len(&self) -> usize {
        self.watchers.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.watchers.is_empty()
    }

    pub(super) fn get(&self, token: Token) -> Option<&Synced> {
        self.watchers.get(&token)
    }

    /// Every watcher that wants at least one of these events of one revision, each once. The watchers of a range are
    /// visited once for each kind of event, however many events it has.
    pub(super) fn interested(&self, revision: Revision, events: &[Event]) -> Vec<Token> {
        let (mut found, mut visited) = (Vec::new(), BTreeSet::new());
        for event in events {
            let mut consider = |token: &Token| {
                let watcher = &self.watchers[token];
                if revision >= watcher.min && !watcher.filters.drops(event.kind) {
                    found.push(*token);
                }
            };
            if let Some(tokens) = self.exact.get(&event.kv.key) {
                tokens.iter().for_each(&mut consider);
            }
            self.ranges.containing(&event.kv.key, &mut |interval, watchers| {
                if events.len() == 1 || visited.insert((interval, event.kind == EventKind::Put)) {
                    watchers.iter().for_each(&mut consider);
                }
            });
        }
        if events.len() > 1 {
            found.sort_unstable();
            found.dedup();
        }
        found
    }

    /// Every watcher that has to know of revisions up to `revision`.
    pub(super) fn due_by(&self, revision: Revision) -> Vec<Token> {
        self.watchers.iter().filter(|(_, w)| w.min <= revision).map(|(token, _)| *token).collect()
    }
}
