//! What bootstrap serves: on the peer port the handshake, the conversion and the member list, on the client port the state.

use std::sync::Arc;

use axum::extract::{Path, State};
use axum::http::{HeaderName, HeaderValue, Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::{any, get, post};
use axum::{Extension, Json, Router};
use kvorum_client::{CredentialCheck, MemberState, ServiceRole};
use kvorum_core::membership::Member;
use kvorum_telemetry::http_guard::plain;
use serde_json::json;

use super::convert;
use super::handshake::Hello;
use super::local_member::{LocalMember, OWN_STATE_PATH};

pub(super) const HELLO_PATH: &str = "/kvorum/founding/hello";
pub(super) const MEMBERS_PATH: &str = "/members";
pub(super) const CLUSTER_ID_HEADER: &str = "x-etcd-cluster-id";
pub(super) const EPOCH_HEADER: &str = "x-kvorum-epoch";

pub(super) fn peer(local: Arc<LocalMember>) -> Router {
    Router::new()
        .route(HELLO_PATH, post(hello))
        .route(OWN_STATE_PATH, get(own_state))
        .route(MEMBERS_PATH, any(members))
        .merge(convert::routes())
        .with_state(local)
}

pub(super) fn client(local: Arc<LocalMember>) -> Router {
    Router::new()
        .route("/kvorum/state", get(state))
        .route("/kvorum/founding/grant/{disk}", post(grant))
        .with_state(local)
}

/// The note has to be on disk before the answer goes out, and syncing must not hold up other requests.
async fn hello(State(local): State<Arc<LocalMember>>, Json(hello): Json<Hello>) -> Response {
    let answered = tokio::task::spawn_blocking(move || local.answer(&hello)).await;
    match answered {
        Ok(Ok(answer)) => Json(answer).into_response(),
        Ok(Err(error)) => {
            tracing::error!(%error, "failed to record a peer's handshake");
            plain(StatusCode::INTERNAL_SERVER_ERROR, format!("{error}\n"))
        }
        Err(error) => plain(StatusCode::INTERNAL_SERVER_ERROR, format!("{error}\n")),
    }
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

/// The reason alone tells all here: people and tools that show one line show this one.
async fn state(State(local): State<Arc<LocalMember>>, credential: Credential) -> Json<MemberState> {
    let report = local.full_report().await;
    Json(MemberState { reason: report.summary(), operator_authorized: is_operator(credential), ..report })
}

/// The member list in etcd's JSON. Before there is one, tools that poll are told to come again.
async fn members(State(local): State<Arc<LocalMember>>, method: Method) -> Response {
    if method != Method::GET {
        return plain(StatusCode::METHOD_NOT_ALLOWED, "Method Not Allowed\n");
    }
    let (Some(document), Some(members)) = (local.document(), local.members()) else {
        return plain(StatusCode::SERVICE_UNAVAILABLE, "the member has not started yet\n");
    };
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

fn as_etcd(member: &Member) -> serde_json::Value {
    let mut value = json!({"id": member.id.0, "peerURLs": member.peer_urls});
    if member.is_learner {
        value["isLearner"] = json!(true);
    }
    if !member.name.is_empty() {
        value["name"] = json!(member.name);
    }
    if !member.client_urls.is_empty() {
        value["clientURLs"] = json!(member.client_urls);
    }
    value
}

/// Reads what [`as_etcd`] writes.
pub(super) fn from_etcd(value: &serde_json::Value) -> Option<Member> {
    let texts = |key: &str| -> Vec<String> {
        let listed = value.get(key).and_then(serde_json::Value::as_array);
        listed.into_iter().flatten().filter_map(|text| text.as_str().map(str::to_owned)).collect()
    };
    Some(Member {
        id: kvorum_core::types::MemberId(value.get("id")?.as_u64()?),
        name: value.get("name").and_then(|name| name.as_str()).unwrap_or_default().to_owned(),
        peer_urls: texts("peerURLs"),
        client_urls: texts("clientURLs"),
        is_learner: value.get("isLearner").and_then(serde_json::Value::as_bool).unwrap_or(false),
    })
}
