//! `status`: gathers the resource, its backups and the members' metrics, and shows them on one screen.

mod headline;
pub(super) mod probe;
mod screen;
mod summary;

use std::time::Duration;

use anyhow::Result;
use console::Term;
use futures::future::join_all;
use jiff::Timestamp;
use k8s_openapi::api::core::v1::{Node, Pod};
use kube::{Api, ResourceExt};
use kvorum_api::{KvorumCluster, MemberStatus};

use self::probe::{Operator, Probe};
pub(crate) use self::screen::render;
use self::summary::{Sample, Summary};
use crate::cli::Target;
use crate::session::{Session, describe, status_of};
use crate::{backup, forward, output};

const REFRESH_INTERVAL: Duration = Duration::from_secs(2);

#[derive(clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    target: Target,
    /// Refresh every two seconds
    #[arg(short, long)]
    watch: bool,
}

pub(crate) async fn run(session: &Session, args: Args) -> Result<()> {
    let first = session.cluster(args.target.cluster.as_deref()).await?;
    let (name, terminal) = (first.name_any(), Term::stdout());
    let redraws = args.watch && session.format.is_none() && terminal.is_term();
    let (mut cluster, mut shown) = (Ok(first), None);
    loop {
        match cluster {
            Ok(cluster) => {
                let summary = gather(session, &cluster).await;
                if redraws {
                    terminal.clear_screen()?;
                    let (height, width) = terminal.size();
                    output::print(&screen::render_within(
                        summary,
                        Timestamp::now(),
                        width.into(),
                        height.into(),
                    ))?;
                } else if shown.as_ref() != Some(&summary) {
                    session.print(&summary, &render(&summary, Timestamp::now(), output::width()))?;
                    shown = Some(summary);
                }
            }
            Err(error) => output::note(format!("cannot refresh: {}", describe(&error))),
        }
        if !args.watch {
            return Ok(());
        }
        tokio::time::sleep(REFRESH_INTERVAL).await;
        cluster = session.get(&name).await;
    }
}

/// Parts that cannot be read are left out, so that the status still works during an outage.
pub(crate) async fn gather(session: &Session, cluster: &KvorumCluster) -> Summary {
    let (name, members) = (cluster.name_any(), status_of(cluster).members);
    let samples = join_all(members.iter().map(|member| sample(session, member)));
    let backups =
        futures::future::try_join(backup::schedules_of(session, &name), backup::backups_of(session, &name));
    let (samples, backups, operator) = tokio::join!(samples, backups, Operator::probe(session, cluster));
    let mut summary = Summary::new(cluster, &samples);
    summary.apply_probes(operator, cluster.spec.replicas);
    match backups {
        Ok((schedules, backups)) => summary.add_backups(&schedules, &backups),
        Err(error) => summary.warnings.push(format!("Backups are not shown: {}", describe(&error))),
    }
    summary.check_drill_deadlines(Timestamp::now());
    summary
}

async fn sample(session: &Session, member: &MemberStatus) -> Sample {
    let (nodes, pods) = (Api::<Node>::all(session.client.clone()), session.api::<Pod>());
    let node = async { nodes.get_metadata(member.node.as_ref()?).await.ok() };
    let (node, pod, metrics) =
        tokio::join!(node, pods.get_opt(&member.name), forward::metrics(session, &member.name));
    let probe = Probe::of(metrics.as_deref().ok(), &pod);
    Sample {
        probe,
        zone: node.and_then(|node| node.labels().get("topology.kubernetes.io/zone").cloned()),
        error: metrics.as_ref().err().filter(|_| probe == Probe::Unreachable).map(describe),
        metrics: metrics.unwrap_or_default(),
    }
}
