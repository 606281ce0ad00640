//! The append link, which pipelines the leader's entries to one follower. Responses arrive in the order of the
//! requests. Most commit notices get none; see [`needs_response`].

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use futures::stream::{self, BoxStream};
use futures::{Stream, StreamExt};
use openraft::errors::{NetworkError, RPCError, Unreachable};
use openraft::raft::{AppendEntriesRequest, AppendResult};
use tokio::time::{Instant, Sleep, sleep, sleep_until, timeout};

use super::commit_notice::{Cadence, HOLD, needs_response};
use super::lag::{Lag, LagPolicy};
use super::window::Window;
use crate::log::sync_gate::SyncGate;
use crate::node::leader_commit::LeaderCommit;
use crate::timing::Timing;
use crate::transport::dial::{Connection, Dialer};
use crate::transport::message::{Link, NO_RESPONSE, Reply, Request};
use crate::transport::peer::Peer;
use crate::types::{LogId, TypeConfig};

pub(super) type AppendOutcome = Result<AppendResult<TypeConfig>, RPCError<TypeConfig>>;

/// What all append links have in common.
pub(crate) struct AppendContext {
    pub timing: Timing,
    pub dialer: Arc<Dialer>,
    pub leader_commit: LeaderCommit,
    pub sync_gate: SyncGate,
    pub lag_policy: LagPolicy,
}

/// One peer's append link. It is dialed when there is something to send and the peer is reachable. The next session
/// reuses the connection unless a response is outstanding.
pub(crate) struct AppendLink {
    context: Arc<AppendContext>,
    peer: Arc<Peer>,
    idle: Option<Connection>,
    cadence: Cadence,
    lag: Lag,
    /// How long a response may take. A lost frame looks like a slow disk or link, so this starts short, doubles
    /// after each timeout and starts over after a quick response.
    response_timeout: Duration,
}

/// One of openraft's streams of appends.
struct Session<'a, S> {
    link: &'a mut AppendLink,
    /// `None` until there is something to send.
    connection: Option<Connection>,
    requests: S,
    /// The stream of requests has ended.
    has_all_requests: bool,
    /// No more responses will be returned.
    is_finished: bool,
    in_flight: Window,
    /// The last entry that this session has sent.
    last_entry: Option<LogId>,
    held: Option<HeldNotice>,
    hold_timer: LazyTimer,
    response_timer: LazyTimer,
    out: BytesMut,
}

/// A commit notice that waits for the next entries.
struct HeldNotice {
    request: AppendEntriesRequest<TypeConfig>,
    until: Instant,
}

/// Fires when a deadline may have passed. It is not reset for each request, because setting a timer takes a lock and can wake
/// the thread that sets it.
struct LazyTimer {
    sleep: Pin<Box<Sleep>>,
    is_set: bool,
}

impl AppendLink {
    pub(crate) fn new(context: Arc<AppendContext>, peer: Arc<Peer>) -> Self {
        let response_timeout = context.timing.link_timeout();
        Self { context, peer, idle: None, cadence: Cadence::default(), lag: Lag::default(), response_timeout }
    }

    pub(crate) fn stream<S>(&mut self, requests: S) -> BoxStream<'_, AppendOutcome>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin + 'static,
    {
        let session = Session {
            connection: self.idle.take(),
            link: self,
            requests,
            has_all_requests: false,
            is_finished: false,
            in_flight: Window::default(),
            last_entry: None,
            held: None,
            hold_timer: LazyTimer::new(),
            response_timer: LazyTimer::new(),
            out: BytesMut::new(),
        };
        stream::unfold(session, |mut session| async move {
            let response = session.next().await?;
            Some((response, session))
        })
        .boxed()
    }

    /// openraft does not purge entries that are in flight, so a full WAL cannot wait long for a follower.
    fn is_overdue(&self, waited: Duration) -> bool {
        waited >= self.response_timeout || self.context.lag_policy.wal_pressure.must_purge()
    }

    /// Dials once the control link, which redials on its own, is up. The wait is limited, because openraft cannot purge
    /// the entries that are in flight.
    async fn dial(&self) -> io::Result<Connection> {
        let up = timeout(self.context.timing.election, self.peer.control.until(true)).await;
        up.map_err(|_| io::Error::from(io::ErrorKind::NotConnected))?;
        self.context.dialer.dial(&self.peer, Link::Append).await
    }
}

