//! The sparse index against a plain list of all entries.

use super::*;
use crate::wal::index::{Index, SPAN_BYTES_MIN, Segment};
use crate::wal::span::{Extent, Span};
use crate::wal::{Batcher, stored_bytes};

/// A log whose writes happen only on request, and the model that it must equal.
struct Modelled {
    random: StdRng,
    disk: Forgetful,
    wal: Wal,
    batcher: Batcher,
    entries: Vec<Entry>,
    /// The index of the first entry, also if there is none.
    first: u64,
    term: u64,
    /// The entries that the last truncation has removed.
    truncated: Vec<Entry>,
    /// With equal payloads, the sizes in the index are exact.
    payload_bytes: Option<usize>,
}

fn open_randomly(disk: &Forgetful, random: &mut StdRng) -> (Wal, Recovered, Batcher) {
    let options = Options {
        segment_bytes: [4 << 10, 200 << 10, 4 << 20][random.random_range(0..3)],
        tail_bytes: [0, 2 << 10, 100 << 10][random.random_range(0..3)],
        ..Options::default()
    };
    let opened = Wal::open_without_thread(Arc::new(disk.clone()), Path::new(FOLDER), options, || {}).unwrap();
    if random.random_bool(0.2) {
        compress_all(&opened.0);
    }
    opened
}

fn total_bytes<'a>(entries: impl IntoIterator<Item = &'a Entry>) -> u64 {
    entries.into_iter().map(|entry| stored_bytes(entry.payload.len())).sum()
}

impl Modelled {
    fn new(seed: u64) -> Self {
        let mut random = StdRng::seed_from_u64(seed);
        let disk = Forgetful::default();
        let (wal, _, batcher) = open_randomly(&disk, &mut random);
        let payload_bytes = random.random_bool(0.3).then(|| random.random_range(0..600));
        let entries = Vec::new();
        Self { random, disk, wal, batcher, entries, first: 0, term: 1, truncated: Vec::new(), payload_bytes }
    }

    fn end(&self) -> u64 {
        self.first + self.entries.len() as u64
    }

    fn step(&mut self) {
        match self.random.random_range(0..16) {
            0 => self.term += 1,
            1 => self.wal.append_lazily(Record::Vote(vec![1; self.random.random_range(0..3000)].into())),
            2 | 3 => self.truncate(),
            4 => self.purge(),
            5 => self.reopen(),
            6 => self.restore_truncated(),
            7..=10 => self.flush(),
            _ => (0..self.random.random_range(1..200)).for_each(|_| self.append_new()),
        }
    }

    fn append_new(&mut self) {
        let bytes_max = if self.random.random_bool(0.005) { 2 * SPAN_BYTES_MIN } else { 600 };
        let bytes = self.payload_bytes.unwrap_or(self.random.random_range(0..bytes_max));
        let payload = vec![self.random.random::<u8>(); bytes].into();
        self.append(Entry { index: self.end(), term: self.term, payload });
    }

    fn append(&mut self, entry: Entry) {
        self.wal.append_lazily(Record::Entry(entry.clone()));
        self.entries.push(entry);
        // An entry is sometimes truncated between its append and its write.
        if self.random.random_bool(0.01) {
            self.flush();
        }
    }

    fn truncate_from(&mut self, end: u64) -> Vec<Entry> {
        self.wal.append_lazily(Record::TruncateAfter(end.checked_sub(1)));
        self.term += 1;
        self.entries.split_off((end - self.first) as usize)
    }

    fn truncate(&mut self) {
        let end = self.end().saturating_sub(self.random.random_range(0..150)).max(self.first);
        self.truncated = self.truncate_from(end);
    }

    /// A later leader brings back the entries that an earlier one has overwritten.
    fn restore_truncated(&mut self) {
        let restored = std::mem::take(&mut self.truncated);
        if let Some(first) = restored.first().filter(|first| first.index >= self.first) {
            self.truncate_from(first.index);
            restored.into_iter().for_each(|entry| self.append(entry));
        }
    }

