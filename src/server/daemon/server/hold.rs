//! Holds back the HTTP/2 handshake of a member that has not caught up, has stalled, or is drained.
//!
//! grpc-go and the other official gRPC clients use a connection only after the server's SETTINGS frame. Without
//! it they send their calls to other endpoints, as they do while etcd starts. Kvorum's own client sends its first
//! request at once. That ends the hold, so the operator and kvorumctl can still get the member's status or a
//! snapshot. The hold only steers clients; `rpc::pipeline::admission` decides what is served.
//!
//! A client that knows no other member would lose its leases while it is held. A stalled member therefore makes an
//! *offer* after a while: it completes the handshake, and sends a GOAWAY a moment later. A keep-alive stream that was
//! waiting stays open. Every other call is refused in a way that its client retries, on another member if it can.

use std::io;
use std::time::Duration;

use axum::body::Body;
use bytes::BytesMut;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio_util::sync::CancellationToken;

use super::authority::{FrameHeader, HEADERS, PREFACE};
use crate::rpc::refusals;

/// A client that only waits sends far less.
const HELD_BYTES_MAX: usize = 4096;

/// How long a client may use an offered connection.
pub(super) const OFFER_TIME: Duration = Duration::from_millis(50);
pub(super) const KEEP_ALIVE_PATH: &str = "/etcdserverpb.Lease/LeaseKeepAlive";

/// How new HTTP/2 connections are held.
#[derive(Clone)]
pub(super) struct Hold {
    pub(super) release: CancellationToken,
    /// `None` if the member could not renew a lease, or is about to leave.
    pub(super) offer_after: Option<Duration>,
}

/// Refuses a call on an offered connection. It waits for the GOAWAY, so that the retry takes another connection.
pub(super) async fn refuse(request: http::Request<Body>) -> Result<http::Response<Body>, h2::Error> {
    tokio::time::sleep(2 * OFFER_TIME).await;
    // gRPC retries a refused stream once. etcd's Go client retries even a write until its deadline.
    let path = request.uri().path();
    let is_long_read = path.ends_with("/RangeStream") || path.ends_with("/Snapshot");
    if refusals::is_go_client(request.headers()) && !is_long_read {
        return Ok(refusals::retry_elsewhere());
    }
    Err(h2::Reason::REFUSED_STREAM.into())
}

/// Reads until the client sends a request or `ready` is cancelled. It can be cancelled without a loss.
pub(super) async fn wait_for_request(
    stream: &mut (impl AsyncRead + Unpin),
    received: &mut BytesMut,
    ready: &CancellationToken,
) -> io::Result<()> {
    received.reserve(HELD_BYTES_MAX);
    while received.len() < HELD_BYTES_MAX && !has_request(received) {
        match ready.run_until_cancelled(stream.read_buf(received)).await.transpose()? {
            None => break,
            Some(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
            Some(_) => {}
        }
    }
    Ok(())
}

/// Returns whether the first bytes of a connection are HTTP/1, or include the start of an HTTP/2 request.
fn has_request(received: &[u8]) -> bool {
    let Some(mut frames) = received.strip_prefix(PREFACE) else { return !PREFACE.starts_with(received) };
    while let Some(header) = FrameHeader::parse(frames) {
        if header.kind == HEADERS {
            return true;
        }
        frames = frames.get(header.frame_bytes()..).unwrap_or_default();
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_request_ends_the_hold() {
        let settings = b"\0\0\x06\x04\0\0\0\0\0\0\x04\0\x01\0\0";
        let headers = b"\0\0\x20\x01\x04\0\0\0\x01";
        let sent = [PREFACE, settings, headers].concat();
        assert_eq!((0..=sent.len()).find(|end| has_request(&sent[..*end])), Some(sent.len()));
        assert!(has_request(b"GET") && has_request(b"PO"));
    }
}
