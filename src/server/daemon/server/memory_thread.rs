//! The thread that runs the [`Monitor`] of a memory limit, and returns freed memory to the kernel. It is no task, because
//! overload delays the runtime's timers.
//!
//! It works in periods of one second. After a quiet period, it returns the freed memory and sleeps through the next one,
//! unless work arrives. Otherwise it measures more often the nearer the memory is to the limit.

use std::io;
use std::sync::{Arc, Weak};
use std::thread;
use std::time::{Duration, Instant};

use super::overload::{Clients, Monitor};
use crate::rpc::pressure::{self, Reading};

const PERIOD: Duration = Duration::from_secs(1);
/// The interval is the time in which this rate, in bytes per millisecond, would use up the free memory.
const GROWTH_RATE_MAX: u64 = 1 << 20;
/// More growth in one period shows work that is not counted as traffic, such as a snapshot from the leader.
const QUIET_GROWTH_BYTES_MAX: u64 = 256 << 10;

/// Starts the thread. It ends when a pool is dropped.
pub(super) fn spawn(limit_bytes: Option<u64>, pools: [&Arc<Clients>; 3]) -> io::Result<()> {
    let pools = pools.map(Arc::downgrade);
    thread::Builder::new().name("memory".into()).spawn(move || run(limit_bytes, &pools)).map(drop)
}

fn run(limit_bytes: Option<u64>, pools: &[Weak<Clients>]) {
    let mut monitor = limit_bytes.map(Monitor::start);
    let mut period = Period { end: Instant::now(), first_bytes: 0, follows_quiet: false };
    while pools.iter().all(|pool| pool.strong_count() > 0) {
        let reading = monitor.as_mut().and_then(|monitor| monitor.check(pools));
        let now = Instant::now();
        if now >= period.end {
            period = period.next(now, reading, pressure::end_period());
            if period.follows_quiet {
                kvorum_allocator::release_freed();
            }
        }
        thread::park_timeout(period.sleep_time(now, reading, pressure::is_quiet()));
    }
}

struct Period {
    end: Instant,
    /// The memory at its start, or 0 without a limit.
    first_bytes: u64,
    follows_quiet: bool,
}

impl Period {
    fn next(&self, now: Instant, reading: Option<Reading>, was_quiet: bool) -> Period {
        let bytes = reading.map_or(0, |reading| reading.bytes);
        let has_grown = bytes > self.first_bytes + QUIET_GROWTH_BYTES_MAX;
        Period { end: now + PERIOD, first_bytes: bytes, follows_quiet: was_quiet && !has_grown }
    }

    fn sleep_time(&self, now: Instant, reading: Option<Reading>, is_quiet: bool) -> Duration {
        let rest = self.end - now;
        match reading {
            // Under pressure, paced clients wait for the monitor, so their silence means nothing.
            Some(Reading { headroom_bytes, .. })
                if headroom_bytes == 0 || !(self.follows_quiet && is_quiet) =>
            {
                Duration::from_millis(headroom_bytes / GROWTH_RATE_MAX).min(rest).max(pressure::TICK)
            }
            _ => rest,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_thread_sleeps_through_a_period_only_while_nothing_happens() {
        let now = Instant::now();
        let before = Period { end: now, first_bytes: 10 << 20, follows_quiet: false };
        for (mib, headroom_mib, was_quiet, is_quiet, millis) in [
            (10, 60, true, true, 1000),
            (10, 60, true, false, 60),
            (10, 60, false, true, 60),
            (11, 60, true, true, 60),
            (10, 0, true, true, 5),
            (10, 6000, false, false, 1000),
        ] {
            let reading = Some(Reading { bytes: mib << 20, headroom_bytes: headroom_mib << 20 });
            let time = before.next(now, reading, was_quiet).sleep_time(now, reading, is_quiet);
            assert_eq!(time.as_millis(), millis, "{mib} MiB, {headroom_mib} free, {was_quiet}, {is_quiet}");
        }
        assert_eq!(before.next(now, None, false).sleep_time(now, None, false), PERIOD);
    }
}
