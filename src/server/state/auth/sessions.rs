//! The simple tokens that this member accepts, indexed by their SHA-256 digest.
//!
//! Logins go through the log, so every member learns each token. Each member then expires it on its own, by idle
//! time, and evicts the longest idle one if its table is full. The table is therefore not replicated state: apply never
//! reads it, and checkpoints omit it.
//!
//! A login is *replayed* if the member applies it before it has caught up after its start. Its token may have expired in
//! an earlier run, which only the wall clocks can tell. No other token depends on them.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use kvorum_proto::command::Login;
use kvorum_proto::command::auth_change::AuthCommand;
use parking_lot::Mutex;

/// Estimated memory of a token, beside the name of its user.
const TOKEN_BYTES: usize = 320;

/// One login.
#[derive(Debug)]
pub struct Session {
    pub user: String,
    /// The time of a replayed login, in seconds since the Unix epoch, by the clock of the member that issued the token.
    replayed_login_time: Option<u64>,
    is_valid: AtomicBool,
    /// Whether the token was used since the table last checked.
    is_used: AtomicBool,
}

impl Session {
    /// Resets the idle time, and returns whether the token is still valid.
    pub fn touch(&self) -> bool {
        self.is_used.store(true, Ordering::Relaxed);
        self.is_valid.load(Ordering::SeqCst)
    }

    /// Returns whether the login was replayed, and is older than `max_age` at `unix_time`.
    pub fn is_replayed_after(&self, max_age: Duration, unix_time: Duration) -> bool {
        let age = |time| Duration::from_secs(unix_time.as_secs().saturating_sub(time));
        self.replayed_login_time.is_some_and(|time| age(time) > max_age)
    }
}

struct Entry {
    digest: Arc<[u8]>,
    session: Arc<Session>,
    idle_since: Option<Instant>,
}

impl Entry {
    fn memory_bytes(&self) -> usize {
        TOKEN_BYTES + self.session.user.len()
    }

    /// Restarts the idle time if the token was used since the last call, and returns whether it was.
    fn take_use(&mut self) -> bool {
        let is_used = self.session.is_used.swap(false, Ordering::Relaxed);
        if is_used {
            self.idle_since = None;
        }
        is_used
    }
}

impl Drop for Entry {
    /// Open streams still hold the session.
    fn drop(&mut self) {
        self.session.is_valid.store(false, Ordering::SeqCst);
    }
}

#[derive(Default)]
struct Table {
    by_digest: HashMap<Arc<[u8]>, Arc<Session>>,
    /// The longest idle token is first, unless it has been used since the last [`Sessions::expire`].
    queue: VecDeque<Entry>,
    memory_bytes: usize,
    memory_bytes_max: Option<usize>,
    has_caught_up: bool,
}

impl Table {
    fn add(&mut self, login: &Login) {
        let digest: Arc<[u8]> = Arc::from(&login.token_digest[..]);
        if self.by_digest.contains_key(&digest) {
            self.retain(|entry| entry.digest != digest);
        }
        let session = Arc::new(Session {
            user: login.user.clone(),
            replayed_login_time: (!self.has_caught_up).then_some(login.issued_at),
            is_valid: AtomicBool::new(true),
            is_used: AtomicBool::new(false),
        });
        let entry = Entry { digest: Arc::clone(&digest), session: Arc::clone(&session), idle_since: None };
        self.memory_bytes += entry.memory_bytes();
        self.evict();
        self.by_digest.insert(digest, session);
        self.queue.push_back(entry);
    }

    /// Removes the longest idle tokens until the rest fit.
    fn evict(&mut self) {
        // Requests keep using tokens meanwhile, so without this limit the loop might not end.
        let mut requeues_left = self.queue.len();
        while self.memory_bytes_max.is_some_and(|max| self.memory_bytes > max) {
            let Some(mut entry) = self.queue.pop_front() else { return };
            if requeues_left > 0 && entry.take_use() {
                requeues_left -= 1;
                self.queue.push_back(entry);
            } else {
                self.by_digest.remove(&entry.digest);
                self.memory_bytes -= entry.memory_bytes();
            }
        }
    }

    fn retain(&mut self, is_kept: impl Fn(&Entry) -> bool) {
        let Table { by_digest, queue, memory_bytes, .. } = self;
        queue.retain(|entry| {
            let stays = is_kept(entry);
            if !stays {
                by_digest.remove(&entry.digest);
                *memory_bytes -= entry.memory_bytes();
            }
            stays
        });
    }
}

#[derive(Default)]
pub struct Sessions {
    table: Mutex<Table>,
}

impl Sessions {
    pub fn get(&self, token_digest: &[u8]) -> Option<Arc<Session>> {
        self.table.lock().by_digest.get(token_digest).cloned()
    }

    /// Makes later logins evict tokens that do not fit into `bytes`. The newest token always stays.
    pub fn limit_memory(&self, bytes: usize) {
        self.table.lock().memory_bytes_max = Some(bytes);
    }

    /// Records that the member has caught up, so that later logins do not count as replayed.
    pub fn end_replay(&self) {
        self.table.lock().has_caught_up = true;
    }

    /// Removes tokens that have been idle for `ttl`. Idle time counts from the first call after a token's last use.
    pub fn expire(&self, now: Instant, ttl: Duration) {
        let mut table = self.table.lock();
        for entry in &mut table.queue {
            entry.take_use();
            entry.idle_since.get_or_insert(now);
        }
        table.retain(|entry| entry.idle_since.is_some_and(|since| now.duration_since(since) < ttl));
        table.queue.make_contiguous().sort_by_key(|entry| entry.idle_since);
    }

    /// Adds or revokes tokens after the auth store has accepted `command`.
    pub(crate) fn apply(&self, command: &AuthCommand) {
        match command {
            AuthCommand::Login(login) => self.table.lock().add(login),
            AuthCommand::DeleteUser(name) => self.revoke(name.as_bytes()),
            AuthCommand::ChangePassword(user) => self.revoke(&user.name),
            AuthCommand::SetEnabled(false) => self.clear(),
            _ => {}
        }
    }

    pub(crate) fn clear(&self) {
        self.retain(|_| false);
    }

    /// Revokes the tokens of all other users.
    pub(crate) fn retain(&self, is_kept: impl Fn(&str) -> bool) {
        self.table.lock().retain(|entry| is_kept(&entry.session.user));
    }

    fn revoke(&self, user: &[u8]) {
        self.retain(|name| name.as_bytes() != user);
    }
}
