//! The log against a disk that forgets: whatever was acknowledged is there, whatever is there was
//! appended in that order, and damage below a durable position is never taken for a torn tail.

mod damage;
mod index;
mod large_batches;

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::channel;
use std::time::{Duration, Instant};

use bytes::Bytes;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use super::segment::{Content, HEADER_BYTES, Header, Place};
use super::{Entry, Error, Look, OnWrite, Options, Record, Recovered, Wal};
use crate::fs::Fs;
use crate::fs_forgetful::Forgetful;

const FOLDER: &str = "/log";

fn file_name(sequence: u64) -> String {
    format!("{sequence:016x}.log")
}

fn small() -> Options {
    Options { segment_bytes: 4096, tail_bytes: 1000, ..Options::default() }
}

fn open(disk: &Forgetful) -> Result<(Wal, Recovered), Error> {
    Wal::open_on(Arc::new(disk.clone()), Path::new(FOLDER), small())
}

fn compress_all(wal: &Wal) {
    wal.start_compressing(|payload| vec![payload.clone()]);
}

fn entry(index: u64, term: u64) -> Record {
    let payload = Bytes::from(format!("entry {index} of term {term} ").repeat((index % 7) as usize));
    Record::Entry(Entry { index, term, payload })
}

/// Appends and waits until it is durable.
fn write(wal: &Wal, records: Vec<Record>) {
    wal.write(records).unwrap();
}

fn indexes(wal: &Wal) -> Vec<(u64, u64)> {
    wal.read(0..u64::MAX, usize::MAX).unwrap().iter().map(|entry| (entry.index, entry.term)).collect()
}

#[test]
fn what_was_appended_comes_back_after_a_restart() {
    let disk = Forgetful::default();
    let (wal, recovered) = open(&disk).unwrap();
    assert_eq!(recovered, Recovered::default());
    write(&wal, vec![Record::Vote("vote 1".into())]);
    for index in 0..200 {
        write(&wal, vec![entry(index, 1)]);
    }
    write(&wal, vec![Record::TruncateAfter(Some(149)), entry(150, 2), Record::Vote("vote 2".into())]);
    wal.append_lazily(Record::Committed("150".into()));
    drop(wal);

    let (wal, recovered) = open(&disk).unwrap();
    assert_eq!(recovered.vote, Some("vote 2".into()));
    assert_eq!(recovered.committed, Some("150".into()));
    assert_eq!((recovered.first, recovered.last, recovered.last_term), (Some(0), Some(150), Some(2)));
    let Record::Entry(expected) = entry(149, 1) else { unreachable!() };
    assert_eq!(wal.read(149..150, 0).unwrap(), vec![expected]);
    assert_eq!(wal.read(0..200, 200).unwrap().len(), 5, "stops at the bytes asked for");
}

#[test]
fn entries_are_readable_before_they_are_durable() {
    let (wal, _) = open(&Forgetful::default()).unwrap();
    let (sender, durable) = channel();
    wal.append(vec![entry(0, 1), entry(1, 1)], move |result| sender.send(result).unwrap());
    assert_eq!(indexes(&wal), [(0, 1), (1, 1)]);
    durable.recv().unwrap().unwrap();
}

#[test]
fn purged_segments_are_used_again_and_nothing_old_shines_through() {
    let disk = Forgetful::default();
    let (wal, _) = open(&disk).unwrap();
    for index in 0..1000 {
        write(&wal, vec![entry(index, 1)]);
        if index % 50 == 49 {
            write(&wal, vec![Record::Purged { through: index - 5, position: "p".into() }]);
        }
    }
    drop(wal);
    let names = disk.list(Path::new(FOLDER)).unwrap();
    assert!(names.len() < 8, "purged segments are still there: {names:?}");
    let (wal, recovered) = open(&disk).unwrap();
    assert_eq!(recovered.purged, Some((994, "p".into())));
    assert_eq!(indexes(&wal), [(995, 1), (996, 1), (997, 1), (998, 1), (999, 1)]);
}

/// The kernel would have to read whatever remained of the page's earlier contents.
#[test]
fn an_append_to_a_reused_file_overwrites_the_rest_of_its_page() {
    let disk = Forgetful::default();
    let spare = disk.create(&Path::new(FOLDER).join("0000000000000000.spare")).unwrap();
    spare.write_at(&vec![0xff; 30_000], 0).unwrap();
    let (wal, _) = Wal::open_on(Arc::new(disk.clone()), Path::new(FOLDER), Options::default()).unwrap();
    let file = disk.open(&Path::new(FOLDER).join(file_name(1))).unwrap();
    for index in 0..28 {
        write(&wal, vec![Record::Entry(Entry { index, term: 1, payload: vec![1; 1000].into() })]);
        let end = wal.index.lock().written.offset;
        let mut rest = vec![0; (end.next_multiple_of(4096) - end) as usize];
        file.read_at(&mut rest, end).unwrap();
        assert!(rest.iter().all(|byte| *byte == 0), "after entry {index}");
    }
    assert_eq!(file.size_bytes().unwrap(), 30_000, "the padding must not grow the file");
    assert_eq!(indexes(&open(&disk.copy_synced()).unwrap().0).len(), 28);
}

