//! The gRPC health service.

use std::sync::Arc;

use futures::{Stream, StreamExt, stream};
use kvorum_proto::health::health_check_response::ServingStatus;
use kvorum_proto::health::{HealthCheckRequest, HealthCheckResponse, HealthListRequest, HealthListResponse};
use kvorum_raft::VerdictCell;
use tonic::Status;

use crate::rpc::pipeline::admission::effects::serving_status;
use crate::rpc::pipeline::dispatch::Call;

pub(super) struct Health {
    pub(super) verdict: VerdictCell,
}

impl Health {
    fn current(&self) -> HealthCheckResponse {
        HealthCheckResponse { status: serving_status(self.verdict.get()).into() }
    }

    pub(super) async fn check(
        self: Arc<Self>,
        call: Call<HealthCheckRequest>,
    ) -> Result<HealthCheckResponse, Status> {
        match call.message.service.as_str() {
            "" => Ok(self.current()),
            _ => Err(Status::not_found("unknown service")),
        }
    }

    pub(super) async fn list(
        self: Arc<Self>,
        _: Call<HealthListRequest>,
    ) -> Result<HealthListResponse, Status> {
        Ok(HealthListResponse { statuses: [(String::new(), self.current())].into() })
    }

    /// Sends the current status, and each change. The dispatcher ends the stream when the member drains.
    pub(super) async fn watch(
        self: Arc<Self>,
        call: Call<HealthCheckRequest>,
    ) -> Result<impl Stream<Item = Result<HealthCheckResponse, Status>>, Status> {
        let unknown = HealthCheckResponse { status: ServingStatus::ServiceUnknown as i32 };
        let first = self.clone().check(call).await.unwrap_or(unknown);
        let changes = stream::unfold((self, first), move |(this, sent)| async move {
            this.verdict
                .wait_for(|verdict| sent != unknown && serving_status(verdict) != sent.status())
                .await;
            let current = this.current();
            Some((current, (this, current)))
        });
        Ok(stream::iter([first]).chain(changes).map(Ok))
    }
}
