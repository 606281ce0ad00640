//! A TCP proxy in front of each member's peer port, which counts and delays the bytes between members.
//!
//! It needs no privileges, and treats both servers alike. It runs on threads, because tokio's timers are too coarse
//! for a delay of one millisecond.

use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::{Duration, Instant};

const BUFFER_BYTES: usize = 256 << 10;

/// The links between all members of a cluster.
#[derive(Clone, Default)]
pub(crate) struct Network {
    one_way: Duration,
    bytes: Arc<AtomicU64>,
}

impl Network {
    pub(crate) fn with_round_trip(round_trip: Duration) -> Network {
        Network { one_way: round_trip / 2, bytes: Arc::default() }
    }

    /// Returns the TCP payload so far, in both directions of all links.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    fn connect(&self, caller: TcpStream, member: SocketAddr) -> io::Result<()> {
        let member = TcpStream::connect(member)?;
        for (from, to) in [(caller.try_clone()?, member.try_clone()?), (member, caller)] {
            to.set_nodelay(true)?;
            let network = self.clone();
            thread::spawn(move || {
                network.forward(&from, &to);
                // This also ends the other direction.
                let _ = to.shutdown(Shutdown::Both);
            });
        }
        Ok(())
    }

    /// Copies until either connection ends. Reading continues during a delay, so the delay limits no throughput.
    #[expect(clippy::disallowed_methods, reason = "the sleep is the simulated delay")]
    fn forward(&self, from: &TcpStream, mut to: &TcpStream) {
        if self.one_way.is_zero() {
            return self.read_while(from, |bytes| to.write_all(bytes).is_ok());
        }
        let (sender, in_flight) = mpsc::channel();
        thread::scope(|scope| {
            scope.spawn(move || {
                self.read_while(from, |bytes| sender.send((Instant::now(), bytes.to_vec())).is_ok())
            });
            for (sent, bytes) in in_flight {
                thread::sleep(self.one_way.saturating_sub(sent.elapsed()));
                if to.write_all(&bytes).is_err() {
                    break;
                }
            }
        });
    }

    fn read_while(&self, mut from: &TcpStream, mut deliver: impl FnMut(&[u8]) -> bool) {
        let mut buffer = vec![0; BUFFER_BYTES];
        while let Ok(count @ 1..) = from.read(&mut buffer) {
            self.bytes.fetch_add(count as u64, Ordering::Relaxed);
            if !deliver(&buffer[..count]) {
                break;
            }
        }
    }
}

/// Dropping it closes its port. Its connections end with the member.
pub(super) struct Proxy {
    pub address: SocketAddr,
    is_stopped: Arc<AtomicBool>,
}

impl Proxy {
    pub(super) fn start(network: &Network, member: SocketAddr) -> io::Result<Proxy> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let proxy = Proxy { address: listener.local_addr()?, is_stopped: Arc::default() };
        let (network, is_stopped) = (network.clone(), Arc::clone(&proxy.is_stopped));
        thread::spawn(move || {
            for caller in listener.incoming().take_while(|_| !is_stopped.load(Ordering::SeqCst)).flatten() {
                // If the member is down, the caller sees its connection close.
                let _ = network.connect(caller, member);
            }
        });
        Ok(proxy)
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.is_stopped.store(true, Ordering::SeqCst);
        // A connection wakes the thread that accepts.
        let _ = TcpStream::connect(self.address);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_directions_are_counted_and_arrive_before_the_close() {
        for network in [Network::default(), Network::with_round_trip(Duration::from_millis(2))] {
            let listener = TcpListener::bind("127.0.0.1:0").unwrap();
            let proxy = Proxy::start(&network, listener.local_addr().unwrap()).unwrap();
            let mut caller = TcpStream::connect(proxy.address).unwrap();
            caller.write_all(b"request").unwrap();
            let (mut member, _) = listener.accept().unwrap();
            member.read_exact(&mut [0; 7]).unwrap();
            member.write_all(b"response").unwrap();
            drop(member);
            assert_eq!(io::read_to_string(caller).unwrap(), "response");
            assert_eq!(network.bytes(), 15);
        }
    }
}
