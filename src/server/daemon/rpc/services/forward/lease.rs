//! Routes the Lease service. Each renewal is routed separately, so a keep-alive stream outlasts the switch.

use std::sync::Arc;
use std::time::Duration;

use futures::{Stream, StreamExt, TryFutureExt};
use kvorum_client::Client;
use kvorum_core::types::LeaseId;
use kvorum_proto::etcdserverpb as pb;
use kvorum_proto::kvorumpb::switch_request::Action;
use kvorum_state::auth::Mode;
use kvorum_state::standby::Effect;
use tokio_util::task::AbortOnDropHandle;
use tonic::{Response, Status};

use super::{Forwarder, Routed, supervisor, to_status, unavailable};
use crate::rpc::pipeline::access::Caller;
use crate::rpc::pipeline::dispatch::{Call, MessageError, RequestStream};
use crate::rpc::services::lease::Lease;
use crate::rpc::wire::status;

const PIPELINED_RENEWALS_MAX: usize = 64;
/// Leaves time to try another member of the source within a short TTL.
const RENEWAL_TIMEOUT: Duration = Duration::from_secs(3);
const REPEAT_TIMEOUT: Duration = Duration::from_secs(1);

impl Routed<Lease> {
    pub(in crate::rpc::services) async fn lease_grant(
        self: Arc<Self>,
        call: Call<pb::LeaseGrantRequest>,
    ) -> Result<Response<pb::LeaseGrantResponse>, Status> {
        if !self.forwarder.is_active() {
            return self.local.clone().lease_grant(call).await.map(Response::new);
        }
        // The member chooses the ID, so that the ledger has it before the source lists the lease.
        let id = if call.message.id == 0 { rand::random_range(1..=i64::MAX) } else { call.message.id };
        let (request, leases) = (&pb::LeaseGrantRequest { id, ..call.message }, &self.forwarder.leases);
        Box::pin(self.forwarder.route(
            Effect::Write,
            &call.caller,
            || async { self.local.clone().lease_grant(call.clone()).await.map(Response::new) },
            |client| async move {
                leases.record_grant(id, request.ttl);
                let granted = client.call(request).await.map_err(to_status)?;
                leases.record_grant(id, granted.ttl);
                Ok(granted)
            },
        ))
        .await
    }

    pub(in crate::rpc::services) async fn lease_revoke(
        self: Arc<Self>,
        call: Call<pb::LeaseRevokeRequest>,
    ) -> Result<Response<pb::LeaseRevokeResponse>, Status> {
        if !self.forwarder.is_active() {
            return self.local.clone().lease_revoke(call).await.map(Response::new);
        }
        let call = &call;
        Box::pin(self.forwarder.route(
            Effect::Write,
            &call.caller,
            || async { self.local.clone().lease_revoke(call.clone()).await.map(Response::new) },
            |client| async move {
                check_attached_keys(&client, &call.caller, call.message.id, Mode::Write).await?;
                client.call(&call.message).await.map_err(to_status)
            },
        ))
        .await
    }

    pub(in crate::rpc::services) async fn lease_time_to_live(
        self: Arc<Self>,
        call: Call<pb::LeaseTimeToLiveRequest>,
    ) -> Result<Response<pb::LeaseTimeToLiveResponse>, Status> {
        if !self.forwarder.is_active() {
            return self.local.clone().lease_time_to_live(call).await;
        }
        let call = &call;
        Box::pin(self.forwarder.route(
            Effect::Read,
            &call.caller,
            || async {
                self.forwarder.consensus.read_index().await?;
                self.local.clone().lease_time_to_live(call.clone()).await
            },
            |client| async move {
                let response = client.call(&call.message).await.map_err(to_status)?;
                check_keys(&call.caller, &response, Mode::Read).map(|()| response)
            },
        ))
        .await
    }

    pub(in crate::rpc::services) async fn lease_leases(
        self: Arc<Self>,
        call: Call<pb::LeaseLeasesRequest>,
    ) -> Result<Response<pb::LeaseLeasesResponse>, Status> {
        if !self.forwarder.is_active() {
            return self.local.clone().lease_leases(call).await;
        }
        let request = &call.message;
        Box::pin(self.forwarder.route(
            Effect::Read,
            &call.caller,
            || async {
                self.forwarder.consensus.read_index().await?;
                self.local.clone().lease_leases(call.clone()).await
            },
            |client| async move { client.call(request).await.map_err(to_status) },
        ))
        .await
    }

