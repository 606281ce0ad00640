//! Answers whether a stored point is in a cluster's past, from the random IDs of its leaderships.
//!
//! One leadership writes each revision once, and a rollback or a clone needs a new one. So two tables with a common
//! leadership have the same past for as long as both have it:
//!
//! ```text
//! backup   a: 2-9
//! cluster  a: 2-6, b: 7-20    The backup's revision 6 is the cluster's past, and its revision 7 is not.
//! ```
//!
//! etcd has no such table, and neither have the objects of Kvorum 0.4. The answer is then unknown.

use std::cmp::Reverse;

use kvorum_proto::kvorumpb::TimelineResponse;
use serde::{Deserialize, Serialize};

/// A fork that is more leaderships before an object is found only as far as other objects show it.
const STORED_ROWS_MAX: usize = 32;

/// Whether a stored point is in a cluster's past.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ancestry {
    Yes,
    No,
    Unknown,
}

/// A leadership and the revisions that it wrote. If it wrote none, `first` is `last` + 1.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, prost::Message)]
struct Row {
    /// In hexadecimal, because JSON readers round large numbers.
    #[prost(string, tag = "1")]
    id: String,
    #[prost(int64, tag = "2")]
    first: i64,
    #[prost(int64, tag = "3")]
    last: i64,
}

impl Row {
    fn has_writes(&self) -> bool {
        self.first <= self.last
    }

    /// An import that starts again replaces a leadership's revisions, so the ID alone is not enough.
    fn is_same(&self, other: &Row) -> bool {
        (self.first, &self.id) == (other.first, &other.id)
    }
}

/// The known leaderships of a cluster, oldest first.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, prost::Message)]
#[serde(transparent)]
pub(crate) struct Leaderships {
    #[prost(message, repeated, tag = "1")]
    rows: Vec<Row>,
}

/// The end of a backup or a chain.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct End {
    pub revision: i64,
    pub leaderships: Option<Leaderships>,
}

/// Returns whether `revision` of an object with the `stored` table is in the past of the cluster with the `own` table.
pub(crate) fn ancestry(own: Option<&Leaderships>, stored: Option<&Leaderships>, revision: i64) -> Ancestry {
    let Some((own, stored)) = own.zip(stored) else { return Ancestry::Unknown };
    // An archiver that loses its cluster cannot ask who wrote the last revisions. They are the last known
    // leadership's if that is now known to have lasted so long.
    if own.find_last_of(stored).is_some_and(|row| revision <= row.last) {
        return Ancestry::Yes;
    }
    let known = revision.min(stored.last_revision());
    let overlap = |a: &Row, b: &Row| a.first.max(b.first) <= a.last.min(b.last).min(known);
    // No leadership writes the revisions that a recovery skips, so they show no fork.
    let has_write_after = |shared: i64| {
        own.rows.iter().chain(&stored.rows).any(|row| row.first.max(shared + 1) <= row.last.min(known))
    };
    match own.shared_revision(stored) {
        Some(shared) if revision <= shared => Ancestry::Yes,
        Some(shared) if has_write_after(shared) => Ancestry::No,
        // Both tables reach the revision, so both have skipped it.
        Some(_) if revision <= own.last_revision().min(stored.last_revision()) => Ancestry::Yes,
        None if stored.rows.iter().any(|a| own.rows.iter().any(|b| overlap(a, b))) => Ancestry::No,
        _ => Ancestry::Unknown,
    }
}

impl Leaderships {
    pub(crate) fn of(response: &TimelineResponse) -> Self {
        let mut revision = response.header.as_ref().map_or(0, |header| header.revision);
        let mut rows = Vec::new();
        for row in response.leaderships.iter().rev() {
            let (first, last) =
                row.revisions.map_or((revision + 1, revision), |range| (range.first, range.last));
            rows.push(Row { id: format!("{:016x}", row.id), first, last });
            revision = first - 1;
        }
        rows.reverse();
        Self { rows }
    }

    /// Returns the table to store with an object that ends at `revision`.
    ///
    /// It omits a past leadership without writes, because the preceding write links this object to the objects of that
    /// leadership. The leaderships before the first write have no such link, so they stay.
    pub(crate) fn up_to(&self, revision: i64) -> Self {
        let begun: Vec<&Row> = self.rows.iter().filter(|row| row.first <= revision + 1).collect();
        let before_first_write = begun.iter().take_while(|row| !row.has_writes()).count();
        let mut rows = Vec::new();
        for (index, &row) in begun.iter().enumerate() {
            if row.has_writes() || index < before_first_write || index + 1 == begun.len() {
                rows.push(Row { last: row.last.min(revision), ..row.clone() });
            }
        }
        Self { rows: rows.split_off(rows.len().saturating_sub(STORED_ROWS_MAX)) }
    }

    pub(crate) fn last_revision(&self) -> i64 {
        self.rows.last().map_or(0, |row| row.last)
    }

    /// Returns the last revision that both are known to have in common.
    pub(crate) fn shared_revision(&self, other: &Self) -> Option<i64> {
        other.rows.iter().rev().find_map(|row| Some(self.find(row)?.last.min(row.last)))
    }

    /// Returns whether the leader that an object last saw has also led this cluster.
    pub(crate) fn had_leader_of(&self, stored: &Self) -> bool {
        self.find_last_of(stored).is_some()
    }

    fn find_last_of(&self, other: &Self) -> Option<&Row> {
        self.find(other.rows.last()?)
    }

    fn find(&self, other: &Row) -> Option<&Row> {
        self.rows.iter().rfind(|row| row.is_same(other))
    }
}

impl End {
    pub(crate) fn is_past_of(&self, own: Option<&Leaderships>) -> Ancestry {
        ancestry(own, self.leaderships.as_ref(), self.revision)
    }

