//! Has the disk of a member that was replaced been kept for long enough? It goes when its time is over,
//! or when there are more than the spec keeps, the oldest first.
//!
//! Never while a member does not serve: until all is well again, somebody may want the data back.

use jiff::{SignedDuration, Timestamp};
use kvorum_api::{OperationKind, Retention, RetentionPolicy};

use super::action::act;
use crate::effective::EffectiveSpec;
use crate::names::MemberName;
use crate::observed::membership::Membership;
use crate::observed::{Observed, VolumeAnnotations};
use crate::reason::Reason;
use crate::step::{Plan, Step};

/// A disk that is kept.
pub(crate) struct Kept<'a> {
    pub(crate) name: &'a MemberName,
    pub(crate) annotations: &'a VolumeAnnotations,
    pub(crate) since: Timestamp,
    pub(crate) until: Timestamp,
}

/// The disks of this cluster that are kept, and of one that was given up for it, the oldest first.
pub(crate) fn kept<'a>(retention: &Retention, observed: &'a Observed) -> Vec<Kept<'a>> {
    let span = SignedDuration::from_hours(retention.quarantine_hours.into());
    let volumes = observed.volumes().filter(|(_, volume)| !volume.is_terminating());
    let volume_annotations = volumes.filter_map(|(name, volume)| Some((name, volume.annotations.as_ref()?)));
    let is_ours = |annotations: &VolumeAnnotations| {
        annotations.cluster_id == observed.cluster_id() || annotations.owner == observed.cluster.uid
    };
    let ours = volume_annotations.filter(|(_, annotations)| annotations.retired && is_ours(annotations));
    let kept = ours.filter_map(|(name, annotations)| {
        let since = annotations.quarantined?;
        Some(Kept { name, annotations, since, until: since.saturating_add(span).unwrap_or(Timestamp::MAX) })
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
    // On a dead node a process may still have its disk.
    let mut kept = kept(retention, observed);
    kept.retain(|kept| observed.pod(kept.name).is_none());
    let over = kept.len().saturating_sub(usize::try_from(retention.quarantine_max).unwrap_or_default());
    let first = kept.first()?;
    let why = match (first.until <= observed.now, over > 0) {
        (true, _) => format!("spec.storage.retention.quarantineHours is {}", retention.quarantine_hours),
        (false, true) => {
            format!("spec.storage.retention.quarantineMax is {}", retention.quarantine_max)
        }
        (false, false) => return None,
    };
    let reason = Reason::QuarantineOver { member: first.name.clone(), why };
    let step = Step::ReleaseVolume { member: first.name.clone(), policy: RetentionPolicy::Delete };
    Some(act(step, reason, OperationKind::Maintain, Some(first.name)))
}
