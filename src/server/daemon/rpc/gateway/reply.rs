//! The responses of a call, as pieces of JSON.
//!
//! A large message is converted piece by piece as the client receives it, so it needs no more memory than over gRPC.
//! Once a piece of a message is sent, a failure cannot be reported in JSON. The transport must then abort, so that
//! the client does not take the part for the whole.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::{self, BoxStream};
use futures::{Stream, StreamExt};
use http::HeaderMap;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::timeout;
use tonic::Status;

use super::convert::{ReservedData, convert};
use super::encode::{self, Envelope};
use super::receive::Receiver;
use super::table::Route;
use super::transcode::Transcoder;
use crate::rpc::limits::reads::{
    FRAME_BYTES, RESPONSE_STALL_TIMEOUT, Reservation, ResponseBudget, SMALL_BYTES,
};
use crate::rpc::limits::shares::{Account, Pass, Pool, Pooled};
use crate::rpc::wire::refusals::RefusalCause;

/// A whole message is in memory as protobuf and as JSON, which is larger.
const WHOLE_MESSAGE_COPIES: usize = 3;
/// JSON that the HTTP server has queued cannot be evicted, so the wait for its memory is limited.
const MEMORY_TIMEOUT: Duration = Duration::from_secs(30);

/// A message in JSON, or a part of one.
pub(super) struct JsonPiece {
    pub(super) json: Bytes,
    pub(super) ends_message: bool,
}

/// Ends after its first error.
pub(super) type Pieces = BoxStream<'static, Result<JsonPiece, Status>>;

/// Which messages are split into pieces.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Split {
    /// All but the small ones.
    Large,
    /// Only those that can never fit the gateway's memory budget. Any other waits for its memory.
    Oversized,
}

/// The response side of a call.
pub(super) struct Reply {
    pub(super) headers: HeaderMap,
    pub(super) account: Arc<Account>,
    pub(super) route: &'static Route,
    pub(super) receiver: Receiver,
    pub(super) memory: Arc<ResponseMemory>,
    pub(super) interrupted: BoxFuture<'static, Status>,
    pub(super) _permit: OwnedSemaphorePermit,
}

impl Reply {
    pub(super) fn into_pieces(self, split: Split) -> Pieces {
        let Reply { account, route, receiver, memory, interrupted, _permit, .. } = self;
        let messages = Messages { account, route, receiver, memory, split, unfinished: None, _permit };
        let pieces =
            stream::try_unfold((messages, interrupted), |(mut messages, mut interrupted)| async move {
                tokio::task::consume_budget().await;
                let piece = tokio::select! {
                    biased;
                    status = &mut interrupted => Err(status),
                    piece = messages.next_piece() => piece,
                };
                piece.map(|piece| piece.map(|piece| (piece, (messages, interrupted))))
            });
        pieces.boxed()
    }
}

/// Turns a failure between two messages into a last message. A failure within a message stays an error.
pub(super) fn with_error_message(
    pieces: impl Stream<Item = Result<JsonPiece, Status>> + Send + 'static,
    envelope: Envelope,
) -> Pieces {
    let mut is_between_messages = true;
    let report = move |result: Result<JsonPiece, Status>| match result {
        Ok(piece) => {
            is_between_messages = piece.ends_message;
            Ok(piece)
        }
        Err(status) if is_between_messages => {
            Ok(JsonPiece { json: encode::error(&status, envelope).into(), ends_message: true })
        }
        Err(status) => Err(status),
    };
    pieces.map(report).boxed()
}

struct Messages {
    account: Arc<Account>,
    route: &'static Route,
    receiver: Receiver,
    memory: Arc<ResponseMemory>,
    split: Split,
    /// The message whose first pieces have been returned.
    unfinished: Option<Transcoder>,
    _permit: OwnedSemaphorePermit,
}

