//! Compares two snapshots by a few of their records.
//!
//! In one history, the record at a revision never changes, and only a compaction removes it. A manifest has samples
//! of the oldest puts, which are the most likely to last, of the newest, which differ first after a fork, and of some
//! in between. A later snapshot is of another history if any of these holds:
//!
//! - It has another record at a sample's revision, or none although it is not compacted there.
//! - A sampled key has gone back, or has existed since before the sample but was created at another revision.
//! - It has a live key from among the oldest puts that is not one of them.
//!
//! The samples of an encrypted object have keyed digests. Without their key, only their revisions and versions can be
//! compared.

use std::collections::{BTreeMap, VecDeque};

use aws_lc_rs::digest::{SHA256, digest};
use bytes::{Buf, Bytes};
use kvorum_core::types::Revision;
use kvorum_proto::mvccpb::KeyValue;
use kvorum_proto::mvccpb::event::EventType;
use kvorum_snapshot::{AuthImage, StoredRecord, Summary};
use prost::Message;

use super::layout::{AuthVersion, Sample, Samples, short_digest};
use super::segment::Segment;
use crate::encryption::{DigestKey, Keys};

const OLDEST: usize = 16;
pub(crate) const NEWEST: usize = 4;
const SPREAD_MAX: usize = 16;

type Position = (i64, u32);

/// The last record of a key. The version of a tombstone is 0.
#[derive(Clone, Copy, Debug)]
struct KeyState {
    revision: i64,
    create_revision: i64,
    version: i64,
}

/// A record at the position of an expected sample.
#[derive(Clone, Debug)]
struct ScannedRecord {
    /// One for each of the expected keys.
    digests: Vec<String>,
    create_revision: i64,
    version: i64,
}

/// A put whose digests are not computed yet.
#[derive(Default)]
struct Put {
    position: Position,
    body: Vec<u8>,
    pair: KeyValue,
}

pub(crate) struct Sampler {
    scan: Scan,
    /// The key of the new samples.
    digest_key: Option<DigestKey>,
    /// The keys of the expected samples, as far as they are known. `None` stands for plain hashes.
    expected_keys: Vec<Option<DigestKey>>,
    puts: usize,
    /// With each put's key, and the revision at which that changed next.
    oldest: Vec<(Sample, Bytes, Option<i64>)>,
    /// Every `stride`th put.
    spread: Vec<Sample>,
    stride: usize,
    /// Hashed at the end, because hashing every record would cost as much as the scan.
    newest: VecDeque<Put>,
}

/// What a scan of a snapshot found.
#[derive(Clone, Debug, Default)]
pub(crate) struct Scan {
    pub revision: i64,
    /// The revision of the last bump that has not been compacted away, or 0.
    pub bump_revision: i64,
    pub samples: Samples,
    pub auth: AuthVersion,
    pub rules: AuthImage,
    compacted: i64,
    /// The oldest puts that the compaction leaves.
    oldest_live: Vec<Position>,
    /// The ID of the digest key with which samples can be compared.
    known_key: Option<String>,
    /// The records at the positions that the caller asked for, and the state of the keys.
    records: BTreeMap<Position, Option<ScannedRecord>>,
    keys: BTreeMap<u64, Option<KeyState>>,
}

/// What the samples of another snapshot show about a scanned one. A stronger match is greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Match {
    Differs,
    /// The sampled keys are all gone, or there are none.
    Unknown,
    /// A sampled key was created at the same revision in both. Or the digest key is unknown, and both have a put
    /// with the same create revision and version.
    SameKey,
    /// Both have the same record at this revision.
    UpTo(i64),
}

fn hash_key(key: &[u8], digest_key: Option<&DigestKey>) -> u64 {
    match digest_key {
        Some(digest_key) => digest_key.of_key(key).as_ref().get_u64(),
        None => digest(&SHA256, key).as_ref().get_u64(),
    }
}

fn hash_record(body: &[u8], digest_key: Option<&DigestKey>) -> String {
    digest_key.map_or_else(|| short_digest(body), |key| hex::encode(&key.of_record(body).as_ref()[..8]))
}

fn sample(position: Position, body: &[u8], pair: &KeyValue, digest_key: Option<&DigestKey>) -> Sample {
    Sample {
        revision: position.0,
        sub_revision: position.1,
        digest: hash_record(body, digest_key),
        key: format!("{:016x}", hash_key(&pair.key, digest_key)),
        create_revision: pair.create_revision,
        version: pair.version,
        digest_key: digest_key.map(|key| key.id().to_owned()).unwrap_or_default(),
    }
}

