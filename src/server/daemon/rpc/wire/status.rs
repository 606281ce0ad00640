//! The errors that clients get.
//!
//! etcd's own errors have exactly its code and text, because clients distinguish them by the text. Every other error has
//! a cause in `refusals`, which decides its code.

use kvorum_core::membership::Refusal;
use kvorum_core::reason::ReasonCode;
use kvorum_raft as raft;
use kvorum_state::apply::Rejection;
use kvorum_state::auth::AuthError;
use kvorum_state::{mvcc, standby, tenant};
use tonic::{Code, Status};

use super::parse::Invalid;
use super::refusals::{RefusalCause, after_effect, with_reason};

/// Returns an error that etcd also returns, for the same cause.
#[expect(clippy::disallowed_methods, reason = "etcd decides the code")]
fn as_in_etcd(code: Code, text: impl Into<String>) -> Status {
    Status::new(code, text)
}

/// Like [`as_in_etcd`], with the prefix of the server's texts.
fn etcdserver(code: Code, text: &str) -> Status {
    as_in_etcd(code, format!("etcdserver: {text}"))
}

pub(in crate::rpc) fn no_leader() -> Status {
    etcdserver(Code::Unavailable, "no leader")
}

pub(in crate::rpc) fn stopped() -> Status {
    etcdserver(Code::Unavailable, "server stopped")
}

pub(in crate::rpc) fn drained() -> Status {
    RefusalCause::Drained.etcdserver("member is about to be removed; use another member")
}

pub(in crate::rpc) fn deadline_exceeded() -> Status {
    as_in_etcd(Code::DeadlineExceeded, "context deadline exceeded")
}

pub(in crate::rpc) fn not_for_learners() -> Status {
    etcdserver(Code::FailedPrecondition, "rpc not supported for learner")
}

pub(in crate::rpc) fn invalid_client_api_version() -> Status {
    etcdserver(Code::InvalidArgument, "invalid client api version")
}

/// etcd decodes a hundred times as many levels.
pub(in crate::rpc) fn nested_too_deeply() -> Status {
    RefusalCause::NestedTooDeeply
        .etcdserver("transactions are nested too deeply: the limit is 49 levels below the first")
}

/// Returns grpc-go's error for a response that exceeds the size limit.
pub(in crate::rpc) fn too_large(bytes: usize, max: usize) -> Status {
    exceeds_message_limit(&format!("trying to send message larger than max ({bytes} vs. {max})"))
}

pub(in crate::rpc) fn exceeds_message_limit(text: &str) -> Status {
    as_in_etcd(Code::ResourceExhausted, format!("grpc: {text}"))
}

pub(in crate::rpc) fn too_many_requests() -> Status {
    RefusalCause::TooManyCalls.etcdserver("too many requests")
}

pub(in crate::rpc) fn slow_upload() -> Status {
    RefusalCause::SlowUpload.etcdserver("request timed out")
}

pub(in crate::rpc) fn upload_evicted() -> Status {
    RefusalCause::UploadEvicted.etcdserver("request timed out")
}

/// A request that this member's memory limit does not allow.
fn memory_limit(cause: RefusalCause, what: &str, advice: &str) -> Status {
    cause.status(format!("kvorum: this member's memory limit allows {what}; {advice}, or raise the limit"))
}

pub(in crate::rpc) fn too_many_streams() -> Status {
    memory_limit(
        RefusalCause::TooManyStreams,
        "no more streams, locks or elections",
        "close some, use another member",
    )
}

pub(in crate::rpc) fn too_many_watchers() -> Status {
    memory_limit(RefusalCause::TooManyWatchers, "no more watchers", "cancel some, use another member")
}

pub(in crate::rpc) fn no_room_for_stream_message() -> Status {
    memory_limit(
        RefusalCause::NoRoomForStreamMessage,
        "no message of this size on a stream now",
        "use another member",
    )
}

pub(in crate::rpc) fn stream_message_too_large() -> Status {
    memory_limit(
        RefusalCause::StreamMessageTooLarge,
        "no message of this size on a stream",
        "use shorter keys",
    )
}

pub(in crate::rpc) fn too_many_elements(count: usize, allowed: usize) -> Status {
    memory_limit(
        RefusalCause::TooManyElements,
        &format!("{allowed} operations or list items in a request, but this one has {count}"),
        "split it",
    )
}

