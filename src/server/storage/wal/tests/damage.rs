//! Files that are damaged or deleted, while the log is open and while it is closed.

use super::*;

fn scrub(wal: &Wal) {
    let mut cursor = crate::wal::ScrubCursor::default();
    while wal.scrub(&mut cursor, 500).is_some() {}
}

#[test]
fn a_scrub_pass_ends_although_writes_outrun_it() {
    let (wal, _) = open(&Forgetful::default()).unwrap();
    let mut cursor = crate::wal::ScrubCursor::default();
    assert!((0..100).any(|step| {
        write(&wal, (50 * step..50 * (step + 1)).map(|index| entry(index, 1)).collect());
        wal.scrub(&mut cursor, 500).is_none()
    }));
    assert_eq!(wal.damage(), None);
}

#[test]
fn a_damaged_segment_is_found_and_goes_with_its_entries() {
    for is_newest in [false, true] {
        let disk = Forgetful::default();
        let (wal, _) = open(&disk).unwrap();
        write(&wal, vec![Record::Vote("vote".into())]);
        (0..100).for_each(|index| write(&wal, vec![entry(index, 1)]));
        scrub(&wal);
        assert_eq!(wal.damage(), None);

        let sequence = if is_newest { wal.index.lock().written.sequence } else { 1 };
        disk.flip(&Path::new(FOLDER).join(file_name(sequence)), HEADER_BYTES as usize + 20);
        scrub(&wal);
        let through = wal.damage().unwrap().through.unwrap();
        assert_eq!(through == 99, is_newest);
        wal.append_lazily(Record::Purged { through, position: Bytes::new() });
        wal.discard_damaged();
        write(&wal, vec![entry(100, 1)]);
        assert_eq!(wal.damage(), None);
        drop(wal);

        let (_, recovered) = open(&disk).unwrap();
        assert_eq!(
            (recovered.vote, recovered.first, recovered.last),
            (Some("vote".into()), Some(through + 1), Some(100))
        );
    }
}

fn paths(disk: &Forgetful, suffix: &str) -> Vec<std::path::PathBuf> {
    let names = disk.list(Path::new(FOLDER)).unwrap();
    names.iter().filter(|name| name.ends_with(suffix)).map(|name| Path::new(FOLDER).join(name)).collect()
}

fn upgraded(disk: &Forgetful, entries: u64) -> Wal {
    let (wal, _) = open(disk).unwrap();
    wal.upgrade();
    (0..entries).for_each(|index| write(&wal, vec![entry(index, 1)]));
    wal
}

#[test]
fn any_missing_cut_or_unreadable_segment_is_damage_even_after_a_power_cut() {
    let disk = Forgetful::default();
    let _wal = upgraded(&disk, 80);
    assert_eq!(paths(&disk, ".kvwal").len(), 3);
    for path in paths(&disk, ".kvwal") {
        for damage in [Forgetful::unlink, Forgetful::make_unreadable, |disk: &Forgetful, path: &Path| {
            disk.truncate(path, 200)
        }] {
            let copy = disk.copy_synced();
            damage(&copy, &path);
            // The first attempt must leave the evidence.
            (0..2).for_each(|_| assert!(matches!(open(&copy), Err(Error::Corrupt { .. })), "{path:?}"));
            Wal::replace(Arc::new(copy.clone()), Path::new(FOLDER), [Ok(vec![entry(0, 2)])].into_iter())
                .unwrap();
            assert_eq!(indexes(&open(&copy).unwrap().0), [(0, 2)]);
        }
    }
}

#[test]
fn the_loss_of_the_only_segment_with_entries_is_damage() {
    let disk = Forgetful::default();
    drop(upgraded(&disk, 5));
    drop(open(&disk).unwrap());
    for path in paths(&disk, ".kvwal") {
        disk.unlink(&path);
        assert!(open(&disk).err().unwrap().to_string().ends_with("the file is missing"));
    }
}

#[test]
fn after_a_clean_stop_a_damaged_last_batch_is_no_torn_tail() {
    let disk = Forgetful::default();
    upgraded(&disk, 1).sync_watermark().unwrap();
    disk.flip(&paths(&disk, ".kvwal")[0], 150);
    assert!(open(&disk).err().unwrap().to_string().contains("was synced up to"));
}

#[test]
fn a_power_cut_at_any_step_of_the_upgrade_or_after_it_loses_nothing() {
    let old = Forgetful::default();
    let (wal, _) = open(&old).unwrap();
    (0..80).for_each(|index| write(&wal, vec![entry(index, 1)]));
    assert_eq!(paths(&old, "").len(), paths(&old, ".log").len());
    for operations in 0.. {
        let (disk, mut coin) = (old.copy_all(), StdRng::seed_from_u64(operations as u64));
        let (wal, _) = open(&disk).unwrap();
        wal.upgrade();
        disk.lose_power_after(operations);
        let batch =
            |index| vec![entry(index, 1), Record::Purged { through: 2 * (index - 80), position: "p".into() }];
        let acknowledged = (80..140).take_while(|index| wal.write(batch(*index)).is_ok()).last();
        disk.persist_some_names(&mut coin);
        let after = disk.crash(&mut coin);
        let (wal, recovered) = open(&after).unwrap();
        assert!(recovered.last >= acknowledged.or(Some(79)));
        wal.upgrade();
        write(&wal, Vec::new());
        assert!(paths(&after, ".log").is_empty());
        if !disk.has_lost_power() {
            break;
        }
    }
}

#[test]
fn an_open_log_notices_and_survives_the_deletion_of_its_files() {
    let disk = Forgetful::default();
    let wal = upgraded(&disk, 80);
    write(&wal, vec![Record::Purged { through: 40, position: "p".into() }]);
    paths(&disk, "").iter().for_each(|path| disk.unlink(path));
    wal.check_names().unwrap();
    assert_eq!(wal.damage().unwrap().through, Some(79));
    write(&wal, vec![Record::Purged { through: 79, position: "p".into() }, entry(80, 1)]);
    assert_eq!(wal.damage(), None);
    assert_eq!(indexes(&open(&disk.copy_synced()).unwrap().0), [(80, 1)]);
}

#[test]
fn purged_segments_from_an_earlier_copy_are_ignored() {
    let disk = Forgetful::default();
    let wal = upgraded(&disk, 80);
    let earlier = paths(&disk, "");
    (80..240).for_each(|index| write(&wal, vec![entry(index, 1)]));
    write(&wal, vec![Record::Purged { through: 200, position: "p".into() }]);
    drop(wal);
    for path in earlier.iter().filter(|path| disk.open(path).is_err()) {
        disk.create(path).unwrap().write_at(b"copied in part", 0).unwrap();
    }
    let (_, recovered) = open(&disk).unwrap();
    assert_eq!((recovered.first, recovered.last), (Some(201), Some(239)));
}
