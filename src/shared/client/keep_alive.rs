//! Lease keep-alives that survive the loss of a member.
//!
//! A lease is renewed three times per TTL. The client counts the TTL from when it sent the last successful request,
//! so it reports a lost lease no later than the cluster can expire it.

use std::time::Duration;

use futures::StreamExt;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use kvorum_core::types::LeaseId;
use kvorum_proto::etcdserverpb::{LeaseKeepAliveRequest, LeaseKeepAliveResponse};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::stream::Duplex;
use super::{Client, Endpoint, Error, ErrorKind};

const PATH: &str = "/etcdserverpb.Lease/LeaseKeepAlive";
const RECONNECT_DELAY: Duration = Duration::from_millis(100);

/// The most unread responses to keep. Later ones are dropped.
const QUEUE_CAPACITY: usize = 16;

/// Up to this many leases get a stream each. More leases share the streams.
const STREAMS_MAX: usize = 32;
/// The most unanswered renewals on one stream.
const PIPELINE_DEPTH: usize = 128;
const FINISH_TIMEOUT: Duration = Duration::from_secs(5);
const LEADER_SEARCH_TIMEOUT: Duration = Duration::from_secs(1);

/// Renews a lease in the background until it is dropped.
#[derive(Debug)]
pub struct KeepAlive {
    responses: mpsc::Receiver<Result<LeaseKeepAliveResponse, Error>>,
    task: JoinHandle<()>,
}

impl KeepAlive {
    /// Returns the next renewal, or `None` if the lease has expired or was revoked. Cancel-safe.
    ///
    /// An error means that the server refused the renewal, or that none succeeded within the TTL. Renewals then stop.
    pub async fn next(&mut self) -> Option<Result<LeaseKeepAliveResponse, Error>> {
        self.responses.recv().await
    }
}

impl Drop for KeepAlive {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Client {
    /// Renews a lease once. The response has a TTL of 0 if the lease does not exist.
    pub async fn keep_alive_once(&self, lease: LeaseId) -> Result<LeaseKeepAliveResponse, Error> {
        Renewer::new(self.clone(), lease).renew(self.timeouts.call).await
    }

    /// Renews each lease once. Returns the responses, and an error if some are missing.
    ///
    /// Many leases go to the leader, because another member of etcd passes each on in an HTTP request of its own.
    #[doc(hidden)]
    pub async fn keep_alive_each(&self, leases: &[LeaseId]) -> (Vec<LeaseKeepAliveResponse>, Option<Error>) {
        let has_choice = leases.len() > STREAMS_MAX && self.endpoints.len() > 1;
        let leader = if has_choice { self.find_leader().await } else { None };
        let client = leader.as_ref().unwrap_or(self);
        let shares = leases.chunks(leases.len().div_ceil(STREAMS_MAX).max(1));
        let results =
            join_all(shares.map(|share| Renewer::new(client.clone(), share[0]).renew_each(share))).await;
        let (responses, errors): (Vec<_>, Vec<_>) = results.into_iter().unzip();
        (responses.concat(), errors.into_iter().flatten().next())
    }

    /// Returns a client of the endpoint that says it is the leader.
    #[doc(hidden)]
    pub async fn find_leader(&self) -> Option<Client> {
        let ask = |member: Client| async move {
            (member.clone().with_call_timeout(LEADER_SEARCH_TIMEOUT).status().await, member)
        };
        let mut statuses: FuturesUnordered<_> = self.clone().patient(false).each().map(ask).collect();
        while let Some((status, member)) = statuses.next().await {
            if status
                .is_ok_and(|status| status.header.is_some_and(|header| header.member_id == status.leader))
            {
                return Some(member);
            }
        }
        None
    }

    /// Starts renewing a lease. The first renewal must succeed within the call timeout.
    pub fn keep_alive(&self, lease: LeaseId) -> KeepAlive {
        let (sender, responses) = mpsc::channel(QUEUE_CAPACITY);
        let renewer = Renewer::new(self.clone().patient(true), lease);
        let task = tokio::spawn(async move {
            if let Err(error) = renewer.run(&sender).await {
                let _ = sender.send(Err(error)).await;
            }
        });
        KeepAlive { responses, task }
    }
}

type LeaseStream = Duplex<LeaseKeepAliveRequest, LeaseKeepAliveResponse>;

struct Renewer {
    client: Client,
    request: LeaseKeepAliveRequest,
    stream: Option<(Endpoint, LeaseStream)>,
    last_sent: Instant,
}

impl Renewer {
    fn new(client: Client, LeaseId(id): LeaseId) -> Renewer {
        Renewer { client, request: LeaseKeepAliveRequest { id }, stream: None, last_sent: Instant::now() }
    }