#[test]
fn more_purged_segments_are_kept_while_the_volume_has_ample_space() {
    let disk = Forgetful::default();
    let (wal, _) = open(&disk).unwrap();
    let spares_after = |indexes: std::ops::Range<u64>| {
        let through = indexes.end - 1;
        indexes.for_each(|index| write(&wal, vec![entry(index, 1)]));
        write(&wal, vec![Record::Purged { through, position: "p".into() }]);
        disk.list(Path::new(FOLDER)).unwrap().iter().filter(|name| name.ends_with(".spare")).count()
    };
    assert_eq!(spares_after(0..500), 8);
    disk.hold(200_000);
    assert_eq!(spares_after(500..560), 2);
}

#[test]
fn a_snapshot_may_jump_over_the_end_of_the_log() {
    let disk = Forgetful::default();
    let (wal, _) = open(&disk).unwrap();
    write(&wal, (0..10).map(|index| entry(index, 1)).collect());
    write(&wal, vec![Record::Purged { through: 99, position: "99".into() }]);
    assert_eq!(wal.bounds(), (None, None));
    write(&wal, vec![entry(100, 3)]);
    drop(wal);
    let (wal, _) = open(&disk).unwrap();
    assert_eq!(indexes(&wal), [(100, 3)]);
}

/// One step of a random history, as plain values.
fn random_step(coin: &mut StdRng, next: &mut u64, purged: &mut u64, term: &mut u64) -> Vec<Record> {
    match coin.random_range(0..12) {
        0 => vec![Record::Vote(format!("vote {}", coin.random::<u16>()).into())],
        1 if *next > *purged + 3 => {
            *next -= coin.random_range(1..3);
            *term += 1;
            // A follower truncates and appends at once.
            *next += 1;
            vec![Record::TruncateAfter(Some(*next - 2)), entry(*next - 1, *term)]
        }
        2 if *next > *purged + 8 => {
            *purged = coin.random_range(*purged + 1..*next - 4);
            vec![Record::Purged { through: *purged, position: purged.to_string().into() }]
        }
        3 if *next > 0 => vec![Record::Committed((*next - 1).to_string().into())],
        // More than are held back for others to ride along with.
        4 if coin.random_bool(0.2) => (0..100).map(|_| random_entry(next, *term)).collect(),
        _ => (0..coin.random_range(1..6)).map(|_| random_entry(next, *term)).collect(),
    }
}

fn random_entry(next: &mut u64, term: u64) -> Record {
    *next += 1;
    entry(*next - 1, term)
}

/// What a log holds: the oracle.
#[derive(Debug, Default, PartialEq, Eq)]
struct Replayed {
    vote: Option<Bytes>,
    committed: Option<Bytes>,
    purged: Option<u64>,
    /// Index and term of each.
    entries: Vec<(u64, u64)>,
}

impl Replayed {
    fn take(&mut self, record: &Record) {
        match record {
            Record::Vote(vote) => self.vote = Some(vote.clone()),
            Record::Committed(position) => self.committed = Some(position.clone()),
            Record::Entry(entry) => self.entries.push((entry.index, entry.term)),
            Record::TruncateAfter(last) => self.entries.retain(|(index, _)| Some(*index) <= *last),
            Record::Purged { through, .. } => {
                self.purged = Some(*through);
                self.entries.retain(|(index, _)| index > through);
            }
        }
    }
}

/// What is known of a random history while it is written.
struct History {
    records: Vec<Record>,
    /// So many of them were acknowledged.
    acknowledged: usize,
    next: u64,
    purged: u64,
    term: u64,
}

impl History {
    /// Appends steps until there are enough or power is lost; many are queued before the first is answered.
    fn go_on(&mut self, coin: &mut StdRng, wal: &Wal, disk: &Forgetful) {
        let (sender, answers) = channel();
        for _ in 0..coin.random_range(1..60) {
            let step = random_step(coin, &mut self.next, &mut self.purged, &mut self.term);
            self.records.extend(step.iter().cloned());
            if coin.random_bool(0.5) {
                let (sender, upto) = (sender.clone(), self.records.len());
                // The receiver waits for every answer.
                let done = move |result: io::Result<()>| sender.send(result.map(|()| upto)).unwrap();
                if coin.random() {
                    wal.append_here(step, done)
                } else {
                    wal.append(step, done)
                }
                if coin.random_bool(0.6) {
                    self.hear(answers.recv().unwrap(), disk);
                }
            } else {
                step.into_iter().for_each(|record| wal.append_lazily(record));
            }
            if disk.has_lost_power() {
                break;
            }
        }
        drop(sender);
        // Those whom power has overtaken are answered, too.
        while let Ok(answer) = answers.recv() {
            self.hear(answer, disk);
        }
    }