pub(in crate::rpc) fn applied_without_response(revision: kvorum_core::types::Revision) -> Status {
    RefusalCause::AppliedWithoutResponse.status(format!(
        "kvorum: the write was applied at revision {revision}, but concurrent writes made its response too large for \
         this member's memory limit; read the keys with a Range request"
    ))
}

/// Replaces the error of a response whose write has been applied, so that no client repeats the write.
pub(in crate::rpc) fn applied_but(revision: kvorum_core::types::Revision, error: &Status) -> Status {
    if RefusalCause::of(error) == Some(RefusalCause::Repairing) {
        return applied_with_damaged_response(revision);
    }
    RefusalCause::AppliedWithoutResponse.status(format!(
        "kvorum: the write was applied at revision {revision}, but its response could not be sent: {}; do not repeat the \
         write",
        error.message().trim_start_matches("kvorum: ")
    ))
}

pub(in crate::rpc) fn applied_with_damaged_response(revision: kvorum_core::types::Revision) -> Status {
    RefusalCause::AppliedButDamaged.status(format!(
        "kvorum: the write was applied at revision {revision}, but a value for its response is damaged on this \
         member; do not repeat the write"
    ))
}

pub(in crate::rpc) fn memory_pressure() -> Status {
    memory_limit(RefusalCause::NoRoomForResponse, "no response of this size now", "retry later")
}

pub(in crate::rpc) fn not_yet_listed() -> Status {
    RefusalCause::NotYetListed.etcdserver("member has joined but has not applied its membership entry yet")
}

pub(in crate::rpc) fn catching_up() -> Status {
    RefusalCause::CatchingUp.etcdserver(
        "member has not caught up with the cluster since it started; retry, or use another member",
    )
}

pub(in crate::rpc) fn auth_pending() -> Status {
    RefusalCause::AuthPending
        .etcdserver("cluster requires authentication and serves no clients until it is enabled; retry")
}

pub(in crate::rpc) fn auth_required() -> Status {
    RefusalCause::AuthRequired.etcdserver(
        "cluster requires authentication, so it cannot be disabled; remove spec.auth or, without the \
         operator, the line #kvorum:require-auth from --kvorum-service-credentials-file",
    )
}

/// etcd's client reopens the stream, and resumes its watches with its credentials.
pub(in crate::rpc) fn stream_predates_auth() -> Status {
    RefusalCause::StreamPredatesAuth
        .etcdserver("stream was opened before authentication was enforced; open a new one")
}

pub(in crate::rpc) fn abandoned() -> Status {
    RefusalCause::Abandoned.etcdserver(standby::Refusal::abandoned())
}

pub(in crate::rpc) fn sealed() -> Status {
    RefusalCause::StandbySealed.etcdserver(
        "permission denied: this cluster holds a copy of a protected source, and admits only the credentials of \
         its migration",
    )
}

/// The member is on its way into a cluster, or holds; `why` is one line.
pub(in crate::rpc) fn not_running(why: &str) -> Status {
    RefusalCause::NotRunning.etcdserver(format!("member is not running: {why}"))
}

/// Returns the error for an unknown method.
pub(in crate::rpc) fn not_served(what: &str) -> Status {
    Status::unimplemented(format!("{what} is not supported by this version of kvorum"))
}

/// A piece of work of this member ended without an answer.
pub(in crate::rpc) fn broken(what: &str) -> Status {
    Status::internal(format!("{what} failed; see this member's log for the cause"))
}

pub(in crate::rpc) fn of_invalid(error: Invalid) -> Status {
    etcdserver(Code::InvalidArgument, &error.to_string())
}

pub(in crate::rpc) fn of_store(error: mvcc::Error) -> Status {
    match error {
        mvcc::Error::Compacted => compacted(),
        mvcc::Error::FutureRevision => future_revision(),
        mvcc::Error::Storage => RefusalCause::Repairing.etcdserver(error),
    }
}

fn compacted() -> Status {
    etcdserver(Code::OutOfRange, "mvcc: required revision has been compacted")
}

fn future_revision() -> Status {
    etcdserver(Code::OutOfRange, "mvcc: required revision is a future revision")
}

