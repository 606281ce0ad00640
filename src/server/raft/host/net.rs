//! Opens and accepts the byte streams between members.

use std::io;
use std::net::SocketAddr;

use kvorum_core::dial;
use kvorum_core::host_url::HostUrl;
use kvorum_tls::{Connector, Protocol, Socket, Stream};
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::UnixStream;

use super::Host;
use crate::timing::Timing;

/// A two-way byte stream.
pub trait Duplex: AsyncRead + AsyncWrite + Send + Sync + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Sync + Unpin> Duplex for T {}

/// A connection to a peer, after the TLS handshake if there is one.
pub type PeerStream = Box<dyn Duplex>;

impl Host {
    /// Connects to one of the addresses of an `http` or `https` URL, and returns which one.
    pub(crate) async fn connect(
        &self,
        url: &HostUrl,
        addresses: &[SocketAddr],
        tls: &Connector,
        timing: &Timing,
    ) -> io::Result<(PeerStream, SocketAddr)> {
        if let Some(simulator) = &self.simulator {
            let address = *addresses.first().ok_or(io::ErrorKind::NotFound)?;
            return Ok((simulator.connect(address).await?, address));
        }
        let stream = dial::connect_from(tls.source_ip(), addresses).await?;
        let (address, socket) = (stream.peer_addr()?, stream.into());
        tune(&socket, timing)?;
        Ok((secure(socket, url, tls).await?, address))
    }

    /// Connects to a `unix` or `unixs` URL.
    pub(crate) async fn connect_unix(&self, url: &HostUrl, tls: &Connector) -> io::Result<PeerStream> {
        if self.simulator.is_some() {
            return Err(io::ErrorKind::Unsupported.into());
        }
        secure(UnixStream::connect(url.host()).await?.into(), url, tls).await
    }
}

/// Takes over a connection that another runtime has accepted.
pub(crate) fn accept(mut stream: Stream, timing: &Timing) -> io::Result<PeerStream> {
    stream.move_to_current_runtime()?;
    tune(stream.socket(), timing)?;
    Ok(Box::new(stream))
}

async fn secure(socket: Socket, url: &HostUrl, tls: &Connector) -> io::Result<PeerStream> {
    let stream: Stream = match url.scheme().is_tls() {
        true => tls.secure(url.server_name(), Protocol::Raft, socket).await?,
        false => socket.into(),
    };
    Ok(Box::new(stream))
}

/// A dead link must be noticed in about an election timeout, and small messages must not wait.
fn tune(socket: &Socket, timing: &Timing) -> io::Result<()> {
    let Socket::Tcp(stream) = socket else { return Ok(()) };
    stream.set_nodelay(true)?;
    let socket = SockRef::from(stream);
    // Only Linux has this option. Other systems build this crate for the offline tools of kvorumctl.
    #[cfg(target_os = "linux")]
    socket.set_tcp_user_timeout(Some(timing.link_timeout()))?;
    let keepalive = TcpKeepalive::new().with_time(timing.link_timeout()).with_interval(timing.link_timeout());
    socket.set_tcp_keepalive(&keepalive)
}
