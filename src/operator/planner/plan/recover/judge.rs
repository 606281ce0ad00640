//! Who is left of the members, when nobody vouches for a list of them. Only what is seen counts:
//! whoever merely does not answer may come back.

use std::collections::{BTreeMap, BTreeSet};

use jiff::{SignedDuration, Timestamp};
use kvorum_api::{MemberRole, RecordedMembership};
use kvorum_core::recovery::{Epoch, Known, LogId, Position, Recorded, Survivor};
use kvorum_core::types::{LogIndex, Term};

use super::super::safety::quorum;
use super::record::{is_later_than_told, is_managed, may_not_sync};
use crate::names::MemberName;
use crate::observed::{Answer, DiskFault, DiskMark, Observed, ProcessState};
use crate::validate::Validated;

/// Returns how long after the detection window the operator waits for members that do not respond. A member verifies
/// all of its data before it reports its position.
pub(super) fn response_timeout(observed: &Observed) -> SignedDuration {
    SignedDuration::from_secs(30).saturating_add(observed.read_time())
}

/// How a member stands.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Fate<'a> {
    /// It runs and takes part, as far as it can, or will do so with a later release; with its position if it told it.
    Running(Option<&'a Position>),
    /// It runs only to say where its disk stands.
    Held(&'a Position),
    /// Its disk is gone, or another one stands in its place, or nothing of it can be read.
    Lost,
    /// Its disk was given up, whoever may run on it yet or come back on it.
    GivenUp,
    /// Its disk cannot be read as it was written, but for the part that this tells of.
    Damaged(&'a Position),
    /// Its disk can be used on this node only, and the node is gone.
    NodeGone,
    /// A person knows that it does not come back.
    TreatedAsLost,
    /// It has a disk and is on its way to run.
    Coming,
    /// Nobody knows.
    Unknown,
}

impl Fate<'_> {
    /// It is known not to come back, by what is seen or by a person.
    pub(super) fn is_lost(&self) -> bool {
        match self {
            Fate::Lost | Fate::GivenUp | Fate::Damaged(_) | Fate::NodeGone | Fate::TreatedAsLost => true,
            Fate::Running(_) | Fate::Held(_) | Fate::Coming | Fate::Unknown => false,
        }
    }

    /// The cluster can begin anew from a part of its disk.
    fn is_salvageable(&self) -> bool {
        matches!(self, Fate::Damaged(position) if position.salvageable)
    }
}

/// One member of the cluster as it was.
#[derive(Clone, Debug)]
pub(super) struct Judged<'a> {
    /// `None` for one that the operator did not make.
    pub(super) name: Option<MemberName>,
    /// What people call it.
    pub(super) called: String,
    /// In hex; empty when nobody remembers it.
    pub(super) id: String,
    pub(super) votes: bool,
    pub(super) fate: Fate<'a>,
}

/// All members of the cluster as it was, voters first.
#[derive(Clone, Debug)]
pub(super) struct Members<'a> {
    pub(super) all: Vec<Judged<'a>>,
    /// What was written down of them while a majority served.
    recorded: Option<&'a RecordedMembership>,
    /// The one that a person wants the cluster to begin from.
    named: Option<String>,
    /// All volumes are copies, so they cannot form a quorum.
    is_copy: bool,
}

/// What is remembered of a member: its name if the operator made it, what people call it, its identity, and
/// whether it votes.
type Remembered = (Option<MemberName>, String, String, bool);

