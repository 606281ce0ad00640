//! Classifies the members of a cluster without a quorum.
//!
//! A member is lost only on evidence: its volume or node is gone, it reports damage, or the user says so. A member that
//! does not respond may be partitioned from the operator alone, so it counts as one that may return.

use std::collections::{BTreeMap, BTreeSet};

use jiff::{SignedDuration, Timestamp};
use kvorum_api::RecordedMembership;
use kvorum_core::recovery::{self, Epoch, LogId, Position, Survivor};
use kvorum_core::types::{LogIndex, Term};

use super::super::safety::quorum;
use super::record::{has_epoch_changed, is_managed, may_not_sync};
use crate::advice::Advice;
use crate::assess::{VolumeRole, assess};
use crate::effective::EffectiveSpec;
use crate::names::MemberName;
use crate::observed::{DataFault, Member, Observed, PodState, Response, VolumeAnnotations};

/// Returns how long after the detection window the operator waits for members that do not respond. A member verifies
/// all of its data before it reports its position.
pub(super) fn response_timeout(observed: &Observed) -> SignedDuration {
    SignedDuration::from_secs(30).saturating_add(observed.read_time())
}

/// What is known of a member.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Fate<'a> {
    /// It runs, or would with a later release. Contains its position if it reported one.
    Running(Option<&'a Position>),
    /// It runs in inspect-only mode.
    Held(&'a Position),
    /// Its volume is missing, empty, replaced or unreadable.
    Lost,
    /// Its volume is retired.
    Retired,
    /// Its log is readable only up to this position.
    Damaged(&'a Position),
    /// Its volume is bound to a node that is gone.
    NodeGone,
    /// `spec.recovery.treatAsLost` lists it.
    TreatedAsLost,
    /// It has a volume, and its Pod is starting.
    Starting,
    /// It does not respond.
    Unknown,
}

impl Fate<'_> {
    /// Returns whether the member will never vote again.
    pub(super) fn is_lost(&self) -> bool {
        match self {
            Fate::Lost | Fate::Retired | Fate::Damaged(_) | Fate::NodeGone | Fate::TreatedAsLost => true,
            Fate::Running(_) | Fate::Held(_) | Fate::Starting | Fate::Unknown => false,
        }
    }

    /// Returns whether the readable part of its log can be the source.
    fn is_salvageable(&self) -> bool {
        matches!(self, Fate::Damaged(position) if position.salvageable)
    }
}

/// A member of the last known membership.
#[derive(Clone, Debug)]
pub(super) struct Classified<'a> {
    /// `None` for an unmanaged member.
    pub(super) name: Option<MemberName>,
    pub(super) display_name: String,
    /// In hexadecimal, or empty if it is unknown.
    pub(super) id: String,
    pub(super) votes: bool,
    pub(super) fate: Fate<'a>,
}

/// The last known membership, voters first.
#[derive(Clone, Debug)]
pub(super) struct Members<'a> {
    pub(super) all: Vec<Classified<'a>>,
    /// The membership that the status recorded while there was a quorum.
    recorded: Option<&'a RecordedMembership>,
    /// `spec.recovery.source`.
    requested_source: Option<String>,
    /// The volumes are or may be copies, so they must not form a quorum.
    is_copy: bool,
}

/// A member's name if the operator manages it, its display name, its ID, and whether it votes.
type Remembered = (Option<MemberName>, String, String, bool);

