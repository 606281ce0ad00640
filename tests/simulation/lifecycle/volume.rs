//! Directories on top of the flat fault-injecting file system, with POSIX's rules for durability.
//!
//! A directory is an empty file `NAME@ID` in its parent, and its entries live under `/ID`. So it moves with one atomic
//! rename, and its name is durable only once the parent has been synced.

use std::fs::TryLockError;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use kvorum_storage::fs::{File, Fs, Space};
use kvorum_storage::{Stat, Volume, VolumeLock};

#[derive(Clone)]
pub(super) struct Tree(pub Arc<dyn Fs>);

impl Tree {
    /// Returns the flat path of a file, which need not exist.
    pub(super) fn file(&self, path: &Path) -> io::Result<PathBuf> {
        let (parent, name) = path.parent().zip(path.file_name()).ok_or(ErrorKind::IsADirectory)?;
        Ok(self.contents(parent)?.join(name))
    }

    /// Returns the flat path of a directory's `NAME@ID` file, and the ID.
    fn entry(&self, directory: &Path) -> io::Result<(PathBuf, String)> {
        let file = self.file(directory)?;
        let prefix = format!("{}@", file.file_name().unwrap_or_default().display());
        let names = self.0.list(file.parent().expect("it was joined"))?;
        let name = names.iter().find(|name| name.starts_with(&prefix)).ok_or(ErrorKind::NotFound)?;
        Ok((file.with_file_name(name), name[prefix.len()..].to_owned()))
    }

    /// Returns the flat directory that holds a directory's entries.
    fn contents(&self, directory: &Path) -> io::Result<PathBuf> {
        match directory.parent() {
            None => Ok("/root".into()),
            Some(_) => Ok(Path::new("/").join(self.entry(directory)?.1)),
        }
    }

    fn new_entry(&self, directory: &Path, id: &str) -> io::Result<PathBuf> {
        if self.exists(directory) {
            return Err(ErrorKind::AlreadyExists.into());
        }
        Ok(format!("{}@{id}", self.file(directory)?.display()).into())
    }

    fn create_directory(&self, directory: &Path) -> io::Result<()> {
        self.0.create(&self.new_entry(directory, &format!("{:x}", self.nonce()))?).map(drop)
    }
}

impl Fs for Tree {
    fn create_folder(&self, directory: &Path) -> io::Result<()> {
        let Some(parent) = directory.parent().filter(|_| !self.exists(directory)) else { return Ok(()) };
        self.create_folder(parent)?;
        self.create_directory(directory)?;
        self.sync_folder(parent)
    }

    fn list(&self, directory: &Path) -> io::Result<Vec<String>> {
        let names = match self.contents(directory) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
            contents => self.0.list(&contents?)?,
        };
        Ok(names.iter().filter_map(|name| name.split('@').next()).map(str::to_owned).collect())
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        self.0.create(&self.file(path)?)
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        self.0.open(&self.file(path)?)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        match self.entry(from) {
            Ok((entry, id)) => self.0.rename(&entry, &self.new_entry(to, &id)?),
            Err(_) => self.0.rename(&self.file(from)?, &self.file(to)?),
        }
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.0.remove(&self.file(path)?)
    }

    fn sync_folder(&self, directory: &Path) -> io::Result<()> {
        self.0.sync_folder(&self.contents(directory)?)
    }

    fn space(&self, directory: &Path) -> io::Result<Space> {
        self.0.space(directory)
    }

    fn nonce(&self) -> u64 {
        self.0.nonce()
    }
}

impl Volume for Tree {
    fn stat(&self, path: &Path) -> io::Result<Stat> {
        let is_directory = self.contents(path).is_ok();
        let size_bytes = if is_directory { 0 } else { self.open(path)?.size_bytes()? };
        Ok(Stat { is_directory, size_bytes, age: Duration::ZERO })
    }

    fn copy_entry(&self, from: &Path, to: &Path) -> io::Result<()> {
        let stat = self.stat(from)?;
        if stat.is_directory {
            return if self.exists(to) { Ok(()) } else { self.create_directory(to) };
        }
        let mut bytes = vec![0; stat.size_bytes as usize];
        self.open(from)?.read_at(&mut bytes, 0)?;
        let copy = self.create(to)?;
        copy.write_at(&bytes, 0)?;
        copy.sync_data()
    }

    fn remove_tree(&self, directory: &Path) -> io::Result<()> {
        for path in self.list(directory)?.iter().map(|name| directory.join(name)) {
            if self.is_file(&path) { self.remove(&path) } else { self.remove_tree(&path) }?;
        }
        self.remove_empty(directory)
    }

    fn remove_empty(&self, directory: &Path) -> io::Result<()> {
        if !self.list(directory)?.is_empty() {
            return Err(ErrorKind::DirectoryNotEmpty.into());
        }
        self.0.remove(&self.entry(directory)?.0)
    }

    /// A machine runs one process at a time, so a lock is always free.
    fn try_lock(&self, path: &Path, create: bool) -> Result<VolumeLock, TryLockError> {
        if create && !self.exists(path) {
            self.create(path).map_err(TryLockError::Error)?;
        }
        Ok(Box::new(()))
    }

    fn read_only(&self) -> Arc<dyn Fs> {
        Arc::new(self.clone())
    }
}
