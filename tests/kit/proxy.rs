//! A TCP proxy that delays, holds, changes or cuts traffic. [`crate::network`] uses it for the links between members.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::task::AbortOnDropHandle;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    ToServer,
    ToClient,
}

/// Decides what happens to the traffic of a connection.
pub trait Filter: Send + Sync + 'static {
    /// Runs before each chunk is delivered. It may wait or change the chunk, and an error closes the connection.
    ///
    /// The TCP handshake and the end of the stream pass as empty chunks.
    fn pass(&self, direction: Direction, chunk: &mut [u8]) -> impl Future<Output = io::Result<()>> + Send;

    /// Returns the one-way latency, which does not limit throughput.
    fn latency(&self, _direction: Direction) -> Duration {
        Duration::ZERO
    }
}

/// Dropping the proxy closes its listener. Open connections end with either of their sides.
pub struct Proxy {
    pub address: SocketAddr,
    listener: AbortOnDropHandle<()>,
}

impl Proxy {
    /// Starts a proxy on a free port, in front of the server at the `http://` URL `backend`.
    pub async fn start(backend: &str, filter: impl Filter + Clone) -> Proxy {
        let backend =
            backend.trim_start_matches("http://").parse().expect("the URL has an IP address and a port");
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("bind a free port");
        Proxy::serve(listener, backend, move |_| Some(filter.clone()))
    }

    /// Forwards the connections of `listener`. A connection for which `filter_for` returns `None` is closed.
    pub fn serve<F: Filter>(
        listener: TcpListener,
        backend: SocketAddr,
        filter_for: impl Fn(&TcpStream) -> Option<F> + Send + 'static,
    ) -> Proxy {
        Proxy::route(listener, move |client| Some((backend, filter_for(client)?)))
    }

    /// Like [`Self::serve`], with a backend for each connection.
    pub(crate) fn route<F: Filter>(
        listener: TcpListener,
        mut choose: impl FnMut(&TcpStream) -> Option<(SocketAddr, F)> + Send + 'static,
    ) -> Proxy {
        let address = listener.local_addr().expect("a listener has an address");
        let task = tokio::spawn(async move {
            loop {
                let (client, _) = listener.accept().await.expect("accept a connection");
                if let Some((backend, filter)) = choose(&client) {
                    tokio::spawn(relay(client, backend, filter));
                }
            }
        });
        Proxy { address, listener: AbortOnDropHandle::new(task) }
    }

    pub fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    /// Returns once new connections are refused.
    pub async fn close(self) {
        self.listener.abort();
        assert!(self.listener.await.is_err_and(|error| error.is_cancelled()), "the proxy failed");
    }
}

async fn relay(mut client: TcpStream, backend: SocketAddr, filter: impl Filter) -> io::Result<()> {
    // The TCP handshake takes one round trip.
    for direction in [Direction::ToServer, Direction::ToClient] {
        filter.pass(direction, &mut []).await?;
        sleep(filter.latency(direction)).await;
    }
    let mut server = TcpStream::connect(backend).await?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let ((from_client, to_client), (from_server, to_server)) = (client.split(), server.split());
    tokio::try_join!(
        copy(&filter, Direction::ToServer, from_client, to_server),
        copy(&filter, Direction::ToClient, from_server, to_client)
    )
    .map(drop)
}

/// Copies one direction through a queue, which holds the chunks that are in flight.
async fn copy(
    filter: &impl Filter,
    direction: Direction,
    mut reader: ReadHalf<'_>,
    mut writer: WriteHalf<'_>,
) -> io::Result<()> {
    let (queue, mut in_flight) = mpsc::channel(4096);
    let receive = async move {
        let mut buffer = vec![0; 16 << 10];
        loop {
            let length = reader.read(&mut buffer).await.unwrap_or(0);
            let chunk = (Instant::now() + filter.latency(direction), buffer[..length].to_vec());
            if queue.send(chunk).await.is_err() || length == 0 {
                return Ok(());
            }
        }
    };
    let deliver = async {
        while let Some((arrival, mut bytes)) = in_flight.recv().await {
            if arrival > Instant::now() {
                sleep_until(arrival).await;
            }
            filter.pass(direction, &mut bytes).await?;
            writer.write_all(&bytes).await?;
        }
        writer.shutdown().await
    };
    tokio::try_join!(receive, deliver).map(drop)
}
