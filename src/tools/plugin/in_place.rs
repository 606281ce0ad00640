//! `restore --in-place`: sets `spec.recovery.restore`, and confirms it with the value that the operator offers.

use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};
use kube::ResourceExt;
use kube::api::PostParams;
use kvorum_api::{ConditionType, ImportPhase, InPlaceRestore, InPlaceResult, KvorumCluster};
use kvorum_ctl::CommandLine;
use kvorum_planner::import::accept::asked_risks;
use kvorum_planner::in_place::{LOWERING_WARNING, is_for};
use serde_json::json;

use crate::appliers::Conflicts;
use crate::backup::Create;
use crate::output::{self, Format};
use crate::session::{
    Progress, Session, activity, condition, is_true, require_active, status_of, user_error,
};

const OFFER_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

pub(crate) async fn run(
    session: &Session,
    name: &str,
    request: InPlaceRestore,
    yes: bool,
    flags: &Create,
    conflicts: &Conflicts,
) -> Result<()> {
    let mut cluster: KvorumCluster = session.get(name).await?;
    require_active(&cluster)?;
    // Once the old members have stopped, a request only corrects the source of the running restore.
    let current = status_of(&cluster).in_place_restore.and_then(|status| status.current);
    let running = current
        .filter(|current| current.replaced.is_some() || is_for(&current.confirmation, &request))
        .map(|current| current.confirmation);
    // A new confirmation is not known yet, and differs from any that a manifest has.
    let planned = InPlaceRestore { confirm: Some(running.clone().unwrap_or_default()), ..request.clone() };
    conflicts.check(&cluster, &patch(&cluster, &planned))?;
    if flags.dry_run {
        cluster.spec.recovery.restore = Some(request);
        session.api().replace(name, &PostParams { dry_run: true, field_manager: None }, &cluster).await?;
        let patch = json!({ "spec": { "recovery": { "restore": cluster.spec.recovery.restore } } });
        return output::print(&session.format.unwrap_or(Format::Yaml).render(&patch)?);
    }
    if request.lower_revisions {
        output::note(format!("Warning: this {LOWERING_WARNING}."));
    }
    if !yes {
        output::note(format!(
            "This stops all members of {name} and replaces ALL of its data. Later writes are lost, and clients fail until \
             the restore is complete. The old PVCs are kept."
        ));
        output::confirm(name, "--yes")?;
    }
    let confirmation = match running {
        Some(confirmation) => confirmation,
        None => {
            cluster = session.patch(&cluster, patch(&cluster, &request)).await?;
            let offer = tokio::time::timeout(OFFER_TIMEOUT, await_offer(session, name, &request)).await;
            offer.context(
                "the operator offered no confirmation, so nothing was restored; check that it runs",
            )??
        }
    };
    // A relative time would select another point when the command runs again.
    let line = request
        .to_time
        .iter()
        .fold(session.line.clone(), |line, time| line.and(&format!("--to-time={time}")));
    let confirmed = InPlaceRestore { confirm: Some(confirmation.clone()), ..request };
    let cluster = session.patch(&cluster, patch(&cluster, &confirmed)).await?;
    let result = session.wait(cluster, &flags.wait, |cluster| progress(cluster, &confirmation)).await;
    result.map_err(|error| add_answer(error, &line))
}

/// Adds the command that answers a refusal, if `--accept` does.
fn add_answer(error: anyhow::Error, line: &CommandLine) -> anyhow::Error {
    let message = error.to_string();
    let asked = asked_risks(&message).to_string();
    if asked.is_empty() {
        return error;
    }
    anyhow!("{message}\n{}", line.describe_answers(&[format!("--accept={asked}")]).trim_end())
}

/// Returns a merge patch that also removes the fields of an earlier request.
fn patch(cluster: &KvorumCluster, request: &InPlaceRestore) -> serde_json::Value {
    fn replace(old: &serde_json::Value, mut new: serde_json::Value) -> serde_json::Value {
        if let (Some(old), Some(new)) = (old.as_object(), new.as_object_mut()) {
            for (key, value) in old {
                let next = new.remove(key).unwrap_or_default();
                new.insert(key.clone(), replace(value, next));
            }
        }
        new
    }
    json!({ "spec": { "recovery": { "restore": replace(&json!(cluster.spec.recovery.restore), json!(request)) } } })
}

