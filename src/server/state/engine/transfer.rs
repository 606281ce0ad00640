//! Connects a [transfer](crate::mvcc::transfer) to this member's checkpoints, pins and seed.
//!
//! The peer handshake has compared the cluster and the epoch. Blocks are offered for reuse only if they also have the
//! sender's [`Origin`], and are listed by a checkpoint or have come from a sender.

use std::io::{self, ErrorKind};
use std::sync::Arc;

use bytes::Bytes;
use kvorum_storage::Checkpoints;
use kvorum_storage::segments::Segments;

use super::handle::{Engine, Received, Saved, is_disk_full};
use super::pins::{Pin, Pins, SNAPSHOT};
use crate::apply::{Checkpoint, Restored};
use crate::import::BuildId;
use crate::levels::TRANSFER_FEATURE_LEVEL;
use crate::mvcc::BlockList;
use crate::mvcc::transfer::{Candidates, Inbox, Offer, Origin, Part, Sender};

const SEED_PART_BYTES: usize = 1 << 20;

/// The checkpoints of another data directory of this cluster and epoch. They are only read.
#[derive(Clone)]
pub struct Seed(pub Checkpoints);

impl Seed {
    pub(super) fn blocks(&self, wanted: Origin) -> io::Result<BlockList> {
        let file = self
            .0
            .newest_passing(|_| Ok(()))?
            .ok_or_else(|| io::Error::other("it has no intact checkpoint"))?;
        let (origin, manifest) = Checkpoint::read_manifest(&mut self.0.read(&file)?)?;
        if !is_same_history(origin, wanted) {
            return Err(io::Error::other(
                "its checkpoint is of another history or import, or has no history ID",
            ));
        }
        Ok(BlockList::read(&manifest, &self.0.open_segments(None)?))
    }
}

fn is_same_history(own: Origin, offered: Origin) -> bool {
    own == offered && own.history != 0
}

impl Saved {
    /// Returns the state, unless its feature level needs [`Engine::send`].
    pub fn transferable(&self) -> Option<&Checkpoint> {
        self.state.as_ref().filter(|state| state.feature_level() >= TRANSFER_FEATURE_LEVEL)
    }
}

impl Sender {
    pub fn of_state(checkpoint: &Checkpoint, meta: Bytes, vote: Bytes) -> io::Result<Self> {
        let mut state = Vec::new();
        checkpoint.write_head(&mut state)?;
        let offer =
            Offer { origin: checkpoint.origin(), state: state.into(), meta, vote, ..Offer::default() };
        Ok(Self::new(offer, BlockList::of(&checkpoint.space)))
    }
}

impl Engine {
    /// Returns `None` unless this member has all files of the build.
    pub fn send_build(&self, build: &BuildId) -> Option<Sender> {
        let pin = self.pins.get(build.id).filter(|pin| pin.digest == build.digest)?;
        Some(Sender::new(Offer { origin: pin.origin, ..Offer::default() }, pin.blocks))
    }

    /// Begins to receive a state or a build. The current state is not changed.
    pub fn accept_offer(&self, offer: Offer, seed: Option<&Seed>) -> io::Result<Receiver> {
        self.free_space()?;
        // The sender would otherwise repeat the same data for as long as the disk is full.
        let overflow = self.pins.overflow.lock().clone().filter(|(digest, _)| *digest == offer.digest);
        overflow.into_iter().try_for_each(|(_, bytes)| self.segments.check_space(bytes))?;
        let (mut candidates, mut seed_error, origin) = (Candidates::default(), None, offer.origin);
        if let Some(pin) = self.pins.get(origin.build).filter(|_| origin.build != 0) {
            candidates.pinned = pin.blocks;
        }
        if !offer.state.is_empty() {
            let latest = self.latest();
            let own = latest.as_ref().and_then(|saved| saved.state.as_ref());
            if let Some(own) = own.filter(|own| is_same_history(own.origin(), origin)) {
                candidates.own = BlockList::of(&own.space);
            }
            if let Some(pin) = self.pins.get(SNAPSHOT).filter(|pin| is_same_history(pin.origin, origin)) {
                candidates.pinned.append(pin.blocks);
            }
            match seed.filter(|_| candidates.own.is_empty()).map(|seed| seed.blocks(origin)).transpose() {
                Ok(blocks) => candidates.seed = blocks.unwrap_or_default(),
                Err(error) => seed_error = Some(error.to_string()),
            }
        }
        let mut receiver = Receiver::new(&self.segments, Some(Arc::clone(&self.pins)), offer, candidates)?;
        receiver.report.seed_error = seed_error;
        Ok(receiver)
    }
}

/// What the caller of a [`Receiver`] does next.
pub enum Progress {
    /// Pass it the sender's next message.
    Continue,
    /// Send this first.
    Reply(Box<Part>),
    /// The records are durable. A state must still be installed, and a build is pinned.
    Complete(Option<Box<Received>>),
}

