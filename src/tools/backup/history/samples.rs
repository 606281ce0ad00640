//! Compares two snapshots by a few of their records.
//!
//! In one history, the record at a revision never changes, and only a compaction removes it. A manifest has the
//! digests of the oldest records, which are the most likely to last, of the newest, which differ first after a fork,
//! and of some in between.

use std::collections::{BTreeMap, VecDeque};

use kvorum_snapshot::StoredRecord;

use crate::layout::{Sample, short_digest};

const OLDEST: usize = 4;
const NEWEST: usize = 4;
const SPREAD_MAX: usize = 16;

pub(crate) struct Sampler {
    /// The digests at the positions that the caller asked for, once they are found.
    found: BTreeMap<(i64, u32), Option<String>>,
    puts: usize,
    oldest: Vec<Sample>,
    /// Every `stride`th record.
    spread: Vec<Sample>,
    stride: usize,
    /// Hashed at the end, because hashing every record would cost as much as the scan.
    newest: VecDeque<(i64, u32, Vec<u8>)>,
}

/// What a scan of a snapshot found.
#[derive(Clone, Debug, Default)]
pub(crate) struct Scan {
    pub revision: i64,
    compacted: i64,
    pub samples: Vec<Sample>,
    found: BTreeMap<(i64, u32), Option<String>>,
}

/// What the samples of another snapshot show about a scanned one. A stronger match is greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Match {
    Differs,
    /// The sampled records are compacted, or there are none.
    Unknown,
    /// The histories agree up to this revision.
    UpTo(i64),
}

impl Sampler {
    pub(crate) fn new<'a>(expected: impl IntoIterator<Item = &'a Sample>) -> Self {
        let found =
            expected.into_iter().map(|sample| ((sample.revision, sample.sub_revision), None)).collect();
        Self { found, puts: 0, oldest: Vec::new(), spread: Vec::new(), stride: 1, newest: VecDeque::new() }
    }

    pub(crate) fn visit(&mut self, record: StoredRecord<'_>) {
        let (revision, sub_revision) = (record.main.0, record.sub);
        // The marker of a revision bump is not a write.
        if record.body.is_empty() {
            return;
        }
        if let Some(digest) = self.found.get_mut(&(revision, sub_revision)) {
            *digest = Some(short_digest(record.body));
        }
        // Two histories can easily delete the same key at the same revision.
        if record.is_tombstone {
            return;
        }
        let sample = || Sample { revision, sub_revision, digest: short_digest(record.body) };
        if self.puts < OLDEST {
            self.oldest.push(sample());
        }
        if self.puts.is_multiple_of(self.stride) {
            self.spread.push(sample());
        }
        if self.spread.len() > SPREAD_MAX {
            self.spread = self.spread.drain(..).step_by(2).collect();
            self.stride *= 2;
        }
        self.puts += 1;
        let reused = if self.newest.len() == NEWEST { self.newest.pop_front() } else { None };
        let mut body = reused.unwrap_or_default().2;
        record.body.clone_into(&mut body);
        self.newest.push_back((revision, sub_revision, body));
    }

    pub(crate) fn finish(self, revision: i64, compacted: i64) -> Scan {
        let newest = self.newest.into_iter();
        let newest = newest.map(|(revision, sub_revision, body)| Sample {
            revision,
            sub_revision,
            digest: short_digest(&body),
        });
        let mut samples: Vec<_> = self.oldest.into_iter().chain(self.spread).chain(newest).collect();
        samples.sort_by_key(|sample| (sample.revision, sample.sub_revision));
        samples.dedup();
        Scan { revision, compacted, samples, found: self.found }
    }
}

impl Scan {
    /// Compares samples that the scan was asked to look for, up to its own revision.
    pub(crate) fn compare(&self, samples: &[Sample]) -> Match {
        let mut result = Match::Unknown;
        for sample in samples.iter().filter(|sample| sample.revision <= self.revision) {
            match self.found.get(&(sample.revision, sample.sub_revision)) {
                Some(Some(digest)) if *digest == sample.digest => {
                    result = result.max(Match::UpTo(sample.revision))
                }
                Some(Some(_)) => return Match::Differs,
                Some(None) if sample.revision > self.compacted => return Match::Differs,
                _ => {}
            }
        }
        result
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use kvorum_core::types::Revision;

    use super::*;

    /// Scans a history whose revisions from 2 on hold these values. A space is a compacted record.
    pub(crate) fn scan(values: &str, expected: &[Sample]) -> Scan {
        let mut sampler = Sampler::new(expected);
        for (revision, value) in (2..).zip(values.bytes()).filter(|(_, value)| *value != b' ') {
            sampler.visit(StoredRecord {
                main: Revision(revision),
                sub: 0,
                is_tombstone: false,
                body: &[value],
            });
        }
        sampler.finish(values.len() as i64 + 1, values.rfind(' ').map_or(-1, |index| index as i64 + 2))
    }

    #[test]
    fn only_a_compaction_excuses_a_missing_record() {
        let samples = scan("abc", &[]).samples;
        let compare = |values| scan(values, &samples).compare(&samples);
        assert_eq!(compare("abcd"), Match::UpTo(4));
        assert_eq!(compare("a  d"), Match::UpTo(2));
        assert_eq!(compare("   d"), Match::Unknown);
        assert_eq!(compare("abxd"), Match::Differs);
        assert_eq!(compare("x  d"), Match::Differs);
    }

    #[test]
    fn a_large_snapshot_has_few_samples_from_all_over() {
        let revisions: Vec<_> =
            scan(&"a".repeat(1000), &[]).samples.iter().map(|sample| sample.revision).collect();
        assert!(revisions.len() <= OLDEST + SPREAD_MAX + NEWEST);
        assert_eq!((revisions[0], revisions[revisions.len() - 1]), (2, 1001));
        assert!(revisions.windows(2).all(|pair| pair[1] - pair[0] <= 128), "{revisions:?}");
    }
}
