//! The parts of a packed backup. The input follows a valid header, which is a database that `bbolt` covers.

use std::sync::LazyLock;

use kvorum_proto::mvccpb::KeyValue;
use kvorum_snapshot::packed::{Pack, Reader, head_of};
use kvorum_state::apply::Applier;
use kvorum_storage::compression::{compress, unpack};
use prost::Message;

use crate::log_commands::sample_state;
use crate::{length_at, patch};

/// The magic and the version come before it.
const FIRST_SECTION: usize = 12;
/// A tag and a length.
const SECTION_HEAD: usize = 5;

static HEADER: LazyLock<Vec<u8>> = LazyLock::new(|| pieces(&sample_state()).swap_remove(0));

pub fn run(input: &[u8]) -> bool {
    let mut backup = [&HEADER, input].concat();
    repair_checksums(&mut backup);
    let mut reader = Reader::open(&backup[..]).expect("the header is valid");
    loop {
        let record = match reader.next_record() {
            Ok(Some(record)) => record,
            end => return end.is_ok(),
        };
        let Ok(body) = record.body() else { continue };
        let pair = KeyValue::decode(&body[..]).expect("an accepted record is a key-value");
        assert_eq!(KeyValue { value: Default::default(), ..pair }, head_of(record));
        assert!(record.packed_body().is_none_or(|packed| unpack(&packed) == Some(body)));
    }
}

pub fn seeds() -> Vec<Vec<u8>> {
    let plain = pieces(&sample_state())[1..].concat();
    vec![[frames(), plain.clone()].concat(), plain]
}

fn pieces(applier: &Applier) -> Vec<Vec<u8>> {
    let mut pack =
        Pack::new(applier.state().start_packing().expect("the state is whole")).expect("it is in memory");
    std::iter::from_fn(|| pack.next_piece().expect("it is in memory").map(Vec::from)).collect()
}

/// Returns a section with a base and its delta, as old versions at revision 1. A store in memory has no frames.
fn frames() -> Vec<u8> {
    let (value, mut entries, mut values) = (b"value".repeat(40), Vec::new(), Vec::new());
    for (sub, marks, base, distance) in [(0, 2, &[][..], &[][..]), (1, 4, &value[..], &[0; 4][..])] {
        let frame = compress(&value, base).expect("the value repeats itself");
        let reference =
            [frame.len() as u32, value.len() as u32, crc32c::crc32c(&value)].map(u32::to_le_bytes);
        let value = reference.concat().into();
        let head =
            KeyValue { key: "k".into(), create_revision: 1, mod_revision: 1, version: 1, value, lease: 0 };
        entries.extend([&[marks, 1, 2 * sub][..], &head.encode_length_delimited_to_vec(), distance].concat());
        values.extend(frame);
    }
    let part = [&(entries.len() as u32).to_le_bytes()[..], &entries, &values].concat();
    [&[2][..], &(part.len() as u32).to_le_bytes(), &part, &[0; 4]].concat()
}

fn repair_checksums(backup: &mut [u8]) -> Option<()> {
    let (mut checksum, mut start) = (crc32c::crc32c(&backup[..FIRST_SECTION]), FIRST_SECTION);
    loop {
        let end = start + SECTION_HEAD + length_at(backup, start + 1)?;
        checksum = crc32c::crc32c_append(checksum, backup.get(start..end)?);
        patch(backup, end, &checksum.to_le_bytes())?;
        start = end + size_of::<u32>();
    }
}
