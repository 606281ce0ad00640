//! Notifies open streams when their user loses read access. This is local state, so applying must not read it.
//!
//! A stream registers a callback before it relies on a permission. The callback runs when the change is applied, and
//! before the next entry is. So a stream sends nothing that was written after the loss, even if its client is slow, and
//! it notices a user that is deleted and at once created again. Tokens and passwords play no part. A snapshot that skips
//! such changes ends the whole streams instead.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

use super::key_set::KeySet;
use super::store::{AuthStore, Mode, ROOT};
use crate::mvcc::KeyRange;

/// The keys that a user may still read. The default is none.
#[derive(Clone, Debug, Default)]
pub struct Readable(Arc<KeySet>);

impl Readable {
    pub fn covers(&self, range: &KeyRange) -> bool {
        self.0.covers(range)
    }
}

type Callback = Box<dyn Fn(&Readable) + Send>;

/// The streams of this member that send future values, by user.
#[derive(Clone, Default)]
pub struct Readers(Arc<Mutex<Registry>>);

#[derive(Default)]
struct Registry {
    next_id: u64,
    by_user: BTreeMap<Arc<str>, BTreeMap<u64, Callback>>,
}

/// Keeps a callback registered until it is dropped.
pub struct Registration {
    readers: Readers,
    user: Arc<str>,
    id: u64,
}

impl Readers {
    /// `on_loss` delays the applier, so it must not wait. It must not use these `Readers` either.
    pub fn register(&self, user: &str, on_loss: impl Fn(&Readable) + Send + 'static) -> Registration {
        let user: Arc<str> = user.into();
        let mut registry = self.0.lock();
        let id = registry.next_id;
        registry.next_id += 1;
        registry.by_user.entry(user.clone()).or_default().insert(id, Box::new(on_loss));
        Registration { readers: self.clone(), user, id }
    }

    /// Notifies the streams of the users that may read nothing, whatever the auth store says.
    pub fn shut_out(&self, is_shut_out: impl Fn(&str) -> bool) {
        self.notify(|user| is_shut_out(user).then(Readable::default));
    }

    /// Must be called after `new` is visible to requests. Enabling auth ends whole streams instead.
    pub(crate) fn notify_of_change(&self, old: &AuthStore, new: &AuthStore) {
        if old.is_enabled() && new.is_enabled() && !std::ptr::eq(old, new) {
            self.notify(|user| find_loss(old, new, user));
        }
    }

    fn notify(&self, remaining: impl Fn(&str) -> Option<Readable>) {
        for (user, callbacks) in &self.0.lock().by_user {
            if let Some(readable) = remaining(user) {
                callbacks.values().for_each(|on_loss| on_loss(&readable));
            }
        }
    }
}

impl std::fmt::Debug for Readers {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Readers").finish_non_exhaustive()
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        let mut registry = self.readers.0.lock();
        let Some(callbacks) = registry.by_user.get_mut(&self.user) else { return };
        callbacks.remove(&self.id);
        if callbacks.is_empty() {
            registry.by_user.remove(&self.user);
        }
    }
}

/// Returns what the user may read in `new`, unless that includes everything that it may read in `old`.
fn find_loss(old: &AuthStore, new: &AuthStore, name: &str) -> Option<Readable> {
    let before = old.user(name)?;
    let Some(after) = new.user(name) else { return Some(Readable::default()) };
    // Two versions share a user only if its roles and their permissions are unchanged.
    if std::ptr::eq(before, after) || after.has_role(ROOT) {
        return None;
    }
    let remaining = new.permitted_keys(after, Mode::Read);
    let has_lost = before.has_role(ROOT) || !remaining.includes(old.permitted_keys(before, Mode::Read));
    has_lost.then(|| Readable(Arc::new(remaining.clone())))
}
