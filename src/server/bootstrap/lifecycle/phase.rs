//! The phases of a member's process, and the transitions between them. Does no I/O.

use kvorum_core::reason::ReasonCode;
use kvorum_core::verdict::Cause;

use super::exit::{Ended, Error};
use crate::status::refusal::Refusal;

#[derive(Debug)]
pub enum Phase {
    /// It creates, joins or resumes its cluster, and may wait for other members.
    Identifying,
    /// It reads its data, and starts Raft. `repaired` is the damage that a peer's checkpoint has replaced.
    Opening {
        repaired: Option<String>,
    },
    WaitingForSpace {
        reason: String,
        repaired: Option<String>,
    },
    /// It asks its peers for a checkpoint. It still reports state `starting`, because they may be starting too.
    Fetching {
        damage: String,
    },
    /// It reports the damage, and asks its peers less often.
    Damaged {
        damage: String,
    },
    /// Raft runs. Clients wait until the member has applied what was committed before its start.
    CatchingUp,
    Serving,
    /// It stores the refusal in its data directory.
    Marking(Refusal),
    /// It sends its clients away, and stops Raft.
    Withdrawing(Refusal),
    /// It reports the refusal until it is stopped.
    Refused(Refusal),
    /// It reports its removal until it is stopped.
    Removed,
    /// It finishes the requests in flight.
    Draining,
    /// It stops Raft.
    Closing(Result<Ended, Error>),
    Exited(Result<Ended, Error>),
}

/// What ends a phase.
#[derive(Debug)]
pub(super) enum Event {
    /// The work of the phase has succeeded.
    Done,
    StopRequested,
    /// The flags lead to no cluster.
    Rejected(ReasonCode, String),
    Refused(Refusal),
    DiskFull(String),
    /// The checkpoint is damaged, and a peer's can replace it.
    Damaged(String),
    Removed,
    Failed(Error),
}

/// The cases in which the process stays up although etcd would exit, so that an operator can read the cause.
#[derive(Clone, Copy, Debug, Default)]
pub struct Holds {
    pub when_refused: bool,
    pub when_removed: bool,
}

impl Phase {
    /// Returns what this phase adds to the verdict, once Raft has started.
    pub(super) fn cause(&self) -> Option<Cause> {
        match self {
            Phase::CatchingUp => Some(Cause::CatchingUp),
            Phase::Serving => None,
            Phase::Removed => Some(Cause::Removed),
            _ => Some(Cause::Stopping),
        }
    }

