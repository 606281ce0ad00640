//! Databases that are hard to obtain from a running etcd. `tests/it/snapshot` uses the real programs.

use std::sync::Mutex;

use kvorum_core::types::{LogIndex, Revision, Term};
use kvorum_proto::mvccpb::KeyValue;
use kvorum_state::apply::Applier;
use prost::Message;

use super::*;
use crate::bbolt::{Layout, Writer};
use crate::schema::{LeaseRow, bucket, encode_revision, setting};

type Row = (&'static str, Vec<u8>, Vec<u8>);

fn put(key: &'static str, mod_revision: i64, create_revision: i64, version: i64) -> Row {
    let pair =
        KeyValue { key: key.into(), value: "v".into(), create_revision, mod_revision, version, lease: 7 };
    (bucket::KEY, encode_revision(Revision(mod_revision), 0, false), pair.encode_to_vec())
}

fn delete(key: &'static str, revision: i64) -> Row {
    let pair = KeyValue { key: key.into(), ..KeyValue::default() };
    (bucket::KEY, encode_revision(Revision(revision), 0, true), pair.encode_to_vec())
}

fn compaction(key: &[u8], revision: i64) -> Row {
    (bucket::META, key.to_vec(), encode_revision(Revision(revision), 0, false))
}

fn lease(id: i64) -> Row {
    (bucket::LEASE, id.to_be_bytes().to_vec(), LeaseRow { id, ttl: 60, remaining_ttl: 0 }.encode_to_vec())
}

fn history() -> Vec<Row> {
    vec![put("a", 2, 2, 1), put("b", 3, 3, 1), put("a", 4, 2, 2), delete("b", 5), put("a", 6, 2, 3)]
}

fn database(rows: &[Row]) -> Vec<u8> {
    let contents = |writer: &mut Writer<'_>| {
        for name in ["key", "lease", "alarm", "auth", "authRoles", "authUsers", "members", "meta"] {
            rows.iter().filter(|row| row.0 == name).try_for_each(|(_, key, value)| writer.put(key, value))?;
            writer.finish_bucket(name)?;
        }
        Ok(())
    };
    let mut file = Vec::new();
    Layout::measure(&contents).unwrap().write(&mut file, &contents).unwrap();
    file
}

fn import(file: &[u8], bump: u64) -> Result<Snapshot, Error> {
    load(&file, bump, &|_, _| {})
}

/// Restores the snapshot into a state machine, as a starting member does.
fn start(snapshot: Snapshot) -> Applier {
    let (mut checkpoint, mut applier) = (Vec::new(), Applier::new());
    snapshot.image.into_checkpoint(LogIndex(2), Term(1), Vec::new()).write_to(&mut checkpoint).unwrap();
    applier.restore(&mut checkpoint.as_slice()).unwrap();
    applier
}

fn export(snapshot: Snapshot) -> Vec<u8> {
    export_from(&start(snapshot))
}

fn export_from(applier: &Applier) -> Vec<u8> {
    let mut file = Vec::new();
    Export::new(&applier.checkpoint()).unwrap().write_to(&mut file).unwrap();
    file
}

fn summary(snapshot: &Snapshot) -> (HashKv, u64, u64) {
    let store = snapshot.image.store();
    (store.hash_kv(Revision(0)).unwrap().0, store.key_count(), store.size_in_use_in_bytes())
}

#[test]
fn a_compaction_is_finished_wherever_it_was_interrupted() {
    let finished = database(&[put("a", 6, 2, 3), compaction(setting::FINISHED_COMPACTION, 6)]);
    let expected = summary(&import(&finished, 0).unwrap());
    let meta = [compaction(setting::FINISHED_COMPACTION, 2), compaction(setting::SCHEDULED_COMPACTION, 6)];
    for deleted in 0..5 {
        let snapshot = import(&database(&[&history()[deleted..], &meta].concat()), 0).unwrap();
        assert_eq!(summary(&snapshot), expected, "{deleted} rows deleted");
    }
}

