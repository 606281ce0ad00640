//! Performs the operator's steps on the model, one call at a time.
//!
//! The calls have the real preconditions. The platform changes only the object that was observed, and does not
//! overwrite annotations that have changed since. The servers change only the membership that was observed.

use std::collections::BTreeMap;

use kvorum_api::RetentionPolicy;
use kvorum_core::types::{LogIndex, MemberId};

use super::look::{Drift, Look, ObservedObjects};
use super::{Kind, World, WorldPod, WorldVolume};
use crate::disruption::Disruption;
use crate::names::MemberName;
use crate::observed::{Listed, PodState, Service, VolumeAnnotations, VolumeState};
use crate::plan::claims;
use crate::plan::safety::quorum;
use crate::settings::Settings;
use crate::step::{Grant, Plan, StartOptions, Step};

/// One call of a step. It returns false if it failed, which ends the step.
type Call<'a> = Box<dyn FnOnce(&mut World) -> bool + 'a>;

fn call<'a>(call: impl FnOnce(&mut World) -> bool + 'a) -> Call<'a> {
    Box::new(call)
}

impl World {
    /// Performs the step of an old plan, as an operator does that was suspended after it published the plan.
    pub(in crate::plan::tests) fn perform_late(&mut self, plan: &Plan, look: &Look) {
        self.is_observation_stale = true;
        self.perform(&plan.step, 1.0, look);
        self.check();
        self.is_observation_stale = false;
    }

    /// Makes the fraction `part` of the step's calls.
    pub(super) fn perform(&mut self, step: &Step, part: f64, look: &Look) {
        if Disruption::of(step, &look.seen)
            .is_some_and(|disruption| self.has_missed_eviction(&disruption, look))
        {
            return;
        }
        let mut calls = self.calls(step, look);
        if self.policy.is_some()
            && let Step::Apply { owned_resources, .. } | Step::Form { owned_resources, .. } = step
        {
            calls.insert(0, call(move |world| world.sync_through_policy(owned_resources)));
        }
        if let Step::Apply { owned_resources, .. } | Step::Form { owned_resources, .. } = step
            && self.applied_budget.is_some()
        {
            calls.push(call(|world| world.applied_budget.replace(owned_resources.min_available).is_some()));
            calls.rotate_right(usize::from(matches!(step, Step::Form { .. })));
        }
        let count = ((calls.len() as f64) * part).round() as usize;
        let has_failed = !calls.into_iter().take(count).all(|call| call(self));
        if let Some(policy) = &mut self.policy {
            policy.failed = has_failed.then(|| step.clone());
        }
        self.elect();
    }

    /// The check that the platform makes after it has closed the budget.
    fn has_missed_eviction(&self, disruption: &Disruption, look: &Look) -> bool {
        disruption.others().any(|voter| {
            let before = look.found.pods.get(voter).filter(|pod| !pod.state.is_stopping());
            before.is_some_and(|before| {
                self.pods.get(voter).is_none_or(|pod| pod.serial != before.serial || pod.state.is_stopping())
            })
        })
    }

    fn calls<'a>(&self, step: &'a Step, look: &'a Look) -> Vec<Call<'a>> {
        let found = &look.found;
        match step {
            Step::Nothing => Vec::new(),
            Step::Apply { owned_resources, .. } => {
                let drifts = found.drifts(owned_resources).into_iter();
                drifts.map(|drift| call(move |world| world.correct_drift(&drift, found))).collect()
            }
            Step::Annotate { volume_annotations } => volume_annotations
                .iter()
                .map(|(member, annotations)| call(move |world| world.annotate(member, annotations, found)))
                .collect(),
            Step::Form { initial_members, .. } => self.create_members(initial_members, found),
            Step::Start(start_options) => self.create_members(std::slice::from_ref(start_options), found),
            // All grants are recorded first, so that a later reconcile knows every volume that may have one.
            Step::Grant { grants } => {
                let record = |grant: &'a Grant| {
                    call(move |world| world.annotate(&grant.member, &grant.annotations, found))
                };
                let issue = |grant: &'a Grant| call(move |world| world.issue_grant(grant, found));
                grants.iter().map(record).chain(grants.iter().map(issue)).collect()
            }
            Step::Stop { member, .. } => vec![call(move |world| world.stop(member, found))],
            Step::Restart { member, hold, annotations } => {
                vec![call(move |world| world.ask_to_restart(member, *hold, annotations, found))]
            }
            // Hibernation gives up the quorum on purpose, so it skips the check in `stop`.
            Step::Hibernate { members, .. } => {
                members.iter().map(|member| call(move |world| world.terminate(member, found))).collect()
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
            | Step::Remove { .. } => vec![call(move |world| world.reconfigure(step, look))],
        }
    }

