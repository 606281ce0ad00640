//! Readiness notification for systemd's `Type=notify`. See sd_notify(3).
//!
//! The `sd-notify` crate cannot reach an abstract socket, which etcd can. The `libsystemd` crate can, but it would
//! add a second crypto library to the server (docs/decisions/0021).

use std::ffi::OsStr;
use std::io;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};

/// Sends `READY=1` to `$NOTIFY_SOCKET`, if it is set.
pub(super) async fn notify_ready() {
    let Some(socket) = std::env::var_os("NOTIFY_SOCKET").filter(|socket| !socket.is_empty()) else { return };
    match send(&socket, b"READY=1").await {
        Ok(()) => tracing::info!("successfully notified init daemon"),
        Err(error) => tracing::error!(%error, ?socket, "failed to notify systemd for readiness"),
    }
}

async fn send(socket: &OsStr, message: &[u8]) -> io::Result<()> {
    let address = match socket.as_bytes().strip_prefix(b"@") {
        Some(name) => SocketAddr::from_abstract_name(name)?,
        None => SocketAddr::from_pathname(socket)?,
    };
    let datagram = UnixDatagram::unbound()?;
    datagram.connect_addr(&address)?;
    datagram.set_nonblocking(true)?;
    tokio::net::UnixDatagram::from_std(datagram)?.send(message).await.map(drop)
}
