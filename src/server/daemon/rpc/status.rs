//! Every error that a client can meet, with the code and the very text that etcd gives it: clients tell
//! errors apart by the text.

use kvorum_core::membership::Refusal;
use kvorum_core::reason::{REASON_HEADER, ReasonCode};
use kvorum_raft as raft;
use kvorum_state::apply::Rejection;
use kvorum_state::{mvcc, standby, tenant};
use tonic::{Code, Status};

use super::parse::Invalid;

/// All texts of the server carry this in front.
pub(super) fn etcdserver(code: Code, text: &str) -> Status {
    Status::new(code, format!("etcdserver: {text}"))
}

pub(super) fn no_leader() -> Status {
    etcdserver(Code::Unavailable, "no leader")
}

pub(super) fn stopped() -> Status {
    etcdserver(Code::Unavailable, "server stopped")
}

pub(super) fn drained() -> Status {
    with_reason(Code::Unavailable, ReasonCode::Drained, "member is about to be removed; use another member")
}

pub(super) fn deadline_exceeded() -> Status {
    Status::deadline_exceeded("context deadline exceeded")
}

pub(super) fn not_for_learners() -> Status {
    etcdserver(Code::FailedPrecondition, "rpc not supported for learner")
}

pub(super) fn invalid_client_api_version() -> Status {
    etcdserver(Code::InvalidArgument, "invalid client api version")
}

/// Ours: etcd reads a hundred times as many messages in one another.
pub(super) fn nested_too_deeply() -> Status {
    etcdserver(
        Code::InvalidArgument,
        "transactions are nested too deeply: the limit is 49 levels below the first",
    )
}

/// An answer of so many bytes; in the words of grpc-go, which no text of the server stands in front of.
pub(super) fn too_large(bytes: usize, max: usize) -> Status {
    Status::resource_exhausted(format!("grpc: trying to send message larger than max ({bytes} vs. {max})"))
}

/// A budget is full. etcd's clients know this text with this code.
pub(super) fn too_many_requests() -> Status {
    etcdserver(Code::ResourceExhausted, "too many requests")
}

/// etcd's Go client retries a write only for this text, which says that the call had no effect.
pub(crate) fn retry_elsewhere() -> Status {
    Status::unavailable("there is no connection available")
}

/// A request that this member's memory limit does not allow.
fn memory_limit(what: &str, advice: &str) -> Status {
    Status::resource_exhausted(format!("{MEMORY_LIMIT} {what}; {advice}, or raise the limit"))
}

const MEMORY_LIMIT: &str = "kvorum: this member's memory limit allows";

pub(super) fn is_memory_limit(status: &Status) -> bool {
    status.message().starts_with(MEMORY_LIMIT)
}

pub(super) fn too_many_streams() -> Status {
    memory_limit("no more streams, locks or elections", "close some, use another member")
}

pub(super) fn stream_message_too_large() -> Status {
    memory_limit("no message of this size on a stream now", "use shorter keys")
}

pub(super) fn too_many_elements(count: usize, allowed: usize) -> Status {
    memory_limit(
        &format!("{allowed} operations or list items in a request, but this one has {count}"),
        "split it",
    )
}

/// The code is neither one of a refusal nor one that clients retry.
pub(super) fn applied_without_response(revision: kvorum_core::types::Revision) -> Status {
    Status::internal(format!(
        "kvorum: the write was applied at revision {revision}, but concurrent writes made its response too large for \
         this member's memory limit; read the keys with a Range request"
    ))
}

pub(super) fn applied_with_damaged_response(revision: kvorum_core::types::Revision) -> Status {
    Status::data_loss(format!(
        "kvorum: the write was applied at revision {revision}, but a value for its response is damaged on this \
         member; do not repeat the write"
    ))
}

pub(super) fn memory_pressure() -> Status {
    memory_limit("no response of this size now", "retry later")
}

pub(super) fn not_yet_listed() -> Status {
    Status::unavailable("etcdserver: member has joined but has not applied its membership entry yet")
}

