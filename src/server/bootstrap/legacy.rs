//! Locates the data that Kvorum's `etcd` image of 0.3 wrote to a relative data directory.
//!
//! The image of 0.3 started in `/`, and later ones start in `/var/lib/etcd`, as etcd's does. A relative path therefore
//! names another directory after an upgrade. The server and the restore both look at the two places.
#![allow(clippy::disallowed_methods, reason = "it inspects the real image, before a member starts")]

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::{env, fs};

/// Exists only in Kvorum's images. On a host, relative paths always follow the working directory.
const IMAGE_MARKER: &str = "/etc/kvorum-image";
pub const CURRENT: &str = "/var/lib/etcd";
pub const PREVIOUS: &str = "/";

/// What a member's relative paths lead to from one working directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Storage {
    Nothing,
    EmptyVolume,
    Data,
}

/// Returns whether this process runs in the image, in its default working directory.
pub fn is_in_image() -> bool {
    Path::new(IMAGE_MARKER).exists() && env::current_dir().is_ok_and(|dir| dir == Path::new(CURRENT))
}

/// Inspects those of the two directories that are relative, from `base`.
pub fn inspect(base: &str, data_dir: &Path, wal_dir: Option<&Path>) -> Storage {
    let member = data_dir.join("member");
    let relative = [Some(member.as_path()), wal_dir].into_iter().flatten().filter(|path| path.is_relative());
    relative.map(|path| inspect_directory(&Path::new(base).join(path))).max().unwrap_or(Storage::Nothing)
}

fn inspect_directory(path: &Path) -> Storage {
    // A new ext4 volume already has lost+found.
    let is_data = |entry: fs::DirEntry| entry.file_name() != "lost+found";
    if fs::read_dir(path).is_ok_and(|entries| entries.flatten().any(is_data)) {
        return Storage::Data;
    }
    let device = |path: &Path| fs::metadata(path).ok().map(|metadata| metadata.dev());
    match path.ancestors().find_map(device) == device(Path::new("/")) {
        true => Storage::Nothing,
        false => Storage::EmptyVolume,
    }
}