/// Sizes are those of the stored data.
#[derive(Clone, Debug, Default)]
pub struct TransferReport {
    pub reused_bytes: u64,
    pub seed_bytes: u64,
    pub received_bytes: u64,
    /// Why the seed, or a part of it, was not used.
    pub seed_error: Option<String>,
}

/// One attempt to receive an offer.
pub struct Receiver {
    inbox: Inbox,
    offer: Offer,
    /// Without its records. `None` for a build.
    state: Option<Restored>,
    pins: Option<Arc<Pins>>,
    pin_id: u64,
    pin_index: u64,
    unpinned_bytes: u64,
    /// A crash loses at most this much of the transfer.
    unpinned_bytes_max: u64,
    pub report: TransferReport,
}

impl Receiver {
    pub(super) fn new(
        segments: &Arc<Segments>,
        pins: Option<Arc<Pins>>,
        offer: Offer,
        candidates: Candidates,
    ) -> io::Result<Self> {
        let state =
            (!offer.state.is_empty()).then(|| Restored::read_front(&mut &offer.state[..])).transpose()?;
        let (pin_id, pin_index) = match &state {
            Some(state) if state.feature_level() >= TRANSFER_FEATURE_LEVEL => (SNAPSHOT, state.index.0),
            None if offer.origin.build != 0 => (offer.origin.build, offer.origin.build),
            _ => {
                return Err(io::Error::new(
                    ErrorKind::InvalidData,
                    "the offer has neither a build nor a state of feature level 3",
                ));
            }
        };
        Ok(Self {
            inbox: Inbox::new(Arc::clone(segments), &offer, candidates),
            offer,
            state,
            pins,
            pin_id,
            pin_index,
            unpinned_bytes: 0,
            unpinned_bytes_max: segments.segment_bytes() / 2,
            report: TransferReport::default(),
        })
    }

    /// Returns the response to the offer.
    pub fn start(&mut self) -> io::Result<Progress> {
        if self.inbox.awaits_proofs() {
            Ok(Progress::Reply(Box::new(self.inbox.probe())))
        } else {
            self.request_data()
        }
    }

    pub fn accept(&mut self, part: Part) -> io::Result<Progress> {
        self.report.received_bytes += part.encoded_len() as u64;
        match part {
            Part::End(()) => self.finish(),
            part if self.inbox.awaits_proofs() => {
                self.inbox.accept(part)?;
                if self.inbox.awaits_proofs() { Ok(Progress::Continue) } else { self.request_data() }
            }
            part => self.store(part).map(|()| Progress::Continue),
        }
    }

    /// Keeps what has arrived for the next attempt, unless it has filled the disk.
    pub fn abort(mut self, cause: &io::Error) -> io::Result<()> {
        if !is_disk_full(cause) {
            return if self.unpinned_bytes > 0 { self.pin(Bytes::new()) } else { Ok(()) };
        }
        drop(self.inbox);
        let Some(pins) = self.pins else { return Ok(()) };
        *pins.overflow.lock() =
            Some((Bytes::copy_from_slice(&self.offer.digest), self.report.received_bytes));
        pins.release(|id, pin| id == self.pin_id && pin.digest.is_empty())
    }

    fn request_data(&mut self) -> io::Result<Progress> {
        let mut seed = self.inbox.take_seed();
        self.report.reused_bytes = self.inbox.held_bytes();
        while !seed.is_idle() {
            match seed.next_part(SEED_PART_BYTES) {
                Ok(part) => self.store(part)?,
                Err(error) => self.report.seed_error = Some(error.to_string()),
            }
        }
        self.report.seed_bytes = self.inbox.held_bytes() - self.report.reused_bytes;
        Ok(Progress::Reply(Box::new(self.inbox.want())))
    }

    fn store(&mut self, part: Part) -> io::Result<()> {
        self.unpinned_bytes += part.encoded_len() as u64;
        self.inbox.accept(part)?;
        if self.unpinned_bytes >= self.unpinned_bytes_max { self.pin(Bytes::new()) } else { Ok(()) }
    }

    fn pin(&mut self, digest: Bytes) -> io::Result<()> {
        let Some(pins) = &self.pins else { return Ok(()) };
        self.inbox.sync()?;
        self.unpinned_bytes = 0;
        let blocks = self.inbox.received();
        pins.set(
            self.pin_id,
            Pin { origin: self.offer.origin, index: self.pin_index, digest, blocks, adopted_at: 0 },
        )
    }

    fn finish(&mut self) -> io::Result<Progress> {
        let blocks = self.inbox.finish(&self.offer)?;
        if let Some(pins) = &self.pins {
            pins.overflow.lock().take();
        }
        let Some(state) = self.state.take() else {
            return self.pin(self.offer.digest.clone()).map(|()| Progress::Complete(None));
        };
        let received = Received { meta: self.offer.meta.to_vec(), restored: state.with_blocks(&blocks)? };
        Ok(Progress::Complete(Some(Box::new(received))))
    }
}
