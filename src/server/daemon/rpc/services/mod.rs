//! The handlers of the gRPC services, and the wiring that puts them behind the pipeline.
//!
//! `methods` has a row for each method. A handler validates with `wire::parse`, checks a write against `quota` and
//! `tenant_quota`, and reaches Raft through `consensus`. During a switch from etcd, `forward` stands in front of the KV,
//! Lease and Watch services.

mod auth;
mod cluster;
mod concurrency;
mod consensus;
mod downgrade;
pub(super) mod drain;
pub(super) mod forward;
mod health;
mod kv;
mod lease;
mod maintenance;
mod methods;
mod quota;
mod range_stream;
mod snapshot;
mod standby;
pub(super) mod tenant_quota;
pub(super) mod tenants;
mod backup;
mod timeline;
mod usage;
mod watch;

use std::sync::Arc;
use std::task::Waker;

use axum::Router;
use axum::body::Body;
use axum::routing::any;
use http::{Request, Response};
use kvorum_core::clock::Clock;
use kvorum_core::types::{ClusterId, MemberId};
use kvorum_proto::kvorumpb::MemberFacts;
use kvorum_raft::{Handle, ImportQueue};
use kvorum_state::apply::State;
use kvorum_state::watch::Hub;
use kvorum_telemetry::metrics::Metrics;
use tokio::sync::{Semaphore, mpsc};
use tokio_util::sync::CancellationToken;

use self::auth::Auth;
use self::backup::Backup;
use self::cluster::Cluster;
use self::concurrency::{Backend, Election, Lock};
use self::consensus::Consensus;
use self::drain::{Drain, DrainControl};
use self::forward::{Forwarder, Routed, SourceConnector};
use self::health::Health;
use self::kv::Kv;
use self::lease::Lease;
use self::maintenance::Maintenance;
use self::quota::Quota;
use self::snapshot::Snapshots;
use self::standby::Standby;
use self::tenant_quota::{Compaction, TenantQuotas};
use self::tenants::Tenants;
use self::timeline::Timeline;
use self::usage::Usage;
use self::watch::Watch;
use crate::rpc::gateway;
use crate::rpc::limits::Limits;
use crate::rpc::limits::memory::{RequestMemory, unmetered_bytes_max};
use crate::rpc::limits::reads::Reads;
use crate::rpc::limits::scheduler::Lanes;
use crate::rpc::pipeline::access::{Access, AuthOptions};
use crate::rpc::pipeline::admission::gate::{self, MemberGate};
use crate::rpc::pipeline::admission::{CallAdmission, StandbyGate};
use crate::rpc::pipeline::dispatch::Dispatcher;
use crate::rpc::pipeline::middleware::{MethodTable, Routes};
use crate::rpc::pipeline::observe::{AuditLog, Observers, TracingOptions};
use crate::rpc::wire::header::Headers;
use crate::rpc::wire::{protocol, status};

/// What the services are made of.
pub struct Services {
    pub cluster: ClusterId,
    pub me: MemberId,
    /// It has begun the cluster with others, and did not join.
    pub is_founder: bool,
    pub handle: Handle,
    pub state: State,
    pub hub: Hub,
    pub metrics: Metrics,
    pub clock: Arc<dyn Clock>,
    /// Cancelled when the member stops serving clients.
    pub draining: CancellationToken,
    pub limits: Limits,
    pub auth: AuthOptions,
    /// `--enable-grpc-gateway`
    pub gateway: bool,
}

/// The routes of gRPC and of the JSON gateway, which may be served on different ports.
pub struct Routers {
    pub grpc: Router,
    pub(crate) methods: MethodTable,
    /// Empty if the gateway is disabled.
    pub gateway: Router,
    pub(crate) forwarder: Arc<Forwarder>,
    pub(crate) drain: DrainControl,
}

/// What a migration needs to know of the member's configuration.
#[derive(Default)]
pub(crate) struct MigrationSettings {
    pub(crate) source: Option<SourceConnector>,
    /// Every client URL uses TLS.
    pub(crate) requires_tls: bool,
    pub(crate) verifies_clients: bool,
    pub(crate) compaction: Compaction,
}