impl<'a> Members<'a> {
    /// Takes the membership from the status, or from the PVCs if the status has none or one of an older epoch. If the
    /// latest epoch has no intact volume, it falls back to the volumes of the previous epoch.
    pub(super) fn of(effective: &EffectiveSpec, observed: &'a Observed) -> Self {
        let members = |remembered, recorded| Members {
            all: classified(effective, observed, remembered),
            recorded,
            requested_source: effective.spec.recovery.source.clone(),
            is_copy: observed.copy_origin().is_some()
                || observed.adoption_obstacle().is_some_and(|obstacle| obstacle.doubts_volumes()),
        };
        if has_epoch_changed(observed) {
            let later = annotated_members(observed, BTreeSet::new(), VolumeRole::is_in_use);
            if !later.is_empty() {
                return members(later, None);
            }
        }
        let recorded = observed.memory().recovery.and_then(|status| status.membership.as_ref());
        let last = match recorded {
            Some(recorded) => recorded_members(recorded, observed),
            None => annotated_members(observed, last_voters(observed), VolumeRole::is_in_use),
        };
        let last = members(last, recorded);
        let is_named = |member: &Classified<'_>| {
            member.fate.is_salvageable() && last.requested_source.as_ref() == Some(&member.display_name)
        };
        if !last.all_lost() || last.all.iter().any(is_named) {
            return last;
        }
        let earlier = annotated_members(observed, BTreeSet::new(), |role| role == VolumeRole::EarlierEpoch);
        let earlier = members(earlier, None);
        let is_better = !earlier.all_lost() || (last.nothing_left() && !earlier.nothing_left());
        if is_better && !earlier.all.is_empty() { earlier } else { last }
    }

    pub(super) fn voters(&self) -> impl Iterator<Item = &Classified<'a>> {
        self.all.iter().filter(|member| member.votes)
    }

    fn count(&self, wanted: impl Fn(&Fate<'a>) -> bool) -> usize {
        self.voters().filter(|voter| wanted(&voter.fate)).count()
    }

    /// Returns whether the voters that are not lost are a quorum.
    pub(super) fn quorum_may_return(&self) -> bool {
        let lost = self.count(Fate::is_lost);
        self.voters().count() - lost >= quorum(self.voters().count())
    }

    /// Returns whether the voters that respond or are starting are a quorum.
    pub(super) fn quorum_is_present(&self) -> bool {
        let present = self.count(|fate| matches!(fate, Fate::Running(_) | Fate::Held(_) | Fate::Starting));
        present >= quorum(self.voters().count())
    }

    /// Returns whether no intact volume is left.
    pub(super) fn all_lost(&self) -> bool {
        !self.all.is_empty() && self.all.iter().all(|member| member.fate.is_lost())
    }

    /// Returns whether not even a partly readable volume is left.
    pub(super) fn nothing_left(&self) -> bool {
        self.all_lost() && !self.all.iter().any(|member| member.fate.is_salvageable())
    }

    pub(super) fn lost(&self) -> Vec<String> {
        self.voters().filter(|voter| voter.fate.is_lost()).map(|member| member.display_name.clone()).collect()
    }

    /// Returns the voters that have neither responded nor been lost.
    pub(super) fn unknown(&self) -> Vec<String> {
        let unknown = |member: &&Classified<'_>| matches!(member.fate, Fate::Unknown | Fate::Starting);
        self.voters().filter(unknown).map(|member| member.display_name.clone()).collect()
    }

    /// Asks for the unknown voters. `cause` is empty, or the platform's explanation in parentheses.
    pub(super) fn ask_for_unknown(&self, observed: &Observed, cause: String) -> Advice {
        let unknown = self.voters().filter(|voter| voter.fate == Fate::Unknown);
        let nodes =
            unknown.filter_map(|voter| observed.stopped_node_of(observed.volume(voter.name.as_ref()?)?));
        let nodes = Vec::from_iter(BTreeSet::from_iter(nodes)).join(", ");
        let cause = match nodes.is_empty() {
            true => cause,
            false => format!(" (out of service: {nodes}), or delete a Node whose disk is lost"),
        };
        Advice::ReturnMembers { members: self.unknown(), cause }
    }

    /// Returns whether all remaining volumes predate the latest epoch. Restarting them would silently undo that
    /// epoch.
    pub(super) fn are_of_earlier_epoch(&self, observed: &Observed) -> bool {
        let remaining = self.all.iter().filter(|member| !member.fate.is_lost());
        let names = remaining.filter_map(|member| member.name.as_ref());
        let mut annotated = names.filter(|name| observed.member(name).annotations().is_some()).peekable();
        annotated.peek().is_some()
            && annotated.all(|name| assess(observed).role(name) == Some(VolumeRole::EarlierEpoch))
    }

    /// Returns the inspected volumes of one epoch: the latest that has an intact volume, or else a partly readable
    /// one. `spec.recovery.source` can choose a later epoch.
    pub(super) fn survivors(&self) -> Vec<Survivor> {
        let positioned = self.all.iter().filter_map(|member| match member.fate {
            // A member that never joined has no data.
            Fate::Held(position) | Fate::Running(Some(position)) | Fate::Damaged(position)
                if !position.cluster_id.is_empty() =>
            {
                let position = Position { copied: position.copied || self.is_copy, ..position.clone() };
                Some(Survivor { name: member.display_name.clone(), position })
            }
            _ => None,
        });
        let mut all: Vec<_> = positioned.collect();
        let candidates = || all.iter().filter(|survivor| survivor.position.can_be_source());
        let epoch = |survivor: &Survivor| survivor.position.epoch.clone();
        let last =
            candidates().max_by_key(|survivor| (survivor.position.is_intact(), epoch(survivor).counter()));
        let named = candidates().find(|survivor| self.requested_source.as_ref() == Some(&survivor.name));
        let last = last.into_iter().chain(named).map(epoch).max_by_key(Epoch::counter);
        all.retain(|survivor| last.as_ref().is_none_or(|last| survivor.position.epoch == *last));
        all
    }

    /// Returns the errors of the sources that refused their token.
    fn refused(&self, observed: &Observed) -> BTreeSet<String> {
        let refused =
            self.all.iter().filter_map(|member| match observed.response(member.name.as_ref()?)? {
                Response::Held { refused: Some(error), .. } => {
                    Some(format!("{} refused to rebuild the cluster: {error}", member.display_name))
                }
                _ => None,
            });
        refused.collect()
    }

    /// Returns the facts for the verdict that the survivors' logs do not contain.
    pub(super) fn evidence(
        &self,
        effective: &EffectiveSpec,
        observed: &Observed,
        survivors: &[Survivor],
    ) -> recovery::Evidence {
        let membership = self.recorded;
        let recorded = membership.map(|recorded| recovery::RecordedMembership {
            index: LogIndex(u64::try_from(recorded.index).unwrap_or_default()),
            voters: recorded.voters.iter().map(|voter| voter.id.clone()).collect(),
            changing: recorded.changing,
        });
        let ids = |wanted: fn(&Fate<'_>) -> bool| -> BTreeSet<String> {
            let wanted = self.voters().filter(|voter| wanted(&voter.fate));
            wanted.map(|voter| voter.id.clone()).collect()
        };
        let last = observed.memory().recovery.and_then(|status| status.last_position);
        let number = |number: i64| u64::try_from(number).unwrap_or_default();
        recovery::Evidence {
            is_confirmed_current: false,
            recorded,
            refuses_by_hand: membership.is_some_and(|recorded| recorded.managed)
                && is_managed(&effective.spec),
            unsynced: membership.is_some_and(|recorded| recorded.unsynced) || may_not_sync(&effective.spec),
            unrecorded: membership.map(|recorded| unrecorded(recorded, observed)).unwrap_or_default(),
            outdated_record: membership.is_some_and(|recorded| is_outdated(recorded, observed)),
            other_volumes: membership.map(|recorded| other_volumes(recorded, observed)).unwrap_or_default(),
            unknown: ids(|fate| matches!(fate, Fate::Unknown | Fate::Starting | Fate::Running(None))),
            treated_as_lost: ids(|fate| matches!(fate, Fate::TreatedAsLost)),
            source: self.requested_source.clone(),
            epoch: observed.epoch(),
            later: later(survivors, observed),
            refused: self.refused(observed),
            seen_revision: observed.memory().revision_floor.unwrap_or_default(),
            not_below: last
                .map(|last| LogId { term: Term(number(last.term)), index: LogIndex(number(last.index)) }),
        }
    }
}

