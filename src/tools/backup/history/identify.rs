//! Decides which history a new backup belongs to.
//!
//! It extends a history in the store if the cluster has the same identity, has not gone back in revision, and its
//! leadership IDs agree. Without IDs, its samples must agree. Otherwise it starts a new history. An equal identity is
//! not enough: etcd has no random ID, and restored volumes bring theirs along.
//!
//! Samples with an unknown digest key cannot show that the contents agree. If all else fits, the backup starts a history
//! that replaces theirs. If theirs is saved again, it was another cluster's, and that revokes the replacement.

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;
use kvorum_client::{StandbyPhase, StandbyState};
use kvorum_core::transfer::Window;
use kvorum_proto::kvorumpb::RevisionTimes;

use super::{Histories, History};
use crate::catalog::{Backup, Catalog};
use crate::format::ancestry::{self, Ancestry, Leaderships};
use crate::format::entry::Verb;
use crate::format::label::Label;
use crate::format::layout::{Ancestor, Samples, Timeline, derive_id};
use crate::format::samples::{Match, Scan};
use crate::succession::{Claim, Place};

/// Keeps the lists in a manifest small. Older ancestors then count as unrelated.
pub(super) const RELATIVES_MAX: usize = 64;

/// Where a cluster's data came from.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum Origin {
    #[default]
    Empty,
    /// A restore from a store.
    Restored(Ancestor),
    /// A migration or a restore of a plain snapshot, which ended at this revision.
    Imported { revision: i64, cluster_id: Option<String>, is_promoted: bool },
    /// The cluster had this revision when it got its incarnation, after an upgrade or an offline restore.
    Older { revision: i64 },
}

impl Origin {
    pub(crate) fn of(import: Option<&StandbyState>, since_revision: i64) -> Origin {
        let Some(StandbyState { source, revision, phase }) =
            import.filter(|import| matches!(import.phase, StandbyPhase::Following | StandbyPhase::Promoted))
        else {
            return if since_revision > 1 {
                Origin::Older { revision: since_revision }
            } else {
                Origin::Empty
            };
        };
        match Label::parse(source) {
            Label { history: Some((history, seen_revision)), time, .. } => Origin::Restored(Ancestor {
                history,
                revision: *revision,
                seen_revision,
                seen_time: time,
                ..Default::default()
            }),
            _ => {
                let cluster_id = source.strip_prefix(kvorum_transfer::SOURCE_PREFIX).map(str::to_owned);
                Origin::Imported {
                    revision: *revision,
                    cluster_id,
                    is_promoted: *phase == StandbyPhase::Promoted,
                }
            }
        }
    }
}

/// The cluster of a new backup. Its revision was read after the catalog.
pub(crate) struct Source<'a> {
    pub timeline: &'a Timeline,
    pub revision: i64,
    pub origin: &'a Origin,
    pub leaderships: Option<&'a Leaderships>,
    pub times: &'a [RevisionTimes],
    pub away_at: Option<&'a str>,
    pub place: Option<&'a Place>,
    pub claim: Option<Claim>,
}

/// A history that the cluster may extend or continue, and the backup with which to compare it.
#[derive(Clone, Copy)]
pub(crate) struct Candidate<'a> {
    pub history: &'a History<'a>,
    pub backup: Option<&'a Backup>,
    /// The cluster may be this history's own.
    pub is_same: bool,
    /// The leadership IDs show that it is.
    pub is_proven: bool,
}

/// The place of a backup among the histories of a store.
#[derive(Debug, Default)]
pub(crate) struct Identity {
    pub history: String,
    pub continues: Vec<Ancestor>,
    pub distinct_from: Vec<String>,
    /// The history is new, and the cluster could not be compared with one that may be its own.
    pub digest_key_changed: bool,
}

