//! Keeps the responses to all forwarded reads within one budget.
//!
//! The size of a response is known when its first bytes arrive, and its memory is reserved then. If the budget has no
//! room, the response is discarded, and the read waits for that much memory and runs again. It cannot wait with the
//! response unread, because that would fill the flow control window that all requests to the source share.
//!
//! For example, a limit of 128 MiB gives a budget of 32 MiB. Of three simultaneous responses of 6 MiB, two are received
//! and take 12 MiB each. The third is requested again as soon as one of them has been encoded.
//!
//! A write cannot run again, so its response is only limited in size.

use std::sync::Arc;

use kvorum_client::Client;
use parking_lot::Mutex;
use tonic::Status;

use crate::rpc::limits::memory::pressure;
use crate::rpc::limits::reads::{Reservation, ResponseBudget, SMALL_BYTES};
use crate::rpc::limits::shares::Line;

/// A response is in memory twice while it is encoded for the client.
const COPIES: usize = 2;

/// The memory of one read, or of the current page of a stream.
pub(super) struct ReadMemory {
    budget: ResponseBudget,
    line: Line,
    claim: Mutex<ReadReservation>,
}

#[derive(Default)]
struct ReadReservation {
    reservation: Reservation,
    /// The size of the response that the reservation is for.
    response_bytes: usize,
    /// The size of a response that was discarded.
    refused_bytes: Option<usize>,
}

impl ReadMemory {
    pub(super) fn new(budget: ResponseBudget, line: Line) -> Arc<Self> {
        Arc::new(Self { budget, line, claim: Mutex::default() })
    }

    /// Returns a client whose responses take their memory from here. Make its calls through [`Self::read`].
    pub(super) fn meter(self: &Arc<Self>, client: &Client) -> Client {
        let memory = Arc::clone(self);
        client.clone().with_response_check(move |bytes| memory.admit(bytes))
    }

    /// Runs `read` until its response has fitted, and returns the response with its memory. The memory for
    /// `expected_bytes` is reserved before the first attempt.
    pub(super) async fn read<T, F: Future<Output = Result<T, Status>>>(
        &self,
        mut expected_bytes: usize,
        read: impl Fn() -> F,
    ) -> Result<(T, Reservation), Status> {
        loop {
            let reservation = self.budget.reserve_for(self.line, COPIES * expected_bytes).await;
            *self.claim.lock() =
                ReadReservation { reservation, response_bytes: expected_bytes, refused_bytes: None };
            pressure::pace().await;
            let result = read().await;
            let claim = std::mem::take(&mut *self.claim.lock());
            match claim.refused_bytes {
                // The data may grow before the next attempt.
                Some(bytes) if result.is_err() => expected_bytes = bytes + bytes / 8,
                _ => return Ok((result?, claim.reservation)),
            }
        }
    }

    /// Returns whether a response of `bytes` may be received now.
    fn admit(&self, bytes: usize) -> bool {
        let mut claim = self.claim.lock();
        if bytes <= claim.response_bytes.max(SMALL_BYTES) {
            return true;
        }
        // The smaller reservation must not stand in the way of the larger one.
        *claim = ReadReservation::default();
        match self.budget.try_reserve(COPIES * bytes) {
            Some(reservation) => {
                *claim = ReadReservation { reservation, response_bytes: bytes, refused_bytes: None }
            }
            None => claim.refused_bytes = Some(bytes),
        }
        claim.refused_bytes.is_none()
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::pin::pin;
    use std::time::Duration;

    use futures::FutureExt;

    use super::*;

    const MIB: usize = 1 << 20;

    /// Reads a response of `bytes`, and returns the number of attempts.
    async fn read(budget: &ResponseBudget, expected_bytes: usize, bytes: usize) -> (usize, Reservation) {
        let memory = ReadMemory::new(budget.clone(), Line::default());
        let attempts = Cell::new(0);
        let attempt = || async {
            attempts.set(attempts.get() + 1);
            if memory.admit(bytes) {
                Ok(attempts.get())
            } else {
                Err(crate::rpc::wire::status::exceeds_message_limit(""))
            }
        };
        memory.read(expected_bytes, attempt).await.unwrap()
    }

    #[tokio::test]
    async fn only_a_large_response_that_finds_no_room_is_read_again() {
        let budget = ResponseBudget::new(Some(32 * MIB), Duration::from_secs(3600));
        let held = [read(&budget, 0, 6 * MIB).await, read(&budget, MIB, 10 * MIB).await];
        assert_eq!(held.each_ref().map(|(attempts, _)| *attempts), [1, 1]);

        let mut unexpected = pin!(read(&budget, 0, 6 * MIB));
        let mut expected = pin!(read(&budget, MIB, MIB));
        assert!((&mut unexpected).now_or_never().is_none());
        assert!((&mut expected).now_or_never().is_none());
        assert_eq!(read(&budget, 0, SMALL_BYTES).await.0, 1);

        drop(held);
        assert_eq!(unexpected.await.0, 2);
        assert_eq!(expected.await.0, 1);
        assert_eq!(read(&budget, 0, 32 * MIB).await.0, 1, "the largest response fits an idle budget");
    }
}
