//! Registration: the one place that spells names, help lines and buckets.

use std::cell::RefCell;
use std::sync::atomic::AtomicU64;

use prometheus::core::Collector;
use prometheus::{
    GaugeVec, Histogram, HistogramOpts, HistogramVec, IntCounter, IntCounterVec, IntGauge, IntGaugeVec, Opts,
    Registry, exponential_buckets,
};

use super::peer;
use super::timings::Timings;
use super::{Auth, Capacity, Disk, Health, Lease, Mvcc, Network, Own, Seconds, Server, Tls};

/// First bound in seconds, factor, number of bounds; etcd's.
type Buckets = (f64, f64, usize);

pub(super) const DISK: Buckets = (0.001, 2.0, 14);
pub(super) const ROUND_TRIP: Buckets = (0.0001, 2.0, 16);
pub(super) const SNAPSHOT: Buckets = (0.1, 2.0, 10);
const HASH: Buckets = (0.01, 2.0, 15);
const BACKEND_SNAPSHOT: Buckets = (0.01, 2.0, 17);
const DEFRAGMENT: Buckets = (0.1, 2.0, 13);
const LEASE_TTL: Buckets = (1.0, 2.0, 24);
const APPLY: Buckets = (0.0001, 2.0, 20);

pub(super) struct Build<'a> {
    pub(super) registry: &'a Registry,
    /// What has been registered so far.
    pub(super) collectors: RefCell<Vec<Box<dyn Collector>>>,
}

impl<'a> Build<'a> {
    pub(super) fn new(registry: &'a Registry) -> Self {
        Build { registry, collectors: RefCell::default() }
    }

