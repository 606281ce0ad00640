//! Use of the space quota. Both the size and the warning have hysteresis, to keep status writes rare.

use kvorum_api::{
    CapacityLimit, ConditionReason, ConditionStatus, ConditionType, KvorumClusterStatus, StorageStatus,
};
use kvorum_core::space::threshold;

use super::capacity;
use crate::condition::{Event, Verdict};
use crate::limits::{Kind, decides_alike};
use crate::observed::Observed;
use crate::reported::EventReason;
use crate::space;

const WARN_AT_PERCENT: i32 = threshold::WARN as i32;
const CLEAR_BELOW_PERCENT: i32 = threshold::END_WARNING as i32;

/// Returns the usage of the fullest member. The last status stays if it is within 1% of the quota, or if no member
/// responds. An edit of the spec refreshes it, so that it is exact when a hibernation begins.
pub(super) fn usage(observed: &Observed) -> Option<StorageStatus> {
    let members = observed.running().map(|(_, member)| member).filter(|member| member.quota_bytes > 0);
    let usages = members.map(|member| StorageStatus {
        used_bytes: member.used_bytes,
        quota_bytes: member.quota_bytes,
        used_percent: (member.used_bytes.saturating_mul(100) / member.quota_bytes)
            .try_into()
            .unwrap_or(i32::MAX),
    });
    let fullest = usages.max_by_key(|usage| (usage.used_percent, -usage.quota_bytes, usage.used_bytes));
    let is_close = |last: &StorageStatus| {
        fullest.is_none_or(|now| {
            now.quota_bytes == last.quota_bytes
                && (now.used_bytes - last.used_bytes).abs() < now.quota_bytes / 100
                && observed.generation == observed.last_status.observed_generation
                && decides_alike(observed, Kind::Quota, [last.used_bytes, now.used_bytes])
        })
    };
    observed.last_status.storage.filter(is_close).or(fullest)
}

/// Returns the QuotaPressure condition. Its message has no current figure, so it causes only one event.
pub(super) fn quota_pressure(observed: &Observed) -> Verdict {
    let was_raised = observed.last_status.conditions.iter().any(|condition| {
        condition.kind == ConditionType::QuotaPressure
            && condition.status == ConditionStatus::True
            && condition.reason != ConditionReason::CompactionDisabled
    });
    let threshold = if was_raised { CLEAR_BELOW_PERCENT } else { WARN_AT_PERCENT };
    if let Some(verdict) = capacity::pressure(observed, threshold) {
        return verdict;
    }
    match (usage(observed).filter(|usage| usage.used_percent >= threshold), space::limit(observed)) {
        (Some(usage), Some(limit)) => {
            let message = format!(
                "the data has reached {WARN_AT_PERCENT}% of the {} MiB space quota, and {limit}, or delete keys and \
                 compact; status.autoGrow.largestPrefixes shows what takes the space",
                usage.quota_bytes >> 20
            );
            Verdict::new(ConditionStatus::True, ConditionReason::StorageLimitReached, message)
        }
        (Some(usage), None) if let Some(size) = space::pending_size(observed) => {
            let message = format!(
                "the data has reached {WARN_AT_PERCENT}% of the {} MiB space quota, which spec.storage.autoGrow raises \
                 once all volumes have grown to {size}; if that lasts, see the events of the PVCs",
                usage.quota_bytes >> 20
            );
            Verdict::new(ConditionStatus::True, ConditionReason::QuotaNearlyFull, message)
        }
        (Some(usage), None) if let Some(remedy) = capacity::remedy(observed) => {
            let message = format!(
                "the data has reached {WARN_AT_PERCENT}% of the {} MiB space quota, and puts fail at 100%: {remedy}",
                usage.quota_bytes >> 20
            );
            Verdict::new(ConditionStatus::True, ConditionReason::QuotaNearlyFull, message)
        }
        (Some(usage), None) => {
            let message = format!(
                "the data has reached {WARN_AT_PERCENT}% of the {} MiB space quota, and puts fail at 100%: compact \
                 the history (spec.autoCompaction), delete keys, or raise spec.storage.quota and spec.storage.size; \
                 `kubectl kvorum top {} -n {}` shows the largest prefixes",
                usage.quota_bytes >> 20,
                observed.cluster.name,
                observed.cluster.namespace
            );
            Verdict::new(ConditionStatus::True, ConditionReason::QuotaNearlyFull, message)
        }
        (None, _) => capacity::uncompacted(observed).unwrap_or_else(|| {
            Verdict::new(ConditionStatus::False, ConditionReason::Settled, "no quota pressure detected")
        }),
    }
}

/// Returns an event for each new action of `spec.storage.autoGrow`, and for its first list of prefixes.
pub(super) fn events(previous: &KvorumClusterStatus, status: &KvorumClusterStatus) -> Vec<Event> {
    let [old, new] = [previous, status].map(|status| status.auto_grow.clone().unwrap_or_default());
    let event = |warning, reason: EventReason, note| Event { warning, reason: reason.into(), note };
    let has_grown = new.size != old.size && new.next_quota.is_some();
    let grown = if has_grown { new.size.as_ref() } else { None };
    let grown = grown.map(|size| {
        event(false, EventReason::StorageGrown, format!("growing the volumes to {size}, and then the quota"))
    });
    let disarmed = (new.disarm_time > old.disarm_time).then(|| {
        event(
            false,
            EventReason::AlarmDisarmed,
            "disarming the NOSPACE alarm, because there is space".to_owned(),
        )
    });
    let sizes = new.largest_prefixes.iter().map(|usage| {
        format!(
            "{:?} ({} KiB, and {} KiB of history)",
            usage.prefix,
            usage.live_bytes >> 10,
            usage.history_bytes >> 10
        )
    });
    let largest = (old.largest_prefixes.is_empty() && !new.largest_prefixes.is_empty()).then(|| {
        let sizes = sizes.collect::<Vec<_>>().join(", ");
        event(
            true,
            EventReason::LargestPrefixes,
            format!("the cluster cannot grow; the largest prefixes are {sizes}"),
        )
    });
    [grown, disarmed, largest].into_iter().flatten().collect()
}

/// Explains an active NOSPACE alarm.
pub(super) fn describe_alarm(observed: &Observed) -> String {
    let last_step =
        if space::manages_alarm(observed) { ". The operator then disarms" } else { ", then disarm" };
    let full = capacity::status(observed).filter(|capacity| capacity.used_percent >= WARN_AT_PERCENT);
    if full.is_none() && space::decide(observed).disarm {
        return "the cluster rejects puts, but has space again; the operator is about to disarm the NOSPACE alarm".to_owned();
    }
    let Some((full, remedy)) = full.zip(capacity::remedy(observed)) else {
        return format!(
            "the cluster rejects puts because a member has reached its space quota, volume size or memory \
             limit: compact and defragment, or raise that limit{last_step} the NOSPACE alarm"
        );
    };
    let (limit, end) = match full.limit {
        CapacityLimit::Quota => ("space quota", format!("{last_step} the NOSPACE alarm")),
        CapacityLimit::Disk => ("volume size", String::new()),
        CapacityLimit::Memory => ("memory limit", String::new()),
    };
    format!("the cluster rejects puts because a member has reached its {limit}: {remedy}{end}")
}
