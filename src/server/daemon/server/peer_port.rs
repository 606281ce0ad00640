//! The peer port, which serves both Raft and HTTP. ALPN selects the protocol of a TLS connection, and the first
//! bytes select that of a plain one.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwapOption;
use http::{Response, StatusCode};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use kvorum_bootstrap::CERTIFICATE_REJECTED_HEADER;
use kvorum_raft::{Handle, PREFACE};
use kvorum_tls::{Protocol, Socket, Stream};

use super::handshake::{Handshakes, Slot};
use super::peer_san::SanVerifier;
use super::port::{Http, Pool, Stage, serve_connection};
use super::socket::Listener;
use crate::rpc::refusals::CloseCause;

/// How long a rejected peer has to send its request and read the reason.
const REJECTION_TIMEOUT: Duration = Duration::from_millis(500);

/// What the peer port serves: HTTP from the first moment (founding needs it), peers once Raft runs.
#[derive(Clone)]
pub(super) struct PeerPort {
    pub(super) stage: Stage,
    pub(super) http: Http,
    /// Empty while Raft does not run; peers that come then are turned away and dial again.
    pub(super) raft: Arc<ArcSwapOption<Handle>>,
    /// Limits the HTTP connections. Raft connections do not count.
    pub(super) pool: Pool,
    pub(super) handshakes: Arc<Handshakes>,
    /// None with `--peer-skip-client-san-verification`.
    pub(super) san_verifier: Option<Arc<SanVerifier>>,
}

enum Accepted {
    Raft(Stream),
    Http(Stream),
}

impl PeerPort {
    /// Accepts until the pool is drained. Any connection may be a peer's, so excess ones are closed instead
    /// of being left to block the backlog.
    pub(super) async fn serve(self, listener: Listener) {
        while let Some(socket) = self.pool.stop.run_until_cancelled(listener.accept()).await {
            let slot = self.handshakes.reserve(socket.remote_address().ok().flatten()).await;
            self.pool.tracker.spawn(self.clone().serve_connection(socket, slot));
            // Lets the new connection be read before the next is accepted.
            tokio::task::yield_now().await;
        }
        self.stage.end();
    }

    async fn serve_connection(self, socket: Socket, slot: Slot) {
        match self.handshakes.supervise(slot, self.handshake(socket)).await {
            Some(Accepted::Raft(stream)) => {
                if let Some(raft) = self.raft.load_full() {
                    raft.serve_peer_stream(stream);
                }
            }
            Some(Accepted::Http(stream)) => match self.pool.permits.clone().try_acquire_owned() {
                Ok(permit) => {
                    let slot = self.pool.slot(permit, stream.socket());
                    serve_connection(stream, slot, self.stage, self.http).await;
                }
                Err(_) => {
                    tracing::debug!(error = %CloseCause::PeerPortFull, "connection ended");
                    // Otherwise idle connections would also refuse the retry.
                    self.pool.clients.evict_one();
                }
            },
            None => {}
        }
    }

    async fn handshake(&self, socket: Socket) -> io::Result<Accepted> {
        let stream =
            self.handshakes.negotiate(socket, &[Protocol::Raft, Protocol::Http1, Protocol::Http2]).await?;
        if let Some(verifier) = &self.san_verifier
            && let Some(names) = stream.peer_names()
            && let Some(remote) = stream.socket().remote_address()?
            && let Err(error) = verifier.verify(names, remote.ip()).await
        {
            explain_rejection(stream, error.to_string()).await;
            return Err(error);
        }
        let is_raft = match &stream {
            Stream::Plain(socket) => has_raft_preface(socket).await,
            Stream::Tls(_) => stream.has_negotiated(Protocol::Raft),
        };
        Ok(if is_raft { Accepted::Raft(stream) } else { Accepted::Http(stream) })
    }
}

/// Responds to one HTTP request with the reason, so that the rejected member can report it. The TLS handshake has
/// already succeeded, so no alert can carry it. A member without a leader sends such requests to all its peers.
async fn explain_rejection(stream: Stream, reason: String) {
    if !stream.has_negotiated(Protocol::Http1) {
        return;
    }
    let respond = service_fn(|_| {
        let response = Response::builder()
            .status(StatusCode::FORBIDDEN)
            .header(CERTIFICATE_REJECTED_HEADER, "true")
            .body(reason.clone());
        std::future::ready(response)
    });
    let connection = http1::Builder::new().keep_alive(false).serve_connection(TokioIo::new(stream), respond);
    // The caller logs the rejection, whether or not the peer has read it.
    let _ = tokio::time::timeout(REJECTION_TIMEOUT, connection).await;
}

/// Waits for enough bytes to decide, and consumes none.
async fn has_raft_preface(socket: &Socket) -> bool {
    let mut first = [0; PREFACE.len()];
    let mut seen = 0;
    loop {
        match socket.peek(&mut first).await {
            Ok(0) | Err(_) => return false,
            Ok(count) if first[..count] != PREFACE[..count] => return false,
            Ok(count) if count == PREFACE.len() => return true,
            // The preface came in pieces; peek answers at once, so wait a little for the rest.
            Ok(count) if count == seen => tokio::time::sleep(Duration::from_millis(1)).await,
            Ok(count) => seen = count,
        }
    }
}
