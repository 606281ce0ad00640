//! The gRPC health service. A member is serving until it starts to drain its connections.

use std::sync::Arc;

use futures::Stream;
use futures::StreamExt;
use http::HeaderMap;
use kvorum_proto::health::health_check_response::ServingStatus;
use kvorum_proto::health::{HealthCheckRequest, HealthCheckResponse, HealthListRequest, HealthListResponse};
use tokio_util::sync::CancellationToken;
use tonic::Status;

use super::gate::Gate;
use super::grpc::Reply;

pub(super) struct Health {
    pub(super) gate: Arc<Gate>,
    pub(super) draining: CancellationToken,
}

impl Health {
    pub(super) async fn check(
        self: Arc<Self>,
        headers: HeaderMap,
        request: HealthCheckRequest,
    ) -> Result<Reply<HealthCheckResponse>, Status> {
        self.gate.unary(&headers, false)?;
        match request.service.as_str() {
            "" => Ok(HealthCheckResponse { status: ServingStatus::Serving as i32 }.into()),
            _ => Err(Status::not_found("unknown service")),
        }
    }

    pub(super) async fn list(
        self: Arc<Self>,
        headers: HeaderMap,
        _: HealthListRequest,
    ) -> Result<Reply<HealthListResponse>, Status> {
        let server = self.check(headers, HealthCheckRequest::default()).await?.message;
        Ok(HealthListResponse { statuses: [(String::new(), server)].into() }.into())
    }

    /// Sends the current status, and ends the stream when the member drains so that the connection can close.
    pub(super) async fn watch(
        self: Arc<Self>,
        headers: HeaderMap,
        request: HealthCheckRequest,
    ) -> Result<impl Stream<Item = Result<HealthCheckResponse, Status>>, Status> {
        self.gate.stream(&headers)?;
        let status = match request.service.as_str() {
            "" => ServingStatus::Serving,
            _ => ServingStatus::ServiceUnknown,
        };
        let first = HealthCheckResponse { status: status as i32 };
        let stopped = futures::stream::once(async move {
            self.draining.cancelled().await;
            Err(super::status::stopped())
        });
        Ok(futures::stream::iter([Ok(first)]).chain(stopped))
    }
}