/// A put event has the same bytes as its record in a snapshot.
pub(crate) fn sample_segment(segment: &Segment, digest_key: Option<&DigestKey>) -> Vec<Sample> {
    let mut sampler = Sampler { digest_key: digest_key.cloned(), ..Sampler::new([], &Keys::default()) };
    for record in &segment.records {
        for (sub, event) in (0..).zip(&record.events).filter(|(_, event)| event.r#type() == EventType::Put) {
            let Some(pair) = &event.kv else { continue };
            let body = &pair.encode_to_vec();
            sampler.visit(
                StoredRecord { main: Revision(record.revision), sub, is_tombstone: false, body },
                pair,
            );
        }
    }
    sampler.finish(0, 0).samples.records
}

impl Sample {
    fn position(&self) -> Position {
        (self.revision, self.sub_revision)
    }

    fn key_hash(&self) -> u64 {
        u64::from_str_radix(&self.key, 16).unwrap_or_default()
    }
}

impl Sampler {
    /// The new samples are keyed if `keys` encrypt.
    pub(crate) fn new<'a>(expected: impl IntoIterator<Item = &'a Samples>, keys: &Keys) -> Self {
        let mut scan =
            Scan { known_key: keys.digest_key().map(|key| key.id().to_owned()), ..Scan::default() };
        let mut expected_keys = BTreeMap::new();
        for sample in expected.into_iter().flat_map(|samples| &samples.records) {
            scan.records.insert(sample.position(), None);
            if scan.has_key_of(sample) {
                scan.keys.insert(sample.key_hash(), None);
                expected_keys.insert(
                    &sample.digest_key,
                    keys.digest_key().filter(|key| key.id() == sample.digest_key),
                );
            }
        }
        Self {
            scan,
            digest_key: keys.encryptor().map(|encryptor| encryptor.digest_key.clone()),
            expected_keys: expected_keys.into_values().map(Option::<&DigestKey>::cloned).collect(),
            puts: 0,
            oldest: Vec::new(),
            spread: Vec::new(),
            stride: 1,
            newest: VecDeque::new(),
        }
    }

    /// `pair` is the decoded body. Its value is not needed.
    pub(crate) fn visit(&mut self, record: StoredRecord<'_>, pair: &KeyValue) {
        self.visit_head(record, pair);
        if !record.is_tombstone && !pair.key.is_empty() {
            self.add_newest(record, pair);
        }
    }

    /// Returns whether [`Self::visit_head`] reads the body of the next record, which is at this position.
    pub(crate) fn needs_body(&self, position: Position) -> bool {
        self.puts < OLDEST
            || self.puts.is_multiple_of(self.stride)
            || self.scan.records.contains_key(&position)
    }

    /// Like [`Self::visit`], for a caller that passes the last [`NEWEST`] puts to [`Self::add_newest`] at the end.
    pub(crate) fn visit_head(&mut self, record: StoredRecord<'_>, pair: &KeyValue) {
        let position @ (revision, _) = (record.main.0, record.sub);
        if pair.key.is_empty() {
            self.scan.bump_revision = revision;
            return;
        }
        let KeyValue { create_revision, version, .. } = *pair;
        if let Some(scanned) = self.scan.records.get_mut(&position) {
            let digests =
                self.expected_keys.iter().map(|key| hash_record(record.body, key.as_ref())).collect();
            *scanned = Some(ScannedRecord { digests, create_revision, version });
        }
        for key in &self.expected_keys {
            if let Some(state) = self.scan.keys.get_mut(&hash_key(&pair.key, key.as_ref())) {
                *state = Some(KeyState { revision, create_revision, version });
            }
        }
        for (_, _, next) in self.oldest.iter_mut().filter(|(_, key, _)| *key == pair.key) {
            next.get_or_insert(revision);
        }
        // Two histories can easily delete the same key at the same revision.
        if !record.is_tombstone {
            self.add_put(position, record.body, pair);
        }
    }

    fn add_put(&mut self, position: Position, body: &[u8], pair: &KeyValue) {
        let digest_key = self.digest_key.as_ref();
        if self.puts < OLDEST {
            self.oldest.push((sample(position, body, pair, digest_key), pair.key.clone(), None));
        }
        if self.puts.is_multiple_of(self.stride) {
            self.spread.push(sample(position, body, pair, digest_key));
        }
        if self.spread.len() > SPREAD_MAX {
            self.spread = self.spread.drain(..).step_by(2).collect();
            self.stride *= 2;
        }
        self.puts += 1;
    }

    pub(crate) fn add_newest(&mut self, record: StoredRecord<'_>, pair: &KeyValue) {
        let reused = if self.newest.len() == NEWEST { self.newest.pop_front() } else { None };
        let mut put =
            Put { position: (record.main.0, record.sub), pair: pair.clone(), ..reused.unwrap_or_default() };
        record.body.clone_into(&mut put.body);
        self.newest.push_back(put);
    }

    /// Ends the scan of a whole snapshot.
    pub(crate) fn finish_with(self, summary: &Summary) -> Scan {
        let scan = self.finish(summary.revision, summary.compacted);
        Scan { auth: AuthVersion::of(&summary.auth), rules: summary.auth.clone(), ..scan }
    }

    pub(crate) fn finish(self, revision: i64, compacted: i64) -> Scan {
        // A snapshot may still have records that a running compaction is about to remove.
        let live = self.oldest.iter().filter(|(.., next)| next.is_none_or(|next| next > compacted));
        let oldest_live = live.map(|(sample, ..)| sample.position()).collect();
        let last_oldest = self.oldest.last().filter(|_| self.puts > OLDEST);
        let complete_through = last_oldest.map_or(revision, |(sample, ..)| sample.revision - 1);

        let oldest = self.oldest.into_iter().map(|(sample, ..)| sample);
        let newest = self
            .newest
            .iter()
            .map(|put| sample(put.position, &put.body, &put.pair, self.digest_key.as_ref()));
        let mut records: Vec<_> = oldest.chain(self.spread).chain(newest).collect();
        records.sort_by_key(Sample::position);
        records.dedup();
        Scan { revision, compacted, oldest_live, samples: Samples { complete_through, records }, ..self.scan }
    }
}

