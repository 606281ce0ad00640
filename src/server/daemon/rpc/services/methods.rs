//! The table of gRPC methods. It implements tonic's generated traits by passing each call to the dispatcher.
//!
//! A row has the method's shape, its name, its handler, its messages and a function that returns its [`Kind`].
//! A missing row, or a request message without an access policy, an availability or a description, does not compile.

use std::convert::Infallible;
use std::sync::Arc;

use futures::FutureExt;
use futures::future::BoxFuture;
use kvorum_proto::etcdserverpb::{
    self as pb, auth_server, cluster_server, kv_server, lease_server, maintenance_server, watch_server,
};
use kvorum_proto::health::{self, health_server};
use kvorum_proto::kvorumpb::{
    self, StandbyStatus, backup_server, clients_server, standby_server, tenants_server, timeline_server,
    usage_server,
};
use kvorum_proto::v3electionpb::{self as election, election_server};
use kvorum_proto::v3lockpb::{self as lock, lock_server};
use kvorum_telemetry::metrics::RpcKind;
use tonic::codec::CompressionEncoding;
use tonic::server::Grpc;
use tonic::{Request, Response, Status, Streaming};
use tonic_prost::ProstCodec;

use super::auth::Auth;
use super::backup::Backup;
use super::cluster::Cluster;
use super::concurrency::{Election, Lock};
use super::drain::Drain;
use super::forward::Routed;
use super::health::Health;
use super::kv::{Kv, txn_kind};
use super::lease::Lease;
use super::maintenance::Maintenance;
use super::standby::Standby;
use super::tenants::Tenants;
use super::timeline::Timeline;
use super::usage::Usage;
use super::watch::Watch;
use crate::rpc::pipeline::admission::Kind;
use crate::rpc::pipeline::dispatch::{Dispatcher, ResponseStream};
use crate::rpc::pipeline::encoding::without_idle_buffer;
use crate::rpc::pipeline::middleware::Routes;
use crate::rpc::pipeline::observe::Describe;
use crate::rpc::wire::framing::RESPONSE_BYTES_MAX;

type RoutedKv = Routed<Kv>;
type RoutedLease = Routed<Lease>;
type RoutedWatch = Routed<Watch>;

/// A service's handlers behind the dispatcher.
struct Dispatched<H> {
    dispatcher: Dispatcher,
    handlers: Arc<H>,
}

/// Defines a method of a generated trait, as `#[async_trait]` would, but boxes the future in an inner function.
///
/// rustc does not cache the proof that a type is `Send` within a function that has lifetime bounds. Repeating that
/// proof for each method would take most of this crate's compile time.
macro_rules! method {
    ($handlers:ident, $name:ident($this:ident, $request:ident: $input:ty) -> $output:ty, $body:block) => {
        fn $name<'this, 'future>(
            &'this self,
            request: Request<$input>,
        ) -> BoxFuture<'future, Result<Response<$output>, Status>>
        where
            'this: 'future,
        {
            fn call(
                $this: &Dispatched<$handlers>,
                $request: Request<$input>,
            ) -> BoxFuture<'_, Result<Response<$output>, Status>> {
                Box::pin(async move $body)
            }
            call(self, request)
        }
    };
}

/// Implements a generated service trait, and `register` for its handlers. Rows are grouped by shape.
macro_rules! service {
    (
        $handlers:ident: $module:ident::{$service:ident, $server:ident};
        $(Unary $unary_name:literal $unary:ident($unary_in:ty) -> $unary_out:ty, $unary_kind:ident;)*
        $(ServerStream $stream_name:literal $stream:ident($stream_in:ty)
            -> $stream_type:ident<$stream_out:ty>, $stream_kind:ident $(, encoded $stream_encoding:ident)?;)*
        $(BidiStream $bidi_name:literal $bidi:ident($bidi_in:ty)
            -> $bidi_type:ident<$bidi_out:ty>, $bidi_kind:ident $(, encoded $encoding:ident)?;)*
    ) => {
        impl $module::$service for Dispatched<$handlers> {
            $(type $stream_type = ResponseStream<$stream_out>;)*
            $(type $bidi_type = ResponseStream<$bidi_out>;)*

            $(method!($handlers, $unary(this, request: $unary_in) -> $unary_out, {
                let handler = |call| this.handlers.clone().$unary(call);
                this.dispatcher.unary($unary_kind(request.get_ref()), request, handler).await
            });)*

            $(method!($handlers, $stream(this, request: $stream_in) -> ResponseStream<$stream_out>, {
                let handler = |call| this.handlers.clone().$stream(call);
                this.dispatcher.server_stream($stream_kind(request.get_ref()), request, handler).await
                    $(.map($stream_encoding))?
            });)*

            $(method!($handlers, $bidi(this, request: Streaming<$bidi_in>) -> ResponseStream<$bidi_out>, {
                let handler = |call| this.handlers.clone().$bidi(call);
                this.dispatcher.bidi_stream(Kind::$bidi_kind, request, handler).await$(.map($encoding))?
            });)*
        }

        impl $handlers {
            pub(super) fn register(self: Arc<Self>, routes: &mut Routes, dispatcher: &Dispatcher) {
                let server = $module::$server::new(Dispatched { dispatcher: dispatcher.clone(), handlers: self })
                    .accept_compressed(CompressionEncoding::Gzip)
                    .max_decoding_message_size(routes.message_bytes_max)
                    .max_encoding_message_size(RESPONSE_BYTES_MAX);
                let service = $module::SERVICE_NAME;
                $(routes.add(service, $unary_name, RpcKind::Unary, <$unary_in>::AUDITED, server.clone());)*
                $(routes.add(service, $stream_name, RpcKind::ServerStream, <$stream_in>::AUDITED, server.clone());)*
                $(routes.add(service, $bidi_name, RpcKind::BidiStream, <$bidi_in>::AUDITED, server.clone());)*
            }
        }
    };
}

