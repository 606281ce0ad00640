//! Maps request messages to their unary RPCs, for [`Client::call`].

use prost::Message;

use super::exchange::Repeat;
use super::{Client, Error};

/// The request message of a unary RPC.
pub trait UnaryRequest: Message + Clone + 'static {
    type Response: Message + Default + 'static;
    /// The gRPC method's path.
    const PATH: &'static str;
    /// Whether the request can be retried after a member may have received it.
    const IDEMPOTENT: bool;
}

impl Client {
    /// Calls the RPC that takes `request`.
    ///
    /// The call timeout also applies to Lock and Campaign. To wait longer, use [`Client::with_call_timeout`].
    pub async fn call<Q: UnaryRequest>(&self, request: &Q) -> Result<Q::Response, Error> {
        let repeat = if Q::IDEMPOTENT { Repeat::Safe } else { Repeat::Never };
        self.unary(Q::PATH, request, repeat, None).await
    }
}

macro_rules! unary_requests {
    ($service:literal, $package:ident, {
        $($method:ident($request:ident) -> $response:ident, $repeat:ident;)*
    }) => {$(
        impl UnaryRequest for kvorum_proto::$package::$request {
            type Response = kvorum_proto::$package::$response;
            const PATH: &'static str =
                concat!("/", stringify!($package), ".", $service, "/", stringify!($method));
            const IDEMPOTENT: bool = matches!(Repeat::$repeat, Repeat::Safe);
        }
    )*};
}

unary_requests!("Lease", etcdserverpb, {
    LeaseGrant(LeaseGrantRequest) -> LeaseGrantResponse, Never;
    LeaseRevoke(LeaseRevokeRequest) -> LeaseRevokeResponse, Never;
    LeaseTimeToLive(LeaseTimeToLiveRequest) -> LeaseTimeToLiveResponse, Safe;
    LeaseLeases(LeaseLeasesRequest) -> LeaseLeasesResponse, Safe;
});

unary_requests!("Maintenance", etcdserverpb, {
    Alarm(AlarmRequest) -> AlarmResponse, Safe;
    Hash(HashRequest) -> HashResponse, Safe;
    Downgrade(DowngradeRequest) -> DowngradeResponse, Never;
});

unary_requests!("Auth", etcdserverpb, {
    AuthEnable(AuthEnableRequest) -> AuthEnableResponse, Never;
    AuthDisable(AuthDisableRequest) -> AuthDisableResponse, Never;
    AuthStatus(AuthStatusRequest) -> AuthStatusResponse, Safe;
    Authenticate(AuthenticateRequest) -> AuthenticateResponse, Safe;
    UserAdd(AuthUserAddRequest) -> AuthUserAddResponse, Never;
    UserGet(AuthUserGetRequest) -> AuthUserGetResponse, Safe;
    UserList(AuthUserListRequest) -> AuthUserListResponse, Safe;
    UserDelete(AuthUserDeleteRequest) -> AuthUserDeleteResponse, Never;
    UserChangePassword(AuthUserChangePasswordRequest) -> AuthUserChangePasswordResponse, Never;
    UserGrantRole(AuthUserGrantRoleRequest) -> AuthUserGrantRoleResponse, Never;
    UserRevokeRole(AuthUserRevokeRoleRequest) -> AuthUserRevokeRoleResponse, Never;
    RoleAdd(AuthRoleAddRequest) -> AuthRoleAddResponse, Never;
    RoleGet(AuthRoleGetRequest) -> AuthRoleGetResponse, Safe;
    RoleList(AuthRoleListRequest) -> AuthRoleListResponse, Safe;
    RoleDelete(AuthRoleDeleteRequest) -> AuthRoleDeleteResponse, Never;
    RoleGrantPermission(AuthRoleGrantPermissionRequest) -> AuthRoleGrantPermissionResponse, Never;
    RoleRevokePermission(AuthRoleRevokePermissionRequest) -> AuthRoleRevokePermissionResponse, Never;
});

unary_requests!("Lock", v3lockpb, {
    Lock(LockRequest) -> LockResponse, Safe;
    Unlock(UnlockRequest) -> UnlockResponse, Never;
});

unary_requests!("Election", v3electionpb, {
    Campaign(CampaignRequest) -> CampaignResponse, Safe;
    Proclaim(ProclaimRequest) -> ProclaimResponse, Never;
    Leader(LeaderRequest) -> LeaderResponse, Safe;
    Resign(ResignRequest) -> ResignResponse, Never;
});

unary_requests!("Standby", kvorumpb, {
    Begin(BeginRequest) -> StandbyStatus, Never;
    Load(LoadRequest) -> StandbyStatus, Safe;
    Follow(FollowRequest) -> StandbyStatus, Safe;
    Replay(ReplayRequest) -> StandbyStatus, Safe;
    Compact(CompactRequest) -> StandbyStatus, Safe;
    Promote(PromoteRequest) -> StandbyStatus, Safe;
    Stage(StageRequest) -> StandbyStatus, Safe;
    Status(StatusRequest) -> StandbyStatus, Safe;
    Scan(ScanRequest) -> ScanResponse, Safe;
    Switch(SwitchRequest) -> StandbyStatus, Safe;
    Inspect(InspectRequest) -> InspectResponse, Safe;
    Seal(SealRequest) -> StandbyStatus, Safe;
    Prepare(PrepareRequest) -> StandbyStatus, Never;
    Build(BuildRequest) -> StandbyStatus, Safe;
    Adopt(AdoptRequest) -> StandbyStatus, Safe;
    ExportAuth(ExportAuthRequest) -> Auth, Safe;
});

unary_requests!("Tenants", kvorumpb, {
    Set(TenantSetRequest) -> TenantSetResponse, Safe;
    Remove(TenantRemoveRequest) -> TenantRemoveResponse, Never;
    Get(TenantGetRequest) -> TenantGetResponse, Safe;
    List(TenantListRequest) -> TenantListResponse, Safe;
    Leases(TenantLeasesRequest) -> TenantLeasesResponse, Safe;
});

unary_requests!("Usage", kvorumpb, {
    Activity(ActivityRequest) -> ActivityResponse, Safe;
    Prefixes(PrefixesRequest) -> PrefixesResponse, Safe;
});

unary_requests!("Clients", kvorumpb, {
    Drain(DrainClientsRequest) -> DrainClientsResponse, Never;
});

unary_requests!("Backup", kvorumpb, {
    Rules(RulesRequest) -> RulesResponse, Safe;
});

unary_requests!("Timeline", kvorumpb, {
    Get(TimelineRequest) -> TimelineResponse, Safe;
    Hold(HoldRequest) -> HoldResponse, Safe;
});
