//! Decides which history a new backup belongs to.
//!
//! It extends a history in the store if the cluster has the same identity, has not gone back in revision, and no
//! sample differs. Otherwise it starts a new history. An equal identity is not enough: etcd has no random ID, and
//! restored volumes bring theirs along.

use std::collections::{BTreeMap, BTreeSet};

use kvorum_client::{StandbyPhase, StandbyState};

use super::samples::{Match, Scan};
use super::{Histories, History};
use crate::catalog::{Backup, Catalog};
use crate::layout::{Ancestor, Sample, Timeline, derive_id};

/// Keeps a manifest small. Older ancestors then count as unrelated.
const ANCESTORS_MAX: usize = 64;

/// Where a cluster's data came from.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum Origin {
    #[default]
    Empty,
    /// A restore from a store.
    Restored(Ancestor),
    /// A migration or a restore of a plain snapshot, which ended at this revision.
    Imported { revision: i64, cluster_id: Option<String> },
    /// The cluster had this revision when it got its incarnation, after an upgrade or an offline restore.
    Older { revision: i64 },
}

impl Origin {
    pub(crate) fn of(import: Option<&StandbyState>, since_revision: i64) -> Origin {
        let Some(StandbyState { source, revision, .. }) =
            import.filter(|import| matches!(import.phase, StandbyPhase::Following | StandbyPhase::Promoted))
        else {
            return if since_revision > 1 {
                Origin::Older { revision: since_revision }
            } else {
                Origin::Empty
            };
        };
        match parse_source(source) {
            (_, Some((history, seen_revision))) => {
                Origin::Restored(Ancestor { history: history.to_owned(), revision: *revision, seen_revision })
            }
            _ => {
                let cluster_id = source.strip_prefix(crate::migrate::SOURCE_PREFIX).map(str::to_owned);
                Origin::Imported { revision: *revision, cluster_id }
            }
        }
    }
}

/// Returns the `source` of a restore. The cluster keeps it as replicated state, and so knows what it continues.
pub(crate) fn format_source(restore_id: &str, history: &str, seen_revision: i64) -> String {
    format!("{restore_id} of history {history} up to {seen_revision}")
}

/// Returns the arguments of [`format_source`], or the whole source if it has another form.
pub(crate) fn parse_source(source: &str) -> (&str, Option<(&str, i64)>) {
    let parse = || {
        let (restore_id, rest) = source.split_once(" of history ")?;
        let (history, seen_revision) = rest.split_once(" up to ")?;
        Some((restore_id, Some((history, seen_revision.parse().ok()?))))
    };
    parse().unwrap_or((source, None))
}

/// The cluster of a new backup. Its revision was read after the catalog.
pub(crate) struct Source<'a> {
    pub timeline: &'a Timeline,
    pub revision: i64,
    pub origin: &'a Origin,
}

/// A history that the cluster may extend or continue, and the backup with which to compare it.
pub(crate) struct Candidate<'a> {
    pub history: &'a History<'a>,
    pub backup: Option<&'a Backup>,
    /// The cluster may be this history's own.
    pub is_same: bool,
}