async fn await_offer(session: &Session, name: &str, request: &InPlaceRestore) -> Result<String> {
    loop {
        let cluster: KvorumCluster = session.get(name).await?;
        let stored = cluster.spec.recovery.restore.as_ref().filter(|stored| is_same_target(stored, request));
        let stored = stored
            .context("spec.recovery.restore was changed or dropped; check that no other tool manages it, and that the CRD is up to date")?;
        if let Some(offer) = status_of(&cluster).in_place_restore.and_then(|status| status.confirmation)
            && is_for(&offer, stored)
        {
            return Ok(offer);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn is_same_target(stored: &InPlaceRestore, request: &InPlaceRestore) -> bool {
    *stored == InPlaceRestore { confirm: stored.confirm.clone(), ..request.clone() }
}

fn progress(cluster: &KvorumCluster, confirmation: &str) -> Result<Progress> {
    let (name, status) = (cluster.name_any(), status_of(cluster));
    let message = |kind| condition(cluster, kind).map(|found| found.message.clone()).unwrap_or_default();
    let restore = status.in_place_restore.unwrap_or_default();
    if Some(status.observed_generation) != cluster.metadata.generation {
        return Ok(Progress::Running(String::new()));
    }
    // The operator returns to the old members by itself, and then reports why.
    if restore.current.as_ref().is_some_and(|current| current.failure.is_some()) {
        return Ok(Progress::Running("returning to the old members".to_owned()));
    }
    if let Some(cause) = user_error(cluster) {
        bail!("{cause}\nThe restore continues once you fix this.");
    }
    match restore.last.filter(|last| last.confirmation == confirmation) {
        Some(last) if last.result != InPlaceResult::Succeeded => {
            bail!("{name} was not restored: {}", last.message)
        }
        Some(last) if is_true(cluster, ConditionType::Ready) => {
            Ok(Progress::Done(format!("{name} is ready: {}. Its old PVCs are quarantined.", last.message)))
        }
        Some(_) => Ok(Progress::Running(message(ConditionType::Ready))),
        None if restore.current.is_none_or(|current| current.confirmation != confirmation) => {
            bail!(
                "the request changed before the operator saw it, so nothing was restored; run the command again"
            )
        }
        None if status.restore.is_some_and(|import| import.phase == ImportPhase::Failed) => bail!(
            "{}\nThe operator keeps trying. Run the command again with another source, or remove spec.recovery.restore \
             to return to the old data.",
            message(ConditionType::DataImported)
        ),
        None => Ok(Progress::Running(activity(cluster).unwrap_or_else(|| message(ConditionType::Ready)))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_request_removes_the_fields_of_the_old_one() {
        let mut cluster = crate::fixture::cluster();
        let parse = |text| serde_yaml::from_str::<InPlaceRestore>(text).unwrap();
        cluster.spec.recovery.restore = Some(parse("{schedule: {name: a}, toRevision: 7, confirm: old}"));
        let expected =
            json!({ "backup": { "name": "b" }, "schedule": null, "toRevision": null, "confirm": null });
        assert_eq!(patch(&cluster, &parse("{backup: {name: b}}"))["spec"]["recovery"]["restore"], expected);
    }

    #[test]
    fn a_refusal_ends_with_the_command_that_answers_it() {
        let line = CommandLine::new("kubectl kvorum", ["restore", "db", "--in-place"].map(Into::into));
        let refusal = anyhow!(r#"To go on anyway, set spec.recovery.restore.accept to ["LostLimits"]"#);
        let text = add_answer(refusal, &line).to_string();
        assert!(text.ends_with("\n  kubectl kvorum restore db --in-place --accept=LostLimits"), "{text}");
        assert_eq!(add_answer(anyhow!("damaged"), &line).to_string(), "damaged");
    }

    #[test]
    fn a_failed_load_is_not_reported_while_the_old_members_return() {
        let mut cluster = crate::fixture::cluster();
        let status = cluster.status.as_mut().unwrap();
        let current = "current: {confirmation: a, phase: Restoring, startTime: '2026-03-01T09:29:58Z'}";
        status.in_place_restore = serde_yaml::from_str(current).unwrap();
        status.restore = Some(kvorum_api::ImportStatus { phase: ImportPhase::Failed, ..Default::default() });
        cluster.metadata.generation = Some(status.observed_generation);
        assert!(progress(&cluster, "a").unwrap_err().to_string().contains("keeps trying"));

        let restore = cluster.status.as_mut().unwrap().in_place_restore.as_mut().unwrap();
        restore.current.as_mut().unwrap().failure = Some("users changed".to_owned());
        assert!(matches!(progress(&cluster, "a"), Ok(Progress::Running(_))));
    }

    #[test]
    fn only_the_result_of_this_request_counts() {
        let mut cluster = crate::fixture::cluster();
        let status = cluster.status.as_mut().unwrap();
        let last =
            "last: {confirmation: a, result: Succeeded, message: m, completionTime: '2026-03-01T09:29:58Z'}";
        status.in_place_restore = serde_yaml::from_str(last).unwrap();
        cluster.metadata.generation = Some(status.observed_generation);
        assert!(matches!(progress(&cluster, "a"), Ok(Progress::Done(_))));
        assert!(progress(&cluster, "b").unwrap_err().to_string().contains("nothing was restored"));
    }
}
