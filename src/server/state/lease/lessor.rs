//! The lease deadlines of one leader in one term. All times count from the start of its leadership.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use kvorum_core::types::{LeaseId, LogIndex, Term};

use super::command::LeaseCommand;
use super::table::{Lease, LeaseTable};

/// An expiry that has not been applied after this time is proposed again.
const EXPIRY_RETRY: Duration = Duration::from_secs(3);

/// The deadline of one lease.
#[derive(Clone, Copy, Debug)]
pub struct Timer {
    /// The granted TTL.
    pub ttl: Duration,
    pub deadline: Duration,
    /// The expiry has been proposed, so the lease cannot be renewed.
    pub is_expiring: bool,
    granted_at: LogIndex,
    /// The position in the queue. A renewal leaves it unchanged.
    check_at: Duration,
}

/// Decides when leases expire.
#[derive(Debug)]
pub struct Lessor {
    term: Term,
    timers: HashMap<LeaseId, Timer>,
    queue: BTreeSet<(Duration, LeaseId)>,
}

impl Lessor {
    /// Takes over the leases. `grace` is the time that clients get to find the new leader.
    pub fn new(term: Term, table: &LeaseTable, grace: Duration) -> Self {
        let timers: HashMap<_, _> = table.iter().map(|(id, lease)| (id, start(lease, grace))).collect();
        let queue = timers.iter().map(|(id, timer)| (timer.check_at, *id)).collect();
        Self { term, timers, queue }
    }

    /// Restarts the timers as a new leader would, after an outage that did not end the term. A lease that is expiring
    /// stays so, because its expiry may be in the log and can still be committed.
    pub fn resume(&mut self, table: &LeaseTable, now: Duration, grace: Duration) {
        for (id, timer) in self.timers.iter_mut().filter(|(_, timer)| !timer.is_expiring) {
            if let Some(lease) = table.get(*id) {
                timer.deadline = timer.deadline.max(now + start(lease, grace).deadline);
            }
        }
    }

    pub fn term(&self) -> Term {
        self.term
    }

    pub fn get(&self, id: LeaseId) -> Option<Timer> {
        self.timers.get(&id).copied()
    }

    /// Starts or stops the timer of a lease that has just been granted or revoked.
    pub fn update(&mut self, id: LeaseId, table: &LeaseTable, now: Duration) {
        if let Some(timer) = self.timers.remove(&id) {
            self.queue.remove(&(timer.check_at, id));
        }
        if let Some(lease) = table.get(id) {
            let timer = start(lease, now);
            self.queue.insert((timer.check_at, id));
            self.timers.insert(id, timer);
        }
    }

    /// Restarts the TTL unless the lease is expiring.
    pub fn renew(&mut self, id: LeaseId, now: Duration) -> Option<Timer> {
        let timer = self.timers.get_mut(&id)?;
        if !timer.is_expiring {
            timer.deadline = timer.deadline.max(now + timer.ttl);
        }
        Some(*timer)
    }

    /// Returns whether [`Lessor::expire`] has leases to check.
    pub fn is_due(&self, now: Duration) -> bool {
        self.queue.first().is_some_and(|(check_at, _)| *check_at <= now)
    }

    /// Checks up to `limit` leases and returns the commands that expire the overdue ones.
    pub fn expire(&mut self, now: Duration, limit: usize) -> Vec<LeaseCommand> {
        let mut commands = Vec::new();
        for _ in 0..limit {
            if !self.is_due(now) {
                break;
            }
            let (_, id) = self.queue.pop_first().expect("a lease is due");
            let timer = self.timers.get_mut(&id).expect("a queued lease has a timer");
            timer.check_at = timer.deadline;
            if timer.deadline <= now {
                (timer.is_expiring, timer.check_at) = (true, now + EXPIRY_RETRY);
                commands.push(LeaseCommand::Expire { term: self.term, id, granted_at: timer.granted_at });
            }
            self.queue.insert((timer.check_at, id));
        }
        commands
    }
}

fn start(lease: &Lease, from: Duration) -> Timer {
    let ttl = Duration::from_secs(lease.ttl.unsigned_abs());
    let deadline = (from + ttl).saturating_sub(lease.idle());
    Timer { ttl, deadline, is_expiring: false, granted_at: lease.granted_at, check_at: deadline }
}
