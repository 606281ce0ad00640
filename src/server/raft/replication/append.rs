//! The append link: a leader's entries to one follower, several frames under way, answers in order.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use futures::stream::{self, BoxStream};
use futures::{Stream, StreamExt};
use openraft::errors::RPCError;
use openraft::raft::{AppendEntriesRequest, StreamAppendResult};
use tokio::time::{Instant, Sleep, sleep, timeout};

use crate::replication::commit_notice::{Cadence, HOLD};
use crate::replication::lag::Lag;
use crate::replication::network::{network_error, rpc_error};
use crate::shared::Shared;
use crate::transport::dial::{Connection, dial};
use crate::transport::message::{Link, Reply, Request};
use crate::transport::peer::Peer;
use crate::types::TypeConfig;

/// Appends under way at once, each of about 1 MiB at most. Deeper pipelines only make batches
/// smaller: what does not fit waits in the log and goes out together.
const WINDOW: usize = 4;

type Answer = Result<StreamAppendResult<TypeConfig>, RPCError<TypeConfig>>;

/// One peer's append link. It is dialled when there is something to send and the peer can be reached
/// at all, and stays for the next session unless an answer is owed on it.
pub(crate) struct Append {
    shared: Arc<Shared>,
    peer: Arc<Peer>,
    idle: Option<Connection>,
    cadence: Cadence,
    lag: Lag,
    /// How long a response may take. A lost frame looks like a slow disk or link, so this starts short, doubles
    /// after each timeout and starts over after a quick response.
    response_timeout: Duration,
}

/// A stream of appends under way.
struct Session<'a, S> {
    home: &'a mut Append,
    /// None until there is something to send.
    connection: Option<Connection>,
    requests: S,
    /// No request comes any more.
    ended: bool,
    /// No answer comes any more.
    over: bool,
    under_way: usize,
    held: Option<Held>,
    alarm: Alarm,
    out: BytesMut,
}

/// A notice of what is committed that waits for entries to ride with.
struct Held {
    request: AppendEntriesRequest<TypeConfig>,
    until: Instant,
}

/// Rings when a notice may have been held for too long. It is not set anew for each, for setting a
/// timer wakes the thread that sets it.
struct Alarm {
    sleep: Pin<Box<Sleep>>,
    is_set: bool,
}

impl Append {
    pub(crate) fn new(shared: Arc<Shared>, peer: Arc<Peer>) -> Self {
        let response_timeout = shared.timing.link_timeout();
        Self { shared, peer, idle: None, cadence: Cadence::default(), lag: Lag::default(), response_timeout }
    }

    pub(crate) fn stream<S>(&mut self, requests: S) -> BoxStream<'_, Answer>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin + 'static,
    {
        let session = Session {
            connection: self.idle.take(),
            home: self,
            requests,
            ended: false,
            over: false,
            under_way: 0,
            held: None,
            alarm: Alarm { sleep: Box::pin(sleep(Duration::ZERO)), is_set: false },
            out: BytesMut::new(),
        };
        stream::unfold(session, |mut session| async move {
            let answer = session.next().await?;
            Some((answer, session))
        })
        .boxed()
    }

    /// openraft does not purge entries that are in flight, so a full WAL cannot wait long for a follower.
    fn is_overdue(&self, waited: Duration) -> bool {
        waited >= self.response_timeout || self.shared.retention.is_full()
    }

    /// Dials once the control link is up, which redials by itself. Not for ever: openraft keeps the
    /// entries that are on their way.
    async fn dial(&self) -> io::Result<Connection> {
        let up = timeout(self.shared.timing.election, self.peer.control.until(true)).await;
        up.map_err(|_| io::Error::from(io::ErrorKind::NotConnected))?;
        dial(&self.shared, &self.peer, Link::Append).await
    }
}

