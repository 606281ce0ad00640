//! An in-process client of the KV, Lease and Watch services, with the permissions of one caller.

use std::sync::Arc;

use futures::{StreamExt, TryStreamExt, future, stream};
use kvorum_core::clock::Clock;
use kvorum_proto::etcdserverpb as pb;
use kvorum_proto::mvccpb::Event;
use tokio_util::sync::CancellationToken;
use tonic::{Code, Response, Status};

use crate::rpc::pipeline::access::Caller;
use crate::rpc::pipeline::admission::Kind;
use crate::rpc::pipeline::dispatch::{Dispatcher, ResponseStream};
use crate::rpc::pipeline::encoding::Outgoing;
use crate::rpc::services::forward::Routed;
use crate::rpc::services::kv::{Kv, txn_kind};
use crate::rpc::services::lease::Lease;
use crate::rpc::services::watch::Watch;
use crate::rpc::wire::header::Headers;
use crate::rpc::wire::refusals::after_effect;

/// The services that locks and elections are built on.
pub(in crate::rpc::services) struct Backend {
    pub(in crate::rpc::services) dispatcher: Dispatcher,
    pub(in crate::rpc::services) headers: Headers,
    pub(in crate::rpc::services) kv: Arc<Routed<Kv>>,
    pub(in crate::rpc::services) lease: Arc<Routed<Lease>>,
    pub(in crate::rpc::services) watch: Arc<Routed<Watch>>,
    pub(in crate::rpc::services) clock: Arc<dyn Clock>,
    pub(in crate::rpc::services) draining: CancellationToken,
}

pub(super) struct Session {
    pub(super) backend: Arc<Backend>,
    pub(super) caller: Caller,
}

impl Session {
    pub(super) fn new(backend: &Arc<Backend>, caller: Caller) -> Self {
        Session { backend: backend.clone(), caller }
    }

    pub(super) async fn range(&self, request: pb::RangeRequest) -> Result<pb::RangeResponse, Status> {
        let Backend { dispatcher, kv, .. } = &*self.backend;
        let response =
            dispatcher.on_behalf_of(&self.caller, Kind::Read, request, |call| kv.clone().range(call));
        to_message(response.await).await
    }

    pub(super) async fn delete(
        &self,
        request: pb::DeleteRangeRequest,
    ) -> Result<pb::DeleteRangeResponse, Status> {
        let Backend { dispatcher, kv, .. } = &*self.backend;
        let response = dispatcher
            .on_behalf_of(&self.caller, Kind::Action, request, |call| kv.clone().delete_range(call));
        to_message(response.await).await
    }

    pub(super) async fn txn(&self, request: pb::TxnRequest) -> Result<pb::TxnResponse, Status> {
        let Backend { dispatcher, kv, .. } = &*self.backend;
        let kind = txn_kind(&request);
        let response = dispatcher.on_behalf_of(&self.caller, kind, request, |call| kv.clone().txn(call));
        to_message(response.await).await
    }

    /// Grants a lease and returns its ID.
    pub(super) async fn grant(&self, ttl: i64) -> Result<i64, Status> {
        let Backend { dispatcher, lease, .. } = &*self.backend;
        let request = pb::LeaseGrantRequest { ttl, id: 0 };
        let response = dispatcher
            .on_behalf_of(&self.caller, Kind::Action, request, |call| lease.clone().lease_grant(call));
        response.await.map(|granted| granted.get_ref().id).map_err(to_outer_error)
    }

    /// Returns the events after the revision in `header`. The stream ends if they have been compacted.
    pub(super) async fn watch_after(
        &self,
        header: Option<pb::ResponseHeader>,
        request: pb::WatchCreateRequest,
    ) -> Result<ResponseStream<Event>, Status> {
        let Backend { dispatcher, watch, .. } = &*self.backend;
        let request =
            pb::WatchCreateRequest { start_revision: header.unwrap_or_default().revision + 1, ..request };
        let responses = dispatcher.on_behalf_of(&self.caller, Kind::Read, request, |call| {
            future::ok(watch.clone().watch_one(call))
        });
        let responses = responses
            .await
            .map_err(to_outer_error)?
            .and_then(Outgoing::into_message)
            .try_take_while(|response| future::ok(!response.canceled));
        Ok(responses.map_ok(|response| stream::iter(response.events).map(Ok)).try_flatten().boxed())
    }
}

async fn to_message<A: prost::Message + Default>(response: Result<Response<A>, Status>) -> Result<A, Status> {
    Outgoing::of_unary(response.map_err(to_outer_error)?).into_message().await
}

/// etcd reports the error of an inner request as `Unknown`. `Unavailable` is kept, so that clients can retry.
/// An earlier inner request may have granted a lease or written a key.
pub(in crate::rpc::services) fn to_outer_error(status: Status) -> Status {
    if status.code() == Code::Unavailable { after_effect(status) } else { Status::unknown(status.message()) }
}
