//! One open segment file, and the state that all segments of a directory share.

use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;

use super::cache::ValueCache;
use super::frame::{BaseRef, Frame};
use crate::fs::{File, Fs};

pub(super) const SUFFIX: &str = ".segment";
/// This file exists after a fault. The next start then verifies all values.
pub(super) const SUSPECT: &str = "verify-at-start";

pub(super) struct Directory {
    pub(super) fs: Arc<dyn Fs>,
    pub(super) path: PathBuf,
    /// The first failed read or sync.
    pub(super) fault: OnceLock<String>,
    pub(super) marks_faults: AtomicBool,
    pub(super) tolerates_damage: AtomicBool,
    pub(super) offsets_bytes: AtomicU64,
    pub(super) cache: ValueCache,
}

impl Directory {
    pub(super) fn new(fs: Arc<dyn Fs>, path: PathBuf) -> Arc<Self> {
        let (fault, marks_faults, tolerates_damage, offsets_bytes) = Default::default();
        Arc::new(Self {
            fs,
            path,
            fault,
            marks_faults,
            tolerates_damage,
            offsets_bytes,
            cache: ValueCache::default(),
        })
    }

    pub(super) fn segment_path(&self, id: u64) -> PathBuf {
        self.path.join(format!("{id:016x}{SUFFIX}"))
    }

    pub(super) fn fail(&self, id: u64, kind: ErrorKind, what: impl std::fmt::Display) -> io::Error {
        let message = format!("segment {}: {what}", self.segment_path(id).display());
        self.record_fault(&message);
        io::Error::new(kind, message)
    }

    /// Writes the mark before any thread sees the fault, because that thread may end the process.
    pub(super) fn record_fault(&self, message: &str) {
        self.fault.get_or_init(|| {
            if self.marks_faults.load(Ordering::Acquire)
                && let Err(error) = self.set_suspect(true)
            {
                tracing::warn!(%error, "cannot mark the data directory for verification");
            }
            message.to_owned()
        });
    }

    pub(super) fn set_suspect(&self, is_suspect: bool) -> io::Result<()> {
        let mark = self.path.join(SUSPECT);
        if is_suspect {
            self.fs.create(&mark).map(drop)?
        } else {
            self.fs.remove(&mark)?
        }
        self.fs.sync_folder(&self.path)
    }
}

pub(super) struct Segment {
    pub(super) id: u64,
    pub(super) file: Arc<dyn File>,
    pub(super) size: AtomicU64,
    /// What compression has saved in the blocks that this process has written or loaded.
    pub(super) saved_bytes: AtomicU64,
    /// An earlier process wrote it.
    pub(super) is_inherited: bool,
    /// The end of the last block that this process has written or loaded. A crash may have torn the rest.
    pub(super) used_bytes: AtomicU64,
    /// It has an intact heads file, or needs none.
    pub(super) has_heads_file: AtomicBool,
    /// The first failed read.
    pub(super) damage: OnceLock<String>,
    pub(super) directory: Arc<Directory>,
}

impl Segment {
    pub(super) fn new(id: u64, file: Arc<dyn File>, size: u64, directory: &Arc<Directory>) -> Arc<Self> {
        let directory = Arc::clone(directory);
        Arc::new(Self {
            id,
            file,
            size: size.into(),
            saved_bytes: 0.into(),
            is_inherited: size > 0,
            used_bytes: 0.into(),
            has_heads_file: false.into(),
            damage: OnceLock::new(),
            directory,
        })
    }

    pub(super) fn plain_size(&self) -> u64 {
        self.size.load(Ordering::Acquire) + self.saved_bytes.load(Ordering::Relaxed)
    }

    /// Unless `may_block`, fails with `WouldBlock` instead of waiting for the disk.
    pub(super) fn read(&self, offset: u64, len: usize, may_block: bool) -> io::Result<Bytes> {
        if offset.saturating_add(len as u64) > self.size.load(Ordering::Acquire) {
            return Err(self.corrupt(offset, "the file is truncated"));
        }
        let mut data = vec![0; len];
        if !may_block {
            let is_cached = self.file.read_cached_at(&mut data, offset);
            return if is_cached { Ok(data.into()) } else { Err(ErrorKind::WouldBlock.into()) };
        }
        match self.file.read_at(&mut data, offset) {
            Ok(count) if count == len => Ok(data.into()),
            Ok(_) => Err(self.corrupt(offset, "the file is truncated")),
            Err(error) => Err(self.damaged(error.kind(), error)),
        }
    }

    pub(super) fn read_base(&self, base: BaseRef, may_block: bool) -> io::Result<Bytes> {
        let stored = self.read(base.offset, base.stored_len as usize, may_block)?;
        base.decode(&stored).map(Bytes::from).ok_or_else(|| self.corrupt(base.offset, "checksum mismatch"))
    }

    /// Verifies the stored bytes of a base, without decompressing them.
    pub(super) fn verify_base(&self, base: BaseRef) -> io::Result<()> {
        let stored = self.read(base.offset, base.stored_len as usize, true)?;
        let frame = Frame::parse(&stored).filter(|frame| frame.base.is_none());
        frame.map(drop).ok_or_else(|| self.corrupt(base.offset, "checksum mismatch"))
    }

    pub(super) fn cached_base(&self, base: BaseRef) -> Option<Bytes> {
        self.directory.cache.get((self.id, base.offset)).map(|(value, _)| value)
    }

    pub(super) fn read_and_offer_base(&self, base: BaseRef, may_block: bool) -> io::Result<Bytes> {
        self.read_base(base, may_block)
            .inspect(|value| self.directory.cache.offer((self.id, base.offset), value))
    }

    pub(super) fn corrupt(&self, offset: u64, what: &str) -> io::Error {
        self.damaged(ErrorKind::InvalidData, format_args!("{what} at byte {offset}"))
    }

    pub(super) fn damaged(&self, kind: ErrorKind, what: impl std::fmt::Display) -> io::Error {
        let message = format!("segment {}: {what}", self.directory.segment_path(self.id).display());
        self.damage.get_or_init(|| message.clone());
        if !self.directory.tolerates_damage.load(Ordering::Acquire) {
            self.directory.record_fault(&message);
        }
        io::Error::new(kind, message)
    }
}