impl Source<'_> {
    pub(crate) fn candidates<'a>(&self, histories: &'a Histories<'a>) -> Vec<Candidate<'a>> {
        let origin_revision = match self.origin {
            Origin::Imported { revision, .. } | Origin::Older { revision } => *revision,
            Origin::Empty | Origin::Restored(_) => 0,
        };
        let candidate = |history: &'a History<'a>| {
            let is_same = self.may_own(history);
            let limit = if is_same { self.revision } else { origin_revision };
            let good = history.backups.iter().filter(|backup| backup.is_good());
            let backup = good.rev().find(|backup| backup.manifest.min_revision <= limit).copied();
            (is_same || backup.is_some()).then_some(Candidate { history, backup, is_same })
        };
        histories.iter().filter_map(candidate).collect()
    }

    /// Returns whether the identity and the revision allow the history to be the cluster's own.
    pub(crate) fn may_own(&self, history: &History<'_>) -> bool {
        history.timeline().may_equal(self.timeline) && history.summary().revision <= self.revision
    }

    /// Returns the ID of the backup's history and what that continues. `samples` has those of each candidate
    /// by history ID, as far as they are known.
    pub(crate) fn identify(
        &self,
        catalog: &Catalog,
        histories: &Histories<'_>,
        scan: &Scan,
        samples: &BTreeMap<String, Vec<Sample>>,
    ) -> (String, Vec<Ancestor>) {
        let compare = |candidate: &Candidate<'_>| {
            let samples = samples.get(candidate.history.id);
            samples.map_or(Match::Unknown, |samples| scan.compare(samples))
        };
        let candidates = self.candidates(histories);
        let matches = candidates.iter().map(|candidate| (candidate, compare(candidate)));
        let matches: Vec<_> = matches.filter(|(_, found)| *found != Match::Differs).collect();
        let own =
            matches.iter().filter(|(candidate, found)| candidate.is_same && self.accepts(candidate, *found));
        let own = own.max_by_key(|(candidate, found)| (*found, candidate.history.summary().revision));
        let own = own.map(|(candidate, _)| candidate.history);

        let mut ancestors: Vec<Ancestor> = Vec::new();
        if let Origin::Restored(ancestor) = self.origin {
            ancestors.push(ancestor.clone());
        }
        let others =
            matches.iter().filter(|(candidate, _)| own.is_none_or(|own| own.id != candidate.history.id));
        ancestors.extend(others.filter_map(|(candidate, found)| self.as_ancestor(candidate, *found)));
        let parents: Vec<_> =
            ancestors.iter().filter_map(|ancestor| histories.get(&ancestor.history)).collect();
        ancestors.extend(own.into_iter().chain(parents).flat_map(History::ancestors).cloned());

        let id = own.map_or_else(|| self.unused_id(catalog, histories), |history| history.id.to_owned());
        let mut seen = BTreeSet::from([id.clone()]);
        ancestors.retain(|ancestor| seen.insert(ancestor.history.clone()));
        ancestors.truncate(ANCESTORS_MAX);
        (id, ancestors)
    }

    /// Without an agreeing sample, a cluster does not claim a history that began after its own incarnation did.
    fn accepts(&self, candidate: &Candidate<'_>, found: Match) -> bool {
        let start_revision = candidate.history.extent().start_revision;
        found > Match::Unknown
            || candidate.history.timeline().incarnation == self.timeline.incarnation
            || self.timeline.incarnation.is_empty()
            || start_revision == 1
            || matches!(self.origin, Origin::Older { revision } if start_revision <= *revision)
    }

    fn as_ancestor(&self, candidate: &Candidate<'_>, found: Match) -> Option<Ancestor> {
        let Candidate { history, backup, is_same } = candidate;
        let (saved, is_proven) = ((*backup)?.info().revision, found > Match::Unknown);
        let revision = match self.origin {
            // A wrong clock can split the objects of Kvorum 0.2 into two histories.
            _ if *is_same => Some(saved).filter(|saved| found >= Match::UpTo(*saved))?,
            Origin::Imported { revision, cluster_id } => {
                let is_source = cluster_id.as_ref() == Some(&history.timeline().cluster_id);
                (is_proven || is_source).then_some(*revision)?
            }
            // The revision may include a bump.
            Origin::Older { .. } => is_proven.then_some(saved)?,
            Origin::Empty | Origin::Restored(_) => return None,
        };
        Some(Ancestor { history: history.id.to_owned(), revision, seen_revision: revision })
    }

    /// Concurrent first backups of a cluster get the same ID.
    fn unused_id(&self, catalog: &Catalog, histories: &Histories<'_>) -> String {
        let Timeline { cluster_id, epoch, incarnation } = self.timeline;
        let ancestors =
            histories.iter().flat_map(History::ancestors).map(|ancestor| ancestor.history.as_str());
        let used: BTreeSet<&str> = histories.iter().map(|history| history.id).chain(ancestors).collect();
        // An unreadable backup may be from an earlier cluster with the same identity.
        let unreadable = catalog.unreadable.first().filter(|_| incarnation.is_empty());
        let salt = unreadable.map_or("", |entry| &entry.name);
        let mut id = derive_id(&[cluster_id, epoch, incarnation, salt]);
        while used.contains(id.as_str()) {
            id = derive_id(&[&id]);
        }
        id
    }
}
