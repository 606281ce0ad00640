//! The lease table of a standby.
//!
//! A plain import builds the table at promotion, which visits every key. Once a switch is prepared, the table is kept
//! current during the replay instead, so the time of the promotion does not depend on the number of keys.

use std::collections::BTreeMap;

use kvorum_core::types::{LeaseId, LogIndex};
use kvorum_proto::kvorumpb as pb;

use crate::import::Refusal;
use crate::lease::{LeaseTable, TTL_MAX};
use crate::mvcc::LeaseChange;
use crate::replicated::State;

/// The TTL in seconds of a lease that is known only from its keys.
pub(super) const DEFAULT_TTL: i64 = 60;

/// Returns the TTL of each lease.
pub(super) fn check_list(leases: &[pb::Lease]) -> Result<BTreeMap<LeaseId, i64>, Refusal> {
    let mut ttls = BTreeMap::new();
    for &pb::Lease { id, ttl } in leases {
        if id == 0 || ttls.insert(LeaseId(id), ttl).is_some() {
            return Err(Refusal::invalid(format!("lease ID {id:x} is zero or is listed twice")));
        }
        if !(1..=TTL_MAX).contains(&ttl) {
            return Err(Refusal::invalid(format!(
                "ttl {ttl} of lease {id:x} is not between 1 and {TTL_MAX}"
            )));
        }
    }
    Ok(ttls)
}

/// Builds the table from the keys.
pub(super) fn attach_all_keys(state: &State, index: LogIndex) {
    let mut table = LeaseTable::default();
    state.store().visit_leased_keys(|id, key| attach(&mut table, id, key, index));
    *state.leases_mut() = table;
}

pub(super) fn move_keys(state: &State, index: LogIndex, changes: Vec<LeaseChange>) {
    for change in changes {
        let mut table = state.leases_mut();
        table.detach(change.from, &change.key);
        attach(&mut table, change.to, &change.key, index);
    }
}

fn attach(table: &mut LeaseTable, id: LeaseId, key: &[u8], index: LogIndex) {
    if id != LeaseId(0) && table.get(id).is_none() {
        table.grant(id, DEFAULT_TTL, index);
    }
    table.attach(id, key);
}

/// Restarts the listed leases and removes the others. Returns the number of unlisted leases that stay because they
/// have keys: deleting those here would add a revision that the source does not have. They get `missing_ttl`, if set.
pub(super) fn set_ttls(
    state: &State,
    index: LogIndex,
    ttls: &BTreeMap<LeaseId, i64>,
    missing_ttl: Option<i64>,
) -> u64 {
    let mut table = state.leases_mut();
    let unlisted = table.iter().filter(|(id, _)| !ttls.contains_key(id));
    let unlisted: Vec<_> = unlisted.map(|(id, lease)| (id, lease.ttl, lease.keys().is_empty())).collect();
    let mut missing = 0;
    for (id, ttl, is_empty) in unlisted {
        if is_empty {
            table.remove(id);
        } else {
            table.restart(id, missing_ttl.unwrap_or(ttl), index);
            missing += 1;
        }
    }
    for (&id, &ttl) in ttls {
        table.restart(id, ttl, index);
    }
    missing
}

/// Gives every lease its full TTL.
pub(super) fn restart_all(state: &State, index: LogIndex) {
    let ttls: BTreeMap<_, _> = state.leases().iter().map(|(id, lease)| (id, lease.ttl)).collect();
    set_ttls(state, index, &ttls, None);
}
