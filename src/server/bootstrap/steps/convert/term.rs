//! Continues etcd's Raft terms in the converted cluster.
//!
//! The cluster ID stays, and clients such as Patroni ignore a member whose term is below one that they have seen from
//! that cluster. So each member begins with a vote in the highest term of all members' etcd WALs. If etcd reached
//! term 8, the first leader is elected in term 9.
//!
//! A vote in the WAL of a member that has not started marks that WAL as another member's, in every release. The vote
//! therefore follows the start, and `identity.json` carries the term across a crash between the two.

use kvorum_core::types::Term;
use kvorum_raft::RaftFiles;

use super::open::TERM_OF_RESTORE;
use super::read_record;
use crate::directory::identity::IdentityFile;
use crate::error::DiskError;
use crate::status::local_member::LocalMember;

/// Copies etcd's term from the record of the conversion to the identity. Call it before the member enters its cluster.
pub(crate) fn remember_etcd_term(local: &LocalMember) -> Result<(), DiskError> {
    let term = read_record(local).map(|record| record.highest_term());
    if term <= Some(TERM_OF_RESTORE) {
        return Ok(());
    }
    set_etcd_term(local, term)
}

/// Moves a remembered term from the identity to the WAL. Call it after the member has entered its cluster.
pub(crate) fn vote_in_etcd_term(local: &LocalMember) -> Result<(), DiskError> {
    let Some(IdentityFile { me, etcd_term: Some(term), .. }) = local.directory.document() else {
        return Ok(());
    };
    let files = RaftFiles { fs: local.host.volume.clone(), ..local.directory.raft_files().clone() };
    files.store_first_vote(me, Term(term)).map_err(|source| DiskError::new(&files.wal, source))?;
    set_etcd_term(local, None)
}

fn set_etcd_term(local: &LocalMember, etcd_term: Option<u64>) -> Result<(), DiskError> {
    local.directory.update(|old| ((), old.map(|old| IdentityFile { etcd_term, ..old.clone() })))
}
