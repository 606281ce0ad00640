//! Every metric of the server, registered once and handed around as typed handles.
//!
//! Names, types, labels and buckets are etcd's where we mean the same thing, also where etcd breaks the
//! naming rules (gauges that end in `_total`, counters that do not); ours begin with `kvorum_`.
//! A family exists only when something moves it. Handles are cheap to clone and to move; what is a mere
//! reading of state (revision, sizes, roles) is set just before it is shown, see `health::Facts::refresh`.

mod build;
mod description;
mod peer;
mod rpc;
mod tenants;
mod timings;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use build::Build;
use kvorum_core::types::{ETCD_VERSION, KVORUM_VERSION, MemberId};
use kvorum_core::verdict::{Cause, Verdict};
use prometheus::{GaugeVec, Histogram, IntCounter, IntCounterVec, IntGauge, IntGaugeVec, Registry};

pub use description::Description;
pub use peer::{PeerMetrics, SnapshotMetrics};
pub use rpc::{CallContext, code_name};
pub use rpc::{RpcKind, RpcMetrics};
pub use tenants::Tenants;
pub use timings::Timings;

/// A histogram of times.
#[derive(Clone)]
pub struct Seconds(Histogram);

impl Seconds {
    pub fn observe(&self, time: Duration) {
        self.0.observe(time.as_secs_f64());
    }
}

/// The server's metrics; a clone is another handle on the same ones.
#[derive(Clone)]
pub struct Metrics(Arc<Families>);

impl std::ops::Deref for Metrics {
    type Target = Families;
    fn deref(&self) -> &Families {
        &self.0
    }
}

pub struct Families {
    registry: Registry,
    pub server: Server,
    pub network: Network,
    pub mvcc: Mvcc,
    pub lease: Lease,
    pub auth: Auth,
    pub tls: Tls,
    pub disk: Disk,
    pub capacity: Capacity,
    pub repair: Repair,
    pub tenants: Tenants,
    pub health: Health,
    pub own: Own,
    grpc: rpc::Families,
}

/// `etcd_server_*`: consensus and requests.
pub struct Server {
    pub has_leader: IntGauge,
    pub is_leader: IntGauge,
    pub is_learner: IntGauge,
    pub leader_changes_seen: IntCounter,
    pub proposals_committed: IntGauge,
    pub proposals_applied: IntGauge,
    pub proposals_pending: IntGauge,
    pub proposals_failed: IntCounter,
    pub read_indexes_failed: IntCounter,
    pub slow_read_indexes: IntCounter,
    pub heartbeat_failures: IntCounter,
    pub snapshot_installing: IntGauge,
    /// Labels `type`, `client_api_version`.
    pub client_requests: IntCounterVec,
    pub learner_promotions: IntCounter,
    /// Label `Reason`.
    pub learner_promotion_failures: IntCounterVec,
    slow_applies: IntCounter,
    /// Nanoseconds; 0: none is slow.
    slow_apply_after: AtomicU64,
    apply_seconds: Timings,
    pub quota_backend_bytes: IntGauge,
    version: IntGaugeVec,
    cluster_version: IntGaugeVec,
    id: IntGaugeVec,
    feature_enabled: IntGaugeVec,
}

/// `etcd_network_*`: peers and clients. Labels are member IDs in hex.
pub struct Network {
    peers: peer::Families,
    /// Label `To`.
    pub peer_usual_round_trip: GaugeVec,
    /// Label `To`.
    pub peer_clock_ahead: GaugeVec,
    /// Labels `Local`, `Remote`.
    pub active_peers: IntGaugeVec,
    /// Labels `Local`, `Remote`.
    pub known_peers: IntGaugeVec,
    pub client_grpc_sent_bytes: IntCounter,
    pub client_grpc_received_bytes: IntCounter,
}

impl Server {
    /// For whoever applies entries, to keep.
    pub fn apply_seconds(&self) -> Timings {
        self.apply_seconds.clone()
    }

    /// Something was applied, or read for a client, in this time: worth a line where that was long.
    pub fn worked(&self, what: &'static str, took: Duration) {
        let slow_after = self.slow_apply_after.load(Ordering::Relaxed);
        if slow_after > 0 && took.as_nanos() > u128::from(slow_after) {
            let expected = Duration::from_nanos(slow_after);
            tracing::warn!(took = ?took, "expected-duration" = ?expected, prefix = what, "apply request took too long");
            self.slow_applies.inc();
        }
    }
}

impl Network {
    /// The metrics of the links between this member and that one; to be kept by whoever keeps the links.
    pub fn peer(&self, me: MemberId, peer: MemberId) -> PeerMetrics {
        self.peers.of(me, peer)
    }
}