    /// Like a snapshot, it sometimes purges beyond the end.
    fn purge(&mut self) {
        let through = self.random.random_range(self.first..self.end() + 10);
        self.wal.append_lazily(Record::Purged { through, position: Bytes::new() });
        self.entries.retain(|entry| entry.index > through);
        self.first = through + 1;
    }

    fn flush(&mut self) {
        while self.batcher.collect().is_some() {
            self.batcher.write_batch();
        }
    }

    fn reopen(&mut self) {
        self.flush();
        let recovered;
        (self.wal, recovered, self.batcher) = open_randomly(&self.disk, &mut self.random);
        assert_eq!((recovered.first, recovered.last), self.wal.bounds());
        assert_eq!(recovered.last_term, self.entries.last().map(|entry| entry.term));
    }

    fn random_index(&mut self) -> u64 {
        self.random.random_range(self.first.saturating_sub(5)..self.end() + 5)
    }

    fn check(&mut self) {
        let index = |entry: &Entry| entry.index;
        assert_eq!(self.wal.bounds(), (self.entries.first().map(index), self.entries.last().map(index)));
        let terms = self.entries.chunk_by(|a, b| a.term == b.term).map(|run| (run[0].term, run[0].index));
        assert_eq!(self.wal.terms(), terms.collect::<Vec<_>>());
        assert!(self.wal.read(0..u64::MAX, usize::MAX).unwrap() == self.entries, "the entries differ");
        for _ in 0..3 {
            self.check_range();
            self.check_size();
        }
    }

    fn check_range(&mut self) {
        let range = self.random_index()..self.random_index();
        let mut expected = self.entries.clone();
        expected.retain(|entry| range.contains(&entry.index));
        let positions: Vec<_> = expected.iter().map(|entry| (entry.term, entry.index)).collect();
        assert_eq!(self.wal.positions(range.clone()), positions);

        let bytes_max = [0, 1000, 3 * SPAN_BYTES_MIN][self.random.random_range(0..3)];
        let read = self.wal.read(range.clone(), bytes_max).unwrap();
        assert!(expected.starts_with(&read) && read.is_empty() == expected.is_empty(), "{range:?}");
        let payload_bytes: usize = read.iter().map(|entry| entry.payload.len()).sum();
        assert!(read.len() <= 1 || payload_bytes <= bytes_max, "{range:?}: {payload_bytes} bytes");
    }

    fn check_size(&mut self) {
        let through = self.random_index();
        let bytes = self.random.random_range(0..=total_bytes(&self.entries));
        let beyond = self.wal.last_beyond(through, bytes);
        // Each end of the range can lie in a span whose size is an estimate.
        let error = if self.payload_bytes.is_some() { 0 } else { 3 * SPAN_BYTES_MIN as u64 };
        let bytes_from = |first: u64| {
            total_bytes(self.entries.iter().filter(|entry| (first..=through).contains(&entry.index)))
        };
        assert!(bytes_from(beyond.map_or(0, |last| last + 1)) <= bytes + error, "too much is kept");
        assert!(beyond.is_none_or(|last| bytes_from(last) + error > bytes), "too much is purged");
    }
}

#[test]
#[expect(clippy::print_stdout, reason = "a failure shows the seed")]
fn the_index_equals_a_list_through_appends_truncations_purges_and_restarts() {
    let mut disk_reads = 0;
    for seed in 0..40 {
        let mut log = Modelled::new(seed);
        println!("seed {seed}");
        for _ in 0..80 {
            log.step();
            log.check();
            disk_reads += usize::from(!log.wal.locate(0..u64::MAX, 0).is_cached());
        }
    }
    assert!(disk_reads > 1000, "only {disk_reads} checks have read a span");
}

