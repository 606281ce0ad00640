//! Catches SIGINT and SIGTERM, so that a command can clean up before it exits.

use futures::future::OptionFuture;
use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::base::fail::Failure;

pub(crate) struct Interrupt {
    interrupt: Signal,
    terminate: Signal,
    hangup: Option<Signal>,
}

impl Interrupt {
    /// Starts catching the signals. From then on they no longer end the process.
    pub(crate) fn catch() -> Result<Interrupt, Failure> {
        Ok(Interrupt {
            interrupt: signal(SignalKind::interrupt())?,
            terminate: signal(SignalKind::terminate())?,
            hangup: None,
        })
    }

    /// Also catches the loss of the terminal, unless the process ignores that, as under `nohup`.
    pub(crate) fn with_hangup(self) -> Result<Interrupt, Failure> {
        let hangup = receives_hangup().then(|| signal(SignalKind::hangup())).transpose()?;
        Ok(Interrupt { hangup, ..self })
    }

    pub(crate) async fn wait(&mut self) {
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
            Some(_) = OptionFuture::from(self.hangup.as_mut().map(Signal::recv)) => {}
        }
    }

    /// Runs `work`, but drops it and fails if a signal arrives.
    pub(crate) async fn cancels<T>(
        &mut self,
        work: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        tokio::select! {
            result = work => result,
            () = self.wait() => Err(Failure::failed("context canceled")),
        }
    }
}

/// Returns whether the process is known not to ignore SIGHUP, which is the lowest bit of the mask.
#[cfg(target_os = "linux")]
fn receives_hangup() -> bool {
    let status = procfs::process::Process::myself().and_then(|process| process.status());
    status.is_ok_and(|status| status.sigign & 1 == 0)
}

#[cfg(not(target_os = "linux"))]
fn receives_hangup() -> bool {
    false
}
