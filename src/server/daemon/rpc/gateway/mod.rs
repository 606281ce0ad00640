//! The JSON gateway: the etcd v3 API over plain HTTP and WebSocket.
//!
//! The gateway transcodes each request into an in-process call on the gRPC router, so both protocols share the
//! handlers, the access check and the metrics. For example, `POST /v3/kv/range {"key":"Zm9v"}` becomes
//! `/etcdserverpb.KV/Range`. A stream is a sequence of JSON objects in each direction.

mod call;
mod convert;
mod decode;
mod encode;
mod frame_writer;
mod metadata;
mod outage;
mod receive;
mod reply;
mod split;
mod table;
mod transcode;
mod websocket;

use std::sync::Arc;

use axum::Router;
use axum::body::{Body, HttpBody};
use axum::extract::{Request, State};
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::{MethodRouter, any};
use futures::{StreamExt, TryStreamExt, stream};
use http::{HeaderValue, Method, StatusCode, Version, header};
use kvorum_raft::VerdictCell;
use kvorum_telemetry::http_guard::{plain, redirect_to_clean_path};
use kvorum_tls::PeerIdentity;
use tokio_util::sync::CancellationToken;
use tonic::{Code, Status};

use self::call::Gateway;
use self::encode::Envelope;
use self::metadata::Metadata;
pub(crate) use self::outage::not_running;
use self::reply::{Reply, Split, with_error_message};
pub use self::table::ROUTES;
use self::table::Route;
use crate::rpc::limits::memory::Uploads;
use crate::rpc::pipeline::access::Access;
use crate::rpc::pipeline::middleware::MethodTable;
use crate::rpc::pipeline::observe::Origin;
use crate::rpc::wire::codes::http_status;

const JSON: [(header::HeaderName, &str); 1] = [(header::CONTENT_TYPE, "application/json")];
const COMMON_NAME_IGNORED: &str =
    "CommonName of client sending a request against gateway will be ignored and not used as expected\n";

pub(super) struct Options {
    /// The size limit for a gRPC request message.
    pub(super) message_bytes_max: usize,
    /// The limit on concurrent calls by all gateway clients together, as in etcd. Zero means no limit.
    pub(super) calls_max: u32,
    /// The memory that the large messages of HTTP/1 streams and WebSockets share.
    pub(super) memory_bytes: Option<usize>,
    /// The budget for large JSON requests.
    pub(super) uploads: Option<Arc<Uploads>>,
    /// The size limit for a WebSocket message, which is read whole before it can be counted.
    pub(super) websocket_bytes_max: usize,
    /// Ends all streams when cancelled.
    pub(super) draining: CancellationToken,
    /// For refusing requests while the member has stalled.
    pub(super) verdict: VerdictCell,
    /// For auditing the requests that the gateway refuses itself.
    pub(super) methods: MethodTable,
    /// For finding the account that a large request counts against.
    pub(super) access: Access,
    /// Returns whether a certificate's common name currently identifies a gRPC user. The gateway accepts only
    /// tokens, so it rejects such certificates rather than ignore them.
    pub(super) rejects_common_name: Arc<dyn Fn() -> bool + Send + Sync>,
}

/// Returns the routes under `/v3` and `/v3beta`, which call the services of `grpc`.
pub(super) fn routes(grpc: Router, options: Options) -> Router {
    at_all_paths(any(serve).with_state(Arc::new(Gateway::new(grpc, options))))
}

fn at_all_paths(handler: MethodRouter) -> Router {
    // Clients produce `//v3` by appending a path to an endpoint with a trailing slash.
    ["/v3/", "/v3/{*path}", "//v3/{*path}", "/v3beta/", "/v3beta/{*path}"]
        .into_iter()
        .fold(Router::new(), |router, path| router.route(path, handler.clone()))
        .route("/v3", any(Redirect::temporary("/v3/")))
}

