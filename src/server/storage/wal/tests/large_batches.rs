//! Batches that grow their file, with no zeros ahead of them.

use super::*;

#[test]
fn a_large_batch_is_written_without_zeros_and_a_small_one_after_it_with_few() {
    let disk = Forgetful::default();
    let (wal, _) = Wal::open_on(Arc::new(disk.clone()), Path::new(FOLDER), Options::default()).unwrap();
    let file = disk.open(&Path::new(FOLDER).join(file_name(1))).unwrap();
    let before = disk.counts();
    write(&wal, vec![sized_entry(0, 1100)]);
    assert_eq!(disk.counts().writes - before.writes, 1);
    assert_eq!(file.size_bytes().unwrap(), 1104 << 10);
    write(&wal, vec![sized_entry(1, 10)]);
    assert_eq!(file.size_bytes().unwrap(), 1152 << 10);
}

#[test]
fn a_power_cut_or_a_full_volume_among_large_batches_loses_nothing_acknowledged() {
    let records: Vec<_> =
        (0..).zip([70, 1, 100, 10, 200, 70, 70, 1]).map(|(index, size)| sized_entry(index, size)).collect();
    let open = |disk: &Forgetful| {
        let options = Options { segment_bytes: 256 << 10, ..small() };
        Wal::open_on(Arc::new(disk.clone()), Path::new(FOLDER), options).unwrap().0
    };
    let faults: [fn(&Forgetful, usize); 2] = [Forgetful::lose_power_after, Forgetful::run_out_of_space_after];
    for fault in faults {
        for operations in 0..50 {
            let disk = Forgetful::default();
            let wal = open(&disk);
            wal.upgrade();
            fault(&disk, operations);
            let acknowledged =
                records.iter().take_while(|&record| wal.write(vec![record.clone()]).is_ok()).count();
            let mut coin = StdRng::seed_from_u64(operations as u64);
            disk.persist_some_names(&mut coin);
            let entries = open(&disk.crash(&mut coin)).read(0..u64::MAX, usize::MAX).unwrap();
            let found: Vec<_> = entries.into_iter().map(Record::Entry).collect();
            assert!(found.len() >= acknowledged && records.starts_with(&found), "fault after {operations}");
        }
    }
}

#[test]
fn a_large_batch_that_a_full_volume_cut_short_is_written_again() {
    let disk = Forgetful::default();
    disk.hold(64 << 20);
    let options = Options { waits_for_space: true, ..Options::default() };
    let (wal, _, mut batcher) =
        Wal::open_without_thread(Arc::new(disk.clone()), Path::new(FOLDER), options, || {}).unwrap();
    let (sender, acknowledged) = channel();
    disk.fill(100 << 10);
    wal.append(vec![sized_entry(0, 100), sized_entry(1, 100)], move |result| sender.send(result).unwrap());
    batcher.collect();
    batcher.write_batch();
    assert!(wal.is_waiting_for_space() && acknowledged.try_recv().is_err());

    disk.unfill();
    while batcher.collect().is_some() {
        batcher.write_batch();
    }
    acknowledged.try_recv().unwrap().unwrap();
    assert_eq!(indexes(&open(&disk.copy_synced()).unwrap().0), [(0, 1), (1, 1)]);
}
