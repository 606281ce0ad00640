//! The checks. They use only what members do and what the case has done to their disks, never a stored ID.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kvorum_bootstrap::Identity;
use kvorum_core::recovery::Epoch;
use kvorum_core::types::{MemberId, Revision};
use kvorum_state::mvcc::{Event, KeyValue};

use crate::trace::{count, fail};
use crate::world::Id;

/// Counts the disks of a run. A wipe gives a machine the next one. A copy or a rollback keeps it.
pub(super) type Incarnation = u64;

/// What has happened in one epoch.
#[derive(Default)]
struct EpochRecord {
    /// The disk on which each member has seen a leader.
    voters: BTreeMap<MemberId, Incarnation>,
    /// The key that each revision wrote. Every write has a new key.
    revisions: BTreeMap<Revision, Bytes>,
    /// The writes that must be readable, each with the check that fails if it is not.
    required: Writes,
    /// Clients have seen this revision in an earlier epoch.
    floor: Revision,
    /// The machines whose directories are marked as copies.
    copies: BTreeSet<Id>,
}

pub(super) type Writes = BTreeMap<Bytes, (Revision, &'static str)>;

thread_local! {
    static EPOCHS: RefCell<BTreeMap<String, EpochRecord>> = RefCell::default();
}

fn record<T>(epoch: &Epoch, action: impl FnOnce(&mut EpochRecord) -> T) -> T {
    EPOCHS.with_borrow_mut(|epochs| action(epochs.entry(epoch.to_string()).or_default()))
}

/// Starts over, after all disks have been wiped.
pub(super) fn clear() {
    EPOCHS.take();
}

/// Forgets the writes that a case has destroyed on purpose, so that their revisions may be used again.
pub(super) fn roll_back(epoch: &Epoch, required: Writes) {
    record(epoch, |record| (record.required, record.revisions) = (required, BTreeMap::new()));
}

pub(super) fn check_raft_may_start(id: Id, Identity { me, epoch, .. }: &Identity, disk: Incarnation) {
    if record(epoch, |record| record.voters.get(me).is_some_and(|earlier| *earlier != disk)) {
        fail(
            "wiped-voter",
            format_args!("m{id} starts Raft as member {me} of epoch {epoch} without its data"),
        );
    }
    if record(epoch, |record| record.copies.contains(&id)) {
        fail("copy", format_args!("m{id} starts Raft in epoch {epoch}, although it is marked as a copy"));
    }
}

pub(super) fn observe_voter(identity: &Identity, disk: Incarnation) {
    record(&identity.epoch, |record| record.voters.insert(identity.me, disk));
}

pub(super) fn observe_copy_mark(id: Id, epoch: &Epoch) {
    record(epoch, |record| record.copies.insert(id));
}

pub(super) fn check_applied(epoch: &Epoch, events: &[Event]) {
    for KeyValue { key, mod_revision, .. } in events.iter().map(|event| &event.kv) {
        let first =
            record(epoch, |record| record.revisions.entry(*mod_revision).or_insert(key.clone()).clone());
        if first != key {
            fail(
                "one-cluster",
                format_args!("{mod_revision:?} of epoch {epoch} wrote both {first:?} and {key:?}"),
            );
        }
    }
}

pub(super) fn acknowledge(epoch: &Epoch, key: Bytes, revision: Revision) {
    if record(epoch, |record| revision <= record.floor) {
        fail("revision", format_args!("epoch {epoch} uses {revision:?}, which clients have seen before"));
    }
    record(epoch, |record| record.required.insert(key, (revision, "durability")));
}

/// Returns the writes that a linearizable read must find if it starts now.
pub(super) fn required(epoch: &Epoch) -> Writes {
    record(epoch, |record| record.required.clone())
}

pub(super) fn check_read(id: Id, required: &Writes, found: &[KeyValue]) {
    let found: BTreeMap<_, _> = found.iter().map(|kv| (&kv.key, kv.mod_revision)).collect();
    for (key, (revision, check)) in required {
        if found.get(key) != Some(revision) {
            fail(check, format_args!("m{id} lacks {key:?}, which was acknowledged at {revision:?}"));
        }
    }
    count("acknowledged writes read back");
}

/// Requires a new epoch to hold `writes` of an earlier one.
pub(super) fn inherit(epoch: &Epoch, writes: Writes, check: &'static str) {
    let writes = writes.into_iter().map(|(key, (revision, _))| (key, (revision, check)));
    record(epoch, |record| record.required.extend(writes));
}

/// Requires the revisions of epoch `new` to exceed all that `old` has acknowledged so far.
pub(super) fn forbid_reuse(old: &Epoch, new: &Epoch) {
    let floor = required(old).into_values().map(|(revision, _)| revision).max().unwrap_or_default();
    record(new, |record| record.floor = floor);
}
