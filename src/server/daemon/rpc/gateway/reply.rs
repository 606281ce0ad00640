//! The responses of a call, as pieces of JSON.
//!
//! A large message is converted piece by piece as the client receives it, so it needs no more memory than over gRPC.
//! Once a piece of a message is sent, a failure cannot be reported in JSON. The transport must then abort, so that
//! the client does not take the part for the whole.
//!
//! Some clients parse each HTTP/1 chunk or WebSocket frame as a message, so they get a message whole if there is memory
//! for it. A client that stalls with that memory is disconnected when another message needs it.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::{self, BoxStream};
use futures::{Stream, StreamExt};
use http::{Extensions, HeaderMap};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::timeout;
use tonic::Status;

use super::convert::convert;
use super::encode::{self, Envelope};
use super::receive::Receiver;
use super::table::Route;
use super::transcode::Transcoder;
use crate::rpc::limits::reads::{FRAME_BYTES, Recipient, Reservation, ResponseBudget, SMALL_BYTES};
use crate::rpc::limits::shares::{Account, Line};

/// A whole message is in memory as protobuf and as JSON, which is larger.
const WHOLE_MESSAGE_COPIES: usize = 3;
/// The longest wait for the memory of a whole message. It leaves time to disconnect the stalled clients that hold it.
const MEMORY_TIMEOUT: Duration = Duration::from_secs(10);

/// A message in JSON, or a part of one.
pub(super) struct JsonPiece {
    pub(super) json: Bytes,
    pub(super) ends_message: bool,
}

/// Ends after its first error.
pub(super) type Pieces = BoxStream<'static, Result<JsonPiece, Status>>;

/// Which messages are split into pieces.
pub(super) enum Split {
    /// All but the small ones.
    Large,
    /// Only those that do not get their memory from the gateway's budget.
    Oversized(Arc<dyn Recipient>),
}

impl Split {
    /// Keeps messages whole if the request has a [`Recipient`]. HTTP/2 has none, because it splits all data into frames.
    pub(super) fn sparing(request: &Extensions) -> Split {
        match request.get::<Arc<dyn Recipient>>() {
            Some(recipient) => Split::Oversized(Arc::clone(recipient)),
            None => Split::Large,
        }
    }
}

/// The response side of a call.
pub(super) struct Reply {
    pub(super) headers: HeaderMap,
    pub(super) account: Arc<Account>,
    pub(super) route: &'static Route,
    pub(super) receiver: Receiver,
    pub(super) memory: ResponseBudget,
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
    memory: ResponseBudget,
    split: Split,
    /// The message whose first pieces have been returned.
    unfinished: Option<Transcoder>,
    _permit: OwnedSemaphorePermit,
}

/// The memory for converting a message at once, and the client that may hold it afterwards.
struct WholeMessage {
    reservation: Reservation,
    recipient: Arc<dyn Recipient>,
}

impl Messages {
    async fn next_piece(&mut self) -> Result<Option<JsonPiece>, Status> {
        if let Some(transcoder) = self.unfinished.take() {
            return self.convert_next(transcoder, FRAME_BYTES, None).await.map(Some);
        }
        let Some(length) = self.receiver.next_length().await? else { return Ok(None) };
        let whole = match &self.split {
            Split::Oversized(recipient) if length > SMALL_BYTES => {
                let reservation = reserve_whole(&self.memory, self.account.line(), length).await;
                reservation.map(|reservation| WholeMessage { reservation, recipient: Arc::clone(recipient) })
            }
            _ => None,
        };
        let bytes_max = if whole.is_some() || length <= SMALL_BYTES { length } else { FRAME_BYTES };
        self.convert_next(Transcoder::new(&self.route.method, length), bytes_max, whole).await.map(Some)
    }

    /// Converts up to `bytes_max` of the message.
    async fn convert_next(
        &mut self,
        mut transcoder: Transcoder,
        bytes_max: usize,
        whole: Option<WholeMessage>,
    ) -> Result<JsonPiece, Status> {
        let missing_bytes = transcoder.missing_bytes();
        let length = missing_bytes.min(bytes_max);
        let protobuf = self.receiver.read(length).await?;
        let conversion = move || {
            let mut json = Bytes::from(transcoder.push(&protobuf)?);
            if let Some(WholeMessage { reservation, recipient }) = whole {
                json = reservation.attach_for(json, recipient);
            }
            Ok((json, transcoder))
        };
        let (json, transcoder) = convert(self.account.line(), length, conversion).await?;
        let ends_message = length == missing_bytes;
        self.unfinished = (!ends_message).then_some(transcoder);
        Ok(JsonPiece { json, ends_message })
    }
}

/// Waits for the memory to convert a message of `length` bytes at once. Returns `None` if it can never fit, or if other
/// clients keep it for too long.
async fn reserve_whole(memory: &ResponseBudget, line: Line, length: usize) -> Option<Reservation> {
    let bytes = length.saturating_mul(WHOLE_MESSAGE_COPIES);
    if !memory.can_hold(bytes) {
        return None;
    }
    timeout(MEMORY_TIMEOUT, memory.reserve_for(line, bytes)).await.ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rpc::limits::reads::RESPONSE_STALL_TIMEOUT;

    const MIB: usize = 1 << 20;

    #[tokio::test(start_paused = true)]
    async fn a_message_is_split_if_it_cannot_fit_or_its_memory_stays_in_use() {
        assert!(MEMORY_TIMEOUT >= 2 * RESPONSE_STALL_TIMEOUT);
        let memory = ResponseBudget::new(Some(16 * MIB), RESPONSE_STALL_TIMEOUT);
        assert!(reserve_whole(&memory, Line(0), 5 * MIB).await.is_none());
        let in_use = reserve_whole(&memory, Line(0), 4 * MIB).await;
        assert!(in_use.is_some());
        assert!(reserve_whole(&memory, Line(0), 4 * MIB).await.is_none());
        drop(in_use);
        assert!(reserve_whole(&memory, Line(0), 4 * MIB).await.is_some());
    }
}
