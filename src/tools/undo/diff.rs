//! Compares the keys at two points, and finds the largest deletions between them.

use std::cmp::{Ordering, Reverse};
use std::collections::BTreeMap;

use bytes::Bytes;
use kvorum_core::transfer::FailureReason as Reason;
use serde::Serialize;

use crate::{Coverage, Keys, Kind, Past, Point, Received, Result, Revisions, State, Version};

const DELETIONS_LISTED: usize = 5;
/// Deletions of single keys count as one if they are at most this many revisions apart, as those of a loop are.
const BURST_DISTANCE_MAX: i64 = 10;

pub struct Diff {
    pub before: State,
    pub after: State,
    /// Largest first.
    pub deletions: Vec<Deletion>,
    /// The revisions that were searched for deletions. The two states are exact regardless.
    pub coverage: Coverage,
}

/// A key that differs in its existence, its value or its lease.
pub struct Difference<'a> {
    pub key: &'a Bytes,
    pub before: Option<&'a Version>,
    pub after: Option<&'a Version>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Deletion {
    pub revisions: Revisions,
    pub keys: u64,
    /// The longest prefix of all the keys.
    pub prefix: Bytes,
    /// The time of the first revision.
    pub time: Option<Received>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Counts {
    pub created: u64,
    pub changed: u64,
    pub deleted: u64,
}

pub async fn diff(past: &mut Past, keys: &Keys, from: Point, to: Point) -> Result<Diff> {
    // The later point comes first, because the cluster may compact it while the store is read.
    let after = past.state(keys, to).await?;
    let before = past.state(keys, from).await?;
    let last = if to == Point::Now { past.last_revision().await? } else { after.revision };
    if before.revision > last {
        return Err(Reason::InvalidArgument.error(format!(
            "the first point (revision {}) is after the second (revision {last}); swap them",
            before.revision
        )));
    }
    let mut finder = DeletionFinder::default();
    let mut add = |version| finder.add(version);
    let mut coverage = past.search_cluster(keys, Revisions::between(before.revision, last), &mut add).await?;
    if let Err(error) = past.search_store(keys, &mut coverage, &mut add).await {
        past.warn(format!("the search for deletions is incomplete: {error}"));
    }
    let mut deletions = finder.finish();
    if past.is_store_at_hand() {
        let times = past.times(deletions.iter().map(|deletion| deletion.revisions.first).collect()).await;
        deletions
            .iter_mut()
            .for_each(|deletion| deletion.time = times.get(&deletion.revisions.first).copied());
    }
    Ok(Diff { before, after, deletions, coverage })
}

impl Diff {
    /// Returns the differences in the order of their keys.
    pub fn differences(&self) -> impl Iterator<Item = Difference<'_>> {
        join(&self.before, 0, &self.after, 0)
            .filter(|(before, after)| !is_same(*before, *after))
            .filter_map(|(before, after)| Some(Difference { key: &before.or(after)?.key, before, after }))
    }
}

impl Difference<'_> {
    pub fn kind(&self) -> Kind {
        match (self.before, self.after) {
            (None, _) => Kind::Created,
            (_, None) => Kind::Deleted,
            _ => Kind::Changed,
        }
    }
}

/// Compares the existence, the value and the lease.
pub(crate) fn is_same(left: Option<&Version>, right: Option<&Version>) -> bool {
    left.map(|version| (&version.digest, version.lease))
        == right.map(|version| (&version.digest, version.lease))
}

/// Pairs the keys of two states, ignoring a prefix of the given length in each.
pub(crate) fn join<'a>(
    left: &'a State,
    left_prefix: usize,
    right: &'a State,
    right_prefix: usize,
) -> impl Iterator<Item = (Option<&'a Version>, Option<&'a Version>)> {
    let (mut left, mut right) = (left.versions().peekable(), right.versions().peekable());
    std::iter::from_fn(move || {
        let order = match (left.peek(), right.peek()) {
            (Some(left), Some(right)) => left.key.get(left_prefix..).cmp(&right.key.get(right_prefix..)),
            (Some(_), None) => Ordering::Less,
            (None, Some(_)) => Ordering::Greater,
            (None, None) => return None,
        };
        Some((left.next_if(|_| order.is_le()), right.next_if(|_| order.is_ge())))
    })
}

impl Counts {
    pub fn add(&mut self, kind: Kind) {
        match kind {
            Kind::Created => self.created += 1,
            Kind::Changed => self.changed += 1,
            Kind::Deleted => self.deleted += 1,
        }
    }
}

