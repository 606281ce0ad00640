//! Chooses the history that a restore takes, and finds the question that a writer reports before a restore has to ask.

use std::collections::{BTreeMap, BTreeSet};

use kvorum_core::transfer::Doubt;

use super::{Facts, Place, Succession, group};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Question<'a> {
    pub other: &'a str,
    pub doubt: Doubt,
}

impl Succession {
    /// Returns the one history of the selection that remains, or else those between which the user must choose.
    /// `place` is that of the cluster that is restored.
    pub(crate) fn choose<'a>(
        &self,
        selection: &[&'a str],
        place: Option<&Place>,
    ) -> Result<&'a str, Vec<&'a str>> {
        let remaining = self.drop(selection, |old, new| self.has_ended(old, new));
        let has_no_rival =
            |id: &&str| remaining.iter().all(|other| other == id || !self.is_rival(other, id, place));
        let winners: Vec<_> = remaining.iter().copied().filter(has_no_rival).collect();
        if let [winner] = winners[..] {
            return Ok(winner);
        }
        let has_write = |id: &&str| self.facts(id).is_some_and(Facts::has_write);
        if let Some(empty) = winners.first().filter(|_| !remaining.iter().any(has_write)) {
            return Ok(empty);
        }
        let is_rival_of_all =
            |id: &&str| remaining.iter().all(|other| other == id || self.is_rival(id, other, place));
        let rivals: Vec<_> = remaining.iter().copied().filter(is_rival_of_all).collect();
        Err(if rivals.len() > 1 { rivals } else { remaining })
    }

