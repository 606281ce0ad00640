//! `recover`: explains the operator's recovery plan and confirms exactly that plan.

use anyhow::{Result, bail, ensure};
use kube::ResourceExt;
use kvorum_api::{
    ConditionType, KvorumCluster, NewerSource, NextAction, RecoveryPlan, RecoveryPolicy, RecoveryVerdict,
};
use kvorum_core::recovery::CHECKSUM_OK;
use kvorum_planner::names::CONFIRM_RECOVERY;
use serde_json::json;

use crate::appliers::Conflicts;
use crate::cli::Wait;
use crate::output::{self, labeled};
use crate::session::{
    Progress, Session, activity, condition, copied_volumes, is_true, require_active, status_of,
};

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Name of the KvorumCluster
    cluster: String,
    /// Only show the plan
    #[arg(long, conflicts_with = "confirm")]
    dry_run: bool,
    /// Confirm the plan with this ID instead of asking
    #[arg(long, value_name = "PLAN")]
    confirm: Option<String>,
    /// Do not ask. The plan is then confirmed only with --confirm
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    wait: Wait,
}

pub(crate) async fn run(session: &Session, args: Args) -> Result<()> {
    let mut cluster: KvorumCluster = session.get(&args.cluster).await?;
    let plan = plan_of(&cluster)?;
    let explanation = explain(&args.cluster, &plan, copied_volumes(&cluster).is_some(), output::width());
    if args.dry_run {
        return session.print(&plan, &explanation);
    }
    output::note(explanation);
    if plan.begun.is_none() {
        require_active(&cluster)?;
        ensure!(
            cluster.spec.recovery.policy != RecoveryPolicy::Manual,
            "spec.recovery.policy is Manual, so the operator runs no plan; set it to Confirm first"
        );
        let patch = json!({ "metadata": { "annotations": { CONFIRM_RECOVERY: plan.id } } });
        Conflicts::TOKEN_ONLY.check(&cluster, &patch)?;
        match &args.confirm {
            Some(id) => {
                ensure!(*id == plan.id, "--confirm={id} is not the current plan {}; review it first", plan.id)
            }
            None if args.yes => {
                bail!("--yes does not confirm a plan; review it and add --confirm={}", plan.id)
            }
            None => output::confirm(&args.cluster, &format!("--confirm={}", plan.id))?,
        }
        // The prompt may have been open for a long time.
        let current = plan_of(&session.get(&args.cluster).await?)?;
        ensure!(current.id == plan.id, "the plan has changed; run the command again to review it");
        cluster = session.patch(&cluster, patch).await?;
    }
    session.wait(cluster, &args.wait, |cluster| progress(cluster, &plan.id)).await
}

fn plan_of(cluster: &KvorumCluster) -> Result<RecoveryPlan> {
    if let Some(plan) = status_of(cluster).recovery.and_then(|recovery| recovery.plan) {
        return Ok(plan);
    }
    let name = cluster.name_any();
    ensure!(!is_true(cluster, ConditionType::Available), "{name} has quorum and needs no recovery");
    let cause = activity(cluster).or_else(|| Some(condition(cluster, ConditionType::Ready)?.message.clone()));
    bail!(
        "{name} has no recovery plan: {}",
        cause.as_deref().unwrap_or("the operator has not reported a status")
    )
}

