//! The other members as this one sees them: their links, and how healthy those are.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use kvorum_core::feature::MemberLevels;
use kvorum_core::membership::Member;
use kvorum_core::membership::rules::HEALTH_INTERVAL;
use kvorum_core::types::MemberId;
use kvorum_telemetry::metrics::PeerMetrics;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::shared::Shared;
use crate::transport::probes::{ClockDifference, Measurement, Probes};
use crate::transport::{Control, Forward};
use crate::types::Membership;

/// Clocks that differ by more are worth a word, as in etcd.
const CLOCKS_APART: Duration = Duration::from_secs(1);

/// As often as etcd says so.
const TELL_CLOCK_EVERY: Duration = Duration::from_secs(30);

/// The health of the link to one member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerState {
    pub id: MemberId,
    /// Since when the link is up; none while it is down.
    pub active_since: Option<std::time::Instant>,
    /// The latest measured round trip of a small message.
    pub round_trip: Option<Duration>,
    /// What one usually takes, by the slowest of the last ten minutes.
    pub usual_round_trip: Option<Duration>,
    /// For how long round trips have been measured, up to those ten minutes.
    pub measured_for: Duration,
    /// What the peer's clock shows against ours.
    pub clock: Option<ClockDifference>,
}

impl PeerState {
    /// Whether the link has been up for so long that strict reconfiguration counts the member.
    pub fn is_settled(&self) -> bool {
        self.active_since.is_some_and(|since| Instant::from_std(since).elapsed() >= HEALTH_INTERVAL)
    }
}

/// The members this one keeps links to: everybody else in the effective membership.
#[derive(Default)]
pub(crate) struct Peers(Mutex<BTreeMap<MemberId, Arc<Peer>>>);

/// One other member. [`Peers`] closes its links when it leaves the membership.
pub(crate) struct Peer {
    pub id: MemberId,
    /// What it was when it was added: where to dial until the replicated state knows better.
    pub added_as: Member,
    pub control: Control,
    pub forward: Forward,
    /// It has asked us for something that its own clients wait for, so what is committed must not
    /// wait for company on its way there.
    pub asked: Notify,
    pub metrics: PeerMetrics,
    health: Mutex<Health>,
    met_at: Mutex<Option<(String, SocketAddr)>>,
    advertised_urls: Mutex<Vec<String>>,
    close: CancellationToken,
}

#[derive(Default)]
struct Health {
    active_since: Option<Instant>,
    levels: Option<MemberLevels>,
    probes: Probes,
    has_logged_outage: bool,
    has_logged_incompatible: bool,
    /// When the log last said that the clocks differ.
    told_clock: Option<Instant>,
}

impl Peer {
    fn open(shared: &Arc<Shared>, member: &Member) -> Arc<Self> {
        let (control, control_queue) = Control::new();
        let (forward, forward_queue) = Forward::new();
        let peer = Arc::new(Self {
            id: member.id,
            added_as: member.clone(),
            control,
            forward,
            asked: Notify::new(),
            metrics: shared.metrics.network.peer(shared.me, member.id),
            health: Mutex::default(),
            met_at: Mutex::default(),
            advertised_urls: Mutex::default(),
            close: shared.stop.child_token(),
        });
        control_queue.run(shared, &peer);
        forward_queue.run(shared, &peer);
        peer
    }

