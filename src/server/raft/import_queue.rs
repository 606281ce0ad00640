//! Proposes the steps of an import. Concurrent Loads enter the log in order, without waiting for each other's commit.

use kvorum_state::apply::Command;
use kvorum_state::standby::Import;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::codec::{self, Packing};
use crate::error::Error;
use crate::handle::Handle;
use crate::pending::proposals::Proposed;

/// Applying a staged step takes about this many times its size in memory.
pub(crate) const STAGED_COPIES: u64 = 4;
/// The step may consist of deletes. These estimate the size of one with a short key, as sent and while applied.
const DELETE_ENCODED_BYTES: u64 = 24;
const DELETE_MEMORY_BYTES: u64 = 512;

/// Proposes import steps through one member.
pub struct ImportQueue {
    handle: Handle,
    /// The session and end offset of the last Load that was queued.
    queued: watch::Sender<(u64, u64)>,
}

impl ImportQueue {
    pub fn new(handle: Handle) -> Self {
        Self { handle, queued: watch::Sender::default() }
    }

    /// Like [`Handle::propose`], but the caller limits the command's size.
    pub async fn propose(&self, command: Command) -> Result<Proposed, Error> {
        let parts = &self.handle.parts;
        let load = match command.without_identity() {
            Command::Standby(step) => step.load_range(),
            _ => None,
        };
        if let Some((session, records)) = &load {
            // If the previous Load never comes, the state machine rejects this one.
            let _ = timeout(parts.timing.election, self.wait_for_turn(*session, records.start)).await;
        }
        let permit = parts.admission.admit(&command).await?;
        let response = parts.proposals.enqueue(
            command,
            codec::ENVELOPE_BYTES_MAX,
            Packing::choose(&parts.state),
            Some(Box::new(permit)),
        )?;
        if let Some((session, records)) = load {
            self.queued.send_replace((session, records.end));
        }
        response.await.unwrap_or(Err(Error::Stopped))
    }

    /// Returns whether a staged step of this size fits the memory limit. One that does not would kill every member,
    /// and again at each replay of the WAL.
    pub fn can_stage(&self, bytes: u64) -> bool {
        let index = self.handle.parts.admission.limiter.index_memory();
        let deletes = (bytes / DELETE_ENCODED_BYTES).min(self.handle.parts.state.store().key_count());
        let needed = bytes.saturating_mul(STAGED_COPIES).saturating_add(deletes * DELETE_MEMORY_BYTES);
        needed <= index.available.saturating_sub(index.bytes)
    }

    /// Waits until the records before `offset` are queued here or applied.
    async fn wait_for_turn(&self, session: u64, offset: u64) {
        let parts = &self.handle.parts;
        let (mut queued, mut status) = (self.queued.subscribe(), parts.status.subscribe());
        let is_applied = |import: Import| (import.session, import.loaded_records) >= (session, offset);
        // The status includes the applied index.
        tokio::select! {
            _ = queued.wait_for(|queued| *queued == (session, offset)) => {}
            _ = status.wait_for(|_| offset == 0 || parts.state.import().is_some_and(is_applied)) => {}
        }
    }
}
