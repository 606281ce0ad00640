//! Every cause for which Kvorum refuses a request or closes a connection, and etcd does not.
//!
//! A refusal's row has its [`Outlook`], its reason in the metadata, and its line in the manual. Choose `Passes` or
//! `Overload` only if no step of the request can have had an effect, because clients then repeat writes. After a change,
//! run `make generate`.

use kvorum_core::reason::ReasonCode;
use tonic::Code;

use super::Closing::{self, Abrupt, BeforeRequest, Graceful};
use super::Outlook::{self, Interrupts, Lasts, Overload, Passes, PassesAsInEtcd, Pending};

macro_rules! table {
    (
        refusals { $($refusal:ident: $outlook:expr, $reason:expr, $refusal_text:literal;)* }
        closes { $($close:ident: $closing:expr, $close_text:literal;)* }
    ) => {
        /// Why a request is refused or a stream is ended.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
        pub enum RefusalCause {
            $(#[error($refusal_text)] $refusal,)*
        }

        impl RefusalCause {
            pub const ALL: &[Self] = &[$(Self::$refusal),*];

            pub fn outlook(self) -> Outlook {
                match self { $(Self::$refusal => $outlook,)* }
            }

            pub(super) fn reason(self) -> Option<ReasonCode> {
                match self { $(Self::$refusal => $reason,)* }
            }
        }

        /// Why a connection is closed.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
        pub enum CloseCause {
            $(#[error($close_text)] $close,)*
        }

        impl CloseCause {
            pub const ALL: &[Self] = &[$(Self::$close),*];

            pub fn closing(self) -> Closing {
                match self { $(Self::$close => $closing,)* }
            }
        }
    };
}

table! {
    refusals {
        // The member's state.
        NotRunning: Passes, None, "The member is not running: it waits for its peers, starts, or cannot use its data";
        CatchingUp: Passes, Some(ReasonCode::CatchingUp), "The member has not caught up since it started";
        NotYetListed: Passes, None, "The member has joined, but has not applied its own membership entry";
        Stalled: Passes, Some(ReasonCode::Stalled), "The member has stalled while the others continue";
        SteppedAside: Passes, Some(ReasonCode::SteppedAside), "The member's volume is full";
        OfferedConnection: Passes, None, "A stalled member has accepted the connection only for lease renewals";
        Drained: Passes, Some(ReasonCode::Drained),
            "The member is about to be removed, and the request has the metadata `kvorum-will-retry`";
        Repairing: Passes, Some(ReasonCode::Repairing), "The request needs a value that is damaged on this member";
        StalledMidway: Interrupts, Some(ReasonCode::Stalled), "The member stalls during a stream, or while a lock waits";
        Unfinished: Interrupts, None, "A passing cause stops a call after its first write, such as a lock that is queued";
        AppliedButDamaged: Lasts(Code::DataLoss), None, "A write was applied, but a value for its response is damaged";

        // Memory and other budgets.
        TooManyStreams: Overload, Some(ReasonCode::Overloaded), "The budget for streams, locks and elections is full";
        TooManyWatchers: Overload, Some(ReasonCode::Overloaded),
            "The budget for watchers is full, and the stream would hold at most a quarter of it";
        NoRoomForStreamMessage: Overload, Some(ReasonCode::Overloaded),
            "Other streams hold the memory that a large message on a stream needs";
        TooManySnapshots: Overload, Some(ReasonCode::Overloaded), "The member is already sending four snapshots";
        TooManyCalls: PassesAsInEtcd(Code::ResourceExhausted), None,
            "The budget for short calls, large requests or logins is full: `too many requests`";
        Backlog: PassesAsInEtcd(Code::Unknown), None, "Too many writes wait for the WAL or to be applied: `too many requests`";
        SlowUpload: PassesAsInEtcd(Code::Unavailable), None,
            "A JSON request has not advanced by 16 KiB in 30 s, or a request has not arrived within 30 s under a memory limit: `request timed out`";
        UploadEvicted: PassesAsInEtcd(Code::Unavailable), None,
            "A large request has stalled for 2 s while others wait, and the budget for waiting has no space for it: `request timed out`";
        NoRoomForResponse: Interrupts, None, "Memory is short, and a lock or an election needs a response over 64 KiB";
        ResponseEvicted: Interrupts, None, "A large response has stalled for 5 s while other requests wait for its memory";
        StreamMessageTooLarge: Lasts(Code::ResourceExhausted), None, "A message on a stream exceeds the whole budget";
        TooManyElements: Lasts(Code::ResourceExhausted), None, "A request has more operations than the whole budget";
        ResponseTooLarge: Lasts(Code::ResourceExhausted), None, "A response that cannot stream exceeds its budget";
        JsonRequestTooLarge: Lasts(Code::ResourceExhausted), None, "A JSON request exceeds twice the size limit of a message";
        AppliedWithoutResponse: Lasts(Code::Internal), None, "A write was applied, but its response has outgrown the budget or has stalled";
        SnapshotNotRead: Lasts(Code::DeadlineExceeded), None, "The client has not read its snapshot for 60 s";
        NestedTooDeeply: Lasts(Code::InvalidArgument), None, "Transactions are nested over 49 levels deep";

        // Space.
        IndexFull: Lasts(Code::ResourceExhausted), None, "The keys, their history and the leases fill the memory limit";
        WriteTooLarge: Lasts(Code::ResourceExhausted), None, "A delete or an `ignore_value` needs more memory or space than is left";
        TenantQuotaExceeded: Lasts(Code::ResourceExhausted), Some(ReasonCode::TenantQuotaExceeded),
            "The write exceeds a limit of its tenant";
        TenantInvalid: Lasts(Code::InvalidArgument), Some(ReasonCode::TenantInvalid), "A tenant's settings are invalid";
        TenantNotFound: Lasts(Code::NotFound), Some(ReasonCode::TenantNotFound), "The tenant does not exist";

        // Access.
        AuthPending: Pending, Some(ReasonCode::AuthPending), "The cluster requires authentication, which is not enabled yet";
        StreamPredatesAuth: Interrupts, None, "A stream was opened before authentication was enforced, or before a snapshot changed users or roles";
        AuthRequired: Lasts(Code::FailedPrecondition), Some(ReasonCode::AuthRequired),
            "The cluster requires authentication, so it cannot be disabled";
        CredentialRejected: Lasts(Code::Unauthenticated), Some(ReasonCode::CredentialRejected),
            "The member does not know the service credential";
        OperatorOnly: Lasts(Code::PermissionDenied), None, "The request needs the operator's service credential";

        // Membership and versions.
        MembershipChanged: Lasts(Code::FailedPrecondition), Some(ReasonCode::MembershipChanged),
            "The membership has changed since the caller read it";
        MembershipManaged: Lasts(Code::FailedPrecondition), Some(ReasonCode::MembershipManaged),
            "Only the operator may change the membership";
        LearnerTooSmall: Lasts(Code::FailedPrecondition), Some(ReasonCode::LearnerNotReady),
            "The learner to promote has too little memory or quota for the data";
        DrainOfAnotherMember: Lasts(Code::FailedPrecondition), None, "A drain names another member";
        FeatureLevelTooLow: Lasts(Code::FailedPrecondition), None, "The request needs a higher feature level";
        NoDowngrade: Lasts(Code::FailedPrecondition), None, "The request asks for a downgrade to etcd 3.6";

        // Restores and migrations.
        StandbyNotServing: Pending, Some(ReasonCode::Standby), "A standby does not serve this request before its promotion";
        Abandoned: Pending, Some(ReasonCode::Standby), "An emergency return has made the source the primary again";
        StandbyRefusesWrite: Lasts(Code::FailedPrecondition), Some(ReasonCode::Standby), "A standby that follows its source gets a write";
        StandbySealed: Lasts(Code::PermissionDenied), Some(ReasonCode::StandbySealed),
            "The copy of a protected source does not admit the caller";
        ImportRestarted: Interrupts, Some(ReasonCode::Standby), "A new import replaces the standby's data during a read";
        // etcd's client would resume a watch in the new history after `Unavailable`.
        ImportRestartedInStream: Lasts(Code::Aborted), Some(ReasonCode::Standby),
            "A new import replaces the standby's data during a stream";
        ImportBacklog: Interrupts, None, "Too many steps of an import wait to be applied";
        LoadOutOfOrder: Interrupts, Some(ReasonCode::StandbyOutOfOrder), "A part of an import has overtaken an earlier one";
        ImportRefused: Lasts(Code::FailedPrecondition), None, "A step does not fit the state of the import, which its reason names";
        ImportInvalid: Lasts(Code::InvalidArgument), Some(ReasonCode::StandbyInvalid), "The imported data is malformed";
        ImportNoSpace: Lasts(Code::ResourceExhausted), Some(ReasonCode::StandbyNoSpace), "The imported data does not fit";
        ForwardingUnavailable: Passes, Some(ReasonCode::ForwardingUnavailable),
            "The member cannot pass the request to the source, or the switch has held it for too long";
        SourceResponseTooLarge: Lasts(Code::ResourceExhausted), None, "A forwarded response exceeds a quarter of the memory limit";
        ForwardingInterrupted: Interrupts, None, "The source is lost or replaced during a forwarded request or watch";
        SourceUnusable: Lasts(Code::FailedPrecondition), Some(ReasonCode::ForwardingUnavailable),
            "The check before a switch finds that the member cannot use the source";
    }
    closes {
        NoHttp2: BeforeRequest, "The member is not running or is stopping, and accepts only HTTP/1";
        HandshakeQueueFull: BeforeRequest, "Too many connections of this host wait for a TLS handshake";
        HandshakeEvicted: BeforeRequest, "A TLS handshake has taken over 3 s while 512 are pending";
        PeerPortFull: BeforeRequest, "The peer port has no place for another HTTP connection";
        HeaderTimeout: BeforeRequest, "The first bytes of a connection, or the headers of an HTTP/1 request, take over 30 s";
        SentAway: Graceful, "The member has stalled or is drained. It also holds back new HTTP/2 connections";
        Reconnect: Graceful, "A refusal asks the client to reconnect, and the connection is at least 5 s old";
        Shed: Abrupt, "Memory is nearly exhausted, and the connection is among those that hold the most";
        Evicted: Abrupt, "A new connection takes this one's place at the connection limit";
        NotReading: Abrupt,
            "An HTTP/1 stream or a WebSocket has stalled for 5 s in a message over 64 KiB while others wait for its memory";
        FrameFlood: Abrupt,
            "The client has sent over 100 empty DATA frames, or four million small ones are unread: GOAWAY `too_many_data_frames`";
        HeadersTooLarge: Abrupt, "The headers of a request exceed their limit. The member responds with 431 if it can";
        ResponseAborted: Abrupt, "A JSON response fails after its first part was sent. HTTP/2 resets only that stream";
        WebSocketMessageTooLarge: Abrupt, "A WebSocket message exceeds its limit: close code 1008";
    }
}