pub(in crate::rpc) fn of_rejection(rejection: Rejection) -> Status {
    match rejection {
        // The entry is committed, so the other members apply it.
        Rejection::Storage => after_effect(of_store(mvcc::Error::Storage)),
        Rejection::Compacted => compacted(),
        Rejection::FutureRevision => future_revision(),
        Rejection::KeyNotFound => etcdserver(Code::InvalidArgument, "key not found"),
        Rejection::LeaseNotFound => etcdserver(Code::NotFound, "requested lease not found"),
        Rejection::LeaseExists => etcdserver(Code::FailedPrecondition, "lease already exists"),
        Rejection::LeaseTtlTooLarge => etcdserver(Code::OutOfRange, "too large lease TTL"),
        Rejection::Auth(error) => auth_status(error),
        Rejection::NoSpace => etcdserver(Code::ResourceExhausted, "mvcc: database space exceeded"),
        Rejection::Corrupt => etcdserver(Code::DataLoss, "corrupt cluster"),
        Rejection::Membership(refusal) => of_refusal(refusal),
        Rejection::Standby(refusal) => of_standby(&refusal),
        Rejection::Tenant(refusal) => of_tenant(refusal),
        // Whoever proposed it has its answer already; nobody waits for this one.
        Rejection::AlreadyApplied => broken("applying a duplicate proposal"),
    }
}

/// Returns etcd's error for a refused membership change, with a [`ReasonCode`] in the metadata.
pub(in crate::rpc) fn of_refusal(refusal: Refusal) -> Status {
    let (code, reason) = match &refusal {
        Refusal::NotFound => (Code::NotFound, ReasonCode::MemberNotFound),
        Refusal::IdExists => (Code::FailedPrecondition, ReasonCode::MemberIdExists),
        Refusal::PeerUrlsExist => (Code::FailedPrecondition, ReasonCode::PeerUrlsExist),
        Refusal::NotLearner => (Code::FailedPrecondition, ReasonCode::NotLearner),
        Refusal::LearnerNotReady => (Code::FailedPrecondition, ReasonCode::LearnerNotReady),
        Refusal::TooManyLearners => (Code::FailedPrecondition, ReasonCode::TooManyLearners),
        Refusal::Moved { .. } => return RefusalCause::MembershipChanged.etcdserver(&refusal),
        Refusal::Managed => return RefusalCause::MembershipManaged.etcdserver(&refusal),
        // etcd's own slip: its table names the client's error value here, which has no code.
        Refusal::NotEnoughStarted => (Code::Unknown, ReasonCode::NotEnoughStarted),
        Refusal::Unhealthy => (Code::Unavailable, ReasonCode::UnhealthyCluster),
    };
    with_reason(etcdserver(code, &refusal.to_string()), reason)
}

pub(in crate::rpc) fn of_tenant(refusal: tenant::Refusal) -> Status {
    let cause = match refusal {
        tenant::Refusal::Invalid(_) => RefusalCause::TenantInvalid,
        tenant::Refusal::NotFound(_) => RefusalCause::TenantNotFound,
    };
    cause.etcdserver(refusal)
}

pub(in crate::rpc) fn of_standby(refusal: &standby::Refusal) -> Status {
    let cause = match refusal.reason {
        ReasonCode::Standby => RefusalCause::StandbyRefusesWrite,
        ReasonCode::StandbyInvalid => RefusalCause::ImportInvalid,
        ReasonCode::StandbyNoSpace => RefusalCause::ImportNoSpace,
        _ => RefusalCause::ImportRefused,
    };
    with_reason(cause.etcdserver(refusal), refusal.reason)
}

/// `cause` says whether the call is a stream.
pub(in crate::rpc) fn import_restarted(cause: RefusalCause) -> Status {
    cause.etcdserver("a new import has replaced the standby's data; read it again")
}

