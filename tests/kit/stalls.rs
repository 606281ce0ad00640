//! Whether the machine itself stood still meanwhile: no leader keeps its place through that.

use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

const LOOK_EVERY: Duration = Duration::from_millis(10);

/// Looks at the clock all the time, from a thread that does nothing else.
#[derive(Debug)]
pub(crate) struct Stalls {
    end: Sender<()>,
    watcher: JoinHandle<Duration>,
}

impl Stalls {
    pub(crate) fn watch() -> Stalls {
        let (end, ended) = channel();
        let watcher = std::thread::spawn(move || {
            let (mut longest, mut looked) = (Duration::ZERO, Instant::now());
            while ended.recv_timeout(LOOK_EVERY) == Err(RecvTimeoutError::Timeout) {
                longest = longest.max(looked.elapsed());
                looked = Instant::now();
            }
            longest.max(looked.elapsed())
        });
        Stalls { end, watcher }
    }

    /// The longest time between two looks.
    pub(crate) fn longest(self) -> Duration {
        drop(self.end);
        self.watcher.join().expect("a look at the clock does not panic")
    }
}
