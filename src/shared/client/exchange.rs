//! One request and its answer: which endpoint, how often, until when.

use std::error::Error as _;
use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::BoxFuture;
use kvorum_core::reason::{REASON_HEADER, ReasonCode, WILL_RETRY_HEADER};
use kvorum_core::types::{IF_MEMBERSHIP_HEADER, LogIndex, MANAGER_HEADER};
use kvorum_tls::explain;
use prost::Message;
use tokio::time::Instant;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::metadata::{MetadataMap, MetadataValue};
use tonic::transport::Channel;

use super::endpoint::Endpoint;
use super::erased::{AnyRequest, AnyResponse, ErasedCodec};
use super::error::{Code, Error};
use super::state::ServerState;
use super::{Client, ErrorKind};

/// Attempts of one call that only reads; between rounds over the endpoints lies [`RETRY_AFTER`].
const ATTEMPTS_MAX: usize = 100;
const RETRY_AFTER: Duration = Duration::from_millis(25);

const REDIAL_AFTER_MAX: Duration = Duration::from_millis(500);

/// Returns the pause before dialing again. It grows with the time spent so far, because each attempt can cost the
/// server a TLS handshake.
pub(super) fn redial_delay(elapsed: Duration) -> Duration {
    (elapsed / 2).clamp(RETRY_AFTER, REDIAL_AFTER_MAX)
}

/// Whether a member may see the request a second time.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Repeat {
    Safe,
    Never,
}

/// A unary call before it is sent.
pub(super) struct Call {
    path: &'static str,
    request: AnyRequest,
    codec: ErasedCodec,
    repeat: Repeat,
    /// The membership that the caller has seen.
    seen: Option<LogIndex>,
}

impl Call {
    /// Returns a call whose response has the type `A`.
    pub(super) fn new<A: Message + Default + 'static>(
        path: &'static str,
        request: impl Message + 'static,
        repeat: Repeat,
    ) -> Self {
        Self { path, request: Arc::new(request), codec: ErasedCodec::of::<A>(), repeat, seen: None }
    }

    /// Any member can serve such a write, whereas a drain or a removal may be meant for one member.
    fn writes_data(&self) -> bool {
        self.repeat == Repeat::Never
            && ["/etcdserverpb.KV/", "/etcdserverpb.Lease/"]
                .iter()
                .any(|service| self.path.starts_with(service))
    }
}

type CallResult = Result<(AnyResponse, MetadataMap), Error>;

impl Client {
    /// Sends a request as the client's user, if it has one, until it gets a response.
    pub(super) async fn exchange<Q, A>(
        &self,
        path: &'static str,
        request: &Q,
        repeat: Repeat,
        seen: Option<LogIndex>,
    ) -> Result<(A, MetadataMap), Error>
    where
        Q: Message + Clone + 'static,
        A: Message + Default + 'static,
    {
        self.check_size(request)?;
        let call = Call { seen, ..Call::new::<A>(path, request.clone(), repeat) };
        let (response, metadata) = self.send_as_user(call).await?;
        Ok((response.into_message(), metadata))
    }

