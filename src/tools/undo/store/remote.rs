//! Both ends of a store that is read over a byte stream. `frame` has the format.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use kvorum_core::transfer::{FailureReason as Reason, TransferError};
use prost::Message;
use serde_json::Value;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::frame::{self, FrameReader, FrameWriter, invalid};
use super::{Item, LocalStore, QUEUED_ITEMS, Request};
use crate::Result;

const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);
const FRAME_TIMEOUT: Duration = Duration::from_secs(120);

/// A byte stream to the other end.
pub struct Connection {
    pub reader: Box<dyn AsyncRead + Send + Unpin>,
    pub writer: Box<dyn AsyncWrite + Send + Unpin>,
}

/// Starts the serving end and connects to it. The error is shown to the user.
pub type Connect = Box<dyn FnOnce() -> BoxFuture<'static, Result<Connection, String>> + Send>;

pub(super) enum RemoteStore {
    Unused(Connect),
    Open(Box<Session>),
    /// Every further request fails with this error, because the stream may be in the middle of a response.
    Broken(TransferError),
}

impl RemoteStore {
    pub(super) async fn ask(
        &mut self,
        request: &Request,
        visit: impl FnMut(Item) -> Result<()>,
    ) -> Result<Value> {
        let taken = std::mem::replace(self, Self::Broken(broken("a request was abandoned")));
        let exchange = async {
            let mut session = match taken {
                Self::Unused(connect) => Box::new(Session::open(connect).await?),
                Self::Open(session) => session,
                Self::Broken(error) => return Err(error),
            };
            let outcome = session.exchange(request, visit).await?;
            Ok((session, outcome))
        };
        let outcome;
        (*self, outcome) = match exchange.await {
            Ok((session, outcome)) => (Self::Open(session), outcome),
            Err(error) => (Self::Broken(error.clone()), Err(error)),
        };
        outcome
    }
}

pub(super) struct Session {
    reader: FrameReader,
    writer: FrameWriter,
}

impl Session {
    fn new(Connection { reader, writer }: Connection) -> Self {
        Self { reader: FrameReader::new(reader), writer: FrameWriter::new(writer) }
    }

    async fn open(connect: Connect) -> Result<Self> {
        let mut session = Self::new(connect().await.map_err(|error| Reason::StoreUnavailable.error(error))?);
        within_timeout(session.writer.greet()).await?;
        match within_timeout(session.reader.read_greeting()).await? {
            Some(frame::VERSION) => Ok(session),
            Some(version) => Err(other_version(version)),
            None => Err(broken("it ended before the greeting")),
        }
    }

    /// Returns the outcome of a complete response.
    async fn exchange(
        &mut self,
        request: &Request,
        mut visit: impl FnMut(Item) -> Result<()>,
    ) -> Result<Result<Value>> {
        within_timeout(self.writer.write(frame::REQUEST, &to_json(request))).await?;
        within_timeout(self.writer.flush()).await?;
        let mut outcome = None;
        loop {
            let next = within_timeout(self.reader.read()).await?;
            let (kind, payload) = next.ok_or_else(|| broken("it ended in the middle of a response"))?;
            let payload = Bytes::from(payload);
            match kind {
                frame::PAIR => visit(Item::Pair(Message::decode(payload).map_err(broken)?))?,
                frame::KEY_VERSION => visit(Item::Version(Message::decode(payload).map_err(broken)?))?,
                frame::KEEPALIVE => {}
                frame::REPLY => outcome = Some(Ok(serde_json::from_slice(&payload).map_err(broken)?)),
                frame::FAILURE => {
                    let TransferError { reason, message, .. } =
                        serde_json::from_slice(&payload).map_err(broken)?;
                    outcome = Some(Err(reason.error(message)));
                }
                frame::END => return outcome.ok_or_else(|| broken("a response has no reply")),
                kind => return Err(broken(format!("it has a frame of kind {kind}"))),
            }
        }
    }

    async fn respond(
        &mut self,
        work: impl AsyncFnOnce(mpsc::Sender<Item>) -> Result<Value>,
    ) -> io::Result<()> {
        let (items, mut queue) = mpsc::channel(QUEUED_ITEMS);
        let writer = &mut self.writer;
        let forward = async {
            loop {
                match timeout(KEEPALIVE_INTERVAL, queue.recv()).await {
                    Ok(Some(Item::Pair(pair))) => writer.write(frame::PAIR, &pair.encode_to_vec()).await?,
                    Ok(Some(Item::Version(version))) => {
                        writer.write(frame::KEY_VERSION, &version.encode_to_vec()).await?;
                        // A slow trickle of items must not wait in the buffer until the client gives up.
                        if queue.is_empty() {
                            writer.flush().await?;
                        }
                    }
                    Ok(None) => return io::Result::Ok(()),
                    Err(_) => {
                        writer.write(frame::KEEPALIVE, &[]).await?;
                        writer.flush().await?;
                    }
                }
            }
        };
        match tokio::try_join!(forward, async { Ok(work(items).await) })?.1 {
            Ok(reply) => self.writer.write(frame::REPLY, &to_json(&reply)).await?,
            Err(error) => self.writer.write(frame::FAILURE, &to_json(&error)).await?,
        }
        self.writer.end().await
    }
}

