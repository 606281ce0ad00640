//! Watches the memory of the process, and sheds client load before the kernel would kill the member.
//!
//! The budgets in `rpc::limits` count estimates. They cannot count what stalled clients leave in
//! HTTP and TLS buffers, so this is their backstop:
//!
//! | Anonymous memory and socket buffers | Action |
//! |---|---|
//! | 3/8 of the limit | The allocator returns freed memory at once |
//! | 3/4 of the limit | Client traffic is paced, and each budget admits one large request or response at a time |
//! | 7/8 of the limit | New streams get a quarter of their budget. While the memory still grows, the connections that hold the most are closed |

use std::cmp::Reverse;
use std::collections::HashMap;
use std::io;
use std::net::IpAddr;
use std::sync::{Arc, OnceLock, Weak};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use futures::task::AtomicWaker;
use kvorum_core::space::memory::Overload;
use parking_lot::Mutex;

use super::memory_limit::SocketMemory;
use crate::rpc::footprint::{Footprint, Load};
use crate::rpc::pressure::{self, Reading};
use crate::rpc::refusals::CloseCause;
use crate::rpc::{CALL_BYTES, Recipient};

/// The shortest time between two readings of the cgroup's statistics, which the kernel must collect first.
const SOCKET_READING_INTERVAL: Duration = Duration::from_millis(50);
/// Connections that hold no more than this together are never closed, because they cannot be the cause.
const SPARED_BYTES: usize = 256 << 10;
/// A buffer weighs more the longer it has not moved, within these bounds.
const STALL_MIN: Duration = Duration::from_millis(10);
const STALL_MAX: Duration = Duration::from_secs(1);

/// An HTTP connection, which may be closed to free its memory or its place.
#[derive(Default)]
pub(super) struct Client {
    pub(super) footprint: Arc<Footprint>,
    /// `None` on a Unix socket.
    host: Option<IpAddr>,
    shed_for: OnceLock<CloseCause>,
    waker: AtomicWaker,
}

impl Client {
    /// Passes on the result of an I/O operation, or fails once the connection has been shed.
    pub(super) fn check<T>(&self, cx: &Context<'_>, io: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        if io.is_pending() {
            self.waker.register(cx.waker());
        }
        match self.shed_for.get() {
            Some(cause) => Poll::Ready(Err(cause.error())),
            None => io,
        }
    }

    /// Like [`Client::check`], for a handshake.
    pub(super) async fn unless_shed<T>(&self, io: impl Future<Output = io::Result<T>>) -> io::Result<T> {
        let mut io = std::pin::pin!(io);
        std::future::poll_fn(|cx| {
            let polled = io.as_mut().poll(cx);
            self.check(cx, polled)
        })
        .await
    }

    pub(super) fn is_shed(&self) -> bool {
        self.shed_for.get().is_some()
    }

    fn shed(&self, cause: CloseCause) {
        self.shed_for.get_or_init(|| cause);
        self.waker.wake();
    }
}

impl Recipient for Client {
    fn stalled(&self) -> Duration {
        self.footprint.load().stalled
    }

    fn disconnect(&self) {
        if !self.is_shed() {
            tracing::warn!(
                host = self.host.map(tracing::field::display),
                "closed a JSON client that has stopped reading, because other clients wait for its memory; fix that \
                 client or raise the memory limit"
            );
        }
        self.shed(CloseCause::NotReading);
    }
}

/// The open connections of a pool, oldest first.
#[derive(Default)]
pub(super) struct Clients(Mutex<Vec<Weak<Client>>>);

impl Clients {
    pub(super) fn add(&self, host: Option<IpAddr>) -> Arc<Client> {
        let (client, mut clients) = (Arc::new(Client { host, ..Client::default() }), self.0.lock());
        if clients.len() == clients.capacity() {
            clients.retain(|client| client.strong_count() > 0);
        }
        clients.push(Arc::downgrade(&client));
        client
    }

    fn open(&self) -> Vec<Arc<Client>> {
        self.0.lock().iter().filter_map(Weak::upgrade).filter(|client| !client.is_shed()).collect()
    }

    /// Closes one connection to make way for a new one.
    pub(super) fn evict_one(&self) {
        let open = self.open();
        let loads: Vec<_> = open.iter().map(|client| (client.host, client.footprint.load())).collect();
        choose_evicted(&loads).inspect(|evicted| open[*evicted].shed(CloseCause::Evicted));
    }
}

/// Compares the memory with the limit. It belongs to the thread that has started it.
pub(super) struct Monitor {
    sockets: Option<SocketMemory>,
    sockets_due: Instant,
    policy: Policy,
}

impl Monitor {
    pub(super) fn start(limit_bytes: u64) -> Self {
        if let Err(error) = pressure::start(limit_bytes) {
            tracing::warn!(%error, "cannot measure this process's memory; mount /proc");
        }
        let policy = Policy { limit_bytes, shed_at_bytes: 0 };
        Self { sockets: SocketMemory::find(limit_bytes), sockets_due: Instant::now(), policy }
    }

    /// Measures the memory, and closes connections of `pools` if it must.
    pub(super) fn check(&mut self, pools: &[Weak<Clients>]) -> Option<Reading> {
        if let Some(sockets) = &self.sockets
            && Instant::now() >= self.sockets_due
        {
            pressure::report_socket_bytes(sockets.bytes());
            self.sockets_due = Instant::now() + SOCKET_READING_INTERVAL;
        }
        let reading = pressure::measure()?;
        if self.policy.must_shed(reading.bytes) {
            let open: Vec<_> = pools.iter().filter_map(Weak::upgrade).flat_map(|pool| pool.open()).collect();
            shed(&open, reading.bytes, self.policy.limit_bytes);
        }
        Some(reading)
    }
}

