//! Decides which cluster's data a store stands for. It is pure, and uses no clock for what Kvorum 0.8 has recorded.
//!
//! **A cluster replaces another if the user says so, or if it has its data and stands in its place. A restore takes the
//! one history that remains in its selection, or asks.**
//!
//! A rehearsal and a failover leave the same backups, so a reader cannot infer which happened. Each writer therefore
//! records an [`Entry`] when it happens, and reports a [`Question`] on the day that it arises:
//!
//! | Module | Decides |
//! |---|---|
//! | `record` | The entries that a save or a declaration adds |
//! | `choose` | The history that a restore takes, and the question that a writer reports |
//!
//! For example, B is restored from A in A's namespace, and its first save records "B assumes A". If A saves again, it
//! records "A outlives B". That revokes the assumption, so B's saves fail until the user declares its role.

mod choose;
#[cfg(test)]
mod model;
mod record;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::OnceLock;

pub(crate) use choose::Question;
pub(crate) use record::{Claim, Writer};

use crate::format::entry::{Entry, Verb};

/// Where an operator runs a cluster. On hosts there is none, because every default member is `localhost`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Place {
    /// The `NAMESPACE/NAME` of the KvorumCluster.
    pub owner: String,
    /// Identifies the Kubernetes cluster, if the operator may read that.
    pub site: Option<String>,
}

impl Place {
    /// Without a site on both sides, the names decide.
    fn may_equal(&self, other: &Place) -> bool {
        self.owner == other.owner && !self.has_other_site(other)
    }

    pub(crate) fn has_other_site(&self, other: &Place) -> bool {
        self.site.as_ref().zip(other.site.as_ref()).is_some_and(|(own, other)| own != other)
    }
}

/// What the backups and chains of one history show.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Facts {
    /// Its last revision in the store.
    pub revision: i64,
    pub schedules: BTreeSet<String>,
    pub place: Option<Place>,
    /// The histories that it has data from, directly or not.
    pub sources: BTreeSet<String>,
    /// The last revision of each other history that one of its saves has found in the store.
    pub seen: BTreeMap<String, i64>,
    /// Only tools of 0.7 or older have written it, and those revoke nothing.
    pub is_unrecorded: bool,
    /// Its first time in the store. It only orders the histories that began before 0.8.
    pub start_micros: i64,
}

impl Facts {
    fn has_write(&self) -> bool {
        self.revision > 1
    }
}

type Pair = (String, String);

/// The histories of a store, and the entries about them. The other fields are derived from these, because most rules
/// look at each pair of histories.
#[derive(Debug, Default)]
pub(crate) struct Succession {
    histories: BTreeMap<String, Facts>,
    entries: BTreeSet<Entry>,
    /// Each history's own entries, oldest first.
    own_entries: BTreeMap<String, Vec<Entry>>,
    /// The last entry in which one history acknowledges, assumes, replaces or copies another.
    latest: BTreeMap<Pair, Entry>,
    /// Those of `latest` that still hold.
    links: Vec<Entry>,
    /// The links that acknowledge, by the history that has recorded them.
    acknowledgments: BTreeMap<String, Vec<Entry>>,
    /// The histories that have taken over from each one, directly or not. They may have been deleted since.
    successors: BTreeMap<String, BTreeSet<String>>,
    /// The histories that each copy is a copy of.
    originals: BTreeMap<String, Vec<String>>,
    /// The histories that remain in a restore from each schedule.
    remaining: OnceLock<BTreeMap<String, BTreeSet<String>>>,
}

impl Succession {
    pub(crate) fn new(histories: BTreeMap<String, Facts>, entries: BTreeSet<Entry>) -> Self {
        let relations =
            entries.iter().filter(|entry| (Verb::Acknowledges..=Verb::Copies).contains(&entry.verb));
        let latest = relations.map(|entry| (pair(&entry.history, &entry.other), entry.clone())).collect();
        let own_entries = group(entries.iter().map(|entry| (&entry.history, entry.clone())));
        let mut this = Self { histories, entries, own_entries, latest, ..Self::default() };
        this.links = this.latest.values().filter(|entry| this.holds(entry)).cloned().collect();
        this.acknowledgments =
            group(this.links_with(Verb::Acknowledges).map(|link| (&link.history, link.clone())));
        let direct = group(this.takeovers().map(|link| (&link.other, link.history.as_str())));
        this.successors = direct.keys().map(|id| (id.clone(), find_successors(&direct, id))).collect();
        this.originals = this.find_originals();
        this
    }

