//! Reports damaged, full and copied volumes: in the members' status, in the Degraded condition and as events.

use kvorum_api::{ConditionReason, ConditionStatus, KvorumClusterStatus, MemberState, MemberStatus};

use crate::condition::bounded;
use crate::condition::{Event, Verdict};
use crate::names::MemberName;
use crate::observed::{DataFault, Member, Observed, Response};
use crate::reported::EventReason;

/// What the status shows of a member's volume.
#[derive(Default)]
pub(super) struct VolumeReport {
    pub(super) damage: Option<String>,
    pub(super) repairs: u64,
    pub(super) last_repaired: String,
    pub(super) stepped_aside: bool,
}

/// A member whose state is unknown keeps its last values, so that no event repeats.
pub(super) fn of_member(member: &Member, before: Option<&MemberStatus>) -> VolumeReport {
    if let Some(state) = member.running_state() {
        return VolumeReport {
            damage: state.repair.damage.clone().map(bounded),
            repairs: state.repair.count,
            last_repaired: bounded(state.repair.last_repaired.clone()),
            stepped_aside: member.has_full_volume(),
        };
    }
    let has_left =
        matches!(member.status.value(), Some(Response::Unusable { .. } | Response::Uninitialized(_)));
    match before {
        Some(before) if !has_left => VolumeReport {
            damage: before.damage.clone(),
            repairs: before.repairs.unwrap_or_default().unsigned_abs(),
            last_repaired: before.last_repaired.clone().unwrap_or_default(),
            stepped_aside: before.stepped_aside,
        },
        _ => VolumeReport::default(),
    }
}

/// Adds each faulty volume to the Degraded condition, and makes it true.
pub(super) fn explain(observed: &Observed, degraded: Verdict) -> Verdict {
    let mut causes = Vec::new();
    let mut reason = ConditionReason::MemberUnhealthy;
    for (name, member) in &observed.members {
        let Some(state) = member.running_state() else { continue };
        if let Some(damage) = &state.repair.damage {
            reason = ConditionReason::MemberCorrupt;
            causes.push(describe_damage(name, damage));
        }
        if member.has_full_volume() {
            causes.push(describe_full_volume(name));
        } else if !member.is_damaged()
            && let Some(blocked) = &state.blocked
        {
            causes.push(format!("{name} cannot serve: {blocked}"));
        }
    }
    causes.extend(observed.members.iter().filter_map(|(name, member)| match member.data_fault()? {
        (DataFault::Diverged, detail) => Some(format!("the operator keeps the volume of {name}: {detail}")),
        (DataFault::Copied, detail) => Some(format!(
            "the volume of {name} is a copy, which the operator neither uses nor deletes: {detail}"
        )),
        (DataFault::Lost | DataFault::Corrupt, _) => None,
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
        |warning, reason: EventReason, note| events.push(Event { warning, reason: reason.into(), note });
    for member in &status.members {
        let name = &member.name;
        let before = previous.members.iter().find(|before| before.name == member.name);
        // A restart of the member resets the count, so it can also fall.
        let is_known = before.is_some_and(|before| {
            (before.repairs, &before.last_repaired) == (member.repairs, &member.last_repaired)
        });
        if !is_known && let Some((count, damage)) = member.repairs.zip(member.last_repaired.as_ref()) {
            let note = format!(
                "{name} repaired its files (repair {count} since its start); check its disk: {damage}"
            );
            add(true, EventReason::MemberRepaired, note);
        }
        match (before.is_some_and(|before| before.stepped_aside), member.stepped_aside) {
            (false, true) => add(true, EventReason::MemberSteppedAside, describe_full_volume(name)),
            (true, false) if matches!(member.state, MemberState::InStep | MemberState::CatchingUp) => {
                add(
                    false,
                    EventReason::MemberReturned,
                    format!("{name} has free space again and has returned"),
                );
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
