//! The operator's metrics: those of controller-runtime and client-go, which dashboards expect, and Kvorum's own.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use kvorum_planner::step::Step;
use kvorum_telemetry::metrics::Description;
use parking_lot::Mutex;
use prometheus::core::Collector;
use prometheus::{
    Encoder, HistogramOpts, HistogramVec, IntCounterVec, IntGaugeVec, Opts, Registry, TextEncoder,
};
use tokio::time::Instant;

use super::backups::BackupMetrics;
use super::cluster_metrics::ClusterMetrics;
use crate::reconcile::Reconciliation;

/// The `controller` label of the cluster controller.
const CONTROLLER: &str = "kvorumcluster";

/// The buckets of client-go, so that existing dashboards and alerts work.
const REQUEST_SECONDS: &[f64] = &[0.005, 0.025, 0.1, 0.25, 0.5, 1.0, 2.0, 4.0, 8.0, 15.0, 30.0, 60.0];

/// A reconcile queries the members and the API server, and a membership change can take seconds.
const RECONCILE_SECONDS: &[f64] = &[
    0.005, 0.01, 0.025, 0.05, 0.1, 0.15, 0.2, 0.25, 0.3, 0.4, 0.5, 0.75, 1.0, 1.5, 2.0, 3.0, 5.0, 10.0, 20.0,
    60.0,
];

/// The handles of all metrics. Clones share the values.
#[derive(Clone)]
pub(super) struct Metrics {
    registry: Registry,
    requests: IntCounterVec,
    request_seconds: HistogramVec,
    steps: IntCounterVec,
    concurrency: IntGaugeVec,
    reconciles: IntCounterVec,
    errors: IntCounterVec,
    seconds: HistogramVec,
    active: IntGaugeVec,
    leader: IntGaugeVec,
    lease_age: IntGaugeVec,
    /// When this replica last saw a Lease change.
    leases: Arc<Mutex<HashMap<String, Instant>>>,
    clusters: ClusterMetrics,
    pub(super) backups: BackupMetrics,
}

impl Metrics {
    /// # Errors
    /// Fails if a name is registered twice, which the tests rule out.
    pub(super) fn new() -> Result<Metrics, prometheus::Error> {
        let registry = Registry::new();
        let metrics = Metrics {
            requests: counters(
                "rest_client_requests_total",
                "API server requests by status code",
                &["code", "host", "method"],
            )?,
            request_seconds: histograms(
                "rest_client_request_duration_seconds",
                "API server request latency until the response headers",
                &["host", "verb"],
                REQUEST_SECONDS,
            )?,
            steps: counters(
                "kvorum_operator_steps_total",
                "Reconcile steps performed, by kind",
                &["step", "result"],
            )?,
            concurrency: gauges(
                "controller_runtime_max_concurrent_reconciles",
                "Maximum number of concurrent reconciles",
                &["controller"],
            )?,
            reconciles: counters(
                "controller_runtime_reconcile_total",
                "Reconciles by result",
                &["controller", "result"],
            )?,
            errors: counters(
                "controller_runtime_reconcile_errors_total",
                "Failed reconciles",
                &["controller"],
            )?,
            seconds: histograms(
                "controller_runtime_reconcile_time_seconds",
                "Reconcile duration in seconds",
                &["controller"],
                RECONCILE_SECONDS,
            )?,
            active: gauges("controller_runtime_active_workers", "Reconciles in progress", &["controller"])?,
            leader: gauges(
                "leader_election_master_status",
                "Whether this replica holds the leader election Lease",
                &["name"],
            )?,
            lease_age: gauges(
                "kvorum_operator_lease_age_seconds",
                "Seconds since this replica last observed a Lease renewal",
                &["name"],
            )?,
            leases: Arc::default(),
            clusters: ClusterMetrics::default(),
            backups: BackupMetrics::new()?,
            registry,
        };
        metrics.register()?;
        Ok(metrics)
    }

    /// Returns the metrics that the registry holds.
    fn collectors(&self) -> Result<Vec<Box<dyn Collector>>, prometheus::Error> {
        let build = gauges("kvorum_operator_build_info", "Operator version", &["version"])?;
        build.with_label_values(&[kvorum_core::types::KVORUM_VERSION]).set(1);
        let mut collectors: Vec<Box<dyn Collector>> = vec![
            Box::new(build),
            Box::new(self.requests.clone()),
            Box::new(self.request_seconds.clone()),
            Box::new(self.steps.clone()),
            Box::new(self.concurrency.clone()),
            Box::new(self.reconciles.clone()),
            Box::new(self.errors.clone()),
            Box::new(self.seconds.clone()),
            Box::new(self.active.clone()),
            Box::new(self.leader.clone()),
            Box::new(self.lease_age.clone()),
        ];
        collectors.extend(self.backups.collectors());
        Ok(collectors)
    }

    fn register(&self) -> Result<(), prometheus::Error> {
        for collector in self.collectors()? {
            self.registry.register(collector)?;
        }
        kvorum_telemetry::process::register(&self.registry)
    }

    /// Records an API server request. `code` is the HTTP status, or `<error>` if there was no response.
    pub(super) fn request(&self, host: &str, method: &str, code: &str, duration: Duration) {
        self.requests.with_label_values(&[code, host, method]).inc();
        self.request_seconds.with_label_values(&[host, method]).observe(duration.as_secs_f64());
    }

    pub(super) fn concurrency(&self, reconciles: u16) {
        self.concurrency.with_label_values(&[CONTROLLER]).set(reconciles.into());
    }

