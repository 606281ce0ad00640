//! Applies the access rules to plain HTTP routes.

use axum::Router;
use axum::extract::{Request, State};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use http::header::WWW_AUTHENTICATE;
use http::{Extensions, HeaderMap, StatusCode};
use kvorum_client::CredentialCheck;
use kvorum_tls::PeerIdentity;
use tonic::{Code, Status};

use super::caller::Credentials;
use super::rules::HttpRoute;
use super::{Access, AuthOptions};
use crate::rpc::pipeline::observe::Principal;

impl AuthOptions {
    /// Adds a [`kvorum_client::CredentialCheck`] to each request if the member has service credentials. Unlike
    /// [`Access`], this works before the member has joined a cluster.
    pub(crate) fn attach_credential_check(&self, router: Router) -> Router {
        let Some(hashes) = self.service_credentials.clone() else { return router };
        router.route_layer(middleware::map_request(move |mut request: Request| {
            let check = hashes.check(request.headers());
            request.extensions_mut().insert(check);
            std::future::ready(request)
        }))
    }

    /// Names the sender by its service credential or certificate, for routes that are served without [`Access`].
    pub(in crate::rpc) fn principal_without_store(
        &self,
        headers: &HeaderMap,
        extensions: &Extensions,
    ) -> Principal {
        let service = self.service_credentials.as_ref().map(|hashes| hashes.check(headers));
        let credentials = match (service, extensions.get::<PeerIdentity>()) {
            (Some(CredentialCheck::Accepted(role)), _) => Credentials::Service(role),
            (Some(CredentialCheck::Rejected), _) => Credentials::InvalidService,
            (_, Some(peer)) => Credentials::Certificate(peer.common_name.clone()),
            (_, None) => Credentials::None,
        };
        credentials.principal()
    }
}

impl Access {
    /// Requires the root role for every route in `router` that is not listed as public.
    pub fn guard_http(&self, router: Router) -> Router {
        router.route_layer(middleware::from_fn_with_state(self.clone(), guard))
    }
}

async fn guard(State(access): State<Access>, request: Request, next: Next) -> Response {
    let (head, body) = request.into_parts();
    let caller = access.authenticate(&head.headers, &head.extensions).await;
    let allowed = access.authorize(&caller, &HttpRoute(head.uri.path())).await;
    let mut response = match allowed {
        Ok(()) => next.run(Request::from_parts(head, body)).await,
        Err(status) => deny(&status),
    };
    // For the audit log.
    response.extensions_mut().insert(caller.principal());
    response
}

fn deny(status: &Status) -> Response {
    let text = format!("{}\n", status.message());
    match status.code() {
        Code::PermissionDenied => (StatusCode::FORBIDDEN, text).into_response(),
        Code::Unavailable => (StatusCode::SERVICE_UNAVAILABLE, text).into_response(),
        _ => (StatusCode::UNAUTHORIZED, [(WWW_AUTHENTICATE, "Bearer")], text).into_response(),
    }
}
