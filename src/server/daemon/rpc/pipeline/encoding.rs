//! The exceptions to tonic's encoding of responses. A response carries its own body in an extension if:
//!
//! - It is large. tonic would encode all of it into one buffer, on the API thread.
//! - It is a watch or range stream. tonic keeps a stream's buffer at the size of its largest message until the
//!   stream ends, and a member may have thousands of watch streams that stay open for days.

use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::{Bytes, BytesMut};
use futures::{StreamExt, TryFutureExt, TryStreamExt, stream};
use http_body::Frame;
use http_body_util::StreamBody;
use parking_lot::Mutex;
use prost::Message;
use tonic::body::Body;
use tonic::{Response, Status};

use super::dispatch::ResponseStream;
use super::observe::Outcome;
use crate::rpc::limits::memory::pressure;
use crate::rpc::limits::reads::{Frames, Reads, Reservation, SMALL_BYTES, send_encoded};
use crate::rpc::wire::framing::{PREFIX_BYTES, length_prefix};
use crate::rpc::wire::protocol;
use crate::rpc::wire::status;

/// Messages that are ready together are sent in batches of about this size.
const BATCH_BYTES: usize = 16 * 1024;

/// Replaces the body of a response. An extension must be `Clone` and `Sync`, hence the wrappers.
#[derive(Clone)]
struct OwnBody(Arc<Mutex<Frames>>);

/// An item of a response stream.
pub(in crate::rpc) enum Outgoing<A> {
    Message(A),
    Encoded(Frames),
}

impl<A: Message + Default> Outgoing<A> {
    pub(in crate::rpc) fn of_unary(mut response: Response<A>) -> Self {
        take_frames(response.extensions_mut())
            .map_or_else(|| Outgoing::Message(response.into_inner()), Outgoing::Encoded)
    }

    /// Returns the message to a caller in this process. It must not be fragmented.
    pub(in crate::rpc) async fn into_message(self) -> Result<A, Status> {
        match self {
            Outgoing::Message(message) => Ok(message),
            Outgoing::Encoded(frames) => {
                // No budget covers the copy, which the caller may keep.
                let append = |mut data: BytesMut, frame: Bytes| {
                    data.extend_from_slice(&frame);
                    let fits = data.len() <= SMALL_BYTES || !pressure::is_high();
                    std::future::ready(if fits { Ok(data) } else { Err(status::memory_pressure()) })
                };
                let data = frames.try_fold(BytesMut::new(), append).await?;
                A::decode(data.get(PREFIX_BYTES..).unwrap_or_default())
                    .map_err(|_| status::broken("decoding a response"))
            }
        }
    }
}

/// Returns a unary response that consists of `frames`.
pub(in crate::rpc) fn unary_from_frames<A: Default>(frames: Frames) -> Response<A> {
    let mut response = Response::new(A::default());
    response.extensions_mut().insert(OwnBody(Arc::new(Mutex::new(frames))));
    response
}

/// Like [`unary_from_frames`], for the response to a write. The audit log records what `summary` says of it.
pub(in crate::rpc) fn summarized_frames<A: Default + 'static>(summary: &A, frames: Frames) -> Response<A> {
    let mut response = unary_from_frames(frames);
    response.extensions_mut().insert(Outcome::of(summary));
    response
}

/// Returns a response that is encoded on the blocking pool if it is large. It holds `reservation` until it is sent.
pub(in crate::rpc) fn offload_if_large<A: Message + Default + 'static>(
    message: A,
    reservation: Option<Reservation>,
) -> Result<Response<A>, Status> {
    let length = message.encoded_len();
    if length <= SMALL_BYTES {
        return Ok(Response::new(message));
    }
    length_prefix(length)?;
    let outcome = Outcome::of(&message);
    let encoding = tokio::task::spawn_blocking(move || {
        let mut data = BytesMut::new();
        append(&mut data, message)?;
        Ok(send_encoded(data.freeze(), reservation.unwrap_or_default()))
    });
    let frames = encoding.unwrap_or_else(|_| Err(status::broken("encoding the response")));
    let mut response = unary_from_frames(frames.try_flatten_stream().boxed());
    response.extensions_mut().insert(outcome);
    Ok(response)
}

impl Reads {
    /// Responds with a list of the member's own state. `bytes` estimates its memory. Such a list is never refused,
    /// because it cannot be paged and the index limit bounds it.
    pub(in crate::rpc) async fn list<A: Message + Default + 'static>(
        &self,
        bytes: usize,
        build: impl FnOnce() -> Result<A, Status> + Send + 'static,
    ) -> Result<Response<A>, Status> {
        self.build(bytes, move |reservation| offload_if_large(build()?, Some(reservation))).await
    }
}

/// Returns a response that holds no buffer while its stream is idle.
pub(in crate::rpc) fn without_idle_buffer<A: Message + 'static>(
    response: Response<ResponseStream<Outgoing<A>>>,
) -> Response<ResponseStream<A>> {
    let (metadata, messages, mut extensions) = response.into_parts();
    extensions.insert(OwnBody(Arc::new(Mutex::new(frame_stream(messages)))));
    Response::from_parts(metadata, stream::empty().boxed(), extensions)
}

