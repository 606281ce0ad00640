//! What members report about each other: their connections, latencies and hashes.

use std::collections::BTreeSet;
use std::time::Duration;

use kvorum_core::types::MemberId;

/// The result of the leader's last corruption check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Compared {
    pub agreement: Agreement,
    /// Each member's hash and revision, as a message.
    pub detail: String,
}

/// Whether the members hold the same data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Agreement {
    Agree,
    /// A minority differs. Those members quarantine themselves.
    Differ,
    /// Members differ, and no majority agrees.
    NoMajority,
}

/// The leader's connections to its peers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Links {
    pub up: BTreeSet<MemberId>,
    /// The peers that have been connected for some seconds. Only they count in a strict reconfiguration check.
    pub settled: BTreeSet<MemberId>,
}

/// One member's measurement of a peer's latency and clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Measured {
    pub from: MemberId,
    pub to: MemberId,
    /// The typical round-trip time.
    pub round_trip: Duration,
    /// How long the measurement has run.
    pub measured_for: Duration,
    /// How far the clock of `to` is ahead of that of `from`, in microseconds.
    pub clock_ahead_micros: i64,
    /// The largest possible error of that offset.
    pub clock_error: Duration,
}

impl Measured {
    /// Returns a lower bound on the clock skew.
    pub fn min_clock_skew(&self) -> Duration {
        Duration::from_micros(self.clock_ahead_micros.unsigned_abs()).saturating_sub(self.clock_error)
    }

    /// Returns the same measurement, ordered so that `to` has the later clock.
    #[must_use]
    pub fn with_the_later_clock_last(&self) -> Measured {
        match self.clock_ahead_micros < 0 {
            true => Measured {
                from: self.to,
                to: self.from,
                clock_ahead_micros: self.clock_ahead_micros.saturating_neg(),
                ..*self
            },
            false => *self,
        }
    }
}
