//! Connecting to a host that has several addresses, some of which may lead nowhere.

use std::io;
use std::net::{IpAddr, SocketAddr, SocketAddrV6};
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::sleep;

use crate::host_url::split_zone;

/// An address that says nothing holds up the next one for so long (RFC 8305, section 5).
const NEXT_AFTER: Duration = Duration::from_millis(250);

/// Returns the socket address for `ip`, which is an address of `host`. It has the host's zone, if there is one.
///
/// # Errors
/// `NotFound` if the zone names no interface.
pub fn socket_address(host: &str, ip: IpAddr, port: u16) -> io::Result<SocketAddr> {
    let (IpAddr::V6(address), Some(zone)) = (ip, split_zone(host).1) else {
        return Ok(SocketAddr::new(ip, port));
    };
    let index = zone.parse::<u32>().or_else(|_| interface_index(zone)).map_err(|error| {
        io::Error::new(
            io::ErrorKind::NotFound,
            format!("cannot find the network interface {zone:?}: {error}"),
        )
    })?;
    Ok(SocketAddrV6::new(address, port, 0, index).into())
}

/// Asks the kernel, because `/sys/class/net` may show the interfaces of another network namespace.
#[cfg(target_os = "linux")]
fn interface_index(name: &str) -> io::Result<u32> {
    Ok(rustix::net::netdevice::name_to_index(std::os::unix::net::UnixDatagram::unbound()?, name)?)
}

#[cfg(not(target_os = "linux"))]
fn interface_index(_name: &str) -> io::Result<u32> {
    Err(io::Error::new(io::ErrorKind::Unsupported, "use its index on this system"))
}

/// Connects to whichever of these answers first. They are tried in their order, each as soon as the one before has
/// refused or has said nothing for a moment; for how long all in all is for the caller to say.
///
/// # Errors
/// What the last one said, when all have refused; `NotFound` when there is none.
pub async fn connect(addresses: &[SocketAddr]) -> io::Result<TcpStream> {
    connect_from(None, addresses).await
}

/// Like [`connect`], but from the local address `source`, if it is given and in the destination's address family.
pub async fn connect_from(source: Option<IpAddr>, addresses: &[SocketAddr]) -> io::Result<TcpStream> {
    let mut refused = io::Error::new(io::ErrorKind::NotFound, "the host name resolved to no address");
    let mut left = addresses.iter();
    let mut tried = FuturesUnordered::new();
    loop {
        tried.extend(left.next().map(|address| connect_to(source, *address)));
        tokio::select! {
            next = tried.next() => match next {
                Some(Ok(stream)) => return Ok(stream),
                Some(Err(error)) => refused = error,
                None => return Err(refused),
            },
            () = sleep(NEXT_AFTER), if left.len() > 0 => {}
        }
    }
}

async fn connect_to(source: Option<IpAddr>, address: SocketAddr) -> io::Result<TcpStream> {
    let attempt = async {
        let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
        if let Some(source) = source.filter(|source| source.is_ipv4() == address.is_ipv4()) {
            // A link-local source needs the destination's zone.
            let mut local = address;
            local.set_ip(source);
            local.set_port(0);
            socket.bind(local)?;
        }
        socket.connect(address).await
    };
    attempt.await.map_err(|error| io::Error::new(error.kind(), format!("dial {address}: {error}")))
}

#[cfg(test)]
mod tests {
    use socket2::{Domain, Socket, Type};
    use tokio::net::TcpListener;

    use super::*;

    /// An address that answers no connection, as behind a firewall: nobody takes those that wait there, and there is room
    /// for no more. Holds as long as what comes with it.
    async fn silent() -> (SocketAddr, impl Sized) {
        let listener = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
        listener.bind(&SocketAddr::from(([127, 0, 0, 1], 0)).into()).unwrap();
        listener.listen(0).unwrap();
        let address = listener.local_addr().unwrap().as_socket().unwrap();
        let mut waiting = Vec::new();
        while let Ok(stream) = tokio::time::timeout(NEXT_AFTER, TcpStream::connect(address)).await {
            waiting.push(stream.unwrap());
        }
        (address, (listener, waiting))
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn a_zone_is_the_name_or_the_index_of_an_interface() {
        let ip: IpAddr = "fe80::1".parse().unwrap();
        let address = |host: &str| socket_address(host, ip, 2380).map(|address| address.to_string());
        assert_eq!(address("fe80::1%25lo").unwrap(), "[fe80::1%1]:2380");
        assert_eq!(address("fe80::1%257").unwrap(), "[fe80::1%7]:2380");
        assert_eq!(address("db.test").unwrap(), "[fe80::1]:2380");
        let error = address("fe80::1%25missing0").unwrap_err();
        assert!(error.to_string().contains("interface \"missing0\""), "{error}");
    }

    #[tokio::test]
    async fn connects_from_the_source_address() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let source = IpAddr::from([127, 0, 0, 9]);
        let _stream = connect_from(Some(source), &[listener.local_addr().unwrap()]).await.unwrap();
        assert_eq!(listener.accept().await.unwrap().1.ip(), source);
    }

    #[tokio::test]
    async fn an_address_that_leads_nowhere_does_not_hide_the_next() {
        let (silent, _held) = silent().await;
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (good, refused) = (listener.local_addr().unwrap(), SocketAddr::from(([127, 0, 0, 1], 1)));
        for addresses in [&[silent, good][..], &[refused, silent, good], &[good, silent]] {
            assert_eq!(connect(addresses).await.unwrap().peer_addr().unwrap(), good, "{addresses:?}");
        }
        let error = connect(&[refused]).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::ConnectionRefused, "{error}");
        assert_eq!(connect(&[]).await.unwrap_err().kind(), io::ErrorKind::NotFound);
    }
}