    fn hear(&mut self, answer: io::Result<usize>, disk: &Forgetful) {
        match answer {
            Ok(upto) => self.acknowledged = upto,
            Err(error) => assert!(disk.has_lost_power(), "refused before power was lost: {error}"),
        }
    }

    /// The log that came back must be what some prefix of the history made, not shorter than what was
    /// acknowledged; the history goes on from there.
    fn judge(&mut self, wal: &Wal, recovered: Recovered) -> Result<(), String> {
        for read in wal.read(0..u64::MAX, usize::MAX).unwrap() {
            assert_eq!(entry(read.index, read.term), Record::Entry(read));
        }
        let found = Replayed {
            vote: recovered.vote,
            committed: recovered.committed,
            purged: recovered.purged.map(|(through, _)| through),
            entries: indexes(wal),
        };
        let (mut log, mut prefix) = (Replayed::default(), None);
        for (record, length) in self.records.iter().zip(1..) {
            log.take(record);
            if length >= self.acknowledged && log == found {
                prefix = Some(length);
            }
        }
        let Some(prefix) = prefix else {
            return Err(format!(
                "{found:?} is no prefix of the history that holds the {} of {} records that were acknowledged",
                self.acknowledged,
                self.records.len()
            ));
        };
        self.records.truncate(prefix);
        self.acknowledged = prefix;
        self.purged = found.purged.unwrap_or(0);
        self.next = found.entries.last().map_or(self.purged + 1, |(index, _)| index + 1);
        self.term += 1;
        Ok(())
    }
}

#[test]
fn after_power_is_lost_the_log_is_a_prefix_that_holds_all_that_was_acknowledged() {
    for seed in 0..200 {
        let mut coin = StdRng::seed_from_u64(seed);
        let mut disk = Forgetful::default();
        let records = vec![entry(0, 1)];
        let mut history = History { records, acknowledged: 1, next: 1, purged: 0, term: 1 };
        write(&open(&disk).unwrap().0, history.records.clone());
        for crash in 0..6 {
            if coin.random_bool(0.8) {
                disk.lose_power_after(coin.random_range(0..100));
            }
            // Power may go while the log is opened, as at any other time.
            let after = match open(&disk) {
                Ok((wal, _)) => {
                    if (seed + crash) % 3 < 2 {
                        compress_all(&wal);
                    }
                    history.go_on(&mut coin, &wal, &disk);
                    // What nobody waits for has perhaps been written, but not synced.
                    if coin.random() {
                        drop(wal);
                        disk.crash(&mut coin)
                    } else {
                        disk.crash(&mut coin)
                    }
                }
                Err(error) => {
                    assert!(disk.has_lost_power(), "seed {seed}, crash {crash}: {error}");
                    disk.crash(&mut coin)
                }
            };
            disk = after;
            let (wal, recovered) =
                open(&disk).unwrap_or_else(|error| panic!("seed {seed}, crash {crash}: {error}"));
            let judged = history.judge(&wal, recovered);
            judged.unwrap_or_else(|wrong| panic!("seed {seed}, crash {crash}: {wrong}"));
        }
    }
}

#[test]
fn damage_below_a_durable_position_is_corruption_with_file_and_offset() {
    let disk = Forgetful::default();
    let (wal, _) = open(&disk).unwrap();
    for index in 0..20 {
        write(&wal, vec![entry(index, 1)]);
    }
    // A crash, so that the last segment is not sealed.
    let disk = disk.crash(&mut StdRng::seed_from_u64(1));
    let path = Path::new(FOLDER).join(file_name(1));
    disk.flip(&path, 300);
    let error = open(&disk).err().expect("a damaged log does not open").to_string();
    assert!(error.contains("0000000000000001.log") && error.contains("corrupt at offset"), "{error}");
}

/// First and last entry of each piece.
fn pieces(disk: &Forgetful) -> Vec<(Option<u64>, Option<u64>)> {
    let pieces = Look::pieces(disk, Path::new(FOLDER)).unwrap();
    let ends = pieces.iter().map(|piece| {
        let indexes = piece.read(0..u64::MAX, usize::MAX).unwrap().into_iter().map(|entry| entry.index);
        let (first, last) = (piece.recovered.first, piece.recovered.last);
        assert!(indexes.eq(first.into_iter().flat_map(|first| first..=last.unwrap())));
        assert_eq!(piece.recovered.vote, Some("newest vote".into()));
        (first, last)
    });
    ends.collect()
}

