//! Measures one round of one row on one cluster.

use std::time::Duration;

use anyhow::{Error, Result, bail};
use kvorum_ctl::bench::load::Load;
use kvorum_ctl::bench::measure;
use kvorum_proto::etcdserverpb as pb;
use tokio::time::sleep;

use super::results::{Metric, Sample};
use super::rows::{self, COUNTED_REQUESTS, READ_KEY, Setup, VALUE_BYTES, Work};
use super::{Plan, disruption, etcd_tool, leader};
use crate::cluster::Cluster;
use crate::output::say;
use crate::usage::{Meter, anonymous_megabytes, resident_megabytes};
use crate::wait::within;

const FILL_TIMEOUT: Duration = Duration::from_secs(600);
const ROW_TIMEOUT: Duration = Duration::from_secs(120);

/// How long a counted load's CPU time and writes are still counted after its last response.
const SETTLE_TIME: Duration = Duration::from_secs(1);

/// A row fails if a larger share of its requests fails. Fewer failures are reported with the results.
const ERROR_SHARE_MAX: f64 = 0.01;

pub(super) async fn take(cluster: &mut Cluster, setup: Setup, work: &Work, plan: &Plan) -> Result<Sample> {
    cluster.repair().await?;
    let limit = if let Work::Fill = work { FILL_TIMEOUT } else { ROW_TIMEOUT };
    let limit = limit * plan.scale.limit_factor() + plan.turn;
    let outcome = within(limit, perform(cluster, setup, work, plan)).await;
    // A crash explains a failure better than the client's error does.
    cluster.check_running()?;
    outcome
}

async fn perform(cluster: &mut Cluster, setup: Setup, work: &Work, plan: &Plan) -> Result<Sample> {
    let scale = plan.scale;
    match work {
        Work::Fill => {
            let value = vec![b'v'; VALUE_BYTES].into();
            cluster.client.put(&pb::PutRequest { key: READ_KEY.into(), value, ..Default::default() }).await?;
            run_counted(cluster, &setup.initial_load(scale)).await
        }
        Work::Timed(traffic) => run(cluster, &Load { at_most: Some(plan.turn), ..traffic.load(scale) }).await,
        Work::Counted(traffic) => run_counted(cluster, &traffic.counted(COUNTED_REQUESTS, scale)).await,
        Work::EtcdTool => {
            let total = scale.apply(COUNTED_REQUESTS);
            let puts = etcd_tool::put(&plan.benchmark_tool, &cluster.client, total, scale);
            add_costs(cluster, total, puts).await
        }
        Work::Memory => Ok(memory(cluster)),
        Work::Restart => disruption::restart(cluster).await,
        Work::Failover => disruption::fail_over(cluster).await,
        Work::Defragment => {
            run(cluster, &rows::fragmenting_load(scale)).await?;
            disruption::defragment(cluster, ROW_TIMEOUT * scale.limit_factor()).await
        }
    }
}

async fn run(cluster: &Cluster, load: &Load) -> Result<Sample> {
    let target = if load.connections == 1 { leader(cluster).await? } else { cluster.client.clone() };
    target.authenticate().await?;
    let report = measure(load, &target, &cluster.pids()).await.map_err(Error::msg)?;
    let mut sample = Sample::from([
        (Metric::Rate, report.per_second),
        (Metric::P50, report.p50_ms),
        (Metric::P99, report.p99_ms),
        (Metric::P999, report.p999_ms),
        (Metric::ClientCpu, report.client_cpu_us),
    ]);
    sample.extend(report.server_cpu_us.map(|micros| (Metric::ServerCpu, micros)));
    if let Some(error) = report.first_error {
        let (errors, total) = (report.errors, report.errors + report.requests);
        let text = format!("{errors} of {total} requests failed: {error}");
        if errors as f64 > total as f64 * ERROR_SHARE_MAX {
            bail!(text);
        }
        say(&format!("  warning: {text}"));
        sample.insert(Metric::Errors, errors as f64);
    }
    Ok(sample)
}

async fn run_counted(cluster: &Cluster, load: &Load) -> Result<Sample> {
    add_costs(cluster, load.total.unwrap_or(1), run(cluster, load)).await
}

/// Runs `load` and adds the servers' CPU time and writes per request, including work that they defer briefly.
async fn add_costs(
    cluster: &Cluster,
    requests: usize,
    load: impl Future<Output = Result<Sample>>,
) -> Result<Sample> {
    let meter = Meter::start(cluster.pids());
    let mut sample = load.await?;
    sleep(SETTLE_TIME).await;
    sample.extend(meter.cpu_seconds().map(|seconds| (Metric::ServerCpu, seconds * 1e6 / requests as f64)));
    sample.extend(meter.written_bytes().map(|bytes| (Metric::Written, bytes / 1e3 / requests as f64)));
    Ok(sample)
}

fn memory(cluster: &Cluster) -> Sample {
    let pids = cluster.pids();
    let figures =
        [(Metric::Anonymous, anonymous_megabytes(&pids)), (Metric::Resident, resident_megabytes(&pids))];
    figures.into_iter().filter_map(|(metric, megabytes)| Some((metric, megabytes.ok()?))).collect()
}
