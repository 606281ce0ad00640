//! Keeps a watch connected: opens a stream, forwards its responses, and replaces it if it fails or stalls.

use std::convert::Infallible;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use futures::FutureExt;
use kvorum_proto::etcdserverpb as pb;
use prost::Message;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout};

use super::cursor::Cursor;
use super::{Delivery, WatchError, WatchOptions, WatchProgress, WatchUpdate};
use crate::exchange::redial_delay;
use crate::{Client, Error, ErrorKind, ServerKind, WatchStream};

const RECONNECT_DELAY_MIN: Duration = Duration::from_millis(100);
const RECONNECT_DELAY_MAX: Duration = Duration::from_millis(250);
/// If etcd reports progress too early, it sends the events within 100 ms.
const SETTLE_TIME: Duration = Duration::from_millis(250);
const CONFIRM_INTERVAL: Duration = Duration::from_secs(1);
/// A watch that is behind and silent for this long moves to the next endpoint. The time doubles with each stall in a
/// row, because a large response may still be on its way, and a new watch makes the member build it again.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);
const STALL_TIMEOUT_MAX: Duration = Duration::from_mins(16);
/// A connection that lasts this long ends an outage, even if it has nothing to deliver.
const STABLE_AFTER: Duration = Duration::from_secs(1);

pub(super) struct Task {
    request: pb::WatchCreateRequest,
    options: WatchOptions,
    cursor: Cursor,
    updates: mpsc::Sender<Delivery>,
    progress_requests: mpsc::UnboundedReceiver<()>,
    stall_timeout: Duration,
    /// The last connection ended because a response was too large.
    needs_fragments: bool,
    failing_since: Option<Instant>,
}

impl Task {
    pub(super) fn new(
        request: pb::WatchCreateRequest,
        options: WatchOptions,
        updates: mpsc::Sender<Delivery>,
        progress_requests: mpsc::UnboundedReceiver<()>,
    ) -> Self {
        let cursor = Cursor::new(request.start_revision, options);
        Self {
            request,
            options,
            cursor,
            updates,
            progress_requests,
            stall_timeout: STALL_TIMEOUT,
            needs_fragments: false,
            failing_since: None,
        }
    }

    pub(super) async fn run(mut self, client: Client) {
        // A read that checks a connection must go to the same member.
        let mut members = match self.checks_member() {
            true => client.patient(false).each().collect(),
            false => vec![client],
        };
        let error = loop {
            let Err(error) = self.watch(&members[0]).await;
            self.flush().await;
            let outage = self.failing_since.get_or_insert_with(Instant::now).elapsed();
            let is_too_large = self.options.auto_fragment && error.kind() == ErrorKind::TooLarge;
            let has_remedy = (is_too_large && !self.needs_fragments)
                || (error.kind() == ErrorKind::InvalidToken && members[0].has_password());
            match interruption(&error, &self.options, has_remedy, outage) {
                Some(cause) => self.send(WatchUpdate::Interrupted(cause)).await,
                None => break error,
            }
            self.needs_fragments = is_too_large;
            // The next watch repeats the fragments of an incomplete revision.
            self.cursor = Cursor::new(self.cursor.next, self.options);
            members.rotate_left(1);
            sleep(redial_delay(outage).clamp(RECONNECT_DELAY_MIN, RECONNECT_DELAY_MAX)).await;
        };
        while self.updates.send(Err(error.clone())).await.is_ok() {}
    }

    fn checks_member(&self) -> bool {
        let WatchOptions { progress, cluster_id, requires_previous_revision, auto_fragment, .. } =
            self.options;
        progress != WatchProgress::Trusted
            || cluster_id.is_some()
            || requires_previous_revision
            || auto_fragment
    }

    async fn watch(&mut self, member: &Client) -> Result<Infallible, WatchError> {
        let connected = timeout(STALL_TIMEOUT, self.connect(member)).await;
        let endpoints = || member.endpoints().collect::<Vec<_>>().join(",");
        let mut stream = connected.map_err(|_| stalled(&endpoints(), STALL_TIMEOUT))??;
        self.send(WatchUpdate::Connected { endpoint: stream.endpoint().to_owned() }).await;
        let (progress, mut last_activity) = (self.options.progress, Instant::now());
        let silence = match progress {
            WatchProgress::Trusted => STABLE_AFTER,
            WatchProgress::Settled => SETTLE_TIME,
            WatchProgress::AllKeys => CONFIRM_INTERVAL,
        };
        let mut may_request = true;
        loop {
            if may_request && progress == WatchProgress::Settled {
                stream.progress();
            }
            let has_timer = progress != WatchProgress::Trusted || self.failing_since.is_some();
            let response = tokio::select! {
                biased;
                Some(()) = self.progress_requests.recv() => {
                    stream.progress();
                    continue;
                }
                response = receive(&mut stream) => Some(response?),
                () = sleep(silence), if has_timer => None,
            };
            // A request in reply to a notification would never let the watch fall silent.
            may_request =
                response.as_ref().is_none_or(|response| !response.events.is_empty() && !response.fragment);
            if let Some(response) = response {
                self.forward(response, &mut stream).await?;
                last_activity = Instant::now();
            } else if progress == WatchProgress::Trusted || self.confirm_position(member).await? {
                (last_activity, self.failing_since) = (Instant::now(), None);
            } else if last_activity.elapsed() > self.stall_timeout {
                let waited = self.stall_timeout;
                self.stall_timeout = (2 * waited).min(STALL_TIMEOUT_MAX);
                return Err(stalled(stream.endpoint(), waited).into());
            }
        }
    }