    /// The future is boxed, because an `async fn` would be compiled again in each crate that makes a call.
    #[inline(never)]
    fn send_as_user(&self, call: Call) -> BoxFuture<'_, CallResult> {
        Box::pin(async move {
            let deadline = Instant::now().checked_add(self.timeouts.call);
            self.sign_in_once(deadline).await?;
            match self.ask(&call, deadline).await {
                Err(error) if self.may_sign_in_again(&error) => {}
                result => return result,
            }
            // Each change of a user or a role outdates every JWT, including one that was just issued.
            loop {
                self.sign_in(deadline).await?;
                let result = self.ask(&call, deadline).await;
                let is_outdated = result.as_ref().is_err_and(|error| error.kind() == ErrorKind::InvalidToken);
                if !is_outdated || within(deadline, tokio::time::sleep(RETRY_AFTER)).await.is_none() {
                    return result;
                }
            }
        })
    }

    /// Like [`Self::ask`], for futures that other crates compile.
    #[inline(never)]
    pub(super) fn ask_boxed<'a>(
        &'a self,
        call: &'a Call,
        deadline: Option<Instant>,
    ) -> BoxFuture<'a, CallResult> {
        Box::pin(self.ask(call, deadline))
    }

    /// Sends a request until it gets a response, as often as it may be repeated and the deadline allows.
    async fn ask(&self, call: &Call, deadline: Option<Instant>) -> CallResult {
        let (round, started) = (self.endpoints.len(), Instant::now());
        let mut attempts = 0;
        let mut last = None;
        loop {
            let (endpoint, is_sent) = (self.next_endpoint(), AtomicBool::new(false));
            attempts += 1;
            let attempt = self.attempt(endpoint, call, deadline, self.may_redial(attempts), &is_sent);
            let error = match within(deadline, attempt).await {
                None => {
                    endpoint.note_silent();
                    return Err(self.too_late(last, is_sent.into_inner()));
                }
                Some(Ok(answer)) => return Ok(answer),
                Some(Err(error)) => error,
            };
            if !self.may_try_again(&error, call.repeat, attempts) {
                return Err(error);
            }
            let delay = if error.is_unsent() { redial_delay(started.elapsed()) } else { RETRY_AFTER };
            last = Some(error);
            if attempts % round == 0 && within(deadline, tokio::time::sleep(delay)).await.is_none() {
                return Err(self.too_late(last, false));
            }
        }
    }

    /// Does something at one endpoint after the other, until it was sent to one of them.
    pub(super) async fn at_next<'a, T>(
        &'a self,
        work: impl Fn(&'a Endpoint) -> BoxFuture<'a, Result<T, Error>>,
    ) -> Result<T, Error> {
        let mut last = Error::NoEndpoint;
        for _ in 0..self.endpoints.len() {
            match work(self.next_endpoint()).await {
                Err(error) if error.is_unsent() => last = error,
                other => return other,
            }
        }
        Err(last)
    }

    /// `is_sent`: of the attempt that was under way, if there was one.
    pub(super) fn too_late(&self, last: Option<Error>, is_sent: bool) -> Error {
        Error::Deadline { after: self.timeouts.call, last: last.map(Box::new), is_sent }
    }

    /// What a request can be sent by. Of several endpoints each is greeted first: one that takes connections and says
    /// nothing, as a server that hangs does, is passed over for the others like one that takes none.
    ///
    /// A patient client also greets its only endpoint. A member that is starting accepts the connection and then
    /// closes it, and a write that was sent on that connection could not be retried.
    ///
    /// # Errors
    /// Always that nothing was sent.
    pub(super) async fn open(&self, endpoint: &Endpoint) -> Result<Grpc<Channel>, Error> {
        if self.endpoints.len() > 1 && !endpoint.has_answered() {
            // However many hang, there is time left for the request.
            let share = u32::try_from(self.endpoints.len() + 1).unwrap_or(u32::MAX);
            let limit = self.timeouts.dial.min(self.timeouts.call / share);
            let greeted = tokio::time::timeout(limit, greet(self, endpoint)).await;
            greeted.unwrap_or_else(|_| {
                endpoint.note_failed();
                let reason = format!("no response within {limit:?}");
                Err(Error::Unreachable { endpoint: endpoint.text().to_owned(), reason })
            })?;
        } else if self.patient && !endpoint.has_answered() {
            greet(self, endpoint).await?;
        }
        let mut grpc = Grpc::new(endpoint.channel()).max_decoding_message_size(self.answer_bytes_max);
        grpc.ready().await.map_err(|error| unreachable(endpoint, &error))?;
        Ok(grpc)
    }

    pub(super) fn check_size(&self, request: &impl Message) -> Result<(), Error> {
        let size = request.encoded_len();
        if size > self.request_bytes_max {
            return Err(Error::TooLarge { size, limit: self.request_bytes_max });
        }
        Ok(())
    }

    fn may_redial(&self, attempts: usize) -> bool {
        self.patient || attempts < self.endpoints.len()
    }

    fn may_try_again(&self, error: &Error, repeat: Repeat, attempts: usize) -> bool {
        match error {
            Error::Unreachable { .. } => self.may_redial(attempts),
            Error::Answered { code: Code::Unavailable, .. } => {
                repeat == Repeat::Safe && attempts < ATTEMPTS_MAX && self.may_redial(attempts)
            }
            // A learner refuses what a voter behind the next endpoint may do.
            _ => error.kind() == ErrorKind::Learner && attempts < self.endpoints.len(),
        }
    }

    async fn attempt(
        &self,
        endpoint: &Endpoint,
        call: &Call,
        deadline: Option<Instant>,
        will_retry: bool,
        is_sent: &AtomicBool,
    ) -> CallResult {
        let mut grpc = self.open(endpoint).await?;
        is_sent.store(true, Ordering::Relaxed);
        let mut request = tonic::Request::new(call.request.clone());
        if let Some(deadline) = deadline {
            request.set_timeout(deadline.saturating_duration_since(Instant::now()));
        }
        if let Some(LogIndex(index)) = call.seen {
            request.metadata_mut().insert(IF_MEMBERSHIP_HEADER, MetadataValue::from(index));
        }
        if will_retry && call.writes_data() {
            request.metadata_mut().insert(WILL_RETRY_HEADER, MetadataValue::from_static("true"));
        }
        if self.manages {
            request.metadata_mut().insert(MANAGER_HEADER, MetadataValue::from_static("kvorum-operator"));
        }
        self.add_token(request.metadata_mut());
        let path = PathAndQuery::from_static(call.path);
        let response = match &self.response_check {
            None => grpc.unary(request, path, call.codec).await,
            Some(check) => {
                // A ready channel holds a place in the connection's queue.
                drop(grpc);
                let channel = endpoint.channel();
                Box::pin(check.unary(channel, self.answer_bytes_max, request, path, call.codec)).await
            }
        };
        match response {
            Ok(answer) => {
                endpoint.note_answered();
                let (metadata, message, _) = answer.into_parts();
                Ok((message, metadata))
            }
            Err(status) => Err(self.diagnose(endpoint, &status).await),
        }
    }

    /// Converts the status of a failed call. A member that is not running closes gRPC connections, so if the
    /// connection broke, this reads the reason from `/kvorum/state`.
    pub(super) async fn diagnose(&self, endpoint: &Endpoint, status: &tonic::Status) -> Error {
        let mut error = answered(endpoint, status);
        // The connection may be older than the certificate, and name a user that no longer has access.
        if self.sign_in.is_none()
            && (status.code() == Code::PermissionDenied || error.kind() == ErrorKind::UserNotFound)
        {
            endpoint.reload_identity();
        }
        if let Error::Answered { code, text, .. } = &mut error
            && status.source().is_some()
            && *code != Code::DeadlineExceeded
            && let Ok(Ok(member)) =
                tokio::time::timeout(self.timeouts.dial, Box::pin(self.state_at(endpoint))).await
            && !matches!(member.state, ServerState::Voter | ServerState::Learner | ServerState::Unknown)
        {
            let reason = Some(member.summary()).filter(|summary| !summary.is_empty());
            *code = Code::Unavailable;
            *text = format!(
                "etcdserver: member is not running: {}",
                reason.as_deref().unwrap_or(member.state.as_str())
            );
        }
        error
    }
}

