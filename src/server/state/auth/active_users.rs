//! Detects that several users keep using the log at once. This is local state, so applying must not read it.
//!
//! Calls that follow each other closely form a *run*. After each call, its user is active for twice as long as its run
//! has lasted, up to the gap that would end the run. A steady user is therefore always active, while a single call
//! counts only for a moment. A write through another member counts for longer, because the reads that its user makes
//! there cannot be seen here.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

const ACTIVE_MIN: Duration = Duration::from_millis(50);
/// Two calls a second are steady. A monitor that calls once a second is not.
const GAP_MIN: Duration = Duration::from_millis(750);
/// An idle kube-apiserver writes every ten seconds.
const REMOTE_ACTIVE: Duration = Duration::from_secs(30);

#[derive(Debug, Default)]
pub struct ActiveUsers(Mutex<Runs>);

#[derive(Debug, Default)]
struct Runs {
    by_user: BTreeMap<u64, Run>,
    /// The user that stays active longest, and until when.
    longest: Option<(u64, Instant)>,
    /// Until when a second user is active too.
    several_until: Option<Instant>,
    latency: Duration,
    /// The time of the latest call.
    now: Option<Instant>,
}

#[derive(Debug)]
struct Run {
    first: Instant,
    last: Instant,
}

impl Runs {
    /// A user that waits for each response cannot call more often than the log commits.
    fn gap(&self) -> Duration {
        GAP_MIN.max(2 * self.latency)
    }

    fn record(&mut self, user: &str, now: Instant, active_min: Duration) {
        // FNV-1a
        let mix = |hash: u64, byte| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3);
        let user = user.bytes().fold(0xcbf2_9ce4_8422_2325, mix);
        self.now = self.now.max(Some(now));
        let gap = self.gap();
        let run = self.by_user.entry(user).or_insert(Run { first: now, last: now });
        if now - std::mem::replace(&mut run.last, now) > gap {
            run.first = now;
        }
        let until = now + (2 * (now - run.first)).min(gap).max(active_min);
        let longest = self.longest.get_or_insert((user, until));
        if longest.0 != user {
            self.several_until = self.several_until.max(Some(until.min(longest.1)));
        }
        if until > longest.1 {
            *longest = (user, until);
        }
    }
}

impl ActiveUsers {
    /// Records a request to this member.
    pub fn record_at(&self, user: &str, now: Instant) {
        self.0.lock().record(user, now, ACTIVE_MIN);
    }

    /// Records an applied write.
    pub fn record_write(&self, user: &str, is_remote: bool, now: Instant) {
        self.0.lock().record(user, now, if is_remote { REMOTE_ACTIVE } else { ACTIVE_MIN });
    }

    /// Records how long a write has waited in the log. A quick one lowers the estimate only a little.
    pub fn record_latency(&self, latency: Duration) {
        let mut runs = self.0.lock();
        runs.latency = latency.max(runs.latency - runs.latency / 16);
    }

    pub fn are_several(&self) -> bool {
        let runs = self.0.lock();
        runs.several_until > runs.now
    }

    /// Forgets the users that have been silent for a minute.
    pub fn tick(&self) {
        let mut runs = self.0.lock();
        let now = runs.now;
        runs.by_user.retain(|_, run| Some(run.last + Duration::from_secs(60)) > now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns for what percentage of 100 seconds a flood counts as sharing the log with a user who calls periodically.
    fn shared_percent(period_millis: u64, latency_millis: u64) -> usize {
        let mut runs = Runs { latency: Duration::from_millis(latency_millis), ..Runs::default() };
        let start = Instant::now();
        let is_shared = |millis: &u64| {
            let now = start + Duration::from_millis(*millis);
            runs.record("flood", now, REMOTE_ACTIVE);
            if millis.is_multiple_of(period_millis) {
                runs.record("other", now, ACTIVE_MIN);
            }
            runs.several_until > Some(now)
        };
        (0..100_000).step_by(10).filter(is_shared).count() / 100
    }

    #[test]
    fn a_steady_user_always_counts_and_an_occasional_one_hardly() {
        assert_eq!([10, 500, 1000, 5000].map(|period| shared_percent(period, 50)), [100, 99, 5, 1]);
        assert_eq!(shared_percent(2000, 2000), 98, "it calls as often as the flood lets it");
    }

    #[test]
    fn a_rare_writer_stays_active_only_at_another_member() {
        for (is_remote, seconds, expected) in [(true, 10, true), (true, 31, false), (false, 10, false)] {
            let users = ActiveUsers::default();
            let start = Instant::now();
            users.record_write("quiet", is_remote, start);
            users.record_at("flood", start + Duration::from_secs(seconds));
            assert_eq!(users.are_several(), expected);
        }
    }
}
