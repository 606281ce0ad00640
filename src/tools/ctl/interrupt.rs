//! Catches SIGINT and SIGTERM, so that a command can clean up before it exits.

use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::fail::Failure;

pub(super) struct Interrupt {
    interrupt: Signal,
    terminate: Signal,
}

impl Interrupt {
    /// Starts catching the signals. From then on they no longer end the process.
    pub(super) fn catch() -> Result<Interrupt, Failure> {
        Ok(Interrupt {
            interrupt: signal(SignalKind::interrupt())?,
            terminate: signal(SignalKind::terminate())?,
        })
    }

    pub(super) async fn wait(&mut self) {
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
        }
    }

    /// Runs `work`, but drops it and fails if a signal arrives.
    pub(super) async fn cancels<T>(
        &mut self,
        work: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        tokio::select! {
            result = work => result,
            () = self.wait() => Err(Failure::failed("context canceled")),
        }
    }
}
