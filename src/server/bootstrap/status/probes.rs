//! The responses to probes before Raft runs: the member is live, and reports why it is not ready.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;

use kvorum_core::membership::Alarm;
use kvorum_telemetry::health::Facts;
use kvorum_telemetry::metrics::Metrics;

use crate::status::local_member::LocalMember;

pub(crate) struct StartingFacts {
    pub(crate) local: Arc<LocalMember>,
}

impl Facts for StartingFacts {
    fn has_leader(&self) -> bool {
        false
    }

    /// etcd serves no probes at this stage, so it has no text to match.
    fn leaderless(&self) -> String {
        self.local.own_report().summary()
    }

    fn is_learner(&self) -> bool {
        false
    }

    fn alarms(&self) -> Vec<Alarm> {
        Vec::new()
    }

    /// A member that waits for others must not be killed for it.
    fn serializable_read(&self) -> Result<(), String> {
        Ok(())
    }

    fn linearizable_read(&self) -> Pin<Box<dyn Future<Output = Result<(), String>> + Send + '_>> {
        Box::pin(async { Err(self.local.own_report().summary()) })
    }

    fn cluster_version(&self) -> Option<String> {
        None
    }

    fn refresh(&self, metrics: &Metrics) {
        let report = self.local.own_report();
        metrics.set_state(report.state.as_str());
        metrics.set_verdict(report.verdict.unwrap_or_default());
        let waiting = i64::try_from(report.waiting_for.len()).unwrap_or(i64::MAX);
        metrics.own.bootstrap_waiting_for.set(waiting);
    }
}
