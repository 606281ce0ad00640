//! The sender of a request.

use std::sync::Arc;

use kvorum_state::apply::{Command, State};
use kvorum_state::auth::{AuthError, AuthStore, Identity, Policy, Session};
use tonic::Status;

use super::jwt::Claims;
use super::{Guarded, auth_status, unix_time};

#[derive(Clone)]
pub(super) enum Credentials {
    None,
    InvalidToken,
    /// The common name of a verified client certificate.
    Certificate(Arc<str>),
    Session(Arc<Session>),
    Jwt(Arc<Claims>),
}

/// Each check uses the current auth store and time, so a stream can keep its `Caller`.
#[derive(Clone)]
pub(in crate::rpc) struct Caller {
    state: State,
    credentials: Credentials,
}

impl Caller {
    pub(super) fn new(state: State, credentials: Credentials) -> Caller {
        Caller { state, credentials }
    }

    /// Checks the request against this member's current state.
    pub(in crate::rpc) fn check<Q: Guarded>(&self, request: &Q) -> Result<(), Status> {
        let store = self.state.auth();
        if !store.is_enabled() || request.is_public() {
            return Ok(());
        }
        self.identify(&store)
            .and_then(|(user, revision)| request.check(&Policy::new(&store, &self.state, user, revision)))
            .map_err(auth_status)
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

    /// Returns the same user with credentials that do not expire. The server uses it to undo its own write for an
    /// authorized request, such as the key of a cancelled lock. Permissions still apply.
    pub(in crate::rpc) fn for_cleanup(&self) -> Caller {
        let user = match &self.credentials {
            Credentials::Session(session) => &session.user,
            Credentials::Jwt(claims) => &claims.username,
            _ => return self.clone(),
        };
        Caller::new(self.state.clone(), Credentials::Certificate(user.as_str().into()))
    }

    /// Returns the user name for logs. It is empty without valid credentials.
    pub(in crate::rpc) fn user(&self) -> &str {
        self.identify(&self.state.auth()).unwrap_or_default().0
    }

    /// Returns the user name and the latest auth revision at which the credentials are known to be valid.
    fn identify(&self, store: &AuthStore) -> Result<(&str, u64), AuthError> {
        match &self.credentials {
            Credentials::None => Ok(("", 0)),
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
