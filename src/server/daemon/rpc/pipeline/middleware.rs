//! Adds what tonic's generated servers lack: the content type check, deadlines, memory budgets, fair
//! scheduling, metrics and grpc-go's errors.

use std::collections::HashMap;
use std::convert::Infallible;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use axum::Router;
use axum::body::Body;
use bytes::Bytes;
use http::{HeaderMap, Request, Response};
use http_body::Frame;
use kvorum_telemetry::metrics::{Metrics, RpcKind};
use tokio::time::{Instant, Sleep, sleep_until, timeout_at};
use tonic::codegen::BoxFuture;
use tonic::{Code, Status};
use tower::Service;

use super::access::Access;
use super::encoding;
use super::meter::{Meter, MeteredBody, MeteredCall};
use super::observe::{Observers, Origin};
use crate::rpc::limits::memory::pressure::{self, Pacer};
use crate::rpc::limits::memory::{Charge, MethodMemory, RequestMemory};
use crate::rpc::limits::scheduler::{Lane, LaneTicket, Lanes};
use crate::rpc::limits::shares::{Owner, Share};
use crate::rpc::wire::{protocol, refusals, status};

type ServerFuture = BoxFuture<Response<tonic::body::Body>, Infallible>;

/// The gRPC methods by path.
pub(crate) type MethodTable = HashMap<String, Arc<Method>>;

/// Builds a router with one route per gRPC method.
pub(in crate::rpc) struct Routes {
    pub(in crate::rpc) methods: MethodTable,
    pub(in crate::rpc) metrics: Metrics,
    pub(in crate::rpc) observers: Observers,
    /// The size limit for a client's message.
    pub(in crate::rpc) message_bytes_max: usize,
    /// `None` without a memory limit.
    pub(in crate::rpc) memory: Option<Arc<RequestMemory>>,
    pub(in crate::rpc) lanes: Lanes,
    pub(in crate::rpc) access: Access,
}

impl Routes {
    /// Routes a method to a tonic server, which is always ready.
    pub(in crate::rpc) fn add<S>(
        &mut self,
        service: &'static str,
        method: &'static str,
        kind: RpcKind,
        is_audited: bool,
        server: S,
    ) where
        S: Service<Request<MeteredBody>, Future = ServerFuture> + Clone + Send + Sync + 'static,
    {
        let meter =
            Arc::new(Meter::new(&self.metrics, self.observers.clone(), kind, service, method, is_audited));
        let server = Box::new(move |request| server.clone().call(request));
        let memory = self.memory.clone().map(|memory| MethodMemory::new(memory, method, kind));
        let lane = self.lanes.of(service, method);
        let (service_lane, access) = (self.lanes.service.clone(), self.access.clone());
        self.methods.insert(
            format!("/{service}/{method}"),
            Arc::new(Method {
                kind,
                may_write: kind == RpcKind::Unary && method != "Range",
                meter,
                memory,
                lane,
                service_lane,
                access,
                metrics: self.metrics.clone(),
                server,
            }),
        );
    }

    pub(in crate::rpc) fn router(&self) -> Router {
        self.methods.clone().into_iter().fold(Router::new(), |router, (path, method)| {
            router.route_service(&path, tower::service_fn(move |request| method.clone().serve(request)))
        })
    }
}

pub(crate) struct Method {
    kind: RpcKind,
    /// etcd's Go client repeats a range or a stream after any `Unavailable`, but not a write.
    may_write: bool,
    meter: Arc<Meter>,
    memory: Option<MethodMemory>,
    lane: Arc<Lane>,
    service_lane: Arc<Lane>,
    access: Access,
    metrics: Metrics,
    server: Box<dyn Fn(Request<MeteredBody>) -> ServerFuture + Send + Sync>,
}

impl Method {
    /// Audits a call that the gateway has refused without passing it on.
    pub(in crate::rpc) fn audit_refusal(&self, origin: Origin, code: Code) {
        self.meter.audit_refusal(origin, code);
    }

