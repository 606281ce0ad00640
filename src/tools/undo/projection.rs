//! Estimates the free space of a member that stops responding during an undo. Does no I/O.
//!
//! Every member stores every write. If a member had 10 MB free at the first check, and the others have used 3 MB since,
//! it has 7 MB free once it has caught up.

use std::collections::BTreeMap;

use kvorum_core::space::Limit;

use crate::Space;

/// The limits of one check, by member ID and name of the limit.
pub(crate) type Readings = BTreeMap<(u64, String), Space>;

/// Returns the limits that `first` has and `current` lacks. It leaves out a limit that no other member shows in both.
pub(crate) fn project_missing(first: &Readings, current: &Readings) -> Vec<Space> {
    let project = |id: u64, missing: &Space| {
        let same_limit = current.iter().filter(|(_, space)| space.limit == missing.limit);
        let estimates = same_limit.filter_map(|(key, space)| {
            let free = missing.free.saturating_add(space.free).saturating_sub(first.get(key)?.free);
            Some(Space { free, fits: space.needed <= free, member: Some(format!("{id:x}")), ..space.clone() })
        });
        estimates.min_by_key(|space| space.free)
    };
    let missing = first.iter().filter(|(key, _)| !current.contains_key(key));
    missing.filter_map(|((id, _), space)| project(*id, space)).collect()
}

/// A limit of a silent member that cannot be estimated, because no other member has a limit of that kind.
#[derive(Debug, PartialEq)]
pub(crate) struct UnknownLimit {
    pub member: u64,
    pub limit: Limit,
}

/// `known` has the members whose limits are all in `current`. If it is empty, the whole cluster is unreachable, and the
/// writes wait for it.
pub(crate) fn find_unknown(first: &Readings, current: &Readings, known: &[u64]) -> Option<UnknownLimit> {
    if known.is_empty() {
        return None;
    }
    [Limit::Quota, Limit::Memory].into_iter().find_map(|limit| {
        let name = limit.to_string();
        let (member, _) = first.keys().find(|(id, found)| *found == name && !known.contains(id))?;
        current.values().all(|space| space.limit != name).then_some(UnknownLimit { member: *member, limit })
    })
}

#[cfg(test)]
mod tests {
    use kvorum_core::space::Limit::{Disk, Memory, Quota};

    use super::*;

    fn readings(rows: &[(u64, Limit, u64)]) -> Readings {
        let reading = |&(id, limit, free): &(u64, Limit, u64)| {
            ((id, limit.to_string()), Space::of_cluster(limit, 1, free))
        };
        rows.iter().map(reading).collect()
    }

    #[test]
    fn a_limit_is_unknown_if_only_a_silent_member_has_it() {
        let first = readings(&[(1, Quota, 9), (2, Quota, 9), (2, Memory, 9), (3, Quota, 9), (3, Memory, 9)]);
        let find = |rows: &[(u64, Limit, u64)], known: &[u64]| find_unknown(&first, &readings(rows), known);
        assert_eq!(find(&[(1, Quota, 9)], &[1]), Some(UnknownLimit { member: 2, limit: Memory }));
        assert_eq!(find(&[(2, Quota, 9), (2, Memory, 9)], &[2]), None);
        assert_eq!(find(&[(1, Quota, 9)], &[1, 2, 3]), None, "they have restarted without limits");
        assert_eq!(find(&[], &[]), None);
    }

    #[test]
    fn a_missing_member_loses_as_much_space_as_the_member_that_has_lost_most() {
        let first = readings(&[(1, Quota, 100), (1, Disk, 500), (2, Quota, 50), (3, Quota, 10)]);
        let free = |rows: &[(u64, Limit, u64)]| {
            Vec::from_iter(project_missing(&first, &readings(rows)).iter().map(|space| space.free))
        };
        assert_eq!(free(&[(1, Quota, 97), (1, Disk, 0), (2, Quota, 48), (4, Quota, 0)]), [7]);
        assert_eq!(free(&[(1, Quota, 80)]), [30, 0]);
        assert_eq!(free(&[(1, Quota, 120)]), [70, 30], "after a compaction");
        assert!(project_missing(&first, &first).is_empty());
    }
}
