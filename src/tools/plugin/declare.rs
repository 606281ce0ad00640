//! `declare`: answers whether a history in a schedule's store is production or a copy.
//!
//! The answer must reach the store, for which only a backup's Pod has the credentials. So it travels on an extra
//! backup of the schedule, whose result also updates the condition HistoriesKnown.

use anyhow::{Context, Result, bail, ensure};
use jiff::Timestamp;
use kube::ResourceExt;
use kvorum_api::{BackupPhase, KvorumBackup};
use kvorum_planner::backup::schedule::new_backup;
use kvorum_planner::backup::unrelated::reported_role;
use kvorum_planner::names::CONFIRM;

use crate::backup::{Create, find_schedule};
use crate::cli::Target;
use crate::output;
use crate::session::{Progress, Session};

#[derive(clap::Args)]
#[command(group = clap::ArgGroup::new("role").required(true))]
pub(crate) struct Args {
    #[command(flatten)]
    target: Target,
    /// The history that the condition HistoriesKnown names is production, so restores take it
    #[arg(long, group = "role")]
    replace: bool,
    /// That history is a copy, so restores pass over it
    #[arg(long, group = "role")]
    copy: bool,
    /// The schedule that reports it. Defaults to the cluster's only schedule
    #[arg(long)]
    schedule: Option<String>,
    #[command(flatten)]
    create: Create,
}

pub(crate) async fn run(session: &Session, args: Args) -> Result<()> {
    let cluster = session.cluster(args.target.cluster.as_deref()).await?.name_any();
    let schedule = find_schedule(session, &cluster, args.schedule.as_deref()).await?;
    let name = schedule.name_any();
    let report = schedule.status.as_ref().and_then(|status| status.unrelated_histories.as_ref());
    let role = report.and_then(|report| report.open_role.as_ref()).map(reported_role).with_context(|| {
        format!(
            "schedule {name} reports no undeclared history; to change a role, run `kvorumctl backup declare`"
        )
    })?;
    ensure!(
        !role.token.is_empty(),
        "{cluster} runs Kvorum 0.7, which cannot do this; run the command in the schedule's condition HistoriesKnown"
    );
    let (verb, meaning) = if args.replace { ("replace", "production") } else { ("copy", "a copy") };
    output::note(format!("In the store, {}. Declaring {} {meaning}.", role.cause(), role.history));
    let mut backup = new_backup(&schedule, Timestamp::now());
    backup.annotations_mut().insert(CONFIRM.to_owned(), format!("{verb}-{}", role.token));
    args.create.run(session, backup, progress).await
}

fn progress(backup: &KvorumBackup) -> Result<Progress> {
    let (name, status) = (backup.name_any(), backup.status.clone().unwrap_or_default());
    let message = status.conditions.first().map(|condition| condition.message.clone()).unwrap_or_default();
    match (status.phase, status.unrelated_histories.and_then(|report| report.open_role)) {
        (Some(BackupPhase::Failed), _) => {
            bail!("nothing was declared, because backup {name} failed: {message}")
        }
        (Some(BackupPhase::Succeeded), None) => {
            Ok(Progress::Done("Declared. The store has no open role.".to_owned()))
        }
        (Some(BackupPhase::Succeeded), Some(open)) => {
            let answer = backup.annotations().get(CONFIRM).map_or("", String::as_str);
            ensure!(
                !answer.ends_with(&open.token),
                "the store did not take the declaration; run the command again"
            );
            Ok(Progress::Done(format!(
                "Another role is open: {}. Run the command again.",
                reported_role(&open).cause()
            )))
        }
        _ => Ok(Progress::Running(message)),
    }
}
