//! May this be done now? Every voluntary step asks here first.
//!
//! The rule: before the step one more voter than a quorum is healthy, so that an accident in the
//! middle of it costs nothing; after the step the healthy voters are a quorum of the next set.
//! Three exemptions, without which some clusters could never be changed: clusters of one and two
//! have no voter to spare; a step that takes away only what is broken spends nothing; and a
//! learner has no vote.
//!
//! And nothing is done of one's own accord while members hold different data and nobody can tell who is
//! right: a new member would copy what may be wrong, and a member that leaves may be the one to decide.
//!
//! The servers ask the same again, of the voters that have been connected to the leader for some
//! seconds. Asking them earlier is asking to be refused, so that is waited for, too.

use kvorum_api::OperationKind;

use crate::names::{MemberName, REPLACE};
use crate::observed::Disk;
use crate::observed::roster::{Roster, Seat};
use crate::reason::WaitingOn;

/// Voters that have to agree.
pub(crate) fn quorum(voters: usize) -> usize {
    voters / 2 + 1
}

/// Why no learner may be added now. It takes nothing away, and whoever waited until all others serve would
/// leave the cluster weak for as long: a majority of the next set is enough, with the new one as one that is
/// down, as the servers count it. Of a single voter they ask nothing.
pub(super) fn against_adding(roster: &Roster<'_>) -> Option<WaitingOn> {
    let voters = roster.voters();
    let needed = if voters > 1 { quorum(voters + 1) } else { 1 };
    undecided(roster)
        .or_else(|| (roster.healthy_voters() < needed).then(|| missing(roster, needed)))
        .or_else(|| unsettled(roster, needed))
}

/// Why this learner may not be promoted now. No voter has to be to spare: one that serves adds to
/// those that do at least what it adds to a quorum, so that as many may fail afterwards as before.
pub(super) fn against_promoting(roster: &Roster<'_>, learner: &Seat<'_>) -> Option<WaitingOn> {
    let after = quorum(roster.voters() + 1);
    let healthy_after = roster.healthy_voters() + usize::from(learner.healthy());
    undecided(roster).or_else(|| (healthy_after < after).then(|| missing(roster, after)))
}

/// Why this member may not be removed now.
pub(super) fn against_removing(roster: &Roster<'_>, member: &Seat<'_>) -> Option<WaitingOn> {
    if member.listed.learner {
        return None;
    }
    let after = quorum(roster.voters() - 1);
    let healthy_after = roster.healthy_voters() - usize::from(member.healthy());
    let spare = if member.healthy() { spare_missing(roster) } else { None };
    let counts = roster.is_leader(member.listed.id) || roster.has_link(member.listed.id);
    // What the servers need besides the one that leaves; one that is down leaves without a question.
    let refused = || if counts { unsettled(roster, (roster.voters() - 1) / 2 + 2) } else { None };
    undecided(roster)
        .or(spare)
        .or_else(|| needed_for_repair(roster, member))
        .or_else(|| (healthy_after < after).then(|| missing(roster, after)))
        .or_else(refused)
}

/// Why this member's running process may not be stopped now.
pub(super) fn against_stopping(roster: &Roster<'_>, member: &Seat<'_>) -> Option<WaitingOn> {
    if member.listed.learner {
        return None;
    }
    if let Some(waiting_on) = against_losing_disks(roster, |stopped| stopped.name == member.name) {
        return Some(waiting_on);
    }
    if !member.healthy() {
        let needed = quorum(roster.voters());
        return (roster.healthy_voters() < needed).then(|| missing(roster, needed));
    }
    undecided(roster).or_else(|| spare_missing(roster)).or_else(|| needed_for_repair(roster, member))
}

/// Why those must not be stopped, whoever asks for it: a disk that is being deleted is gone as soon as its member
/// has stopped, and without so many no majority would ever come back.
pub(super) fn against_losing_disks(
    roster: &Roster<'_>,
    is_stopped: impl Fn(&Seat<'_>) -> bool,
) -> Option<WaitingOn> {
    let goes = |seat: &&Seat<'_>| seat.disk.is_none_or(Disk::is_leaving);
    let member = &roster.voting_seats().filter(goes).find(|seat| is_stopped(seat))?.name;
    let left = roster.voters() - roster.voting_seats().filter(goes).count();
    (left < quorum(roster.voters())).then(|| WaitingOn::Person {
        what: format!(
            "annotate the resource with {REPLACE}={member}; its PVC is Terminating and will be deleted \
             when it stops"
        ),
    })
}

/// Whose data are right is for a person to find out, who then has the others moved.
fn undecided(roster: &Roster<'_>) -> Option<WaitingOn> {
    let observed = roster.observed;
    let replacing =
        || observed.status.operation.as_ref().is_some_and(|last| last.kind == OperationKind::Replace);
    // A member that is down leaves before another takes its place.
    let decided = |asked: MemberName| roster.seat(&asked).is_some() || replacing();
    let decided = observed.asked_to_move().is_some_and(decided);
    (observed.data_are_disputed() && !decided).then(|| WaitingOn::Person {
        what: format!(
            "determine which members have the correct data (see condition DataDiffers), then annotate \
             the resource with {REPLACE}=MEMBER for one that does not"
        ),
    })
}

/// Returns the manual action for an active CORRUPT alarm. Disputed data has its own, which comes first.
pub(super) fn corrupt_alarm(roster: &Roster<'_>) -> Option<WaitingOn> {
    let is_active = roster.seats.iter().filter_map(|seat| seat.told).any(|told| told.healthy && told.corrupt);
    (is_active && !roster.observed.data_are_disputed()).then(|| WaitingOn::Person {
        what: format!(
            "replace any corrupt member with {REPLACE}=MEMBER, then clear the CORRUPT alarm with etcdctl \
             alarm disarm, unless a promoted standby has raised it"
        ),
    })
}

/// An intact member stays while a voter is damaged, because that voter repairs itself from it.
fn needed_for_repair(roster: &Roster<'_>, member: &Seat<'_>) -> Option<WaitingOn> {
    let damaged = roster.voting_seats().find(|seat| seat.is_damaged())?;
    (member.healthy() && !member.is_damaged()).then(|| WaitingOn::Repair { member: damaged.name.clone() })
}

fn spare_missing(roster: &Roster<'_>) -> Option<WaitingOn> {
    let voters = roster.voters();
    let needed = if voters <= 2 { voters } else { quorum(voters) + 1 };
    (roster.healthy_voters() < needed).then(|| missing(roster, needed))
}

/// Why the servers would refuse a change for which so many settled voters are needed.
fn unsettled(roster: &Roster<'_>, needed: usize) -> Option<WaitingOn> {
    let counted = roster.settled_voters()?;
    let others = roster.voting_seats().filter(|seat| !counted.contains(&seat.listed.id));
    let members = others.map(|seat| seat.name.clone()).collect();
    (counted.len() < needed).then_some(WaitingOn::Settled { members, counted: counted.len(), needed })
}

fn missing(roster: &Roster<'_>, needed: usize) -> WaitingOn {
    WaitingOn::Health { members: roster.unhealthy_voters(), healthy: roster.healthy_voters(), needed }
}
