//! What the operator does to the model's world, call by call. A platform reaches no object but the very one that was
//! found, and writes no mark over one that has changed since; servers change no membership but the one that was seen.

use std::collections::BTreeMap;

use kvorum_api::RetentionPolicy;
use kvorum_core::types::{LogIndex, MemberId};

use super::look::{Drift, Found, Look};
use super::{World, WorldPod, WorldVolume};
use crate::disruption::Disruption;
use crate::names::MemberName;
use crate::observed::{Listed, PodState, Service, VolumeAnnotations, VolumeState};
use crate::plan::claims;
use crate::plan::safety::quorum;
use crate::settings::Settings;
use crate::step::{Grant, Plan, StartOptions, Step};

/// `false` when it failed. That ends the step.
type Call<'a> = Box<dyn FnOnce(&mut World) -> bool + 'a>;

fn call<'a>(call: impl FnOnce(&mut World) -> bool + 'a) -> Call<'a> {
    Box::new(call)
}

impl World {
    /// The step of a plan that was made known long ago, by an operator that has slept since.
    pub(in crate::plan::tests) fn perform_late(&mut self, plan: &Plan, look: &Look) {
        self.overtaken = true;
        self.perform(&plan.step, 1.0, look);
        self.check();
        self.overtaken = false;
    }

    /// Makes so many of its calls.
    pub(super) fn perform(&mut self, step: &Step, part: f64, look: &Look) {
        if Disruption::of(step, &look.seen)
            .is_some_and(|disruption| self.has_missed_eviction(&disruption, look))
        {
            return;
        }
        let calls = self.calls(step, look);
        let made = ((calls.len() as f64) * part).round() as usize;
        for call in calls.into_iter().take(made) {
            if !call(self) {
                break;
            }
        }
        self.elect();
    }

    /// The check that the platform makes after it has closed the budget.
    fn has_missed_eviction(&self, disruption: &Disruption, look: &Look) -> bool {
        disruption.others().any(|voter| {
            let before = look.found.pods.get(voter).filter(|pod| !pod.state.is_stopping());
            before.is_some_and(|before| {
                self.pods.get(voter).is_none_or(|pod| pod.made != before.made || pod.state.is_stopping())
            })
        })
    }

