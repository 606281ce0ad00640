//! Holds back the HTTP/2 handshake of a member that has not caught up, has stalled, or is drained.
//!
//! grpc-go and the other official gRPC clients use a connection only after the server's SETTINGS frame. Without
//! it they send their calls to other endpoints, as they do while etcd starts. Kvorum's own client sends its first
//! request at once. That ends the hold, so the operator and kvorumctl can still get the member's status or a
//! snapshot. The hold only steers clients; `rpc::admission` decides what is served.

use std::io;

use bytes::{Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio_util::sync::CancellationToken;

use super::authority::{FrameHeader, HEADERS, PREFACE};

/// A client that only waits sends far less.
const HELD_BYTES_MAX: usize = 4096;

/// Reads until the client sends a request or `ready` is cancelled. Returns the bytes that it has read.
pub(super) async fn wait_for_request(
    stream: &mut (impl AsyncRead + Unpin),
    ready: &CancellationToken,
) -> io::Result<Bytes> {
    let mut received = BytesMut::with_capacity(HELD_BYTES_MAX);
    while received.len() < HELD_BYTES_MAX && !has_request(&received) {
        match ready.run_until_cancelled(stream.read_buf(&mut received)).await.transpose()? {
            None => break,
            Some(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
            Some(_) => {}
        }
    }
    Ok(received.freeze())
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