/// `etcd_mvcc_*` and `etcd_debugging_mvcc_*`: the key space and its watchers.
pub struct Mvcc {
    pub db_total_size_bytes: IntGauge,
    pub db_total_size_in_use_bytes: IntGauge,
    pub put: IntCounter,
    pub delete: IntCounter,
    pub txn: IntCounter,
    pub range: IntCounter,
    /// By whether it succeeded.
    range_seconds: [Seconds; 2],
    pub hash: Seconds,
    pub hash_at_revision: Seconds,
    pub sent_events: IntCounter,
    pub keys: IntGauge,
    pub current_revision: IntGauge,
    pub compact_revision: IntGauge,
    pub total_put_size_bytes: IntGauge,
    pub watch_streams: IntGauge,
    pub watchers: IntGauge,
    pub slow_watchers: IntGauge,
}

/// `etcd_debugging_lease_*` and `etcd_debugging_server_lease_expired_total`.
#[derive(Clone)]
pub struct Lease {
    pub granted: IntCounter,
    pub revoked: IntCounter,
    /// Counted by the leader.
    pub renewed: IntCounter,
    /// Counted by the leader.
    pub expired: IntCounter,
    /// Granted TTLs in seconds.
    pub ttl: Histogram,
}

/// `etcd_debugging_auth_*`.
pub struct Auth {
    pub revision: IntGauge,
}

/// `kvorum_tls_*`.
#[derive(Clone)]
pub struct Tls {
    /// Label `file`.
    pub reload_failed: IntGaugeVec,
    /// Unix time in seconds. Label `file`.
    pub certificate_expiry: IntGaugeVec,
    /// Label `listener`.
    pub handshake_failures: IntCounterVec,
}

/// `etcd_disk_*` and `os_fd_*`.
pub struct Disk {
    pub wal_fsync: Seconds,
    pub checkpoint: Seconds,
    /// Time to make the applied state durable, which is the job of a checkpoint.
    pub backend_commit: Seconds,
    /// Time to stream a snapshot to a client.
    pub backend_snapshot: Seconds,
    pub defragment: Seconds,
    pub defragment_in_flight: IntGauge,
    wal_write: Seconds,
    wal_write_bytes: IntGauge,
    fd_used: IntGauge,
    fd_limit: IntGauge,
}

/// `kvorum_memory_*` and `kvorum_disk_*`: how close the member is to raising NOSPACE.
pub struct Capacity {
    pub memory_limit_bytes: IntGauge,
    pub next_memory_limit_bytes: IntGauge,
    pub index_bytes: IntGauge,
    pub index_limit_bytes: IntGauge,
    /// Label `volume`.
    pub disk_free_bytes: IntGaugeVec,
    /// Label `volume`.
    pub disk_reserve_bytes: IntGaugeVec,
    pub disk_segment_bytes: IntGauge,
    pub disk_stepped_aside: IntGauge,
    pub stalled: IntGauge,
}

/// `kvorum_storage_*`: the scrub, and the repair of damaged files.
pub struct Repair {
    pub scrubbed_bytes: IntCounter,
    pub scrubs: IntCounter,
    pub damaged: IntGauge,
    /// Label `kind`.
    pub repairs: IntCounterVec,
}

/// What probes were told.
pub struct Health {
    pub success: IntCounter,
    pub failures: IntCounter,
    check: IntGaugeVec,
    checks: IntCounterVec,
}

/// `kvorum_*`.
pub struct Own {
    /// Peers that a member which has not started yet waits for.
    pub bootstrap_waiting_for: IntGauge,
    /// Recoveries of the cluster so far.
    pub epoch: IntGauge,
    /// The cluster feature level that this member has applied.
    pub feature_level: IntGauge,
    /// Connections to or from members of another epoch, which did not come about.
    pub other_epoch: IntCounter,
    /// Comparisons of the members' data that this member made.
    pub comparisons: IntCounter,
    /// Members that differed in the last of them.
    pub differing: IntGauge,
    may_serve: IntGauge,
    impaired: IntGaugeVec,
    state: IntGaugeVec,
    build_info: IntGaugeVec,
}

impl Metrics {
    /// Registers everything. `extensive` adds the histogram of gRPC handling times.
    pub fn new(extensive: bool) -> Metrics {
        Self::register(&Build::new(&Registry::new()), extensive)
    }

    /// Describes every metric that a member can export, except those of its process.
    pub fn describe() -> Vec<Description> {
        let registry = Registry::new();
        let build = Build::new(&registry);
        Self::register(&build, true);
        Description::of(&build.collectors.borrow())
    }

    fn register(build: &Build<'_>, extensive: bool) -> Metrics {
        let families = Families {
            server: build.server(),
            network: build.network(),
            mvcc: build.mvcc(),
            lease: build.lease(),
            auth: build.auth(),
            tls: build.tls(),
            disk: build.disk(),
            capacity: build.capacity(),
            repair: build.repair(),
            tenants: build.tenants(),
            health: build.health(),
            own: build.own(),
            grpc: rpc::Families::new(build, extensive),
            registry: build.registry.clone(),
        };
        build.process();
        build.logs();
        families.server.version.with_label_values(&[ETCD_VERSION]).set(1);
        families.own.build_info.with_label_values(&[KVORUM_VERSION]).set(1);
        Metrics(Arc::new(families))
    }