    pub(super) fn reconcile_began(&self) {
        self.active.with_label_values(&[CONTROLLER]).inc();
    }

    /// `result` is `success`, `error`, or `requeue_after` if an operation is in progress.
    pub(super) fn reconcile_ended(&self, result: &str, duration: Duration) {
        self.active.with_label_values(&[CONTROLLER]).dec();
        self.reconciled(CONTROLLER, result, duration);
    }

    pub(super) fn reconciled(&self, controller: &str, result: &str, duration: Duration) {
        self.reconciles.with_label_values(&[controller, result]).inc();
        self.seconds.with_label_values(&[controller]).observe(duration.as_secs_f64());
        if result == "error" {
            self.errors.with_label_values(&[controller]).inc();
        }
    }

    pub(super) fn set_leader(&self, lease: &str, is_leader: bool) {
        self.leader.with_label_values(&[lease]).set(i64::from(is_leader));
    }

    /// Records when this replica first observed the Lease's current contents.
    pub(super) fn lease_changed(&self, lease: &str, at: Instant) {
        self.leases.lock().insert(lease.to_owned(), at);
    }

    /// Records a reconcile's steps and the cluster's gauges. Values that change with client load belong here, and not in
    /// the status.
    pub(super) fn cluster(&self, reconcile: &Reconciliation) {
        self.steps(reconcile);
        self.clusters.observe(reconcile);
    }

    fn steps(&self, reconcile: &Reconciliation) {
        let step = reconcile.plan.as_ref().map(|plan| &plan.step).filter(|step| **step != Step::Nothing);
        let step = step.map(|step| (step.kind(), reconcile.failure.is_none()));
        let sync = reconcile.sync.map(|succeeded| ("Apply", succeeded));
        for (kind, succeeded) in sync.into_iter().chain(step) {
            let result = if succeeded { "success" } else { "error" };
            self.steps.with_label_values(&[kind, result]).inc();
        }
    }

    /// Reports a cluster as not ready, because its state is unknown.
    pub(super) fn unseen(&self, namespace: &str, name: &str) {
        self.clusters.mark_unknown(namespace, name);
    }

    /// Removes the cluster's series, which would otherwise go stale.
    pub(super) fn forget(&self, namespace: &str, name: &str) {
        self.clusters.remove(namespace, name);
    }

    /// Returns all metrics in Prometheus' text format.
    ///
    /// # Errors
    /// Fails if a metric cannot be encoded.
    pub(super) fn text(&self) -> Result<Vec<u8>, prometheus::Error> {
        for (lease, changed) in &*self.leases.lock() {
            let age = i64::try_from(changed.elapsed().as_secs()).unwrap_or(i64::MAX);
            self.lease_age.with_label_values(&[lease]).set(age);
        }
        self.backups.refresh();
        let mut text = Vec::new();
        TextEncoder::new().encode(&self.registry.gather(), &mut text)?;
        self.clusters.encode(&mut text)?;
        Ok(text)
    }
}

/// Describes every metric that the operator can export, except those of its process.
///
/// # Errors
/// Fails if a name or a label is invalid.
pub fn describe_metrics() -> Result<Vec<Description>, prometheus::Error> {
    let mut descriptions = Description::of(&Metrics::new()?.collectors()?);
    descriptions.extend(ClusterMetrics::describe());
    Ok(descriptions)
}

fn histograms(
    name: &str,
    help: &str,
    labels: &[&str],
    buckets: &[f64],
) -> Result<HistogramVec, prometheus::Error> {
    HistogramVec::new(HistogramOpts::new(name, help).buckets(buckets.to_vec()), labels)
}

pub(super) fn counters(name: &str, help: &str, labels: &[&str]) -> Result<IntCounterVec, prometheus::Error> {
    IntCounterVec::new(Opts::new(name, help), labels)
}

pub(super) fn gauges(name: &str, help: &str, labels: &[&str]) -> Result<IntGaugeVec, prometheus::Error> {
    IntGaugeVec::new(Opts::new(name, help), labels)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_metrics_that_dashboards_use_are_exported() {
        let metrics = Metrics::new().unwrap();
        metrics.reconcile_began();
        metrics.reconcile_ended("error", Duration::from_millis(3));
        metrics.set_leader("kvorum-operator", true);
        metrics.concurrency(8);
        let a_minute_ago = Instant::now().checked_sub(Duration::from_secs(60));
        metrics.lease_changed("kvorum-operator", a_minute_ago.expect("the uptime is over a minute"));
        metrics.request("10.0.0.1:443", "PATCH", "200", Duration::from_millis(3));
        let text = String::from_utf8(metrics.text().unwrap()).unwrap();
        for line in [
            "controller_runtime_reconcile_total{controller=\"kvorumcluster\",result=\"error\"} 1",
            "controller_runtime_reconcile_errors_total{controller=\"kvorumcluster\"} 1",
            "controller_runtime_active_workers{controller=\"kvorumcluster\"} 0",
            "controller_runtime_max_concurrent_reconciles{controller=\"kvorumcluster\"} 8",
            "rest_client_requests_total{code=\"200\",host=\"10.0.0.1:443\",method=\"PATCH\"} 1",
            "rest_client_request_duration_seconds_count{host=\"10.0.0.1:443\",verb=\"PATCH\"} 1",
            "leader_election_master_status{name=\"kvorum-operator\"} 1",
            "kvorum_operator_lease_age_seconds{name=\"kvorum-operator\"} 6",
            "process_resident_memory_bytes ",
        ] {
            assert!(text.contains(line), "{line} is not in\n{text}");
        }
    }
}
