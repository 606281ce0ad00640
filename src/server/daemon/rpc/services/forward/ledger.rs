//! Remembers forwarded writes and leases. `kvorumctl migrate` concludes that any other reached the source directly.

use std::collections::{HashMap, VecDeque};
use std::time::{Duration, Instant};

use kvorum_proto::kvorumpb::ForwardedLease;
use parking_lot::Mutex;

const REVISIONS_MAX: usize = 1 << 16;
const LEASES_MAX: usize = 1 << 20;
/// A lease stays listed for this long after its TTL, which covers a request in flight.
const LEASE_GRACE: Duration = Duration::from_secs(10);

pub(super) struct Ledger(Mutex<Recent>);

struct Recent {
    /// Changes whenever a write ends without a known revision.
    generation: u64,
    revisions: VecDeque<i64>,
    /// The highest revision that no longer fits.
    dropped: i64,
    has_compaction: bool,
}

/// A write in flight. Dropping it means that its outcome is unknown.
pub(super) struct OpenWrite<'a> {
    ledger: &'a Ledger,
    is_closed: bool,
}

impl Ledger {
    pub(super) fn new() -> Ledger {
        Ledger(Mutex::new(Recent {
            generation: rand::random(),
            revisions: VecDeque::new(),
            dropped: 0,
            has_compaction: false,
        }))
    }

    pub(super) fn open(&self) -> OpenWrite<'_> {
        OpenWrite { ledger: self, is_closed: false }
    }

    pub(super) fn record_compaction(&self) {
        self.0.lock().has_compaction = true;
    }

    pub(super) fn has_compaction(&self) -> bool {
        self.0.lock().has_compaction
    }

    /// Returns the generation, and the revisions after `revision`.
    pub(super) fn list_after(&self, revision: i64) -> (u64, Vec<i64>) {
        let mut recent = self.0.lock();
        if revision < recent.dropped {
            recent.generation = recent.generation.wrapping_add(1);
        }
        (recent.generation, recent.revisions.iter().copied().filter(|listed| *listed > revision).collect())
    }
}

impl OpenWrite<'_> {
    /// Records the revision that the write has created, if any.
    pub(super) fn close(mut self, revision: Option<i64>) {
        self.is_closed = true;
        let mut recent = self.ledger.0.lock();
        if recent.revisions.len() == REVISIONS_MAX {
            let oldest = recent.revisions.pop_front().unwrap_or_default();
            recent.dropped = recent.dropped.max(oldest);
        }
        recent.revisions.extend(revision);
    }
}

impl Drop for OpenWrite<'_> {
    fn drop(&mut self) {
        if !self.is_closed {
            let mut recent = self.ledger.0.lock();
            recent.generation = recent.generation.wrapping_add(1);
        }
    }
}

#[derive(Default)]
pub(super) struct LeaseLedger(Mutex<Leases>);

#[derive(Default)]
struct Leases {
    uses: HashMap<i64, LeaseUse>,
    renewals: u64,
    /// The size at which ended leases are removed next.
    prune_at: usize,
}

struct LeaseUse {
    at: Instant,
    ttl: Duration,
    is_renewed: bool,
}

impl LeaseUse {
    fn is_current(&self) -> bool {
        self.at.elapsed() < self.ttl + LEASE_GRACE
    }
}

impl LeaseLedger {
    pub(super) fn record_grant(&self, id: i64, ttl: i64) {
        self.record(id, ttl, false);
    }

    pub(super) fn begin_renewal(&self, id: i64) {
        self.0.lock().renewals += 1;
        self.record(id, 0, true);
    }

    pub(super) fn record_renewal(&self, id: i64, ttl: i64) {
        self.record(id, ttl, true);
    }

    pub(super) fn renewals(&self) -> u64 {
        self.0.lock().renewals
    }

    pub(super) fn list(&self) -> Vec<ForwardedLease> {
        let describe = |(&id, last): (&i64, &LeaseUse)| ForwardedLease {
            id,
            age_millis: last.at.elapsed().as_millis() as u64,
            is_renewed: last.is_renewed,
        };
        self.0.lock().uses.iter().filter(|(_, last)| last.is_current()).map(describe).collect()
    }

    fn record(&self, id: i64, ttl: i64, is_renewed: bool) {
        let mut leases = self.0.lock();
        if leases.uses.len() >= leases.prune_at {
            leases.uses.retain(|_, last| last.is_current());
            // A forgotten lease only makes a switch wait for its next renewal.
            if leases.uses.len() > LEASES_MAX / 2 {
                leases.uses.clear();
            }
            leases.prune_at = 2 * leases.uses.len() + 64;
        }
        let ttl = Duration::from_secs(ttl.try_into().unwrap_or(0));
        leases.uses.insert(id, LeaseUse { at: Instant::now(), ttl, is_renewed });
    }
}
