//! Finds the deletions that may be mistakes, among those that applications make all the time.
//!
//! A deletion is one revision that removes several keys, or a loop that removes similar keys one by one. These are
//! routine, and are not listed:
//!
//! | Routine | Sign |
//! |---|---|
//! | A released lock or an expired key | The key had a lease, or was deleted by itself again and again |
//! | A consumed item | Creations and deletions of similar keys alternate, and other deletions of them are about as large |
//!
//! All that Kubernetes has deleted with a namespace is one deletion, and comes first.
//!
//! **Invariant.** Undoing only the deletions under a result's prefix and in its revisions returns no other key.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use crate::{Kind, ObjectKey, Received, Revisions, State, Version};

const LISTED: usize = 5;
/// What happens this often is a pattern.
const REPEATS: usize = 3;
/// Sizes or distances within this factor are alike.
const ALIKE: usize = 4;
/// The steps of a loop are at most this many revisions apart, on a quiet and on a busy cluster.
const STEP_QUIET: i64 = 10;
const STEP_BUSY: i64 = 1000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Deletion {
    pub revisions: Revisions,
    pub keys: u64,
    /// The longest prefix of all the keys.
    pub prefix: Bytes,
    /// The time of the first revision.
    pub time: Option<Received>,
    /// The revision to return to. It precedes the marks that Kubernetes has set before the deletion.
    pub before: i64,
    /// The key that was marked first.
    pub(crate) marked: Option<Bytes>,
    /// The Kubernetes namespace that was deleted. `prefix` is then that of its API server.
    pub namespace: Option<String>,
    /// A later namespace of that name was deleted too, so an undo without a point would bring back that one.
    pub is_superseded: bool,
}

/// Collects versions in any order.
#[derive(Default)]
pub(crate) struct DeletionFinder {
    /// The last revision and its lease, by key and create revision.
    generations: BTreeMap<(Bytes, i64), (i64, i64)>,
    deleted: BTreeSet<(i64, Bytes)>,
    /// The first revision with a mark, by key and create revision.
    marks: BTreeMap<(Bytes, i64), i64>,
    /// The keys and create revisions of Kubernetes namespaces.
    namespaces: BTreeSet<(Bytes, i64)>,
}

/// The deletion of one key.
struct Removal {
    key: Bytes,
    revision: i64,
    /// 0 if it is in a gap.
    create_revision: i64,
    /// The key had no lease, and has not been created again.
    is_lost: bool,
    is_lock: bool,
    marked_at: Option<i64>,
}

/// Never empty, and in the order of revisions.
type Group<'a> = Vec<&'a Removal>;

/// What happened to similar keys.
#[derive(Default)]
struct Family<'a> {
    creations: BTreeSet<i64>,
    singles: Vec<&'a Removal>,
    batches: Vec<Group<'a>>,
}

impl DeletionFinder {
    pub(crate) fn add(&mut self, version: Version) {
        if version.kind() == Kind::Deleted {
            self.deleted.insert((version.revision, version.key));
        } else {
            let generation = (version.key, version.create_revision);
            if version.is_marked {
                let first = self.marks.entry(generation.clone()).or_insert(version.revision);
                *first = version.revision.min(*first);
            }
            self.namespaces.extend(version.is_namespace.then(|| generation.clone()));
            let last = self.generations.entry(generation).or_default();
            *last = (version.revision, version.lease).max(*last);
        }
    }

    /// Returns the most likely mistakes first, and how many other keys were deleted.
    pub(crate) fn finish(mut self, before: &State, after: &State) -> (Vec<Deletion>, u64) {
        before.versions().chain(after.versions()).for_each(|version| self.add(version.clone()));
        let mut removals = self.removals();
        let mut namespaces = self.take_namespaces(&mut removals);
        let total = removals.len() as u64 + namespaces.iter().map(|deletion| deletion.keys).sum::<u64>();
        namespaces.truncate(LISTED);
        let mut groups =
            Vec::from_iter(self.families(&removals).into_values().flat_map(Family::find_unusual));
        groups.sort_by_key(|group| group[0].revision);
        groups = join_small(groups).iter().flat_map(|group| split_at_others(group, &removals)).collect();
        groups.retain(|group| count_lost(group) > 0);
        // A queue that is drained looks like a loop, but its items are usually new.
        groups.sort_by_cached_key(|group| {
            let is_old = group.iter().any(|removal| removal.create_revision <= before.revision);
            Reverse((is_batch(group), is_old, count_lost(group), group[0].revision))
        });
        let largest = (0..groups.len()).rev().max_by_key(|index| count_lost(&groups[*index]));
        if let Some(largest) = largest.filter(|index| *index >= LISTED) {
            groups.swap(LISTED - 1, largest);
        }
        let listed = Vec::from_iter(namespaces.into_iter().chain(groups.iter().take(LISTED).map(describe)));
        let others = total - listed.iter().map(|deletion| deletion.keys).sum::<u64>();
        (listed, others)
    }

