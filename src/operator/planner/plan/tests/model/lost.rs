//! Quorum-loss recovery in the model: one member forces a new cluster from its volume, with a token or by hand.
//!
//! The model asserts that two epochs of a cluster never both have a quorum, and that no acknowledged write is discarded
//! without a warning.

use kvorum_api::RecoveryVerdict;
use kvorum_core::recovery::{self, CHECKSUM_OK, Epoch, Evidence, Survivor, Token};

use super::{World, WorldVolume};
use crate::names::MemberName;
use crate::observed::{Listed, Node, Observed, VolumeState};
use crate::plan::safety::quorum;

impl World {
    /// Applies a recovery token as the server does: only once, and only to the volume that it was issued for, with an
    /// unchanged log. Returns false if the member rejects the token.
    pub(super) fn apply_recovery_token(&mut self, member: &MemberName, token: &str) -> bool {
        let token: Token = token.parse().expect("the operator writes tokens that can be read");
        let position = self.position(member);
        // The member has already applied the token, or reports that its data is unreadable.
        if position.epoch == token.epoch || !self.can_be_source(member) {
            return true;
        }
        let is_valid = position.member_id == token.member.to_string()
            && u64::from_str_radix(&position.disk, 16) == Ok(token.disk)
            && position.epoch.counter() < token.epoch.counter()
            && position.last() == token.last;
        if is_valid {
            self.salvage(member);
            self.assert_no_silent_loss(member);
            self.start_epoch(member, token);
        }
        is_valid
    }

    /// Returns whether the member's data is intact or partly readable.
    fn can_be_source(&self, member: &MemberName) -> bool {
        !self.unfit.contains(member) || self.readable.contains_key(member)
    }

    /// Discards the unreadable part of the member's log.
    fn salvage(&mut self, member: &MemberName) {
        if let Some((last, volume)) = self.readable.remove(member).zip(self.volumes.get_mut(member)) {
            volume.log = volume.log.up_to(last);
            self.unfit.remove(member);
        }
    }

    /// Starts the token's epoch, with this member as the only voter.
    fn start_epoch(&mut self, member: &MemberName, token: Token) {
        self.assert_fenced(member);
        self.record(|| format!("{member} forces a new cluster"));
        let ended = (self.epoch.clone(), (*self.list).clone());
        self.old_lists.push(ended);
        let peer_urls = vec![Self::addressing().peer_url(member)];
        self.list.set(vec![Listed { id: token.member, name: member.to_string(), peer_urls, learner: false }]);
        self.epoch = token.epoch.clone();
        self.changes += 1;
        if let Some(volume) = self.volumes.get_mut(member) {
            volume.epoch = token.epoch;
            self.log = volume.log.clone();
        }
        self.in_sync = [token.member].into();
        self.lead(token.member);
    }

    /// Follows docs/fix/quorum-on-kubernetes.md: pauses the operator, stops all Pods, plans a recovery from the
    /// available data directories, deletes the other volumes, and resumes. Returns false if no volume can be the
    /// source.
    pub(in crate::plan::tests) fn recover_by_hand(&mut self) -> bool {
        let is_available = |(name, volume): &(&MemberName, &WorldVolume)| {
            let is_there = volume.state == VolumeState::Usable && self.node(name) != Node::Gone;
            is_there && volume.data.is_some() && !volume.annotations.retired && !self.cut_off.contains(*name)
        };
        let survivors = self.volumes.iter().filter(is_available).filter(|(name, _)| self.can_be_source(name));
        let survivors =
            survivors.map(|(name, _)| Survivor { name: name.to_string(), position: self.position(name) });
        let mut survivors: Vec<_> = survivors.collect();
        let last =
            survivors.iter().map(|survivor| survivor.position.epoch.clone()).max_by_key(Epoch::counter);
        let Some(epoch) = last else { return false };
        survivors.retain(|survivor| survivor.position.epoch == epoch);
        let Ok(plan) = recovery::plan(&survivors, &Evidence { epoch, ..Evidence::default() }) else {
            return false;
        };
        let source = MemberName::parse("db", &plan.source.name).expect("the operator created the source");
        self.spec.paused = true;
        let _paused = self.reconcile(1.0, true);
        self.pods.clear();
        self.volumes.retain(|name, volume| *name == source || volume.annotations.retired);
        self.salvage(&source);
        self.start_epoch(&source, plan.token().expect("the source has valid IDs"));
        self.append_forced_membership(&source);
        self.spec.paused = false;
        true
    }