/// A candidate whose samples do not differ.
struct Comparison<'a> {
    candidate: Candidate<'a>,
    found: Match,
    has_samples: bool,
    /// The snapshot has the last write of the candidate's backup.
    has_last: bool,
    /// The digests of all samples were compared.
    has_key: bool,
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
            let is_proven = is_same && self.ancestry(history) == Ancestry::Yes;
            (is_same || backup.is_some()).then_some(Candidate { history, backup, is_same, is_proven })
        };
        histories.iter().filter_map(candidate).collect()
    }

    /// Returns whether the identity, the revision and the leaderships allow the history to be the cluster's own.
    pub(crate) fn may_own(&self, history: &History<'_>) -> bool {
        history.timeline().may_equal(self.timeline)
            && history.summary().revision <= self.revision
            && self.ancestry(history) != Ancestry::No
            && !self.is_elsewhere(history)
    }

    fn ancestry(&self, history: &History<'_>) -> Ancestry {
        ancestry::of_history(self.leaderships, &history.ends())
    }

    fn has_other_site(&self, history: &History<'_>) -> bool {
        self.place.zip(history.place()).is_some_and(|(own, other)| own.has_other_site(&other))
    }

    /// A clone has its original's past. Only its site, its address and its new leader tell the two apart.
    fn is_elsewhere(&self, history: &History<'_>) -> bool {
        if self.has_other_site(history) {
            return true;
        }
        let Some(own) = self.leaderships else { return false };
        let mut manifests = history.backups.iter().map(|backup| &backup.manifest);
        if self.away_at.is_none() {
            let has_branched = manifests.clone().any(|manifest| {
                manifest.away_at.is_some()
                    || manifest
                        .continues
                        .iter()
                        .any(|fork| fork.cloned && manifest.distinct_from.contains(&fork.history))
            });
            let first = manifests.next().filter(|_| has_branched);
            return first
                .and_then(|first| first.leaderships.as_ref())
                .is_some_and(|stored| !own.had_leader_of(stored));
        }
        let has_own_leader =
            history.ends().iter().flat_map(|end| &end.leaderships).any(|stored| stored.had_leader_of(own));
        !has_own_leader && manifests.all(|manifest| manifest.away_at.as_deref() != self.away_at)
    }

    /// Returns a time up to which the cluster had written nothing after `revision`, if it knows one.
    pub(crate) fn unchanged_until(&self, revision: i64) -> Option<Timestamp> {
        if self.revision == revision {
            return Some(Timestamp::MAX);
        }
        let has_next = |row: &&RevisionTimes| {
            row.revisions.is_some_and(|range| (range.first..=range.last).contains(&(revision + 1)))
        };
        Timestamp::from_millisecond(self.times.iter().find(has_next)?.earliest_unix_millis).ok()
    }

    /// Describes a fork that no restore has recorded. It may be much older than this backup.
    fn find_fork(&self, history: &History<'_>, revision: i64, now: Timestamp) -> Ancestor {
        let reached = history
            .points()
            .filter(|(stored, _)| *stored <= revision)
            .min_by_key(|&(stored, time)| (-stored, time));
        let until = self.unchanged_until(revision).or(reached.map(|(_, time)| time)).unwrap_or_default();
        let migrated = matches!(self.origin, Origin::Imported { cluster_id: Some(_), is_promoted: true, .. })
            && !history.timeline().may_equal(self.timeline);
        Ancestor { equal_until: Some(until.min(now)), migrated, ..ancestor(history, revision, now) }
    }

    /// `samples` has those of each candidate by history ID, as far as they are known.
    pub(crate) fn identify(
        &self,
        catalog: &Catalog,
        histories: &Histories<'_>,
        scan: &Scan,
        samples: &BTreeMap<String, Samples>,
        now: Timestamp,
    ) -> Identity {
        let none = Samples::default();
        let compare = |candidate| {
            let Candidate { history, is_proven, .. } = candidate;
            let samples = samples.get(history.id).unwrap_or(&none);
            let found = if is_proven { Match::UpTo(i64::MAX) } else { scan.compare(samples) };
            let has_samples = !samples.records.is_empty();
            (found != Match::Differs).then(|| Comparison {
                candidate,
                found,
                has_samples,
                has_last: scan.has_last_of(samples),
                has_key: samples.records.iter().all(|sample| scan.has_key_of(sample)),
            })
        };
        let comparisons: Vec<_> = self.candidates(histories).into_iter().filter_map(compare).collect();
        let own = self.choose_own(&comparisons, scan);
        let history = own.map_or_else(|| self.unused_id(catalog, histories), |own| own.id.to_owned());

        // A cluster that has left a history does not continue it by repeating its last write.
        let left = own.map(History::distinct_from).unwrap_or_default();
        let related = comparisons
            .iter()
            .filter(|other| !(other.candidate.is_same && left.contains(other.candidate.history.id)));
        let mut direct: Vec<_> = related.filter_map(|other| self.as_ancestor(other, now)).collect();
        if let Origin::Restored(ancestor) = self.origin {
            direct.insert(0, ancestor.clone());
        }
        if let Some(etcd) = self.find_converted(&comparisons) {
            direct.retain(|fork| fork.history != etcd.id);
            direct.push(Ancestor { migrated: true, ..self.find_fork(etcd, etcd.summary().revision, now) });
        }
        if own.is_none() {
            let cloned = histories.iter().filter(|other| {
                (self.away_at.is_some() || self.has_other_site(other))
                    && other.timeline() == *self.timeline
                    && self.ancestry(other) == Ancestry::Yes
            });
            direct.extend(cloned.map(|other| Ancestor {
                cloned: true,
                ..self.find_fork(other, other.summary().revision, now)
            }));
        }
        let unproven =
            comparisons.iter().filter(|other| own.is_none() && other.candidate.is_same && !other.has_key);
        let digest_key_changed = unproven.clone().next().is_some();
        let probable = unproven.filter(|other| self.fits(other, scan));
        direct.extend(probable.map(|other| ancestor(other.candidate.history, 0, now)));
        let recovered = match own {
            Some(own) => histories.recovered_by(own),
            None => histories.ended_by_recovery(self.timeline, Timestamp::MAX),
        };
        direct.extend(recovered.map(|parent| ancestor(parent, 0, now)));
        let parents = direct.iter().filter_map(|ancestor| histories.get(&ancestor.history));
        let indirect: Vec<_> = parents.flat_map(History::ancestors).cloned().collect();
        // What was recorded at the fork comes first, because a later look would excuse an ancestor that lived on.
        let all = own.into_iter().flat_map(History::ancestors).cloned().chain(direct).chain(indirect);
        let mut seen = BTreeSet::from([history.clone()]);
        let continues =
            all.filter(|ancestor| seen.insert(ancestor.history.clone())).take(RELATIVES_MAX).collect();

        let distinct_from: Vec<_> = match own {
            Some(own) => own.distinct_from().into_iter().collect(),
            None => histories
                .iter()
                .filter(|other| other.timeline().may_equal(self.timeline))
                .map(|other| other.id)
                .collect(),
        };
        let distinct_from = distinct_from.into_iter().take(RELATIVES_MAX).map(str::to_owned).collect();
        Identity { history, continues, distinct_from, digest_key_changed }
    }

    /// Returns the history of the etcd whose data directory the cluster has converted. It keeps that cluster ID.
    fn find_converted<'a>(&self, comparisons: &[Comparison<'a>]) -> Option<&'a History<'a>> {
        let Origin::Older { revision } = *self.origin else { return None };
        let is_source = |other: &&Comparison<'a>| {
            let timeline = other.candidate.history.timeline();
            timeline.epoch.is_empty()
                && timeline.cluster_id == self.timeline.cluster_id
                && other.candidate.history.summary().revision <= revision
        };
        let rank = |other: &&Comparison<'a>| (other.found, other.candidate.history.summary().revision);
        Some(comparisons.iter().filter(is_source).max_by_key(rank)?.candidate.history)
    }

    fn choose_own<'a>(&self, comparisons: &[Comparison<'a>], scan: &Scan) -> Option<&'a History<'a>> {
        let possible: Vec<_> =
            comparisons.iter().filter(|other| other.has_key && self.fits(other, scan)).collect();
        // Two forks share their oldest records, so only a later one can lead back to the history that came first.
        // A write that the fork has repeated does not.
        let is_replaced = |first: &Comparison<'_>| {
            possible.iter().any(|later| {
                let history = later.candidate.history;
                history.distinct_from().contains(first.candidate.history.id)
                    && first.found <= Match::UpTo(history.extent().start_revision).max(later.found)
            })
        };
        let best = possible.iter().filter(|other| !is_replaced(other));
        let best = best.max_by_key(|other| (other.found, other.candidate.history.summary().revision));
        best.map(|best| best.candidate.history)
    }

    /// A bump beyond the history shows a restore that kept the cluster ID.
    fn fits(&self, comparison: &Comparison<'_>, scan: &Scan) -> bool {
        let Candidate { history, is_same, .. } = comparison.candidate;
        is_same && scan.bump_revision <= history.summary().revision && self.is_convinced_by(comparison)
    }

    /// An equal incarnation is enough. Without one, a sample must agree if the history has any.
    fn is_convinced_by(&self, comparison: &Comparison<'_>) -> bool {
        let (history, own) = (comparison.candidate.history, &self.timeline.incarnation);
        let needed = match self.origin {
            _ if !own.is_empty() && history.timeline().incarnation == *own => Match::Unknown,
            // It got its incarnation while it was empty, so it was not upgraded with this data.
            Origin::Empty if !own.is_empty() && history.summary().revision > 1 => Match::UpTo(0),
            _ if comparison.has_samples => Match::SameKey,
            _ => Match::Unknown,
        };
        comparison.found >= needed
    }

    fn as_ancestor(&self, comparison: &Comparison<'_>, now: Timestamp) -> Option<Ancestor> {
        let Candidate { history, backup, is_same, .. } = comparison.candidate;
        let saved = backup?.info().revision;
        let revision = match self.origin {
            // A wrong clock can split the objects of Kvorum 0.2 into two histories.
            _ if is_same => (comparison.found >= Match::UpTo(history.summary().revision)).then_some(saved)?,
            // The cluster has gone back to older volumes, which may not have been intended.
            _ if !self.timeline.incarnation.is_empty()
                && history.timeline().incarnation == self.timeline.incarnation =>
            {
                return None;
            }
            Origin::Imported { revision, cluster_id, .. } => {
                let is_source = cluster_id.as_ref() == Some(&history.timeline().cluster_id);
                (comparison.has_last || is_source).then_some(*revision)?
            }
            Origin::Older { .. } => comparison.has_last.then_some(saved)?,
            Origin::Empty | Origin::Restored(_) => return None,
        };
        Some(if is_same { ancestor(history, revision, now) } else { self.find_fork(history, revision, now) })
    }

    /// Concurrent first backups of a cluster get the same ID.
    fn unused_id(&self, catalog: &Catalog, histories: &Histories<'_>) -> String {
        let Timeline { cluster_id, epoch, incarnation } = self.timeline;
        let ancestors =
            histories.iter().flat_map(History::ancestors).map(|ancestor| ancestor.history.as_str());
        let ended = catalog
            .entries
            .iter()
            .filter(|entry| entry.verb == Verb::Ends)
            .map(|entry| entry.history.as_str());
        let used: BTreeSet<&str> =
            histories.iter().map(|history| history.id).chain(ancestors).chain(ended).collect();
        // An unreadable backup may be from an earlier cluster with the same identity.
        let unreadable = catalog.unread_backups().next().filter(|_| incarnation.is_empty());
        let salt = unreadable.map_or("", |entry| &entry.name);
        let mut id = derive_id(&[cluster_id, epoch, incarnation, salt]);
        while used.contains(id.as_str()) {
            id = derive_id(&[&id]);
        }
        id
    }
}

fn ancestor(history: &History<'_>, revision: i64, fork_time: Timestamp) -> Ancestor {
    let Window { end_revision, end_time, .. } = history.extent();
    let seen_time = Some(fork_time.max(end_time));
    Ancestor {
        history: history.id.to_owned(),
        revision,
        seen_revision: end_revision,
        seen_time,
        ..Default::default()
    }
}
