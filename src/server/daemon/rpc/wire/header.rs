//! The header of every answer.

use kvorum_core::types::{ClusterId, MemberId, Revision};
use kvorum_proto::etcdserverpb as pb;
use kvorum_raft::Handle;
use kvorum_state::apply::State;

/// What headers are made of.
#[derive(Clone)]
pub(in crate::rpc) struct Headers {
    pub(in crate::rpc) cluster: ClusterId,
    pub(in crate::rpc) me: MemberId,
    pub(in crate::rpc) handle: Handle,
    pub(in crate::rpc) state: State,
}

impl Headers {
    /// At the store's revision now.
    pub(in crate::rpc) fn now(&self) -> Option<pb::ResponseHeader> {
        self.at(self.state.store().revision())
    }

    pub(in crate::rpc) fn at(&self, revision: Revision) -> Option<pb::ResponseHeader> {
        Some(pb::ResponseHeader {
            cluster_id: self.cluster.0,
            member_id: self.me.0,
            revision: revision.0,
            raft_term: self.handle.term().0,
        })
    }

    /// As answers about members have it.
    pub(in crate::rpc) fn without_revision(&self) -> Option<pb::ResponseHeader> {
        self.at(Revision(0))
    }
}

/// The header of a part of a transaction: its revision only.
pub(in crate::rpc) fn of_part(revision: Revision) -> Option<pb::ResponseHeader> {
    Some(pb::ResponseHeader { revision: revision.0, ..Default::default() })
}