    /// Drops the ends that another one stands for, and puts the highest first. `ends` are oldest first.
    pub(crate) fn outermost(mut ends: Vec<End>) -> Vec<End> {
        ends.reverse();
        ends.sort_by_key(|end| Reverse((end.revision, end.leaderships.is_some())));
        // A stored table is short, so each end is compared with its neighbor and not with the newest.
        let is_covered = |index: usize| match &ends[index] {
            End { leaderships: None, .. } => ends[..index].iter().any(|later| later.leaderships.is_none()),
            end => ends[..index]
                .iter()
                .rev()
                .any(|later| end.is_past_of(later.leaderships.as_ref()) == Ancestry::Yes),
        };
        (0..ends.len()).filter(|index| !is_covered(*index)).map(|index| ends[index].clone()).collect()
    }
}

/// Returns whether all of a history is in a cluster's past. `ends` are its outermost ones.
pub(crate) fn of_history(own: Option<&Leaderships>, ends: &[End]) -> Ancestry {
    if ends.iter().any(|end| end.is_past_of(own) == Ancestry::No) {
        return Ancestry::No;
    }
    ends.first().map_or(Ancestry::Unknown, |end| end.is_past_of(own))
}

#[cfg(test)]
pub(crate) mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Each leadership has an ID and a number of writes.
    pub(crate) fn table(leaderships: &[(usize, i64)]) -> Leaderships {
        let mut last = 1;
        let rows = leaderships.iter().map(|&(id, writes)| {
            last += writes;
            Row { id: id.to_string(), first: last - writes + 1, last }
        });
        Leaderships { rows: rows.collect() }
    }

    #[test]
    fn skipped_revisions_show_no_fork() {
        let after_jump = |id: &str| {
            let mut table = table(&[(1, 3)]);
            table.rows.push(Row { id: id.to_owned(), first: 1005, last: 1006 });
            table
        };
        let (own, stored) = (after_jump("own"), after_jump("discarded"));
        let answers = [4, 1004, 1005].map(|revision| ancestry(Some(&own), Some(&stored), revision));
        assert_eq!(answers, [Ancestry::Yes, Ancestry::Yes, Ancestry::No]);
    }

    #[test]
    fn an_object_from_before_the_first_write_is_in_the_past_of_a_later_one() {
        // A recovery has skipped the revisions up to 1001, or a snapshot had them.
        let row = |id: &str, last| Row { id: id.to_owned(), first: 1002, last };
        let idle = Leaderships { rows: vec![row("a", 1001)] }.up_to(1001);
        let later = Leaderships { rows: vec![row("a", 1001), row("b", 1001), row("c", 1003)] }.up_to(1003);
        assert_eq!(ancestry(Some(&later), Some(&idle), 1001), Ancestry::Yes);
        let unrelated = Leaderships { rows: vec![row("d", 1001), row("e", 1003)] }.up_to(1003);
        assert_eq!(ancestry(Some(&unrelated), Some(&idle), 1001), Ancestry::Unknown);
    }

    #[test]
    fn idle_leaderships_never_displace_a_write_from_a_stored_table() {
        let idle = |ids: std::ops::Range<usize>| ids.map(|id| (id, 0));
        let leaderships = Vec::from_iter(idle(0..50).chain([(50, 3)]).chain(idle(51..100)));
        let ids = Vec::from_iter(table(&leaderships).up_to(4).rows.into_iter().map(|row| row.id));
        assert_eq!(ids.len(), STORED_ROWS_MAX);
        assert_eq!(ids[STORED_ROWS_MAX - 3..], ["49", "50", "99"]);
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: prop::test_runner::RngSeed::Fixed(1), ..Default::default() })]

        /// Each cluster starts from the volume of an earlier one, perhaps without that one's last writes.
        #[test]
        fn the_answer_is_exact_in_any_tree_of_restarts_rollbacks_and_clones(
            starts in prop::collection::vec((any::<prop::sample::Index>(), 0..3_i64, 0..4_i64), 1..12)
        ) {
            let mut clusters = vec![vec![(0, 3)]];
            for (parent, lost, writes) in starts {
                let mut rows = parent.get(&clusters).clone();
                rows.iter_mut().rev().take(1).for_each(|(_, kept)| *kept -= lost.min(*kept));
                rows.push((clusters.len(), writes));
                clusters.push(rows);
            }
            let writers = |rows: &[(usize, i64)]| Vec::from_iter(rows.iter().flat_map(|&(id, n)| (0..n).map(move |_| id)));
            for (own, other) in clusters.iter().flat_map(|own| clusters.iter().map(move |other| (own, other))) {
                let stored = table(other).up_to(table(other).last_revision());
                for count in 1..=writers(other).len().min(writers(own).len()) {
                    let is_past = writers(own).starts_with(&writers(other)[..count]);
                    let found = ancestry(Some(&table(own)), Some(&stored), count as i64 + 1);
                    prop_assert_eq!(found, if is_past { Ancestry::Yes } else { Ancestry::No });
                }
            }
        }
    }

    #[test]
    fn revisions_beyond_a_stored_table_are_never_guessed() {
        let stored = table(&[(1, 3)]);
        let ask = |own: &[_]| ancestry(Some(&table(own)), Some(&stored), 6);
        assert_eq!(ask(&[(1, 5), (2, 9)]), Ancestry::Yes);
        assert_eq!(ask(&[(1, 4), (2, 9)]), Ancestry::Unknown);
        assert_eq!(ask(&[(1, 2), (2, 9)]), Ancestry::No);
        assert_eq!([ask(&[]), ancestry(Some(&stored), None, 2)], [Ancestry::Unknown; 2]);
    }
}
