//! The damage that waits for its repair, and the repairs so far. The status, the metrics and the log come from here.

use std::collections::BTreeMap;
use std::time::Duration;

use kvorum_core::types::Revision;
use kvorum_telemetry::metrics::Metrics;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::node::fitness::FitnessCell;

/// What this member has found and repaired since it started.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RepairStatus {
    /// Empty if nothing waits for a repair.
    pub damage: String,
    /// How long the member has been damaged without repairing anything.
    pub stalled_for: Duration,
    pub repairs: u64,
    pub last_repaired: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Damaged {
    Segment(u64),
    Checkpoint,
    Wal,
}

impl Damaged {
    fn kind(self) -> &'static str {
        match self {
            Self::Segment(_) => "segment",
            Self::Checkpoint => "checkpoint",
            Self::Wal => "wal",
        }
    }
}

pub(crate) struct RepairReport {
    fitness: FitnessCell,
    metrics: Metrics,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    pending: BTreeMap<Damaged, String>,
    stalled_since: Option<Instant>,
    first_failure: Option<Revision>,
    repairs: u64,
    last_repaired: String,
}

impl RepairReport {
    pub(crate) fn new(fitness: FitnessCell, metrics: Metrics) -> Self {
        Self { fitness, metrics, state: Mutex::default() }
    }

    pub(crate) fn status(&self) -> RepairStatus {
        let state = self.state.lock();
        RepairStatus {
            damage: state.pending.values().next().cloned().unwrap_or_default(),
            stalled_for: state.stalled_since.map(|since| since.elapsed()).unwrap_or_default(),
            repairs: state.repairs,
            last_repaired: state.last_repaired.clone(),
        }
    }

    pub(super) fn pending(&self) -> Vec<Damaged> {
        self.state.lock().pending.keys().copied().collect()
    }

    pub(super) fn found(&self, what: Damaged, damage: &str) {
        let mut state = self.state.lock();
        if state.pending.insert(what, damage.to_owned()).is_none() {
            tracing::warn!(kind = what.kind(), damage, "found damaged data");
            state.stalled_since.get_or_insert_with(Instant::now);
            state.first_failure = None;
            self.publish(&state);
        }
    }

    /// Records a failed repair. Returns the store's revision at the first one since damage was last found.
    pub(super) fn first_failure(&self, now: Revision) -> Revision {
        *self.state.lock().first_failure.get_or_insert(now)
    }

    pub(super) fn repaired(&self, what: Damaged) {
        let Some(damage) = self.state.lock().pending.remove(&what) else { return };
        self.record(what, damage);
    }

    /// Counts a repair.
    pub(crate) fn record(&self, what: Damaged, damage: String) {
        let mut state = self.state.lock();
        tracing::info!(kind = what.kind(), damage, "repaired damaged data");
        self.metrics.repair.repairs.with_label_values(&[what.kind()]).inc();
        state.stalled_since = (!state.pending.is_empty()).then(Instant::now);
        (state.repairs, state.last_repaired) = (state.repairs + 1, damage);
        self.publish(&state);
    }

    fn publish(&self, state: &State) {
        self.metrics.repair.damaged.set((!state.pending.is_empty()).into());
        self.fitness.update(|fitness| fitness.is_damaged = !state.pending.is_empty());
    }
}