/// Flips a bit of the entry with this index and term, in the segment that holds it.
fn damage(disk: &Forgetful, index: u64, term: u64) {
    let text = format!("entry {index} of term {term} ");
    let found = disk.list(Path::new(FOLDER)).unwrap().into_iter().find_map(|name| {
        let path = Path::new(FOLDER).join(name);
        let file = disk.open(&path).unwrap();
        let mut bytes = vec![0; file.size_bytes().unwrap() as usize];
        file.read_at(&mut bytes, 0).unwrap();
        let at = bytes.windows(text.len()).position(|window| window == text.as_bytes())?;
        Some((path, at))
    });
    let (path, at) = found.unwrap();
    disk.flip(&path, at);
}

#[test]
fn of_a_damaged_log_each_piece_without_a_gap_can_be_read_purged_entries_included() {
    let disk = Forgetful::default();
    let (wal, _) = open(&disk).unwrap();
    (0..200).for_each(|index| write(&wal, vec![entry(index, 1)]));
    write(&wal, vec![Record::Purged { through: 9, position: "p".into() }]);
    // A snapshot jumps over the end, and a later leader voids what came behind entry 320.
    write(&wal, vec![Record::Purged { through: 299, position: "p".into() }]);
    (300..330).for_each(|index| write(&wal, vec![entry(index, 1)]));
    write(&wal, vec![Record::Vote("newest vote".into())]);
    drop(wal);
    let whole = pieces(&disk);
    assert_eq!(whole[whole.len() - 2..], [(Some(300), Some(329)), (None, None)]);
    let (wal, _) = open(&disk).unwrap();
    (330..400).for_each(|index| write(&wal, vec![entry(index, 1)]));
    write(&wal, vec![Record::TruncateAfter(Some(389)), entry(390, 2)]);
    drop(wal);
    // One in the middle of a segment, and one at the end of what a truncation reaches back to.
    damage(&disk, 310, 1);
    damage(&disk, 395, 1);
    let left = pieces(&disk);
    let last = [(Some(300), Some(309)), (Some(311), Some(389)), (Some(390), Some(390)), (None, None)];
    assert_eq!(left[left.len() - 4..], last);
}

#[test]
fn what_was_cut_off_in_a_hole_is_known_by_what_was_written_after_it() {
    let disk = Forgetful::default();
    let (wal, _) = open(&disk).unwrap();
    (0..20).for_each(|index| write(&wal, vec![entry(index, 1)]));
    write(&wal, vec![entry(20, 1), Record::TruncateAfter(Some(9))]);
    write(&wal, vec![entry(10, 2), Record::Vote("newest vote".into())]);
    drop(wal);
    damage(&disk, 20, 1);
    assert_eq!(pieces(&disk), [(Some(0), Some(9)), (Some(10), Some(10)), (None, None)]);
}

/// Power is lost after each operation on the disk in turn.
#[test]
fn a_log_takes_the_place_of_another_as_a_whole_or_not_at_all() {
    let old = || {
        let disk = Forgetful::default();
        let (wal, _) = open(&disk).unwrap();
        write(&wal, (0..5).map(|index| entry(index, 1)).collect());
        disk
    };
    let new = || (0..3).map(|index| Ok(vec![entry(index, 2)]));
    let mut replaced = [0, 0];
    for operations in 0.. {
        let disk = old();
        disk.lose_power_after(operations);
        let done = Wal::replace(Arc::new(disk.clone()), Path::new(FOLDER), new()).is_ok();
        let opened = done && open(&disk).is_ok();
        for seed in 0..10 {
            let after = disk.crash(&mut StdRng::seed_from_u64(seed));
            let is_new = indexes(&open(&after).unwrap().0) == [(0, 2), (1, 2), (2, 2)];
            assert!(
                is_new || (!done && indexes(&open(&after).unwrap().0).len() == 5),
                "{operations}, {seed}"
            );
            replaced[usize::from(is_new)] += 1;
            // What comes next counts, whatever was cleared up.
            let (wal, _) = open(&after).unwrap();
            let next = wal.bounds().1.unwrap() + 1;
            write(&wal, vec![entry(next, 3)]);
            drop(wal);
            let again = after.crash(&mut StdRng::seed_from_u64(seed));
            assert_eq!(open(&again).unwrap().0.bounds().1, Some(next));
        }
        if opened && !disk.has_lost_power() {
            break;
        }
    }
    assert!(replaced[0] > 0 && replaced[1] > 0, "{replaced:?}");
}

