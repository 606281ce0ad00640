//! Bounds the memory of client requests. `reads` does the same for responses.
//!
//! | Part | Bounds | When it is full |
//! |---|---|---|
//! | `calls` | open calls and streams, with their small messages | the call is refused |
//! | `uploads` | large messages, and what they become when they are decoded | the call waits |
//! | `elements` | the repeated fields of one message | the call is refused |
//! | `watchers` | the watchers of all streams | the stream ends, or the watcher is cancelled |
//!
//! Each account gets a share of each budget; see `shares`.
//!
//! These budgets work from estimates, and they are not all full at once. `pressure` measures the memory, in case
//! they are, or stalled clients hold more than was estimated. `footprint` then shows which connections hold it.

mod calls;
mod elements;
pub(crate) mod footprint;
pub(crate) mod pressure;
mod uploads;
mod watchers;

use std::sync::Arc;

use axum::body::Body;
pub(crate) use kvorum_core::space::memory::CALL_BYTES;
use kvorum_core::space::memory::{CONNECTION_BYTES, MemoryPlan, Part, RENEWAL_BYTES};
use kvorum_telemetry::metrics::RpcKind;
use tonic::Status;

pub(in crate::rpc) use self::calls::Charge;
use self::calls::{Calls, Class};
use self::elements::Elements;
use self::uploads::UploadPermits;
pub(in crate::rpc) use self::uploads::{SMALL_BYTES, TIMEOUT, Upload, Uploads};
pub(in crate::rpc) use self::watchers::StreamWatchers;
use super::shares::{Account, Budget, Held};
use super::{Limits, MESSAGE_OVERHEAD_BYTES};

/// Returns the HTTP/2 stream window for a memory limit and `--max-request-bytes`.
pub(crate) fn stream_window_bytes(memory_bytes: Option<u64>, request_bytes_max: usize) -> u32 {
    MemoryPlan::new(memory_bytes)
        .stream_window_bytes(request_bytes_max.saturating_add(MESSAGE_OVERHEAD_BYTES))
}

/// Returns the HTTP/1 read buffer for a memory limit.
pub(crate) fn socket_buffer_bytes(memory_bytes: Option<u64>) -> u32 {
    MemoryPlan::new(memory_bytes).bytes(Part::SocketBuffer) as u32
}

/// Returns the size limit for what is read whole before any budget applies: headers and WebSocket messages.
pub(crate) fn unmetered_bytes_max(memory_bytes: Option<u64>) -> u32 {
    MemoryPlan::new(memory_bytes).bytes(Part::Unmetered) as u32
}

pub(crate) fn connections_max(memory_bytes: Option<u64>) -> usize {
    MemoryPlan::new(memory_bytes).bytes(Part::Connections) / CONNECTION_BYTES
}

/// Returns the limit on the streams of one HTTP/2 connection. It exceeds what the three classes of calls admit with
/// their reserves, so that a full class holds up no other.
pub(crate) fn streams_max(memory_bytes: Option<u64>) -> u32 {
    u32::try_from(MemoryPlan::new(memory_bytes).bytes(Part::Calls) / CALL_BYTES * 4).unwrap_or(u32::MAX)
}

impl Limits {
    pub(in crate::rpc) fn memory(&self) -> MemoryPlan {
        MemoryPlan::new(self.memory_bytes)
    }

    pub(in crate::rpc) fn watcher_budget(&self) -> Arc<Budget> {
        Budget::new(Held::Watchers, self.memory().bytes(Part::Watchers))
    }

    pub(in crate::rpc) fn renewals_max(&self) -> usize {
        self.memory().bytes(Part::Renewals) / RENEWAL_BYTES
    }

    /// A waiting JSON request has a chunk in the splitter and another in the HTTP/1 read buffer, and both may have
    /// doubled their capacity. Over HTTP/2, it has a stream window.
    pub(in crate::rpc) fn json_uploads(&self) -> Option<Arc<Uploads>> {
        let window_bytes = stream_window_bytes(self.memory_bytes, self.request_bytes_max);
        let buffered_bytes = window_bytes.max(4 * socket_buffer_bytes(self.memory_bytes));
        self.memory_bytes.map(|bytes| Arc::new(Uploads::for_json(bytes, buffered_bytes as usize)))
    }
}

/// The budgets that all gRPC methods share.
pub(in crate::rpc) struct RequestMemory {
    calls: Calls,
    uploads: Uploads,
    elements: Elements,
    message_bytes_max: usize,
}

impl RequestMemory {
    pub(in crate::rpc) fn new(limits: &Limits) -> Option<Arc<Self>> {
        let bytes = limits.memory_bytes?;
        Some(Arc::new(Self {
            calls: Calls::new(limits.memory().bytes(Part::Calls)),
            uploads: Uploads::new(bytes, stream_window_bytes(Some(bytes), limits.request_bytes_max) as usize),
            elements: Elements::new(bytes, limits.txn_ops_max),
            message_bytes_max: limits.message_bytes_max(),
        }))
    }
}

/// Admits the calls of one method.
pub(in crate::rpc) struct MethodMemory {
    memory: Arc<RequestMemory>,
    class: Class,
    shape: &'static elements::Shape,
    is_client_streaming: bool,
}

impl MethodMemory {
    pub(in crate::rpc) fn new(memory: Arc<RequestMemory>, method: &str, kind: RpcKind) -> Self {
        let (class, shape) = (Class::of(method), elements::Shape::of(method));
        Self { memory, class, shape, is_client_streaming: kind == RpcKind::BidiStream }
    }

    /// Waits until the request fits. Hold `charge` until the response ends, and the permits until the handler returns.
    pub(in crate::rpc) async fn admit(
        &self,
        account: &Arc<Account>,
        body: &mut Body,
        charge: &mut Option<Charge>,
    ) -> Result<UploadPermits, Status> {
        let RequestMemory { calls, uploads, elements, message_bytes_max } = &*self.memory;
        let charge = charge.insert(calls.open(account, self.class)?);
        if self.is_client_streaming {
            *body = calls.meter_stream(account, std::mem::take(body), self.class, *message_bytes_max);
            return Ok(UploadPermits::default());
        }
        let (message, mut permits) = uploads.read(body, *message_bytes_max, charge).await?;
        if let Some(message) = message {
            permits.elements = elements.admit(account, &message, self.shape).await?;
        }
        Ok(permits)
    }
}
