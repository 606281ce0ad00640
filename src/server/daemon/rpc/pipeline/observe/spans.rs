//! Distributed tracing: which calls are sampled, and the spans of a call that has ended.
//!
//! As in etcd, a call with a W3C `traceparent` header follows its caller's decision, and other calls are sampled at
//! `--distributed-tracing-sampling-rate`. A sampled call gets one span with etcd's name, such as `etcdserverpb.KV/Txn`,
//! and a child for each of its [phases](kvorum_telemetry::phases).
//!
//! A span knows a request only through `describe`, so it holds no value or credential. It holds no error text either,
//! because a parser's error may quote the request.

use std::sync::Once;
use std::time::{Instant, SystemTime};

use http::HeaderMap;
use kvorum_core::types::KVORUM_VERSION;
use kvorum_telemetry::metrics::{CallContext, code_name};
use kvorum_telemetry::phases::{Interval, Phases};
use opentelemetry::propagation::{Extractor, TextMapPropagator};
use opentelemetry::trace::{self as otel, SpanContext, SpanKind, TraceContextExt, TraceState};
use opentelemetry::{Context, InstrumentationScope, KeyValue, SpanId, TraceFlags, TraceId};
use opentelemetry_sdk::propagation::TraceContextPropagator;
use opentelemetry_sdk::trace::{IdGenerator, RandomIdGenerator, SpanData};
use tokio::sync::mpsc;
use tonic::Code;

const TRACEPARENT: &str = "traceparent";

/// The sampling rate at which every call is sampled.
pub(crate) const SAMPLING_RATE_MAX: u32 = 1_000_000;

/// Starts the spans of calls. It is cheap to clone.
#[derive(Clone)]
pub(in crate::rpc) struct Tracer {
    pub(super) sampling_rate: u32,
    pub(super) ended: mpsc::Sender<EndedCall>,
}

impl Tracer {
    /// Returns the span of a call, if the call is sampled.
    pub(in crate::rpc) fn start(&self, headers: &HeaderMap, started: Instant) -> Option<Box<CallSpan>> {
        let parent = parent_of(headers);
        let draw = rand::random_range(0..SAMPLING_RATE_MAX);
        if !is_sampled(&parent, self.sampling_rate, draw) {
            return None;
        }
        Some(Box::new(CallSpan { phases: Phases::new(started), parent, started, ended: self.ended.clone() }))
    }
}

/// `draw` is a random number below [`SAMPLING_RATE_MAX`].
fn is_sampled(parent: &SpanContext, sampling_rate: u32, draw: u32) -> bool {
    if parent.is_valid() { parent.is_sampled() } else { draw < sampling_rate }
}

/// Returns an invalid context if the header is missing or malformed.
fn parent_of(headers: &HeaderMap) -> SpanContext {
    let Some(header) = headers.get(TRACEPARENT).and_then(|value| value.to_str().ok()) else {
        return SpanContext::empty_context();
    };
    let context = TraceContextPropagator::new().extract_with_context(&Context::new(), &TraceParent(header));
    let span = context.span();
    span.span_context().clone()
}

/// Shows the propagator only this header. `tracestate` and `baggage` may hold any text of the client's.
struct TraceParent<'a>(&'a str);

impl Extractor for TraceParent<'_> {
    fn get(&self, key: &str) -> Option<&str> {
        (key == TRACEPARENT).then_some(self.0)
    }

    fn keys(&self) -> Vec<&str> {
        vec![TRACEPARENT]
    }
}

/// A sampled call in progress.
pub(in crate::rpc) struct CallSpan {
    pub(in crate::rpc) phases: Phases,
    parent: SpanContext,
    started: Instant,
    ended: mpsc::Sender<EndedCall>,
}

impl CallSpan {
    /// Queues the call for the exporter, or drops it if the queue is full. `path` is `/SERVICE/METHOD`.
    pub(in crate::rpc) fn finish(
        &self,
        path: &str,
        code: Code,
        was_in_admission: bool,
        context: CallContext,
    ) {
        static WARNING: Once = Once::new();
        let (ended, intervals) = self.phases.finish(was_in_admission);
        let call = EndedCall {
            name: path.trim_start_matches('/').to_owned(),
            parent: self.parent.clone(),
            code,
            context,
            started: self.started,
            ended,
            ended_at: SystemTime::now(),
            intervals,
        };
        if self.ended.try_send(call).is_err() {
            WARNING.call_once(|| {
                tracing::warn!(
                    "dropping spans that cannot be exported in time; check the collector, or sample fewer calls"
                );
            });
        }
    }
}

/// A sampled call that waits for the exporter, which builds its spans.
pub(super) struct EndedCall {
    name: String,
    parent: SpanContext,
    code: Code,
    context: CallContext,
    started: Instant,
    ended: Instant,
    /// The wall clock is read once, so that a step of it distorts no duration.
    ended_at: SystemTime,
    intervals: Vec<Interval>,
}

