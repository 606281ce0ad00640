//! Waits for a condition. A timeout reports the last observation.

use std::time::{Duration, Instant};

/// The timeout for anything that must happen. It is generous, because the machine may be busy.
pub const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

const PAUSE_MIN: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_millis(100);

/// Calls `check` until it returns a value. Panics with its last error after `timeout`.
///
/// The pause grows with the time spent so far, because some checks start a process.
pub async fn until<T>(what: &str, timeout: Duration, mut check: impl AsyncFnMut() -> Result<T, String>) -> T {
    let started = Instant::now();
    loop {
        let last = match tokio::time::timeout(timeout, check()).await {
            Ok(Ok(value)) => return value,
            Ok(Err(last)) => last,
            Err(_) => "the check did not return".to_owned(),
        };
        assert!(started.elapsed() < timeout, "waited {timeout:?} for {what}: {last}");
        tokio::time::sleep((started.elapsed() / 10).clamp(PAUSE_MIN, PAUSE_MAX)).await;
    }
}

/// Returns `Ok` if the condition holds, and otherwise the observation as an error.
pub fn holds(condition: bool, observed: impl std::fmt::Debug) -> Result<(), String> {
    if condition { Ok(()) } else { Err(format!("{observed:?}")) }
}
