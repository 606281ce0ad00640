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

pub(super) mod effects;
pub(super) mod gate;
mod kind;
mod standby;

use std::sync::Arc;

use http::{Extensions, HeaderMap};
use tonic::Status;

use self::gate::Gate;
pub(super) use self::kind::Kind;
pub(super) use self::standby::{Availability, OnStandby, StandbyGate};
use super::access::{Access, Caller};

#[derive(Clone)]
pub(super) struct Admission {
    pub(super) gate: Arc<Gate>,
    pub(super) standby: StandbyGate,
    pub(super) access: Access,
}

/// What is known of a call before its first message is authorized.
pub(super) struct Incoming<'a> {
    pub(super) kind: Kind,
    pub(super) availability: Availability,
    pub(super) is_stream: bool,
    pub(super) headers: &'a HeaderMap,
    pub(super) extensions: &'a Extensions,
}

pub(super) struct Admitted {
    pub(super) caller: Caller,
    /// The import session that the responses must come from; see [`StandbyGate::confirm`].
    pub(super) session: Option<u64>,
    pub(super) requires_leader: bool,
}

impl Admission {
    pub(super) async fn admit(&self, call: Incoming<'_>) -> Result<Admitted, Status> {
        let Incoming { kind, availability, is_stream, headers, extensions } = call;
        self.gate.require_caught_up(kind).await?;
        let requires_leader = self.gate.check(headers, is_stream, kind.allows_learner())?;
        let caller = self.access.authenticate(headers, extensions).await;
        let session = self.standby.admit(availability, kind, &caller).await?;
        Ok(Admitted { caller, session, requires_leader })
    }
}
