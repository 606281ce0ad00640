//! `migrate forward`, `unlock`, `mirror`, `return`, `emergency-return`, `finish` and `failover`.

use std::time::Duration;

use kvorum_core::transfer::check::Hazard;
use kvorum_core::transfer::guide::MOVE_BACKUPS;
use kvorum_core::transfer::switch::SwitchStatus;
use kvorum_core::transfer::{FailureReason, TransferError};
use kvorum_migrate::{self as migrate, FailoverOptions, ReturnOptions, SwitchOptions};

use super::connect::{read_accepted, read_clients, read_migration, read_source};
use super::{perform, print_status, run_step};
use crate::base::fail::Failure;
use crate::base::flags::Flags;
use crate::base::session::Session;
use crate::base::stderr::{log_line, say};
use crate::base::stdout::print;

const TIMEOUT_MAX: Duration = Duration::from_mins(10);

pub(super) const FENCE_NOTICE: &str = "this raises a CORRUPT alarm at the source: its /health and /readyz will fail, \
    and alerts on them will fire; a restart does not unlock it; do not disarm the alarm with etcdctl";

/// The target is down during an emergency return, so its tenants cannot be listed.
const TENANT_LIMITS_LOST: &str =
    "tenant limits are not copied to the source; if the target had any, they no longer apply";

pub(crate) async fn forward(mut session: Session) -> Result<(), Failure> {
    if session.flags.bool("stop") {
        let clients = read_clients(&mut session);
        return run_step(&session, async { migrate::stop_forwarding(&clients?.0).await }).await;
    }
    let (migration, flags) = (read_migration(&mut session), &session.flags);
    run_step(&session, async { migration?.forward(flags.bool("require-auth")).await }).await
}

pub(crate) async fn unlock(mut session: Session) -> Result<(), Failure> {
    let (migration, flags) = (read_migration(&mut session), &session.flags);
    let parse = |text: &str| {
        u64::from_str_radix(text, 16).map_err(|_| {
            invalid(format!("--force-fence={text:?} is not a fence; run the command without it first"))
        })
    };
    let work = async { migration?.unlock(flags.non_empty("force-fence").map(parse).transpose()?).await };
    run_step(&session, work).await
}

pub(crate) async fn mirror(mut session: Session) -> Result<(), Failure> {
    let (migration, flags) = (read_migration(&mut session), &session.flags);
    let work = async { migration?.start_mirror(flags.bool("clients-cut-off"), flags.duration("wait")).await };
    run_step(&session, work).await
}

pub(crate) async fn back(mut session: Session) -> Result<(), Failure> {
    let (migration, flags) = (read_migration(&mut session), &session.flags);
    let work = async {
        let options = ReturnOptions {
            hold_limit: read_timeout(flags)?,
            wait: flags.duration("wait"),
            discards_auth_changes: flags.bool("discard-auth-changes"),
        };
        let migration = migration?;
        crate::kvorum::tenant::warnings::before_return(&migration.target).await;
        migration.return_to_source(options).await
    };
    let mut status = perform(&session, work).await?;
    // A target before Kvorum 0.5 does not report the direction.
    status.switch.iter_mut().for_each(|switch| switch.returned = true);
    print_status(&session, status)
}

pub(crate) async fn emergency_return(mut session: Session) -> Result<(), Failure> {
    let (clients, flags) = (read_source(&mut session), &session.flags);
    let work = async {
        let (source, target) = clients?;
        let assurance = match (flags.bool("target-deleted"), flags.bool("target-stopped")) {
            (true, _) => migrate::Assurance::TargetDeleted,
            (false, true) => migrate::Assurance::TargetStopped,
            (false, false) => migrate::Assurance::None,
        };
        migrate::emergency_return(&source, target.as_ref(), assurance).await
    };
    let status = perform(&session, work).await?;
    say(&log_line("warn", TENANT_LIMITS_LOST, &[]));
    if flags.text("write-out") == "json" {
        return print_status(&session, status);
    }
    let (revision, next) = (status.source_revision.unwrap_or_default(), status.next_step.unwrap_or_default());
    print(format!("Returned at revision {revision}: {next}.\n"))
}

pub(crate) async fn finish(mut session: Session) -> Result<(), Failure> {
    let (migration, flags) = (read_migration(&mut session), &session.flags);
    run_step(&session, async { migration?.finish(flags.bool("reclaim")).await }).await?;
    say(&log_line("info", MOVE_BACKUPS, &[]));
    Ok(())
}

pub(crate) async fn failover(mut session: Session) -> Result<(), Failure> {
    let (clients, flags) = (read_clients(&mut session), &session.flags);
    let work = async {
        let options = FailoverOptions {
            accepted_revision: flags.changed("accept-loss-after").then(|| flags.int("accept-loss-after")),
            bump: flags.int("bump-revision"),
            without_auth: flags.bool("without-auth"),
            accepts_open_access: read_accepted(flags)?.contains(&Hazard::OpenAccess),
        };
        if options.bump < 1 {
            return Err(invalid(format!(
                "--bump-revision={} must exceed the number of lost revisions",
                options.bump
            )));
        }
        let (target, source) = clients?;
        migrate::fail_over(&target, source.as_ref(), options).await
    };
    run_step(&session, work).await
}

pub(super) fn read_options(flags: &Flags) -> Result<SwitchOptions, TransferError> {
    Ok(SwitchOptions { limit: read_timeout(flags)?, quiet_period: flags.duration("quiet-period") })
}

fn read_timeout(flags: &Flags) -> Result<Duration, TransferError> {
    match flags.duration("timeout") {
        limit if (Duration::from_millis(1)..=TIMEOUT_MAX).contains(&limit) => Ok(limit),
        limit => Err(invalid(format!("--timeout={limit:?} must be between 1ms and 10m"))),
    }
}

fn invalid(message: String) -> TransferError {
    FailureReason::InvalidArgument.error(message)
}

pub(super) fn fields(switch: &SwitchStatus) -> [(&'static str, Option<String>); 14] {
    let flag = |is_set: bool| is_set.then(|| "true".to_owned());
    [
        ("mode", Some(format!("{:?}", switch.mode))),
        ("fence", switch.fence.clone()),
        ("source-locked", flag(switch.source_locked)),
        ("failed-over", flag(switch.failed_over)),
        ("abandoned", flag(switch.abandoned)),
        ("returned", flag(switch.returned)),
        ("auth-changed", flag(switch.auth_changed)),
        ("synced-at", switch.synced_at.map(|time| time.to_string())),
        (
            "seconds-without-direct-writes",
            switch.seconds_without_direct_writes.map(|seconds| seconds.to_string()),
        ),
        ("last-direct-revision", switch.last_direct_revision.map(|revision| revision.to_string())),
        ("mirror-lag-revisions", switch.mirror_lag_revisions.map(|lag| lag.to_string())),
        ("deferred-compaction", switch.deferred_compaction.map(|revision| revision.to_string())),
        ("lost-revisions", switch.lost_revisions.map(|count| count.to_string())),
        ("message", switch.message.clone()),
    ]
}
