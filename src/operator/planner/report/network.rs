//! What the members measured of each other, as conditions: clocks that differ, and timings that do
//! not fit the network. Texts are rounded, so that what trembles writes no status.

use std::time::Duration;

use kvorum_api::{ConditionReason, ConditionStatus, ConditionType, TimingMode};
use kvorum_core::types::MemberId;

use crate::condition::Verdict;
use crate::observed::{Measured, Observed};
use crate::timing;

/// Clocks that are farther apart are told of, as etcd does ...
const CLOCKS_APART: Duration = Duration::from_secs(1);
/// ... until they are as near as this.
const CLOCKS_TOGETHER: Duration = Duration::from_millis(500);

/// Pairs that a message names.
const NAMED_MAX: usize = 6;

/// Whether clocks of members differ, and by how much.
pub(super) fn clock_skew(observed: &Observed) -> Verdict {
    let before = observed.last_status.conditions.iter().find(|held| held.kind == ConditionType::ClockSkew);
    let status = before.filter(|held| held.status == ConditionStatus::True);
    let bearable = if status.is_some() { CLOCKS_TOGETHER } else { CLOCKS_APART };
    if let Some(verdict) = unmeasured(observed) {
        return verdict;
    }
    if let Some(status) = status.filter(|_| observed.measured.is_empty()) {
        return status.into();
    }
    let mut apart: Vec<_> = pairs(observed).filter(|pair| pair.certainly_apart() > bearable).collect();
    if apart.is_empty() {
        let message = "no clock skew above 1 s detected".to_owned();
        return Verdict::new(ConditionStatus::False, ConditionReason::ClocksAgree, message);
    }
    apart.sort_by_key(|pair| (std::cmp::Reverse(pair.certainly_apart().as_secs()), pair.from, pair.to));
    let named: Vec<String> = apart.iter().take(NAMED_MAX).map(|pair| ahead(observed, pair)).collect();
    Verdict::new(ConditionStatus::True, ConditionReason::ClocksDiffer, named.join(", "))
}

/// Whether heartbeat and election are too short for the network, and what would suit.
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
    let (heartbeat, election) = (suited.heartbeat_interval_ms, suited.election_timeout_ms);
    let way_out = match timing.mode {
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
         election timeout of {} ms: {way_out}",
        round_up(mismatch.round_trip, 10),
        timing.heartbeat_interval_ms,
        timing.election_timeout_ms,
    );
    Verdict::new(ConditionStatus::True, reason, message)
}

/// What is said where there is nobody who could measure. Before the first measurements it is the same as after good ones:
/// a steady cluster writes no status.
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

/// Each pair once, told by the one that measured better; `to` is the one ahead.
fn pairs(observed: &Observed) -> impl Iterator<Item = Measured> {
    let both = |of: &Measured| {
        observed.measured.iter().find(move |other| (other.from, other.to) == (of.to, of.from))
    };
    let kept = observed.measured.iter().filter(move |status| {
        both(status).is_none_or(|other| (status.clock_error, status.from) <= (other.clock_error, other.from))
    });
    kept.map(Measured::with_the_later_clock_last)
}

fn ahead(observed: &Observed, pair: &Measured) -> String {
    let name = |id: MemberId| {
        let listed =
            observed.list().and_then(|list| list.members.iter().find(|listed| listed.id == id).cloned());
        listed.filter(|listed| listed.started()).map_or_else(|| id.to_string(), |listed| listed.name)
    };
    let seconds = u64::try_from(pair.clock_ahead_micros / 1_000_000).unwrap_or_default().max(1);
    // To one digit and a half: a drift of some seconds in an hour is no news.
    let step = (10u64.pow(seconds.ilog10()) / 2).max(1);
    let seconds = seconds / step * step;
    format!("the clock of {} is {seconds} s ahead of {}", name(pair.to), name(pair.from))
}

fn round_up(time: Duration, step: u128) -> u128 {
    (time.as_millis() + 1).div_ceil(step) * step
}