    async fn connect(&mut self, member: &Client) -> Result<WatchStream, WatchError> {
        let mut request = pb::WatchCreateRequest { start_revision: self.cursor.next, ..self.request.clone() };
        if self.checks_member() {
            self.read_head(member).await?;
        }
        if self.options.auto_fragment {
            request.fragment |= self.needs_fragments || member.server_kind().await? == ServerKind::Kvorum;
        }
        if self.options.requires_previous_revision {
            self.check_previous_revision(member).await?;
        }
        let mut stream = member.watch(request).await?;
        self.cursor.push(receive(&mut stream).await?)?;
        Ok(stream)
    }

    async fn check_previous_revision(&self, member: &Client) -> Result<(), WatchError> {
        let start_revision = self.cursor.revision();
        match self.read_at(member, start_revision).await {
            Err(error) if error.kind() == ErrorKind::Compacted => {}
            Err(error) if error.kind() != ErrorKind::FutureRevision => return Err(error.into()),
            _ => return Ok(()),
        }
        // Only a watch reports the revision of the compaction.
        let mut stream =
            member.watch(pb::WatchCreateRequest { start_revision, ..self.request.clone() }).await?;
        loop {
            let response = pb::WatchResponse { events: Vec::new(), ..receive(&mut stream).await? };
            Cursor::new(self.cursor.next, self.options).push(response)?;
        }
    }

    /// Reads the first watched key, which needs no further permission.
    async fn read_at(&self, member: &Client, revision: i64) -> Result<pb::ResponseHeader, Error> {
        let key = self.request.key.clone().max(Bytes::from_static(b"\0"));
        let request = pb::RangeRequest { key, revision, count_only: true, ..Default::default() };
        Ok(member.range(&request).await?.header.unwrap_or_default())
    }

    async fn read_head(&self, member: &Client) -> Result<pb::ResponseHeader, WatchError> {
        let (head, expected) = (self.read_at(member, 0).await?, self.cursor.revision());
        self.cursor.check_cluster(&head)?;
        if self.options.cluster_id.is_some() && head.revision < expected {
            return Err(WatchError::Rewound { expected, found: head.revision });
        }
        Ok(head)
    }

    async fn forward(
        &mut self,
        first: pb::WatchResponse,
        stream: &mut WatchStream,
    ) -> Result<(), WatchError> {
        let mut bytes = first.encoded_len();
        self.cursor.push(first)?;
        while bytes < self.options.batch_bytes {
            let Some(response) = receive(stream).now_or_never().transpose()? else { break };
            bytes += response.encoded_len();
            self.cursor.push(response)?;
        }
        self.flush().await;
        if self.options.progress == WatchProgress::Trusted
            && let Some(header) = self.cursor.accept_progress()
        {
            self.failing_since = None;
            self.send(WatchUpdate::Progress { header, at: SystemTime::now() }).await;
        }
        Ok(())
    }

    /// Reports progress and returns true if a silent watch is not behind.
    async fn confirm_position(&mut self, member: &Client) -> Result<bool, WatchError> {
        let at = SystemTime::now();
        let header = match self.cursor.accept_progress() {
            Some(header) => header,
            None => self.read_head(member).await?,
        };
        let is_current = header.revision <= self.cursor.revision();
        if is_current {
            self.send(WatchUpdate::Progress { header, at }).await;
        }
        Ok(is_current)
    }

    async fn flush(&mut self) {
        if let Some((header, events)) = self.cursor.take_events() {
            (self.stall_timeout, self.failing_since) = (STALL_TIMEOUT, None);
            self.send(WatchUpdate::Events { header, events, received_at: SystemTime::now() }).await;
        }
    }

    async fn send(&self, update: WatchUpdate) {
        // This fails only if the watch was dropped, which also aborts this task.
        let _ = self.updates.send(Ok((update, self.cursor.revision()))).await;
    }
}

/// Returns the cause to report if the watch reconnects after `error`. With `has_remedy`, the next connection avoids it.
fn interruption(
    error: &WatchError,
    options: &WatchOptions,
    has_remedy: bool,
    outage: Duration,
) -> Option<Error> {
    let is_forced = has_remedy || (options.retries_refusals && !error.is_denied());
    match error {
        _ if options.retry_for.is_some_and(|limit| outage >= limit) => None,
        WatchError::Failed(cause) if is_forced || cause.may_retry_read() => Some(cause.clone()),
        WatchError::Canceled { .. } if is_forced => Some(Error::unavailable("", error.to_string())),
        _ => None,
    }
}

async fn receive(stream: &mut WatchStream) -> Result<pb::WatchResponse, Error> {
    stream.next().await.ok_or_else(|| Error::unavailable(stream.endpoint(), "the member closed the watch"))?
}

fn stalled(endpoint: &str, waited: Duration) -> Error {
    Error::unavailable(endpoint, format!("the watch made no progress for {waited:?}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_expired_token_is_retried_but_a_denial_is_not() {
        let is_retried = |reason: &str| {
            let error =
                WatchError::Canceled { reason: format!("rpc error: code = X desc = etcdserver: {reason}") };
            interruption(&error, &WatchOptions::default().retry_refusals(), false, Duration::ZERO).is_some()
        };
        assert!(is_retried("invalid auth token"));
        assert!(!is_retried("permission denied"));
    }
}
