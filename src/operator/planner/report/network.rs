//! The ClockSkew and TimingMismatch conditions, from the members' measurements of each other. The figures in the
//! messages are rounded, so that jitter causes no status writes.

use std::time::Duration;

use kvorum_api::{ConditionReason, ConditionStatus, ConditionType, TimingMode};
use kvorum_core::types::MemberId;

use crate::condition::{Conditions, Verdict};
use crate::observed::{Measured, Observed};
use crate::timing;

/// A larger clock skew raises the condition. etcd warns at the same threshold.
const RAISE_ABOVE: Duration = Duration::from_secs(1);
/// Once raised, the condition stays until the skew has fallen to this.
const CLEAR_AT: Duration = Duration::from_millis(500);

/// A message names at most this many pairs of members.
const PAIRS_MAX: usize = 6;

/// Returns the ClockSkew condition, which lists the largest skews first.
pub(super) fn clock_skew(observed: &Observed) -> Verdict {
    let raised = Conditions(&observed.last_status.conditions).if_true(ConditionType::ClockSkew);
    let threshold = if raised.is_some() { CLEAR_AT } else { RAISE_ABOVE };
    if let Some(verdict) = unmeasured(observed) {
        return verdict;
    }
    if observed.measured.is_empty()
        && let Some(raised) = raised
    {
        return raised.into();
    }
    let mut skewed: Vec<_> = pairs(observed).filter(|pair| pair.min_clock_skew() > threshold).collect();
    if skewed.is_empty() {
        let message = "no clock skew above 1 s detected".to_owned();
        return Verdict::new(ConditionStatus::False, ConditionReason::ClocksAgree, message);
    }
    skewed.sort_by_key(|pair| (std::cmp::Reverse(pair.min_clock_skew().as_secs()), pair.from, pair.to));
    let named: Vec<String> =
        skewed.iter().take(PAIRS_MAX).map(|pair| describe_skew(observed, pair)).collect();
    Verdict::new(ConditionStatus::True, ConditionReason::ClocksDiffer, named.join(", "))
}

/// Returns the TimingMismatch condition. If the heartbeat interval or the election timeout is too short for the
/// network, the message suggests values.
pub(super) fn timing_mismatch(observed: &Observed) -> Verdict {
    if let Some(verdict) = unmeasured(observed) {
        return verdict;
    }
    let timing = timing::wanted(observed);
    let Some(mismatch) = timing::mismatch(&timing, observed) else {
        let message =
            "no peer latency too high for the heartbeat interval or election timeout detected".to_owned();
        return Verdict::new(ConditionStatus::False, ConditionReason::TimingFits, message);
    };
    let suited = timing::suited(mismatch.round_trip);
    let reason = match mismatch.heartbeat_too_short {
        true => ConditionReason::HeartbeatTooShort,
        false => ConditionReason::ElectionTooShort,
    };
    let heartbeat = suited.heartbeat_interval_ms;
    let election = suited.election_timeout_ms;
    let remedy = match timing.mode {
        TimingMode::Fixed => format!(
            "in spec.timing, set heartbeatIntervalMs {heartbeat} and electionTimeoutMs {election}, or \
             mode Auto"
        ),
        TimingMode::Auto => format!(
            "mode Auto sets {heartbeat} and {election} ms after ten minutes of measurements, once all members are \
             healthy and the last change is a day old"
        ),
    };
    let message = format!(
        "peer round-trip latency is up to {} ms, too high for a heartbeat interval of {} ms and an \
         election timeout of {} ms: {remedy}",
        round_up(mismatch.round_trip, 10),
        timing.heartbeat_interval_ms,
        timing.election_timeout_ms,
    );
    Verdict::new(ConditionStatus::True, reason, message)
}

/// Returns the condition of a cluster that cannot measure, because it has no quorum or only one member. A cluster that
/// has yet to measure gets the same conditions as one with good results, so those results cause no status write.
fn unmeasured(observed: &Observed) -> Option<Verdict> {
    if !observed.measured.is_empty() {
        return None;
    }
    match observed.list().map(|list| list.members.len()) {
        None => {
            let message = "no peer measurements are available".to_owned();
            Some(Verdict::new(ConditionStatus::Unknown, ConditionReason::StaleView, message))
        }
        Some(1) => Some(Verdict::new(
            ConditionStatus::False,
            ConditionReason::Settled,
            "the cluster has a single member",
        )),
        Some(_) => None,
    }
}

/// Returns the more precise of the two measurements of each pair of members. `to` has the later clock.
fn pairs(observed: &Observed) -> impl Iterator<Item = Measured> {
    let reverse = |of: &Measured| {
        observed.measured.iter().find(move |other| (other.from, other.to) == (of.to, of.from))
    };
    let best = observed.measured.iter().filter(move |pair| {
        reverse(pair).is_none_or(|other| (pair.clock_error, pair.from) <= (other.clock_error, other.from))
    });
    best.map(Measured::with_the_later_clock_last)
}

fn describe_skew(observed: &Observed, pair: &Measured) -> String {
    let name = |id: MemberId| {
        let listed =
            observed.list().and_then(|list| list.members.iter().find(|listed| listed.id == id).cloned());
        listed.filter(|listed| listed.started()).map_or_else(|| id.to_string(), |listed| listed.name)
    };
    let seconds = u64::try_from(pair.clock_ahead_micros / 1_000_000).unwrap_or_default().max(1);
    // Round down to half a unit of the first digit (3630 becomes 3500), so that a slow drift rarely changes the message.
    let step = (10u64.pow(seconds.ilog10()) / 2).max(1);
    let seconds = seconds / step * step;
    format!("the clock of {} is {seconds} s ahead of {}", name(pair.to), name(pair.from))
}

fn round_up(time: Duration, step: u128) -> u128 {
    (time.as_millis() + 1).div_ceil(step) * step
}
