//! openraft's type configuration. No other crate refers to openraft.

use std::fmt;

use bytes::Bytes;
use kvorum_core::membership::Member;
use kvorum_core::types::MemberId;
use openraft::impls::{BoxedErrorSource, InlineBatch};
use openraft::raft::responder::Responder;
use openraft::vote::leader_id_std;
use openraft::{OptionalSend, RaftTypeConfig};

use crate::host::SeededRuntime;

/// Allows one leader per term, so that a log ID is (term, index), as with etcd's `raft_term`.
pub(crate) type LeaderId = leader_id_std::LeaderId<RaftTerm, MemberId>;
pub(crate) type CommittedLeaderId = leader_id_std::CommittedLeaderId<RaftTerm>;
pub(crate) type LogId = openraft::LogId<CommittedLeaderId>;
pub(crate) type Vote = openraft::Vote<LeaderId>;
pub(crate) type Membership = openraft::Membership<MemberId, Member>;
pub(crate) type StoredMembership = openraft::StoredMembership<CommittedLeaderId, Membership>;
pub(crate) type Payload = openraft::EntryPayload<Proposal, Membership>;
pub(crate) type Entry = openraft::Entry<CommittedLeaderId, Payload>;
pub(crate) type SnapshotMeta = openraft::SnapshotMeta<CommittedLeaderId, Membership>;
pub(crate) type Metrics = openraft::RaftMetrics<TypeConfig>;
pub(crate) type MetricsReceiver = openraft::type_config::alias::WatchReceiverOf<TypeConfig, Metrics>;

/// The maximum number of entries in one append.
pub(crate) const APPEND_ENTRIES_MAX: u64 = 4096;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TypeConfig;

impl RaftTypeConfig for TypeConfig {
    type D = Proposal;
    /// The state machine responds directly through [`crate::pending::proposals`].
    type R = ();
    type NodeId = MemberId;
    /// The member's record at the time it was added. It never changes; current names and URLs are replicated state.
    type Node = Member;
    type Term = RaftTerm;
    type LeaderId = LeaderId;
    type Vote = Vote;
    type Membership = Membership;
    type MembershipEdit = openraft::ChangeMembers<MemberId, Member>;
    type Payload = Payload;
    type Entry = Entry;
    type AsyncRuntime = SeededRuntime;
    type Responder<T>
        = ResponseCallback<T>
    where
        T: OptionalSend + 'static;
    type Batch<T>
        = InlineBatch<T>
    where
        T: OptionalSend + 'static;
    type ErrorSource = BoxedErrorSource;
}

/// As in etcd, a cluster's first entry has term 1, the default, and its first election is for term 2 (see
/// [`crate::membership::bootstrap`]).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct RaftTerm(pub u64);

impl Default for RaftTerm {
    fn default() -> Self {
        Self(1)
    }
}

impl fmt::Display for RaftTerm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl openraft::vote::RaftTerm for RaftTerm {
    fn next(&self) -> Self {
        Self(self.0 + 1)
    }

    fn as_u64(&self) -> Option<u64> {
        Some(self.0)
    }
}

/// An encoded [`kvorum_state::apply::Envelope`]. It already starts with the kind byte of [`crate::codec`], so the log
/// and the transport need no copy.
#[derive(Clone, Debug)]
pub(crate) struct Proposal(pub Bytes);

impl fmt::Display for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}

/// Calls a closure with the result of a write to openraft.
pub(crate) struct ResponseCallback<T>(Box<dyn FnOnce(T) + Send>);

impl<T> ResponseCallback<T> {
    pub(crate) fn new(call: impl FnOnce(T) + Send + 'static) -> Self {
        Self(Box::new(call))
    }
}

impl<T: OptionalSend + 'static> Responder<TypeConfig, T> for ResponseCallback<T> {
    fn on_complete(self, result: T) {
        (self.0)(result);
    }
}

/// Converts a log ID to a client index, where the first entry is 1 and 0 means none.
pub(crate) fn client_index(position: Option<LogId>) -> u64 {
    position.map_or(0, |position| position.index + 1)
}
