//! Grows the volumes and the space quota as `spec.storage.autoGrow` allows, and disarms the NOSPACE alarm.
//!
//! The operator never edits the spec. It records a larger size in the status, and the other planners
//! read the size from [`Observed::grown_spec`]. They expand the PVCs as usual. Once all have grown, the quota follows with a
//! rolling update. Nothing here deletes keys or compacts.

#[cfg(test)]
mod tests;

use std::borrow::Cow;

use jiff::SignedDuration;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kvorum_api::{AutoGrowStatus, KvorumClusterSpec, Storage};
use kvorum_core::space::{Limit, Usage, threshold};
use kvorum_core::types::MemberId;

use crate::arguments::names;
use crate::assess::assess;
use crate::helper::{HelperReason, JobState};
use crate::import::JobKind;
use crate::observed::{ClaimSizes, Growth, Member, Observed, RunningStatus};
use crate::validate::bytes;

/// Growth starts below the 80% of the QuotaPressure condition, so that the condition means that it has not helped.
const GROW_AT_PERCENT: i64 = threshold::GROW as i64;

/// The alarm stays while a member is this full, because a few writes would raise it again.
const FULL_PERCENT: i64 = threshold::FULL as i64;

/// An alarm that returns has another cause than the quota, such as memory.
const DISARM_INTERVAL: SignedDuration = SignedDuration::from_secs(60);

const MIB: f64 = (1 << 20) as f64;

impl Observed {
    /// Returns the spec with the size and the quota that the cluster has grown to, and without a medium that is ignored.
    pub fn grown_spec(&self) -> Cow<'_, KvorumClusterSpec> {
        let mut spec = grown_spec(&self.spec, self.memory().auto_grow, self.claim_sizes);
        if assess(self).medium() != spec.storage.medium {
            spec.to_mut().storage.medium = None;
        }
        spec
    }
}

/// Like [`Observed::grown_spec`], for a platform that is still observing.
pub fn grown_spec<'a>(
    spec: &'a KvorumClusterSpec,
    status: Option<&AutoGrowStatus>,
    claims: ClaimSizes,
) -> Cow<'a, KvorumClusterSpec> {
    let mut spec = Cow::Borrowed(spec);
    if status.is_some() || spec.storage.auto_grow.is_some() {
        grow(&mut spec.to_mut().storage, status, claims);
    }
    spec
}

fn grow(storage: &mut Storage, status: Option<&AutoGrowStatus>, claims: ClaimSizes) {
    let ClaimSizes { requested, capacity } = claims;
    let grown = status.cloned().unwrap_or_default();
    let Some(declared) = bytes(&storage.size).filter(|_| !storage.allow_shrink) else { return };
    let (quota, recorded) = (amount(&storage.quota), amount(&grown.size));
    // A lower limit withdraws a growth that the PVCs have not accepted yet.
    let is_withdrawn = grown.next_quota.is_some() && recorded > max_size(storage) && requested > 0.0;
    let recorded = recorded.map(|size| if is_withdrawn { size.min(requested) } else { size });
    let size = recorded.or(max_size(storage).map(|limit| requested.min(limit))).unwrap_or(0.0);
    let grown_quota = match recorded {
        // A larger size in the spec brings its own default quota.
        Some(_) => amount(&grown.quota).filter(|_| quota.is_some() || declared <= size),
        None => quota.map(|quota| quota * size.min(capacity) / declared),
    };
    if size >= declared + MIB {
        storage.size = quantity(size);
    }
    if let Some(grown) = grown_quota.filter(|grown| *grown >= quota.unwrap_or(0.0) + MIB) {
        storage.quota = Some(quantity(grown));
    }
}

fn amount(text: &Option<String>) -> Option<f64> {
    bytes(text.as_ref()?)
}

/// Rounds down to whole MiB.
fn quantity(bytes: f64) -> String {
    match (bytes / MIB) as u64 {
        mib if mib % 1024 == 0 => format!("{}Gi", mib / 1024),
        mib => format!("{mib}Mi"),
    }
}

