//! A TCP proxy in front of each peer port that delays or blocks traffic, separately for each direction.
//!
//! The proxy identifies the dialing member by the process that owns the socket. It does not parse the traffic,
//! so it also works for etcd.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;
use std::{fs, io};

use rustix::net::{AddressFamily, SocketFlags, SocketType, netlink, socket_with};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

use crate::proxy::{Direction, Filter, Proxy};

/// What happens to the traffic from one member to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LinkFault {
    /// One-way latency.
    Delay(Duration),
    /// Silent packet loss. As with TCP retransmission, the bytes arrive after the link heals.
    Drop,
    /// Connections are closed when they are used.
    Reject,
}

/// The names of the sender and the receiver.
type Link = (String, String);

#[derive(Default)]
struct State {
    faults: HashMap<Link, LinkFault>,
    /// Each member's directory in `/proc`.
    processes: HashMap<String, PathBuf>,
}

#[derive(Clone, Default)]
pub struct Network(watch::Sender<State>);

impl Network {
    pub fn inject(&self, from: &str, to: &str, fault: LinkFault) {
        self.0.send_modify(|state| {
            state.faults.insert((from.to_owned(), to.to_owned()), fault);
        });
    }

    pub fn heal(&self) {
        self.0.send_modify(|state| state.faults.clear());
    }

    /// Forwards the connections of `listener` to the member `name`, whose directory in `/proc` is `process`.
    pub fn proxy(&self, name: String, process: PathBuf, listener: TcpListener, backend: SocketAddr) -> Proxy {
        self.0.send_modify(|state| {
            state.processes.insert(name.clone(), process);
        });
        let network = self.clone();
        Proxy::serve(listener, backend, move |stream| {
            // A connection from an unknown process is closed, because it could bypass a partition.
            let dialer = find_socket_owner(peer_inode(stream).ok()?, &network.0.borrow().processes)?;
            let (forward, backward) = ((dialer.clone(), name.clone()), (name.clone(), dialer));
            Some(Connection { network: network.clone(), forward, backward })
        })
    }
}

struct Connection {
    network: Network,
    forward: Link,
    backward: Link,
}

impl Connection {
    fn fault(&self, state: &State, direction: Direction) -> Option<LinkFault> {
        state
            .faults
            .get(if direction == Direction::ToServer { &self.forward } else { &self.backward })
            .copied()
    }
}

impl Filter for Connection {
    async fn pass(&self, direction: Direction, _: &mut [u8]) -> io::Result<()> {
        let mut changes = self.network.0.subscribe();
        let state = changes.wait_for(|state| self.fault(state, direction) != Some(LinkFault::Drop)).await;
        match self.fault(&*state.map_err(io::Error::other)?, direction) {
            Some(LinkFault::Reject) => Err(io::ErrorKind::ConnectionReset.into()),
            _ => Ok(()),
        }
    }

    fn latency(&self, direction: Direction) -> Duration {
        match self.fault(&self.network.0.borrow(), direction) {
            Some(LinkFault::Delay(delay)) => delay,
            _ => Duration::ZERO,
        }
    }
}

/// Returns the name of the process that holds a socket.
fn find_socket_owner(inode: u32, processes: &HashMap<String, PathBuf>) -> Option<String> {
    let socket = PathBuf::from(format!("socket:[{inode}]"));
    processes.iter().find_map(|(name, process)| {
        let mut descriptors = fs::read_dir(process.join("fd")).ok()?.flatten();
        descriptors
            .any(|entry| fs::read_link(entry.path()).is_ok_and(|file| file == socket))
            .then(|| name.clone())
    })
}

/// Returns the inode of the other end of a loopback connection, using sock_diag(7). Reading `/proc/net/tcp`
/// instead would scan the kernel's whole socket table, which is slow enough to make dials time out.
fn peer_inode(stream: &TcpStream) -> io::Result<u32> {
    const SOCK_DIAG_BY_FAMILY: [u8; 2] = 20u16.to_ne_bytes();
    const NLM_F_REQUEST: [u8; 2] = 1u16.to_ne_bytes();
    const AF_INET: u8 = 2;
    const IPPROTO_TCP: u8 = 6;
    let (SocketAddr::V4(source), SocketAddr::V4(destination)) = (stream.peer_addr()?, stream.local_addr()?)
    else {
        return Err(io::ErrorKind::Unsupported.into());
    };
    let mut request = [0u8; 72];
    // struct nlmsghdr
    request[0..4].copy_from_slice(&72u32.to_ne_bytes());
    request[4..6].copy_from_slice(&SOCK_DIAG_BY_FAMILY);
    request[6..8].copy_from_slice(&NLM_F_REQUEST);
    // struct inet_diag_req_v2, matching any state and any cookie
    request[16..18].copy_from_slice(&[AF_INET, IPPROTO_TCP]);
    request[20..24].fill(0xff);
    request[24..26].copy_from_slice(&source.port().to_be_bytes());
    request[26..28].copy_from_slice(&destination.port().to_be_bytes());
    request[28..32].copy_from_slice(&source.ip().octets());
    request[44..48].copy_from_slice(&destination.ip().octets());
    request[64..72].fill(0xff);

    let kernel = socket_with(
        AddressFamily::NETLINK,
        SocketType::DGRAM,
        SocketFlags::CLOEXEC,
        Some(netlink::SOCK_DIAG),
    )?;
    rustix::io::write(&kernel, &request)?;
    // struct nlmsghdr, then struct inet_diag_msg, whose last field is the inode
    let mut response = [0u8; 88];
    rustix::io::read(&kernel, &mut response[..])?;
    if response[4..6] != SOCK_DIAG_BY_FAMILY {
        return Err(io::ErrorKind::NotFound.into());
    }
    Ok(u32::from_ne_bytes(response[84..].try_into().expect("four bytes")))
}
