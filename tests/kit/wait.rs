//! Waits for a condition. A timeout reports the last observation.

use std::time::Duration;

use tokio::time::Instant;

/// The timeout for anything that must happen. It is generous, because the machine may be busy.
pub const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

const PAUSE_MIN: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_millis(100);

/// Calls `check` until it returns a value. Panics with its last error after `timeout`.
///
/// The pause grows with the time spent so far, because some checks start a process.
pub async fn until<T>(what: &str, timeout: Duration, check: impl AsyncFnMut() -> Result<T, String>) -> T {
    until_with_steps(what, timeout, || (), check).await
}

/// Like [`until`], for work of many steps. `timeout` starts again whenever `step` returns a value for the first time, so
/// work that is stuck or goes in circles still fails.
pub async fn until_with_steps<T, S: PartialEq>(
    what: &str,
    timeout: Duration,
    mut step: impl FnMut() -> S,
    mut check: impl AsyncFnMut() -> Result<T, String>,
) -> T {
    let started = Instant::now();
    let (mut steps, mut step_started) = (vec![step()], started);
    loop {
        let last = match tokio::time::timeout(timeout, check()).await {
            Ok(Ok(value)) => {
                report_if_close(what, step_started.elapsed(), timeout);
                return value;
            }
            Ok(Err(last)) => last,
            Err(_) => "the check did not return".to_owned(),
        };
        let current = step();
        if !steps.contains(&current) {
            report_if_close(what, step_started.elapsed(), timeout);
            steps.push(current);
            step_started = Instant::now();
        }
        assert!(step_started.elapsed() < timeout, "waited {timeout:?} for {what}: {last}");
        tokio::time::sleep((started.elapsed() / 10).clamp(PAUSE_MIN, PAUSE_MAX)).await;
    }
}

/// Reports a wait that would fail on a machine of half the speed. `run.sh` lists these lines after the run.
#[expect(clippy::print_stderr, reason = "the test runner captures it")]
pub(crate) fn report_if_close(what: &str, elapsed: Duration, timeout: Duration) {
    if elapsed > timeout / 2 {
        let thread = std::thread::current();
        let test = thread.name().unwrap_or("a test");
        eprintln!("Close to a timeout: {test} waited {elapsed:.1?} of {timeout:?} for {what}");
    }
}

/// Returns `Ok` if the condition holds, and otherwise the observation as an error.
pub fn holds(condition: bool, observed: impl std::fmt::Debug) -> Result<(), String> {
    if condition { Ok(()) } else { Err(format!("{observed:?}")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Waits for work that ends after five minutes, and begins a step every 25 seconds.
    async fn wait_for_work(distinct_steps: u64) -> u64 {
        let started = Instant::now();
        let seconds = || started.elapsed().as_secs();
        let step = || seconds() / 25 % distinct_steps;
        until_with_steps("the work", WAIT_TIMEOUT, step, async || holds(seconds() >= 300, "unfinished"))
            .await;
        seconds()
    }

    #[tokio::test(start_paused = true)]
    async fn each_new_step_has_its_own_timeout() {
        assert_eq!(wait_for_work(12).await, 300);
    }

    #[tokio::test(start_paused = true)]
    #[should_panic(expected = "waited 60s for the work")]
    async fn steps_that_repeat_time_out() {
        wait_for_work(2).await;
    }
}
