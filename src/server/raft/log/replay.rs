//! Applies the committed log on top of the checkpoint at startup.
//!
//! openraft would do this itself, but it reads 64 entries at a time, which can take more than the memory limit.
//!
//! The replay ends early at an entry that must wait for a repair or for free space. Both need the member to run, and it
//! applies the rest when the leader reports it as committed.

use std::io;

use futures::TryStreamExt;
use openraft::storage::{RaftLogStorage, RaftStateMachine};
use openraft::{LogIdOptionExt, RaftLogReader};

use super::state_machine::StateMachine;
use super::store::LogStore;

pub(crate) async fn replay(log: &mut LogStore, state_machine: &mut StateMachine) -> io::Result<()> {
    let range = state_machine.last().next_index()..log.read_committed().await?.next_index();
    let mut result = Ok(());
    if !range.is_empty() {
        let entries = log.entries_stream(range).await.map_ok(|entry| (entry, None));
        result = state_machine.apply(Box::pin(entries)).await;
    }
    state_machine.end_replay();
    log.load_incarnations(state_machine.last().next_index()).await?;
    match result {
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
            tracing::warn!(%error, "starting before the whole committed log is applied");
            log.forget_commits_after(state_machine.last());
            Ok(())
        }
        result => result,
    }
}
