//! Recognizes a *reservation*: the PVC and the Pod of a new member that has not been added to the cluster yet.
//!
//! Its PVC names the cluster, but no member ID. The ID is written after the member is added and before it is promoted.

use super::{VolumeRole, assess};
use crate::names::MemberName;
use crate::observed::{MemberPod, Observed, Volume, VolumeAnnotations};

impl Observed {
    /// Returns whether the PVC was created as a reservation, and no member ID has been written on it.
    pub(crate) fn awaits_member_id(&self, name: &MemberName) -> bool {
        // Most volumes have a member ID, which is quicker to check than the role.
        self.member(name).annotations().is_some_and(|annotations| annotations.member_id.is_none())
            && assess(self).role(name) == Some(VolumeRole::Reserved)
    }

    /// Returns whether `name` is known to be only a reservation. Without a quorum, the status must prove that no
    /// addition has been requested.
    pub fn is_reservation(&self, name: &MemberName) -> bool {
        if !self.awaits_member_id(name) {
            return false;
        }
        if let Some(list) = self.list() {
            return list.members.iter().all(|listed| self.name_of(listed).as_ref() != Some(name));
        }
        let recorded = self.memory().recovery.and_then(|recovery| recovery.membership.as_ref());
        recorded.is_some_and(|recorded| {
            let mut members = recorded.voters.iter().chain(&recorded.learners);
            !recorded.changing
                && self.member(name).running().is_none()
                && members.all(|member| member.name != name.to_string())
        })
    }

    /// Returns whether the status shows that the member was removed, although its volume is not retired yet.
    pub(crate) fn has_left(&self, name: &MemberName) -> bool {
        let recorded = self.memory().recovery.and_then(|recovery| recovery.membership.as_ref());
        let was_voter = |annotations: &VolumeAnnotations| annotations.voters.contains(&name.ordinal());
        recorded.is_some_and(|recorded| {
            !recorded.changing
                && i64::from(name.ordinal()) < i64::from(recorded.next_ordinal)
                && self.member(name).annotations().is_some_and(was_voter)
                && recorded
                    .voters
                    .iter()
                    .chain(&recorded.learners)
                    .all(|member| member.name != name.to_string())
        })
    }

    /// Returns the reservations, by ordinal.
    pub(crate) fn reservations(&self) -> impl Iterator<Item = (&MemberName, &Volume)> {
        self.volumes().filter(|(name, _)| self.is_reservation(name))
    }

    /// Returns all Pods except those of reservations, and those that a restore has set aside. Use it to wait for every
    /// member.
    pub fn member_pods(&self) -> impl Iterator<Item = (&MemberName, &MemberPod)> {
        self.pods().filter(|(name, _)| !self.is_reservation(name) && !assess(self).is_set_aside(name))
    }
}
