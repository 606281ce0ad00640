//! The permission that each RPC and HTTP route requires while auth is enabled.

use bytes::Bytes;
use kvorum_core::types::LeaseId;
use kvorum_proto::{etcdserverpb as pb, health, kvorumpb, v3electionpb as election, v3lockpb as lock};
use kvorum_state::apply::Policy;
use kvorum_state::auth::AuthError;
use kvorum_state::auth::Mode::{Read, Write};
use kvorum_state::mvcc::KeyRange;

/// How recent the auth state must be to authorize a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::rpc) enum Freshness {
    /// The request is checked again when it is applied, or after its handler has read.
    Local,
    /// The request is about one member, which must respond even without a quorum.
    CurrentIfPossible,
    /// The request changes the cluster, and applying it does not always check the user.
    Current,
}

/// A request with an access rule. The default rule requires the root role.
pub(in crate::rpc) trait Guarded: Sync {
    /// Whether one check admits the caller to future events, so that the stream must end when auth is enabled.
    const SUBSCRIBES: bool = false;

    /// Returns whether the request ignores credentials, including invalid ones.
    fn is_public(&self) -> bool {
        false
    }

    /// Returns whether the backup credential may make the request, whether or not auth is enabled.
    fn allows_backup(&self) -> bool {
        false
    }

    /// Returns whether a member with service credentials accepts the request only from the operator, whether or
    /// not auth is enabled.
    fn needs_operator(&self) -> bool {
        false
    }

    /// Returns whether a sealed standby accepts the request from a stranger. `is_idle` is false during a switch.
    fn passes_seal(&self, _is_idle: bool) -> bool {
        false
    }

    fn freshness(&self) -> Freshness {
        Freshness::Local
    }

    fn check(&self, policy: &Policy<'_>) -> Result<(), AuthError> {
        policy.require_root()
    }
}

/// Implements [`Guarded`] with the same body for several requests.
macro_rules! rule {
    ([$($request:ty),+ $(,)?] $body:tt) => { $(impl Guarded for $request $body)+ };
}

rule!([pb::AuthenticateRequest, health::HealthCheckRequest, health::HealthListRequest] {
    fn is_public(&self) -> bool {
        true
    }
});

// Lock and Election also authorize each key-value request that they make for the caller.
rule!([
    pb::LeaseGrantRequest, lock::LockRequest, lock::UnlockRequest,
    election::CampaignRequest, election::ProclaimRequest, election::ResignRequest,
] {
    fn check(&self, policy: &Policy<'_>) -> Result<(), AuthError> {
        policy.require_credentials()
    }
});

// Also the request of Observe.
impl Guarded for election::LeaderRequest {
    const SUBSCRIBES: bool = true;

    fn check(&self, policy: &Policy<'_>) -> Result<(), AuthError> {
        policy.require_credentials()
    }
}

rule!([pb::MemberListRequest, pb::StatusRequest] {
    fn passes_seal(&self, _: bool) -> bool {
        true
    }

    fn allows_backup(&self) -> bool {
        true
    }

    fn check(&self, policy: &Policy<'_>) -> Result<(), AuthError> {
        policy.require_credentials()
    }
});

/// Any user can learn the times of revisions by polling a response header, and the IDs are random.
impl Guarded for kvorumpb::TimelineRequest {
    fn allows_backup(&self) -> bool {
        true
    }

    fn check(&self, policy: &Policy<'_>) -> Result<(), AuthError> {
        policy.require_credentials()
    }
}

rule!([pb::HashKvRequest, pb::SnapshotRequest, kvorumpb::HoldRequest, kvorumpb::RulesRequest, kvorumpb::PackRequest] {
    fn allows_backup(&self) -> bool {
        true
    }

    fn freshness(&self) -> Freshness {
        Freshness::CurrentIfPossible
    }
});

rule!([
    pb::DefragmentRequest, pb::HashRequest, pb::MoveLeaderRequest,
    kvorumpb::ActivityRequest, kvorumpb::PrefixesRequest,
] {
    fn freshness(&self) -> Freshness {
        Freshness::CurrentIfPossible
    }
});

rule!([
    pb::CompactionRequest,
    pb::MemberAddRequest, pb::MemberRemoveRequest, pb::MemberUpdateRequest, pb::MemberPromoteRequest,
] {
    fn freshness(&self) -> Freshness {
        Freshness::Current
    }
});

rule!([kvorumpb::DrainClientsRequest] {
    // A member that has stalled during its drain gets no read index, and must still accept the cancellation.
    fn freshness(&self) -> Freshness {
        if self.duration_ms == 0 { Freshness::CurrentIfPossible } else { Freshness::Current }
    }
});

// Root only.
rule!([
    pb::DowngradeRequest, kvorumpb::ExportAuthRequest,
    pb::AuthEnableRequest, pb::AuthDisableRequest, kvorumpb::TenantSetRequest, kvorumpb::TenantRemoveRequest,
    kvorumpb::TenantLeasesRequest,
    pb::AuthUserAddRequest, pb::AuthUserListRequest, pb::AuthUserDeleteRequest,
    pb::AuthUserChangePasswordRequest, pb::AuthUserGrantRoleRequest, pb::AuthUserRevokeRoleRequest,
    pb::AuthRoleAddRequest, pb::AuthRoleListRequest, pb::AuthRoleDeleteRequest,
    pb::AuthRoleGrantPermissionRequest, pb::AuthRoleRevokePermissionRequest,
] {});

rule!([pb::RangeRequest, pb::Compare] {
    fn allows_backup(&self) -> bool {
        true
    }

    fn check(&self, policy: &Policy<'_>) -> Result<(), AuthError> {
        policy.check_range(Read, &KeyRange::of(self.key.clone(), self.range_end.clone()))
    }
});