pub(super) fn catching_up() -> Status {
    with_reason(
        Code::Unavailable,
        ReasonCode::CatchingUp,
        "member has not caught up with the cluster since it started; retry, or use another member",
    )
}

/// Clients retry after `Unavailable`, so they get through once auth is enabled.
pub(super) fn auth_pending() -> Status {
    with_reason(
        Code::Unavailable,
        ReasonCode::AuthPending,
        "cluster requires authentication and serves no clients until it is enabled; retry",
    )
}

pub(super) fn auth_required() -> Status {
    with_reason(
        Code::FailedPrecondition,
        ReasonCode::AuthRequired,
        "cluster requires authentication, so it cannot be disabled; remove spec.auth or, without the \
         operator, the line #kvorum:require-auth from --kvorum-service-credentials-file",
    )
}

/// etcd's client reopens the stream after `Unavailable`, and resumes its watches with its credentials.
pub(super) fn stream_predates_auth() -> Status {
    etcdserver(Code::Unavailable, "stream was opened before authentication was enforced; open a new one")
}

pub(super) fn abandoned() -> Status {
    with_reason(Code::Unavailable, ReasonCode::Standby, &standby::Refusal::abandoned().to_string())
}

pub(super) fn sealed() -> Status {
    with_reason(
        Code::PermissionDenied,
        ReasonCode::StandbySealed,
        "permission denied: this cluster holds a copy of a protected source, and admits only the credentials of \
         its migration",
    )
}

/// The member is on its way into a cluster, or holds; `why` is one line.
pub(super) fn not_running(why: &str) -> Status {
    Status::unavailable(format!("etcdserver: member is not running: {why}"))
}

/// Returns the error for an unknown method.
pub(super) fn not_served(what: &str) -> Status {
    Status::unimplemented(format!("{what} is not supported by this version of kvorum"))
}

/// A piece of work of this member ended without an answer.
pub(super) fn broken(what: &str) -> Status {
    Status::internal(format!("{what} failed; see this member's log for the cause"))
}

pub(super) fn of_invalid(error: Invalid) -> Status {
    etcdserver(Code::InvalidArgument, &error.to_string())
}

pub(super) fn of_store(error: mvcc::Error) -> Status {
    match error {
        mvcc::Error::Compacted => compacted(),
        mvcc::Error::FutureRevision => future_revision(),
        mvcc::Error::Storage => with_reason(Code::Unavailable, ReasonCode::Repairing, &error.to_string()),
    }
}

fn compacted() -> Status {
    etcdserver(Code::OutOfRange, "mvcc: required revision has been compacted")
}

fn future_revision() -> Status {
    etcdserver(Code::OutOfRange, "mvcc: required revision is a future revision")
}

