//! The order in which the waiters for a budget get its memory.
//!
//! Lines take turns, and within a line the oldest waiter goes first. A stalled client shows itself only once it has the
//! memory, so a backlog of such clients would cost every later waiter one stall timeout for each. After an eviction,
//! the newest waiter of a line therefore goes first, which is known as adaptive LIFO:
//!
//! | Order | Ends | Next order |
//! |---|---|---|
//! | `Oldest` | At an eviction | `Newest` |
//! | `Newest` | At the first grant after its time | `OldestOnce` |
//! | `OldestOnce` | At the next grant, so that evictions cannot starve the old waiters | `Oldest` |

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::sync::Notify;
use tokio::time::Instant;

use crate::rpc::limits::shares::Line;

#[derive(Default)]
pub(super) struct BudgetWaiters {
    waiting: BTreeMap<WaiterId, BudgetWaiter>,
    arrivals: u64,
    /// The turn belongs to the first line from this number on that has a waiter.
    next_line: u64,
    order: GrantOrder,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct WaiterId {
    line: u64,
    arrival: u64,
}

struct BudgetWaiter {
    bytes: usize,
    woken: Arc<Notify>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum GrantOrder {
    #[default]
    Oldest,
    Newest {
        until: Instant,
    },
    OldestOnce,
}

impl BudgetWaiters {
    /// Adds a waiter. `woken` is notified when it becomes the first through a later change.
    pub(super) fn join(&mut self, line: Line, bytes: usize, woken: Arc<Notify>) -> WaiterId {
        self.arrivals += 1;
        let id = WaiterId { line: line.0, arrival: self.arrivals };
        self.waiting.insert(id, BudgetWaiter { bytes, woken });
        id
    }

    pub(super) fn leave(&mut self, id: WaiterId) {
        self.waiting.remove(&id);
        self.wake_first();
    }

    fn first(&self) -> Option<(&WaiterId, &BudgetWaiter)> {
        let start = WaiterId { line: self.next_line, arrival: 0 };
        let oldest = self.waiting.range(start..).next().or_else(|| self.waiting.first_key_value())?;
        match self.order {
            GrantOrder::Oldest | GrantOrder::OldestOnce => Some(oldest),
            GrantOrder::Newest { .. } => {
                let end = WaiterId { line: oldest.0.line, arrival: u64::MAX };
                self.waiting.range(..=end).next_back()
            }
        }
    }

    pub(super) fn is_first(&self, id: WaiterId) -> bool {
        self.first().is_some_and(|(first, _)| *first == id)
    }

    /// Returns the bytes that the first waiter needs.
    pub(super) fn awaited_bytes(&self) -> Option<usize> {
        self.first().map(|(_, waiter)| waiter.bytes)
    }

    pub(super) fn wake_first(&self) {
        if let Some((_, waiter)) = self.first() {
            waiter.woken.notify_one();
        }
    }

    /// Passes the turn to the next line. The waiter must then leave.
    pub(super) fn note_grant(&mut self, id: WaiterId, now: Instant) {
        self.next_line = id.line.wrapping_add(1);
        self.order = match self.order {
            GrantOrder::Newest { until } if now < until => GrantOrder::Newest { until },
            GrantOrder::Newest { .. } => GrantOrder::OldestOnce,
            GrantOrder::Oldest | GrantOrder::OldestOnce => GrantOrder::Oldest,
        };
    }

    /// Lets the newest waiters go first up to `until`, unless an earlier eviction still decides the order.
    pub(super) fn note_eviction(&mut self, until: Instant) {
        if self.order == GrantOrder::Oldest {
            self.order = GrantOrder::Newest { until };
            self.wake_first();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    /// Serves the first waiter, and returns the number of its arrival.
    fn grant(waiters: &mut BudgetWaiters, now: Instant) -> u64 {
        let id = *waiters.first().unwrap().0;
        waiters.note_grant(id, now);
        waiters.leave(id);
        id.arrival
    }

    fn in_lines(lines: &[u64]) -> BudgetWaiters {
        let mut waiters = BudgetWaiters::default();
        for line in lines {
            waiters.join(Line(*line), 1, Arc::default());
        }
        waiters
    }

    #[test]
    fn constant_evictions_favor_the_newest_waiters_but_do_not_starve_the_oldest() {
        let mut waiters = in_lines(&[1; 9]);
        let start = Instant::now();
        assert_eq!(grant(&mut waiters, start), 1);
        let served = [0, 1, 2, 3, 4].map(|seconds| {
            let now = start + Duration::from_secs(seconds);
            waiters.note_eviction(now + Duration::from_secs(2));
            grant(&mut waiters, now)
        });
        assert_eq!(served, [9, 8, 7, 2, 6]);
    }

    #[test]
    fn lines_take_turns_after_an_eviction_too() {
        let mut waiters = in_lines(&[2, 1, 1, 1]);
        let now = Instant::now();
        waiters.note_eviction(now + Duration::from_secs(1));
        assert_eq!([(); 4].map(|()| grant(&mut waiters, now)), [4, 1, 3, 2]);
    }
}