impl EndedCall {
    /// Returns the spans of the call's phases, and then its own.
    pub(super) fn spans(&self) -> Vec<SpanData> {
        let ids = RandomIdGenerator::default();
        let has_parent = self.parent.is_valid();
        let trace_id: TraceId = if has_parent { self.parent.trace_id() } else { ids.new_trace_id() };
        let time = |instant: Instant| self.ended_at - self.ended.saturating_duration_since(instant);
        let span = |name: String, parent_span_id: SpanId, start: Instant, end: Instant| SpanData {
            span_context: SpanContext::new(
                trace_id,
                ids.new_span_id(),
                TraceFlags::SAMPLED,
                false,
                TraceState::default(),
            ),
            parent_span_id,
            parent_span_is_remote: false,
            span_kind: SpanKind::Internal,
            name: name.into(),
            start_time: time(start),
            end_time: time(end),
            attributes: Vec::new(),
            dropped_attributes_count: 0,
            events: Default::default(),
            links: Default::default(),
            status: otel::Status::Unset,
            instrumentation_scope: InstrumentationScope::builder("kvorum")
                .with_version(KVORUM_VERSION)
                .build(),
        };
        let call = SpanData {
            parent_span_is_remote: has_parent,
            span_kind: SpanKind::Server,
            attributes: self.attributes(),
            status: span_status(self.code),
            ..span(self.name.clone(), self.parent.span_id(), self.started, self.ended)
        };
        let call_id = call.span_context.span_id();
        let phases = self
            .intervals
            .iter()
            .map(|interval| span(interval.phase.name().to_owned(), call_id, interval.start, interval.end));
        phases.chain([call]).collect()
    }

    fn attributes(&self) -> Vec<KeyValue> {
        let (service, method) = self.name.split_once('/').unwrap_or_default();
        let mut attributes = vec![
            KeyValue::new("rpc.system", "grpc"),
            KeyValue::new("rpc.service", service.to_owned()),
            KeyValue::new("rpc.method", method.to_owned()),
            KeyValue::new("rpc.grpc.status_code", self.code as i64),
        ];
        let CallContext { remote, key, range_end, .. } = &self.context;
        for (name, text) in [("kvorum.remote", remote), ("kvorum.key", key), ("kvorum.range_end", range_end)]
        {
            attributes.extend(text.clone().map(|text| KeyValue::new(name, text)));
        }
        attributes
    }
}

/// By OpenTelemetry's conventions, a server's span is an error only if the code blames the server.
fn span_status(code: Code) -> otel::Status {
    match code {
        Code::Unknown
        | Code::DeadlineExceeded
        | Code::Unimplemented
        | Code::Internal
        | Code::Unavailable
        | Code::DataLoss => otel::Status::error(code_name(code as i32)),
        _ => otel::Status::Unset,
    }
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;

    #[test]
    fn the_caller_decides_on_sampling_and_otherwise_the_rate() {
        const SAMPLED: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
        const NOT_SAMPLED: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-00";
        const WITHOUT_ID: &str = "00-00000000000000000000000000000000-00f067aa0ba902b7-01";
        for (header, rate, draw, expected) in [
            (Some(SAMPLED), 0, 0, true),
            (Some(NOT_SAMPLED), SAMPLING_RATE_MAX, 0, false),
            (Some(WITHOUT_ID), 0, 0, false),
            (Some("malformed"), 1, 0, true),
            (None, 0, 0, false),
            (None, 100, 99, true),
            (None, 100, 100, false),
            (None, SAMPLING_RATE_MAX, SAMPLING_RATE_MAX - 1, true),
        ] {
            let mut headers = HeaderMap::new();
            if let Some(header) = header {
                headers.insert(TRACEPARENT, HeaderValue::from_static(header));
            }
            assert_eq!(is_sampled(&parent_of(&headers), rate, draw), expected, "{header:?} {rate} {draw}");
        }
    }

    #[test]
    fn a_full_queue_drops_calls_instead_of_waiting() {
        let (ended, mut queue) = mpsc::channel(2);
        let tracer = Tracer { sampling_rate: SAMPLING_RATE_MAX, ended };
        for _ in 0..5 {
            let span = tracer.start(&HeaderMap::new(), Instant::now()).unwrap();
            span.finish("/etcdserverpb.KV/Put", Code::Unavailable, true, CallContext::default());
        }
        assert_eq!(queue.len(), 2);
        let spans = queue.try_recv().unwrap().spans();
        let [admission, call] = &spans[..] else { panic!("{spans:?}") };
        assert_eq!([&*admission.name, &*call.name], ["admission", "etcdserverpb.KV/Put"]);
        assert_eq!(admission.parent_span_id, call.span_context.span_id());
        assert_eq!(call.parent_span_id, SpanId::INVALID);
        assert_eq!(call.status, otel::Status::error("Unavailable"));
    }
}
