//! Decides what a member does whose memory limit the data has outgrown. Does no I/O.
//!
//! | The other voters | This member |
//! |---|---|
//! | A quorum reports room | Steps aside: it votes and appends, but does not lead, is not ready and bounds no tenant |
//! | Fall silent later | Stays aside, because they may only be restarting |
//! | Report that no quorum has room | Raises the alarm |
//!
//! A member whose own log outgrows its limit at a restart, with no alarm in that log, may have stood aside before. Once a
//! peer reports room, it treats silent peers as if they had fallen silent later.
//!
//! A peer has *room* if its limit is clearly above this member's index. Equal members therefore never step aside, even
//! if one of them is full first.
//!
//! Whatever the table says, the member stops applying once its index takes all the memory for data. That rule needs no
//! stored state, so it also holds after a restart. Only if no other voter has room does the member go on, because the
//! log then holds nothing larger, and the deletes that end the alarm must be applied.

use crate::transport::fitness_message::PeerFitness;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Room {
    Enough,
    Lacking,
    /// The peer has not had the time to report yet.
    Awaited,
    Silent,
}

impl Room {
    /// Returns `None` if the peer has reported no limits.
    pub(super) fn of(report: &PeerFitness, index_bytes: u64) -> Option<Self> {
        let is_larger = report.ceilings?.memory.is_none_or(|limit| limit > index_bytes + index_bytes / 16);
        Some(if is_larger && !report.lacks_space { Self::Enough } else { Self::Lacking })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    StepAside,
    AskAgain,
    RaiseAlarm,
}

/// Whether this member has stood aside until now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Past {
    Serving,
    Aside,
    /// The member has restarted, and has not yet shown that it was serving before.
    MaybeAside,
}

pub(super) fn decide(others: &[Room], past: Past) -> Outcome {
    let voters = others.len() + 1;
    let is_quorum = |rooms: &[Room]| others.iter().filter(|room| rooms.contains(room)).count() > voters / 2;
    let may_have_quorum = is_quorum(&[Room::Enough, Room::Awaited, Room::Silent]);
    match past {
        _ if is_quorum(&[Room::Enough]) => Outcome::StepAside,
        Past::Aside if may_have_quorum => Outcome::StepAside,
        _ if is_quorum(&[Room::Enough, Room::Awaited]) => Outcome::AskAgain,
        Past::MaybeAside if may_have_quorum && others.contains(&Room::Enough) => Outcome::StepAside,
        Past::MaybeAside if may_have_quorum => Outcome::AskAgain,
        _ => Outcome::RaiseAlarm,
    }
}

/// Returns whether a snapshot comes from a larger member, and would not fit beside the current index.
pub(super) fn refuses_snapshot(sender: &PeerFitness, alarm_bytes: u64, free_bytes: u64) -> bool {
    Room::of(sender, alarm_bytes) == Some(Room::Enough)
        && sender.space.is_some_and(|space| space.index_bytes > alarm_bytes.max(free_bytes))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::transport::fitness_message::{Ceilings, PeerSpace};

    #[test]
    fn only_a_snapshot_of_a_larger_member_that_cannot_fit_is_refused() {
        for (limit, index_bytes, expected) in
            [(1000, Some(151), true), (1000, Some(150), false), (100, Some(151), false), (1000, None, false)]
        {
            let sender = PeerFitness {
                ceilings: Some(Ceilings { memory: Some(limit), ..Ceilings::default() }),
                space: index_bytes.map(|index_bytes| PeerSpace { index_bytes, ..PeerSpace::default() }),
                ..PeerFitness::STARTING
            };
            assert_eq!(refuses_snapshot(&sender, 100, 150), expected, "{sender:?}");
        }
    }
}
