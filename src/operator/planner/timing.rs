//! Fits the heartbeat interval and the election timeout to the round-trip times that the members measure.
//!
//! ```text
//! measured round trips ──> suitable timing ──┬─> condition TimingMismatch
//!                                            └─> mode Auto: the desired timing, changed at most once a day
//! desired timing, timing of the existing Pods ──> timing of a new Pod
//! ```

use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kvorum_api::{KvorumClusterSpec, Timing, TimingMode, TimingStatus};

use super::observed::Observed;
use crate::observed::Memory;

/// etcd's defaults. On a faster network, shorter values would only turn brief stalls into elections.
const HEARTBEAT_MS_MIN: i32 = 100;
const ELECTION_MS_MIN: i32 = 1_000;

/// The schema's limit for the election timeout.
const ELECTION_MS_MAX: i32 = 50_000;

/// The election timeout in round trips, as in etcd's tuning guide.
const ELECTION_ROUND_TRIPS: i32 = 10;

/// Servers require an election timeout of at least this many heartbeat intervals.
const ELECTION_HEARTBEATS_MIN: i32 = 5;

/// In mode Auto, a timing that fits the network changes only by at least this factor, because all members must restart.
const DEAD_BAND: i32 = 2;

/// In mode Auto, the minimum time between two changes.
const CHANGE_INTERVAL_MIN: SignedDuration = SignedDuration::from_hours(24);

/// In mode Auto, every pair of members must have been measured for this long.
const MEASUREMENT_MIN: Duration = Duration::from_secs(600);

/// How the members' timing does not fit their network.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mismatch {
    /// The longest typical round-trip time between two members.
    pub round_trip: Duration,
    pub heartbeat_too_short: bool,
    pub election_too_short: bool,
}

/// Returns the timing for this round-trip time: a heartbeat interval of about one round trip, and an election timeout of
/// ten. The values are rounded up, so that they do not follow every small change.
pub fn suited(round_trip: Duration) -> Timing {
    let millis = u32::try_from(round_trip.as_millis()).unwrap_or(u32::MAX).saturating_add(1);
    let step = if millis < 100 { 10 } else { 50 };
    let heartbeat = i32::try_from(millis.div_ceil(step).saturating_mul(step)).unwrap_or(i32::MAX);
    let heartbeat = heartbeat.clamp(HEARTBEAT_MS_MIN, ELECTION_MS_MAX / ELECTION_HEARTBEATS_MIN);
    let election = heartbeat.saturating_mul(ELECTION_ROUND_TRIPS).clamp(ELECTION_MS_MIN, ELECTION_MS_MAX);
    Timing { mode: TimingMode::default(), heartbeat_interval_ms: heartbeat, election_timeout_ms: election }
}

/// Returns `None` if the timing fits the network, or if the round-trip time is not known yet.
pub fn mismatch(timing: &Timing, observed: &Observed) -> Option<Mismatch> {
    let round_trip = observed.longest_round_trip()?;
    let millis = round_trip.as_secs_f64() * 1e3;
    let mismatch = Mismatch {
        round_trip,
        heartbeat_too_short: f64::from(timing.heartbeat_interval_ms) < millis,
        election_too_short: f64::from(timing.election_timeout_ms) < f64::from(ELECTION_ROUND_TRIPS) * millis,
    };
    (mismatch.heartbeat_too_short || mismatch.election_too_short).then_some(mismatch)
}

/// Returns the timing that all members have once the rolling updates are complete.
pub fn wanted(observed: &Observed) -> Timing {
    wanted_by(&observed.spec, observed.memory())
}

/// Like [`wanted`], but needs only the spec and the last status.
pub fn wanted_by(spec: &KvorumClusterSpec, memory: Memory<'_>) -> Timing {
    let spec = &spec.timing;
    match (memory.timing, spec.mode) {
        (Some(decided), TimingMode::Auto) => Timing {
            heartbeat_interval_ms: decided.heartbeat_interval_ms,
            election_timeout_ms: decided.election_timeout_ms,
            ..spec.clone()
        },
        _ => spec.clone(),
    }
}

/// Returns the timing of a new Pod.
///
/// Members with different timings run together during a rolling update. If one's heartbeat interval is too long for
/// another's election timeout, that member campaigns again and again. So a value that would not suit every Pod waits for
/// the other value: the election timeout rises first, and the heartbeat interval falls first.
pub fn staged(observed: &Observed) -> Timing {
    let wanted = wanted(observed);
    let running = || observed.pods().map(|(_, pod)| pod.settings.timing());
    let longest_heartbeat = running().map(|timing| timing.heartbeat_interval_ms).max();
    let shortest_election = running().map(|timing| timing.election_timeout_ms).min();
    let longest_election = running().map(|timing| timing.election_timeout_ms).max();
    let (Some(heartbeat), Some(shortest), Some(election)) =
        (longest_heartbeat, shortest_election, longest_election)
    else {
        return wanted;
    };
    let suits = |heartbeat: i32, election: i32| heartbeat.saturating_mul(ELECTION_HEARTBEATS_MIN) <= election;
    Timing {
        heartbeat_interval_ms: match suits(wanted.heartbeat_interval_ms, shortest) {
            true => wanted.heartbeat_interval_ms,
            false => heartbeat,
        },
        election_timeout_ms: match suits(heartbeat, wanted.election_timeout_ms) {
            true => wanted.election_timeout_ms,
            false => election,
        },
        mode: wanted.mode,
    }
}

/// Returns `status.timing`: the previous decision, or a new one if that is due. Returns `None` in mode Fixed. `settled`
/// says that the cluster is Ready.
pub fn decided(observed: &Observed, settled: bool) -> Option<TimingStatus> {
    if observed.spec.timing.mode != TimingMode::Auto {
        return None;
    }
    let previous = observed.memory().timing.cloned();
    let is_due = previous
        .as_ref()
        .is_none_or(|previous| observed.now.duration_since(decided_at(previous)) >= CHANGE_INTERVAL_MIN);
    if !settled || !is_due || observed.measured_for() < MEASUREMENT_MIN {
        return previous;
    }
    let Some(round_trip) = observed.longest_round_trip() else { return previous };
    let current = wanted(observed);
    let suited = Timing { mode: current.mode, ..suited(round_trip) };
    let are_far_apart = |one: i32, other: i32| {
        one >= other.saturating_mul(DEAD_BAND) || other >= one.saturating_mul(DEAD_BAND)
    };
    let is_worth_it = mismatch(&current, observed).is_some()
        || are_far_apart(current.heartbeat_interval_ms, suited.heartbeat_interval_ms)
        || are_far_apart(current.election_timeout_ms, suited.election_timeout_ms);
    // On the slowest networks, even the longest allowed timing does not fit.
    if !is_worth_it || suited == current {
        return previous;
    }
    Some(TimingStatus {
        heartbeat_interval_ms: suited.heartbeat_interval_ms,
        election_timeout_ms: suited.election_timeout_ms,
        decided_at: Time(observed.now),
    })
}

fn decided_at(decided: &TimingStatus) -> Timestamp {
    decided.decided_at.0
}

#[cfg(test)]
mod tests;