#[test]
fn damage_in_an_earlier_segment_is_corruption() {
    let disk = Forgetful::default();
    let (wal, _) = open(&disk).unwrap();
    write(&wal, (0..20).map(|index| entry(index, 1)).collect());
    drop(wal);
    drop(open(&disk).unwrap());
    disk.flip(&Path::new(FOLDER).join(file_name(1)), 200);
    assert!(matches!(open(&disk), Err(Error::Corrupt { .. })));
}

#[test]
fn a_missing_segment_is_corruption() {
    let disk = Forgetful::default();
    let (wal, _) = open(&disk).unwrap();
    for index in 0..200 {
        write(&wal, vec![entry(index, 1)]);
    }
    drop(wal);
    disk.remove(&Path::new(FOLDER).join(file_name(2))).unwrap();
    let error = open(&disk).err().expect("a log with a hole does not open").to_string();
    assert!(error.contains("is missing"), "{error}");
}

#[test]
fn after_a_failed_sync_nothing_is_acknowledged_any_more() {
    let disk = Forgetful::default();
    let (wal, _) = open(&disk).unwrap();
    write(&wal, vec![entry(0, 1)]);
    disk.fail_a_sync_after(0);
    for index in 1..4 {
        let (sender, done) = channel();
        wal.append(vec![entry(index, 1)], move |result| sender.send(result).unwrap());
        assert!(done.recv().unwrap().is_err(), "entry {index} is acknowledged");
    }
}

/// It is read from the kernel's memory, and the disk does not have it.
#[test]
fn what_a_failed_sync_has_left_is_durable_when_a_restart_counts_on_it() {
    let disk = Forgetful::default();
    let (wal, _) = open(&disk).unwrap();
    write(&wal, vec![entry(0, 1)]);
    disk.fail_a_sync_after(0);
    let long = Record::Entry(Entry { index: 1, term: 1, payload: vec![7; 2000].into() });
    wal.write(vec![long]).unwrap_err();
    drop(wal);
    assert_eq!(indexes(&open(&disk).unwrap().0), [(0, 1), (1, 1)]);
    for seed in 0..20 {
        let after = disk.crash(&mut StdRng::seed_from_u64(seed));
        assert_eq!(indexes(&open(&after).unwrap().0), [(0, 1), (1, 1)], "{seed}");
    }
}

#[test]
fn a_damaged_header_is_corruption_and_so_is_one_of_another_segment() {
    let begun = || {
        let disk = Forgetful::default();
        write(&open(&disk).unwrap().0, vec![entry(0, 1)]);
        disk
    };
    let first = Path::new(FOLDER).join(file_name(1));
    let disk = begun();
    disk.flip(&first, 20);
    assert!(matches!(open(&disk), Err(Error::Corrupt { offset: 0, .. })));
    let disk = begun();
    disk.rename(&first, &Path::new(FOLDER).join(file_name(2))).unwrap();
    assert!(matches!(open(&disk), Err(Error::Corrupt { offset: 0, .. })));
}

#[test]
fn entries_that_do_not_begin_behind_the_purge_point_are_corruption() {
    let disk = Forgetful::default();
    let (wal, _) = open(&disk).unwrap();
    for index in 0..100 {
        write(&wal, vec![entry(index, 1)]);
    }
    drop(wal);
    disk.remove(&Path::new(FOLDER).join(file_name(1))).unwrap();
    let error = open(&disk).err().expect("a log without its beginning does not open").to_string();
    assert!(error.contains("expected 0"), "{error}");
}

#[test]
fn what_a_crash_left_without_a_name_is_removed() {
    let disk = Forgetful::default();
    let left = Path::new(FOLDER).join("0000000000000009.new");
    disk.create(&left).unwrap();
    drop(open(&disk).unwrap());
    assert!(disk.open(&left).is_err());
}

#[test]
fn all_may_be_voided() {
    let disk = Forgetful::default();
    let (wal, _) = open(&disk).unwrap();
    write(&wal, vec![entry(0, 1), entry(1, 1), Record::TruncateAfter(None), entry(0, 2)]);
    assert_eq!(indexes(&wal), [(0, 2)]);
    drop(wal);
    assert_eq!(indexes(&open(&disk).unwrap().0), [(0, 2)]);
}

