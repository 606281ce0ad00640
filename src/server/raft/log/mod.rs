//! openraft's storage: the log on the WAL, the state machine and its checkpoints, and the tasks that free their space.
//!
//! A checkpoint is due after `--snapshot-count` entries. The state machine freezes a view of its state, `checkpoint`
//! writes it on another thread, and openraft then purges the log before it. The newest checkpoint and the log always
//! hold every committed entry that this member has stored.

pub(crate) mod builds;
pub(crate) mod checkpoint;
pub(crate) mod disk_reads;
mod placeholders;
pub(crate) mod reclaim;
pub(crate) mod replay;
pub(crate) mod retention;
pub(crate) mod role_changes;
pub(crate) mod state_machine;
pub(crate) mod store;
pub(crate) mod sync_gate;

use std::collections::BTreeSet;
use std::future::ready;
use std::io;
use std::sync::Arc;

use kvorum_core::types::MemberId;
use openraft::async_runtime::watch::WatchReceiver;

use self::checkpoint::Builder;
use self::state_machine::StateMachine;
use crate::types::{LogId, RaftTerm, TypeConfig, client_index};

/// The handle to openraft, which is cheap to clone.
pub(crate) type Raft = openraft::Raft<TypeConfig, StateMachine>;

/// Returns a builder for the state that is applied now. It waits for the entry that is being applied.
pub(crate) async fn current_state(raft: &Raft) -> io::Result<Builder> {
    let builder = raft.with_state_machine(|machine| Box::pin(ready(machine.builder(Arc::default()))));
    builder.await.map_err(io::Error::other)
}

/// Reads openraft's latest metrics.
pub(crate) trait RaftExt {
    /// Returns the last client index that this member knows to be committed.
    fn committed_index(&self) -> u64;

    fn last_log_id(&self) -> Option<LogId>;

    /// Returns the voters that Raft counts now. The applied member list can lag behind them.
    fn voters(&self) -> BTreeSet<MemberId>;

    /// Returns whether the term is still that of the first entry, which has no leader and so no leader lease.
    fn is_in_bootstrap_term(&self) -> bool;
}

impl RaftExt for Raft {
    fn committed_index(&self) -> u64 {
        client_index(self.data_metrics().borrow_watched().cluster_committed)
    }

    fn last_log_id(&self) -> Option<LogId> {
        self.data_metrics().borrow_watched().last_log
    }

    fn voters(&self) -> BTreeSet<MemberId> {
        self.metrics().borrow_watched().membership_config.voter_ids().collect()
    }

    fn is_in_bootstrap_term(&self) -> bool {
        self.metrics().borrow_watched().current_term == RaftTerm::default()
    }
}
