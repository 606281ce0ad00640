//! Decisions about `spec.tenants`, and the conditions TenantsReady and TenantPressure. Neither affects Ready.
//!
//! The cluster marks the tenants that the operator has set, and [`diff()`] removes no others, unless they overlap a
//! listed role. TenantsReady is published before the first tenant is set and stays until the last one is removed.
//!
//! Adopted volumes and backups can hold marked tenants that this resource has never declared. These *inherited* tenants
//! are missing from `status.declaredTenants`. They are kept, and reported in `status.pendingChanges`.

mod diff;
#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use kvorum_api::ConditionStatus::{False, True, Unknown};
use kvorum_api::{Condition, ConditionReason as Reason, ConditionType};
use kvorum_core::space::threshold;
use kvorum_core::tenant::FEATURE_LEVEL;

pub use self::diff::{Change, Diff, diff};
use crate::assess::assess;
use crate::condition::Verdict;
use crate::feature::cluster_level;
use crate::observed::Observed;
pub use crate::observed::tenants::{StoredTenant, TenantLimits, TenantsView, WritableRanges};

pub(crate) const FIELD: &str = "spec.tenants";

const PRESSURE_PERCENT: u64 = threshold::WARN;
/// The tenants or roles that a message names.
const NAMED_MAX: usize = 5;

/// Returns whether the cluster may have, or must get, tenants from the operator.
pub fn is_managed(observed: &Observed) -> bool {
    let had_tenants = published(observed).is_some() || !observed.memory().declared_tenants.is_empty();
    (observed.spec.tenants.is_some() || had_tenants)
        && cluster_level(observed) >= Some(FEATURE_LEVEL)
        && !observed.deleting
}

/// Returns whether to list the tenants. Any cluster with auth may have inherited some.
pub fn may_exist(observed: &Observed) -> bool {
    let has_auth = crate::auth::is_managed(observed) || reported_inherited(observed).is_some();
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

fn reported_inherited(observed: &Observed) -> Option<&String> {
    observed.memory().pending_changes.iter().find(|change| change.field == FIELD)?.because.as_ref()
}

/// Returns the message about inherited tenants. The last one stands until a leader has listed the tenants.
pub(crate) fn describe_inherited(observed: &Observed) -> Option<String> {
    if observed.tenants.stored.is_none() {
        return reported_inherited(observed).cloned();
    }
    let names = Vec::from_iter(inherited(observed).iter().map(|name| format!("{name:?}")));
    (!names.is_empty()).then(|| {
        format!(
            "the data has tenant limits that the spec does not declare ({}), and they still apply; list each tenant in \
             spec.tenants.roles, or run `kubectl kvorum ctl {} -n {} -- tenant remove NAME`",
            list(&names),
            observed.cluster.name,
            observed.cluster.namespace
        )
    })
}

fn published(observed: &Observed) -> Option<&Condition> {
    observed.memory().conditions.get(ConditionType::TenantsReady)
}

pub(crate) fn conditions(observed: &Observed) -> Vec<(ConditionType, Verdict)> {
    let diff = observed_diff(observed);
    let is_applied = diff.as_ref().is_some_and(|diff| diff.changes.is_empty());
    if observed.spec.tenants.is_none() && (is_applied || !is_managed(observed)) {
        let pressure =
            describe_inherited(observed).map(|_| (ConditionType::TenantPressure, pressure(observed)));
        return Vec::from_iter(pressure);
    }
    vec![
        (ConditionType::TenantsReady, readiness(observed, diff)),
        (ConditionType::TenantPressure, pressure(observed)),
    ]
}

fn readiness(observed: &Observed, diff: Option<Diff>) -> Verdict {
    let waiting = |cause: &str| {
        Verdict::new(False, Reason::TenantsPending, format!("spec.tenants is waiting for {cause}"))
    };
    if cluster_level(observed) < Some(FEATURE_LEVEL) {
        return waiting(&format!("feature level {FEATURE_LEVEL}; see the FeatureLevelReady condition"));
    }
    if observed.awaits_import() {
        return waiting("the restore or migration to complete");
    }
    let Some(stored) = &observed.tenants.stored else { return unlisted() };
    let current =
        published(observed).filter(|condition| condition.observed_generation == observed.generation);
    match (diff, &observed.tenants.sync_error, current) {
        (Some(diff), ..) if diff.is_settled() => settled(&diff, stored),
        _ if assess(observed).is_paused() => waiting("spec.paused to be false"),
        (_, Some(error), _) => Verdict::new(False, Reason::TenantsFailed, error),
        // Most changes to the auth store concern no tenant. The roles are read within this reconcile.
        (None, _, Some(current)) if !stored.is_empty() => current.into(),
        _ => waiting("the tenants to be set and measured"),
    }
}

fn settled(diff: &Diff, stored: &BTreeMap<String, StoredTenant>) -> Verdict {
    let count = stored.len();
    if !diff.errors.is_empty() {
        Verdict::new(False, Reason::TenantsFailed, list(&diff.errors))
    } else if !diff.warnings.is_empty() {
        Verdict::new(True, Reason::DefaultsNotApplied, list(&diff.warnings))
    } else {
        Verdict::new(
            True,
            Reason::TenantsApplied,
            format!("spec.tenants is applied; the number of tenants is {count}"),
        )
    }
}

/// The message has no sizes, so that a busy tenant causes no status writes.
fn pressure(observed: &Observed) -> Verdict {
    let Some(stored) = &observed.tenants.stored else { return unlisted() };
    let mut high: Vec<_> =
        stored.iter().filter(|(_, tenant)| tenant.used_percent > Some(PRESSURE_PERCENT)).collect();
    let is_full = |tenant: &StoredTenant| tenant.used_percent >= Some(100);
    high.sort_by_key(|(_, tenant)| Reverse(is_full(tenant)));
    let describe = |(name, tenant): &(&String, &StoredTenant)| {
        let amount = if is_full(tenant) { "all".to_owned() } else { format!("over {PRESSURE_PERCENT}%") };
        let limit = match tenant.tightest_limit.as_str() {
            "history" => "quota and historyQuota",
            "cluster-quota" => "share of the cluster's quota",
            "cluster-disk" => "share of the fullest member's disk",
            "cluster-memory" => "share of the members' memory",
            "cluster-history" => "share of the cluster's history",
            other => other,
        };
        format!("tenant {name:?} uses {amount} of its {limit}")
    };
    if !high.is_empty() {
        let (tenants, cluster) = (list(&Vec::from_iter(high.iter().map(describe))), &observed.cluster);
        let message =
            format!("{tenants}; see kubectl kvorum tenants {} -n {}", cluster.name, cluster.namespace);
        Verdict::new(True, Reason::TenantNearlyFull, message)
    } else if stored.values().any(|tenant| tenant.live_bytes.is_none()) {
        Verdict::new(Unknown, Reason::TenantsPending, "the leader is still counting the keys of some tenants")
    } else {
        Verdict::new(
            False,
            Reason::TenantsWithinLimits,
            format!("no tenant uses over {PRESSURE_PERCENT}% of a limit"),
        )
    }
}

fn unlisted() -> Verdict {
    Verdict::new(Unknown, Reason::StaleView, "no leader has listed the tenants")
}

fn list(items: &[String]) -> String {
    match items.split_at(items.len().min(NAMED_MAX)) {
        (named, []) => named.join("; "),
        (named, rest) => format!("{}; and {} more", named.join("; "), rest.len()),
    }
}
