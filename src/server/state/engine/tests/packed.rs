//! The records of a packed backup, from segments with frames and deltas.

use std::collections::BTreeMap;
use std::io;

use bytes::Bytes;
use kvorum_core::types::Revision;
use kvorum_proto::kvorumpb as pb;
use kvorum_proto::mvccpb::KeyValue;
use kvorum_storage::compression::pack_frame;
use kvorum_storage::fs::Fs;
use prost::Message;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use super::member::files;
use super::transfer::Node;
use super::workload::{put, version};
use crate::apply::{Command, Packing};
use crate::mvcc::packed::{Current, KeySum, PackedRecord, Unpacker};
use crate::mvcc::{DeleteOp, KeyRange};
use crate::standby::FileBuilder;

struct Backup {
    revisions: (Revision, Revision),
    current: Current,
    parts: Vec<Bytes>,
}

impl Backup {
    fn finish(
        Packing { checkpoint, counter, mut packer }: Packing<'_>,
        after_count: impl FnOnce(),
    ) -> io::Result<Self> {
        let (current, mut parts, mut part) = (counter.count().unwrap(), Vec::new(), Vec::new());
        after_count();
        while packer.next_part(&mut part)? {
            parts.push(std::mem::take(&mut part).into());
        }
        Ok(Self { revisions: (checkpoint.revision(), checkpoint.compacted_revision()), current, parts })
    }

    fn of(node: &Node) -> io::Result<Self> {
        Self::finish(node.applier.state().start_packing().unwrap(), || ())
    }

    fn records(&self) -> Result<Vec<PackedRecord>, String> {
        let (mut unpacker, mut records) = (Unpacker::new(self.revisions.0, self.revisions.1), Vec::new());
        for part in &self.parts {
            unpacker.start_part(part.clone())?;
            while unpacker.advance()? {
                records.push(unpacker.record().clone());
            }
        }
        if *unpacker.current() == self.current { Ok(records) } else { Err("other keys".into()) }
    }

    fn rows(&self) -> Vec<(Revision, bool, Vec<u8>)> {
        let records = self.records().unwrap().into_iter();
        records.map(|record| (record.main, record.is_tombstone, record.body().unwrap())).collect()
    }
}

fn rows(node: &Node) -> Vec<(Revision, bool, Vec<u8>)> {
    let mut rows = Vec::new();
    let visited = node.applier.checkpoint().visit_records(&mut |record| {
        rows.push((record.main, record.is_tombstone, record.body.to_vec()));
        Ok(())
    });
    visited.map(|()| rows).unwrap()
}

/// Its write keeps the revision above the last compaction.
fn compact(node: &mut Node) {
    node.run(Command::Put(put(99, "")));
    let revision = node.applier.state().store().revision();
    node.run(Command::Compact { revision, physical: false });
}

fn write_at_random(node: &mut Node, random: &mut StdRng, steps: u64) {
    for number in 0..steps {
        let key = random.random_range(0..6);
        let len = [0, 20, 300, 300, 700][key as usize % 5];
        node.run(Command::Put(put(key, version(key, number, len))));
        match random.random_range(0..30) {
            0 => compact(node),
            1 => node.reclaim(),
            2..8 => node.save().unwrap(),
            8..11 => node.run(Command::DeleteRange(DeleteOp {
                range: KeyRange::One(put(key, "").key),
                prev_kv: false,
            })),
            _ => {}
        }
    }
}

#[test]
fn a_backup_has_the_uncompacted_records_of_its_moment_whatever_follows() {
    for seed in 0..40 {
        let [mut node, mut twin] = [Node::with(1, 0..0), Node::with(1, 0..0)];
        for node in [&mut node, &mut twin] {
            write_at_random(node, &mut StdRng::seed_from_u64(seed), 60);
        }
        twin.applier.state().store().finish_compaction();
        let state = node.applier.state();
        if seed % 2 == 0 {
            state.store().finish_compaction();
        }
        let packing = state.start_packing().unwrap();
        write_at_random(&mut node, &mut StdRng::seed_from_u64(!seed), 30);
        let discard_all = || {
            compact(&mut node);
            state.store().finish_compaction();
            node.reclaim();
        };
        let backup = Backup::finish(packing, discard_all).unwrap();
        assert!(backup.rows() == rows(&twin), "seed {seed}");

        let mut live = BTreeMap::new();
        for (_, is_tombstone, body) in rows(&twin) {
            let pair = KeyValue::decode(&body[..]).unwrap();
            live.insert(pair.key.clone(), (!is_tombstone).then_some(pair));
        }
        let mut sum = KeySum::default();
        for pair in live.values().flatten() {
            sum.add(
                &pair.key,
                [pair.create_revision, pair.mod_revision, pair.version, pair.lease],
                &pair.value,
            );
        }
        assert_eq!(backup.current.keys, sum, "seed {seed}");
    }
}

#[test]
fn a_delta_stays_one_only_while_its_base_is_in_the_backup() {
    let mut node = Node::with(1, 0..0);
    for number in 0..3 {
        node.run(Command::Put(put(1, version(1, number, 1000))));
    }
    node.save().unwrap();
    let frames = |node: &Node| {
        Vec::from_iter(
            Backup::of(node).unwrap().records().unwrap().iter().map(|record| record.packed_body().is_some()),
        )
    };
    assert_eq!(frames(&node), [true, false, false]);
    assert!(Backup::of(&node).unwrap().parts.concat().len() < 800);
    compact(&mut node);
    assert_eq!(frames(&node), [true, false]);
    let [(_, _, body), _marker] = &Backup::of(&node).unwrap().rows()[..] else {
        panic!("a compacted value is left")
    };
    assert_eq!(KeyValue::decode(&body[..]).unwrap().value, version(1, 2, 1000));
}