    /// Returns the calls that create a volume and a Pod for each member. Kubernetes gets all requests at once, and most
    /// likely creates the volumes first. On one machine, each member starts before the next is created.
    fn create_members<'a>(&self, members: &'a [StartOptions], found: &'a ObservedObjects) -> Vec<Call<'a>> {
        let volume =
            |start_options: &'a StartOptions| call(move |world| world.create_volume(start_options, found));
        let pod = |start_options: &'a StartOptions| call(move |world| world.create_pod(start_options, found));
        match self.on_one_machine {
            true => {
                members.iter().flat_map(|start_options| [volume(start_options), pod(start_options)]).collect()
            }
            false => members.iter().map(volume).chain(members.iter().map(pod)).collect(),
        }
    }

    // --- on the platform ---

    /// Returns the member's Pod if it is still the one that was observed.
    pub(super) fn pod(&mut self, member: &MemberName, found: &ObservedObjects) -> Option<&mut WorldPod> {
        let serial = found.pods.get(member)?.serial;
        // Checks first, because `get_mut` copies the shared map.
        self.pods.get(member).filter(|pod| pod.serial == serial)?;
        self.pods.get_mut(member)
    }

    fn has_volume(&self, member: &MemberName, found: &ObservedObjects) -> bool {
        let serial =
            |volumes: &BTreeMap<MemberName, WorldVolume>| volumes.get(member).map(|volume| volume.serial);
        serial(&found.volumes).is_some() && serial(&found.volumes) == serial(&self.volumes)
    }

    fn correct_drift(&mut self, drift: &Drift<'_>, found: &ObservedObjects) -> bool {
        match drift {
            Drift::Role { .. } if !self.admits(Kind::RoleLabel) => false,
            Drift::Role { member, leaving } => {
                let left_service_at = leaving.then_some(self.now);
                let pod = self.pod(member, found);
                pod.map(|pod| pod.left_service_at = left_service_at).is_some()
            }
            Drift::Annotations { member, annotations } => self.annotate(member, annotations, found),
        }
    }

    /// Returns false if the observed volume is gone, if its annotations have changed since, or if a policy rewrites them.
    pub(super) fn annotate(
        &mut self,
        member: &MemberName,
        annotations: &VolumeAnnotations,
        found: &ObservedObjects,
    ) -> bool {
        let Some(seen) = found.volumes.get(member) else { return true };
        if seen.is_annotated && seen.annotations == *annotations {
            return true;
        }
        let is_as_seen =
            self.has_volume(member, found) && self.volumes[member].annotations == seen.annotations;
        if !is_as_seen || !self.admits(Kind::VolumeRecord) {
            return false;
        }
        let volume = self.volumes.get_mut(member);
        volume.map(|volume| (volume.annotations, volume.is_annotated) = (annotations.clone(), true)).is_some()
    }

    /// Annotates the observed volume, which fails if it has gone since. Creates a volume if none was observed.
    fn create_volume(&mut self, start_options: &StartOptions, found: &ObservedObjects) -> bool {
        let member = &start_options.member;
        if start_options.settings.medium().is_some() {
            return true;
        }
        if found.volumes.contains_key(member) {
            return start_options
                .annotations_to_write()
                .is_none_or(|annotations| self.annotate(member, annotations, found));
        }
        if let Some(existing) = self.volumes.get(member) {
            return existing.annotations == start_options.annotations;
        }
        self.add_volume(start_options);
        true
    }

    fn add_volume(&mut self, start_options: &StartOptions) {
        let member = &start_options.member;
        let serial = self.next_serial();
        let directory_id = self.fresh_directory_id();
        let annotations = start_options.annotations.clone();
        let log = self.log.clone();
        let epoch = self.epoch.clone();
        let state = VolumeState::Usable;
        let requested_bytes = self.new_claim_bytes();
        // A new volume is provisioned on a usable node.
        self.nodes.remove(member);
        self.volumes.insert(
            member.clone(),
            WorldVolume {
                serial,
                annotations,
                is_annotated: true,
                requested_bytes,
                is_ephemeral: start_options.settings.medium().is_some(),
                data: None,
                directory_id,
                epoch,
                log,
                state,
                node: None,
            },
        );
    }

