//! `status.capacity`, and the warnings about the disk, the memory and history that is never compacted.

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kvorum_api::{CapacityLimit, CapacityStatus, CapacityTrend, ConditionReason, ConditionStatus};
use kvorum_core::space::{Forecast, Limit, Usage, threshold};

use crate::arguments::{has_default_min_retention, names};
use crate::backup::whole_seconds;
use crate::condition::Verdict;
use crate::feature::{EARLY_COMPACTION_LEVEL, cluster_level, has_default_release};
use crate::observed::Observed;
use crate::space;

/// Without compaction, this much history is worth a warning at any rate of growth.
const HISTORY_PERCENT_HIGH: i32 = 50;
/// This much history is worth a warning if a limit is less than [`WARN_BEFORE`] away. A smaller share may only be what
/// a client leaves between its own compactions.
const HISTORY_PERCENT_LOW: i32 = 10;
const WARN_BEFORE: SignedDuration = SignedDuration::from_hours(7 * 24);

/// The put that raises NOSPACE does not fit, so a full limit can be below 100%.
const FULL_PERCENT: u64 = threshold::FULL;

/// The last status stays while it is close, or while no member responds, so that a steady cluster causes no writes.
pub(super) fn status(observed: &Observed) -> Option<CapacityStatus> {
    let last = observed.last_status.capacity.clone();
    let Some(usage) = Usage::tightest(space::limits(observed)) else {
        return if observed.running().next().is_none() { last } else { None };
    };
    let seconds = space::limits(observed).filter_map(|usage| match usage.forecast {
        Forecast::FullInSeconds(seconds) => Some(SignedDuration::from_secs(seconds.try_into().ok()?)),
        Forecast::Steady | Forecast::Unknown => None,
    });
    let is_full = usage.percent() >= FULL_PERCENT && rejects_puts(observed);
    let full_time = seconds
        .chain(is_full.then_some(SignedDuration::ZERO))
        .min()
        .and_then(|left| whole_seconds(observed.now).checked_add(left).ok())
        .map(Time);
    let current = CapacityStatus {
        limit: match usage.limit {
            Limit::Quota => CapacityLimit::Quota,
            Limit::Disk => CapacityLimit::Disk,
            Limit::Memory => CapacityLimit::Memory,
        },
        limit_bytes: usage.limit_bytes.try_into().unwrap_or(i64::MAX),
        used_percent: usage.percent().try_into().unwrap_or(i32::MAX),
        history_percent: usage.history_percent().try_into().unwrap_or(i32::MAX),
        trend: match full_time {
            Some(_) => CapacityTrend::Growing,
            None if space::limits(observed).all(|usage| usage.forecast == Forecast::Unknown) => {
                CapacityTrend::Unknown
            }
            None => CapacityTrend::Steady,
        },
        full_time,
    };
    let current = Some(current).filter(|current| current.used_percent > 0)?;
    last.filter(|last| is_close(last, &current, observed.now)).or(Some(current))
}

fn is_close(last: &CapacityStatus, current: &CapacityStatus, now: Timestamp) -> bool {
    let [before, left] = [last, current].map(|status| {
        status.full_time.as_ref().map_or(0, |time| time.0.duration_since(now).as_secs().max(60))
    });
    (last.limit, last.trend) == (current.limit, current.trend)
        && last.limit_bytes.abs_diff(current.limit_bytes) <= current.limit_bytes.unsigned_abs() / 10
        && last.used_percent.abs_diff(current.used_percent) < 2
        && last.history_percent.abs_diff(current.history_percent) < 2
        && before.abs_diff(left) <= left.unsigned_abs() / 2
}

/// Returns the warning about a disk or memory that is `threshold` percent full.
pub(super) fn pressure(observed: &Observed, threshold: i32) -> Option<Verdict> {
    let capacity = status(observed).filter(|capacity| capacity.used_percent >= threshold)?;
    let (reason, problem) = match capacity.limit {
        CapacityLimit::Quota => return None,
        CapacityLimit::Disk => {
            (ConditionReason::DiskNearlyFull, "the data has nearly filled a member's volume")
        }
        CapacityLimit::Memory => (
            ConditionReason::MemoryNearlyFull,
            "the key index has nearly filled its share of the memory limit",
        ),
    };
    Some(Verdict::new(
        ConditionStatus::True,
        reason,
        format!("{problem}, and puts fail when it is full: {}", remedy(observed)?),
    ))
}