    /// Takes the removals that belong to the deletion of a namespace, and returns those deletions, newest first. It
    /// drops one whose objects have all returned.
    fn take_namespaces(&self, removals: &mut Vec<Removal>) -> Vec<Deletion> {
        let mut found = Vec::new();
        for generation @ (key, created) in &self.namespaces {
            let is_own = |removal: &&Removal| removal.key == key && removal.create_revision == *created;
            let end = removals.iter().find(is_own).map(|removal| removal.revision);
            let last_seen = end.map(|_| self.generations[generation].0);
            let Some(start) = self.marks.get(generation).copied().or(last_seen) else { continue };
            let Some((prefix, name)) = split_namespace_key(key) else { continue };
            let belongs = |removal: &mut Removal| {
                (start..=end.unwrap_or(i64::MAX)).contains(&removal.revision)
                    && ObjectKey::parse(&prefix, &removal.key)
                        .is_some_and(|key| key.belongs_to(name) || key.is_address())
            };
            let own = Vec::from_iter(removals.extract_if(.., belongs));
            let is_lost = |removal: &Removal| {
                removal.is_lost
                    && ObjectKey::parse(&prefix, &removal.key)
                        .is_some_and(|key| !key.is_transient() && !key.is_address())
            };
            if own.iter().any(is_lost) {
                let deletion = describe(&own.iter().collect());
                let mark = self.marks.get(generation);
                let is_superseded = end.is_some_and(|end| {
                    self.deleted.iter().any(|(revision, other)| other == key && *revision > end)
                });
                found.push(Deletion {
                    prefix,
                    namespace: Some(name.to_owned()),
                    is_superseded,
                    before: mark.map_or(start, |mark| mark - 1),
                    marked: mark.map(|_| key.clone()),
                    ..deletion
                });
            }
        }
        found.sort_by_key(|deletion| Reverse(deletion.revisions.last));
        found
    }

    fn generations_of(
        &self,
        key: &Bytes,
        first: i64,
        last: i64,
    ) -> impl DoubleEndedIterator<Item = (i64, i64)> {
        let found = self.generations.range((key.clone(), first)..=(key.clone(), last));
        found.map(|((_, created), (_, lease))| (*created, *lease))
    }

    fn is_reused(&self, key: &Bytes) -> bool {
        self.generations_of(key, 0, i64::MAX).nth(REPEATS - 1).is_some()
    }

    fn removals(&self) -> Vec<Removal> {
        let classify = |(revision, key): &(i64, Bytes)| {
            let (create_revision, lease) =
                self.generations_of(key, 0, *revision).next_back().unwrap_or_default();
            let is_lost = lease == 0 && self.generations_of(key, *revision, i64::MAX).next().is_none();
            let is_lock = lease != 0 || self.is_reused(key);
            let marked_at = self.marks.get(&(key.clone(), create_revision)).copied();
            Removal { key: key.clone(), revision: *revision, create_revision, is_lost, is_lock, marked_at }
        };
        self.deleted.iter().map(classify).collect()
    }

    fn families<'a>(&self, removals: &'a [Removal]) -> BTreeMap<Vec<u8>, Family<'a>> {
        let mut families = BTreeMap::<_, Family<'_>>::new();
        for revision in removals.chunk_by(|left, right| left.revision == right.revision) {
            let first = revision.iter().find(|removal| !removal.is_lock).unwrap_or(&revision[0]);
            let family = families.entry(pattern(&first.key)).or_default();
            match revision {
                [single] => family.singles.extend(Some(single).filter(|single| !single.is_lock)),
                batch => family.batches.push(batch.iter().collect()),
            }
        }
        for ((key, created), (_, lease)) in &self.generations {
            if let Some(family) =
                families.get_mut(&pattern(key)).filter(|_| *lease == 0 && !self.is_reused(key))
            {
                family.creations.insert(*created);
            }
        }
        families
    }
}

