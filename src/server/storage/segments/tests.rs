//! Compressed blocks on the fault-injecting file system.

use std::io::{self, ErrorKind};
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use super::front::HEADER_BYTES;
use super::*;
use crate::compression::tests::{noise, text};
use crate::fs::Fs;
use crate::fs_forgetful::Forgetful;

const HEADS: &[u8] = b"heads";

fn open(fs: &Forgetful, segment_bytes: u64) -> Segments {
    fs.create_folder(Path::new("snap")).unwrap();
    Segments::open(Arc::new(fs.clone()), Path::new("snap"), Some(segment_bytes)).unwrap()
}

/// Returns a value that differs from the key's other versions in a few bytes.
fn version(key: u8, number: u64) -> Vec<u8> {
    [text(key.into(), 1000), number.to_le_bytes().to_vec(), text(u64::from(key) + 1000, 1000)].concat()
}

struct Written {
    extent: Extent,
    values: Vec<(Range<usize>, Vec<u8>)>,
}

impl Written {
    fn stored_bytes(&self) -> u64 {
        self.extent.end() - self.extent.offset()
    }

    /// Reads each value alone and with the others, and returns the first error.
    fn check(&self, extent: &Extent) -> io::Result<()> {
        let all = extent.clone().read_values(0..extent.values_len(), true)?;
        for (range, value) in &self.values {
            let alone = extent.clone().read_values(range.clone(), true)?;
            for values in [&alone, &all] {
                assert_eq!(values.get(range.clone(), crc32c::crc32c(value))?, value);
            }
        }
        Ok(())
    }

    fn check_reopened(&self, segments: &Segments) -> io::Result<()> {
        let (heads, extent) = segments.read_heads(self.extent.segment_id(), self.extent.offset())?;
        assert_eq!((&heads[..], extent.end()), (HEADS, self.extent.end()));
        self.check(&extent)
    }
}

/// Appends one block. Values below 100 bytes are not offered for compression.
fn append(segments: &Segments, records: &[(u8, Vec<u8>)]) -> io::Result<Written> {
    let (mut data, mut values, mut compressible) = (Vec::new(), Vec::new(), Vec::new());
    for (key, value) in records {
        let range = data.len()..data.len() + value.len();
        data.extend_from_slice(value);
        if value.len() >= 100 {
            compressible.push(Compressible {
                key: std::slice::from_ref(key),
                range: range.clone(),
                frame: None,
            });
        }
        values.push((range, value.clone()));
    }
    let written = Written { extent: segments.append(HEADS, &data, &compressible)?, values };
    assert_eq!(written.extent.plain_bytes(), HEADER_BYTES + (HEADS.len() + data.len()) as u64);
    written.check(&written.extent)?;
    Ok(written)
}

fn stored_bytes(segments: &Segments, key: u8, value: Vec<u8>) -> u64 {
    append(segments, &[(key, value)]).unwrap().stored_bytes()
}

#[test]
fn any_mix_of_values_comes_back_after_a_restart() {
    for seed in 0..20 {
        let (fs, mut random) = (Forgetful::default(), StdRng::seed_from_u64(seed));
        let segments = open(&fs, 20_000);
        let mut blocks = Vec::new();
        for _ in 0..30 {
            let record = |_| {
                let (key, len) = (random.random_range(0..4), random.random_range(1..2000));
                let value = match random.random_range(0..7) {
                    0 => noise(random.random(), len),
                    1 => vec![key; len],
                    2 => version(key, 0)[..len].to_vec(),
                    // zstd's magic number of a dictionary.
                    3 => [&[0x37, 0xa4, 0x30, 0xec], &version(key, 0)[..]].concat(),
                    _ => version(key, random.random()),
                };
                (key, value)
            };
            let records: Vec<_> = (0..1 + blocks.len() % 5).map(record).collect();
            blocks.push(append(&segments, &records).unwrap());
        }
        let reopened = open(&fs, 20_000);
        blocks.iter().for_each(|block| block.check_reopened(&reopened).unwrap());
        assert_eq!((reopened.bytes(), reopened.plain_bytes()), (segments.bytes(), segments.plain_bytes()));
        assert!(segments.offsets_bytes() > 0);
        drop(blocks);
        segments.seal().unwrap();
        segments.remove_unused().unwrap();
        assert_eq!((segments.plain_bytes(), segments.offsets_bytes()), (0, 0));
    }
}

#[test]
fn a_delta_needs_the_same_key_and_the_same_segment() {
    let segments = open(&Forgetful::default(), 1 << 20);
    let whole = stored_bytes(&segments, 1, version(1, 0));
    assert!((1000..1300).contains(&whole), "{whole}");
    assert_eq!(stored_bytes(&segments, 2, version(1, 0)), whole);
    assert!(stored_bytes(&segments, 1, version(1, 1)) < 120);
    segments.seal().unwrap();
    assert_eq!(stored_bytes(&segments, 1, version(1, 0)), whole);
}

