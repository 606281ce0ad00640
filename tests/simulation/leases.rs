//! Checks that no lease ends early or because of an outage.
//!
//! Each lease has one key, whose deletion marks its end. Between the sending of its last acknowledged renewal and its
//! end, a whole TTL must pass twice over: in true time, and in the time during which the cluster was available.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use kvorum_core::types::LeaseId;
use kvorum_state::mvcc::{Event, EventKind};

use crate::trace::{self, count, fail};
use crate::world::{Config, millis};

pub(crate) const DRIFT_MAX: f64 = 0.1;
const KEY_PREFIX: &str = "lease/";
const LIVE_MAX: usize = 3;

pub(crate) fn key(id: LeaseId) -> Bytes {
    format!("{KEY_PREFIX}{}", id.0).into()
}

#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Moment {
    time: Duration,
    available: Duration,
}

struct Lease {
    ttl: Duration,
    renewed: Moment,
    /// Clients renew it until this time.
    abandoned_at: Duration,
    has_key: bool,
    ended: Option<Moment>,
}

#[derive(Default)]
pub(crate) struct Leases {
    leases: BTreeMap<LeaseId, Lease>,
    available: Duration,
    majority_ran_at: Duration,
    /// Allows for the step of the simulation.
    tolerance: Duration,
    pub has_drift: bool,
}

impl Leases {
    pub(crate) fn now(&self) -> Moment {
        Moment { time: trace::now(), available: self.available }
    }

    /// Counts one step as available if there is a leader. A leader needs two election timeouts to notice that it
    /// has lost its majority.
    pub(crate) fn tick(&mut self, config: &Config, has_leader: bool, is_majority_running: bool) {
        self.tolerance = 6 * config.tick;
        if is_majority_running {
            self.majority_ran_at = trace::now();
        }
        if has_leader && trace::now() - self.majority_ran_at <= 2 * config.timing.election + millis(300) {
            self.available += config.tick;
        }
    }

    /// Returns the ID for a grant that is about to be sent, unless there are enough leases.
    pub(crate) fn begin_grant(&mut self, ttl: Duration, lifetime: Duration) -> Option<LeaseId> {
        if !lifetime.is_zero() && self.to_renew().len() >= LIVE_MAX {
            return None;
        }
        let id = LeaseId(self.leases.len() as i64 + 1);
        let lease = Lease {
            ttl,
            renewed: self.now(),
            abandoned_at: trace::now() + lifetime,
            has_key: false,
            ended: None,
        };
        self.leases.insert(id, lease);
        Some(id)
    }

    pub(crate) fn to_renew(&self) -> Vec<LeaseId> {
        let is_held =
            |lease: &Lease| lease.has_key && lease.ended.is_none() && trace::now() < lease.abandoned_at;
        self.leases.iter().filter(|(_, lease)| is_held(lease)).map(|(id, _)| *id).collect()
    }

    /// Checks the response to a renewal that was sent at `sent`.
    pub(crate) fn observe_renewal(&mut self, id: LeaseId, sent: Moment, exists: bool) {
        let lease = self.leases.get_mut(&id).expect("the lease was granted");
        if exists {
            if sent.time.saturating_sub(lease.renewed.time) > lease.ttl {
                count("lease outlived an outage");
            }
            lease.renewed = lease.renewed.max(sent);
            self.check(id);
        } else if lease.ended.is_none() {
            fail("lease", format_args!("lease {} was not found, but its key still exists", id.0));
        }
    }

    pub(crate) fn observe_events(&mut self, events: &[Event]) {
        let now = self.now();
        for event in events {
            let key = String::from_utf8_lossy(&event.kv.key);
            let Some(id) = key.strip_prefix(KEY_PREFIX).and_then(|id| id.parse().ok()).map(LeaseId) else {
                continue;
            };
            let lease = self.leases.get_mut(&id).expect("the lease was granted");
            lease.has_key = true;
            if event.kind == EventKind::Delete {
                trace::log(format_args!("lease {} expired", id.0));
                count("lease expired");
                lease.ended = Some(now);
                self.check(id);
            }
        }
    }

    fn check(&self, id: LeaseId) {
        let Lease { ttl, renewed, ended: Some(ended), .. } = self.leases[&id] else { return };
        let least = ttl.div_f64(if self.has_drift { 1.0 + DRIFT_MAX } else { 1.0 }) - self.tolerance;
        let (time, available) =
            (ended.time.saturating_sub(renewed.time), ended.available.saturating_sub(renewed.available));
        if available < least {
            let evidence = format_args!(
                "lease {} with a TTL of {ttl:?} ended {time:?} after its last renewal, of which {available:?} had a leader",
                id.0
            );
            fail("lease", evidence);
        }
    }
}
