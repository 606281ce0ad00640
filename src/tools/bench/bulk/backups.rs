//! Measures a backup and its restore, for three kinds of values. After each restore, every value is read back.

use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use tokio::time::sleep;

use super::maintenance::{QUIET_TIME, check_values};
use super::{Contender, FILL_CLIENTS, MEMBERS, Results, cost};
use crate::cluster::{Cluster, Spec, temporary_directory};
use crate::figures::Figures;
use crate::pods::{self, Values};
use crate::traffic::{connect, fill};
use crate::usage::disk_megabytes;

struct Data {
    name: &'static str,
    values: Values,
    /// The number of keys for each Pod of the other workloads.
    keys_per_pod: usize,
    last_version: u64,
    puts_per_transaction: usize,
}

const DATA: [Data; 3] = [
    Data { name: "Pods", values: pods::pod, keys_per_pod: 1, last_version: 1, puts_per_transaction: 10 },
    Data {
        name: "values of 256 B",
        values: pods::tiny,
        keys_per_pod: 28,
        last_version: 0,
        puts_per_transaction: 128,
    },
    Data {
        name: "incompressible values",
        values: pods::encrypted,
        keys_per_pod: 1,
        last_version: 0,
        puts_per_transaction: 10,
    },
];

pub(super) async fn measure(contender: &Contender<'_>) -> Result<Results> {
    let mut results = Results::new();
    for data in &DATA {
        let directory = temporary_directory()?;
        let backup = directory.path().join("backup").display().to_string();
        let mut cluster = Cluster::start(Spec { members: 1, ..contender.spec(Duration::ZERO, &[]) }).await?;
        let outcome = back_up(contender, data, &mut cluster, &backup).await;
        results.push(
            contender
                .report(&format!("back up {}", data.name), cluster.finish(outcome, contender.flags.keep))?,
        );

        for (target, members) in [("one member", 1), ("three members", MEMBERS)] {
            let spec = contender.spec(Duration::ZERO, contender.tools().restore_flags());
            let mut cluster = Cluster::prepare(Spec { members, ..spec })?;
            let outcome = restore(contender, data, &mut cluster, &backup).await;
            results.push(contender.report(
                &format!("restore them to {target}"),
                cluster.finish(outcome, contender.flags.keep),
            )?);
        }
    }
    Ok(results)
}

async fn back_up(
    contender: &Contender<'_>,
    data: &Data,
    cluster: &mut Cluster,
    backup: &str,
) -> Result<Figures> {
    let clients = connect(&cluster.members, FILL_CLIENTS).await?;
    for version in 0..=data.last_version {
        fill(&clients, contender.pods * data.keys_per_pod, data.puts_per_transaction, data.values, version)
            .await?;
    }
    sleep(QUIET_TIME).await;
    let save = async |cluster: &mut Cluster| contender.tools().back_up(&cluster.members[0], backup).await;
    let mut figures = cost::measure(cluster, save).await?.figures;
    figures.push(("MB of backup", disk_megabytes(Path::new(backup))));
    Ok(figures)
}

async fn restore(
    contender: &Contender<'_>,
    data: &Data,
    cluster: &mut Cluster,
    backup: &str,
) -> Result<Figures> {
    let cost =
        cost::measure(cluster, async |cluster| contender.tools().restore(cluster, backup).await).await?;
    for member in &cluster.members {
        check_values(member, contender.pods * data.keys_per_pod, |key| (data.values)(key, data.last_version))
            .await?;
    }
    Ok(cost.figures)
}
