//! What the lifecycle needs from a real or a simulated process.

use std::convert::Infallible;
use std::sync::Arc;

use kvorum_raft::{self as raft, Handle, Timing};
use kvorum_state::apply::State;
use kvorum_state::watch::Hub;

use super::exit::Error;
use super::phase::{Holds, Phase};
use crate::bootstrapper::Unidentified;
use crate::directory::identity::Identity;
use crate::status::refusal::Refusal;

/// The settings that the lifecycle itself uses.
pub struct Options {
    pub name: String,
    pub client_urls: Vec<String>,
    /// The peers to ask if no readable checkpoint lists any.
    pub initial_peer_urls: Vec<String>,
    pub timing: Timing,
    pub holds: Holds,
    /// Runs Raft on a simulated machine instead of its own thread.
    pub simulator: Option<Arc<dyn raft::Simulator>>,
}

/// A member whose Raft runs.
#[derive(Clone)]
pub struct Started {
    pub identity: Identity,
    pub raft: Handle,
    pub state: State,
    pub hub: Hub,
}

/// The effects of the lifecycle. They decide nothing, and are listed in the order of their use.
#[expect(async_fn_in_trait, reason = "simulated processes are not `Send`")]
pub trait Process {
    /// What serves the clients and the peers while Raft runs.
    type Server;

    /// Observes each transition.
    fn enter(&self, phase: &Phase);

    async fn stop_requested(&self);

    /// # Errors
    /// The outer error is one of the data directory itself.
    async fn identify(&self) -> Result<Result<Identity, Unidentified>, Error>;

    /// Opens the WAL and the checkpoints. It is called again after a failed start.
    ///
    /// # Errors
    /// Fails if they cannot be read.
    async fn open(&self, identity: &Identity) -> Result<(raft::Start, Hub), Error>;

    /// Passes the peers' connections to Raft, and reports the running member's state.
    ///
    /// # Errors
    /// Fails if the member must not start with this data.
    async fn go_live(&self, member: &Started) -> Result<Self::Server, Error>;

    /// Admits clients, and does the background work.
    async fn serve(&self, server: &Self::Server) -> Infallible;

    /// Resolves with the reason if the member's data differs from that of the majority.
    async fn find_corruption(&self, _server: &Self::Server) -> String {
        std::future::pending().await
    }

    /// Ends the streams, and waits for the requests in flight.
    async fn drain_clients(&self, _server: &Self::Server) {}

    /// Ends the streams, and refuses new calls.
    fn refuse_clients(&self, _server: &Self::Server) {}

    /// Makes the refusal durable.
    ///
    /// # Errors
    /// Fails if it cannot be written.
    async fn mark(&self, refusal: &Refusal) -> Result<(), Error>;

    /// Reverses [`Self::go_live`].
    fn go_back(&self);

    /// Shows the refusal to the user. `None` shows that the member is starting again.
    async fn report(&self, refusal: Option<&Refusal>);
}