    /// Drops the copies of other histories in the selection, and those that `is_replaced` by one.
    fn drop<'a>(&self, selection: &[&'a str], is_replaced: impl Fn(&str, &str) -> bool) -> Vec<&'a str> {
        let yields = |id: &str, other: &str| {
            is_replaced(id, other) || (self.is_copy_of(id, other) && !self.is_copy_of(other, id))
        };
        let is_related = |id: &str| self.successors.contains_key(id) || self.originals.contains_key(id);
        let remains = |id: &&str| !(is_related(id) && selection.iter().any(|other| yields(id, other)));
        let remaining: Vec<_> = selection.iter().copied().filter(remains).collect();
        if remaining.is_empty() { selection.to_vec() } else { remaining }
    }

    /// Returns whether `other` keeps a restore from taking `id`.
    fn is_rival(&self, other: &str, id: &str, place: Option<&Place>) -> bool {
        if !self.facts(other).is_some_and(Facts::has_write) {
            // The user may have started empty on purpose.
            return self.is_set_aside(id, other, place);
        }
        let is_outranked =
            self.is_own_place(id, other, place) && self.has_seen(id, other) && self.question(id).is_none();
        !is_outranked && !self.is_set_aside(other, id, place)
    }

    /// Returns whether the restore runs where `id` ran, and `other` ran elsewhere.
    fn is_own_place(&self, id: &str, other: &str, place: Option<&Place>) -> bool {
        self.is_at(id, place) == Some(true) && self.is_at(other, place) == Some(false)
    }

    /// Returns whether `by` has acknowledged the history. A cluster that lives on still restores its own data, so that
    /// counts elsewhere than in the place of `by` only if the history has ended.
    fn is_set_aside(&self, id: &str, by: &str, place: Option<&Place>) -> bool {
        self.acknowledgments(by, id).any(|entry| {
            let has_ended = entry.other == id && self.has_seen(by, id) && !self.is_outlived(entry);
            self.is_own_place(by, id, place) || (has_ended && !self.is_own_place(id, by, place))
        })
    }

    /// Returns what the user must decide about a cluster that saves to this history.
    pub(crate) fn question(&self, id: &str) -> Option<Question<'_>> {
        let successor = self.replacements(id).find(|new| self.is_last(new) && !self.is_copy_of(id, new));
        let replaced = successor.map(|other| Question { other, doubt: Doubt::Replaced });
        replaced.or_else(|| self.earlier_rivals(id).next())
    }

    /// Returns what a writer reports: its own question, or that of a cluster with its data, which may be gone by now.
    pub(crate) fn report<'a>(&'a self, id: &'a str) -> Option<(&'a str, Question<'a>)> {
        let is_descendant = |other: &&str| {
            self.is_last(other) && self.descends_from(other, id) && !self.acknowledges(id, other)
        };
        let own = self.question(id).map(|question| (id, question));
        own.or_else(|| self.first_question(&Vec::from_iter(self.ids().filter(is_descendant))))
    }

    /// Returns the question to answer first. That is the newest history's, because its answer can settle the others.
    pub(crate) fn first_question<'a>(&'a self, ids: &[&'a str]) -> Option<(&'a str, Question<'a>)> {
        let open = ids.iter().filter_map(|id| Some((*id, self.question(id)?)));
        open.reduce(|newest, next| if self.began_before(newest.0, next.0) { next } else { newest })
    }

    /// Returns the earlier histories with a write that this one has neither replaced, copied nor acknowledged, and that
    /// are its source or share its schedule. Its sources come first.
    pub(super) fn earlier_rivals<'a>(&'a self, id: &str) -> impl Iterator<Item = Question<'a>> {
        let is_open = move |other: &&str| {
            *other != id
                && self.facts(other).is_some_and(Facts::has_write)
                && !self.replaces(id, other)
                && !self.is_copy_of(id, other)
                && !self.is_copy_of(other, id)
                && !self.acknowledges(id, other)
        };
        let is_source = move |other: &&str| self.descends_from(id, other) && self.is_last(other);
        let has_sources = self.sources(id).next().is_some();
        let sources = has_sources.then(|| self.ids()).into_iter().flatten().filter(is_source).filter(is_open);
        let is_earlier = move |other: &&str| {
            !is_source(other) && !self.descends_from(other, id) && self.was_there_first(other, id)
        };
        let earlier = self.sharing_schedule(id).into_iter().filter(is_open).filter(is_earlier);
        let ask = |doubt| move |other| Question { other, doubt };
        sources.map(ask(Doubt::Source)).chain(earlier.map(ask(Doubt::Schedule)))
    }

    /// Returns the histories that remain with this one in a restore from one of its schedules.
    fn sharing_schedule(&self, id: &str) -> BTreeSet<&str> {
        let remaining = self.remaining.get_or_init(|| self.find_remaining());
        let own = self
            .facts(id)
            .into_iter()
            .flat_map(|facts| &facts.schedules)
            .map(|schedule| &remaining[schedule]);
        own.filter(|histories| histories.contains(id)).flatten().map(String::as_str).collect()
    }

    fn find_remaining(&self) -> BTreeMap<String, BTreeSet<String>> {
        let writers = self
            .histories
            .iter()
            .flat_map(|(id, facts)| facts.schedules.iter().map(move |schedule| (schedule, id.as_str())));
        let remain = |(schedule, writers): (String, Vec<&str>)| {
            let remaining = self.drop(&writers, |old, new| self.replaces(new, old));
            (schedule, remaining.into_iter().map(str::to_owned).collect())
        };
        group(writers).into_iter().map(remain).collect()
    }

    /// Returns the histories of each schedule that this one has.
    pub(crate) fn schedule_selections(&self, id: &str) -> impl Iterator<Item = Vec<&str>> + use<'_> {
        self.facts(id).into_iter().flat_map(|facts| &facts.schedules).map(|schedule| {
            let writers = self.histories.iter().filter(|(_, facts)| facts.schedules.contains(schedule));
            writers.map(|(id, _)| id.as_str()).collect()
        })
    }

    /// A history is as old as the first one that it has replaced.
    fn was_there_first(&self, first: &str, second: &str) -> bool {
        let line = |id| {
            let candidates = self.successors.keys().map(String::as_str).chain([id]);
            candidates.filter(move |old| self.follows(id, old) && self.histories.contains_key(*old))
        };
        line(first).any(|founder| line(second).all(|other| self.began_before(founder, other)))
    }

    /// Returns the histories that the cluster's retention may prune beside its own, once they are old enough.
    pub(crate) fn prunable(&self, id: &str) -> Vec<&str> {
        if self.question(id).is_some() {
            return Vec::new();
        }
        self.ids().filter(|old| self.has_ended(old, id)).collect()
    }

    /// Returns the history whose users and roles a restore of this one gets: its one declared or assumed successor.
    pub(crate) fn current_of<'a>(&'a self, id: &'a str) -> &'a str {
        let mut last = self.replacements(id).filter(|new| self.is_last(new));
        match (last.next(), last.next()) {
            (Some(current), None) if self.question(current).is_none() => current,
            _ => id,
        }
    }

    /// Returns the number of the last entry about both, which changes whenever a question about them is answered.
    pub(crate) fn last_number_of(&self, id: &str, other: &str) -> u64 {
        let about = |id, other| self.entries_of(id).filter(move |entry| entry.other == other);
        about(id, other).chain(about(other, id)).map(|entry| entry.number).max().unwrap_or(0)
    }
}
