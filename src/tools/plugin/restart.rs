//! `restart`: asks the operator for a rolling restart, and waits for it.

use anyhow::Result;
use kube::ResourceExt;
use kvorum_api::{ConditionType, KvorumCluster};
use kvorum_planner::names::RESTART;
use serde_json::json;

use crate::appliers::Conflicts;
use crate::cli::Wait;
use crate::session::{Progress, Session, activity, is_true, require_active, status_of};

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Name of the KvorumCluster
    cluster: String,
    #[command(flatten)]
    conflicts: Conflicts,
    #[command(flatten)]
    wait: Wait,
}

pub(crate) async fn run(session: &Session, args: Args) -> Result<()> {
    let cluster: KvorumCluster = session.get(&args.cluster).await?;
    require_active(&cluster)?;
    let value = jiff::Timestamp::now().to_string();
    let patch = json!({ "metadata": { "annotations": { RESTART: value } } });
    args.conflicts.check(&cluster, &patch)?;
    let cluster = session.patch(&cluster, patch).await?;
    session.wait(cluster, &args.wait, progress).await
}

/// Follows the annotation's current value, because a later request also restarts every member.
fn progress(cluster: &KvorumCluster) -> Result<Progress> {
    let name = cluster.name_any();
    let Some(value) = cluster.annotations().get(RESTART) else {
        anyhow::bail!("the annotation {RESTART} of {name} was removed before all members had restarted");
    };
    let is_done =
        status_of(cluster).restarted_for.as_ref() == Some(value) && is_true(cluster, ConditionType::Ready);
    Ok(match is_done {
        true => Progress::Done(format!("Restarted the members of {name}.")),
        false => Progress::Running(activity(cluster).unwrap_or_default()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cluster_that_is_ready_from_before_the_request_has_not_restarted() {
        let mut cluster = crate::fixture::cluster();
        cluster.annotations_mut().insert(RESTART.to_owned(), "b".to_owned());
        for (restarted_for, is_done) in [("a", false), ("b", true)] {
            cluster.status.as_mut().unwrap().restarted_for = Some(restarted_for.to_owned());
            assert_eq!(matches!(progress(&cluster), Ok(Progress::Done(_))), is_done);
        }
        cluster.annotations_mut().remove(RESTART);
        assert!(progress(&cluster).is_err());
    }
}