impl<'a> Members<'a> {
    /// As they were recorded while a majority served; else, and where a disk is in a later life than was recorded, as
    /// the disks remember them. If no whole disk is left of the last life of the cluster, those whose disks are of the
    /// one before, where these were not given up yet.
    pub(super) fn of(validated: &Validated, observed: &'a Observed) -> Self {
        let members = |remembered, recorded| Members {
            all: judged(validated, observed, remembered),
            recorded,
            named: validated.spec.recovery.source.clone(),
            is_copy: observed.copy_origin().is_some(),
        };
        if is_later_than_told(observed) {
            let later = marked_members(observed, BTreeSet::new(), |mark| observed.is_in_use(mark));
            if !later.is_empty() {
                return members(later, None);
            }
        }
        let recorded = observed.status.recovery.as_ref().and_then(|status| status.membership.as_ref());
        let last = match recorded {
            Some(recorded) => recorded_members(recorded, observed),
            None => marked_members(observed, last_voters(observed), |mark| observed.is_in_use(mark)),
        };
        let last = members(last, recorded);
        let is_named =
            |member: &Judged<'_>| member.fate.is_salvageable() && last.named.as_ref() == Some(&member.called);
        if !last.all_lost() || last.all.iter().any(is_named) {
            return last;
        }
        let earlier = marked_members(observed, BTreeSet::new(), |mark| observed.is_of_earlier_life(mark));
        let earlier = members(earlier, None);
        let is_better = !earlier.all_lost() || (last.nothing_left() && !earlier.nothing_left());
        if is_better && !earlier.all.is_empty() { earlier } else { last }
    }

