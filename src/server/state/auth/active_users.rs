//! Detects that several users use the cluster at once. This is local state, so applying must not read it.
//!
//! Several users are active within a period exactly if two consecutive requests in it have different users. It is
//! therefore enough to remember the last user.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

/// How long a user counts as active after a request. A kube-apiserver writes at least every ten seconds.
const ACTIVE_SECONDS: u64 = 30;

#[derive(Debug, Default)]
pub struct ActiveUsers {
    /// In seconds, like the deadlines.
    now: AtomicU64,
    last_user_hash: AtomicU64,
    last_user_until: AtomicU64,
    /// When the user before the last one stops being active.
    other_user_until: AtomicU64,
}

impl ActiveUsers {
    /// Records a request to this member, or an applied write from any member.
    pub fn record(&self, user: &str) {
        // FNV-1a
        let mix = |hash: u64, byte| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3);
        let hash = user.bytes().fold(0xcbf2_9ce4_8422_2325, mix);
        let (previous, until) = (self.last_user_until.load(Relaxed), self.now.load(Relaxed) + ACTIVE_SECONDS);
        // A single user's requests only read, so threads do not contend for the cache line.
        if self.last_user_hash.load(Relaxed) != hash {
            self.last_user_hash.store(hash, Relaxed);
            self.other_user_until.store(previous, Relaxed);
        }
        if previous != until {
            self.last_user_until.store(until, Relaxed);
        }
    }

    pub fn are_several(&self) -> bool {
        self.other_user_until.load(Relaxed) > self.now.load(Relaxed)
    }

    /// Must be called once a second.
    pub fn tick(&self) {
        self.now.fetch_add(1, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_user_counts_until_it_has_been_silent_for_the_period() {
        let users = ActiveUsers::default();
        users.record("quiet");
        assert!(!users.are_several());
        for _ in 0..ACTIVE_SECONDS {
            users.record("noisy");
            assert!(users.are_several());
            users.tick();
        }
        assert!(!users.are_several());
        (0..ACTIVE_SECONDS).for_each(|_| users.tick());
        users.record("quiet");
        assert!(!users.are_several());
    }
}
