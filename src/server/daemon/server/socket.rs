//! Listening sockets for TCP and Unix URLs.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::os::unix::fs::FileTypeExt;
use std::time::Duration;
use std::{fs, io};

use kvorum_core::host_url::HostUrl;
use kvorum_core::types::to_listen_on;
use socket2::{Domain, Protocol, SockAddr, Socket, TcpKeepalive, Type};
use tokio::net::{TcpListener, UnixListener};

use super::config::SocketOptions;

const BACKLOG: i32 = 1024;
/// The idle time before a TCP keepalive probe, and the time between probes, as in etcd.
const TCP_KEEPALIVE: Duration = Duration::from_secs(30);
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(50);

/// One address to listen on. It serves both plain text and TLS if it is listed with both schemes.
#[derive(Clone, Debug)]
pub(super) struct Binding {
    pub(super) url: HostUrl,
    pub(super) plain: bool,
    pub(super) tls: bool,
}

impl Binding {
    /// Groups URLs by address.
    pub(super) fn group(urls: &[HostUrl]) -> Vec<Binding> {
        let mut bindings = Vec::<Binding>::new();
        for url in urls {
            let tls = url.scheme().is_tls();
            match bindings.iter_mut().find(|binding| is_same_address(&binding.url, url)) {
                Some(binding) if tls => binding.tls = true,
                Some(binding) => binding.plain = true,
                None => bindings.push(Binding { url: url.clone(), plain: !tls, tls }),
            }
        }
        bindings
    }
}

/// Port 0 selects a new port each time, so it equals no other address.
pub(super) fn is_same_address(one: &HostUrl, other: &HostUrl) -> bool {
    let is_unix = one.scheme().is_unix();
    one.authority() == other.authority()
        && is_unix == other.scheme().is_unix()
        && (is_unix || one.port() != 0)
}

pub(super) enum Listener {
    Tcp(TcpListener),
    /// The file is removed on drop.
    Unix {
        listener: UnixListener,
        path: String,
    },
}

impl Listener {
    pub(super) fn bind(url: &HostUrl, options: SocketOptions) -> io::Result<Listener> {
        let bound = match url.scheme().is_unix() {
            true => {
                bind_unix(url.host()).map(|listener| Listener::Unix { listener, path: url.host().to_owned() })
            }
            false => bind_tcp(url, options).map(Listener::Tcp),
        };
        bound.map_err(|error| io::Error::new(error.kind(), format!("listen {url}: {error}")))
    }

    pub(super) fn address(&self) -> String {
        match self {
            Listener::Tcp(listener) => {
                listener.local_addr().map(|address| address.to_string()).unwrap_or_default()
            }
            Listener::Unix { path, .. } => path.clone(),
        }
    }

    /// Returns the next connection. Retries after an error, because a shortage of file descriptors is temporary.
    pub(super) async fn accept(&self) -> kvorum_tls::Socket {
        loop {
            match self.try_accept().await {
                Ok(socket) => return socket,
                Err(error) => tracing::warn!(%error, "failed to accept a connection"),
            }
            tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
        }
    }

    async fn try_accept(&self) -> io::Result<kvorum_tls::Socket> {
        match self {
            Listener::Tcp(listener) => {
                let (socket, _) = listener.accept().await?;
                socket.set_nodelay(true)?;
                Ok(socket.into())
            }
            Listener::Unix { listener, .. } => Ok(listener.accept().await?.0.into()),
        }
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        if let Listener::Unix { path, .. } = self {
            // If this fails, the next start replaces the file.
            let _ = fs::remove_file(path);
        }
    }
}

/// The host must be an IP address or `localhost`.
fn bind_tcp(url: &HostUrl, options: SocketOptions) -> io::Result<TcpListener> {
    let ip = url.ip().unwrap_or(IpAddr::V4(Ipv4Addr::LOCALHOST));
    let bind = |address: SocketAddr| {
        let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
        if address.is_ipv6() {
            socket.set_only_v6(false)?;
        }
        // A restarted member must get its port back at once, connections in TIME_WAIT or not (as Go does).
        socket.set_reuse_address(true)?;
        if options.reuse_port {
            socket.set_reuse_port(true)?;
        }
        // Accepted sockets inherit this.
        socket
            .set_tcp_keepalive(&TcpKeepalive::new().with_time(TCP_KEEPALIVE).with_interval(TCP_KEEPALIVE))?;
        socket.set_nonblocking(true)?;
        socket.bind(&address.into())?;
        socket.listen(BACKLOG)?;
        TcpListener::from_std(socket.into())
    };
    let addresses = to_listen_on(kvorum_core::dial::socket_address(url.host(), ip, url.port())?);
    let mut bound = Err(io::ErrorKind::AddrNotAvailable.into());
    for address in addresses {
        bound = bind(address);
        if bound.is_ok() {
            break;
        }
    }
    bound
}

/// Replaces a socket that a killed process left behind, but neither a live socket nor any other file.
fn bind_unix(path: &str) -> io::Result<UnixListener> {
    if let Ok(metadata) = fs::symlink_metadata(path) {
        if !metadata.file_type().is_socket() {
            let text = "the file exists and is not a socket; remove it or choose another path";
            return Err(io::Error::new(io::ErrorKind::AlreadyExists, text));
        }
        let probe = Socket::new(Domain::UNIX, Type::STREAM.nonblocking(), None)?;
        if probe
            .connect(&SockAddr::unix(path)?)
            .is_err_and(|error| error.kind() == io::ErrorKind::ConnectionRefused)
        {
            fs::remove_file(path)?;
        }
    }
    UnixListener::bind(path)
}
