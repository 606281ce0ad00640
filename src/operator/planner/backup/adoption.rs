//! Reconnects a `KvorumBackup` that lost its status with its stored backup.
//!
//! Velero and `kubectl apply` recreate a resource with its annotations, but with a new UID and no status. So the
//! operator copies the ID of each successful backup into an annotation. An unfinished resource with that annotation
//! only verifies the stored backup: it takes no snapshot, prunes nothing and does not need the cluster.

use kube::ResourceExt;
use kvorum_api::{KvorumBackup, KvorumBackupStatus};

use super::attempt::is_finished;

/// The annotation with a successful backup's name in the store.
pub const BACKUP_ID: &str = "kvorum.dev/backup-id";

/// Returns the ID of the stored backup that the resource has yet to adopt.
pub fn pending_id(backup: &KvorumBackup) -> Option<&str> {
    recorded_id(backup).filter(|_| !backup.status.as_ref().is_some_and(is_finished))
}

/// Returns whether the resource stands for an earlier backup, or failed to find it.
pub fn is_adoption(backup: &KvorumBackup) -> bool {
    match backup.status.as_ref().filter(|status| status.backup_id.is_some()) {
        Some(succeeded) => succeeded.adopted,
        None => recorded_id(backup).is_some(),
    }
}

/// Returns the value that the annotation must be changed to.
pub(super) fn id_to_record(backup: &KvorumBackup, status: &KvorumBackupStatus) -> Option<String> {
    status.backup_id.clone().filter(|id| backup.annotations().get(BACKUP_ID) != Some(id))
}

/// Ignores the ID of another resource, because a manifest that was copied and renamed asks for a new backup.
fn recorded_id(backup: &KvorumBackup) -> Option<&str> {
    let id = backup.annotations().get(BACKUP_ID)?;
    let suffix = id.strip_prefix(&backup.name_any())?;
    let is_own = match backup.spec.schedule_name {
        Some(_) => suffix.is_empty(),
        None => suffix.replace(|c: char| c.is_ascii_digit(), "0") == "-00000000-000000",
    };
    is_own.then_some(id.as_str())
}
