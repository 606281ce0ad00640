//! Bounded waiting: for a condition, for a whole benchmark, or until a signal arrives.

use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, bail};
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{sleep, timeout};

/// The limit for anything that does not depend on the amount of data.
pub(crate) const SHORT_TIMEOUT: Duration = Duration::from_secs(60);
/// The limit for anything that does.
pub(crate) const OPERATION_TIMEOUT: Duration = Duration::from_mins(60);
/// An added pause between attempts, so that they cost the servers little of the CPU time that is measured.
pub(crate) const RETRY_PAUSE: Duration = Duration::from_millis(40);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Repeats `attempt` until it succeeds. After `limit`, fails with its last error.
pub(crate) async fn until<T>(
    what: &str,
    limit: Duration,
    mut attempt: impl AsyncFnMut() -> Result<T>,
) -> Result<T> {
    let start = Instant::now();
    loop {
        match within(limit, attempt()).await {
            Ok(value) => return Ok(value),
            Err(error) if start.elapsed() >= limit => bail!("waited {limit:?} for {what}: {error:#}"),
            Err(_) => sleep(POLL_INTERVAL).await,
        }
    }
}

pub(crate) async fn within<T>(limit: Duration, work: impl Future<Output = Result<T>>) -> Result<T> {
    timeout(limit, work).await.map_err(|_| anyhow!("timed out after {limit:.0?}"))?
}

/// Runs `work`, but drops it on SIGINT or SIGTERM. That kills its members and deletes their data.
pub(crate) async fn unless_interrupted<T>(work: impl Future<Output = T>) -> Result<T> {
    let (mut interrupt, mut terminate) = (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
    tokio::select! {
        value = work => return Ok(value),
        _ = interrupt.recv() => {}
        _ = terminate.recv() => {}
    }
    bail!("interrupted")
}
