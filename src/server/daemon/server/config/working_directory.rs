//! Finds the data that the `etcd` image of Kvorum 0.3 wrote.
//!
//! That image started in `/`, and later ones start in `/var/lib/etcd`, as etcd's does. A relative `--data-dir` or
//! `--wal-dir` therefore names another directory after an upgrade, and the member would start empty. If the data or
//! its volume is only under `/`, the process continues there, so every relative path keeps its meaning.

use std::ffi::OsString;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::{env, fs};

use super::notes::Advice;
use super::{Config, NotStarted};

/// Exists only in Kvorum's images. On a host, relative paths always follow the working directory.
const IMAGE_MARKER: &str = "/etc/kvorum-image";
const CURRENT: &str = "/var/lib/etcd";
const PREVIOUS: &str = "/";

/// What a member's relative paths lead to from one working directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Storage {
    Nothing,
    EmptyVolume,
    Data,
}

impl Config {
    /// Like [`Config::load`], but may change the working directory of the process. Call it before any thread starts.
    #[doc(hidden)]
    pub fn load_at_startup(
        argv: &[OsString],
        environment: &[(OsString, OsString)],
    ) -> Result<Config, NotStarted> {
        let load = || Config::load(argv.iter().cloned(), environment.iter().cloned());
        let mut current = load();
        if !Path::new(IMAGE_MARKER).exists() || !env::current_dir().is_ok_and(|dir| dir == Path::new(CURRENT))
        {
            return current;
        }
        // The configuration file may have a relative path too, so each directory gets its own configuration.
        let in_current = current.as_ref().map_or(Storage::Nothing, inspect);
        change_directory(PREVIOUS)?;
        let previous = load();
        let in_previous = previous.as_ref().map_or(Storage::Nothing, inspect);
        if let Ok(mut config) = previous
            && in_previous > in_current
        {
            config.advice.push(Advice::Warning(format!(
                "resolving relative paths from {PREVIOUS} as the image of Kvorum 0.3 did, because this member's \
                 data or volume is only there; make --data-dir, --wal-dir and other paths absolute"
            )));
            return Ok(config);
        }
        change_directory(CURRENT)?;
        if let (Ok(config), Storage::Data) = (&mut current, in_previous) {
            config.advice.push(Advice::Warning(format!(
                "the relative data directory has data under both {CURRENT} and {PREVIOUS}, where the image of \
                 Kvorum 0.3 started; using {CURRENT}. Make --data-dir and --wal-dir absolute to choose"
            )));
        }
        current
    }
}

fn change_directory(directory: &str) -> Result<(), NotStarted> {
    env::set_current_dir(directory)
        .map_err(|error| NotStarted::Invalid(format!("change the working directory to {directory}: {error}")))
}

fn inspect(config: &Config) -> Storage {
    let member = config.data_dir.join("member");
    let relative =
        [Some(&member), config.wal_dir.as_ref()].into_iter().flatten().filter(|path| path.is_relative());
    relative.map(|path| inspect_directory(path)).max().unwrap_or(Storage::Nothing)
}

fn inspect_directory(path: &Path) -> Storage {
    if fs::read_dir(path).is_ok_and(|mut entries| entries.any(|entry| entry.is_ok_and(is_member_file))) {
        return Storage::Data;
    }
    let device = |path: &Path| fs::metadata(path).ok().map(|metadata| metadata.dev());
    match Path::new(".").join(path).ancestors().find_map(device) == device(Path::new("/")) {
        true => Storage::Nothing,
        false => Storage::EmptyVolume,
    }
}

/// A new ext4 volume already has `lost+found`.
fn is_member_file(entry: fs::DirEntry) -> bool {
    entry.file_name() != "lost+found"
}
