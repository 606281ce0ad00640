//! Decisions about `spec.tenants`, and the conditions TenantsReady and TenantPressure. Neither affects Ready.
//!
//! The cluster marks the tenants that the operator has set, and [`diff()`] removes no others, unless they overlap a
//! listed role. `status.facts` records that before the first tenant is set, and until the last one is removed.
//!
//! Adopted volumes and backups can hold marked tenants that this resource has never declared. These *inherited* tenants
//! are missing from `status.declaredTenants`. They are kept, and reported in `status.pendingChanges`.

mod diff;
mod status;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use kvorum_core::tenant::FEATURE_LEVEL;

pub use self::diff::{Change, Diff, diff};
pub(crate) use self::status::{conditions, describe_inherited};
use crate::assess::assess;
use crate::feature::cluster_level;
use crate::observed::Observed;
pub use crate::observed::tenants::{StoredTenant, TenantLimits, TenantsView, WritableRanges};

pub(crate) const FIELD: &str = "spec.tenants";

/// Returns whether the cluster may have, or must get, tenants from the operator.
pub fn is_managed(observed: &Observed) -> bool {
    let had_tenants = observed.facts().tenants_managed || !observed.memory().declared_tenants.is_empty();
    (observed.spec.tenants.is_some() || had_tenants)
        && cluster_level(observed) >= Some(FEATURE_LEVEL)
        && !observed.deleting
}

/// Returns whether to list the tenants. Any cluster with auth may have inherited some.
pub fn may_exist(observed: &Observed) -> bool {
    let has_auth = crate::auth::is_managed(observed) || observed.facts().tenants_inherited;
    is_managed(observed) || has_auth && cluster_level(observed) >= Some(FEATURE_LEVEL) && !observed.deleting
}

/// Returns whether the operator may change the tenants now.
pub fn may_sync(observed: &Observed) -> bool {
    is_managed(observed)
        && !assess(observed).is_paused()
        && !crate::auth::is_omitted(observed)
        && !observed.awaits_import()
}

/// Returns `None` if the tenants or the roles must be read first.
pub fn observed_diff(observed: &Observed) -> Option<Diff> {
    match &observed.spec.tenants {
        Some(_) => diff_with_roles(observed, observed.tenants.roles.as_ref()?),
        None => diff_with_roles(observed, &WritableRanges::new()),
    }
}

/// Returns `None` if the tenants were not listed. An inherited tenant counts as one that was set by hand.
pub fn diff_with_roles(observed: &Observed, roles: &WritableRanges) -> Option<Diff> {
    let mut stored = observed.tenants.stored.clone()?;
    for name in inherited(observed) {
        stored.get_mut(name)?.is_managed = false;
    }
    Some(diff(&observed.spec.tenants.clone().unwrap_or_default(), roles, &stored))
}

/// Returns `status.declaredTenants`: the tenants that the spec declares, and those that it did and that still exist.
/// `defaults` declares every marked tenant.
pub(crate) fn declared(observed: &Observed) -> Vec<String> {
    let spec = observed.spec.tenants.as_ref();
    let mut names = BTreeSet::from_iter(observed.memory().declared_tenants);
    if observed.tenants.stored.is_some() {
        let has_defaults = spec.is_some_and(|spec| spec.defaults.is_some());
        names = marked(observed).filter(|name| has_defaults || names.contains(name)).collect();
    }
    names.extend(spec.into_iter().flat_map(|spec| &spec.roles).map(|role| &role.name));
    names.into_iter().cloned().collect()
}

fn marked(observed: &Observed) -> impl Iterator<Item = &String> {
    let stored = observed.tenants.stored.iter().flatten();
    stored.filter(|(_, tenant)| tenant.is_managed).map(|(name, _)| name)
}

/// Returns the marked tenants that this resource has never declared.
fn inherited(observed: &Observed) -> Vec<&String> {
    let declared = declared(observed);
    marked(observed).filter(|name| declared.binary_search(name).is_err()).collect()
}

/// Returns whether the data has inherited tenants. The last result stands until a leader has listed the tenants.
pub(crate) fn has_inherited(observed: &Observed) -> bool {
    match observed.tenants.stored {
        Some(_) => !inherited(observed).is_empty(),
        None => observed.facts().tenants_inherited,
    }
}

/// Returns whether the spec has tenants, or the operator has yet to remove some.
pub(crate) fn has_work(observed: &Observed) -> bool {
    let is_applied = || observed_diff(observed).is_some_and(|diff| diff.changes.is_empty());
    observed.spec.tenants.is_some() || (is_managed(observed) && !is_applied())
}