#[test]
fn the_revision_survives_the_compaction_of_every_record() {
    let file = database(&[compaction(setting::SCHEDULED_COMPACTION, 50)]);
    assert_eq!(import(&file, 0).unwrap().image.store().revision(), Revision(50));
    assert_eq!(import(&file, 10).unwrap().image.store().revision(), Revision(60));
}

#[test]
fn repeated_bumps_survive_a_round_trip() {
    let mut file = database(&[history(), vec![lease(1), lease(-1)]].concat());
    for revision in [106, 206, 306].map(Revision) {
        let bumped = import(&file, 100).unwrap();
        let expected @ (hash, keys, _) = summary(&bumped);
        assert_eq!((hash.hash_revision, hash.compact_revision, keys), (revision, revision, 1));
        file = export(bumped);
        assert_eq!(summary(&import(&file, 0).unwrap()), expected);
    }
    assert!(matches!(import(&file, i64::MAX as u64), Err(Error::BumpTooLarge { .. })));
}

#[test]
fn the_fingerprint_covers_only_restored_state() {
    let fingerprint =
        |extra: &[Row]| import(&database(&[&history(), extra].concat()), 0).unwrap().fingerprint;
    assert_eq!(
        fingerprint(&[(bucket::META, setting::CONSISTENT_INDEX.into(), vec![1; 8])]),
        fingerprint(&[])
    );
    for row in [
        delete("a", 7),
        lease(7),
        compaction(setting::SCHEDULED_COMPACTION, 2),
        (bucket::AUTH, setting::AUTH_ENABLED.into(), vec![1]),
        (bucket::ALARM, vec![8, 1, 16, 1], Vec::new()),
    ] {
        assert_ne!(fingerprint(std::slice::from_ref(&row)), fingerprint(&[]), "{row:?}");
    }
}

#[test]
fn invalid_contents_are_rejected() {
    for (row, expected) in [
        (put("a", 7, 2, 9), "revision 7.0 does not continue"),
        (delete("a", 6), "out of order"),
        ((bucket::KEY, encode_revision(Revision(7), 0, false), Vec::new()), "has no key"),
        ((bucket::KEY, b"short".into(), Vec::new()), "invalid row \"short\""),
        ((bucket::AUTH, setting::AUTH_ENABLED.into(), vec![3]), "invalid row \"authEnabled\""),
        ((bucket::META, setting::STORAGE_VERSION.into(), b"3.10.0".into()), "storage version \"3.10.0\""),
    ] {
        let file = database(&[history(), vec![row]].concat());
        for error in [import(&file, 0).err().unwrap(), scan_stream(&file, 1000).unwrap_err()] {
            assert!(error.to_string().contains(expected), "{error}");
        }
    }
}

#[test]
fn a_flipped_bit_is_rejected_or_gives_a_usable_state() {
    let mut file =
        database(&[history(), vec![lease(7), compaction(setting::FINISHED_COMPACTION, 4)]].concat());
    let offsets: Vec<usize> = (0..file.len()).filter(|offset| file[*offset] != 0).collect();
    for (offset, bit) in offsets.into_iter().flat_map(|offset| [(offset, 1), (offset, 0x80)]) {
        file[offset] ^= bit;
        if let Ok(snapshot) = import(&file, 0) {
            let expected = summary(&snapshot);
            assert_eq!(summary(&import(&export(snapshot), 0).unwrap()), expected, "offset {offset}");
        }
        file[offset] ^= bit;
    }
}

#[test]
fn progress_rises_to_the_file_size() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let bytes = export(import(&database(&history()), 0).unwrap());
    std::fs::write(&file, &bytes).unwrap();
    verify(file.path(), &|_, _| {}).unwrap();
    let reports = Mutex::new(Vec::new());
    status(file.path(), &|done, total| reports.lock().unwrap().push((done, total))).unwrap();
    let (reports, size) = (reports.into_inner().unwrap(), bytes.len() as u64);
    assert!(reports.len() > 2 && reports.is_sorted() && reports.ends_with(&[(size, size)]), "{reports:?}");
}

