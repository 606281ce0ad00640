//! One stream type for TCP and Unix sockets, with or without TLS.

use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::os::fd::AsFd;
use std::pin::Pin;
use std::task::{Context, Poll};

use rustix::net::{RecvFlags, recv};
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf};
use tokio::net::{TcpStream, UnixStream};
use tokio_rustls::TlsStream;

use crate::{CertificateNames, Protocol, chain};

#[derive(Debug)]
pub enum Socket {
    Tcp(TcpStream),
    Unix(UnixStream),
}

impl Socket {
    /// Waits for data and copies it without consuming it. Returns 0 at the end of the stream.
    pub async fn peek(&self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Socket::Tcp(socket) => socket.peek(buffer).await,
            Socket::Unix(socket) => {
                socket
                    .async_io(Interest::READABLE, || Ok(recv(socket, &mut *buffer, RecvFlags::PEEK)?.0))
                    .await
            }
        }
    }

    /// Returns None for a Unix socket. An IPv4 client of an IPv6 listener has its IPv4 address.
    pub fn remote_address(&self) -> io::Result<Option<SocketAddr>> {
        let Socket::Tcp(socket) = self else { return Ok(None) };
        let address = socket.peer_addr()?;
        Ok(Some(SocketAddr::new(address.ip().to_canonical(), address.port())))
    }
}

impl From<TcpStream> for Socket {
    fn from(socket: TcpStream) -> Socket {
        Socket::Tcp(socket)
    }
}

impl From<UnixStream> for Socket {
    fn from(socket: UnixStream) -> Socket {
        Socket::Unix(socket)
    }
}

/// A connection. TLS buffers writes, so flush after each message.
#[derive(Debug)]
pub enum Stream {
    Plain(Socket),
    Tls(Box<TlsStream<Socket>>),
}

impl<S: Into<Socket>> From<S> for Stream {
    fn from(socket: S) -> Stream {
        Stream::Plain(socket.into())
    }
}

impl Stream {
    pub(crate) fn encrypted(stream: TlsStream<Socket>) -> Stream {
        Stream::Tls(Box::new(stream))
    }

    pub fn is_tls(&self) -> bool {
        matches!(self, Stream::Tls(_))
    }

    pub fn socket(&self) -> &Socket {
        match self {
            Stream::Plain(socket) => socket,
            Stream::Tls(stream) => stream.get_ref().0,
        }
    }

    /// Returns whether the handshake selected `protocol`.
    pub fn has_negotiated(&self, protocol: Protocol) -> bool {
        let Stream::Tls(stream) = self else { return false };
        stream.get_ref().1.alpn_protocol().is_some_and(|id| protocol.ids().contains(&id))
    }

    /// Returns the names in the other side's certificate. A server receives only certificates that it verifies.
    pub fn peer_names(&self) -> Option<CertificateNames> {
        let Stream::Tls(stream) = self else { return None };
        let leaf = stream.get_ref().1.peer_certificates()?.first()?;
        Some(CertificateNames::of(&chain::parse(leaf).ok()?))
    }

    /// Registers the socket with the current runtime, so that it no longer depends on the one that accepted it.
    pub fn move_to_current_runtime(&mut self) -> io::Result<()> {
        let socket = match self {
            Stream::Plain(socket) => socket,
            Stream::Tls(stream) => stream.get_mut().0,
        };
        // A TLS stream cannot be reassembled around its socket, so the socket is replaced with a duplicate.
        match socket {
            Socket::Tcp(socket) => {
                *socket = TcpStream::from_std(socket.as_fd().try_clone_to_owned()?.into())?
            }
            Socket::Unix(socket) => {
                *socket = UnixStream::from_std(socket.as_fd().try_clone_to_owned()?.into())?
            }
        }
        Ok(())
    }
}

/// Implements the I/O traits for an enum by delegating to its variants.
macro_rules! delegate_io {
    ($name:ident: $($variant:ident),+) => {
        impl AsyncRead for $name {
            #[inline]
            fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> PollIo<()> {
                match self.get_mut() { $(Self::$variant(io) => Pin::new(io).poll_read(cx, buf)),+ }
            }
        }

        impl AsyncWrite for $name {
            #[inline]
            fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> PollIo<usize> {
                match self.get_mut() { $(Self::$variant(io) => Pin::new(io).poll_write(cx, buf)),+ }
            }

            #[inline]
            fn poll_write_vectored(
                self: Pin<&mut Self>,
                cx: &mut Context<'_>,
                bufs: &[IoSlice<'_>],
            ) -> PollIo<usize> {
                match self.get_mut() { $(Self::$variant(io) => Pin::new(io).poll_write_vectored(cx, bufs)),+ }
            }

            fn is_write_vectored(&self) -> bool {
                true
            }

            #[inline]
            fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> PollIo<()> {
                match self.get_mut() { $(Self::$variant(io) => Pin::new(io).poll_flush(cx)),+ }
            }

            fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> PollIo<()> {
                match self.get_mut() { $(Self::$variant(io) => Pin::new(io).poll_shutdown(cx)),+ }
            }
        }
    };
}

type PollIo<T> = Poll<io::Result<T>>;

delegate_io!(Socket: Tcp, Unix);
delegate_io!(Stream: Plain, Tls);
