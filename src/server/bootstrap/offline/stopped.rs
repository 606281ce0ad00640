//! The data of a stopped member, for a snapshot in etcd's format. No file changes, so the volume may be read-only.
//!
//! A member saves its commit index lazily. After a crash, the end of its log can hold both acknowledged writes and
//! writes that the cluster never committed, and nothing on this disk distinguishes them. [`last_entry`] decides.

use std::io::{self, Write};

use kvorum_core::recovery::Position;
use kvorum_core::types::{LogIndex, MemberId, Revision};
use kvorum_raft::StoppedLog;
use kvorum_snapshot::{Export, HashKv};
use kvorum_state::apply::Applier;
use kvorum_state::standby::Phase;
use kvorum_storage::{Layout, ReadLock};

use crate::directory::identity::{IdentityFile, Stage};
use crate::directory::store::MemberDirectory;
use crate::error::Error;
use crate::host::Host;

/// The replicated state of a stopped member. The member cannot start while this value exists.
pub struct StoppedMember {
    pub name: String,
    /// Whether no other member can have committed anything.
    pub is_only_voter: bool,
    /// The number of entries at the end of the log that are not known to be committed.
    pub uncommitted_entries: u64,
    applier: Applier,
    _lock: Option<ReadLock>,
}

impl StoppedMember {
    /// Applies the committed log to the newest checkpoint, or the whole log if `include_uncommitted` is set.
    ///
    /// # Errors
    /// Fails if a member runs on the directory, or if the data is damaged, incomplete or from a later release.
    pub fn read(layout: &Layout, include_uncommitted: bool) -> io::Result<StoppedMember> {
        Self::read_on(&Host::default(), layout, include_uncommitted)
    }

    /// Like [`StoppedMember::read`], on any host.
    pub fn read_on(host: &Host, layout: &Layout, include_uncommitted: bool) -> io::Result<StoppedMember> {
        let lock = host.lock_for_reading(layout)?;
        let directory = MemberDirectory::open(host, layout).map_err(io::Error::other)?;
        let document = read_identity(&directory)?;
        let log = StoppedLog::open_on(directory.raft_files())?;
        let position = log.position()?;
        let is_only_voter = is_only_voter(&position, document.me);
        let last = last_entry(&position, is_only_voter, include_uncommitted);
        if last.0 == 0 {
            return Err(io::Error::other("the member has no committed data; use another member's directory"));
        }
        let applier = log.replay(last)?;
        if applier.state().import().is_some_and(|import| import.phase != Phase::Promoted) {
            return Err(io::Error::other(
                "the member is a standby, so it lacks leases and users; promote the cluster first",
            ));
        }
        let uncommitted_entries = if is_only_voter { 0 } else { position.last_index - position.committed };
        Ok(StoppedMember { name: document.name, is_only_voter, uncommitted_entries, applier, _lock: lock })
    }

    pub fn has_tenants(&self) -> bool {
        !self.applier.state().tenants().is_empty()
    }

    pub fn revision(&self) -> Revision {
        self.applier.state().store().revision()
    }

    /// Returns the hash of the history up to `revision`, or of all history if that is 0.
    pub fn hash_kv(&self, revision: Revision) -> Result<HashKv, kvorum_snapshot::Error> {
        let hashed = self.applier.state().store().hash_kv(revision);
        hashed.map(|(hash, _)| hash).map_err(kvorum_snapshot::Error::Revision)
    }

    /// Writes a snapshot with its checksum. Each value is verified as it is read.
    pub fn write_snapshot(&self, out: &mut dyn Write) -> io::Result<()> {
        Export::new(&self.applier.checkpoint())?.write_to(out)
    }
}

/// Returns the identity of a member whose files belong together.
fn read_identity(directory: &MemberDirectory) -> io::Result<IdentityFile> {
    directory.check_release().map_err(|error| io::Error::other(Error::from(error)))?;
    if let Some(reason) = directory.mismatch().or_else(|| directory.missing_wal()) {
        return Err(io::Error::other(reason));
    }
    match directory.document() {
        Some(IdentityFile { recovery: Some(_), .. }) => Err(io::Error::other(
            "a recovery was interrupted; start the member or run kvorumctl recover apply again to finish it",
        )),
        Some(document @ IdentityFile { stage: Stage::Member { .. } | Stage::Restored { .. }, .. }) => {
            Ok(document)
        }
        Some(_) => Err(io::Error::other("the member has never joined a cluster, so it has no data")),
        None => Err(io::Error::other("not a member's data directory: member/identity.json is missing")),
    }
}

fn is_only_voter(position: &Position, me: MemberId) -> bool {
    [&position.config, &position.applied_config].iter().all(|config| config.voters == [me.to_string()])
}

/// Returns the last entry to apply. The only voter would commit its whole log at its next start.
fn last_entry(position: &Position, is_only_voter: bool, include_uncommitted: bool) -> LogIndex {
    LogIndex(if is_only_voter || include_uncommitted { position.last_index } else { position.committed })
}

#[cfg(test)]
mod tests {
    use kvorum_core::recovery::Config;

    use super::*;

    #[test]
    fn entries_after_the_commit_index_need_a_single_voter_or_a_request() {
        let config = |voters: &str| Config {
            voters: voters.split(',').map(str::to_owned).collect(),
            ..Config::default()
        };
        for (committed_voters, last_voters, include_uncommitted, expected) in [
            ("1", "1", false, 9),
            ("1,2,3", "1,2,3", false, 7),
            ("1,2,3", "1,2,3", true, 9),
            // A learner, a promotion and a removal.
            ("2", "2", false, 7),
            ("1", "1,2", false, 7),
            ("1,2", "1", false, 7),
        ] {
            let (applied_config, config) = (config(committed_voters), config(last_voters));
            let position =
                Position { committed: 7, last_index: 9, applied_config, config, ..Position::default() };
            let last = last_entry(&position, is_only_voter(&position, MemberId(1)), include_uncommitted);
            assert_eq!(last.0, expected, "{committed_voters} to {last_voters}");
        }
    }
}
