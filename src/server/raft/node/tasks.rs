//! Spawns a member's tasks on the Raft thread. No task outlives the member.

use tokio_util::sync::CancellationToken;

use crate::host::Host;

/// A group of tasks that stop together.
#[derive(Clone)]
pub(crate) struct Tasks {
    /// The Raft thread's runtime. All peer traffic runs there.
    pub host: Host,
    pub stop: CancellationToken,
}

impl Tasks {
    pub(crate) fn new(host: Host) -> Self {
        Self { host, stop: CancellationToken::new() }
    }

    /// Returns a group that stops with this one, and can also be stopped on its own.
    pub(crate) fn child(&self) -> Self {
        Self { host: self.host.clone(), stop: self.stop.child_token() }
    }

    /// Runs a task on the Raft thread until the group stops.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.spawn_on(&self.host, task);
    }

    /// Runs a task on the runtime of `host` until the group stops.
    pub(crate) fn spawn_on(&self, host: &Host, task: impl Future<Output = ()> + Send + 'static) {
        let stop = self.stop.clone();
        host.spawn(async move {
            tokio::select! {
                () = stop.cancelled() => {}
                () = task => {}
            }
        });
    }
}