/// Returns the warning about history that nothing compacts.
pub(super) fn uncompacted(observed: &Observed) -> Option<Verdict> {
    if compacts(observed) || compacts_early_by_default(observed) || observed.awaits_import() {
        return None;
    }
    let capacity = status(observed)?;
    let was_raised = observed
        .last_status
        .conditions
        .iter()
        .any(|found| found.reason == ConditionReason::CompactionDisabled);
    let is_near = capacity.full_time.is_some_and(|time| time.0 < observed.now + WARN_BEFORE);
    let threshold = if was_raised || is_near { HISTORY_PERCENT_LOW } else { HISTORY_PERCENT_HIGH };
    let message = format!(
        "history is filling the cluster, and puts fail when it is full: {}",
        enable_compaction(observed)
    );
    (capacity.history_percent >= threshold)
        .then(|| Verdict::new(ConditionStatus::True, ConditionReason::CompactionDisabled, message))
}

/// Returns advice for the tightest limit, which depends on whether live keys or history fill it.
pub(super) fn remedy(observed: &Observed) -> Option<String> {
    let capacity = status(observed)?;
    let raise = match capacity.limit {
        CapacityLimit::Quota | CapacityLimit::Disk if crate::resize::is_shrinking(observed) => {
            "cancel the shrink by reverting spec.storage.size and spec.storage.quota"
        }
        CapacityLimit::Quota if fits_twice(observed, capacity.limit_bytes) => "double spec.storage.quota",
        CapacityLimit::Quota => "raise spec.storage.quota and spec.storage.size",
        CapacityLimit::Disk => "raise spec.storage.size",
        CapacityLimit::Memory => "raise spec.pod.resources.limits.memory",
    };
    let target = format!("{} -n {}", observed.cluster.name, observed.cluster.namespace);
    let revision = observed.running().map(|(_, member)| member.revision).max();
    Some(if observed.awaits_import() {
        raise.to_owned()
    } else if capacity.history_percent < capacity.used_percent / 3 {
        format!(
            "live keys take most of it, so {raise}, or delete keys and compact; `kubectl kvorum top {target}` lists them"
        )
    } else if rejects_puts(observed)
        && let Some(revision) = revision
    {
        // A new compaction policy would help only after its retention.
        format!(
            "history fills it, so {raise}, or discard all history with `kubectl kvorum ctl {target} -- compaction {revision}`"
        )
    } else if compacts_early_by_default(observed) {
        format!("the history of the last five minutes fills it, so {raise}")
    } else if !compacts(observed) {
        format!("history fills it, so {raise}, or {}", enable_compaction(observed))
    } else if observed.spec.auto_compaction.min_retention.is_some() {
        format!("history fills it, so {raise}, or lower spec.autoCompaction.minRetention")
    } else {
        format!("history fills it, so {raise}, or set spec.autoCompaction.minRetention")
    })
}

fn rejects_puts(observed: &Observed) -> bool {
    observed.running().any(|(_, member)| member.no_space)
}

/// Returns whether the volumes are large enough for twice the quota in the spec.
fn fits_twice(observed: &Observed, quota_bytes: i64) -> bool {
    observed.grown_spec().storage.quota.is_some()
        && observed
            .declared_storage
            .is_some_and(|volume| quota_bytes.unsigned_abs() <= volume.default_quota_bytes / 2)
}

fn compacts(observed: &Observed) -> bool {
    observed.spec.auto_compaction.retention.contains(|digit| matches!(digit, '1'..='9'))
        || names(&observed.spec, &["auto-compaction-retention"])
}

fn compacts_early_by_default(observed: &Observed) -> bool {
    has_default_min_retention(&observed.spec)
        && has_default_release(observed)
        && observed.member_pods().all(|(_, pod)| pod.has_default_compaction)
        && cluster_level(observed) >= Some(EARLY_COMPACTION_LEVEL)
}

fn enable_compaction(observed: &Observed) -> String {
    const PATCH: &str =
        r#"{"spec":{"autoCompaction":{"mode":"Periodic","retention":"8h","minRetention":"5m"}}}"#;
    let (name, namespace) = (&observed.cluster.name, &observed.cluster.namespace);
    format!("discard old revisions with `kubectl patch kvc {name} -n {namespace} --type=merge -p '{PATCH}'`")
}
