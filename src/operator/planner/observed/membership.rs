//! The membership view: the member list, joined with each member's Pod, PVC and status.

use std::collections::BTreeSet;

use kvorum_core::types::MemberId;

use crate::names::{MemberName, RESTART};
use crate::observed::{Listed, Member, MemberPod, Observed, PodState, RunningStatus, Volume};
use crate::settings::Settings;

/// A member is in sync if it lacks at most this many entries. A busy cluster writes that many between the queries of
/// the leader and of the member.
const IN_SYNC_ENTRIES_MAX: u64 = 1_000;

/// The members of a cluster that has a quorum.
pub(crate) struct Membership<'a> {
    pub(crate) observed: &'a Observed,
    /// The members that the operator created, by ordinal.
    pub(crate) members: Vec<ListedMember<'a>>,
    /// The members that the operator did not create.
    pub(crate) unmanaged: Vec<&'a Listed>,
}

/// One member.
pub(crate) struct ListedMember<'a> {
    pub(crate) name: MemberName,
    pub(crate) listed: &'a Listed,
    pub(crate) pod: Option<&'a MemberPod>,
    /// `None` if the volume is missing or lost.
    pub(crate) volume: Option<&'a Volume>,
    /// Its status, if that has the listed member ID.
    pub(crate) status: Option<&'a RunningStatus>,
    /// Everything that was observed under its name.
    pub(crate) record: &'a Member,
    needs_restart: bool,
}

impl<'a> Membership<'a> {
    /// Returns `None` without a linearizable member list.
    pub(crate) fn of(observed: &'a Observed) -> Option<Self> {
        let list = observed.list()?;
        let mut membership = Membership { observed, members: Vec::new(), unmanaged: Vec::new() };
        for listed in &list.members {
            match observed.name_of(listed) {
                Some(name) => membership.members.push(ListedMember::of(observed, name, listed)),
                None => membership.unmanaged.push(listed),
            }
        }
        membership.members.sort_by(|a, b| a.name.cmp(&b.name));
        Some(membership)
    }

    /// Counts the voters, including unmanaged ones.
    pub(crate) fn voters(&self) -> usize {
        self.managed_voters().count() + self.unmanaged_voters().count()
    }

    /// Returns the unmanaged members with their peer URLs.
    pub(crate) fn unmanaged_names(&self) -> Vec<String> {
        let named = |listed: &&Listed| {
            let pending = if listed.is_vote_pending() { ", no vote yet" } else { "" };
            format!("{} ({}{pending})", listed.display_name(), listed.peer_urls.join(", "))
        };
        self.unmanaged.iter().map(named).collect()
    }

    fn unmanaged_voters(&self) -> impl Iterator<Item = &Listed> {
        self.unmanaged.iter().copied().filter(|listed| !listed.learner)
    }

    /// Counts the unmanaged voters, and those of them that are known to serve.
    pub(crate) fn unmanaged_votes(&self) -> (usize, usize) {
        let leads = |id| self.observed.running().any(|(_, status)| status.leader == Some(id));
        let serves = |listed: &&Listed| self.is_unmanaged_voter_healthy(listed) || leads(listed.id);
        (self.unmanaged_voters().count(), self.unmanaged_voters().filter(serves).count())
    }

    /// An unmanaged voter is healthy if it has received its data and the leader is connected to it.
    fn is_unmanaged_voter_healthy(&self, listed: &Listed) -> bool {
        listed.started() && self.has_link(listed.id)
    }

    /// Returns whether the leader reports a connection to the member.
    pub(crate) fn has_link(&self, id: MemberId) -> bool {
        self.observed.links.as_ref().is_some_and(|links| links.up.contains(&id))
    }

    /// Returns the voters that count in a strict reconfiguration check, if the leader reported its connections.
    pub(crate) fn settled_voters(&self) -> Option<BTreeSet<MemberId>> {
        let links = self.observed.links.as_ref()?;
        let voters = self.managed_voters().map(|member| member.listed).chain(self.unmanaged_voters());
        let counts = |id: &MemberId| self.is_leader(*id) || links.settled.contains(id);
        Some(voters.map(|listed| listed.id).filter(counts).collect())
    }