#[test]
fn a_key_gets_a_new_base_when_deltas_stop_paying() {
    let segments = open(&Forgetful::default(), 1 << 20);
    stored_bytes(&segments, 1, version(1, 0));
    assert!(stored_bytes(&segments, 1, version(2, 0)) > 1000);
    assert!(stored_bytes(&segments, 1, version(2, 1)) < 120);
    let bases = (2..400).filter(|number| stored_bytes(&segments, 1, version(2, *number)) > 1000).count();
    assert!((2..10).contains(&bases), "{bases}");
}

#[test]
fn a_read_of_a_long_history_needs_only_one_base() {
    let fs = Forgetful::default();
    let segments = open(&fs, 1 << 20);
    let blocks: Vec<_> =
        (0..20).map(|number| append(&segments, &[(1, version(1, number))]).unwrap()).collect();
    let path = segments.directory.segment_path(blocks[0].extent.segment_id());
    blocks[1..19].iter().for_each(|block| fs.flip(&path, block.extent.end() as usize - 1));
    assert!(blocks[19].stored_bytes() < 120);
    blocks[19].check(&blocks[19].extent).unwrap();
}

#[test]
fn incompressible_values_take_no_extra_space() {
    let segments = open(&Forgetful::default(), 1 << 20);
    for _ in 0..2 {
        assert_eq!(stored_bytes(&segments, 1, noise(1, 5000)), HEADER_BYTES + HEADS.len() as u64 + 5000);
    }
    assert_eq!(segments.offsets_bytes(), 0);
}

#[test]
fn a_block_that_was_not_written_leaves_no_base() {
    for writes in 0..2 {
        let fs = Forgetful::default();
        let segments = open(&fs, 1 << 20);
        stored_bytes(&segments, 9, version(9, 0));
        fs.run_out_of_space_after(writes);
        let error = append(&segments, &[(1, version(1, 0))]).err().unwrap();
        assert_eq!(error.kind(), ErrorKind::StorageFull);
        fs.clear_faults();
        stored_bytes(&segments, 2, version(2, 0));
        assert!(stored_bytes(&segments, 1, version(1, 1)) > 1000);
    }
}

#[test]
fn a_segment_of_very_compressible_values_is_sealed_by_its_plain_size() {
    let segments = open(&Forgetful::default(), 10_000);
    let blocks: Vec<_> = (0..5).map(|key| append(&segments, &[(key, vec![0; 40_000])]).unwrap()).collect();
    let ids: Vec<_> = blocks.iter().map(|block| block.extent.segment_id()).collect();
    assert!(ids[0] == ids[3] && ids[3] != ids[4]);
}

#[test]
fn every_flipped_bit_is_a_fault() {
    let fs = Forgetful::default();
    let segments = open(&fs, 1 << 20);
    let short = |number| version(1, number)[800..1200].to_vec();
    let first =
        append(&segments, &[(1, short(0)), (2, noise(1, 120)), (1, short(1)), (3, vec![1; 20])]).unwrap();
    let second = append(&segments, &[(1, short(2))]).unwrap();
    assert!(second.stored_bytes() < 120);
    let path = segments.directory.segment_path(first.extent.segment_id());
    for offset in 0..segments.bytes() as usize {
        fs.flip(&path, offset);
        let reopened = open(&fs, 1 << 20);
        let error =
            first.check_reopened(&reopened).and_then(|()| second.check_reopened(&reopened)).unwrap_err();
        assert!(
            error.kind() == ErrorKind::InvalidData && reopened.fault().is_some(),
            "byte {offset}: {error}"
        );
        fs.flip(&path, offset);
    }
}

#[test]
fn a_scrub_pass_ends_although_writes_outrun_it() {
    // The writes go to new segments, or all to one.
    for segment_bytes in [4096, 1 << 20] {
        let segments = open(&Forgetful::default(), segment_bytes);
        let (mut cursor, mut blocks) = (ScrubCursor::default(), Vec::new());
        assert!((0..100).any(|_| {
            blocks.extend((0..3).map(|key| append(&segments, &[(key, noise(key.into(), 2000))]).unwrap()));
            segments.scrub(&mut cursor, 1, |_| Vec::new()).is_none()
        }));
    }
}