#[test]
fn the_newest_of_each_kind_outlives_the_segment_it_was_written_to() {
    let disk = Forgetful::default();
    let (wal, _) = open(&disk).unwrap();
    let purged = |through, position: &'static str| Record::Purged { through, position: position.into() };
    let newest = [Record::Vote("v".into()), Record::Committed("c".into()), purged(59, "p")];
    // Together more than fits a segment, so that the next one begins another.
    write(&wal, (0..60).map(|index| entry(index, 1)).chain(newest).collect());
    // It comes too late to change anything, but lets the first go.
    write(&wal, vec![purged(5, "late")]);
    write(&wal, vec![entry(60, 1)]);
    assert_eq!(segments(&disk), [file_name(2)]);
    drop(wal);
    let (wal, recovered) = open(&disk).unwrap();
    assert_eq!((recovered.vote, recovered.committed), (Some("v".into()), Some("c".into())));
    assert_eq!(recovered.purged, Some((59, "p".into())));
    // The same for what an earlier run has written.
    write(&wal, vec![purged(60, "q")]);
    write(&wal, vec![entry(61, 1)]);
    assert_eq!(segments(&disk), [file_name(3)]);
    drop(wal);
    let recovered = open(&disk).unwrap().1;
    assert_eq!((recovered.vote, recovered.committed), (Some("v".into()), Some("c".into())));
    assert_eq!(recovered.purged, Some((60, "q".into())));
}

/// Where the batches of the first segment begin, and how far each says that the log was durable.
fn batches(disk: &Forgetful) -> Vec<(u64, Place)> {
    let file = disk.open(&Path::new(FOLDER).join(file_name(1))).unwrap();
    let mut bytes = vec![0; file.size_bytes().unwrap() as usize];
    file.read_at(&mut bytes, 0).unwrap();
    let header = Header::decode(&bytes).unwrap();
    let (mut offset, mut found) = (HEADER_BYTES, Vec::new());
    while let Some((content, taken)) = header.decode_record(&bytes[offset as usize..], offset) {
        if let Content::Batch { durable } = content {
            found.push((offset, durable));
        }
        offset += taken as u64;
    }
    found
}

#[test]
fn a_batch_says_what_was_durable_before_it_and_no_more() {
    let disk = Forgetful::default();
    let (wal, _) = open(&disk).unwrap();
    write(&wal, vec![entry(0, 1)]);
    wal.append_lazily(Record::Committed("0".into()));
    // It is written soon, but not synced.
    let begun = Instant::now();
    while batches(&disk).len() < 3 {
        assert!(begun.elapsed() < Duration::from_secs(60), "a record that nobody waits for is never written");
        std::thread::yield_now();
    }
    write(&wal, vec![entry(1, 1)]);
    write(&wal, vec![entry(2, 1)]);
    let found = batches(&disk);
    let place = |at: usize| Place { sequence: 1, offset: found[at].0 };
    let durable: Vec<Place> = found[1..].iter().map(|(_, durable)| *durable).collect();
    assert_eq!(durable, [place(1), place(2), place(2), place(4)]);
}

#[test]
fn a_damaged_batch_before_a_whole_one_is_torn_as_long_as_nobody_says_that_it_was_durable() {
    let header = Header { sequence: 1, salt: 9 };
    let log = |says: fn(u64, u64) -> u64| {
        let mut bytes = header.encode().to_vec();
        header.push_batch(&mut bytes, 0, Place::default());
        header.push_record(&mut bytes, 0, &entry(0, 1));
        let torn = bytes.len() as u64;
        header.push_batch(&mut bytes, 0, Place { sequence: 1, offset: torn });
        header.push_record(&mut bytes, 0, &entry(1, 1));
        let whole = bytes.len() as u64;
        header.push_batch(&mut bytes, 0, Place { sequence: 1, offset: says(torn, whole) });
        header.push_record(&mut bytes, 0, &entry(2, 1));
        bytes[torn as usize + 20] ^= 1;
        disk_with(&bytes)
    };
    let (wal, _) = open(&log(|torn, _| torn)).unwrap();
    assert_eq!(indexes(&wal), [(0, 1)]);
    assert!(matches!(open(&log(|_, whole| whole)), Err(Error::Corrupt { .. })));
}

fn disk_with(first_segment: &[u8]) -> Forgetful {
    let disk = Forgetful::default();
    let file = disk.create(&Path::new(FOLDER).join(file_name(1))).unwrap();
    file.write_at(first_segment, 0).unwrap();
    disk
}

/// Names of the segments on the disk.
fn segments(disk: &Forgetful) -> Vec<String> {
    let mut names = disk.list(Path::new(FOLDER)).unwrap();
    names.retain(|name| name.ends_with(".log"));
    names.sort();
    names
}

#[test]
fn a_segment_has_blocks_for_as_much_again_as_was_written_but_no_more_than_four_mebibytes() {
    let disk = Forgetful::default();
    let (wal, _) = Wal::open_on(Arc::new(disk.clone()), Path::new(FOLDER), Options::default()).unwrap();
    let kibibytes = || {
        let [segment] = &segments(&disk)[..] else { panic!("it is one segment") };
        disk.open(&Path::new(FOLDER).join(segment)).unwrap().size_bytes().unwrap() >> 10
    };
    assert_eq!(kibibytes(), 64);
    for (indexes, blocks) in [(0..1, 64), (1..2, 128), (2..4, 256), (4..100, 8_192), (100..170, 12_288)] {
        indexes.clone().for_each(|index| write(&wal, vec![sized_entry(index, 50)]));
        assert_eq!(kibibytes(), blocks, "after entries {indexes:?}");
    }
}

