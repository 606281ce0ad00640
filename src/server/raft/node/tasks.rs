//! Spawns a member's tasks on the Raft thread. No task outlives the member.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;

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
            let mut stopped = pin!(stop.cancelled());
            let mut task = pin!(task);
            let mut is_registered = false;
            // A task keeps its waker, so the token need not be polled at each wake-up.
            poll_fn(|context| {
                let is_stopped = match std::mem::replace(&mut is_registered, true) {
                    true => stop.is_cancelled(),
                    false => stopped.as_mut().poll(context).is_ready(),
                };
                if is_stopped { Poll::Ready(()) } else { task.as_mut().poll(context) }
            })
            .await;
        });
    }
}
