//! Gives entries to a history that has none, because Kvorum 0.7 or older wrote it.
//!
//! Those releases inferred the succession from the ancestors, the role and the times in the manifests. This applies
//! their rule, so that a store gives the choice that it gave then. The history's first save by 0.8 records the result.
//!
//! A restored, migrated or recovered history *continues* its ancestors, unless they have stored anything since. A role
//! overrides that. Without a role, a history that may be a copy replaces nothing.

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;

use super::{Histories, History};
use crate::format::entry::{Entry, Verb};
use crate::format::layout::{Ancestor, Timeline};
use crate::format::role::Role;

impl<'a> Histories<'a> {
    /// Returns the entries of these histories, which all have the number 0.
    pub(super) fn infer_entries(&self, unrecorded: &[&History<'a>]) -> Vec<Entry> {
        if unrecorded.is_empty() {
            return Vec::new();
        }
        let replaced: BTreeMap<_, _> = self
            .iter()
            .map(|history| (history.id, &self.continued_by(history.id) - &self.possible_originals(history)))
            .collect();
        let mut entries = Vec::new();
        for history in unrecorded {
            let entry = |verb| Entry::new(0, history.id, verb);
            entries.push(entry(Verb::Begins));
            entries.extend(history.declared.map(|role| entry(Verb::Adopts).about(role.as_str(), 0)));
            let originals = history
                .predecessors()
                .into_iter()
                .filter(|id| self.role_towards(history, id) == Some(Role::Copy));
            entries.extend(originals.map(|id| entry(Verb::Copies).about(id, 0)));
            // Only a declaration is certain to come from the user, because a restore of 0.7 also inferred its role.
            let verb =
                if history.declared == Some(Role::Replacement) { Verb::Replaces } else { Verb::Assumes };
            let all = &replaced[history.id];
            let direct = all.iter().filter(|id| !all.iter().any(|other| replaced[other].contains(*id)));
            entries.extend(direct.map(|id| entry(verb).about(id, self.seen_revision(history, id))));
        }
        entries
    }

    /// Only the writes of a parent after the fork count as unseen.
    fn seen_revision(&self, history: &History<'a>, id: &str) -> i64 {
        let fork = self.parents(history).into_iter().find(|fork| fork.history == id);
        fork.map_or_else(
            || self.get(id).map_or(0, |other| other.summary().revision),
            |fork| fork.seen_revision,
        )
    }

    /// Returns the IDs of the histories that `id` continues, directly or not.
    fn continued_by(&self, id: &str) -> BTreeSet<&'a str> {
        let (mut found, mut open) = (BTreeSet::new(), Vec::from_iter(self.get(id)));
        while let Some(child) = open.pop() {
            let recorded = child.ancestors().into_iter().filter_map(|ancestor| {
                self.get(&ancestor.history).filter(|parent| !parent.lived_on(ancestor, child))
            });
            let originals = self.originals_of(child);
            let parents = recorded.chain(self.recovered_by(child)).chain(self.replaced_by(child));
            let parents = parents.filter(|parent| !originals.contains(parent.id));
            open.extend(parents.filter(|parent| parent.id != id && found.insert(parent.id)));
        }
        found
    }

    /// Infers the ancestor of a recovered history of Kvorum 0.2, which recorded none.
    pub(super) fn recovered_by(&self, child: &History<'_>) -> Option<&History<'a>> {
        let is_recorded = child.backups.iter().any(|backup| backup.manifest.samples.is_some());
        if is_recorded { None } else { self.ended_by_recovery(&child.timeline(), child.extent().start_time) }
    }

    /// Returns the last history of an earlier epoch that had ended by `time`.
    pub(super) fn ended_by_recovery(&self, own: &Timeline, time: Timestamp) -> Option<&History<'a>> {
        let recoveries = |timeline: &Timeline| timeline.epoch.split('-').next()?.parse::<u64>().ok();
        let count = recoveries(own).filter(|count| *count > 0)?;
        let earlier = self.iter().filter(|parent| {
            let timeline = parent.timeline();
            timeline.cluster_id == own.cluster_id
                && (timeline.incarnation.is_empty() || timeline.incarnation == own.incarnation)
                && recoveries(&timeline).is_some_and(|earlier| earlier < count)
                && parent.last_write_time() <= time
        });
        earlier.max_by_key(|parent| parent.last_write_time())
    }

