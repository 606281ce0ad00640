//! Loopback addresses and ports that no other test uses, in this process or in another.
//!
//! A pool hands out its values in turn, from a counter file that all test processes share. If a released value were
//! reused at once, a client of a stopped member would reach the member of another test. A claim is an abstract Unix
//! socket, which the kernel releases however the process ends.

use std::fmt::Display;
use std::fs::File;
use std::io;
use std::net::{Ipv4Addr, TcpListener};
use std::ops::Range;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::fs::FileExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::Arc;

/// Every member has its own address, so all can use etcd's default ports.
pub const CLIENT_PORT: u16 = 2379;
pub const PEER_PORT: u16 = 2380;

/// The last two bytes of 127.0.x.y.
const ADDRESSES: Pool = Pool { name: "address", values: 2..10 * 256 };
/// The third byte of 127.0.x.0/24.
const SUBNETS: Pool = Pool { name: "subnet", values: 100..200 };
/// The first port, divided by [`BLOCK_PORTS`]. Both port pools lie below the kernel's ephemeral range.
const PORT_BLOCKS: Pool = Pool { name: "port-block", values: 100..280 };
const PORTS: Pool = Pool { name: "port", values: 28_000..32_000 };
const BLOCK_PORTS: u16 = 100;

type Claim = Arc<UnixDatagram>;

struct Pool {
    name: &'static str,
    values: Range<u16>,
}

impl Pool {
    fn claim(&self, is_usable: impl Fn(u16) -> bool) -> (u16, Claim) {
        for _ in self.values.clone() {
            let value = self.advance().expect("update the address counter in the temporary directory");
            if let Some(claim) = try_claim(self.name, value)
                && is_usable(value)
            {
                return (value, claim);
            }
        }
        panic!(
            "no {} is free: stop whatever listens on port {CLIENT_PORT} or {PEER_PORT} of all addresses",
            self.name
        );
    }

    fn advance(&self) -> io::Result<u16> {
        let name = format!("kvorum-test-{}-{}.counter", rustix::process::geteuid().as_raw(), self.name);
        let path = std::env::temp_dir().join(name);
        let file = File::options().read(true).write(true).create(true).truncate(false).open(path)?;
        file.lock()?;
        let mut last = [0; 2];
        file.read_at(&mut last, 0)?;
        let next = u16::from_le_bytes(last).wrapping_add(1);
        let next = if self.values.contains(&next) { next } else { self.values.start };
        file.write_all_at(&next.to_le_bytes(), 0)?;
        Ok(next)
    }
}

fn try_claim(kind: &str, value: impl Display) -> Option<Claim> {
    let name = SocketAddr::from_abstract_name(format!("kvorum-test-{kind}-{value}")).ok()?;
    UnixDatagram::bind_addr(&name).ok().map(Arc::new)
}

fn is_free(ip: Ipv4Addr, port: u16) -> bool {
    TcpListener::bind((ip, port)).is_ok()
}

/// An address 127.0.x.y, claimed until its last copy is dropped.
#[derive(Clone, Debug)]
pub struct Address {
    ip: Ipv4Addr,
    _claim: Claim,
}

impl Address {
    pub fn claim() -> Address {
        let ip = |value: u16| Ipv4Addr::from_bits(0x7f00_0000 | u32::from(value));
        let (value, claim) = ADDRESSES.claim(|value| {
            value % 256 != 255 && is_free(ip(value), CLIENT_PORT) && is_free(ip(value), PEER_PORT)
        });
        Address { ip: ip(value), _claim: claim }
    }

    /// Claims an address that recorded data names, unless another test holds it. It must lie outside the pools.
    pub fn try_claim_recorded(ip: Ipv4Addr) -> Option<Address> {
        Some(Address { ip, _claim: try_claim("recorded", ip)? })
    }

    pub fn ip(&self) -> Ipv4Addr {
        self.ip
    }

    pub fn client_url(&self) -> String {
        format!("http://{}:{CLIENT_PORT}", self.ip)
    }

    pub fn peer_url(&self) -> String {
        format!("http://{}:{PEER_PORT}", self.ip)
    }
}

/// The addresses 127.0.x.0/24, claimed until this is dropped.
#[derive(Debug)]
pub struct Subnet {
    third_byte: u16,
    _claim: Claim,
}

impl Subnet {
    pub fn claim() -> Subnet {
        let (third_byte, claim) = SUBNETS.claim(|_| true);
        Subnet { third_byte, _claim: claim }
    }

    /// Returns the start of its addresses, such as `127.0.100.`.
    pub fn prefix(&self) -> String {
        format!("127.0.{}.", self.third_byte)
    }
}

/// A port of 127.0.0.1, claimed until this is dropped.
#[derive(Debug)]
pub struct Port {
    pub number: u16,
    _claim: Claim,
}

impl Port {
    pub fn claim() -> Port {
        let (number, claim) = PORTS.claim(|port| is_free(Ipv4Addr::LOCALHOST, port));
        Port { number, _claim: claim }
    }
}

/// The ports of 127.0.0.1 for one cluster of the local operator, claimed until this is dropped.
#[derive(Debug)]
pub struct PortBlock {
    first: u16,
    _claim: Claim,
}

impl PortBlock {
    pub fn claim() -> PortBlock {
        let ports = |block: u16| block * BLOCK_PORTS..(block + 1) * BLOCK_PORTS;
        let (block, claim) =
            PORT_BLOCKS.claim(|block| ports(block).all(|port| is_free(Ipv4Addr::LOCALHOST, port)));
        PortBlock { first: block * BLOCK_PORTS, _claim: claim }
    }

    /// Returns the environment variable that makes `kvorum-operator local` use these ports.
    pub fn variable(&self) -> (String, String) {
        ("KVORUM_LOCAL_FIRST_PORT".to_owned(), self.first.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_released_address_is_not_reused_at_once() {
        let released = Address::claim().ip();
        assert_ne!(Address::claim().ip(), released);
    }

    #[test]
    fn a_claimed_value_is_skipped_when_the_counter_wraps() {
        let pool = Pool { name: "example", values: 0..64 };
        let (held, _claim) = pool.claim(|_| true);
        assert!((0..200).all(|_| pool.claim(|_| true).0 != held));
    }
}
