//! Remembers the writes that an admission policy has rewritten, so that the operator does not repeat them.
//!
//! For example, the operator applies a PodDisruptionBudget, and a mutating webhook changes one of its fields. The write
//! succeeds, but the budget still differs. The same write to the same object would have the same result, so the operator
//! skips it and goes on:
//!
//! | Since the rewritten write | Verdict |
//! |---|---|
//! | The wanted or the live object has changed | `Send` |
//! | Nothing has changed | `Skip` |
//! | Nothing has changed, and later steps rely on the field | `Fail`, and `Send` after [`RETRY_AFTER`] |
//! | Only the wanted data of a Secret has changed, which the caller may regenerate each time | The same |
//! | The object has lost the label by which the operator watches it | `Skip`, and `Send` after [`UNWATCHED_RETRY_AFTER`] |
//!
//! A write is reported only once it is due again, so the API server's defaults stay quiet. Nothing here affects safety:
//! after an operator restart, one more write restores each record.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use jiff::{SignedDuration, Timestamp};

/// The removal of a policy causes no watch event, so a write that holds up other work is retried after this time.
pub const RETRY_AFTER: SignedDuration = SignedDuration::from_secs(15);

/// No watch reports the change or the deletion of an object that lacks the cluster's label.
pub const UNWATCHED_RETRY_AFTER: SignedDuration = SignedDuration::from_secs(60);

/// A message names at most this many fields.
const FIELDS_MAX: usize = 4;

/// Identifies the content of an object or of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Digest(u64);

impl Digest {
    pub fn of(content: &impl Hash) -> Self {
        let mut hasher = DefaultHasher::new();
        content.hash(&mut hasher);
        Self(hasher.finish())
    }
}

/// A write that is due.
#[derive(Clone, Debug, PartialEq)]
pub struct Write {
    /// Such as `annotations of PVC db-0`.
    pub name: String,
    /// Such as `PVC db-0`.
    pub object: String,
    pub wanted: Digest,
    /// `None` if the operator sees no such object.
    pub live: Option<Digest>,
    /// The operator must not go on with the live object as it is.
    pub is_required: bool,
}

/// The object in the response to a [`Write`].
#[derive(Clone, Debug, PartialEq)]
pub struct Stored {
    pub content: Digest,
    /// The fields that differ from what was sent.
    pub fields: Vec<String>,
    /// It has the cluster's label.
    pub is_watched: bool,
    /// It is a Secret that lacks a value that was sent.
    pub lacks_data: bool,
}

/// What to do about a [`Write`]. Each text names the rewritten fields and the fix.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    Send,
    /// Go on without the write.
    Skip(String),
    /// Fail without sending the write.
    Fail(String),
}

/// The rewritten writes of one cluster, by [`Write::name`].
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Rewrites(BTreeMap<String, Rewrite>);

#[derive(Clone, Debug, PartialEq)]
struct Rewrite {
    write: Write,
    stored: Stored,
    at: Timestamp,
    /// The write was sent or checked since the last [`Rewrites::sweep`].
    is_due: bool,
    /// The difference is one that the operator would correct, and not a default.
    is_confirmed: bool,
}

impl Rewrites {
    /// Decides about a write that is due. This also keeps its record through the next [`Self::sweep`].
    pub fn check(&mut self, write: &Write, now: Timestamp) -> Verdict {
        let Some(last) = self.0.get_mut(&write.name) else { return Verdict::Send };
        let verdict = last.decide(write, now);
        last.is_due = true;
        last.is_confirmed |= verdict != Verdict::Send;
        verdict
    }

    /// Records the response to a write. Returns a message if the response differs from what was sent.
    pub fn record(&mut self, write: &Write, stored: Stored, now: Timestamp) -> Option<String> {
        self.follow(write, stored.content);
        let last = self.0.remove(&write.name);
        if stored.fields.is_empty() {
            return None;
        }
        let is_confirmed = last.is_some_and(|last| last.is_confirmed && last.stored.fields == stored.fields);
        let rewrite = Rewrite { write: write.clone(), stored, at: now, is_due: true, is_confirmed };
        let message = rewrite.message();
        self.0.insert(write.name.clone(), rewrite);
        Some(message)
    }

    /// A policy may stamp each write with the time. The operator's other writes to an object therefore do not count as
    /// changes, or two rewritten writes would trigger each other.
    fn follow(&mut self, write: &Write, content: Digest) {
        for other in self.0.values_mut().filter(|other| other.write.object == write.object) {
            let is_concurrent = other.write.live == write.live;
            if is_concurrent || Some(other.stored.content) == write.live {
                (other.write.live, other.stored.content) = (write.live, content);
            }
        }
    }

    /// Keeps and reports the record of a write that the caller knows to be due again.
    pub fn confirm(&mut self, name: &str) {
        if let Some(rewrite) = self.0.get_mut(name) {
            (rewrite.is_due, rewrite.is_confirmed) = (true, true);
        }
    }

    /// Returns the message of each rewritten write that is still due, by its name.
    pub fn report(&self) -> BTreeMap<String, String> {
        let due = self.0.iter().filter(|(_, rewrite)| rewrite.is_due && rewrite.is_confirmed);
        due.map(|(name, rewrite)| (name.clone(), rewrite.message())).collect()
    }

