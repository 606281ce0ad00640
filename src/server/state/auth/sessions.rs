//! The simple tokens that this member accepts, indexed by their SHA-256 digest.
//!
//! Logins go through the log, so every member learns each token. Each member then expires it on its own, by idle
//! time. The table is therefore not replicated state: apply never reads it, and checkpoints omit it.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use kvorum_proto::command::auth_change::AuthCommand;
use parking_lot::Mutex;

/// One login.
#[derive(Debug)]
pub struct Session {
    pub user: String,
    /// Seconds since the Unix epoch, by the clock of the member that issued the token.
    pub issued_at: u64,
    is_valid: AtomicBool,
    /// Whether the token was used since the last call of [`Sessions::expire`].
    is_used: AtomicBool,
}

impl Session {
    /// Resets the idle time, and returns whether the token is still valid.
    pub fn touch(&self) -> bool {
        self.is_used.store(true, Ordering::Relaxed);
        self.is_valid.load(Ordering::SeqCst)
    }
}

struct Entry {
    session: Arc<Session>,
    idle_since: Option<Instant>,
}

impl Drop for Entry {
    /// Open streams still hold the session.
    fn drop(&mut self) {
        self.session.is_valid.store(false, Ordering::SeqCst);
    }
}

#[derive(Default)]
pub struct Sessions {
    entries: Mutex<HashMap<Vec<u8>, Entry>>,
}

impl Sessions {
    pub fn get(&self, token_digest: &[u8]) -> Option<Arc<Session>> {
        self.entries.lock().get(token_digest).map(|entry| entry.session.clone())
    }

    /// Removes tokens that have been idle for `ttl`. Idle time counts from the first call after a token's last use.
    pub fn expire(&self, now: Instant, ttl: Duration) {
        self.entries.lock().retain(|_, entry| {
            if entry.session.is_used.swap(false, Ordering::Relaxed) {
                entry.idle_since = None;
            }
            now.duration_since(*entry.idle_since.get_or_insert(now)) < ttl
        });
    }

    /// Adds or revokes tokens after the auth store has accepted `command`.
    pub(crate) fn apply(&self, command: &AuthCommand) {
        match command {
            AuthCommand::Login(login) => {
                let session = Arc::new(Session {
                    user: login.user.clone(),
                    issued_at: login.issued_at,
                    is_valid: AtomicBool::new(true),
                    is_used: AtomicBool::new(false),
                });
                self.entries.lock().insert(login.token_digest.to_vec(), Entry { session, idle_since: None });
            }
            AuthCommand::DeleteUser(name) => self.revoke(name.as_bytes()),
            AuthCommand::ChangePassword(user) => self.revoke(&user.name),
            AuthCommand::SetEnabled(false) => self.clear(),
            _ => {}
        }
    }

    pub(crate) fn clear(&self) {
        self.entries.lock().clear();
    }

    /// Revokes the tokens of all other users.
    pub(crate) fn retain(&self, is_kept: impl Fn(&str) -> bool) {
        self.entries.lock().retain(|_, entry| is_kept(&entry.session.user));
    }

    fn revoke(&self, user: &[u8]) {
        self.retain(|name| name.as_bytes() != user);
    }
}
