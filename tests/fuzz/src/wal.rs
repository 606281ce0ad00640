//! Kvorum's WAL. Inspection and startup must agree, and every entry that they or salvage report must be readable.

use std::io;
use std::path::Path;
use std::sync::Arc;

use kvorum_storage::fs::Fs;
use kvorum_storage::fs_forgetful::Forgetful;
use kvorum_storage::wal::{Entry, Look, Options, Record, Wal};

use crate::{DIRECTORY, empty_fs, length_at, patch};

const MAGIC: &[u8] = b"KVWAL";
const HEADER_BYTES: usize = 64;
const RECORD_HEADER_BYTES: usize = 16;

/// The input is a series of segments, each starting with the magic.
pub fn run(input: &[u8]) -> bool {
    let (fs, directory) = (store(input).expect("writing to memory succeeds"), Path::new(DIRECTORY));
    let entries = |look: &Look| look.read(0..u64::MAX, usize::MAX).expect("indexed entries are readable");
    for piece in Look::pieces(&*fs, directory).unwrap_or_default() {
        assert_eq!(entries(&piece).is_empty(), piece.terms().is_empty());
    }
    let Ok(before) = Look::on(&*fs, directory) else { return false };
    let expected = entries(&before);
    let opened = Wal::open_on(fs.clone(), directory, options()).map(|(_, recovered)| recovered);
    assert_eq!(opened.ok().as_ref(), before.damage.is_none().then_some(&before.recovered));
    let after = Look::on(&*fs, directory).expect("the log is still readable");
    assert_eq!((entries(&after), after.damage.is_some()), (expected, before.damage.is_some()));
    before.damage.is_none() && before.recovered.last.is_some()
}

pub fn seeds() -> Vec<Vec<u8>> {
    let entry = |index, term| Record::Entry(Entry { index, term, payload: "payload".into() });
    let runs = [
        [Record::Vote("vote".into()), entry(0, 1), entry(1, 1), Record::Committed("0".into())],
        [
            Record::TruncateAfter(Some(0)),
            entry(1, 2),
            Record::Purged { through: 0, position: "0".into() },
            entry(2, 2),
        ],
    ];
    let fs = Arc::new(Forgetful::default());
    let append = |records: &[Record]| -> io::Result<Vec<u8>> {
        let (wal, _) = Wal::open_on(fs.clone(), DIRECTORY.as_ref(), options())?;
        records.chunks(2).try_for_each(|batch| wal.write(batch.to_vec()))?;
        drop(wal);
        concatenate(&fs)
    };
    runs.iter().map(|records| append(records).expect("writing to memory succeeds")).collect()
}

fn options() -> Options {
    Options { segment_bytes: 4096, ..Options::default() }
}

/// Returns all segments without their preallocated zeros.
fn concatenate(fs: &Forgetful) -> io::Result<Vec<u8>> {
    let (mut names, mut all) = (fs.list(DIRECTORY.as_ref())?, Vec::new());
    names.sort();
    for name in names.iter().filter(|name| name.ends_with(".log")) {
        let mut bytes = [0; 4096];
        fs.open(&Path::new(DIRECTORY).join(name))?.read_at(&mut bytes, 0)?;
        let used = bytes.iter().rposition(|byte| *byte != 0).unwrap_or_default();
        all.extend(&bytes[..used.next_multiple_of(8) + RECORD_HEADER_BYTES]);
    }
    Ok(all)
}

fn store(mut input: &[u8]) -> io::Result<Arc<Forgetful>> {
    let fs = empty_fs()?;
    while let Some(sequence) = length_at(input, 8) {
        let end = (1..input.len()).find(|at| input[*at..].starts_with(MAGIC)).unwrap_or(input.len());
        let mut segment = input[..end].to_vec();
        repair(&mut segment);
        fs.create(format!("{DIRECTORY}/{sequence:016x}.log").as_ref())?.write_at(&segment, 0)?;
        input = &input[end..];
    }
    Ok(fs)
}

/// Repairs all checksums. A record's first padding byte is added to its checksum, so that the fuzzer can damage it.
fn repair(segment: &mut [u8]) -> Option<()> {
    let checksum = crc32c::crc32c(segment.get(..24)?);
    patch(segment, 24, &checksum.to_le_bytes())?;
    let mut start = HEADER_BYTES;
    loop {
        let end = start + RECORD_HEADER_BYTES + length_at(segment, start)?;
        let (header, payload) = segment.get(start..end)?.split_at(RECORD_HEADER_BYTES);
        let (salt, length_and_kind) = (&segment[16..24], &header[..5]);
        let covered = [salt, &(start as u64).to_le_bytes(), length_and_kind, payload].concat();
        let checksum = crc32c::crc32c(&covered).wrapping_add(header[5].into());
        patch(segment, start + 8, &checksum.to_le_bytes())?;
        start = end.next_multiple_of(8);
    }
}
