//! Starts and stops a member's Raft. A member serves nothing until it has applied its known committed entries, and
//! every waiting request has failed by the time that it has stopped.

pub(crate) mod fetch;
pub(crate) mod options;
pub(crate) mod wiring;

use std::sync::{Arc, mpsc};

use self::options::{Start, openraft_config};
use self::wiring::{Callers, open};
use crate::error::StartError;
use crate::handle::{Handle, Parts};
use crate::host::{Host, Simulator};

/// Starts Raft on its own thread. Blocks until the newest checkpoint is restored and the log is applied up to the
/// stored commit index, so that the member never serves older data than before the restart.
///
/// # Errors
/// If the checkpoint or the log cannot be read, or the timing is invalid.
pub fn start(start: Start) -> Result<Handle, StartError> {
    let config = openraft_config(&start)?;
    let callers = Callers::on(Host::current());
    // The receiver waits for exactly one message, so sending cannot fail.
    let (report, result) = mpsc::channel();
    Host::spawn_thread("raft", move |built| match built {
        Ok((runtime, host)) => runtime.block_on(async {
            match open(start, config, host, &callers).await {
                Ok(handle) => {
                    let _ = report.send(Ok(handle.clone()));
                    close_when_stopped(&handle.parts).await;
                }
                Err(error) => drop(report.send(Err(error))),
            }
        }),
        Err(error) => drop(report.send(Err(StartError::Thread(error)))),
    })
    .map_err(StartError::Thread)?;
    result.recv().unwrap_or_else(|_| Err(StartError::Raft("the Raft thread exited".into())))
}

/// Like [`start`], but runs the member on the caller's runtime and on a simulated machine.
pub async fn start_simulated(start: Start, simulator: Arc<dyn Simulator>) -> Result<Handle, StartError> {
    let (config, host) = (openraft_config(&start)?, Host::simulated(simulator));
    let handle = open(start, config, host.clone(), &Callers::on(Some(host.clone()))).await?;
    let parts = Arc::clone(&handle.parts);
    host.spawn(async move { close_when_stopped(&parts).await });
    Ok(handle)
}

async fn close_when_stopped(parts: &Parts) {
    parts.tasks.stop.cancelled().await;
    parts.wal.stop_waiting_for_space();
    // An error means that openraft's task has already exited.
    let _ = parts.raft.shutdown().await;
    if let Err(error) = parts.monitor.commit_hint.sync().await {
        tracing::warn!(%error, "failed to save the commit index");
    }
    if let Err(error) = parts.wal.sync_watermark() {
        tracing::warn!(%error, "failed to record the end of the WAL");
    }
    parts.peers.close();
    parts.proposals.stop();
    parts.reads.stop();
    parts.applied.stop();
    parts.stopped.cancel();
}
