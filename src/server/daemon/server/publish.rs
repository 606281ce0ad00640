//! Publishes the cluster version.

use std::time::Duration;

use kvorum_core::types::CLUSTER_VERSION;
use kvorum_raft::Handle;
use kvorum_state::apply::{Command, State};

/// Pause after a proposal that did not get through; the cluster may have no leader yet.
const RETRY_AFTER: Duration = Duration::from_millis(500);

/// Whenever this member leads and no version is decided, decides it.
pub(super) async fn cluster_version(raft: Handle, state: State) {
    let mut status = raft.subscribe();
    loop {
        if state.cluster_version().is_some() {
            return;
        }
        if raft.status().is_leader() {
            let command = Command::SetClusterVersion(CLUSTER_VERSION.to_owned());
            if raft.propose(command).await.is_err() {
                tokio::time::sleep(RETRY_AFTER).await;
            }
        } else if status.changed().await.is_err() {
            return;
        }
    }
}
