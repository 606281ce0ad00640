//! Keeps clients away from a standby's data. The state machine refuses their writes as well.

use std::time::Duration;

use kvorum_proto::{etcdserverpb as pb, health, kvorumpb, v3electionpb as election, v3lockpb as lock};
use kvorum_raft::Handle;
use kvorum_state::apply::State;
use kvorum_state::standby::{ClientAccess, Refusal};
use tonic::Status;

use super::kind::Kind;
use crate::rpc::pipeline::access::Caller;
use crate::rpc::wire::refusals::RefusalCause;
use crate::rpc::wire::status;

/// How long a member tries to catch up with the leader before it refuses a request.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(1);

/// When a standby serves a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::rpc) enum Availability {
    /// It reveals neither keys nor values, or has its own rules.
    Always,
    /// It reveals key names, so it works if reads do, or if the caller has to prove who it is.
    Inspection,
    /// While forwarding. Reads also work while following, if the importer allows them.
    Reads,
    WhileForwarding,
    /// It exports the whole cluster, and a standby lacks leases and users.
    Export,
}

pub(in crate::rpc) trait OnStandby {
    const AVAILABILITY: Availability;
}

macro_rules! availability {
    ($($availability:ident: [$($request:ty),+ $(,)?];)+) => {$($(
        impl OnStandby for $request {
            const AVAILABILITY: Availability = Availability::$availability;
        }
    )+)+};
}

availability! {
    Reads: [pb::RangeRequest, pb::TxnRequest, pb::WatchRequest];
    WhileForwarding: [
        pb::PutRequest, pb::DeleteRangeRequest, pb::CompactionRequest,
        pb::LeaseGrantRequest, pb::LeaseRevokeRequest, pb::LeaseKeepAliveRequest,
        pb::LeaseTimeToLiveRequest, pb::LeaseLeasesRequest,
        lock::LockRequest, lock::UnlockRequest,
        election::CampaignRequest, election::ProclaimRequest, election::LeaderRequest, election::ResignRequest,
    ];
    Inspection: [kvorumpb::ActivityRequest, kvorumpb::PrefixesRequest, kvorumpb::TimelineRequest, kvorumpb::HoldRequest];
    Export: [pb::SnapshotRequest, kvorumpb::ExportAuthRequest, kvorumpb::RulesRequest, kvorumpb::PackRequest];
    Always: [
        health::HealthCheckRequest, health::HealthListRequest,
        kvorumpb::TenantSetRequest, kvorumpb::TenantRemoveRequest, kvorumpb::TenantGetRequest,
        kvorumpb::TenantListRequest, kvorumpb::TenantLeasesRequest,
        pb::MemberAddRequest, pb::MemberRemoveRequest, pb::MemberUpdateRequest, pb::MemberPromoteRequest,
        pb::MemberListRequest, pb::StatusRequest, pb::AlarmRequest, pb::DefragmentRequest, pb::HashRequest,
        pb::HashKvRequest, pb::MoveLeaderRequest, pb::DowngradeRequest, kvorumpb::DrainClientsRequest,
        pb::AuthEnableRequest, pb::AuthDisableRequest, pb::AuthStatusRequest, pb::AuthenticateRequest,
        pb::AuthUserAddRequest, pb::AuthUserGetRequest, pb::AuthUserListRequest, pb::AuthUserDeleteRequest,
        pb::AuthUserChangePasswordRequest, pb::AuthUserGrantRoleRequest, pb::AuthUserRevokeRoleRequest,
        pb::AuthRoleAddRequest, pb::AuthRoleGetRequest, pb::AuthRoleListRequest, pb::AuthRoleDeleteRequest,
        pb::AuthRoleGrantPermissionRequest, pb::AuthRoleRevokePermissionRequest,
        kvorumpb::BeginRequest, kvorumpb::LoadRequest, kvorumpb::FollowRequest, kvorumpb::ReplayRequest,
        kvorumpb::CompactRequest, kvorumpb::PromoteRequest, kvorumpb::StageRequest, kvorumpb::StatusRequest,
        kvorumpb::ScanRequest, kvorumpb::SwitchRequest, kvorumpb::InspectRequest, kvorumpb::SealRequest,
        kvorumpb::PrepareRequest, kvorumpb::BuildRequest, kvorumpb::AdoptRequest,
    ];
}

#[derive(Clone)]
pub(in crate::rpc) struct StandbyGate {
    pub(in crate::rpc) handle: Handle,
    pub(in crate::rpc) state: State,
}

impl StandbyGate {
    /// Returns the import session to pass to [`Self::confirm`], unless a new one would not affect the call.
    pub(super) async fn admit(
        &self,
        availability: Availability,
        kind: Kind,
        caller: &Caller,
    ) -> Result<Option<u64>, Status> {
        if let Ok(session) = self.check(availability, kind, caller) {
            return Ok(session);
        }
        // The cluster may just have been promoted through another member.
        let _ = Box::pin(tokio::time::timeout(CATCH_UP_TIMEOUT, self.handle.read_index())).await;
        self.check(availability, kind, caller)
    }

    /// Fails if what was read since admission may come from another import.
    pub(in crate::rpc) fn confirm(&self, session: Option<u64>, cause: RefusalCause) -> Result<(), Status> {
        match session {
            Some(session) if self.state.store().import_session() != session => {
                Err(status::import_restarted(cause))
            }
            _ => Ok(()),
        }
    }

    fn check(&self, availability: Availability, kind: Kind, caller: &Caller) -> Result<Option<u64>, Status> {
        use Availability::*;
        let session = Some(self.state.store().import_session());
        let message = match (self.state.client_access(), availability) {
            (_, Always) => return Ok(None),
            (ClientAccess::Full, _) | (ClientAccess::Abandoned, Export) => return Ok(session),
            (ClientAccess::Waiting, Inspection) => return Ok(session),
            (_, Inspection) if caller.has_service_role() || self.state.auth().is_enabled() => {
                return Ok(None);
            }
            (ClientAccess::Abandoned, _) => return Err(status::abandoned()),
            (ClientAccess::Forwarding, Inspection | Reads | WhileForwarding) => return Ok(None),
            (ClientAccess::Waiting, _) => "cluster is a standby and is waiting for a restore or migration",
            (ClientAccess::Loading, _) => "cluster is a standby and is loading a snapshot",
            (ClientAccess::Following { .. }, _) if kind == Kind::Action => {
                return Err(status::of_standby(&Refusal::not_promoted()));
            }
            (ClientAccess::Following { allow_reads: true }, Inspection | Reads) => return Ok(session),
            // Clients retry a lease renewal after Unavailable, so their leases survive the promotion.
            (ClientAccess::Following { .. } | ClientAccess::Forwarding, _) => {
                &Refusal::not_promoted().to_string()
            }
        };
        Err(RefusalCause::StandbyNotServing.etcdserver(message))
    }
}
