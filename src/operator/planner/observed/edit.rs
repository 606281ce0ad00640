//! Lets tests edit one part of the members' records.

use super::{Member, MemberPod, MemberState, Observed, Probe, ProbeError, ProbeErrorKind, Response, Volume};
use crate::names::MemberName;

impl<T> Probe<T> {
    pub(crate) fn failed(kind: ProbeErrorKind, message: &str) -> Self {
        Self::Failed(ProbeError { kind, message: message.to_owned() })
    }

    pub(crate) fn no_response(message: &str) -> Self {
        Self::failed(ProbeErrorKind::NoResponse, message)
    }
}

impl Observed {
    fn select_mut<T: 'static>(
        &mut self,
        part: fn(&mut Member) -> Option<&mut T>,
    ) -> impl Iterator<Item = (&MemberName, &mut T)> {
        self.members.iter_mut().filter_map(move |(name, member)| Some((name, part(member)?)))
    }

    pub(crate) fn pods_mut(&mut self) -> impl Iterator<Item = (&MemberName, &mut MemberPod)> {
        self.select_mut(|member| member.pod.as_mut())
    }

    pub(crate) fn volumes_mut(&mut self) -> impl Iterator<Item = (&MemberName, &mut Volume)> {
        self.select_mut(|member| member.volume.as_mut())
    }

    pub(crate) fn responses_mut(&mut self) -> impl Iterator<Item = (&MemberName, &mut Response)> {
        self.select_mut(|member| member.status.value_mut())
    }

    pub(crate) fn states_mut(&mut self) -> impl Iterator<Item = &mut MemberState> {
        self.members.values_mut().filter_map(|member| member.state.value_mut())
    }

    pub(crate) fn pod_mut(&mut self, name: &MemberName) -> Option<&mut MemberPod> {
        self.member_mut(name).pod.as_mut()
    }

    pub(crate) fn volume_mut(&mut self, name: &MemberName) -> Option<&mut Volume> {
        self.member_mut(name).volume.as_mut()
    }

    pub(crate) fn response_mut(&mut self, name: &MemberName) -> Option<&mut Response> {
        self.member_mut(name).status.value_mut()
    }

    /// Lets the member's state request succeed, if it has not.
    pub(crate) fn state_mut(&mut self, name: &MemberName) -> &mut MemberState {
        let at = self.now;
        let state = &mut self.member_mut(name).state;
        if state.value().is_none() {
            *state = Probe::Ok { value: MemberState::default(), at };
        }
        state.value_mut().unwrap()
    }

    pub(crate) fn set_pod(&mut self, name: MemberName, pod: MemberPod) {
        self.member_mut(&name).pod = Some(pod);
    }

    pub(crate) fn set_volume(&mut self, name: MemberName, volume: Volume) {
        self.member_mut(&name).volume = Some(volume);
    }

    pub(crate) fn set_response(&mut self, name: MemberName, value: Response) {
        self.member_mut(&name).status = Probe::Ok { value, at: self.now };
    }

    pub(crate) fn clear_pods(&mut self) {
        self.members.values_mut().for_each(|member| member.pod = None);
    }

    pub(crate) fn clear_responses(&mut self) {
        self.members.values_mut().for_each(|member| member.status = Probe::NotAsked);
    }

    pub(crate) fn clear_states(&mut self) {
        self.members.values_mut().for_each(|member| member.state = Probe::NotAsked);
    }

    /// Replaces one part of every record with the one in `other`. Returns whether that changed anything.
    pub(crate) fn copy_part<T: Default + PartialEq>(
        &mut self,
        other: &Self,
        part: fn(&mut Member) -> &mut T,
    ) -> bool {
        let mut other = other.members.clone();
        for name in other.keys() {
            self.member_mut(name);
        }
        let mut has_changed = false;
        for (name, member) in &mut self.members {
            let value = other.get_mut(name).map(|other| std::mem::take(part(other))).unwrap_or_default();
            has_changed |= *part(member) != value;
            *part(member) = value;
        }
        has_changed
    }
}
