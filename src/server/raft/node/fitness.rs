//! Whether this member's storage is fit to lead: it has no damage, has not stepped aside and is not stuck.
//!
//! An unfit member still votes and appends as far as its WAL allows. It hands the leadership over, and campaigns only
//! after the fit members have had their chance.

use tokio::sync::watch;

/// Why no entry is being applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ApplyWait {
    Repair,
    Space,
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
    pub apply_wait: Option<ApplyWait>,
    pub is_applying_long_entry: bool,
    /// It stands still behind another voter (see [`super::stall`]).
    pub is_stuck: bool,
}

impl Fitness {
    pub(crate) fn is_fit(&self) -> bool {
        !self.is_damaged
            && !self.is_stuck
            && !self.has_stepped_aside
            && self.apply_wait != Some(ApplyWait::Files)
    }
}

/// Clones share the value.
#[derive(Clone, Default)]
pub(crate) struct FitnessCell(watch::Sender<Fitness>);

impl FitnessCell {
    pub(crate) fn get(&self) -> Fitness {
        *self.0.borrow()
    }

    /// Returns the previous value.
    pub(crate) fn update(&self, change: impl FnOnce(&mut Fitness)) -> Fitness {
        let mut previous = Fitness::default();
        self.0.send_if_modified(|fitness| {
            previous = *fitness;
            change(fitness);
            previous != *fitness
        });
        previous
    }

    pub(crate) async fn wait_for(&self, condition: impl FnMut(&Fitness) -> bool) {
        // This cannot fail, because `self` holds the sender.
        let _ = self.0.subscribe().wait_for(condition).await;
    }
}
