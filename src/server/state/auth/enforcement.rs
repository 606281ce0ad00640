//! Whether this member may serve clients while auth is disabled. This is local state, so applying must not read it.

use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU64};

use super::active_users::ActiveUsers;
use super::readers::Readers;

/// The member's requirement of auth, and a count of the times that it has ended all open streams.
#[derive(Debug, Default)]
pub struct Enforcement {
    is_required: AtomicBool,
    generation: AtomicU64,
    /// Decides whether fair shares of writes are enforced.
    pub active_users: ActiveUsers,
    pub readers: Readers,
}

impl Enforcement {
    /// Returns whether the member refuses clients unless auth is enabled.
    pub fn is_required(&self) -> bool {
        self.is_required.load(SeqCst)
    }

    /// `is_enabled` says whether auth is enabled, in which case no stream is anonymous.
    pub fn set_required(&self, is_required: bool, is_enabled: impl FnOnce() -> bool) {
        if !self.is_required.swap(is_required, SeqCst) && is_required && !is_enabled() {
            self.advance();
        }
    }

    /// Returns a number that grows each time the member stops serving anonymous clients, or skips changes to users and
    /// roles. A stream that read an earlier one before it was authorized may lack valid credentials.
    pub fn generation(&self) -> u64 {
        self.generation.load(SeqCst)
    }

    /// Must be called after the stricter rule is visible to requests, and before the next entry is applied.
    pub(crate) fn advance(&self) {
        self.generation.fetch_add(1, SeqCst);
    }
}