/// Counts changes by sub-prefix: `prefix` and up to `depth` more segments that end with a slash.
pub fn summarize<'a>(
    prefix: &[u8],
    depth: usize,
    changes: impl IntoIterator<Item = (&'a Bytes, Kind)>,
) -> BTreeMap<&'a [u8], Counts> {
    let mut groups = BTreeMap::<_, Counts>::new();
    for (key, kind) in changes {
        // A slash right after the prefix ends no segment.
        let slashes = (prefix.len() + 1..key.len()).filter(|index| key[*index] == b'/');
        let length = slashes.take(depth).last().map_or(prefix.len(), |index| index + 1);
        groups.entry(&key[..length.min(key.len())]).or_default().add(kind);
    }
    groups
}

/// Keeps the largest deletions of a stream of versions, in which those of one revision are adjacent.
#[derive(Default)]
struct DeletionFinder {
    revision: Option<Deletion>,
    burst: Option<Deletion>,
    largest: Vec<Deletion>,
}

impl Deletion {
    fn absorb(&mut self, next: Deletion) {
        let common = self.prefix.iter().zip(&next.prefix).take_while(|(left, right)| left == right).count();
        self.prefix.truncate(common);
        self.keys += next.keys;
        self.revisions.last = next.revisions.last;
    }
}

impl DeletionFinder {
    fn add(&mut self, version: Version) {
        if version.kind() != Kind::Deleted {
            return;
        }
        let revisions = Revisions { first: version.revision, last: version.revision };
        let deletion = Deletion { revisions, keys: 1, prefix: version.key, time: None };
        match &mut self.revision {
            Some(current) if current.revisions == revisions => current.absorb(deletion),
            _ => {
                self.end_revision();
                self.revision = Some(deletion);
            }
        }
    }

    fn end_revision(&mut self) {
        let Some(deletion) = self.revision.take() else { return };
        let is_near = |burst: &Deletion| {
            (1..=BURST_DISTANCE_MAX).contains(&(deletion.revisions.first - burst.revisions.last))
        };
        match &mut self.burst {
            _ if deletion.keys > 1 => self.rank(Some(deletion)),
            Some(burst) if is_near(burst) => burst.absorb(deletion),
            burst => {
                let ended = burst.replace(deletion);
                self.rank(ended);
            }
        }
    }

    fn rank(&mut self, deletion: Option<Deletion>) {
        self.largest.extend(deletion);
        self.largest.sort_by_key(|deletion| Reverse((deletion.keys, deletion.revisions.first)));
        self.largest.dedup();
        self.largest.truncate(DELETIONS_LISTED);
    }

    fn finish(mut self) -> Vec<Deletion> {
        self.end_revision();
        let burst = self.burst.take();
        self.rank(burst);
        self.largest
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::tests::{records, state};

    #[test]
    fn differences_are_counted_by_sub_prefix() {
        let diff = Diff {
            before: state("/p/a/1=1@2 /p/a/2=1@2 /p/b/c/1=1@2 /p/lock=1@2 /p/same=1@2"),
            after: state("/p/a/1=2@3 /p/b/c/1=1@2 /p/b/c/2=1@4 /p/lock=1@6* /p/same=1@5"),
            deletions: Vec::new(),
            coverage: Coverage::new(Revisions::between(2, 6)),
        };
        let summary = |prefix: &str, depth| {
            let changes = diff.differences().map(|difference| (difference.key, difference.kind()));
            let groups = summarize(prefix.as_bytes(), depth, changes).into_iter();
            let describe = |(prefix, Counts { created, changed, deleted }): (&[u8], _)| {
                format!("{}:{created}{changed}{deleted} ", prefix.escape_ascii())
            };
            groups.map(describe).collect::<String>()
        };
        assert_eq!(summary("/p/", 1), "/p/:010 /p/a/:011 /p/b/:100 ");
        assert_eq!(summary("/p", 2), "/p:010 /p/a/:011 /p/b/c/:100 ");
        assert_eq!(summary("", 1), "/p/:121 ");
        assert_eq!(summary("/p/", 0), "/p/:121 ");
    }

    #[test]
    fn a_range_deletion_and_a_loop_of_deletions_are_found() {
        let mut finder = DeletionFinder::default();
        let history = "x@3 a1@4 a2@4 a3@4 y=1@5 b1@50 b2@51 y=2@52 b3@55 b4@56 z@90";
        records(history).iter().for_each(|pair| finder.add(Version::of(pair)));
        let describe =
            |found: &Deletion| format!("{} {} {}", found.keys, found.prefix.escape_ascii(), found.revisions);
        let found: Vec<_> = finder.finish().iter().map(describe).collect();
        assert_eq!(found, ["4 b revisions 50 to 56", "3 a revision 4", "1 z revision 90", "1 x revision 3"]);
    }
}
