//! Decides what one capacity check leads to. Does no I/O.
//!
//! Every member checks itself, because a follower must store what other members accept. A shortage either raises the
//! NOSPACE alarm, which stops puts in the whole cluster, or makes this member step aside. [`super::alarm`] and
//! [`super::small_voter`] state the rules, and `tests.rs` has them as one table.
//!
//! Some facts cost a round trip. If the decision depends on one that it lacks, [`decide`] returns a [`Question`], and the
//! monitor calls it again with the answer. A healthy cluster therefore asks nothing.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use kvorum_core::membership::{Alarm, AlarmKind};
use kvorum_core::types::MemberId;
use kvorum_state::apply::{AlarmCause, Command};

use super::alarm::{self, Survey};
use super::headroom::{Measured, Shortage};
use super::small_voter::{self, Outcome, Past, Room};
use crate::transport::fitness_message::PeerFitness;

/// What one check passes on to the next.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct MonitorState {
    /// The last entry in the WAL at the start, until the member has applied it and has a margin of memory or an alarm.
    log_end_at_start: Option<u64>,
    size_in_use: u64,
    pub holds_puts: bool,
    pub is_aside_for_disk: bool,
    pub is_aside_for_memory: bool,
    /// This member is short of memory, and every other voter has reported that it has no room either.
    pub is_among_largest: bool,
}

/// What this member knows without asking.
pub(super) struct Observation {
    pub me: MemberId,
    pub measured: Measured,
    pub quota_bytes: Option<u64>,
    /// Whether this member's alarm is raised, with or without a cause.
    pub is_raised: bool,
    /// The alarms that end by themselves.
    pub causes: Vec<(MemberId, AlarmCause)>,
    /// The cluster has reached [`AlarmCause::FEATURE_LEVEL`].
    pub has_causes: bool,
    pub other_voters: Vec<MemberId>,
    pub is_voter: bool,
    pub is_leader: bool,
    /// The client index of the last applied entry.
    pub applied: u64,
    pub is_stuck: bool,
    /// The member has stopped applying entries, because its index takes all the memory for data.
    pub waits_for_memory: bool,
    /// The member has recently refused a snapshot that would not fit.
    pub has_refused_snapshot: bool,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Question {
    /// Can this member apply all that is committed? It is observed again afterwards.
    CatchUp,
    /// Can it do so within an election timeout?
    KeepsUp,
    /// What do these members report?
    Peers(Vec<MemberId>),
}

/// The answers within one check. Each is absent until its question has been asked.
#[derive(Default)]
pub(super) struct Answers {
    pub has_caught_up: Option<bool>,
    pub keeps_up: Option<bool>,
    pub peers: BTreeMap<MemberId, PeerAnswer>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct PeerAnswer {
    /// `None` if the peer did not respond.
    pub report: Option<PeerFitness>,
    /// The peer has not had the time to report its limits.
    pub is_awaited: bool,
    /// The peer has been silent for so long that it counts as lost.
    pub is_gone: bool,
}

pub(super) struct Decision {
    pub state: MonitorState,
    /// The shortage for which this member refuses puts.
    pub shortage: Option<Shortage>,
    /// This member's quota, if it must raise the alarm for that.
    pub exceeded_quota: Option<u64>,
    /// The other changes to alarms.
    pub commands: Vec<Command>,
}

impl MonitorState {
    pub(super) fn at_start(log_end: u64, size_in_use: u64) -> Self {
        Self { log_end_at_start: Some(log_end), size_in_use, ..Self::default() }
    }

    /// Returns the state to publish while a question is open. A new shortage holds puts until it has been decided.
    pub(super) fn while_asking(self, observed: &Observation) -> Self {
        let is_aside = self.is_aside_for_disk || self.is_aside_for_memory;
        Self { holds_puts: self.holds_puts || (observed.measured.shortage().is_some() && !is_aside), ..self }
    }

    /// Returns whether this voter has started full, and may be about to step aside again. It then withholds its limits,
    /// so that they bound no tenant.
    pub(super) fn is_undecided(&self, observed: &Observation) -> bool {
        self.past(observed) == Past::MaybeAside && observed.is_voter && observed.measured.index.slack() == 0
    }

