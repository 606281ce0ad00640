//! `migrate`: requests the steps of a migration without a stop.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use kube::ResourceExt;
use kvorum_api::{
    ConditionReason, ConditionType, KvorumCluster, MigrationAction, MigrationStatus, MigrationStep,
    PromotionResult, SwitchMode,
};
use serde_json::json;

use crate::appliers::Conflicts;
use crate::cli::Wait;
use crate::session::{Progress, Session, condition, require_active, status_of};
use crate::{output, switch};

const TOKEN_POLLS: u32 = 60;
const TOKEN_POLL_INTERVAL: Duration = Duration::from_millis(500);

#[derive(clap::Args)]
pub(crate) struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(clap::Args)]
pub(crate) struct Common {
    /// Name of the KvorumCluster
    pub cluster: String,
    #[command(flatten)]
    pub conflicts: Conflicts,
    #[command(flatten)]
    pub wait: Wait,
}

#[derive(clap::Subcommand)]
enum Command {
    /// Report what would go wrong in a switch, and who still uses the source
    Check(Common),
    /// Check, forward, wait for the clients to move, switch, and keep a way back
    Switch(switch::Args),
    /// Pass client requests to the source, so that clients can move one by one
    Forward {
        #[command(flatten)]
        common: Common,
        /// Stop forwarding; the cluster refuses clients again
        #[arg(long)]
        stop: bool,
    },
    /// Unlock the source after the promotion and keep it current, as a way back
    Mirror {
        #[command(flatten)]
        common: Common,
        /// Confirm that no client can reach the source any more
        #[arg(long, required = true)]
        clients_cut_off: bool,
    },
    /// Make the source the primary again; the cluster forwards to it
    Return {
        #[command(flatten)]
        common: Common,
        /// Return even if users or roles have changed since the promotion
        #[arg(long)]
        discard_auth_changes: bool,
        /// Accepted as in the other steps; a return loses no write, so it never asks
        #[arg(short, long)]
        yes: bool,
    },
    /// End the way back and leave the source locked
    Finish {
        #[command(flatten)]
        common: Common,
        /// Do not ask for confirmation
        #[arg(short, long)]
        yes: bool,
        /// Undo an emergency return, and lose the source's writes since then
        #[arg(long)]
        reclaim: bool,
    },
    /// Promote the cluster while its source is lost
    Failover {
        #[command(flatten)]
        common: Common,
        /// Confirm the loss of all writes after this revision. Without it, the command only states the loss
        #[arg(long, value_name = "REVISION")]
        accept_loss_after: Option<i64>,
        /// Promote even if the source's users and roles were never copied
        #[arg(long)]
        without_auth: bool,
    },
    /// Abort an unfinished promotion and unlock the source
    Unlock(Common),
}

pub(crate) async fn run(session: &Session, args: Args) -> Result<()> {
    let step = |action| MigrationStep { action, ..MigrationStep::default() };
    let asks = matches!(args.command, Command::Finish { yes: false, .. });
    let (common, step) = match args.command {
        Command::Check(common) => return switch::check(session, &common).await,
        Command::Switch(args) => return switch::run(session, &args).await,
        Command::Forward { common, stop } => {
            let (cluster, message) = forward(session, &common, !stop).await?;
            return session.print(&cluster, &message);
        }
        Command::Mirror { common, clients_cut_off } => {
            (common, MigrationStep { clients_cut_off, ..step(MigrationAction::Mirror) })
        }
        Command::Return { common, discard_auth_changes, yes: _ } => {
            (common, MigrationStep { discard_auth_changes, ..step(MigrationAction::Return) })
        }
        Command::Finish { common, reclaim, .. } => {
            (common, MigrationStep { reclaim, ..step(MigrationAction::Finish) })
        }
        Command::Failover { common, accept_loss_after, without_auth } => {
            let failover = step(MigrationAction::Failover);
            (
                common,
                MigrationStep { accept_loss_after_revision: accept_loss_after, without_auth, ..failover },
            )
        }
        Command::Unlock(common) => (common, step(MigrationAction::Unlock)),
    };
    let warning = asks.then_some(
        "After this, the source can never become the primary again, and its backups have old data.",
    );
    let (cluster, message) = run_step(session, &common, &step, warning.map(|text| (text, "--yes"))).await?;
    session.print(&cluster, &message)
}

