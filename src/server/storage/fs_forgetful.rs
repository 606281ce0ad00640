//! A file system for tests that forgets what was not synced, page by page, in any order.
//! Folder entries survive a crash only when the folder was synced after they changed. Power may be lost
//! between any two operations: nothing after that has any effect.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use rand::Rng;

use super::fs::{File, Fs, Space};

const PAGE_BYTES: usize = 512;

#[derive(Clone, Default)]
pub struct Forgetful(Arc<Mutex<Names>>);

/// Which names point at which files: as the process sees it, and as it would be after a crash.
#[derive(Default)]
struct Names {
    now: BTreeMap<PathBuf, Arc<Memory>>,
    durable: BTreeMap<PathBuf, Arc<Memory>>,
    /// Syncs left until one fails; `None` never fails.
    syncs_left: Option<usize>,
    /// Changes and syncs left until power is lost; `None` never is.
    operations_left: Option<usize>,
    /// The size of the volume; `None` is unlimited.
    capacity: Option<u64>,
    /// The part of the volume that other programs use.
    foreign_bytes: u64,
    /// Writes left until files can no longer grow.
    writes_left: Option<usize>,
    counts: Counts,
}

/// What the file system has been asked to do.
#[derive(Clone, Copy, Debug, Default)]
pub struct Counts {
    /// All changes and syncs.
    pub operations: usize,
    pub syncs: usize,
    pub reads: usize,
    pub writes: usize,
    pub written_bytes: usize,
}

struct Memory {
    bytes: Mutex<Bytes>,
    home: Weak<Mutex<Names>>,
}

#[derive(Default)]
struct Bytes {
    now: Vec<u8>,
    durable: Vec<u8>,
    /// Pages that were written since the last sync.
    written: BTreeSet<usize>,
    is_unreadable: bool,
}

impl Forgetful {
    /// The disk as it may look after power is lost: each page written since its file's last sync is
    /// there or not, by the toss of a coin.
    pub fn crash(&self, coin: &mut impl Rng) -> Forgetful {
        let names = self.0.lock();
        let files = names.durable.iter().map(|(path, file)| (path, file.bytes.lock().survivors(coin)));
        Self::copy(&names, files.collect())
    }

    /// Returns a copy with only what has been synced.
    pub fn copy_synced(&self) -> Forgetful {
        let names = self.0.lock();
        let files = names.durable.iter().map(|(path, file)| (path, file.bytes.lock().durable.clone()));
        Self::copy(&names, files.collect())
    }

    /// Returns a copy with all that a process can read.
    pub fn copy_all(&self) -> Forgetful {
        let names = self.0.lock();
        Self::copy(
            &names,
            names.now.iter().map(|(path, file)| (path, file.bytes.lock().now.clone())).collect(),
        )
    }

    /// Makes a random subset of the unsynced creations, renames and removals durable. Each is atomic.
    pub fn persist_some_names(&self, coin: &mut impl Rng) {
        let Names { now, durable, .. } = &mut *self.0.lock();
        durable.retain(|path, file| {
            now.contains_key(path) || now.values().any(|other| Arc::ptr_eq(file, other)) || coin.random()
        });
        for (path, file) in now.iter().filter(|_| coin.random()) {
            durable.retain(|_, other| !Arc::ptr_eq(file, other));
            durable.insert(path.clone(), Arc::clone(file));
        }
    }

    /// Returns the number of pages that have been written but not synced.
    pub fn unsynced_pages(&self) -> usize {
        self.0.lock().now.values().map(|file| file.bytes.lock().written.len()).sum()
    }

    pub fn counts(&self) -> Counts {
        self.0.lock().counts
    }

    /// After `count` writes, each write that grows a file stops halfway with `StorageFull`.
    pub fn run_out_of_space_after(&self, count: usize) {
        self.0.lock().writes_left = Some(count);
    }

    /// Cancels all faults. Unsynced data stays readable, as it does when only the process is killed.
    pub fn clear_faults(&self) {
        let mut names = self.0.lock();
        (names.syncs_left, names.operations_left, names.writes_left) = (None, None, None);
    }

    /// After so many syncs one fails; those behind it seem to work again, as a real disk's do, and leave out what that
    /// one was to write.
    pub fn fail_a_sync_after(&self, count: usize) {
        self.0.lock().syncs_left = Some(count);
    }

    /// After so many changes and syncs every one fails without effect.
    pub fn lose_power_after(&self, count: usize) {
        self.0.lock().operations_left = Some(count);
    }

    pub fn has_lost_power(&self) -> bool {
        self.0.lock().operations_left == Some(0)
    }

    /// Sets the size of the volume. A write that does not fit stores what does, and fails with `StorageFull`.
    pub fn hold(&self, capacity: u64) {
        self.0.lock().capacity = Some(capacity);
    }

