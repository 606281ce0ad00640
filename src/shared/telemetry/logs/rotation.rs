//! Size-based log rotation, with the settings and file names of etcd's `--log-rotation-config-json`.
//!
//! A full `etcd.log` is renamed to `etcd-2026-01-31T23-59-59.999.log`. A background thread then deletes and
//! compresses the backups, so that logging does not wait for it.

use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, fchown};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{SyncSender, sync_channel};

use flate2::{Compression, write::GzEncoder};
use jiff::{Timestamp, civil::DateTime, tz::TimeZone};
use serde_json::{Map, Value};

use super::sink::reopen_if_moved;

const TIME_FORMAT: &str = "%Y-%m-%dT%H-%M-%S%.3f";

/// When a log file is rotated, and which backups are kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rotation {
    max_bytes: u64,
    max_days: Option<u64>,
    max_backups: Option<u64>,
    local_time: bool,
    compress: bool,
}

impl Rotation {
    /// Parses the JSON as Go does: keys are case-insensitive, and unknown keys and nulls are ignored.
    pub(super) fn parse(json: &str) -> Result<Rotation, String> {
        let fields: Option<Map<String, Value>> = serde_json::from_str(json)
            .map_err(|error| format!("improperly formatted log rotation config: {json:?}: {error}"))?;
        let field = |name: &str| {
            fields.iter().flatten().find(|(key, value)| key.eq_ignore_ascii_case(name) && !value.is_null())
        };
        let invalid = |key, value, fix| format!("invalid log rotation config: {key} is {value}; use {fix}");
        let limit = |name: &str| -> Result<Option<u64>, String> {
            let Some((key, value)) = field(name) else { return Ok(None) };
            let number = value.as_i64().ok_or_else(|| invalid(key, value, "an integer"))?;
            Ok((number > 0).then_some(number.unsigned_abs()))
        };
        let switch = |name: &str| match field(name) {
            Some((key, value)) => value.as_bool().ok_or_else(|| invalid(key, value, "true or false")),
            None => Ok(false),
        };
        Ok(Rotation {
            max_bytes: limit("maxsize")?.unwrap_or(100).saturating_mul(1 << 20),
            max_days: limit("maxage")?,
            max_backups: limit("maxbackups")?,
            local_time: switch("localtime")?,
            compress: switch("compress")?,
        })
    }

    fn now(&self) -> DateTime {
        let zone = if self.local_time { TimeZone::system() } else { TimeZone::UTC };
        zone.to_datetime(Timestamp::now())
    }

    /// Returns whether to delete a backup of this age that has `newer` more recent backups.
    fn is_expired(&self, newer: u64, age_hours: i64) -> bool {
        let days = u64::try_from(age_hours / 24).unwrap_or(0);
        self.max_backups.is_some_and(|max| newer >= max) || self.max_days.is_some_and(|max| days >= max)
    }
}

pub(super) struct RotatingFile {
    path: PathBuf,
    rotation: Rotation,
    file: File,
    cleanup: SyncSender<()>,
}

impl RotatingFile {
    /// Opens the file for appending, and creates its directory if needed.
    pub(super) fn open(path: &Path, rotation: Rotation) -> io::Result<RotatingFile> {
        let path = std::path::absolute(path)?;
        let file = append_to(&path)?;
        let (cleanup, requests) = sync_channel(1);
        let log = path.clone();
        std::thread::Builder::new().name("log-rotation".into()).spawn(move || {
            for () in std::iter::once(()).chain(requests) {
                if let Err(error) = clean_backups(&log, rotation) {
                    tracing::warn!(%error, path = %log.display(), "failed to clean up rotated log files");
                }
            }
        })?;
        Ok(RotatingFile { path, rotation, file, cleanup })
    }

    pub(super) fn write_line(&mut self, line: &[u8]) -> io::Result<()> {
        reopen_if_moved(&mut self.file, &self.path, append_to)?;
        let size = self.file.metadata()?.len();
        if size > 0 && size + line.len() as u64 > self.rotation.max_bytes {
            // If rotation fails, the line goes to the full file and the next line retries.
            let _ = self.rotate();
        }
        self.file.write_all(line)
    }

