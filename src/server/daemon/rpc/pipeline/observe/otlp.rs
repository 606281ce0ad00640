//! Exports spans to a collector, by OTLP over plaintext gRPC.
//!
//! The exporter has its own thread and a bounded queue, and it drops a batch that the collector does not take. No call
//! and no shutdown waits for it.

use std::time::Duration;

use http::Uri;
use opentelemetry::KeyValue;
use opentelemetry_otlp::{RetryPolicy, SpanExporter, WithTonicConfig};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::trace::SpanExporter as _;
use tokio::sync::mpsc;
use tokio::time::sleep;
use tonic::transport::Endpoint;

use super::spans::{EndedCall, Tracer};

/// A queued call takes about 500 bytes, or 6 KiB with the longest keys.
const QUEUE_CALLS_MAX: usize = 1024;
/// This keeps a request below gRPC's default limit of 4 MiB.
const BATCH_CALLS_MAX: usize = 128;
/// The pause after a batch, unless a whole one is waiting.
const BATCH_PAUSE: Duration = Duration::from_millis(50);
const FAILURE_PAUSE: Duration = Duration::from_secs(1);
/// The limit for connecting and for each request.
const TIMEOUT: Duration = Duration::from_secs(10);
/// A ping replaces a connection whose other end has vanished.
const PING_INTERVAL: Duration = Duration::from_secs(30);

/// The `--distributed-tracing-*` flags.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TracingOptions {
    pub(crate) collector: Uri,
    pub(crate) service_name: String,
    pub(crate) instance_id: String,
    /// The sampled calls per million that come without a trace.
    pub(crate) sampling_rate: u32,
}

impl TracingOptions {
    /// Starts the exporter, which ends with the last clone of the tracer. A member also serves if that fails.
    pub(in crate::rpc) fn start(&self) -> Tracer {
        let (ended, queue) = mpsc::channel(QUEUE_CALLS_MAX);
        let options = self.clone();
        let run = move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            match runtime {
                Ok(runtime) => runtime.block_on(export(options, queue)),
                Err(error) => report_not_started(&error),
            }
        };
        if let Err(error) = std::thread::Builder::new().name("tracing".to_owned()).spawn(run) {
            report_not_started(&error);
        }
        Tracer { sampling_rate: self.sampling_rate, ended }
    }
}

fn report_not_started(error: &dyn std::fmt::Display) {
    tracing::warn!(%error, "failed to start distributed tracing");
}

async fn export(options: TracingOptions, mut queue: mpsc::Receiver<EndedCall>) {
    let address = options.collector.to_string();
    let channel = Endpoint::from(options.collector)
        .connect_timeout(TIMEOUT)
        .timeout(TIMEOUT)
        .http2_keep_alive_interval(PING_INTERVAL)
        .connect_lazy();
    let builder = SpanExporter::builder().with_tonic().with_channel(channel);
    let mut exporter = match builder.with_retry_policy(RetryPolicy::disabled()).build() {
        Ok(exporter) => exporter,
        Err(error) => return report_not_started(&error),
    };
    let resource = Resource::builder()
        .with_service_name(options.service_name)
        .with_attribute(KeyValue::new("service.instance.id", options.instance_id));
    exporter.set_resource(&resource.build());
    tracing::info!(address, sampling_rate = options.sampling_rate, "distributed tracing enabled");

    let mut calls: Vec<EndedCall> = Vec::new();
    let mut was_failing = false;
    while queue.recv_many(&mut calls, BATCH_CALLS_MAX).await > 0 {
        let spans = calls.drain(..).flat_map(|call| call.spans()).collect();
        let result = exporter.export(spans).await;
        match &result {
            Err(error) if !was_failing => tracing::warn!(
                address,
                %error,
                "failed to export spans; check the collector and --distributed-tracing-address"
            ),
            Ok(()) if was_failing => tracing::info!(address, "exporting spans again"),
            _ => {}
        }
        was_failing = result.is_err();
        if was_failing {
            sleep(FAILURE_PAUSE).await;
        } else if queue.len() < BATCH_CALLS_MAX {
            sleep(BATCH_PAUSE).await;
        }
    }
}
