//! The one history that all members must apply, and the checks of responses against it.
//!
//! The first member that applies a revision defines it. Every write has a unique value, so each response can be
//! compared with the history directly, without searching for a linearization.

use std::cell::LazyCell;
use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use kvorum_core::types::{LogIndex, Revision};
use kvorum_state::mvcc::{Event, EventKind, KeyValue, RangeResult};
use kvorum_storage::compression::unpack;

use crate::trace::{self, count, fail};
use crate::world::Id;

/// The length of the unique start of a value, such as `<w00042>`.
const TAG_BYTES: usize = 8;
/// The revision of an empty store.
const EMPTY: i64 = 1;

pub(crate) fn tag(value: &[u8]) -> String {
    String::from_utf8_lossy(&value[..value.len().min(TAG_BYTES)]).into_owned()
}

/// Returns the tags of the values that a proposer has compressed. Two lengths precede each zstd frame.
fn compressed_tags(data: &[u8]) -> Vec<String> {
    let length = |at: usize| u32::from_le_bytes(data[at..at + 4].try_into().unwrap()) as usize;
    (8..data.len())
        .filter(|at| data[*at..].starts_with(&[0x28, 0xb5, 0x2f, 0xfd]))
        .filter_map(|at| unpack(data.get(at - 8..at + length(at - 4))?))
        .map(|value| tag(&value))
        .collect()
}

fn describe(events: &[Event]) -> String {
    let describe = |event: &Event| {
        let KeyValue { key, value, mod_revision, .. } = &event.kv;
        format!("{:?} {} {} at {}", event.kind, String::from_utf8_lossy(key), tag(value), mod_revision.0)
    };
    format!("[{}]", events.iter().map(describe).collect::<Vec<_>>().join(", "))
}

/// A write that has not left its member.
struct Unsent {
    member: Id,
    /// Its client has given up, and it must not be sent after this time.
    deadline: Option<Duration>,
}

impl Unsent {
    fn may_leave(&self, member: Id) -> bool {
        self.member == member && self.deadline.is_none_or(|deadline| trace::now() <= deadline)
    }
}

#[derive(Default)]
pub(crate) struct History {
    /// The events of each revision after [`EMPTY`], and the keys that result.
    revisions: Vec<(Vec<Event>, BTreeMap<Bytes, KeyValue>)>,
    writes: u64,
    /// The highest revision that any member has compacted.
    pub compacted: Revision,
    applied_at: BTreeMap<String, Revision>,
    /// Writes whose clients still wait, or have just given up.
    unsent: BTreeMap<String, Unsent>,
    /// Writes that must never be applied, and why.
    forbidden: BTreeMap<String, &'static str>,
    hashes: BTreeMap<LogIndex, (Id, u32)>,
}

impl History {
    pub(crate) fn revision(&self) -> Revision {
        Revision(EMPTY + self.revisions.len() as i64)
    }

    fn at(&self, revision: Revision) -> Option<&(Vec<Event>, BTreeMap<Bytes, KeyValue>)> {
        self.revisions.get(usize::try_from(revision.0 - EMPTY - 1).ok()?)
    }

    /// Returns a unique value for a write through `member`.
    pub(crate) fn begin_write(&mut self, member: Id, padding: &[u8]) -> Bytes {
        self.writes += 1;
        let value = [format!("<w{:05}>", self.writes).as_bytes(), padding].concat();
        self.unsent.insert(tag(&value), Unsent { member, deadline: None });
        value.into()
    }

    /// Makes `check` fail if the write is ever applied.
    pub(crate) fn forbid_write(&mut self, value: &[u8], check: &'static str) {
        self.unsent.remove(&tag(value));
        self.forbidden.entry(tag(value)).or_insert(check);
    }

    /// Returns the length of the applied value that `bytes` begin with, judging by its tag.
    pub(crate) fn value_len(&self, bytes: &[u8]) -> Option<usize> {
        let (events, _) = self.at(*self.applied_at.get(&tag(bytes))?)?;
        events.first().map(|event| event.kv.value.len())
    }

    /// Records that the client has given up. The member may still be sending the write for `grace`.
    pub(crate) fn cancel_write(&mut self, value: &[u8], grace: Duration) {
        if let Some(write) = self.unsent.get_mut(&tag(value)) {
            write.deadline = Some(trace::now() + grace);
        }
    }

    /// Records an error. It leaves the outcome open.
    pub(crate) fn fail_write(&mut self, value: &[u8]) {
        self.unsent.remove(&tag(value));
    }

    /// Records a response which says that the write had no effect.
    pub(crate) fn reject_write(&mut self, value: &[u8]) {
        if let Some(revision) = self.applied_at.get(&tag(value)) {
            fail(
                "exactly-once",
                format_args!("{} was rejected, but applied at revision {}", tag(value), revision.0),
            );
        }
        self.forbid_write(value, "exactly-once");
    }

