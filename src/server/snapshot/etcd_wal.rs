//! Summarizes an etcd WAL: its owner, the terms of its entries, its votes and its membership changes. Entries are not
//! replayed.
//!
//! ```text
//! segment = frames, preallocated zeros
//! frame   = u64 little-endian (56 bits of record length, 3 bits of padding length), walpb.Record, padding
//! ```
//! Each record carries the CRC-32C of all record data so far, including that of earlier segments.

use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use kvorum_core::types::{ClusterId, MemberId};
use prost::Message;
use serde::{Deserialize, Serialize};

use crate::etcd_config::{ConfChange, SnapshotMarker};
use crate::source::FileSource;
use crate::{Error, FileError};

const METADATA: i64 = 1;
const ENTRY: i64 = 2;
const HARD_STATE: i64 = 3;
const CRC: i64 = 4;
const SNAPSHOT: i64 = 5;

const CONF_CHANGE_ENTRY: i32 = 1;
/// A request ID has 16 bits of the member ID, 40 bits of the process's start time in milliseconds, and 8 of a counter.
const START_TIME_MASK: u64 = (1 << 40) - 1;

#[derive(Message)]
struct Record {
    #[prost(int64, tag = "1")]
    kind: i64,
    #[prost(uint32, tag = "2")]
    crc: u32,
    #[prost(bytes = "bytes", tag = "3")]
    data: Bytes,
}

#[derive(Message)]
struct Metadata {
    #[prost(uint64, tag = "1")]
    member: u64,
    #[prost(uint64, tag = "2")]
    cluster: u64,
}

#[derive(Message)]
struct Entry {
    #[prost(uint64, tag = "2")]
    term: u64,
    #[prost(uint64, tag = "3")]
    index: u64,
}

#[derive(Message)]
struct HardState {
    #[prost(uint64, tag = "1")]
    term: u64,
    #[prost(uint64, tag = "2")]
    vote: u64,
    #[prost(uint64, tag = "3")]
    commit: u64,
}

#[derive(Message)]
struct Payload {
    #[prost(int32, tag = "1")]
    kind: i32,
    #[prost(bytes = "bytes", tag = "4")]
    data: Bytes,
}

/// The request with which a member publishes its name at each start. It is a v2 request up to etcd 3.5.
#[derive(Message)]
struct Publication {
    #[prost(uint64, tag = "1")]
    v2_id: u64,
    #[prost(bytes = "bytes", tag = "3")]
    v2_path: Bytes,
    #[prost(message, optional, tag = "100")]
    header: Option<Identified>,
    #[prost(message, optional, tag = "1301")]
    member: Option<Identified>,
}

#[derive(Message)]
struct Identified {
    #[prost(uint64, tag = "1")]
    id: u64,
}

impl Publication {
    /// Returns the request ID if `owner` has published itself.
    fn request_id(self, MemberId(owner): MemberId) -> Option<u64> {
        if self.v2_path.is_empty() {
            return self.member.filter(|member| member.id == owner).and(self.header).map(|header| header.id);
        }
        (self.v2_path == format!("/0/members/{owner:x}/attributes")).then_some(self.v2_id)
    }
}

/// Consecutive keys with the same value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Run {
    pub first: u64,
    pub last: u64,
    pub value: u64,
}

/// A run-length encoded map, in order of its keys.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Runs(Vec<Run>);

impl Runs {
    /// Sets a key and removes all higher ones, as Raft does when it overwrites an entry.
    pub fn set(&mut self, key: u64, value: u64) {
        self.0.truncate(self.0.partition_point(|run| run.first < key));
        if let Some(run) = self.0.last_mut() {
            run.last = run.last.min(key - 1);
            if run.last == key - 1 && run.value == value {
                run.last = key;
                return;
            }
        }
        self.0.push(Run { first: key, last: key, value });
    }

    pub fn get(&self, key: u64) -> Option<u64> {
        self.iter().find(|run| (run.first..=run.last).contains(&key)).map(|run| run.value)
    }