    /// Returns the next phase. An event that cannot occur in this phase changes nothing.
    pub(super) fn next(self, event: Event, holds: Holds) -> Phase {
        match (self, event) {
            (phase @ Phase::Exited(_), _) => phase,
            (Phase::Closing(result), _) => Phase::Exited(result),
            (Phase::Draining, _) => Phase::Closing(Ok(Ended::Stopped)),
            (Phase::Removed, _) => Phase::Closing(Ok(Ended::Removed)),

            (Phase::CatchingUp, Event::Done) => Phase::Serving,
            (Phase::CatchingUp | Phase::Serving, Event::StopRequested) => Phase::Draining,
            (Phase::CatchingUp | Phase::Serving, Event::Removed) if holds.when_removed => Phase::Removed,
            (Phase::CatchingUp | Phase::Serving, Event::Removed) => Phase::Closing(Ok(Ended::Removed)),
            (Phase::CatchingUp | Phase::Serving, Event::Failed(error)) => Phase::Closing(Err(error)),
            (Phase::CatchingUp | Phase::Serving, Event::Refused(refusal)) => Phase::Marking(refusal),
            (Phase::Marking(refusal), Event::Done) => Phase::Withdrawing(refusal),
            (Phase::Withdrawing(refusal), Event::Done) => Phase::Refused(refusal),

            (Phase::Identifying, Event::Done) => Phase::Opening { repaired: None },
            (Phase::Identifying, Event::Rejected(code, reason)) if holds.when_refused => {
                Phase::Refused(Refusal::Rejected(code, reason))
            }
            (Phase::Identifying, Event::Rejected(_, reason)) => {
                Phase::Exited(Err(crate::error::Error::Refused(reason).into()))
            }
            (Phase::Identifying | Phase::Opening { .. }, Event::Refused(refusal)) => Phase::Refused(refusal),

            (Phase::Opening { .. }, Event::Done) => Phase::CatchingUp,
            (Phase::Opening { repaired }, Event::DiskFull(reason)) => {
                Phase::WaitingForSpace { reason, repaired }
            }
            (Phase::WaitingForSpace { repaired, .. }, Event::Done) => Phase::Opening { repaired },
            (Phase::Opening { repaired: None }, Event::Damaged(damage)) => Phase::Fetching { damage },
            // A disk that damages each new copy must not cause transfers without end.
            (Phase::Opening { .. }, Event::Damaged(damage)) => Phase::Refused(Refusal::Corrupt(damage)),
            (Phase::Fetching { .. }, Event::Damaged(damage)) => Phase::Damaged { damage },
            (Phase::Fetching { damage } | Phase::Damaged { damage }, Event::Done) => {
                Phase::Opening { repaired: Some(damage) }
            }

            (_, Event::StopRequested) => Phase::Exited(Ok(Ended::Stopped)),
            (_, Event::Failed(error)) => Phase::Exited(Err(error)),
            (phase, _) => phase,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Event::{Damaged, DiskFull, Done, Failed, Refused, Rejected, Removed, StopRequested};
    use super::*;

    const OPERATOR: Holds = Holds { when_refused: true, when_removed: true };

    /// Returns the names of the phases that the events lead through.
    fn walk(mut phase: Phase, holds: Holds, events: impl IntoIterator<Item = Event>) -> String {
        let mut names = Vec::new();
        for event in events {
            phase = phase.next(event, holds);
            names.push(format!("{phase:?}").split([' ', '(']).next().unwrap().to_owned());
        }
        names.join(" ")
    }

    #[test]
    fn only_a_requested_stop_drains_the_clients() {
        let events = [Done, Done, Done, StopRequested, Done, Done];
        assert_eq!(
            walk(Phase::Identifying, OPERATOR, events),
            "Opening CatchingUp Serving Draining Closing Exited"
        );
        let fault = Failed(Error::Inconsistent(String::new()));
        assert_eq!(walk(Phase::Serving, OPERATOR, [fault, Done]), "Closing Exited");
    }

    #[test]
    fn a_running_member_stores_a_refusal_before_it_reports_it() {
        let events = [Refused(Refusal::Copied(String::new())), Done, Done, StopRequested];
        assert_eq!(walk(Phase::CatchingUp, Holds::default(), events), "Marking Withdrawing Refused Exited");
    }

    #[test]
    fn a_process_fetches_one_checkpoint_at_most() {
        let damaged = || Damaged(String::new());
        let events = [Done, damaged(), damaged(), Done, DiskFull(String::new()), Done, damaged()];
        assert_eq!(
            walk(Phase::Identifying, OPERATOR, events),
            "Opening Fetching Damaged Opening WaitingForSpace Opening Refused"
        );
    }

    #[test]
    fn a_rejected_or_removed_member_exits_unless_it_is_held() {
        let rejected = || [Rejected(ReasonCode::InvalidConfiguration, String::new())];
        assert_eq!(walk(Phase::Identifying, Holds::default(), rejected()), "Exited");
        assert_eq!(walk(Phase::Identifying, OPERATOR, rejected()), "Refused");
        assert_eq!(walk(Phase::Serving, Holds::default(), [Removed]), "Closing");
        assert_eq!(walk(Phase::Serving, OPERATOR, [Removed, StopRequested]), "Removed Closing");
    }
}
