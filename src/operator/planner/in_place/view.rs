//! Presents a restore in place to the other planners as the bootstrap of a new cluster.

use kvorum_api::{Bootstrap, InPlaceRestore, RestoreBootstrap};

use crate::import::{JobKind, JobRequest};
use crate::observed::{Observed, Volume};

/// Moves the replaced volumes out of `members`. Until the restore ends, it also replaces `spec.bootstrap`.
pub fn view(mut observed: Observed) -> Observed {
    let Some(status) = observed.memory().in_place_restore.filter(|_| !observed.deleting) else {
        return observed;
    };
    let replaced = status.current.as_ref().and_then(|current| current.replaced.as_ref());
    let first = replaced.map(|replaced| replaced.next_ordinal).or(status.first_ordinal).unwrap_or_default();
    if replaced.is_some() {
        observed.spec.bootstrap = bootstrap(&observed);
    }
    observed.raise_next_ordinal(first);
    let is_old = |ordinal: u32| i64::from(ordinal) < i64::from(first);
    for (name, member) in observed.members.iter_mut().filter(|(name, _)| is_old(name.ordinal())) {
        if let Some(volume) = member.volume.take_if(|volume| !is_retired(volume)) {
            observed.replaced_volumes.insert(name.clone(), volume);
        }
    }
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
        JobKind::Restore | JobKind::Survey => {
            let mut bootstrap = observed.spec.bootstrap.clone();
            bootstrap.restore = bootstrap.restore.or(observed.ignored_restore.as_deref().cloned());
            (bootstrap, "spec.bootstrap.restore")
        }
        JobKind::Follow | JobKind::Promote | JobKind::Forward => {
            (observed.spec.bootstrap.clone(), "spec.bootstrap.migrate")
        }
    }
}

pub(crate) fn is_retired(volume: &Volume) -> bool {
    volume.annotations.as_ref().is_some_and(|annotations| annotations.retired)
}

/// The new members get a static member list, because a discovery token can be used only once.
fn bootstrap(observed: &Observed) -> Bootstrap {
    let restore = match observed.restore_request() {
        Some(request) => source(request),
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
        role,
        accept,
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
        role,
        accept,
        backup_id,
        to_revision,
        to_time,
        ..Default::default()
    }
}
