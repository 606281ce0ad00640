//! Classifies errors, and decides which calls may be sent again.
//!
//! etcd gives many errors the same gRPC code, so its clients distinguish them by their text. This is the only table of
//! those texts.

use kvorum_core::reason::ReasonCode;

use crate::{Code, Error};

/// The cause of an [`Error`], which is the same for Kvorum and etcd.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum ErrorKind {
    /// No member has received the request.
    Unreachable,
    /// The call's deadline has passed.
    Timeout,
    /// The connection broke, or the member could not complete the request.
    Unavailable,
    NoLeader,
    /// The member is a learner, and only voters serve this request.
    Learner,
    TooManyRequests,
    /// The member's memory limit does not allow the request.
    MemoryLimit,
    /// The cluster has not raised its feature level yet. A new cluster does so shortly after its first election.
    FeatureLevelTooLow,
    Compacted,
    FutureRevision,
    /// The quota is exceeded, or a NOSPACE alarm is active.
    NoSpace,
    /// A CORRUPT alarm is active.
    Corrupt,
    /// The request or its response exceeds a size limit of the client or the member.
    TooLarge,
    TooManyOperations,
    /// A transaction writes a key twice.
    DuplicateKey,
    LeaseNotFound,
    LeaseExists,
    PermissionDenied,
    /// Authentication is enabled, and the request names no user.
    NoCredentials,
    /// The password is wrong, or its user does not exist.
    WrongPassword,
    /// A password was given for a user who has none.
    PasswordlessUser,
    /// The token has expired, or is older than a change to the users and roles.
    InvalidToken,
    UserNotFound,
    RoleExists,
    RoleNotFound,
    /// Authentication cannot be enabled, because the user root lacks the role root.
    RootRoleMissing,
    AuthDisabled,
    /// The server does not have this RPC.
    Unimplemented,
    /// The request or an endpoint is malformed.
    InvalidArgument,
    /// A later release may give some of these errors their own kind.
    Other,
}

/// The beginning of each error text, without the name of the layer that reports it.
const TEXTS: &[(&str, ErrorKind)] = &[
    ("no leader", ErrorKind::NoLeader),
    ("rpc not supported for learner", ErrorKind::Learner),
    ("too many requests", ErrorKind::TooManyRequests),
    ("this member's memory limit allows", ErrorKind::MemoryLimit),
    ("required revision has been compacted", ErrorKind::Compacted),
    ("required revision is a future revision", ErrorKind::FutureRevision),
    ("database space exceeded", ErrorKind::NoSpace),
    ("corrupt cluster", ErrorKind::Corrupt),
    ("request is too large", ErrorKind::TooLarge),
    ("trying to send message larger than max", ErrorKind::TooLarge),
    ("received message larger than max", ErrorKind::TooLarge),
    ("received message after decompression larger than max", ErrorKind::TooLarge),
    ("message too large", ErrorKind::TooLarge),
    ("Error, decoded message length too large", ErrorKind::TooLarge),
    ("too many operations in txn request", ErrorKind::TooManyOperations),
    ("duplicate key given in txn request", ErrorKind::DuplicateKey),
    ("requested lease not found", ErrorKind::LeaseNotFound),
    ("lease already exists", ErrorKind::LeaseExists),
    ("permission denied", ErrorKind::PermissionDenied),
    ("user name is empty", ErrorKind::NoCredentials),
    ("authentication failed, invalid user ID or password", ErrorKind::WrongPassword),
    ("authentication failed, password was given for no password user", ErrorKind::PasswordlessUser),
    ("invalid auth token", ErrorKind::InvalidToken),
    ("revision of auth store is old", ErrorKind::InvalidToken),
    ("user name not found", ErrorKind::UserNotFound),
    ("role name already exists", ErrorKind::RoleExists),
    ("role name not found", ErrorKind::RoleNotFound),
    ("root user does not have root role", ErrorKind::RootRoleMissing),
    ("authentication is not enabled", ErrorKind::AuthDisabled),
];

impl ErrorKind {
    /// Matches only the beginning, because the rest of a text can quote a key or another server's error.
    pub(crate) fn of_text(text: &str) -> Option<ErrorKind> {
        // The reason of a canceled watch is a formatted gRPC status.
        let status = text.strip_prefix("rpc error: ").and_then(|status| status.split_once("desc = "));
        let text = ["etcdserver: ", "kvorum: ", "grpc: ", "auth: ", "mvcc: "]
            .iter()
            .fold(status.map_or(text, |(_, text)| text), |text, layer| {
                text.strip_prefix(layer).unwrap_or(text)
            });
        TEXTS.iter().find(|(start, _)| text.starts_with(start)).map(|(_, kind)| *kind)
    }