fn sized_entry(index: u64, kibibytes: usize) -> Record {
    Record::Entry(Entry { index, term: 1, payload: vec![index as u8 + 1; kibibytes << 10].into() })
}

#[test]
fn a_segment_goes_with_its_last_entry_and_one_without_entries_with_them() {
    let disk = Forgetful::default();
    let (wal, _) = open(&disk).unwrap();
    let mut index = 0;
    while segments(&disk).len() < 2 {
        write(&wal, vec![entry(index, 1)]);
        index += 1;
    }
    // The last one opened the second segment, which then fills up with votes, and a third.
    let last_of_first = index - 2;
    while segments(&disk).len() < 4 {
        write(&wal, vec![Record::Vote("v".repeat(500).into())]);
    }
    let purge = |through| write(&wal, vec![Record::Purged { through, position: "p".into() }]);
    purge(last_of_first - 1);
    write(&wal, vec![]);
    assert_eq!(segments(&disk).len(), 4);
    purge(last_of_first);
    // It goes after the answer, before the next write.
    write(&wal, vec![]);
    assert_eq!(segments(&disk), [2, 3, 4].map(file_name));
    purge(last_of_first + 1);
    write(&wal, vec![]);
    assert_eq!(segments(&disk), [file_name(4)]);
}

#[test]
fn damage_that_comes_after_the_start_is_told_by_the_read_that_meets_it() {
    let disk = Forgetful::default();
    let (wal, _) = open(&disk).unwrap();
    write(&wal, (0..100).map(|index| entry(index, 1)).collect());
    drop(wal);
    let (wal, _) = open(&disk).unwrap();
    // Early entries are read from the disk, for memory holds only the newest.
    disk.flip(&Path::new(FOLDER).join(file_name(1)), 170);
    let error = wal.read(0..5, usize::MAX).expect_err("the damage is met").to_string();
    assert!(error.contains("unreadable in segment 1"), "{error}");
    assert_eq!(wal.read(90..92, usize::MAX).unwrap().len(), 2);
}

/// A segment made by hand.
fn segment_of(records: &[Record]) -> Forgetful {
    let header = Header { sequence: 1, salt: 9 };
    let mut bytes = header.encode().to_vec();
    header.push_batch(&mut bytes, 0, Place::default());
    records.iter().for_each(|record| header.push_record(&mut bytes, 0, record));
    header.push_end(&mut bytes, 0);
    disk_with(&bytes)
}

#[test]
fn entries_follow_each_other_and_come_behind_the_purge_point() {
    let error = open(&segment_of(&[entry(0, 1), entry(2, 1)])).err().expect("there is a gap").to_string();
    assert!(error.contains("entry 2 follows entry 0"), "{error}");
    let mut records = vec![Record::Purged { through: 3, position: "3".into() }];
    records.extend((0..6).map(|index| entry(index, 1)));
    assert_eq!(indexes(&open(&segment_of(&records)).unwrap().0), [(4, 1), (5, 1)]);
}

#[test]
fn a_record_passes_only_whole_in_its_place_and_under_its_salt() {
    let header = Header { sequence: 3, salt: 7 };
    let Record::Entry(one) = entry(5, 2) else { unreachable!() };
    let record = Record::Entry(one);
    let mut bytes = Vec::new();
    header.push_record(&mut bytes, 64, &record);
    let whole = Some((Content::Record(record), bytes.len()));
    assert_eq!(header.decode_record(&bytes, 64), whole);
    assert_eq!(header.decode_record(&bytes, 72), None);
    assert_eq!(Header { salt: 8, ..header }.decode_record(&bytes, 64), None);
    assert_eq!(header.decode_record(&bytes[..bytes.len() - 8], 64), None);
    for bit in 0..bytes.len() * 8 {
        let mut damaged = bytes.clone();
        damaged[bit / 8] ^= 1 << (bit % 8);
        // What fills up between head, payload and the next record is no part of it.
        let passes = header.decode_record(&damaged, 64);
        assert!(passes.is_none() || passes == whole, "bit {bit} may be damaged: {passes:?}");
    }
}

