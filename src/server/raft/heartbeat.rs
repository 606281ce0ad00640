//! A leader shows itself to the others as often as `--heartbeat-interval` says.

use std::sync::Arc;

use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;
use tokio::time::{MissedTickBehavior, interval};

use super::shared::Shared;

/// Whoever is the only member has nobody to show itself to.
pub(super) async fn run(shared: Arc<Shared>) {
    let Ok(raft) = shared.raft() else { return };
    let mut elections = raft.server_metrics();
    let mut tick = interval(shared.timing.heartbeat);
    tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        let leads_others = {
            let seen = elections.borrow_watched();
            let mut members = seen.membership_config.membership().nodes();
            seen.state == ServerState::Leader && members.any(|(id, _)| *id != shared.me)
        };
        let goes_on = if leads_others {
            tick.tick().await;
            raft.trigger().heartbeat().await.is_ok()
        } else {
            WatchReceiver::changed(&mut elections).await.is_ok()
        };
        if !goes_on {
            return;
        }
    }
}