    fn calls<'a>(&self, step: &'a Step, look: &'a Look) -> Vec<Call<'a>> {
        let found = &look.found;
        match step {
            Step::Nothing => Vec::new(),
            Step::Apply { owned_resources, .. } => {
                let drifts = found.drifts(owned_resources).into_iter();
                drifts.map(|drift| call(move |world| world.bring_up(&drift, found))).collect()
            }
            Step::Annotate { volume_annotations } => volume_annotations
                .iter()
                .map(|(member, annotations)| call(move |world| world.annotate(member, annotations, found)))
                .collect(),
            Step::Form { initial_members, .. } => self.initial_members(initial_members, found),
            Step::Start(start_options) => self.initial_members(std::slice::from_ref(start_options), found),
            // Whoever comes after must know all that had leave.
            Step::Grant { grants } => {
                let annotations = |grant: &'a Grant| {
                    call(move |world| world.annotate(&grant.member, &grant.annotations, found))
                };
                let granted = |grant: &'a Grant| call(move |world| world.issue_grant(grant, found));
                grants.iter().map(annotations).chain(grants.iter().map(granted)).collect()
            }
            Step::Stop { member } => vec![call(move |world| world.stop(member, found))],
            // On purpose, however many are left.
            Step::Hibernate { members } => {
                members.iter().map(|member| call(move |world| world.end(member, found))).collect()
            }
            Step::Dismantle { policy } => dismantle(*policy, look),
            Step::ServeDiscovery { token, size } => {
                let settings = Settings::of(&look.seen.spec).of_discovery(token, *size);
                vec![call(World::name_discovery), call(move |world| world.run_discovery(settings))]
            }
            Step::EndDiscovery => {
                vec![
                    call(move |world| world.end_discovery(found)),
                    call(move |world| world.forget_discovery(found)),
                ]
            }
            Step::ReleaseVolume { member, policy } => {
                vec![call(move |world| world.release(member, *policy, look))]
            }
            Step::AddLearner { .. }
            | Step::Promote { .. }
            | Step::MoveLeader { .. }
            | Step::UpdatePeerUrl { .. }
            | Step::Remove { .. } => vec![call(move |world| world.change(step, look))],
        }
    }

    /// Of each its disk and its process. Kubernetes is asked for all at once, and most likely has all disks first; on
    /// one machine each member is begun before the next.
    fn initial_members<'a>(&self, initial_members: &'a [StartOptions], found: &'a Found) -> Vec<Call<'a>> {
        let volume =
            |start_options: &'a StartOptions| call(move |world| world.make_volume(start_options, found));
        let pod = |start_options: &'a StartOptions| call(move |world| world.make_pod(start_options, found));
        match self.on_one_machine {
            true => initial_members
                .iter()
                .flat_map(|start_options| [volume(start_options), pod(start_options)])
                .collect(),
            false => initial_members.iter().map(volume).chain(initial_members.iter().map(pod)).collect(),
        }
    }

    // --- on the platform ---

    /// The process that stands under this name, if it is the one that was found.
    fn pod(&mut self, member: &MemberName, found: &Found) -> Option<&mut WorldPod> {
        let made = found.pods.get(member)?.made;
        // To look for it first leaves what is shared as it is.
        self.pods.get(member).filter(|pod| pod.made == made)?;
        self.pods.get_mut(member)
    }

    fn has_volume(&self, member: &MemberName, found: &Found) -> bool {
        let made =
            |volumes: &BTreeMap<MemberName, WorldVolume>| volumes.get(member).map(|volume| volume.made);
        made(&found.volumes).is_some() && made(&found.volumes) == made(&self.volumes)
    }

    fn bring_up(&mut self, drift: &Drift<'_>, found: &Found) -> bool {
        match drift {
            Drift::Role { member, leaving } => {
                let left_service_at = leaving.then_some(self.now);
                let pod = self.pod(member, found);
                pod.map(|pod| pod.left_service_at = left_service_at).is_some()
            }
            Drift::Annotations { member, annotations } => self.annotate(member, annotations, found),
        }
    }

    /// `false` when the disk that was found is gone, or somebody else has marked it since.
    fn annotate(&mut self, member: &MemberName, annotations: &VolumeAnnotations, found: &Found) -> bool {
        let Some(seen) = found.volumes.get(member) else { return true };
        if seen.is_annotated && seen.annotations == *annotations {
            return true;
        }
        let is_as_seen =
            self.has_volume(member, found) && self.volumes[member].annotations == seen.annotations;
        let volume = self.volumes.get_mut(member).filter(|_| is_as_seen);
        volume.map(|volume| (volume.annotations, volume.is_annotated) = (annotations.clone(), true)).is_some()
    }

    /// Marks the one that was found, even if it has gone since, and makes one where none was.
    fn make_volume(&mut self, start_options: &StartOptions, found: &Found) -> bool {
        let member = &start_options.member;
        if found.volumes.contains_key(member) {
            return start_options
                .annotations_to_write()
                .is_none_or(|annotations| self.annotate(member, annotations, found));
        }
        if let Some(held) = self.volumes.get(member) {
            return held.annotations == start_options.annotations;
        }
        let (made, life, annotations) = (self.count(), self.fresh_life(), start_options.annotations.clone());
        let (log, epoch, state) = (self.log.clone(), self.epoch.clone(), VolumeState::Usable);
        let requested_bytes = self.new_claim_bytes();
        // It is made where there is room.
        self.nodes.remove(member);
        self.volumes.insert(
            member.clone(),
            WorldVolume {
                made,
                annotations,
                is_annotated: true,
                requested_bytes,
                data: None,
                life,
                epoch,
                log,
                state,
                node: None,
            },
        );
        true
    }

    /// The one that was found is over, and cleared away first.
    fn make_pod(&mut self, start_options: &StartOptions, found: &Found) -> bool {
        let member = &start_options.member;
        let is_over = |pod: &mut WorldPod| pod.state.is_terminated();
        if self.pods.contains_key(member) && !self.pod(member, found).is_some_and(is_over) {
            return true;
        }
        let pod = WorldPod {
            made: self.count(),
            state: PodState::Starting { detail: "it has no node yet".to_owned() },
            has_restarted: false,
            // The state keys of the explorations cover the age of a Pod only on a site.
            created: (self.volume_bytes_max.is_some() || self.site.is_some()).then_some(self.now),
            node: None,
            avoid: start_options.avoid.clone().into(),
            settings: start_options.settings.clone(),
            holds: start_options.hold,
            token: start_options.annotations.token.clone().filter(|_| !start_options.hold),
            refuses: false,
            initial_cluster_state: start_options.initial_cluster_state,
            way: start_options.way.clone(),
            initial_members: start_options.initial_cluster.len(),
            left_service_at: None,
            restart: self.restart.clone(),
        };
        self.pods.insert(member.clone(), pod);
        true
    }

    /// Whoever has another disk by now, or another process, does not take it; the others do.
    fn issue_grant(&mut self, grant: &Grant, found: &Found) -> bool {
        let hears = self.pod(&grant.member, found).is_some_and(|pod| pod.state == PodState::Running);
        let volume =
            self.volumes.get(&grant.member).filter(|volume| hears && volume.life == grant.directory_id);
        if let Some(volume) = volume {
            assert_eq!(
                volume.annotations.grant.as_ref(),
                Some(&grant.directory_id),
                "leave is not written down"
            );
            self.grant.insert(grant.directory_id.clone());
        }
        true
    }

    fn end(&mut self, member: &MemberName, found: &Found) -> bool {
        if let Some(pod) = self.pod(member, found) {
            pod.state = PodState::Stopping;
        }
        true
    }

    fn stop(&mut self, member: &MemberName, found: &Found) -> bool {
        let voter = self.listed(member).is_some_and(|listed| !listed.learner && self.serves(listed));
        let is_found = self.pod(member, found).is_some();
        if is_found && voter && self.voters() > 2 && self.quorate() {
            let left = self.serving_voters() - 1;
            assert!(left >= quorum(self.voters()), "stopping {member} leaves {left} of {}", self.voters());
        }
        self.end(member, found)
    }

    fn release(&mut self, member: &MemberName, policy: RetentionPolicy, look: &Look) -> bool {
        let Some(seen) = look.found.volumes.get(member).filter(|_| self.has_volume(member, &look.found))
        else {
            return false;
        };
        if look.seen.is_reservation(member) && self.volumes[member].annotations != seen.annotations {
            return false;
        }
        let given_up = self.confirmed.empty.is_some();
        let is_unbound = look.seen.volume(member).is_some_and(claims::is_unbound) && seen.data.is_none();
        assert!(
            self.listed(member).is_none() || given_up || is_unbound,
            "the disk of member {member} was released"
        );
        if policy == RetentionPolicy::Retain {
            return self.annotate(member, &seen.annotations.clone().retired(look.seen.now), &look.found);
        }
        let kept = seen.annotations.quarantined;
        let well = self.serving_voters() == self.voters();
        assert!(kept.is_none() || well, "the disk of {member} is deleted while not all is well");
        assert!(kept != Some(self.now), "the disk of {member}, which has just failed, is deleted");
        self.delete_volume(member, &look.found)
    }

    fn delete_volume(&mut self, member: &MemberName, found: &Found) -> bool {
        if self.has_volume(member, found) {
            self.volumes.remove(member);
        }
        true
    }

    /// Members are to find it by its name as soon as it runs.
    fn name_discovery(&mut self) -> bool {
        self.service.get_or_insert_with(Service::only_named);
        true
    }

    fn run_discovery(&mut self, settings: Settings) -> bool {
        if self.service.as_ref().is_none_or(|service| service.settings.token().is_none()) {
            let client_url = Some("http://10.0.0.1:8087".to_owned());
            self.service = Some(Service { state: PodState::Running, settings, client_url });
            self.service_made = self.count();
        }
        true
    }

    fn end_discovery(&mut self, found: &Found) -> bool {
        if self.service_made == found.service_made {
            self.service = None;
            self.name_discovery();
        }
        true
    }

    fn forget_discovery(&mut self, found: &Found) -> bool {
        if self.service_made == found.service_made {
            self.service = None;
        }
        true
    }

    // --- on the members ---

    /// Whether the servers do what they are asked. An operator that has looked at the world as it is
    /// asks for nothing that they refuse.
    fn grants(&self, granted: bool, refusal: impl FnOnce() -> String) -> bool {
        assert!(granted || self.overtaken, "the servers refuse: {}", refusal());
        granted
    }

    fn change(&mut self, step: &Step, look: &Look) -> bool {
        let seen = look.seen.list().and_then(|list| list.seen);
        if step.changes_membership()
            && !self.grants(seen == Some(LogIndex(self.changes)), || {
                format!("{step}: the membership has changed")
            })
        {
            return false;
        }
        match step {
            Step::AddLearner { member, peer_url } => self.add_learner(member, peer_url),
            Step::UpdatePeerUrl { id, peer_url, .. } => {
                let listed = self.list.iter_mut().find(|listed| listed.id == *id).expect("a member");
                listed.peer_urls = vec![peer_url.clone()];
            }
            Step::Promote { id, .. } => self.promote(*id),
            Step::Remove { id, .. } => self.remove(*id),
            Step::MoveLeader { to_id, .. } => self.hand_over(*to_id, look),
            _ => {}
        }
        true
    }

    /// The one that led is asked to.
    fn hand_over(&mut self, to: MemberId, look: &Look) {
        let led = look
            .seen
            .running()
            .any(|(_, status)| Some(status.member) == self.leader && status.leader == self.leader);
        let fit = self.list.iter().any(|listed| listed.id == to && !listed.learner && self.serves(listed));
        if self.grants(led && fit, || format!("{to} cannot lead")) {
            self.lead(to);
        }
    }

    fn add_learner(&mut self, member: &MemberName, peer_url: &str) {
        let alone = self.list.iter().all(|listed| !listed.learner);
        let (settled, voters) = (self.settled_voters(), self.voters());
        let healthy = voters == 1 || settled >= quorum(voters + 1);
        if !(self.grants(self.quorate(), || format!("there is no quorum to add {member}"))
            && self.grants(alone, || format!("a second learner: {member}"))
            && self.grants(healthy, || format!("unhealthy cluster: {settled} of {voters}")))
        {
            return;
        }
        assert!(!self.used.contains(&member.ordinal()), "the name {member} is used again");
        let id = self.fresh_id();
        self.list.push(Listed {
            id,
            name: String::new(),
            peer_urls: vec![peer_url.to_owned()],
            learner: true,
        });
        self.changed();
    }

    fn promote(&mut self, id: MemberId) {
        if !self.grants(self.in_step.contains(&id), || format!("{id} is not in step")) {
            return;
        }
        let after = quorum(self.voters() + 1);
        let Some(learner) = self.list.iter().position(|listed| listed.id == id && listed.learner) else {
            assert!(self.overtaken, "{id} is no learner");
            return;
        };
        let serving = self.serving_voters() + usize::from(self.serves(&self.list[learner]));
        assert!(serving >= after, "promoting {id} leaves {serving} serving, {after} are needed");
        self.list[learner].learner = false;
        self.changed();
    }

    fn remove(&mut self, id: MemberId) {
        let (settled, voters) = (self.settled_voters(), self.voters());
        let target = self.list.iter().find(|listed| listed.id == id && !listed.learner);
        let is_up = target.is_some_and(|target| self.serves(target));
        let healthy = !is_up || settled > quorum(voters - 1);
        if !(self.grants(self.quorate(), || format!("there is no quorum to remove {id}"))
            && self.grants(healthy, || format!("unhealthy cluster: {settled} of {voters}")))
        {
            return;
        }
        let Some(gone) = self.list.iter().position(|listed| listed.id == id) else {
            assert!(self.overtaken, "{id} has left already");
            return;
        };
        let gone = self.list.remove(gone);
        let name = self.name_of(&gone);
        let pod = name.and_then(|name| self.pods.get(&name));
        let led = pod.is_some_and(|pod| pod.left_service_at.is_none() && !gone.learner);
        assert!(!(led && self.serves(&gone)) || self.overtaken, "clients are led to {id} while it leaves");
        let (serving, voters) = (self.serving_voters(), self.voters());
        assert!(gone.learner || serving >= quorum(voters), "removing {id} leaves {serving} of {voters}");
        assert!(self.leader != Some(id), "the leader was removed without handing over");
        self.in_step.remove(&id);
        self.changed();
    }
}

/// Members first, then the disks that were theirs.
fn dismantle(policy: RetentionPolicy, look: &Look) -> Vec<Call<'_>> {
    let found = &look.found;
    if !found.pods.is_empty() {
        return found.pods.keys().map(|member| call(move |world| world.end(member, found))).collect();
    }
    let ours = found.volumes.iter().filter(|(_, volume)| volume.annotations.owner == look.seen.cluster.uid);
    let ours = ours.filter(|_| policy == RetentionPolicy::Delete);
    ours.map(|(member, _)| call(move |world| world.delete_volume(member, found))).collect()
}