#[test]
fn damage_anywhere_is_reported_as_a_wrong_checksum() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let intact = export(import(&database(&history()), 0).unwrap());
    for offset in (0..intact.len()).step_by(2048) {
        let mut bytes = intact.clone();
        bytes[offset] ^= 1;
        std::fs::write(&file, &bytes).unwrap();
        let expected = verify(file.path(), &|_, _| {}).unwrap_err().to_string();
        assert_eq!(status(file.path(), &|_, _| {}).unwrap_err().to_string(), expected);
        let loaded = load_file(file.path(), Checksum::Require, 0, None, &|_, _| {});
        assert_eq!(loaded.err().unwrap().to_string(), expected);
    }
}

#[test]
fn values_leave_memory_while_they_are_loaded() {
    let large = |version| {
        let (bucket, key, pair) = put("a", version + 1, 2, version);
        let pair =
            KeyValue { value: vec![version as u8; 50_000].into(), ..KeyValue::decode(&pair[..]).unwrap() };
        (bucket, key, pair.encode_to_vec())
    };
    let rows: Vec<_> = (1..=40).map(large).chain([compaction(setting::SCHEDULED_COMPACTION, 6)]).collect();
    let (file, segments) = (database(&rows), kvorum_storage::segments::Segments::temporary().unwrap());
    let spilled = import::load_into(&&file[..], 0, Some(&segments), &|_, _| {}).unwrap();
    assert!(spilled.image.store().unwritten_bytes() < 200_000);
    assert_eq!(summary(&spilled), summary(&import(&file, 0).unwrap()));
}

/// Everything that a validation yields.
#[derive(Debug, Default, PartialEq)]
struct Scanned {
    records: Vec<(Vec<u8>, Vec<u8>, KeyValue)>,
    summary: String,
}

impl Scanned {
    fn add(&mut self, record: StoredRecord<'_>, pair: &KeyValue) {
        let key = encode_revision(record.main, record.sub, record.is_tombstone);
        self.records.push((key, record.body.to_vec(), pair.clone()));
    }

    fn finish(self, Summary { revision, compacted, leases, auth }: Summary) -> Self {
        let auth = (auth.enabled, auth.revision, auth.users, auth.roles);
        Self { summary: format!("{revision} {compacted} {leases:?} {auth:?}"), ..self }
    }
}

fn scan_file(file: &[u8]) -> Result<Scanned, Error> {
    let mut scanned = Scanned::default();
    let summary = import::validate_records(&file, |record, pair| scanned.add(record, pair), &|_, _| {})?;
    Ok(scanned.finish(summary))
}

fn scan_stream(file: &[u8], chunk_bytes: usize) -> Result<Scanned, Error> {
    let (start, rest) = file.split_first_chunk().unwrap();
    let (mut validator, mut scanned) = (StreamValidator::open(start).unwrap(), Scanned::default());
    for chunk in rest.chunks(chunk_bytes) {
        validator.push(chunk, |record, pair| scanned.add(record, pair))?;
    }
    Ok(scanned.finish(validator.finish()?))
}

/// Returns versions of one key, with values of zeros that share a leaf, fill one or exceed one.
fn versions(count: i64) -> Vec<Row> {
    let row = |(version, bytes): (i64, usize)| {
        let (bucket, key, pair) = put("a", version + 1, 2, version);
        let pair = KeyValue { value: vec![0; bytes].into(), ..KeyValue::decode(&pair[..]).unwrap() };
        (bucket, key, pair.encode_to_vec())
    };
    (1..=count).zip([0, 9000, 16_000, 20_000].into_iter().cycle()).map(row).collect()
}

#[test]
fn a_stream_yields_what_its_file_does() {
    let auth = (bucket::AUTH, setting::AUTH_ENABLED.into(), vec![1]);
    for count in 0..50 {
        let leases = (1..=[0, 1, 1000][count as usize % 3]).map(lease).collect();
        let others = vec![auth.clone(), compaction(setting::SCHEDULED_COMPACTION, count % 7)];
        let file =
            database(&[versions(count), vec![put("b", 60, 60, 1), delete("b", 61)], leases, others].concat());
        let [exported, bumped] = [0, 100].map(|bump| export(import(&file, bump).unwrap()));
        for (file, chunk_bytes) in
            [(database(&versions(count)), 4096), (file, 1 << 20), (exported, 5001), (bumped, 97)]
        {
            assert!(
                scan_stream(&file, chunk_bytes).unwrap() == scan_file(&file).unwrap(),
                "{count} versions"
            );
        }
    }
}

