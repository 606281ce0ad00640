//! The sender of a request.

use std::sync::Arc;

use kvorum_client::{CredentialHashes, KeyHash, ServiceRole};
use kvorum_state::apply::{Command, Policy, State};
use kvorum_state::auth::{AuthError, AuthStore, Identity, Mode, ROOT, Readable, Registration, Session};
use kvorum_state::mvcc::KeyRange;
use tonic::Status;

use super::jwt::Claims;
use super::removed_users::is_removed;
use super::{Guarded, unix_time};
use crate::rpc::limits::shares::{Line, Share};
use crate::rpc::pipeline::observe::Principal;
use crate::rpc::wire::refusals::RefusalCause;
use crate::rpc::wire::status::{self, auth_status};

#[derive(Clone)]
pub(super) enum Credentials {
    None,
    InvalidToken,
    /// The common name of a verified client certificate.
    Certificate(Arc<str>),
    Session(Arc<Session>),
    Jwt(Arc<Claims>),
    Service(ServiceRole),
    InvalidService,
}

impl Credentials {
    /// Names the user even if the token has expired since, because logs should show who was refused.
    pub(super) fn principal(&self) -> Principal {
        match self {
            Credentials::None => Principal::new("", "none"),
            Credentials::InvalidToken | Credentials::InvalidService => Principal::new("", "invalid"),
            Credentials::Certificate(name) => Principal::new(name, "certificate"),
            Credentials::Session(session) => Principal::new(&session.user, "token"),
            Credentials::Jwt(claims) => Principal::new(&claims.username, "token"),
            Credentials::Service(ServiceRole::Operator) => Principal::new("(operator)", "service"),
            Credentials::Service(ServiceRole::Backup) => Principal::new("(backup)", "service"),
        }
    }
}

/// What a sealed standby accepts instead of a user.
#[derive(Clone, Copy)]
pub(super) struct Proof {
    pub(super) import_key: Option<KeyHash>,
    pub(super) has_certificate: bool,
}

/// Each check uses the current auth store and time, so a stream can keep its `Caller`.
#[derive(Clone)]
pub(in crate::rpc) struct Caller {
    state: State,
    credentials: Credentials,
    proof: Proof,
    /// Whether the member has service credentials.
    verifies_operator: bool,
    user_list: Option<CredentialHashes>,
    pub(in crate::rpc) share: Share,
}

impl Caller {
    pub(super) fn new(
        state: State,
        credentials: Credentials,
        proof: Proof,
        verifies_operator: bool,
        user_list: Option<CredentialHashes>,
        share: Share,
    ) -> Caller {
        Caller { state, credentials, proof, verifies_operator, user_list, share }
    }

    /// Returns the line in which the caller's reads wait.
    pub(in crate::rpc) fn line(&self) -> Line {
        self.share.account.line()
    }

    /// Records that the caller's user reads or writes keys, so that the writes of other users leave it a share.
    pub(in crate::rpc) fn mark_active(&self) {
        if let Some(user) = self.named_user() {
            self.state.auth_enforcement().active_users.record_at(user, std::time::Instant::now());
        }
    }

    /// Returns the user that the credentials have named, even if they have expired since.
    fn named_user(&self) -> Option<&str> {
        match &self.credentials {
            Credentials::Certificate(name) => Some(name),
            Credentials::Session(session) => Some(&session.user),
            Credentials::Jwt(claims) => Some(&claims.username),
            _ => None,
        }
    }

    /// Calls `on_loss` each time the caller's user loses read access to a key. Returns `None` if there is no user.
    pub(in crate::rpc) fn on_read_loss(
        &self,
        on_loss: impl Fn(&Readable) + Send + 'static,
    ) -> Option<Registration> {
        Some(self.state.auth_enforcement().readers.register(self.named_user()?, on_loss))
    }

    /// Returns whether an authorized watcher may start. Its user may have lost the range since the authorization, when
    /// [`Self::on_read_loss`] had no watcher to end.
    pub(in crate::rpc) fn may_still_read(&self, range: &KeyRange) -> bool {
        let store = self.state.auth();
        let is_permitted =
            |user| Policy::new(&store, &self.state, user, u64::MAX).check_range(Mode::Read, range).is_ok();
        !store.is_enabled() || self.named_user().is_none_or(is_permitted)
    }

    /// Returns whether the caller sent the operator credential, or `None` if the member has no service credentials.
    pub(in crate::rpc) fn is_operator(&self) -> Option<bool> {
        self.verifies_operator
            .then_some(matches!(self.credentials, Credentials::Service(ServiceRole::Operator)))
    }

    /// Returns whether the caller sent a service credential, valid or not.
    pub(super) fn is_service(&self) -> bool {
        matches!(self.credentials, Credentials::Service(_) | Credentials::InvalidService)
    }

