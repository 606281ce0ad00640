//! Chooses the source that a job reads.

use kvorum_api::{Bootstrap, RestoreBootstrap};

use super::backups::request_to_verify;
use crate::assess::{Origin, assess};
use crate::import::{JobKind, JobRequest};
use crate::observed::Observed;

/// Returns the settings of a job, and the path of the field that names its source.
pub fn job_source(observed: &Observed, request: &JobRequest) -> (Bootstrap, &'static str) {
    let written = &observed.spec.bootstrap;
    let in_place = || {
        let unconfirmed = observed.current_restore().is_none().then(|| request_to_verify(observed)).flatten();
        let request = observed.restore_request().or(unconfirmed.as_ref());
        let restore = Origin::InPlace(request).restore().map(|source| source.into_owned());
        let bootstrap =
            Bootstrap { restore, transfer_pod: written.transfer_pod.clone(), ..Bootstrap::default() };
        let is_requested = observed.spec.recovery.restore.is_some();
        (bootstrap, if is_requested { "spec.recovery.restore" } else { "the backups' spec.store" })
    };
    match request.kind {
        _ if request.schedule.is_some() => {
            let restore = Some(RestoreBootstrap { schedule: request.schedule.clone(), ..Default::default() });
            (Bootstrap { restore, ..Bootstrap::default() }, "the KvorumBackupSchedule")
        }
        JobKind::Verify => in_place(),
        _ if matches!(assess(observed).origin(), Origin::InPlace(_)) => in_place(),
        // A survey also reads a source that has no effect yet.
        JobKind::Restore | JobKind::Survey => (written.clone(), "spec.bootstrap.restore"),
        JobKind::Follow | JobKind::Promote | JobKind::Forward => (written.clone(), "spec.bootstrap.migrate"),
    }
}
