//! The single path from a decoded request to its handler.
//!
//! Every call passes the checks of `admission` and is authorized here. A handler takes a [`Call`], which only
//! this module can create, and only for a message that has an access policy ([`Guarded`]).

use std::sync::Arc;
use std::task::Poll;

use futures::stream::{self, BoxStream};
use futures::{FutureExt, Stream, StreamExt};
use http::HeaderMap;
use tonic::{Request, Response, Status, Streaming};

use super::access::{Access, Caller, Guarded, Subscription};
use super::admission::{Admitted, CallAdmission, Incoming, Kind, OnStandby};
use super::observe::{Describe, Trace};
use crate::rpc::limits::scheduler::poll_slice;
use crate::rpc::wire::refusals::RefusalCause;

/// An authorized request.
#[derive(Clone)]
pub(in crate::rpc) struct Call<Q> {
    pub(in crate::rpc) caller: Caller,
    pub(in crate::rpc) headers: HeaderMap,
    pub(in crate::rpc) message: Q,
    _authorized: (),
}

impl<Q> Call<Q> {
    /// Changes the form of the request. The result must ask for nothing more than the original.
    pub(in crate::rpc) fn map<T>(self, convert: impl FnOnce(Q) -> T) -> Call<T> {
        Call { caller: self.caller, headers: self.headers, message: convert(self.message), _authorized: () }
    }
}

/// Why a message of a client's stream was not delivered.
pub(in crate::rpc) enum MessageError {
    /// The caller lacks a permission. The stream continues.
    Denied(Status),
    /// The stream is broken and ends.
    Unreadable(Status),
}

/// A client's stream, in which each message is authorized separately.
pub(in crate::rpc) type RequestStream<Q> = BoxStream<'static, Result<Q, MessageError>>;
pub(in crate::rpc) type ResponseStream<A> = BoxStream<'static, Result<A, Status>>;

#[derive(Clone)]
pub(in crate::rpc) struct Dispatcher {
    pub(in crate::rpc) admission: CallAdmission,
    /// Converts a denial to the error that the service reports.
    pub(in crate::rpc) map_denial: fn(Status) -> Status,
}

impl Dispatcher {
    pub(in crate::rpc) async fn unary<Q, A, R, F>(
        &self,
        kind: Kind,
        request: Request<Q>,
        handler: impl FnOnce(Call<Q>) -> F,
    ) -> Result<Response<A>, Status>
    where
        Q: Guarded + OnStandby + Describe + Clone + Sync,
        A: 'static,
        R: Into<Response<A>>,
        F: Future<Output = Result<R, Status>>,
    {
        let trace = self.describe(&request);
        let admitted = self.admission.admit(incoming::<Q, _>(kind, false, &request)).await;
        let Admitted { caller, session, .. } =
            admitted.inspect_err(|status| self.trace_refusal(&trace, &request, status))?;
        if trace.uses_data() {
            caller.mark_active();
        }
        let call = into_call(caller, request);
        let handler = |call| {
            trace.mark_authorized();
            handler(call)
        };
        let response: Result<Response<A>, Status> = self.run(kind, call, handler).await.map(Into::into);
        trace.conclude(&response);
        if kind != Kind::Action {
            self.admission.standby.confirm(session, RefusalCause::ImportRestarted)?;
        }
        response
    }

    pub(in crate::rpc) async fn server_stream<Q, A, S, F>(
        &self,
        kind: Kind,
        request: Request<Q>,
        handler: impl FnOnce(Call<Q>) -> F,
    ) -> Result<Response<ResponseStream<A>>, Status>
    where
        Q: Guarded + OnStandby + Describe + Clone + Sync,
        A: 'static,
        S: Stream<Item = Result<A, Status>> + Send + 'static,
        F: Future<Output = Result<S, Status>>,
    {
        let trace = self.describe(&request);
        let admitted = self.admission.admit(incoming::<Q, _>(kind, true, &request)).await;
        let Admitted { caller, session, requires_leader } =
            admitted.inspect_err(|status| self.trace_refusal(&trace, &request, status))?;
        if trace.uses_data() {
            caller.mark_active();
        }
        let (call, interrupt) =
            (into_call(caller, request), self.admission.gate.interrupt(kind, requires_leader));
        let subscription = self.admission.access.subscribe::<Q>(&call.caller);
        let handler = |call| {
            trace.mark_authorized();
            handler(call)
        };
        let responses = self.run(kind, call, handler).await.inspect_err(|status| trace.fail(status))?;
        Ok(Response::new(self.supervise(responses, session, subscription, interrupt)))
    }

    pub(in crate::rpc) async fn bidi_stream<Q, A, S>(
        &self,
        kind: Kind,
        request: Request<Streaming<Q>>,
        handler: impl FnOnce(Call<RequestStream<Q>>) -> S,
    ) -> Result<Response<ResponseStream<A>>, Status>
    where
        Q: Guarded + OnStandby + Send + Sync + 'static,
        A: 'static,
        S: Stream<Item = Result<A, Status>> + Send + 'static,
    {
        let Admitted { caller, session, requires_leader } =
            self.admission.admit(incoming::<Q, _>(kind, true, &request)).await?;
        let interrupt = self.admission.gate.interrupt(kind, requires_leader);
        let Call { caller, headers, message, .. } = into_call(caller, request);
        let subscription = self.admission.access.subscribe::<Q>(&caller);
        self.admission.access.admit_stream(&caller).await?;
        let message = authorize_each(self.admission.access.clone(), caller.clone(), message);
        let responses = handler(Call { caller, headers, message, _authorized: () });
        Ok(Response::new(self.supervise(responses, session, subscription, interrupt)))
    }

