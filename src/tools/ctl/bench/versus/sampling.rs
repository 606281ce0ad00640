//! Measures one round of one row on one cluster.

use std::time::Duration;

use kvorum_proto::etcdserverpb as pb;
use tokio::time::{sleep, timeout};

use super::cluster::Cluster;
use super::results::{Metric, Sample};
use super::rows::{self, COUNTED_REQUESTS, READ_KEY, Setup, VALUE_BYTES, Work};
use super::{Plan, disruption, etcd_tool};
use crate::bench::load::Load;
use crate::bench::{cpu, leader, measure};
use crate::fail::Failure;

const FILL_TIMEOUT: Duration = Duration::from_secs(600);
const ROW_TIMEOUT: Duration = Duration::from_secs(120);

/// How long a counted load's CPU time and writes are still counted after its last response.
const SETTLE_TIME: Duration = Duration::from_secs(1);

/// A row fails if a larger share of its requests fails. Fewer failures are reported with the results.
const ERROR_SHARE_MAX: f64 = 0.01;

pub(super) async fn take(
    cluster: &mut Cluster,
    setup: Setup,
    work: &Work,
    plan: &Plan,
) -> Result<Sample, Failure> {
    cluster.repair().await?;
    let limit = if let Work::Fill = work { FILL_TIMEOUT } else { ROW_TIMEOUT };
    let limit = limit * plan.scale.limit_factor() + plan.turn;
    let outcome = timeout(limit, perform(cluster, setup, work, plan)).await;
    // A crash explains a failure better than the client's error does.
    cluster.check_running()?;
    outcome.map_err(|_| Failure::failed(format!("timed out after {limit:.0?}")))?
}

async fn perform(cluster: &mut Cluster, setup: Setup, work: &Work, plan: &Plan) -> Result<Sample, Failure> {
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

async fn run(cluster: &Cluster, load: &Load) -> Result<Sample, Failure> {
    let target = if load.connections == 1 { leader(&cluster.client).await? } else { cluster.client.clone() };
    let report = measure(load, &target, &cluster.pids()).await?;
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
            return Err(Failure::failed(text));
        }
        crate::say(&format!("  warning: {text}\n"));
        sample.insert(Metric::Errors, errors as f64);
    }
    Ok(sample)
}

async fn run_counted(cluster: &Cluster, load: &Load) -> Result<Sample, Failure> {
    add_costs(cluster, load.total.unwrap_or(1), run(cluster, load)).await
}

/// Runs `load` and adds the servers' CPU time and writes per request, including work that they defer briefly.
async fn add_costs(
    cluster: &Cluster,
    requests: usize,
    load: impl Future<Output = Result<Sample, Failure>>,
) -> Result<Sample, Failure> {
    let pids = cluster.pids();
    let written = || pids.iter().map(|pid| cpu::written_bytes(*pid)).sum::<Option<u64>>();
    let (cpu_before, written_before) = (cpu::Usage::now(&pids), written());
    let mut sample = load.await?;
    sleep(SETTLE_TIME).await;
    if let Some(time) = cpu::Usage::now(&pids).since(&cpu_before).servers {
        sample.insert(Metric::ServerCpu, time.as_secs_f64() * 1e6 / requests as f64);
    }
    if let Some((before, after)) = written_before.zip(written()) {
        sample.insert(Metric::Written, after.saturating_sub(before) as f64 / 1e3 / requests as f64);
    }
    Ok(sample)
}

fn memory(cluster: &Cluster) -> Sample {
    let largest = |metric, read: fn(u32) -> Option<u64>| {
        Some((metric, cluster.pids().into_iter().filter_map(read).max()? as f64 / 1e6))
    };
    let anonymous = largest(Metric::Anonymous, cpu::anonymous_bytes);
    anonymous.into_iter().chain(largest(Metric::Resident, cpu::resident_bytes)).collect()
}
