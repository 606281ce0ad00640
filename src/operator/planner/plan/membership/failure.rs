//! Decides which members must be replaced because they have failed.
//!
//! [`health`] classifies each member. This module applies `spec.replacement` and the user's request to the result.
//! [`migration`] covers the voters that are replaced although they have not failed.

use jiff::{SignedDuration, Timestamp};
use kvorum_api::{OnDrain, OperationKind};

use super::migration;
use crate::advice::{Advice, VolumeProblem};
use crate::effective::EffectiveSpec;
use crate::observed::DataFault;
use crate::observed::membership::{ListedMember, Membership};
use crate::plan::action::wait;
use crate::plan::health::{self, Health};
use crate::reason::{Reason, TO_THE_SECOND, WaitingOn};
use crate::step::Plan;

/// The window of `spec.replacement.maxPerHour`.
const HOUR: SignedDuration = SignedDuration::from_hours(1);

/// A member that is unhealthy for a shorter time may only have missed one probe.
const UNHEALTHY_AFTER: SignedDuration = SignedDuration::from_secs(10);

/// A member that must be removed before its successor is added.
pub(crate) struct Failure<'r, 'o> {
    pub(super) member: &'r ListedMember<'o>,
    cause: Cause,
    /// The user has asked for the replacement, so neither the rate limit nor a lack of room delays it.
    is_requested: bool,
}

enum Cause {
    /// Its data is lost or damaged.
    Data { detail: String },
    /// The leader has been unable to replicate to it for the whole replacement timeout.
    Unreachable { since: Timestamp },
    /// Its volume is bound to a node that is out of service.
    OutOfService { node: String },
    /// Its volume is bound to a drained node, and its Pod has been evicted.
    Drained { node: String },
    /// It had no PVC, and its Pod was deleted. That is routine, so no limit applies.
    PodDeleted,
    /// It has no PVC and is down, and these new settings may be the fix.
    Outdated { fields: Vec<String> },
    /// The user has asked to replace a learner or an unhealthy voter.
    Requested,
}

impl Failure<'_, '_> {
    /// Returns whether it is a voter with intact data, which could rejoin while its successor has no room.
    pub(super) fn may_return(&self) -> bool {
        matches!(self.cause, Cause::Unreachable { .. } | Cause::OutOfService { .. } | Cause::Drained { .. })
            && !self.member.listed.learner
            && !self.is_requested
            && !self.member.record.is_ephemeral()
    }

    /// Returns whether clients may still use the member. A damaged member can serve, and a member that the user asked
    /// to replace may be unreachable only from the operator.
    pub(super) fn may_have_clients(&self) -> bool {
        self.member.healthy() || matches!(self.cause, Cause::Requested)
    }

    pub(super) fn reason(&self) -> Reason {
        let member = self.member.name.clone();
        match &self.cause {
            Cause::Data { detail } => Reason::MemberFailed { member, why: detail.clone() },
            Cause::Unreachable { since } => {
                let since = since.strftime(TO_THE_SECOND);
                let why = match self.member.record.hung_disk() {
                    Some(cause) => format!("stalled since {since}: {cause}"),
                    None => format!("unreachable from the leader since {since}"),
                };
                Reason::MemberFailed { member, why }
            }
            Cause::OutOfService { node } => Reason::MemberFailed {
                member,
                why: format!("its volume is bound to node {node}, which is out of service"),
            },
            Cause::Drained { node } => Reason::NodeDrained { member, node: node.clone() },
            Cause::PodDeleted => Reason::PodDeleted { member },
            Cause::Outdated { fields } => Reason::SettingsDiffer { member, fields: fields.clone() },
            Cause::Requested => Reason::ReplacementRequested { member },
        }
    }

    /// Returns whether `spec.replacement.enabled` and `maxPerHour` apply.
    fn is_automatic(&self) -> bool {
        matches!(self.cause, Cause::Data { .. } | Cause::Unreachable { .. } | Cause::OutOfService { .. })
            && !self.is_requested
    }
}

