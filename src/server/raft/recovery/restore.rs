//! Creates the Raft storage of a member that is restored from an etcd snapshot.
//!
//! The imported data is in no log entry. It becomes a checkpoint, and the log starts out purged up to that
//! checkpoint, so the leader sends a snapshot to every member that joins later.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use kvorum_core::membership::Member;
use kvorum_core::types::{LogIndex, Term};
use kvorum_state::apply::Image;
use kvorum_state::engine::write_checkpoint;
use kvorum_storage::Checkpoints;
use kvorum_storage::segments::Segments;
use kvorum_storage::wal::{Options, Record, Wal};

use crate::codec;
use crate::log::checkpoint;
use crate::types::{LogId, Membership, RaftTerm, StoredMembership, client_index};

/// The position of the checkpoint on every restored member. Index 0 is reserved for a bootstrap entry.
fn imported_position() -> LogId {
    codec::position(RaftTerm::default().0, 1)
}

/// Durably writes `image` to the directory `snap` as the first checkpoint of a cluster of these voters.
/// `segments` must be the ones in `snap` that the image was loaded into.
pub fn write_imported_checkpoint(
    snap: &Path,
    segments: &Segments,
    image: Image,
    voters: &[Member],
) -> io::Result<()> {
    let last = imported_position();
    let nodes: BTreeMap<_, _> = voters.iter().map(|voter| (voter.id, voter.clone())).collect();
    let meta = codec::checkpoint_meta(&last, &StoredMembership::new(Some(last), Membership::from(nodes)));
    let (index, term) = (LogIndex(client_index(Some(last))), Term(last.leader_id.term.0));
    let state = image.into_checkpoint(index, term, voters.to_vec());
    write_checkpoint(&Checkpoints::open(snap, 0)?, segments, checkpoint::position(&last), &meta, &state)
        .map(drop)
}

/// Durably starts the log after the imported checkpoint. May be repeated until Raft has started.
pub fn create_imported_log(directory: &Path) -> io::Result<()> {
    let (wal, recovered) = Wal::open(directory, Options::default())?;
    let last = imported_position();
    let is_purged_elsewhere = recovered.purged.is_some_and(|(through, _)| through != last.index);
    if recovered.vote.is_some() || is_purged_elsewhere {
        return Err(codec::invalid_data(
            "contains the WAL of another member; use an empty --wal-dir".to_owned(),
        ));
    }
    let position = codec::position_bytes(&last);
    wal.write(vec![
        Record::Purged { through: last.index, position: position.clone() },
        Record::Committed(position),
    ])
}
