//! Checks a history of leases and locks.
//!
//! All times come from the test's monotonic clock. A guarantee counts from before its request was sent, and an
//! expiry from after it was reported, so a slow client or network cannot cause a false violation.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

pub(super) const LOCK_NAME: &str = "leases/lock";

#[derive(Clone, Debug, Default)]
pub(super) struct Lease {
    /// The latest send time plus TTL of an acknowledged grant or keep-alive.
    pub(super) guaranteed_until: Duration,
    /// When a response or a watch event first showed that the lease had expired.
    pub(super) seen_expired: Option<Duration>,
    /// The keys of acknowledged puts.
    pub(super) keys: Vec<String>,
    pub(super) hold: Option<Hold>,
}

/// A successful Lock call.
#[derive(Clone, Debug)]
pub(super) struct Hold {
    pub(super) key: String,
    /// The revision in the response header.
    pub(super) revision: i64,
    pub(super) acquired: Duration,
    /// When Unlock was sent. `None` if the client abandoned the lock.
    pub(super) released: Option<Duration>,
}

/// The lifetime of a key according to a watch. No key is written twice.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Key {
    pub(super) lease: i64,
    pub(super) created: i64,
    pub(super) deleted: Option<i64>,
}

pub(super) type Leases = BTreeMap<i64, Lease>;
pub(super) type Keys = BTreeMap<String, Key>;

/// Checks a history in which every lease was eventually abandoned.
pub(super) fn check(leases: &Leases, keys: &Keys) -> Result<(), String> {
    leases.iter().try_for_each(|(id, lease)| check_expiry(*id, lease, keys))?;
    check_lock_times(leases, keys)?;
    check_lock_revisions(leases, keys)
}

fn check_expiry(id: i64, lease: &Lease, keys: &Keys) -> Result<(), String> {
    if lease.seen_expired.is_some_and(|expired| expired < lease.guaranteed_until) {
        return Err(format!("lease {id} expired early: {lease:?}"));
    }
    let mut acknowledged = lease.keys.iter().chain(lease.hold.as_ref().map(|hold| &hold.key));
    if let Some(name) = acknowledged.find(|name| keys.get(*name).is_none_or(|key| key.lease != id)) {
        return Err(format!("key {name} was never attached to lease {id}"));
    }
    // An unlock or a canceled wait deletes the lock key before the lease expires.
    let kept_lock = lease.hold.as_ref().is_some_and(|hold| hold.released.is_none());
    let mut revisions = BTreeSet::new();
    for (name, key) in keys.iter().filter(|(_, key)| key.lease == id) {
        let deleted = key.deleted.ok_or_else(|| format!("key {name} outlived lease {id}"))?;
        if kept_lock || !name.starts_with(LOCK_NAME) {
            revisions.insert(deleted);
        }
    }
    if revisions.len() > 1 {
        return Err(format!("the keys of lease {id} were deleted at several revisions: {revisions:?}"));
    }
    Ok(())
}

/// A client can rely on the lock from the response until it unlocks or its lease guarantee ends.
fn check_lock_times(leases: &Leases, keys: &Keys) -> Result<(), String> {
    let periods = leases.values().filter_map(|lease| {
        let hold = lease.hold.as_ref()?;
        let end = lease.guaranteed_until.min(hold.released.unwrap_or(Duration::MAX));
        (hold.acquired < end).then_some((hold, end))
    });
    let mut periods: Vec<_> = periods.collect();
    periods.sort_by_key(|(hold, _)| hold.acquired);
    for ((earlier, end), (later, _)) in periods.iter().zip(periods.iter().skip(1)) {
        if later.acquired < *end {
            return Err(format!("two clients held the lock: {earlier:?} until {end:?}, and {later:?}"));
        }
        if later.revision <= earlier.revision || keys[&later.key].created <= keys[&earlier.key].created {
            return Err(format!("the fencing revision did not rise from {earlier:?} to {later:?}"));
        }
    }
    Ok(())
}

/// At the revision of a Lock response, the caller's key must be the oldest one. This also covers late responses.
fn check_lock_revisions(leases: &Leases, keys: &Keys) -> Result<(), String> {
    for hold in leases.values().filter_map(|lease| lease.hold.as_ref()) {
        let exists = |key: &Key| (key.created..key.deleted.unwrap_or(i64::MAX)).contains(&hold.revision);
        let queue = keys.iter().filter(|(name, key)| name.starts_with(LOCK_NAME) && exists(key));
        let owner = queue.min_by_key(|(_, key)| key.created).map(|(name, _)| name);
        if owner != Some(&hold.key) {
            return Err(format!("the lock belonged to {owner:?} at the revision of {hold:?}"));
        }
    }
    Ok(())
}

mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// Lease 1 holds the lock until it expires at 5 s and revision 10. Lease 2 then locks and unlocks.
    fn check_with(change: impl FnOnce(&mut [Lease; 2], &mut [Key; 5])) -> Result<(), String> {
        let names = ["a", "b", "leases/lock/1", "c", "leases/lock/2"].map(String::from);
        let mut keys = [(1, 2, 10), (1, 3, 10), (1, 4, 10), (2, 5, 12), (2, 6, 11)]
            .map(|(lease, created, deleted)| Key { lease, created, deleted: Some(deleted) });
        let lease = |names: &[String], revision, acquired: u32, released| Lease {
            guaranteed_until: (acquired + 4) * SECOND,
            seen_expired: Some((acquired + 4) * SECOND),
            keys: vec![names[0].clone()],
            hold: Some(Hold { key: names[1].clone(), revision, acquired: acquired * SECOND, released }),
        };
        let mut leases = [lease(&names[1..], 4, 1, None), lease(&names[3..], 10, 5, Some(6 * SECOND))];
        change(&mut leases, &mut keys);
        check(&(1..).zip(leases).collect(), &names.into_iter().zip(keys).collect())
    }

    #[track_caller]
    fn assert_rejected(expected: &str, change: impl FnOnce(&mut [Lease; 2], &mut [Key; 5])) {
        let error = check_with(change).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }

    fn hold(lease: &mut Lease) -> &mut Hold {
        lease.hold.as_mut().unwrap()
    }

    #[test]
    fn valid_histories_pass_even_with_a_late_lock_response() {
        assert_eq!(check_with(|_, _| {}), Ok(()));
        assert_eq!(check_with(|leases, _| hold(&mut leases[0]).acquired = 11 * SECOND / 2), Ok(()));
    }

    #[test]
    fn early_partial_and_missing_expiry_are_rejected() {
        assert_rejected("expired early", |leases, _| leases[0].guaranteed_until += SECOND / 1000);
        assert_rejected("outlived", |_, keys| keys[0].deleted = None);
        assert_rejected("several revisions", |_, keys| keys[0].deleted = Some(9));
        assert_rejected("several revisions", |_, keys| keys[2].deleted = Some(9));
        assert_rejected("never attached", |_, keys| keys[1].lease = 0);
    }

    #[test]
    fn overlapping_locks_and_falling_revisions_are_rejected() {
        assert_rejected("two clients", |leases, _| hold(&mut leases[1]).acquired = 4 * SECOND);
        assert_rejected("did not rise", |_, keys| keys[4].created = 1);
        assert_rejected("did not rise", |leases, _| hold(&mut leases[1]).revision = 4);
        assert_rejected("belonged to Some", |leases, _| hold(&mut leases[1]).revision = 9);
        assert_rejected("belonged to None", |leases, _| hold(&mut leases[1]).revision = 11);
    }
}
