//! Watches the memory of the process, and sheds client load before the kernel would kill the member.
//!
//! The budgets in `rpc::memory` and `rpc::reads` count estimates. They cannot count what stalled clients leave in
//! HTTP and TLS buffers, so this is their backstop:
//!
//! | Anonymous memory | Action |
//! |---|---|
//! | 3/8 of the limit | The allocator returns freed memory at once |
//! | 3/4 of the limit | Client traffic is paced, and each budget admits one large request or response at a time |
//! | 7/8 of the limit, and still growing | The connections with the most open calls are closed |

use std::cmp::Reverse;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};
use std::thread;
use std::time::Duration;

use futures::task::AtomicWaker;
use parking_lot::Mutex;

use crate::rpc::CallTicket;
use crate::rpc::pressure::{self, Reading};

/// The interval is the time in which this rate, in bytes per millisecond, would use up the free memory.
const GROWTH_RATE_MAX: u64 = 1 << 20;
const INTERVAL_MAX: Duration = Duration::from_secs(1);
/// Up to this many connections and calls are never closed, because they cannot be the cause.
const LOAD_MIN: usize = 32;

/// A client connection that may be closed to free memory.
#[derive(Default)]
pub(super) struct Client {
    pub(super) ticket: CallTicket,
    is_shed: AtomicBool,
    waker: AtomicWaker,
}

impl Client {
    /// Passes on the result of an I/O operation, or fails once the connection has been shed.
    pub(super) fn check<T>(&self, cx: &Context<'_>, io: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        if io.is_pending() {
            self.waker.register(cx.waker());
        }
        match self.is_shed.load(Ordering::Acquire) {
            true => Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into())),
            false => io,
        }
    }

    fn shed(&self) {
        self.is_shed.store(true, Ordering::Release);
        self.waker.wake();
    }
}

/// The open client connections, oldest first.
#[derive(Default)]
pub(super) struct Clients(Mutex<Vec<Weak<Client>>>);

impl Clients {
    /// Watches the memory on a thread of its own, because overload delays the runtime's timers. It ends when the
    /// result is dropped.
    pub(super) fn watch(limit_bytes: u64) -> io::Result<Arc<Self>> {
        let clients = Arc::new(Self::default());
        let watched = Arc::downgrade(&clients);
        thread::Builder::new().name("memory".into()).spawn(move || {
            if let Err(error) = pressure::start(limit_bytes) {
                tracing::warn!(%error, "cannot measure this process's memory; mount /proc");
            }
            let mut policy = Policy { limit_bytes, shed_at_bytes: 0 };
            while let Some((clients, Reading { bytes, headroom_bytes })) =
                watched.upgrade().zip(pressure::measure())
            {
                if policy.must_shed(bytes) {
                    clients.shed(bytes, limit_bytes);
                }
                drop(clients);
                let interval = Duration::from_millis(headroom_bytes / GROWTH_RATE_MAX);
                thread::park_timeout(interval.clamp(pressure::TICK, INTERVAL_MAX));
            }
            pressure::stop();
        })?;
        Ok(clients)
    }

    pub(super) fn add(&self) -> Arc<Client> {
        let (client, mut clients) = (Arc::default(), self.0.lock());
        if clients.len() == clients.capacity() {
            clients.retain(|client| client.strong_count() > 0);
        }
        clients.push(Arc::downgrade(&client));
        client
    }

    fn open(&self) -> Vec<Arc<Client>> {
        let clients = self.0.lock();
        clients
            .iter()
            .filter_map(Weak::upgrade)
            .filter(|client| !client.is_shed.load(Ordering::Relaxed))
            .collect()
    }

    /// Closes the oldest of the connections that have the fewest calls.
    pub(super) fn evict_one(&self) {
        self.open()
            .iter()
            .min_by_key(|client| Arc::strong_count(&client.ticket))
            .inspect(|client| client.shed());
    }

    fn shed(&self, memory_bytes: u64, limit_bytes: u64) {
        let open = self.open();
        let loads: Vec<_> = open.iter().map(|client| Arc::strong_count(&client.ticket)).collect();
        let victims = choose_victims(&loads);
        victims.iter().for_each(|victim| open[*victim].shed());
        if !victims.is_empty() {
            tracing::warn!(
                connections = victims.len(),
                memory_bytes,
                limit_bytes,
                "memory is nearly exhausted; closed the busiest client connections; raise the memory limit"
            );
        }
    }
}

/// Returns the connections that have a quarter of the load, the busiest and newest first. A connection's load is its
/// number of calls plus one.
fn choose_victims(loads: &[usize]) -> Vec<usize> {
    let total: usize = loads.iter().sum();
    let mut victims: Vec<_> = (0..loads.len()).collect();
    victims.sort_unstable_by_key(|&index| Reverse((loads[index], index)));
    let mut left = total;
    victims.retain(|&index| {
        let is_needed = left > LOAD_MIN.max(total / 4 * 3);
        left -= loads[index];
        is_needed
    });
    victims
}

struct Policy {
    limit_bytes: u64,
    /// The memory at the last shedding. The allocator reuses freed memory before it returns it, so only growth beyond
    /// this shows that more must be shed.
    shed_at_bytes: u64,
}

impl Policy {
    fn must_shed(&mut self, bytes: u64) -> bool {
        let must_shed = bytes >= (self.limit_bytes / 8 * 7).max(self.shed_at_bytes + self.limit_bytes / 256);
        self.shed_at_bytes = if must_shed { bytes } else { self.shed_at_bytes.min(bytes) };
        must_shed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_are_shed_only_while_memory_grows() {
        let mut policy = Policy { limit_bytes: 256 << 20, shed_at_bytes: 0 };
        let decisions = [100, 192, 224, 224, 225, 200, 224].map(|mib: u64| policy.must_shed(mib << 20));
        assert_eq!(decisions, [false, false, true, false, true, false, true]);
    }

    #[test]
    fn an_idle_connection_is_evicted_before_a_busy_or_a_new_one() {
        let clients = Clients::default();
        let open = [(); 3].map(|()| clients.add());
        let _call = open[0].ticket.clone();
        clients.evict_one();
        assert_eq!(open.map(|client| client.is_shed.load(Ordering::Relaxed)), [false, true, false]);
    }

    #[test]
    fn the_busiest_connections_go_first_and_a_few_always_stay() {
        assert_eq!(choose_victims(&[2, 900, 1, 100]), [1]);
        assert_eq!(choose_victims(&[10; 8]), [7, 6]);
        assert!(choose_victims(&[2; 16]).is_empty());
    }
}
