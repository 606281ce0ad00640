//! Moves the leadership to `spec.leader.preferredZones`.
//!
//! This rule has the lowest priority, and needs a cluster that has been idle for a minute. If the leadership keeps leaving
//! the zone, the delay between transfers doubles from five minutes to a day.

use std::collections::BTreeSet;

use jiff::SignedDuration;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kvorum_api::LeaderMove;

use super::action::idle;
use crate::observed::membership::{ListedMember, Membership};
use crate::observed::{MemberPod, Observed, Topology};
use crate::reason::Reason;
use crate::step::{Plan, Step};

const IDLE_FOR: SignedDuration = SignedDuration::from_mins(1);
const DELAY_SECONDS_MIN: i32 = 300;
const DELAY_SECONDS_MAX: i32 = 86_400;
/// The delay returns to its minimum if no transfer is needed for this long after the delay has passed.
const STABLE_SECONDS: i64 = 3_600;

/// The transfer is not an operation, so the cluster stays ready.
pub(super) fn plan(membership: &Membership<'_>) -> Option<Plan> {
    let observed = membership.observed;
    let leader = membership.leader()?;
    let zones = &observed.spec.leader.as_ref()?.preferred_zones;
    let is_stable = observed.now >= observed.facts().idle_since.as_ref()?.0 + IDLE_FOR;
    if !is_stable || observed.memory().leader_move.is_some_and(|last| seconds_since_due(observed, last) < 0) {
        return None;
    }
    let is_in =
        |member: &ListedMember<'_>, zone| member.pod.and_then(|pod| zone_of(observed, pod)) == Some(zone);
    zones.iter().take_while(|zone| !is_in(leader, *zone)).find_map(|zone| {
        let others =
            membership.members.iter().filter(|member| !is_in(member, zone)).map(|member| member.name.clone());
        let to = membership.transfer_target(&others.collect::<Vec<_>>())?;
        let step = Step::MoveLeader { from: leader.name.clone(), to: to.name.clone(), to_id: to.listed.id };
        Some(Plan { step, ..idle(Reason::PreferredZone { zone: zone.clone() }) })
    })
}

/// Returns `status.leaderMove`. It is published before the transfer, so a failed one also counts.
pub(crate) fn leader_move(observed: &Observed, plan: Option<&Plan>) -> Option<LeaderMove> {
    let last = observed.spec.leader.as_ref().and(observed.memory().leader_move.cloned());
    if !matches!(plan, Some(Plan { reason: Reason::PreferredZone { .. }, .. })) {
        return last;
    }
    let recent = last.filter(|last| seconds_since_due(observed, last) < STABLE_SECONDS);
    let doubled = recent.map_or(0, |last| last.delay_seconds.saturating_mul(2));
    Some(LeaderMove {
        time: Time(observed.now),
        delay_seconds: doubled.clamp(DELAY_SECONDS_MIN, DELAY_SECONDS_MAX),
    })
}

/// Returns why no member can lead from a preferred zone.
pub(crate) fn leader_zone_problem(observed: &Observed) -> Option<String> {
    let preferred = &observed.spec.leader.as_ref()?.preferred_zones;
    if let Topology::Unreadable(cause) = &observed.topology {
        return Some(cause.clone());
    }
    let placed = observed.pods().filter(|(_, pod)| pod.node.is_some());
    let is_complete = observed.topology != Topology::Pending
        && placed.clone().count() >= observed.spec.replicas.try_into().ok()?;
    let zones: BTreeSet<_> = placed.filter_map(|(_, pod)| zone_of(observed, pod)).collect();
    (is_complete && !zones.iter().any(|zone| preferred.contains(zone))).then(|| match zones.is_empty() {
        true => "the members' nodes have no label topology.kubernetes.io/zone; add it, or remove spec.leader"
            .to_owned(),
        false => format!(
            "no member runs in {preferred:?}; name one of the members' zones, {:?}",
            Vec::from_iter(zones)
        ),
    })
}

fn zone_of<'a>(observed: &'a Observed, pod: &MemberPod) -> Option<&'a String> {
    let Topology::Known(nodes) = &observed.topology else { return None };
    nodes.zones.get(pod.node.as_ref()?)
}

fn seconds_since_due(observed: &Observed, last: &LeaderMove) -> i64 {
    observed.now.duration_since(last.time.0).as_secs() - i64::from(last.delay_seconds)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::observed::Nodes;
    use crate::report::tests::{look, report_of};

    fn in_zones(mut observed: Observed, preferred: &str) -> Observed {
        observed.spec.leader = serde_yaml::from_str(&format!("preferredZones: {preferred}")).unwrap();
        let mut nodes = Nodes::default();
        for (name, pod) in observed.pods_mut() {
            pod.node = Some(name.to_string());
            nodes.zones.insert(name.to_string(), format!("z{}", name.ordinal()));
        }
        observed.topology = Topology::Known(nodes);
        observed
    }

    /// Returns the minutes at which the operator asks for a transfer, if the leadership always returns to db-0.
    fn transfers(observed: Observed, preferred: &str) -> Vec<i32> {
        let mut observed = in_zones(observed, preferred);
        Vec::from_iter((0..120).filter(|_| {
            let report = report_of(&observed);
            observed.last_status = report.status;
            observed.now += SignedDuration::from_mins(1);
            report.event.is_some_and(|event| event.note.contains("from db-0 to db-2") && !event.warning)
        }))
    }

    #[test]
    fn a_mistyped_zone_is_reported_as_the_next_step() {
        let step = |preferred| report_of(&in_zones(look(&[]), preferred)).status.next_step;
        let hint = step("[z-1]").unwrap();
        assert_eq!(hint.action, kvorum_api::NextAction::FixLeaderZone);
        assert!(
            hint.message.ends_with(r#"["z-1"]; name one of the members' zones, ["z0", "z1", "z2"]"#),
            "{hint:?}"
        );
        assert_eq!(step("[z9, z1]"), None);
    }

    #[test]
    fn transfers_back_off_and_need_a_healthy_cluster() {
        assert_eq!(transfers(look(&[]), "[z9, z2, z0]"), [1, 6, 16, 36, 76]);
        assert!(transfers(look(&[]), "[z9, z0, z2]").is_empty());
        assert!(transfers(look(&[1]), "[z2]").is_empty());
    }
}
