//! Faults on top of turmoil's TCP, which provides the latency.
//!
//! turmoil's own partitions drop segments and never retransmit them. Here a partition holds the bytes back, and
//! breaks the connection only if it outlasts the TCP timeout that members set.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::pin::Pin;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::sleep;
use turmoil::net::TcpStream;

use crate::trace::{self, count};
use crate::world::{Id, config, machine, millis, world};

pub(crate) const PORT: u16 = 2380;
const SYN_RETRY: Duration = millis(1000);

/// Returns a machine's first address.
pub(crate) fn ip(id: Id) -> IpAddr {
    ip_in(0, id)
}

/// A machine that moves gets the same host number in another subnet.
pub(crate) fn ip_in(subnet: u8, id: Id) -> IpAddr {
    Ipv4Addr::new(192, 168, subnet, id.try_into().expect("a run has few members")).into()
}

pub(crate) fn current_ip(id: Id) -> IpAddr {
    ip_in(machine(id, |machine| machine.subnet), id)
}

pub(crate) fn ip_urls(ip: IpAddr) -> Vec<String> {
    vec![format!("http://{ip}:{PORT}")]
}

pub(crate) fn resolve(name: &str) -> io::Result<Vec<IpAddr>> {
    let id = name.strip_prefix('m').and_then(|id| id.parse().ok()).ok_or(io::ErrorKind::NotFound)?;
    let record = world(|world| world.network.records.get(&id).copied()).unwrap_or(Some(ip(id)));
    Ok(vec![record.ok_or(io::ErrorKind::NotFound)?])
}

pub(crate) fn peer_urls(ip: IpAddr) -> Vec<String> {
    match config().has_names {
        true => {
            vec![format!("http://m{}:{PORT}", crate::copies::member_on(id_at(SocketAddr::new(ip, PORT))))]
        }
        false => ip_urls(ip),
    }
}

fn id_at(address: SocketAddr) -> Id {
    let IpAddr::V4(ip) = address.ip() else { panic!("{address} is not a member's address") };
    ip.octets()[3].into()
}

