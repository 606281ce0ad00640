//! Records calls to plain HTTP routes in the audit log.

use std::sync::Arc;
use std::time::Instant;

use axum::Router;
use axum::extract::{Request, State};
use axum::middleware::{self, Next};
use axum::response::Response;
use kvorum_telemetry::metrics::code_name;
use tonic::Code;

use super::access::AuthOptions;
use super::observe::{AuditLog, Origin, Principal, Trace, printable};

impl AuditLog {
    /// Records the requests to `/kvorum/` that may change something, whether or not `router` serves them.
    pub(crate) fn wrap_routes(&self, router: Router, auth: &AuthOptions) -> Router {
        router.layer(middleware::from_fn_with_state(Arc::new((self.clone(), auth.clone())), record_route))
    }
}

/// An HTTP request that is recorded when it is dropped, so also if its client disconnects.
struct RouteCall<'a> {
    log: &'a AuditLog,
    method: String,
    origin: Origin,
    principal: Principal,
    code: String,
    is_success: bool,
    started: Instant,
}

impl Drop for RouteCall<'_> {
    fn drop(&mut self) {
        let trace = Trace::identified(self.origin.clone(), self.principal.clone());
        self.log.record("http", &self.method, &trace, &self.code, self.is_success, self.started.elapsed());
    }
}

async fn record_route(
    State(state): State<Arc<(AuditLog, AuthOptions)>>,
    request: Request,
    next: Next,
) -> Response {
    if request.method().is_safe() || !request.uri().path().starts_with("/kvorum/") {
        return next.run(request).await;
    }
    let (log, auth) = &*state;
    let mut call = RouteCall {
        log,
        method: printable(format!("{} {}", request.method(), request.uri().path())),
        origin: Origin::of(request.extensions()),
        principal: auth.principal_without_store(request.headers(), request.extensions()),
        code: code_name(Code::Cancelled as i32).to_owned(),
        is_success: false,
        started: Instant::now(),
    };
    let response = next.run(request).await;
    call.code = response.status().as_str().to_owned();
    call.is_success = response.status().is_success();
    if let Some(principal) = response.extensions().get::<Principal>() {
        call.principal = principal.clone();
    }
    drop(call);
    response
}
