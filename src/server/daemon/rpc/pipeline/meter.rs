//! Records the `grpc_server_*` and `etcd_network_client_grpc_*` metrics of a call, and passes its trace to the
//! slow-request log, the audit log, `top` and its span.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use axum::body::Body;
use bytes::Bytes;
use http::HeaderMap;
use http_body::Frame;
use kvorum_proto::kvorumpb::Traffic;
use kvorum_telemetry::metrics::{Metrics, RpcKind, RpcMetrics};
use prometheus::IntCounter;
use tonic::Code;

use super::observe::{CallSpan, Observers, Origin, Trace};
use crate::rpc::wire::framing::MessageCounter;

/// The counters of one method.
pub(in crate::rpc) struct Meter {
    method: RpcMetrics,
    sent_bytes: IntCounter,
    received_bytes: IntCounter,
    observers: Observers,
    path: String,
    is_audited: bool,
    is_unary: bool,
}

impl Meter {
    pub(in crate::rpc) fn new(
        metrics: &Metrics,
        observers: Observers,
        kind: RpcKind,
        service: &'static str,
        method: &'static str,
        is_audited: bool,
    ) -> Self {
        Meter {
            method: metrics.rpc(kind, service, method),
            sent_bytes: metrics.network.client_grpc_sent_bytes.clone(),
            received_bytes: metrics.network.client_grpc_received_bytes.clone(),
            observers,
            path: format!("/{service}/{method}"),
            is_audited,
            is_unary: kind == RpcKind::Unary,
        }
    }

    pub(in crate::rpc) fn start(self: Arc<Self>, origin: Origin, headers: &HeaderMap) -> MeteredCall {
        self.method.started.inc();
        let started = Instant::now();
        MeteredCall {
            trace: Arc::new(Trace::new(origin, &self.observers, self.is_audited)),
            span: self.observers.tracer.as_ref().and_then(|tracer| tracer.start(headers, started)),
            meter: self,
            started,
            sent: MessageCounter::default(),
            is_finished: false,
            has_reported: false,
        }
    }

    pub(in crate::rpc) fn audit_refusal(&self, origin: Origin, code: Code) {
        self.audit(&Trace::new(origin, &self.observers, self.is_audited), code, Duration::ZERO);
    }

    fn audit(&self, trace: &Trace, code: Code, took: Duration) {
        if let Some(log) = self.observers.audit.as_ref().filter(|_| trace.is_audited()) {
            log.record_call(&self.path, trace, code, took);
        }
    }
}

/// A call in progress. It counts as cancelled if it is dropped before it finishes.
pub(in crate::rpc) struct MeteredCall {
    meter: Arc<Meter>,
    pub(in crate::rpc) trace: Arc<Trace>,
    pub(in crate::rpc) started: Instant,
    /// `None` unless the call is sampled for distributed tracing.
    span: Option<Box<CallSpan>>,
    sent: MessageCounter,
    is_finished: bool,
    has_reported: bool,
}

impl MeteredCall {
    /// Runs a poll of the call, so that its waits become part of its span.
    pub(in crate::rpc) fn in_span<T>(&self, poll: impl FnOnce() -> T) -> T {
        match &self.span {
            Some(span) => span.phases.scope(poll),
            None => poll(),
        }
    }

    pub(in crate::rpc) fn count_received(&self, body: Body) -> MeteredBody {
        MeteredBody {
            body,
            meter: self.meter.clone(),
            trace: self.trace.clone(),
            received: MessageCounter::default(),
        }
    }

    pub(in crate::rpc) fn count_sent(&mut self, data: &[u8]) {
        let (messages, bytes) = self.sent.count(data);
        self.meter.method.sent.inc_by(messages);
        self.meter.sent_bytes.inc_by(bytes);
        self.report_traffic(bytes);
    }

    /// Passes the traffic since the last report to `top`. A stream thus counts while it runs, and a call that
    /// takes longer than a window counts in the one in which it responds.
    fn report_traffic(&mut self, sent_bytes: u64) {
        let is_first = !std::mem::replace(&mut self.has_reported, true);
        let (messages, received_bytes) = self.trace.take_received();
        let activity = &self.meter.observers.activity;
        if activity.is_counting() && (is_first || messages + received_bytes + sent_bytes > 0) {
            let requests = messages.max(is_first.into());
            activity.count(
                &self.trace,
                Traffic { requests, writes: 0, received_bytes, sent_bytes },
                is_first,
            );
        }
    }

    /// Records the call's code and duration. Later calls have no effect.
    pub(in crate::rpc) fn finish(&mut self, code: Code) {
        if !std::mem::replace(&mut self.is_finished, true) {
            let took = self.started.elapsed();
            self.meter.method.handled_with(code as i32, took, || self.trace.context());
            self.meter.audit(&self.trace, code, took);
            if let Some(span) = &self.span {
                let was_in_admission =
                    code != Code::Ok && self.meter.is_unary && self.trace.fails_in_admission();
                span.finish(&self.meter.path, code, was_in_admission, self.trace.context());
            }
        }
    }
}

impl Drop for MeteredCall {
    fn drop(&mut self) {
        self.finish(Code::Cancelled);
        self.report_traffic(0);
    }
}

/// A request body that counts its messages.
pub(in crate::rpc) struct MeteredBody {
    body: Body,
    meter: Arc<Meter>,
    trace: Arc<Trace>,
    received: MessageCounter,
}

impl http_body::Body for MeteredBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(context));
        if let Some(Ok(frame)) = &frame
            && let Some(data) = frame.data_ref()
        {
            let (messages, bytes) = self.received.count(data);
            self.meter.method.received.inc_by(messages);
            self.meter.received_bytes.inc_by(bytes);
            self.trace.count_received(messages, bytes);
        }
        Poll::Ready(frame)
    }
}
