//! Heartbeat and election against the network that the members really have; pure.
//!
//! ```text
//! round trips that members measured ──> what would suit ──┬─> condition TimingMismatch
//!                                                         └─> mode Auto: what to set, now and then
//! the timing wanted, what processes run with ──> what a process made now gets
//! ```

use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kvorum_api::{KvorumClusterSpec, Timing, TimingMode, TimingStatus};

use super::observed::{MemberPod, Observed};
use crate::observed::Memory;

/// etcd's defaults; on a quicker network shorter ones only make elections of stalls.
const HEARTBEAT_LEAST: i32 = 100;
const ELECTION_LEAST: i32 = 1_000;

/// As the schema bounds an election timeout.
const ELECTION_MOST: i32 = 50_000;

/// An election timeout in round trips (etcd's tuning guide).
const ROUND_TRIPS: i32 = 10;

/// What every server demands: an election timeout is at least so many heartbeats.
const HEARTBEATS: i32 = 5;

/// In mode Auto, changes smaller than by this factor are not worth restarting every member where all
/// is well with the timing that they have.
const DEAD_BAND: i32 = 2;

/// In mode Auto, the least time between two changes.
const CHANGE_AT_MOST_EVERY: SignedDuration = SignedDuration::from_hours(24);

/// In mode Auto, every pair has to have been measured for so long.
const MEASURED_FOR: Duration = Duration::from_secs(600);

/// How the members' timing does not fit their network.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mismatch {
    /// The longest usual round trip between two members.
    pub round_trip: Duration,
    pub heartbeat_too_short: bool,
    pub election_too_short: bool,
}

/// The timing that suits this round trip: heartbeat about one, election ten of them. In steps, so
/// that it does not follow every microsecond.
pub fn suited(round_trip: Duration) -> Timing {
    let millis = u32::try_from(round_trip.as_millis()).unwrap_or(u32::MAX).saturating_add(1);
    let step = if millis < 100 { 10 } else { 50 };
    let heartbeat = i32::try_from(millis.div_ceil(step).saturating_mul(step)).unwrap_or(i32::MAX);
    let heartbeat = heartbeat.clamp(HEARTBEAT_LEAST, ELECTION_MOST / HEARTBEATS);
    let election = heartbeat.saturating_mul(ROUND_TRIPS).clamp(ELECTION_LEAST, ELECTION_MOST);
    Timing { mode: TimingMode::default(), heartbeat_interval_ms: heartbeat, election_timeout_ms: election }
}

/// Whether this timing fails the network; `None` where it fits, and as long as that is not known.
pub fn mismatch(timing: &Timing, observed: &Observed) -> Option<Mismatch> {
    let round_trip = observed.longest_round_trip()?;
    let millis = round_trip.as_secs_f64() * 1e3;
    let mismatch = Mismatch {
        round_trip,
        heartbeat_too_short: f64::from(timing.heartbeat_interval_ms) < millis,
        election_too_short: f64::from(timing.election_timeout_ms) < f64::from(ROUND_TRIPS) * millis,
    };
    (mismatch.heartbeat_too_short || mismatch.election_too_short).then_some(mismatch)
}

/// The timing that all members are to have in the end.
pub fn wanted(observed: &Observed) -> Timing {
    wanted_by(&observed.spec, observed.memory())
}

/// The same, by the resource alone.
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

/// The timing that a process made now gets. Members of two timings live together while they are
/// rolled, and a heartbeat that is too long for another member's election timeout would make that
/// one campaign again and again. So what would not suit every member that runs waits for the other
/// half: on the way up elections go first, on the way down heartbeats.
pub fn staged(observed: &Observed) -> Timing {
    let wanted = wanted(observed);
    let running = || observed.pods().map(|(_, pod)| pod).map(timing_of);
    let longest_heartbeat = running().map(|timing| timing.heartbeat_interval_ms).max();
    let shortest_election = running().map(|timing| timing.election_timeout_ms).min();
    let longest_election = running().map(|timing| timing.election_timeout_ms).max();
    let (Some(heartbeat), Some(shortest), Some(election)) =
        (longest_heartbeat, shortest_election, longest_election)
    else {
        return wanted;
    };
    let suits = |heartbeat: i32, election: i32| heartbeat.saturating_mul(HEARTBEATS) <= election;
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

fn timing_of(pod: &MemberPod) -> Timing {
    pod.settings.timing()
}

/// In mode Auto, the timing to go to and to remember: the one decided before, or another one if
/// that is due. `settled`: all members are in health and as they should be. `None` in mode Fixed.
pub fn decided(observed: &Observed, settled: bool) -> Option<TimingStatus> {
    if observed.spec.timing.mode != TimingMode::Auto {
        return None;
    }
    let before = observed.memory().timing.cloned();
    let is_due = before
        .as_ref()
        .is_none_or(|before| observed.now.duration_since(decided_at(before)) >= CHANGE_AT_MOST_EVERY);
    if !settled || !is_due || observed.measured_for() < MEASURED_FOR {
        return before;
    }
    let Some(round_trip) = observed.longest_round_trip() else { return before };
    let now = wanted(observed);
    let suited = Timing { mode: now.mode, ..suited(round_trip) };
    let apart = |one: i32, other: i32| {
        one >= other.saturating_mul(DEAD_BAND) || other >= one.saturating_mul(DEAD_BAND)
    };
    let is_worth_it = mismatch(&now, observed).is_some()
        || apart(now.heartbeat_interval_ms, suited.heartbeat_interval_ms)
        || apart(now.election_timeout_ms, suited.election_timeout_ms);
    // On the slowest networks nothing that is allowed fits.
    if !is_worth_it || suited == now {
        return before;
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