impl<S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Unpin> Session<'_, S> {
    /// The next answer; none when all are in and no request comes any more, or after an error.
    async fn next(&mut self) -> Option<Answer> {
        if self.over {
            return None;
        }
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => match self.begin().await {
                Ok(begun) => begun?,
                Err(error) => {
                    self.over = true;
                    return Some(Err(rpc_error(&error)));
                }
            },
        };
        let answer = self.exchange(&mut connection).await;
        self.over = true;
        match answer {
            Ok(Some(answer)) => {
                // A refusal ends the session, and whatever was sent behind it is refused too.
                self.over = answer.is_err() && self.under_way > 0;
                self.connection = Some(connection).filter(|_| !self.over);
                Some(Ok(answer))
            }
            Ok(None) => {
                self.home.idle = Some(connection);
                None
            }
            Err(error) => Some(Err(network_error(&error))),
        }
    }

    /// Dials and sends the first request; none when there is none. openraft's pauses after errors are
    /// in its giving the request, so it is taken first.
    async fn begin(&mut self) -> io::Result<Option<Connection>> {
        let Some(request) = self.requests.next().await else { return Ok(None) };
        let mut connection = self.home.dial().await?;
        self.send(&mut connection, request).await?;
        Ok(Some(connection))
    }

    async fn send(
        &mut self,
        connection: &mut Connection,
        request: AppendEntriesRequest<TypeConfig>,
    ) -> io::Result<()> {
        self.home.shared.led.tells(&request.vote, request.leader_commit);
        Request::Append(request).put(0, &mut self.out);
        connection.writer.send(&mut self.out).await?;
        self.under_way += 1;
        Ok(())
    }

    async fn exchange(
        &mut self,
        connection: &mut Connection,
    ) -> io::Result<Option<StreamAppendResult<TypeConfig>>> {
        let (check_interval, mut waited) = (self.home.shared.timing.link_timeout(), Duration::ZERO);
        loop {
            if self.ended && self.under_way == 0 {
                return Ok(None);
            }
            let takes_more = !self.ended && self.under_way < WINDOW;
            tokio::select! {
                frame = timeout(check_interval, connection.reader.next()) => match frame {
                    Ok(frame) => {
                        let reply = Reply::get(frame?)?;
                        if waited.is_zero() && matches!(reply, Reply::Append(Ok(_))) {
                            self.home.response_timeout = check_interval;
                        }
                        return self.answered(reply);
                    }
                    Err(_) if self.under_way == 0 => {}
                    Err(late) => {
                        waited += check_interval;
                        if self.home.is_overdue(waited) {
                            self.home.response_timeout = self.home.shared.timing.store_timeout().min(2 * waited);
                            return Err(late.into());
                        }
                    }
                },
                request = self.requests.next(), if takes_more => match request {
                    Some(request) => self.send_or_hold(connection, request).await?,
                    None => {
                        self.ended = true;
                        self.release(connection).await?;
                    }
                },
                () = self.home.peer.asked.notified(), if self.held.is_some() => {
                    self.release(connection).await?;
                }
                () = &mut self.alarm.sleep, if self.alarm.is_set => {
                    self.alarm.is_set = false;
                    self.release_if_late(connection).await?;
                }
            }
        }
    }

    /// Entries go at once, and whatever notice is held goes with them: they tell the same or more.
    async fn send_or_hold(
        &mut self,
        connection: &mut Connection,
        request: AppendEntriesRequest<TypeConfig>,
    ) -> io::Result<()> {
        let now = Instant::now();
        if request.entries.is_empty() {
            if self.home.cadence.notice(now) {
                let until = self.held.take().map_or(now + HOLD, |held| held.until);
                self.held = Some(Held { request, until });
                self.alarm.set(until);
                return Ok(());
            }
        } else {
            self.home.cadence.entries(now);
            self.held = None;
        }
        self.send(connection, request).await
    }

    async fn release_if_late(&mut self, connection: &mut Connection) -> io::Result<()> {
        match &self.held {
            Some(held) if Instant::now() < held.until => self.alarm.set(held.until),
            Some(_) => {
                self.home.cadence.held_in_vain();
                self.release(connection).await?;
            }
            None => {}
        }
        Ok(())
    }

    async fn release(&mut self, connection: &mut Connection) -> io::Result<()> {
        match self.held.take() {
            Some(held) => self.send(connection, held.request).await,
            None => Ok(()),
        }
    }

    fn answered(&mut self, reply: Reply) -> io::Result<Option<StreamAppendResult<TypeConfig>>> {
        match reply {
            Reply::Append(result) if self.under_way > 0 => {
                self.under_way -= 1;
                if let Ok(Some(last)) = &result {
                    let Append { shared, lag, .. } = &mut *self.home;
                    shared.flushed.there(last.index);
                    if lag.is_hopeless(shared, last.index) {
                        return Err(io::Error::other(
                            "follower cannot keep up with writes; sending a snapshot",
                        ));
                    }
                }
                Ok(Some(result))
            }
            other => Err(crate::codec::bad(format!("expected an append response, received {other:?}"))),
        }
    }
}

impl Alarm {
    /// It rings at this time, or before.
    fn set(&mut self, at: Instant) {
        if !self.is_set {
            self.sleep.as_mut().reset(at);
            self.is_set = true;
        }
    }
}
