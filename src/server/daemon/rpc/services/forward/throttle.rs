//! Slows clients' writes while `return` waits for a source that does not catch up.
//!
//! The follower writes one revision after another, so it is slower than concurrent clients can be. Each member
//! compares its own progress with the source's, and delays writes until the source advances twice as fast, or is about
//! to catch up.

use std::convert::Infallible;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use kvorum_state::standby::Mode;
use tokio::time::sleep;

use super::Forwarder;

const SAMPLE_INTERVAL: Duration = Duration::from_millis(250);
const DELAY_MILLIS_MIN: u64 = 4;
/// Well below the timeouts of clients.
const DELAY_MILLIS_MAX: u64 = 512;
/// A source that catches up within this many samples needs no slower clients.
const CATCH_UP_SAMPLES: i64 = 20;

#[derive(Default)]
pub(super) struct Throttle {
    delay_millis: AtomicU64,
}

impl Throttle {
    pub(super) fn delay(&self, mode: Mode) -> Option<Duration> {
        let millis = self.delay_millis.load(Ordering::Relaxed);
        (mode == Mode::Draining && millis > 0).then(|| Duration::from_millis(millis))
    }
}

/// The revisions of both clusters at one time.
#[derive(Clone, Copy)]
struct Sample {
    source: i64,
    own: i64,
}

pub(super) async fn adjust(forwarder: &Forwarder) -> Infallible {
    let (mut previous, mut delay) = (None, 0);
    loop {
        sleep(SAMPLE_INTERVAL).await;
        let current = sample(forwarder).await;
        delay = previous.zip(current).map_or(0, |(previous, current)| next_delay(delay, previous, current));
        forwarder.throttle.delay_millis.store(delay, Ordering::Relaxed);
        previous = current;
    }
}

async fn sample(forwarder: &Forwarder) -> Option<Sample> {
    forwarder.state().route().filter(|route| route.mode == Mode::Draining)?;
    let client = forwarder.source.client()?;
    let status = kvorum_client::Client::clone(&client).with_call_timeout(8 * SAMPLE_INTERVAL).status().await;
    Some(Sample { source: status.ok()?.header?.revision, own: forwarder.state().store().revision().0 })
}

/// A source that stands still is being compared, or has no follower. Slower clients would not help then.
fn next_delay(millis: u64, previous: Sample, current: Sample) -> u64 {
    let (mirrored, written) = (current.source - previous.source, current.own - previous.own);
    let catches_up_soon = current.own - current.source <= CATCH_UP_SAMPLES * (mirrored - written);
    // Samples vary, so a delay that could only grow would end at its maximum.
    if mirrored <= 0 || 4 * written < mirrored {
        millis / 2
    } else if 2 * written > mirrored && !catches_up_soon {
        (2 * millis).clamp(DELAY_MILLIS_MIN, DELAY_MILLIS_MAX)
    } else {
        millis
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_delay_grows_only_while_the_source_advances_too_slowly() {
        let next = |millis, mirrored: i64, written: i64| {
            next_delay(
                millis,
                Sample { source: 5, own: 900 },
                Sample { source: 5 + mirrored, own: 900 + written },
            )
        };
        assert_eq!([next(0, 100, 80), next(4, 100, 80), next(512, 100, 80)], [4, 8, 512]);
        assert_eq!([next(0, 100, 50), next(64, 100, 50)], [0, 64]);
        assert_eq!([next(0, 0, 80), next(64, 0, 80)], [0, 32]);
        assert_eq!(next(64, 100, 24), 32);
    }

    #[test]
    fn a_backlog_that_is_about_to_end_slows_no_client() {
        let next = |lag: i64| {
            next_delay(0, Sample { source: 0, own: lag + 20 }, Sample { source: 100, own: lag + 100 })
        };
        assert_eq!([next(0), next(400), next(401)], [0, 0, 4]);
    }
}