    pub(in crate::rpc::services) fn lease_keep_alive(
        self: Arc<Self>,
        call: Call<RequestStream<pb::LeaseKeepAliveRequest>>,
    ) -> impl Stream<Item = Result<pb::LeaseKeepAliveResponse, Status>> {
        if !self.forwarder.is_active() {
            let state = self.forwarder.state().clone();
            let confirm =
                move |renewal| if state.is_abandoned() { Err(status::abandoned()) } else { renewal };
            return self.local.clone().lease_keep_alive(call).map(confirm).left_stream();
        }
        let caller = call.caller;
        // A client that stops reading must not suspend a renewal, which may hold the lock of the source's check.
        let renewals = call.message.map(move |request| {
            AbortOnDropHandle::new(tokio::spawn(self.clone().renew(caller.clone(), request)))
                .unwrap_or_else(|_| Err(unavailable("the renewal was interrupted")))
        });
        renewals.buffered(PIPELINED_RENEWALS_MAX).boxed().right_stream()
    }

    async fn renew(
        self: Arc<Self>,
        caller: Caller,
        request: Result<pb::LeaseKeepAliveRequest, MessageError>,
    ) -> Result<pb::LeaseKeepAliveResponse, Status> {
        let id =
            request.map_err(|(MessageError::Denied(status) | MessageError::Unreadable(status))| status)?.id;
        let (caller, leases) = (&caller, &self.forwarder.leases);
        let response = self.forwarder.route(
            Effect::Renewal,
            caller,
            || async {
                if self.forwarder.is_active() {
                    self.forwarder.consensus.read_index().await?;
                }
                let renewed = self.local.renew(id).await?;
                self.forwarder.repeat_renewal(id).await?;
                Ok(Response::new(renewed))
            },
            |client| async move {
                check_attached_keys(&client, caller, id, Mode::Write).await?;
                let client = Client::clone(&client).with_call_timeout(RENEWAL_TIMEOUT);
                // A renewal can be repeated after any error.
                leases.begin_renewal(id);
                let renewed = client.keep_alive_once(LeaseId(id)).await;
                leases.record_renewal(id, renewed.as_ref().map_or(0, |lease| lease.ttl));
                renewed
                    .map_err(|error| unavailable(&format!("cannot renew the lease at the source: {error}")))
            },
        );
        response.await.map(Response::into_inner)
    }
}

impl Forwarder {
    /// Repeats a renewal at the source while a return is prepared. If that fails, the return gives way to the lease.
    async fn repeat_renewal(&self, id: i64) -> Result<(), Status> {
        let Some(route) = self.state().route().filter(|route| route.repeats_renewals()) else {
            return Ok(());
        };
        if let Some(client) = self.source.client()
            && Client::clone(&client)
                .with_call_timeout(REPEAT_TIMEOUT)
                .keep_alive_once(LeaseId(id))
                .await
                .is_ok()
        {
            return Ok(());
        }
        let cause = "a member could not renew a lease at the source".to_owned();
        supervisor::propose(self, route.epoch, Action::Abort(cause)).await;
        match self.state().route() {
            Some(now) if now.repeats_renewals() => Err(unavailable("cannot renew the lease at the source")),
            _ => Ok(()),
        }
    }
}

/// Requires permission on every key of a lease. The dispatcher has checked only the keys that are replayed already.
pub(super) async fn check_attached_keys(
    client: &Client,
    caller: &Caller,
    id: i64,
    mode: Mode,
) -> Result<(), Status> {
    // Only the root role may make this request, and it has every permission.
    if id == 0 || caller.check(&pb::HashRequest {}).is_ok() {
        return Ok(());
    }
    let lease = client.call(&pb::LeaseTimeToLiveRequest { id, keys: true }).await;
    let lease =
        lease.map_err(|error| unavailable(&format!("cannot read the lease at the source: {error}")))?;
    check_keys(caller, &lease, mode)
}

fn check_keys(caller: &Caller, lease: &pb::LeaseTimeToLiveResponse, mode: Mode) -> Result<(), Status> {
    lease.keys.iter().cloned().try_for_each(|key| match mode {
        Mode::Read => caller.check(&pb::RangeRequest { key, ..Default::default() }),
        Mode::Write => caller.check(&pb::PutRequest { key, ..Default::default() }),
    })
}