pub(super) fn of_rejection(rejection: Rejection) -> Status {
    match rejection {
        Rejection::Storage => of_store(mvcc::Error::Storage),
        Rejection::Compacted => compacted(),
        Rejection::FutureRevision => future_revision(),
        Rejection::KeyNotFound => etcdserver(Code::InvalidArgument, "key not found"),
        Rejection::LeaseNotFound => etcdserver(Code::NotFound, "requested lease not found"),
        Rejection::LeaseExists => etcdserver(Code::FailedPrecondition, "lease already exists"),
        Rejection::LeaseTtlTooLarge => etcdserver(Code::OutOfRange, "too large lease TTL"),
        Rejection::Auth(error) => super::access::auth_status(error),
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
pub(super) fn of_refusal(refusal: Refusal) -> Status {
    let (code, reason) = match &refusal {
        Refusal::NotFound => (Code::NotFound, ReasonCode::MemberNotFound),
        Refusal::IdExists => (Code::FailedPrecondition, ReasonCode::MemberIdExists),
        Refusal::PeerUrlsExist => (Code::FailedPrecondition, ReasonCode::PeerUrlsExist),
        Refusal::NotLearner => (Code::FailedPrecondition, ReasonCode::NotLearner),
        Refusal::LearnerNotReady => (Code::FailedPrecondition, ReasonCode::LearnerNotReady),
        Refusal::TooManyLearners => (Code::FailedPrecondition, ReasonCode::TooManyLearners),
        Refusal::Moved { .. } => (Code::FailedPrecondition, ReasonCode::MembershipChanged),
        Refusal::Managed => (Code::FailedPrecondition, ReasonCode::MembershipManaged),
        // etcd's own slip: its table names the client's error value here, which has no code.
        Refusal::NotEnoughStarted => (Code::Unknown, ReasonCode::NotEnoughStarted),
        Refusal::Unhealthy => (Code::Unavailable, ReasonCode::UnhealthyCluster),
    };
    with_reason(code, reason, &refusal.to_string())
}

pub(super) fn of_tenant(refusal: tenant::Refusal) -> Status {
    let (code, reason) = match refusal {
        tenant::Refusal::Invalid(_) => (Code::InvalidArgument, ReasonCode::TenantInvalid),
        tenant::Refusal::NotFound(_) => (Code::NotFound, ReasonCode::TenantNotFound),
    };
    with_reason(code, reason, &refusal.to_string())
}

pub(super) fn of_standby(refusal: &standby::Refusal) -> Status {
    let code = match refusal.reason {
        ReasonCode::StandbyInvalid => Code::InvalidArgument,
        ReasonCode::StandbyNoSpace => Code::ResourceExhausted,
        _ => Code::FailedPrecondition,
    };
    with_reason(code, refusal.reason, &refusal.to_string())
}

/// Streams use Aborted, because etcd's client would resume a watch in the new history after Unavailable.
pub(super) fn import_restarted(code: Code) -> Status {
    with_reason(code, ReasonCode::Standby, "a new import has replaced the standby's data; read it again")
}

pub(super) fn with_reason(code: Code, reason: ReasonCode, text: &str) -> Status {
    let mut status = etcdserver(code, text);
    if let Ok(name) = reason.to_string().parse() {
        status.metadata_mut().insert(REASON_HEADER, name);
    }
    status
}

pub(super) fn of_raft(error: raft::Error) -> Status {
    match error {
        raft::Error::Rejected(rejection) => of_rejection(rejection),
        raft::Error::Refused(refusal) => of_refusal(refusal),
        raft::Error::NoLeader => no_leader(),
        raft::Error::LeaderChanged => etcdserver(Code::Unavailable, "leader changed"),
        raft::Error::NotLeader => etcdserver(Code::FailedPrecondition, "not leader"),
        raft::Error::BadTransferee => etcdserver(Code::FailedPrecondition, "bad leader transferee"),
        raft::Error::TooLarge => etcdserver(Code::InvalidArgument, "request is too large"),
        // The same slip as with NotEnoughStarted.
        raft::Error::TooManyRequests => etcdserver(Code::Unknown, "too many requests"),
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
        raft::Error::Stalled => with_reason(Code::Unavailable, ReasonCode::Stalled, &error.to_string()),
        raft::Error::DamagedValue { .. } => {
            with_reason(Code::Unavailable, ReasonCode::Repairing, &error.to_string())
        }
        raft::Error::LearnerTooSmall { .. } => {
            with_reason(Code::FailedPrecondition, ReasonCode::LearnerNotReady, &error.to_string())
        }
        raft::Error::SteppedAside => {
            with_reason(Code::Unavailable, ReasonCode::SteppedAside, &error.to_string())
        }
        raft::Error::MemoryExceeded { .. }
        | raft::Error::DeleteTooLarge { .. }
        | raft::Error::TooManyTombstones
        | raft::Error::CopyTooLarge { .. } => Status::resource_exhausted(error.to_string()),
        raft::Error::FeatureLevelTooLow { .. } => Status::failed_precondition(error.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use Code::*;
    use kvorum_core::feature::FeatureLevel;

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
