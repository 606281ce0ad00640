//! Hashes passwords, verifies them and issues tokens.

use bytes::Bytes;
use kvorum_state::apply::{Command, Rejection};
use kvorum_state::auth::{AuthCommand, AuthError, Login};
use tonic::Status;

use super::options::TokenKind;
use super::removed_users::is_removed;
use super::{Access, simple_token, unix_time};
use crate::rpc::wire::status::{self, auth_status};

/// bcrypt ignores the rest of a longer password.
const MAX_PASSWORD_BYTES: usize = 72;

/// How often a login is proposed if concurrent changes to the auth store keep overtaking it.
const MAX_LOGIN_ATTEMPTS: usize = 100;

impl Access {
    /// Returns the bcrypt hash of a new password, in the variant that etcd writes.
    pub(in crate::rpc) async fn hash_password(&self, password: String) -> Result<Bytes, Status> {
        if password.len() > MAX_PASSWORD_BYTES {
            return Err(Status::unknown(format!(
                "bcrypt: password length exceeds {MAX_PASSWORD_BYTES} bytes"
            )));
        }
        let cost = self.inner.options.bcrypt_cost;
        let hash = self.inner.new_passwords.run("", move || bcrypt::hash_with_result(password, cost)).await?;
        let hash = hash.map_err(|error| Status::internal(format!("cannot hash the password: {error}")))?;
        Ok(hash.format_for_version(bcrypt::Version::TwoA).into())
    }

    /// Returns whether a user of this name exists and can log in.
    pub(in crate::rpc) fn has_password(&self, user: &str) -> bool {
        self.inner.state.auth().password_hash(user).is_ok()
    }

    /// Verifies a password and returns a new token.
    pub(in crate::rpc) async fn log_in(&self, user: &str, password: String) -> Result<String, Status> {
        // After "authentication is not enabled", a client would stop trying to log in.
        if self.is_pending() {
            return Err(status::auth_pending());
        }
        let verified_hash = self.verify_password(user, password).await?;
        for _ in 0..MAX_LOGIN_ATTEMPTS {
            let store = self.inner.state.auth();
            if *store.password_hash(user).map_err(auth_status)? != verified_hash
                || is_removed(self.user_list(), &store, user)
            {
                return Err(auth_status(AuthError::AuthFailed));
            }
            let name = user.to_owned();
            let revision = store.revision();
            match self.inner.options.tokens.clone() {
                TokenKind::Disabled => return Err(auth_status(AuthError::AuthFailed)),
                TokenKind::Jwt(jwt) => {
                    let token =
                        self.inner.signatures.run(user, move || jwt.issue(&name, revision, unix_time()));
                    return token.await?.map_err(Status::unknown);
                }
                TokenKind::Simple => {
                    if let Some(token) = self.issue_simple_token(name, revision).await? {
                        return Ok(token);
                    }
                }
            }
        }
        Err(auth_status(AuthError::OldRevision))
    }

    /// Returns the hash that the password matches.
    async fn verify_password(&self, user: &str, mut password: String) -> Result<Bytes, Status> {
        let hash = match self.inner.state.auth().password_hash(user) {
            Ok(hash) => Some(hash.clone()),
            Err(AuthError::AuthFailed) => None,
            Err(error) => return Err(auth_status(error)),
        };
        // An unknown name may be a password typed into the wrong field.
        let logged_name = if hash.is_some() { user } else { "(unknown)" };
        let cost = self.inner.options.bcrypt_cost;
        // Do not keep an oversized password in the queue.
        password.truncate(password.ceil_char_boundary(MAX_PASSWORD_BYTES));
        password.shrink_to_fit();
        let matched = self.inner.logins.run(user, move || {
            let Some(hash) = hash else {
                // Take as long as for a wrong password, so that timing does not reveal which users exist.
                std::hint::black_box(bcrypt::hash(password, cost).ok());
                return None;
            };
            bcrypt::verify(password, str::from_utf8(&hash).ok()?).ok()?.then_some(hash)
        });
        matched.await?.ok_or_else(|| {
            tracing::warn!(user = logged_name, "invalid authentication was requested");
            auth_status(AuthError::AuthFailed)
        })
    }

    /// Registers a token on all members. Returns `None` if the auth store has changed since `revision`.
    async fn issue_simple_token(&self, user: String, revision: u64) -> Result<Option<String>, Status> {
        let secret = simple_token::generate_secret();
        let token_digest = Bytes::copy_from_slice(simple_token::digest(&secret).as_ref());
        let login =
            AuthCommand::Login(Login { user, revision, token_digest, issued_at: unix_time().as_secs() });
        let proposed = self.inner.handle.propose(Command::Auth(Box::new(login))).await;
        match proposed {
            Ok(proposed) => Ok(Some(simple_token::format(&secret, proposed.index))),
            Err(kvorum_raft::Error::Rejected(Rejection::Auth(AuthError::OldRevision))) => Ok(None),
            Err(error) => Err(status::of_raft(error)),
        }
    }
}
