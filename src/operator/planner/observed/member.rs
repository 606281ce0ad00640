//! One record for each member: its Pod, its volume, and the results of the operator's requests to it.

use std::collections::BTreeMap;

use kvorum_core::recovery::Position;
use kvorum_core::types::Release;
use kvorum_core::verdict::Cause;

use super::{
    DataFault, Guard, MemberPod, MemberSpace, MemberState, Observed, Probe, ProbeErrorKind, Response,
    RunningStatus, Uninitialized, Volume, VolumeAnnotations,
};
use crate::names::MemberName;

/// Everything that is known under one member name. The name need not be in the member list: it may be reserved for a
/// new member, or belong to a removed one whose volume is kept.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Member {
    /// Its Pod, or its child process on the local platform.
    pub pod: Option<MemberPod>,
    /// Its PVC, or its data directory on the local platform.
    pub volume: Option<Volume>,
    /// Why the last attempt to create its Pod or its PVC failed.
    pub start_failure: Option<String>,
    /// The result of etcd's `Status` request.
    pub status: Probe<Response>,
    /// The result of the request for `/kvorum/state`. A member whose disk hangs may respond only to this one.
    pub state: Probe<MemberState>,
}

/// The record of a name under which nothing exists.
static ABSENT: Member =
    Member { pod: None, volume: None, start_failure: None, status: Probe::NotAsked, state: Probe::NotAsked };

impl Member {
    /// Joins a platform's Pods and volumes by name.
    pub fn join(
        pods: impl IntoIterator<Item = (MemberName, MemberPod)>,
        volumes: impl IntoIterator<Item = (MemberName, Volume)>,
    ) -> BTreeMap<MemberName, Member> {
        let mut members = BTreeMap::<MemberName, Member>::new();
        for (name, pod) in pods {
            members.entry(name).or_default().pod = Some(pod);
        }
        for (name, volume) in volumes {
            members.entry(name).or_default().volume = Some(volume);
        }
        members
    }

    pub fn annotations(&self) -> Option<&VolumeAnnotations> {
        self.volume.as_ref()?.annotations.as_ref()
    }

    /// Returns whether its data ends with its Pod.
    pub(crate) fn is_ephemeral(&self) -> bool {
        self.volume.as_ref().is_some_and(|volume| volume.is_ephemeral)
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.pod.as_ref().is_some_and(|pod| pod.state.is_stopping())
    }

    /// Returns the URL at which the operator reaches it.
    pub fn client_url(&self) -> Option<&str> {
        self.pod.as_ref()?.client_url.as_deref()
    }

    /// Returns its status if it runs as a member of a cluster.
    pub fn running(&self) -> Option<&RunningStatus> {
        match self.status.value()? {
            Response::Running(status) => Some(status),
            _ => None,
        }
    }

    /// Returns its status if it has never belonged to a cluster.
    pub fn uninitialized(&self) -> Option<&Uninitialized> {
        match self.status.value()? {
            Response::Uninitialized(uninitialized) => Some(uninitialized),
            _ => None,
        }
    }

    /// Returns the position of its log. Members report it only while there is no quorum.
    pub fn position(&self) -> Option<&Position> {
        match self.status.value()? {
            Response::Held { position, .. } => Some(position),
            Response::Running(status) => status.position.as_deref(),
            Response::Unusable { .. } | Response::TooOld { .. } | Response::Uninitialized(_) => None,
        }
    }

    /// Returns whether it enforces auth and denies the operator's requests.
    pub(crate) fn denies_operator(&self) -> bool {
        self.status.failure(ProbeErrorKind::Denied).is_some()
    }

    pub fn release(&self) -> Option<Release> {
        self.state.value()?.release
    }

    /// Returns whether it is known to refuse clients unless auth is enabled.
    pub(crate) fn requires_auth(&self) -> bool {
        self.state.value().is_some_and(|state| state.requires_auth)
    }

    pub(crate) fn guard(&self) -> Option<Guard> {
        self.state.value()?.guard
    }

    /// Returns its quota, disk and memory limits.
    pub(crate) fn space(&self) -> Option<&MemberSpace> {
        self.state.value()?.space.as_ref()
    }

    /// Classifies its data by its response. Returns what is wrong with the data, and the member's explanation.
    ///
    /// An empty data directory counts as lost. The exception is the directory that received a bootstrap grant, because
    /// that member may not have heard of the bootstrap yet.
    pub(crate) fn data_fault(&self) -> Option<(DataFault, &str)> {
        match self.status.value()? {
            Response::Unusable { fault, detail, .. } => Some((*fault, detail)),
            Response::Uninitialized(Uninitialized { directory_id, .. }) => {
                let grant = self.annotations().and_then(|annotations| annotations.grant.as_ref());
                let has_grant = grant.is_some() && grant == directory_id.as_ref();
                if has_grant { None } else { Some((DataFault::Lost, "its volume is empty")) }
            }
            Response::Running(_) | Response::TooOld { .. } | Response::Held { .. } => None,
        }
    }