service! {
    RoutedKv: kv_server::{Kv, KvServer};
    Unary "Range" range(pb::RangeRequest) -> pb::RangeResponse, range_kind;
    Unary "Put" put(pb::PutRequest) -> pb::PutResponse, action;
    Unary "DeleteRange" delete_range(pb::DeleteRangeRequest) -> pb::DeleteRangeResponse, action;
    Unary "Txn" txn(pb::TxnRequest) -> pb::TxnResponse, txn_kind;
    Unary "Compact" compact(pb::CompactionRequest) -> pb::CompactionResponse, action;
    ServerStream "RangeStream" range_stream(pb::RangeRequest)
        -> RangeStreamStream<pb::RangeStreamResponse>, chunked_read, encoded without_idle_buffer;
}

service! {
    RoutedWatch: watch_server::{Watch, WatchServer};
    BidiStream "Watch" watch(pb::WatchRequest) -> WatchStream<pb::WatchResponse>, Read, encoded without_idle_buffer;
}

service! {
    RoutedLease: lease_server::{Lease, LeaseServer};
    Unary "LeaseGrant" lease_grant(pb::LeaseGrantRequest) -> pb::LeaseGrantResponse, action;
    Unary "LeaseRevoke" lease_revoke(pb::LeaseRevokeRequest) -> pb::LeaseRevokeResponse, action;
    Unary "LeaseTimeToLive" lease_time_to_live(pb::LeaseTimeToLiveRequest)
        -> pb::LeaseTimeToLiveResponse, read;
    Unary "LeaseLeases" lease_leases(pb::LeaseLeasesRequest) -> pb::LeaseLeasesResponse, read;
    BidiStream "LeaseKeepAlive" lease_keep_alive(pb::LeaseKeepAliveRequest)
        -> LeaseKeepAliveStream<pb::LeaseKeepAliveResponse>, Renewal;
}

service! {
    Cluster: cluster_server::{Cluster, ClusterServer};
    Unary "MemberAdd" member_add(pb::MemberAddRequest) -> pb::MemberAddResponse, action;
    Unary "MemberRemove" member_remove(pb::MemberRemoveRequest) -> pb::MemberRemoveResponse, action;
    Unary "MemberUpdate" member_update(pb::MemberUpdateRequest) -> pb::MemberUpdateResponse, action;
    Unary "MemberPromote" member_promote(pb::MemberPromoteRequest) -> pb::MemberPromoteResponse, action;
    Unary "MemberList" member_list(pb::MemberListRequest) -> pb::MemberListResponse, read;
}

service! {
    Drain: clients_server::{Clients, ClientsServer};
    Unary "Drain" drain(kvorumpb::DrainClientsRequest) -> kvorumpb::DrainClientsResponse, action;
}

service! {
    Maintenance: maintenance_server::{Maintenance, MaintenanceServer};
    Unary "Status" status(pb::StatusRequest) -> pb::StatusResponse, diagnosis;
    Unary "Alarm" alarm(pb::AlarmRequest) -> pb::AlarmResponse, alarm_kind;
    Unary "Defragment" defragment(pb::DefragmentRequest) -> pb::DefragmentResponse, action;
    Unary "Hash" hash(pb::HashRequest) -> pb::HashResponse, read;
    Unary "HashKV" hash_kv(pb::HashKvRequest) -> pb::HashKvResponse, read;
    Unary "MoveLeader" move_leader(pb::MoveLeaderRequest) -> pb::MoveLeaderResponse, action;
    Unary "Downgrade" downgrade(pb::DowngradeRequest) -> pb::DowngradeResponse, read;
    ServerStream "Snapshot" snapshot(pb::SnapshotRequest) -> SnapshotStream<pb::SnapshotResponse>, snapshot;
}