    fn of_status(code: Code, text: &str) -> ErrorKind {
        Self::of_text(text).unwrap_or_else(|| match code {
            Code::FailedPrecondition if text.contains("needs cluster feature level") => {
                Self::FeatureLevelTooLow
            }
            Code::Unavailable | Code::Cancelled | Code::Unknown | Code::Internal => Self::Unavailable,
            Code::DeadlineExceeded => Self::Timeout,
            Code::PermissionDenied | Code::Unauthenticated => Self::PermissionDenied,
            Code::Unimplemented => Self::Unimplemented,
            Code::InvalidArgument => Self::InvalidArgument,
            _ => Self::Other,
        })
    }

    pub(crate) fn is_denied(self) -> bool {
        matches!(
            self,
            Self::PermissionDenied
                | Self::NoCredentials
                | Self::WrongPassword
                | Self::PasswordlessUser
                | Self::UserNotFound
        )
    }
}

impl Error {
    /// Returns the cause of the error.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Error::NoEndpoint | Error::BadEndpoint { .. } => ErrorKind::InvalidArgument,
            Error::TooLarge { .. } => ErrorKind::TooLarge,
            Error::Unreachable { .. } => ErrorKind::Unreachable,
            Error::Deadline { .. } => ErrorKind::Timeout,
            Error::Answered { code, text, .. } => ErrorKind::of_status(*code, text),
            Error::Http { .. } => ErrorKind::Other,
        }
    }

    /// Returns whether the credentials are missing, wrong or insufficient. An expired token does not count.
    pub fn is_denied(&self) -> bool {
        self.kind().is_denied()
    }

    /// Returns whether the request may succeed later or at another member. It may have taken effect, so repeat only a
    /// read, or a write whose conditions prevent a second effect.
    pub fn may_retry_read(&self) -> bool {
        self.may_retry_write()
            || self.code() == Some(Code::Unavailable)
            || matches!(self.kind(), ErrorKind::Timeout | ErrorKind::Unavailable | ErrorKind::NoLeader)
    }

    /// Returns whether the request had no effect, and may succeed later or at another member.
    pub fn may_retry_write(&self) -> bool {
        match self.kind() {
            ErrorKind::Unreachable
            | ErrorKind::Learner
            | ErrorKind::TooManyRequests
            | ErrorKind::FeatureLevelTooLow => true,
            ErrorKind::Timeout => self.is_unsent(),
            _ => matches!(
                self.reason(),
                Some(ReasonCode::Repairing | ReasonCode::AuthPending | ReasonCode::Overloaded)
            ),
        }
    }

    /// Returns the error for a stream that ended or fell silent without a status.
    pub(crate) fn unavailable(endpoint: &str, text: impl Into<String>) -> Error {
        Error::Answered {
            endpoint: endpoint.to_owned(),
            code: Code::Unavailable,
            text: text.into(),
            reason: None,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn status(code: Code, text: &str) -> Error {
        Error::Answered { endpoint: "a".into(), code, text: text.into(), reason: None }
    }

    #[test]
    fn a_quoted_or_similar_text_does_not_decide_the_kind() {
        for (code, text, kind) in [
            (Code::Unavailable, "cannot forward: etcdserver: permission denied", ErrorKind::Unavailable),
            (Code::OutOfRange, "etcdserver: too large lease TTL", ErrorKind::Other),
            (
                Code::Internal,
                "kvorum: the write was applied, but its response is too large",
                ErrorKind::Unavailable,
            ),
        ] {
            assert_eq!(status(code, text).kind(), kind, "{text}");
        }
    }

    #[test]
    fn a_write_is_retried_only_if_it_had_no_effect() {
        let refused = Error::Unreachable { endpoint: "a".into(), reason: "refused".into() };
        let late = |is_sent| Error::Deadline {
            after: Duration::ZERO,
            last: Some(Box::new(refused.clone())),
            is_sent,
        };
        for (error, read, write) in [
            (refused.clone(), true, true),
            (late(false), true, true),
            (late(true), true, false),
            (status(Code::Unknown, "etcdserver: too many requests"), true, true),
            (status(Code::Unavailable, "etcdserver: request timed out"), true, false),
            (status(Code::Unavailable, "kvorum: this member's memory limit allows no"), true, false),
            (status(Code::ResourceExhausted, "kvorum: this member's memory limit allows no"), false, false),
            (status(Code::Unknown, "mvcc: required revision has been compacted"), false, false),
            (Error::TooLarge { size: 2, limit: 1 }, false, false),
        ] {
            assert_eq!((error.may_retry_read(), error.may_retry_write()), (read, write), "{error}");
        }
    }
}
