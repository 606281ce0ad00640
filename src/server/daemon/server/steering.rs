//! Sends clients to other members while this member has stalled, or is drained before its removal.
//!
//! The connections close as they do after SIGTERM: each gets a GOAWAY and finishes its requests, and the gate ends its
//! watches. But the ports stay open and new connections are [held](super::hold), so probes and the operator still get
//! responses, and the member can serve again.

use std::convert::Infallible;
use std::time::Duration;

use futures::future::OptionFuture;
use kvorum_core::verdict::Cause;
use tokio::time::sleep_until;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::hold::Hold;
use super::member::Member;
use super::port::Stage;
use crate::rpc::DrainControl;

/// How long a stalled member holds a connection before its [offer](super::hold). The shortest usual TTL is 2 seconds.
const OFFER_DELAY: Duration = Duration::from_secs(1);

/// The stages of the client ports. Dropping this releases no connection, because the member is then about to stop.
struct ClientStages<'a> {
    stages: &'a [&'a Stage],
    /// Set while new connections are held.
    release: Option<CancellationToken>,
}

impl ClientStages<'_> {
    /// Returns the connections that are now closing.
    fn hold(&mut self, offer_after: Option<Duration>) -> Vec<TaskTracker> {
        let release = self.release.get_or_insert_default();
        self.stages.iter().map(|stage| stage.hold(Hold { release: release.clone(), offer_after })).collect()
    }

    fn set_held(&mut self, is_held: bool) {
        if is_held && self.release.is_none() {
            self.hold(Some(OFFER_DELAY));
        } else if !is_held && let Some(release) = self.release.take() {
            release.cancel();
            tracing::info!("serving clients again");
        }
    }
}

pub(super) async fn run(stages: &[&Stage], member: &Member, mut drain: DrainControl) -> Infallible {
    let mut stages = ClientStages { stages, release: None };
    let verdict = member.raft.verdict();
    let mut drained_until = None;
    loop {
        verdict.set(Cause::Drained, drained_until.is_some());
        let is_held = verdict.get().sends_clients_away();
        stages.set_held(is_held);
        tokio::select! {
            () = verdict.wait_for(|verdict| verdict.sends_clients_away() != is_held) => {}
            Some(()) = OptionFuture::from(drained_until.map(sleep_until)) => drained_until = None,
            Some(command) = drain.commands.recv() => {
                drained_until = command.deadline;
                let closing = drained_until.map(|_| {
                    tracing::info!("draining clients before this member is removed");
                    stages.hold(None)
                });
                // If the caller has gone, the drain ends at its deadline.
                let _ = command.closing.send(closing.unwrap_or_default());
            }
        }
    }
}