service! {
    Auth: auth_server::{Auth, AuthServer};
    Unary "AuthEnable" auth_enable(pb::AuthEnableRequest) -> pb::AuthEnableResponse, action;
    Unary "AuthDisable" auth_disable(pb::AuthDisableRequest) -> pb::AuthDisableResponse, action;
    Unary "AuthStatus" auth_status(pb::AuthStatusRequest) -> pb::AuthStatusResponse, read;
    Unary "Authenticate" authenticate(pb::AuthenticateRequest) -> pb::AuthenticateResponse, action;
    Unary "UserAdd" user_add(pb::AuthUserAddRequest) -> pb::AuthUserAddResponse, action;
    Unary "UserGet" user_get(pb::AuthUserGetRequest) -> pb::AuthUserGetResponse, read;
    Unary "UserList" user_list(pb::AuthUserListRequest) -> pb::AuthUserListResponse, read;
    Unary "UserDelete" user_delete(pb::AuthUserDeleteRequest) -> pb::AuthUserDeleteResponse, action;
    Unary "UserChangePassword" user_change_password(pb::AuthUserChangePasswordRequest)
        -> pb::AuthUserChangePasswordResponse, action;
    Unary "UserGrantRole" user_grant_role(pb::AuthUserGrantRoleRequest)
        -> pb::AuthUserGrantRoleResponse, action;
    Unary "UserRevokeRole" user_revoke_role(pb::AuthUserRevokeRoleRequest)
        -> pb::AuthUserRevokeRoleResponse, action;
    Unary "RoleAdd" role_add(pb::AuthRoleAddRequest) -> pb::AuthRoleAddResponse, action;
    Unary "RoleGet" role_get(pb::AuthRoleGetRequest) -> pb::AuthRoleGetResponse, read;
    Unary "RoleList" role_list(pb::AuthRoleListRequest) -> pb::AuthRoleListResponse, read;
    Unary "RoleDelete" role_delete(pb::AuthRoleDeleteRequest) -> pb::AuthRoleDeleteResponse, action;
    Unary "RoleGrantPermission" role_grant_permission(pb::AuthRoleGrantPermissionRequest)
        -> pb::AuthRoleGrantPermissionResponse, action;
    Unary "RoleRevokePermission" role_revoke_permission(pb::AuthRoleRevokePermissionRequest)
        -> pb::AuthRoleRevokePermissionResponse, action;
}

service! {
    Lock: lock_server::{Lock, LockServer};
    Unary "Lock" lock(lock::LockRequest) -> lock::LockResponse, action;
    Unary "Unlock" unlock(lock::UnlockRequest) -> lock::UnlockResponse, action;
}

service! {
    Election: election_server::{Election, ElectionServer};
    Unary "Campaign" campaign(election::CampaignRequest) -> election::CampaignResponse, action;
    Unary "Proclaim" proclaim(election::ProclaimRequest) -> election::ProclaimResponse, action;
    Unary "Leader" leader(election::LeaderRequest) -> election::LeaderResponse, read;
    Unary "Resign" resign(election::ResignRequest) -> election::ResignResponse, action;
    ServerStream "Observe" observe(election::LeaderRequest) -> ObserveStream<election::LeaderResponse>, read;
}

service! {
    Standby: standby_server::{Standby, StandbyServer};
    Unary "Begin" begin(kvorumpb::BeginRequest) -> StandbyStatus, action;
    Unary "Load" load(kvorumpb::LoadRequest) -> StandbyStatus, action;
    Unary "Follow" follow(kvorumpb::FollowRequest) -> StandbyStatus, action;
    Unary "Replay" replay(kvorumpb::ReplayRequest) -> StandbyStatus, action;
    Unary "Compact" compact(kvorumpb::CompactRequest) -> StandbyStatus, action;
    Unary "Promote" promote(kvorumpb::PromoteRequest) -> StandbyStatus, action;
    Unary "Stage" stage(kvorumpb::StageRequest) -> StandbyStatus, action;
    Unary "Status" status(kvorumpb::StatusRequest) -> StandbyStatus, read;
    Unary "Scan" scan(kvorumpb::ScanRequest) -> kvorumpb::ScanResponse, read;
    Unary "Switch" switch(kvorumpb::SwitchRequest) -> StandbyStatus, action;
    Unary "Inspect" inspect(kvorumpb::InspectRequest) -> kvorumpb::InspectResponse, read;
    Unary "Seal" seal(kvorumpb::SealRequest) -> StandbyStatus, action;
    Unary "Prepare" prepare(kvorumpb::PrepareRequest) -> StandbyStatus, action;
    Unary "Build" build(kvorumpb::BuildRequest) -> StandbyStatus, action;
    Unary "Adopt" adopt(kvorumpb::AdoptRequest) -> StandbyStatus, action;
    Unary "ExportAuth" export_auth(kvorumpb::ExportAuthRequest) -> kvorumpb::Auth, read;
}