fn explain(cluster: &str, plan: &RecoveryPlan, is_copy: bool, width: usize) -> String {
    let RecoveryPlan { id, source, .. } = plan;
    let paragraph = |text: &str| format!("\n{}", labeled("", text, width));
    let bullet = |text: &String| labeled("  - ", text, width);
    let mut rows = vec![["MEMBER", "VOLUME", "LAST ENTRY", "COMMITTED"].map(String::from)];
    for survivor in &plan.survivors {
        let volume = if survivor.checksum == CHECKSUM_OK { "intact" } else { "damaged" };
        let [last, committed] =
            [&survivor.last, &survivor.committed].map(|at| format!("{} (term {})", at.index, at.term));
        rows.push([survivor.member.clone(), volume.to_owned(), last, committed]);
    }
    rows.extend(plan.absent.iter().map(|member| [member, "lost or unreachable", "", ""].map(String::from)));
    let mut lines = vec![match is_copy {
        true => format!(
            "The volumes of {cluster} are copies. Plan {id} makes it an independent cluster, with the data of {source}.\n"
        ),
        false => format!("{cluster} has lost quorum. Plan {id} rebuilds it from {source}.\n"),
    }];
    lines.extend(output::table(&rows));
    let newer_backup = plan.backups.as_ref().filter(|compared| compared.newer == NewerSource::Backup);
    if let Some(compared) = newer_backup {
        lines.push(paragraph(&format!("THIS PLAN LOSES WRITES THAT A BACKUP HAS: {}", compared.message)));
    } else if let Some(compared) = &plan.backups {
        lines.push(paragraph(&format!("Backups: {}", compared.message)));
    }
    if is_copy {
        lines.push(paragraph(&format!(
            "The original cluster is not changed. Writes that {source} did not have when it was copied will be missing, \
             and the revision will jump forward, so watchers must list again."
        )));
    } else if plan.verdict == RecoveryVerdict::Lossless {
        lines.push(paragraph("No acknowledged write will be lost."));
    } else {
        lines.push(paragraph(&format!(
            "DATA MAY BE LOST. Writes that were acknowledged but never reached {source} will be missing. Reasons:"
        )));
        lines.extend(plan.why.iter().map(bullet));
        lines.push(paragraph(
            "The revision will jump forward, so watchers must list again. If missing members can still come \
             back, start them instead: that loses nothing.",
        ));
    }
    if !plan.given_up.is_empty() {
        lines.push(paragraph("The new cluster will not contain this data. Its PVCs are kept."));
        lines.extend(plan.given_up.iter().map(bullet));
    }
    lines.join("\n")
}

fn progress(cluster: &KvorumCluster, id: &str) -> Result<Progress> {
    let (name, recovery) = (cluster.name_any(), status_of(cluster).recovery.unwrap_or_default());
    if let Some(plan) = recovery.plan {
        ensure!(
            plan.id == id,
            "the operator replaced plan {id} with {}; run the command again to review it",
            plan.id
        );
        if plan.begun.is_none() {
            ensure!(
                cluster.annotations().get(CONFIRM_RECOVERY).is_none_or(|confirmed| confirmed == id),
                "the annotation {CONFIRM_RECOVERY} was reverted before plan {id} started; run the command again"
            );
            // The status may still ask for the confirmation.
            let step = status_of(cluster).next_step.filter(|step| step.action != NextAction::ConfirmRecovery);
            return Ok(Progress::Running(match step {
                Some(step) => format!("Confirmed; before plan {id} can start, {}", step.message),
                None => format!("Confirmed; waiting for the operator to start plan {id}"),
            }));
        }
    }
    if !is_true(cluster, ConditionType::Ready) {
        return Ok(Progress::Running(activity(cluster).unwrap_or_default()));
    }
    Ok(Progress::Done(match recovery.history.iter().find(|past| past.plan == id) {
        Some(past) => format!("Recovered {name} from {}.", past.source),
        None => format!("{name} regained quorum, so the plan did not run."),
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture;

    #[test]
    fn the_explanation_states_the_possible_loss() {
        let mut plan = plan_of(&fixture::without_quorum()).unwrap();
        let text = explain("db", &plan, false, 200);
        for phrase in [
            "rebuilds it from db-0",
            "DATA MAY BE LOST",
            "  - only one volume",
            "db-2    lost or unreachable",
        ] {
            assert!(text.contains(phrase), "{text}");
        }
        let text = explain("db", &plan, true, 200);
        assert!(text.contains("an independent cluster") && !text.contains("lost quorum"), "{text}");
        plan.verdict = RecoveryVerdict::Lossless;
        assert!(explain("db", &plan, false, 200).ends_with("No acknowledged write will be lost."));
    }

    #[test]
    fn a_confirmed_plan_that_waits_for_the_user_says_so() {
        let mut cluster = fixture::without_quorum();
        let step = "{action: FenceMembers, message: power off node-3, runbook: ''}";
        cluster.status.as_mut().unwrap().next_step = serde_yaml::from_str(step).unwrap();
        let expected = Progress::Running("Confirmed; before plan 7f3c09 can start, power off node-3".into());
        assert_eq!(progress(&cluster, "7f3c09").unwrap(), expected);
    }

    #[test]
    fn a_plan_that_did_not_run_is_not_reported_as_a_recovery() {
        assert!(progress(&fixture::without_quorum(), "older").is_err());
        let waiting = Progress::Running("Confirmed; waiting for the operator to start plan 7f3c09".into());
        assert_eq!(progress(&fixture::without_quorum(), "7f3c09").unwrap(), waiting);
        let expected = Progress::Done("db regained quorum, so the plan did not run.".into());
        assert_eq!(progress(&fixture::cluster(), "7f3c09").unwrap(), expected);
    }
}
