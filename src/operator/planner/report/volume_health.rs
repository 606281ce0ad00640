//! Reports damaged, full and copied volumes: in the members' status, in the Degraded condition and as events.

use kvorum_api::{ConditionReason, ConditionStatus, KvorumClusterStatus, MemberState, MemberStatus};

use crate::condition::bounded;
use crate::condition::{Event, Verdict};
use crate::names::MemberName;
use crate::observed::{Observed, Response, VolumeHealth};

/// Returns what the status shows of a member's volume. A silent member keeps its last values, so that no event repeats.
pub(super) fn reported(
    observed: &Observed,
    name: &MemberName,
    before: Option<&MemberStatus>,
) -> VolumeHealth {
    if let Some(health) = observed.volume_health.get(name).cloned() {
        let (damage, last_repaired) = (health.damage.map(bounded), bounded(health.last_repaired));
        return VolumeHealth { damage, last_repaired, ..health };
    }
    let has_left =
        matches!(observed.responses.get(name), Some(Response::Unusable { .. } | Response::Uninitialized(_)));
    before.filter(|_| !has_left).map_or_else(VolumeHealth::default, |before| VolumeHealth {
        damage: before.damage.clone(),
        repairs: before.repairs.unwrap_or_default().unsigned_abs(),
        last_repaired: before.last_repaired.clone().unwrap_or_default(),
        stepped_aside: before.stepped_aside,
        ..VolumeHealth::default()
    })
}

/// Adds each faulty volume to the Degraded condition, and makes it true.
pub(super) fn explain(observed: &Observed, degraded: Verdict) -> Verdict {
    let (mut causes, mut reason) = (Vec::new(), ConditionReason::MemberUnhealthy);
    for (name, health) in &observed.volume_health {
        if let Some(damage) = &health.damage {
            reason = ConditionReason::MemberCorrupt;
            causes.push(describe_damage(name, damage));
        }
        if health.stepped_aside {
            causes.push(describe_full_volume(name));
        } else if let Some(blocked) = health.blocked.as_ref().filter(|_| health.damage.is_none()) {
            causes.push(format!("{name} cannot serve: {blocked}"));
        }
    }
    causes.extend(observed.responses.keys().filter_map(|name| {
        if let Some(detail) = observed.diverged_volume(name) {
            return Some(format!("the operator keeps the volume of {name}: {detail}"));
        }
        let detail = observed.copied_volume(name)?;
        Some(format!("the volume of {name} is a copy, which the operator neither uses nor deletes: {detail}"))
    }));
    match (causes.is_empty(), degraded.is_true()) {
        (true, _) => degraded,
        (false, true) => {
            Verdict { message: format!("{}; {}", degraded.message, causes.join("; ")), ..degraded }
        }
        (false, false) => Verdict::new(ConditionStatus::True, reason, causes.join("; ")),
    }
}

/// Returns an event for each member that has repaired something, stepped aside or returned since `previous`.
pub(super) fn events(previous: &KvorumClusterStatus, status: &KvorumClusterStatus) -> Vec<Event> {
    let mut events = Vec::new();
    let mut add =
        |warning, reason: &str, note| events.push(Event { warning, reason: reason.to_owned(), note });
    for member in &status.members {
        let (name, before) =
            (&member.name, previous.members.iter().find(|before| before.name == member.name));
        // The count starts again with the process, so it can also fall.
        let is_known = before.is_some_and(|before| {
            (before.repairs, &before.last_repaired) == (member.repairs, &member.last_repaired)
        });
        if let Some((count, damage)) = member.repairs.zip(member.last_repaired.as_ref()).filter(|_| !is_known)
        {
            let note = format!(
                "{name} repaired its files (repair {count} since its start); check its disk: {damage}"
            );
            add(true, "MemberRepaired", note);
        }
        match (before.is_some_and(|before| before.stepped_aside), member.stepped_aside) {
            (false, true) => add(true, "MemberSteppedAside", describe_full_volume(name)),
            (true, false) if matches!(member.state, MemberState::InStep | MemberState::CatchingUp) => {
                add(false, "MemberReturned", format!("{name} has free space again and has returned"));
            }
            _ => {}
        }
    }
    events
}

fn describe_damage(name: &MemberName, damage: &str) -> String {
    format!("{name} is repairing damaged files: {damage}")
}

fn describe_full_volume(name: &impl std::fmt::Display) -> String {
    format!("{name} has stepped aside because its volume is full: free space there or expand it")
}
