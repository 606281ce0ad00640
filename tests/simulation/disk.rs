//! A member's disk: the storage crate's fault-injecting file system, with delays.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use kvorum_storage::fs::{File, Fs, Space};
use kvorum_storage::fs_forgetful::Forgetful;
use rand::Rng;
use tokio::time::sleep;

use crate::space::Filler;
use crate::trace::count;
use crate::world::{Id, machine, millis, random};

pub(crate) const WAL_DIRECTORY: &str = "/wal";
pub(crate) const SNAP_DIRECTORY: &str = "/snap";

/// The WAL and the other files may be on different volumes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Part {
    Wal,
    Data,
}

#[derive(Default)]
pub(crate) struct Disk {
    pub fs: Forgetful,
    /// Added to each operation. `Duration::MAX` makes the disk hang.
    pub delay: Duration,
    pub hung: Option<Part>,
    /// The file system may return errors.
    pub is_faulty: bool,
    /// The running process may have seen an error, so it may exit.
    pub may_have_failed: bool,
    /// Another program fills the volume.
    pub filler: Option<Filler>,
    /// The running process may have seen a filled volume.
    pub may_have_been_full: bool,
    is_mounted: Arc<AtomicBool>,
}

impl Disk {
    pub(crate) fn new(fs: Forgetful) -> Self {
        Self { fs, ..Self::default() }
    }

    pub(crate) fn delay_of(&self, part: Part) -> Duration {
        if self.hung == Some(part) { Duration::MAX } else { self.delay }
    }

    pub(crate) fn is_healthy(&self) -> bool {
        self.delay.is_zero() && !self.is_faulty && self.filler.is_none()
    }

    /// Returns the file system for a new process.
    pub(crate) fn mount(&mut self) -> Arc<dyn Fs> {
        (self.may_have_failed, self.may_have_been_full) = (self.is_faulty, self.filler.is_some());
        self.is_mounted = Arc::new(AtomicBool::new(true));
        Arc::new(Mounted { inner: self.fs.clone(), is_mounted: Arc::clone(&self.is_mounted) })
    }

    /// Keeps the destructors of a killed process from cleaning up.
    pub(crate) fn unmount(&self) {
        self.is_mounted.store(false, Ordering::Relaxed);
    }

    pub(crate) fn inject(&mut self, fault: impl FnOnce(&Forgetful)) {
        (self.is_faulty, self.may_have_failed) = (true, true);
        fault(&self.fs);
    }

    pub(crate) fn heal(&mut self) {
        self.fs.clear_faults();
        self.fs.unfill();
        self.hung = None;
        (self.delay, self.is_faulty, self.filler) = (Duration::ZERO, false, None);
    }

    /// Keeps a random part of what was not synced.
    pub(crate) fn lose_power(&mut self, rng: &mut impl Rng) {
        if self.fs.unsynced_pages() > 0 {
            count("power cut with torn writes");
        }
        if rng.random() {
            self.fs.persist_some_names(rng);
        }
        *self = Self { filler: self.filler, ..Self::new(self.fs.crash(rng)) };
    }
}

/// Waits for up to `usual` plus the delay of the member's disk.
pub(crate) async fn wait(id: Id, part: Part, usual: Duration) {
    let delay = loop {
        match machine(id, |machine| machine.disk.delay_of(part)) {
            Duration::MAX => sleep(millis(50)).await,
            delay => break delay,
        }
    };
    if !delay.is_zero() {
        count("slow disk operation");
    }
    match delay + millis(random(0..usual.as_millis() as u64 + 1)) {
        Duration::ZERO => tokio::task::yield_now().await,
        time => sleep(time).await,
    }
}

/// A file system or a file, as one process sees it.
struct Mounted<T> {
    inner: T,
    is_mounted: Arc<AtomicBool>,
}

impl<T> Mounted<T> {
    fn get(&self) -> io::Result<&T> {
        let is_mounted = self.is_mounted.load(Ordering::Relaxed);
        is_mounted.then_some(&self.inner).ok_or_else(|| io::Error::other("the process has been killed"))
    }

    fn wrap(&self, inner: Arc<dyn File>) -> Arc<dyn File> {
        Arc::new(Mounted { inner, is_mounted: Arc::clone(&self.is_mounted) })
    }
}

fn count_failed_sync(error: &io::Error) {
    if error.to_string() == "disk failed" {
        count("fsync failed");
    }
}

/// Recognizes the zstd frames in a write by the bytes before their magic number (`docs/develop/formats.md`).
fn count_compressed(data: &[u8]) {
    // Preallocation writes only zeros.
    if data.starts_with(&[0; 16]) {
        return;
    }
    for window in data.windows(21).filter(|window| window.ends_with(&[0x28, 0xb5, 0x2f, 0xfd])) {
        count(match window {
            _ if data.starts_with(&[16, 0, 0, 0, 1]) => "value compressed in the WAL",
            [1, _, _, _, 0, 0, 0, 0, 0, ..] => "value stored as a delta",
            _ => "value compressed in a segment",
        });
    }
}

impl Fs for Mounted<Forgetful> {
    fn create_folder(&self, folder: &Path) -> io::Result<()> {
        self.get()?.create_folder(folder)
    }

    fn list(&self, folder: &Path) -> io::Result<Vec<String>> {
        self.get()?.list(folder)
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        Ok(self.wrap(self.get()?.create(path)?))
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        Ok(self.wrap(self.get()?.open(path)?))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.get()?.rename(from, to)?;
        if from.extension().is_some_and(|extension| extension == "spare") {
            count("WAL segment reused");
        }
        Ok(())
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.get()?.remove(path)
    }

    fn sync_folder(&self, folder: &Path) -> io::Result<()> {
        self.get()?.sync_folder(folder).inspect_err(count_failed_sync)
    }

    fn space(&self, folder: &Path) -> io::Result<Space> {
        self.get()?.space(folder)
    }

    fn nonce(&self) -> u64 {
        random(0..u64::MAX)
    }
}

impl File for Mounted<Arc<dyn File>> {
    fn write_at(&self, data: &[u8], offset: u64) -> io::Result<()> {
        count_compressed(data);
        self.get()?.write_at(data, offset).inspect_err(|error| {
            if error.kind() == io::ErrorKind::StorageFull {
                count("write found the disk full");
            }
        })
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.get()?.read_at(buffer, offset)
    }

    fn size_bytes(&self) -> io::Result<u64> {
        self.get()?.size_bytes()
    }

    fn sync_data(&self) -> io::Result<()> {
        self.get()?.sync_data().inspect_err(count_failed_sync)
    }
}