    pub(crate) fn with(mut self, entries: impl IntoIterator<Item = Entry>) -> Self {
        self.entries.extend(entries);
        Self::new(self.histories, self.entries)
    }

    pub(crate) fn entries(&self) -> &BTreeSet<Entry> {
        &self.entries
    }

    fn holds(&self, entry: &Entry) -> bool {
        let reverse = self.latest.get(&pair(&entry.other, &entry.history));
        // A replaced cluster that lives on as a copy stays replaced.
        let is_overruled = reverse.is_some_and(|reverse| {
            reverse.number > entry.number
                && (reverse.verb == Verb::Replaces
                    || (reverse.verb, entry.verb) == (Verb::Copies, Verb::Copies))
        });
        let has_written =
            self.facts(&entry.other).is_some_and(|old| old.is_unrecorded && old.revision > entry.seen);
        let is_revoked = entry.verb == Verb::Assumes && (has_written || self.is_outlived(entry));
        !is_overruled && !is_revoked
    }

    /// Returns whether the other history's cluster has served since this entry.
    fn is_outlived(&self, entry: &Entry) -> bool {
        self.entries_of(&entry.other).any(|later| {
            later.verb == Verb::Outlives && later.other == entry.history && later.number > entry.number
        })
    }

    fn takeovers(&self) -> impl Iterator<Item = &Entry> {
        self.links.iter().filter(|link| matches!(link.verb, Verb::Assumes | Verb::Replaces))
    }

    fn links_with(&self, verb: Verb) -> impl Iterator<Item = &Entry> {
        self.links.iter().filter(move |link| link.verb == verb)
    }

    pub(crate) fn facts(&self, id: &str) -> Option<&Facts> {
        self.histories.get(id)
    }

    pub(crate) fn ids(&self) -> impl Iterator<Item = &str> + Clone {
        self.histories.keys().map(String::as_str)
    }

    /// Returns a history's own entries, oldest first.
    pub(crate) fn entries_of<'a>(&'a self, id: &'a str) -> impl DoubleEndedIterator<Item = &'a Entry> {
        self.own_entries.get(id).into_iter().flatten()
    }

    pub(crate) fn next_number(&self) -> u64 {
        self.entries.last().map_or(0, |last| last.number) + 1
    }

    fn revision(&self, id: &str) -> i64 {
        self.facts(id).map_or(0, |facts| facts.revision)
    }