/// Checks that the endpoint serves gRPC. Any response counts, including an error status.
#[inline(never)]
fn greet<'a>(client: &'a Client, endpoint: &'a Endpoint) -> BoxFuture<'a, Result<(), Error>> {
    Box::pin(async move {
        let mut grpc = Grpc::new(endpoint.channel());
        grpc.ready().await.map_err(|error| unreachable(endpoint, &error))?;
        let path = PathAndQuery::from_static("/grpc.health.v1.Health/Check");
        match grpc.unary(tonic::Request::new(Arc::new(()) as AnyRequest), path, ErasedCodec::of::<()>()).await
        {
            // The connection broke: what was to be sent is not.
            Err(status) if status.source().is_some() => Err(match client.diagnose(endpoint, &status).await {
                Error::Answered { text, .. } => {
                    endpoint.note_failed();
                    Error::Unreachable { endpoint: endpoint.text().to_owned(), reason: text }
                }
                error => error,
            }),
            _ => {
                endpoint.note_answered();
                Ok(())
            }
        }
    })
}

pub(super) async fn within<T>(deadline: Option<Instant>, work: impl Future<Output = T>) -> Option<T> {
    match deadline {
        None => Some(work.await),
        Some(deadline) => tokio::time::timeout_at(deadline, work).await.ok(),
    }
}

pub(super) fn unreachable(endpoint: &Endpoint, error: &(dyn std::error::Error + 'static)) -> Error {
    endpoint.note_failed();
    Error::Unreachable { endpoint: endpoint.text().to_owned(), reason: root(error).to_string() }
}

/// A status with an error of connecting among its causes means that nothing was sent; one with any other cause was made
/// here: when the time was up, or the connection broke, which all clients call unavailable.
pub(super) fn answered(endpoint: &Endpoint, status: &tonic::Status) -> Error {
    let (mut code, text) = (status.code(), status.message());
    let mut cause: Option<&(dyn std::error::Error + 'static)> = Some(status);
    if status.source().is_some() {
        endpoint.note_silent();
        if matches!(code, Code::Unknown | Code::Cancelled) {
            code = Code::Unavailable;
        }
    }
    while let Some(error) = cause {
        if error.is::<tonic::ConnectError>() {
            return unreachable(endpoint, error);
        }
        if error.is::<tonic::TimeoutExpired>() {
            code = Code::DeadlineExceeded;
        }
        cause = error.source();
    }
    let cause = status.source().map(|cause| endpoint.last_words().unwrap_or_else(|| root(cause).to_string()));
    let text = match cause {
        Some(cause) if !text.contains(&cause) => format!("{text}: {}", explain(&cause)),
        _ => text.to_owned(),
    };
    let reason =
        status.metadata().get(REASON_HEADER).and_then(|name| name.to_str().ok()).map(ReasonCode::from_name);
    // Behind a load balancer, only a new connection reaches another member.
    if reason == Some(ReasonCode::Drained) {
        endpoint.replace_connection();
    }
    // The request had no effect, so even a write may go to another endpoint.
    if matches!(
        reason,
        Some(ReasonCode::CatchingUp | ReasonCode::Stalled | ReasonCode::SteppedAside | ReasonCode::Drained)
    ) {
        endpoint.note_failed();
        return Error::Unreachable { endpoint: endpoint.text().to_owned(), reason: text };
    }
    Error::Answered { endpoint: endpoint.text().to_owned(), code, text, reason }
}

pub(super) fn root<'a>(
    mut error: &'a (dyn std::error::Error + 'static),
) -> &'a (dyn std::error::Error + 'static) {
    while let Some(deeper) = error.source() {
        error = deeper;
    }
    error
}
