//! The two exceptions to tonic's encoding of responses. A response selects one with an extension.
//!
//! - A large unary response is encoded on the blocking pool, so that it does not stall the API thread.
//! - A watch stream is framed here. tonic keeps a stream's buffer at the size of its largest message until the
//!   stream ends, and a member may have thousands of watch streams that stay open for days.

use std::sync::Arc;
use std::task::Poll;

use bytes::{BufMut, BytesMut};
use futures::{StreamExt, stream};
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use parking_lot::Mutex;
use prost::Message;
use tokio::sync::OwnedSemaphorePermit;
use tonic::body::Body;
use tonic::{Response, Status};

use super::dispatch::ResponseStream;
use super::protocol::{self, PREFIX_BYTES};
use super::status;

/// The size limit for a response, as in etcd.
pub(super) const RESPONSE_BYTES_MAX: usize = i32::MAX as usize;
const LARGE_RESPONSE_BYTES: usize = 256 * 1024;
/// Messages that are ready together are sent in batches of about this size.
const BATCH_BYTES: usize = 16 * 1024;

/// An extension must be `Clone` and `Sync`, hence the wrappers.
#[derive(Clone)]
enum Encoding {
    Blocking(Option<Arc<OwnedSemaphorePermit>>),
    Framed(Arc<Mutex<Body>>),
}

/// Returns a response that is encoded on the blocking pool if it is large. `permit` is held until then.
pub(super) fn offload_if_large<A: Message>(
    message: A,
    permit: Option<OwnedSemaphorePermit>,
) -> Result<Response<A>, Status> {
    let length = check_length(message.encoded_len())?;
    let mut response = Response::new(message);
    if length > LARGE_RESPONSE_BYTES {
        response.extensions_mut().insert(Encoding::Blocking(permit.map(Arc::new)));
    }
    Ok(response)
}

/// Returns a response that holds no buffer while its stream is idle.
pub(super) fn without_idle_buffer<A: Message + 'static>(
    response: Response<ResponseStream<A>>,
) -> Response<ResponseStream<A>> {
    if std::env::var_os("KVORUM_TONIC_ONLY").is_some() {
        return response;
    }
    let (metadata, messages, mut extensions) = response.into_parts();
    extensions.insert(Encoding::Framed(Arc::new(Mutex::new(frame_stream(messages)))));
    Response::from_parts(metadata, stream::empty().boxed(), extensions)
}

/// Applies the encoding that a response has selected.
pub(super) async fn prepare_body(mut response: http::Response<Body>) -> http::Response<Body> {
    match response.extensions_mut().remove() {
        None => response,
        Some(Encoding::Framed(body)) => response.map(|_| std::mem::take(&mut *body.lock())),
        Some(Encoding::Blocking(permit)) => {
            // tonic encodes the message when the body is first polled.
            let body = std::mem::take(response.body_mut());
            let encoded = tokio::task::spawn_blocking(move || {
                let _permit = permit;
                futures::executor::block_on(body.collect())
            });
            match encoded.await.unwrap_or_else(|_| Err(status::broken("encoding the response"))) {
                Ok(body) => response.map(|_| Body::new(body)),
                Err(status) => status.into_http(),
            }
        }
    }
}

fn check_length(length: usize) -> Result<usize, Status> {
    if length > RESPONSE_BYTES_MAX { Err(status::too_large(length, RESPONSE_BYTES_MAX)) } else { Ok(length) }
}

fn frame_stream<A: Message + 'static>(messages: ResponseStream<A>) -> Body {
    let (mut messages, mut trailers) = (Some(messages), None);
    Body::new(StreamBody::new(stream::poll_fn(move |context| {
        let mut batch = BytesMut::new();
        while batch.len() < BATCH_BYTES
            && let Some(open) = &mut messages
        {
            let next = match open.poll_next_unpin(context) {
                Poll::Pending if batch.is_empty() => return Poll::Pending,
                Poll::Pending => break,
                Poll::Ready(next) => next.unwrap_or_else(|| Err(Status::ok(""))),
            };
            if let Err(status) = next.and_then(|message| append(&mut batch, &message)) {
                (messages, trailers) = (None, Some(Frame::trailers(protocol::trailers(&status))));
            }
        }
        let frame = if batch.is_empty() { trailers.take() } else { Some(Frame::data(batch.freeze())) };
        Poll::Ready(frame.map(Ok::<_, Status>))
    })))
}

fn append(batch: &mut BytesMut, message: &impl Message) -> Result<(), Status> {
    let length = check_length(message.encoded_len())?;
    batch.reserve(PREFIX_BYTES + length);
    batch.put_u8(0);
    batch.put_u32(length as u32);
    message.encode_raw(batch);
    Ok(())
}

#[cfg(test)]
mod tests {
    use tonic::{Code, Streaming};
    use tonic_prost::ProstDecoder;

    use super::*;

    #[test]
    fn large_responses_are_offloaded_up_to_the_limit() {
        for (size, is_offloaded) in [(1000, false), (LARGE_RESPONSE_BYTES, true)] {
            let response = offload_if_large("x".repeat(size), None).unwrap();
            assert_eq!(response.extensions().get::<Encoding>().is_some(), is_offloaded);
        }
        assert_eq!(check_length(RESPONSE_BYTES_MAX + 1).unwrap_err().code(), Code::ResourceExhausted);
    }

    #[tokio::test]
    async fn tonic_decodes_a_framed_stream_and_its_status() {
        let sent = [0, 10, BATCH_BYTES, 3].map(|size| "x".repeat(size));
        for error in [None, Some(status::no_leader())] {
            let messages = sent.clone().map(Ok).into_iter().chain(error.clone().map(Err));
            let body = frame_stream(stream::iter(messages).boxed());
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
