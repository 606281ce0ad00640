//! The gateway of a member that is not serving.
//!
//! Such a member keeps gRPC clients from connecting, so they use their other endpoints. An HTTP/1 client can always
//! connect, because probes must. It therefore gets status 503 with code 14, on which clients such as Patroni change the
//! member. They would take any other error as final, and a stale read as current.

use std::time::Duration;

use axum::Router;
use axum::extract::Request;
use axum::response::Response;
use axum::routing::any;
use kvorum_core::verdict::Verdict;
use tonic::Status;

use super::call::discard;
use super::encode::Envelope;
use super::table::{self, Route};
use super::{at_all_paths, error_response};
use crate::rpc::wire::status;

/// The request body of a stream may stay open.
const DISCARD_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns the routes of a member that is not running. `why` returns its current reason.
pub(crate) fn not_running(why: impl Fn() -> String + Clone + Send + Sync + 'static) -> Router {
    at_all_paths(any(move |request: Request| {
        let status = status::not_running(&why());
        async move { refuse(request, &status).await }
    }))
}

/// Fails if the member has stalled, unless the call works without its disk or examines the member itself.
pub(super) fn check_progress(verdict: Verdict, route: &Route) -> Result<(), Status> {
    let Err(stall) = kvorum_raft::Error::check_progress(verdict) else { return Ok(()) };
    let outlasts_stall = matches!(route.method.name(), "LeaseKeepAlive" | "Authenticate")
        || route.method.parent_service().name() == "Maintenance";
    if outlasts_stall { Ok(()) } else { Err(status::of_raft(stall)) }
}

/// Responds as a call of the request's route does when it fails.
pub(super) async fn refuse(request: Request, status: &Status) -> Response {
    let route = table::find(request.uri().path());
    let _ = tokio::time::timeout(DISCARD_TIMEOUT, discard(request.into_body().into_data_stream())).await;
    error_response(status, route.map_or(Envelope::Unary, |route| Envelope::of(&route.method)))
}

#[cfg(test)]
mod tests {
    use kvorum_core::verdict::Cause;

    use super::*;

    #[test]
    fn only_a_stall_refuses_a_read_and_no_cause_refuses_a_renewal_or_a_diagnosis() {
        let refusing = |path| {
            let route = table::find(path).unwrap();
            Vec::from_iter(Cause::ALL.iter().filter(|cause| check_progress((**cause).into(), route).is_err()))
        };
        assert_eq!(
            refusing("/v3/kv/range"),
            [&Cause::WalStalled, &Cause::ApplyStalled, &Cause::ReplicationStalled]
        );
        for path in ["/v3/lease/keepalive", "/v3/maintenance/status", "/v3/maintenance/snapshot"] {
            assert!(refusing(path).is_empty(), "{path}");
        }
    }
}