    pub(crate) async fn serve(
        self: Arc<Self>,
        mut request: Request<Body>,
    ) -> Result<Response<Body>, Infallible> {
        if !protocol::is_grpc(&request) {
            return Ok(protocol::reject(&request));
        }
        let origin = Origin::of(request.extensions());
        let Share { account, flow } = self.access.share(request.headers(), request.extensions());
        let is_service = account.owner == Owner::Service && !self.lane.is_urgent();
        let mut turns = if is_service { &self.service_lane } else { &self.lane }.join(flow);
        if let Owner::Tenant(tenant) = &account.owner {
            self.metrics.tenants.count_request(tenant);
        }
        let call = self.meter.clone().start(origin, request.headers());
        request.extensions_mut().insert(call.trace.clone());
        let mut charge = None;
        let deadline = match protocol::timeout(request.headers()) {
            Ok(timeout) => timeout.and_then(|timeout| call.started.checked_add(timeout)).map(Instant::from),
            Err(status) => return Ok(self.respond(call, charge, None, None, status.into_http())),
        };
        let is_go_write = self.may_write && refusals::is_go_client(request.headers());
        let Ok(mut response) = {
            let mut response = pin!(async {
                let admitted = match &self.memory {
                    Some(memory) => memory.admit(&account, request.body_mut(), &mut charge).await.map(Some),
                    None => Ok(None),
                };
                match admitted {
                    Ok(_permit) => (self.server)(request.map(|body| call.count_received(body))).await,
                    Err(status) => Ok(status.into_http()),
                }
            });
            let response = poll_fn(|context| {
                turns.poll(context, |context| call.in_span(|| response.as_mut().poll(context)))
            });
            match deadline {
                Some(deadline) => timeout_at(deadline, response)
                    .await
                    .unwrap_or_else(|_| Ok(status::deadline_exceeded().into_http())),
                None => response.await,
            }
        };
        if let Owner::Tenant(tenant) = &account.owner
            && let waited = turns.waited + account.take_waited()
            && !waited.is_zero()
        {
            self.metrics.tenants.count_wait(tenant, waited);
        }
        if is_go_write {
            refusals::invite_go_retry(&mut response, call.started.into(), deadline);
        }
        // Any other response is small, and needs no further turn.
        let turns = (self.kind != RpcKind::Unary || encoding::has_own_body(&response)).then_some(turns);
        Ok(self.respond(call, charge, turns, deadline, encoding::prepare_body(response)))
    }

    fn respond(
        &self,
        mut call: MeteredCall,
        charge: Option<Charge>,
        turns: Option<LaneTicket>,
        deadline: Option<Instant>,
        mut response: Response<tonic::body::Body>,
    ) -> Response<Body> {
        if finish_with_status(&mut call, response.headers_mut()) {
            return response.map(|_| Body::empty());
        }
        let expiry = if self.kind == RpcKind::Unary {
            call.finish(Code::Ok);
            None
        } else {
            deadline.map(|deadline| Box::pin(sleep_until(deadline)))
        };
        response.map(|body| {
            Body::new(SupervisedBody { body, call, expiry, pacer: Pacer::default(), turns, _charge: charge })
        })
    }
}

/// Finishes the call and returns true, if the headers or trailers contain a status.
fn finish_with_status(call: &mut MeteredCall, headers: &mut HeaderMap) -> bool {
    let Some(code) = translate_status(headers) else { return false };
    if code == Code::Unavailable
        && let Some(reconnect) = call.trace.origin().reconnect()
    {
        reconnect.ask_if_overloaded(headers);
    }
    call.finish(code);
    true
}

/// Rewrites an error of tonic's to grpc-go's. Returns the code, if the headers or trailers contain a status.
fn translate_status(headers: &mut HeaderMap) -> Option<Code> {
    if headers.get(Status::GRPC_STATUS)? == "0" {
        return Some(Code::Ok);
    }
    let status = Status::from_header_map(headers)?;
    let Some(translated) = protocol::translate_error(&status) else { return Some(status.code()) };
    headers.extend(protocol::trailers(&translated));
    Some(translated.code())
}

struct SupervisedBody {
    body: tonic::body::Body,
    call: MeteredCall,
    expiry: Option<Pin<Box<Sleep>>>,
    pacer: Pacer,
    turns: Option<LaneTicket>,
    /// Held until the response ends.
    _charge: Option<Charge>,
}

impl SupervisedBody {
    fn poll_body(&mut self, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let mut poll =
            |context: &mut Context<'_>| http_body::Body::poll_frame(Pin::new(&mut self.body), context);
        match &mut self.turns {
            Some(turns) => turns.poll(context, poll),
            None => poll(context),
        }
    }
}

impl http_body::Body for SupervisedBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        ready!(self.pacer.poll_ready(context));
        let is_expired = self.expiry.as_mut().is_some_and(|expiry| expiry.as_mut().poll(context).is_ready());
        let frame = match is_expired {
            true => Some(Frame::trailers(protocol::trailers(&status::deadline_exceeded()))),
            false => ready!(self.poll_body(context)).transpose()?,
        };
        let Some(mut frame) = frame else { return Poll::Ready(None) };
        if let Some(data) = frame.data_ref() {
            self.call.count_sent(data);
            pressure::count(data.len());
        } else if frame.trailers_mut().is_some_and(|trailers| finish_with_status(&mut self.call, trailers)) {
            (self.body, self.expiry) = (tonic::body::Body::empty(), None);
        }
        Poll::Ready(Some(Ok(frame)))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }
}