    pub(crate) fn managed_voters(&self) -> impl Iterator<Item = &ListedMember<'a>> {
        self.members.iter().filter(|member| !member.listed.learner)
    }

    pub(crate) fn learners(&self) -> impl Iterator<Item = &ListedMember<'a>> {
        self.members.iter().filter(|member| member.listed.learner)
    }

    /// Counts the healthy voters, including unmanaged ones.
    pub(crate) fn healthy_voters(&self) -> usize {
        let unmanaged = self.unmanaged_voters().filter(|listed| self.is_unmanaged_voter_healthy(listed));
        self.managed_voters().filter(|member| member.healthy()).count() + unmanaged.count()
    }

    pub(crate) fn unhealthy_voters(&self) -> Vec<MemberName> {
        self.managed_voters().filter(|member| !member.healthy()).map(|member| member.name.clone()).collect()
    }

    pub(crate) fn member(&self, name: &MemberName) -> Option<&ListedMember<'a>> {
        self.members.iter().find(|member| member.name == *name)
    }

    /// Returns the leader. If two members claim to lead, the longer log wins.
    pub(crate) fn leader(&self) -> Option<&ListedMember<'a>> {
        let leading = self.managed_voters().filter(|member| member.leads());
        leading.max_by_key(|member| member.status.map(|status| status.last))
    }

    pub(crate) fn is_leader(&self, id: MemberId) -> bool {
        self.leader().is_some_and(|leader| leader.listed.id == id)
    }

    /// Returns whether the member is in sync. The server's own rule, 90% of the leader's log, is too lax for a long log.
    pub(crate) fn is_in_sync(&self, member: &ListedMember<'_>) -> bool {
        let (Some(status), Some(leader)) = (member.status, self.leader().and_then(|leader| leader.status))
        else {
            return false;
        };
        let applied = status.applied.0;
        let leader_applied = leader.applied.0;
        applied + IN_SYNC_ENTRIES_MAX >= leader_applied && applied * 10 >= leader_applied * 9
    }

    /// Returns the best target for a leadership transfer: a healthy voter that is in sync, has no volume fault and is
    /// not in `except`. It prefers the longest log, and then the lowest ordinal.
    pub(crate) fn transfer_target(&self, except: &[MemberName]) -> Option<&ListedMember<'a>> {
        let is_candidate = |member: &&ListedMember<'a>| {
            member.healthy()
                && !member.has_volume_fault()
                && self.is_in_sync(member)
                && !except.contains(&member.name)
                && !self.is_leader(member.listed.id)
        };
        let mut candidates: Vec<_> = self.managed_voters().filter(is_candidate).collect();
        candidates.sort_by_key(|member| {
            (std::cmp::Reverse(member.status.map(|status| status.last)), member.name.ordinal())
        });
        candidates.first().copied()
    }
}

impl<'a> ListedMember<'a> {
    fn of(observed: &'a Observed, name: MemberName, listed: &'a Listed) -> Self {
        let record = observed.member(&name);
        let status = record.running().filter(|status| status.member == listed.id);
        let volume = record.volume.as_ref().filter(|volume| !volume.is_lost());
        let pod = record.pod.as_ref();
        let needs_restart = pod.is_some_and(|pod| observed.requests_restart_of(pod));
        ListedMember { name, listed, pod, volume, status, record, needs_restart }
    }

    /// Returns whether it serves, or follows the leader as a learner.
    pub(crate) fn healthy(&self) -> bool {
        self.status.is_some_and(|status| status.healthy)
    }

    /// Returns whether it is repairing its files, or has stepped aside because its volume is full.
    pub(crate) fn has_volume_fault(&self) -> bool {
        self.record.is_damaged() || self.record.has_full_volume()
    }

    /// Returns the bootstrap attempt that its volume was created for, or 0.
    pub(crate) fn attempt(&self) -> u32 {
        self.volume
            .and_then(|volume| volume.annotations.as_ref())
            .map_or(0, |annotations| annotations.attempt)
    }

    fn leads(&self) -> bool {
        self.status.is_some_and(|status| status.leader == Some(status.member))
    }

    /// Returns the spec fields that its Pod does not have yet.
    pub(crate) fn outdated(&self, wanted: &Settings) -> Vec<String> {
        let Some(pod) = self.pod else { return Vec::new() };
        let mut fields = outdated(pod, wanted);
        fields.extend(pod.quota_outdated.then(|| "spec.storage.size".to_owned()));
        fields.extend(self.needs_restart.then(|| RESTART.to_owned()));
        fields
    }

    /// Returns whether its Pod has a node and is not leaving it.
    pub(crate) fn is_scheduled(&self) -> bool {
        self.pod.is_some_and(MemberPod::is_scheduled)
    }

    /// Returns the node of its Pod, or else the node that its volume is bound to.
    pub(crate) fn node(&self) -> Option<&'a str> {
        self.pod.and_then(|pod| pod.node.as_deref()).or_else(|| self.volume?.node.as_deref())
    }

    /// Returns whether its Pod runs, even if the member does not respond.
    pub(crate) fn running(&self) -> bool {
        self.pod.is_some_and(|pod| pod.state == PodState::Running)
    }
}

/// Returns the fields in which a Pod differs from the desired settings.
pub(crate) fn outdated(pod: &MemberPod, wanted: &Settings) -> Vec<String> {
    wanted.differences(&pod.settings).into_keys().map(str::to_owned).collect()
}
