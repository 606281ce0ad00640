//! Calls the standby service with retries.
//!
//! Calls stay on one member until it fails, because only a single member can order pipelined requests.

use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use kvorum_client::{Client, UnaryRequest};
use kvorum_proto::kvorumpb as pb;
use tokio::time::{Instant, sleep};

use super::LoadError;

const CALL_TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_TIMEOUT: Duration = Duration::from_secs(60);
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// A load balancer may choose a member for each request, so a miss does not show that the builder is gone.
const BUILDER_MISSES_MAX: usize = 60;

pub(super) struct Target {
    members: Vec<Client>,
    current: AtomicUsize,
}

impl Target {
    pub(super) fn new(client: &Client) -> Target {
        let client = client
            .clone()
            .patient(false)
            .with_call_timeout(CALL_TIMEOUT)
            .with_message_limits(usize::MAX, usize::MAX);
        Target { members: client.each().collect(), current: AtomicUsize::new(0) }
    }

    /// Returns a number that identifies the member that gets the next call.
    pub(super) fn position(&self) -> usize {
        self.current.load(Relaxed)
    }

    pub(super) fn endpoint_count(&self) -> usize {
        self.members.len()
    }

    /// Sends the next calls to the member after that one.
    pub(super) fn move_past(&self, position: usize) {
        self.current.store(position + 1, Relaxed);
    }

    pub(super) async fn status(&self) -> Result<pb::StandbyStatus, LoadError> {
        self.retry(&pb::StatusRequest {}).await
    }

    pub(super) async fn call<Q: UnaryRequest>(&self, request: &Q) -> Result<Q::Response, LoadError> {
        let result = self.retry(request).await;
        // A promotion can enable auth, which locks out an importer that has no credentials.
        if matches!(result, Err(LoadError::Denied(_))) && self.status().await?.phase() == pb::Phase::Promoted
        {
            return Err(LoadError::Promoted);
        }
        result
    }

    pub(super) async fn retry<Q: UnaryRequest>(&self, request: &Q) -> Result<Q::Response, LoadError> {
        let (deadline, mut was_denied) = (Instant::now() + RETRY_TIMEOUT, false);
        let needs_builder = [pb::BuildRequest::PATH, pb::AdoptRequest::PATH].contains(&Q::PATH);
        let mut misses = 0;
        loop {
            let index = self.current.load(Relaxed);
            let result =
                self.members[index % self.members.len()].call(request).await.map_err(LoadError::from);
            match result {
                _ if Instant::now() >= deadline => return result,
                Err(LoadError::Unavailable(_)) => {
                    self.current.fetch_max(index + 1, Relaxed);
                }
                Err(LoadError::OutOfOrder(_)) if needs_builder && misses < BUILDER_MISSES_MAX => {
                    self.current.fetch_max(index + 1, Relaxed);
                    misses += 1;
                    continue;
                }
                // The previous request in the pipeline is being retried.
                Err(LoadError::OutOfOrder(_)) if Q::PATH == pb::LoadRequest::PATH => {}
                // A request that was proposed just before auth was enabled names no user.
                Err(LoadError::Denied(_)) if !was_denied => was_denied = true,
                _ => return result,
            }
            sleep(RETRY_DELAY).await;
        }
    }
}