    /// Lets another program take all free space except `free_bytes`. It keeps what it has taken before.
    pub fn fill(&self, free_bytes: u64) {
        let mut names = self.0.lock();
        names.foreign_bytes += names.space().free.saturating_sub(free_bytes);
    }

    /// Frees the space that [`Self::fill`] has taken.
    pub fn unfill(&self) {
        self.0.lock().foreign_bytes = 0;
    }

    /// Flips one bit of a file, both in the cache and on the disk.
    pub fn flip(&self, path: &Path, offset: usize) {
        let names = self.0.lock();
        let mut bytes = names.now[path].bytes.lock();
        bytes.now[offset] ^= 0x40;
        if let Some(byte) = bytes.durable.get_mut(offset) {
            *byte ^= 0x40;
        }
    }

    /// Makes every read of a file fail with EIO. A copy of the volume is readable again.
    pub fn make_unreadable(&self, path: &Path) {
        self.0.lock().now[path].bytes.lock().is_unreadable = true;
    }

    /// Durably shortens a file, which may be open.
    pub fn truncate(&self, path: &Path, size: usize) {
        let names = self.0.lock();
        let mut bytes = names.now[path].bytes.lock();
        bytes.now.truncate(size);
        bytes.durable.truncate(size);
        bytes.written.retain(|page| page * PAGE_BYTES < size);
    }

    /// Durably removes a file's name. A process that has it open can still use it.
    pub fn unlink(&self, path: &Path) {
        let mut names = self.0.lock();
        names.now.remove(path);
        names.durable.remove(path);
    }

    /// Returns a volume of the same size with these files, all of them synced.
    fn copy(names: &Names, files: Vec<(&PathBuf, Vec<u8>)>) -> Forgetful {
        let copy = Forgetful::default();
        let create = |now: Vec<u8>| copy.new_file(Bytes { durable: now.clone(), now, ..Bytes::default() });
        let files: BTreeMap<_, _> =
            files.into_iter().map(|(path, bytes)| (path.clone(), create(bytes))).collect();
        let Names { capacity, foreign_bytes, .. } = *names;
        *copy.0.lock() =
            Names { now: files.clone(), durable: files, capacity, foreign_bytes, ..Names::default() };
        copy
    }

    fn new_file(&self, bytes: Bytes) -> Arc<Memory> {
        Arc::new(Memory { bytes: bytes.into(), home: Arc::downgrade(&self.0) })
    }

    /// Returns how many of `bytes` are written, if they would grow their file by `growth`.
    fn count_write(&self, bytes: usize, growth: usize) -> io::Result<usize> {
        self.count_operation()?;
        let mut names = self.0.lock();
        names.counts.writes += 1;
        names.counts.written_bytes += bytes;
        let left = names.writes_left;
        names.writes_left = left.map(|left| left.saturating_sub(1));
        Ok(match growth {
            0 => bytes,
            _ if left == Some(0) => bytes / 2,
            _ if names.capacity.is_none() => bytes,
            _ => bytes.saturating_sub((growth as u64).saturating_sub(names.space().free) as usize),
        })
    }

    /// Returns whether the sync succeeds.
    fn count_sync(&self) -> io::Result<bool> {
        self.count_operation()?;
        self.0.lock().counts.syncs += 1;
        let left = &mut self.0.lock().syncs_left;
        if *left == Some(0) {
            *left = None;
            return Ok(false);
        }
        *left = left.map(|left| left - 1);
        Ok(true)
    }

    fn count_operation(&self) -> io::Result<()> {
        self.0.lock().counts.operations += 1;
        let left = &mut self.0.lock().operations_left;
        if *left == Some(0) {
            return Err(io::Error::other("power is lost"));
        }
        *left = left.map(|left| left - 1);
        Ok(())
    }
}

impl Names {
    fn space(&self) -> Space {
        let used: usize = self.now.values().map(|file| file.bytes.lock().now.len()).sum();
        let total = self.capacity.unwrap_or(u64::MAX);
        let free = total.saturating_sub(used as u64).saturating_sub(self.foreign_bytes);
        Space { total, free, lacks_inodes: false }
    }
}

impl Bytes {
    fn sync(&mut self) {
        self.durable.resize(self.now.len(), 0);
        for page in std::mem::take(&mut self.written) {
            let bytes = page * PAGE_BYTES..self.now.len().min((page + 1) * PAGE_BYTES);
            self.durable[bytes.clone()].copy_from_slice(&self.now[bytes]);
        }
    }

    fn survivors(&self, coin: &mut impl Rng) -> Vec<u8> {
        let mut bytes = self.durable.clone();
        bytes.resize(if coin.random() { self.now.len() } else { self.durable.len() }, 0);
        for (page, now) in bytes.chunks_mut(PAGE_BYTES).zip(self.now.chunks(PAGE_BYTES)) {
            if coin.random() {
                let count = page.len().min(now.len());
                page[..count].copy_from_slice(&now[..count]);
            }
        }
        bytes
    }
}