fn max_size(storage: &Storage) -> Option<f64> {
    bytes(&storage.auto_grow.as_ref()?.max_size)
}

/// The status to publish, and whether to disarm the alarm once it is published.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Decision {
    pub status: AutoGrowStatus,
    pub disarm: bool,
}

pub fn decide(observed: &Observed) -> Decision {
    let mut status = observed.memory().auto_grow.cloned().unwrap_or_default();
    status.largest_prefixes = match needs_prefixes(observed) {
        true => observed.largest_prefixes.clone().unwrap_or(status.largest_prefixes),
        false => Vec::new(),
    };
    if observed.list().is_none() || assess(observed).is_paused() || observed.deleting {
        return Decision { status, disarm: false };
    }
    let storage = &observed.grown_spec().storage;
    if storage.allow_shrink {
        (status.size, status.quota, status.next_quota) = (None, None, None);
    } else if status.next_quota.is_some() && amount(&status.size) > bytes(&storage.size) {
        (status.size, status.next_quota) = (Some(storage.size.clone()), None);
    } else if have_volumes_grown(observed) {
        status.quota = status.next_quota.take().or(status.quota);
    }
    let grows = observed.spec.storage.auto_grow.is_some();
    let is_volume_filled = limits(observed)
        .any(|usage| usage.limit == Limit::Disk && usage.percent().cast_signed() >= GROW_AT_PERCENT);
    if grows
        && (is_filled(observed, GROW_AT_PERCENT) || is_volume_filled || is_too_small_for_restore(observed))
        && has_settled(observed)
        && let Ok((size, quota)) = next_step(observed)
    {
        status.quota.clone_from(&storage.quota);
        (status.size, status.next_quota) = (Some(quantity(size)), Some(quantity(quota)));
    }
    let is_full = is_filled(observed, FULL_PERCENT)
        || limits(observed).any(|usage| usage.percent().cast_signed() >= FULL_PERCENT);
    status.disarm_time = status.disarm_time.filter(|_| !is_full);
    let is_due = status
        .disarm_time
        .as_ref()
        .is_none_or(|time| observed.now.duration_since(time.0).abs() >= DISARM_INTERVAL);
    // A member that is restarting may still have the old quota.
    let all_respond = observed.member_pods().all(|(name, _)| observed.member(name).running().is_some());
    let has_alarm = members(observed).any(|member| member.no_space) && manages_alarm(observed);
    let disarm = has_alarm && !is_full && is_due && (all_respond || has_settled(observed));
    if disarm {
        status.disarm_time = Some(Time(observed.now));
    }
    Decision { status, disarm }
}

/// Returns whether the operator disarms an active NOSPACE alarm once there is room.
pub(crate) fn manages_alarm(observed: &Observed) -> bool {
    observed.spec.storage.auto_grow.is_some()
        || observed.select(Member::space).any(|(_, space)| !space.quota_alarms.is_empty())
}

/// Returns whether the operator may disarm this member's alarm. Without `autoGrow`, the quota must have raised it.
pub fn may_disarm(observed: &Observed, member: MemberId) -> bool {
    observed.spec.storage.auto_grow.is_some()
        || observed.select(Member::space).any(|(_, space)| space.quota_alarms.contains(&member))
}

/// Returns the limits of the members that can stop the cluster's writes. A local shortage is reported elsewhere.
pub(crate) fn limits(observed: &Observed) -> impl Iterator<Item = Usage> {
    let counts = |member: &&Member| {
        member.running().is_some_and(|status| !status.learner) && !member.has_full_volume()
    };
    let spaces = observed.members.values().filter(counts).filter_map(Member::space);
    spaces.flat_map(|space| space.limits.iter().copied())
}

fn members(observed: &Observed) -> impl Iterator<Item = &RunningStatus> {
    observed.running().map(|(_, member)| member)
}