#[test]
fn impossible_numbers_with_valid_checksums_do_not_panic() {
    let disk_with = |durable: u64, record: Record| {
        let (disk, header) = (Forgetful::default(), Header { sequence: 1, salt: 7 });
        let mut bytes = header.encode().to_vec();
        header.push_batch(&mut bytes, 0, Place { sequence: 1, offset: durable });
        header.push_record(&mut bytes, 0, &record);
        disk.create(&Path::new(FOLDER).join(file_name(1))).unwrap().write_at(&bytes, 0).unwrap();
        disk
    };
    let purged = Record::Purged { through: u64::MAX, position: Bytes::new() };
    for record in [entry(u64::MAX, 1), Record::TruncateAfter(Some(u64::MAX)), purged] {
        let disk = disk_with(0, record);
        assert!(matches!(open(&disk), Err(Error::Corrupt { .. })));
        assert_eq!(Look::pieces(&disk, Path::new(FOLDER)).unwrap()[0].recovered.last, None);
    }
    assert_eq!(open(&disk_with(u64::MAX, entry(0, 1))).unwrap().1.last, Some(0));
}

/// Writes 20 entries of 1000 compressible bytes, one in each batch, and returns them with the bytes written.
fn write_compressible(disk: &Forgetful, compresses: bool) -> (Vec<Entry>, u64) {
    let written = Arc::new(AtomicU64::new(0));
    let counter = Arc::clone(&written);
    let on_write: OnWrite = Arc::new(move |bytes, _| _ = counter.fetch_add(bytes, Ordering::Relaxed));
    let options = Options { on_write: Some(on_write), ..small() };
    let (wal, _) = Wal::open_on(Arc::new(disk.clone()), Path::new(FOLDER), options).unwrap();
    if compresses {
        compress_all(&wal);
    }
    let entries: Vec<_> =
        (0..20).map(|index| Entry { index, term: 1, payload: vec![7; 1000].into() }).collect();
    entries.iter().for_each(|entry| write(&wal, vec![Record::Entry(entry.clone())]));
    assert_eq!(wal.read(0..u64::MAX, usize::MAX).unwrap(), entries);
    (entries, written.load(Ordering::Relaxed))
}

#[test]
fn compression_shrinks_the_writes_but_a_segment_holds_as_many_entries() {
    let (plain, compressed) = (Forgetful::default(), Forgetful::default());
    assert!(write_compressible(&plain, false).1 > 20_000);
    let (entries, written) = write_compressible(&compressed, true);
    assert!(written < 2500, "{written}");
    assert_eq!(segments(&compressed).len(), segments(&plain).len());
    assert_eq!(open(&compressed).unwrap().0.read(0..u64::MAX, usize::MAX).unwrap(), entries);
}

#[test]
fn a_flipped_bit_never_changes_a_compressed_entry() {
    let disk = Forgetful::default();
    let (entries, _) = write_compressible(&disk, true);
    let path = Path::new(FOLDER).join(file_name(1));
    let is_detected = |offset: &usize| {
        disk.flip(&path, *offset);
        let look = Look::on(&disk, Path::new(FOLDER)).unwrap();
        let read = look.read(0..u64::MAX, usize::MAX).unwrap();
        disk.flip(&path, *offset);
        assert!(entries.starts_with(&read) && (look.damage.is_some() || read == entries), "byte {offset}");
        look.damage.is_some()
    };
    // The other bytes are padding.
    assert!((HEADER_BYTES as usize..460).filter(is_detected).count() > 250);
}

#[test]
fn a_write_to_a_full_volume_waits_and_is_acknowledged_only_when_it_is_durable() {
    for free_bytes in (0..12_000).step_by(1500) {
        let disk = Forgetful::default();
        disk.hold(1 << 20);
        let options = Options { waits_for_space: true, ..small() };
        let (wal, _, mut batcher) =
            Wal::open_without_thread(Arc::new(disk.clone()), Path::new(FOLDER), options, || {}).unwrap();
        let (sender, acknowledged) = channel();
        disk.fill(free_bytes);
        for index in 0..200 {
            let sender = sender.clone();
            wal.append(vec![entry(index, 1)], move |result| {
                sender.send(result.map(|()| index).unwrap()).unwrap()
            });
            batcher.collect();
            batcher.write_batch();
        }
        assert!(wal.is_waiting_for_space());
        let durable: Vec<u64> = acknowledged.try_iter().collect();
        let crashed = disk.copy_synced();
        crashed.unfill();
        assert!(open(&crashed).unwrap().1.last >= durable.last().copied());

        disk.unfill();
        while batcher.collect().is_some() {
            batcher.write_batch();
        }
        assert!(durable.into_iter().chain(acknowledged.try_iter()).eq(0..200));
        assert_eq!(
            indexes(&open(&disk.copy_synced()).unwrap().0),
            (0..200).map(|index| (index, 1)).collect::<Vec<_>>()
        );
    }
}
