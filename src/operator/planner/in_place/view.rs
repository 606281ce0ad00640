//! Presents a restore in place to the other planners as the bootstrap of a new cluster.

use kvorum_api::{Bootstrap, InPlaceRestore, RestoreBootstrap};

use crate::import::{JobKind, JobRequest};
use crate::observed::{Disk, Observed};

/// The limit of `bumpRevision`.
const BUMP_MAX: i64 = 1_000_000_000_000;

/// Moves the replaced volumes out of `disks`. Until the restore ends, it also replaces `spec.bootstrap`.
pub fn view(mut observed: Observed) -> Observed {
    let Some(status) = observed.status.in_place_restore.as_ref().filter(|_| !observed.deleting) else {
        return observed;
    };
    let replaced = status.current.as_ref().and_then(|current| current.replaced.as_ref());
    let first = replaced.map(|replaced| replaced.next_ordinal).or(status.first_ordinal).unwrap_or_default();
    if replaced.is_some() {
        observed.spec.bootstrap = bootstrap(&observed);
    }
    observed.status.next_ordinal = observed.status.next_ordinal.max(first);
    let is_old = |ordinal: u32| i64::from(ordinal) < i64::from(first);
    observed.replaced_disks =
        observed.disks.extract_if(.., |name, disk| is_old(name.ordinal()) && !is_retired(disk)).collect();
    observed
}

/// Returns the settings of a job, and the path of the field that names its source.
pub fn job_source(observed: &Observed, request: &JobRequest) -> (Bootstrap, &'static str) {
    let in_place = observed.current_restore().is_some_and(|current| current.replaced.is_some());
    match request.kind {
        _ if request.schedule.is_some() => {
            let restore = Some(RestoreBootstrap { schedule: request.schedule.clone(), ..Default::default() });
            (Bootstrap { restore, ..Bootstrap::default() }, "the KvorumBackupSchedule")
        }
        JobKind::Verify => (bootstrap(observed), "spec.recovery.restore"),
        JobKind::Restore if in_place => (bootstrap(observed), "spec.recovery.restore"),
        JobKind::Restore | JobKind::Survey => (observed.spec.bootstrap.clone(), "spec.bootstrap.restore"),
        JobKind::Follow | JobKind::Promote | JobKind::Forward => {
            (observed.spec.bootstrap.clone(), "spec.bootstrap.migrate")
        }
    }
}

pub(crate) fn is_retired(disk: &Disk) -> bool {
    disk.mark.as_ref().is_some_and(|mark| mark.retired)
}

/// The new members get a static member list, because a discovery token can be used only once.
fn bootstrap(observed: &Observed) -> Bootstrap {
    let restore = match observed.restore_request() {
        Some(request) => RestoreBootstrap { bump_revision: bump(observed, request), ..source(request) },
        // No job starts after a cancellation, but the members must stay in standby.
        None => RestoreBootstrap { directory: Some("/".to_owned()), ..RestoreBootstrap::default() },
    };
    let transfer_pod = observed.spec.bootstrap.transfer_pod.clone();
    Bootstrap { restore: Some(restore), transfer_pod, ..Bootstrap::default() }
}

pub(super) fn source(request: &InPlaceRestore) -> RestoreBootstrap {
    let InPlaceRestore {
        backup,
        schedule,
        store,
        directory,
        identity_secret,
        history,
        backup_id,
        to_revision,
        to_time,
        lower_revisions: _,
        confirm: _,
    } = request.clone();
    RestoreBootstrap {
        backup,
        schedule,
        store,
        directory,
        identity_secret,
        history,
        backup_id,
        to_revision,
        to_time,
        ..Default::default()
    }
}

/// The bump is added to the highest revision in the store, which may be far below the one that clients have seen.
/// From 0.4, `kvorumctl` is given that revision instead.
fn bump(observed: &Observed, request: &InPlaceRestore) -> i64 {
    if observed.current_restore().is_some_and(|current| current.verified_bytes.is_some()) {
        return RestoreBootstrap::default().bump_revision;
    }
    let current = observed.current_restore().filter(|current| super::is_for(&current.confirmation, request));
    let stored = current.and_then(|current| current.verified_revision).unwrap_or_default();
    let shortfall = (observed.status.revision_floor.unwrap_or_default() - stored).max(0);
    RestoreBootstrap::default().bump_revision.saturating_add(shortfall).min(BUMP_MAX)
}
