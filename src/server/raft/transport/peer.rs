//! One other member: the links to it, and their health. The measurements start over with each control connection.

use std::net::SocketAddr;
use std::ops::Range;
use std::time::Duration;

use kvorum_core::feature::{MemberLevels, PeerTooOld};
use kvorum_core::membership::Member;
use kvorum_core::membership::rules::HEALTH_INTERVAL;
use kvorum_core::types::MemberId;
use kvorum_telemetry::metrics::PeerMetrics;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use super::control::Control;
use super::forward::Forward;
use super::probes::{ClockDifference, Measurement, Probes};

/// As in etcd, a larger difference between clocks is logged.
const CLOCK_DRIFT_MAX: Duration = Duration::from_secs(1);

/// etcd repeats its warning at this interval.
const DRIFT_WARNING_INTERVAL: Duration = Duration::from_secs(30);

/// A running peer is dialed far more often than this, so one that has not been refused for this long has stopped.
const TOO_OLD_LIFETIME: Duration = Duration::from_secs(10);

/// A copy that is forgotten is found again by its next probe.
const COPIES_MAX: usize = 16;

/// The health of the link to one member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerState {
    pub id: MemberId,
    /// When the link came up, or `None` while it is down.
    pub active_since: Option<std::time::Instant>,
    /// The latest measured round trip of a small message.
    pub round_trip: Option<Duration>,
    /// The median round trip in the slowest of the last ten minutes.
    pub usual_round_trip: Option<Duration>,
    /// How long round trips have been measured, up to ten minutes.
    pub measured_for: Duration,
    /// The offset of the peer's clock from this member's.
    pub clock: Option<ClockDifference>,
    /// The same, but kept while the link is down.
    pub last_clock: Option<ClockDifference>,
    /// Set while handshakes refuse the peer for its release.
    pub too_old: Option<PeerTooOld>,
}

impl PeerState {
    /// Returns whether the link has been up long enough for the strict reconfiguration check to count the member.
    pub fn is_settled(&self) -> bool {
        self.active_since.is_some_and(|since| Instant::from_std(since).elapsed() >= HEALTH_INTERVAL)
    }
}

/// One other member. [`super::peers::Peers`] closes its links when it leaves the membership.
pub(crate) struct Peer {
    pub id: MemberId,
    /// The member's record when it was added. Its URLs are dialed until the replicated state lists the member.
    pub added_as: Member,
    pub control: Control,
    pub forward: Forward,
    /// Notified when the peer's own clients wait for a commit, so that the leader does not hold back the commit notice.
    pub commit_wanted: Notify,
    pub metrics: PeerMetrics,
    health: Mutex<Health>,
    last_clock: Mutex<Option<ClockDifference>>,
    last_address: Mutex<Option<(String, SocketAddr)>>,
    advertised_urls: Mutex<Vec<String>>,
    /// The latest processes that were found to be copies of this peer.
    copies: watch::Sender<Vec<u64>>,
}

#[derive(Default)]
struct Health {
    active_since: Option<Instant>,
    levels: Option<MemberLevels>,
    /// The process at the other end of the control link, if that was dialed at the registered address.
    registered_process: Option<u64>,
    probes: Probes,
    /// From the start of the first to the end of the last of consecutive failed dials for entries or snapshots.
    failed_replication_dials: Option<Range<Instant>>,
    /// The same for snapshots that damage in this member's files has ended.
    failed_snapshots: Option<Range<Instant>>,
    /// The latest handshake that has refused the peer for its release.
    too_old: Option<(PeerTooOld, Instant)>,
    has_logged_outage: bool,
    has_logged_incompatible: bool,
    /// The time of the last clock drift warning.
    drift_logged_at: Option<Instant>,
}

impl Peer {
    pub(super) fn new(member: &Member, control: Control, forward: Forward, metrics: PeerMetrics) -> Self {
        Self {
            id: member.id,
            added_as: member.clone(),
            last_clock: Mutex::default(),
            control,
            forward,
            commit_wanted: Notify::new(),
            metrics,
            health: Mutex::default(),
            last_address: Mutex::default(),
            advertised_urls: Mutex::default(),
            copies: watch::Sender::default(),
        }
    }