    pub(super) fn voters(&self) -> impl Iterator<Item = &Judged<'a>> {
        self.all.iter().filter(|member| member.votes)
    }

    fn count(&self, wanted: impl Fn(&Fate<'a>) -> bool) -> usize {
        self.voters().filter(|voter| wanted(&voter.fate)).count()
    }

    /// Whether those that are left could still be a majority, if whoever is not known to be lost
    /// came back.
    pub(super) fn majority_may_return(&self) -> bool {
        let lost = self.count(Fate::is_lost);
        self.voters().count() - lost >= quorum(self.voters().count())
    }

    /// Whether those that are there are a majority, if they are let.
    pub(super) fn majority_is_there(&self) -> bool {
        let there = self.count(|fate| matches!(fate, Fate::Running(_) | Fate::Held(_) | Fate::Coming));
        there >= quorum(self.voters().count())
    }

    /// No whole disk of any member is left, as far as is known.
    pub(super) fn all_lost(&self) -> bool {
        !self.all.is_empty() && self.all.iter().all(|member| member.fate.is_lost())
    }

    /// Nor one of which a part can be read that a cluster could begin from.
    pub(super) fn nothing_left(&self) -> bool {
        self.all_lost() && !self.all.iter().any(|member| member.fate.is_salvageable())
    }

    pub(super) fn lost(&self) -> Vec<String> {
        self.voters().filter(|voter| voter.fate.is_lost()).map(|member| member.called.clone()).collect()
    }

    /// Those of whom nobody knows whether they come back.
    pub(super) fn unknown(&self) -> Vec<String> {
        let unknown = |member: &&Judged<'_>| matches!(member.fate, Fate::Unknown | Fate::Coming);
        self.voters().filter(unknown).map(|member| member.called.clone()).collect()
    }

    /// Another life of the cluster was begun after the one that the disks of all who are left are of. They
    /// could bring that back only as if the later one had never been.
    pub(super) fn are_of_earlier_life(&self, observed: &Observed) -> bool {
        let left = self.all.iter().filter(|member| !member.fate.is_lost());
        let marks = left.filter_map(|member| observed.disks.get(member.name.as_ref()?)?.mark.as_ref());
        let mut marks = marks.peekable();
        marks.peek().is_some() && marks.all(|mark| observed.is_of_earlier_life(mark))
    }

    /// The disks whose position is known, what can be read of damaged ones included. Those of an earlier life
    /// count only where none of a later one is whole, or where none is whole at all and none of a later one can be
    /// begun from; and never where a person names one of a later life.
    pub(super) fn survivors(&self) -> Vec<Survivor> {
        let positioned = self.all.iter().filter_map(|member| match member.fate {
            // One that never came to the cluster has nothing of it.
            Fate::Held(position) | Fate::Running(Some(position)) | Fate::Damaged(position)
                if !position.cluster_id.is_empty() =>
            {
                let position = Position { copied: position.copied || self.is_copy, ..position.clone() };
                Some(Survivor { name: member.called.clone(), position })
            }
            _ => None,
        });
        let mut all: Vec<_> = positioned.collect();
        let fit = || all.iter().filter(|survivor| survivor.position.can_be_source());
        let epoch = |survivor: &Survivor| survivor.position.epoch.clone();
        let last = fit().max_by_key(|survivor| (survivor.position.is_whole(), epoch(survivor).counter()));
        let named = fit().find(|survivor| self.named.as_ref() == Some(&survivor.name));
        let last = last.into_iter().chain(named).map(epoch).max_by_key(Epoch::counter);
        all.retain(|survivor| last.as_ref().is_none_or(|last| survivor.position.epoch == *last));
        all
    }

    /// Who was to begin the cluster anew and did not, with the reason.
    fn refused(&self, observed: &Observed) -> BTreeSet<String> {
        let refused =
            self.all.iter().filter_map(|member| match observed.answers.get(member.name.as_ref()?)? {
                Answer::Held { refused: Some(why), .. } => {
                    Some(format!("{} refused to rebuild the cluster: {why}", member.called))
                }
                _ => None,
            });
        refused.collect()
    }

    /// What is known beside the disks of the survivors.
    pub(super) fn known(&self, validated: &Validated, observed: &Observed, survivors: &[Survivor]) -> Known {
        let membership = self.recorded;
        let recorded = membership.map(|recorded| Recorded {
            index: LogIndex(u64::try_from(recorded.index).unwrap_or_default()),
            voters: recorded.voters.iter().map(|voter| voter.id.clone()).collect(),
            changing: recorded.changing,
        });
        let ids = |wanted: fn(&Fate<'_>) -> bool| -> BTreeSet<String> {
            let wanted = self.voters().filter(|voter| wanted(&voter.fate));
            wanted.map(|voter| voter.id.clone()).collect()
        };
        let last = observed.status.recovery.as_ref().and_then(|status| status.last_position);
        let number = |number: i64| u64::try_from(number).unwrap_or_default();
        Known {
            recorded,
            refuses_by_hand: membership.is_some_and(|recorded| recorded.managed)
                && is_managed(&validated.spec),
            unsynced: membership.is_some_and(|recorded| recorded.unsynced) || may_not_sync(&validated.spec),
            unrecorded: membership.map(|recorded| unrecorded(recorded, observed)).unwrap_or_default(),
            outdated_record: membership.is_some_and(|recorded| is_outdated(recorded, observed)),
            other_volumes: membership.map(|recorded| other_volumes(recorded, observed)).unwrap_or_default(),
            unknown: ids(|fate| matches!(fate, Fate::Unknown | Fate::Coming | Fate::Running(None))),
            treated_as_lost: ids(|fate| matches!(fate, Fate::TreatedAsLost)),
            source: self.named.clone(),
            epoch: observed.epoch(),
            later: later(survivors, observed),
            refused: self.refused(observed),
            not_below: last
                .map(|last| LogId { term: Term(number(last.term)), index: LogIndex(number(last.index)) }),
        }
    }
}

/// Damaged disks of a later life than that of the survivors: a person may rather have what can be read of one.
fn later(survivors: &[Survivor], observed: &Observed) -> Vec<Survivor> {
    let Some(Survivor { position: left, .. }) = survivors.first() else { return Vec::new() };
    let damaged = observed.answers.iter().filter_map(|(name, answer)| match answer {
        Answer::Unfit { position: Some(position), .. } | Answer::Held { position, .. }
            if position.salvageable =>
        {
            Some(Survivor { name: name.to_string(), position: (**position).clone() })
        }
        _ => None,
    });
    let is_later = |position: &Position| {
        position.cluster_id == left.cluster_id && position.epoch.counter() > left.epoch.counter()
    };
    damaged.filter(|survivor| is_later(&survivor.position)).collect()
}