    /// A cluster keeps the role of its restore through recoveries and rollbacks.
    pub(crate) fn role(&self, history: &History<'a>) -> Option<Role> {
        let earlier = history.predecessors().into_iter().filter_map(|id| self.get(id));
        let mut restored = earlier.filter(|other| other.has_volumes_of(history) && self.is_restored(other));
        (history.declared.or_else(|| restored.find_map(|other| other.declared)))
            .or_else(|| history.backups.iter().rev().find_map(|backup| backup.manifest.role))
    }

    pub(super) fn is_restored(&self, history: &History<'a>) -> bool {
        !history
            .predecessors()
            .into_iter()
            .filter_map(|id| self.get(id))
            .any(|other| other.has_volumes_of(history))
    }

    /// The role of a restore says nothing about the forks that followed it.
    fn role_towards(&self, child: &History<'a>, parent: &str) -> Option<Role> {
        let is_later_fork = self.get(parent).is_some_and(|parent| child.has_volumes_of(parent));
        if is_later_fork { child.declared } else { self.role(child) }
    }

    /// Returns the IDs of the histories of which this one, or one from which it took its data, is a declared copy.
    fn originals_of(&self, history: &History<'a>) -> BTreeSet<&'a str> {
        let sources = history.ancestors().into_iter().filter(|ancestor| ancestor.revision > 0);
        let mut originals = BTreeSet::new();
        for copy in sources.filter_map(|source| self.get(&source.history)).chain([history]) {
            let earlier = copy.predecessors().into_iter();
            originals.extend(earlier.filter(|id| self.role_towards(copy, id) == Some(Role::Copy)));
        }
        originals
    }

    /// Returns the histories that `child` was declared to replace, whether or not they have lived on.
    fn replaced_by(&self, child: &History<'a>) -> Vec<&History<'a>> {
        let parents = self.parents(child).into_iter().map(|parent| parent.history.as_str());
        let replaced = parents.chain(child.distinct_from());
        let replaced = replaced.filter(|id| self.role_towards(child, id) == Some(Role::Replacement));
        replaced.filter_map(|id| self.get(id)).collect()
    }

    /// Returns the IDs of the histories that are production's if this one, or one that it has its data from, is a copy.
    fn possible_originals(&self, history: &History<'a>) -> BTreeSet<&'a str> {
        let continued = self.continued_by(history.id);
        let sources = history.ancestors().into_iter().filter_map(|fork| {
            self.get(&fork.history).filter(|source| fork.revision > 0 || source.has_volumes_of(history))
        });
        let lineage = std::iter::once(history).chain(sources.filter(|source| continued.contains(source.id)));
        let has_open_role = |copy: &&History<'a>| {
            let mut forks = self.parents(copy);
            forks.retain(|fork| self.role_towards(copy, &fork.history).is_none());
            forks.iter().any(|fork| self.may_be_copy(copy, fork))
                && forks.iter().any(|fork| self.get(&fork.history).is_some())
        };
        lineage.filter(has_open_role).flat_map(|copy| self.continued_by(copy.id)).collect()
    }

    /// A recovery, a migration, a conversion or a new digest key is a sign of a copy only together with another schedule.
    fn may_be_copy(&self, child: &History<'a>, fork: &Ancestor) -> bool {
        let parent = self.get(&fork.history);
        let own = child.timeline();
        let is_same_cluster = parent.map(History::timeline).is_some_and(|parent| {
            own.may_equal(&parent) || (parent.epoch.is_empty() && parent.cluster_id == own.cluster_id)
        });
        let is_restore = fork.revision > 0 && !fork.migrated && !is_same_cluster;
        let is_clone = child.backups.last().is_some_and(|last| last.manifest.away_at.is_some());
        let has_other_schedule = parent.map(History::schedules).is_some_and(|earlier| {
            let schedules = child.schedules();
            !schedules.is_empty() && !earlier.is_empty() && schedules.is_disjoint(&earlier)
        });
        is_restore || is_clone || has_other_schedule
    }
}