/// Returns the damaged volumes of a later epoch than the survivors', which the user may prefer.
fn later(survivors: &[Survivor], observed: &Observed) -> Vec<Survivor> {
    let Some(Survivor { position: first, .. }) = survivors.first() else { return Vec::new() };
    let damaged = observed.responses().filter_map(|(name, response)| match response {
        Response::Unusable { position: Some(position), .. } | Response::Held { position, .. }
            if position.salvageable =>
        {
            Some(Survivor { name: name.to_string(), position: (**position).clone() })
        }
        _ => None,
    });
    let is_later = |position: &Position| {
        position.cluster_id == first.cluster_id && position.epoch.counter() > first.epoch.counter()
    };
    damaged.filter(|survivor| is_later(&survivor.position)).collect()
}

/// Returns the volumes in use whose members the record lacks. A volume without a member ID has never voted.
fn unrecorded(recorded: &RecordedMembership, observed: &Observed) -> BTreeSet<String> {
    let known: BTreeSet<_> =
        recorded.voters.iter().chain(&recorded.learners).map(|member| &*member.name).collect();
    let in_use = assess(observed).annotated(|role| role == VolumeRole::Member);
    in_use.map(|(name, _)| name.to_string()).filter(|name| !known.contains(name.as_str())).collect()
}