    fn rotate(&mut self) -> io::Result<()> {
        if let Ok(metadata) = fs::symlink_metadata(&self.path) {
            // A link such as /dev/stdout is not ours to rename.
            if !metadata.is_file() {
                return Ok(());
            }
            let (prefix, suffix) = backup_affixes(&self.path);
            let name = format!("{prefix}{}{suffix}", self.rotation.now().strftime(TIME_FORMAT));
            fs::rename(&self.path, self.path.with_file_name(name))?;
        }
        let full = std::mem::replace(&mut self.file, append_to(&self.path)?);
        // A full channel means that a cleanup is already pending.
        let _ = self.cleanup.try_send(());
        copy_access(&full, &self.file)
    }
}

fn append_to(path: &Path) -> io::Result<File> {
    fs::create_dir_all(path.parent().unwrap_or(path))?;
    OpenOptions::new().create(true).append(true).mode(0o600).open(path)
}

/// Copies the mode, and the owner if the process is allowed to.
fn copy_access(from: &File, to: &File) -> io::Result<()> {
    let metadata = from.metadata()?;
    let _ = fchown(to, Some(metadata.uid()), Some(metadata.gid()));
    to.set_permissions(metadata.permissions())
}

/// Returns the parts of a backup's name before and after the time.
fn backup_affixes(log: &Path) -> (String, String) {
    let name = log.file_name().unwrap_or_default().to_string_lossy();
    let (stem, extension) = name.split_at(name.rfind('.').unwrap_or(name.len()));
    (format!("{stem}-"), extension.to_owned())
}

/// Returns when `name` was rotated, if it is a backup of `log`.
fn backup_time(log: &Path, name: &str) -> Option<DateTime> {
    let (prefix, suffix) = backup_affixes(log);
    let rest = name.strip_prefix(&prefix)?;
    let time = rest.strip_suffix(&format!("{suffix}.gz")).or_else(|| rest.strip_suffix(&suffix))?;
    DateTime::strptime(TIME_FORMAT, time).ok()
}

fn clean_backups(log: &Path, rotation: Rotation) -> io::Result<()> {
    // An interrupted compression leaves two files for one backup.
    let mut backups = BTreeMap::<DateTime, Vec<PathBuf>>::new();
    for entry in fs::read_dir(log.parent().unwrap_or(log))? {
        let entry = entry?;
        if let Some(time) = backup_time(log, &entry.file_name().to_string_lossy()) {
            backups.entry(time).or_default().push(entry.path());
        }
    }
    let now = rotation.now();
    let mut kept = Vec::new();
    for (newer, (time, paths)) in (0..).zip(backups.into_iter().rev()) {
        if rotation.is_expired(newer, now.duration_since(time).as_hours()) {
            paths.iter().try_for_each(fs::remove_file)?;
        } else {
            kept.extend(paths);
        }
    }
    kept.retain(|path| rotation.compress && path.extension().is_none_or(|extension| extension != "gz"));
    kept.iter().try_for_each(|path| compress(path))
}

fn compress(path: &Path) -> io::Result<()> {
    let mut plain = File::open(path)?;
    let compressed = File::create(path.with_added_extension("gz"))?;
    copy_access(&plain, &compressed)?;
    let mut encoder = GzEncoder::new(compressed, Compression::default());
    io::copy(&mut plain, &mut encoder)?;
    encoder.finish()?.sync_all()?;
    fs::remove_file(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backups_expire_by_count_or_age() {
        let rotation = Rotation::parse(r#"{"MaxAge": 2, "maxbackups": 3, "maxsize": null, "x": 1}"#).unwrap();
        assert_eq!(rotation.max_bytes, 100 << 20);
        for (newer, hours, expired) in [(2, 47, false), (3, 0, true), (0, 48, true), (0, -100, false)] {
            assert_eq!(rotation.is_expired(newer, hours), expired, "{newer} newer, {hours} h old");
        }
        assert!(!Rotation::parse(r#"{"maxage": 0, "maxbackups": 0}"#).unwrap().is_expired(1000, 100_000));
    }

    #[test]
    fn invalid_settings_are_named() {
        for (json, expected) in [
            ("{", "improperly formatted"),
            (r#"{"maxsize": "1"}"#, r#"maxsize is "1"; use an integer"#),
            (r#"{"compress": 1}"#, "compress is 1; use true or false"),
        ] {
            let error = Rotation::parse(json).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
    }
}