impl Messages {
    async fn next_piece(&mut self) -> Result<Option<JsonPiece>, Status> {
        if let Some(transcoder) = self.unfinished.take() {
            return self.convert_next(transcoder, None).await.map(Some);
        }
        let Some(length) = self.receiver.next_length().await? else { return Ok(None) };
        let whole = match self.split {
            _ if length <= SMALL_BYTES => Some(ResponsePermit::default()),
            Split::Large => None,
            Split::Oversized => self.memory.reserve_whole(&self.account, length).await?,
        };
        self.convert_next(Transcoder::new(&self.route.method, length), whole).await.map(Some)
    }

    /// Converts the whole message if it has the memory for that, and otherwise its next piece.
    async fn convert_next(
        &mut self,
        mut transcoder: Transcoder,
        whole: Option<ResponsePermit>,
    ) -> Result<JsonPiece, Status> {
        let missing_bytes = transcoder.missing_bytes();
        let length = if whole.is_some() { missing_bytes } else { missing_bytes.min(FRAME_BYTES) };
        let protobuf = self.receiver.read(length).await?;
        let conversion = move || {
            let data = transcoder.push(&protobuf)?.into_bytes();
            let mut permit = whole.unwrap_or_default();
            permit.shrink_to(data.len());
            Ok((Bytes::from_owner(ReservedData { data, _memory: permit }), transcoder))
        };
        let (json, transcoder) = convert(self.account.line(), length, conversion).await?;
        let ends_message = length == missing_bytes;
        self.unfinished = (!ends_message).then_some(transcoder);
        Ok(JsonPiece { json, ends_message })
    }
}

/// The memory for whole messages. A stalled client keeps its part, so taking turns would not protect other accounts.
pub(super) struct ResponseMemory {
    total: ResponseBudget,
    shares: Option<Arc<Pool>>,
}

impl ResponseMemory {
    pub(super) fn new(bytes: Option<usize>) -> Self {
        ResponseMemory {
            total: ResponseBudget::new(bytes, RESPONSE_STALL_TIMEOUT),
            shares: bytes.map(|bytes| Pool::within(Pooled::JsonResponses, bytes)),
        }
    }

    /// Waits for the memory to convert a message of `length` bytes at once. Returns `None` if it can never fit.
    async fn reserve_whole(
        &self,
        account: &Account,
        length: usize,
    ) -> Result<Option<ResponsePermit>, Status> {
        let bytes = length.saturating_mul(WHOLE_MESSAGE_COPIES);
        if !self.total.can_hold(bytes) {
            return Ok(None);
        }
        timeout(MEMORY_TIMEOUT, self.reserve(account, bytes)).await.map(Some).map_err(|_| {
            RefusalCause::GatewayMemoryTimeout
                .status("kvorum: timed out waiting for memory that slow gateway clients hold")
        })
    }

    async fn reserve(&self, account: &Account, bytes: usize) -> ResponsePermit {
        let Some(shares) = &self.shares else { return ResponsePermit::default() };
        let share = shares.promise(account, bytes).await;
        ResponsePermit { reservation: self.total.reserve(bytes).await, share }
    }
}

#[derive(Default)]
struct ResponsePermit {
    reservation: Reservation,
    share: Option<Pass<Pool>>,
}

impl ResponsePermit {
    fn shrink_to(&mut self, bytes: usize) {
        self.reservation.shrink_to(bytes);
        if let Some(share) = &mut self.share {
            share.shrink_to(bytes);
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    const MIB: usize = 1 << 20;

    #[tokio::test]
    async fn the_unread_responses_of_a_runaway_leave_memory_for_another_account() {
        let memory = ResponseMemory::new(Some(20 * MIB));
        let [runaway, quiet] = <[Account; 2]>::default();
        let mut unread =
            Vec::from_iter(std::iter::from_fn(|| memory.reserve(&runaway, 4 * MIB).now_or_never()));
        assert_eq!(unread.len(), 4);
        let mut waiter = Box::pin(memory.reserve(&runaway, 3 * MIB));
        assert!(waiter.as_mut().now_or_never().is_none());
        assert!(memory.reserve(&quiet, 4 * MIB).now_or_never().is_some());

        unread[0].shrink_to(MIB);
        assert!(waiter.now_or_never().is_some());
        drop(unread);
        assert_eq!(memory.shares.as_ref().unwrap().promised(), 0);
    }
}