    /// Returns whether the caller's permissions are the same whether or not auth is enabled.
    pub(in crate::rpc) fn has_service_role(&self) -> bool {
        matches!(self.credentials, Credentials::Service(_))
    }

    /// Returns whether the caller has logged in with a password.
    pub(in crate::rpc) fn has_token(&self) -> bool {
        matches!(self.credentials, Credentials::Session(_) | Credentials::Jwt(_))
    }

    /// Checks the request against this member's current state.
    pub(in crate::rpc) fn check<Q: Guarded>(&self, request: &Q) -> Result<(), Status> {
        let store = self.state.auth();
        let is_open = !store.is_enabled() && !self.state.auth_enforcement().is_required();
        match self.credentials {
            _ if request.is_public() => Ok(()),
            Credentials::Service(ServiceRole::Operator) => Ok(()),
            Credentials::Service(ServiceRole::Backup) if request.allows_backup() => Ok(()),
            Credentials::Service(ServiceRole::Backup) => Err(auth_status(AuthError::PermissionDenied)),
            Credentials::InvalidService if !is_open || request.needs_operator() => {
                Err(invalid_service_credential())
            }
            _ if self.verifies_operator && request.needs_operator() => Err(RefusalCause::OperatorOnly
                .status(
                    "etcdserver: permission denied: this request requires the operator's service credential",
                )),
            _ if is_open => self.check_seal(request),
            _ if !store.is_enabled() => Err(status::auth_pending()),
            _ => self
                .identify(&store)
                .and_then(|(user, revision)| match is_removed(self.user_list.as_ref(), &store, user) {
                    true => Err(AuthError::PermissionDenied),
                    false => request.check(&Policy::new(&store, &self.state, user, revision)),
                })
                .map_err(auth_status),
        }
    }

    fn check_seal(&self, request: &impl Guarded) -> Result<(), Status> {
        let Some((seal, is_idle)) = self.state.seal() else { return Ok(()) };
        let Proof { import_key, has_certificate } = self.proof;
        let is_admitted = seal.admits(import_key, has_certificate) || request.passes_seal(is_idle);
        if is_admitted { Ok(()) } else { Err(status::sealed()) }
    }

    /// Attaches the caller's identity to a command. It does so as soon as the auth store is in use, because auth may
    /// be enabled by the time the command is applied.
    pub(in crate::rpc) fn sign(&self, command: Command) -> Command {
        let store = self.state.auth();
        if store.is_unused() {
            return command;
        }
        let (user, revision) = self.identify(&store).unwrap_or_default();
        Command::AsUser { identity: Identity { user: user.to_owned(), revision }, command: Box::new(command) }
    }

    /// Returns the same user with credentials that do not expire. The server uses it to finish an authorized request,
    /// for example to delete the key of a cancelled lock. Permissions still apply.
    pub(in crate::rpc) fn without_expiry(&self) -> Caller {
        let user = match &self.credentials {
            Credentials::Session(session) => &session.user,
            Credentials::Jwt(claims) => &claims.username,
            _ => return self.clone(),
        };
        Caller { credentials: Credentials::Certificate(user.as_str().into()), ..self.clone() }
    }

    pub(in crate::rpc) fn principal(&self) -> Principal {
        self.credentials.principal()
    }

    /// Returns the user name for logs. It is empty without valid credentials.
    pub(in crate::rpc) fn user(&self) -> &str {
        match self.credentials {
            Credentials::Service(ServiceRole::Operator) => "(operator)",
            _ => self.identify(&self.state.auth()).unwrap_or_default().0,
        }
    }

    /// Returns the user name and the latest auth revision at which the credentials are known to be valid.
    fn identify(&self, store: &AuthStore) -> Result<(&str, u64), AuthError> {
        match &self.credentials {
            Credentials::None | Credentials::InvalidService | Credentials::Service(ServiceRole::Backup) => {
                Ok(("", 0))
            }
            // The root user exists and holds the root role whenever auth is enabled.
            Credentials::Service(ServiceRole::Operator) => Ok((ROOT, u64::MAX)),
            // No change to the auth store can invalidate a certificate.
            Credentials::Certificate(name) => Ok((name, u64::MAX)),
            Credentials::Session(session) if session.touch() => Ok((&session.user, store.revision())),
            Credentials::Jwt(claims) if claims.is_valid_at(unix_time()) => {
                Ok((&claims.username, claims.revision as u64))
            }
            Credentials::InvalidToken | Credentials::Session(_) | Credentials::Jwt(_) => {
                Err(AuthError::InvalidToken)
            }
        }
    }
}

fn invalid_service_credential() -> Status {
    RefusalCause::CredentialRejected.etcdserver(
        "invalid service credential: its hash is not in the member's --kvorum-service-credentials-file",
    )
}
