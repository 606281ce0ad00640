//! Adds platform-level causes to the Degraded condition, whichever step the planner has chosen.

use std::collections::BTreeMap;

use jiff::SignedDuration;
use kvorum_api::{ConditionReason, ConditionStatus, ConditionType};

use super::outcome::Outcome;
use crate::condition::Verdict;
use crate::observed::membership::Membership;
use crate::observed::{Observed, PodState};
use crate::reason::WaitingOn;
use crate::step::Step;

/// Time for a new Pod to be scheduled and to stop failing before the cluster counts as degraded.
pub(super) const STARTUP_GRACE: SignedDuration = SignedDuration::from_secs(30);

/// Time for a scheduled Pod to attach its volume and pull its image.
const CREATION_GRACE: SignedDuration = SignedDuration::from_mins(5);

/// Appends the causes to a true Degraded condition, or makes it true if the cluster is stuck.
pub(super) fn diagnose(
    observed: &Observed,
    membership: Option<&Membership<'_>>,
    outcome: Outcome<'_>,
    degraded: Verdict,
) -> Verdict {
    let Outcome::Planned { plan, failed, .. } = outcome else { return degraded };
    if observed.deleting || observed.hibernates() {
        return degraded;
    }
    let is_degraded = degraded.is_true();
    let mut causes = member_causes(observed, membership, is_degraded);
    let is_unexplained = causes.is_empty() || matches!(plan.waiting_on, Some(WaitingOn::Room { .. }));
    if is_unexplained && matches!(plan.step, Step::Form { .. } | Step::Start(_) | Step::ServeDiscovery { .. })
    {
        causes.extend(failed.map(|error| (error, vec![format!("cannot {}", plan.step)])));
    }
    let causes = causes.into_iter().filter(|(cause, _)| !degraded.message.contains(cause));
    let causes: Vec<_> = causes.map(|(cause, members)| format!("{}: {cause}", members.join(", "))).collect();
    match (is_degraded, causes.is_empty()) {
        (true, true) => degraded,
        (true, false) => {
            Verdict { message: format!("{}; {}", degraded.message, causes.join("; ")), ..degraded }
        }
        (false, false) => {
            Verdict::new(ConditionStatus::True, ConditionReason::MemberCannotStart, causes.join("; "))
        }
        (false, true) => membership
            .and_then(|membership| missing_voter(membership).or_else(|| broken_service(observed)))
            .unwrap_or(degraded),
    }
}

/// Returns whether a Pod has been unable to run for a while, or cannot be created.
pub(super) fn is_start_failing(
    observed: &Observed,
    membership: Option<&Membership<'_>>,
    outcome: Outcome<'_>,
) -> bool {
    let Outcome::Planned { plan, failed, .. } = outcome else { return false };
    (failed.is_some() && matches!(plan.step, Step::Start(_)))
        || !member_causes(observed, membership, false).is_empty()
}

/// Groups the members that cannot run by cause. A crash in a degraded cluster is reported without delay.
fn member_causes<'a>(
    observed: &'a Observed,
    membership: Option<&Membership<'_>>,
    is_degraded: bool,
) -> BTreeMap<&'a str, Vec<String>> {
    // A removed member exits before its Pod is deleted.
    let is_member = |name| {
        membership.is_none_or(|membership| membership.member(name).is_some() || observed.is_reservation(name))
    };
    let stuck = observed.pods().filter(|(name, _)| is_member(*name)).filter_map(|(name, pod)| {
        let cause = match &pod.state {
            PodState::Starting { detail } => {
                let grace = if pod.node.is_some() { CREATION_GRACE } else { STARTUP_GRACE };
                pod.is_older(observed.now, grace).then_some(detail.as_str())
            }
            _ if is_degraded || pod.is_older(observed.now, STARTUP_GRACE) => {
                pod.down().or(pod.sidecar_failure.as_deref())
            }
            _ => None,
        };
        Some((name, cause?))
    });
    let rejected = observed
        .select(|member| member.start_failure.as_ref())
        .filter(|(name, _)| observed.pod(name).is_none() && is_member(*name));
    let mut causes = BTreeMap::<_, Vec<_>>::new();
    for (name, cause) in stuck.chain(rejected.map(|(name, error)| (name, error.as_str()))) {
        causes.entry(cause).or_default().push(name.to_string());
    }
    causes
}

/// Distinguishes a replacement from a scale-out: a voter has failed since the cluster was last ready.
fn missing_voter(membership: &Membership<'_>) -> Option<Verdict> {
    let Observed { last_status: status, spec, .. } = membership.observed;
    let voters = membership.voters();
    let desired = usize::try_from(spec.replicas).ok()?;
    let ready = status.conditions.iter().find(|condition| condition.kind == ConditionType::Ready)?;
    let removed = status.replaced.iter().rfind(|replaced| !replaced.learner)?;
    let is_recent = ready.status != ConditionStatus::True && removed.at >= ready.last_transition_time;
    (is_recent && voters < desired).then(|| {
        let message =
            format!("the cluster has {voters} of {desired} voters until {} is replaced", removed.member);
        Verdict::new(ConditionStatus::True, ConditionReason::VoterMissing, message)
    })
}

/// Endpoints follow only once the members serve, which can be long after their Pods were created.
fn broken_service(observed: &Observed) -> Option<Verdict> {
    let has_served = observed.last_status.conditions.iter().any(|condition| {
        condition.kind == ConditionType::Available
            && condition.status == ConditionStatus::True
            && observed.now.duration_since(condition.last_transition_time.0) >= STARTUP_GRACE
    });
    let is_overdue = has_served && observed.pods().all(|(_, pod)| pod.is_older(observed.now, STARTUP_GRACE));
    if !is_overdue {
        return None;
    }
    let message = no_endpoints(observed)?;
    let message = format!("{message}; check its selector and the readiness of the Pods");
    Some(Verdict::new(ConditionStatus::True, ConditionReason::NoEndpoints, message))
}

/// Returns a message if clients cannot connect through the Service.
pub(super) fn no_endpoints(observed: &Observed) -> Option<String> {
    (observed.client_endpoint_ready == Some(false))
        .then(|| format!("Service {}-client has no ready endpoint", observed.cluster.name))
}
