//! Gives the rule of succession the facts of a store, and reports what it decides.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;
use kvorum_core::transfer::{OpenRole, UnrelatedHistories};

use super::{Histories, History};
use crate::format::entry::{Entry, Verb};
use crate::format::layout::{Ancestor, derive_id};
use crate::format::role::Role;
use crate::succession::{Facts, Question, Succession};

impl<'a> Histories<'a> {
    pub(crate) fn succession(&self) -> &Succession {
        self.succession.get_or_init(|| self.read_succession())
    }

    fn read_succession(&self) -> Succession {
        let facts: BTreeMap<_, _> =
            self.iter().map(|history| (history.id.to_owned(), self.facts(history))).collect();
        let repeated = self.catalog.backups.iter().flat_map(|backup| &backup.manifest.succession);
        let repeated = BTreeSet::from_iter(repeated).into_iter().filter_map(|name| Entry::parse(name));
        let mut entries: BTreeSet<_> = self.catalog.entries.iter().cloned().chain(repeated).collect();
        let has_begun = |id| entries.iter().any(|entry| entry.history == id && entry.verb == Verb::Begins);
        let unrecorded: Vec<_> = self.iter().filter(|history| !has_begun(history.id)).collect();
        entries.extend(self.infer_entries(&unrecorded));
        let mut succession = Succession::new(facts, entries);
        // `backup declare` of 0.7 writes only its document.
        for (id, role) in self.iter().filter_map(|history| Some((history.id, history.declared?))) {
            let adopted = succession.entries_of(id).rfind(|entry| entry.verb == Verb::Adopts);
            if adopted.is_none_or(|entry| entry.other != role.as_str()) {
                let mut declared = succession.declare(id, verb_of(role));
                declared.push(Entry::new(succession.next_number(), id, Verb::Adopts).about(role.as_str(), 0));
                succession = succession.with(declared);
            }
        }
        succession
    }

    fn facts(&self, history: &History<'a>) -> Facts {
        let own = history.timeline();
        // An ancestor with no revision in common may only have been replaced.
        let has_data_of = |id: &str| {
            self.get(id).is_some_and(|other| {
                let timeline = other.timeline();
                history.has_volumes_of(other)
                    || (timeline.incarnation.is_empty() && timeline.cluster_id == own.cluster_id)
            })
        };
        let ancestors =
            history.ancestors().into_iter().filter(|fork| fork.revision > 0 || has_data_of(&fork.history));
        let rolled_back = history.distinct_from().into_iter();
        // It also differs from each clone of those volumes, but must not get a clone's role.
        let own_forks = history.ancestors();
        let is_other_clone = |other: &History<'_>| {
            other.ancestors().iter().any(|fork| fork.cloned && !own_forks.contains(fork))
        };
        let rolled_back = rolled_back.filter(|id| {
            self.get(id).is_some_and(|other| history.has_volumes_of(other) && !is_other_clone(other))
        });
        let mut seen = BTreeMap::<String, i64>::new();
        for (id, revision) in history.backups.iter().flat_map(|backup| &backup.manifest.seen) {
            let highest = seen.entry(id.clone()).or_default();
            *highest = (*highest).max(*revision);
        }
        let extent = history.extent();
        Facts {
            revision: extent.end_revision,
            schedules: history.schedules().into_iter().map(str::to_owned).collect(),
            place: history.place(),
            sources: ancestors
                .map(|fork| fork.history.as_str())
                .chain(rolled_back)
                .map(str::to_owned)
                .collect(),
            seen,
            is_unrecorded: history.backups.last().is_some_and(|last| last.manifest.succession.is_empty()),
            start_micros: extent.start_time.as_microsecond(),
        }
    }

    /// Returns the last time at which the history still had only the data of its source.
    pub(crate) fn fork_time(&self, history: &History<'a>) -> Timestamp {
        let forks = self.parents(history).into_iter().filter_map(Ancestor::fork_time);
        forks.min().unwrap_or_else(|| history.extent().start_time)
    }

    /// Returns the histories that have replaced this one, or that may have: they have its data and no role, and it has
    /// stored nothing since.
    pub(crate) fn possible_successors(&self, history: &History<'a>) -> Vec<&History<'a>> {
        let succession = self.succession();
        let may_succeed = |other: &&History<'a>| {
            let is_last_fork =
                |fork: &&Ancestor| fork.history == history.id && !history.lived_on(fork, other);
            let is_open = || {
                succession.question(other.id).is_some()
                    && !succession.is_copy_of(other.id, history.id)
                    && other.ancestors().iter().any(is_last_fork)
            };
            succession.replaces(other.id, history.id) || is_open()
        };
        self.iter().filter(may_succeed).collect()
    }

    pub(crate) fn describe(&self, (id, Question { other, doubt }): (&str, Question<'_>)) -> OpenRole {
        let number = self.succession().last_number_of(id, other).to_string();
        OpenRole {
            history: id.to_owned(),
            original: other.to_owned(),
            doubt,
            token: derive_id(&[id, other, &number]),
        }
    }

    /// Returns what a writer of this history reports about the others.
    pub(crate) fn unrelated_to(&self, id: &str) -> UnrelatedHistories {
        let succession = self.succession();
        let is_unrelated = |other: &&History<'_>| {
            other.id != id
                && !succession.replaces(id, other.id)
                && !succession.is_copy_of(id, other.id)
                && !succession.is_copy_of(other.id, id)
        };
        let mut listed: Vec<_> = self.iter().filter(is_unrelated).map(History::summary).collect();
        listed.retain(|summary| summary.revision > 1);
        listed.sort_by_key(|summary| Reverse(summary.time));
        let count = listed.len();
        listed.truncate(UnrelatedHistories::LISTED_MAX);
        UnrelatedHistories { listed, count, open_role: succession.report(id).map(|open| self.describe(open)) }
    }
}

pub(super) fn verb_of(role: Role) -> Verb {
    match role {
        Role::Replacement => Verb::Replaces,
        Role::Copy => Verb::Copies,
    }
}