    /// Runs a task of one of its links until the peer is closed.
    pub(crate) fn spawn(&self, shared: &Shared, task: impl Future<Output = ()> + Send + 'static) {
        let close = self.close.clone();
        shared.host.spawn(async move {
            tokio::select! {
                () = close.cancelled() => {}
                () = task => {}
            }
        });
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

    /// It has answered there, under that URL.
    pub(crate) fn met(&self, url: &str, at: SocketAddr) {
        *self.met_at.lock() = Some((url.to_owned(), at));
    }

    /// Where it last answered under that URL.
    pub(crate) fn met_at(&self, url: &str) -> Option<SocketAddr> {
        self.met_at.lock().as_ref().filter(|(met, _)| met == url).map(|(_, at)| *at)
    }

    /// Returns the feature levels from the control link's handshake, or `None` while that link is down.
    pub(crate) fn levels(&self) -> Option<MemberLevels> {
        self.health.lock().levels
    }

    pub(crate) fn connected(&self, levels: MemberLevels) {
        *self.health.lock() =
            Health { active_since: Some(Instant::now()), levels: Some(levels), ..Health::default() };
        // etcd's text, which start scripts wait for.
        tracing::info!(peer = %self.id, "established TCP streaming connection with remote peer");
    }

    pub(crate) fn disconnected(&self, reason: &std::io::Error) {
        *self.health.lock() = Health { has_logged_outage: true, ..Health::default() };
        self.metrics.disconnected.inc();
        tracing::warn!(peer = %self.id, %reason, "lost connection to peer");
    }

    /// Records a failed dial. Warns once per outage, and once more if the peer returns with an incompatible release.
    pub(crate) fn unreachable(&self, error: &std::io::Error) {
        self.metrics.sent_failures.inc();
        let mut health = self.health.lock();
        let has_logged = match error.kind() {
            std::io::ErrorKind::Unsupported => &mut health.has_logged_incompatible,
            _ => &mut health.has_logged_outage,
        };
        if std::mem::replace(has_logged, true) {
            tracing::debug!(peer = %self.id, %error, "peer still cannot be reached");
        } else {
            tracing::warn!(peer = %self.id, %error, "peer cannot be reached");
        }
    }

    pub(crate) fn measured(&self, measurement: &Measurement) {
        self.metrics.measured(measurement.round_trip);
        let mut health = self.health.lock();
        health.probes.add(measurement);
        let Some(clock) = health.probes.clock().filter(|clock| clock.at_least() > CLOCKS_APART) else {
            return;
        };
        let told = health.told_clock.is_some_and(|at| measurement.at.duration_since(at) < TELL_CLOCK_EVERY);
        if !told {
            health.told_clock = Some(measurement.at);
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

    fn state(&self) -> PeerState {
        let health = self.health.lock();
        PeerState {
            id: self.id,
            active_since: health.active_since.map(Instant::into_std),
            round_trip: health.probes.round_trip(),
            usual_round_trip: health.probes.usual_round_trip(),
            measured_for: health.probes.measured_for(),
            clock: health.probes.clock(),
        }
    }
}

impl Peers {
    /// The peer of that id, opened if this is the first time anybody asks for it.
    pub(crate) fn get_or_open(&self, shared: &Arc<Shared>, member: &Member) -> Arc<Peer> {
        let mut peers = self.0.lock();
        Arc::clone(peers.entry(member.id).or_insert_with(|| Peer::open(shared, member)))
    }

    pub(crate) fn get(&self, id: MemberId) -> Option<Arc<Peer>> {
        self.0.lock().get(&id).cloned()
    }

    /// The peer of that id has asked for something that its clients wait for.
    pub(crate) fn asked_by(&self, id: MemberId) {
        if let Some(peer) = self.0.lock().get(&id) {
            peer.asked.notify_one();
        }
    }

    /// Opens links to members that came and closes those to members that went.
    pub(crate) fn follow(&self, shared: &Arc<Shared>, membership: &Membership) {
        let mut peers = self.0.lock();
        for (_, gone) in peers.extract_if(.., |id, _| membership.get_node(id).is_none()) {
            gone.close.cancel();
        }
        for (id, member) in membership.nodes().filter(|(id, _)| **id != shared.me) {
            peers.entry(*id).or_insert_with(|| Peer::open(shared, member));
        }
    }

    pub(crate) fn close(&self) {
        std::mem::take(&mut *self.0.lock()).into_values().for_each(|peer| peer.close.cancel());
    }

    pub(crate) fn states(&self) -> Vec<PeerState> {
        self.0.lock().values().map(|peer| peer.state()).collect()
    }

    /// Whether the link to `id` has been up since before `since`.
    pub(crate) fn connected_since(&self, id: MemberId, since: Instant) -> bool {
        let active_since = self.get(id).and_then(|peer| peer.state().active_since);
        active_since.is_some_and(|active| active < since.into_std())
    }

    /// Whether so many members, this one included, have been connected since before `since` that
    /// they are a quorum of all.
    pub(crate) fn connects_quorum_since(&self, since: Instant) -> bool {
        let ids: Vec<_> = self.0.lock().keys().copied().collect();
        let connected = ids.iter().filter(|id| self.connected_since(**id, since)).count();
        let members = ids.len() + 1;
        connected + 1 > members / 2
    }
}