    /// Returns the highest key and its value, or zeros.
    pub fn end(&self) -> (u64, u64) {
        self.0.last().map_or((0, 0), |run| (run.last, run.value))
    }

    pub fn iter(&self) -> impl Iterator<Item = &Run> {
        self.0.iter()
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WalSummary {
    pub owner: Option<(MemberId, ClusterId)>,
    /// The highest index of any entry, commit or Raft snapshot.
    pub last_index: u64,
    /// The highest term. It is 1 until the first election.
    pub last_term: u64,
    /// The highest index that the WAL records as committed. etcd syncs it only with later entries, and at shutdown.
    pub commit: u64,
    /// The term of each entry, by index.
    pub entries: Runs,
    /// The ID of the member that the owner voted for, by term.
    pub votes: Runs,
    /// The membership changes, with their indexes.
    pub changes: Vec<(u64, ConfChange)>,
    pub snapshots: Vec<SnapshotMarker>,
    /// The request ID of the owner's latest publication in the last segment.
    pub publication: Option<u64>,
    /// The running checksum.
    pub crc: u32,
}

impl WalSummary {
    /// Reads the segments, which must be in order.
    pub fn read(segments: &[PathBuf]) -> Result<Self, FileError> {
        let mut summary = Self::default();
        segments.iter().try_for_each(|path| summary.add_file(path))?;
        Ok(summary)
    }

    /// Reads the segments of a running etcd. A record that is being written looks damaged, but only once.
    pub fn read_growing(segments: &[PathBuf]) -> Result<Self, FileError> {
        let Some((last, full)) = segments.split_last() else { return Ok(Self::default()) };
        let mut summary = Self::read(full)?;
        let damage_at = |result: &Result<(), FileError>| match result {
            Err(FileError { error: Error::WalDamaged { offset, .. }, .. }) => Some(*offset),
            _ => None,
        };
        let (first, second) = (summary.clone().add_file(last), summary.add_file(last));
        if damage_at(&second).is_none_or(|offset| damage_at(&first) == Some(offset)) {
            second?;
        }
        Ok(summary)
    }

    /// Returns whether the last segment shows a run of the owner that began after `time`.
    pub fn has_started_after(&self, time: SystemTime) -> bool {
        let (Some(id), Ok(time)) = (self.publication, time.duration_since(UNIX_EPOCH)) else { return false };
        let later_by = (id >> 8).wrapping_sub(time.as_millis() as u64) & START_TIME_MASK;
        (1..START_TIME_MASK / 2).contains(&later_by)
    }

    fn add_file(&mut self, path: &Path) -> Result<(), FileError> {
        let mut add = || self.add_segment(&mut FileSource::open(path)?.reader());
        add().map_err(|error| error.in_file(path))
    }

    /// Reads the next segment. A torn last record is an error, because it looks the same as a damaged write.
    pub fn add_segment(&mut self, segment: &mut dyn Read) -> Result<(), Error> {
        let mut offset = 0;
        self.publication = None;
        loop {
            let damaged = move |reason| Error::WalDamaged { offset, reason };
            let head = read_up_to(segment, 8)?;
            if head.iter().all(|byte| *byte == 0) {
                if offset == 0 || !is_all_zeros(segment)? {
                    return Err(damaged("a record is missing"));
                }
                return Ok(());
            }
            let head = u64::from_le_bytes(head.try_into().map_err(|_| damaged("truncated record"))?);
            let (length, padding) = (head & ((1 << 56) - 1), (head >> 56) & 7);
            let frame = Bytes::from(read_up_to(segment, length + padding)?);
            if frame.len() as u64 != length + padding {
                return Err(damaged("truncated record"));
            }
            let record =
                Record::decode(frame.slice(..length as usize)).map_err(|_| damaged("invalid record"))?;
            // Older segments may have been purged, so the first one supplies the initial value.
            let is_initial = record.kind == CRC && self.owner.is_none();
            self.crc = if is_initial { record.crc } else { crc32c::crc32c_append(self.crc, &record.data) };
            if self.crc != record.crc {
                return Err(damaged("checksum mismatch"));
            }
            self.add_record(record).ok_or_else(|| damaged("invalid record"))?;
            offset += 8 + length + padding;
        }
    }

    fn add_payload(&mut self, index: u64, Payload { kind, data }: Payload) -> Option<()> {
        self.changes.truncate(self.changes.partition_point(|(earlier, _)| *earlier < index));
        if kind == CONF_CHANGE_ENTRY {
            self.changes.push((index, ConfChange::decode(data).ok()?));
        } else if let (Ok(request), Some((owner, _))) = (Publication::decode(data), self.owner) {
            self.publication = request.request_id(owner).or(self.publication);
        }
        Some(())
    }

    fn add_record(&mut self, Record { kind, data, .. }: Record) -> Option<()> {
        let (term, index) = match kind {
            ENTRY => {
                let Entry { term, index } = Entry::decode(data.clone()).ok()?;
                self.add_payload(index, Payload::decode(data).ok()?)?;
                self.entries.set(index, term);
                (term, index)
            }
            HARD_STATE => {
                let HardState { term, vote, commit } = HardState::decode(data).ok()?;
                if vote != 0 {
                    self.votes.set(term, vote);
                }
                self.commit = self.commit.max(commit);
                (term, commit)
            }
            SNAPSHOT => {
                let marker @ SnapshotMarker { term, index, .. } = SnapshotMarker::decode(data).ok()?;
                self.snapshots.push(marker);
                // A snapshot from the leader replaces the log. The member's own one is at or below the commit index.
                if index > self.commit && self.entries.get(index) != Some(term) {
                    self.entries = Runs(vec![Run { first: index, last: index, value: term }]);
                }
                self.commit = self.commit.max(index);
                (term, index)
            }
            METADATA => {
                let metadata = Metadata::decode(data).ok()?;
                let owner = (MemberId(metadata.member), ClusterId(metadata.cluster));
                return (*self.owner.get_or_insert(owner) == owner).then_some(());
            }
            _ => return (kind == CRC).then_some(()),
        };
        self.last_term = self.last_term.max(term);
        self.last_index = self.last_index.max(index);
        Some(())
    }
}

/// The buffer grows with the data, so a damaged length cannot exhaust memory.
fn read_up_to(from: &mut dyn Read, limit: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::with_capacity(limit.min(1 << 16) as usize);
    from.take(limit).read_to_end(&mut bytes)?;
    Ok(bytes)
}

fn is_all_zeros(from: &mut dyn Read) -> io::Result<bool> {
    let (mut block, zeros) = ([0; 8192], [0; 8192]);
    while from.read(&mut block)? > 0 {
        if block != zeros {
            return Ok(false);
        }
    }
    Ok(true)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    /// Returns a segment that continues the checksum `crc` and ends with the given record.
    fn segment(crc: &mut u32, kind: i64, last: impl Message) -> Vec<u8> {
        let metadata = Metadata { member: 7, cluster: 8 }.encode_to_vec();
        let mut segment = Vec::new();
        for (kind, data) in [(CRC, Vec::new()), (METADATA, metadata), (kind, last.encode_to_vec())] {
            *crc = crc32c::crc32c_append(*crc, &data);
            let record = Record { kind, crc: *crc, data: data.into() }.encode_to_vec();
            segment.extend((record.len() as u64).to_le_bytes());
            segment.extend(record);
        }
        segment
    }

    fn last_index(segments: &[&[u8]]) -> Result<u64, String> {
        let mut summary = WalSummary::default();
        for mut segment in segments.iter().copied() {
            summary.add_segment(&mut segment).map_err(|error| error.to_string())?;
        }
        Ok(summary.last_index)
    }

    #[test]
    fn entries_commits_and_snapshots_extend_the_log() {
        let mut crc = 0;
        let first = segment(&mut crc, ENTRY, Entry { term: 2, index: 5 });
        let second = segment(&mut crc, HARD_STATE, HardState { term: 2, vote: 0, commit: 6 });
        let third = segment(&mut crc, SNAPSHOT, SnapshotMarker { term: 2, index: 9, config: None });
        assert_eq!(last_index(&[&first]), Ok(5));
        assert_eq!(last_index(&[&first, &second]), Ok(6));
        assert_eq!(last_index(&[&second, &third]), Ok(9));
        assert!(last_index(&[&first, &third]).unwrap_err().contains("checksum mismatch"));
    }

    #[test]
    fn overwritten_entries_are_dropped_and_votes_are_kept() {
        let (mut crc, mut summary) = (0, WalSummary::default());
        let mut add = |kind, record: Vec<u8>| {
            let segment = match kind {
                ENTRY => segment(&mut crc, kind, Entry::decode(&record[..]).unwrap()),
                HARD_STATE => segment(&mut crc, kind, HardState::decode(&record[..]).unwrap()),
                _ => segment(&mut crc, kind, SnapshotMarker::decode(&record[..]).unwrap()),
            };
            summary.add_segment(&mut &segment[..]).unwrap();
            summary.clone()
        };
        for (term, index) in [(2, 5), (2, 6), (2, 7), (3, 8), (4, 7)] {
            add(ENTRY, Entry { term, index }.encode_to_vec());
        }
        add(HARD_STATE, HardState { term: 2, vote: 7, commit: 5 }.encode_to_vec());
        add(HARD_STATE, HardState { term: 4, vote: 0, commit: 6 }.encode_to_vec());
        let own = add(SNAPSHOT, SnapshotMarker { term: 1, index: 3, config: None }.encode_to_vec());
        assert_eq!([5, 6, 7, 8].map(|index| own.entries.get(index)), [Some(2), Some(2), Some(4), None]);
        assert_eq!((own.votes.get(2), own.votes.get(4), own.commit), (Some(7), None, 6));
        let received = add(SNAPSHOT, SnapshotMarker { term: 5, index: 7, config: None }.encode_to_vec());
        assert_eq!((received.entries.get(6), received.entries.end(), received.commit), (None, (7, 5), 7));
    }

    #[test]
    fn a_run_that_began_before_the_last_segment_is_not_a_later_run() {
        let (start, second) = (UNIX_EPOCH + Duration::from_millis(1_800_000_000_123), Duration::from_secs(1));
        let v2_id = 7 << 48 | (1_800_000_000_123 & START_TIME_MASK) << 8 | 1;
        let (mut crc, mut wal) = (0, WalSummary::default());
        let mut publish = |member: u64| {
            let v2_path = format!("/0/members/{member}/attributes").into();
            let data = Publication { v2_id, v2_path, ..Default::default() }.encode_to_vec().into();
            wal.add_segment(&mut &segment(&mut crc, ENTRY, Payload { kind: 0, data })[..]).unwrap();
            [start - second, start + second].map(|time| wal.has_started_after(time))
        };
        assert_eq!(publish(7), [true, false]);
        assert_eq!(publish(9), [false, false]);
    }

    #[test]
    fn damage_is_not_mistaken_for_the_end_of_the_log() {
        let intact = segment(&mut 0, ENTRY, Entry { term: 2, index: 5 });
        let (torn, zeros) = (&intact[..intact.len() - 1], &[0; 100][..]);
        assert_eq!(last_index(&[&[&intact, zeros].concat()]), Ok(5));
        for (segment, expected) in [
            (torn.to_vec(), "truncated record"),
            ([torn, zeros].concat(), "checksum mismatch"),
            ([&intact, zeros, &intact].concat(), "a record is missing"),
            (zeros.to_vec(), "a record is missing"),
            (vec![0xff; 100], "truncated record"),
        ] {
            assert!(last_index(&[&segment]).unwrap_err().contains(expected), "{expected}");
        }
    }
}
