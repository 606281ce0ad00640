//! Chooses the members that bootstrap the cluster.
//!
//! The choice is recorded on the first volume, so it survives an operator restart or a change of `spec.replicas`.

use std::collections::BTreeSet;

use crate::assess::assess;
use crate::effective::EffectiveSpec;
use crate::names::MemberName;
use crate::observed::Observed;

/// Returns the recorded ordinals of the initial members, or unused ordinals if none are recorded.
pub(super) fn ordinals(effective: &EffectiveSpec, observed: &Observed) -> BTreeSet<u32> {
    let own = assess(observed).volumes().find(|found| found.is_own && found.role.is_active());
    if let Some(annotations) = own.and_then(|found| found.annotations()) {
        return annotations.voters.clone();
    }
    // The volumes are gone, but the members that had a grant may have bootstrapped the cluster.
    let grants = observed.memory().bootstrap.into_iter().flat_map(|bootstrap| &bootstrap.leave);
    let names = grants.filter_map(|grant| MemberName::parse(&observed.cluster.name, &grant.member));
    let ordinals: BTreeSet<_> = names.map(|name| name.ordinal()).collect();
    if !ordinals.is_empty() {
        return ordinals;
    }
    let first = observed.next_ordinal();
    (first..).take(effective.replicas).collect()
}