impl<S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Unpin> Session<'_, S> {
    /// Returns the next response, or `None` after the last one or after an error.
    async fn next(&mut self) -> Option<AppendOutcome> {
        if self.is_finished {
            return None;
        }
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => match self.connect().await {
                Ok(connection) => connection?,
                Err(error) => {
                    self.is_finished = true;
                    return Some(Err(unreachable_error(&error)));
                }
            },
        };
        let response = self.exchange(&mut connection).await;
        self.is_finished = true;
        match response {
            Ok(Some(response)) => {
                // A rejection ends the session, because the follower also rejects the appends behind it.
                self.is_finished = response.is_err() && !self.in_flight.is_empty();
                self.connection = Some(connection).filter(|_| !self.is_finished);
                Some(Ok(response))
            }
            Ok(None) => {
                self.link.idle = Some(connection);
                None
            }
            Err(error) => Some(Err(network_error(&error))),
        }
    }

    /// Dials and sends the first request, or returns `None` if there is none. It takes the request before it dials,
    /// because openraft implements its backoff by delaying that request.
    async fn connect(&mut self) -> io::Result<Option<Connection>> {
        let Some(request) = self.requests.next().await else { return Ok(None) };
        let mut connection = self.link.dial().await?;
        self.send(&mut connection, request).await?;
        Ok(Some(connection))
    }

    async fn send(
        &mut self,
        connection: &mut Connection,
        request: AppendEntriesRequest<TypeConfig>,
    ) -> io::Result<()> {
        self.link.context.leader_commit.record_sent(&request.vote, request.leader_commit);
        let is_awaited = needs_response(&request, self.last_entry);
        self.last_entry = request.entries.last().map(|entry| entry.log_id).or(self.last_entry);
        Request::Append(request).put(if is_awaited { 0 } else { NO_RESPONSE }, &mut self.out);
        if is_awaited {
            self.in_flight.push(self.out.len(), Instant::now());
        }
        connection.writer.send(&mut self.out).await
    }

    async fn exchange(
        &mut self,
        connection: &mut Connection,
    ) -> io::Result<Option<AppendResult<TypeConfig>>> {
        let (check_interval, mut waited) = (self.link.context.timing.link_timeout(), Duration::ZERO);
        // Sending more does not postpone it.
        let mut check_at = None;
        loop {
            if self.has_all_requests && self.in_flight.is_empty() {
                return Ok(None);
            }
            let now = Instant::now();
            if !self.in_flight.is_empty() {
                self.response_timer.set(*check_at.get_or_insert(now + check_interval));
            }
            let opens_at = self.in_flight.opens_at(now).filter(|_| !self.has_all_requests);
            let has_capacity = opens_at == Some(now);
            tokio::select! {
                frame = connection.reader.next() => {
                    let reply = Reply::get(frame?)?;
                    if waited.is_zero() && matches!(reply, Reply::Append(Ok(_))) {
                        self.link.response_timeout = check_interval;
                    }
                    return self.on_response(reply);
                }
                () = &mut self.response_timer.sleep, if self.response_timer.is_set => {
                    self.response_timer.is_set = false;
                    if check_at.is_none_or(|at| Instant::now() < at) {
                        continue;
                    }
                    (check_at, waited) = (None, waited + check_interval);
                    if self.link.is_overdue(waited) {
                        self.link.response_timeout = self.link.context.timing.store_timeout().min(2 * waited);
                        return Err(io::ErrorKind::TimedOut.into());
                    }
                }
                () = sleep_until_some(opens_at), if !has_capacity => {}
                request = self.requests.next(), if has_capacity => match request {
                    Some(request) => self.send_or_hold(connection, request).await?,
                    None => {
                        self.has_all_requests = true;
                        self.release(connection).await?;
                    }
                },
                () = self.link.peer.commit_wanted.notified(), if self.held.is_some() => {
                    self.release(connection).await?;
                }
                () = &mut self.hold_timer.sleep, if self.hold_timer.is_set => {
                    self.hold_timer.is_set = false;
                    self.release_if_late(connection).await?;
                }
            }
        }
    }

    /// Sends entries at once. They replace a held notice, because their commit index is at least as high.
    async fn send_or_hold(
        &mut self,
        connection: &mut Connection,
        request: AppendEntriesRequest<TypeConfig>,
    ) -> io::Result<()> {
        let now = Instant::now();
        if request.entries.is_empty() {
            if self.link.cadence.on_notice(now) {
                let until = self.held.take().map_or(now + HOLD, |held| held.until);
                self.held = Some(HeldNotice { request, until });
                self.hold_timer.set(until);
                return Ok(());
            }
        } else {
            self.link.cadence.on_entries(now);
            self.held = None;
        }
        self.send(connection, request).await
    }

    async fn release_if_late(&mut self, connection: &mut Connection) -> io::Result<()> {
        match &self.held {
            Some(held) if Instant::now() < held.until => self.hold_timer.set(held.until),
            Some(_) => {
                self.link.cadence.on_hold_expired();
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

    fn on_response(&mut self, reply: Reply) -> io::Result<Option<AppendResult<TypeConfig>>> {
        match reply {
            Reply::Append(result) if !self.in_flight.is_empty() => {
                self.in_flight.pop();
                if let Ok(Some(last)) = &result {
                    let AppendLink { context, lag, .. } = &mut *self.link;
                    context.sync_gate.on_follower_ack(last.index);
                    if lag.needs_snapshot(&context.lag_policy, last.index) {
                        return Err(io::Error::other(
                            "follower cannot keep up with writes; sending a snapshot",
                        ));
                    }
                }
                Ok(Some(result))
            }
            other => {
                Err(crate::codec::invalid_data(format!("expected an append response, received {other:?}")))
            }
        }
    }
}

async fn sleep_until_some(deadline: Option<Instant>) {
    match deadline {
        Some(deadline) => sleep_until(deadline).await,
        None => std::future::pending().await,
    }
}

impl LazyTimer {
    fn new() -> Self {
        Self { sleep: Box::pin(sleep(Duration::ZERO)), is_set: false }
    }

    /// Makes the timer fire at `at` or earlier.
    fn set(&mut self, at: Instant) {
        if !self.is_set {
            self.sleep.as_mut().reset(at);
            self.is_set = true;
        }
    }
}

/// openraft backs off before it retries after this error.
pub(super) fn unreachable_error(error: &io::Error) -> RPCError<TypeConfig> {
    RPCError::Unreachable(Unreachable::new(error))
}

/// openraft retries at once after this error.
pub(super) fn network_error(error: &io::Error) -> RPCError<TypeConfig> {
    RPCError::Network(NetworkError::new(error))
}
