//! Compares the keys at two points, and finds the largest deletions between them.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use bytes::Bytes;
use jiff::{SignedDuration, Timestamp};
use kvorum_backup::past::Jump;
use kvorum_core::transfer::FailureReason as Reason;
use serde::Serialize;

use crate::deletions::DeletionFinder;
use crate::kubernetes::before_mark;
use crate::times::Lookup;
use crate::{Coverage, Deletion, Keys, Kind, Past, Point, Result, Revisions, State, Version};

const RECENT_TIME: SignedDuration = SignedDuration::from_hours(1);
const RECENT_REVISIONS: i64 = 100_000;

pub struct Diff {
    pub before: State,
    pub after: State,
    /// The most likely mistake first.
    pub deletions: Vec<Deletion>,
    /// How many other keys were deleted.
    pub other_deletions: u64,
    /// The revisions that were searched for deletions. The two states are exact regardless.
    pub coverage: Coverage,
}

/// A key that differs in its existence, its value or its lease.
pub struct Difference<'a> {
    pub key: &'a Bytes,
    pub before: Option<&'a Version>,
    pub after: Option<&'a Version>,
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
    if let Err(error) = past.fill_gaps(keys, &mut coverage, &mut add).await {
        past.warn(format!("the search for deletions is incomplete: {error}"));
    }
    let (mut deletions, other_deletions) = finder.finish(&before, &after);
    for deletion in &mut deletions {
        // The mark may be older than the revisions that were searched.
        if let Some(key) = &deletion.marked {
            deletion.before = before_mark(past, key, deletion.before).await;
        }
    }
    let times = past.times(deletions.iter().map(|deletion| deletion.revisions.first).collect(), false).await;
    deletions.iter_mut().for_each(|deletion| deletion.time = times.get(&deletion.revisions.first).copied());
    Ok(Diff { before, after, deletions, other_deletions, coverage })
}

/// Compares the last hour. If that lost no key or its start is unknown, it goes back a fixed number of revisions.
/// If the cluster shows no deletion and has compacted some of those revisions, it also searches the store.
pub async fn diff_recent(past: &mut Past, keys: &Keys) -> Result<Diff> {
    let start_time = Timestamp::now() - RECENT_TIME;
    let hour = match past.look_up(start_time).await? {
        Lookup::Exact(revision) => Some(revision),
        Lookup::Within(row) => Some(row.revisions.first - 1),
        Lookup::Unknown(_) => None,
    };
    let jumps = past.cluster.read_jumps().await;
    let oldest = count_back(past.cluster.start.revision, RECENT_REVISIONS, &jumps);
    let mut since = async |revision: i64| {
        let first = past.cluster.first_readable(revision).await?;
        diff(past, keys, Point::Revision(first), Point::Now).await
    };
    let mut wanted = hour.unwrap_or(oldest);
    let mut recent = since(wanted).await?;
    if recent.deletions.is_empty() && wanted > oldest {
        wanted = oldest;
        recent = since(wanted).await?;
    }
    let compacted = recent.before.revision;
    let missing = Revisions::between(wanted, compacted);
    let unsearched = Coverage { jumps, ..Coverage::new(missing) };
    if unsearched.gaps().is_empty() {
        return Ok(recent);
    }
    if recent.deletions.is_empty() && past.has_store() {
        match diff_stored(past, keys, start_time, missing).await {
            Ok(Some(stored)) => return Ok(stored),
            Ok(None) => {}
            Err(error) => past.warn(format!("cannot search the store: {error}")),
        }
    }
    if recent.deletions.is_empty() {
        recent.coverage.requested.first = missing.first;
        recent.coverage.jumps = unsearched.jumps;
    }
    let flag = if past.has_store() { "--from-time or --from-revision" } else { "--store" };
    past.warn(format!(
        "the cluster has compacted its history up to revision {compacted}, so earlier deletions are not shown; to \
         search backups for them, set {flag}"
    ));
    Ok(recent)
}

/// Returns the revision that is `writes` writes before `revision`, or 1. The `jumps` are oldest first.
fn count_back(revision: i64, writes: i64, jumps: &[Jump]) -> i64 {
    let mut oldest = revision - writes;
    for jump in jumps.iter().rev() {
        if jump.last > oldest {
            oldest -= jump.last - jump.first + 1;
        }
    }
    oldest.max(1)
}

/// Returns `None` if the store has no recent point from before the compaction.
async fn diff_stored(
    past: &mut Past,
    keys: &Keys,
    time: Timestamp,
    compacted: Revisions,
) -> Result<Option<Diff>> {
    let mut widest = None;
    // Keys that were created after the first start, and deleted in compacted revisions, show only from a later start.
    for start in past.find_stored_starts(keys, time, compacted).await? {
        if start >= compacted.last {
            break;
        }
        let found = match diff(past, keys, Point::Revision(start), Point::Now).await {
            Err(error) if error.reason == Reason::TargetOutsideWindow => continue,
            found => found?,
        };
        if !found.deletions.is_empty() || found.differences().any(|difference| difference.after.is_none()) {
            return Ok(Some(found));
        }
        widest.get_or_insert(found);
    }
    Ok(widest)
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::tests::state;

    #[test]
    fn a_jump_counts_as_no_write() {
        let jumps = [Jump { first: 11, last: 100 }, Jump { first: 103, last: 200 }];
        assert_eq!([3, 4, 5, 6, 99].map(|writes| count_back(203, writes, &jumps)), [200, 101, 100, 9, 1]);
    }

    #[test]
    fn differences_are_counted_by_sub_prefix() {
        let diff = Diff {
            before: state("/p/a/1=1@2 /p/a/2=1@2 /p/b/c/1=1@2 /p/lock=1@2 /p/same=1@2"),
            after: state("/p/a/1=2@3 /p/b/c/1=1@2 /p/b/c/2=1@4 /p/lock=1@6* /p/same=1@5"),
            deletions: Vec::new(),
            other_deletions: 0,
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
}