impl Scan {
    /// Compares the samples of an earlier snapshot, which the scan must have been asked to look for.
    pub(crate) fn compare(&self, samples: &Samples) -> Match {
        let is_extra = |position: &Position| {
            position.0 <= samples.complete_through
                && samples.records.iter().all(|sample| sample.position() != *position)
        };
        let comparable = samples.records.iter().filter(|sample| sample.revision <= self.revision);
        let matches: Vec<_> = comparable.map(|sample| self.compare_one(sample)).collect();
        if matches.contains(&Match::Differs) || self.oldest_live.iter().any(is_extra) {
            return Match::Differs;
        }
        matches.into_iter().max().unwrap_or(Match::Unknown)
    }

    /// Returns whether the snapshot shows the last put of the samples, or at least its key.
    pub(crate) fn has_last_of(&self, samples: &Samples) -> bool {
        let last = samples.records.last().filter(|sample| self.has_key_of(sample));
        last.is_some_and(|sample| self.compare_one(sample) > Match::Unknown)
    }

    /// Returns whether the sample's digests can be compared.
    pub(crate) fn has_key_of(&self, sample: &Sample) -> bool {
        sample.digest_key.is_empty() || self.known_key.as_ref() == Some(&sample.digest_key)
    }

    fn compare_one(&self, sample: &Sample) -> Match {
        match self.records.get(&sample.position()) {
            Some(Some(record)) if record.digests.contains(&sample.digest) => {
                return Match::UpTo(sample.revision);
            }
            Some(Some(record))
                if !self.has_key_of(sample)
                    && (record.create_revision, record.version)
                        == (sample.create_revision, sample.version) =>
            {
                return Match::SameKey;
            }
            Some(Some(_)) => return Match::Differs,
            Some(None) if sample.revision > self.compacted => return Match::Differs,
            _ => {}
        }
        match self.keys.get(&sample.key_hash()).copied().flatten() {
            Some(key) if key.revision < sample.revision => Match::Differs,
            Some(key) if key.version == 0 || key.create_revision > sample.revision => Match::Unknown,
            Some(key) if key.create_revision == sample.create_revision && key.version > sample.version => {
                Match::SameKey
            }
            Some(_) => Match::Differs,
            None => Match::Unknown,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::encryption::tests::keys;

    fn scan(history: &str, expected: &Samples) -> Scan {
        scan_with(history, expected, &Keys::default())
    }

    /// Scans a history whose revisions from 2 on put these keys. A capital letter deletes its key, and `|` compacts.
    fn scan_with(history: &str, expected: &Samples, keys: &Keys) -> Scan {
        let compacted = history.find('|').map_or(-1, |index| index as i64 + 1);
        let (mut live, mut records) = (BTreeMap::<u8, KeyValue>::new(), Vec::new());
        for (revision, letter) in (2..).zip(history.bytes().filter(|letter| *letter != b'|')) {
            let key = letter.to_ascii_lowercase();
            let (create_revision, version) =
                live.remove(&key).map_or((revision, 1), |old| (old.create_revision, old.version + 1));
            let mut pair = KeyValue { key: vec![key].into(), ..Default::default() };
            if letter == key {
                pair = KeyValue { create_revision, version, mod_revision: revision, ..pair };
                live.insert(key, pair.clone());
            }
            records.retain(|(_, old): &(i64, KeyValue)| revision > compacted || old.key != pair.key);
            records.extend((letter == key || revision > compacted).then_some((revision, pair)));
        }
        let mut sampler = Sampler::new([expected], keys);
        for (revision, pair) in &records {
            let body = &pair.encode_to_vec();
            sampler.visit(
                StoredRecord { main: Revision(*revision), sub: 0, is_tombstone: pair.version == 0, body },
                pair,
            );
        }
        sampler.finish(history.replace('|', "").len() as i64 + 1, compacted)
    }

    fn compare(earlier: &str, later: &str) -> Match {
        let samples = scan(earlier, &Samples::default()).samples;
        scan(later, &samples).compare(&samples)
    }

    #[test]
    fn a_history_never_differs_from_its_own_past() {
        let history = "abcaBdabEeecCdddAbfgahijklmnopqrstuAvwxyzzz";
        for end in 0..history.len() {
            for (first, second) in
                (0..=end).flat_map(|first| [first, end, history.len()].map(|second| (first, second)))
            {
                let compact = |text: &str, at| format!("{}|{}", &text[..at], &text[at..]);
                let (earlier, later) = (compact(&history[..end], first), compact(history, second));
                assert_ne!(compare(&earlier, &later), Match::Differs, "{earlier} and {later}");
            }
        }
    }

    #[test]
    fn a_compaction_hides_little_of_another_history() {
        assert_eq!(compare("abc", "abcd"), Match::UpTo(4));
        assert_eq!(compare("abc", "abcabc|"), Match::SameKey);
        assert_eq!(compare("abc", "abcABCd|"), Match::Unknown);
        assert_eq!(compare("abc", "abxd"), Match::Differs);
        assert_eq!(compare("aba", "axxx|"), Match::Differs, "a has gone back");
        assert_eq!(compare("ab", "baba|"), Match::Differs, "the keys were created at other revisions");
        assert_eq!(compare("aaa|", "xyyy|"), Match::Differs, "the earlier snapshot would have had x");
    }

    #[test]
    fn keyed_samples_show_as_much_as_plain_ones_but_only_with_their_key() {
        let (plain, own, other) = (Keys::default(), keys(), keys());
        let compare_with = |earlier, later, first, second| {
            let samples = scan_with(earlier, &Samples::default(), first).samples;
            let scan = scan_with(later, &samples, second);
            (scan.compare(&samples), scan.has_last_of(&samples))
        };
        for later in ["abcd", "abcabc|", "abcABCd|", "abxd", "baca|", "abb"] {
            let expected = compare_with("abc", later, &plain, &plain);
            assert_eq!(compare_with("abc", later, &own, &own), expected, "{later}");
            assert_eq!(compare_with("abc", later, &plain, &own), expected, "{later}");
        }
        for reader in [&plain, &other] {
            assert_eq!(compare_with("abc", "abcd", &own, reader), (Match::SameKey, false));
            assert_eq!(compare_with("abc", "xyzd", &own, reader), (Match::SameKey, false));
            assert_eq!(compare_with("abc", "abbd", &own, reader), (Match::Differs, false));
        }
    }

    #[test]
    fn a_large_snapshot_has_few_samples_from_all_over() {
        let samples = scan(&"a".repeat(1000), &Samples::default()).samples.records;
        let revisions: Vec<_> = samples.iter().map(|sample| sample.revision).collect();
        assert!(revisions.len() <= OLDEST + SPREAD_MAX + NEWEST);
        assert_eq!((revisions[0], revisions[revisions.len() - 1]), (2, 1001));
        assert!(revisions.windows(2).all(|pair| pair[1] - pair[0] <= 128), "{revisions:?}");
    }
}
