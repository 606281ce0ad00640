//! Decisions about `spec.tenants`, and the conditions TenantsReady and TenantPressure. Neither affects Ready.
//!
//! The cluster marks the tenants that the operator has set, and [`diff()`] removes no others. TenantsReady is published
//! before the first tenant is set and stays until the last one is removed, so a cluster without it is never asked.

mod diff;
#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::collections::BTreeMap;

use kvorum_api::ConditionStatus::{False, True, Unknown};
use kvorum_api::{Condition, ConditionReason as Reason, ConditionType};
use kvorum_core::tenant::FEATURE_LEVEL;

pub use self::diff::{Change, Diff, diff};
use crate::condition::Verdict;
use crate::feature::cluster_level;
use crate::observed::Observed;
pub use crate::observed::tenants::{StoredTenant, TenantLimits, TenantsView, WritableRanges};

/// Ends the report of every import, which cannot know whether its source had tenants.
#[doc(hidden)]
pub const NOT_IMPORTED: &str = "if the source had tenant limits that are not in spec.tenants, set them again";

const PRESSURE_PERCENT: u64 = 80;
/// The tenants or roles that a message names.
const NAMED_MAX: usize = 5;

/// Returns whether the cluster may have, or must get, tenants from the operator.
pub fn is_managed(observed: &Observed) -> bool {
    (observed.spec.tenants.is_some() || published(observed).is_some())
        && cluster_level(observed) >= Some(FEATURE_LEVEL)
        && !observed.deleting
}

/// Returns whether the operator may change the tenants now.
pub fn may_sync(observed: &Observed) -> bool {
    is_managed(observed) && !observed.spec.paused && !observed.awaits_import()
}

/// Returns `None` if the tenants or the roles must be read first.
pub fn observed_diff(observed: &Observed) -> Option<Diff> {
    let TenantsView { stored, roles, .. } = &observed.tenants;
    Some(match &observed.spec.tenants {
        Some(spec) => diff(spec, roles.as_ref()?, stored.as_ref()?),
        None => diff(&Default::default(), &Default::default(), stored.as_ref()?),
    })
}

fn published(observed: &Observed) -> Option<&Condition> {
    observed.status.conditions.iter().find(|condition| condition.kind == ConditionType::TenantsReady)
}

pub(crate) fn conditions(observed: &Observed) -> Vec<(ConditionType, Verdict)> {
    let diff = observed_diff(observed);
    let is_applied = diff.as_ref().is_some_and(|diff| diff.changes.is_empty());
    if observed.spec.tenants.is_none() && (is_applied || !is_managed(observed)) {
        return Vec::new();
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
        _ if observed.spec.paused => waiting("spec.paused to be false"),
        (_, Some(error), _) => Verdict::new(False, Reason::TenantsFailed, error),
        // Most changes to the auth store concern no tenant. The roles are read within this reconcile.
        (None, _, Some(current)) if !stored.is_empty() => current.into(),
        _ => waiting("the tenants to be set and measured"),
    }
}

fn settled(diff: &Diff, stored: &BTreeMap<String, StoredTenant>) -> Verdict {
    let count = stored.len();
    let undeclared = stored.iter().filter(|(_, tenant)| !tenant.is_managed).map(|(name, _)| {
        format!("tenant {name:?} was set with kvorumctl, so a restore loses its limits: list it with its quotas in spec.tenants.roles")
    });
    let warnings = Vec::from_iter(diff.warnings.iter().cloned().chain(undeclared));
    if !diff.errors.is_empty() {
        Verdict::new(False, Reason::TenantsFailed, list(&diff.errors))
    } else if !diff.warnings.is_empty() {
        Verdict::new(True, Reason::DefaultsNotApplied, list(&warnings))
    } else if !warnings.is_empty() {
        Verdict::new(True, Reason::TenantsUndeclared, list(&warnings))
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
