//! Serves the handshake and the member list on the peer port, and the state and the grant on the client port.

use std::sync::Arc;

use axum::extract::{DefaultBodyLimit, Path, RawQuery, State};
use axum::http::{HeaderName, HeaderValue, Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::{any, get, post};
use axum::{Extension, Json, Router};
use kvorum_client::{CredentialCheck, MemberState, ServiceRole};
use kvorum_core::feature::PeerTooOld;
use kvorum_telemetry::http_guard::plain;

use crate::decide::handshake::{Handshake, HandshakeResponse};
use crate::directory::identity::Stage;
use crate::peers::client::{PeerLimits, find_too_old, full_report};
use crate::peers::wire::{
    CLUSTER_ID_HEADER, EPOCH_HEADER, HELLO_PATH, HelloResponse, MEMBERS_PATH, OWN_STATE_PATH, as_etcd,
};
use crate::status::local_member::LocalMember;

/// Far above any handshake. A body is read whole, and anyone may send one.
const HELLO_BYTES_MAX: usize = 64 << 10;

pub(crate) fn peer(local: Arc<LocalMember>) -> Router {
    Router::new()
        .route(HELLO_PATH, post(hello).layer(DefaultBodyLimit::max(HELLO_BYTES_MAX)))
        .route(OWN_STATE_PATH, get(own_state))
        .route(MEMBERS_PATH, any(members))
        .with_state(local)
}

pub(crate) fn client(local: Arc<LocalMember>) -> Router {
    Router::new()
        .route("/kvorum/state", get(state).layer(Extension(Arc::new(PeerLimits::default()))))
        .route("/kvorum/founding/grant/{disk}", post(grant))
        .with_state(local)
}

/// The record must be durable before the response is sent, and the sync must not block other requests.
async fn hello(State(local): State<Arc<LocalMember>>, Json(hello): Json<Handshake>) -> Response {
    if let Some(old) = find_old_initial_member(&local, &hello).await {
        let because = format!("{}: {} {old}", PeerTooOld::ADVICE, hello.name);
        return Json(HandshakeResponse::NotReady { because }).into_response();
    }
    let responder = local.clone();
    let answered = local.host.run_blocking(move || responder.respond(&hello)).await;
    match answered {
        Ok(Ok(response)) => {
            Json(HelloResponse { response, is_standby: local.awaits_import() }).into_response()
        }
        Ok(Err(error)) => {
            tracing::error!(%error, "failed to record a peer's handshake");
            plain(StatusCode::INTERNAL_SERVER_ERROR, format!("{error}\n"))
        }
        Err(error) => plain(StatusCode::INTERNAL_SERVER_ERROR, format!("{error}\n")),
    }
}

/// Checks an initial member before it is recorded, because old members would create the cluster with that record. The
/// record of a joining or restored member lets it start Raft, whose handshake has the same check.
async fn find_old_initial_member(local: &LocalMember, hello: &Handshake) -> Option<PeerTooOld> {
    let mine = local.directory.document()?;
    let Stage::Bootstrapping { plan } = &mine.stage else { return None };
    if hello.cluster != mine.cluster || mine.seen(hello.from).is_some_and(|seen| seen.nonce == hello.nonce) {
        return None;
    }
    let sender = plan.others(mine.me).find(|member| member.id == hello.from)?;
    find_too_old(local, &sender.peer_urls).await
}

async fn own_state(State(local): State<Arc<LocalMember>>) -> Json<MemberState> {
    Json(local.own_report())
}

/// The server attaches this to every request if it has service credentials.
type Credential = Option<Extension<CredentialCheck>>;

fn is_operator(credential: Credential) -> Option<bool> {
    credential.map(|Extension(check)| check == CredentialCheck::Accepted(ServiceRole::Operator))
}

/// Allows the data directory with this ID to bootstrap a cluster.
async fn grant(
    State(local): State<Arc<LocalMember>>,
    Path(disk): Path<String>,
    credential: Credential,
) -> Response {
    if is_operator(credential) == Some(false) {
        let message = "a bootstrap grant requires the operator credential in the kvorum-credential header\n";
        return plain(StatusCode::FORBIDDEN, message);
    }
    match local.grant(&disk) {
        Ok(()) => plain(StatusCode::OK, "granted\n"),
        Err(why) => plain(StatusCode::CONFLICT, format!("{why}\n")),
    }
}

/// The reason includes the peers' details, because many tools show only that field.
async fn state(
    State(local): State<Arc<LocalMember>>,
    Extension(peers): Extension<Arc<PeerLimits>>,
    RawQuery(query): RawQuery,
    credential: Credential,
) -> Json<MemberState> {
    let report = full_report(&local).await;
    let peer_limits = if query.as_deref() == Some("peers") { peers.ask(&local).await } else { None };
    Json(MemberState {
        reason: report.summary(),
        operator_authorized: is_operator(credential),
        peer_limits,
        ..report
    })
}

/// Serves the member list in etcd's JSON, or 503 until Raft runs.
async fn members(State(local): State<Arc<LocalMember>>, method: Method) -> Response {
    if method != Method::GET {
        return plain(StatusCode::METHOD_NOT_ALLOWED, "Method Not Allowed\n");
    }
    let (Some(document), Some(members)) = (local.directory.document(), local.members()) else {
        return plain(StatusCode::SERVICE_UNAVAILABLE, "the member has not started yet\n");
    };
    if document.is_copy {
        return plain(StatusCode::SERVICE_UNAVAILABLE, "its data directory is a copy\n");
    }
    let list: Vec<serde_json::Value> = members.iter().map(as_etcd).collect();
    let mut response = Json(list).into_response();
    let headers =
        [(CLUSTER_ID_HEADER, document.cluster.to_string()), (EPOCH_HEADER, document.epoch.to_string())];
    for (name, value) in headers {
        if let Ok(value) = HeaderValue::from_str(&value) {
            response.headers_mut().insert(HeaderName::from_static(name), value);
        }
    }
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}
