//! The seam to the file system: what the log and the checkpoints need of it, and no more.
//! The real one is [`Disk`]; tests put a file system in its place that forgets what was not synced.

mod file;
#[cfg(target_os = "linux")]
mod reserve;
#[cfg(target_os = "linux")]
mod uncached;

use std::fs::{self, OpenOptions};
use std::io;
use std::ops::Range;
use std::os::unix::fs::{DirBuilderExt, FileExt, MetadataExt, OpenOptionsExt};
use std::path::Path;
use std::sync::Arc;

pub use self::file::File;

/// A file system. All paths are absolute or relative to the process; names are UTF-8.
pub trait Fs: Send + Sync {
    /// Makes the folder and its parents, readable by the owner only (etcd: 0700); durable when it returns.
    fn create_folder(&self, folder: &Path) -> io::Result<()>;
    /// The names in a folder, unordered; a folder that does not exist has none.
    fn list(&self, folder: &Path) -> io::Result<Vec<String>>;
    /// A new empty file; one that is there already is emptied.
    fn create(&self, path: &Path) -> io::Result<Arc<dyn File>>;
    /// An existing file, for reading and writing.
    fn open(&self, path: &Path) -> io::Result<Arc<dyn File>>;
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    fn remove(&self, path: &Path) -> io::Result<()>;
    /// Makes creations, renames and removals in this folder durable.
    fn sync_folder(&self, folder: &Path) -> io::Result<()>;
    /// How much the disk of this folder holds.
    fn space(&self, _folder: &Path) -> io::Result<Space> {
        Ok(Space { total: u64::MAX, free: u64::MAX, lacks_inodes: false })
    }
    /// Returns a random number for a file name or a salt. A simulation draws it from its seed.
    fn nonce(&self) -> u64 {
        rand::random()
    }
    /// Opens a file for reading from front to back. If possible, the reads bypass the page cache.
    fn open_uncached(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        self.open(path)
    }
    /// Returns the space that the files in a directory take.
    fn usage(&self, folder: &Path) -> io::Result<Usage> {
        let size = |name: String| self.open(&folder.join(name)).and_then(|file| file.size_bytes());
        Ok(Usage { volume: 0, bytes: self.list(folder)?.into_iter().flat_map(size).sum() })
    }
}

/// The space that one directory takes. Files that are deleted during the measurement are left out.
#[derive(Clone, Copy, Debug)]
pub struct Usage {
    /// Equal for directories on the same volume.
    pub volume: u64,
    pub bytes: u64,
}

/// Of a disk, in bytes.
#[derive(Clone, Copy, Debug)]
pub struct Space {
    pub total: u64,
    /// What this process may still write. It includes the blocks that are reserved for it.
    pub free: u64,
    /// No file can be created, however many bytes are free.
    pub lacks_inodes: bool,
}

/// The real file system.
#[derive(Clone, Copy, Debug, Default)]
pub struct Disk {
    /// Skip every sync (`--unsafe-no-fsync`): a crash of the machine may lose acknowledged writes.
    pub unsafe_no_fsync: bool,
}

/// Zeros are written one page at a time. The kernel caches a file in folios as large as the writes that made them,
/// and every later write dirties its whole folio.
const ZEROS: [u8; 4 << 10] = [0; 4 << 10];

struct DiskFile {
    file: fs::File,
    unsafe_no_fsync: bool,
}

impl Fs for Disk {
    fn create_folder(&self, folder: &Path) -> io::Result<()> {
        let is_new = |folder: &&Path| !folder.as_os_str().is_empty() && !folder.exists();
        let new: Vec<&Path> = folder.ancestors().take_while(is_new).collect();
        fs::DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
        new.into_iter().filter_map(Path::parent).try_for_each(|parent| {
            let is_here = parent.as_os_str().is_empty();
            self.sync_folder(if is_here { Path::new(".") } else { parent })
        })
    }

