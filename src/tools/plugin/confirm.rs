//! `confirm`: shows the decision that the operator is waiting for, and accepts exactly that one.

use anyhow::{Context, Result, bail, ensure};
use kube::ResourceExt;
use kvorum_api::{KvorumCluster, PendingConfirmation};
use kvorum_planner::names::CONFIRM;
use serde_json::json;

use crate::appliers::Conflicts;
use crate::cli::{Target, Wait};
use crate::output;
use crate::session::{Progress, Session, require_active, see_status, status_of, target};

#[derive(clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    target: Target,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    wait: Wait,
}

pub(crate) async fn run(session: &Session, args: Args) -> Result<()> {
    let cluster = session.cluster(args.target.cluster.as_deref()).await?;
    let name = cluster.name_any();
    let pending = status_of(&cluster)
        .pending_confirmation
        .with_context(|| format!("{name} has nothing to confirm; {}", see_status(&cluster)))?;
    output::note(output::labeled("", &pending.message, output::width()));
    require_active(&cluster)?;
    let patch = json!({ "metadata": { "annotations": { CONFIRM: pending.token } } });
    Conflicts::TOKEN_ONLY.check(&cluster, &patch)?;
    if !args.yes {
        output::confirm(&name, "--yes")?;
        // The prompt may have been open for a long time.
        let current = status_of(&session.get(&name).await?).pending_confirmation;
        ensure!(
            current.is_some_and(|current| current.token == pending.token),
            "the operator has withdrawn this question, so nothing was confirmed; {}",
            see_status(&cluster)
        );
    }
    let cluster = session.patch(&cluster, patch).await?;
    session.wait(cluster, &args.wait, |cluster| progress(cluster, &pending)).await
}

fn progress(cluster: &KvorumCluster, confirmed: &PendingConfirmation) -> Result<Progress> {
    let name = cluster.name_any();
    match status_of(cluster).pending_confirmation {
        None => Ok(Progress::Done(format!(
            "Confirmed. Follow {name} with `kubectl kvorum status {} --watch`.",
            target(cluster)
        ))),
        Some(next) if next.token == confirmed.token => {
            ensure!(
                cluster.annotations().get(CONFIRM) == Some(&confirmed.token),
                "the annotation {CONFIRM} was reverted before the operator saw it; run the command again"
            );
            Ok(Progress::Running("Waiting for the operator to accept the confirmation".to_owned()))
        }
        Some(next) if next.reason == confirmed.reason => {
            bail!("the question has changed; run the command again to review it: {}", next.message)
        }
        Some(next) => {
            Ok(Progress::Done(format!("Confirmed. {name} needs another decision: {}", next.message)))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_ends_when_the_operator_withdraws_the_token() {
        let offer = |token: &str, reason: &str| -> PendingConfirmation {
            serde_json::from_value(json!({ "token": token, "reason": reason, "message": "why" })).unwrap()
        };
        let after = |annotation: &str, pending| {
            let mut cluster = crate::fixture::cluster();
            cluster.annotations_mut().insert(CONFIRM.into(), annotation.into());
            cluster.status.as_mut().unwrap().pending_confirmation = pending;
            progress(&cluster, &offer("a", "NewerBackupExists"))
        };
        assert!(matches!(after("a", Some(offer("a", "NewerBackupExists"))), Ok(Progress::Running(_))));
        assert!(matches!(after("a", None), Ok(Progress::Done(_))));
        assert!(matches!(after("a", Some(offer("b", "Halted"))), Ok(Progress::Done(_))));
        assert!(after("a", Some(offer("b", "NewerBackupExists"))).is_err());
        assert!(after("old", Some(offer("a", "NewerBackupExists"))).is_err());
    }
}