    /// Asserts, when a recovery begins, that the voters that are not known to be lost are no quorum. A voter is lost if
    /// its data is gone or the user has declared it lost. It is not enough that it does not respond.
    pub(super) fn assert_majority_is_lost(&self, seen: &Observed) {
        let is_lost = |listed: &&Listed| {
            let treated_as_lost = seen.spec.recovery.treat_as_lost.contains(&listed.name);
            let Some(name) = self.name_of(listed) else { return treated_as_lost };
            let volume = self.volumes.get(&name).filter(|volume| volume.data == Some(listed.id));
            // A member's volume is retired only after the user's confirmation. See `release`.
            let volume =
                volume.filter(|volume| volume.state != VolumeState::Lost && !volume.annotations.retired);
            let node_gone = seen.volume(&name).is_some_and(|volume| seen.lost_node_of(volume).is_some());
            volume.is_none() || self.unfit.contains(&name) || node_gone || treated_as_lost
        };
        let lost: Vec<_> = self.list.iter().filter(|listed| !listed.learner).filter(is_lost).collect();
        // An earlier recovery may have started its epoch unobserved. That epoch ends when its source is lost.
        let is_later = seen.epoch().counter() > self.epoch.counter();
        let last_recovery = seen.last_status.recovery.as_ref().and_then(|recovery| recovery.history.last());
        let is_source_lost =
            last_recovery.is_some_and(|last| lost.iter().any(|listed| listed.name == last.source));
        let lost = lost.len();
        let voters = self.voters();
        assert!(
            seen.adoption_obstacle().is_some()
                || voters == 0
                || (is_later && is_source_lost)
                || voters - lost < quorum(voters),
            "{lost} of {voters} voters are lost, but the others are discarded"
        );
    }

    /// Asserts that the old voters that could still take part are no quorum.
    pub(super) fn assert_fenced(&self, source: &MemberName) {
        let unfenced =
            self.list.iter().filter(|listed| !listed.learner && self.may_take_part(listed, source));
        let unfenced = unfenced.count();
        let voters = self.voters();
        assert!(
            unfenced < quorum(voters),
            "{unfenced} of {voters} old voters could form a quorum without {source}"
        );
    }

    pub(super) fn assert_fenced_if_formed(&self) {
        if !self.list.is_empty() {
            self.assert_fenced(&self.name(u32::MAX));
        }
    }

    /// Asserts that the source has every acknowledged entry if the plan claims to be lossless. In any case, the source
    /// must have every acknowledged entry of the plan's intact survivors.
    fn assert_no_silent_loss(&self, source: &MemberName) {
        let recovery = self.status.recovery.as_ref();
        let last_recovery = recovery.and_then(|status| status.history.last());
        let claims_lossless = last_recovery.is_some_and(|last| last.verdict == RecoveryVerdict::Lossless);
        let log = &self.volumes[source].log;
        assert!(
            log.holds_all_of(&self.log) || !claims_lossless,
            "{source} ends with {}, {} was acknowledged, but the plan claims to be lossless",
            log.end(),
            self.log.end()
        );
        let plan = recovery.and_then(|status| status.plan.as_ref());
        let intact =
            plan.iter().flat_map(|plan| &plan.survivors).filter(|survivor| survivor.checksum == CHECKSUM_OK);
        for survivor in intact {
            let volume = MemberName::parse("db", &survivor.member).and_then(|name| self.volumes.get(&name));
            let acknowledged = volume.map_or(0, |volume| volume.log.common(&self.log));
            let kept = log.common(&self.log);
            assert!(
                kept >= acknowledged,
                "{source} forces a new cluster at index {kept}, but {} has {acknowledged}",
                survivor.member
            );
        }
    }

    /// Returns whether the member has a Pod, even an unreachable one, that can run on data of the ending epoch.
    fn may_take_part(&self, listed: &Listed, except: &MemberName) -> bool {
        let Some(name) = self.name_of(listed) else { return self.unmanaged.contains(&listed.id) };
        let pod = self.pods.get(&name).filter(|pod| !pod.holds && !pod.has_rejected_token);
        name != *except && self.data(&name).is_some() && pod.is_some() && !self.unfit.contains(&name)
    }

    /// Asserts that no past epoch has enough running voters for a quorum.
    pub(super) fn assert_old_epochs_are_over(&self) {
        for (epoch, list) in self.old_lists.iter() {
            let voters = || list.iter().filter(|listed| !listed.learner);
            let up = voters().filter(|listed| self.is_up_in(listed, epoch)).count();
            assert!(up < quorum(voters().count()), "{up} voters of epoch {epoch} are up again: {list:?}");
        }
    }

    fn is_up_in(&self, listed: &Listed, epoch: &Epoch) -> bool {
        let Some(name) = self.name_of(listed) else { return self.unmanaged.contains(&listed.id) };
        let old =
            self.volumes.get(&name).filter(|volume| volume.data == Some(listed.id) && volume.epoch == *epoch);
        let pod = self.pods.get(&name).filter(|pod| !pod.holds && !pod.has_rejected_token);
        old.is_some() && pod.is_some() && !self.unfit.contains(&name)
    }
}