#[test]
fn a_cut_stream_is_truncated() {
    let file = database(&versions(10));
    for length in (StreamValidator::START_BYTES..file.len()).step_by(2048).chain([file.len() - 1]) {
        assert!(matches!(scan_stream(&file[..length], 5001), Err(Error::Truncated { .. })), "{length}");
    }
}

#[test]
fn a_stream_accepts_no_damage_that_its_file_shows() {
    let mut file =
        database(&[versions(10), vec![lease(7), compaction(setting::FINISHED_COMPACTION, 4)]].concat());
    let is_near_data = |offset: &usize| file[offset - 3..=*offset] != [0; 4];
    let offsets: Vec<_> = (StreamValidator::START_BYTES..file.len()).filter(is_near_data).collect();
    for (offset, bit) in offsets.into_iter().flat_map(|offset| [(offset, 1), (offset, 0x80)]) {
        file[offset] ^= bit;
        match scan_stream(&file, 1 << 20) {
            Ok(scanned) => assert!(scan_file(&file).ok() == Some(scanned), "offset {offset}"),
            Err(error) => assert!(!matches!(error, Error::Io(_)), "offset {offset}: {error}"),
        }
        file[offset] ^= bit;
    }
}

fn pack(applier: &Applier) -> Vec<Vec<u8>> {
    let mut pack = packed::Pack::new(applier.state().start_packing().unwrap()).unwrap();
    std::iter::from_fn(|| pack.next_piece().unwrap().map(Vec::from)).collect()
}

fn convert(backup: &[u8]) -> Result<Vec<u8>, Error> {
    let mut file = std::io::Cursor::new(Vec::new());
    packed::convert(backup, &mut file).map(|()| file.into_inner())
}

#[test]
fn a_packed_backup_converts_to_the_snapshot_of_its_member() {
    let auth = (bucket::AUTH, setting::AUTH_ENABLED.into(), vec![1]);
    for (count, bump) in [(0, 0), (1, 0), (50, 0), (50, 100)] {
        let others = vec![lease(7), auth.clone(), compaction(setting::SCHEDULED_COMPACTION, count / 5)];
        let file = database(&[versions(count), vec![put("b", 60, 60, 1), delete("b", 61)], others].concat());
        let applier = start(import(&file, bump).unwrap());
        let backup = pack(&applier).concat();
        applier.state().store().finish_compaction();
        assert!(convert(&backup).unwrap() == export_from(&applier), "{count} versions");
        assert!(matches!(import(&backup, 0), Err(Error::Packed)));
    }
    assert!(convert(&pack(&Applier::new()).concat()).unwrap() == export_from(&Applier::new()));
}

#[test]
fn a_packed_backup_shows_any_damage() {
    let read = |backup: &[u8]| {
        let mut reader = packed::Reader::open(backup)?;
        while reader.next_record()?.is_some() {}
        Ok::<_, Error>(())
    };
    let pieces = pack(&start(import(&database(&history()), 0).unwrap()));
    let mut backup = pieces.concat();
    read(&backup).unwrap();
    // Most of the header is the padding of its pages.
    let offsets =
        (0..100).chain((100..pieces[0].len()).step_by(997)).chain(pieces[0].len() - 4..backup.len());
    for offset in offsets {
        assert!(matches!(read(&backup[..offset]), Err(Error::Truncated { .. })), "length {offset}");
        backup[offset] ^= 0x10;
        assert!(read(&backup).is_err(), "offset {offset}");
        backup[offset] ^= 0x10;
    }
    for order in [&[0, 2][..], &[0, 1, 1, 2], &[0, 1, 2, 2]] {
        assert!(
            read(&Vec::from_iter(order.iter().flat_map(|index| pieces[*index].clone()))).is_err(),
            "{order:?}"
        );
    }
}
