//! Decides which entries a save or a declaration adds.
//!
//! | The cluster | Its save records |
//! |---|---|
//! | Was restored with `--replace` | It replaces the last successor of its source |
//! | Was restored with `--copy` | It copies its source |
//! | Was restored from the same data as a cluster in whose place it runs | It assumes that one |
//! | Was recovered or moved, and runs in the same place, or on hosts at its registered peer URL | It assumes the old one |
//! | Was converted or migrated, or got another digest key | It assumes its source |
//! | Was restored to replace the data that an undeclared cluster lacks | It acknowledges that cluster |
//! | Still serves although another has taken over or acknowledged it | It outlives that one |
//!
//! A cluster takes over from another by itself at most once, and only from one that has not saved since it began.

use std::collections::BTreeSet;

use kvorum_core::transfer::Doubt;

use super::{Succession, pair};
use crate::format::entry::{Entry, Verb};

/// What a restore was told about the new cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Claim {
    Replacement,
    /// A replacement by a manifest that may be applied twice, or by a restore of 0.7, which also inferred that role.
    AssumedReplacement,
    Copy,
}

/// What a cluster knows about itself. It was read after the store, so the cluster has outlived every entry.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Writer {
    pub id: String,
    /// The histories that it was restored from. Empty once a recovery or a rollback has started another history.
    pub restored_from: BTreeSet<String>,
    pub claim: Option<Claim>,
    /// The histories that it was converted or migrated from, or left only for another digest key.
    pub succeeds: BTreeSet<String>,
    /// The histories whose volumes it was recovered from or started on.
    pub volumes_of: BTreeSet<String>,
    /// Its only member does not run at its registered peer URL.
    pub is_away: bool,
    /// Its data may be wrong, or is behind the fence of a switch. So it is no sign that the cluster serves.
    pub is_suspect: bool,
    pub acknowledged: BTreeSet<String>,
}

impl Succession {
    /// Returns the new entries of a cluster whose history is among the facts.
    pub(crate) fn record(&self, writer: &Writer) -> Vec<Entry> {
        let id = writer.id.as_str();
        let entry =
            |verb, other: &str| Entry::new(self.next_number(), id, verb).about(other, self.revision(other));
        let ended_by = self.latest.values().filter(|found| {
            found.other == id && found.verb != Verb::Copies && !writer.is_suspect && !self.is_outlived(found)
        });
        let mut entries: Vec<_> = ended_by.map(|found| entry(Verb::Outlives, &found.history)).collect();
        let originals = writer.restored_from.iter().filter(|_| writer.claim == Some(Claim::Copy));
        let others = BTreeSet::from_iter(self.ids().chain(originals.map(String::as_str)));
        for other in others.into_iter().filter(|other| *other != id) {
            let acknowledgment = || {
                let is_settled = self.follows(id, other) || self.is_copy_of(id, other);
                let is_new = writer.acknowledged.contains(other) && !self.acknowledges(id, other);
                (is_new && !is_settled).then_some(Verb::Acknowledges)
            };
            entries.extend(self.relate(writer, other).or_else(acknowledgment).map(|verb| entry(verb, other)));
        }
        let passed_over = self.passed_over(writer, &entries);
        entries.extend(passed_over.into_iter().map(|other| entry(Verb::Acknowledges, other)));
        entries
    }

    /// Returns the clusters that started without the data which this restore has brought back. The restore had to ask
    /// about them, so the next one need not.
    fn passed_over(&self, writer: &Writer, added: &[Entry]) -> Vec<&str> {
        let is_taken_over = |id: &str| {
            added
                .iter()
                .any(|entry| entry.other == id && matches!(entry.verb, Verb::Assumes | Verb::Replaces))
        };
        let is_passed_over = |other: &&str| {
            let is_meant = writer.claim == Some(Claim::Replacement)
                || self.is_at(other, self.place(&writer.id)) == Some(true);
            is_meant
                && added.iter().all(|entry| entry.other != *other)
                && self
                    .question(other)
                    .is_some_and(|open| open.doubt == Doubt::Schedule && is_taken_over(open.other))
        };
        let others = self.ids().filter(|other| *other != writer.id && !writer.restored_from.is_empty());
        others.filter(is_passed_over).collect()
    }

    fn relate(&self, writer: &Writer, other: &str) -> Option<Verb> {
        let id = writer.id.as_str();
        let is_decided =
            self.latest.contains_key(&pair(id, other)) || self.latest.contains_key(&pair(other, id));
        // The rule of 0.7 has decided for a history that began before the record.
        if is_decided || self.first_number(id).is_none() {
            return None;
        }
        let is_source = writer.restored_from.contains(other);
        let may_take_over = self.is_last(id)
            && self.is_last(other)
            && self.began_before(other, id)
            && self.facts(other).is_some_and(|old| !old.seen.contains_key(id));
        let is_in_line = writer.restored_from.iter().any(|source| self.follows(other, source));
        match writer.claim {
            Some(Claim::Replacement) if may_take_over && is_in_line => Some(Verb::Replaces),
            Some(Claim::AssumedReplacement) if may_take_over && is_in_line => Some(Verb::Assumes),
            _ if may_take_over && self.stands_in_place_of(writer, other) => Some(Verb::Assumes),
            Some(Claim::Copy) if is_source => Some(Verb::Copies),
            _ => None,
        }
    }

