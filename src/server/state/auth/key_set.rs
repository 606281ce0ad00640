//! A union of key ranges, stored as sorted, disjoint intervals.
//!
//! Overlapping and adjacent ranges are merged. For example, `[a, c)` and `[c, e)` become `[a, e)`, so one binary
//! search shows that they cover `[b, d)`.

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::mvcc::KeyRange;

/// The exclusive end of an interval.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum End {
    Before(Bytes),
    Unbounded,
}

impl End {
    fn is_after(&self, key: &[u8]) -> bool {
        !matches!(self, End::Before(end) if **end <= *key)
    }

    fn reaches(&self, key: &[u8]) -> bool {
        !matches!(self, End::Before(end) if **end < *key)
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct KeySet {
    intervals: Vec<(Bytes, End)>,
}

impl FromIterator<KeyRange> for KeySet {
    fn from_iter<I: IntoIterator<Item = KeyRange>>(ranges: I) -> Self {
        let interval = |range| match range {
            KeyRange::One(key) => (key.clone(), End::Before([&key[..], &[0]].concat().into())),
            KeyRange::Span(start, end) => (start, End::Before(end)),
            KeyRange::From(start) => (start, End::Unbounded),
        };
        let mut sorted: Vec<_> =
            ranges.into_iter().map(interval).filter(|(start, end)| end.is_after(start)).collect();
        sorted.sort();
        let mut intervals: Vec<(Bytes, End)> = Vec::new();
        for (start, end) in sorted {
            match intervals.last_mut() {
                Some((_, last)) if last.reaches(&start) => *last = end.max(last.clone()),
                _ => intervals.push((start, end)),
            }
        }
        KeySet { intervals }
    }
}

impl KeySet {
    pub(crate) fn interval_count(&self) -> usize {
        self.intervals.len()
    }

    /// Returns whether the set contains the whole range. As in etcd, an empty range needs its start key.
    pub(crate) fn covers(&self, range: &KeyRange) -> bool {
        match range {
            KeyRange::One(key) => self.interval_end(key).is_some(),
            KeyRange::Span(start, end) => self.interval_end(start).is_some_and(|last| last.reaches(end)),
            KeyRange::From(start) => self.interval_end(start) == Some(&End::Unbounded),
        }
    }

    /// Returns whether the set contains every key of `other`.
    pub(super) fn includes(&self, other: &KeySet) -> bool {
        other.intervals.iter().all(|(start, end)| self.interval_end(start).is_some_and(|last| last >= end))
    }

    /// Returns whether the set contains all `keys`. It visits at most one key per interval.
    pub(crate) fn covers_all(&self, keys: &BTreeSet<Bytes>) -> bool {
        let mut next = keys.first();
        while let Some(key) = next {
            next = match self.interval_end(key) {
                Some(End::Before(end)) => keys.range::<Bytes, _>(end..).next(),
                Some(End::Unbounded) => None,
                None => return false,
            };
        }
        true
    }

    /// Returns the end of the interval that contains `key`.
    fn interval_end(&self, key: &[u8]) -> Option<&End> {
        let index = self.intervals.partition_point(|(start, _)| **start <= *key).checked_sub(1)?;
        Some(&self.intervals[index].1).filter(|end| end.is_after(key))
    }
}
