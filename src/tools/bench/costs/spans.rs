//! Rows on distributed tracing. The member exports its spans to a receiver in this process, which counts them.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use anyhow::{Result, ensure};
use opentelemetry_proto::tonic::collector::trace::v1::trace_service_server::{
    TraceService, TraceServiceServer,
};
use opentelemetry_proto::tonic::collector::trace::v1::{
    ExportTraceServiceRequest, ExportTraceServiceResponse,
};
use tokio_util::task::AbortOnDropHandle;
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;
use tonic::{Request, Response, Status};

use super::turn::{Cost, Turn};
use super::{gateway, keys};
use crate::output::say;
use crate::wait::{SHORT_TIMEOUT, until};

/// Sampled calls per million.
const EVERY_CALL: u32 = 1_000_000;

pub(super) async fn put_unsampled(turn: &mut Turn) -> Result<Cost> {
    trace(turn, 0, keys::put_small).await
}

pub(super) async fn put_sampled(turn: &mut Turn) -> Result<Cost> {
    trace(turn, EVERY_CALL, keys::put_small).await
}

pub(super) async fn gateway_put_sampled(turn: &mut Turn) -> Result<Cost> {
    trace(turn, EVERY_CALL, gateway::put).await
}

async fn trace(
    turn: &mut Turn,
    sampling_rate: u32,
    load: impl AsyncFn(&Turn) -> Result<Cost>,
) -> Result<Cost> {
    let counter = SpanCounter::default();
    let incoming = TcpIncoming::bind(SocketAddr::from(([127, 0, 0, 1], 0)))?;
    let address = incoming.local_addr()?;
    let router = Server::builder().add_service(TraceServiceServer::new(counter.clone()));
    let _receiver =
        AbortOnDropHandle::new(tokio::spawn(async move { router.serve_with_incoming(incoming).await }));
    turn.replace_cluster(&[
        "--enable-distributed-tracing",
        &format!("--distributed-tracing-address={address}"),
        &format!("--distributed-tracing-sampling-rate={sampling_rate}"),
    ])?;
    turn.cluster.launch().await?;
    let cost = load(turn).await?;
    if sampling_rate == 0 {
        ensure!(counter.count() == 0, "the member exported spans although it samples no call");
        return Ok(cost);
    }
    // A member that drops most of its spans would look cheap.
    until("the spans", SHORT_TIMEOUT, async || {
        ensure!(
            counter.count() >= cost.requests.div_ceil(2),
            "{} arrived for {} calls",
            counter.count(),
            cost.requests
        );
        Ok(())
    })
    .await?;
    say(&format!("  at least {:.1} spans for each call", counter.count() as f64 / cost.requests as f64));
    Ok(cost)
}

#[derive(Clone, Default)]
struct SpanCounter(Arc<AtomicUsize>);

impl SpanCounter {
    fn count(&self) -> usize {
        self.0.load(Relaxed)
    }
}

#[tonic::async_trait]
impl TraceService for SpanCounter {
    async fn export(
        &self,
        request: Request<ExportTraceServiceRequest>,
    ) -> Result<Response<ExportTraceServiceResponse>, Status> {
        for batch in request.into_inner().resource_spans {
            self.0.fetch_add(batch.scope_spans.iter().map(|scope| scope.spans.len()).sum(), Relaxed);
        }
        Ok(Response::new(ExportTraceServiceResponse::default()))
    }
}