/// PVCs are annotated after the status is written. If one knows of later members, the status comes from a backup.
fn is_outdated(recorded: &RecordedMembership, observed: &Observed) -> bool {
    let in_use = assess(observed).in_use();
    let latest = in_use.map(|(_, annotations)| annotations.next_ordinal).max();
    latest.is_some_and(|latest| latest > u32::try_from(recorded.next_ordinal).unwrap_or_default())
}

/// Returns the members whose PersistentVolume is not the recorded one.
fn other_volumes(recorded: &RecordedMembership, observed: &Observed) -> BTreeSet<String> {
    let changed = recorded.voters.iter().filter_map(|member| {
        let name = MemberName::parse(&observed.cluster.name, &member.name)?;
        let volume = observed.volume(&name)?;
        (volume.persistent_volume != member.volume).then(|| member.name.clone())
    });
    changed.collect()
}

fn recorded_members(recorded: &RecordedMembership, observed: &Observed) -> Vec<Remembered> {
    let voters = recorded.voters.iter().map(|member| (member, true));
    let all = voters.chain(recorded.learners.iter().map(|member| (member, false)));
    let named = all.map(|(member, votes)| {
        let name = MemberName::parse(&observed.cluster.name, &member.name);
        let display_name = if member.name.is_empty() { member.id.clone() } else { member.name.clone() };
        (name, display_name, member.id.clone(), votes)
    });
    let mut members: Vec<_> = named.collect();
    // A learner receives data, and its PVC gets the member ID, before the record lists it.
    for (name, annotations) in member_annotations(observed, VolumeRole::is_in_use) {
        let is_learner = annotations.cluster_id.is_some() && !annotations.voters.contains(&name.ordinal());
        let is_listed = members.iter().any(|(known, ..)| known.as_ref() == Some(name));
        if is_learner && !is_listed {
            let id = annotations.member_id.map(|id| id.to_string()).unwrap_or_default();
            members.push((Some(name.clone()), name.to_string(), id, false));
        }
    }
    members
}

/// Returns the annotations of the PVCs with the selected roles, except those of reservations.
fn member_annotations(
    observed: &Observed,
    is_selected: fn(VolumeRole) -> bool,
) -> impl Iterator<Item = (&MemberName, &VolumeAnnotations)> {
    assess(observed).annotated(is_selected).filter(|(name, _)| !observed.is_reservation(name))
}

fn last_voters(observed: &Observed) -> BTreeSet<MemberName> {
    observed
        .memory()
        .members
        .voter_names()
        .filter_map(|name| MemberName::parse(&observed.cluster.name, name))
        .collect()
}

/// Returns `voters`, and the members that the annotations of the selected PVCs name.
fn annotated_members(
    observed: &Observed,
    mut voters: BTreeSet<MemberName>,
    is_selected: fn(VolumeRole) -> bool,
) -> Vec<Remembered> {
    let selected: BTreeMap<_, _> = member_annotations(observed, is_selected).collect();
    voters.extend(
        selected
            .values()
            .flat_map(|annotations| &annotations.voters)
            .map(|ordinal| observed.member_name(*ordinal)),
    );
    // A learner's volume may be the only one that is left.
    let learners = selected.keys().filter(|name| {
        !voters.contains(name) && (selected[*name].member_id.is_some() || observed.is_fenced())
    });
    let members = voters.iter().chain(learners.copied()).map(|name| {
        let id = selected.get(&name).and_then(|annotations| annotations.member_id).map(|id| id.to_string());
        (Some(name.clone()), name.to_string(), id.unwrap_or_default(), voters.contains(name))
    });
    members.collect()
}

