//! The Lock service.

use std::sync::Arc;

use bytes::Bytes;
use kvorum_proto::etcdserverpb::DeleteRangeRequest;
use kvorum_proto::v3lockpb::{LockRequest, LockResponse, UnlockRequest, UnlockResponse};
use tonic::Status;

use super::queue::{Contender, Ownership};
use super::session::{Backend, Session};
use crate::rpc::pipeline::dispatch::Call;

pub(in crate::rpc::services) struct Lock(pub(in crate::rpc::services) Arc<Backend>);

impl Lock {
    /// Waits for the lock, and returns a key that exists for as long as the caller holds it.
    pub(in crate::rpc::services) async fn lock(
        self: Arc<Self>,
        call: Call<LockRequest>,
    ) -> Result<LockResponse, Status> {
        let LockRequest { name, lease } = call.message;
        let session = Session::new(&self.0, call.caller);
        let contender = Contender {
            session,
            name,
            lease,
            value: Bytes::new(),
            lost_key_error: "mutex: session is expired",
        };
        let Ownership { header, key } = contender.acquire().await?;
        Ok(LockResponse { header, key: key.key })
    }

    pub(in crate::rpc::services) async fn unlock(
        self: Arc<Self>,
        call: Call<UnlockRequest>,
    ) -> Result<UnlockResponse, Status> {
        let request = DeleteRangeRequest { key: call.message.key, ..Default::default() };
        Ok(UnlockResponse { header: Session::new(&self.0, call.caller).delete(request).await?.header })
    }
}