    fn stands_in_place_of(&self, writer: &Writer, other: &str) -> bool {
        let id = writer.id.as_str();
        let is_same_place = self.is_at(other, self.place(id));
        if writer.succeeds.contains(other) {
            return true;
        }
        if writer.volumes_of.contains(other) {
            return is_same_place.unwrap_or(!writer.is_away);
        }
        let has_same_data = self.descends_from(id, other)
            || self.sources(id).any(|source| self.sources(other).any(|shared| shared == source));
        // A copy is refreshed in its own place, whatever the new one is to the original.
        let is_copy = self.originals(other).next().is_some();
        let may_be_original = writer.claim != Some(Claim::Copy) && !self.is_name_shared(id, other);
        !writer.restored_from.is_empty()
            && has_same_data
            && is_same_place == Some(true)
            && (is_copy || may_be_original)
    }

    /// Returns whether only names connect the two, and a copy of `other` has had the same names.
    fn is_name_shared(&self, id: &str, other: &str) -> bool {
        let has_site = |id| self.place(id).is_some_and(|place| place.site.is_some());
        let is_namesake =
            |copy| self.is_copy_of(copy, other) && self.is_at(copy, self.place(id)) == Some(true);
        !(has_site(id) && has_site(other)) && self.ids().any(is_namesake)
    }

    /// Returns the entries with which the user declares a history. `verb` is `Replaces` or `Copies`. There are none if
    /// the store has no history that it could replace or copy.
    pub(crate) fn declare(&self, id: &str, verb: Verb) -> Vec<Entry> {
        let entry = |other: &str| Entry::new(self.next_number(), id, verb).about(other, self.revision(other));
        self.find_counterparts(id, verb).into_iter().map(entry).collect()
    }

    /// Returns the narrowest set of histories that a declaration can be about.
    fn find_counterparts(&self, id: &str, verb: Verb) -> BTreeSet<&str> {
        let others = || self.ids().filter(move |other| *other != id);
        let mut rivals = BTreeSet::from_iter(self.earlier_rivals(id).map(|question| question.other));
        if rivals.is_empty() {
            let offers =
                self.schedule_selections(id).filter_map(|selection| self.choose(&selection, None).err());
            rivals.extend(
                offers.filter(|offered| offered.contains(&id)).flatten().filter(|other| *other != id),
            );
        }
        // A successor inherits acknowledgments. Replacing those histories instead would let retention delete them.
        let all = rivals.clone();
        rivals
            .retain(|other| !all.iter().any(|by| self.descends_from(id, by) && self.acknowledges(by, other)));
        let is_copy = |id| self.originals(id).next().is_some();
        // A question between two copies must not make either of them production.
        if is_copy(id) && !rivals.is_empty() {
            return rivals;
        }
        let has_returned = self
            .takeovers()
            .any(|link| link.other == id && (self.is_outlived(link) || !self.has_ended(id, &link.history)));
        if has_returned {
            return others().filter(|new| self.follows(new, id)).collect();
        }
        let is_predecessor = |other: &&str| {
            let is_linked = self.latest.get(&pair(id, other)).is_some_and(|link| link.verb >= Verb::Assumes);
            // A copy without an open question that is declared the replacement is promoted.
            let is_inherited = !is_linked && verb == Verb::Copies && self.is_copy_of(id, other);
            // A copy also names its replaced sources, because a selection may lack their successors.
            let has_moved_on = others().any(|new| self.replaces(new, other) && !self.follows(new, id))
                && !(verb == Verb::Copies && self.sources(id).any(|source| source == *other));
            (is_linked || self.descends_from(id, other))
                && !is_inherited
                && !has_moved_on
                && !self.replaces(other, id)
        };
        let mut found: BTreeSet<_> = others().filter(is_predecessor).collect();
        // A copy of production is no copy of production's other copies.
        if verb == Verb::Copies && found.iter().any(|other| !is_copy(other)) {
            found.retain(|other| !is_copy(other));
            return found;
        }
        found.extend(rivals);
        let is_open_beside = |other: &&str| self.earlier_rivals(other).any(|question| question.other == id);
        if found.is_empty() {
            found.extend(others().filter(|other| self.is_last(other)).filter(is_open_beside));
        }
        if found.is_empty() {
            let is_unrelated = |other: &&str| !self.is_copy_of(other, id) && !self.follows(other, id);
            found.extend(others().filter(|other| self.is_last(other)).filter(is_unrelated));
        }
        found
    }
}
