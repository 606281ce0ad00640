//! Limits the appends in flight to one follower by their bytes, so that a long link stays full.
//!
//! Entries that have to wait are sent together, which saves CPU. A deep pipeline is therefore paced: on a short link the
//! next response comes first, and on a long one an entry waits for at most [`PACE`].

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

/// One more append of about 1 MiB may exceed it.
const BYTES_MAX: usize = 4 << 20;
/// This many appends are sent without a pause.
const BURST: usize = 4;
const PACE: Duration = Duration::from_millis(2);

#[derive(Default)]
pub(super) struct Window {
    /// The size of each append and when it was sent, oldest first.
    appends: VecDeque<(usize, Instant)>,
    bytes: usize,
}

impl Window {
    pub(super) fn is_empty(&self) -> bool {
        self.appends.is_empty()
    }

    pub(super) fn push(&mut self, bytes: usize, now: Instant) {
        self.appends.push_back((bytes, now));
        self.bytes += bytes;
    }

    pub(super) fn pop(&mut self) {
        self.bytes -= self.appends.pop_front().map_or(0, |(bytes, _)| bytes);
    }

    /// Returns when the next append may be sent, or `None` if it must wait for a response.
    pub(super) fn opens_at(&self, now: Instant) -> Option<Instant> {
        match self.appends.back() {
            _ if self.bytes >= BYTES_MAX => None,
            Some((_, sent_at)) if self.appends.len() >= BURST => Some(now.max(*sent_at + PACE)),
            _ => Some(now),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_appends_are_paced_and_only_bytes_close_the_window() {
        let (mut window, start) = (Window::default(), Instant::now());
        let mut now = start;
        for _ in 0..BURST + 100 {
            now = window.opens_at(now).unwrap();
            window.push(1000, now);
        }
        assert_eq!(now - start, 100 * PACE);
        window.push(BYTES_MAX - window.bytes, now);
        assert_eq!(window.opens_at(now + PACE), None);
        window.pop();
        assert_eq!(window.opens_at(now + PACE), Some(now + PACE));
    }
}
