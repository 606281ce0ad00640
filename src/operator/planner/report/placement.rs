//! The PlacementSafe condition, and the backoff of `spec.replacement.rebalance`.

use jiff::SignedDuration;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kvorum_api::ConditionReason::{
    MembersSpread, NodesUnreadable, QuorumInOneZone, QuorumOnOneNode, StaleView, TooFewNodes,
};
use kvorum_api::ConditionStatus::{False, True, Unknown};
use kvorum_api::ConditionType;

use super::outcome::Outcome;
use crate::condition::Verdict;
use crate::names::REPLACE;
use crate::observed::membership::Membership;
use crate::observed::{Observed, Topology};
use crate::placement::{Level, Placement, Risk, rebalances};
use crate::plan::{is_move_stuck, misplaced_member};

const RETRY_DELAY: SignedDuration = SignedDuration::from_hours(1);

/// Returns `None` if the platform has no nodes, or if the cluster cannot lose any voter.
pub(super) fn condition(
    observed: &Observed,
    membership: Option<&Membership<'_>>,
    outcome: Outcome<'_>,
) -> Option<Verdict> {
    if observed.topology == Topology::Irrelevant {
        return None;
    }
    let previous = observed
        .last_status
        .conditions
        .iter()
        .find(|condition| condition.kind == ConditionType::PlacementSafe);
    let unknown =
        || previous.map(|_| Verdict::new(Unknown, StaleView, "the nodes of the voters are not all known"));
    let Some(membership) = membership else { return unknown() };
    // A voter that is missing or has no node is reported by other conditions.
    let size = membership.voters().min(usize::try_from(observed.spec.replicas).unwrap_or_default());
    if size < 3 {
        return None;
    }
    let Some(placement) = Placement::of(membership, size) else {
        // A known risk stays, so that its alert does not flap.
        return previous.filter(|previous| previous.status == False).map(Verdict::from).or_else(unknown);
    };
    Some(match (placement.risk(), &observed.topology) {
        (_, Topology::Pending) => return previous.map(Verdict::from),
        // The members that are about to leave are not a lasting risk.
        (Some(_), _)
            if outcome.plan().is_some_and(|plan| plan.operation.is_some()) && membership.voters() > size =>
        {
            return previous.map(Verdict::from);
        }
        (Some(risk), _) => at_risk(membership, &risk, outcome),
        (None, Topology::Unreadable(cause)) => Verdict::new(
            Unknown,
            NodesUnreadable,
            format!("no node can cost the quorum, but the zones are unknown: {cause}"),
        ),
        (None, _) => Verdict::new(
            True,
            MembersSpread,
            match placement.overloaded(Level::Zone) {
                Some(zone) => {
                    format!("no node can cost the quorum; {zone} can, because too few zones can run members")
                }
                None => "no node or zone can cost the quorum".to_owned(),
            },
        ),
    })
}

fn at_risk(membership: &Membership<'_>, risk: &Risk, outcome: Outcome<'_>) -> Verdict {
    let observed = membership.observed;
    let members: Vec<_> = risk.members.iter().map(ToString::to_string).collect();
    let problem = format!("the loss of {risk} would cost the quorum, because it runs {}", members.join(", "));
    if risk.is_avoidable == Some(false) {
        return Verdict::new(
            False,
            TooFewNodes,
            format!("{problem}; too few nodes can run members, so add or repair one"),
        );
    }
    let is_moving = matches!(outcome, Outcome::Planned { effective, .. } if misplaced_member(effective, membership).is_some());
    let advice = match (rebalances(observed), &observed.topology, &observed.last_status.rebalance_retry_time)
    {
        _ if is_moving => "a member is being moved".to_owned(),
        (true, Topology::Unreadable(cause), _) => format!("no member can be moved: {cause}"),
        (true, _, Some(retry)) => {
            format!("a new member found no node, and the next attempt is at {}", retry.0)
        }
        (true, ..) => "a member will be moved when all are healthy and a suitable node is free".to_owned(),
        (false, ..) => {
            let member = members.last().map_or("MEMBER", String::as_str);
            format!(
                "set spec.replacement.rebalance to true, or annotate the resource with {REPLACE}={member}"
            )
        }
    };
    let reason = if risk.level == Level::Node { QuorumOnOneNode } else { QuorumInOneZone };
    Verdict::new(False, reason, format!("{problem}; {advice}"))
}

pub(super) fn retry_time(
    observed: &Observed,
    membership: Option<&Membership<'_>>,
    outcome: Outcome<'_>,
) -> Option<Time> {
    let previous = observed.last_status.rebalance_retry_time.clone();
    match (membership, outcome) {
        (Some(membership), Outcome::Planned { effective, .. }) if is_move_stuck(effective, membership) => {
            Some(Time(crate::backup::whole_seconds(observed.now) + RETRY_DELAY))
        }
        _ => previous.filter(|time| rebalances(observed) && observed.now < time.0),
    }
}