fn is_filled(observed: &Observed, percent: i64) -> bool {
    members(observed).any(|member| {
        member.quota_bytes > 0 && member.used_bytes.saturating_mul(100) / member.quota_bytes >= percent
    })
}

/// Returns whether the members could not take a restore because of their current quota. A manifest does not have
/// the quota to which the original cluster had grown.
fn is_too_small_for_restore(observed: &Observed) -> bool {
    let job = observed.job(JobKind::Restore).filter(|_| observed.awaits_import());
    let Some(JobState::Failed(failure)) = job.map(|job| &job.state) else { return false };
    members(observed)
        .any(|member| failure.reason == HelperReason::QuotaTooSmall(member.quota_bytes.unsigned_abs()))
}

/// Returns the size to which the volumes are growing.
pub(crate) fn pending_size(observed: &Observed) -> Option<&str> {
    let status = observed.memory().auto_grow?;
    status.next_quota.as_ref().and(status.size.as_deref())
}

fn have_volumes_grown(observed: &Observed) -> bool {
    observed
        .member_pods()
        .filter_map(|(name, _)| observed.volume(name))
        .all(|volume| volume.smaller.is_none())
}

/// Returns whether the last growth has reached every volume and every member that responds.
fn has_settled(observed: &Observed) -> bool {
    let quota = amount(&crate::limits::stage(observed).spec.storage.quota);
    let has_quota = |member: &RunningStatus| quota.is_none_or(|quota| member.quota_bytes == quota as i64);
    observed.memory().auto_grow.is_none_or(|status| status.next_quota.is_none())
        && have_volumes_grown(observed)
        && members(observed).all(has_quota)
        && observed.member_pods().all(|(_, pod)| !pod.quota_outdated)
}

/// Returns the next size and quota, or why the cluster cannot grow.
fn next_step(observed: &Observed) -> Result<(f64, f64), String> {
    let storage = &observed.grown_spec().storage;
    if names(&observed.spec, &["quota-backend-bytes"]) {
        return Err("spec.pod sets that quota; use spec.storage.quota instead".to_owned());
    }
    if let Some(why) = refusal(observed) {
        return Err(format!("the volumes cannot grow to {}: {why}; fix that", storage.size));
    }
    let quota = members(observed).map(|member| member.quota_bytes).min().unwrap_or(0) as f64;
    let (size, limit) = bytes(&storage.size).zip(max_size(storage)).unwrap_or_default();
    // A volume must hold the data twice, and an oversized one has more quota than its request allows.
    let next_size = (size * 2.0).max(quota * 4.0).min(limit);
    let next_quota = (quota * (next_size / size).min(2.0)).min(next_size / 2.0);
    match next_size >= size + MIB && next_quota >= quota + MIB {
        true => Ok((next_size, next_quota)),
        false => Err("the volumes have reached spec.storage.autoGrow.maxSize; raise it".to_owned()),
    }
}

/// Returns why a volume cannot be expanded. An unbound one can be once it is bound.
fn refusal(observed: &Observed) -> Option<&str> {
    observed.member_pods().filter_map(|(name, _)| observed.volume(name)).find_map(|volume| {
        match &volume.smaller {
            Some(Growth::Refused(why)) if volume.claim.as_ref()?.ever_bound => Some(why.as_str()),
            _ => None,
        }
    })
}

/// Returns why `autoGrow` can add no more space, once the last growth is in effect or cannot take effect.
pub(crate) fn limit(observed: &Observed) -> Option<String> {
    observed.spec.storage.auto_grow.as_ref()?;
    // Without a response, the quota is unknown.
    members(observed).next()?;
    let is_final = has_settled(observed)
        || refusal(observed).is_some()
        || names(&observed.spec, &["quota-backend-bytes"]);
    next_step(observed).err().filter(|_| is_final)
}

/// Returns whether to report the largest prefixes.
pub fn needs_prefixes(observed: &Observed) -> bool {
    is_filled(observed, GROW_AT_PERCENT) && limit(observed).is_some()
}
