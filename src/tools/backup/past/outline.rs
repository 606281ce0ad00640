//! Describes the histories of a store, so that a client without access to it can find those of its cluster.

use std::collections::BTreeSet;

use jiff::Timestamp;
use kvorum_client::Client;
use kvorum_core::transfer::Window;
use kvorum_transfer::feed::Position;
use serde::{Deserialize, Serialize};

use super::Reader;
use crate::error::Result;
use crate::format::ancestry::{self, Ancestry, End, Leaderships, ancestry};
use crate::format::jumps::Jump;
use crate::format::layout::{Ancestor, Timeline};
use crate::history::identify::Origin;
use crate::history::{Histories, History};
use crate::member::Member;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Inventory {
    pub histories: Vec<Outline>,
    /// The error of a document that cannot be read, if there is one.
    pub problem: Option<String>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Outline {
    pub id: String,
    timeline: Timeline,
    /// The highest revision in the store, and the last time at which the history stored anything.
    pub last_revision: i64,
    pub last_time: Timestamp,
    /// Each history from which it took its data, with the last revision that both have in common.
    pub ancestors: Vec<(String, i64)>,
    /// The earlier histories with the same identity that it was found not to be.
    pub distinct_from: Vec<String>,
    /// The revision and time of each usable backup, oldest first.
    pub backups: Vec<(i64, Timestamp)>,
    pub windows: Vec<Window>,
    /// What its backups have recorded.
    pub jumps: BTreeSet<Jump>,
    ends: Vec<End>,
    forks: Vec<Ancestor>,
    away_at: Option<String>,
}

/// What a running cluster says about itself.
pub struct ClusterIdentity {
    member: Member,
    /// The history and the revision that it was restored from.
    pub restored_from: Option<(String, i64)>,
}

impl ClusterIdentity {
    /// `position` must have been read after the inventory, so that the store cannot be ahead of it.
    pub async fn read(client: &Client, position: Position) -> Result<Self> {
        let member = Member::probe_at(client.clone(), position).await?;
        let restored_from = match &member.origin {
            Origin::Restored(ancestor) => Some((ancestor.history.clone(), ancestor.revision)),
            _ => None,
        };
        Ok(Self { member, restored_from })
    }

    /// Returns whether the identity, the revision and the leaderships allow the history to be the cluster's own.
    pub fn may_own(&self, history: &Outline) -> bool {
        let Member { timeline, position, leaderships, .. } = &self.member;
        history.timeline.may_equal(timeline)
            && history.last_revision <= position.revision
            && ancestry::of_history(leaderships.as_ref(), &history.ends) != Ancestry::No
    }

    /// Returns whether a revision of a history is in the cluster's past. With a `time` that the history has mapped to
    /// this revision, it also checks that the two had not forked by then.
    pub fn ancestry(
        &self,
        all: &[Outline],
        history: &Outline,
        revision: i64,
        time: Option<Timestamp>,
    ) -> Ancestry {
        if time.is_some_and(|time| self.is_after_fork(all, history, revision, time)) {
            return Ancestry::No;
        }
        // No leadership writes revision 1, which is the empty store.
        if revision == 1
            && self.may_own(history)
            && self.member.leaderships.is_some()
            && history.ends.iter().all(|end| end.revision == 1 || end.leaderships.is_some())
        {
            return Ancestry::Yes;
        }
        let own = self.member.leaderships.as_ref();
        // An import gives the cluster new leaderships, so those of the point that it imported stand in for them.
        let table = match self.find_fork(all, history).filter(|_| {
            history.timeline.incarnation != self.member.timeline.incarnation && !self.may_own(history)
        }) {
            Some(fork) if fork.revision == 0 => own,
            Some(fork) if revision > fork.revision => return Ancestry::No,
            Some(fork) => history
                .ends
                .iter()
                .find(|end| end.revision >= fork.revision)
                .and_then(|end| end.leaderships.as_ref()),
            None => own,
        };
        // Any object that reaches the revision may be read, so all must agree.
        let ends = history.ends.iter().filter(|end| end.revision >= revision);
        let answers = ends.map(|end| ancestry(table, end.leaderships.as_ref(), revision));
        let worse = |a, b| if a == Ancestry::No || b == Ancestry::Yes { a } else { b };
        answers.reduce(worse).unwrap_or(Ancestry::Unknown)
    }

    /// Returns the last revision that the history has in common with the cluster, if IDs or a recorded fork show it.
    pub fn shared_revision(&self, all: &[Outline], history: &Outline) -> Option<i64> {
        let shared = self.member.leaderships.as_ref().and_then(|own| history.shared_revision(own));
        shared.or_else(|| {
            self.find_fork(all, history).map(|fork| fork.revision).filter(|revision| *revision > 0)
        })
    }

    /// An idle ancestor maps all later times to the last common revision.
    fn is_after_fork(&self, all: &[Outline], history: &Outline, revision: i64, time: Timestamp) -> bool {
        let is_own = self.may_own(history) && history.away_at == self.member.away_at;
        if is_own || self.shared_revision(all, history).is_none_or(|shared| revision < shared) {
            return false;
        }
        let recorded = self.find_fork(all, history).and_then(|fork| fork.fork_time());
        // A recovery has stopped the old members, so whatever they stored came before it.
        let is_recovered = !history.timeline.incarnation.is_empty()
            && history.timeline.incarnation == self.member.timeline.incarnation
            && history.timeline.epoch != self.member.timeline.epoch;
        let first_write = self.member.first_known_write_after(revision).unwrap_or(Timestamp::MAX);
        let until = self
            .member
            .as_source()
            .unchanged_until(revision)
            .or(recorded)
            .or(is_recovered.then_some(history.last_time));
        until.is_none_or(|until| time > until.min(first_write))
    }

    /// Returns where the cluster's past left a history. A recovery or a rollback records no revision, so if an ancestor
    /// began with one, that ancestor's leaderships show it.
    fn find_fork(&self, all: &[Outline], history: &Outline) -> Option<Ancestor> {
        let forks = self.list_recorded_forks(all);
        let recorded = forks.iter().find(|fork| fork.history == history.id).cloned();
        if recorded.as_ref().is_some_and(|fork| fork.revision > 0) {
            return recorded;
        }
        let shared_through = |fork: &Ancestor| {
            let ancestor = all.iter().find(|ancestor| ancestor.id == fork.history)?;
            let tables = ancestor.ends.iter().flat_map(|end| &end.leaderships);
            Some(tables.filter_map(|table| history.shared_revision(table)).max()?.min(fork.revision))
        };
        match forks.iter().filter(|fork| fork.revision > 0).filter_map(shared_through).max() {
            Some(revision) => Some(Ancestor { history: history.id.clone(), revision, ..Default::default() }),
            None => recorded,
        }
    }

    /// Follows the recorded forks back from the cluster, the nearest first.
    fn list_recorded_forks(&self, all: &[Outline]) -> Vec<Ancestor> {
        let mut forks = match &self.member.origin {
            Origin::Restored(ancestor) => vec![ancestor.clone()],
            _ => Vec::new(),
        };
        forks.extend(all.iter().filter(|own| self.may_own(own)).flat_map(|own| own.forks.clone()));
        let mut next = 0;
        while let Some(fork) = forks.get(next).cloned() {
            next += 1;
            for older in
                all.iter().filter(|parent| parent.id == fork.history).flat_map(|parent| parent.forks.clone())
            {
                if forks.iter().all(|known| known.history != older.history) {
                    forks.push(Ancestor { revision: older.revision.min(fork.revision), ..older });
                }
            }
        }
        forks
    }
}

impl Outline {
    /// Returns the last revision that it has in common with a table.
    fn shared_revision(&self, table: &Leaderships) -> Option<i64> {
        let stored = self.ends.iter().flat_map(|end| &end.leaderships);
        stored.filter_map(|stored| table.shared_revision(stored)).max()
    }
}

impl Reader {
    pub fn inventory(&self) -> Inventory {
        let outline = |whole: &History<'_>| {
            let (history, extent) = (self.history(whole.id).ok()?, whole.extent());
            let ancestors = whole.ancestors().into_iter();
            let backups = history.backups.iter().filter(|backup| backup.is_good());
            let windows = history.spans().into_iter().filter_map(|span| history.window(span));
            Some(Outline {
                id: whole.id.to_owned(),
                timeline: whole.timeline(),
                jumps: whole.backups.iter().flat_map(|backup| &backup.manifest.jumps).copied().collect(),
                ends: whole.ends(),
                forks: whole.ancestors().into_iter().cloned().collect(),
                away_at: whole.backups.last().and_then(|last| last.manifest.away_at.clone()),
                last_revision: extent.end_revision,
                last_time: extent.end_time,
                ancestors: ancestors.map(|ancestor| (ancestor.history.clone(), ancestor.revision)).collect(),
                distinct_from: whole.distinct_from().into_iter().map(str::to_owned).collect(),
                backups: backups.map(|backup| (backup.info().revision, backup.info().time)).collect(),
                windows: windows.map(|(window, _)| window).collect(),
            })
        };
        let withheld = self.catalog.withheld.iter().map(|object| &object.error);
        Inventory {
            histories: Histories::of(&self.catalog).iter().filter_map(outline).collect(),
            problem: withheld.chain(self.catalog.errors()).next().map(ToString::to_string),
        }
    }
}
