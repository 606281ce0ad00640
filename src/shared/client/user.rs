//! Who a client is to a server that asks for a user: etcd's Authenticate gives a token, which goes with every
//! call until it has expired; then another is asked for.

use std::fmt;
use std::sync::Arc;

use kvorum_proto::etcdserverpb as pb;
use parking_lot::Mutex;
use tokio::time::Instant;
use tonic::metadata::{Ascii, MetadataMap, MetadataValue};

use super::Client;
use super::error::{Code, Error};
use super::exchange::{Call, Repeat};

/// A user of etcd.
#[derive(Clone, PartialEq, Eq)]
pub struct User {
    pub name: String,
    pub password: String,
}

/// A user, and how far the server has taken the client for it.
#[derive(Debug)]
pub(super) struct SignIn {
    user: User,
    entry: Mutex<Entry>,
}

#[derive(Clone, Debug)]
enum Entry {
    NotAsked,
    /// The server knows no users.
    Free,
    Token(MetadataValue<Ascii>),
}

/// What a server says to a token that is not good any more, or that it has lost.
const SIGN_IN_AGAIN: &[&str] = &[
    "etcdserver: invalid auth token",
    "etcdserver: revision of auth store is old",
    "etcdserver: user name is empty",
];

impl Client {
    /// A client that calls as this user.
    pub fn as_user(mut self, user: User) -> Client {
        self.sign_in = Some(Arc::new(SignIn { user, entry: Mutex::new(Entry::NotAsked) }));
        self
    }

    /// Puts the token of the last sign-in beside a request.
    pub(super) fn add_token(&self, metadata: &mut MetadataMap) {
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
        let User { name, password } = sign_in.user.clone();
        let request = &pb::AuthenticateRequest { name, password };
        let call =
            Call { path: "/etcdserverpb.Auth/Authenticate", request, repeat: Repeat::Safe, seen: None };
        let answer: Result<(pb::AuthenticateResponse, _), _> = self.ask(&call, deadline).await;
        let entry = match answer {
            Ok((answer, _)) => {
                let token = answer.token.parse::<MetadataValue<Ascii>>();
                let mut token = token.map_err(|_| Error::Answered {
                    reason: None,
                    endpoint: self.endpoints().collect::<Vec<_>>().join(","),
                    code: Code::Internal,
                    text: "the server returned an auth token that is not a valid header value".to_owned(),
                })?;
                token.set_sensitive(true);
                Entry::Token(token)
            }
            Err(error) if knows_no_users(&error) => Entry::Free,
            Err(error) => return Err(error),
        };
        *sign_in.entry.lock() = entry;
        Ok(())
    }

    /// Whether the call may go well after another sign-in. Nothing came of it: who calls is looked at first.
    pub(super) fn may_sign_in_again(&self, error: &Error) -> bool {
        self.sign_in.is_some() && error.text().is_some_and(|text| SIGN_IN_AGAIN.contains(&text))
    }
}

/// An etcd without authentication, or a server that has none to turn on, as Kvorum.
fn knows_no_users(error: &Error) -> bool {
    error.text() == Some("etcdserver: authentication is not enabled")
        || error.code() == Some(Code::Unimplemented)
}

impl fmt::Debug for User {
    /// Without the password.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("User").field("name", &self.name).finish_non_exhaustive()
    }
}