rule!([pb::LeaseRevokeRequest, pb::LeaseKeepAliveRequest] {
    fn check(&self, policy: &Policy<'_>) -> Result<(), AuthError> {
        policy.check_lease(Write, LeaseId(self.id))
    }
});

impl Guarded for pb::PutRequest {
    fn check(&self, policy: &Policy<'_>) -> Result<(), AuthError> {
        policy.check_put(&self.key, LeaseId(self.lease), self.prev_kv)
    }
}

impl Guarded for pb::DeleteRangeRequest {
    fn check(&self, policy: &Policy<'_>) -> Result<(), AuthError> {
        policy.check_write(&KeyRange::of(self.key.clone(), self.range_end.clone()), self.prev_kv)
    }
}

impl Guarded for pb::TxnRequest {
    fn check(&self, policy: &Policy<'_>) -> Result<(), AuthError> {
        use pb::request_op::Request;
        policy.require_credentials()?;
        self.compare.iter().try_for_each(|compare| compare.check(policy))?;
        let mut requests = self.success.iter().chain(&self.failure).filter_map(|op| op.request.as_ref());
        requests.try_for_each(|request| match request {
            Request::RequestRange(request) => request.check(policy),
            Request::RequestPut(request) => request.check(policy),
            Request::RequestDeleteRange(request) => request.check(policy),
            Request::RequestTxn(request) => request.check(policy),
        })
    }
}

impl Guarded for pb::WatchRequest {
    const SUBSCRIBES: bool = true;

    fn allows_backup(&self) -> bool {
        true
    }

    /// Cancel and progress requests concern only watches that were authorized at creation.
    fn is_public(&self) -> bool {
        use pb::watch_request::RequestUnion::{CancelRequest, ProgressRequest};
        matches!(self.request_union, None | Some(CancelRequest(_) | ProgressRequest(_)))
    }

    fn check(&self, policy: &Policy<'_>) -> Result<(), AuthError> {
        match &self.request_union {
            Some(pb::watch_request::RequestUnion::CreateRequest(create)) => create.check(policy),
            _ => policy.require_root(),
        }
    }
}

impl Guarded for pb::WatchCreateRequest {
    fn allows_backup(&self) -> bool {
        true
    }

    fn check(&self, policy: &Policy<'_>) -> Result<(), AuthError> {
        let key = if self.key.is_empty() { Bytes::from_static(b"\0") } else { self.key.clone() };
        policy.check_range(Read, &KeyRange::of(key, self.range_end.clone()))
    }
}

impl Guarded for pb::LeaseTimeToLiveRequest {
    fn allows_backup(&self) -> bool {
        true
    }

    fn check(&self, policy: &Policy<'_>) -> Result<(), AuthError> {
        if self.keys { policy.check_lease(Read, LeaseId(self.id)) } else { policy.require_credentials() }
    }
}

impl Guarded for pb::LeaseLeasesRequest {
    fn allows_backup(&self) -> bool {
        true
    }

    fn check(&self, policy: &Policy<'_>) -> Result<(), AuthError> {
        policy.check_lease_list()
    }
}

impl Guarded for pb::AlarmRequest {
    fn allows_backup(&self) -> bool {
        self.action == i32::from(pb::alarm_request::AlarmAction::Get)
    }

    fn freshness(&self) -> Freshness {
        let is_get = self.action == i32::from(pb::alarm_request::AlarmAction::Get);
        if is_get { Freshness::Local } else { Freshness::Current }
    }

    fn check(&self, policy: &Policy<'_>) -> Result<(), AuthError> {
        let is_get = self.action == i32::from(pb::alarm_request::AlarmAction::Get);
        if is_get { policy.require_credentials() } else { policy.require_root() }
    }
}

/// Needs no credentials, but fails with an invalid token.
impl Guarded for pb::AuthStatusRequest {
    fn passes_seal(&self, _: bool) -> bool {
        true
    }

    fn allows_backup(&self) -> bool {
        true
    }

    fn check(&self, _: &Policy<'_>) -> Result<(), AuthError> {
        Ok(())
    }
}

impl Guarded for pb::AuthUserGetRequest {
    fn check(&self, policy: &Policy<'_>) -> Result<(), AuthError> {
        policy.require_user_or_root(&self.name)
    }
}

impl Guarded for pb::AuthRoleGetRequest {
    fn check(&self, policy: &Policy<'_>) -> Result<(), AuthError> {
        policy.require_role_or_root(&self.role)
    }
}

impl Guarded for kvorumpb::TenantGetRequest {
    fn check(&self, policy: &Policy<'_>) -> Result<(), AuthError> {
        policy.require_role_or_root(&self.name)
    }
}

/// A backup stores the tenants' limits.
impl Guarded for kvorumpb::TenantListRequest {
    fn check(&self, policy: &Policy<'_>) -> Result<(), AuthError> {
        if self.permitted_only { policy.require_credentials() } else { policy.require_root() }
    }

    fn allows_backup(&self) -> bool {
        true
    }

    fn freshness(&self) -> Freshness {
        if self.serializable { Freshness::CurrentIfPossible } else { Freshness::Local }
    }
}

/// The path of a request on the client port that is neither a gRPC nor a gateway call.
pub(super) struct HttpRoute<'a>(pub(super) &'a str);

impl Guarded for HttpRoute<'_> {
    fn is_public(&self) -> bool {
        matches!(self.0, "/health" | "/livez" | "/readyz" | "/metrics" | "/version" | "/kvorum/state")
            || self.0.starts_with("/livez/")
            || self.0.starts_with("/readyz/")
            // These are only redirected.
            || self.0.starts_with("//")
    }
}