    /// Returns whether this member has stood aside for lack of memory. That is not stored, so after a restart it is
    /// inferred: if the member's own log fills its index and holds no alarm, the others have continued without it.
    fn past(&self, observed: &Observation) -> Past {
        if self.is_aside_for_memory {
            Past::Aside
        } else if self.unsettled_log_end(observed).is_some() && !observed.is_raised {
            Past::MaybeAside
        } else {
            Past::Serving
        }
    }

    fn unsettled_log_end(&self, observed: &Observation) -> Option<u64> {
        let log_end = self.log_end_at_start?;
        let is_settled =
            observed.applied > log_end && (observed.is_raised || observed.measured.index.has_margin());
        (!is_settled).then_some(log_end)
    }
}

impl Answers {
    /// Returns the answers of `members`, in their order.
    fn of_peers(&self, members: &[MemberId]) -> Result<Vec<PeerAnswer>, Question> {
        let missing: Vec<_> = members.iter().copied().filter(|id| !self.peers.contains_key(id)).collect();
        if !missing.is_empty() {
            return Err(Question::Peers(missing));
        }
        Ok(members.iter().map(|id| self.peers[id]).collect())
    }
}

impl PeerAnswer {
    fn room(&self, index_bytes: u64) -> Room {
        match self.report.and_then(|report| Room::of(&report, index_bytes)) {
            Some(room) => room,
            None if self.is_awaited => Room::Awaited,
            // A peer withholds its limits only if it is full itself.
            None if self.report.is_some() => Room::Lacking,
            None => Room::Silent,
        }
    }
}

/// Returns the decision, or the next question on which it depends. It never repeats a question.
pub(super) fn decide(
    state: &MonitorState,
    observed: &Observation,
    answers: &Answers,
) -> Result<Decision, Question> {
    let measured = &observed.measured;
    let exceeded_quota = find_exceeded_quota(state, observed, answers)?;
    let is_raised = observed.is_raised || exceeded_quota.is_some();
    let mut next = MonitorState {
        log_end_at_start: state.unsettled_log_end(observed),
        size_in_use: measured.size_in_use,
        ..MonitorState::default()
    };

    let commands = if observed.has_causes {
        let (outcome, is_among_largest) = judge_memory(state.past(observed), observed, answers)?;
        let cause = find_cause(outcome, observed, answers)?;
        let is_filled = cause == Some(AlarmCause::FilledVolumes);
        let dropped_out = find_dropped_out(observed, answers)?;
        let needs_survey = is_filled
            || !dropped_out.is_empty()
            || observed.causes.iter().any(|(_, cause)| *cause == AlarmCause::FilledVolumes);
        let survey = if needs_survey { survey_space(observed, answers)? } else { Survey::default() };
        next.is_among_largest = is_among_largest;
        next.is_aside_for_memory = outcome == Outcome::StepAside;
        next.is_aside_for_disk = is_filled && !survey.rules_out_quorum();
        // A member that steps aside ends its alarm, although its index stays full.
        let is_excused = next.is_aside_for_memory && matches!(measured.shortage(), Some(Shortage::Memory(_)));
        alarm::decide(&alarm::Facts {
            me: observed.me,
            shortage: cause,
            has_margin: measured.has_margin() || is_excused,
            is_raised,
            causes: &observed.causes,
            survey,
            dropped_out: &dropped_out,
        })
    } else {
        // Without causes, no member steps aside and no alarm ends by itself. A member that is joining must catch up to
        // learn the real level.
        let must_raise = measured.shortage().is_some()
            && !is_raised
            && answers.has_caught_up.ok_or(Question::CatchUp)?
            && observed.is_voter;
        let alarm = Alarm { member: observed.me, kind: AlarmKind::NoSpace };
        if must_raise { vec![Command::RaiseAlarm(alarm)] } else { Vec::new() }
    };

    let shortage = measured.shortage().filter(|shortage| match shortage {
        Shortage::Disk(_) => !next.is_aside_for_disk,
        Shortage::Memory(_) => !next.is_aside_for_memory,
    });
    next.holds_puts = shortage.is_some();
    Ok(Decision { state: next, shortage, exceeded_quota, commands })
}

/// Returns this member's quota if writes through other members, whose quotas may be larger, have exceeded it.
fn find_exceeded_quota(
    state: &MonitorState,
    observed: &Observation,
    answers: &Answers,
) -> Result<Option<u64>, Question> {
    let Some(quota) = observed.quota_bytes else { return Ok(None) };
    let size = observed.measured.size_in_use;
    // As in etcd, a disarmed alarm returns only with the next write.
    if size <= quota || size <= state.size_in_use || observed.is_raised || !observed.is_voter {
        return Ok(None);
    }
    // A member that is behind may be replaying data that was compacted later.
    Ok(answers.has_caught_up.ok_or(Question::CatchUp)?.then_some(quota))
}

/// Returns what a shortage of memory leads to, and whether this member is among the largest.
fn judge_memory(past: Past, observed: &Observation, answers: &Answers) -> Result<(Outcome, bool), Question> {
    let index = observed.measured.index;
    let mut outcome = Outcome::RaiseAlarm;
    let mut is_among_largest = false;
    if index.slack() == 0 || (past == Past::Aside && !index.has_margin()) {
        let needed_bytes = index.counted_bytes().max(index.alarm_bytes);
        let peers = answers.of_peers(&observed.other_voters)?;
        let rooms: Vec<_> = peers.iter().map(|peer| peer.room(needed_bytes)).collect();
        is_among_largest = rooms.iter().all(|room| *room == Room::Lacking);
        if observed.is_voter {
            outcome = small_voter::decide(&rooms, past);
        }
    }
    if observed.has_refused_snapshot || (observed.waits_for_memory && !is_among_largest) {
        // The member could not apply the end of its own alarm.
        outcome = Outcome::StepAside;
    }
    Ok((outcome, is_among_largest))
}

/// Returns the cause that this member may give for its shortage.
fn find_cause(
    memory: Outcome,
    observed: &Observation,
    answers: &Answers,
) -> Result<Option<AlarmCause>, Question> {
    Ok(match observed.measured.shortage() {
        Some(Shortage::Disk(_)) if !observed.measured.is_filled && keeps_up(observed, answers)? => {
            Some(AlarmCause::Disk)
        }
        Some(Shortage::Disk(_)) => Some(AlarmCause::FilledVolumes),
        Some(Shortage::Memory(_)) if memory == Outcome::RaiseAlarm && keeps_up(observed, answers)? => {
            Some(AlarmCause::Memory)
        }
        Some(Shortage::Memory(_)) | None => None,
    })
}

/// Returns whether this member is a voter that applies new entries, so that it could also end its alarm.
fn keeps_up(observed: &Observation, answers: &Answers) -> Result<bool, Question> {
    Ok(observed.is_voter
        && !observed.is_stuck
        && (observed.is_raised || observed.is_leader || answers.keeps_up.ok_or(Question::KeepsUp)?))
}

/// See [`alarm::Facts::dropped_out`].
fn find_dropped_out(observed: &Observation, answers: &Answers) -> Result<Vec<MemberId>, Question> {
    if !observed.is_leader {
        return Ok(Vec::new());
    }
    let members: Vec<_> = observed.causes.iter().map(|(id, _)| *id).filter(|id| *id != observed.me).collect();
    let peers = answers.of_peers(&members)?;
    let dropped_out = members.into_iter().zip(peers).filter(|(id, peer)| match peer.report {
        Some(report) => report.progress.has_stalled || !observed.other_voters.contains(id),
        None => peer.is_gone,
    });
    Ok(dropped_out.map(|(id, _)| id).collect())
}

/// Counts the voters that have or lack disk space.
fn survey_space(observed: &Observation, answers: &Answers) -> Result<Survey, Question> {
    let peers = answers.of_peers(&observed.other_voters)?;
    let mut lacks_space: Vec<_> = peers.iter().map(|peer| Some(peer.report?.lacks_space)).collect();
    if observed.is_voter {
        lacks_space.push(Some(observed.measured.full_volume.is_some()));
    }
    let count = |value| lacks_space.iter().filter(|lacks| **lacks == Some(value)).count();
    Ok(Survey { voters: lacks_space.len(), with_space: count(false), without_space: count(true) })
}