    /// Returns its explanation if its data has this fault.
    pub(crate) fn explain(&self, fault: DataFault) -> Option<&str> {
        self.data_fault().filter(|(found, _)| *found == fault).map(|(_, detail)| detail)
    }

    /// Returns whether it stays out of the cluster with intact data, which only the user may discard.
    pub(crate) fn is_set_aside(&self) -> bool {
        matches!(self.data_fault(), Some((DataFault::Copied | DataFault::Diverged, _)))
    }

    /// Returns whether its PVC is terminating and no Pod keeps it alive. No new Pod can mount such a PVC.
    pub(crate) fn has_terminating_pvc_and_no_pod(&self) -> bool {
        self.volume.as_ref().is_some_and(Volume::is_terminating)
            && self.pod.as_ref().is_none_or(|pod| pod.state.is_terminated())
    }

    /// Returns its state if that shows the health of its volume.
    pub(crate) fn running_state(&self) -> Option<&MemberState> {
        self.state.value().filter(|state| state.is_running)
    }

    /// Returns whether it is known to be repairing its files. It may serve meanwhile.
    pub(crate) fn is_damaged(&self) -> bool {
        self.running_state().is_some_and(|state| state.repair.damage.is_some())
    }

    /// Returns whether it is known to have stepped aside, because another program has filled its volume.
    pub(crate) fn has_full_volume(&self) -> bool {
        self.running_state().is_some_and(|state| state.verdict.has(Cause::VolumeFull))
    }

    /// Returns the cause if it is known to have stalled on its own disk, for no reason that ends by itself.
    pub fn hung_disk(&self) -> Option<Cause> {
        self.running_state()?.verdict.hung_disk()
    }
}

/// Views of [`Observed::members`]. Each iterator is in order of ordinals.
impl Observed {
    /// Returns the record of a name. It is empty if nothing exists under that name.
    pub fn member(&self, name: &MemberName) -> &Member {
        self.members.get(name).unwrap_or(&ABSENT)
    }

    pub fn member_mut(&mut self, name: &MemberName) -> &mut Member {
        self.members.entry(name.clone()).or_default()
    }

    pub fn pod(&self, name: &MemberName) -> Option<&MemberPod> {
        self.member(name).pod.as_ref()
    }

    pub fn volume(&self, name: &MemberName) -> Option<&Volume> {
        self.member(name).volume.as_ref()
    }

    /// Returns the member's response to the status request, or `None` if the request failed or was not made.
    pub fn response(&self, name: &MemberName) -> Option<&Response> {
        self.member(name).status.value()
    }

    pub fn has_pods(&self) -> bool {
        self.pods().next().is_some()
    }

    pub fn pods(&self) -> impl Iterator<Item = (&MemberName, &MemberPod)> + Clone {
        self.select(|member| member.pod.as_ref())
    }

    pub fn volumes(&self) -> impl Iterator<Item = (&MemberName, &Volume)> + Clone {
        self.select(|member| member.volume.as_ref())
    }

    /// Returns the annotations of the volumes that have any.
    pub fn annotations(&self) -> impl Iterator<Item = (&MemberName, &VolumeAnnotations)> + Clone {
        self.select(Member::annotations)
    }

    pub fn responses(&self) -> impl Iterator<Item = (&MemberName, &Response)> + Clone {
        self.select(|member| member.status.value())
    }

    /// Returns the running members with their status.
    pub fn running(&self) -> impl Iterator<Item = (&MemberName, &RunningStatus)> + Clone {
        self.select(Member::running)
    }

    /// Returns the members for which `part` returns a value, each with that value.
    pub(crate) fn select<'a, T>(
        &'a self,
        part: impl Fn(&'a Member) -> Option<T> + Clone,
    ) -> impl Iterator<Item = (&'a MemberName, T)> + Clone {
        self.members.iter().filter_map(move |(name, member)| Some((name, part(member)?)))
    }

    /// Returns the names of the members that meet a condition.
    pub(crate) fn names_of(&self, is_wanted: impl Fn(&Member) -> bool) -> Vec<MemberName> {
        self.members.iter().filter(|(_, member)| is_wanted(member)).map(|(name, _)| name.clone()).collect()
    }
}
