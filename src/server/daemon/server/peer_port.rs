//! The peer port: members' own framed connections and HTTP share it, told apart by their first bytes.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwapOption;
use kvorum_raft::{Handle, PREFACE};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::oneshot;

use super::port::{Http, Pool, Stage, accept, serve_connection};

/// What the peer port serves: HTTP from the first moment (founding needs it), peers once Raft runs.
#[derive(Clone)]
pub(super) struct PeerPort {
    pub(super) stage: Stage,
    pub(super) http: Http,
    /// Empty while Raft does not run; peers that come then are turned away and dial again.
    pub(super) raft: Arc<ArcSwapOption<Handle>>,
    /// Limits the HTTP connections. Raft connections do not count.
    pub(super) pool: Pool,
    /// The limit for connections that have not sent their first bytes.
    pub(super) silent_max: usize,
    /// How long a connection may take to send its first bytes.
    pub(super) preface_timeout: Duration,
}

impl PeerPort {
    /// Accepts until the pool is drained. Any connection may be a peer's, so excess ones are closed instead
    /// of being left to block the backlog.
    pub(super) async fn serve(self, listener: TcpListener) {
        // Dropping a sender closes its connection, unless that has sent its first bytes.
        let mut silent = VecDeque::<oneshot::Sender<()>>::new();
        while let Some(stream) = self.pool.stop.run_until_cancelled(accept(&listener)).await {
            silent.retain(|sender| !sender.is_closed());
            if silent.len() >= self.silent_max {
                silent.pop_front();
            }
            let (sender, evicted) = oneshot::channel();
            silent.push_back(sender);
            self.pool.tracker.spawn(self.clone().serve_connection(stream, evicted));
            // Lets the evicted connection close, and the new one be read, before the next is accepted.
            tokio::task::yield_now().await;
        }
        self.stage.end();
    }

    async fn serve_connection(self, stream: TcpStream, evicted: oneshot::Receiver<()>) {
        let is_peer = tokio::select! {
            biased;
            is_peer = tokio::time::timeout(self.preface_timeout, is_peer(&stream)) => is_peer,
            _ = evicted => return,
        };
        match is_peer {
            Ok(true) => {
                if let Some(raft) = self.raft.load_full()
                    && let Err(error) = raft.serve_peer(stream).await
                {
                    tracing::warn!(%error, "failed to pass a peer connection to Raft");
                }
            }
            Ok(false) => match self.pool.permits.try_acquire() {
                Ok(_permit) => serve_connection(stream, self.stage, self.http).await,
                Err(_) => tracing::debug!("too many HTTP connections on the peer port"),
            },
            Err(_) => tracing::debug!("peer connection sent no data"),
        }
    }
}

/// Whether the connection begins with the members' preface. Waits for as many bytes as it takes to tell.
async fn is_peer(stream: &TcpStream) -> bool {
    let mut first = [0; PREFACE.len()];
    let mut seen = 0;
    loop {
        match stream.peek(&mut first).await {
            Ok(0) | Err(_) => return false,
            Ok(count) if first[..count] != PREFACE[..count] => return false,
            Ok(count) if count == PREFACE.len() => return true,
            // The preface came in pieces; peek answers at once, so wait a little for the rest.
            Ok(count) if count == seen => tokio::time::sleep(Duration::from_millis(1)).await,
            Ok(count) => seen = count,
        }
    }
}
