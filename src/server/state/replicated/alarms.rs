//! The causes of NOSPACE alarms.
//!
//! An alarm without a cause behaves as in etcd: it stays until a client disarms it. So does the alarm of the
//! space quota, whose cause is recorded from level 4 so that the operator can tell it from one that a client has raised.
//! An alarm with any other cause ends when the shortage does, or when its member is removed.
//! It never replaces a lasting alarm.

use kvorum_core::membership::{Alarm, AlarmKind};
use kvorum_core::types::MemberId;

use super::cluster::{AlarmCause, Cluster};

impl Cluster {
    pub(crate) fn raise_alarm(&mut self, alarm: Alarm) -> Vec<Alarm> {
        if alarm.kind == AlarmKind::NoSpace {
            self.take_cause(alarm.member);
        }
        self.alarms.raise(alarm)
    }

    pub(crate) fn clear_alarm(&mut self, member: MemberId, kind: Option<AlarmKind>) -> Vec<Alarm> {
        if kind == Some(AlarmKind::NoSpace) {
            self.take_cause(member);
        }
        self.alarms.clear(member, kind)
    }

    /// Raises the member's alarm with a cause, or clears it if `cause` is `None`.
    pub(crate) fn set_shortage(&mut self, member: MemberId, cause: Option<AlarmCause>) {
        let alarm = Alarm { member, kind: AlarmKind::NoSpace };
        if !self.alarm_causes.contains(&(member, AlarmCause::Quota)) && self.take_cause(member) {
            self.alarms.clear(member, Some(alarm.kind));
        }
        let may_raise = self.feature_level >= AlarmCause::FEATURE_LEVEL
            && self.members.get(member).is_some()
            && !self.alarms.to_vec().contains(&alarm);
        if let Some(cause) = cause.filter(|_| may_raise) {
            self.alarms.raise(alarm);
            self.alarm_causes.push((member, cause));
        }
    }

    /// Ends the shortages of former members.
    pub(crate) fn end_shortages_of_removed(&mut self) {
        for (member, _) in self.alarm_causes.clone() {
            if self.members.get(member).is_none() {
                self.set_shortage(member, None);
            }
        }
    }

    /// Returns the alarms that only a client can disarm.
    pub(crate) fn lasting_alarms(&self) -> Vec<Alarm> {
        let ends_by_itself = |alarm: &Alarm| {
            alarm.kind == AlarmKind::NoSpace
                && self
                    .alarm_causes
                    .iter()
                    .any(|(id, cause)| *id == alarm.member && *cause != AlarmCause::Quota)
        };
        self.alarms.to_vec().into_iter().filter(|alarm| !ends_by_itself(alarm)).collect()
    }

    /// Returns whether the member's alarm had a cause.
    fn take_cause(&mut self, member: MemberId) -> bool {
        self.alarm_causes.extract_if(.., |(id, _)| *id == member).count() > 0
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use kvorum_core::membership::{Member, Members};
    use kvorum_core::types::LogIndex;

    use super::*;

    const ALARM: Alarm = Alarm { member: MemberId(1), kind: AlarmKind::NoSpace };

    fn members(ids: &[u64]) -> Arc<Members> {
        let mut members = Members::default();
        members.replace(
            LogIndex(1),
            ids.iter().map(|id| Member { id: MemberId(*id), ..Member::default() }).collect(),
        );
        Arc::new(members)
    }

    fn cluster() -> Cluster {
        Cluster { members: members(&[1, 2]), feature_level: AlarmCause::FEATURE_LEVEL, ..Cluster::default() }
    }

    #[test]
    fn an_alarm_with_a_cause_ends_with_the_shortage_or_the_member() {
        let mut short = cluster();
        short.set_shortage(ALARM.member, Some(AlarmCause::Disk));
        assert_eq!((short.alarms.to_vec(), short.lasting_alarms()), (vec![ALARM], vec![]));
        let (mut ended, mut disarmed) = (short.clone(), short.clone());
        ended.set_shortage(ALARM.member, None);
        disarmed.clear_alarm(ALARM.member, Some(ALARM.kind));
        assert_eq!([ended, disarmed], [cluster(), cluster()]);

        short.members = members(&[2]);
        short.end_shortages_of_removed();
        short.set_shortage(ALARM.member, Some(AlarmCause::Disk));
        assert_eq!((short.alarms.to_vec(), short.alarm_causes), (vec![], vec![]));
    }

    #[test]
    fn an_alarm_of_the_quota_or_a_client_stays_whichever_came_first() {
        for is_first in [true, false] {
            let mut cluster = cluster();
            if is_first {
                cluster.raise_alarm(ALARM);
            }
            cluster.set_shortage(ALARM.member, Some(AlarmCause::Memory));
            if !is_first {
                cluster.raise_alarm(ALARM);
            }
            cluster.set_shortage(ALARM.member, None);
            cluster.members = members(&[2]);
            cluster.end_shortages_of_removed();
            assert_eq!(cluster.lasting_alarms(), [ALARM]);
        }
    }

    #[test]
    fn the_alarm_of_the_quota_lasts_and_becomes_the_clients_if_one_raises_it() {
        let mut full = cluster();
        full.set_shortage(ALARM.member, Some(AlarmCause::Quota));
        for cause in [Some(AlarmCause::Disk), None] {
            full.set_shortage(ALARM.member, cause);
            assert_eq!(full.alarm_causes, [(ALARM.member, AlarmCause::Quota)]);
            assert_eq!(full.lasting_alarms(), [ALARM]);
        }
        full.raise_alarm(ALARM);
        full.set_shortage(ALARM.member, Some(AlarmCause::Quota));
        assert_eq!(full.alarm_causes, []);
    }
}
