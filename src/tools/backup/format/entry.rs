//! The entries of the succession record, which says how the histories of a store are related.
//!
//! ```text
//! succession/NUMBER-HISTORY-VERB[-OTHER-SEEN]
//! succession/7-5be1c0a2d94f7e36-assumes-3f9c2a71d04be658-1200
//! ```
//!
//! An entry is an empty object, so a denied read or an archive tier hides nothing. Entries are only added, so they work
//! in a write-once bucket. A writer numbers its entries one above the highest that it has listed, which orders them
//! without a clock. Each manifest repeats the entries of its history, in case an expiry rule deletes the objects.

use std::fmt;

pub(crate) const SUCCESSION: &str = "succession";

/// Of two entries with the same number, the later verb counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Verb {
    /// The history's first backup. The number is 0 if an earlier release saved it.
    Begins,
    /// The user has accepted that the other history is in the store.
    Acknowledges,
    /// The history has the other's data, and stands in its place.
    Assumes,
    /// The user has said that it replaces the other.
    Replaces,
    /// The user has said that it is a copy of the other.
    Copies,
    /// Its cluster still served after the other had assumed, replaced or acknowledged it.
    Outlives,
    /// The entries include the history's declaration document, which has the role that `other` names.
    Adopts,
    /// The history was deleted. Its entries still connect other histories, so its ID is not used again.
    Ends,
}

const VERBS: [(Verb, &str); 8] = [
    (Verb::Begins, "begins"),
    (Verb::Acknowledges, "acknowledges"),
    (Verb::Assumes, "assumes"),
    (Verb::Replaces, "replaces"),
    (Verb::Copies, "copies"),
    (Verb::Outlives, "outlives"),
    (Verb::Adopts, "adopts"),
    (Verb::Ends, "ends"),
];

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Entry {
    pub number: u64,
    pub history: String,
    pub verb: Verb,
    /// Empty if the verb has no object.
    pub other: String,
    /// The other history's last revision in the store at that time.
    pub seen: i64,
}

impl Entry {
    pub(crate) fn new(number: u64, history: &str, verb: Verb) -> Self {
        Self { number, history: history.to_owned(), verb, other: String::new(), seen: 0 }
    }

    pub(crate) fn about(self, other: &str, seen: i64) -> Self {
        Self { other: other.to_owned(), seen, ..self }
    }

    pub(crate) fn path(&self) -> String {
        format!("{SUCCESSION}/{self}")
    }

    /// Returns `None` for any other file, and for a verb of a later release.
    pub(crate) fn parse(name: &str) -> Option<Self> {
        let mut words = name.split('-');
        let number = words.next()?.parse::<u32>().ok()?.into();
        let history = words.next()?;
        let word = words.next()?;
        let (verb, _) = VERBS.into_iter().find(|(_, name)| *name == word)?;
        let mut entry = Self::new(number, history, verb);
        if let Some(other) = words.next() {
            entry = entry.about(other, words.next()?.parse().ok()?);
        }
        let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
        (is_plain && entry.to_string() == name).then_some(entry)
    }
}

impl fmt::Display for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { number, history, verb, other, seen } = self;
        let word: String = VERBS.iter().filter(|(known, _)| known == verb).map(|(_, word)| *word).collect();
        write!(f, "{number}-{history}-{word}")?;
        if other.is_empty() { Ok(()) } else { write!(f, "-{other}-{seen}") }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_exact_names_are_entries() {
        for name in ["0-ab-begins", "7-ab-assumes-cd-1200", "8-ab-adopts-copy-0"] {
            assert_eq!(Entry::parse(name).map(|entry| entry.to_string()).as_deref(), Some(name));
        }
        for name in
            ["", "07-ab-begins", "7-ab-forgets", "7-ab-copies-cd", "7-ab-copies-../c-1", "7-ab-begins#1"]
        {
            assert_eq!(Entry::parse(name), None, "{name}");
        }
    }
}