impl Services {
    /// Returns the routes of gRPC and of the gateway. Must be called within the runtime that will serve them.
    pub(crate) fn routers(
        self,
        migration: MigrationSettings,
        audit: Option<AuditLog>,
        distributed_tracing: Option<&TracingOptions>,
    ) -> Routers {
        let message_bytes_max = self.limits.message_bytes_max();
        let memory = RequestMemory::new(&self.limits);
        let metrics = self.metrics.clone();
        let tracer = distributed_tracing.map(TracingOptions::start);
        let observers = Observers { activity: Arc::default(), audit, tracer };
        let dispatcher = self.start_dispatcher();
        let mut routes = Routes {
            methods: MethodTable::new(),
            metrics,
            observers,
            message_bytes_max,
            memory,
            lanes: Lanes::start(),
            access: dispatcher.admission.access.clone(),
        };
        let reads = Reads::new(self.state.store().clone(), &self.limits);
        let settings = MemberFacts {
            max_txn_ops: self.limits.txn_ops_max as u64,
            max_message_bytes: message_bytes_max as u64,
            quota_bytes: self.limits.quota_bytes.try_into().unwrap_or(0),
            requires_tls: migration.requires_tls,
            requires_certificate: migration.requires_tls && migration.verifies_clients,
            certificates_name_users: self.auth.client_cert_auth,
            auto_compacts: Some(migration.compaction.is_automatic),
            ..MemberFacts::default()
        };
        let forwarder = Forwarder::start(
            self.headers(),
            self.consensus(),
            migration.source,
            &self.limits,
            self.draining.clone(),
        );
        self.standby(reads.clone(), forwarder.clone(), settings).register(&mut routes, &dispatcher);
        self.register_data_services(
            &mut routes,
            &dispatcher,
            reads.clone(),
            forwarder.clone(),
            migration.compaction,
        );
        let drain = self.register_membership_services(&mut routes, &dispatcher);
        self.register_admin_services(&mut routes, &dispatcher, reads, forwarder.clone());
        let grpc = routes.router().route("/{service}/{method}", any(unknown));
        let gateway = if self.gateway { self.gateway_routes(grpc.clone(), &routes) } else { Router::new() };
        Routers { grpc, methods: routes.methods, gateway, forwarder, drain }
    }

    fn start_dispatcher(&self) -> Dispatcher {
        let gate = Arc::new(MemberGate::new(
            self.me,
            self.is_founder,
            self.handle.clone(),
            self.state.clone(),
            self.draining.clone(),
            self.metrics.server.client_requests.clone(),
        ));
        tokio::spawn(gate::watch_leader(Arc::downgrade(&gate), self.limits.election, self.clock.clone()));
        let access =
            Access::new(self.auth.clone(), self.handle.clone(), self.state.clone(), self.clock.clone());
        let standby = StandbyGate { handle: self.handle.clone(), state: self.state.clone() };
        Dispatcher { admission: CallAdmission { gate, standby, access }, map_denial: std::convert::identity }
    }

    fn standby(&self, reads: Arc<Reads>, forwarder: Arc<Forwarder>, settings: MemberFacts) -> Arc<Standby> {
        Arc::new(Standby {
            headers: self.headers(),
            consensus: self.consensus(),
            queue: ImportQueue::new(self.handle.clone()),
            builder: kvorum_raft::ImportBuilder::new(self.handle.clone()),
            forwarder,
            reads,
            quota_bytes: u64::try_from(self.limits.quota_bytes).ok(),
            settings,
        })
    }

    fn register_data_services(
        &self,
        routes: &mut Routes,
        dispatcher: &Dispatcher,
        reads: Arc<Reads>,
        forwarder: Arc<Forwarder>,
        compaction: Compaction,
    ) {
        let limits = &self.limits;
        Arc::new(Tenants { headers: self.headers(), consensus: self.consensus(), compaction })
            .register(routes, dispatcher);
        let quota = Quota {
            handle: self.handle.clone(),
            state: self.state.clone(),
            bytes: u64::try_from(limits.quota_bytes).ok(),
            tenants: TenantQuotas::new(self.state.clone(), self.consensus(), compaction),
        };
        let kv = Kv::new(
            self.headers(),
            quota.clone(),
            self.consensus(),
            reads.clone(),
            limits.txn_ops_max,
            limits.request_bytes_max,
        );
        let watch = Watch {
            headers: self.headers(),
            hub: self.configured_hub(),
            gate: dispatcher.admission.gate.clone(),
            lane: routes.lanes.ordinary.clone(),
            reads: reads.clone(),
            watchers: limits.watcher_budget(),
            clock: self.clock.clone(),
            progress_interval: limits.progress_interval,
            message_bytes_max: limits.message_bytes_max(),
            sent_events: self.metrics.mvcc.sent_events.clone(),
        };
        let lease = Lease::new(self.headers(), self.consensus(), quota, reads, limits);
        let backend = Arc::new(Backend {
            dispatcher: dispatcher.clone(),
            headers: self.headers(),
            kv: Arc::new(Routed { local: Arc::new(kv), forwarder: forwarder.clone() }),
            lease: Arc::new(Routed { local: Arc::new(lease), forwarder: forwarder.clone() }),
            watch: Arc::new(Routed { local: Arc::new(watch), forwarder }),
            clock: self.clock.clone(),
            draining: self.draining.clone(),
        });
        backend.kv.clone().register(routes, dispatcher);
        backend.watch.clone().register(routes, dispatcher);
        backend.lease.clone().register(routes, dispatcher);
        let dispatcher = &Dispatcher { map_denial: concurrency::to_outer_error, ..dispatcher.clone() };
        Arc::new(Lock(backend.clone())).register(routes, dispatcher);
        Arc::new(Election(backend)).register(routes, dispatcher);
    }

