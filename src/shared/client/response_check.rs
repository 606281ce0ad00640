//! Lets a caller decide whether it has the memory for a unary response, before that response is buffered.
//!
//! The first five bytes of a gRPC message give its length. If the check refuses that length, the call fails, which
//! resets its stream.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use hyper::body::{Body as HttpBody, Frame};
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::Channel;
use tonic::{Request, Response, Status};
use tower::ServiceExt;

use super::Client;
use super::erased::{AnyRequest, AnyResponse, ErasedCodec};

/// A flag byte, and the message's length.
const PREFIX_BYTES: usize = 5;

#[derive(Clone)]
pub(super) struct ResponseCheck(Arc<dyn Fn(usize) -> bool + Send + Sync>);

impl fmt::Debug for ResponseCheck {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ResponseCheck")
    }
}

impl Client {
    /// Calls `admit` with the length of each unary response that is within the message limit. If it returns false, the
    /// call fails with `ResourceExhausted`, although the server has run it.
    #[doc(hidden)]
    pub fn with_response_check(mut self, admit: impl Fn(usize) -> bool + Send + Sync + 'static) -> Client {
        self.response_check = Some(ResponseCheck(Arc::new(admit)));
        self
    }
}

impl ResponseCheck {
    /// Like [`Grpc::unary`], with the check.
    pub(super) async fn unary(
        &self,
        channel: Channel,
        bytes_max: usize,
        request: Request<AnyRequest>,
        path: PathAndQuery,
        codec: ErasedCodec,
    ) -> Result<Response<AnyResponse>, Status> {
        let check = self.clone();
        let wrap = move |response: http::Response<tonic::body::Body>| {
            response.map(|body| CheckedBody { body, check, bytes_max, prefix: Vec::new() })
        };
        let channel = ServiceExt::<http::Request<tonic::body::Body>>::map_response(channel, wrap);
        let mut grpc = Grpc::new(channel).max_decoding_message_size(bytes_max);
        grpc.ready().await.map_err(|error| Status::from_error(error.into()))?;
        grpc.unary(request, path, codec).await
    }
}

struct CheckedBody<B> {
    body: B,
    check: ResponseCheck,
    /// tonic refuses a longer message itself.
    bytes_max: usize,
    /// The part of the prefix that has arrived.
    prefix: Vec<u8>,
}

impl<B> CheckedBody<B> {
    /// Runs the check if `data` completes the prefix.
    fn inspect(&mut self, data: &[u8]) -> Result<(), Status> {
        let missing = PREFIX_BYTES - self.prefix.len();
        self.prefix.extend(data.iter().take(missing));
        if missing > 0
            && let [_, a, b, c, d] = self.prefix[..]
        {
            let length = u32::from_be_bytes([a, b, c, d]) as usize;
            if length <= self.bytes_max && !(self.check.0)(length) {
                return Err(Status::resource_exhausted(format!(
                    "the client has no memory for a response of {length} bytes now"
                )));
            }
        }
        Ok(())
    }
}

impl<B: HttpBody<Data = Bytes, Error = Status> + Unpin> HttpBody for CheckedBody<B> {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(context)).transpose()?;
        if let Some(data) = frame.as_ref().and_then(Frame::data_ref) {
            self.inspect(data)?;
        }
        Poll::Ready(frame.map(Ok))
    }
}

#[cfg(test)]
mod tests {
    use futures::stream;
    use http_body_util::{BodyExt, StreamBody};
    use tonic::Code;

    use super::*;

    #[tokio::test]
    async fn the_check_sees_the_length_however_the_message_is_split() {
        for (length, is_passed) in [(0, true), (300, true), (301, false), (400, false), (401, true)] {
            let message = [&[0][..], &u32::to_be_bytes(length), &vec![7; length as usize]].concat();
            for frame_bytes in [1, 2, 4, 5, 6, 1000] {
                let frames = message.chunks(frame_bytes).map(Bytes::copy_from_slice).map(Frame::data);
                let body = CheckedBody {
                    body: StreamBody::new(stream::iter(frames.map(Ok::<_, Status>))),
                    check: ResponseCheck(Arc::new(|length| length <= 300)),
                    bytes_max: 400,
                    prefix: Vec::new(),
                };
                let received = body.collect().await.map(|body| body.to_bytes().to_vec());
                let expected = if is_passed { Ok(message.clone()) } else { Err(Code::ResourceExhausted) };
                assert_eq!(received.map_err(|status| status.code()), expected, "{length} by {frame_bytes}");
            }
        }
    }
}
