//! Decides when a cluster is reconciled again if no watch event arrives.

use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use kvorum_api::{ConditionReason, Phase};
use kvorum_planner::observed::{MemberPod, PodState};
use kvorum_planner::step::Step;

use crate::reconcile::Reconciliation;

/// The shortest delay between two reconciles of one cluster.
pub(super) const MIN_INTERVAL: Duration = Duration::from_millis(100);

/// Interval between reconciles while only the client Service keeps a cluster from being ready.
const ENDPOINT_POLL_INTERVAL: Duration = Duration::from_millis(250);

/// A running Pod of up to this age is expected to become ready at any moment.
const NEW_POD_AGE: SignedDuration = SignedDuration::from_secs(20);

/// This many refusals of a membership change do not raise the backoff. Together they outlast the 5 s for which the
/// servers require stable connections.
const ROUTINE_REFUSALS: u32 = 20;

/// Intervals from this length on are health checks, which are spread evenly.
const SPREAD_FROM: Duration = Duration::from_secs(10);

/// A long queue must not postpone health checks once it has drained.
const THROTTLE_MAX: Duration = Duration::from_secs(10);

/// The delay after the first failed reconcile. It doubles with each further failure.
const BACKOFF_FIRST: Duration = Duration::from_millis(500);
const BACKOFF_MAX: Duration = Duration::from_secs(30);

/// Returns the delay after a successful reconcile that had waited `queued` for a worker.
pub(super) fn next_reconcile(reconcile: &Reconciliation, queued: Duration, now: Timestamp) -> Duration {
    let has_step = reconcile.plan.as_ref().is_some_and(|plan| plan.step != Step::Nothing);
    let status = &reconcile.report.status;
    // No watch reports that kube-proxy has routed the client Service.
    let awaits_route = status.phase != Some(Phase::Degraded)
        && status.conditions.iter().any(|condition| condition.reason == ConditionReason::NoEndpoints);
    // Nor does one report that a learner has caught up.
    let awaits_member = reconcile.plan.as_ref().is_some_and(|plan| plan.operation.is_some())
        && reconcile.observed.pods().any(|(_, pod)| is_about_to_serve(pod, now));
    let delay = match reconcile.check_again_after {
        _ if awaits_member => MIN_INTERVAL,
        _ if awaits_route => ENDPOINT_POLL_INTERVAL,
        interval if interval >= SPREAD_FROM => until_slot(interval, &reconcile.observed.cluster.uid, now),
        delay => delay,
    };
    throttle(delay, has_step, queued)
}

fn is_about_to_serve(pod: &MemberPod, now: Timestamp) -> bool {
    let is_new = pod.created.is_some_and(|created| now.duration_since(created).abs() < NEW_POD_AGE);
    is_new && pod.state == PodState::Running && !pod.ready && !pod.is_inspect_only
}

/// Returns the time until the cluster's fixed slot in each `interval`. Without slots, all clusters would be checked in
/// one burst after an operator restart, and a repair would queue behind them.
fn until_slot(interval: Duration, uid: &str, now: Timestamp) -> Duration {
    let position =
        u128::from(now.as_millisecond().unsigned_abs()) + u128::from(crc32c::crc32c(uid.as_bytes()));
    interval - Duration::from_millis((position % interval.as_millis()) as u64)
}

/// Slows down polling while workers are scarce, so that clusters with a step to perform get them.
fn throttle(delay: Duration, has_step: bool, queued: Duration) -> Duration {
    delay.max(MIN_INTERVAL).max(if has_step { Duration::ZERO } else { (queued * 2).min(THROTTLE_MAX) })
}

/// Returns the delay after consecutive failures, scaled by `jitter`.
pub(super) fn backoff(failures: u32, jitter: f64) -> Duration {
    let doublings = failures.saturating_sub(1).min(16);
    (BACKOFF_FIRST * 2_u32.pow(doublings)).min(BACKOFF_MAX).mul_f64(jitter)
}

/// Like [`backoff`], if the servers have refused a membership change.
pub(super) fn backoff_after_refusal(failures: u32, jitter: f64) -> Duration {
    backoff(failures.saturating_sub(ROUTINE_REFUSALS), jitter)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn polling_slows_down_while_workers_are_scarce() {
        let millis = Duration::from_millis;
        let (idle, busy) = (millis(1), millis(3_000));
        assert_eq!(throttle(millis(500), false, idle), millis(500));
        assert_eq!(throttle(millis(500), false, busy), millis(6_000));
        assert_eq!(throttle(Duration::ZERO, true, busy), MIN_INTERVAL);
        assert_eq!(throttle(millis(10_000), false, busy), millis(10_000));
        assert_eq!(throttle(millis(500), false, millis(150_000)), millis(10_000));
    }

    #[test]
    fn health_checks_are_spread_and_keep_their_interval() {
        let now = Timestamp::from_second(1_800_000_000).unwrap();
        let mut per_second = [0; 11];
        for uid in (0..1_000).map(|number| format!("uid-{number}")) {
            let delay = until_slot(SPREAD_FROM, &uid, now);
            assert_eq!(until_slot(SPREAD_FROM, &uid, now + delay), SPREAD_FROM);
            per_second[delay.as_secs() as usize] += 1;
        }
        assert!(per_second.iter().all(|checks| *checks < 140), "{per_second:?}");
    }

    #[test]
    fn a_refused_change_backs_off_only_after_the_servers_health_interval() {
        let waits = (1..).map(|failures| backoff_after_refusal(failures, 0.5));
        let prompt: Duration = waits.take_while(|wait| *wait < BACKOFF_FIRST).sum();
        assert!(prompt > kvorum_core::membership::rules::HEALTH_INTERVAL, "{prompt:?}");
        assert_eq!(backoff_after_refusal(100, 1.0), BACKOFF_MAX);
    }

    #[test]
    fn the_backoff_grows_to_a_limit() {
        let waits: Vec<_> = [1, 2, 3, 8, 9, 100].map(|failures| backoff(failures, 1.0).as_millis()).into();
        assert_eq!(waits, [500, 1_000, 2_000, 30_000, 30_000, 30_000]);
        assert_eq!(backoff(1, 0.5).as_millis(), 250);
    }
}
