//! Writes the files of a directory store: atomically, durably, and without access for other users.
//!
//! An object is written to a *staging file* `NAME#N`, synced, and then renamed. The library does the same, but cannot
//! set a mode. The group's access is left to the umask or a default ACL, because the writers and readers of a volume
//! may be different users of one group. Existing files and directories keep their modes.
//!
//! What root creates in another user's store belongs to that user, if it is `kvorum` or has written to the store. Otherwise
//! one backup with `sudo` would lock the store's own archiver and retention out. Any other owner must not get the keys.

use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt, FileExt, MetadataExt, OpenOptionsExt, fchown};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use kvorum_transfer::load::blocking;
use object_store::{Error, MultipartUpload, PutMode, PutPayload, PutResult, UploadPart};
use rustix::fs::{Mode, OFlags};

use super::directory::{DIRECTORIES, local_error, remove_empty_parents, unless_missing};
use super::mount::{self, Root};

/// The user of the packaged units.
const PACKAGE_USER: &str = "kvorum";
/// A mounted bucket may upload the whole file when it is closed, and shows no progress meanwhile.
const PUBLISH_BYTES_PER_SECOND_MIN: u64 = 1 << 20;
const FILE_MODE: u32 = 0o660;
const DIRECTORY_MODE: u32 = 0o770;
/// Another process may remove an empty directory before the staging file is in it.
const DIRECTORY_ATTEMPTS_MAX: u32 = 8;
/// Linux's magic numbers of ext4, XFS, Btrfs, ZFS and overlayfs. Their type differs between platforms.
const LOCAL_FILE_SYSTEMS: [i128; 5] = [0xef53, 0x5846_5342, 0x9123_683e, 0x2fc1_2fc1, 0x794c_7630];

/// Creates a directory and its parents below `top` durably, unless it exists. `owner` gets those that are new.
pub(super) fn create_directory(top: &Path, path: &Path, owner: Option<u32>) -> io::Result<()> {
    let Some(parent) = path.parent().filter(|_| path != top && !path.is_dir()) else { return Ok(()) };
    create_directory(top, parent, owner)?;
    match DirBuilder::new().mode(DIRECTORY_MODE).create(path) {
        Err(_) if path.is_dir() => {}
        created => created?,
    }
    if owner.is_some() {
        let flags = OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        give_to(&rustix::fs::open(path, flags, Mode::empty())?.into(), owner);
    }
    sync_parent(path)
}

/// Returns the owner of the store, if this process is root and that other user is known to work with the backups.
fn other_owner(root: &Path) -> Option<u32> {
    if !rustix::process::geteuid().is_root() {
        return None;
    }
    let owner_of = |path: &Path| fs::metadata(path).ok().map(|found| found.uid());
    let owner = owner_of(root).filter(|owner| *owner != 0)?;
    let has_written = DIRECTORIES.iter().any(|directory| owner_of(&root.join(directory)) == Some(owner));
    (has_written || is_package_user(owner)).then_some(owner)
}

/// The packages add their user to /etc/passwd. `getpwnam` would load NSS modules, which crashes a static program.
fn is_package_user(uid: u32) -> bool {
    let Ok(users) = kvorum_core::text::read("/etc/passwd".as_ref(), 64 << 20) else { return false };
    users.lossy().lines().any(|line| {
        let mut fields = line.split(':');
        fields.next() == Some(PACKAGE_USER) && fields.nth(1) == Some(&uid.to_string())
    })
}

/// A mounted bucket or an NFS export may refuse the change, and then decides the owner by itself.
fn give_to(file: &File, owner: Option<u32>) {
    if owner.is_some() {
        let _ = fchown(file, owner, None);
    }
}

fn sync_parent(path: &Path) -> io::Result<()> {
    File::open(path.parent().unwrap_or(path))?.sync_all()
}

/// Writes a whole object. [`PutMode::Create`] fails if it exists. It blocks.
pub(super) fn put(root: &Root, object: &Path, bytes: &[u8], mode: &PutMode) -> io::Result<()> {
    let (staged, file) = Staged::create(root, object)?;
    file.write_all_at(bytes, 0)?;
    staged.publish(file, mode)
}

/// A staging file. Dropping it removes the file and the directories that this leaves empty.
#[derive(Debug)]
struct Staged {
    root: PathBuf,
    object: PathBuf,
    /// `None` after the rename, because another writer may then reuse the name.
    path: Option<PathBuf>,
}

