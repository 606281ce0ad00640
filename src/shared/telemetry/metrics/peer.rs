//! What goes over the links to other members. Labels are member IDs in hex.

use std::time::{Duration, Instant};

use kvorum_core::types::MemberId;
use prometheus::{Histogram, HistogramVec, IntCounter, IntCounterVec, IntGauge, IntGaugeVec};

use super::build::{Build, ROUND_TRIP, SNAPSHOT, bounds};

pub(super) struct Families {
    round_trip: HistogramVec,
    sent_bytes: IntCounterVec,
    received_bytes: IntCounterVec,
    sent_failures: IntCounterVec,
    disconnected: IntCounterVec,
    sent_snapshots: SnapshotFamilies,
    received_snapshots: SnapshotFamilies,
}

struct SnapshotFamilies {
    successes: IntCounterVec,
    failures: IntCounterVec,
    under_way: IntGaugeVec,
    took: HistogramVec,
}

/// What goes to one peer and comes from it, looked up once.
#[derive(Clone)]
pub struct PeerMetrics {
    round_trip: Histogram,
    pub sent_bytes: IntCounter,
    pub received_bytes: IntCounter,
    /// Attempts to reach it that failed.
    pub sent_failures: IntCounter,
    /// Connections that broke.
    pub disconnected: IntCounter,
    pub sent_snapshots: SnapshotMetrics,
    pub received_snapshots: SnapshotMetrics,
}

/// Snapshots in one direction.
#[derive(Clone)]
pub struct SnapshotMetrics {
    successes: IntCounter,
    failures: IntCounter,
    under_way: IntGauge,
    took: Histogram,
}

/// A snapshot under way; one that ends without a word has failed.
pub struct Transfer<'a> {
    of: &'a SnapshotMetrics,
    begun: Instant,
    is_done: bool,
}

impl Families {
    pub(super) fn new(build: &Build<'_>) -> Families {
        let snapshots = |name: &str, what: &str, label: &str| SnapshotFamilies {
            successes: build.counters(
                &format!("etcd_network_snapshot_{name}_success"),
                &format!("Snapshots {what}."),
                &[label],
            ),
            failures: build.counters(
                &format!("etcd_network_snapshot_{name}_failures"),
                &format!("Snapshots that could not be {what}."),
                &[label],
            ),
            under_way: build.gauges(
                &format!("etcd_network_snapshot_{name}_inflights_total"),
                &format!("Snapshots that are being {what}."),
                &[label],
            ),
            took: build.histograms(
                &format!("etcd_network_snapshot_{name}_total_duration_seconds"),
                &format!("Transfer duration of snapshots {what}."),
                &[label],
                bounds(SNAPSHOT),
            ),
        };
        Families {
            round_trip: build.histograms(
                "etcd_network_peer_round_trip_time_seconds",
                "Round-trip time to a peer.",
                &["To"],
                bounds(ROUND_TRIP),
            ),
            sent_bytes: build.counters(
                "etcd_network_peer_sent_bytes_total",
                "Bytes sent to a peer.",
                &["To"],
            ),
            received_bytes: build.counters(
                "etcd_network_peer_received_bytes_total",
                "Bytes received from a peer.",
                &["From"],
            ),
            sent_failures: build.counters(
                "etcd_network_peer_sent_failures_total",
                "Failed attempts to reach a peer.",
                &["To"],
            ),
            disconnected: build.counters(
                "etcd_network_disconnected_peers_total",
                "Peer disconnections.",
                &["Local", "Remote"],
            ),
            sent_snapshots: snapshots("send", "sent", "To"),
            received_snapshots: snapshots("receive", "received", "From"),
        }
    }

    pub(super) fn of(&self, me: MemberId, peer: MemberId) -> PeerMetrics {
        let (me, peer) = (me.to_string(), peer.to_string());
        let peer: &[&str] = &[&peer];
        PeerMetrics {
            round_trip: self.round_trip.with_label_values(peer),
            sent_bytes: self.sent_bytes.with_label_values(peer),
            received_bytes: self.received_bytes.with_label_values(peer),
            sent_failures: self.sent_failures.with_label_values(peer),
            disconnected: self.disconnected.with_label_values(&[&me, peer[0]]),
            sent_snapshots: self.sent_snapshots.of(peer),
            received_snapshots: self.received_snapshots.of(peer),
        }
    }
}

impl SnapshotFamilies {
    fn of(&self, peer: &[&str]) -> SnapshotMetrics {
        SnapshotMetrics {
            successes: self.successes.with_label_values(peer),
            failures: self.failures.with_label_values(peer),
            under_way: self.under_way.with_label_values(peer),
            took: self.took.with_label_values(peer),
        }
    }
}

impl PeerMetrics {
    /// A message to this peer and its answer took so long.
    pub fn measured(&self, round_trip: Duration) {
        self.round_trip.observe(round_trip.as_secs_f64());
    }
}

impl SnapshotMetrics {
    pub fn begin(&self) -> Transfer<'_> {
        self.under_way.inc();
        Transfer { of: self, begun: Instant::now(), is_done: false }
    }
}

impl Transfer<'_> {
    /// It has arrived.
    pub fn done(mut self) {
        self.is_done = true;
        self.of.successes.inc();
        self.of.took.observe(self.begun.elapsed().as_secs_f64());
    }
}

impl Drop for Transfer<'_> {
    fn drop(&mut self) {
        self.of.under_way.dec();
        if !self.is_done {
            self.of.failures.inc();
        }
    }
}
