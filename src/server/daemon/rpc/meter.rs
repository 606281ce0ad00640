//! Records the `grpc_server_*` and `etcd_network_client_grpc_*` metrics of a call.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Instant;

use axum::body::Body;
use bytes::Bytes;
use http_body::Frame;
use kvorum_telemetry::metrics::{Metrics, RpcKind, RpcMetrics};
use prometheus::IntCounter;
use tonic::Code;

use super::protocol::PREFIX_BYTES;

/// The counters of one method.
pub(super) struct Meter {
    method: RpcMetrics,
    sent_bytes: IntCounter,
    received_bytes: IntCounter,
}

impl Meter {
    pub(super) fn new(metrics: &Metrics, kind: RpcKind, service: &'static str, method: &'static str) -> Self {
        Meter {
            method: metrics.rpc(kind, service, method),
            sent_bytes: metrics.network.client_grpc_sent_bytes.clone(),
            received_bytes: metrics.network.client_grpc_received_bytes.clone(),
        }
    }

    pub(super) fn start(self: Arc<Self>) -> MeteredCall {
        self.method.started.inc();
        MeteredCall {
            meter: self,
            started: Instant::now(),
            sent: MessageCounter::default(),
            is_finished: false,
        }
    }
}

/// A call in progress. It counts as cancelled if it is dropped before it finishes.
pub(super) struct MeteredCall {
    meter: Arc<Meter>,
    pub(super) started: Instant,
    sent: MessageCounter,
    is_finished: bool,
}

impl MeteredCall {
    pub(super) fn count_received(&self, body: Body) -> MeteredBody {
        MeteredBody { body, meter: self.meter.clone(), received: MessageCounter::default() }
    }

    pub(super) fn count_sent(&mut self, data: &[u8]) {
        let (messages, bytes) = self.sent.count(data);
        self.meter.method.sent.inc_by(messages);
        self.meter.sent_bytes.inc_by(bytes);
    }

    /// Records the call's code and duration. Later calls have no effect.
    pub(super) fn finish(&mut self, code: Code) {
        if !std::mem::replace(&mut self.is_finished, true) {
            self.meter.method.handled(code as i32, self.started.elapsed());
        }
    }
}

impl Drop for MeteredCall {
    fn drop(&mut self) {
        self.finish(Code::Cancelled);
    }
}

/// A request body that counts its messages.
pub(super) struct MeteredBody {
    body: Body,
    meter: Arc<Meter>,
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
        }
        Poll::Ready(frame)
    }
}

/// Counts length-prefixed messages in data that may be split anywhere.
#[derive(Default)]
pub(super) struct MessageCounter {
    prefix_read: usize,
    is_compressed: bool,
    /// The last four prefix bytes, which are the length once the prefix is complete.
    length: u32,
    payload_left: usize,
}

impl MessageCounter {
    /// Returns the number of messages that begin in `data`, and its payload bytes.
    fn count(&mut self, data: &[u8]) -> (u64, u64) {
        let mut messages = 0;
        let bytes = self.visit(data, |_, _| messages += 1);
        (messages, bytes)
    }

    /// Calls `begin` with the length and the compression flag of each message that begins in `data`. Returns its
    /// payload bytes.
    pub(super) fn visit(&mut self, mut data: &[u8], mut begin: impl FnMut(usize, bool)) -> u64 {
        let mut bytes = 0;
        loop {
            let payload = self.payload_left.min(data.len());
            self.payload_left -= payload;
            bytes += payload as u64;
            let Some((byte, rest)) = data[payload..].split_first() else { return bytes };
            data = rest;
            if self.prefix_read == 0 {
                self.is_compressed = *byte != 0;
            }
            self.length = self.length << 8 | u32::from(*byte);
            self.prefix_read += 1;
            if self.prefix_read == PREFIX_BYTES {
                (self.prefix_read, self.payload_left) = (0, self.length as usize);
                begin(self.payload_left, self.is_compressed);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_are_counted_wherever_the_data_is_split() {
        let data = [&b"\0\0\0\0\x02ab\0\0\0\0\0\x01\0\0\x01\0"[..], &[7; 256]].concat();
        for size in 1..=data.len() {
            let mut counter = MessageCounter::default();
            let counts = data.chunks(size).map(|chunk| counter.count(chunk));
            assert_eq!(counts.fold((0, 0), |sum, next| (sum.0 + next.0, sum.1 + next.1)), (3, 258), "{size}");
        }
    }
}