#[test]
fn the_cache_holds_the_base_and_the_latest_delta_and_hides_no_damage_from_the_encoder() {
    let fs = Forgetful::default();
    let segments = open(&fs, 1 << 20);
    segments.enable_cache(1 << 20);
    segments.tolerate_damage();
    let write = |number| append(&segments, &[(2, noise(number, 50)), (1, version(1, number))]).unwrap();
    let is_cached = |block: &Written| {
        let (range, value) = &block.values[1];
        block.extent.decoded(range.clone(), crc32c::crc32c(value)).is_some_and(|cached| cached == *value)
    };
    let blocks = [0, 1, 2].map(write);
    assert_eq!(blocks.each_ref().map(is_cached), [true, false, true]);

    let base = &blocks[0].extent;
    fs.flip(&segments.directory.segment_path(base.segment_id()), base.end() as usize - 1);
    assert_ne!(write(3).extent.segment_id(), base.segment_id());
    let (range, value) = &blocks[2].values[1];
    let delta = blocks[2].extent.clone().read_values(range.clone(), true).unwrap();
    assert!(
        delta.verify_with_base(range.clone(), crc32c::crc32c(value), &mut VerifiedBases::default()).is_err()
    );
}

#[test]
fn one_pass_verifies_a_base_once_and_the_next_pass_again() {
    let fs = Forgetful::default();
    let segments = open(&fs, 1 << 20);
    segments.tolerate_damage();
    let blocks = [0, 1, 2].map(|number| append(&segments, &[(1, version(1, number))]).unwrap());
    let is_intact = |block: &Written, bases: &mut VerifiedBases| {
        let (range, value) = &block.values[0];
        let stored = block.extent.clone().read_values(range.clone(), true).unwrap();
        stored.verify_with_base(range.clone(), crc32c::crc32c(value), bases).is_ok()
    };
    let [mut saw_base, mut saw_delta, mut next_pass] = std::array::from_fn(|_| VerifiedBases::default());
    assert!(is_intact(&blocks[0], &mut saw_base) && is_intact(&blocks[1], &mut saw_delta));

    // Only a read of the base can notice this damage.
    let base = &blocks[0].extent;
    fs.flip(&segments.directory.segment_path(base.segment_id()), base.end() as usize - 1);
    assert!(is_intact(&blocks[2], &mut saw_base) && is_intact(&blocks[2], &mut saw_delta));
    assert!(blocks.iter().all(|block| !is_intact(block, &mut next_pass)));
}

#[test]
fn one_read_decompresses_a_base_once() {
    let fs = Forgetful::default();
    let segments = open(&fs, 1 << 20);
    segments.tolerate_damage();
    let blocks = [0, 1, 2].map(|number| append(&segments, &[(1, version(1, number))]).unwrap());
    let is_readable = |block: &Written, recent: &mut RecentBases| {
        let (range, value) = &block.values[0];
        let stored = block.extent.clone().read_values(range.clone(), true).unwrap();
        stored.get_for_client(range.clone(), crc32c::crc32c(value), recent).is_ok_and(|found| found == *value)
    };
    let mut recent = RecentBases::default();
    assert!(is_readable(&blocks[2], &mut recent));

    let base = &blocks[0].extent;
    fs.flip(&segments.directory.segment_path(base.segment_id()), base.end() as usize - 1);
    for block in &blocks {
        assert!(is_readable(block, &mut recent));
        assert!(!is_readable(block, &mut RecentBases::default()));
    }
}

#[test]
fn a_cached_block_returns_only_its_intact_plain_values() {
    let fs = Forgetful::default();
    let segments = open(&fs, 1 << 20);
    segments.enable_cache(1 << 20);
    let block = append(&segments, &[(1, version(1, 0)), (2, noise(2, 50)), (3, noise(3, 50))]).unwrap();
    let read = |index: usize| {
        let (range, value) = &block.values[index];
        block.extent.read_through_cache(range.clone(), crc32c::crc32c(value))
    };
    let path = segments.directory.segment_path(block.extent.segment_id());
    fs.flip(&path, block.extent.end() as usize - 1);
    let intact = Some(Bytes::from(noise(2, 50)));
    assert_eq!([1, 1].map(read), [None, intact.clone()]);

    fs.truncate(&path, 0);
    assert_eq!([0, 1, 2].map(read), [None, intact, None]);
}

#[test]
fn a_copy_notices_a_damaged_base_although_it_is_cached() {
    let fs = Forgetful::default();
    let segments = open(&fs, 1 << 20);
    segments.enable_cache(1 << 20);
    segments.tolerate_damage();
    // The cache holds the base and the last delta.
    let blocks = [0, 1, 2].map(|number| append(&segments, &[(1, version(1, number))]).unwrap());
    let copy = |block: &Written| {
        let (range, value) = &block.values[0];
        let stored = block.extent.clone().read_values(range.clone(), true).unwrap();
        stored.get_for_copy(range.clone(), crc32c::crc32c(value), &mut VerifiedBases::default()).ok()
    };
    assert_eq!(blocks.each_ref().map(copy), [0, 1, 2].map(|number| Some(Bytes::from(version(1, number)))));

    let base = &blocks[0].extent;
    fs.flip(&segments.directory.segment_path(base.segment_id()), base.end() as usize - 1);
    assert_eq!(blocks.each_ref().map(copy), [None, None, None]);
}
