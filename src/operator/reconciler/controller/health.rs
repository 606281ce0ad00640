//! Says over HTTP whether the operator lives, whether it is ready, and what it counts.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use axum::Router;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::response::IntoResponse;
use axum::routing::get;
use kvorum_core::types::to_listen_on;
use kvorum_telemetry::scrape;
use tokio::net::TcpListener;

use super::metrics::Metrics;

/// Ready: standing by for the Lease, or working with all there is to watch in view.
#[derive(Clone, Default)]
pub(super) struct Readiness(Arc<AtomicBool>);

impl Readiness {
    pub(super) fn set(&self, ready: bool) {
        self.0.store(ready, Ordering::Relaxed);
    }

    fn get(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

/// Serves until its task is dropped. It shares the one thread with the loop: an answer says that
/// the loop turns.
pub(super) async fn serve(
    address: SocketAddr,
    readiness: Readiness,
    metrics: Metrics,
) -> std::io::Result<()> {
    let listener = TcpListener::bind(&*to_listen_on(address)).await?;
    tracing::info!(address = %listener.local_addr()?, "serving metrics and health");
    let routes = Router::new()
        .route("/livez", get(|| async { "ok\n" }))
        .route("/readyz", get(readyz).with_state(readiness))
        .route("/metrics", get(numbers).with_state(metrics));
    axum::serve(listener, routes).await
}

async fn readyz(State(readiness): State<Readiness>) -> impl IntoResponse {
    match readiness.get() {
        true => (StatusCode::OK, "ok\n"),
        false => (StatusCode::SERVICE_UNAVAILABLE, "watch caches are not synced yet\n"),
    }
}

async fn numbers(State(metrics): State<Metrics>, request: HeaderMap) -> impl IntoResponse {
    match metrics.text() {
        Ok(text) => scrape::respond(&request, text),
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()).into_response(),
    }
}
