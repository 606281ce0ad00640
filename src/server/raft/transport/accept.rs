//! The accepting side of the handshake. No request is read from a peer of another cluster, epoch or restore, a
//! removed member, a known copy of a member, or a release that is too old or lacks the feature level.

use std::io;
use std::sync::Arc;

use bytes::BytesMut;
use kvorum_core::recovery::Epoch;
use kvorum_core::types::MemberId;
use kvorum_state::apply::{INCARNATION_FEATURE_LEVEL, State};
use kvorum_telemetry::metrics::{Metrics, PeerMetrics};
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt, WriteHalf};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::dial::{Dialer, Identity};
use super::frame::{Frame, FrameReader, FrameWriter};
use super::message::{ANY_MEMBER, Greeting, Hello, Link, PREFACE, Welcome, find_too_old};
use super::peers::Peers;
use super::placement::{Event, Sighting};
use super::welcome::{self, Findings, find_refusal};
use super::{address, twin};
use crate::codec::invalid_data;
use crate::host::{Host, PeerStream};
use crate::timing::Timing;

/// Bounds [`Acceptor::logged_epochs`]. A real cluster has far fewer members.
const LOGGED_EPOCHS_MAX: usize = 1000;
/// A handshake with the most leaderships and directories has 37 KiB beside its URLs.
const HELLO_BYTES_MAX: usize = 64 << 10;
/// A connection that has not sent its handshake is closed once this many newer ones have arrived.
const PENDING_HELLOS_MAX: u64 = 128;

pub(crate) struct Acceptor {
    pub identity: Identity,
    pub timing: Timing,
    pub dialer: Arc<Dialer>,
    pub state: State,
    pub peers: Arc<Peers>,
    pub metrics: Metrics,
    pub host: Host,
    /// The members of other epochs whose refusal has been logged.
    pub logged_epochs: Mutex<Vec<(MemberId, Epoch)>>,
    /// Counts the connections.
    pub arrivals: watch::Sender<u64>,
}

/// A connection that has passed the handshake.
pub(crate) struct Accepted {
    pub hello: Hello,
    /// The dialer is not at its registered address.
    pub is_away: bool,
    pub reader: FrameReader,
    pub writer: FrameWriter,
    pub metrics: PeerMetrics,
}

impl Acceptor {
    /// Returns `None` for a probe, which ends with the handshake.
    pub(crate) async fn accept(&self, mut stream: PeerStream) -> io::Result<Option<Accepted>> {
        let mut preface = [0; PREFACE.len()];
        timeout(self.timing.dial_timeout(), stream.read_exact(&mut preface)).await??;
        if preface != PREFACE {
            return Err(invalid_data("a peer connection must begin with the preface".into()));
        }
        let (reader, mut writer) = tokio::io::split(stream);
        let mut reader = FrameReader::new(reader);
        let hello = match Hello::get(self.read_hello(&mut reader).await?) {
            Ok(hello) => hello,
            Err(error) => {
                // This member dials that peer too, and reports it then.
                if find_too_old(&error).is_some() {
                    self.greet(Welcome::Incompatible, &mut writer).await?;
                }
                return Err(error);
            }
        };
        let found = self.examine(&hello).await?;
        let welcome = welcome::decide(&hello, &found);
        if welcome == Welcome::OtherEpoch {
            self.metrics.own.other_epoch.inc();
            self.log_other_epoch(&hello);
        }
        self.greet(welcome, &mut writer).await?;
        if welcome != Welcome::Accepted {
            return Err(invalid_data(format!("refused the handshake {hello:?}: {welcome:?}")));
        }
        if hello.is_probe() {
            return Ok(None);
        }
        let peer = self.peers.get(hello.from);
        if let (Link::Control, Some(peer)) = (hello.link, &peer) {
            peer.set_advertised_urls(hello.peer_urls.clone());
            peer.control.redial_now();
        }
        let metrics = match peer {
            Some(peer) => peer.metrics.clone(),
            None => self.metrics.network.peer(self.identity.me, hello.from),
        };
        if hello.counts() {
            reader =
                self.dialer.while_current(reader, hello.from, hello.process.id, hello.claims.incarnation);
        }
        let reader = reader.counted_by(metrics.received_bytes.clone());
        let writer = FrameWriter::new(writer).counted_by(metrics.sent_bytes.clone());
        Ok(Some(Accepted { hello, is_away: found.sighting.is_away, reader, writer, metrics }))
    }

    /// The dialer may be a stranger, so this bounds the size of the frame and the connections that wait here.
    async fn read_hello(&self, reader: &mut FrameReader) -> io::Result<Frame> {
        self.arrivals.send_modify(|count| *count += 1);
        let mut arrivals = self.arrivals.subscribe();
        let displaced_at = *arrivals.borrow() + PENDING_HELLOS_MAX;
        tokio::select! {
            biased;
            frame = timeout(self.timing.dial_timeout(), reader.next_up_to(HELLO_BYTES_MAX)) => frame?,
            _ = arrivals.wait_for(|count| *count >= displaced_at) => {
                Err(io::Error::other(format!("{PENDING_HELLOS_MAX} newer connections have arrived before the handshake")))
            }
        }
    }