    async fn run(
        mut self,
        sender: &mpsc::Sender<Result<LeaseKeepAliveResponse, Error>>,
    ) -> Result<(), Error> {
        let mut limit = self.client.timeouts.call;
        loop {
            let response = self.renew(limit).await?;
            let Ok(ttl @ 1..) = u64::try_from(response.ttl) else { return Ok(()) };
            let ttl = Duration::from_secs(ttl);
            let _ = sender.try_send(Ok(response));
            sleep_until(self.last_sent + ttl / 3).await;
            limit = ttl.saturating_sub(self.last_sent.elapsed());
        }
    }

    async fn renew_each(mut self, leases: &[LeaseId]) -> (Vec<LeaseKeepAliveResponse>, Option<Error>) {
        let mut responses = Vec::with_capacity(leases.len());
        while let Some(&LeaseId(id)) = leases.get(responses.len()) {
            self.request.id = id;
            match self.renew(self.client.timeouts.call).await {
                Ok(response) => responses.push(response),
                Err(error) => return (responses, Some(error)),
            }
            let next = &leases[responses.len()..];
            self.pipeline(&next[..next.len().min(PIPELINE_DEPTH)], &mut responses).await;
        }
        (responses, None)
    }

    /// Sends all requests at once. After a failure it drops the stream, so that `renew` deals with the cause.
    async fn pipeline(&mut self, leases: &[LeaseId], responses: &mut Vec<LeaseKeepAliveResponse>) {
        let Some((endpoint, mut stream)) = self.stream.take() else { return };
        leases.iter().for_each(|&LeaseId(id)| stream.send(LeaseKeepAliveRequest { id }));
        for lease in leases {
            match timeout(self.client.timeouts.call, stream.responses.next()).await {
                Ok(Some(Ok(response))) if response.id == lease.0 => responses.push(response),
                _ => return,
            }
        }
        self.stream = Some((endpoint, stream));
    }

    /// Renews the lease within `limit`, reconnecting and refreshing the token as needed.
    async fn renew(&mut self, limit: Duration) -> Result<LeaseKeepAliveResponse, Error> {
        let endpoints = self.client.endpoints.len();
        // An unresponsive member must leave time to try the others.
        let attempt_limit = if endpoints > 1 { limit / 2 } else { Duration::MAX };
        let mut last = None;
        let attempts = async {
            let (mut failures, mut needs_token) = (0, false);
            loop {
                let error = match self.attempt(attempt_limit, needs_token).await {
                    Ok(response) => return Ok(response),
                    Err(error) => error,
                };
                failures += 1;
                needs_token = self.client.may_sign_in_again(&error);
                // A lost lease costs its keys, so a refusal that may be one member's own is also worth a retry.
                let is_local =
                    matches!(error.kind(), ErrorKind::MemoryLimit | ErrorKind::Corrupt | ErrorKind::Other);
                let may_retry =
                    (error.may_retry_read() || is_local) && (self.client.patient || failures < endpoints);
                if !needs_token && !may_retry {
                    return Err(error);
                }
                last = Some(Box::new(error));
                sleep(RECONNECT_DELAY).await;
            }
        };
        let result = timeout(limit, attempts).await;
        result.unwrap_or(Err(Error::Deadline { after: limit, last, is_sent: true }))
    }

    /// Sends one request. The stream is kept only if the request succeeds.
    async fn attempt(&mut self, limit: Duration, needs_token: bool) -> Result<LeaseKeepAliveResponse, Error> {
        let deadline = Instant::now().checked_add(limit);
        match needs_token {
            true => self.client.sign_in(deadline).await?,
            false => self.client.sign_in_once(deadline).await?,
        }
        let (endpoint, stream) = self.stream.take().unzip();
        let endpoint = endpoint.unwrap_or_else(|| self.client.next_endpoint().clone());
        let unavailable = |text: String| {
            endpoint.note_failed();
            Error::unavailable(endpoint.text(), text)
        };
        self.last_sent = Instant::now();
        let exchange = async {
            let mut stream = match stream {
                Some(stream) => {
                    stream.send(self.request);
                    stream
                }
                None => self.client.duplex_at(&endpoint, PATH, self.request).await?,
            };
            let response = stream.responses.next().await.transpose()?;
            Ok((stream, response))
        };
        let result: Result<_, Error> = timeout(limit, exchange)
            .await
            .map_err(|_| unavailable(format!("no keep-alive response within {limit:?}")))?;
        let (stream, response) = result?;
        let response =
            response.ok_or_else(|| unavailable("the member closed the keep-alive stream".into()))?;
        self.stream = Some((endpoint, stream));
        Ok(response)
    }
}

/// etcd 3.5 counts a canceled stream as a failed call, which fires its alerts. The stream finishes in the background,
/// so that the caller does not wait for another round trip.
impl Drop for Renewer {
    fn drop(&mut self) {
        if let (Some((_, stream)), Ok(runtime)) = (self.stream.take(), tokio::runtime::Handle::try_current())
        {
            runtime.spawn(async move { timeout(FINISH_TIMEOUT, stream.finish()).await });
        }
    }
}