service! {
    Tenants: tenants_server::{Tenants, TenantsServer};
    Unary "Set" set(kvorumpb::TenantSetRequest) -> kvorumpb::TenantSetResponse, action;
    Unary "Remove" remove(kvorumpb::TenantRemoveRequest) -> kvorumpb::TenantRemoveResponse, action;
    Unary "Get" get(kvorumpb::TenantGetRequest) -> kvorumpb::TenantGetResponse, read;
    Unary "List" list(kvorumpb::TenantListRequest) -> kvorumpb::TenantListResponse, tenant_list_kind;
    Unary "Leases" leases(kvorumpb::TenantLeasesRequest) -> kvorumpb::TenantLeasesResponse, read;
}

service! {
    Usage: usage_server::{Usage, UsageServer};
    Unary "Activity" activity(kvorumpb::ActivityRequest) -> kvorumpb::ActivityResponse, local_read;
    Unary "Prefixes" prefixes(kvorumpb::PrefixesRequest) -> kvorumpb::PrefixesResponse, local_read;
}

service! {
    Backup: backup_server::{Backup, BackupServer};
    Unary "Rules" rules(kvorumpb::RulesRequest) -> kvorumpb::RulesResponse, read;
    ServerStream "Pack" pack(kvorumpb::PackRequest) -> PackStream<pb::SnapshotResponse>, snapshot;
}

service! {
    Timeline: timeline_server::{Timeline, TimelineServer};
    Unary "Get" get(kvorumpb::TimelineRequest) -> kvorumpb::TimelineResponse, read;
    Unary "Hold" hold(kvorumpb::HoldRequest) -> kvorumpb::HoldResponse, read;
}

service! {
    Health: health_server::{Health, HealthServer};
    Unary "Check" check(health::HealthCheckRequest) -> health::HealthCheckResponse, read;
    ServerStream "Watch" watch(health::HealthCheckRequest) -> WatchStream<health::HealthCheckResponse>, read;
}

/// Registers Health.List. It is in neither tonic-health nor our generated trait, which is released.
pub(super) fn register_health_list(routes: &mut Routes, dispatcher: &Dispatcher) {
    let (dispatcher, bytes_max) = (dispatcher.clone(), routes.message_bytes_max);
    let list = tower::service_fn(move |request| {
        let dispatcher = dispatcher.clone();
        let health = Arc::new(Health { verdict: dispatcher.admission.gate.verdict().clone() });
        async move { dispatcher.unary(Kind::Read, request, |call| health.list(call)).await }.boxed()
    });
    let server = tower::service_fn(move |request| {
        let codec = ProstCodec::<health::HealthListResponse, health::HealthListRequest>::default();
        let mut grpc = Grpc::new(codec)
            .accept_compressed(CompressionEncoding::Gzip)
            .max_decoding_message_size(bytes_max);
        let list = list.clone();
        async move { Ok::<_, Infallible>(grpc.unary(list, request).await) }.boxed()
    });
    routes.add(
        health_server::SERVICE_NAME,
        "List",
        RpcKind::Unary,
        health::HealthListRequest::AUDITED,
        server,
    );
}

fn action<Q>(_: &Q) -> Kind {
    Kind::Action
}

fn read<Q>(_: &Q) -> Kind {
    Kind::Read
}

fn chunked_read<Q>(_: &Q) -> Kind {
    Kind::ChunkedRead
}

fn local_read<Q>(_: &Q) -> Kind {
    Kind::LocalRead
}

fn diagnosis<Q>(_: &Q) -> Kind {
    Kind::Diagnosis
}

fn snapshot<Q>(_: &Q) -> Kind {
    Kind::Snapshot
}

fn range_kind(request: &pb::RangeRequest) -> Kind {
    if request.serializable { Kind::LocalRead } else { Kind::Read }
}

fn tenant_list_kind(request: &kvorumpb::TenantListRequest) -> Kind {
    if request.serializable { Kind::Diagnosis } else { Kind::Read }
}

fn alarm_kind(request: &pb::AlarmRequest) -> Kind {
    if request.action() == pb::alarm_request::AlarmAction::Get { Kind::Read } else { Kind::Action }
}
