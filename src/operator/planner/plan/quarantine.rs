//! Deletes the quarantined volumes of replaced members, the oldest first.
//!
//! A volume is deleted after `spec.storage.retention.quarantineHours`, or earlier if there are more than `quarantineMax`.
//! Nothing is deleted while a voter is unhealthy, because the user may still need the data.

use jiff::{SignedDuration, Timestamp};
use kvorum_api::{OperationKind, Retention, RetentionPolicy};

use super::action::act;
use crate::assess::assess;
use crate::effective::EffectiveSpec;
use crate::names::MemberName;
use crate::observed::membership::Membership;
use crate::observed::{Observed, VolumeAnnotations};
use crate::reason::Reason;
use crate::step::{Plan, Step};

/// A quarantined volume.
pub(crate) struct Kept<'a> {
    pub(crate) name: &'a MemberName,
    pub(crate) annotations: &'a VolumeAnnotations,
    pub(crate) since: Timestamp,
    pub(crate) until: Timestamp,
}

/// Returns the quarantined volumes, the oldest first. They include those of a cluster that this resource has discarded.
pub(crate) fn kept<'a>(retention: &Retention, observed: &'a Observed) -> Vec<Kept<'a>> {
    let period = SignedDuration::from_hours(retention.quarantine_hours.into());
    let retired = assess(observed).volumes().filter(|found| {
        found.role.is_retired() && !found.volume.is_terminating() && !found.volume.is_ephemeral
    });
    let kept = retired.filter_map(|found| {
        let annotations = found.annotations()?;
        if !found.is_own && annotations.cluster_id != observed.cluster_id() {
            return None;
        }
        let since = annotations.quarantined?;
        Some(Kept {
            name: found.name,
            annotations,
            since,
            until: since.saturating_add(period).unwrap_or(Timestamp::MAX),
        })
    });
    let mut kept: Vec<_> = kept.collect();
    kept.sort_by_key(|kept| (kept.since, kept.name.ordinal()));
    kept
}

pub(super) fn plan(effective: &EffectiveSpec, membership: &Membership<'_>) -> Option<Plan> {
    if membership.healthy_voters() < membership.voters() {
        return None;
    }
    let observed = membership.observed;
    let retention = &effective.retention;
    let mut kept = kept(retention, observed);
    // A Pod on a dead node may still hold its volume.
    kept.retain(|kept| observed.pod(kept.name).is_none());
    let oldest = kept.first()?;
    let why = if oldest.until <= observed.now {
        format!("spec.storage.retention.quarantineHours is {}", retention.quarantine_hours)
    } else if kept.len() > usize::try_from(retention.quarantine_max).unwrap_or_default() {
        format!("spec.storage.retention.quarantineMax is {}", retention.quarantine_max)
    } else {
        return None;
    };
    let reason = Reason::QuarantineOver { member: oldest.name.clone(), why };
    let step = Step::ReleaseVolume { member: oldest.name.clone(), policy: RetentionPolicy::Delete };
    Some(act(step, reason, OperationKind::Maintain, Some(oldest.name)))
}
