//! What this member says of itself when probes, dashboards and people ask.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use kvorum_core::membership::Alarm;
use kvorum_core::types::MemberId;
use kvorum_raft::{self as raft, Handle};
use kvorum_state::apply::State;
use kvorum_state::mvcc::{Event, EventKind};
use kvorum_state::watch::Hub;
use kvorum_telemetry::health::Facts;
use kvorum_telemetry::metrics::Metrics;

use crate::rpc::{Compaction, Forwarder, readiness_failure};

/// How often a member that runs looks at itself for a probe that waits.
const LOOK_EVERY: Duration = Duration::from_millis(50);

/// Facts of a member whose Raft runs.
pub(super) struct Running {
    pub(super) raft: Handle,
    pub(super) state: State,
    pub(super) hub: Hub,
    /// A linearizable read that takes longer counts as failed.
    pub(super) request_timeout: Duration,
    pub(super) quota_bytes: i64,
    pub(super) detects_memory: bool,
    pub(super) compaction: Compaction,
    pub(super) forwarder: Arc<Forwarder>,
}

impl Facts for Running {
    fn has_leader(&self) -> bool {
        self.raft.status().leader.is_some()
    }

    fn is_learner(&self) -> bool {
        self.raft.status().role == raft::Role::Learner
    }

    fn alarms(&self) -> Vec<Alarm> {
        self.state.alarms()
    }

    fn serializable_read(&self) -> Result<(), String> {
        // The index is in memory, and damage on the disk is repaired or stops the member.
        Ok(())
    }

    fn linearizable_read(&self) -> Pin<Box<dyn Future<Output = Result<(), String>> + Send + '_>> {
        Box::pin(async {
            let verdict = self.raft.verdict();
            let check_verdict = || readiness_failure(verdict.get()).map_or(Ok(()), Err);
            // Probes use this check to decide whether clients can use the member, and clients also write.
            let check = async {
                check_verdict()?;
                self.raft.read_index().await.map_err(|error| error.to_string())?;
                verdict.wait_for(|verdict| verdict.may_serve() || verdict.failure().is_some()).await;
                check_verdict()?;
                self.raft.check_writes().await.map_err(|error| error.to_string())?;
                self.forwarder.check_readiness()
            };
            let checked = tokio::time::timeout(self.request_timeout, check).await;
            checked.unwrap_or_else(|_| Err("request timed out".to_owned()))
        })
    }

    fn cluster_version(&self) -> Option<String> {
        self.state.cluster_version()
    }

    fn refresh(&self, metrics: &Metrics) {
        let status = self.raft.status();
        let gauge = |value: bool| i64::from(value);
        let server = &metrics.server;
        server.has_leader.set(gauge(status.leader.is_some()));
        server.is_leader.set(gauge(status.role == raft::Role::Leader));
        server.is_learner.set(gauge(status.role == raft::Role::Learner));
        server.quota_backend_bytes.set(self.quota_bytes);
        server.proposals_committed.set(status.committed.0 as i64);
        server.proposals_applied.set(status.applied.0 as i64);
        metrics.set_verdict(self.raft.verdict().get());
        metrics.set_state(if status.role == raft::Role::Learner { "learner" } else { "voter" });
        if let Some(version) = self.state.cluster_version() {
            metrics.set_cluster_version(&version);
        }
        metrics.own.feature_level.set(self.state.feature_level().0.into());
        metrics.auth.revision.set(self.state.auth().revision().cast_signed());
        if self.detects_memory
            && let Ok(Some(bytes)) = super::memory_limit::resolve(0).map(|limits| limits.bytes)
        {
            metrics.capacity.next_memory_limit_bytes.set(bytes.cast_signed());
        }
        self.refresh_peers(metrics, status.me);
        crate::rpc::refresh_tenant_metrics(&self.state, self.raft.free_space(), self.compaction, metrics);
        let store = self.state.store();
        let mvcc = &metrics.mvcc;
        mvcc.db_total_size_bytes.set(store.size_in_bytes() as i64);
        mvcc.db_total_size_in_use_bytes.set(store.size_in_use_in_bytes() as i64);
        mvcc.keys.set(store.key_count() as i64);
        mvcc.current_revision.set(store.revision().0);
        mvcc.compact_revision.set(store.compacted_revision().0);
        let counts = self.hub.counts();
        mvcc.watch_streams.set(counts.streams as i64);
        mvcc.watchers.set(counts.watchers as i64);
        mvcc.slow_watchers.set(counts.slow as i64);
    }

    fn may_be_better(&self) -> Pin<Box<dyn Future<Output = ()> + Send + '_>> {
        Box::pin(tokio::time::sleep(LOOK_EVERY))
    }
}

impl Running {
    fn refresh_peers(&self, metrics: &Metrics, me: MemberId) {
        let network = &metrics.network;
        // A member that is gone must not be shown for ever.
        network.known_peers.reset();
        network.active_peers.reset();
        network.peer_usual_round_trip.reset();
        network.peer_clock_ahead.reset();
        for peer in self.raft.peers() {
            let (local, remote) = (me.to_string(), peer.id.to_string());
            network.known_peers.with_label_values(&[&local, &remote]).set(1);
            let active = i64::from(peer.active_since.is_some());
            network.active_peers.with_label_values(&[&local, &remote]).set(active);
            if let Some(usual) = peer.usual_round_trip {
                network.peer_usual_round_trip.with_label_values(&[&remote]).set(usual.as_secs_f64());
            }
            if let Some(clock) = peer.clock {
                let ahead = clock.ahead_micros as f64 / 1e6;
                network.peer_clock_ahead.with_label_values(&[&remote]).set(ahead);
            }
        }
    }
}

/// Counts every leader that follows another, and the first.
pub(super) async fn count_leader_changes(raft: Handle, metrics: Metrics) {
    let mut status = raft.subscribe();
    let mut last = None;
    loop {
        let leader = status.borrow_and_update().leader;
        if leader.is_some() && leader != last {
            metrics.server.leader_changes_seen.inc();
            last = leader;
        }
        if status.changed().await.is_err() {
            return;
        }
    }
}

/// Counts what an applied entry wrote.
pub(super) fn count_events(metrics: &Metrics, events: &[Event]) {
    let puts = events.iter().filter(|event| event.kind == EventKind::Put);
    let put_bytes: usize = puts.clone().map(|event| event.kv.key.len() + event.kv.value.len()).sum();
    let puts = puts.count();
    metrics.mvcc.count_write(puts as u64, put_bytes as u64, (events.len() - puts) as u64);
    crate::rpc::pressure::count_applied(put_bytes + size_of_val(events));
}
