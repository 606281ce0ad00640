//! etcd's WAL, which the server reads before it imports an etcd data directory.

use kvorum_snapshot::etcd_wal::WalSummary;
use prost::Message;

#[derive(Message)]
struct Record {
    #[prost(int64, tag = "1")]
    kind: i64,
    #[prost(uint32, tag = "2")]
    crc: u32,
    #[prost(bytes = "vec", tag = "3")]
    data: Vec<u8>,
}

pub fn run(input: &[u8]) -> bool {
    // The checksum is a varint, so the frames are written again. Whatever is not a frame stays at the end.
    let (mut rest, mut records) = (input, Vec::new());
    while let Some((record, after)) = split_frame(rest) {
        records.push(record);
        rest = after;
    }
    let repaired = [&encode(records), rest].concat();
    let [raw, repaired] =
        [input, &repaired].map(|mut segment| WalSummary::default().add_segment(&mut segment).is_ok());
    raw && repaired
}

pub fn seeds() -> Vec<Vec<u8>> {
    // The initial checksum, the metadata, a snapshot marker, an entry and the hard state.
    let records: [(i64, &[u8]); 5] =
        [(4, &[]), (1, &[8, 1, 16, 2]), (5, &[8, 3, 16, 1]), (2, &[16, 2, 24, 4]), (3, &[8, 2, 24, 4])];
    let segment = encode(records.map(|(kind, data)| Record { kind, crc: 0, data: data.to_vec() }));
    vec![[&segment[..], &[0; 32]].concat(), segment]
}

fn split_frame(bytes: &[u8]) -> Option<(Record, &[u8])> {
    let length = crate::length_at(bytes, 0).filter(|length| *length > 0)?;
    let (frame, rest) = bytes.get(8..)?.split_at_checked(length.next_multiple_of(8))?;
    Some((Record::decode(&frame[..length]).ok()?, rest))
}

fn encode(records: impl IntoIterator<Item = Record>) -> Vec<u8> {
    let (mut segment, mut crc) = (Vec::new(), 0);
    for record in records {
        crc = crc32c::crc32c_append(crc, &record.data);
        let record = Record { crc, ..record }.encode_to_vec();
        let padding = record.len().next_multiple_of(8) - record.len();
        segment.extend((record.len() as u64 | (padding as u64) << 56).to_le_bytes());
        segment.extend(record);
        segment.resize(segment.len() + padding, 0);
    }
    segment
}
