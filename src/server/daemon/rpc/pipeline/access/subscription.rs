//! Ends the watches that were admitted while auth was disabled, once it is enabled or required, or the cluster is
//! sealed or abandoned. Also ends those that were open when a snapshot changed the users or roles.

use std::future::pending;

use kvorum_state::apply::State;
use tokio::sync::watch;
use tonic::Status;

use super::{Access, Caller, Guarded};
use crate::rpc::wire::refusals::RefusalCause;
use crate::rpc::wire::status;

/// A stream's permission to keep sending. The default never ends.
#[derive(Clone, Default)]
pub(in crate::rpc) struct Subscription(Option<AuthGeneration>);

#[derive(Clone)]
struct AuthGeneration {
    state: State,
    generation: u64,
    was_auth_enabled: bool,
    generations: watch::Receiver<u64>,
}

impl Access {
    /// Must be called before the stream's first request is authorized.
    pub(in crate::rpc) fn subscribe<Q: Guarded>(&self, caller: &Caller) -> Subscription {
        Subscription((Q::SUBSCRIBES && !caller.has_service_role()).then(|| AuthGeneration {
            state: self.inner.state.clone(),
            generation: self.inner.state.auth_enforcement().generation(),
            was_auth_enabled: self.inner.state.auth().is_enabled(),
            generations: self.inner.generations.subscribe(),
        }))
    }
}

impl Subscription {
    /// Must be called after a response is built. It fails for every event that was applied after the stream
    /// had to end.
    pub(in crate::rpc) fn confirm(&self) -> Result<(), Status> {
        match &self.0 {
            Some(admitted) if admitted.state.auth_enforcement().generation() != admitted.generation => {
                Err(end_of_stream(&admitted.state, admitted.was_auth_enabled))
            }
            _ => Ok(()),
        }
    }

    /// Resolves within a second of the first failure of [`Self::confirm`], so that an idle stream ends too.
    pub(in crate::rpc) async fn ended(self) -> Status {
        if let Some(AuthGeneration { state, generation, was_auth_enabled, mut generations }) = self.0
            && generations.wait_for(|current| *current > generation).await.is_ok()
        {
            return end_of_stream(&state, was_auth_enabled);
        }
        pending().await
    }
}

fn end_of_stream(state: &State, was_auth_enabled: bool) -> Status {
    if state.is_abandoned() {
        status::abandoned()
    } else if was_auth_enabled {
        RefusalCause::StreamPredatesAuth
            .etcdserver("users or roles may have changed since the stream was opened; open a new one")
    } else {
        status::stream_predates_auth()
    }
}
