//! `migrate promote`, `forward`, `unlock`, `mirror`, `return`, `emergency-return`, `finish` and `failover`.

use std::time::Duration;

use kvorum_core::transfer::check::Hazard;
use kvorum_core::transfer::guide::MOVE_BACKUPS;
use kvorum_core::transfer::{FailureReason, TransferError};
use kvorum_migrate::{self as migrate, ReturnOptions, SwitchOptions};

use super::connect::{read_accepted, read_clients, read_migration, read_source};
use super::output::print_status;
use super::step::{perform, run_step, step};
use crate::base::command::Command;
use crate::base::fail::Failure;
use crate::base::flags::parse_duration;
use crate::base::options::non_empty;
use crate::base::session::Session;
use crate::base::stderr::{log_line, say};
use crate::base::stdout::print;

const TIMEOUT_MAX: Duration = Duration::from_mins(10);

pub(super) const FENCE_NOTICE: &str = "this raises a CORRUPT alarm at the source: its /health and /readyz will fail, \
    and alerts on them will fire; a restart does not unlock it; do not disarm the alarm with etcdctl";

/// The target is down during an emergency return, so its tenants cannot be listed.
const TENANT_LIMITS_LOST: &str =
    "tenant limits are not copied to the source; if the target had any, they no longer apply";

pub(super) fn commands() -> [Command; 8] {
    let mirror = step("mirror", "Keeps the source current after the switch, as a way back", mirror)
        .details("The follower must be running.");
    let failover = step("failover", "Promotes the target while its source is lost", failover)
        .details("Without --accept-loss-after, it only states the possible loss.");
    [
        step("promote", "Verifies the copy and makes it writable", promote).details(
            "Say what becomes of the source: --fence locks it, and --accept=WritableSource leaves it writable. A target \
             that forwards always locks it. If the promotion is refused, the target keeps following.",
        ),
        step("forward", "Makes the target pass client requests to the source", forward)
            .details("Every member of the target needs --kvorum-source-endpoints."),
        step("unlock", "Aborts an unfinished promotion and unlocks the source", unlock),
        Command { synopsis: "<--source-endpoints=<LIST>|--config-file=<PATH>> --clients-cut-off", ..mirror },
        step("return", "Makes the source the primary again; the target forwards to it", back)
            .details("The follower must be running."),
        step("emergency-return", "Makes the source the primary while the target is lost", emergency_return)
            .details("It needs only the source. Without --target-stopped, it only states the possible loss."),
        step("finish", "Ends the way back and leaves the source locked", finish)
            .details("After a failover, it locks the old primary and reports the lost revisions."),
        Command { synopsis: "", ..failover },
    ]
}

#[derive(clap::Args)]
#[command(next_help_heading = "Promotion")]
struct PromoteOptions {
    /// Lock the source with a CORRUPT alarm, so that its writers need not stop
    #[arg(long)]
    fence: bool,
    /// How long the source must stay without direct writes after the final snapshot
    #[arg(long, default_value = "1s", value_parser = parse_duration)]
    quiet_period: Duration,
    /// With --fence: abort if the source is locked for longer without a promotion
    #[arg(long, default_value = "5s", value_parser = parse_duration)]
    timeout: Duration,
}

async fn promote(mut session: Session, options: PromoteOptions) -> Result<(), Failure> {
    let migration = read_migration(&mut session);
    let work = async {
        let migration = migration?;
        if !options.fence && !migration.is_forwarding().await? {
            return migration.promote(options.quiet_period).await;
        }
        let options = read_options(options.timeout, options.quiet_period)?;
        say(&log_line("warn", FENCE_NOTICE, &[]));
        migration.promote_fenced(options).await
    };
    run_step(&session, work).await
}

#[derive(clap::Args)]
#[command(next_help_heading = "Forwarding")]
struct ForwardOptions {
    /// Stop forwarding; the target refuses clients again
    #[arg(long)]
    stop: bool,
    /// Refuse unless the source has auth enabled
    #[arg(long)]
    require_auth: bool,
}

async fn forward(mut session: Session, options: ForwardOptions) -> Result<(), Failure> {
    if options.stop {
        let clients = read_clients(&mut session);
        return run_step(&session, async { migrate::stop_forwarding(&clients?.0).await }).await;
    }
    let migration = read_migration(&mut session);
    run_step(&session, async { migration?.forward(options.require_auth).await }).await
}

#[derive(clap::Args)]
#[command(next_help_heading = "Confirmation")]
struct UnlockOptions {
    /// Disarm the fence with this ID even though the target may be promoted
    #[arg(long)]
    force_fence: Option<String>,
}

async fn unlock(mut session: Session, options: UnlockOptions) -> Result<(), Failure> {
    let migration = read_migration(&mut session);
    let parse = |text: &str| {
        u64::from_str_radix(text, 16).map_err(|_| {
            invalid(format!("--force-fence={text:?} is not a fence; run the command without it first"))
        })
    };
    let work = async { migration?.unlock(non_empty(&options.force_fence).map(parse).transpose()?).await };
    run_step(&session, work).await
}