impl Fs for Forgetful {
    fn create_folder(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }

    fn list(&self, folder: &Path) -> io::Result<Vec<String>> {
        let names = self.0.lock();
        let inside = names.now.keys().filter(|path| path.parent() == Some(folder));
        Ok(inside.filter_map(|path| Some(path.file_name()?.to_str()?.to_owned())).collect())
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        self.count_operation()?;
        let file = self.new_file(Bytes::default());
        self.0.lock().now.insert(path.to_owned(), Arc::clone(&file));
        Ok(file)
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        match self.0.lock().now.get(path) {
            Some(file) => Ok(Arc::clone(file) as Arc<dyn File>),
            None => Err(io::ErrorKind::NotFound.into()),
        }
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.count_operation()?;
        let mut names = self.0.lock();
        let file = names.now.remove(from).ok_or(io::ErrorKind::NotFound)?;
        names.now.insert(to.to_owned(), file);
        Ok(())
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.count_operation()?;
        self.0.lock().now.remove(path).map(|_| ()).ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    fn space(&self, _: &Path) -> io::Result<Space> {
        Ok(self.0.lock().space())
    }

    fn sync_folder(&self, folder: &Path) -> io::Result<()> {
        if !self.count_sync()? {
            return Err(io::Error::other("disk failed"));
        }
        let mut names = self.0.lock();
        names.durable.retain(|path, _| path.parent() != Some(folder));
        let inside = names.now.iter().filter(|(path, _)| path.parent() == Some(folder));
        let inside: Vec<_> = inside.map(|(path, file)| (path.clone(), Arc::clone(file))).collect();
        names.durable.extend(inside);
        Ok(())
    }
}

impl File for Memory {
    fn write_at(&self, data: &[u8], offset: u64) -> io::Result<()> {
        let growth = (offset as usize + data.len()).saturating_sub(self.bytes.lock().now.len());
        let home = self.home.upgrade().map(Forgetful);
        let count = home.map_or(Ok(data.len()), |home| home.count_write(data.len(), growth))?;
        let (fails, data) = (count < data.len(), &data[..count]);
        if fails && data.is_empty() {
            return Err(io::ErrorKind::StorageFull.into());
        }
        let mut bytes = self.bytes.lock();
        let end = offset as usize + data.len();
        if bytes.now.len() < end {
            bytes.now.resize(end, 0);
        }
        bytes.now[offset as usize..end].copy_from_slice(data);
        bytes.written.extend(offset as usize / PAGE_BYTES..end.div_ceil(PAGE_BYTES));
        if fails { Err(io::ErrorKind::StorageFull.into()) } else { Ok(()) }
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.home.upgrade().inspect(|home| home.lock().counts.reads += 1);
        let bytes = self.bytes.lock();
        if bytes.is_unreadable {
            return Err(crate::fs::read_error(rustix::io::Errno::IO.into()));
        }
        let rest = bytes.now.get(offset as usize..).unwrap_or_default();
        let count = rest.len().min(buffer.len());
        buffer[..count].copy_from_slice(&rest[..count]);
        Ok(count)
    }

    fn size_bytes(&self) -> io::Result<u64> {
        Ok(self.bytes.lock().now.len() as u64)
    }

    fn sync_data(&self) -> io::Result<()> {
        let succeeds = self.home.upgrade().map_or(Ok(true), |home| Forgetful(home).count_sync())?;
        let mut bytes = self.bytes.lock();
        if !succeeds {
            // Linux marks these pages as clean.
            bytes.written.clear();
            return Err(io::Error::other("disk failed"));
        }
        bytes.sync();
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_filled_volume_takes_only_what_fits_also_after_a_crash() {
        let (fs, root, path) = (Forgetful::default(), Path::new("/"), Path::new("/file"));
        fs.hold(1000);
        let file = fs.create(path).unwrap();
        file.write_at(&[1; 100], 0).unwrap();
        fs.fill(30);
        assert_eq!(file.write_at(&[2; 100], 50).unwrap_err().kind(), io::ErrorKind::StorageFull);
        assert_eq!((file.size_bytes().unwrap(), fs.space(root).unwrap().free), (130, 0));
        file.write_at(&[3; 130], 0).unwrap();
        assert!(fs.copy_synced().open(path).is_err() && fs.copy_all().open(path).is_ok());
        file.sync_data().and_then(|()| fs.sync_folder(root)).unwrap();

        let fs = fs.crash(&mut rand::rng());
        assert_eq!(fs.space(root).unwrap().free, 0);
        fs.unfill();
        assert_eq!(fs.space(root).unwrap().free, 870);
    }
}
