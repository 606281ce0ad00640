//! The accepting side of the handshake. No request is read from a peer of another cluster, epoch or restore, a
//! removed member, a known copy of a member, or a release with an incompatible feature level.

use std::io;
use std::sync::Arc;

use bytes::BytesMut;
use kvorum_core::recovery::Epoch;
use kvorum_core::types::MemberId;
use kvorum_state::apply::{INCARNATION_FEATURE_LEVEL, State};
use kvorum_telemetry::metrics::{Metrics, PeerMetrics};
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{sleep, timeout};

use super::dial::{Dialer, Identity};
use super::frame::{FrameReader, FrameWriter};
use super::message::{ANY_MEMBER, Greeting, Hello, Link, PREFACE, Welcome};
use super::peers::Peers;
use super::{address, twin};
use crate::codec::invalid_data;
use crate::host::{Host, PeerStream};
use crate::timing::Timing;

/// Bounds [`Acceptor::logged_epochs`]. A real cluster has far fewer members.
const LOGGED_EPOCHS_MAX: usize = 1000;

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
        let hello = Hello::get(timeout(self.timing.dial_timeout(), reader.next()).await??)?;
        let (mut welcome, lineage) = (self.check(&hello), &self.identity.lineage);
        let is_probe = hello.process.is_some_and(|process| process.is_probe);
        let dialer_id = hello.process.map(|process| process.id);
        let is_away = address::is_dialer_away(&self.state.members(), &hello);
        if welcome == Welcome::Accepted && !(is_probe && hello.link == Link::Move) {
            // Any other probe goes only to a registered address.
            self.dialer.placement.send_modify(|own| {
                own.is_waiting &= !is_probe;
                own.is_unreached &= own.is_waiting;
            });
        }
        // These two links cannot affect a quorum.
        let counts = !is_probe && !matches!(hello.link, Link::Move | Link::Repair);
        if welcome == Welcome::Accepted && !is_probe {
            timeout(self.timing.dial_timeout(), self.dialer.until_cleared()).await?;
            let is_current = self.dialer.is_current(hello.from, dialer_id, hello.claims.incarnation);
            if is_away {
                welcome = self.check_unregistered(&hello).await;
            }
            if welcome == Welcome::Accepted
                && counts
                && (!is_current || (is_away && self.is_unconfirmed(&hello)))
            {
                welcome = Welcome::NeedsIncarnation;
            }
        }
        if welcome == Welcome::Accepted && !lineage.admit(&self.host, hello.directories.clone()).await? {
            welcome = Welcome::OtherRestore;
        }
        if welcome == Welcome::Accepted
            && let Some(conflict) =
                self.dialer.leaderships.find_conflict(hello.from, &hello.claims.leaderships)
        {
            welcome = Welcome::Diverged;
            if conflict.must_withdraw {
                self.dialer.exit.set_diverged(conflict.index.0);
            }
        }
        if welcome == Welcome::Accepted && is_probe && is_away {
            welcome = Welcome::Unregistered;
        }
        if welcome == Welcome::OtherEpoch {
            self.metrics.own.other_epoch.inc();
            self.log_other_epoch(&hello);
        }
        let mut out = BytesMut::new();
        let (levels, process_id) = (self.identity.levels.get(), Some(self.identity.process_id));
        let incarnation = self.dialer.incarnations.own().number;
        Greeting { welcome, levels, directories: lineage.get(), process_id, incarnation }.put(&mut out);
        writer.write_all_buf(&mut out).await?;
        writer.flush().await?;
        if welcome != Welcome::Accepted {
            return Err(invalid_data(format!("refused the handshake {hello:?}: {welcome:?}")));
        }
        if is_probe {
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
        if counts {
            reader = self.dialer.while_current(reader, hello.from, dialer_id, hello.claims.incarnation);
        }
        let reader = reader.counted_by(metrics.received_bytes.clone());
        let writer = FrameWriter::new(writer).counted_by(metrics.sent_bytes.clone());
        Ok(Some(Accepted { hello, is_away, reader, writer, metrics }))
    }

    /// Returns whether a dialer at another address has not asked for an incarnation, because its directory predates the
    /// feature level or the member's current URLs.
    fn is_unconfirmed(&self, hello: &Hello) -> bool {
        let has_checked = hello.levels.stored >= INCARNATION_FEATURE_LEVEL
            && hello.process.is_some_and(|process| process.is_away);
        self.state.feature_level() >= INCARNATION_FEATURE_LEVEL && !has_checked && !hello.claims.is_confirmed
    }

    /// Decides about a dialer that is not at its registered address.
    async fn check_unregistered(&self, hello: &Hello) -> Welcome {
        let (id, peer) = (hello.process.map(|process| process.id), self.peers.get(hello.from));
        let (mut is_copy, mut is_refused) = (false, self.identity.is_strict);
        is_refused |= hello.process.is_some_and(|process| process.is_strict);
        if let Some(peer) = peer.filter(|peer| peer.is_linked_to_other_than(id) || peer.is_copy(id)) {
            // Processes without an ID cannot be told apart, so a verdict on one holds only for now.
            is_copy = (id.is_some() && peer.is_copy(id))
                || twin::check_peer(&self.dialer, &peer, id).await == Some(false);
            // A link to a process that has died takes a moment to break.
            is_refused |= peer.is_linked_to_other_than(id);
        }
        match (is_copy, is_refused) {
            (false, false) => Welcome::Accepted,
            _ if id.is_none() => Welcome::OtherMember,
            (true, _) => Welcome::Copy,
            (false, true) => Welcome::Unregistered,
        }
    }

    /// Resolves when a dialer that was admitted from another address turns out to be a copy.
    pub(crate) async fn until_copy(&self, hello: &Hello) {
        let id = hello.process.map(|process| process.id);
        // A member that is joining has no peers yet.
        let peer = loop {
            match self.peers.get(hello.from) {
                Some(peer) => break peer,
                None => sleep(self.timing.ping_interval()).await,
            }
        };
        // The control link probes for all links of a process, if they can be told from those of another.
        if hello.link == Link::Control || id.is_none() {
            twin::watch_peer(&self.dialer, &peer, id, &hello.peer_urls).await;
        } else {
            peer.until_copy(id).await;
        }
    }

    fn check(&self, hello: &Hello) -> Welcome {
        let own = &self.identity;
        if hello.cluster != own.cluster.0 {
            Welcome::OtherCluster
        } else if hello.to != own.me && (hello.to, hello.link) != (ANY_MEMBER, Link::Repair) {
            Welcome::OtherMember
        } else if hello.epoch != own.epoch {
            Welcome::OtherEpoch
        } else if self.state.members().is_removed(hello.from) {
            Welcome::Removed
        } else if !own.levels.get().is_compatible_with(hello.levels) {
            Welcome::Incompatible
        } else {
            Welcome::Accepted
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
