//! Client credentials. A user's password is exchanged for a token, which is sent with every request and replaced
//! when the server rejects it.

use std::fmt;
use std::sync::Arc;

use kvorum_core::text::BYTE_ORDER_MARK;
use kvorum_proto::etcdserverpb as pb;
use parking_lot::Mutex;
use tokio::time::Instant;
use tonic::metadata::{Ascii, MetadataMap, MetadataValue};

use super::error::{Code, Error};
use super::exchange::{Call, Repeat};
use super::{Client, ErrorKind};

/// A user of etcd.
#[derive(Clone, PartialEq, Eq)]
pub struct User {
    pub name: String,
    pub password: String,
}

/// The credentials and the current token.
#[derive(Debug)]
pub(super) struct SignIn {
    /// `None` if the caller supplied the token.
    user: Option<User>,
    /// See [`Client::as_user_ignoring_mark`].
    ignores_mark: bool,
    entry: Mutex<Entry>,
}

#[derive(Clone, Debug)]
enum Entry {
    NotAsked,
    /// The server knows no users.
    Free,
    Token(MetadataValue<Ascii>),
}

impl Entry {
    fn token(text: &str) -> Option<Entry> {
        let mut token: MetadataValue<Ascii> = text.parse().ok()?;
        token.set_sensitive(true);
        Some(Entry::Token(token))
    }
}

impl Client {
    /// A client that calls as this user.
    pub fn as_user(self, user: User) -> Client {
        self.with_sign_in(Some(user), false, Entry::NotAsked)
    }

    /// Like [`Client::as_user`], for a password that comes from a file or a Secret, and so may begin with a byte order mark.
    ///
    /// The mark is sent only if the server refuses the password without it. A password has a mark if it was set from
    /// such a file, as by `etcdctl user add --interactive=false` or from a Secret.
    #[doc(hidden)]
    pub fn as_user_ignoring_mark(self, user: User) -> Client {
        self.with_sign_in(Some(user), true, Entry::NotAsked)
    }

    /// Returns a client that does not log in.
    #[must_use]
    pub fn without_user(mut self) -> Client {
        self.sign_in = None;
        self
    }

    fn with_sign_in(mut self, user: Option<User>, ignores_mark: bool, entry: Entry) -> Client {
        self.sign_in = Some(Arc::new(SignIn { user, ignores_mark, entry: Mutex::new(entry) }));
        self
    }

    /// Sends `token`, such as a JWT, with every request. The client cannot refresh it.
    ///
    /// # Errors
    /// If the token is not a valid header value.
    pub fn with_token(self, token: &str) -> Result<Client, String> {
        let entry = Entry::token(token)
            .ok_or("the auth token contains a control character; check it for line breaks")?;
        Ok(self.with_sign_in(None, false, entry))
    }

    /// Gets a new token now instead of on the first call. Does nothing if the client has no user.
    pub async fn authenticate(&self) -> Result<(), Error> {
        self.sign_in(Instant::now().checked_add(self.timeouts.call)).await
    }

    /// Adds the current token and the service credential to a request.
    pub(super) fn add_token(&self, metadata: &mut MetadataMap) {
        self.add_credential(metadata.as_mut());
        if let Some(sign_in) = &self.sign_in
            && let Entry::Token(token) = &*sign_in.entry.lock()
        {
            metadata.insert("token", token.clone());
        }
    }

    /// Signs in unless it was done before, or there is no user.
    pub(super) async fn sign_in_once(&self, deadline: Option<Instant>) -> Result<(), Error> {
        match &self.sign_in {
            Some(sign_in) if matches!(&*sign_in.entry.lock(), Entry::NotAsked) => {}
            _ => return Ok(()),
        }
        self.sign_in(deadline).await
    }

    /// Asks for a token, whatever there was before.
    pub(super) async fn sign_in(&self, deadline: Option<Instant>) -> Result<(), Error> {
        let Some(sign_in) = &self.sign_in else { return Ok(()) };
        let Some(User { name, password }) = &sign_in.user else { return Ok(()) };
        let first = match password.strip_prefix(BYTE_ORDER_MARK) {
            Some(unmarked) if sign_in.ignores_mark && !unmarked.is_empty() => unmarked,
            _ => password.as_str(),
        };
        let entry = match self.request_token(name, first, deadline).await {
            Err(error) if error.kind() == ErrorKind::WrongPassword && first != password.as_str() => {
                self.request_token(name, password, deadline).await?
            }
            result => result?,
        };
        *sign_in.entry.lock() = entry;
        Ok(())
    }

    async fn request_token(
        &self,
        name: &str,
        password: &str,
        deadline: Option<Instant>,
    ) -> Result<Entry, Error> {
        let request = pb::AuthenticateRequest { name: name.to_owned(), password: password.to_owned() };
        let call =
            Call::new::<pb::AuthenticateResponse>("/etcdserverpb.Auth/Authenticate", request, Repeat::Safe);
        let result = self.ask_boxed(&call, deadline).await;
        match result.map(|(response, _)| response.into_message::<pb::AuthenticateResponse>()) {
            Ok(response) => Entry::token(&response.token).ok_or_else(|| Error::Answered {
                reason: None,
                endpoint: self.endpoints().collect::<Vec<_>>().join(","),
                code: Code::Internal,
                text: "the server returned an auth token that is not a valid header value".to_owned(),
            }),
            Err(error) if error.kind() == ErrorKind::AuthDisabled => Ok(Entry::Free),
            Err(error) => Err(error),
        }
    }

    /// Returns whether a new token may fix the error. The rejected request had no effect, so it can be retried.
    pub(super) fn may_sign_in_again(&self, error: &Error) -> bool {
        self.has_password()
            && match error.kind() {
                ErrorKind::InvalidToken | ErrorKind::NoCredentials => true,
                // Once auth is enabled, the server takes the certificate of a request without a token for its user.
                ErrorKind::UserNotFound | ErrorKind::PermissionDenied if error.reason().is_none() => {
                    self.sign_in.as_ref().is_some_and(|sign_in| matches!(*sign_in.entry.lock(), Entry::Free))
                }
                _ => false,
            }
    }

    pub(super) fn has_password(&self) -> bool {
        self.sign_in.as_ref().is_some_and(|sign_in| sign_in.user.is_some())
    }
}

impl fmt::Debug for User {
    /// Without the password.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("User").field("name", &self.name).finish_non_exhaustive()
    }
}