    fn configured_hub(&self) -> Hub {
        let runtime = tokio::runtime::Handle::current();
        self.hub
            .wake_with(move |wakers| drop(runtime.spawn(async { wakers.into_iter().for_each(Waker::wake) })));
        self.hub.limit_queues(self.limits.watch_queue_bytes().unwrap_or(usize::MAX));
        self.hub.clone()
    }

    fn register_membership_services(&self, routes: &mut Routes, dispatcher: &Dispatcher) -> DrainControl {
        let cluster = Arc::new(Cluster {
            headers: self.headers(),
            handle: self.handle.clone(),
            strict: self.limits.strict_reconfig,
            learners_max: self.limits.learners_max,
            managed: self.limits.managed_membership,
        });
        cluster.clone().register(routes, dispatcher);
        let (sender, commands) = mpsc::channel(1);
        Arc::new(Drain { cluster, commands: sender }).register(routes, dispatcher);
        DrainControl { commands }
    }

    fn register_admin_services(
        &self,
        routes: &mut Routes,
        dispatcher: &Dispatcher,
        reads: Arc<Reads>,
        forwarder: Arc<Forwarder>,
    ) {
        let snapshots = Snapshots::new(self.headers(), self.metrics.clone(), self.draining.clone());
        let maintenance = Maintenance {
            headers: self.headers(),
            handle: self.handle.clone(),
            consensus: self.consensus(),
            snapshots: snapshots.clone(),
            reads: reads.clone(),
            quota_bytes: self.limits.quota_bytes,
            metrics: self.metrics.clone(),
        };
        let auth = Auth {
            access: dispatcher.admission.access.clone(),
            headers: self.headers(),
            consensus: self.consensus(),
            reads,
            forwarder,
        };
        let usage = Usage {
            headers: self.headers(),
            activity: routes.observers.activity.clone(),
            quota_bytes: self.limits.quota_bytes,
            draining: self.draining.clone(),
            scans: Arc::new(Semaphore::new(1)),
        };
        Arc::new(usage).register(routes, dispatcher);
        Arc::new(Timeline { headers: self.headers(), consensus: self.consensus() })
            .register(routes, dispatcher);
        Arc::new(Backup { headers: self.headers(), consensus: self.consensus(), snapshots })
            .register(routes, dispatcher);
        Arc::new(maintenance).register(routes, dispatcher);
        Arc::new(auth).register(routes, dispatcher);
        Arc::new(Health { verdict: self.handle.verdict().clone() }).register(routes, dispatcher);
        methods::register_health_list(routes, dispatcher);
    }

    fn gateway_routes(self, grpc: Router, routes: &Routes) -> Router {
        let (state, client_cert_auth) = (self.state, self.auth.client_cert_auth);
        let options = gateway::Options {
            message_bytes_max: self.limits.message_bytes_max(),
            calls_max: self.limits.streams_max,
            memory_bytes: self.limits.gateway_bytes(),
            uploads: self.limits.json_uploads(),
            websocket_bytes_max: unmetered_bytes_max(self.limits.memory_bytes) as usize,
            draining: self.draining,
            verdict: self.handle.verdict().clone(),
            methods: routes.methods.clone(),
            access: routes.access.clone(),
            rejects_common_name: Arc::new(move || client_cert_auth && state.auth().is_enabled()),
        };
        gateway::routes(grpc, options)
    }

    fn headers(&self) -> Headers {
        Headers { cluster: self.cluster, me: self.me, handle: self.handle.clone(), state: self.state.clone() }
    }

    fn consensus(&self) -> Consensus {
        Consensus { handle: self.handle.clone(), metrics: self.metrics.clone() }
    }
}

async fn unknown(request: Request<Body>) -> Response<Body> {
    if protocol::is_grpc(&request) {
        return status::not_served(request.uri().path().trim_start_matches('/')).into_http();
    }
    protocol::not_found()
}