async fn serve(State(gateway): State<Arc<Gateway>>, request: Request) -> Response {
    let (route, origin) =
        (table::find(request.uri().path()), Origin::of(request.extensions()).through_gateway());
    let audit_refusal =
        |code: Code| route.iter().for_each(|route| gateway.audit_refusal(route, origin.clone(), code));
    let identity = request.extensions().get::<PeerIdentity>();
    if identity.is_some_and(|peer| !peer.common_name.is_empty()) && (gateway.options.rejects_common_name)() {
        audit_refusal(Code::InvalidArgument);
        return plain(StatusCode::BAD_REQUEST, COMMON_NAME_IGNORED);
    }
    if request.uri().path().contains("//") {
        return redirect_to_clean_path(request.uri());
    }
    if let Some(route) = route
        && let Err(status) = outage::check_progress(gateway.options.verdict.get(), route)
    {
        audit_refusal(status.code());
        return outage::refuse(request, &status).await;
    }
    let is_http1 = request.version() != Version::HTTP_2;
    let result = match route {
        None => Err(Status::not_found("Not Found")),
        Some(route) if websocket::is_upgrade(request.headers()) => {
            websocket::upgrade(gateway.clone(), route, origin.clone(), request).await
        }
        Some(route) if request.method() == Method::POST => {
            post(&gateway, route, origin.clone(), request).await
        }
        Some(_) => Err(Status::unimplemented("Method Not Allowed")),
    };
    result.unwrap_or_else(|status| {
        audit_refusal(status.code());
        let mut response = unary_error(&status);
        if is_http1 && call::is_late(&status) {
            response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
        }
        response
    })
}

/// Fails only if the request does not become a call.
async fn post(
    gateway: &Gateway,
    route: &'static Route,
    origin: Origin,
    request: Request,
) -> Result<Response, Status> {
    let metadata = Metadata::parse(request.headers(), origin)?;
    let envelope = Envelope::of(&route.method);
    // Each piece becomes one HTTP chunk. Clients such as etcd3gw parse each chunk of a stream as one message.
    let split =
        if envelope == Envelope::Stream { Split::sparing(request.extensions()) } else { Split::Large };
    let length = request.body().size_hint().exact().and_then(|length| usize::try_from(length).ok());
    let mut input = gateway.input(route, &metadata, request.into_body().into_data_stream().boxed(), length);
    let first = if route.method.is_client_streaming() {
        input.next_frame().await?
    } else {
        input.only_frame().await?
    };
    let result = match gateway.call(route, metadata, input, first).await {
        Ok(reply) => respond(reply, envelope, split).await,
        Err(status) => Err(status),
    };
    Ok(result.unwrap_or_else(|status| error_response(&status, envelope)))
}

/// Waits for the first piece, because an error before it determines the HTTP status. An error in the body aborts the
/// response: HTTP/1 closes the connection without the last chunk, and HTTP/2 resets the stream.
async fn respond(mut reply: Reply, envelope: Envelope, split: Split) -> Result<Response, Status> {
    let headers = std::mem::take(&mut reply.headers);
    let mut rest = reply.into_pieces(split);
    let body = match (envelope, rest.try_next().await?) {
        (Envelope::Unary, Some(whole)) if whole.ends_message => {
            // The call's status follows its message.
            rest.try_next().await?;
            Body::from(whole.json)
        }
        (_, first) => {
            let mut pieces = stream::iter(first.map(Ok)).chain(rest).boxed();
            if envelope == Envelope::Stream {
                pieces = with_error_message(pieces, envelope);
            }
            Body::from_stream(pieces.map_ok(|piece| piece.json))
        }
    };
    Ok((headers, JSON, body).into_response())
}

/// Returns the response to a unary call that fails with `status`.
pub fn unary_error(status: &Status) -> Response {
    error_response(status, Envelope::Unary)
}

fn error_response(status: &Status, envelope: Envelope) -> Response {
    let mut response = (http_status(status.code()), JSON, encode::error(status, envelope)).into_response();
    if status.code() == Code::Unauthenticated
        && envelope == Envelope::Unary
        && let Ok(challenge) = HeaderValue::from_str(status.message())
    {
        response.headers_mut().insert(header::WWW_AUTHENTICATE, challenge);
    }
    response
}
