//! Chooses the cluster ID, the epoch and the member list that count, if members, volumes and the status disagree.

use kvorum_core::recovery::Epoch;
use kvorum_core::types::ClusterId;

use crate::names::MemberName;
use crate::observed::{MemberList, Observed, RunningStatus};

impl Observed {
    /// Returns the cluster ID from the members, `spec.recovery.source`, the status or the PVCs, in that order. A
    /// cluster with an ID is bootstrapped.
    pub fn cluster_id(&self) -> Option<ClusterId> {
        let reported = self.running().map(|(_, status)| status.cluster).next();
        let published = || self.memory().cluster_id.and_then(|id| id.parse().ok());
        let annotated = || {
            self.active_annotations()
                .map(|(_, annotations)| annotations)
                .filter(|annotations| annotations.cluster_id.is_some())
                .min_by_key(|annotations| annotations.owner != self.cluster.uid)?
                .cluster_id
        };
        reported.or_else(|| self.chosen_cluster()).or_else(published).or_else(annotated)
    }

    /// Returns the recovery epoch that a healthy member reports. Without one, returns the latest epoch in the status,
    /// in a recovery that has started, or on the PVCs.
    pub fn epoch(&self) -> Epoch {
        if let Some(epoch) = self.authority().and_then(|status| status.epoch.clone()) {
            return epoch;
        }
        let plan = self.memory().recovery.and_then(|recovery| recovery.plan.as_ref());
        let started = plan.filter(|plan| plan.begun.is_some()).map(|plan| plan.epoch.as_str());
        let has_chosen_other_cluster =
            self.chosen_cluster().is_some_and(|id| self.memory().cluster_id != Some(&id.to_string()));
        let published = if has_chosen_other_cluster { [None, None] } else { [started, self.memory().epoch] };
        let published = published.into_iter().flatten().filter_map(|epoch| epoch.parse().ok());
        // The PVCs come last, so they decide between two epochs with the same counter.
        let cluster = self.cluster_id();
        let all = published.chain(
            self.active_annotations()
                .map(|(_, annotations)| annotations)
                .filter(|annotations| annotations.cluster_id == cluster)
                .map(|annotations| annotations.epoch.clone()),
        );
        all.max_by_key(Epoch::counter).unwrap_or_default()
    }

    /// Returns a linearizable member list, preferably the leader's.
    pub fn list(&self) -> Option<&MemberList> {
        self.authority()?.list.as_ref()
    }

    fn authority(&self) -> Option<&RunningStatus> {
        // A member on a copied volume may have reached the original cluster.
        if self.copy_origin().is_some() {
            return None;
        }
        // If two clusters respond, only the one that the status names counts.
        let named = self.memory().cluster_id.and_then(|id| id.parse().ok());
        let named = named.filter(|id| self.running().any(|(_, status)| status.cluster == *id));
        let statuses = || {
            self.running()
                .map(|(_, status)| status)
                .filter(|status| named.is_none_or(|id| status.cluster == id))
        };
        let healthy = || statuses().filter(|status| status.healthy && status.list.is_some());
        healthy().find(|status| status.leader == Some(status.member)).or_else(|| healthy().next())
    }

    /// Returns an ordinal above that of every current or former member, Pod and PVC.
    pub fn next_ordinal(&self) -> u32 {
        self.volumes().map(|(name, _)| name.ordinal() + 1).fold(self.first_unused_ordinal(), u32::max)
    }

    /// Like [`Self::next_ordinal`], but a reservation does not use up its name.
    pub(crate) fn first_unused_ordinal(&self) -> u32 {
        let existing =
            self.members.iter().filter(|(_, member)| member.pod.is_some() || member.volume.is_some());
        let objects = existing
            .map(|(name, _)| name)
            .filter(|name| !self.awaits_member_id(name))
            .map(MemberName::ordinal);
        let listed = self.list().into_iter().flat_map(|list| &list.members);
        let listed = listed.filter_map(|member| self.name_of(member)).map(|name| name.ordinal());
        let recorded = self.annotations().map(|(_, annotations)| annotations.next_ordinal).max().unwrap_or(0);
        let voters = self.annotations().flat_map(|(_, annotations)| annotations.voters.iter().copied());
        let above = objects.chain(listed).chain(voters).max().map_or(0, |ordinal| ordinal + 1);
        let published = u32::try_from(self.memory().next_ordinal).unwrap_or(0);
        above.max(recorded).max(published).max(self.first_restored_ordinal())
    }
}
