//! The checks that every call passes, in one order. Gateway calls become gRPC calls first.
//!
//! | Check | Refuses | Source |
//! |---|---|---|
//! | Caught up | Nearly all calls, until the member has caught up after its start | `gate` |
//! | Role and headers | Most calls to a learner, a retriable write during a drain, a bad API version, and `hasleader` without a leader | `gate` |
//! | Standby | Calls that the state of an import does not allow | `standby` |
//! | Credentials | Callers that the auth store, the service credentials or a seal do not admit | `access` |
//!
//! The last check concerns each message, so the dispatcher runs it with the [`Caller`] that is identified here.
//! A request type must have an [`Availability`] and an access rule, or its method does not compile.

pub(in crate::rpc) mod effects;
pub(in crate::rpc) mod gate;
mod kind;
mod standby;

use std::sync::Arc;

use http::{Extensions, HeaderMap};
use tonic::Status;

use self::gate::MemberGate;
pub(in crate::rpc) use self::kind::Kind;
pub(in crate::rpc) use self::standby::{Availability, OnStandby, StandbyGate};
use super::access::{Access, Caller};

#[derive(Clone)]
pub(in crate::rpc) struct CallAdmission {
    pub(in crate::rpc) gate: Arc<MemberGate>,
    pub(in crate::rpc) standby: StandbyGate,
    pub(in crate::rpc) access: Access,
}

/// What is known of a call before its first message is authorized.
pub(in crate::rpc) struct Incoming<'a> {
    pub(in crate::rpc) kind: Kind,
    pub(in crate::rpc) availability: Availability,
    pub(in crate::rpc) is_stream: bool,
    pub(in crate::rpc) headers: &'a HeaderMap,
    pub(in crate::rpc) extensions: &'a Extensions,
}

pub(in crate::rpc) struct Admitted {
    pub(in crate::rpc) caller: Caller,
    /// The import session that the responses must come from; see [`StandbyGate::confirm`].
    pub(in crate::rpc) session: Option<u64>,
    pub(in crate::rpc) requires_leader: bool,
}

impl CallAdmission {
    pub(in crate::rpc) async fn admit(&self, call: Incoming<'_>) -> Result<Admitted, Status> {
        let Incoming { kind, availability, is_stream, headers, extensions } = call;
        self.gate.require_caught_up(kind).await?;
        let requires_leader = self.gate.check(headers, is_stream, kind.allows_learner())?;
        let caller = self.access.authenticate(headers, extensions).await;
        let session = self.standby.admit(availability, kind, &caller).await?;
        Ok(Admitted { caller, session, requires_leader })
    }
}
