//! The conditions TenantsReady and TenantPressure, and the message about inherited tenants.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use kvorum_api::ConditionStatus::{False, True, Unknown};
use kvorum_api::{Condition, ConditionReason as Reason, ConditionType};
use kvorum_core::space::threshold;
use kvorum_core::tenant::FEATURE_LEVEL;

use super::{Diff, FIELD, StoredTenant, has_inherited, has_work, inherited, observed_diff};
use crate::assess::assess;
use crate::condition::{Conditions, Verdict};
use crate::feature::cluster_level;
use crate::observed::Observed;

const PRESSURE_PERCENT: u64 = threshold::WARN;
/// The tenants or roles that a message names.
const NAMED_MAX: usize = 5;

pub(super) fn reported_inherited(observed: &Observed) -> Option<&String> {
    observed.last_status.pending_changes.iter().find(|change| change.field == FIELD)?.because.as_ref()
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

pub(super) fn published(observed: &Observed) -> Option<&Condition> {
    Conditions(&observed.last_status.conditions).get(ConditionType::TenantsReady)
}

pub(crate) fn conditions(observed: &Observed) -> Vec<(ConditionType, Verdict)> {
    if !has_work(observed) {
        let pressure = has_inherited(observed).then(|| (ConditionType::TenantPressure, pressure(observed)));
        return Vec::from_iter(pressure);
    }
    vec![
        (ConditionType::TenantsReady, readiness(observed, observed_diff(observed))),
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

pub(super) fn settled(diff: &Diff, stored: &BTreeMap<String, StoredTenant>) -> Verdict {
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
pub(super) fn pressure(observed: &Observed) -> Verdict {
    let Some(stored) = &observed.tenants.stored else { return unlisted() };
    let is_full = |tenant: &StoredTenant| tenant.is_refused || tenant.used_percent >= Some(100);
    let is_high = |tenant: &StoredTenant| is_full(tenant) || tenant.used_percent > Some(PRESSURE_PERCENT);
    let mut high: Vec<_> = stored.iter().filter(|(_, tenant)| is_high(tenant)).collect();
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
        match tenant.is_refused {
            true => format!("tenant {name:?} is full: its {limit} has refused recent writes"),
            false => format!("tenant {name:?} uses {amount} of its {limit}"),
        }
    };
    if !high.is_empty() {
        let (tenants, cluster) = (list(&Vec::from_iter(high.iter().map(describe))), &observed.cluster);
        let message =
            format!("{tenants}; see `kubectl kvorum tenants {} -n {}`", cluster.name, cluster.namespace);
        Verdict::new(
            True,
            if is_full(high[0].1) { Reason::TenantFull } else { Reason::TenantNearlyFull },
            message,
        )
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