    /// Ends a stream once another import has begun, its subscription has ended or `interrupt` resolves.
    fn supervise<A: 'static>(
        &self,
        responses: impl Stream<Item = Result<A, Status>> + Send + 'static,
        session: Option<u64>,
        subscription: Subscription,
        interrupt: impl Future<Output = Status> + Send + 'static,
    ) -> ResponseStream<A> {
        let (standby, ended) = (self.admission.standby.clone(), subscription.clone().ended());
        let confirmed = responses.map(move |response| {
            standby
                .confirm(session, RefusalCause::ImportRestartedInStream)
                .and_then(|()| subscription.confirm())
                .and(response)
        });
        interruptible(confirmed, async move {
            tokio::select! {
                biased;
                status = interrupt => status,
                status = ended => status,
            }
        })
    }

    /// Runs a request that one service makes to another, with the permissions of `caller`.
    pub(in crate::rpc) async fn on_behalf_of<Q, R, F>(
        &self,
        caller: &Caller,
        kind: Kind,
        message: Q,
        handler: impl FnOnce(Call<Q>) -> F,
    ) -> Result<R, Status>
    where
        Q: Guarded + Clone + Sync,
        F: Future<Output = Result<R, Status>>,
    {
        let call = Call { caller: caller.clone(), headers: HeaderMap::new(), message, _authorized: () };
        self.run(kind, call, handler).await
    }

    fn describe<Q: Describe>(&self, request: &Request<Q>) -> Arc<Trace> {
        let trace = Trace::of(request);
        trace.describe(request.get_ref(), |name| self.admission.access.has_password(name));
        trace
    }

    /// Names the caller of a call that was refused before authentication, unless that would delay the refusal.
    fn trace_refusal<Q>(&self, trace: &Trace, request: &Request<Q>, status: &Status) {
        trace.fail(status);
        if trace.is_audited()
            && let Some(caller) = self
                .admission
                .access
                .authenticate(request.metadata().as_ref(), request.extensions())
                .now_or_never()
        {
            trace.identify(caller.principal());
        }
    }

    async fn run<Q, R, F>(
        &self,
        kind: Kind,
        call: Call<Q>,
        handler: impl FnOnce(Call<Q>) -> F,
    ) -> Result<R, Status>
    where
        Q: Guarded + Clone + Sync,
        F: Future<Output = Result<R, Status>>,
    {
        self.admission.access.authorize(&call.caller, &call.message).await.map_err(self.map_denial)?;
        let read = (kind != Kind::Action).then(|| (call.caller.clone(), call.message.clone()));
        let result = handler(call).await;
        if let Some((caller, message)) = read {
            caller.check(&message).map_err(self.map_denial)?;
        }
        result
    }
}

fn incoming<Q: OnStandby, M>(kind: Kind, is_stream: bool, request: &Request<M>) -> Incoming<'_> {
    let (headers, extensions) = (request.metadata().as_ref(), request.extensions());
    Incoming { kind, availability: Q::AVAILABILITY, is_stream, headers, extensions }
}

fn into_call<M>(caller: Caller, request: Request<M>) -> Call<M> {
    let (metadata, extensions, message) = request.into_parts();
    if let Some(trace) = extensions.get::<Arc<Trace>>() {
        trace.identify(caller.principal());
    }
    Call { caller, headers: metadata.into_headers(), message, _authorized: () }
}

fn authorize_each<Q>(access: Access, caller: Caller, messages: Streaming<Q>) -> RequestStream<Q>
where
    Q: Guarded + Send + Sync + 'static,
{
    // Boxed because `unfold` moves its state for every message.
    stream::unfold(Some(Box::new((access, caller, messages))), |state| async move {
        let mut state = state?;
        let (access, caller, messages) = &mut *state;
        // A flow control window can hold a hundred thousand messages that are all ready.
        std::future::poll_fn(|context| poll_slice(context)).await;
        let message = match messages.next().await? {
            Ok(message) => message,
            Err(status) => return Some((Err(MessageError::Unreadable(status)), None)),
        };
        let allowed = access.authorize(caller, &message).await;
        Some((allowed.map(|()| message).map_err(MessageError::Denied), Some(state)))
    })
    .boxed()
}

/// Ends a stream with the status of `interrupt`, after the responses that are ready.
pub(in crate::rpc) fn interruptible<A: 'static>(
    responses: impl Stream<Item = Result<A, Status>> + Send + 'static,
    interrupt: impl Future<Output = Status> + Send + 'static,
) -> ResponseStream<A> {
    let (mut responses, mut interrupt) = (Box::pin(responses), Box::pin(stream::once(interrupt)));
    stream::poll_fn(move |context| match responses.poll_next_unpin(context) {
        Poll::Pending => interrupt.poll_next_unpin(context).map(|status| status.map(Err)),
        ready => ready,
    })
    .boxed()
}