pub(in crate::rpc) fn of_raft(error: raft::Error) -> Status {
    match error {
        raft::Error::Rejected(rejection) => of_rejection(rejection),
        raft::Error::Refused(refusal) => of_refusal(refusal),
        raft::Error::NoLeader => no_leader(),
        raft::Error::LeaderChanged => etcdserver(Code::Unavailable, "leader changed"),
        raft::Error::NotLeader => etcdserver(Code::FailedPrecondition, "not leader"),
        raft::Error::BadTransferee => etcdserver(Code::FailedPrecondition, "bad leader transferee"),
        raft::Error::TooLarge => etcdserver(Code::InvalidArgument, "request is too large"),
        raft::Error::TooManyRequests => RefusalCause::Backlog.etcdserver(error),
        raft::Error::Timeout => etcdserver(Code::Unavailable, "request timed out"),
        raft::Error::TimeoutLeaderFailure => {
            etcdserver(Code::Unavailable, "request timed out, possibly due to previous leader failure")
        }
        raft::Error::TimeoutConnectionLost => {
            etcdserver(Code::Unavailable, "request timed out, possibly due to connection lost")
        }
        raft::Error::TimeoutWaitApplied => {
            etcdserver(Code::Unavailable, "request timed out, waiting for the applied index took too long")
        }
        // etcd's table of codes has none for it.
        raft::Error::TimeoutLeaderTransfer => {
            etcdserver(Code::Unknown, "request timed out, leader transfer took too long")
        }
        raft::Error::Stopped => stopped(),
        raft::Error::Stalled => RefusalCause::Stalled.etcdserver(error),
        raft::Error::DamagedValue { .. } => RefusalCause::Repairing.etcdserver(error),
        raft::Error::LearnerTooSmall { .. } => RefusalCause::LearnerTooSmall.etcdserver(error),
        raft::Error::SteppedAside => RefusalCause::SteppedAside.etcdserver(error),
        raft::Error::MemoryExceeded { .. } | raft::Error::TooManyTombstones => {
            RefusalCause::IndexFull.status(error.to_string())
        }
        raft::Error::DeleteTooLarge { .. } | raft::Error::CopyTooLarge { .. } => {
            RefusalCause::WriteTooLarge.status(error.to_string())
        }
        raft::Error::FeatureLevelTooLow { .. } => RefusalCause::FeatureLevelTooLow.status(error.to_string()),
    }
}

