//! The names in a WAL directory.
//!
//! The segments alone cannot show that the newest one was deleted or cut. From feature level 4, the name of one empty
//! file, the [`Watermark`], records what must exist. It is renamed only after a sync, and before old segments go, so a
//! crash can leave it behind the log but never ahead of it.

use std::io;
use std::path::{Path, PathBuf};

use super::segment::Place;
use crate::fs::Fs;

pub(super) const SUFFIX: &str = ".kvwal";
/// Kvorum 0.4 reads only this suffix, which log cleaners match.
pub(super) const OLD_SUFFIX: &str = ".log";
pub(super) const SPARE_SUFFIX: &str = ".spare";
pub(super) const NEW_SUFFIX: &str = ".new";
/// Both name the first segment of a log that replaces the one before it (see [`super::replace`]).
pub(super) const UNFINISHED_SUFFIX: &str = ".unfinished";
pub(super) const BEGIN_SUFFIX: &str = ".begin";
const WATERMARK_PREFIX: &str = "synced-";

pub(super) fn path_of(directory: &Path, sequence: u64, suffix: &str) -> PathBuf {
    directory.join(format!("{sequence:016x}{suffix}"))
}

/// Calls `open` with the name that a segment has. The old name comes first, so a concurrent renaming cannot hide it.
pub(super) fn open_segment<T>(
    directory: &Path,
    sequence: u64,
    open: impl Fn(&Path) -> io::Result<T>,
) -> (PathBuf, io::Result<T>) {
    let [old, new] = [OLD_SUFFIX, SUFFIX].map(|suffix| path_of(directory, sequence, suffix));
    match open(&old) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => (new.clone(), open(&new)),
        result => (old, result),
    }
}

/// Returns `None` in place of the error `NotFound`.
pub(super) fn unless_missing<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

/// Returns whether a file is a segment or a watermark.
pub(crate) fn is_own_file(name: &str) -> bool {
    name.ends_with(SUFFIX) || name.ends_with(OLD_SUFFIX) || Watermark::parse(name).is_some()
}

/// Returns whether the directory has a segment. A WAL that was ever opened has at least one.
pub fn exists(fs: &dyn Fs, directory: &Path) -> io::Result<bool> {
    Ok(!files(fs, directory)?.sequences.is_empty())
}

/// Returns whether opening the WAL would detect the loss of any segment.
pub fn has_watermark(fs: &dyn Fs, directory: &Path) -> io::Result<bool> {
    Ok(files(fs, directory)?.watermark.is_some())
}

/// The part of the log that is known to have been durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Watermark {
    pub end: Place,
    /// The synced size of the file that has `end`, with its preallocated part.
    pub file_bytes: u64,
    /// The oldest segment that is still needed.
    pub first: u64,
}

impl Watermark {
    pub(super) fn path(self, directory: &Path) -> PathBuf {
        let Self { end: Place { sequence, offset }, file_bytes, first } = self;
        directory.join(format!("{WATERMARK_PREFIX}{first:x}-{sequence:x}-{offset:x}-{file_bytes:x}"))
    }

    fn parse(name: &str) -> Option<Self> {
        let numbers =
            name.strip_prefix(WATERMARK_PREFIX)?.split('-').map(|text| u64::from_str_radix(text, 16).ok());
        let [first, sequence, offset, file_bytes] = numbers.collect::<Option<Vec<_>>>()?.try_into().ok()?;
        Some(Self { end: Place { sequence, offset }, file_bytes, first })
    }

    /// Returns a segment that is missing at either end of the ascending `sequences`.
    pub(super) fn find_missing(self, sequences: &[u64]) -> Option<u64> {
        match sequences.first().zip(sequences.last()) {
            // A recovery has replaced the log.
            Some((first, _)) if *first > self.end.sequence => None,
            Some((first, last)) if *last >= self.end.sequence => (*first > self.first).then_some(self.first),
            _ => Some(self.end.sequence),
        }
    }
}

/// The files in a WAL directory.
#[derive(Default)]
pub(super) struct Files {
    /// Of the segments, in order.
    pub sequences: Vec<u64>,
    pub spares: Vec<PathBuf>,
    /// Leftovers of a crash, a copy or a replacement, which are not part of the log.
    pub unused: Vec<PathBuf>,
    /// The file that marks a replacement. It must be removed after the unused ones.
    pub marker: Option<PathBuf>,
    pub watermark: Option<Watermark>,
    /// A segment has the suffix of feature level 4.
    pub is_upgraded: bool,
}

impl Files {
    pub(super) fn next_sequence(&self) -> u64 {
        self.sequences
            .last()
            .copied()
            .max(self.watermark.map(|mark| mark.end.sequence))
            .map_or(1, |last| last + 1)
    }
}

pub(super) fn files(fs: &dyn Fs, directory: &Path) -> io::Result<Files> {
    let (mut files, mut segments, mut replacement) = (Files::default(), Vec::new(), None);
    for name in fs.list(directory)? {
        let path = directory.join(&name);
        let number = |suffix: &str| u64::from_str_radix(name.strip_suffix(suffix)?, 16).ok();
        if let Some(sequence) = number(SUFFIX).or(number(OLD_SUFFIX)) {
            files.is_upgraded |= name.ends_with(SUFFIX);
            segments.push((sequence, path));
        } else if let Some(first) = number(BEGIN_SUFFIX).or(number(UNFINISHED_SUFFIX)) {
            (replacement, files.marker) = (Some((first, name.ends_with(BEGIN_SUFFIX))), Some(path));
        } else if let mark @ Some(_) = Watermark::parse(&name) {
            files.unused.extend(files.watermark.min(mark).map(|older| older.path(directory)));
            files.watermark = files.watermark.max(mark);
        } else if name.ends_with(SPARE_SUFFIX) {
            files.spares.push(path);
        } else if name.ends_with(NEW_SUFFIX) {
            files.unused.push(path);
        }
    }
    segments.sort_unstable();
    // A copy over an earlier copy also has segments that were purged in between. If the first needed segment is
    // missing, the older ones stay, so that the loss is reported.
    let is_present = |first: &u64| segments.iter().any(|(sequence, _)| sequence == first);
    let first_needed = files.watermark.map(|mark| mark.first).filter(is_present);
    for (sequence, path) in segments {
        match replacement {
            _ if Some(sequence) < first_needed => files.unused.push(path),
            Some((first, is_whole)) if (sequence < first) == is_whole => files.unused.push(path),
            _ => files.sequences.push(sequence),
        }
    }
    Ok(files)
}
