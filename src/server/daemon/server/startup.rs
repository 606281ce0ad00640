//! Starts the member, and starts it again after a failure that passes without a person: a full volume, or a damaged
//! checkpoint that a peer can replace.

use std::io;
use std::time::Duration;

use kvorum_bootstrap::Bootstrapper;
use kvorum_raft::CheckpointFetch;
use kvorum_state::engine::is_disk_full;
use kvorum_storage::wal;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::member::Member;
use super::run::Error;

const SPACE_RETRY: Duration = Duration::from_secs(5);
/// A damaged member reports state `starting` for this many election timeouts, because its peers may be starting too.
/// It then reports `safe`, and asks them this much less often.
const PATIENCE: u32 = 10;

/// Why a member did not start.
pub(super) struct StartFailure {
    pub(super) error: Error,
    /// Set if a peer's state can replace what is damaged.
    pub(super) fetch: Option<Box<CheckpointFetch>>,
}

impl<E: Into<Error>> From<E> for StartFailure {
    fn from(error: E) -> Self {
        Self { error: error.into(), fetch: None }
    }
}

pub(super) struct Startup<'a> {
    pub(super) founding: &'a Bootstrapper,
    pub(super) election: Duration,
    pub(super) stop: &'a CancellationToken,
}

impl Startup<'_> {
    /// Returns `None` if the server is stopped first. A member with unreadable data stays up and reports the cause.
    pub(super) async fn run<F>(&self, start: impl Fn() -> F) -> Result<Option<Member>, Error>
    where
        F: Future<Output = Result<Member, StartFailure>>,
    {
        let mut repaired: Option<String> = None;
        loop {
            let StartFailure { error, fetch } = match start().await {
                Ok(member) => {
                    repaired.inspect(|damage| member.raft.record_fetched_checkpoint(damage));
                    return Ok(Some(member));
                }
                Err(failure) => failure,
            };
            let reason = error.to_string();
            let waited = match &error {
                Error::Log(wal::Error::Io { source, .. }) if is_disk_full(source) => {
                    tracing::warn!(reason, "waiting for free space to start");
                    self.stop.run_until_cancelled(sleep(SPACE_RETRY)).await
                }
                _ if error.is_unreadable_data() => {
                    // A disk that damages each new copy must not cause transfers without end.
                    let fetch = fetch.filter(|_| repaired.replace(reason.clone()).is_none());
                    self.stop.run_until_cancelled(Box::pin(self.replace_checkpoint(fetch, &reason))).await
                }
                _ => return Err(error),
            };
            if waited.is_none() {
                return Ok(None);
            }
        }
    }

    /// Returns only when a peer's state has been stored.
    async fn replace_checkpoint(&self, fetch: Option<Box<CheckpointFetch>>, damage: &str) {
        let Some(fetch) = fetch else { return self.founding.stay_out(damage).await };
        tracing::warn!(kind = "checkpoint", damage, "found damaged data");
        let deadline = Instant::now() + PATIENCE * self.election;
        let error = loop {
            match fetch.run().await {
                Ok(()) => return,
                Err(error) if error.kind() == io::ErrorKind::NotFound || Instant::now() >= deadline => {
                    break error;
                }
                Err(_) => sleep(self.election).await,
            }
        };
        tracing::warn!(%error, "cannot fetch the state from a peer");
        let retry = async {
            sleep(PATIENCE * self.election).await;
            while let Err(error) = fetch.run().await {
                tracing::debug!(%error, "still cannot fetch the state from a peer");
                sleep(PATIENCE * self.election).await;
            }
        };
        tokio::select! {
            () = self.founding.stay_out(damage) => {}
            () = retry => self.founding.resume_start(),
        }
    }
}
