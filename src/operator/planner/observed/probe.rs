//! The result of one request to a member.

use jiff::Timestamp;

/// The result of one request to a member. Only `Ok` is evidence: a member whose probe has failed may be healthy and
/// merely unreachable from the operator, or it may be damaged.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Probe<T> {
    /// The member responded at this time, by the operator's clock.
    Ok {
        value: T,
        at: Timestamp,
    },
    Failed(ProbeError),
    /// The member has no address, or the result was not needed.
    #[default]
    NotAsked,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProbeError {
    pub kind: ProbeErrorKind,
    pub message: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProbeErrorKind {
    /// The member is down, is slow, or is unreachable from the operator.
    NoResponse,
    /// The member enforces auth, and denies the operator's requests.
    Denied,
    /// The member rejected the operator's certificate, or the operator rejected the member's.
    HandshakeFailed,
}

impl<T> Probe<T> {
    /// Returns the probe of a request that ended at this time.
    pub fn of(result: Result<T, ProbeError>, at: Timestamp) -> Self {
        result.map_or_else(Self::Failed, |value| Self::Ok { value, at })
    }

    /// Returns `None` if the value is unknown.
    pub fn value(&self) -> Option<&T> {
        match self {
            Self::Ok { value, .. } => Some(value),
            Self::Failed(_) | Self::NotAsked => None,
        }
    }

    pub fn value_mut(&mut self) -> Option<&mut T> {
        match self {
            Self::Ok { value, .. } => Some(value),
            Self::Failed(_) | Self::NotAsked => None,
        }
    }

    pub fn error(&self) -> Option<&ProbeError> {
        match self {
            Self::Failed(error) => Some(error),
            Self::Ok { .. } | Self::NotAsked => None,
        }
    }

    /// Returns the error's message if the probe has failed in this way.
    pub fn failure(&self, kind: ProbeErrorKind) -> Option<&str> {
        self.error().filter(|error| error.kind == kind).map(|error| error.message.as_str())
    }
}
