//! The leader's lease work: renewals, expiry and ticks.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::join_all;
use kvorum_core::types::{LeaseId, Term};
use kvorum_state::apply::{Command, Outcome};
use kvorum_state::lease::{LeaseCommand, Lessor, Timer};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use crate::error::Error;
use crate::pending::proposals::Proposed;
use crate::shared::Shared;
use crate::transport::lease_message::{LeaseReply, LeaseRequest, LeaseStatus, Query};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Expiries in flight. Client writes wait behind at most this many.
const EXPIRY_BATCH: usize = 256;
/// The time between ticks doubles from [`POLL_INTERVAL`] up to this, so about half of even a short term counts.
const TICK_INTERVAL_MAX: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(crate) struct Timers {
    /// The lessor and the time at which it took over. Locked before the lease table.
    lessor: Mutex<Option<(Lessor, Instant)>>,
    /// This member has stopped leading since the lessor was last used.
    is_interrupted: AtomicBool,
}

impl Timers {
    /// Discards the lessor. The next use creates one from the lease table.
    pub(crate) fn reset(&self) {
        self.lessor.lock().take();
    }

    /// Records that this member does not lead. A leader that loses its quorum keeps its term, and may lead again in it.
    pub(crate) fn interrupt(&self) {
        self.is_interrupted.store(true, Ordering::Release);
    }
}

/// Returns the current term if this member leads and has applied all entries of earlier terms.
fn leading_term(shared: &Shared) -> Option<Term> {
    let status = shared.status();
    (status.is_leader() && shared.state.applied().1 == status.term).then_some(status.term)
}

/// Runs `action` with the lessor and its clock, if this member still leads in `term`.
fn with_lessor<T>(shared: &Shared, term: Term, action: impl FnOnce(&mut Lessor, Duration) -> T) -> Option<T> {
    let mut timers = shared.lease_timers.lessor.lock();
    leading_term(shared).filter(|current| *current == term)?;
    timers.take_if(|(lessor, _)| lessor.term() != term);
    if shared.lease_timers.is_interrupted.swap(false, Ordering::AcqRel)
        && let Some((lessor, start)) = &mut *timers
    {
        lessor.resume(&shared.state.leases(), start.elapsed(), shared.timing.election);
    }
    let (lessor, start) = timers.get_or_insert_with(|| {
        (Lessor::new(term, &shared.state.leases(), shared.timing.election), Instant::now())
    });
    Some(action(lessor, start.elapsed()))
}

/// Updates the timers and metrics after a command has been applied.
pub(crate) fn observe(shared: &Shared, outcome: &Outcome) {
    let metrics = &shared.metrics.lease;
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
    if let Some(term) = leading_term(shared) {
        with_lessor(shared, term, |_, _| {});
    }
    if let Some((lessor, start)) = &mut *shared.lease_timers.lessor.lock() {
        lessor.update(id, &shared.state.leases(), start.elapsed());
    }
}

/// Responds to a batch of renewals and TTL reads.
pub(crate) async fn serve(shared: &Shared, request: LeaseRequest) -> LeaseReply {
    LeaseReply { leases: try_serve(shared, &request.queries).await.unwrap_or_default() }
}

async fn try_serve(shared: &Shared, queries: &[Query]) -> Option<Vec<LeaseStatus>> {
    let term = leading_term(shared)?;
    let renewals = || queries.iter().filter(|query| query.renew).map(|query| LeaseId(query.id));
    // A lease must not expire while its renewal waits for the quorum or the disk.
    with_lessor(shared, term, |lessor, now| renewals().for_each(|id| _ = lessor.renew(id, now)))?;
    shared.reads.wait().await.ok()?;
    let ids: Vec<LeaseId> = {
        let table = shared.state.leases();
        renewals().filter(|id| table.get(*id).is_some_and(|lease| !lease.is_renewed_in(term))).collect()
    };
    if !ids.is_empty() {
        propose(shared, LeaseCommand::Renew { term, ids }).await.ok()?;
    }
    // If the read index or the proposal came from a later leader, the applied term is no longer `term`.
    with_lessor(shared, term, |lessor, now| {
        let run = |query: &Query| {
            let id = LeaseId(query.id);
            let timer = if query.renew { lessor.renew(id, now) } else { lessor.get(id) };
            if query.renew && timer.is_some_and(|timer| !timer.is_expiring) {
                shared.metrics.lease.renewed.inc();
            }
            timer.map(|timer| status(timer, now)).unwrap_or_default()
        };
        queries.iter().map(run).collect()
    })
}