    /// Returns whether reads and writes could reach the peer if it were the leader.
    pub(crate) fn is_usable(&self) -> bool {
        self.control.is_up() && !self.forward.is_blocked()
    }

    /// Resolves when [`Self::is_usable`] is true.
    pub(crate) async fn until_usable(&self) {
        tokio::join!(self.control.until(true), self.forward.until_blocked(false));
    }

    /// Resolves when [`Self::is_usable`] is false.
    pub(crate) async fn until_unusable(&self) {
        tokio::select! {
            () = self.control.until(false) => {}
            () = self.forward.until_blocked(true) => {}
        }
    }

    /// Records the URLs from the peer's handshake. They differ from the member list if the peer has moved.
    pub(crate) fn set_advertised_urls(&self, urls: Vec<String>) {
        *self.advertised_urls.lock() = urls;
    }

    pub(crate) fn advertised_urls(&self) -> Vec<String> {
        self.advertised_urls.lock().clone()
    }

    /// Records that the process `id` is a copy, and stops dialing it. Returns whether that is new.
    pub(super) fn record_copy(&self, id: u64) -> bool {
        self.advertised_urls.lock().clear();
        self.copies.send_if_modified(|copies| {
            let is_new = !copies.contains(&id);
            if is_new {
                copies.insert(0, id);
                copies.truncate(COPIES_MAX);
            }
            is_new
        })
    }

    pub(super) fn is_copy(&self, id: u64) -> bool {
        self.copies.borrow().contains(&id)
    }

    pub(super) async fn until_copy(&self, id: u64) {
        // This cannot fail, because `self` holds the sender.
        let _ = self.copies.subscribe().wait_for(|copies| copies.contains(&id)).await;
    }

    /// Returns whether the control link leads to the registered address, and not to the process `id`.
    pub(super) fn is_linked_to_other_than(&self, id: u64) -> bool {
        self.health.lock().registered_process.is_some_and(|linked| linked != id)
    }

    /// Returns the process at the other end of the control link, if that was dialed at a registered URL.
    pub(crate) fn linked_process(&self) -> Option<u64> {
        self.health.lock().registered_process
    }

    /// Records the address at which a handshake for `url` succeeded.
    pub(crate) fn set_last_address(&self, url: &str, at: SocketAddr) {
        *self.last_address.lock() = Some((url.to_owned(), at));
    }

    /// Returns the address of the last successful handshake, if that used `url`.
    pub(crate) fn last_address(&self, url: &str) -> Option<SocketAddr> {
        self.last_address.lock().as_ref().filter(|(last_url, _)| last_url == url).map(|(_, at)| *at)
    }

    /// Returns the feature levels from the control link's handshake, or `None` while that link is down.
    pub(crate) fn levels(&self) -> Option<MemberLevels> {
        self.health.lock().levels
    }

    pub(crate) fn on_connected(
        &self,
        peer_name: &str,
        levels: MemberLevels,
        registered_process: Option<u64>,
    ) {
        let (active_since, levels) = (Some(Instant::now()), Some(levels));
        *self.health.lock() = Health { active_since, levels, registered_process, ..Health::default() };
        // etcd's text, which start scripts wait for.
        tracing::info!(peer = %self.id, peer_name, "established TCP streaming connection with remote peer");
    }

    pub(crate) fn on_disconnected(&self, peer_name: &str, reason: &std::io::Error) {
        *self.health.lock() = Health { has_logged_outage: true, ..Health::default() };
        self.metrics.disconnected.inc();
        tracing::warn!(peer = %self.id, peer_name, %reason, "lost connection to peer");
    }