impl Staged {
    fn create(store: &Root, object: &Path) -> io::Result<(Staged, File)> {
        store.check()?;
        let root = store.path.as_path();
        let mut staged = Staged { root: root.to_owned(), object: object.to_owned(), path: None };
        let owner = other_owner(root);
        let mut number = 1;
        let mut directory_attempts = 0;
        loop {
            let mut path = object.as_os_str().to_owned();
            path.push(format!("#{number}"));
            match File::options().write(true).create_new(true).mode(FILE_MODE).open(&path) {
                Ok(file) => {
                    give_to(&file, owner);
                    staged.path = Some(path.into());
                    return Ok((staged, file));
                }
                Err(error) if error.kind() == ErrorKind::AlreadyExists => number += 1,
                Err(error)
                    if error.kind() == ErrorKind::NotFound && directory_attempts < DIRECTORY_ATTEMPTS_MAX =>
                {
                    directory_attempts += 1;
                    unless_missing(create_directory(root, object.parent().unwrap_or(root), owner))?;
                }
                Err(error) => return Err(error),
            }
        }
    }

    fn publish(mut self, file: File, mode: &PutMode) -> io::Result<()> {
        file.sync_all()?;
        // A mounted bucket may report a failed upload only here, and dropping the file would hide that.
        nix::unistd::close(file)?;
        let path = self.path.as_ref().expect("only this method renames the file");
        if *mode == PutMode::Create {
            fs::hard_link(path, &self.object)?;
        } else {
            fs::rename(path, &self.object)?;
            self.path = None;
        }
        sync_parent(&self.object)
    }
}

impl Drop for Staged {
    /// If this fails, retention removes the staging file later.
    fn drop(&mut self) {
        if let Some(path) = &self.path {
            let _ = fs::remove_file(path);
        }
        remove_empty_parents(&self.root, &self.object);
    }
}

/// An upload to a new path that leaves nothing behind unless it completes.
#[derive(Debug)]
pub(super) struct Upload {
    /// `None` once it has completed or was aborted.
    open: Option<(Staged, Arc<File>)>,
    size: u64,
    timeout: Duration,
}

impl Upload {
    /// Creates the staging file. It blocks.
    pub(super) fn start(root: &Root, object: &Path) -> io::Result<Upload> {
        let (staged, file) = Staged::create(root, object)?;
        Ok(Upload { open: Some((staged, Arc::new(file))), size: 0, timeout: root.timeout })
    }
}

#[async_trait::async_trait]
impl MultipartUpload for Upload {
    fn put_part(&mut self, data: PutPayload) -> UploadPart {
        let file = self.open.as_ref().map(|(_, file)| Arc::clone(file));
        let offset = self.size;
        let timeout = self.timeout + time_to_send(data.content_length() as u64);
        self.size += data.content_length() as u64;
        Box::pin(async move {
            let file = file.ok_or_else(out_of_order)?;
            mount::limit(timeout, blocking(move || write_part(&file, offset, &data)))
                .await
                .flatten()
                .map_err(local_error)
        })
    }

    async fn complete(&mut self) -> Result<PutResult, Error> {
        let (staged, file) = self.open.take().ok_or_else(out_of_order)?;
        let file = Arc::into_inner(file).ok_or_else(out_of_order)?;
        let publish = move || {
            let (root, object) = (staged.root.clone(), staged.object.clone());
            staged.publish(file, &PutMode::Overwrite).inspect_err(|_| {
                // The rename precedes the sync of the directory, which can fail too.
                let _ = fs::remove_file(&object);
                remove_empty_parents(&root, &object);
            })
        };
        let timeout = self.timeout + time_to_send(self.size);
        mount::limit(timeout, blocking(publish)).await.flatten().map_err(local_error)?;
        Ok(PutResult { e_tag: None, version: None, extensions: Default::default() })
    }

    async fn abort(&mut self) -> Result<(), Error> {
        let open = self.open.take();
        mount::limit(self.timeout, blocking(move || drop(open))).await.map_err(local_error)
    }
}

impl Drop for Upload {
    fn drop(&mut self) {
        if let Some(open) = self.open.take() {
            let _ = mount::wait_for(self.timeout, move || {
                drop(open);
                Ok(())
            });
        }
    }
}

fn time_to_send(bytes: u64) -> Duration {
    Duration::from_secs(bytes / PUBLISH_BYTES_PER_SECOND_MIN)
}

fn out_of_order() -> Error {
    local_error(io::Error::other("the upload has ended, or a part is still being written"))
}

/// Syncs each part on a local disk. Otherwise the kernel writes gigabytes at once, and the WAL of a member on that
/// disk waits. A mounted bucket may upload the whole file for each sync.
fn write_part(file: &File, mut offset: u64, data: &PutPayload) -> io::Result<()> {
    for chunk in data.iter() {
        file.write_all_at(chunk, offset)?;
        offset += chunk.len() as u64;
    }
    let is_local = cfg!(target_os = "linux")
        && rustix::fs::fstatfs(file).is_ok_and(|found| LOCAL_FILE_SYSTEMS.contains(&found.f_type.into()));
    if is_local { file.sync_data() } else { Ok(()) }
}