impl<'a> Family<'a> {
    fn find_unusual(self) -> Vec<Group<'a>> {
        let is_refilled = |first: i64, last: i64| self.creations.range(first..last).next().is_some();
        let mut steps =
            Vec::from_iter(self.singles.windows(2).map(|pair| pair[1].revision - pair[0].revision));
        steps.sort_unstable();
        let usual = if steps.len() > REPEATS { steps[steps.len() / 2] } else { 0 };
        let step_max = usual.saturating_mul(ALIKE as i64).clamp(STEP_QUIET, STEP_BUSY);
        let loops = self.singles.chunk_by(|left, right| {
            right.revision - left.revision <= step_max && !is_refilled(left.revision, right.revision)
        });
        let mut unusual = Vec::new();
        for mut groups in [loops.map(<[_]>::to_vec).collect(), self.batches.clone()] {
            let refills =
                groups.windows(2).filter(|pair| is_refilled(pair[0][0].revision, pair[1][0].revision));
            if refills.count() + 1 >= REPEATS {
                groups.sort_by_key(|group| Reverse(group.len()));
                let routine = ALIKE * groups[REPEATS - 1].len();
                groups.retain(|group| group.len() > routine);
            }
            unusual.extend(groups);
        }
        unusual
    }
}

/// Returns the API server's prefix, and the name.
fn split_namespace_key(key: &Bytes) -> Option<(Bytes, &str)> {
    let (prefix, name) = str::from_utf8(key).ok()?.rsplit_once("namespaces/")?;
    Some((key.slice(..prefix.len()), name))
}

/// Returns what similar keys share: their directory without IDs, or else the text before the first digit.
fn pattern(key: &[u8]) -> Vec<u8> {
    let is_separator = |byte: &u8| b"/:".contains(byte);
    let Some(end) = key.iter().rposition(is_separator) else {
        return key.iter().copied().take_while(|byte| !byte.is_ascii_digit()).collect();
    };
    // A name such as v1 or tenant2 is not an ID.
    let is_id = |segment: &[u8]| {
        2 * segment.iter().filter(|byte| byte.is_ascii_digit()).count() > segment.len().min(6)
    };
    let segments =
        key[..=end].split(is_separator).map(|segment| if is_id(segment) { &b"*"[..] } else { segment });
    Vec::from_iter(segments).join(&b'/')
}

/// Joins the steps of a loop over many small directories, if nothing else was written between them.
fn join_small(groups: Vec<Group<'_>>) -> Vec<Group<'_>> {
    let is_small = |group: &Group<'_>| group.len() <= REPEATS && !is_batch(group);
    let runs = groups.chunk_by(|left, right| {
        is_small(left) && is_small(right) && left[left.len() - 1].revision + 1 == right[0].revision
    });
    runs.flat_map(|run| if run.len() > REPEATS { vec![run.concat()] } else { run.to_vec() }).collect()
}

/// Keeps the invariant: ends a loop before each other deletion that its undo would revert too.
fn split_at_others<'a>(group: &Group<'a>, all: &[Removal]) -> Vec<Group<'a>> {
    let (prefix, mut parts) = (describe(group).prefix, vec![vec![group[0]]]);
    for pair in group.windows(2) {
        let part = parts.last_mut().expect("there is a first part");
        let later = &all[all.partition_point(|other| other.revision <= pair[0].revision)..];
        let mut between = later.iter().take_while(|other| other.revision < pair[1].revision);
        let start = part[0].revision;
        let is_reverted = |other: &Removal| {
            other.is_lost && other.create_revision < start && other.key.starts_with(&prefix)
        };
        if between.any(is_reverted) { parts.push(vec![pair[1]]) } else { part.push(pair[1]) }
    }
    parts
}

fn is_batch(group: &Group<'_>) -> bool {
    group.get(1).is_some_and(|second| second.revision == group[0].revision)
}

fn count_lost(group: &Group<'_>) -> usize {
    group.iter().filter(|removal| removal.is_lost).count()
}

