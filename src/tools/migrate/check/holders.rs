//! Decides who renews a lease of the source.
//!
//! A client that renews its lease at the source would keep its lock there after the switch, while the target lets the
//! lease end. No call shows a renewal, but the remaining TTL shows when the last one happened. For example, a lease of
//! 10 s that has 7 s left was renewed 2 to 3 s ago. If no member has forwarded a renewal since, someone else made it.
//!
//! Times are milliseconds since the search began.

use bytes::Bytes;

/// Allows for the time between a renewal at the source and its record in a member.
const SLACK: i64 = 500;
/// The longest wait for a verdict.
pub(super) const WAIT: i64 = 15_000;

#[derive(Clone, Copy, Debug)]
pub(super) struct Sample {
    ttl: i64,
    /// The bounds of the time of the last grant or renewal.
    earliest: i64,
    latest: i64,
    /// An expired lease reports no time left until it is revoked, so `earliest` can be too late and proves no renewal.
    may_have_expired: bool,
    /// A new leader restarts every TTL.
    term: u64,
}

impl Sample {
    /// The TTLs are whole seconds, rounded down.
    pub(super) fn new(granted_ttl: i64, remaining_ttl: i64, term: u64, sent: i64, received: i64) -> Sample {
        let age = (granted_ttl - remaining_ttl) * 1000;
        Sample {
            ttl: granted_ttl * 1000,
            earliest: sent - age,
            latest: received - age + 1000,
            may_have_expired: remaining_ttl <= 0,
            term,
        }
    }

    /// Returns the sample to compare later ones with.
    pub(super) fn baseline(self, newer: Sample) -> Sample {
        if self.term == newer.term { self } else { newer }
    }
}

/// The last grant or renewal that a member has forwarded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Forwarded {
    pub(super) at: i64,
    pub(super) is_renewed: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Holder {
    Moved,
    /// Clients renew after a third of the TTL, and more than half has passed.
    Idle,
    Direct,
    /// It will be renewed, end or turn out idle within the wait.
    Pending,
    /// Its TTL is too long to wait for.
    Unknown,
    /// It has a lock's key, and no renewal was seen. Its holder may be disconnected, and come back to the source.
    SilentLock,
}

impl Holder {
    /// Returns the verdict for a lease that holds a lock.
    pub(super) fn of_lock(self) -> Holder {
        if matches!(self, Holder::Idle | Holder::Unknown) { Holder::SilentLock } else { self }
    }
}

/// The key of a lock or an election ends with the ID of its lease.
pub(super) fn has_lock(id: i64, keys: &[Bytes]) -> bool {
    let suffix = format!("/{id:x}");
    keys.iter().any(|key| key.ends_with(suffix.as_bytes()))
}

/// Without `trusts_grants`, a lease that was granted through the target may still be renewed at the source.
pub(super) fn judge(
    first: Sample,
    last: Sample,
    forwarded: Option<Forwarded>,
    trusts_grants: bool,
    now: i64,
) -> Holder {
    let forwarded = forwarded.filter(|forwarded| forwarded.at + SLACK >= last.earliest);
    let idle_at = last.latest + last.ttl / 2 + 1000;
    let was_renewed = first.term == last.term && !last.may_have_expired && last.earliest > first.latest;
    match forwarded {
        Some(forwarded) if forwarded.is_renewed || trusts_grants => Holder::Moved,
        None if was_renewed => Holder::Direct,
        // Its holder may only be stalled.
        _ if last.ttl <= WAIT => Holder::Pending,
        _ if now >= idle_at => Holder::Idle,
        _ if idle_at <= WAIT => Holder::Pending,
        _ => Holder::Unknown,
    }
}

#[cfg(test)]
mod tests {
    use super::Holder::*;
    use super::*;

    fn at(time: i64, ttl: i64, remaining: i64) -> Sample {
        Sample::new(ttl, remaining, 1, time, time + 10)
    }

    #[test]
    fn only_a_renewal_that_no_member_has_forwarded_is_direct() {
        let (first, renewed) = (at(0, 9, 7), at(4000, 9, 8));
        let forwarded = |at, is_renewed| Some(Forwarded { at, is_renewed });
        assert_eq!(judge(first, at(4000, 9, 3), None, true, 4000), Pending);
        assert_eq!(judge(first, renewed, None, true, 4000), Direct);
        assert_eq!(judge(first, renewed, forwarded(-2000, true), true, 4000), Direct);
        assert_eq!(judge(first, renewed, forwarded(3500, true), false, 4000), Moved);
        assert_eq!(judge(first, Sample { term: 2, ..renewed }, None, true, 4000), Pending);
        assert_eq!(
            [true, false].map(|trusts| judge(first, first, forwarded(-1500, false), trusts, 0)),
            [Moved, Pending]
        );
    }

    #[test]
    fn an_expired_lease_is_not_taken_for_renewed() {
        // The lease was granted at time 0, and is revoked late. etcd rounds toward zero, and Kvorum stops at zero.
        for lowest in [i64::MIN, 0] {
            let sample = |time: i64| at(time, 8, lowest.max((8000 - time) / 1000));
            for first in (0..11_000).step_by(50) {
                for last in (first..11_000).step_by(50) {
                    let holder = judge(sample(first), sample(last), None, true, last);
                    assert_eq!(holder, Pending, "sampled at {first} and {last} ms");
                }
            }
        }
    }

    #[test]
    fn only_a_lock_must_be_seen_to_have_moved() {
        assert_eq!(["/locks/job/2a", "/events/12a"].map(|key| has_lock(0x2a, &[key.into()])), [true, false]);
        assert_eq!([Unknown, Idle, Moved].map(Holder::of_lock), [SilentLock, SilentLock, Moved]);
    }

    #[test]
    fn a_long_lease_is_not_waited_for() {
        let judge_alone = |sample| judge(sample, sample, None, true, 0);
        assert_eq!(
            [at(0, 3600, 3500), at(0, 3600, 1700), at(0, 20, 19)].map(judge_alone),
            [Unknown, Idle, Pending]
        );
    }
}