/// Answers requests until the client closes the stream. If `store` is an error, each request fails with it.
pub async fn serve(mut store: Result<LocalStore>, connection: Connection) -> Result<()> {
    let mut session = Session::new(connection);
    let Some(version) = session.reader.read_greeting().await.map_err(broken)? else { return Ok(()) };
    session.writer.greet().await.map_err(broken)?;
    if version != frame::VERSION {
        return Err(other_version(version));
    }
    while let Some((kind, payload)) = session.reader.read().await.map_err(broken)? {
        let request = serde_json::from_slice(&payload).ok().filter(|_| kind == frame::REQUEST);
        let work = async |items| {
            let request = request.ok_or_else(|| {
                Reason::UnsupportedVersion
                    .error("the store's reader does not know this request; upgrade its image")
            })?;
            store.as_mut().map_err(|error| error.clone())?.answer(request, items).await
        };
        session.respond(work).await.map_err(broken)?;
    }
    Ok(())
}

async fn within_timeout<T>(work: impl Future<Output = io::Result<T>>) -> Result<T> {
    let result = timeout(FRAME_TIMEOUT, work).await;
    result.unwrap_or_else(|_| Err(invalid(format!("it stalled for {FRAME_TIMEOUT:?}")))).map_err(broken)
}

fn to_json(value: &impl serde::Serialize) -> Vec<u8> {
    serde_json::to_vec(value).expect("requests and replies are plain data")
}

fn broken(cause: impl std::fmt::Display) -> TransferError {
    Reason::StoreUnavailable
        .error(format!("the stream of the store's records failed: {cause}; run the command again"))
}

fn other_version(version: u8) -> TransferError {
    Reason::UnsupportedVersion.error(format!(
        "the other end of the store's stream uses protocol version {version}, and this end uses {}; use the same \
         release on both",
        frame::VERSION
    ))
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use tokio::io::AsyncReadExt;

    use super::*;
    use crate::state::tests::records;
    use crate::{Store, Version};

    fn items() -> Vec<Item> {
        let pairs = records("a=1@2 b=2@3");
        let version = Item::Version(Version::of(&pairs[0]));
        pairs.into_iter().map(Item::Pair).chain([version]).collect()
    }

    /// Returns what a server writes for one request.
    async fn response() -> Vec<u8> {
        let (writer, mut output) = tokio::io::duplex(4096);
        let mut session =
            Session::new(Connection { reader: Box::new(tokio::io::empty()), writer: Box::new(writer) });
        session.writer.greet().await.unwrap();
        let work = async |queue: mpsc::Sender<Item>| {
            items().into_iter().for_each(|item| queue.try_send(item).unwrap());
            Ok(Value::from(7))
        };
        session.respond(work).await.unwrap();
        drop(session);
        let mut bytes = Vec::new();
        output.read_to_end(&mut bytes).await.unwrap();
        bytes
    }

    fn store(connection: Connection) -> Store {
        Store::remote(Box::new(|| async { Ok(connection) }.boxed()))
    }

    async fn read(bytes: Vec<u8>) -> Result<(i64, Vec<Item>)> {
        let connection =
            Connection { reader: Box::new(io::Cursor::new(bytes)), writer: Box::new(tokio::io::sink()) };
        let mut items = Vec::new();
        let visit = |item| {
            items.push(item);
            Ok(())
        };
        let reply = store(connection).ask(Request::Inventory, visit).await?;
        Ok((reply, items))
    }

    #[tokio::test]
    async fn a_cut_or_damaged_stream_is_an_error() {
        let bytes = response().await;
        assert_eq!(read(bytes.clone()).await, Ok((7, items())));
        for index in 0..bytes.len() {
            assert!(read(bytes[..index].to_vec()).await.is_err(), "cut at {index}");
            let mut flipped = bytes.clone();
            flipped[index] ^= 1;
            assert!(read(flipped).await.is_err(), "flipped at {index}");
        }
        assert_eq!(read(b"kvorum-past\x02".to_vec()).await.unwrap_err().reason, Reason::UnsupportedVersion);
    }

    #[tokio::test]
    async fn a_failure_keeps_its_reason_and_the_stream() {
        let connection = |stream| {
            let (reader, writer) = tokio::io::split(stream);
            Connection { reader: Box::new(reader), writer: Box::new(writer) }
        };
        let (client, server) = tokio::io::duplex(64);
        let denied = Reason::StoreAccessDenied.error("denied");
        let ask = async {
            let mut store = store(connection(client));
            for _ in 0..2 {
                assert_eq!(store.ask::<()>(Request::Inventory, |_| Ok(())).await, Err(denied.clone()));
            }
        };
        assert_eq!(tokio::join!(ask, serve(Err(denied.clone()), connection(server))).1, Ok(()));
    }
}
