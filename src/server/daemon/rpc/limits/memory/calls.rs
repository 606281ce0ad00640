//! Counts open calls against a budget, and refuses the calls that do not fit.

use std::sync::Arc;

use axum::body::Body;
use futures::StreamExt;
use kvorum_core::space::memory::CALL_BYTES;
use tonic::Status;

use super::pressure;
use super::uploads::{EXPANSION_MAX, SMALL_BYTES};
use crate::rpc::limits::shares::{Account, Budget, Held, Holding};
use crate::rpc::wire::framing::MessageCounter;
use crate::rpc::wire::status;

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
    budgets: [Arc<Budget>; 3],
}

impl Calls {
    /// `bytes_max` is the budget of each class.
    pub(super) fn new(bytes_max: usize) -> Self {
        Self {
            budgets: [Held::ShortCalls, Held::KeepAlives, Held::WaitingCalls]
                .map(|kind| Budget::new(kind, bytes_max)),
        }
    }

    pub(super) fn open(&self, account: &Arc<Account>, class: Class) -> Result<Charge, Status> {
        let mut charge = self.empty_charge(account, class);
        charge.grow(CALL_BYTES).map(|()| charge)
    }

    fn empty_charge(&self, account: &Arc<Account>, class: Class) -> Charge {
        Charge { holding: self.budgets[class as usize].open(account), class }
    }

    /// Charges a client's stream for its largest message, before that is read.
    pub(super) fn meter_stream(
        &self,
        account: &Arc<Account>,
        body: Body,
        class: Class,
        message_bytes_max: usize,
    ) -> Body {
        let mut charge = self.empty_charge(account, class);
        let budget_bytes = self.budgets[class as usize].bytes();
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
                if bytes > budget_bytes {
                    return Err(status::stream_message_too_large());
                }
                charge
                    .grow(bytes.saturating_sub(charge.holding.bytes()))
                    .map_err(|_| status::no_room_for_stream_message())?;
            }
            Ok::<_, Status>(data)
        }))
    }
}

/// Returns its bytes to the budget when it is dropped.
pub(in crate::rpc) struct Charge {
    holding: Holding,
    class: Class,
}

impl Charge {
    pub(super) fn grow(&mut self, bytes: usize) -> Result<(), Status> {
        // The whole budget applies until connections must be shed, so a restarted member takes back its former load.
        let is_reduced = matches!(self.class, Class::Waiting) && pressure::is_critical();
        match (self.holding.grow(bytes, if is_reduced { 4 } else { 1 }), self.class) {
            (true, _) => Ok(()),
            (false, Class::Short) => Err(status::too_many_requests()),
            (false, Class::KeepAlive | Class::Waiting) => Err(status::too_many_streams()),
        }
    }

    pub(super) fn account(&self) -> &Arc<Account> {
        &self.holding.account
    }
}

#[cfg(test)]
mod tests {
    use http_body_util::BodyExt;

    use super::*;

    #[test]
    fn idle_streams_leave_space_for_other_calls() {
        let (calls, account) = (Calls::new(8 * CALL_BYTES), Arc::default());
        let fill =
            |method| std::iter::from_fn(|| calls.open(&account, Class::of(method)).ok()).collect::<Vec<_>>();
        let open = ["Watch", "LeaseKeepAlive", "Put", "Lock"].map(fill);
        assert_eq!(open.each_ref().map(Vec::len), [8, 8, 8, 0]);
        drop(open);
        assert_eq!(fill("Lock").len(), 8);
    }

    #[tokio::test]
    async fn a_large_message_on_a_stream_is_refused_for_good_only_if_it_can_never_fit() {
        let calls = Calls::new(1 << 20);
        let account = Arc::default();
        let _others = calls.budgets[Class::Waiting as usize].take(&account, 1 << 20).unwrap();
        for (length, code) in
            [(100_000_u32, tonic::Code::Unavailable), (200_000, tonic::Code::ResourceExhausted)]
        {
            let prefix = [&[0][..], &length.to_be_bytes()].concat();
            let read = calls.meter_stream(&account, prefix.into(), Class::Waiting, 2 << 20).collect().await;
            assert_eq!(Status::from_error(read.unwrap_err().into_inner()).code(), code);
        }
    }

    #[tokio::test]
    async fn a_stream_pays_for_its_largest_message_before_it_is_read() {
        let (calls, account) = (Calls::new(1 << 20), Arc::default());
        let read = async |is_compressed: u8, length: u32| {
            let prefix = [&[is_compressed][..], &length.to_be_bytes()].concat();
            calls.meter_stream(&account, prefix.into(), Class::Short, 2 << 20).collect().await.is_ok()
        };
        assert!(read(0, 100_000).await && read(1, 100).await && read(0, 3 << 20).await);
        assert!(!read(0, 200_000).await && !read(1, 1000).await);
        assert!(calls.budgets[Class::Short as usize].take(&account, 1 << 20).is_some());
    }
}