impl Drop for Monitor {
    fn drop(&mut self) {
        pressure::stop();
    }
}

fn shed(open: &[Arc<Client>], memory_bytes: u64, limit_bytes: u64) {
    let loads: Vec<_> = open.iter().map(|client| client.footprint.load()).collect();
    let victims = choose_victims(&loads);
    victims.iter().for_each(|victim| open[*victim].shed(CloseCause::Shed));
    if let Some(first) = victims.first() {
        tracing::warn!(
            connections = victims.len(),
            worst_host = open[*first].host.map(tracing::field::display),
            memory_bytes,
            limit_bytes,
            "memory is nearly exhausted; closed the connections that hold the most; fix those clients or raise the \
             memory limit"
        );
    }
}

/// Returns the connections that hold a quarter of the memory, the worst and newest first.
///
/// Only the larger kind of memory counts: buffers or calls. So a client with many idle watches is not closed for the
/// buffers of stalled readers, nor a reader for a flood of calls.
fn choose_victims(loads: &[Load]) -> Vec<usize> {
    let total = |bytes: fn(&Load) -> usize| loads.iter().map(bytes).sum::<usize>();
    let (buffered, calls) = (total(|load| load.buffered_bytes), total(|load| load.calls * CALL_BYTES));
    let bytes = |load: &Load| if buffered >= calls { load.buffered_bytes } else { load.calls * CALL_BYTES };
    let weight = |load: &Load| match buffered >= calls {
        true => load.stalled.clamp(STALL_MIN, STALL_MAX).as_millis(),
        false => 1,
    };
    let mut victims: Vec<_> = (0..loads.len()).collect();
    victims.sort_unstable_by_key(|&index| {
        Reverse((bytes(&loads[index]) as u128 * weight(&loads[index]), index))
    });
    let mut left = buffered.max(calls);
    let kept = SPARED_BYTES.max(left / 4 * 3);
    victims.retain(|&index| {
        let is_needed = left > kept;
        left -= bytes(&loads[index]);
        is_needed
    });
    victims
}

/// Returns the oldest of the connections with the fewest calls, from the host that has the most connections. One that
/// has never made a call goes first, unless it is in the newest quarter and may still be in its handshake.
fn choose_evicted(connections: &[(Option<IpAddr>, Load)]) -> Option<usize> {
    let mut hosts = HashMap::<_, usize>::new();
    connections.iter().for_each(|(host, _)| *hosts.entry(host).or_default() += 1);
    let most = *hosts.values().max()?;
    let candidates = connections.iter().enumerate().filter(|(_, (host, _))| hosts[host] == most);
    let newest = candidates.clone().count() * 3 / 4;
    let evicted = candidates
        .enumerate()
        .min_by_key(|(rank, (_, (_, load)))| (load.calls, load.has_called || *rank >= newest));
    evicted.map(|(_, (index, _))| index)
}

struct Policy {
    limit_bytes: u64,
    /// The memory at the last shedding. The allocator reuses freed memory before it returns it, so only growth beyond
    /// this shows that more must be shed.
    shed_at_bytes: u64,
}

impl Policy {
    fn must_shed(&mut self, bytes: u64) -> bool {
        let at = Overload::of(self.limit_bytes);
        let must_shed = bytes >= at.close_connections.max(self.shed_at_bytes + at.step);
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

    fn calls(calls: usize) -> Load {
        Load { calls, has_called: true, ..Load::default() }
    }

    fn buffers(kib: usize, stalled_millis: u64) -> Load {
        Load { buffered_bytes: kib << 10, stalled: Duration::from_millis(stalled_millis), ..calls(1) }
    }

    #[test]
    fn the_host_with_the_most_connections_loses_its_least_used_one() {
        let (one, other) = (Some([10, 0, 0, 1].into()), Some([10, 0, 0, 2].into()));
        let unused = Load::default();
        assert_eq!(choose_evicted(&[(one, calls(0)), (other, calls(2)), (other, calls(1))]), Some(2));
        assert_eq!(choose_evicted(&[calls(0), unused, unused, unused].map(|load| (one, load))), Some(1));
        assert_eq!(choose_evicted(&[calls(1), calls(0), calls(0), unused].map(|load| (one, load))), Some(1));
        assert_eq!(choose_evicted(&[]), None);
    }

    #[test]
    fn stalled_readers_go_before_a_client_with_many_watches_or_a_moving_response() {
        let loads = [vec![calls(200), buffers(1000, 0)], vec![buffers(100, 2000); 500]].concat();
        let victims = choose_victims(&loads);
        assert_eq!((victims.len(), victims.iter().min()), (128, Some(&374)));
    }

    #[test]
    fn a_flood_of_calls_closes_its_own_connection_and_a_few_always_stay() {
        assert_eq!(choose_victims(&[calls(2), calls(900), buffers(1000, 2000), calls(100)]), [1]);
        assert_eq!(choose_victims(&[calls(10); 8]), [7, 6]);
        assert!(choose_victims(&[calls(2); 16]).is_empty());
        assert!(choose_victims(&[calls(0); 1000]).is_empty());
    }
}
