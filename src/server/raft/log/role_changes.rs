//! Signals each change of the vote, the role, the leader or the membership.
//!
//! openraft's server metrics also change with every append, which would wake each task that waits for an election.

use openraft::async_runtime::watch::WatchReceiver;
use tokio::sync::watch;

use super::Raft;

/// It closes when openraft has exited.
pub(crate) type RoleChanges = watch::Receiver<()>;

pub(crate) async fn relay(raft: Raft, changes: watch::Sender<()>) {
    let mut metrics = raft.server_metrics();
    let mut last = None;
    loop {
        let mut current = metrics.borrow_and_update().clone();
        current.last_leader_contact = None;
        if last.replace(current) != last {
            changes.send_replace(());
        }
        if WatchReceiver::changed(&mut metrics).await.is_err() {
            return;
        }
    }
}
