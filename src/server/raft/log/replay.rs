//! Applies the committed log on top of the checkpoint at startup.
//!
//! openraft would do this itself, but it reads 64 entries at a time, which can take more than the memory limit.

use std::io;

use futures::TryStreamExt;
use openraft::storage::{RaftLogStorage, RaftStateMachine};
use openraft::{LogIdOptionExt, RaftLogReader};

use super::state_machine::StateMachine;
use super::store::LogStore;

pub(crate) async fn replay(log: &mut LogStore, state_machine: &mut StateMachine) -> io::Result<()> {
    let range = state_machine.last().next_index()..log.read_committed().await?.next_index();
    if range.is_empty() {
        return Ok(());
    }
    let entries = log.entries_stream(range).await.map_ok(|entry| (entry, None));
    state_machine.apply(Box::pin(entries)).await
}
