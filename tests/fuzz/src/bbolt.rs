//! etcd snapshots. An accepted database must give a state that a member can start on.

use kvorum_core::types::{LogIndex, Term};
use kvorum_proto::command::envelope::Command;
use kvorum_proto::etcdserverpb::PutRequest;
use kvorum_snapshot::Export;
use kvorum_state::apply::Applier;

use crate::log_commands::{execute, put, sample_state};
use crate::{length_at, patch};

/// Offsets in a meta page.
const META_FIELDS: usize = 16;
const META_PAGE_SIZE: usize = 24;
const META_CHECKSUM: usize = 72;

pub fn run(input: &[u8]) -> bool {
    let mut file = input.to_vec();
    repair_meta(&mut file, 0);
    repair_meta(&mut file, length_at(input, META_PAGE_SIZE).unwrap_or_default());
    // The last byte is normally part of the SHA-256, which `load` ignores.
    let bump = input.last().map_or(0, |byte| u64::from(byte % 2));
    let Ok(snapshot) = kvorum_snapshot::load(&&file[..], bump, &|_, _| {}) else { return false };
    crate::checkpoint::assert_restorable(&snapshot.image.into_checkpoint(LogIndex(1), Term(1), Vec::new()));
    true
}

pub fn seeds() -> Vec<Vec<u8>> {
    // These values need overflow pages and a branch page.
    let mut large = sample_state();
    for size in [5000, 1500, 1500, 1500, 1500] {
        execute(&mut large, Command::Put(PutRequest { value: vec![b'v'; size].into(), ..put("large", 0) }));
    }
    [Applier::new(), sample_state(), large].iter().map(export).collect()
}

fn export(applier: &Applier) -> Vec<u8> {
    let mut file = Vec::new();
    Export::new(&applier.checkpoint())
        .and_then(|export| export.write_to(&mut file))
        .expect("the state can be exported");
    file
}

fn repair_meta(file: &mut [u8], page: usize) -> Option<()> {
    let fields = file.get(page + META_FIELDS..page + META_CHECKSUM)?;
    let fnv1a = fields.iter().fold(0xcbf2_9ce4_8422_2325, |hash: u64, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3)
    });
    patch(file, page + META_CHECKSUM, &fnv1a.to_le_bytes())
}
