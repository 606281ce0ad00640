//! A majority that is lost, on the model's side: one disk begins anew, and people help where the
//! operator asks them to. What must never be: two lives of a cluster that can both decide, and an
//! acknowledged write that is given up unsaid.

use kvorum_api::RecoveryVerdict;
use kvorum_core::recovery::{self, CHECKSUM_OK, Epoch, Evidence, Survivor, Token};

use super::{World, WorldVolume};
use crate::names::MemberName;
use crate::observed::{Listed, Node, Observed, VolumeState};
use crate::plan::safety::quorum;

impl World {
    /// The server's own rule: once, and only on the very disk that the token is for, as it was when that was
    /// made. `false` when it does not take the token.
    pub(super) fn begin_anew(&mut self, member: &MemberName, token: &str) -> bool {
        let token: Token = token.parse().expect("the operator writes tokens that can be read");
        let position = self.position(member);
        // It has begun already, or says that it cannot be read.
        if position.epoch == token.epoch || !self.can_be_source(member) {
            return true;
        }
        let right = position.member_id == token.member.to_string()
            && u64::from_str_radix(&position.disk, 16) == Ok(token.disk)
            && position.epoch.counter() < token.epoch.counter()
            && position.last() == token.last;
        if right {
            self.mend(member);
            self.assert_kept(member);
            self.live_on(member, token);
        }
        right
    }

    /// Its disk is whole, or a part of it can be read.
    fn can_be_source(&self, member: &MemberName) -> bool {
        !self.unfit.contains(member) || self.readable.contains_key(member)
    }

    /// What cannot be read of its disk is gone.
    fn mend(&mut self, member: &MemberName) {
        if let Some((last, volume)) = self.readable.remove(member).zip(self.volumes.get_mut(member)) {
            volume.log = volume.log.up_to(last);
            self.unfit.remove(member);
        }
    }

    /// All of the cluster but this member is over.
    fn live_on(&mut self, member: &MemberName, token: Token) {
        self.assert_fenced(member);
        self.tell(|| format!("{member} begins the cluster anew"));
        let over = (self.epoch.clone(), (*self.list).clone());
        self.old_lists.push(over);
        let peer_urls = vec![Self::addressing().peer_url(member)];
        self.list.set(vec![Listed { id: token.member, name: member.to_string(), peer_urls, learner: false }]);
        self.epoch = token.epoch.clone();
        self.changes += 1;
        if let Some(volume) = self.volumes.get_mut(member) {
            volume.epoch = token.epoch;
            self.log = volume.log.clone();
        }
        self.in_step = [token.member].into();
        self.lead(token.member);
    }

    /// As docs/operations/majority-lost.md says: the operator pauses, nothing runs any more, the directories that can
    /// be had come to a plan, the other disks are taken away, and the operator goes on. `false` when there is nothing
    /// to begin anew with.
    pub(in crate::plan::tests) fn recover_by_hand(&mut self) -> bool {
        let can_be_had = |(name, volume): &(&MemberName, &WorldVolume)| {
            let is_there = volume.state == VolumeState::Usable && self.node(name) != Node::Gone;
            is_there && volume.data.is_some() && !volume.annotations.retired && !self.cut_off.contains(*name)
        };
        let survivors = self.volumes.iter().filter(can_be_had).filter(|(name, _)| self.can_be_source(name));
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
        let source = MemberName::parse("db", &plan.source.name).expect("it is one of ours");
        self.spec.paused = true;
        let _paused = self.reconcile(1.0, true);
        self.pods.clear();
        self.volumes.retain(|name, volume| *name == source || volume.annotations.retired);
        self.mend(&source);
        self.live_on(&source, plan.token().expect("it says who it is"));
        self.begin_log(&source);
        self.spec.paused = false;
        true
    }

