//! Routes the KV service. Forwarded reads are linearizable, because consecutive ones reach different members.

use std::sync::Arc;

use futures::StreamExt;
use kvorum_proto::etcdserverpb as pb;
use kvorum_state::auth::Mode;
use kvorum_state::standby::Effect;
use tonic::{Response, Status};

use super::lease::check_attached_keys;
use super::{Routed, pages, to_status};
use crate::rpc::pipeline::dispatch::{Call, ResponseStream};
use crate::rpc::pipeline::encoding::Outgoing;
use crate::rpc::services::kv::Kv;
use crate::rpc::wire::{parse, status};

impl Routed<Kv> {
    pub(in crate::rpc::services) async fn range(
        self: Arc<Self>,
        call: Call<pb::RangeRequest>,
    ) -> Result<Response<pb::RangeResponse>, Status> {
        if !self.forwarder.is_active() {
            return self.local.clone().range(call).await;
        }
        let request = &pb::RangeRequest { serializable: false, ..call.message.clone() };
        Box::pin(self.forwarder.route(
            Effect::Read,
            &call.caller,
            || self.local.clone().range(call.clone()),
            |client| async move { client.range(request).await.map_err(to_status) },
        ))
        .await
    }

    pub(in crate::rpc::services) async fn range_stream(
        self: Arc<Self>,
        call: Call<pb::RangeRequest>,
    ) -> Result<ResponseStream<Outgoing<pb::RangeStreamResponse>>, Status> {
        if !self.forwarder.is_active() {
            return Ok(self.local.clone().range_stream(call).await?.boxed());
        }
        let op = parse::range(call.message.clone()).map_err(status::of_invalid)?;
        parse::range_is_streamable(&op).map_err(Status::unimplemented)?;
        let forwarder = &self.forwarder;
        Box::pin(forwarder.route_with(
            Effect::Read,
            &call.caller,
            || async { Ok(self.local.clone().range_stream(call.clone()).await?.boxed()) },
            |route, client| {
                let request = pb::RangeRequest { serializable: false, ..call.message.clone() };
                forwarder.read(route, pages::open(forwarder.clone(), client, call.caller.line(), request))
            },
        ))
        .await
    }

    pub(in crate::rpc::services) async fn put(
        self: Arc<Self>,
        call: Call<pb::PutRequest>,
    ) -> Result<Response<pb::PutResponse>, Status> {
        if !self.forwarder.is_active() {
            return self.local.clone().put(call).await;
        }
        let call = &call;
        Box::pin(self.forwarder.route(
            Effect::Write,
            &call.caller,
            || self.local.clone().put(call.clone()),
            |client| async move {
                check_attached_keys(&client, &call.caller, call.message.lease, Mode::Write).await?;
                client.put(&call.message).await.map_err(to_status)
            },
        ))
        .await
    }

    pub(in crate::rpc::services) async fn delete_range(
        self: Arc<Self>,
        call: Call<pb::DeleteRangeRequest>,
    ) -> Result<Response<pb::DeleteRangeResponse>, Status> {
        if !self.forwarder.is_active() {
            return self.local.clone().delete_range(call).await;
        }
        let request = &call.message;
        Box::pin(self.forwarder.route(
            Effect::Write,
            &call.caller,
            || self.local.clone().delete_range(call.clone()),
            |client| async move { client.delete_range(request).await.map_err(to_status) },
        ))
        .await
    }

    pub(in crate::rpc::services) async fn txn(
        self: Arc<Self>,
        call: Call<pb::TxnRequest>,
    ) -> Result<Response<pb::TxnResponse>, Status> {
        if !self.forwarder.is_active() {
            return self.local.clone().txn(call).await;
        }
        let effect = if parse::txn_is_read_only(&call.message) { Effect::Read } else { Effect::Write };
        let (mut request, mut leases) = (call.message.clone(), Vec::new());
        prepare_txn(&mut request, &mut leases);
        let (request, leases, caller) = (&request, &leases, &call.caller);
        Box::pin(self.forwarder.route(
            effect,
            &call.caller,
            || self.local.clone().txn(call.clone()),
            |client| async move {
                for lease in leases {
                    check_attached_keys(&client, caller, *lease, Mode::Write).await?;
                }
                client.txn(request).await.map_err(to_status)
            },
        ))
        .await
    }

    pub(in crate::rpc::services) async fn compact(
        self: Arc<Self>,
        call: Call<pb::CompactionRequest>,
    ) -> Result<Response<pb::CompactionResponse>, Status> {
        let local = || async { self.local.clone().compact(call.clone()).await.map(Response::new) };
        if !self.forwarder.is_active() {
            return local().await;
        }
        let (request, ledger) = (&call.message, &self.forwarder.ledger);
        let forward = |client: Arc<kvorum_client::Client>| async move {
            client.compact(request).await.inspect(|_| ledger.record_compaction()).map_err(to_status)
        };
        Box::pin(self.forwarder.route(Effect::Write, &call.caller, local, forward)).await
    }
}

/// Makes the ranges linearizable, and lists the leases that the puts name.
fn prepare_txn(txn: &mut pb::TxnRequest, leases: &mut Vec<i64>) {
    use pb::request_op::Request;
    for request in txn.success.iter_mut().chain(&mut txn.failure).filter_map(|op| op.request.as_mut()) {
        match request {
            Request::RequestRange(range) => range.serializable = false,
            Request::RequestPut(put) if !leases.contains(&put.lease) => leases.push(put.lease),
            Request::RequestTxn(txn) => prepare_txn(txn, leases),
            _ => {}
        }
    }
}