/// Requests a step and waits for its result. `question` has the warning to confirm first, and the flag that skips it.
pub(crate) async fn run_step(
    session: &Session,
    common: &Common,
    step: &MigrationStep,
    question: Option<(&str, &str)>,
) -> Result<(KvorumCluster, String)> {
    let (cluster, migration) = read(session, &common.cluster).await?;
    if step.action == MigrationAction::Failover && step.accept_loss_after_revision.is_none() {
        bail!(describe_loss(&migration));
    }
    let token = migration
        .promotion_token
        .with_context(|| format!("{} accepts no step now: {}", common.cluster, state(&cluster)))?;
    let patch = request(step, &token);
    common.conflicts.check(&cluster, &patch)?;
    if let Some((warning, flag)) = question {
        output::note(warning);
        output::confirm(&common.cluster, flag)?;
    }
    let cluster = session.patch(&cluster, patch).await?;
    session.poll(cluster, &common.wait, |cluster| progress(cluster, &token)).await
}

pub(crate) async fn read(session: &Session, name: &str) -> Result<(KvorumCluster, MigrationStatus)> {
    let mut cluster: KvorumCluster = session.get(name).await?;
    require_active(&cluster)?;
    // The operator offers the next token only after it has removed the Pod of the previous step.
    for _ in 0..TOKEN_POLLS {
        if !status_of(&cluster).migration.is_some_and(|migration| awaits_token(&migration)) {
            break;
        }
        tokio::time::sleep(TOKEN_POLL_INTERVAL).await;
        cluster = session.get(name).await?;
    }
    let migration = status_of(&cluster).migration.with_context(|| {
        format!(
            "{name} is not following an etcd cluster; only one with spec.bootstrap.migrate can be promoted"
        )
    })?;
    Ok((cluster, migration))
}

fn awaits_token(migration: &MigrationStatus) -> bool {
    let has_steps = migration
        .switch
        .as_ref()
        .is_some_and(|switch| switch.mode != SwitchMode::Finished || switch.abandoned);
    migration.promotion_token.is_none()
        && (has_steps || migration.import.completion_time.is_none())
        && migration.last_promotion.as_ref().is_some_and(|last| last.result != PromotionResult::Running)
}

/// Returns a merge patch that also removes the confirmations of the previous step.
fn request(step: &MigrationStep, token: &str) -> serde_json::Value {
    let step = json!({
        "action": step.action,
        "clientsCutOff": step.clients_cut_off.then_some(true),
        "discardAuthChanges": step.discard_auth_changes.then_some(true),
        "acceptLossAfterRevision": step.accept_loss_after_revision,
        "withoutAuth": step.without_auth.then_some(true),
        "reclaim": step.reclaim.then_some(true),
    });
    json!({ "spec": { "bootstrap": { "migrate": { "step": step, "promotionToken": token } } } })
}

pub(crate) fn state(cluster: &KvorumCluster) -> String {
    condition(cluster, ConditionType::DataImported).map(|found| found.message.clone()).unwrap_or_default()
}

fn describe_loss(migration: &MigrationStatus) -> String {
    let Some(revision) = migration.import.revision else {
        return "the cluster has no complete copy of the source".to_owned();
    };
    let synced = migration.switch.as_ref().and_then(|switch| switch.synced_time.as_ref());
    let synced = synced.map(|time| format!(", which was current at {}", time.0)).unwrap_or_default();
    format!(
        "a failover loses every write that the source acknowledged after revision {revision}{synced}; make sure \
         that no client can reach the source, and add --accept-loss-after={revision}"
    )
}