/// What is wrong with the path from one member to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum PathFault {
    /// No packet arrives.
    Cut,
    /// A firewall drops new connections.
    NoDials,
    /// A proxy acknowledges writes and drops them.
    Lossy,
    Delayed,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ConnectionState {
    Open,
    Reset,
    /// Drops all writes until it is closed.
    Blackholed,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum End {
    Dialer,
    Acceptor,
}

pub(crate) struct Connection {
    pub dialer: Id,
    pub acceptor: Id,
    pub state: ConnectionState,
    stalled_since: Option<Duration>,
    /// Has an entry for each end that is open. Both can be on one machine, which probes its own address.
    readers: BTreeMap<End, Option<Waker>>,
}

#[derive(Default)]
pub(crate) struct Network {
    pub faults: BTreeSet<(Id, Id, PathFault)>,
    pub powered_off: BTreeSet<Id>,
    /// The cached DNS answers that differ from a member's first address. `None` is a negative answer.
    pub records: BTreeMap<Id, Option<IpAddr>>,
    /// By the dialer's address.
    pub connections: BTreeMap<SocketAddr, Connection>,
}

impl Network {
    fn is_cut(&self, from: Id, to: Id) -> bool {
        self.faults.contains(&(from, to, PathFault::Cut))
            || self.powered_off.contains(&from)
            || self.powered_off.contains(&to)
    }

    fn can_dial(&self, from: Id, to: Id) -> bool {
        !self.is_cut(from, to)
            && !self.is_cut(to, from)
            && !self.faults.contains(&(from, to, PathFault::NoDials))
    }

    pub(crate) fn has_fault_between(&self, a: Id, b: Id) -> bool {
        self.faults.iter().any(|(from, to, _)| [(a, b), (b, a)].contains(&(*from, *to)))
    }

    pub(crate) fn wake_readers(&mut self) {
        let readers = self.connections.values_mut().flat_map(|connection| connection.readers.values_mut());
        readers.filter_map(Option::take).for_each(Waker::wake);
    }

    /// Resets the connections that have been cut in either direction for `timeout`.
    pub(crate) fn time_out_connections(&mut self, timeout: Duration) {
        let mut connections = std::mem::take(&mut self.connections);
        for connection in
            connections.values_mut().filter(|connection| connection.state != ConnectionState::Reset)
        {
            let (a, b) = (connection.dialer, connection.acceptor);
            if !self.is_cut(a, b) && !self.is_cut(b, a) {
                connection.stalled_since = None;
            } else if trace::now() - *connection.stalled_since.get_or_insert(trace::now()) >= timeout {
                count("connection timed out");
                connection.state = ConnectionState::Reset;
                connection.readers.values_mut().filter_map(Option::take).for_each(Waker::wake);
            }
        }
        self.connections = connections;
    }
}

/// One end of a connection between members.
pub(crate) struct Stream {
    tcp: TcpStream,
    key: SocketAddr,
    end: End,
    own: Id,
    peer: Id,
}

impl Stream {
    pub(crate) async fn connect(own: Id, address: SocketAddr) -> io::Result<Self> {
        let peer = id_at(address);
        // An address that a machine has left drops dials if its number is odd, and otherwise refuses them.
        let is_vacant = || current_ip(peer) != address.ip();
        while !world(|world| world.machines.contains_key(&peer) && world.network.can_dial(own, peer))
            || (is_vacant() && peer % 2 == 1)
        {
            count("dial dropped");
            sleep(SYN_RETRY).await;
        }
        if is_vacant() || !machine(peer, |machine| machine.is_running) {
            sleep(2 * config().tick).await;
            return Err(io::ErrorKind::ConnectionRefused.into());
        }
        let tcp = TcpStream::connect(address).await?;
        Ok(Self::new(tcp.local_addr()?, End::Dialer, tcp, own, peer))
    }

    pub(crate) fn accept(own: Id, tcp: TcpStream, from: SocketAddr) -> Self {
        Self::new(from, End::Acceptor, tcp, own, id_at(from))
    }

    fn new(key: SocketAddr, end: End, tcp: TcpStream, own: Id, peer: Id) -> Self {
        let (dialer, acceptor) = if end == End::Dialer { (own, peer) } else { (peer, own) };
        let (state, readers) = (ConnectionState::Open, BTreeMap::new());
        let new = Connection { dialer, acceptor, state, stalled_since: None, readers };
        world(|world| world.network.connections.entry(key).or_insert(new).readers.insert(end, None));
        Self { tcp, key, end, own, peer }
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        world(|world| {
            let connections = &mut world.network.connections;
            let readers = &mut connections.get_mut(&self.key).expect("this end is open").readers;
            readers.remove(&self.end);
            if readers.is_empty() {
                connections.remove(&self.key);
            }
        });
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        ready!(world(|world| {
            ready!(world.poll_running(self.own, context));
            let is_cut = world.network.is_cut(self.peer, self.own);
            let connection = world.network.connections.get_mut(&self.key).expect("this end is open");
            connection.readers.insert(self.end, Some(context.waker().clone()));
            match connection.state {
                ConnectionState::Reset => Poll::Ready(Err(io::ErrorKind::ConnectionReset)),
                _ if is_cut => Poll::Pending,
                _ => Poll::Ready(Ok(())),
            }
        }))?;
        Pin::new(&mut self.tcp).poll_read(context, buffer)
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        data: &[u8],
    ) -> Poll<io::Result<usize>> {
        let is_lost = ready!(world(|world| {
            ready!(world.poll_running(self.own, context));
            world.history.observe_sent(self.own, data);
            Poll::Ready(match world.network.connections[&self.key].state {
                ConnectionState::Reset => Err(io::ErrorKind::ConnectionReset),
                ConnectionState::Blackholed => Ok(true),
                ConnectionState::Open => {
                    Ok(world.network.faults.contains(&(self.own, self.peer, PathFault::Lossy)))
                }
            })
        }))?;
        tracing::trace!(to = self.peer, data = %data.escape_ascii(), is_lost, "sent");
        trace::record_traffic(data);
        if is_lost {
            count("bytes lost silently");
            return Poll::Ready(Ok(data.len()));
        }
        Pin::new(&mut self.tcp).poll_write(context, data)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.tcp).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.tcp).poll_shutdown(context)
    }
}
