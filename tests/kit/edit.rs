//! Damages a member's files, either so that a checksum detects it or with corrected checksums, as a bug would.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

/// Magic and length of the meta.
const HEAD_BYTES: usize = 12;
/// Magic and version of what `apply` wrote.
const BODY_HEAD_BYTES: usize = 12;
const CRC_BYTES: usize = 4;
const BLOCK_HEADER_BYTES: usize = 12;
/// The flag in the length of a block's heads.
const COMPRESSED: usize = 1 << 31;

/// The first segment of a member's log.
pub fn log(data_dir: &Path) -> PathBuf {
    let old = data_dir.join("member/wal/0000000000000001.log");
    if old.exists() { old } else { old.with_extension("kvwal") }
}

/// Returns whether the first WAL segment contains this text. A member may apply an entry before it has written it.
pub fn is_in_log(data_dir: &Path, text: &str) -> bool {
    let bytes = fs::read(log(data_dir)).unwrap_or_default();
    bytes.windows(text.len()).any(|window| window == text.as_bytes())
}

/// Flips a bit of this text in the first segment of a member's log.
pub fn damage_log(data_dir: &Path, text: &str) {
    flip(&log(data_dir), text);
}

fn find(bytes: &[u8], part: impl AsRef<[u8]>) -> Option<usize> {
    bytes.windows(part.as_ref().len()).position(|window| window == part.as_ref())
}

fn u32_at(bytes: &[u8], at: usize) -> usize {
    u32::from_le_bytes(bytes[at..at + 4].try_into().expect("four bytes")) as usize
}

/// Flips a bit of this text in a file, which a member may have open.
pub fn flip(path: &Path, text: &str) {
    let at = find(&fs::read(path).expect("the file exists"), text).expect("the file contains the text");
    let file = fs::File::options().write(true).open(path).expect("the file opens");
    file.write_all_at(&[text.as_bytes()[0] ^ 1], at as u64).expect("the file is written");
}

/// Returns a member's checkpoints or segments, oldest first.
pub fn snap_files(data_dir: &Path, extension: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(data_dir.join("member/snap")).into_iter().flatten().flatten();
    let mut files: Vec<_> = entries.map(|entry| entry.path()).collect();
    files.retain(|path| path.extension().is_some_and(|found| found == extension));
    files.sort();
    files
}

/// Returns the newest checkpoint if the file itself contains this text.
pub fn checkpoint_with(data_dir: &Path, text: &str) -> Option<PathBuf> {
    let newest = snap_files(data_dir, "checkpoint").pop()?;
    find(&fs::read(&newest).ok()?, text).map(|_| newest)
}

/// Returns the start of the segment's block with this text, and the end of the block's heads.
fn find_block(segment: &[u8], text: &str) -> Option<(usize, usize)> {
    let (at, mut start) = (find(segment, text)?, 0);
    loop {
        let heads_end = start + BLOCK_HEADER_BYTES + (u32_at(segment, start + 4) & !COMPRESSED);
        let end = heads_end + u32_at(segment, start + 8);
        if at < end {
            return Some((start, heads_end));
        }
        start = end;
    }
}

/// Returns the segment with this value, once a checkpoint covers the value.
pub fn segment_with(data_dir: &Path, value: &str) -> Option<PathBuf> {
    let checkpoint = fs::read(snap_files(data_dir, "checkpoint").pop()?).ok()?;
    // The revision follows the first section's tag and length, the index and the term.
    let saved = u32_at(&checkpoint, HEAD_BYTES + u32_at(&checkpoint, 8) + BODY_HEAD_BYTES + 25) as u64;
    let first_revision = |path: &Path| {
        let bytes = fs::read(path).ok()?;
        let (start, _) = find_block(&bytes, value)?;
        prost::encoding::decode_varint(&mut &bytes[start + BLOCK_HEADER_BYTES..]).ok()
    };
    snap_files(data_dir, "segment")
        .into_iter()
        .rfind(|path| first_revision(path).is_some_and(|first| first <= saved))
}

/// Replaces a value in a segment with another of the same length, and corrects the checksums.
pub fn change_value(segment: &Path, from: &str, to: &str) {
    let mut bytes = fs::read(segment).expect("the segment exists");
    let (start, heads_end) = find_block(&bytes, from).expect("the segment contains the value");
    let crc = |data: &[u8]| crc32c::crc32c(data).to_le_bytes();
    let (from, to) = (from.as_bytes(), to.as_bytes());
    for (old, new) in [(from, to), (&crc(from), &crc(to))] {
        let at = start + find(&bytes[start..], old).expect("the block has the value and its checksum");
        bytes[at..at + old.len()].copy_from_slice(new);
    }
    let id = segment.file_stem().and_then(|stem| u64::from_str_radix(stem.to_str()?, 16).ok());
    let location = [id.expect("the name is an ID"), start as u64].map(u64::to_le_bytes);
    let sum = crc(&[location.as_flattened(), &bytes[start + CRC_BYTES..heads_end]].concat());
    bytes[start..start + CRC_BYTES].copy_from_slice(&sum);
    fs::write(segment, bytes).expect("the segment is written");
}

/// Replaces a text in a checkpoint with another of the same length, and corrects the checksums.
pub fn change(checkpoint: &Path, from: &str, to: &str) {
    assert_eq!(from.len(), to.len());
    let mut bytes = fs::read(checkpoint).expect("it can be read");
    let place = bytes.windows(from.len()).position(|window| window == from.as_bytes());
    let place = place.expect("the text is in the checkpoint");
    bytes[place..place + to.len()].copy_from_slice(to.as_bytes());
    let meta = u32::from_le_bytes(bytes[8..HEAD_BYTES].try_into().expect("four bytes")) as usize;
    let mut at = HEAD_BYTES + meta + BODY_HEAD_BYTES;
    let end = bytes.len() - CRC_BYTES;
    while at < end {
        let content = u64::from_le_bytes(bytes[at + 1..at + 9].try_into().expect("eight bytes")) as usize;
        let crc_at = at + 9 + content;
        let crc = crc32c::crc32c(&bytes[at..crc_at]);
        bytes[crc_at..crc_at + CRC_BYTES].copy_from_slice(&crc.to_le_bytes());
        at = crc_at + CRC_BYTES;
    }
    assert_eq!(at, end, "the sections fill the file");
    let crc = crc32c::crc32c(&bytes[..end]);
    bytes[end..].copy_from_slice(&crc.to_le_bytes());
    fs::write(checkpoint, bytes).expect("it can be written");
}

/// Returns the checksum of every file below `directory`, by relative path.
pub fn checksums(directory: &Path) -> BTreeMap<PathBuf, u32> {
    let mut files = BTreeMap::new();
    for entry in fs::read_dir(directory).unwrap().map(Result::unwrap) {
        let (path, name) = (entry.path(), PathBuf::from(entry.file_name()));
        if path.is_dir() {
            files.extend(checksums(&path).into_iter().map(|(inner, sum)| (name.join(inner), sum)));
        } else {
            files.insert(name, crc32c::crc32c(&fs::read(path).unwrap()));
        }
    }
    files
}
