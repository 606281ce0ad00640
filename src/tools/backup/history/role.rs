//! Whether a restored cluster replaces its source or is a copy of it. Both have the same data, so the user must say.
//!
//! A restore records the role in the cluster, and each backup repeats it. A declaration in the store overrides that.

use std::collections::BTreeSet;
use std::path::Path;

use jiff::Timestamp;
use kvorum_core::transfer::FailureReason as Reason;

use super::{Histories, History};
use crate::catalog::infer;
use crate::error::Result;
use crate::format::layout::{self, Ancestor};
use crate::format::role::{Declaration, Role};
use crate::legacy::audit;
use crate::store::Store;

/// Sets or changes the role of a history.
pub async fn declare(store: &Store, id: &str, role: Role, scratch: &Path) -> Result<Declaration> {
    let catalog = audit::load_catalog(store, scratch).await?;
    let histories = Histories::of(&catalog);
    let history = histories.get(id).ok_or_else(|| {
        catalog.explain(Reason::BackupNotFound.error(format!(
            "the store has no history {id:?}; take a backup of the cluster, and find its ID with `kvorumctl backup list`"
        )))
    })?;
    let is_inferred = catalog.inferred.values().any(|inferred| inferred == id);
    catalog.require_served("nothing was declared", |object| {
        is_inferred && catalog.may_change_inference(object)
    })?;
    let of: Vec<_> = history.predecessors().into_iter().map(str::to_owned).collect();
    if of.is_empty() {
        return Err(Reason::InvalidArgument.error(format!(
            "history {id} follows no other history, so it cannot be a {}; declare the newer cluster's history instead",
            role.as_str()
        )));
    }
    let declaration = Declaration { history: id.to_owned(), role, of };
    infer::persist(store, &catalog).await?;
    store.put(&Declaration::path(id), layout::encode(&declaration)).await?;
    Ok(declaration)
}

impl<'a> History<'a> {
    /// Returns its ancestors, and the histories that it left by a rollback.
    pub(crate) fn predecessors(&self) -> BTreeSet<&'a str> {
        self.ancestors()
            .iter()
            .map(|ancestor| ancestor.history.as_str())
            .chain(self.distinct_from())
            .collect()
    }

    /// Returns whether one of `identities` wrote its newest backup. That is the backup's owner, or its cluster ID if it
    /// records none.
    fn is_written_by(&self, identities: &[String]) -> bool {
        self.backups.last().is_some_and(|last| {
            identities.contains(last.manifest.owner.as_ref().unwrap_or(&last.info().cluster_id))
        })
    }

    /// Returns whether no restore or migration separates the two, but at most a recovery, a rollback or a clone.
    pub(crate) fn has_volumes_of(&self, other: &History<'_>) -> bool {
        let incarnation = self.timeline().incarnation;
        !incarnation.is_empty() && incarnation == other.timeline().incarnation
    }
}

impl<'a> Histories<'a> {
    /// Returns the ancestors of a history's own fork, without those that it inherited from them.
    pub(crate) fn parents(&self, history: &History<'a>) -> Vec<&'a Ancestor> {
        let mut own = history.ancestors();
        for parent in history.ancestors().into_iter().filter_map(|ancestor| self.get(&ancestor.history)) {
            own = &own - &parent.ancestors();
        }
        // Only the times show what it inherited from a history that has been deleted.
        let fork = own.iter().filter_map(|ancestor| ancestor.seen_time).max();
        own.into_iter().filter(|ancestor| ancestor.seen_time == fork).collect()
    }

    /// Returns whether one of `identities` wrote a history. If its backups record no owner, it is enough that they wrote
    /// a history that has replaced it, directly or not.
    pub(crate) fn is_own(&self, id: &str, identities: &[String]) -> bool {
        let mut seen = BTreeSet::new();
        let mut own = Vec::from_iter(self.iter().filter(|history| history.is_written_by(identities)));
        while let Some(history) = own.pop() {
            if seen.insert(history.id) {
                let mut replaced = self.replaced_by(history);
                replaced.retain(|old| old.backups.last().is_some_and(|last| last.manifest.owner.is_none()));
                own.extend(replaced);
            }
        }
        seen.contains(id)
    }

    /// A cluster keeps the role of its restore through recoveries and rollbacks.
    pub(crate) fn role(&self, history: &History<'a>) -> Option<Role> {
        let earlier = history.predecessors().into_iter().filter_map(|id| self.get(id));
        let mut restored = earlier.filter(|other| other.has_volumes_of(history) && self.is_restored(other));
        (history.declared.or_else(|| restored.find_map(|other| other.declared)))
            .or_else(|| history.backups.iter().rev().find_map(|backup| backup.manifest.role))
    }

    fn is_restored(&self, history: &History<'a>) -> bool {
        !history
            .predecessors()
            .into_iter()
            .filter_map(|id| self.get(id))
            .any(|other| other.has_volumes_of(history))
    }

    /// The role of a restore says nothing about the forks that followed it.
    pub(crate) fn role_towards(&self, child: &History<'a>, parent: &str) -> Option<Role> {
        let is_later_fork = self.get(parent).is_some_and(|parent| child.has_volumes_of(parent));
        if is_later_fork { child.declared } else { self.role(child) }
    }

    /// Returns the IDs of the histories of which this one, or one from which it took its data, is a declared copy.
    pub(crate) fn originals_of(&self, history: &History<'a>) -> BTreeSet<&'a str> {
        let sources = history.ancestors().into_iter().filter(|ancestor| ancestor.revision > 0);
        let mut originals = BTreeSet::new();
        for copy in sources.filter_map(|source| self.get(&source.history)).chain([history]) {
            let earlier = copy.predecessors().into_iter();
            originals.extend(earlier.filter(|id| self.role_towards(copy, id) == Some(Role::Copy)));
        }
        originals
    }

    /// Returns whether `copy` is a declared copy of `other`, or of a cluster that `other` has succeeded.
    pub(crate) fn is_copy_of(&self, copy: &str, other: &str) -> bool {
        let Some((copy, other)) = self.get(copy).zip(self.get(other)) else { return false };
        let originals = &self.originals_of(copy) - &self.originals_of(other);
        originals.contains(other.id) || !originals.is_disjoint(&other.predecessors())
    }

    /// Returns the histories that `child` was declared to replace, whether or not they have lived on.
    pub(crate) fn replaced_by(&self, child: &History<'a>) -> Vec<&History<'a>> {
        let parents = self.parents(child).into_iter().map(|parent| parent.history.as_str());
        let replaced = parents.chain(child.distinct_from());
        let replaced = replaced.filter(|id| self.role_towards(child, id) == Some(Role::Replacement));
        replaced.filter_map(|id| self.get(id)).collect()
    }

    /// Returns the histories, other than copies, that had branched off from `parent` before `time`. Each comes with
    /// whether it is known to have taken over: by its declaration, or as a migration whose source wrote no more.
    pub(crate) fn forked_before(&self, parent: &str, time: Timestamp) -> Vec<(&History<'a>, bool)> {
        let last = self.get(parent).map_or(0, |parent| parent.summary().revision);
        let forks = self.iter().filter(|child| !self.is_copy_of(child.id, parent)).filter_map(|child| {
            let fork = self.parents(child).into_iter().find(|fork| fork.history == parent)?;
            let has_taken_over = self.role_towards(child, parent) == Some(Role::Replacement)
                || (fork.migrated && last <= fork.revision);
            (fork.fork_time().unwrap_or_else(|| child.extent().start_time) < time)
                .then_some((child, has_taken_over))
        });
        forks.collect()
    }
}
