//! Decides whether to repeat a request to an object store.
//!
//! | Failure | Repeated |
//! |---|---|
//! | No progress for one timeout | Twice |
//! | A connection error, throttling or a server error | For one timeout, not counting stalls |
//! | Anything else | Never |
//!
//! So a request to an unreachable store fails after one timeout, and one to a silent store after three.

use std::time::Duration;

use http::StatusCode;

const STALL_RETRIES: u32 = 2;
const DELAY_MIN: Duration = Duration::from_millis(100);
pub(super) const DELAY_MAX: Duration = Duration::from_secs(2);

/// The error codes with which S3 and STS report a transient failure as a 400.
pub(super) const TRANSIENT_CODES: [&str; 5] =
    ["RequestTimeout", "IncompleteBody", "BadDigest", "Throttling", "IDPCommunicationError"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Failure {
    Stall,
    Transient,
    Permanent,
}

/// The retries that one request has left.
pub(super) struct Budget {
    timeout: Duration,
    stalls: u32,
    delay: Duration,
}

impl Budget {
    pub(super) fn new(timeout: Duration) -> Budget {
        Budget { timeout, stalls: 0, delay: DELAY_MIN }
    }

    /// Returns the delay before the next attempt, if there is one. `elapsed` counts from the first attempt.
    pub(super) fn next_delay(&mut self, failure: Failure, elapsed: Duration) -> Option<Duration> {
        let may_retry = match failure {
            Failure::Stall => {
                self.stalls += 1;
                self.stalls <= STALL_RETRIES
            }
            // A slow upload may fail for the first time after the timeout.
            Failure::Transient => {
                self.delay == DELAY_MIN || elapsed < self.timeout.saturating_mul(self.stalls + 1)
            }
            Failure::Permanent => false,
        };
        let delay = self.delay;
        self.delay = (2 * delay).min(DELAY_MAX);
        may_retry.then_some(delay)
    }
}

pub(super) fn is_transient_response(status: StatusCode, body: &str) -> bool {
    match status {
        StatusCode::REQUEST_TIMEOUT | StatusCode::TOO_MANY_REQUESTS => true,
        StatusCode::BAD_REQUEST => TRANSIENT_CODES.iter().any(|code| body.contains(code)),
        StatusCode::NOT_IMPLEMENTED | StatusCode::INSUFFICIENT_STORAGE => false,
        _ => status.is_server_error(),
    }
}

#[cfg(test)]
mod tests {
    use super::Failure::{Permanent, Stall, Transient};
    use super::*;

    #[test]
    fn stalls_do_not_use_up_the_budget_of_other_failures() {
        // Each failure has its time in seconds. Only the last is final.
        for failures in [
            &[(Permanent, 0)][..],
            &[(Transient, 0), (Transient, 29), (Transient, 30)],
            &[(Transient, 100), (Transient, 200)],
            &[(Stall, 30), (Stall, 60), (Stall, 90)],
            &[(Transient, 29), (Stall, 59), (Stall, 89), (Transient, 89), (Transient, 90)],
        ] {
            let mut budget = Budget::new(Duration::from_secs(30));
            let is_final = |&(failure, at)| budget.next_delay(failure, Duration::from_secs(at)).is_none();
            assert_eq!(failures.iter().position(is_final), Some(failures.len() - 1), "{failures:?}");
        }
    }

    #[test]
    fn only_responses_that_can_change_are_transient() {
        let is_transient = |(code, body)| is_transient_response(StatusCode::from_u16(code).unwrap(), body);
        let transient = [(400, "<Code>RequestTimeout</Code>"), (408, ""), (429, ""), (500, ""), (503, "")];
        let permanent = [(400, "<Code>InvalidRequest</Code>"), (403, ""), (404, ""), (501, ""), (507, "")];
        assert_eq!(transient.map(is_transient), [true; 5]);
        assert_eq!(permanent.map(is_transient), [false; 5]);
    }
}
