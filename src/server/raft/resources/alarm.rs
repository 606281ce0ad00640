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

/// Returns the cause that a learner, or a member that is behind, may give for its shortage.
pub(super) fn local_cause(cause: AlarmCause) -> Option<AlarmCause> {
    (cause != AlarmCause::Memory).then_some(AlarmCause::FilledVolumes)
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

#[cfg(test)]
mod tests {
    use AlarmCause::{Disk, FilledVolumes, Memory};

    use super::*;

    type Changes = Vec<(u64, Option<AlarmCause>)>;

    /// Member 1 decides, in a cluster of three.
    fn changes(shortage: Option<AlarmCause>, causes: &[(u64, AlarmCause)], space: (usize, usize)) -> Changes {
        let causes: Vec<_> = causes.iter().map(|(id, cause)| (MemberId(*id), *cause)).collect();
        let survey = Survey { voters: 3, with_space: space.0, without_space: space.1 };
        let is_raised = causes.iter().any(|(id, _)| *id == MemberId(1));
        let facts = Facts {
            dropped_out: &[],
            me: MemberId(1),
            shortage,
            has_margin: true,
            is_raised,
            causes: &causes,
            survey,
        };
        let change = |command| match command {
            Command::SetShortage { member, cause } => (member.0, cause),
            other => panic!("{other:?}"),
        };
        decide(&facts).into_iter().map(change).collect()
    }

    #[test]
    fn a_filled_volume_stops_writes_only_if_no_quorum_can_have_space() {
        assert_eq!(changes(Some(FilledVolumes), &[], (2, 1)), []);
        assert_eq!(changes(Some(FilledVolumes), &[], (1, 1)), [], "the third voter is restarting");
        assert_eq!(changes(Some(FilledVolumes), &[], (1, 2)), [(1, Some(FilledVolumes))]);
        assert!(Survey { voters: 1, with_space: 0, without_space: 1 }.rules_out_quorum());
        assert!(!Survey::default().rules_out_quorum());

        let both = [(1, FilledVolumes), (2, FilledVolumes)];
        assert_eq!(changes(None, &both, (1, 1)), []);
        assert_eq!(changes(None, &both, (2, 1)), [(1, None), (2, None)]);
    }

    #[test]
    fn own_growth_raises_the_alarm_at_once_and_its_end_clears_it() {
        assert_eq!(changes(Some(Disk), &[], (2, 1)), [(1, Some(Disk))]);
        assert_eq!(changes(Some(Disk), &[(1, Disk)], (2, 1)), []);
        assert_eq!(changes(Some(Memory), &[(1, Disk)], (3, 0)), [(1, Some(Memory))]);
        assert_eq!(changes(None, &[(1, Memory), (2, Disk)], (3, 0)), [(1, None)]);
        assert_eq!(changes(Some(FilledVolumes), &[(1, Disk)], (2, 1)), [(1, None)]);
    }

    #[test]
    fn an_alarm_stays_without_a_margin_or_without_a_cause() {
        let (me, survey) = (MemberId(1), Survey::default());
        let causes = [(me, Disk)];
        let near = Facts {
            dropped_out: &[],
            me,
            shortage: None,
            has_margin: false,
            is_raised: true,
            causes: &causes,
            survey,
        };
        assert_eq!(decide(&near), []);
        assert_eq!(decide(&Facts { causes: &[], has_margin: true, ..near }), []);
        assert_eq!(decide(&Facts { causes: &[], shortage: Some(Disk), ..near }), []);
    }

    #[test]
    fn the_alarm_of_a_member_that_has_dropped_out_ends_if_a_quorum_has_space() {
        let other = MemberId(9);
        let ends = |dropped_out: &[MemberId], with_space| {
            let (causes, survey) =
                (&[(other, AlarmCause::Disk)], Survey { voters: 3, with_space, without_space: 0 });
            let facts = Facts {
                me: MemberId(1),
                shortage: None,
                has_margin: true,
                is_raised: false,
                causes,
                survey,
                dropped_out,
            };
            decide(&facts) == [Command::SetShortage { member: other, cause: None }]
        };
        assert_eq!([ends(&[other], 2), ends(&[other], 1), ends(&[], 2)], [true, false, false]);
    }
}
