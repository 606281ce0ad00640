//! What members ask each other on the peer port, and etcd's own question beside it.

use axum::extract::{DefaultBodyLimit, Path, State};
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::{any, get, post};
use axum::{Json, Router};
use bytes::Bytes;
use http::Method;
use kvorum_core::types::{LogIndex, Revision};
use kvorum_telemetry::http_guard::plain;
use serde::Deserialize;
use serde_json::json;

use super::Checker;
use super::verdict::{Data, HashRequest};

pub(super) const CHECK_PATH: &str = "/kvorum/data/look";
/// The request holds one revision.
const HASH_KV_BYTES_MAX: usize = 4 << 10;

/// Where a member is asked.
pub(super) fn path(request: HashRequest) -> String {
    format!("/kvorum/data/{}/{}", request.revision, request.applied)
}

pub(in crate::server) fn peer(checker: Checker) -> Router {
    Router::new()
        .route("/kvorum/data/{revision}/{applied}", get(data))
        .route(CHECK_PATH, post(look))
        .route("/members/hashkv", any(hash_kv).layer(DefaultBodyLimit::max(HASH_KV_BYTES_MAX)))
        .with_state(checker)
}

async fn data(
    State(checker): State<Checker>,
    Path((revision, applied)): Path<(i64, u64)>,
) -> Json<Option<Data>> {
    Json(checker.own(HashRequest { revision: Revision(revision), applied: LogIndex(applied) }).await)
}

/// Makes this member run its own comparison. The caller's finding has no other effect.
async fn look(State(checker): State<Checker>) -> Response {
    checker.request_check();
    plain(StatusCode::OK, "looking\n")
}

#[derive(Deserialize)]
struct HashKvRequest {
    #[serde(default)]
    revision: i64,
}

/// etcd's question, which its own members and some tools ask; field names are those of Go's JSON.
async fn hash_kv(State(checker): State<Checker>, method: Method, body: Bytes) -> Response {
    if method != Method::GET {
        let mut refused = plain(StatusCode::METHOD_NOT_ALLOWED, "Method Not Allowed\n");
        refused.headers_mut().insert("allow", HeaderValue::from_static("GET"));
        return refused;
    }
    let Ok(request) = serde_json::from_slice::<HashKvRequest>(&body) else {
        return plain(StatusCode::BAD_REQUEST, "error unmarshalling request\n");
    };
    let store = checker.state.store().clone();
    let hash = super::run_hash(move || store.hash_kv(Revision(request.revision))).await;
    let (hash, now) = match hash {
        Ok(Ok(hash)) => hash,
        Ok(Err(error)) => return plain(StatusCode::BAD_REQUEST, format!("mvcc: {error}\n")),
        Err(error) => return plain(StatusCode::INTERNAL_SERVER_ERROR, format!("{error}\n")),
    };
    let body = json!({
        "header": { "cluster_id": checker.cluster.0, "member_id": checker.me.0, "revision": now.0 },
        "hash": hash.hash,
        "compact_revision": hash.compact_revision.0,
        "hash_revision": hash.hash_revision.0,
    });
    let mut response = Json(body).into_response();
    if let Ok(cluster) = HeaderValue::from_str(&checker.cluster.to_string()) {
        response.headers_mut().insert("x-etcd-cluster-id", cluster);
    }
    response
}
