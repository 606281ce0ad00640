//! The lease deadlines. They are used only while this member leads and has applied all entries of earlier terms.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use kvorum_core::types::Term;
use kvorum_state::apply::{Outcome, State};
use kvorum_state::lease::Lessor;
use kvorum_telemetry::metrics::Metrics;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::node::status::StatusCell;

pub(crate) struct LeaseTimers {
    /// The lessor and the time at which it took over. Locked before the lease table.
    lessor: Mutex<Option<(Lessor, Instant)>>,
    /// This member has stopped leading since the lessor was last used.
    is_interrupted: AtomicBool,
    election_timeout: Duration,
    status: StatusCell,
    state: State,
    metrics: Metrics,
}

impl LeaseTimers {
    pub(crate) fn new(
        election_timeout: Duration,
        status: StatusCell,
        state: State,
        metrics: Metrics,
    ) -> Self {
        let (lessor, is_interrupted) = Default::default();
        Self { lessor, is_interrupted, election_timeout, status, state, metrics }
    }

    /// Discards the lessor. The next use creates one from the lease table.
    pub(crate) fn reset(&self) {
        self.lessor.lock().take();
    }

    /// Discards the lessor if it is from a term before `term`.
    pub(super) fn reset_if_before(&self, term: Term) {
        self.lessor.lock().take_if(|(lessor, _)| lessor.term() < term);
    }

    /// Records that this member does not lead. A leader that loses its quorum keeps its term, and may lead again in it.
    pub(crate) fn interrupt(&self) {
        self.is_interrupted.store(true, Ordering::Release);
    }

    /// Returns the current term if this member leads and has applied all entries of earlier terms.
    pub(super) fn leading_term(&self) -> Option<Term> {
        let status = self.status.get();
        (status.is_leader() && self.state.applied().1 == status.term).then_some(status.term)
    }

    /// Runs `action` with the lessor and its clock, if this member still leads in `term`.
    pub(super) fn with_lessor<T>(
        &self,
        term: Term,
        action: impl FnOnce(&mut Lessor, Duration) -> T,
    ) -> Option<T> {
        let mut timers = self.lessor.lock();
        self.leading_term().filter(|current| *current == term)?;
        timers.take_if(|(lessor, _)| lessor.term() != term);
        if self.is_interrupted.swap(false, Ordering::AcqRel)
            && let Some((lessor, start)) = &mut *timers
        {
            lessor.resume(&self.state.leases(), start.elapsed(), self.election_timeout);
        }
        let (lessor, start) = timers.get_or_insert_with(|| {
            (Lessor::new(term, &self.state.leases(), self.election_timeout), Instant::now())
        });
        Some(action(lessor, start.elapsed()))
    }

    /// Updates the timers and metrics after a command has been applied.
    pub(crate) fn observe(&self, outcome: &Outcome) {
        let metrics = &self.metrics.lease;
        let id = match *outcome {
            Outcome::LeaseGranted { id, ttl, .. } => {
                metrics.granted.inc();
                metrics.ttl.observe(ttl as f64);
                id
            }
            Outcome::LeaseRevoked { id, .. } => {
                metrics.revoked.inc();
                id
            }
            _ => return,
        };
        // Creates the lessor first, so that the first lease of a term gets no grace period.
        if let Some(term) = self.leading_term() {
            self.with_lessor(term, |_, _| {});
        }
        if let Some((lessor, start)) = &mut *self.lessor.lock() {
            lessor.update(id, &self.state.leases(), start.elapsed());
        }
    }
}
