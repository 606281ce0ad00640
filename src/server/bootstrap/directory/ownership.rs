//! Checks that the data directory and the WAL directory belong together. Does no I/O.

use crate::directory::identity::{DirectoryOwner, IdentityFile, Stage};

/// Returns why the files must not be used: they are quarantined, incomplete, or belong to different members.
pub(crate) fn find_mismatch(
    document: Option<&IdentityFile>,
    owner: Option<&DirectoryOwner>,
) -> Option<String> {
    let Some(document) = document else {
        return Some(format!(
            "the WAL belongs to member {}, but identity.json is missing, so the data directory was lost. \
             If the cluster has a quorum, replace the member. Otherwise keep all files",
            owner?.member
        ));
    };
    match (&document.stage, owner) {
        (Stage::Member { .. }, Some(owner)) if *owner == document.owner() => {
            document.quarantine_reason().map(str::to_owned)
        }
        (Stage::Member { .. }, Some(owner)) => Some(format!(
            "the data directory belongs to member {}, but the WAL belongs to member {}; check \
             --data-dir and --wal-dir, or DIR=WAL-DIR in kvorumctl recover",
            document.me, owner.member
        )),
        (Stage::Member { .. }, None) => Some(format!(
            "member {} has started before, but its WAL is missing or has no owner.json. If the WAL is in another \
             directory, set --wal-dir, or write DIR=WAL-DIR in kvorumctl recover. Otherwise replace the member if the \
             cluster has a quorum, or else keep this directory and run kvorumctl recover plan",
            document.me
        )),
        (Stage::Restored { .. }, Some(owner)) if *owner != document.owner() => Some(
            "the data directory was restored from a snapshot, but the WAL is from before the restore; \
             use an empty --wal-dir"
                .to_owned(),
        ),
        _ => None,
    }
}
