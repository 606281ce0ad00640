//! The Secrets stage: issues and rotates certificates, generates the service credentials and passwords, and copies them
//! into the connection Secrets.
//!
//! It runs before validation, because certificates must be renewed even if the spec is invalid. Passwords are generated
//! only for a valid spec.

use kvorum_planner::auth::{self, AuthView};
use kvorum_planner::connection::ConnectionView;
use kvorum_planner::observed::{Identity, Observed};
use kvorum_planner::tls::{self, TlsView};
use kvorum_planner::validate::spec_errors;
use kvorum_proto::etcdserverpb::AuthStatusResponse;

use crate::auth_sync::AuthSync;
use crate::certificates::Certificates;
use crate::connection_secrets::ConnectionSync;
use crate::platform::Platform;

/// The result of the stage.
pub(super) struct Secrets {
    inputs: Inputs,
    tls: TlsView,
    credential_error: Option<String>,
    /// `None` if the passwords were not synced.
    password_errors: Option<Vec<String>>,
    connection_secrets: ConnectionView,
}

/// The facts that decide which Secrets must exist.
#[derive(PartialEq)]
struct Inputs {
    cluster: Identity,
    generation: i64,
    deleting: bool,
    uses_tls: bool,
    uses_credentials: bool,
    manages_auth: bool,
}

impl Inputs {
    fn of(observed: &Observed) -> Self {
        Self {
            cluster: observed.cluster.clone(),
            generation: observed.generation,
            deleting: observed.deleting,
            uses_tls: tls::is_in_use(observed),
            uses_credentials: auth::uses_credentials(observed),
            manages_auth: auth::is_managed(observed),
        }
    }
}

impl Secrets {
    pub(super) async fn sync<P: Platform>(
        certificates: &Certificates,
        auth: &AuthSync<'_, P>,
        observed: &Observed,
        auth_status: Option<&AuthStatusResponse>,
    ) -> Self {
        let credential_error = auth.sync_credential(observed, auth_status).await.err();
        let tls = Box::pin(certificates.sync(auth.platform, auth.leader_lease, auth.members, observed)).await;
        let password_errors = match spec_errors(observed).is_empty() {
            true => Some(auth.sync_passwords(observed).await),
            false => None,
        };
        let connections = ConnectionSync {
            platform: auth.platform,
            leader_lease: auth.leader_lease,
            observed,
            passwords: auth.passwords(),
        };
        let connection_secrets = Box::pin(connections.sync()).await;
        Self { inputs: Inputs::of(observed), tls, credential_error, password_errors, connection_secrets }
    }

    /// Returns whether this result also holds for a later observation. It does not if the spec was edited in between.
    pub(super) fn applies_to(&self, observed: &Observed) -> bool {
        self.inputs == Inputs::of(observed)
    }

    /// Adds this result to an observation.
    pub(super) fn complete<P: Platform>(
        &self,
        observed: Observed,
        auth: &AuthSync<'_, P>,
        status: Option<AuthStatusResponse>,
    ) -> Observed {
        // The store is compared with the passwords, so it is unknown without them.
        let store = match status {
            Some(status) if self.password_errors.is_some() => auth.view(&status, &observed),
            _ => AuthView::default(),
        };
        Observed {
            tls: self.tls.clone(),
            auth: AuthView {
                credential_error: self.credential_error.clone(),
                password_errors: self.password_errors.clone().unwrap_or_default(),
                ..store
            },
            connection_secrets: self.connection_secrets.clone(),
            ..observed
        }
    }
}