pub(in crate::rpc) fn has_own_body(response: &http::Response<Body>) -> bool {
    response.extensions().get::<OwnBody>().is_some()
}

/// Replaces tonic's body if the response has its own.
pub(in crate::rpc) fn prepare_body(mut response: http::Response<Body>) -> http::Response<Body> {
    match take_frames(response.extensions_mut()) {
        None => response,
        Some(frames) => response.map(|_| with_trailers(frames)),
    }
}

fn take_frames(extensions: &mut http::Extensions) -> Option<Frames> {
    extensions.remove().map(|OwnBody(frames)| std::mem::replace(&mut *frames.lock(), stream::empty().boxed()))
}

/// Ends the body with the first error, or with OK.
fn with_trailers(frames: Frames) -> Body {
    let mut frames = Some(frames);
    Body::new(StreamBody::new(stream::poll_fn(move |context| {
        let Some(open) = &mut frames else { return Poll::Ready(None) };
        let frame = match ready!(open.poll_next_unpin(context)).unwrap_or_else(|| Err(Status::ok(""))) {
            Ok(data) => Frame::data(data),
            Err(status) => {
                frames = None;
                Frame::trailers(protocol::trailers(&status))
            }
        };
        Poll::Ready(Some(Ok::<_, Status>(frame)))
    })))
}

fn frame_stream<A: Message + 'static>(messages: ResponseStream<Outgoing<A>>) -> Frames {
    let mut framer = Framer { messages: messages.fuse(), encoded: None };
    stream::poll_fn(move |context| framer.poll_frame(context)).boxed()
}

struct Framer<A> {
    messages: stream::Fuse<ResponseStream<Outgoing<A>>>,
    /// These frames precede the remaining messages.
    encoded: Option<Frames>,
}

impl<A: Message> Framer<A> {
    fn poll_frame(&mut self, context: &mut Context<'_>) -> Poll<Option<Result<Bytes, Status>>> {
        let mut batch = BytesMut::new();
        while batch.is_empty() || (batch.len() < BATCH_BYTES && self.encoded.is_none()) {
            if let Some(frames) = &mut self.encoded {
                match ready!(frames.poll_next_unpin(context)) {
                    None => self.encoded = None,
                    frame => return Poll::Ready(frame),
                }
            }
            match self.messages.poll_next_unpin(context) {
                Poll::Ready(Some(Ok(Outgoing::Message(message)))) => append(&mut batch, message)?,
                Poll::Ready(Some(Ok(Outgoing::Encoded(frames)))) => self.encoded = Some(frames),
                Poll::Ready(Some(Err(status))) => self.encoded = Some(stream::iter([Err(status)]).boxed()),
                idle_or_ended if batch.is_empty() => return idle_or_ended.map(|_| None),
                _ => break,
            }
        }
        Poll::Ready(Some(Ok(batch.freeze())))
    }
}

fn append(batch: &mut BytesMut, message: impl Message) -> Result<(), Status> {
    let length = message.encoded_len();
    let prefix = length_prefix(length)?;
    batch.reserve(PREFIX_BYTES + length);
    batch.extend_from_slice(&prefix);
    message.encode_raw(batch);
    Ok(())
}

#[cfg(test)]
mod tests {
    use tonic::{Code, Streaming};
    use tonic_prost::ProstDecoder;

    use super::*;
    use crate::rpc::wire::framing::RESPONSE_BYTES_MAX;

    #[tokio::test]
    async fn large_responses_are_offloaded_up_to_the_limit() {
        for (size, is_offloaded) in [(1000, false), (SMALL_BYTES, true)] {
            let response = offload_if_large("x".repeat(size), None).unwrap();
            assert_eq!(response.extensions().get::<OwnBody>().is_some(), is_offloaded);
            assert_eq!(Outgoing::of_unary(response).into_message().await.unwrap(), "x".repeat(size));
        }
        assert_eq!(length_prefix(RESPONSE_BYTES_MAX + 1).unwrap_err().code(), Code::ResourceExhausted);
    }

    #[tokio::test]
    async fn tonic_decodes_a_framed_stream_and_its_status() {
        let sent = [0, 10, BATCH_BYTES, 3, SMALL_BYTES, 5].map(|size| "x".repeat(size));
        for error in [None, Some(status::no_leader())] {
            let messages = sent
                .clone()
                .map(|text| offload_if_large(text, None).map(Outgoing::of_unary))
                .into_iter()
                .chain(error.clone().map(Err));
            let body = with_trailers(frame_stream(stream::iter(messages).boxed()));
            let mut received = Streaming::<String>::new_response(
                ProstDecoder::default(),
                body,
                http::StatusCode::OK,
                None,
                None,
            );
            for message in &sent {
                assert_eq!(received.message().await.unwrap().as_ref(), Some(message));
            }
            let end = received.next().await.map(|end| end.unwrap_err().code());
            assert_eq!(end, error.map(|error| error.code()));
        }
    }
}