    fn add<C: Collector + Clone + 'static>(&self, made: prometheus::Result<C>) -> C {
        let family = made.expect("names and buckets of metrics are constants that fit");
        self.registry.register(Box::new(family.clone())).expect("no two metrics share a name");
        self.collectors.borrow_mut().push(Box::new(family.clone()));
        family
    }

    fn gauge(&self, name: &str, help: &str) -> IntGauge {
        self.add(IntGauge::new(name, help))
    }

    fn counter(&self, name: &str, help: &str) -> IntCounter {
        self.add(IntCounter::new(name, help))
    }

    pub(super) fn gauges(&self, name: &str, help: &str, labels: &[&str]) -> IntGaugeVec {
        self.add(IntGaugeVec::new(Opts::new(name, help), labels))
    }

    fn float_gauges(&self, name: &str, help: &str, labels: &[&str]) -> GaugeVec {
        self.add(GaugeVec::new(Opts::new(name, help), labels))
    }

    pub(super) fn counters(&self, name: &str, help: &str, labels: &[&str]) -> IntCounterVec {
        self.add(IntCounterVec::new(Opts::new(name, help), labels))
    }

    fn seconds(&self, name: &str, help: &str, buckets: Buckets) -> Seconds {
        let opts = HistogramOpts::new(name, help).buckets(bounds(buckets));
        Seconds(self.add(Histogram::with_opts(opts)))
    }

    pub(super) fn histograms(
        &self,
        name: &str,
        help: &str,
        labels: &[&str],
        buckets: Vec<f64>,
    ) -> HistogramVec {
        self.add(HistogramVec::new(HistogramOpts::new(name, help).buckets(buckets), labels))
    }

    pub(super) fn process(&self) {
        crate::process::register(self.registry).expect("no two metrics share a name");
    }

    pub(super) fn logs(&self) {
        self.add(Ok(crate::logs::DROPPED.clone()));
        self.add(Ok(crate::logs::SUPPRESSED.clone()));
    }

    pub(super) fn tenants(&self) -> super::Tenants {
        let gauges = |name, help| self.float_gauges(name, help, &["tenant"]);
        let counters = |name, help| self.counters(name, help, &["tenant"]);
        let wait = Opts::new(
            "kvorum_tenant_wait_seconds_total",
            "Time that the tenant's calls waited for its share.",
        );
        super::Tenants {
            live_bytes: gauges("kvorum_tenant_live_bytes", "Size of the tenant's current keys and values."),
            history_bytes: gauges(
                "kvorum_tenant_history_bytes",
                "Size of the tenant's earlier values and tombstones.",
            ),
            quota_bytes: gauges("kvorum_tenant_quota_bytes", "The tenant's quota. Absent without one."),
            history_quota_bytes: gauges(
                "kvorum_tenant_history_quota_bytes",
                "The tenant's history quota. Absent without one.",
            ),
            keys: gauges("kvorum_tenant_keys", "Keys under the tenant's prefix."),
            leases: gauges("kvorum_tenant_leases", "Leases that the tenant's users hold."),
            used_ratio: gauges(
                "kvorum_tenant_used_ratio",
                "Use of the tenant's tightest limit; 1 is full. Absent without a quota.",
            ),
            refused: counters("kvorum_tenant_refused_total", "Writes refused at a limit of the tenant."),
            requests: counters("kvorum_tenant_requests_total", "Calls by the tenant's users."),
            wait_seconds: self.add(prometheus::CounterVec::new(wait, &["tenant"])),
        }
    }

    pub(super) fn server(&self) -> Server {
        Server {
            has_leader: self.gauge("etcd_server_has_leader", "1 if this member knows a leader, else 0."),
            is_leader: self.gauge("etcd_server_is_leader", "1 if this member is the leader, else 0."),
            is_learner: self.gauge("etcd_server_is_learner", "1 if this member is a learner, else 0."),
            leader_changes_seen: self
                .counter("etcd_server_leader_changes_seen_total", "Leader changes seen."),
            proposals_committed: self
                .gauge("etcd_server_proposals_committed_total", "Index of the last committed proposal."),
            proposals_applied: self
                .gauge("etcd_server_proposals_applied_total", "Index of the last applied proposal."),
            proposals_pending: self
                .gauge("etcd_server_proposals_pending", "Proposals waiting to be committed and applied."),
            proposals_failed: self
                .counter("etcd_server_proposals_failed_total", "Proposals that failed or timed out."),
            read_indexes_failed: self
                .counter("etcd_server_read_indexes_failed_total", "Linearizable reads that found no leader."),
            slow_read_indexes: self.counter(
                "etcd_server_slow_read_indexes_total",
                "Linearizable reads that timed out waiting for a leader.",
            ),
            heartbeat_failures: self.counter(
                "etcd_server_heartbeat_send_failures_total",
                "Heartbeats that a follower did not acknowledge in time.",
            ),
            snapshot_installing: self.gauge(
                "etcd_server_snapshot_apply_in_progress_total",
                "1 while this member is applying a snapshot, else 0.",
            ),
            client_requests: self.counters(
                "etcd_server_client_requests_total",
                "Client requests by client API version.",
                &["type", "client_api_version"],
            ),
            learner_promotions: self.counter(
                "etcd_server_learner_promote_successes",
                "Learners promoted by this member as leader.",
            ),
            learner_promotion_failures: self.counters(
                "etcd_server_learner_promote_failures",
                "Promotions that this member refused as leader.",
                &["Reason"],
            ),
            slow_applies: self
                .counter("etcd_server_slow_apply_total", "Applies and reads that took longer than expected."),
            slow_apply_after: AtomicU64::new(0),
            apply_seconds: Timings::new(
                self.histograms(
                    "etcd_server_apply_duration_seconds",
                    "Time to apply an entry.",
                    &["version", "op", "success"],
                    bounds(APPLY),
                ),
                &["v3"],
            ),
            quota_backend_bytes: self.gauge("etcd_server_quota_backend_bytes", "Storage quota in bytes."),
            version: self.gauges(
                "etcd_server_version",
                "etcd version reported to clients.",
                &["server_version"],
            ),
            cluster_version: self.gauges(
                "etcd_cluster_version",
                "etcd cluster version.",
                &["cluster_version"],
            ),
            id: self.gauges("etcd_server_id", "Member ID in hex.", &["server_id"]),
            feature_enabled: self.gauges(
                "etcd_server_feature_enabled",
                "1 if the feature gate is on, else 0.",
                &["name", "stage"],
            ),
        }
    }

    pub(super) fn network(&self) -> Network {
        let pair = ["Local", "Remote"];
        Network {
            peers: peer::Families::new(self),
            peer_usual_round_trip: self.float_gauges(
                "kvorum_network_peer_usual_round_trip_seconds",
                "Highest per-minute median round-trip time to a peer in the last ten minutes.",
                &["To"],
            ),
            peer_clock_ahead: self.float_gauges(
                "kvorum_network_peer_clock_ahead_seconds",
                "Offset of a peer's clock from this member's, measured on the fastest round trip.",
                &["To"],
            ),
            active_peers: self.gauges("etcd_network_active_peers", "1 for a peer that is connected.", &pair),
            known_peers: self.gauges("etcd_network_known_peers", "1 for a peer that is known.", &pair),
            client_grpc_sent_bytes: self
                .counter("etcd_network_client_grpc_sent_bytes_total", "Bytes sent to gRPC clients."),
            client_grpc_received_bytes: self.counter(
                "etcd_network_client_grpc_received_bytes_total",
                "Bytes received from gRPC clients.",
            ),
        }
    }

    pub(super) fn mvcc(&self) -> Mvcc {
        let name = "etcd_server_range_duration_seconds";
        let ranges = self.histograms(name, "Time to read a range.", &["success"], bounds(APPLY));
        Mvcc {
            db_total_size_bytes: self.gauge(
                "etcd_mvcc_db_total_size_in_bytes",
                "Database size before compression, including unreclaimed space.",
            ),
            db_total_size_in_use_bytes: self
                .gauge("etcd_mvcc_db_total_size_in_use_in_bytes", "Size of the key space in use, in bytes."),
            put: self.counter("etcd_mvcc_put_total", "Puts applied."),
            delete: self.counter("etcd_mvcc_delete_total", "Deletes applied."),
            txn: self.counter("etcd_mvcc_txn_total", "Transactions applied."),
            range: self.counter("etcd_mvcc_range_total", "Ranges read by this member's clients."),
            range_seconds: ["false", "true"].map(|success| Seconds(ranges.with_label_values(&[success]))),
            hash: self.seconds("etcd_mvcc_hash_duration_seconds", "Time to hash the key space.", HASH),
            hash_at_revision: self.seconds(
                "etcd_mvcc_hash_rev_duration_seconds",
                "Time to hash the key space as it was at a revision.",
                HASH,
            ),
            sent_events: self.counter("etcd_debugging_mvcc_events_total", "Events sent to watchers."),
            keys: self.gauge("etcd_debugging_mvcc_keys_total", "Keys."),
            current_revision: self.gauge("etcd_debugging_mvcc_current_revision", "Revision of the store."),
            compact_revision: self
                .gauge("etcd_debugging_mvcc_compact_revision", "Revision up to which history is compacted."),
            total_put_size_bytes: self
                .gauge("etcd_debugging_mvcc_total_put_size_in_bytes", "Bytes of the puts applied."),
            watch_streams: self.gauge("etcd_debugging_mvcc_watch_stream_total", "Watch streams open."),
            watchers: self.gauge("etcd_debugging_mvcc_watcher_total", "Watchers."),
            slow_watchers: self
                .gauge("etcd_debugging_mvcc_slow_watcher_total", "Unsynced watchers that are catching up."),
        }
    }

    pub(super) fn lease(&self) -> Lease {
        Lease {
            granted: self.counter("etcd_debugging_lease_granted_total", "Leases granted."),
            revoked: self.counter("etcd_debugging_lease_revoked_total", "Leases revoked or expired."),
            renewed: self.counter("etcd_debugging_lease_renewed_total", "Lease renewals seen as leader."),
            expired: self.counter("etcd_debugging_server_lease_expired_total", "Leases expired as leader."),
            ttl: self
                .seconds("etcd_debugging_lease_ttl_total", "TTLs of granted leases, in seconds.", LEASE_TTL)
                .0,
        }
    }

    pub(super) fn auth(&self) -> Auth {
        Auth { revision: self.gauge("etcd_debugging_auth_revision", "Revision of the auth store.") }
    }

    pub(super) fn tls(&self) -> Tls {
        Tls {
            handshake_failures: self.counters(
                "kvorum_tls_handshake_failures_total",
                "Failed TLS handshakes. The log has a line 'rejected connection' with the cause.",
                &["listener"],
            ),
            reload_failed: self.gauges(
                "kvorum_tls_reload_failed",
                "1 if the file is unusable and its previous contents are still in use. Checked every 5 seconds.",
                &["file"],
            ),
            certificate_expiry: self.gauges(
                "kvorum_tls_certificate_expiry_timestamp_seconds",
                "Unix time at which the certificate in use expires, or the first CA in the file.",
                &["file"],
            ),
        }
    }

    pub(super) fn disk(&self) -> Disk {
        Disk {
            wal_fsync: self.seconds("etcd_disk_wal_fsync_duration_seconds", "WAL fsync latency.", DISK),
            checkpoint: self.seconds(
                "etcd_debugging_snap_save_total_duration_seconds",
                "Time to write a snapshot.",
                DISK,
            ),
            backend_commit: self.seconds(
                "etcd_disk_backend_commit_duration_seconds",
                "Time to make the applied state durable in a checkpoint.",
                DISK,
            ),
            backend_snapshot: self.seconds(
                "etcd_disk_backend_snapshot_duration_seconds",
                "Time to stream a snapshot to a client.",
                BACKEND_SNAPSHOT,
            ),
            defragment: self.seconds(
                "etcd_disk_backend_defrag_duration_seconds",
                "Time to defragment.",
                DEFRAGMENT,
            ),
            defragment_in_flight: self
                .gauge("etcd_disk_defrag_inflight", "1 while this member is defragmenting, else 0."),
            wal_write: self.seconds("etcd_disk_wal_write_duration_seconds", "WAL write latency.", DISK),
            wal_write_bytes: self.gauge("etcd_disk_wal_write_bytes_total", "Bytes written to the WAL."),
            fd_used: self.gauge("os_fd_used", "Open file descriptors."),
            fd_limit: self.gauge("os_fd_limit", "File descriptor limit."),
        }
    }

    pub(super) fn capacity(&self) -> Capacity {
        Capacity {
            memory_limit_bytes: self.gauge("kvorum_memory_limit_bytes", "Memory limit; 0 if there is none."),
            next_memory_limit_bytes: self.gauge(
                "kvorum_memory_next_limit_bytes",
                "Memory limit that a restart would detect; 0 if a flag sets the limit.",
            ),
            index_bytes: self.gauge(
                "kvorum_memory_index_bytes",
                "Estimated memory of the key index, leases and values that are not on disk.",
            ),
            index_limit_bytes: self.gauge(
                "kvorum_memory_index_limit_bytes",
                "Index size at which NOSPACE is raised; 0 if there is none.",
            ),
            disk_free_bytes: self.gauges("kvorum_disk_free_bytes", "Free space on the volume.", &["volume"]),
            disk_segment_bytes: self
                .gauge("kvorum_disk_segment_bytes", "Size of the segment files, after compression."),
            disk_reserve_bytes: self.gauges(
                "kvorum_disk_reserve_bytes",
                "Free space below which NOSPACE is raised.",
                &["volume"],
            ),
            stalled: self.gauge(
                "kvorum_server_stalled",
                "1 while the member stands still behind a quorum, and refuses clients.",
            ),
            disk_stepped_aside: self.gauge(
                "kvorum_disk_stepped_aside",
                "1 while the member's volume is full, and the others continue without it.",
            ),
        }
    }

    pub(super) fn repair(&self) -> super::Repair {
        let repairs = self.counters(
            "kvorum_storage_repairs_total",
            "Repairs of a damaged segment, checkpoint or wal file.",
            &["kind"],
        );
        // An alert on the increase needs a series that starts at zero.
        for kind in ["segment", "checkpoint", "wal"] {
            repairs.with_label_values(&[kind]);
        }
        super::Repair {
            scrubbed_bytes: self
                .counter("kvorum_storage_scrubbed_bytes_total", "Bytes that the scrub has verified."),
            scrubs: self
                .counter("kvorum_storage_scrubs_total", "Completed passes of the scrub over all files."),
            damaged: self.gauge("kvorum_storage_damaged", "1 while damaged data waits for its repair."),
            repairs,
        }
    }

    pub(super) fn health(&self) -> Health {
        Health {
            success: self.counter("etcd_server_health_success", "Successful /health checks."),
            failures: self.counter("etcd_server_health_failures", "Failed /health checks."),
            check: self.gauges(
                "etcd_server_healthcheck",
                "Latest result of each health check.",
                &["type", "name"],
            ),
            checks: self.counters(
                "etcd_server_healthchecks_total",
                "Health checks by result.",
                &["type", "name", "status"],
            ),
        }
    }

    pub(super) fn own(&self) -> Own {
        Own {
            bootstrap_waiting_for: self.gauge(
                "kvorum_bootstrap_waiting_for",
                "Peers that this member waits for before it can start.",
            ),
            epoch: self.gauge("kvorum_cluster_epoch", "Number of disaster recoveries of this cluster."),
            feature_level: self.gauge("kvorum_feature_level", "The cluster feature level that this member has applied."),
            other_epoch: self.counter(
                "kvorum_peers_of_another_epoch_total",
                "Peer connections rejected because of a recovery epoch mismatch.",
            ),
            comparisons: self.counter(
                "kvorum_data_comparisons_total",
                "Corruption checks run by this member.",
            ),
            differing: self.gauge(
                "kvorum_data_differing_members",
                "Members whose hash differed from the majority in the last corruption check; 1 if no majority agreed.",
            ),
            may_serve: self.gauge("kvorum_server_may_serve", "1 unless a cause keeps the member from serving clients."),
            impaired: self.gauges("kvorum_server_impaired", "1 for each cause that keeps the member from serving or leading.", &["cause"]),
            state: self.gauges("kvorum_server_state", "1 for the current server state.", &["state"]),
            build_info: self.gauges("kvorum_build_info", "Kvorum version.", &["version"]),
        }
    }
}

pub(super) fn bounds((start, factor, count): Buckets) -> Vec<f64> {
    exponential_buckets(start, factor, count).expect("buckets are constants that fit")
}