    async fn greet(&self, welcome: Welcome, writer: &mut WriteHalf<PeerStream>) -> io::Result<()> {
        let mut out = BytesMut::new();
        let greeting = Greeting {
            welcome,
            levels: self.identity.levels.get(),
            directories: self.identity.lineage.get(),
            process_id: self.identity.process_id,
            incarnation: self.dialer.incarnations.own().number,
        };
        greeting.put(&mut out);
        writer.write_all_buf(&mut out).await?;
        writer.flush().await
    }

    /// Gathers the findings in three steps. The later steps have effects, so a refusal skips them.
    async fn examine(&self, hello: &Hello) -> io::Result<Findings> {
        let mut found = self.compare_identity(hello);
        if find_refusal(hello, &found).is_none() {
            self.examine_placement(hello, &mut found.sighting).await?;
        }
        if find_refusal(hello, &found).is_none() {
            found.is_other_restore =
                !self.identity.lineage.admit(&self.host, hello.directories.clone()).await?;
            found.has_diverged = !found.is_other_restore && self.detect_divergence(hello);
        }
        Ok(found)
    }

    fn compare_identity(&self, hello: &Hello) -> Findings {
        let own = &self.identity;
        let members = self.state.members();
        Findings {
            is_other_cluster: hello.cluster != own.cluster.0,
            is_misdirected: hello.to != own.me && (hello.to, hello.link) != (ANY_MEMBER, Link::Repair),
            is_other_epoch: hello.epoch != own.epoch,
            is_removed: members.is_removed(hello.from),
            is_incompatible: !own.levels.get().is_compatible_with(hello.levels),
            sighting: Sighting { is_away: address::is_dialer_away(&members, hello), ..Sighting::default() },
            ..Findings::default()
        }
    }

    async fn examine_placement(&self, hello: &Hello, found: &mut Sighting) -> io::Result<()> {
        match (hello.is_probe(), hello.link) {
            _ if hello.from == self.identity.me => {}
            // Any other probe goes only to a registered address.
            (true, Link::Move) => {}
            (true, _) => self.dialer.observe(Event::Found),
            (false, _) => self.dialer.observe(Event::Dialed),
        }
        if self.dialer.placement.borrow().needs_quorum() {
            return Err(io::Error::other("this data directory has not been admitted"));
        }
        if hello.is_probe() {
            return Ok(());
        }
        timeout(self.timing.dial_timeout(), self.dialer.until_cleared()).await?;
        let id = hello.process.id;
        found.is_superseded = !self.dialer.is_current(hello.from, Some(id), hello.claims.incarnation);
        found.is_strict = self.identity.is_strict || hello.process.is_strict;
        found.has_incarnations = self.state.feature_level() >= INCARNATION_FEATURE_LEVEL;
        let Some(peer) = self.peers.get(hello.from) else {
            // A member that is joining cannot probe yet, and has no vote.
            found.is_away &= !found.may_skip_probe(hello);
            return Ok(());
        };
        let is_suspect = found.is_away && (peer.is_linked_to_other_than(id) || peer.is_copy(id));
        if is_suspect || found.needs_probe(hello) {
            let is_there = if peer.is_copy(id) {
                Some(false)
            } else if peer.linked_process() == Some(id) {
                Some(true)
            } else {
                twin::check_peer(&self.dialer, &peer, id).await
            };
            found.is_away = is_there != Some(true);
            found.has_twin = is_there == Some(false);
            found.is_linked_to_other = peer.is_linked_to_other_than(id);
        }
        Ok(())
    }

    /// Returns whether the two members have committed different entries. If the dialer leads, this member withdraws.
    fn detect_divergence(&self, hello: &Hello) -> bool {
        let conflict = self.dialer.leaderships.find_conflict(hello.from, &hello.claims.leaderships);
        if let Some(conflict) = conflict.as_ref().filter(|conflict| conflict.must_withdraw) {
            self.dialer.exit.set_diverged(conflict.index.0);
        }
        conflict.is_some()
    }

    /// Resolves when a dialer that was admitted from another address turns out to be a copy.
    pub(crate) async fn until_copy(&self, hello: &Hello) {
        let id = hello.process.id;
        // A member that is joining has no peers yet.
        let peer = loop {
            match self.peers.get(hello.from) {
                Some(peer) => break peer,
                None => sleep(self.timing.ping_interval()).await,
            }
        };
        // The control link probes for all links of a process.
        if hello.link == Link::Control {
            twin::watch_peer(&self.dialer, &peer, id, &hello.peer_urls).await;
        } else {
            peer.until_copy(id).await;
        }
    }

    /// Logs once per peer and epoch, however often the peer dials.
    fn log_other_epoch(&self, hello: &Hello) {
        let mut logged = self.logged_epochs.lock();
        let key = (hello.from, hello.epoch.clone());
        if logged.len() < LOGGED_EPOCHS_MAX && !logged.contains(&key) {
            logged.push(key);
            tracing::warn!(
                peer = %hello.from,
                peer_epoch = %hello.epoch,
                epoch = %self.identity.epoch,
                "refused a member of another epoch: a quorum-loss recovery excluded the peer or this member"
            );
        }
    }
}
