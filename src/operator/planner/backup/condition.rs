//! Conditions of backups and schedules, and the events for their changes.

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kvorum_api::{BackupFailure, ConditionStatus};
use kvorum_core::transfer::TransferError;

use crate::report::Event;

/// The reason and message of a condition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cause {
    pub reason: String,
    pub message: String,
}

impl Cause {
    pub fn new(reason: impl Into<String>, message: impl Into<String>) -> Self {
        Self { reason: reason.into(), message: message.into() }
    }

    pub(super) fn event(&self, warning: bool) -> Event {
        Event { warning, reason: self.reason.clone(), note: self.message.clone() }
    }
}

impl From<&TransferError> for Cause {
    fn from(error: &TransferError) -> Self {
        Self::new(error.reason.to_string(), &error.message)
    }
}

impl From<&Condition> for Cause {
    fn from(condition: &Condition) -> Self {
        Self::new(&condition.reason, &condition.message)
    }
}

impl From<&BackupFailure> for Cause {
    fn from(failure: &BackupFailure) -> Self {
        Self::new(&failure.reason, &failure.message)
    }
}

pub(super) fn find<'a>(conditions: &'a [Condition], kind: &str) -> Option<&'a Condition> {
    conditions.iter().find(|condition| condition.type_ == kind)
}

/// Adds or updates a condition. Returns whether its status or reason changed, which warrants an event.
pub(super) fn set(
    conditions: &mut Vec<Condition>,
    kind: &str,
    status: ConditionStatus,
    cause: &Cause,
    generation: i64,
    now: Timestamp,
) -> bool {
    let status = format!("{status:?}");
    let same_status = find(conditions, kind).filter(|previous| previous.status == status);
    let changed = same_status.is_none_or(|previous| previous.reason != cause.reason);
    let condition = Condition {
        type_: kind.to_owned(),
        last_transition_time: same_status.map_or(Time(now), |previous| previous.last_transition_time.clone()),
        status,
        reason: cause.reason.clone(),
        message: cause.message.clone(),
        observed_generation: Some(generation),
    };
    match conditions.iter_mut().find(|previous| previous.type_ == kind) {
        Some(previous) => *previous = condition,
        None => conditions.push(condition),
    }
    changed
}
