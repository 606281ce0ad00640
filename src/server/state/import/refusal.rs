//! Why a step of an import is refused.

use kvorum_core::reason::ReasonCode;

/// Why a request changed nothing.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Refusal {
    pub reason: ReasonCode,
    message: Box<str>,
}

impl Refusal {
    pub fn new(reason: ReasonCode, message: impl Into<Box<str>>) -> Self {
        Self { reason, message: message.into() }
    }

    pub fn not_promoted() -> Self {
        Self::new(ReasonCode::Standby, "cluster is a standby; this request is refused until it is promoted")
    }

    pub fn abandoned() -> Self {
        Self::new(
            ReasonCode::Standby,
            "an emergency return has made the source of this cluster's migration the primary again; use that cluster",
        )
    }

    pub(crate) fn wrong_phase(message: impl Into<Box<str>>) -> Self {
        Self::new(ReasonCode::StandbyWrongPhase, message)
    }

    pub(crate) fn promoted() -> Self {
        Self::new(
            ReasonCode::StandbyPromoted,
            "cluster is already promoted; create a new cluster to import again",
        )
    }

    pub(crate) fn invalid(problem: String) -> Self {
        Self::new(ReasonCode::StandbyInvalid, format!("invalid import: {problem}"))
    }

    pub(crate) fn out_of_order(
        field: &str,
        found: impl std::fmt::Display,
        expected: impl std::fmt::Display,
    ) -> Self {
        Self::new(
            ReasonCode::StandbyOutOfOrder,
            format!("{field} is {found}, but the import expects {expected}"),
        )
    }
}
