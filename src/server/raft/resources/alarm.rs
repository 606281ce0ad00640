//! Decides which NOSPACE alarms to raise or end, from feature level 3 on. Does no I/O.
//!
//! | This member lacks | Alarm | Ends when |
//! |---|---|---|
//! | Memory, or space that its own data has taken | Raised at once, unless it is a [small voter](super::small_voter) | It has a margin again |
//! | Space that another program has taken | Raised only if no quorum can have space | Any member sees a quorum with space |
//!
//! Any member may end an alarm of the second kind, because the member that raised it may be unable to apply entries.
//!
//! Only a voter that keeps up speaks for the cluster. On any other member, a lack of space is of the second kind, and a
//! lack of memory raises nothing. The leader ends the alarm of a member that has dropped out since it raised it.

use kvorum_core::types::MemberId;
use kvorum_state::apply::{AlarmCause, Command};

/// The voters that are known to have or to lack disk space. One that does not respond is neither.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Survey {
    pub voters: usize,
    pub with_space: usize,
    pub without_space: usize,
}

impl Survey {
    pub(super) fn rules_out_quorum(&self) -> bool {
        self.without_space > 0 && self.voters.saturating_sub(self.without_space) <= self.voters / 2
    }

    fn has_quorum(&self) -> bool {
        self.with_space > self.voters / 2
    }
}

pub(super) struct Facts<'a> {
    pub me: MemberId,
    pub shortage: Option<AlarmCause>,
    /// Far enough from every limit that the next writes will not raise the alarm again.
    pub has_margin: bool,
    /// Whether this member's alarm is raised, with or without a cause.
    pub is_raised: bool,
    pub causes: &'a [(MemberId, AlarmCause)],
    pub survey: Survey,
    /// The members with an alarm that are learners, have stalled or are long gone. Only the leader lists them.
    pub dropped_out: &'a [MemberId],
}

pub(super) fn decide(facts: &Facts<'_>) -> Vec<Command> {
    let Facts { me, shortage, has_margin, is_raised, causes, survey, dropped_out } = *facts;
    let wanted = shortage.filter(|cause| *cause != AlarmCause::FilledVolumes || survey.rules_out_quorum());
    let own = causes.iter().find(|(member, _)| *member == me).map(|(_, cause)| *cause);
    let must_change = match (wanted, own) {
        (Some(_), None) => !is_raised,
        (Some(wanted), Some(own)) => wanted != own,
        (None, None | Some(AlarmCause::FilledVolumes)) => false,
        (None, Some(_)) => has_margin || shortage.is_some(),
    };
    let ended = causes.iter().filter(|(member, cause)| {
        (*cause == AlarmCause::FilledVolumes || dropped_out.contains(member))
            && survey.has_quorum()
            && !(must_change && *member == me)
    });
    let ended = ended.map(|(member, _)| Command::SetShortage { member: *member, cause: None });
    must_change
        .then_some(Command::SetShortage { member: me, cause: wanted })
        .into_iter()
        .chain(ended)
        .collect()
}
