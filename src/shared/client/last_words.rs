//! Why a connection ended. Whoever has sent a request by it hears only that it is closed; and a server that does not
//! like a client says so only after TLS has begun, so that the connection has come about by then.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};

use hyper_util::client::legacy::connect::{Connected, Connection};
use kvorum_tls::CertificateRejection;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::dial::Stream;

/// What ended an endpoint's last connection, if anything went wrong with it.
#[derive(Clone, Debug, Default)]
pub(super) struct LastWords {
    text: Arc<Mutex<Option<String>>>,
    /// Outlives the connection. The gRPC and HTTP connections of an endpoint share it.
    rejection: Arc<Mutex<Option<CertificateRejection>>>,
    /// A connection has closed since the last response.
    pub has_closed: Arc<AtomicBool>,
}

impl LastWords {
    pub(super) fn get(&self) -> Option<String> {
        self.text.lock().clone()
    }

    /// Returns a recorder for a parallel connection to the same endpoint.
    pub(super) fn fork(&self) -> LastWords {
        LastWords { rejection: self.rejection.clone(), ..Self::default() }
    }

    /// Records `error` if it is a certificate error. hyper and tonic would keep only its text.
    pub(super) fn record_rejection(&self, error: &io::Error) {
        if let Some(rejection) = CertificateRejection::of(error) {
            *self.rejection.lock() = Some(rejection);
        }
    }

    pub(super) fn take_rejection(&self) -> Option<CertificateRejection> {
        self.rejection.lock().take()
    }

    /// Listens to another connection, and forgets the one before.
    pub(super) fn of(&self, stream: Box<dyn Stream>) -> Heard {
        *self.text.lock() = None;
        Heard { stream, words: self.clone(), is_proxied: false }
    }
}

pub(super) struct Heard {
    stream: Box<dyn Stream>,
    words: LastWords,
    /// Whether the other end is an HTTP proxy, which needs absolute URLs.
    pub is_proxied: bool,
}

impl Drop for Heard {
    fn drop(&mut self) {
        self.words.has_closed.store(true, Ordering::Relaxed);
    }
}

impl Connection for Heard {
    fn connected(&self) -> Connected {
        Connected::new().proxy(self.is_proxied)
    }
}

impl Heard {
    fn note<T>(&self, done: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        if let Poll::Ready(Err(error)) = &done {
            self.words.record_rejection(error);
            self.words.text.lock().get_or_insert_with(|| error.to_string());
        }
        done
    }

    /// A server that closes has often said why before, and that lies there unread. Where the runtime does not know
    /// of it yet, it soon will: whatever cannot be written to has ended for readers as well.
    fn wrote<T>(&mut self, context: &mut Context<'_>, done: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        if let Poll::Ready(Err(error)) = &done {
            let is_cut = matches!(error.kind(), io::ErrorKind::BrokenPipe | io::ErrorKind::ConnectionReset);
            let read = Pin::new(&mut *self).poll_read(context, &mut ReadBuf::new(&mut [0]));
            if is_cut && read.is_pending() {
                return Poll::Pending;
            }
        }
        self.note(done)
    }
}

impl AsyncRead for Heard {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let done = Pin::new(&mut self.stream).poll_read(context, buffer);
        self.note(done)
    }
}

impl AsyncWrite for Heard {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let done = Pin::new(&mut self.stream).poll_write(context, bytes);
        self.wrote(context, done)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let done = Pin::new(&mut self.stream).poll_flush(context);
        self.wrote(context, done)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        pieces: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let done = Pin::new(&mut self.stream).poll_write_vectored(context, pieces);
        self.wrote(context, done)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }
}
