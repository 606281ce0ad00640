//! `migrate check` and the guided `migrate switch`, which requests one step after another.
//!
//! `kvorum_core::transfer::guide` has their order. The connection settings are in the resource.

use std::time::Instant;

use anyhow::{Context, Error, Result, anyhow, ensure};
use kvorum_api::{
    ConditionType, ImportPhase, KvorumCluster, MigrationAction, MigrationCheck, MigrationFinding,
    MigrationStep, PromotionResult,
};
use kvorum_core::transfer::FailureReason;
use kvorum_core::transfer::check::{Finding, Hazard, Report};
use kvorum_core::transfer::guide::{self, Scope, Steps};
use kvorum_core::transfer::migration::MigrationPhase;
use kvorum_core::transfer::next_step::NextStep;
use kvorum_core::transfer::switch::SwitchStatus;
use serde_json::json;

use crate::migrate::{Common, forward, run_step, state};
use crate::output;
use crate::promote::fence_notice;
use crate::session::{Session, condition, is_true, status_of, target};

#[derive(clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    common: Common,
    /// Switch without asking, once all clients have moved
    #[arg(short, long)]
    yes: bool,
    /// Confirm that no client can reach the source after the switch
    #[arg(long)]
    clients_cut_off: bool,
}

/// Returns `None` if the cluster does not migrate.
pub(crate) fn next_step(cluster: &KvorumCluster) -> Option<NextStep> {
    let (spec, migration) = (cluster.spec.bootstrap.migrate.as_ref()?, status_of(cluster).migration?);
    let phase = match migration.import.phase {
        _ if migration.last_promotion.is_some_and(|last| last.result == PromotionResult::Running) => {
            return Some(NextStep::Wait);
        }
        ImportPhase::Following => MigrationPhase::Following,
        ImportPhase::Completed => MigrationPhase::Promoted,
        // The operator starts the follower itself.
        _ => MigrationPhase::Loading,
    };
    let switch = migration.switch.unwrap_or_default();
    let switch = SwitchStatus {
        mode: serde_json::from_value(json!(switch.mode)).ok()?,
        fence: switch.fence,
        source_locked: switch.source_locked,
        abandoned: switch.abandoned,
        returned: switch.returned,
        auth_imported: spec.standby,
        ..Default::default()
    };
    Some(NextStep::of(phase, Some(&switch)))
}

/// Returns the next step that needs the user.
pub(crate) fn describe_next_step(cluster: &KvorumCluster) -> Option<String> {
    let step = next_step(cluster)
        .filter(|step| !matches!(step, NextStep::WaitForCopy | NextStep::Wait | NextStep::Standby))?;
    let target = target(cluster);
    let mut text = step.describe(|verb, flags| {
        format!("kubectl kvorum {}{verb} {target} {flags}", if verb == "promote" { "" } else { "migrate " })
    })?;
    text[..1].make_ascii_uppercase();
    Some(text)
}

fn step(action: MigrationAction) -> MigrationStep {
    MigrationStep { action, ..MigrationStep::default() }
}

async fn run_check(session: &Session, common: &Common) -> Result<MigrationCheck> {
    ensure!(!common.wait.no_wait, "this command needs the result of each step; remove --no-wait");
    let (cluster, _) = run_step(session, common, &step(MigrationAction::Check), None).await?;
    status_of(&cluster)
        .migration
        .and_then(|migration| migration.report)
        .context("the check has left no report; repeat it")
}

fn to_report(check: MigrationCheck) -> Report {
    let convert = |MigrationFinding { name, message, unknown }| match name.parse() {
        Ok(hazard) => Finding { hazard, message, is_unknown: unknown },
        Err(_) => Hazard::Unknown.finding(format!("{name}, of a newer release: {message}")),
    };
    Report { findings: check.findings.into_iter().map(convert).collect(), unseen: check.unseen }
}

pub(crate) async fn check(session: &Session, common: &Common) -> Result<()> {
    let check = run_check(session, common).await?;
    let text: String = to_report(check.clone()).lines().map(|line| output::printable(&line) + "\n").collect();
    session.print(&check, &text)?;
    ensure!(check.findings.is_empty(), "the check has findings; neither cluster was changed");
    Ok(())
}

pub(crate) async fn run(session: &Session, args: &Args) -> Result<()> {
    let name = &args.common.cluster;
    let cluster = session.get(name).await?;
    let mut steps = OperatorSteps { session, args, cluster, shown: String::new(), since: Instant::now() };
    guide::run(&mut steps).await?;
    let target = format!("{name} -n {}", session.namespace());
    let text = format!(
        "Go back with `kubectl kvorum migrate return {target}`, or end the migration with `kubectl kvorum migrate \
         finish {target}`.\n{name} is the primary, and keeps the source current."
    );
    session.print(&steps.cluster, &text)
}

struct OperatorSteps<'a> {
    session: &'a Session,
    args: &'a Args,
    cluster: KvorumCluster,
    /// The last progress, and when it was new.
    shown: String,
    since: Instant,
}

impl OperatorSteps<'_> {
    fn way_back(&self) -> Option<&str> {
        condition(&self.cluster, ConditionType::WayBackAvailable).map(|found| found.message.as_str())
    }
}