fn describe(group: &Group<'_>) -> Deletion {
    let (first, last) = (group[0], group[group.len() - 1]);
    let shared =
        |other: &&Removal| first.key.iter().zip(&other.key).take_while(|(left, right)| left == right).count();
    let marked = group.iter().filter_map(|removal| Some((removal.marked_at?, &removal.key))).min();
    Deletion {
        before: marked.map_or(first.revision, |(revision, _)| revision.min(first.revision)) - 1,
        marked: marked.map(|(_, key)| key.clone()),
        namespace: None,
        is_superseded: false,
        revisions: Revisions { first: first.revision, last: last.revision },
        keys: group.len() as u64,
        prefix: first.key.slice(..group.iter().map(shared).min().unwrap_or(0)),
        time: None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::tests::{records, state};

    fn find(history: &str) -> String {
        let mut finder = DeletionFinder::default();
        records(history).iter().rev().for_each(|pair| finder.add(Version::of(pair)));
        let describe = |Deletion { keys, prefix, revisions, .. }: &Deletion| {
            format!("{keys}:{}:{}-{}", prefix.escape_ascii(), revisions.first, revisions.last)
        };
        Vec::from_iter(finder.finish(&state(""), &state("")).0.iter().map(describe)).join(" ")
    }

    /// Repeats the words with each digit from 1 to 9 in place of `#`.
    fn repeat(words: &str) -> String {
        (1..=9).map(|digit| words.replace('#', &digit.to_string()) + " ").collect()
    }

    #[test]
    fn a_range_deletion_and_a_loop_of_deletions_are_found() {
        let history = "x@3 a1@4 a2@4 a3@4 y=1@5 b1@50 b2@51 y=2@52 b3@55 b4@56 z@90";
        assert_eq!(find(history), "3:a:4-4 4:b:50-56 1:z:90-90 1:x:3-3");
        assert_eq!(find(&repeat("/u/#@#00")), "9:/u/:100-900");
        assert_eq!(find("/u/a/p@2 /u/b/p@3 /u/c/p@4 /u/d/p@5"), "4:/u/:2-5");
    }

    #[test]
    fn locks_and_consumed_items_are_not_listed() {
        let busy = repeat(
            "/l/#=1@#0* /l/#@#1 /lock=1@#2 /lock@#3 /q/#=1@#4 /q/#@#5 /j/#/a=1@#6 /j/#/a@#7 /j/#/b@#7",
        );
        assert_eq!(find(&busy), "");
        assert_eq!(find(&format!("{busy} /u/1@18 /u/2@28 /config@48")), "2:/u/:18-28 1:/config:48-48");
        assert_eq!(find(&format!("{busy} /q/a@99 /q/b@99")), "2:/q/:99-99");
        assert_eq!(find("/back@2 /back=1@3"), "");
    }

    /// The value `marked` stands for an object with a `deletionTimestamp`.
    fn find_objects(history: &str) -> Vec<(Option<String>, u64, i64, bool)> {
        let (mut finder, mut created) = (DeletionFinder::default(), BTreeMap::new());
        for pair in records(history) {
            let mut version = Version::of(&pair);
            version.is_marked = pair.value == "marked";
            version.is_namespace = pair.key.starts_with(b"/namespaces/");
            match version.kind() {
                Kind::Deleted => drop(created.remove(&pair.key)),
                _ => version.create_revision = *created.entry(pair.key).or_insert(version.revision),
            }
            finder.add(version);
        }
        let found = finder.finish(&state(""), &state("")).0.into_iter();
        found.map(|found| (found.namespace, found.keys, found.before, found.is_superseded)).collect()
    }

    #[test]
    fn the_point_of_a_kubernetes_deletion_precedes_its_mark() {
        assert_eq!(
            find_objects("/crds/a=1@2 /crds/a=marked@5 /crds/a=marked@6 /crds/a@9"),
            [(None, 1, 4, false)]
        );
        let life = |n| {
            format!(
                "/namespaces/a=1@{n}1 /secrets/a/{n}=1@{n}2 /namespaces/a=marked@{n}4 /secrets/a/{n}@{n}5 /namespaces/a@{n}7 "
            )
        };
        let name = || Some("a".to_owned());
        assert_eq!(find_objects(&(life(1) + "/ipaddresses/10.0.0.1@16")), [(name(), 3, 13, false)]);
        assert_eq!(find_objects(&(life(1) + &life(2))), [(name(), 2, 23, false), (name(), 2, 13, true)]);
    }

    #[test]
    fn a_loop_is_split_if_its_undo_would_return_another_key() {
        assert_eq!(find(&(repeat("/q/#=1@#0 /q/#@#5") + "/a@13 /b@14 /c@16")), "2:/:13-14 1:/c:16-16");
    }
}
