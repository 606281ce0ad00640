//! The snapshot link, which sends one checkpoint and its values to a member that is too far behind. Each snapshot has
//! its own connection, so nothing waits behind it.
//!
//! From feature level 3, a snapshot is a [transfer](crate::transfer). Below it, it is the [`legacy`] stream.

use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use kvorum_core::clock::WallClock;
use kvorum_core::feature::MemberLevels;
use kvorum_state::engine::{Offer, Part, Received, Saved, Sender, is_disk_full};
use kvorum_telemetry::metrics::SnapshotMetrics;
use tokio::time::sleep;

use crate::codec::{self, invalid_data};
use crate::host::Host;
use crate::legacy::{self, PING_LEVEL, PieceSender, get_head, receive_pieces};
use crate::log::Raft;
use crate::log::checkpoint::{Snapshot, SnapshotData};
use crate::node::levels::LevelStore;
use crate::resources::engine::AsyncEngine;
use crate::resources::wal_pressure::WalPressure;
use crate::timing::Timing;
use crate::transfer::{Transfers, report};
use crate::transport::dial::{Connection, Dialer};
use crate::transport::frame::{Frame, FrameReader, FrameWriter};
use crate::transport::message::{Link, Reply};
use crate::transport::part_link::{PartLink, get_part};
use crate::transport::peer::Peer;
use crate::types::{SnapshotMeta, Vote};

pub(crate) struct SnapshotSender {
    pub timing: Timing,
    pub dialer: Arc<Dialer>,
    pub levels: LevelStore,
    pub engine: AsyncEngine,
    pub transfers: Arc<Transfers>,
    pub wal_pressure: Arc<WalPressure>,
    pub host: Host,
}

impl SnapshotSender {
    /// Sends a checkpoint, waits until the receiver has installed it, and returns the receiver's vote.
    pub(crate) async fn send(&self, peer: &Peer, vote: Vote, saved: Arc<Saved>) -> io::Result<Vote> {
        let transfer = peer.metrics.sent_snapshots.begin();
        let _sending = self.wal_pressure.begin_snapshot_transfer();
        // Read before the handshake, from which the receiver decides whether to send pongs.
        let has_pings = self.levels.get().stored >= PING_LEVEL;
        let Connection { mut reader, mut writer, .. } = self.dialer.dial(peer, Link::Snapshot).await?;
        tracing::info!(peer = %peer.id, index = saved.file.position.index + 1, bytes = saved.size_bytes(), "sending snapshot");
        if saved.transferable().is_some() {
            let link = self.transfers.link(reader, writer);
            let sender = self.host.spawn_blocking(move || {
                Sender::of_state(
                    saved.transferable().expect("checked above"),
                    saved.file.meta.clone(),
                    codec::vote_bytes(&vote),
                )
            });
            let vote = codec::get_vote(&mut self.transfers.send(link, sender.await??).await?)?;
            transfer.done();
            return Ok(vote);
        }
        let sender = PieceSender { host: &self.host, timing: &self.timing, writer: &mut writer, has_pings };
        let engine = self.engine.clone();
        let meta = saved.file.meta.clone();
        let vote = sender.send(&mut reader, vote, meta, move |out| engine.send(&saved, out)).await?;
        transfer.done();
        Ok(vote)
    }
}

pub(crate) struct SnapshotReceiver {
    pub timing: Timing,
    pub raft: Raft,
    pub engine: AsyncEngine,
    pub transfers: Arc<Transfers>,
    pub wall_clock: WallClock,
    pub host: Host,
    /// The last snapshot did not fit on the volume. The leader's retries are not reported as new failures.
    pub was_disk_full: AtomicBool,
}

impl SnapshotReceiver {
    /// Receives and installs one snapshot.
    pub(crate) async fn receive(
        &self,
        metrics: &SnapshotMetrics,
        sender_levels: MemberLevels,
        mut reader: FrameReader,
        mut writer: FrameWriter,
    ) -> io::Result<()> {
        let transfer = metrics.begin();
        let has_pings = sender_levels.stored >= PING_LEVEL;
        let silence = if has_pings { self.timing.bulk_link_timeout() } else { self.timing.store_timeout() };
        let first = reader.next_unless_silent(silence).await?;
        // A transfer begins with pings if its offer takes long.
        let part = get_part(&first).ok();
        if part.is_some() || first.is_ping() {
            let mut link = self.transfers.link(reader, writer);
            let offer = match part {
                Some(Part::Offer(offer)) => offer,
                _ => link.receive_offer(true).await?,
            };
            let vote = self.install_transfer(&mut link, offer).await;
            report(link, &vote, vote.as_ref().map(codec::vote_bytes).unwrap_or_default()).await;
            return vote.map(|_| transfer.done());
        }
        // This keeps the rest of a pong that was being sent when the install finished.
        let mut out = BytesMut::new();
        let mut install = pin!(self.install_stream(first, reader, silence));
        let vote = tokio::select! {
            vote = &mut install => vote?,
            // The install may still succeed after the sender has gone.
            () = legacy::send_pongs(&self.timing, &self.wall_clock, &mut writer, &mut out), if has_pings => install.await?,
        };
        transfer.done();
        Reply::Snapshot(vote).put(0, &mut out);
        writer.send(&mut out).await
    }

    async fn install_transfer(&self, link: &mut PartLink, offer: Offer) -> io::Result<Vote> {
        let (vote, meta) = (codec::get_vote(&mut offer.vote.clone())?, offer.meta.clone());
        let store = async {
            let state = self.transfers.receive(link, offer).await?;
            state.map(|state| *state).ok_or_else(|| invalid_data("the snapshot has no state".into()))
        };
        self.install(vote, meta, store).await
    }

    async fn install_stream(
        &self,
        head: Frame,
        mut reader: FrameReader,
        silence: Duration,
    ) -> io::Result<Vote> {
        let ((vote, meta), engine) = (get_head(head)?, self.engine.clone());
        let store = async {
            receive_pieces(&self.host, &mut reader, silence, move |input| engine.receive(input)).await?
        };
        self.install(vote, meta, store).await
    }

    /// Returns this member's vote after the install.
    async fn install(
        &self,
        vote: Vote,
        meta: Bytes,
        store: impl Future<Output = io::Result<Received>>,
    ) -> io::Result<Vote> {
        let (last, last_membership) = codec::get_checkpoint_meta(meta.clone())?;
        tracing::info!(index = last.index + 1, "receiving snapshot");
        let stored = store.await;
        let is_full = stored.as_ref().is_err_and(is_disk_full);
        let was_full = self.was_disk_full.swap(is_full, Ordering::Relaxed);
        if let Err(error) = &stored
            && !(is_full && was_full)
        {
            tracing::warn!(%error, "cannot store the snapshot");
        }
        if is_full {
            // The leader starts over as soon as this connection closes.
            sleep(2 * self.timing.election).await;
        }
        let received = stored?;
        if received.meta != meta {
            return Err(invalid_data("the snapshot does not match its header".into()));
        }
        let meta = SnapshotMeta { last_log_id: Some(last), last_membership };
        let snapshot = Snapshot { meta, snapshot: SnapshotData::Received(Box::new(received)) };
        Ok(self.raft.install_full_snapshot(vote, snapshot).await.map_err(io::Error::other)?.vote)
    }
}