/// Returns etcd's code and text for the error.
pub(in crate::rpc) fn auth_status(error: AuthError) -> Status {
    use AuthError::*;
    let code = match error {
        RootUserNotFound | RootRoleNotGranted | UserExists | UserNotFound | RoleExists | RoleNotFound
        | RoleNotGranted | PermissionNotGranted | NotEnabled => Code::FailedPrecondition,
        UserEmpty | RoleEmpty | AuthFailed | PermissionNotGiven | InvalidManagement | OldRevision => {
            Code::InvalidArgument
        }
        PermissionDenied => Code::PermissionDenied,
        InvalidToken => Code::Unauthenticated,
        NoPasswordUser => return Status::unknown(format!("auth: {error}")),
    };
    etcdserver(code, &error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use Code::*;
    use kvorum_core::feature::FeatureLevel;
    use kvorum_core::reason::REASON_HEADER;

    #[test]
    fn a_call_above_the_feature_level_is_a_failed_precondition() {
        let error = raft::Error::FeatureLevelTooLow {
            what: "a lease",
            needed: FeatureLevel(1),
            current: FeatureLevel::BASE,
        };
        let text = error.to_string();
        let status = of_raft(error);
        assert_eq!((status.code(), status.message()), (FailedPrecondition, text.as_str()));
    }

    #[test]
    fn membership_refusals_carry_a_reason_code() {
        for (refusal, name) in [
            (Refusal::NotFound, "MemberNotFound"),
            (Refusal::IdExists, "MemberIdExists"),
            (Refusal::PeerUrlsExist, "PeerUrlsExist"),
            (Refusal::NotEnoughStarted, "NotEnoughStarted"),
            (Refusal::Unhealthy, "UnhealthyCluster"),
            (Refusal::NotLearner, "NotLearner"),
            (Refusal::LearnerNotReady, "LearnerNotReady"),
            (Refusal::TooManyLearners, "TooManyLearners"),
            (Refusal::Moved { seen: 1, now: 2 }, "MembershipChanged"),
            (Refusal::Managed, "MembershipManaged"),
        ] {
            assert_eq!(of_refusal(refusal).metadata().get(REASON_HEADER).unwrap(), name);
        }
        assert!(no_leader().metadata().is_empty());
    }

    #[test]
    fn every_error_has_etcds_code_and_text() {
        let table: Vec<(Status, Code, &str)> = vec![
            (of_invalid(Invalid::EmptyKey), InvalidArgument, "etcdserver: key is not provided"),
            (of_invalid(Invalid::EmptyOp), InvalidArgument, "etcdserver: key not found"),
            (of_invalid(Invalid::ValueProvided), InvalidArgument, "etcdserver: value is provided"),
            (of_invalid(Invalid::LeaseProvided), InvalidArgument, "etcdserver: lease is provided"),
            (
                of_invalid(Invalid::TooManyOps),
                InvalidArgument,
                "etcdserver: too many operations in txn request",
            ),
            (
                of_invalid(Invalid::DuplicateKey),
                InvalidArgument,
                "etcdserver: duplicate key given in txn request",
            ),
            (of_invalid(Invalid::SortOption), InvalidArgument, "etcdserver: invalid sort option"),
            (of_invalid(Invalid::MemberUrls), InvalidArgument, "etcdserver: given member URLs are invalid"),
            (of_rejection(Rejection::KeyNotFound), InvalidArgument, "etcdserver: key not found"),
            (
                of_rejection(Rejection::Compacted),
                OutOfRange,
                "etcdserver: mvcc: required revision has been compacted",
            ),
            (
                of_store(mvcc::Error::FutureRevision),
                OutOfRange,
                "etcdserver: mvcc: required revision is a future revision",
            ),
            (of_rejection(Rejection::LeaseNotFound), NotFound, "etcdserver: requested lease not found"),
            (
                of_rejection(Rejection::NoSpace),
                ResourceExhausted,
                "etcdserver: mvcc: database space exceeded",
            ),
            (of_rejection(Rejection::Corrupt), DataLoss, "etcdserver: corrupt cluster"),
            (of_refusal(Refusal::NotFound), NotFound, "etcdserver: member not found"),
            (of_refusal(Refusal::IdExists), FailedPrecondition, "etcdserver: member ID already exist"),
            (of_refusal(Refusal::PeerUrlsExist), FailedPrecondition, "etcdserver: Peer URLs already exists"),
            (
                of_refusal(Refusal::NotEnoughStarted),
                Unknown,
                "etcdserver: re-configuration failed due to not enough started members",
            ),
            (of_refusal(Refusal::Unhealthy), Unavailable, "etcdserver: unhealthy cluster"),
            (
                of_refusal(Refusal::NotLearner),
                FailedPrecondition,
                "etcdserver: can only promote a learner member",
            ),
            (
                of_refusal(Refusal::LearnerNotReady),
                FailedPrecondition,
                "etcdserver: can only promote a learner member which is in sync with leader",
            ),
            (
                of_refusal(Refusal::TooManyLearners),
                FailedPrecondition,
                "etcdserver: too many learner members in cluster",
            ),
            (of_raft(raft::Error::TooManyRequests), Unknown, "etcdserver: too many requests"),
            (of_raft(raft::Error::TooLarge), InvalidArgument, "etcdserver: request is too large"),
            (of_raft(raft::Error::NotLeader), FailedPrecondition, "etcdserver: not leader"),
            (of_raft(raft::Error::BadTransferee), FailedPrecondition, "etcdserver: bad leader transferee"),
            (of_raft(raft::Error::NoLeader), Unavailable, "etcdserver: no leader"),
            (of_raft(raft::Error::LeaderChanged), Unavailable, "etcdserver: leader changed"),
            (of_raft(raft::Error::Stopped), Unavailable, "etcdserver: server stopped"),
            (of_raft(raft::Error::Timeout), Unavailable, "etcdserver: request timed out"),
            (
                of_raft(raft::Error::TimeoutLeaderFailure),
                Unavailable,
                "etcdserver: request timed out, possibly due to previous leader failure",
            ),
            (
                of_raft(raft::Error::TimeoutConnectionLost),
                Unavailable,
                "etcdserver: request timed out, possibly due to connection lost",
            ),
            (
                of_raft(raft::Error::TimeoutWaitApplied),
                Unavailable,
                "etcdserver: request timed out, waiting for the applied index took too long",
            ),
            (not_for_learners(), FailedPrecondition, "etcdserver: rpc not supported for learner"),
            (invalid_client_api_version(), InvalidArgument, "etcdserver: invalid client api version"),
        ];
        for (status, code, text) in table {
            assert_eq!((status.code(), status.message()), (code, text));
        }
    }
}
