//! Counts open calls against a budget, and refuses the calls that do not fit.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use axum::body::Body;
use futures::StreamExt;
use tonic::Status;

use super::pressure;
use super::uploads::{EXPANSION_MAX, SMALL_BYTES};
use crate::rpc::meter::MessageCounter;
use crate::rpc::status;

/// Estimated memory of an open call without its messages.
pub(crate) const CALL_BYTES: usize = 8 << 10;
/// A stream keeps a buffer for its largest message, and a watch filter of one byte is decoded into four.
const STREAM_MESSAGE_COPIES: usize = 6;
/// A compressed message up to this size is not counted. A larger one counts as fully expanded.
const SMALL_COMPRESSED_BYTES: usize = 256;

/// Each class has a budget of its own, so that idle streams never starve other calls.
#[derive(Clone, Copy)]
pub(super) enum Class {
    /// Ends by itself.
    Short,
    KeepAlive,
    /// Waits for events, or for its client to read a long response.
    Waiting,
}

impl Class {
    pub(super) fn of(method: &str) -> Self {
        match method {
            "Watch" | "Observe" | "Lock" | "Campaign" | "RangeStream" => Class::Waiting,
            "LeaseKeepAlive" => Class::KeepAlive,
            _ => Class::Short,
        }
    }
}

pub(super) struct Calls {
    /// By class.
    used: [AtomicUsize; 3],
    bytes_max: usize,
}

impl Calls {
    /// `bytes_max` is the budget of each class.
    pub(super) fn new(bytes_max: usize) -> Arc<Self> {
        Arc::new(Self { used: Default::default(), bytes_max })
    }

    pub(super) fn open(self: &Arc<Self>, class: Class) -> Result<Charge, Status> {
        let mut charge = Charge { calls: Arc::clone(self), class, bytes: 0 };
        charge.grow(CALL_BYTES).map(|()| charge)
    }

    /// Charges a client's stream for its largest message, before that is read.
    pub(super) fn meter_stream(self: &Arc<Self>, body: Body, class: Class, message_bytes_max: usize) -> Body {
        let mut charge = Charge { calls: Arc::clone(self), class, bytes: 0 };
        let mut messages = MessageCounter::default();
        Body::from_stream(body.into_data_stream().map(move |data| {
            let data = data.map_err(|error| Status::from_error(error.into_inner()))?;
            let mut largest = 0;
            messages.visit(&data, |length, is_compressed| {
                let expands = is_compressed && length > SMALL_COMPRESSED_BYTES;
                // The decoder rejects an oversized message without reading it.
                if length <= message_bytes_max {
                    largest =
                        largest.max(if expands { length.saturating_mul(EXPANSION_MAX) } else { length });
                }
            });
            if largest > SMALL_BYTES {
                let bytes = largest.min(message_bytes_max).saturating_mul(STREAM_MESSAGE_COPIES);
                charge
                    .grow(bytes.saturating_sub(charge.bytes))
                    .map_err(|_| status::stream_message_too_large())?;
            }
            Ok::<_, Status>(data)
        }))
    }
}

/// Returns its bytes to the budget when it is dropped.
pub(in crate::rpc) struct Charge {
    calls: Arc<Calls>,
    class: Class,
    bytes: usize,
}

impl Charge {
    pub(super) fn grow(&mut self, bytes: usize) -> Result<(), Status> {
        // A refusal tells the client more than a connection that is shed later.
        let is_reduced = matches!(self.class, Class::Waiting) && pressure::is_high();
        let bytes_max = self.calls.bytes_max / if is_reduced { 4 } else { 1 };
        let add = |used: usize| used.checked_add(bytes).filter(|used| *used <= bytes_max || bytes == 0);
        let used = &self.calls.used[self.class as usize];
        match (used.fetch_update(Ordering::Relaxed, Ordering::Relaxed, add), self.class) {
            (Ok(_), _) => {
                self.bytes += bytes;
                Ok(())
            }
            (Err(_), Class::Short) => Err(status::too_many_requests()),
            (Err(_), Class::KeepAlive | Class::Waiting) => Err(status::too_many_streams()),
        }
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.calls.used[self.class as usize].fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use http_body_util::BodyExt;

    use super::*;

    #[test]
    fn idle_streams_leave_space_for_other_calls() {
        let calls = Calls::new(8 * CALL_BYTES);
        let fill = |method| std::iter::from_fn(|| calls.open(Class::of(method)).ok()).collect::<Vec<_>>();
        let open = ["Watch", "LeaseKeepAlive", "Put", "Lock"].map(fill);
        assert_eq!(open.each_ref().map(Vec::len), [8, 8, 8, 0]);
        drop(open);
        assert_eq!(fill("Lock").len(), 8);
    }

    #[tokio::test]
    async fn a_stream_pays_for_its_largest_message_before_it_is_read() {
        let calls = Calls::new(1 << 20);
        let read = async |is_compressed: u8, length: u32| {
            let prefix = [&[is_compressed][..], &length.to_be_bytes()].concat();
            calls.meter_stream(prefix.into(), Class::Short, 2 << 20).collect().await.is_ok()
        };
        assert!(read(0, 100_000).await && read(1, 100).await && read(0, 3 << 20).await);
        assert!(!read(0, 200_000).await && !read(1, 1000).await);
        assert_eq!(calls.used[Class::Short as usize].load(Ordering::Relaxed), 0);
    }
}