/// Disks in use of members that are not among those recorded.
fn unrecorded(recorded: &RecordedMembership, observed: &Observed) -> BTreeSet<String> {
    let known: BTreeSet<_> =
        recorded.voters.iter().chain(&recorded.learners).map(|member| &*member.name).collect();
    let in_use = observed.disks.iter().filter(|(_, disk)| {
        let mark = disk.mark.as_ref();
        mark.is_some_and(|mark| mark.cluster_id.is_some() && observed.is_in_use(mark))
    });
    in_use.map(|(name, _)| name.to_string()).filter(|name| !known.contains(name.as_str())).collect()
}

/// A mark is written after the status of the same look: one that knows of later members tells that the
/// record is an older one, brought back.
fn is_outdated(recorded: &RecordedMembership, observed: &Observed) -> bool {
    let marks = observed.disks.values().filter_map(|disk| disk.mark.as_ref());
    let latest = marks.filter(|mark| observed.is_in_use(mark)).map(|mark| mark.next_ordinal).max();
    latest.is_some_and(|latest| latest > u32::try_from(recorded.next_ordinal).unwrap_or_default())
}

/// Disks that are on something else than when they were recorded, or of which either is not known.
fn other_volumes(recorded: &RecordedMembership, observed: &Observed) -> BTreeSet<String> {
    let held = recorded.voters.iter().filter_map(|member| {
        let name = MemberName::parse(&observed.cluster.name, &member.name)?;
        let disk = observed.disks.get(&name)?;
        (disk.volume != member.volume).then(|| member.name.clone())
    });
    held.collect()
}

fn recorded_members(recorded: &RecordedMembership, observed: &Observed) -> Vec<Remembered> {
    let voters = recorded.voters.iter().map(|member| (member, true));
    let all = voters.chain(recorded.learners.iter().map(|member| (member, false)));
    let named = all.map(|(member, votes)| {
        let name = MemberName::parse(&observed.cluster.name, &member.name);
        let called = if member.name.is_empty() { member.id.clone() } else { member.name.clone() };
        (name, called, member.id.clone(), votes)
    });
    named.collect()
}

/// The voters by the last status.
fn last_voters(observed: &Observed) -> BTreeSet<MemberName> {
    let told = observed.status.members.iter().filter(|member| member.role == MemberRole::Voter);
    told.filter_map(|member| MemberName::parse(&observed.cluster.name, &member.name)).collect()
}

/// These voters, and those by the marks of disks that `belong`.
fn marked_members(
    observed: &Observed,
    mut voters: BTreeSet<MemberName>,
    belong: impl Fn(&DiskMark) -> bool,
) -> Vec<Remembered> {
    let marks: BTreeMap<_, _> = observed
        .disks
        .iter()
        .filter_map(|(name, disk)| Some((name, disk.mark.as_ref()?)))
        .filter(|(_, mark)| belong(mark))
        .collect();
    voters.extend(marks.values().flat_map(|mark| &mark.voters).map(|ordinal| observed.member(*ordinal)));
    let voters = voters.into_iter().map(|name| {
        let id = marks.get(&name).and_then(|mark| mark.member_id).map(|id| id.to_string());
        (Some(name.clone()), name.to_string(), id.unwrap_or_default(), true)
    });
    voters.collect()
}

fn judged<'a>(validated: &Validated, observed: &'a Observed, members: Vec<Remembered>) -> Vec<Judged<'a>> {
    let judged = members.into_iter().map(|(name, called, id, votes)| {
        let fate = match &name {
            Some(name) => fate(validated, observed, name, &id),
            None if treated_as_lost(validated, &called) => Fate::TreatedAsLost,
            // The operator did not make it.
            None => Fate::Unknown,
        };
        Judged { name, called, id, votes, fate }
    });
    judged.collect()
}

