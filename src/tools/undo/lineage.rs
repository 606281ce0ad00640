//! Decides which histories in a store can hold the past of a running cluster.
//!
//! An equal identity is not enough: a cluster that was recreated, or started from older volumes, reuses revisions. Unless
//! leadership IDs decide, the last writes of each candidate are compared with the cluster. That can rule a history out, but a compaction can
//! remove all that differs. So `continuity` must still prove each revision that is read.

use jiff::Timestamp;
use kvorum_backup::past::Outline;
use kvorum_core::transfer::FailureReason as Reason;

use crate::{Kind, Result, Version};

/// What the cluster shows about some records of a history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Evidence {
    Differs,
    /// The cluster has the history's put at this revision. 0 if it shows none of them.
    UpTo(i64),
    /// The cluster has the history's last put.
    Confirmed,
}

/// A history whose revisions up to `last` are the cluster's.
#[derive(Clone, Debug)]
pub(crate) struct Branch {
    pub outline: Outline,
    pub last: i64,
    /// The cluster shows none of the history's later puts.
    pub compared: i64,
}

/// Returns whether one history can have both `stored`, and `found` for the same key at that revision or a later one.
/// It is then the same put, a later put of the same key, or a key that was created afterwards.
fn can_follow(stored: &Version, found: &Version) -> bool {
    stored == found
        || found.create_revision > stored.revision
        || found.create_revision == stored.create_revision
            && found.revision > stored.revision
            && found.version > stored.version
}

/// `found` is the cluster's version of each stored record's key: at the record's revision, or at `compacted` if that is
/// later.
pub(crate) fn weigh(comparisons: &[(Version, Option<Version>)], last_put: i64, compacted: i64) -> Evidence {
    let mut compared = 0;
    for (stored, found) in comparisons {
        match found {
            Some(found) if found == stored => compared = compared.max(stored.revision),
            Some(found) if !can_follow(stored, found) => return Evidence::Differs,
            None if stored.kind() != Kind::Deleted && stored.revision >= compacted => {
                return Evidence::Differs;
            }
            _ => {}
        }
    }
    if compared > 0 && compared == last_put { Evidence::Confirmed } else { Evidence::UpTo(compared) }
}

/// Drops the histories that ended before the cluster `started`, and from which a backup since was found to differ.
/// The cluster may have repeated their last writes afterwards.
pub(crate) fn drop_discarded(candidates: &mut Vec<(&Outline, Evidence)>, started: Timestamp) {
    let mut current = candidates.clone();
    current.retain(|(history, evidence)| history.last_time >= started && *evidence != Evidence::Differs);
    candidates.retain(|(old, _)| {
        old.last_time >= started
            || !current.iter().any(|(own, _)| own.distinct_from.contains(&old.id) && !continues(own, old))
    });
}

fn continues(child: &Outline, parent: &Outline) -> bool {
    child.ancestors.iter().any(|(id, _)| *id == parent.id)
}

