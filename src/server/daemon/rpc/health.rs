//! The gRPC health service. A member is serving until it starts to drain its connections.

use std::sync::Arc;

use futures::{Stream, StreamExt, stream};
use kvorum_proto::health::health_check_response::ServingStatus;
use kvorum_proto::health::{HealthCheckRequest, HealthCheckResponse, HealthListRequest, HealthListResponse};
use tonic::Status;

use super::dispatch::Call;

const SERVING: HealthCheckResponse = HealthCheckResponse { status: ServingStatus::Serving as i32 };

pub(super) struct Health;

impl Health {
    pub(super) async fn check(
        self: Arc<Self>,
        call: Call<HealthCheckRequest>,
    ) -> Result<HealthCheckResponse, Status> {
        match call.message.service.as_str() {
            "" => Ok(SERVING),
            _ => Err(Status::not_found("unknown service")),
        }
    }

    pub(super) async fn list(_: Call<HealthListRequest>) -> Result<HealthListResponse, Status> {
        Ok(HealthListResponse { statuses: [(String::new(), SERVING)].into() })
    }

    /// Sends the current status. The dispatcher ends the stream when the member drains.
    pub(super) async fn watch(
        self: Arc<Self>,
        call: Call<HealthCheckRequest>,
    ) -> Result<impl Stream<Item = Result<HealthCheckResponse, Status>>, Status> {
        let unknown = HealthCheckResponse { status: ServingStatus::ServiceUnknown as i32 };
        let status = self.check(call).await.unwrap_or(unknown);
        Ok(stream::iter([Ok(status)]).chain(stream::pending()))
    }
}