impl Steps for OperatorSteps<'_> {
    type Error = Error;

    const CHECKS_BEFORE_COPY: bool = false;

    /// The step Forward recreates the members' Pods, and DNS caches keep their old addresses for 30 s.
    const UNREACHABLE_WAIT: std::time::Duration = std::time::Duration::from_secs(45);

    fn say(&mut self, text: &str) {
        if text != self.shown {
            output::note(text);
            (self.shown, self.since) = (text.to_owned(), Instant::now());
        }
    }

    fn accepted(&self) -> Vec<Hazard> {
        let names = self.cluster.spec.bootstrap.migrate.iter().flat_map(|migrate| &migrate.accept);
        names.filter_map(|name| name.parse().ok()).collect()
    }

    async fn observe(&mut self) -> Result<NextStep> {
        let (name, timeout) = (&self.args.common.cluster, self.args.common.wait.timeout);
        ensure!(
            self.since.elapsed() < timeout,
            "no progress for {timeout:?}; run this command again to continue"
        );
        self.cluster = self.session.get(name).await?;
        ensure!(
            self.cluster.spec.bootstrap.migrate.is_some(),
            "{name} has no spec.bootstrap.migrate; only a new cluster can have one"
        );
        Ok(next_step(&self.cluster).unwrap_or(NextStep::WaitForCopy))
    }

    async fn check(&mut self, _: Scope) -> Result<Report> {
        run_check(self.session, &self.args.common).await.map(to_report)
    }

    fn describe_copy(&self) -> String {
        state(&self.cluster)
    }

    fn target_endpoints(&self) -> String {
        status_of(&self.cluster).endpoints.join(", ")
    }

    async fn forward(&mut self) -> Result<()> {
        forward(self.session, &self.args.common, true).await.map(drop)
    }

    async fn switch(&mut self) -> Result<Option<String>> {
        let (session, common) = (self.session, &self.args.common);
        let notice = fence_notice(&status_of(&self.cluster).migration.unwrap_or_default().source_endpoints);
        let question = (!self.args.yes).then_some((notice.as_str(), "--yes"));
        let Err(error) = run_step(session, common, &step(MigrationAction::Promote), question).await else {
            return Ok(None);
        };
        // A check has just run, so a refusal in the status belongs to this request.
        let last = status_of(&session.get(&common.cluster).await?)
            .migration
            .and_then(|migration| migration.last_promotion);
        let refusal =
            last.filter(|last| last.reason == Some(FailureReason::ConfirmationRequired.to_string()));
        refusal.map(|last| Some(last.message)).ok_or(error)
    }

    async fn mirror(&mut self) -> Result<()> {
        let notice = "The way back unlocks the source, and a write that a client sends there is lost. Make sure \
                      that only this cluster and its follower can reach the source.";
        let mirror = MigrationStep { clients_cut_off: true, ..step(MigrationAction::Mirror) };
        let question = (!self.args.clients_cut_off).then_some((notice, "--clients-cut-off"));
        let (_, result) = run_step(self.session, &self.args.common, &mirror, question).await?;
        self.say(&result);
        Ok(())
    }

    async fn describe_lag(&mut self) -> Result<Option<String>> {
        let is_current = is_true(&self.cluster, ConditionType::WayBackAvailable);
        Ok((!is_current).then(|| self.way_back().unwrap_or_default().to_owned()))
    }

    fn refuse(&self, problem: &str, names: &str) -> Error {
        anyhow!("{problem}, or add to spec.bootstrap.migrate.accept: [{names}]")
    }

    fn report_lost_way_back(&self) -> Error {
        anyhow!("there is no way back: {}", self.way_back().unwrap_or("the migration is finished"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_status_names_the_step_of_the_mode() {
        let describe = |phase, mode| {
            let mut cluster = crate::fixture::cluster();
            cluster.spec.bootstrap.migrate = Some(Default::default());
            let migration = json!({ "phase": phase, "promotionToken": "a", "switch": { "mode": mode } });
            cluster.status.as_mut().unwrap().migration = serde_json::from_value(migration).unwrap();
            describe_next_step(&cluster).unwrap_or_default()
        };
        assert!(
            describe("Following", "Idle").contains("stop the writers and run `kubectl kvorum promote db -n ")
        );
        assert!(describe("Following", "Forwarding").starts_with("Move the clients"));
        assert!(describe("Completed", "Locked").contains("kubectl kvorum migrate mirror db"));
        assert!(describe("Completed", "Mirroring").contains("kubectl kvorum migrate return db"));
        assert_eq!(describe("Completed", "Finished"), "");
    }

    #[test]
    fn after_a_return_the_status_points_to_the_source() {
        let mut cluster = crate::fixture::cluster();
        cluster.spec.bootstrap.migrate = Some(Default::default());
        let migration = "{phase: Following, switch: {mode: Forwarding, returned: true}}";
        cluster.status.as_mut().unwrap().migration = serde_yaml::from_str(migration).unwrap();
        assert!(describe_next_step(&cluster).unwrap().contains("move the clients back"));
    }
}
