//! Chooses the members that bootstrap the cluster.
//!
//! The choice is recorded on the first volume, so it survives an operator restart or a change of `spec.replicas`.

use std::collections::BTreeSet;

use crate::effective::EffectiveSpec;
use crate::names::MemberName;
use crate::observed::Observed;

/// Returns the recorded ordinals of the initial members, or unused ordinals if none are recorded.
pub(super) fn ordinals(effective: &EffectiveSpec, observed: &Observed) -> BTreeSet<u32> {
    let ours = observed.annotations().map(|(_, annotations)| annotations);
    let mut ours =
        ours.filter(|annotations| annotations.owner == observed.cluster.uid && !annotations.retired);
    if let Some(annotations) = ours.next() {
        return annotations.voters.clone();
    }
    // The volumes are gone, but the members that had a grant may have bootstrapped the cluster.
    let founding = observed.memory().bootstrap.into_iter().flat_map(|founding| &founding.leave);
    let granted = founding.filter_map(|grant| MemberName::parse(&observed.cluster.name, &grant.member));
    let granted: BTreeSet<_> = granted.map(|name| name.ordinal()).collect();
    if !granted.is_empty() {
        return granted;
    }
    let first = observed.next_ordinal();
    (first..).take(effective.replicas).collect()
}
