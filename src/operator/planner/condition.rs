//! The building blocks of conditions and events, for clusters, backups and schedules.

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kvorum_api::{Condition, ConditionReason, ConditionStatus, ConditionType};

/// The schema's limit for the texts in a cluster's status, apart from its conditions.
const TEXT_CHARACTERS_MAX: usize = 1024;

/// Truncates a text so that it fits in the status.
pub(crate) fn bounded(text: impl AsRef<str>) -> String {
    text.as_ref().chars().take(TEXT_CHARACTERS_MAX).collect()
}

/// A Kubernetes event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// Whether the event's type is Warning.
    pub warning: bool,
    /// An [`EventReason`](crate::reported::EventReason), or the reason of a condition.
    pub reason: String,
    pub note: String,
}

/// A reason and its message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cause<R = String> {
    pub reason: R,
    pub message: String,
}

impl Cause {
    pub fn new(reason: impl Into<String>, message: impl Into<String>) -> Self {
        Self { reason: reason.into(), message: message.into() }
    }

    pub(crate) fn event(&self, warning: bool) -> Event {
        Event { warning, reason: self.reason.clone(), note: self.message.clone() }
    }
}

/// The value of a cluster condition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Verdict {
    pub(crate) status: ConditionStatus,
    pub(crate) reason: ConditionReason,
    pub(crate) message: String,
}

impl Verdict {
    pub(crate) fn new(status: ConditionStatus, reason: ConditionReason, message: impl ToString) -> Self {
        Self { status, reason, message: message.to_string() }
    }

    pub(crate) fn with_status(&self, status: ConditionStatus) -> Self {
        Self { status, ..self.clone() }
    }

    pub(crate) fn is_true(&self) -> bool {
        self.status == ConditionStatus::True
    }
}

impl From<&Condition> for Verdict {
    fn from(condition: &Condition) -> Self {
        Self::new(condition.status, condition.reason, &condition.message)
    }
}

/// The conditions of a published status.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Conditions<'a>(pub(crate) &'a [Condition]);

impl<'a> Conditions<'a> {
    pub(crate) fn get(self, kind: ConditionType) -> Option<&'a Condition> {
        self.0.iter().find(|condition| condition.kind == kind)
    }

    pub(crate) fn if_true(self, kind: ConditionType) -> Option<&'a Condition> {
        self.get(kind).filter(|condition| condition.status == ConditionStatus::True)
    }
}

/// Returns `lastTransitionTime` for a condition with `status`, given its previous status and time.
pub(crate) fn transition_time<S: PartialEq>(
    previous: Option<(&S, &Time)>,
    status: &S,
    now: Timestamp,
) -> Time {
    previous.filter(|(old, _)| *old == status).map_or(Time(now), |(_, time)| time.clone())
}