#[test]
fn a_flipped_bit_in_a_segment_fails_the_backup_or_changes_nothing() {
    let node = Node::with(1, 0..2);
    let (expected, mut failures) = (rows(&node), 0);
    let (path, size) = files(&node.fs, ".segment").remove(0);
    let file = node.fs.open(&path).unwrap();
    let flip = |offset: u64| {
        let mut byte = [0];
        file.read_at(&mut byte, offset).unwrap();
        file.write_at(&[byte[0] ^ 4], offset).unwrap();
    };
    for offset in (0..size).step_by(7) {
        flip(offset);
        match Backup::of(&node) {
            // The heads are in memory.
            Ok(backup) => assert!(backup.rows() == expected, "offset {offset}"),
            Err(_) => failures += 1,
        }
        flip(offset);
    }
    assert!(failures > size / 7 * 8 / 10, "{failures} failures in {size} bytes");
}

#[test]
fn a_damaged_part_gives_an_error_or_the_same_current_keys() {
    let mut node = Node::with(1, 0..0);
    write_at_random(&mut node, &mut StdRng::seed_from_u64(3), 12);
    node.save().unwrap();
    let mut backup = Backup::of(&node).unwrap();
    let current = |backup: &Backup| -> Result<Vec<_>, String> {
        let records = backup.records()?;
        records.iter().for_each(|record| drop(record.verify()));
        records.iter().filter(|record| record.is_current).map(PackedRecord::body).collect()
    };
    let expected = current(&backup).unwrap();
    for index in 0..backup.parts.len() {
        let intact = backup.parts[index].clone();
        for (offset, bit) in (0..intact.len()).flat_map(|offset| [(offset, 1), (offset, 4), (offset, 0x80)]) {
            let mut part = intact.to_vec();
            part[offset] ^= bit;
            backup.parts[index] = part.into();
            assert!(
                current(&backup).ok().is_none_or(|found| found == expected),
                "part {index}, offset {offset}"
            );
        }
        backup.parts[index] = intact;
    }
}

fn push(builder: &mut FileBuilder, records: &[pb::Record], checksum_error: u32) -> Result<(), String> {
    let data = Bytes::from_iter(records.iter().flat_map(pb::Record::encode_length_delimited_to_vec));
    let checksum = Some(crc32c::crc32c(&data) ^ checksum_error);
    builder
        .push(&pb::BuildRequest { build: 1, offset: 0, data, checksum })
        .map_err(|refusal| refusal.to_string())
}

#[test]
fn a_builder_takes_frames_within_limits() {
    let standby = Node::standby();
    let new_builder = || FileBuilder::new(standby.applier.state().import().unwrap().build.unwrap());
    let source = Node::with(1, 0..3);
    let send = |record: &PackedRecord| match record.packed_body() {
        Some(body) => {
            pb::Record { revision: record.main.0, packed_key_value: body.into(), ..Default::default() }
        }
        None => pb::Record {
            revision: record.main.0,
            key_value: record.body().unwrap().into(),
            ..Default::default()
        },
    };
    let records = Vec::from_iter(Backup::of(&source).unwrap().records().unwrap().iter().map(send));
    assert_eq!(records.iter().filter(|record| record.key_value.is_empty()).count(), 3);
    let mut builder = new_builder();
    push(&mut builder, &records, 0).unwrap();
    builder.spill(standby.engine.segments()).unwrap();
    let hash = |store: &crate::mvcc::Store| store.hash_kv(Revision(0)).unwrap().0.hash;
    assert_eq!(hash(builder.store()), hash(source.applier.state().store()));

    assert!(push(&mut new_builder(), &records, 1).unwrap_err().contains("damaged on its way"));
    let zeros = kvorum_storage::compression::compress(&vec![0; 3 << 20], &[]).unwrap();
    let packed = |len| pb::Record {
        packed_key_value: pack_frame(&[], len, &zeros, &[]).unwrap().into(),
        ..Default::default()
    };
    assert!(push(&mut new_builder(), &[packed(1 << 20)], 0).unwrap_err().contains("cannot be decompressed"));
    assert!(push(&mut new_builder(), &vec![packed(3 << 20); 3], 0).unwrap_err().contains("unpacks to over"));
}

#[test]
fn a_large_store_reclaims_several_segments_for_each_checkpoint() {
    let mut node = Node::with(1, 0..0);
    for number in 0..3000 {
        let key = if number % 4 == 0 { number } else { 1 };
        node.run(Command::Put(put(key, version(number, number, 600))));
    }
    node.save().unwrap();
    compact(&mut node);
    node.applier.state().store().finish_compaction();
    let (segments, expected, mut checkpoints) = (files(&node.fs, ".segment").len(), rows(&node), 0);
    while node.engine.reclaim(crate::engine::Reclaim::Sparse).unwrap() {
        node.save().unwrap();
        checkpoints += 1;
    }
    assert!(
        segments >= 40 && checkpoints < segments / 2,
        "{checkpoints} checkpoints for {segments} segments"
    );
    assert!(files(&node.fs, ".segment").len() < segments / 2 && rows(&node.after_power_loss()) == expected);
}
