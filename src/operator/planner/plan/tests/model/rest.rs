//! Runs a world until it converges, and checks the result.

use kvorum_api::RetentionPolicy;

use super::{World, WorldVolume};
use crate::effective::EffectiveSpec;
use crate::reason::WaitingOn;
use crate::step::{Plan, Step};

/// More reconciles than any test needs.
const RECONCILES_MAX: usize = 500;

impl World {
    /// Reconciles and advances the members until the operator has nothing to do. Returns a line for each step and each
    /// wait, without consecutive duplicates.
    pub(in crate::plan::tests) fn settle(&mut self) -> Vec<String> {
        self.settle_until(|_| false)
    }

    /// Like [`Self::settle`], but stops after the first plan that matches `is_awaited`.
    pub(in crate::plan::tests) fn settle_until(
        &mut self,
        mut is_awaited: impl FnMut(&Plan) -> bool,
    ) -> Vec<String> {
        let mut lines: Vec<String> = Vec::new();
        for _ in 0..RECONCILES_MAX {
            let before = self.status.clone();
            let plan = self.reconcile(1.0, true);
            let line = match (&plan.step, &plan.waiting_on) {
                (Step::Nothing, Some(waiting_on)) => format!("waits for {waiting_on}"),
                (Step::Nothing, None) => format!("rests: {}", plan.reason),
                (step, _) => format!("{step}: {}", plan.reason),
            };
            if lines.last() != Some(&line) {
                lines.push(line);
            }
            if is_awaited(&plan) {
                return lines;
            }
            if plan.step != Step::Nothing {
                continue;
            }
            let moved = self.advance_all();
            let time_passes = matches!(
                plan.waiting_on,
                Some(WaitingOn::EndpointRemoval { .. } | WaitingOn::Settled { .. })
            );
            // A change of the status may affect only the next reconcile.
            if moved == 0 && !time_passes && self.status == before {
                return lines;
            }
        }
        panic!("the cluster never converges:\n{}", lines.join("\n"));
    }

    /// Asserts that the cluster matches the spec, and that another reconcile plans nothing and keeps the status.
    pub(in crate::plan::tests) fn assert_at_rest(&mut self) {
        let status = self.status.clone();
        let plan = self.reconcile(1.0, true);
        assert_eq!(plan.step, Step::Nothing, "{}", plan.reason);
        assert_eq!(self.status, status, "a steady cluster writes its status");
        self.assert_as_specified();
    }

    /// Returns whether the operator can make the cluster match the spec without the user. That needs a quorum, and all
    /// voters if there are only one or two.
    pub(in crate::plan::tests) fn can_self_heal(&self) -> bool {
        self.quorate() && (self.voters() > 2 || self.serving_voters() == self.voters())
    }

    pub(in crate::plan::tests) fn assert_as_specified(&self) {
        if self.deleting || self.spec.hibernate {
            let is_deleted =
                self.deleting && self.spec.storage.retention.on_delete == RetentionPolicy::Delete;
            assert!(self.pods.is_empty() && self.volumes.is_empty() == is_deleted);
            return;
        }
        assert_eq!(self.voters(), usize::try_from(self.spec.replicas).unwrap_or_default());
        assert_eq!(self.serving_voters(), self.voters());
        // The effective settings include the timing that mode Auto has chosen.
        let wanted = EffectiveSpec::of(&self.observe()).settings;
        let settings: Vec<_> = self.pods.values().map(|pod| pod.settings.clone()).collect();
        assert!(settings.iter().all(|settings| *settings == wanted), "a Pod has outdated settings");
        // Only a change that cannot happen may stay pending, such as the replacement of a member that never existed.
        assert!(self.status.pending_changes.iter().all(|change| change.because.is_some()));
    }

    /// Summarizes the members, volumes, Pods and status, without names and IDs.
    pub(in crate::plan::tests) fn outcome(&self) -> String {
        let members: Vec<_> = self.list.iter().map(|listed| (listed.started(), listed.learner)).collect();
        // A suspended operator may create a volume for a removed member. That volume is empty, and is deleted later.
        let is_transient = |volume: &&WorldVolume| {
            volume.data.is_none() && volume.annotations.retired && volume.annotations.quarantined.is_some()
        };
        let mut volumes: Vec<_> = self.volumes.values().filter(|volume| !is_transient(volume)).collect();
        volumes.sort_by_key(|volume| (volume.annotations.retired, volume.data));
        let volumes: Vec<_> = volumes
            .iter()
            .map(|volume| {
                (
                    volume.data.is_some(),
                    volume.annotations.retired,
                    volume.annotations.quarantined.is_some(),
                    volume.annotations.token.is_some(),
                )
            })
            .collect();
        let pods: Vec<_> = self.pods.values().map(|pod| (&pod.state, pod.holds)).collect();
        let status = &self.status;
        let conditions: Vec<_> = status
            .conditions
            .iter()
            .map(|condition| (condition.kind, condition.status, condition.reason))
            .collect();
        let recoveries = status.recovery.iter().flat_map(|recovery| &recovery.history);
        let recoveries: Vec<_> = recoveries.map(|done| (done.verdict, done.automatic)).collect();
        format!(
            "members {members:?}\ndisks {volumes:?}\nprocesses {pods:?}\nphase {:?}, replaced {}, recoveries {recoveries:?}, life {}\n{conditions:?}",
            status.phase,
            status.replaced.len(),
            self.epoch.counter(),
        )
    }
}
