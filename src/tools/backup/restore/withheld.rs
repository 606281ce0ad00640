//! Decides which withheld objects could change a restore: its history, its point or its access rules.
//!
//! The plan is made from what the store has served. Each withheld object is then judged by what the listing shows:
//!
//! | Object | It could change the restore if |
//! |---|---|
//! | Manifest | No later backup of its cluster is readable, and that cluster is the restored one, a successor or a rival |
//! | Chain header | The chain may have the target, or has recorded later access rules |
//! | Last segment of a chain | The plan replays that chain, so its base may be from a discarded branch |
//! | Declared role | The restore chooses the history, or a successor has other access rules |
//! | Snapshot, inferred histories | The store has objects that name no history |
//! | Snapshot or segment | The plan was made again without it (see [`super::served`]) |
//!
//! After a transient error, the restore fails and can be repeated. A denied or cold object needs
//! [`Risk::WithheldObjects`].

use kvorum_core::transfer::{Risk, TransferError};

use super::Selection;
use super::plan::{Plan, Target};
use crate::catalog::withheld::{Subject, Summary, Withheld};
use crate::catalog::{Backup, Catalog, Chain, Unreadable};
use crate::error::Result;
use crate::history::{Histories, History};

/// What a command does with its plan.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    Restore,
    /// It writes a backup to a file, so no archive can give it a later point.
    Fetch,
}

/// Returns the withheld objects that could change the plan or its access rules.
pub(crate) fn find<'a>(
    catalog: &'a Catalog,
    selection: &Selection,
    plan: &Plan,
    purpose: Purpose,
) -> Vec<&'a Withheld> {
    let histories = Histories::of(catalog);
    let Some(history) = histories.get(&plan.base.info.history) else { return Vec::new() };
    let decision = Decision { catalog, histories: &histories, history, selection, plan, purpose };
    let matters = |object: &&Withheld| plan.skipped.contains(&object.name()) || decision.depends_on(object);
    catalog.withheld.iter().filter(matters).collect()
}

/// Returns the risk of skipping these objects. Fails if one may be served again, or the plan cannot do without it.
pub(crate) fn assess(objects: &[&Withheld], plan: &Plan) -> Result<Option<(Risk, String)>> {
    let is_needed = |object: &&&Withheld| match &object.subject {
        Subject::Segment { chain, name } => *chain == plan.chain && plan.segments.contains(name),
        Subject::Snapshot { backup } => *backup == plan.base.info.name,
        _ => false,
    };
    if let Some(needed) = objects.iter().find(is_needed) {
        return Err(needed.error.clone());
    }
    let Some(found) = Summary::of(objects.iter().copied()) else { return Ok(None) };
    if found.first.is_transient() {
        return Err(found.refuse("the right point and its access rules are unknown"));
    }
    let cause = format!(
        "{}, which may show newer data, or that authentication, users or roles have changed ({:.700}). Make it readable",
        found.describe(),
        found.first.error.message
    );
    Ok(Some((Risk::WithheldObjects, cause)))
}

/// Corrects the error of a plan that could not be made. The listing alone shows that a named backup does not exist.
pub(super) fn explain(catalog: &Catalog, selection: &Selection, error: TransferError) -> TransferError {
    let is_named_unread = selection.backup.as_ref().is_some_and(|name| catalog.backup(name).is_err());
    if is_named_unread { error } else { catalog.explain(error) }
}

struct Decision<'a> {
    catalog: &'a Catalog,
    histories: &'a Histories<'a>,
    /// The plan's history, with all of its schedules.
    history: &'a History<'a>,
    selection: &'a Selection,
    plan: &'a Plan,
    purpose: Purpose,
}

impl Decision<'_> {
    fn depends_on(&self, object: &Withheld) -> bool {
        let base = &self.plan.base;
        match &object.subject {
            Subject::Manifest(entry) => self.depends_on_manifest(entry),
            Subject::Header(chain) => self.depends_on_chain(chain),
            Subject::Segment { chain, .. } => {
                *chain == self.plan.chain && !self.plan.segments.is_empty() && base.leaderships.is_some()
            }
            Subject::Declaration { history } => {
                self.histories.get(history).is_some_and(|declared| self.depends_on_role(declared))
            }
            Subject::Snapshot { backup } => {
                base.samples.is_none() && self.history.backups.iter().any(|own| own.info().name == *backup)
            }
            Subject::Assignments { .. } => self.catalog.may_change_inference(object),
        }
    }

    fn chooses_history(&self) -> bool {
        self.selection.backup.is_none() && self.selection.history.is_none()
    }

    /// A later backup of the same cluster has newer keys and rules, and repeats its ancestors and its role.
    fn depends_on_manifest(&self, entry: &Unreadable) -> bool {
        let Selection { backup, schedule, .. } = self.selection;
        let is_selectable = backup.is_none() && schedule.as_ref().is_none_or(|own| entry.may_be_of(own));
        let supersedes = |later: &&Backup| {
            let is_in_scope = !is_selectable || schedule.as_ref().is_none_or(|own| later.belongs_to(own));
            is_in_scope && later.is_good() && !entry.may_follow(later.time())
        };
        let may_be_rival = is_selectable && self.chooses_history();
        if entry.may_be_from(&self.history.timeline()) {
            // The branch that a rollback has left may have only withheld backups.
            let lacks_branch = self.history.distinct_from().iter().any(|id| self.histories.get(id).is_none());
            return (may_be_rival && lacks_branch) || !self.history.backups.iter().any(supersedes);
        }
        let owners = Vec::from_iter(self.histories.iter().filter(|other| entry.is_from(&other.timeline())));
        if owners.iter().any(|owner| owner.backups.iter().any(supersedes)) {
            return false;
        }
        let may_be_successor = if owners.is_empty() {
            entry.may_follow(self.history.extent().start_time)
        } else {
            owners.iter().any(|owner| self.is_followed_by(owner))
        };
        may_be_rival || may_be_successor
    }

    fn depends_on_chain(&self, chain: &Chain) -> bool {
        let Selection { backup, schedule, target, .. } = self.selection;
        let may_have_target = match *target {
            _ if self.purpose == Purpose::Fetch => false,
            Target::Latest if backup.is_some() => false,
            Target::Latest => {
                let own = self.history.of_schedule(schedule.as_deref()).unwrap_or_default().extent();
                let is_ahead = chain.last_revision() > self.plan.revision;
                chain.end_time() >= if is_ahead { own.start_time } else { own.end_time }
            }
            Target::Revision(revision) => self.chooses_history() && chain.covers(revision),
            Target::Time(time) => chain.end_time() >= time && chain.covers(self.plan.revision),
        };
        may_have_target || chain.auth.last().copied() > self.history.newest_auth()
    }

    /// The entries repeat a declaration, unless Kvorum 0.7 has changed it since.
    fn depends_on_role(&self, declared: &History<'_>) -> bool {
        if self.chooses_history() {
            return declared.predecessors().iter().any(|id| self.histories.get(id).is_some());
        }
        let has_other_rules = |other: &History<'_>| {
            self.is_followed_by(other) && other.newest_auth() != self.history.newest_auth()
        };
        self.is_followed_by(declared) && self.histories.iter().any(has_other_rules)
    }

    fn is_followed_by(&self, other: &History<'_>) -> bool {
        other.predecessors().contains(self.history.id)
    }
}