/// Returns the members to replace, including those that wait for the rate limit.
///
/// Returns none while a learner is ready for promotion, because that adds a healthy voter at once. Also returns none
/// during a scale-in, because that removes unhealthy members first.
pub(super) fn failed_members<'r, 'o>(
    effective: &'r EffectiveSpec,
    membership: &'r Membership<'o>,
) -> impl Iterator<Item = Failure<'r, 'o>> {
    let is_deferred = move || {
        let can_promote =
            membership.learners().any(|learner| learner.healthy() && membership.is_in_sync(learner));
        let target = migration::target_size(effective, migration::next(effective, membership).as_ref());
        membership.unmanaged.is_empty() && (can_promote || membership.members.len() > target)
    };
    let failed = membership.members.iter().filter_map(move |member| {
        let is_requested = membership.observed.member_to_replace().as_ref() == Some(&member.name);
        Some(Failure {
            member,
            cause: find_cause(effective, membership, member, is_requested)?,
            is_requested,
        })
    });
    failed.filter(move |failed| {
        (effective.spec.replacement.enabled || !failed.is_automatic()) && !is_deferred()
    })
}

/// Returns the failed members whose replacement the rate limit allows now.
pub(super) fn replaceable_members<'r, 'o>(
    effective: &'r EffectiveSpec,
    membership: &'r Membership<'o>,
) -> impl Iterator<Item = Failure<'r, 'o>> {
    failed_members(effective, membership)
        .filter(|failed| rate_limited_until(effective, membership, failed).is_none())
}

/// Returns why the member counts as failed, or `None` if it does not.
fn find_cause(
    effective: &EffectiveSpec,
    membership: &Membership<'_>,
    member: &ListedMember<'_>,
    is_requested: bool,
) -> Option<Cause> {
    let observed = membership.observed;
    let is_deleted = member.volume.is_none() && member.pod.is_none_or(|pod| pod.state.is_stopping());
    match health::classify(membership, member) {
        Health::VolumeLost { .. } if is_deleted && observed.has_ephemeral_members() => {
            Some(Cause::PodDeleted)
        }
        Health::VolumeLost { detail } | Health::Corrupt { detail } => Some(Cause::Data { detail }),
        Health::NodeGone { node } => {
            Some(Cause::Data { detail: format!("its volume is bound to node {node}, which is gone") })
        }
        // An unmanaged member means that the user is changing the membership too, so a member that may return stays.
        _ if !membership.unmanaged.is_empty() => None,
        _ if is_requested && must_leave_first(membership, member) => Some(Cause::Requested),
        Health::Unreachable { .. } | Health::Restarting
            if let Some(fields) = outdated_and_down(effective, membership, member) =>
        {
            Some(Cause::Outdated { fields })
        }
        Health::Unreachable { since } => {
            (observed.now >= health::failure_time(observed, since)).then_some(Cause::Unreachable { since })
        }
        Health::NodeOutOfService { node } => Some(Cause::OutOfService { node }),
        Health::Drained { node } => {
            // A learner has no data worth waiting for. One that never started stays, because its successor might not
            // start either.
            let is_expendable = member.listed.learner && member.listed.started();
            let is_replaced = effective.spec.replacement.on_drain == OnDrain::Migrate || is_expendable;
            is_replaced.then_some(Cause::Drained { node })
        }
        Health::Running | Health::Restarting | Health::Unknown => {
            // The text contains no changing number, so that it causes only one event.
            let damage = health::stalled_repair(membership, member, health::timeout(observed))?;
            Some(Cause::Data { detail: format!("its repair has stalled: {damage}") })
        }
        // Only the user may discard this data.
        Health::Copied => None,
    }
}