    /// Records a failed dial. Warns once per outage, and once more if the peer returns with an incompatible release.
    pub(crate) fn on_dial_failed(&self, peer_name: &str, error: &std::io::Error) {
        self.metrics.sent_failures.inc();
        let mut health = self.health.lock();
        let has_logged = match error.kind() {
            std::io::ErrorKind::Unsupported => &mut health.has_logged_incompatible,
            _ => &mut health.has_logged_outage,
        };
        if std::mem::replace(has_logged, true) {
            tracing::debug!(peer = %self.id, %error, "peer still cannot be reached");
        } else {
            tracing::warn!(peer = %self.id, peer_name, %error, "peer cannot be reached");
        }
    }

    /// Records a refused handshake. Logs once per release, however often the peer is dialed.
    pub(super) fn on_too_old(&self, peer_name: &str, old: PeerTooOld) {
        let earlier = self.health.lock().too_old.replace((old, Instant::now()));
        if earlier.is_none_or(|(logged, _)| logged != old) {
            tracing::error!(peer = %self.id, peer_name, peer_release = %old.release, "{}", PeerTooOld::ADVICE);
        }
    }

    /// Records the result of dialing an append or snapshot link.
    pub(super) fn on_replication_dial(&self, started: Instant, has_failed: bool, limit: Duration) {
        let mut health = self.health.lock();
        let earlier = health.failed_replication_dials.take().filter(|earlier| started < earlier.end + limit);
        if has_failed && health.active_since.is_some_and(|since| since <= started) {
            let (start, now) = (earlier.as_ref().map_or(started, |earlier| earlier.start), Instant::now());
            if now - start >= limit && earlier.is_none_or(|earlier| earlier.end - start < limit) {
                tracing::warn!(peer = %self.id, "cannot open a connection to replicate to peer; withholding heartbeats");
            }
            health.failed_replication_dials = Some(start..now);
        }
    }

    pub(crate) fn on_unreadable_snapshot(&self, started: Instant, limit: Duration) {
        let failed = &mut self.health.lock().failed_snapshots;
        let earlier = failed.take().filter(|earlier| started < earlier.end + limit);
        *failed = Some(earlier.map_or(started, |earlier| earlier.start)..Instant::now());
    }

    /// Returns whether those dials or snapshots have been failing for `limit`, although the control link is up.
    pub(crate) fn is_replication_blocked(&self, limit: Duration) -> bool {
        let health = self.health.lock();
        health
            .failed_replication_dials
            .iter()
            .chain(&health.failed_snapshots)
            .any(|failed| failed.end - failed.start >= limit && failed.end.elapsed() < limit)
    }

    pub(crate) fn on_pong(&self, measurement: &Measurement) {
        self.metrics.measured(measurement.round_trip);
        let mut health = self.health.lock();
        health.probes.add(measurement);
        *self.last_clock.lock() = health.probes.clock();
        let Some(clock) = health.probes.clock().filter(|clock| clock.at_least() > CLOCK_DRIFT_MAX) else {
            return;
        };
        let has_logged = health
            .drift_logged_at
            .is_some_and(|at| measurement.at.duration_since(at) < DRIFT_WARNING_INTERVAL);
        if !has_logged {
            health.drift_logged_at = Some(measurement.at);
            let (drift, rtt) = (Duration::from_micros(clock.ahead_micros.unsigned_abs()), 2 * clock.error);
            tracing::warn!(
                "remote-peer-id" = %self.id,
                "clock-drift" = ?drift,
                ahead = clock.ahead_micros > 0,
                ?rtt,
                "prober found high clock drift"
            );
        }
    }

    pub(super) fn state(&self) -> PeerState {
        let health = self.health.lock();
        PeerState {
            id: self.id,
            active_since: health.active_since.map(Instant::into_std),
            round_trip: health.probes.round_trip(),
            usual_round_trip: health.probes.usual_round_trip(),
            measured_for: health.probes.measured_for(),
            clock: health.probes.clock(),
            last_clock: *self.last_clock.lock(),
            too_old: health.too_old.filter(|(_, at)| at.elapsed() < TOO_OLD_LIFETIME).map(|(old, _)| old),
        }
    }
}