#[test]
fn small_entries_take_no_memory_beyond_the_cache_also_after_a_restart() {
    let disk = Forgetful::default();
    let options = Options { tail_bytes: 10_000, ..Options::default() };
    let open = || Wal::open_on(Arc::new(disk.clone()), Path::new(FOLDER), options.clone()).unwrap().0;
    let wal = open();
    for batch in 0..100 {
        let empty = |index| Record::Entry(Entry { index, term: 1, payload: Bytes::new() });
        write(&wal, (batch * 500..(batch + 1) * 500).map(empty).collect());
    }
    assert!(wal.index.lock().memory_bytes() < 15_000);
    drop(wal);
    let wal = open();
    assert!(wal.index.lock().memory_bytes() < 5_000);
    assert_eq!(indexes(&wal).len(), 50_000);
}

#[test]
fn uncached_entries_are_read_from_the_disk() {
    let wal = Wal::open_on(Arc::new(Forgetful::default()), Path::new(FOLDER), Options::default()).unwrap().0;
    write(&wal, (0..100).map(|index| entry(index, 1)).collect());
    let before = wal.read(0..100, usize::MAX).unwrap();
    wal.uncache_through(89);
    assert_eq!([89, 90].map(|first| wal.locate(first..100, usize::MAX).is_cached()), [false, true]);
    wal.uncache_through(99);
    assert_eq!(wal.cached_bytes(), 0);
    assert_eq!(wal.read(0..100, usize::MAX).unwrap(), before);
}

#[test]
fn the_index_of_a_log_of_100_gib_takes_less_than_8_mib() {
    const ENTRY_BYTES: u64 = 32 << 10;
    let payload = Bytes::from(vec![0; ENTRY_BYTES as usize - 100]);
    let mut log = Index::default();
    let mut sizes = Vec::new();
    for index in 0..(100 << 30) / ENTRY_BYTES {
        let start = index % 1024 * ENTRY_BYTES;
        let extent = Extent { sequence: index / 1024, start, end: start + ENTRY_BYTES };
        log.note_stored(&Record::Entry(Entry { index, term: 1, payload: payload.clone() }), extent);
        if [1 << 30, 100 << 30].contains(&((index + 1) * ENTRY_BYTES)) {
            sizes.push(log.memory_bytes());
        }
    }
    assert!(sizes[0] < 640 << 10 && sizes[1] < 8 << 20, "{sizes:?}");
}

#[test]
fn an_entry_stays_in_memory_until_its_own_record_is_written() {
    let extent = |start| Extent { sequence: 1, start, end: start + 64 };
    let mut index = Index::default();
    index.segments.push_back(segment_in_memory());
    index.note(&entry(3, 1));
    index.note(&Record::TruncateAfter(None));
    index.note(&entry(3, 2));
    // This is the record of the truncated entry.
    index.set_extent(3, 1, extent(64));
    index.trim_tail();
    assert!(index.locate(3..4, 0).is_cached());
    index.set_extent(3, 2, extent(128));
    index.trim_tail();
    assert!(!index.locate(3..4, 0).is_cached());
}

#[test]
fn a_span_returns_neither_another_entry_nor_a_damaged_one() {
    let Segment { header, file, .. } = segment_in_memory();
    let mut bytes = Vec::new();
    header.push_record(&mut bytes, 64, &entry(1, 1));
    file.write_at(&bytes, 64).unwrap();
    let extent = Extent { sequence: 1, start: 64, end: 64 + bytes.len() as u64 };
    let is_read =
        |index, term| Span::new(index, term, 0, extent).read(header, &*file, &mut Vec::new()).is_ok();
    assert_eq!([is_read(1, 1), is_read(1, 2), is_read(2, 1)], [true, false, false]);
    file.write_at(b"!", 64 + 32).unwrap();
    assert!(!is_read(1, 1));
}

fn segment_in_memory() -> Segment {
    let file = Forgetful::default().create(Path::new("/segment")).unwrap();
    Segment { header: Header { sequence: 1, salt: 9 }, file, greatest: None }
}
