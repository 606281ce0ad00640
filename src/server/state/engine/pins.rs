//! Keeps blocks that no checkpoint lists yet, across restarts.
//!
//! | Pin | Holds | Is released when |
//! |---|---|---|
//! | [`SNAPSHOT`] | What has arrived of a snapshot | The member has applied the snapshot's last entry, by any means |
//! | The ID of a build | Its files, or what has arrived of them | The log has ended the build and, if an entry has adopted it, a checkpoint covers that entry |
//!
//! No timer releases a pin. An entry that adopts a build therefore finds the files on every member that has synced them.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use kvorum_storage::Checkpoints;
use kvorum_storage::segments::Segments;
use parking_lot::Mutex;
use prost::Message;

use crate::mvcc::transfer::Origin;
use crate::mvcc::{BlockList, Manifest};
use crate::replicated::State;

pub(super) const SNAPSHOT: u64 = 0;

/// The content of a pin file.
#[derive(Message)]
struct PinFile {
    #[prost(message, required, tag = "1")]
    origin: Origin,
    #[prost(uint64, tag = "2")]
    index: u64,
    #[prost(bytes = "bytes", tag = "3")]
    digest: Bytes,
    #[prost(message, required, tag = "4")]
    manifest: Manifest,
}

#[derive(Clone, Default)]
pub(super) struct Pin {
    pub(super) origin: Origin,
    /// The last entry of the snapshot, or the one that began the build.
    pub(super) index: u64,
    /// Empty unless these are all files of a build.
    pub(super) digest: Bytes,
    pub(super) blocks: BlockList,
    /// The entry that has adopted the build, or 0. The replay of the log sets it again after a restart.
    pub(super) adopted_at: u64,
}

impl Pin {
    /// Reads what is intact of a pin, if `is_wanted` accepts its index.
    pub(super) fn read(
        checkpoints: &Checkpoints,
        segments: &Segments,
        id: u64,
        is_wanted: impl Fn(u64) -> bool,
    ) -> Option<Self> {
        let file = PinFile::decode(&checkpoints.read_pin(id).ok()?[..]).ok();
        let PinFile { origin, index, digest, manifest } = file.filter(|file| is_wanted(file.index))?;
        // Pins exist only at a feature level that repairs damage.
        segments.tolerate_damage();
        let blocks = BlockList::read(&manifest, segments);
        let digest = if !digest.is_empty() && blocks.digest() == digest { digest } else { Bytes::new() };
        Some(Self { origin, index, digest, blocks, adopted_at: 0 })
    }
}

/// Returns whether an entry or a snapshot that is still to come can use a pin.
pub(super) fn is_pending(state: &State, id: u64, index: u64) -> bool {
    // The applied index moves last, so it is read first.
    state.applied().0.0 < index
        || state.import().and_then(|import| import.build).is_some_and(|build| build.id == id)
}

pub(super) struct Pins {
    checkpoints: Checkpoints,
    segments: Arc<Segments>,
    /// Held while a file changes. Locked before `held`.
    writing: Mutex<()>,
    pub(super) held: Mutex<BTreeMap<u64, Pin>>,
    /// The digest of the last offer that filled the disk, and how many bytes of it did so.
    pub(super) overflow: Mutex<Option<(Bytes, u64)>>,
}

impl Pins {
    /// `state` is that of the newest checkpoint. It changes no file.
    pub(super) fn open(
        checkpoints: &Checkpoints,
        segments: &Arc<Segments>,
        state: &State,
    ) -> io::Result<Self> {
        let read = |id| {
            (
                id,
                Pin::read(checkpoints, segments, id, |index| is_pending(state, id, index))
                    .unwrap_or_default(),
            )
        };
        let held = Mutex::new(checkpoints.list_pins()?.into_iter().map(read).collect());
        Ok(Self {
            checkpoints: checkpoints.clone(),
            segments: Arc::clone(segments),
            writing: Mutex::new(()),
            held,
            overflow: Mutex::default(),
        })
    }

    pub(super) fn get(&self, id: u64) -> Option<Pin> {
        self.held.lock().get(&id).cloned()
    }

    fn whole_digest(&self, id: u64) -> Option<Bytes> {
        self.held.lock().get(&id).map(|pin| pin.digest.clone()).filter(|digest| !digest.is_empty())
    }

    /// Durably pins blocks that are synced. The whole files of a build are never replaced, because this member may have
    /// reported that it has them.
    pub(super) fn set(&self, id: u64, pin: Pin) -> io::Result<()> {
        let _writing = self.writing.lock();
        match self.whole_digest(id) {
            Some(digest) if pin.digest.is_empty() || pin.digest == digest => return Ok(()),
            Some(_) => return Err(io::Error::other(format!("this member has other files of build {id}"))),
            None => {}
        }
        let file = PinFile {
            origin: pin.origin,
            index: pin.index,
            digest: pin.digest.clone(),
            manifest: pin.blocks.manifest(),
        };
        self.checkpoints.write_pin(id, &file.encode_to_vec())?;
        self.held.lock().insert(id, pin);
        Ok(())
    }

    /// Releases the matching pins, and deletes the segments that nothing else needs.
    pub(super) fn release(&self, matches: impl Fn(u64, &Pin) -> bool) -> io::Result<()> {
        let _writing = self.writing.lock();
        let released: Vec<_> = self.held.lock().extract_if(.., |id, pin| matches(*id, pin)).collect();
        if released.is_empty() {
            return Ok(());
        }
        released.into_iter().try_for_each(|(id, _)| self.checkpoints.remove_pin(id))?;
        self.segments.seal()?;
        self.segments.remove_unused()
    }
}