fn classified<'a>(
    effective: &EffectiveSpec,
    observed: &'a Observed,
    members: Vec<Remembered>,
) -> Vec<Classified<'a>> {
    let classified = members.into_iter().map(|(name, display_name, id, votes)| {
        let fate = match &name {
            Some(name) => fate(effective, observed, name, &id),
            None if treated_as_lost(effective, &display_name) => Fate::TreatedAsLost,
            // Only a log lists it, so the operator has no volume to recover from.
            None if !votes && observed.accepts_loss() => Fate::Lost,
            None => Fate::Unknown,
        };
        Classified { name, display_name, id, votes, fate }
    });
    classified.collect()
}

fn treated_as_lost(effective: &EffectiveSpec, display_name: &str) -> bool {
    effective.spec.recovery.treat_as_lost.iter().any(|named| named == display_name)
}

fn fate<'a>(effective: &EffectiveSpec, observed: &'a Observed, name: &MemberName, id: &str) -> Fate<'a> {
    let fate = classify_by_evidence(observed, name, id);
    match fate {
        // A response overrides `spec.recovery.treatAsLost`.
        Fate::Unknown | Fate::Starting if treated_as_lost(effective, &name.to_string()) => {
            Fate::TreatedAsLost
        }
        fate => fate,
    }
}

fn classify_by_evidence<'a>(observed: &'a Observed, name: &MemberName, id: &str) -> Fate<'a> {
    let member = observed.member(name);
    if assess(observed).role(name).is_some_and(|role| !role.is_active()) {
        return Fate::Retired;
    }
    if let Some(fate) = classify_by_response(member, id) {
        return fate;
    }
    let Some(volume) = member.volume.as_ref().filter(|volume| !volume.is_lost()) else { return Fate::Lost };
    if observed.lost_node_of(volume).is_some() {
        return Fate::NodeGone;
    }
    if member.has_terminating_pvc_and_no_pod() {
        return Fate::Lost;
    }
    match member.pod.as_ref().map(|pod| &pod.state) {
        _ if volume.is_terminating() || observed.stopped_node_of(volume).is_some() => Fate::Unknown,
        None | Some(PodState::Terminated { .. } | PodState::Starting { .. } | PodState::Stopping) => {
            Fate::Starting
        }
        Some(PodState::Running | PodState::Failing { .. }) => Fate::Unknown,
    }
}

/// Returns `None` if the member's response proves nothing. `id` is empty if the member ID is unknown.
fn classify_by_response<'a>(member: &'a Member, id: &str) -> Option<Fate<'a>> {
    let has_id = |position: &Position| id.is_empty() || position.member_id == id;
    // The volume of a learner that never received the log is empty.
    let is_empty = |position: &Position| {
        position.member_id.is_empty() || (position.is_intact() && position.last_index == 0)
    };
    Some(match member.status.value()? {
        Response::Running(status) => Fate::Running(status.position.as_deref()),
        Response::TooOld { .. } => Fate::Running(None),
        Response::Held { position, .. } if is_empty(position) => Fate::Lost,
        Response::Held { position, .. } if has_id(position) && position.is_intact() => Fate::Held(position),
        Response::Held { position, .. } | Response::Unusable { position: Some(position), .. }
            if has_id(position) =>
        {
            Fate::Damaged(position)
        }
        _ => match member.data_fault()? {
            (DataFault::Lost | DataFault::Corrupt, _) => Fate::Lost,
            // The original of a copy may still run, so only the user can declare that member lost.
            (DataFault::Copied | DataFault::Diverged, _) => return None,
        },
    })
}

/// The middle and the end of `spec.recovery.detectionWindowSeconds`.
pub(super) struct Window {
    pub(super) half: Timestamp,
    pub(super) end: Timestamp,
}

/// Members that are lost before they have a cluster ID get no window, because no quorum could return.
pub(crate) fn detection_window_end(observed: &Observed) -> Timestamp {
    if observed.cluster_id().is_some() { Window::of(observed).end } else { observed.now }
}

impl Window {
    pub(super) fn of(observed: &Observed) -> Self {
        let since = observed.memory().recovery.and_then(|status| status.since.as_ref());
        let since = since.map_or(observed.now, |since| since.0);
        let length = SignedDuration::from_secs(observed.spec.recovery.detection_window_seconds.into());
        let after = |span| since.saturating_add(span).unwrap_or(Timestamp::MAX);
        Self { half: after(length / 2), end: after(length) }
    }
}