fn treated_as_lost(validated: &Validated, called: &str) -> bool {
    validated.spec.recovery.treat_as_lost.iter().any(|named| named == called)
}

fn fate<'a>(validated: &Validated, observed: &'a Observed, name: &MemberName, id: &str) -> Fate<'a> {
    let fate = evident(observed, name, id);
    match fate {
        // Whoever answers is not lost, whatever a person thought.
        Fate::Unknown | Fate::Coming if treated_as_lost(validated, &name.to_string()) => Fate::TreatedAsLost,
        fate => fate,
    }
}

fn evident<'a>(observed: &'a Observed, name: &MemberName, id: &str) -> Fate<'a> {
    let same = |position: &Position| id.is_empty() || position.member_id == id;
    let disk = observed.disks.get(name);
    if disk.and_then(|disk| disk.mark.as_ref()).is_some_and(|mark| mark.retired) {
        return Fate::GivenUp;
    }
    match observed.answers.get(name) {
        // Nothing was ever written on it: of a learner that had yet to start, or to get the log, no more is to be had.
        Some(Answer::Held { position, .. })
            if position.member_id.is_empty() || (position.is_whole() && position.last_index == 0) =>
        {
            return Fate::Lost;
        }
        Some(Answer::Held { position, .. }) if same(position) && position.is_whole() => {
            return Fate::Held(position);
        }
        Some(Answer::Held { position, .. }) if same(position) => return Fate::Damaged(position),
        Some(Answer::Told(told)) => return Fate::Running(told.position.as_deref()),
        Some(Answer::TooOld { .. }) => return Fate::Running(None),
        Some(Answer::Unfit { position: Some(position), .. }) if same(position) => {
            return Fate::Damaged(position);
        }
        Some(Answer::Unfit { fault: DiskFault::Lost | DiskFault::Corrupt, .. }) => return Fate::Lost,
        // A founder that has yet to hear that the cluster is formed is on the disk that got leave.
        Some(Answer::Unborn(unborn)) => {
            let leave = disk.and_then(|disk| disk.mark.as_ref()?.leave.as_ref());
            if leave.is_none() || unborn.disk.as_ref() != leave {
                return Fate::Lost;
            }
        }
        // The original of a copy may still run, so only the user can declare that member lost.
        Some(
            Answer::Unfit { fault: DiskFault::Copied | DiskFault::Diverged, .. }
            | Answer::Held { .. }
            | Answer::Silent { .. },
        )
        | None => {}
    }
    let Some(disk) = disk.filter(|disk| !disk.is_lost()) else { return Fate::Lost };
    if observed.gone_with(disk).is_some() {
        return Fate::NodeGone;
    }
    let state = observed.processes.get(name).map(|process| &process.state);
    if disk.is_leaving() {
        // It stays only as long as a process has it, and nothing starts on it again.
        return if state.is_none_or(ProcessState::is_over) { Fate::Lost } else { Fate::Unknown };
    }
    match state {
        None | Some(ProcessState::Ended { .. } | ProcessState::Starting { .. } | ProcessState::Stopping) => {
            Fate::Coming
        }
        // It does not answer.
        Some(ProcessState::Running | ProcessState::Failing { .. }) => Fate::Unknown,
    }
}

/// How long a majority is to have been away before members are judged.
pub(super) struct Window {
    pub(super) half: Timestamp,
    pub(super) end: Timestamp,
}

impl Window {
    pub(super) fn of(validated: &Validated, observed: &Observed) -> Self {
        let since = observed.status.recovery.as_ref().and_then(|status| status.since.as_ref());
        let since = since.map_or(observed.now, |since| since.0);
        let whole = SignedDuration::from_secs(validated.spec.recovery.detection_window_seconds.into());
        let after = |span| since.saturating_add(span).unwrap_or(Timestamp::MAX);
        Self { half: after(whole / 2), end: after(whole) }
    }
}
