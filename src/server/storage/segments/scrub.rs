//! Verifies the segment files block by block, and marks those that are damaged.
//!
//! Each file is opened again by its name, so the scrub sees what the next start would see. It includes dead values,
//! because one may be the base of a live delta.

use std::collections::HashSet;
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::segment::{Directory, Segment};
use super::set::Segments;

/// Returns the plain range and the checksum of each nonempty value in a block, given its heads.
pub type ListValues = fn(&[u8]) -> Vec<(Range<usize>, u32)>;

/// The next block to verify. The default is the start of a pass.
#[derive(Clone, Copy, Debug, Default)]
pub struct ScrubCursor {
    segment: u64,
    offset: u64,
    /// The newest segment and its length when the pass began. A pass that followed the writes might never end.
    last: Option<(u64, u64)>,
}

impl Segments {
    /// Marks the segments whose files are missing. They can be copied only while this process has them open.
    pub fn check_names(&self) -> io::Result<()> {
        let Directory { fs, path, .. } = &*self.directory;
        let found: HashSet<_> = fs.list(path)?.into_iter().map(|name| path.join(name)).collect();
        let is_unlisted = |segment: &&Arc<Segment>| {
            segment.used_bytes.load(Ordering::Acquire) > 0
                && !found.contains(&self.directory.segment_path(segment.id))
        };
        let unlisted: Vec<_> = self.files.lock().values().filter(is_unlisted).cloned().collect();
        for segment in unlisted {
            // It may be newer than the listing, so opening it decides.
            segment.verify(0..0, |_| Vec::new());
        }
        Ok(())
    }

    /// Verifies about `bytes_max` of one segment, and returns how much it read. Returns `None` at the end of a pass.
    pub fn scrub(&self, cursor: &mut ScrubCursor, bytes_max: u64, list_values: ListValues) -> Option<u64> {
        let segment = {
            let files = self.files.lock();
            let newest = files.last_key_value()?.1;
            let (last, _) =
                *cursor.last.get_or_insert((newest.id, newest.used_bytes.load(Ordering::Acquire)));
            Arc::clone(files.range(cursor.segment..).next().filter(|(id, _)| **id <= last)?.1)
        };
        let start = if segment.id == cursor.segment { cursor.offset } else { 0 };
        let limit = cursor.last.filter(|(id, _)| *id == segment.id).map_or(u64::MAX, |(_, length)| length);
        let used = segment.used_bytes.load(Ordering::Acquire).min(limit);
        let wanted = start..used.min(start.saturating_add(bytes_max));
        let end = match segment.damage.get() {
            None if !wanted.is_empty() => segment.verify(wanted, list_values),
            _ => None,
        };
        *cursor = match end.filter(|end| *end < used) {
            Some(offset) => ScrubCursor { segment: segment.id, offset, ..*cursor },
            None => ScrubCursor { segment: segment.id + 1, offset: 0, ..*cursor },
        };
        Some(end.map_or(0, |end| end - start))
    }
}

impl Segment {
    /// Verifies the blocks that begin in `range`, and returns the end of the last one.
    fn verify(&self, range: Range<u64>, list_values: ListValues) -> Option<u64> {
        let Directory { fs, path, .. } = &*self.directory;
        let name = self.directory.segment_path(self.id);
        let opened = fs.open_uncached(&name).and_then(|file| Ok((file.size_bytes()?, file)));
        let result = match opened {
            Ok((size, file)) => {
                let copy = Segment::new(self.id, file, size, &Directory::new(Arc::clone(fs), path.clone()));
                verify_blocks(&copy, range, list_values).map_err(|error| error.to_string())
            }
            Err(error) if error.kind() == ErrorKind::NotFound => {
                Err(format!("segment {}: the file is missing", name.display()))
            }
            // Such as too many open files, which says nothing about the data.
            Err(error) => {
                tracing::warn!(path = %name.display(), %error, "cannot open a segment to verify it");
                return None;
            }
        };
        result.map_err(|damage| self.damage.get_or_init(|| damage)).ok()
    }
}

fn verify_blocks(segment: &Arc<Segment>, range: Range<u64>, list_values: ListValues) -> io::Result<u64> {
    let mut offset = range.start;
    while offset < range.end {
        let (heads, extent) = Arc::clone(segment).read_heads(offset)?;
        let all = 0..extent.values_len();
        offset = extent.end();
        let values = extent.read_values(all, true)?;
        list_values(&heads).into_iter().try_for_each(|(range, checksum)| values.verify(range, checksum))?;
    }
    Ok(offset)
}
