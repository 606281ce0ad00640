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
pub(super) enum Decision {
    StepAside,
    AskAgain,
    RaiseAlarm,
}

pub(super) fn decide(others: &[Room], is_aside: bool) -> Decision {
    let voters = others.len() + 1;
    let is_quorum = |rooms: &[Room]| others.iter().filter(|room| rooms.contains(room)).count() > voters / 2;
    if is_quorum(&[Room::Enough]) || (is_aside && is_quorum(&[Room::Enough, Room::Awaited, Room::Silent])) {
        Decision::StepAside
    } else if is_quorum(&[Room::Enough, Room::Awaited]) {
        Decision::AskAgain
    } else {
        Decision::RaiseAlarm
    }
}

/// Like [`decide`], for a member that was full when it started.
pub(super) fn decide_after_restart(others: &[Room]) -> Decision {
    match (decide(others, false), decide(others, true)) {
        (Decision::RaiseAlarm, Decision::StepAside) if others.contains(&Room::Enough) => Decision::StepAside,
        (Decision::RaiseAlarm, Decision::StepAside) => Decision::AskAgain,
        (decision, _) => decision,
    }
}

/// Returns whether a snapshot comes from a larger member, and would not fit beside the current index.
pub(super) fn refuses_snapshot(sender: &PeerFitness, alarm_bytes: u64, free_bytes: u64) -> bool {
    Room::of(sender, alarm_bytes) == Some(Room::Enough)
        && sender.space.is_some_and(|space| space.index_bytes > alarm_bytes.max(free_bytes))
}

#[cfg(test)]
mod tests {
    use Decision::*;
    use Room::*;

    use super::*;
    use crate::transport::fitness_message::{Ceilings, PeerSpace};

    #[test]
    fn stepping_aside_needs_reports_and_outlasts_silence() {
        for (others, expected) in [
            (&[Enough, Enough][..], [StepAside, StepAside]),
            (&[Enough, Awaited], [AskAgain, StepAside]),
            (&[Enough, Silent], [RaiseAlarm, StepAside]),
            (&[Awaited, Lacking], [RaiseAlarm, RaiseAlarm]),
            (&[Enough, Enough, Enough, Lacking], [StepAside, StepAside]),
            (&[Enough], [RaiseAlarm, RaiseAlarm]),
            (&[], [RaiseAlarm, RaiseAlarm]),
        ] {
            assert_eq!([false, true].map(|is_aside| decide(others, is_aside)), expected, "{others:?}");
        }
    }

    #[test]
    fn a_peer_with_nearly_the_same_limit_has_no_room() {
        let room = |memory| {
            let ceilings = Some(Ceilings { memory, ..Ceilings::default() });
            Room::of(&PeerFitness { ceilings, ..PeerFitness::STARTING }, 100).unwrap()
        };
        assert_eq!([Some(100), Some(105), Some(110), None].map(room), [Lacking, Lacking, Enough, Enough]);
    }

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

    #[test]
    fn a_restarted_member_steps_aside_only_beside_a_larger_one() {
        for (others, expected) in [
            ([Enough, Silent], StepAside),
            ([Awaited, Awaited], AskAgain),
            ([Silent, Silent], AskAgain),
            ([Lacking, Silent], RaiseAlarm),
        ] {
            assert_eq!(decide_after_restart(&others), expected, "{others:?}");
        }
    }
}
