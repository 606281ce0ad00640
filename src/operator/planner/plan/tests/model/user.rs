//! A user who does what `status.nextStep` says, and the checks that this is safe.

use kvorum_api::{InPlacePhase, KvorumClusterSpec, NextAction, OperationKind};

use super::World;
use crate::helper::{Job, JobState};
use crate::import::JobKind;
use crate::names::MemberName;
use crate::observed::{Node, Observed, VolumeState};
use crate::reason::{Reason, WaitingOn};
use crate::settings::Settings;
use crate::step::Plan;

impl World {
    pub(in crate::plan::tests) fn asked(&self) -> Option<NextAction> {
        Some(self.status.next_step.as_ref()?.action)
    }

    /// Follows the advice. Without any, nodes finish their maintenance and dead ones are removed. Returns whether
    /// anything has changed.
    pub(in crate::plan::tests) fn help(&mut self) -> bool {
        let before = self.clone();
        self.nodes.retain(|_, node| !matches!(node, Node::Cordoned | Node::Draining));
        self.site.iter_mut().for_each(|site| site.down.clear());
        self.follow_advice();
        // The search does not track the age of a bootstrap, which decides when this advice appears.
        if !self.quorate()
            && self.status.operation.as_ref().is_some_and(|last| last.kind == OperationKind::Form)
        {
            before.cut_off.iter().for_each(|member| _ = self.come_back(member));
        }
        if *self == before {
            self.pods.retain(|name, pod| !(pod.state.is_stopping() && before.stuck.contains(name)));
        }
        *self != before
    }

    /// The user acts only on the members that the message names.
    pub(super) fn named_in_advice(&self) -> Vec<MemberName> {
        let message = self.status.next_step.as_ref().map_or("", |step| &step.message);
        let words = message.split(|letter: char| !letter.is_alphanumeric() && letter != '-');
        words.filter_map(|word| MemberName::parse("db", word)).collect()
    }

    fn follow_advice(&mut self) {
        let Some(step) = self.status.next_step.clone() else { return };
        let plan = self.status.recovery.as_ref().and_then(|recovery| recovery.plan.clone());
        let named = self.named_in_advice();
        match step.action {
            NextAction::RestoreOrDiscard if step.message.contains("remove the spent annotation") => {
                self.confirmed.empty = None
            }
            NextAction::RestoreOrDiscard => self.confirmed.empty = self.status.cluster_id.clone(),
            NextAction::ConfirmRecovery => self.confirmed.plan = plan.map(|plan| plan.id),
            NextAction::ReturnMembers => {
                self.return_or_declare_lost(&named);
                self.declare_ids_lost(&step.message);
            }
            NextAction::FenceMembers => {
                let unreachable = self.cut_off.clone();
                self.pods.retain(|name, _| !(named.contains(name) && unreachable.contains(name)));
            }
            NextAction::RecoverManually => _ = self.recover_by_hand(),
            NextAction::ReturnSource => {
                let source = plan.and_then(|plan| MemberName::parse("db", &plan.source));
                match source {
                    Some(source) if self.node(&source) == Node::Gone => _ = self.volumes.remove(&source),
                    Some(source) => _ = self.come_back(&source),
                    None => {}
                }
                self.revert_broken_spec();
            }
            NextAction::RemoveVolume => {
                self.volumes.retain(|name, _| !named.contains(name));
                self.pods.retain(|name, _| !named.contains(name));
            }
            NextAction::ReplaceMember => self.member_to_replace = named.first().map(MemberName::ordinal),
            NextAction::FixPod if self.site.is_some() => {
                // The user reads the advice again before deleting anything.
                let is_stale = !matches!(self.decide().plan.waiting_on, Some(WaitingOn::Room { .. }));
                let stays = |name: &MemberName| is_stale || !step.message.contains(&format!("PVC {name} "));
                self.volumes.retain(|name, _| stays(name));
                self.pods.retain(|name, _| stays(name));
            }
            NextAction::FixUpdate | NextAction::FixPod => self.revert_broken_spec(),
            NextAction::RestoreElection => {
                let timing = &mut self.spec.timing;
                timing.election_timeout_ms = timing.election_timeout_ms.max(self.election_ms_min);
            }
            NextAction::Resume => self.spec.paused = false,
            _ => {}
        }
    }

    /// The user gives up unreachable members only if others are lost already.
    fn return_or_declare_lost(&mut self, named: &[MemberName]) {
        self.revert_broken_spec();
        let unreachable: Vec<_> = named.iter().filter(|name| self.cut_off.contains(name)).collect();
        let has_losses = self
            .status
            .conditions
            .iter()
            .any(|condition| condition.reason == kvorum_api::ConditionReason::AwaitingUnknown);
        for member in unreachable {
            if !has_losses {
                self.come_back(member);
            } else if !self.spec.recovery.treat_as_lost.contains(&member.to_string()) {
                self.spec.recovery.treat_as_lost.push(member.to_string());
            }
        }
    }

    /// The status knows only the ID of a member whose PVC was never restored.
    fn declare_ids_lost(&mut self, message: &str) {
        let ids = Vec::from_iter(self.list.iter().map(|listed| listed.id.to_string()));
        for id in ids {
            if message.split([' ', ',']).any(|word| word == id)
                && !self.spec.recovery.treat_as_lost.contains(&id)
            {
                self.spec.recovery.treat_as_lost.push(id);
            }
        }
    }

    fn revert_broken_spec(&mut self) {
        if self.broken.as_ref().is_some_and(|broken| *broken == Settings::of(&self.spec)) {
            self.spec.image = KvorumClusterSpec::default().image;
        }
    }

    /// No advice discards data while an intact volume can be reached, and no restore stops a serving cluster for
    /// members that cannot start.
    pub(super) fn assert_harmless(&self, plan: &Plan) {
        if plan.reason == Reason::RestoringInPlace && self.quorate() {
            assert_ne!(
                self.broken,
                Some(Settings::of(&self.spec)),
                "a serving cluster is stopped for a spec that cannot run"
            );
        }
        let Some(WaitingOn::ManualAction { advice, .. }) = &plan.waiting_on else { return };
        let mut intact = self.volumes.iter().filter(|(name, volume)| {
            let is_reachable = self.node(name) != Node::Gone
                && !self.spec.recovery.treat_as_lost.contains(&name.to_string());
            volume.data.is_some()
                && volume.state == VolumeState::Usable
                && !volume.annotations.retired
                && !self.unfit.contains(name)
                && is_reachable
        });
        let discarded = match advice.action() {
            NextAction::RestoreOrDiscard => intact.next(),
            NextAction::RemoveVolume => {
                intact.find(|(name, _)| advice.to_string().contains(&name.to_string()))
            }
            _ => None,
        };
        assert_eq!(discarded.map(|(name, _)| name), None, "an intact volume is discarded by: {advice}");
    }

    /// Every backup passes its verification. The import itself is in the model of `job`.
    pub(super) fn observe_verification(&self, observed: &mut Observed) {
        let current = observed.current_restore().filter(|current| current.phase == InPlacePhase::Verifying);
        let Some(key) = current.map(|current| current.confirmation.clone()) else { return };
        let state = JobState::Succeeded(r#"{"succeeded": {"revision": 1, "storeBytes": 1}}"#.to_owned());
        observed.import.jobs =
            Some([(JobKind::Verify, Job { key, state, since: self.now, address: None })].into());
        observed.import.admission = Some(Default::default());
    }
}