    /// Whoever merely does not answer is not lost: so many are known to be, by what is so or by a person's
    /// word, that the others are no majority. Asked when a recovery begins.
    pub(super) fn assert_majority_is_lost(&self, seen: &Observed) {
        let is_lost = |listed: &&Listed| {
            let treated_as_lost = seen.spec.recovery.treat_as_lost.contains(&listed.name);
            let Some(name) = self.name_of(listed) else { return treated_as_lost };
            let volume = self.volumes.get(&name).filter(|volume| volume.data == Some(listed.id));
            // A member's disk is retired by a person's word only, see `release`.
            let volume =
                volume.filter(|volume| volume.state != VolumeState::Lost && !volume.annotations.retired);
            let node_gone = seen.volume(&name).is_some_and(|volume| seen.gone_with(volume).is_some());
            volume.is_none() || self.unfit.contains(&name) || node_gone || treated_as_lost
        };
        let lost: Vec<_> = self.list.iter().filter(|listed| !listed.learner).filter(is_lost).collect();
        // A life that was begun on one disk may have been, for all that anybody knows, and is over with that disk.
        let is_later = seen.epoch().counter() > self.epoch.counter();
        let begun = seen.last_status.recovery.as_ref().and_then(|recovery| recovery.history.last());
        let is_over = begun.is_some_and(|last| lost.iter().any(|listed| listed.name == last.source));
        let (lost, voters) = (lost.len(), self.voters());
        assert!(
            seen.adoption_obstacle().is_some() || (is_later && is_over) || voters - lost < quorum(voters),
            "{lost} of {voters} are lost, and the others are given up"
        );
    }

    /// Whoever of the old voters could still take part could not decide anything.
    pub(super) fn assert_fenced(&self, source: &MemberName) {
        let loose = self.list.iter().filter(|listed| !listed.learner && self.may_take_part(listed, source));
        let (loose, voters) = (loose.count(), self.voters());
        assert!(loose < quorum(voters), "{loose} of {voters} old voters could decide without {source}");
    }

    /// What was acknowledged is in the source's log, or the plan says that it may not be. And whatever else
    /// is lost: what a disk holds that the plan was made on is not, if it was acknowledged.
    fn assert_kept(&self, source: &MemberName) {
        let recovery = self.status.recovery.as_ref();
        let recorded = recovery.and_then(|status| status.history.last());
        let unsaid = recorded.is_some_and(|last| last.verdict == RecoveryVerdict::Lossless);
        let log = &self.volumes[source].log;
        assert!(
            log.holds_all_of(&self.log) || !unsaid,
            "{source} ends with {}, {} was acknowledged, and nothing is said to be lost",
            log.end(),
            self.log.end()
        );
        let plan = recovery.and_then(|status| status.plan.as_ref());
        let whole = plan.iter().flat_map(|plan| &plan.survivors).filter(|left| left.checksum == CHECKSUM_OK);
        for survivor in whole {
            let volume = MemberName::parse("db", &survivor.member).and_then(|name| self.volumes.get(&name));
            let held = volume.map_or(0, |volume| volume.log.common(&self.log));
            let kept = log.common(&self.log);
            assert!(kept >= held, "{source} begins anew with {kept}, and {} has {held}", survivor.member);
        }
    }

    /// Its process is there, or cut off where nobody sees it, on data of the life that is about to end.
    fn may_take_part(&self, listed: &Listed, except: &MemberName) -> bool {
        let Some(name) = self.name_of(listed) else { return self.strangers.contains(&listed.id) };
        let pod = self.pods.get(&name).filter(|pod| !pod.holds && !pod.refuses);
        name != *except && self.data(&name).is_some() && pod.is_some() && !self.unfit.contains(&name)
    }

    /// Of no life that has ended there are so many processes that they could decide.
    pub(super) fn assert_old_epochs_are_over(&self) {
        for (epoch, list) in self.old_lists.iter() {
            let voters = || list.iter().filter(|listed| !listed.learner);
            let up = voters().filter(|listed| self.is_up_in(listed, epoch)).count();
            assert!(up < quorum(voters().count()), "{up} voters of epoch {epoch} are up again: {list:?}");
        }
    }

    fn is_up_in(&self, listed: &Listed, epoch: &Epoch) -> bool {
        let Some(name) = self.name_of(listed) else { return self.strangers.contains(&listed.id) };
        let old =
            self.volumes.get(&name).filter(|volume| volume.data == Some(listed.id) && volume.epoch == *epoch);
        let pod = self.pods.get(&name).filter(|pod| !pod.holds && !pod.refuses);
        old.is_some() && pod.is_some() && !self.unfit.contains(&name)
    }
}