    pub(crate) fn acknowledge_write(&mut self, value: &[u8], revision: Revision) {
        let applied = self.applied_at.get(&tag(value));
        if applied != Some(&revision) {
            fail(
                "durability",
                format_args!("{} was acknowledged at {revision:?}, but applied at {applied:?}", tag(value)),
            );
        }
        count("write acknowledged");
    }

    pub(crate) fn observe_sent(&mut self, member: Id, data: &[u8]) {
        let compressed = LazyCell::new(|| compressed_tags(data));
        let is_in_data = |tag: &String| {
            data.windows(TAG_BYTES).any(|bytes| bytes == tag.as_bytes()) || compressed.contains(tag)
        };
        self.unsent.retain(|tag, write| !(write.may_leave(member) && is_in_data(tag)));
    }

    /// Stops tracking a member's writes, because they may be in its own log or its process does not run.
    pub(crate) fn release_unsent(&mut self, member: Id) {
        self.unsent.retain(|_, write| !write.may_leave(member));
    }

    /// Forbids the cancelled writes that have not left their members in time.
    pub(crate) fn expire_unsent(&mut self) {
        for (tag, _) in self.unsent.extract_if(.., |_, write| !write.may_leave(write.member)) {
            count("write cancelled before it was sent");
            self.forbidden.insert(tag, "cancellation");
        }
    }

    /// Checks what a member has applied. Returns whether the revision is new.
    pub(crate) fn observe_applied(&mut self, revision: Revision, events: &[Event]) -> bool {
        if revision.0 > self.revision().0 + i64::from(!events.is_empty()) {
            fail("durability", format_args!("the store jumped from {:?} to {revision:?}", self.revision()));
        }
        match self.at(revision) {
            _ if events.is_empty() => false,
            Some((first, _)) if first == events => false,
            Some((first, _)) => fail(
                "durability",
                format_args!("{} has been replaced by {}", describe(first), describe(events)),
            ),
            None => {
                self.append(revision, events);
                true
            }
        }
    }

    fn append(&mut self, revision: Revision, events: &[Event]) {
        let mut keys = self.revisions.last().map(|(_, keys)| keys.clone()).unwrap_or_default();
        for Event { kind, kv } in events {
            if *kind == EventKind::Delete {
                keys.remove(&kv.key);
                continue;
            }
            keys.insert(kv.key.clone(), kv.clone());
            let tag = tag(&kv.value);
            if let Some(check) = self.forbidden.get(&tag) {
                fail(
                    check,
                    format_args!(
                        "{tag} was rejected, cancelled unsent or sent to a copy, but applied at revision {}",
                        revision.0
                    ),
                );
            }
            if let Some(first) =
                self.applied_at.insert(tag.clone(), revision).filter(|first| *first != revision)
            {
                fail(
                    "exactly-once",
                    format_args!("{tag} was applied at revisions {} and {}", first.0, revision.0),
                );
            }
        }
        self.revisions.push((events.to_vec(), keys));
    }

    /// Checks a read of all keys that began when the history ended at `began_at`.
    pub(crate) fn check_read(&self, began_at: Revision, result: &RangeResult) {
        let revision = result.revision;
        if revision < began_at {
            fail("linearizability", format_args!("a read that began at {began_at:?} returned {revision:?}"));
        }
        let expected = self.at(revision).into_iter().flat_map(|(_, keys)| keys.values());
        if !expected.eq(&result.kvs) {
            fail(
                "linearizability",
                format_args!("a read at {revision:?} returned other keys than the history has"),
            );
        }
        count("read checked");
    }

    /// Checks the previous values that the write at `revision` has returned.
    pub(crate) fn check_previous(&self, revision: Revision, previous: &[KeyValue]) {
        let keys = self.at(Revision(revision.0 - 1)).map(|(_, keys)| keys);
        if previous.iter().any(|kv| keys.and_then(|keys| keys.get(&kv.key)) != Some(kv)) {
            fail("response", format_args!("the write at {revision:?} returned a wrong previous value"));
        }
    }

    /// Checks that a watch of all keys has delivered whole revisions from `next` on. Returns the following revision.
    pub(crate) fn check_watch(&self, mut next: Revision, events: &[Event]) -> Revision {
        next = next.max(Revision(EMPTY + 1));
        for events in events.chunk_by(|a, b| a.kv.mod_revision == b.kv.mod_revision) {
            let expected = self.at(next).map_or(&[][..], |(events, _)| events);
            if events != expected {
                fail("watch", format_args!("expected {}, received {}", describe(expected), describe(events)));
            }
            count("watch revision checked");
            next.0 += 1;
        }
        next
    }

    pub(crate) fn check_hash(&mut self, member: Id, index: LogIndex, hash: u32) {
        let (other, expected) = *self.hashes.entry(index).or_insert((member, hash));
        if hash != expected {
            fail(
                "hash",
                format_args!("at index {}, m{member} has {hash} and m{other} had {expected}", index.0),
            );
        }
        if other != member {
            count("hash compared");
        }
    }
}