/// Returns the cluster's own histories and their ancestors, oldest first.
pub(crate) fn choose(
    all: &[Outline],
    candidates: &[(&Outline, Evidence)],
    forks: impl IntoIterator<Item = (String, i64)>,
) -> Result<Vec<Branch>> {
    let possible: Vec<_> = candidates.iter().filter(|(_, evidence)| *evidence != Evidence::Differs).collect();
    let (confirmed, mut unconfirmed): (Vec<_>, Vec<_>) =
        possible.iter().copied().partition(|(_, evidence)| *evidence == Evidence::Confirmed);
    unconfirmed.retain(|(history, _)| {
        let is_replaced =
            |later: &Outline| later.distinct_from.contains(&history.id) || continues(later, history);
        confirmed.iter().all(|(own, _)| continues(history, own))
            && !possible.iter().any(|(later, _)| is_replaced(later))
    });
    if unconfirmed.len() > 1 {
        let ids: Vec<_> = unconfirmed.iter().map(|(history, _)| history.id.as_str()).collect();
        return Err(Reason::AmbiguousHistory.error(format!(
            "the store has several histories that could be this cluster's; select one with --history: {}",
            ids.join(", ")
        )));
    }
    let mut branches = Vec::new();
    let mut ancestors = Vec::from_iter(forks);
    for (history, evidence) in confirmed.into_iter().chain(unconfirmed) {
        let compared = if let Evidence::UpTo(revision) = evidence { revision } else { i64::MAX };
        branches.push(Branch { outline: (*history).clone(), last: i64::MAX, compared });
        ancestors.extend(history.ancestors.iter().cloned());
    }
    let mut next = 0;
    while let Some((id, last)) = ancestors.get(next).cloned() {
        next += 1;
        let is_new = last > 0 && branches.iter().all(|branch| branch.outline.id != id);
        if let Some(outline) = all.iter().find(|outline| is_new && outline.id == id) {
            ancestors.extend(outline.ancestors.iter().map(|(id, shared)| (id.clone(), last.min(*shared))));
            branches.push(Branch { outline: outline.clone(), last, compared: i64::MAX });
        }
    }
    branches.sort_by_key(|branch| (branch.last, branch.outline.last_revision));
    Ok(branches)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::tests::records;

    fn version(text: &str) -> Option<Version> {
        records(text).first().map(Version::of)
    }

    #[test]
    fn the_last_writes_confirm_or_refute_a_history() {
        for (stored, found, compacted, expected) in [
            ("a=1@5", "a=1@5", 9, Evidence::Confirmed),
            ("a=1@4", "a=1@4", 9, Evidence::UpTo(4)),
            ("a=1@5", "a=2@5", 9, Evidence::Differs),
            ("a=1@5", "a=1@3", 9, Evidence::Differs),
            ("a=1@5", "a=1@7", 9, Evidence::UpTo(0)),
            ("a=1@5", "", 9, Evidence::UpTo(0)),
            ("a=1@5", "", 5, Evidence::Differs),
            ("a@5", "", 1, Evidence::UpTo(0)),
            ("a@5", "a=1@3", 9, Evidence::Differs),
        ] {
            let comparison = (version(stored).unwrap(), version(found));
            assert_eq!(weigh(&[comparison], 5, compacted), expected, "{stored} and {found}");
        }
    }

    fn outline(id: &str, ancestors: &[(&str, i64)], distinct_from: &[&str]) -> Outline {
        let mut outline = Outline::default();
        outline.id = id.to_owned();
        outline.ancestors = ancestors.iter().map(|(id, revision)| (id.to_string(), *revision)).collect();
        outline.distinct_from = distinct_from.iter().map(ToString::to_string).collect();
        outline
    }

    #[test]
    fn a_history_since_the_start_outweighs_a_repeated_write() {
        let (old, mut new) = (outline("a", &[], &[]), outline("b", &[], &["a"]));
        new.last_time = Timestamp::from_second(20).unwrap();
        for (started, first) in [(0, "a"), (10, "b"), (30, "a")] {
            let mut candidates = vec![(&old, Evidence::Confirmed), (&new, Evidence::UpTo(0))];
            drop_discarded(&mut candidates, Timestamp::from_second(started).unwrap());
            assert_eq!(candidates[0].0.id, first);
        }
    }

    #[test]
    fn only_own_histories_and_the_shared_part_of_ancestors_are_used() {
        use Evidence::{Confirmed, Differs, UpTo};
        let all = [outline("a", &[], &[]), outline("b", &[], &["a"]), outline("c", &[("a", 50)], &[])];
        let choose = |candidates: &[(usize, Evidence)], restored: Option<(&str, i64)>| {
            let candidates: Vec<_> = candidates.iter().map(|(index, found)| (&all[*index], *found)).collect();
            let branches =
                choose(&all, &candidates, restored.map(|(id, revision)| (id.to_owned(), revision)));
            let describe = |branch: &Branch| format!("{}{} ", branch.outline.id, branch.last.min(999));
            branches
                .map(|branches| branches.iter().map(describe).collect::<String>())
                .map_err(|error| error.reason)
        };
        assert_eq!(choose(&[(0, Differs)], None).unwrap(), "");
        assert_eq!(choose(&[(0, UpTo(9)), (1, UpTo(0))], None).unwrap(), "b999 ");
        assert_eq!(choose(&[(0, Confirmed), (1, UpTo(0))], None).unwrap(), "a999 ");
        assert_eq!(choose(&[(2, UpTo(0))], None).unwrap(), "a50 c999 ");
        assert_eq!(choose(&[], Some(("c", 70))).unwrap(), "a50 c70 ");
        assert_eq!(choose(&[(1, UpTo(0)), (2, UpTo(0))], None), Err(Reason::AmbiguousHistory));
    }
}
