//! Checks that members acknowledge entries and grant votes only after syncing them.
//!
//! A power cut shows such a bug only if it hits enough members at the right time. This check instead reads what the
//! disks have synced: a quorum must hold each leader's term and each committed index. That is slow, so it samples, and
//! only while a volume is full.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Buf;
use kvorum_raft::Status;
use kvorum_storage::Checkpoints;
use kvorum_storage::wal::Look;

use crate::disk::{SNAP_DIRECTORY, WAL_DIRECTORY};
use crate::trace::{self, count, fail};
use crate::world::{Machine, World, millis};

const INTERVAL: Duration = millis(500);

/// A term and a client index.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Progress {
    term: u64,
    index: u64,
}

#[derive(Default)]
pub(crate) struct SyncCheck {
    checked: Progress,
    due_at: Duration,
}

impl SyncCheck {
    pub(crate) fn observe(&mut self, world: &World) {
        if world.machines.values().all(|machine| machine.disk.filler.is_none()) {
            return;
        }
        let statuses = || world.machines.values().filter_map(Machine::status);
        let claimed = Progress {
            term: statuses()
                .filter(Status::is_leader)
                .map(|status| status.term.0)
                .fold(self.checked.term, u64::max),
            index: statuses().map(|status| status.committed.0).fold(self.checked.index, u64::max),
        };
        if claimed == self.checked || (claimed.term == self.checked.term && trace::now() < self.due_at) {
            return;
        }
        (self.checked, self.due_at) = (claimed, trace::now() + INTERVAL);
        let synced: Vec<_> = world.machines.values().map(read_synced).collect();
        let has_quorum = |test: &dyn Fn(&Progress) -> bool| {
            synced.iter().filter(|synced| synced.as_ref().is_none_or(test)).count() > world.config.minority()
        };
        if !has_quorum(&|synced| synced.term >= claimed.term)
            || !has_quorum(&|synced| synced.index >= claimed.index)
        {
            fail(
                "synced",
                format_args!("the cluster has reached {claimed:?}, but its disks have synced {synced:?}"),
            );
        }
        count("synced quorum checked beside a full disk");
    }
}

/// Returns `None` if damage hides how far the disk has got.
fn read_synced(machine: &Machine) -> Option<Progress> {
    let fs = machine.disk.fs.copy_synced();
    let wal = Look::on(&fs, Path::new(WAL_DIRECTORY)).ok().filter(|wal| wal.damage.is_none())?.recovered;
    let checkpoint = Checkpoints::existing_on(Arc::new(fs), Path::new(SNAP_DIRECTORY)).latest().ok()?;
    let last =
        wal.last.max(wal.purged.map(|(index, _)| index)).max(checkpoint.map(|file| file.position.index));
    // A vote begins with its term.
    Some(Progress {
        term: wal.vote.map_or(0, |mut vote| vote.get_u64_le()),
        index: last.map_or(0, |last| last + 1),
    })
}