/// Returns the outdated fields of a voter that only a replacement can give them, if it has been down for longer than a
/// restart takes.
fn outdated_and_down(
    effective: &EffectiveSpec,
    membership: &Membership<'_>,
    member: &ListedMember<'_>,
) -> Option<Vec<String>> {
    let observed = membership.observed;
    let is_down = !membership.has_link(member.listed.id)
        && health::is_down_for(observed, member, health::RESTARTED_WITHIN + observed.read_time());
    let fields = (member.record.is_ephemeral() && is_down).then(|| member.outdated(&effective.settings))?;
    (!fields.is_empty()).then_some(fields)
}

/// Returns whether a member that the user asked to replace must be removed before its successor is added: it is a
/// learner, or it is down. A voter that was restarted after the request, as in a rolling update, gets the whole
/// replacement timeout to return.
fn must_leave_first(membership: &Membership<'_>, member: &ListedMember<'_>) -> bool {
    let observed = membership.observed;
    let requested_at = member.volume.and_then(|volume| volume.annotations.as_ref()?.quarantined);
    let was_healthy =
        requested_at.is_some() && requested_at < health::unhealthy_since(observed, &member.name);
    let is_updating =
        observed.memory().is_rolling() || member.pod.is_some_and(|pod| pod.created > requested_at);
    let timeout = if was_healthy && is_updating { health::timeout(observed) } else { UNHEALTHY_AFTER };
    member.listed.learner || health::is_down_for(observed, member, timeout)
}

/// Returns when the rate limit allows this replacement, or `None` if it does now. Learners and voters are counted
/// separately, and a repeated attempt counts once.
fn rate_limited_until(
    effective: &EffectiveSpec,
    membership: &Membership<'_>,
    failed: &Failure<'_, '_>,
) -> Option<Timestamp> {
    if !failed.is_automatic() {
        return None;
    }
    let observed = membership.observed;
    let name = failed.member.name.to_string();
    let replaced = observed.memory().replaced.iter();
    let counted = replaced.filter(|old| old.member != name && old.learner == failed.member.listed.learner);
    let recent: Vec<_> =
        counted.map(|old| old.at.0).filter(|at| observed.now.duration_since(*at) < HOUR).collect();
    let limit = usize::try_from(effective.spec.replacement.max_per_hour).unwrap_or_default();
    let excess = recent.len().checked_sub(limit)?;
    recent.get(excess).map(|at| at.saturating_add(HOUR).unwrap_or(Timestamp::MAX))
}

/// Returns a waiting plan if the rate limit delays a replacement. That also holds back rolling updates.
pub(crate) fn wait_for_rate_limit(effective: &EffectiveSpec, membership: &Membership<'_>) -> Option<Plan> {
    failed_members(effective, membership).find_map(|failed| {
        let again_at = rate_limited_until(effective, membership, &failed)?;
        let waiting_on = WaitingOn::Budget { per_hour: effective.spec.replacement.max_per_hour, again_at };
        Some(wait(failed.reason(), Some(waiting_on), Some(OperationKind::Replace), Some(&failed.member.name)))
    })
}

/// Returns what a member that is down but not being replaced waits for: its node, the user, or the end of the timeout.
pub(crate) fn wait_for_return(effective: &EffectiveSpec, membership: &Membership<'_>) -> Option<WaitingOn> {
    let observed = membership.observed;
    let may_replace = effective.spec.replacement.enabled && membership.unmanaged.is_empty();
    membership.members.iter().find_map(|candidate| {
        let member = candidate.name.clone();
        match health::classify(membership, candidate) {
            Health::Drained { node } => Some(WaitingOn::Node { member, node }),
            Health::Copied => {
                let has_diverged = candidate.record.explain(DataFault::Diverged).is_some();
                let volume = if has_diverged { VolumeProblem::Diverged } else { VolumeProblem::Copied };
                Some(Advice::ReplaceMember { member, volume }.into())
            }
            Health::Unreachable { since }
                if may_replace && observed.now.duration_since(since) > health::RESTARTED_WITHIN =>
            {
                Some(WaitingOn::Return { member, replaced_at: health::failure_time(observed, since) })
            }
            _ => None,
        }
    })
}