    /// The counters of one gRPC method; to be kept by whoever serves it.
    pub fn rpc(&self, kind: RpcKind, service: &'static str, method: &'static str) -> RpcMetrics {
        self.grpc.method(kind, service, method)
    }

    /// From now on unary calls that take longer are logged (`--warning-unary-request-duration`).
    pub fn log_slow_calls(&self, after: Duration) {
        self.grpc.log_slow_calls(after);
    }

    /// From now on entries and reads that take longer are logged and counted (`--warning-apply-duration`).
    pub fn log_slow_applies(&self, after: Duration) {
        let nanos = u64::try_from(after.as_nanos()).unwrap_or(u64::MAX);
        self.server.slow_apply_after.store(nanos, Ordering::Relaxed);
    }

    /// Says who this member is.
    pub fn identify(&self, member: MemberId) {
        self.server.id.reset();
        self.server.id.with_label_values(&[&member.to_string()]).set(1);
    }

    /// Says the cluster's version, as etcd does without its patch number.
    pub fn set_cluster_version(&self, version: &str) {
        let minor = version.rsplit_once('.').map_or(version, |(minor, _)| minor);
        self.server.cluster_version.reset();
        self.server.cluster_version.with_label_values(&[minor]).set(1);
    }

    /// Says which feature gates are on: name, stage, state.
    pub fn set_features(&self, gates: &[(&'static str, &'static str, bool)]) {
        for (name, stage, on) in gates {
            self.server.feature_enabled.with_label_values(&[*name, *stage]).set(i64::from(*on));
        }
    }

    /// Sets every gauge that follows from the member's verdict.
    pub fn set_verdict(&self, verdict: Verdict) {
        self.own.may_serve.set(verdict.may_serve().into());
        for cause in Cause::ALL {
            self.own.impaired.with_label_values(&[cause.name()]).set(verdict.has(*cause).into());
        }
        self.capacity.stalled.set(verdict.stall().is_some().into());
        self.capacity.disk_stepped_aside.set(verdict.has(Cause::VolumeFull).into());
    }

    /// Says which state the server is in; exactly one is 1.
    pub fn set_state(&self, state: &str) {
        self.own.state.reset();
        self.own.state.with_label_values(&[state]).set(1);
    }

    /// The text that `/metrics` answers.
    pub fn render(&self) -> String {
        self.render_matching(|_| true)
    }

    /// Leaves out the tenants' quotas, and their sizes, from which the used ratio would give the quotas.
    pub(crate) fn render_for_clients(&self) -> String {
        self.render_matching(|name| !(name.starts_with("kvorum_tenant_") && name.ends_with("_bytes")))
    }

    fn render_matching(&self, is_shown: fn(&str) -> bool) -> String {
        self.disk.count_files();
        let mut families = self.registry.gather();
        families.retain(|family| is_shown(family.name()));
        prometheus::TextEncoder::new().encode_to_string(&families).unwrap_or_default()
    }
}

impl Mvcc {
    /// A range was read in this time.
    pub fn ranged(&self, succeeded: bool, took: Duration) {
        self.range.inc();
        self.range_seconds[usize::from(succeeded)].observe(took);
    }

    /// One applied write: its puts, their bytes, its deletes.
    pub fn count_write(&self, puts: u64, put_bytes: u64, deletes: u64) {
        self.put.inc_by(puts);
        self.delete.inc_by(deletes);
        self.total_put_size_bytes.add(i64::try_from(put_bytes).unwrap_or(0));
        // etcd counts a transaction where more than one thing was written.
        if puts + deletes > 1 {
            self.txn.inc();
        }
    }
}

impl Disk {
    /// So many bytes were written to the log, in this time.
    pub fn wrote(&self, bytes: u64, took: Duration) {
        self.wal_write.observe(took);
        self.wal_write_bytes.add(i64::try_from(bytes).unwrap_or(0));
    }

    fn count_files(&self) {
        if let Ok(folder) = std::fs::read_dir("/proc/self/fd") {
            self.fd_used.set(i64::try_from(folder.count()).unwrap_or(i64::MAX));
        }
        if let Some(limit) = rustix::process::getrlimit(rustix::process::Resource::Nofile).current {
            self.fd_limit.set(i64::try_from(limit).unwrap_or(i64::MAX));
        }
    }
}

impl Health {
    /// One run of one check of `/livez` or `/readyz`.
    pub fn record(&self, kind: &str, name: &str, ok: bool) {
        self.check.with_label_values(&[kind, name]).set(i64::from(ok));
        let status = if ok { "success" } else { "error" };
        self.checks.with_label_values(&[kind, name, status]).inc();
    }
}

#[cfg(test)]
mod tests;