fn status(timer: Timer, now: Duration) -> LeaseStatus {
    LeaseStatus {
        granted: timer.ttl.as_secs().cast_signed(),
        remaining: timer.deadline.saturating_sub(now).min(timer.ttl).as_secs().cast_signed(),
        is_expiring: timer.is_expiring,
    }
}

/// Proposes without the limits on clients, because overload must not stop renewals or expiry.
async fn propose(shared: &Shared, command: LeaseCommand) -> Result<Proposed, Error> {
    shared.propose(Command::Lease(command), usize::MAX).await
}

/// Waits until this member leads a cluster that has leases, and returns the term.
async fn wait_for_leases(shared: &Shared) -> Term {
    let mut status = shared.status.subscribe();
    loop {
        if let Some(term) = leading_term(shared).filter(|_| !shared.state.leases().is_empty()) {
            return term;
        }
        let term = shared.status().term;
        shared.lease_timers.lessor.lock().take_if(|(lessor, _)| lessor.term() < term);
        // The status includes the applied index, so it changes after a grant. Its sender lives as long as `shared`.
        let _ = status.changed().await;
    }
}

/// Expires overdue leases whenever this member leads.
pub(crate) async fn expire_leases(shared: Arc<Shared>) {
    loop {
        let term = wait_for_leases(&shared).await;
        let is_due = with_lessor(&shared, term, |lessor, now| lessor.is_due(now));
        // A leader without a quorum cannot renew leases, so it does not expire them either.
        if is_due != Some(true) || shared.reads.wait().await.is_err() {
            sleep(POLL_INTERVAL).await;
            continue;
        }
        let expiries = with_lessor(&shared, term, |lessor, now| lessor.expire(now, EXPIRY_BATCH));
        let results = join_all(expiries.into_iter().flatten().map(|expiry| propose(&shared, expiry))).await;
        let expired =
            results.iter().flatten().filter(|done| matches!(done.outcome, Outcome::LeaseRevoked { .. }));
        shared.metrics.lease.expired.inc_by(expired.count() as u64);
        if let Some(error) = results.into_iter().find_map(Result::err) {
            tracing::warn!(%error, "failed to revoke lease");
        }
        // Lets deadlines accumulate unless there is a backlog.
        if with_lessor(&shared, term, |lessor, now| lessor.is_due(now.saturating_sub(POLL_INTERVAL / 4)))
            != Some(true)
        {
            sleep(POLL_INTERVAL).await;
        }
    }
}

/// Commits the time that passes while this member leads, if any lease has not been renewed in its term.
pub(crate) async fn commit_ticks(shared: Arc<Shared>) {
    let mut status = shared.status.subscribe();
    loop {
        let term = wait_for_leases(&shared).await;
        let ticking = async {
            let mut interval = POLL_INTERVAL;
            while !shared.state.leases().is_empty() {
                sleep(interval).await;
                let has_idle = shared.state.leases().iter().any(|(_, lease)| !lease.is_renewed_in(term));
                // The interval must not include the start of an outage, in which no client can renew.
                if has_idle && shared.reads.wait().await.is_ok() {
                    // A lost tick only makes leases last longer after a failover.
                    let _ = propose(&shared, LeaseCommand::Tick { term, elapsed: interval }).await;
                }
                interval = (interval * 2).min(TICK_INTERVAL_MAX);
            }
        };
        tokio::select! {
            () = ticking => {}
            _ = status.wait_for(|status| status.term != term || !status.is_leader()) => {}
        }
    }
}
