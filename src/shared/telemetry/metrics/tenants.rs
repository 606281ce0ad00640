//! The `kvorum_tenant_*` metrics. `/metrics` is public, so their only label is the tenant's name.

use std::collections::HashSet;
use std::time::Duration;

use prometheus::core::{Collector, MetricVec, MetricVecBuilder};
use prometheus::{CounterVec, GaugeVec, IntCounterVec};

pub struct Tenants {
    pub live_bytes: GaugeVec,
    pub history_bytes: GaugeVec,
    pub quota_bytes: GaugeVec,
    pub history_quota_bytes: GaugeVec,
    pub keys: GaugeVec,
    pub leases: GaugeVec,
    pub used_ratio: GaugeVec,
    pub refused: IntCounterVec,
    pub(super) requests: IntCounterVec,
    pub(super) wait_seconds: CounterVec,
}

impl Tenants {
    pub fn count_request(&self, tenant: &str) {
        self.requests.with_label_values(&[tenant]).inc();
    }

    pub fn count_wait(&self, tenant: &str, wait: Duration) {
        self.wait_seconds.with_label_values(&[tenant]).inc_by(wait.as_secs_f64());
    }

    /// Starts the counters of these tenants at zero, and drops all series of other tenants.
    pub fn retain(&self, tenants: &HashSet<&str>) {
        let sizes = [&self.live_bytes, &self.history_bytes, &self.quota_bytes, &self.history_quota_bytes];
        for family in sizes.into_iter().chain([&self.keys, &self.leases, &self.used_ratio]) {
            retain(family, tenants);
        }
        retain(&self.refused, tenants);
        retain(&self.requests, tenants);
        retain(&self.wait_seconds, tenants);
        for tenant in tenants {
            self.refused.with_label_values(&[tenant]);
            self.requests.with_label_values(&[tenant]);
            self.wait_seconds.with_label_values(&[tenant]);
        }
    }
}

fn retain<T: MetricVecBuilder>(family: &MetricVec<T>, tenants: &HashSet<&str>) {
    let collected = family.collect();
    let labels =
        collected.iter().flat_map(|family| family.get_metric()).flat_map(|series| series.get_label());
    for label in labels.filter(|label| !tenants.contains(label.value())) {
        // A concurrent scrape may have removed it.
        let _ = family.remove_label_values(&[label.value()]);
    }
}