    /// Creates the member's Pod. It replaces an existing Pod only if that is the observed one and has terminated.
    fn create_pod(&mut self, start_options: &StartOptions, found: &ObservedObjects) -> bool {
        let member = &start_options.member;
        let is_terminated = |pod: &mut WorldPod| pod.state.is_terminated();
        if self.pods.contains_key(member) && !self.pod(member, found).is_some_and(is_terminated) {
            return true;
        }
        let pod = WorldPod {
            serial: self.next_serial(),
            state: PodState::Starting { detail: "it has no node yet".to_owned() },
            has_restarted: false,
            // The state keys of the explorations cover the age of a Pod only on a site.
            created: (self.volume_bytes_max.is_some() || self.site.is_some()).then_some(self.now),
            node: None,
            avoid: start_options.avoid.clone().into(),
            settings: start_options.settings.clone(),
            holds: start_options.hold,
            is_asked_to_hold: start_options.hold,
            token: if start_options.hold { None } else { start_options.annotations.token.clone() },
            has_rejected_token: false,
            initial_cluster_state: start_options.initial_cluster_state,
            discovery: start_options.peer_discovery.clone(),
            initial_members: start_options.initial_cluster.len(),
            left_service_at: None,
            restart: self.restart.clone(),
        };
        self.pods.insert(member.clone(), pod);
        if start_options.settings.medium().is_some() {
            assert!(self.data(member).is_none(), "the volume of {member} is hidden");
            self.add_volume(start_options);
        }
        true
    }

    /// A member ignores the grant if its data directory or its Pod has changed. The other members still get theirs.
    fn issue_grant(&mut self, grant: &Grant, found: &ObservedObjects) -> bool {
        let is_running = self.pod(&grant.member, found).is_some_and(|pod| pod.state == PodState::Running);
        let volume = self
            .volumes
            .get(&grant.member)
            .filter(|volume| is_running && volume.directory_id == grant.directory_id);
        if let Some(volume) = volume {
            assert_eq!(
                volume.annotations.grant.as_ref(),
                Some(&grant.directory_id),
                "the grant is not recorded on the volume"
            );
            self.grants.insert(grant.directory_id.clone());
        }
        true
    }

    fn terminate(&mut self, member: &MemberName, found: &ObservedObjects) -> bool {
        if let Some(pod) = self.pod(member, found) {
            pod.state = PodState::Stopping;
        }
        true
    }

    fn stop(&mut self, member: &MemberName, found: &ObservedObjects) -> bool {
        let voter = self.listed(member).is_some_and(|listed| !listed.learner && self.serves(listed));
        let is_found = self.pod(member, found).is_some();
        if is_found && voter && self.voters() > 2 && self.quorate() {
            let left = self.serving_voters() - 1;
            assert!(left >= quorum(self.voters()), "stopping {member} leaves {left} of {}", self.voters());
        }
        self.terminate(member, found)
    }

    fn release(&mut self, member: &MemberName, policy: RetentionPolicy, look: &Look) -> bool {
        if !self.has_volume(member, &look.found) {
            return false;
        }
        let seen = &look.found.volumes[member];
        if look.seen.is_reservation(member) && self.volumes[member].annotations != seen.annotations {
            return false;
        }
        let is_discarded = self.confirmed.empty.is_some();
        let is_unbound = look.seen.volume(member).is_some_and(claims::is_unbound) && seen.data.is_none();
        assert!(
            self.listed(member).is_none() || is_discarded || is_unbound,
            "the volume of member {member} was released"
        );
        if policy == RetentionPolicy::Retain {
            return self.annotate(member, &seen.annotations.clone().retired(look.seen.now), &look.found);
        }
        let quarantined = seen.annotations.quarantined;
        let is_healthy = self.serving_voters() == self.voters();
        assert!(
            quarantined.is_none() || is_healthy,
            "the volume of {member} is deleted while a voter is down"
        );
        assert!(quarantined != Some(self.now), "the volume of {member}, which has just failed, is deleted");
        self.delete_volume(member, &look.found)
    }

    fn delete_volume(&mut self, member: &MemberName, found: &ObservedObjects) -> bool {
        if self.has_volume(member, found) {
            self.volumes.remove(member);
        }
        true
    }

    /// Creates the discovery service's name first, so that members can resolve it as soon as the service runs.
    fn name_discovery(&mut self) -> bool {
        self.service.get_or_insert_with(Service::without_pod);
        true
    }

    fn run_discovery(&mut self, settings: Settings) -> bool {
        if self.service.as_ref().is_none_or(|service| service.settings.token().is_none()) {
            let client_url = Some("http://10.0.0.1:8087".to_owned());
            self.service = Some(Service { state: PodState::Running, settings, client_url });
            self.service_serial = self.next_serial();
        }
        true
    }

    fn end_discovery(&mut self, found: &ObservedObjects) -> bool {
        if self.service_serial == found.service_serial {
            self.service = None;
            self.name_discovery();
        }
        true
    }

