//! Adopts the volumes of a deleted cluster with the same name.
//!
//! Adoption needs the volumes of all voters. An incomplete set blocks bootstrap, because it may contain data.

use std::collections::BTreeSet;

use crate::names::MemberName;
use crate::observed::{DiskMark, Observed};

/// The marks of an earlier cluster of this name whose disks are all there.
pub(super) fn adoptable(observed: &Observed) -> Option<Vec<(&MemberName, &DiskMark)>> {
    let marks: Vec<_> = earlier(observed);
    let (_, first) = marks.first()?;
    let whole = |mark: &DiskMark| {
        mark.cluster_id.is_some()
            && mark.cluster_id == first.cluster_id
            && mark.voters.iter().all(|ordinal| marks.iter().any(|(name, _)| name.ordinal() == *ordinal))
    };
    marks.iter().all(|(_, mark)| whole(mark)).then_some(marks)
}

/// Why the disks that are there hinder a new cluster.
pub(super) fn foreign_disks(observed: &Observed) -> Option<String> {
    if let Some((name, _)) = observed.disks.iter().find(|(_, disk)| disk.mark.is_none()) {
        return Some(format!("volume {name} already exists and was not created by the operator"));
    }
    if earlier(observed).is_empty() || adoptable(observed).is_some() {
        return None;
    }
    let marks = earlier(observed);
    if let Some((name, _)) = marks.iter().find(|(_, mark)| mark.cluster_id.is_none()) {
        return Some(format!(
            "the volume of {name} belongs to a previous cluster with this name and may contain data"
        ));
    }
    let missing: BTreeSet<_> = marks
        .iter()
        .flat_map(|(_, mark)| mark.voters.iter())
        .filter(|ordinal| !marks.iter().any(|(name, _)| name.ordinal() == **ordinal))
        .map(|ordinal| observed.member(*ordinal).to_string())
        .collect();
    if missing.is_empty() {
        return Some("found volumes of more than one previous cluster with this name".to_owned());
    }
    let missing: Vec<_> = missing.into_iter().collect();
    Some(format!(
        "found volumes of a previous cluster with this name, but those of {} are missing",
        missing.join(", ")
    ))
}

/// One that no cluster was formed on and that never had leave for it holds nothing, and is of no account.
fn earlier(observed: &Observed) -> Vec<(&MemberName, &DiskMark)> {
    let marks = observed.disks.iter().filter_map(|(name, disk)| Some((name, disk.mark.as_ref()?)));
    let counts = |mark: &DiskMark| mark.cluster_id.is_some() || mark.leave.is_some();
    marks.filter(|(_, mark)| mark.owner != observed.cluster.uid && !mark.retired && counts(mark)).collect()
}

/// Adoption is under way as long as a disk carries the mark of its earlier owner.
pub(super) fn adopting(observed: &Observed) -> bool {
    observed.status.cluster_id.is_none() && !earlier(observed).is_empty()
}
