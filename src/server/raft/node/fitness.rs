//! The state of this member's storage, and the causes that it adds to the verdict.

use kvorum_core::verdict::{Cause, Verdict};
use tokio::sync::watch;

use super::verdict::VerdictCell;

/// Why no entry is being applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ApplyWait {
    Repair,
    Space,
    Memory,
    /// It adopts files that this member lacks.
    Files,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Fitness {
    pub is_damaged: bool,
    /// A volume is down to its reserve, for whatever reason.
    pub lacks_space: bool,
    /// A volume is full, and the other voters continue without this member.
    pub has_stepped_aside: bool,
    /// The same for the memory limit (see [`crate::resources::small_voter`]).
    pub is_too_small: bool,
    pub apply_wait: Option<ApplyWait>,
    pub is_applying_long_entry: bool,
    /// It stands still behind another voter (see [`super::stall`]).
    pub is_stuck: bool,
}

impl Fitness {
    fn add_to(self, verdict: Verdict) -> Verdict {
        verdict
            .with(Cause::Repairing, self.is_damaged)
            .with(Cause::VolumeFull, self.has_stepped_aside)
            .with(Cause::MemoryFull, self.is_too_small)
            .with(Cause::FetchingFiles, self.apply_wait == Some(ApplyWait::Files))
            .with(Cause::Stuck, self.is_stuck)
    }
}

/// Clones share the value.
#[derive(Clone, Default)]
pub(crate) struct FitnessCell {
    current: watch::Sender<Fitness>,
    pub verdict: VerdictCell,
}

impl FitnessCell {
    pub(crate) fn new(verdict: VerdictCell) -> Self {
        Self { current: watch::Sender::default(), verdict }
    }

    pub(crate) fn get(&self) -> Fitness {
        *self.current.borrow()
    }

    /// Returns the previous value.
    pub(crate) fn update(&self, change: impl FnOnce(&mut Fitness)) -> Fitness {
        let mut previous = Fitness::default();
        self.current.send_if_modified(|fitness| {
            previous = *fitness;
            change(fitness);
            self.verdict.update(|verdict| fitness.add_to(verdict));
            previous != *fitness
        });
        previous
    }

    pub(crate) async fn wait_for(&self, condition: impl FnMut(&Fitness) -> bool) {
        // This cannot fail, because `self` holds the sender.
        let _ = self.current.subscribe().wait_for(condition).await;
    }
}