    fn list(&self, folder: &Path) -> io::Result<Vec<String>> {
        let entries = match fs::read_dir(folder) {
            Ok(entries) => entries,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            Err(error) => return Err(error),
        };
        entries.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        let mut options = OpenOptions::new();
        options.read(true).write(true).create(true).truncate(true).mode(0o600);
        self.wrap(options.open(path).map_err(|error| self.name_inodes(path, error))?)
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        self.wrap(OpenOptions::new().read(true).write(true).open(path)?)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn sync_folder(&self, folder: &Path) -> io::Result<()> {
        if self.unsafe_no_fsync {
            return Ok(());
        }
        fs::File::open(folder)?.sync_all()
    }

    fn space(&self, folder: &Path) -> io::Result<Space> {
        let told = rustix::fs::statvfs(folder)?;
        #[cfg(target_os = "linux")]
        let free_blocks = reserve::usable_blocks(folder, told.f_blocks, told.f_bfree, told.f_bavail);
        #[cfg(not(target_os = "linux"))]
        let free_blocks = told.f_bavail;
        Ok(Space {
            total: told.f_blocks.saturating_mul(told.f_frsize),
            free: free_blocks.saturating_mul(told.f_frsize),
            // A file system without a fixed number of inodes reports none, or none that are free once it is full.
            lacks_inodes: told.f_files > 0 && told.f_favail == 0 && free_blocks > 0,
        })
    }

    #[cfg(target_os = "linux")]
    fn open_uncached(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        match uncached::UncachedFile::open(path) {
            Ok(file) => Ok(Arc::new(file)),
            // The file system has no direct I/O.
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => self.open(path),
            Err(error) => Err(error),
        }
    }

    fn usage(&self, folder: &Path) -> io::Result<Usage> {
        let files = fs::read_dir(folder)?.flat_map(|entry| entry?.metadata());
        Ok(Usage { volume: fs::metadata(folder)?.dev(), bytes: files.map(|file| file.blocks() * 512).sum() })
    }
}

/// Turns the errors with which disks and checksumming file systems report damage into `InvalidData`.
pub fn read_error(error: io::Error) -> io::Error {
    use rustix::io::Errno;
    match Errno::from_io_error(&error) {
        Some(Errno::IO | Errno::BADMSG) => io::Error::new(io::ErrorKind::InvalidData, error),
        #[cfg(target_os = "linux")]
        Some(Errno::UCLEAN) => io::Error::new(io::ErrorKind::InvalidData, error),
        _ => error,
    }
}

/// Opens a file that may be write-protected, such as a backup.
pub fn open_read_only(path: &Path) -> io::Result<Arc<dyn File>> {
    Disk::default().wrap(fs::File::open(path)?)
}

impl Disk {
    /// Adds the cause to an error of creating `path`, because the kernel has one error for a lack of bytes and of inodes.
    fn name_inodes(&self, path: &Path, error: io::Error) -> io::Error {
        let lacks_inodes = |folder: &Path| self.space(folder).is_ok_and(|space| space.lacks_inodes);
        if error.kind() == io::ErrorKind::StorageFull && path.parent().is_some_and(lacks_inodes) {
            return io::Error::new(error.kind(), format!("{error}: the volume has no free inodes"));
        }
        error
    }

    fn wrap(&self, file: fs::File) -> io::Result<Arc<dyn File>> {
        Ok(Arc::new(DiskFile { file, unsafe_no_fsync: self.unsafe_no_fsync }))
    }
}

impl File for DiskFile {
    fn write_at(&self, data: &[u8], offset: u64) -> io::Result<()> {
        self.file.write_all_at(data, offset)
    }

    fn write_zeros(&self, range: Range<u64>) -> io::Result<()> {
        let mut offset = range.start;
        while offset < range.end {
            let piece = (ZEROS.len() as u64).min(range.end - offset);
            self.file.write_all_at(&ZEROS[..piece as usize], offset)?;
            offset += piece;
        }
        Ok(())
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let mut filled = 0;
        while filled < buffer.len() {
            match self.file.read_at(&mut buffer[filled..], offset + filled as u64) {
                Ok(0) => break,
                Ok(count) => filled += count,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(read_error(error)),
            }
        }
        Ok(filled)
    }

    #[cfg(target_os = "linux")]
    fn read_cached_at(&self, buffer: &mut [u8], offset: u64) -> bool {
        let (len, flags) = (buffer.len(), rustix::io::ReadWriteFlags::NOWAIT);
        rustix::io::preadv2(&self.file, &mut [io::IoSliceMut::new(buffer)], offset, flags) == Ok(len)
    }

    fn size_bytes(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn sync_data(&self) -> io::Result<()> {
        if self.unsafe_no_fsync { Ok(()) } else { self.file.sync_data() }
    }
}