    fn forget_discovery(&mut self, found: &ObservedObjects) -> bool {
        if self.service_serial == found.service_serial {
            self.service = None;
        }
        true
    }

    // --- on the members ---

    /// Returns `is_valid`. Asserts that the servers reject a request only if the operator's observation is stale.
    fn accepts(&self, is_valid: bool, refusal: impl FnOnce() -> String) -> bool {
        assert!(is_valid || self.is_observation_stale, "the servers refuse: {}", refusal());
        is_valid
    }

    fn reconfigure(&mut self, step: &Step, look: &Look) -> bool {
        let seen = look.seen.list().and_then(|list| list.seen);
        if step.changes_membership()
            && !self.accepts(seen == Some(LogIndex(self.changes)), || {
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
            Step::MoveLeader { to_id, .. } => self.transfer_leadership(*to_id, look),
            _ => {}
        }
        true
    }

    /// Asks the observed leader to transfer leadership.
    fn transfer_leadership(&mut self, to: MemberId, look: &Look) {
        let was_leader = look
            .seen
            .running()
            .any(|(_, status)| Some(status.member) == self.leader && status.leader == self.leader);
        let can_lead =
            self.list.iter().any(|listed| listed.id == to && !listed.learner && self.serves(listed));
        if self.accepts(was_leader && can_lead, || format!("{to} cannot lead")) {
            self.lead(to);
        }
    }

    fn add_learner(&mut self, member: &MemberName, peer_url: &str) {
        let has_no_learner = self.list.iter().all(|listed| !listed.learner);
        let settled = self.settled_voters();
        let voters = self.voters();
        let healthy = voters == 1 || settled >= quorum(voters + 1);
        if !(self.accepts(self.quorate(), || format!("there is no quorum to add {member}"))
            && self.accepts(has_no_learner, || format!("a second learner: {member}"))
            && self.accepts(healthy, || format!("unhealthy cluster: {settled} of {voters}")))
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
        if !self.accepts(self.in_sync.contains(&id), || format!("{id} is not in sync")) {
            return;
        }
        let after = quorum(self.voters() + 1);
        let Some(learner) = self.list.iter().position(|listed| listed.id == id && listed.learner) else {
            assert!(self.is_observation_stale, "{id} is not a learner");
            return;
        };
        let serving = self.serving_voters() + usize::from(self.serves(&self.list[learner]));
        assert!(serving >= after, "promoting {id} leaves {serving} serving, {after} are needed");
        self.list[learner].learner = false;
        self.changed();
    }

    fn remove(&mut self, id: MemberId) {
        let settled = self.settled_voters();
        let voters = self.voters();
        let target = self.list.iter().find(|listed| listed.id == id && !listed.learner);
        let is_up = target.is_some_and(|target| self.serves(target));
        let healthy = !is_up || settled > quorum(voters - 1);
        if !(self.accepts(self.quorate(), || format!("there is no quorum to remove {id}"))
            && self.accepts(healthy, || format!("unhealthy cluster: {settled} of {voters}")))
        {
            return;
        }
        let Some(gone) = self.list.iter().position(|listed| listed.id == id) else {
            assert!(self.is_observation_stale, "{id} was already removed");
            return;
        };
        let gone = self.list.remove(gone);
        let name = self.name_of(&gone);
        let pod = name.and_then(|name| self.pods.get(&name));
        let is_in_service = pod.is_some_and(|pod| pod.left_service_at.is_none() && !gone.learner);
        assert!(
            !(is_in_service && self.serves(&gone)) || self.is_observation_stale,
            "{id} is removed while it is still in the Service"
        );
        let serving = self.serving_voters();
        let voters = self.voters();
        assert!(gone.learner || serving >= quorum(voters), "removing {id} leaves {serving} of {voters}");
        assert!(self.leader != Some(id), "the leader was removed without a leadership transfer");
        self.in_sync.remove(&id);
        self.changed();
    }
}

/// Stops the Pods. Once none is left, deletes the resource's volumes if the policy says so.
fn dismantle(policy: RetentionPolicy, look: &Look) -> Vec<Call<'_>> {
    let found = &look.found;
    if !found.pods.is_empty() {
        return found.pods.keys().map(|member| call(move |world| world.terminate(member, found))).collect();
    }
    if policy != RetentionPolicy::Delete {
        return Vec::new();
    }
    let owned = found.volumes.iter().filter(|(_, volume)| volume.annotations.owner == look.seen.cluster.uid);
    owned.map(|(member, _)| call(move |world| world.delete_volume(member, found))).collect()
}