    /// Forgets the writes that were not due since the last call. Call it once in each reconcile.
    pub fn sweep(&mut self) {
        self.0.retain(|_, rewrite| std::mem::take(&mut rewrite.is_due));
    }
}

impl Rewrite {
    fn decide(&self, write: &Write, now: Timestamp) -> Verdict {
        let age = now.duration_since(self.at).abs();
        let is_live_unchanged = match write.live {
            Some(live) => live == self.stored.content,
            None => !self.stored.is_watched && age < UNWATCHED_RETRY_AFTER,
        };
        let is_wanted_unchanged = write.wanted == self.write.wanted;
        if !is_live_unchanged {
            return Verdict::Send;
        }
        if is_wanted_unchanged && !write.is_required {
            return Verdict::Skip(self.message());
        }
        if (is_wanted_unchanged || self.stored.lacks_data) && age < RETRY_AFTER {
            return Verdict::Fail(self.message());
        }
        Verdict::Send
    }

    fn message(&self) -> String {
        let retry = "and then change any annotation on it to make the operator try again";
        format!("{}, {retry}", describe(&self.write.object, &self.stored.fields))
    }
}

/// Names the rewritten fields and the fix. It omits their values, which may be secret or differ each time.
pub fn describe(object: &str, fields: &[String]) -> String {
    let named = fields[..fields.len().min(FIELDS_MAX)].join(", ");
    let more = if fields.len() > FIELDS_MAX { " and more" } else { "" };
    format!("an admission policy rewrites {named}{more}; exempt {object} from that policy")
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Timestamp = Timestamp::UNIX_EPOCH;

    fn write(name: &str, wanted: u8, live: Option<u8>) -> Write {
        Write {
            name: name.to_owned(),
            object: "PVC db-0".to_owned(),
            wanted: Digest::of(&wanted),
            live: live.map(|live| Digest::of(&live)),
            is_required: false,
        }
    }

    fn stored(content: u8) -> Stored {
        let fields = vec!["spec.field".to_owned()];
        Stored { content: Digest::of(&content), fields, is_watched: true, lacks_data: false }
    }

    /// Returns the records after a write of 1 that has created the object as 1.
    fn after(stored: Stored) -> Rewrites {
        let mut rewrites = Rewrites::default();
        rewrites.record(&write("a", 1, None), stored, NOW);
        rewrites
    }

    #[test]
    fn a_write_is_repeated_only_if_the_wanted_or_the_live_object_changes() {
        let mut rewrites = after(stored(1));
        let later = NOW + SignedDuration::from_hours(24);
        assert!(matches!(rewrites.check(&write("a", 1, Some(1)), later), Verdict::Skip(_)));
        for changed in [write("a", 2, Some(1)), write("a", 1, Some(2)), write("a", 1, None)] {
            assert_eq!(rewrites.check(&changed, NOW), Verdict::Send, "{changed:?}");
        }
    }

    #[test]
    fn a_write_that_holds_up_other_work_is_retried_slowly() {
        let cases = [
            (stored(1), Write { is_required: true, ..write("a", 1, Some(1)) }),
            (Stored { lacks_data: true, ..stored(1) }, write("a", 2, Some(1))),
        ];
        for (stored, write) in cases {
            let mut rewrites = after(stored);
            assert!(matches!(rewrites.check(&write, NOW), Verdict::Fail(_)));
            assert_eq!(rewrites.check(&write, NOW + RETRY_AFTER), Verdict::Send);
        }
    }

    #[test]
    fn an_unwatched_object_is_written_again_after_a_while() {
        let mut rewrites = after(Stored { is_watched: false, ..stored(1) });
        assert!(matches!(rewrites.check(&write("a", 1, None), NOW + RETRY_AFTER), Verdict::Skip(_)));
        assert_eq!(rewrites.check(&write("a", 1, None), NOW + UNWATCHED_RETRY_AFTER), Verdict::Send);
    }

    #[test]
    fn a_write_is_reported_only_while_it_is_due() {
        let mut rewrites = after(stored(1));
        assert!(rewrites.report().is_empty(), "the difference may be a default");
        rewrites.check(&write("a", 1, Some(1)), NOW);
        let report = rewrites.report();
        assert!(report["a"].contains("rewrites spec.field; exempt PVC db-0"), "{report:?}");
        rewrites.record(&write("a", 2, Some(1)), stored(2), NOW);
        assert_eq!(rewrites.report(), report, "another attempt would warn again");
        rewrites.sweep();
        assert!(rewrites.report().is_empty());
        rewrites.sweep();
        assert_eq!(rewrites, Rewrites::default());
    }

    #[test]
    fn writes_to_one_object_do_not_trigger_each_other() {
        let mut rewrites = after(stored(1));
        rewrites.record(&write("b", 1, Some(1)), stored(2), NOW);
        rewrites.record(&write("c", 1, Some(1)), stored(3), NOW);
        for name in ["a", "b", "c"] {
            assert!(matches!(rewrites.check(&write(name, 1, Some(3)), NOW), Verdict::Skip(_)), "{name}");
        }
        // Another client has changed the object to 4.
        rewrites.record(&write("b", 1, Some(4)), stored(5), NOW);
        assert_eq!(rewrites.check(&write("a", 1, Some(5)), NOW), Verdict::Send);
    }
}