#[derive(clap::Args)]
#[command(next_help_heading = "Way back")]
struct MirrorOptions {
    /// Confirm that no client can reach the source any more
    #[arg(long)]
    clients_cut_off: bool,
    /// How long to wait for the follower to unlock the source
    #[arg(long, default_value = "1m", value_parser = parse_duration)]
    wait: Duration,
}

async fn mirror(mut session: Session, options: MirrorOptions) -> Result<(), Failure> {
    let migration = read_migration(&mut session);
    let work = async { migration?.start_mirror(options.clients_cut_off, options.wait).await };
    run_step(&session, work).await
}

#[derive(clap::Args)]
#[command(next_help_heading = "Return")]
struct BackOptions {
    /// Abort if writes are held for longer
    #[arg(long, default_value = "5s", value_parser = parse_duration)]
    timeout: Duration,
    /// How long the follower may take to verify the source and catch up
    #[arg(long, default_value = "5m", value_parser = parse_duration)]
    wait: Duration,
    /// Return even if users or roles have changed since the switch
    #[arg(long)]
    discard_auth_changes: bool,
}

async fn back(mut session: Session, options: BackOptions) -> Result<(), Failure> {
    let migration = read_migration(&mut session);
    let work = async {
        let options = ReturnOptions {
            hold_limit: check_timeout(options.timeout)?,
            wait: options.wait,
            discards_auth_changes: options.discard_auth_changes,
        };
        let migration = migration?;
        crate::kvorum::tenant::warnings::before_return(&migration.target).await;
        migration.return_to_source(options).await
    };
    run_step(&session, work).await
}

#[derive(clap::Args)]
#[command(next_help_heading = "Confirmation")]
struct EmergencyOptions {
    /// Confirm that the target is stopped or cut off, and that all clients will restart
    #[arg(long)]
    target_stopped: bool,
    /// Confirm also that the target will never serve again, which is needed after finish
    #[arg(long)]
    target_deleted: bool,
}

async fn emergency_return(mut session: Session, options: EmergencyOptions) -> Result<(), Failure> {
    let clients = read_source(&mut session);
    let work = async {
        let (source, target) = clients?;
        let assurance = match (options.target_deleted, options.target_stopped) {
            (true, _) => migrate::Assurance::TargetDeleted,
            (false, true) => migrate::Assurance::TargetStopped,
            (false, false) => migrate::Assurance::None,
        };
        migrate::emergency_return(&source, target.as_ref(), assurance).await
    };
    let status = perform(&session, work).await?;
    say(&log_line("warn", TENANT_LIMITS_LOST, &[]));
    if session.write_out() == "json" {
        return print_status(&session, status);
    }
    let (revision, next) = (status.source_revision.unwrap_or_default(), status.next_step.unwrap_or_default());
    print(format!("Returned at revision {revision}: {next}.\n"))
}

#[derive(clap::Args)]
#[command(next_help_heading = "Confirmation")]
struct FinishOptions {
    /// Undo an emergency return, and lose the source's writes since then
    #[arg(long)]
    reclaim: bool,
}

async fn finish(mut session: Session, options: FinishOptions) -> Result<(), Failure> {
    let migration = read_migration(&mut session);
    run_step(&session, async { migration?.finish(options.reclaim).await }).await?;
    say(&log_line("info", MOVE_BACKUPS, &[]));
    Ok(())
}

#[derive(clap::Args)]
#[command(next_help_heading = "Failover")]
struct FailoverOptions {
    /// Confirm the loss of all writes after this revision of the target
    #[arg(long)]
    accept_loss_after: Option<i64>,
    /// Revisions to skip, so that watchers list again
    #[arg(long, default_value = "1000000000")]
    bump_revision: i64,
    /// Promote even if the source's users and roles were never copied
    #[arg(long)]
    without_auth: bool,
}

async fn failover(mut session: Session, options: FailoverOptions) -> Result<(), Failure> {
    let clients = read_clients(&mut session);
    let work = async {
        let options = migrate::FailoverOptions {
            accepted_revision: options.accept_loss_after,
            bump: options.bump_revision,
            without_auth: options.without_auth,
            accepts_open_access: read_accepted(&session)?.contains(&Hazard::OpenAccess),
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

pub(super) fn read_options(
    timeout: Duration,
    quiet_period: Duration,
) -> Result<SwitchOptions, TransferError> {
    Ok(SwitchOptions { limit: check_timeout(timeout)?, quiet_period })
}

fn check_timeout(timeout: Duration) -> Result<Duration, TransferError> {
    match timeout {
        limit if (Duration::from_millis(1)..=TIMEOUT_MAX).contains(&limit) => Ok(limit),
        limit => Err(invalid(format!("--timeout={limit:?} must be between 1ms and 10m"))),
    }
}

fn invalid(message: String) -> TransferError {
    FailureReason::InvalidArgument.error(message)
}
