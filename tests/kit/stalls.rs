//! Detects stalls of the whole machine, which can cost any leader its leadership.

use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

const INTERVAL: Duration = Duration::from_millis(10);

/// Reads the clock at short intervals, on its own thread.
#[derive(Debug)]
pub struct StallMonitor {
    end: Sender<()>,
    watcher: JoinHandle<Duration>,
}

impl StallMonitor {
    pub fn start() -> StallMonitor {
        let (end, ended) = channel();
        let watcher = std::thread::spawn(move || {
            let (mut longest, mut last) = (Duration::ZERO, Instant::now());
            while ended.recv_timeout(INTERVAL) == Err(RecvTimeoutError::Timeout) {
                longest = longest.max(last.elapsed());
                last = Instant::now();
            }
            longest.max(last.elapsed())
        });
        StallMonitor { end, watcher }
    }

    /// Returns the longest time between two readings.
    pub fn longest(self) -> Duration {
        drop(self.end);
        self.watcher.join().expect("the monitor does not panic")
    }
}
