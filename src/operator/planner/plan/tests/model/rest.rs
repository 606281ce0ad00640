//! How a world comes to rest, and what it has to be then.

use kvorum_api::RetentionPolicy;

use super::{World, WorldVolume};
use crate::effective::EffectiveSpec;
use crate::reason::WaitingOn;
use crate::step::{Plan, Step};

/// More moves than any story takes.
const MOVES_MAX: usize = 500;

impl World {
    /// Passes and moves, all that are possible, until the operator has nothing to do. Returns the
    /// story: each step and what was waited for, once.
    pub(in crate::plan::tests) fn settle(&mut self) -> Vec<String> {
        self.settle_until(|_| false)
    }

    /// The same, unless a pass comes to what is waited for before.
    pub(in crate::plan::tests) fn settle_until(
        &mut self,
        mut is_it: impl FnMut(&Plan) -> bool,
    ) -> Vec<String> {
        let mut story: Vec<String> = Vec::new();
        for _ in 0..MOVES_MAX {
            let before = self.status.clone();
            let plan = self.reconcile(1.0, true);
            let line = match (&plan.step, &plan.waiting_on) {
                (Step::Nothing, Some(waiting_on)) => format!("waits for {waiting_on}"),
                (Step::Nothing, None) => format!("rests: {}", plan.reason),
                (step, _) => format!("{step}: {}", plan.reason),
            };
            if story.last() != Some(&line) {
                story.push(line);
            }
            if is_it(&plan) {
                return story;
            }
            if plan.step != Step::Nothing {
                continue;
            }
            let moved = self.advance_all();
            let time_passes = matches!(
                plan.waiting_on,
                Some(WaitingOn::EndpointRemoval { .. } | WaitingOn::Settled { .. })
            );
            // What was seen in one pass may count from the next one on.
            if moved == 0 && !time_passes && self.status == before {
                return story;
            }
        }
        panic!("never comes to rest:\n{}", story.join("\n"));
    }

    /// As the spec says, and quiet: another pass plans nothing and changes no status.
    pub(in crate::plan::tests) fn assert_at_rest(&mut self) {
        let status = self.status.clone();
        let plan = self.reconcile(1.0, true);
        assert_eq!(plan.step, Step::Nothing, "{}", plan.reason);
        assert_eq!(self.status, status, "a steady cluster writes its status");
        self.assert_as_specified();
    }

    /// Whether the operator can bring the cluster to what the spec says without a person: a majority
    /// serves, and of one or two members none is lost.
    pub(in crate::plan::tests) fn can_be_mended(&self) -> bool {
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
        // With the timing that mode Auto has set.
        let wanted = EffectiveSpec::of(&self.observe()).settings;
        let settings: Vec<_> = self.pods.values().map(|pod| pod.settings.clone()).collect();
        assert!(settings.iter().all(|settings| *settings == wanted), "settings are not everywhere");
        // But for what never comes, as a move of a member that never was.
        assert!(self.status.pending_changes.iter().all(|change| change.because.is_some()));
    }

    /// What became of it all, but for names and identities: members, disks, processes and what is told.
    pub(in crate::plan::tests) fn outcome(&self) -> String {
        let members: Vec<_> = self.list.iter().map(|listed| (listed.started(), listed.learner)).collect();
        // What an operator that slept makes for a member that has left is empty, and goes after a while.
        let goes = |volume: &&WorldVolume| {
            volume.data.is_none() && volume.annotations.retired && volume.annotations.quarantined.is_some()
        };
        let mut volumes: Vec<_> = self.volumes.values().filter(|volume| !goes(volume)).collect();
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
        let conditions: Vec<_> =
            status.conditions.iter().map(|held| (held.kind, held.status, held.reason)).collect();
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