    fn sources(&self, id: &str) -> impl Iterator<Item = &str> + Clone + use<'_> {
        self.facts(id).into_iter().flat_map(|facts| &facts.sources).map(String::as_str)
    }

    fn place(&self, id: &str) -> Option<&Place> {
        self.facts(id)?.place.as_ref()
    }

    /// Returns `None` unless both are known.
    fn is_at(&self, id: &str, place: Option<&Place>) -> Option<bool> {
        Some(self.place(id)?.may_equal(place?))
    }

    /// Returns whether `new` is `old`, or has taken over from it.
    fn follows(&self, new: &str, old: &str) -> bool {
        new == old || self.successors.get(old).is_some_and(|successors| successors.contains(new))
    }

    /// Returns whether `new` has replaced `old`, directly or not. If two declarations race, neither counts.
    pub(crate) fn replaces(&self, new: &str, old: &str) -> bool {
        self.follows(new, old) && !self.follows(old, new)
    }

    /// Returns whether no history in the store has replaced this one.
    pub(crate) fn is_last(&self, id: &str) -> bool {
        self.replacements(id).next().is_none()
    }

    /// Returns the histories in the store that have replaced this one.
    fn replacements<'a>(&'a self, id: &str) -> impl Iterator<Item = &'a str> {
        let successors = self.successors.get(id).into_iter().flatten().map(String::as_str);
        successors.filter(move |new| self.histories.contains_key(*new) && !self.follows(id, new))
    }

    /// Returns whether `other` is a source of the history, or has taken over from one.
    fn descends_from(&self, id: &str, other: &str) -> bool {
        self.sources(id).any(|source| self.follows(other, source))
    }

    /// Returns whether the history, or one that it has its data from, is a copy of `other` or of a predecessor of it.
    pub(crate) fn is_copy_of(&self, id: &str, other: &str) -> bool {
        id != other && self.originals(id).any(|original| self.follows(other, original))
    }

    fn originals(&self, id: &str) -> impl Iterator<Item = &str> {
        self.originals.get(id).into_iter().flatten().map(String::as_str)
    }

    fn find_originals(&self) -> BTreeMap<String, Vec<String>> {
        let copies = group(self.links_with(Verb::Copies).map(|link| (&link.history, link)));
        let own = self.links_with(Verb::Copies).map(|link| (&link.history, link));
        let inherited = self.histories.keys().flat_map(|id| {
            let of_sources = self.sources(id).filter_map(|source| copies.get(source)).flatten();
            of_sources.filter(move |link| self.inherits(id, link)).map(move |link| (id, *link))
        });
        let holding = own.chain(inherited).filter(|(id, link)| !self.follows(id, &link.other));
        group(holding.map(|(id, link)| (id, link.other.clone())))
    }

    /// Data from a copy makes a copy, unless that data has been production's since. The copy is one of the sources.
    fn inherits(&self, id: &str, copy: &Entry) -> bool {
        !self.sources(&copy.other).any(|source| source == copy.history)
            && !self.sources(id).any(|source| self.replaces(source, &copy.other))
            && !self.may_be_promotion(id, copy)
    }

    /// A copy is also restored with `--replace` if its original is lost. Only a later save of the original rules that out.
    fn may_be_promotion(&self, id: &str, copy: &Entry) -> bool {
        let has_saved_after = |new: &str| {
            self.histories
                .iter()
                .any(|(other, facts)| self.follows(other, &copy.other) && facts.seen.contains_key(new))
        };
        self.links.iter().any(|link| {
            link.verb == Verb::Replaces
                && self.follows(id, &link.history)
                && self.follows(&link.other, &copy.history)
                && !has_saved_after(&link.history)
        })
    }

    fn acknowledgments<'a>(&'a self, id: &'a str, other: &'a str) -> impl Iterator<Item = &'a Entry> {
        let inherited = self.acknowledgments.iter().filter(move |(by, _)| self.follows(id, by));
        inherited.flat_map(|(_, links)| links).filter(move |link| self.follows(other, &link.other))
    }

    pub(crate) fn acknowledges(&self, id: &str, other: &str) -> bool {
        self.acknowledgments(id, other).next().is_some()
    }

    /// Returns whether the store had all of the other history's writes when this one last saved, or was declared.
    fn has_seen(&self, id: &str, other: &str) -> bool {
        let saved = self.facts(id).and_then(|facts| facts.seen.get(other)).copied();
        let declared = self.latest.get(&pair(id, other)).map(|entry| entry.seen);
        saved.max(declared) >= Some(self.revision(other))
    }

    /// Returns whether `new` has replaced `old`, and `old` has stored no write that its successors have not seen.
    pub(crate) fn has_ended(&self, old: &str, new: &str) -> bool {
        self.replaces(new, old) && self.successors[old].iter().any(|successor| self.has_seen(successor, old))
    }

    /// Returns the number of a history's first backup, unless an earlier release saved that.
    fn first_number(&self, id: &str) -> Option<u64> {
        let first = self.entries_of(id).find(|entry| entry.verb == Verb::Begins);
        first.map(|entry| entry.number).filter(|number| *number > 0)
    }

    /// Returns whether `first` began before `second`. That is true both ways if their first saves raced.
    fn began_before(&self, first: &str, second: &str) -> bool {
        let start = |id| self.facts(id).map(|facts| facts.start_micros);
        match (self.first_number(first), self.first_number(second)) {
            (Some(first), Some(second)) => first <= second,
            _ => start(first) <= start(second),
        }
    }
}

/// `direct` has the histories that have taken over from each one directly.
fn find_successors(direct: &BTreeMap<String, Vec<&str>>, id: &str) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    let mut open = vec![id];
    while let Some(old) = open.pop() {
        open.extend(direct.get(old).into_iter().flatten().filter(|new| found.insert((**new).to_owned())));
    }
    found
}

fn group<'a, T>(items: impl Iterator<Item = (&'a String, T)>) -> BTreeMap<String, Vec<T>> {
    let mut groups = BTreeMap::<_, Vec<T>>::new();
    items.for_each(|(key, item)| groups.entry(key.clone()).or_default().push(item));
    groups
}

fn pair(history: &str, other: &str) -> Pair {
    (history.to_owned(), other.to_owned())
}
