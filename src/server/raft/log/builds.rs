//! Cleans up after the builds of an import, and after unfinished snapshots.
//!
//! An entry that adopts a build is useless without its files. Each member therefore saves a checkpoint soon after it and
//! purges it, so that a member that comes later gets a snapshot, and does not count as caught up without the data.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use kvorum_proto::kvorumpb::PrepareRequest;
use kvorum_state::apply::{Command, State};
use kvorum_state::auth::{Identity, ROOT};
use kvorum_state::engine::Engine;
use kvorum_state::standby::{Request, Step};
use kvorum_storage::wal::Wal;
use openraft::async_runtime::watch::WatchReceiver;
use tokio::time::{Instant, sleep_until};

use super::Raft;
use crate::node::status::StatusCell;
use crate::pending::proposals::Proposals;
use crate::resources::engine::AsyncEngine;
use crate::timing::Timing;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) struct BuildCleanup {
    pub timing: Timing,
    pub raft: Raft,
    pub status: StatusCell,
    pub state: State,
    pub engine: AsyncEngine,
    pub wal: Wal,
    pub proposals: Arc<Proposals>,
}

impl BuildCleanup {
    /// Runs until the member stops.
    pub(crate) async fn run(self) {
        let (mut last_build, mut renewed_at) = (None, Instant::now());
        loop {
            sleep_until(self.engine.host.next_tick(POLL_INTERVAL)).await;
            if self.engine.has_pins()
                && let Err(error) = self.engine.run(Engine::release_pins).await
            {
                tracing::warn!(%error, "cannot delete files that are no longer needed");
            }
            let Some(import) = self.state.import() else { continue };
            if let Some(adopted) = import.adopted
                && self.purge(adopted.index - 1).await.is_err()
            {
                return;
            }
            if std::mem::replace(&mut last_build, import.build) != import.build
                || !self.status.get().is_leader()
            {
                renewed_at = Instant::now();
            }
            if let Some(build) = import.build.filter(|_| renewed_at.elapsed() >= self.timing.build_timeout())
            {
                tracing::warn!(build = build.id, "cancelling a build because its importer has stopped");
                renewed_at = Instant::now();
                let cancel = PrepareRequest {
                    session: import.session,
                    build: build.id,
                    cancel: true,
                    compact_revision: 0,
                };
                let command = Box::new(Command::Standby(Box::new(Step(Request::Prepare(cancel)))));
                let identity = Identity { user: ROOT.to_owned(), revision: u64::MAX };
                // A failure is retried after the same time.
                let _ = self.proposals.propose_internal(Command::AsUser { identity, command }).await;
            }
        }
    }

    /// Takes the next step towards a log without the entry at `index`. Fails if Raft has stopped.
    async fn purge(&self, index: u64) -> io::Result<()> {
        if self.wal.bounds().0.is_none_or(|first| first > index) {
            return Ok(());
        }
        let is_saved = self.raft.metrics().borrow_watched().snapshot.is_some_and(|last| last.index >= index);
        let trigger = self.raft.trigger();
        if is_saved { trigger.purge_log(index).await } else { trigger.snapshot().await }
            .map_err(io::Error::other)
    }
}