fn progress(cluster: &KvorumCluster, token: &str) -> Result<Progress> {
    let migration = status_of(cluster).migration.unwrap_or_default();
    let Some(last) = migration.last_promotion.filter(|last| last.token == token) else {
        if migration.promotion_token.is_none_or(|current| current != token) {
            bail!("the migration changed before the request arrived; run the command again");
        }
        require_token(cluster, token)?;
        return Ok(Progress::Running(String::new()));
    };
    match last.result {
        PromotionResult::Running => Ok(Progress::Running(last.message)),
        PromotionResult::Succeeded => Ok(Progress::Done(format!("Done: {}.", last.message))),
        PromotionResult::Refused | PromotionResult::Interrupted => {
            bail!("the step {:?} did not complete: {}", last.action, last.message)
        }
    }
}

/// Fails if an applier has reverted a token that the operator has not used yet.
pub(crate) fn require_token(cluster: &KvorumCluster, token: &str) -> Result<()> {
    let is_reverted = cluster.spec.bootstrap.migrate.as_ref().is_some_and(|migrate| {
        migrate.promotion_token.as_deref() != Some(token)
            && cluster.metadata.generation == Some(status_of(cluster).observed_generation)
    });
    ensure!(
        !is_reverted,
        "spec.bootstrap.migrate.promotionToken was reverted before the operator saw it; run the command again"
    );
    Ok(())
}

pub(crate) async fn forward(
    session: &Session,
    common: &Common,
    is_on: bool,
) -> Result<(KvorumCluster, String)> {
    let (cluster, migration) = read(session, &common.cluster).await?;
    if migration.import.completion_time.is_some() {
        bail!("{} is promoted, so it forwards nothing", common.cluster);
    }
    let patch = json!({ "spec": { "bootstrap": { "migrate": { "forward": is_on } } } });
    common.conflicts.check(&cluster, &patch)?;
    session
        .poll(session.patch(&cluster, patch).await?, &common.wait, |cluster| forwarding(cluster, is_on))
        .await
}

fn forwarding(cluster: &KvorumCluster, is_on: bool) -> Result<Progress> {
    let (name, status) = (cluster.name_any(), status_of(cluster));
    ensure!(
        cluster.spec.bootstrap.migrate.as_ref().is_some_and(|migrate| migrate.forward) == is_on,
        "spec.bootstrap.migrate.forward was reverted; set it to {is_on} in the manifest or values of {name}"
    );
    let found = condition(cluster, ConditionType::DataImported);
    let Some(found) = found.filter(|found| Some(found.observed_generation) == cluster.metadata.generation)
    else {
        return Ok(Progress::Running(String::new()));
    };
    let mode = status.migration.and_then(|migration| migration.switch).unwrap_or_default().mode;
    Ok(match mode {
        SwitchMode::Forwarding if is_on => {
            Progress::Done(format!("{name} forwards. Point your clients to {}.", status.endpoints.join(", ")))
        }
        SwitchMode::Idle if !is_on => Progress::Done(format!("{name} no longer forwards.")),
        _ if found.reason == ConditionReason::ForwardingRefused => {
            bail!("{}; the operator keeps trying", found.message)
        }
        _ => Progress::Running(found.message.clone()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_removes_the_confirmations_of_the_previous_step() {
        let step = MigrationStep { action: MigrationAction::Finish, ..MigrationStep::default() };
        let patch = &request(&step, "a")["spec"]["bootstrap"]["migrate"]["step"];
        assert_eq!(patch["action"], "Finish");
        assert_eq!(patch.get("discardAuthChanges"), Some(&serde_json::Value::Null));
    }

    #[test]
    fn an_earlier_success_does_not_complete_a_step() {
        let mut cluster = crate::fixture::cluster();
        let migration =
            "{phase: Completed, promotionToken: b, lastPromotion: {token: a, result: Succeeded, message: x}}";
        cluster.status.as_mut().unwrap().migration = serde_yaml::from_str(migration).unwrap();
        assert!(matches!(progress(&cluster, "a"), Ok(Progress::Done(_))));
        assert!(matches!(progress(&cluster, "b"), Ok(Progress::Running(_))));
        assert!(progress(&cluster, "c").is_err());

        cluster.spec.bootstrap.migrate = serde_yaml::from_str("{endpoints: [], promotionToken: a}").unwrap();
        assert!(progress(&cluster, "b").unwrap_err().to_string().contains("was reverted"));
    }
}
