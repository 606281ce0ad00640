//! The client, peer and metrics listeners, and the routes that they serve in each phase of a member's life.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwapOption;
use axum::Router;
use kvorum_bootstrap::{Founding, Identity};
use kvorum_raft::Handle;
use kvorum_telemetry::health::{self, Facts, Latest};
use kvorum_telemetry::http_guard::{Guard, guarded};
use kvorum_telemetry::metrics::Metrics;

use super::config::Config;
use super::corruption;
use super::descriptors::Budget;
use super::facts::Running;
use super::member::Member;
use super::peer_port::PeerPort;
use super::port::{self, Http, Pool, Stage, Versions};
use crate::rpc;

/// The time for writing the last responses. Raft has stopped by then, so they wait for no disk or peer.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// The open ports and their current routes.
pub(super) struct Ports {
    clients: Pool,
    peers: Pool,
    probes: Pool,
    client: Stage,
    client_http: Stage,
    peer: Stage,
    facts: Latest,
    raft: Arc<ArcSwapOption<Handle>>,
    before: Before,
    /// Bootstrap's own routes, served from the first moment to the last.
    state_routes: Router,
    founding_routes: Router,
}

/// The routes of a member that is not running. They report the reason.
struct Before {
    facts: Arc<dyn Facts>,
    client: Router,
    peer: Router,
}

impl Before {
    fn of(founding: &Founding, latest: &Latest, metrics: &Metrics) -> Self {
        Self {
            client: founding.client_routes().merge(health::routes(latest.clone(), metrics.clone())),
            peer: founding.peer_routes().merge(health::version_route(latest.clone(), metrics.clone())),
            facts: founding.facts(),
        }
    }
}

impl Ports {
    /// Opens every port. No gRPC is served until [`Ports::go_live`].
    pub(super) fn open(
        config: &Config,
        budget: Budget,
        founding: &Founding,
        metrics: &Metrics,
    ) -> io::Result<Self> {
        let http = Http { streams_max: config.max_concurrent_streams, keepalive: config.keepalive };
        let facts = Latest::new(founding.facts());
        let before = Before::of(founding, &facts, metrics);
        let ports = Self {
            clients: Pool::new(budget.clients),
            peers: Pool::new(budget.auxiliary),
            probes: Pool::new(budget.auxiliary),
            client: Stage::new(before.client.clone(), Versions::Http1Only),
            client_http: Stage::new(before.client.clone(), Versions::Http1Only),
            peer: Stage::new(before.peer.clone(), Versions::Any),
            facts,
            raft: Arc::default(),
            before,
            state_routes: founding.client_routes(),
            founding_routes: founding.peer_routes(),
        };
        for url in &config.listen.peer {
            let port = PeerPort {
                stage: ports.peer.clone(),
                http,
                raft: Arc::clone(&ports.raft),
                pool: ports.peers.clone(),
                silent_max: budget.auxiliary.div_ceil(config.listen.peer.len()),
                preface_timeout: config.request_timeout(),
            };
            let listener = port::listen(url, config.socket)?;
            tokio::spawn(port.serve(listener));
        }
        let probes = Stage::new(health::metrics_routes(ports.facts.clone(), metrics.clone()), Versions::Any);
        let sets = [
            (&config.listen.client, &ports.client, &ports.clients),
            (&config.listen.client_http, &ports.client_http, &ports.clients),
            (&config.listen.metrics, &probes, &ports.probes),
        ];
        for (urls, stage, pool) in sets {
            for url in urls {
                let listener = port::listen(url, config.socket)?;
                tokio::spawn(port::serve(listener, stage.clone(), http, pool.clone()));
            }
        }
        Ok(ports)
    }

    /// Starts serving gRPC and Raft.
    pub(super) fn go_live(&self, config: &Config, identity: &Identity, member: &Member, metrics: &Metrics) {
        self.facts.replace(Arc::new(Running {
            raft: member.raft.clone(),
            state: member.state.clone(),
            hub: member.hub.clone(),
            published: member.published.clone(),
            request_timeout: config.request_timeout(),
            quota_bytes: quota_bytes(config),
        }));
        let guard = Guard { origins: config.cors.clone(), hosts: config.host_whitelist.clone() };
        let http = health::routes(self.facts.clone(), metrics.clone()).merge(self.state_routes.clone());
        let http = guarded(http, guard);
        let grpc = services(config, identity, member, metrics).routes();
        if config.listen.client_http.is_empty() {
            self.client.replace(grpc.merge(http), Versions::Any);
        } else {
            self.client.replace(grpc, Versions::Any);
            self.client_http.replace(http, Versions::Any);
        }
        let peer = self.founding_routes.clone().merge(corruption::peer_routes(member.checker.clone()));
        self.peer
            .replace(peer.merge(health::version_route(self.facts.clone(), metrics.clone())), Versions::Any);
        self.raft.store(Some(Arc::new(member.raft.clone())));
    }

    /// Restores the routes of a member that is not running.
    pub(super) fn go_back(&self) {
        self.raft.store(None);
        self.facts.replace(self.before.facts.clone());
        self.client.replace(self.before.client.clone(), Versions::Http1Only);
        self.client_http.replace(self.before.client.clone(), Versions::Http1Only);
        self.peer.replace(self.before.peer.clone(), Versions::Any);
    }

    /// Sends gRPC clients to other members. State and health remain readable over HTTP/1.
    pub(super) fn refuse_grpc(&self) {
        self.client.refuse_http2();
    }

    /// Closes the client ports and waits up to `timeout` for the requests in flight.
    pub(super) async fn drain_clients(&self, timeout: Duration) {
        if tokio::time::timeout(timeout, self.clients.drain()).await.is_err() {
            let connections = self.clients.tracker.len();
            tracing::warn!(connections, ?timeout, "client connections did not finish in time");
        }
    }

    /// Closes all ports, without waiting for pending probes.
    pub(super) async fn close(self) {
        self.probes.stop.cancel();
        let peers = tokio::time::timeout(FLUSH_TIMEOUT, self.peers.drain());
        let _ = tokio::join!(self.drain_clients(FLUSH_TIMEOUT), peers);
    }
}

fn services(config: &Config, identity: &Identity, member: &Member, metrics: &Metrics) -> rpc::Services {
    rpc::Services {
        cluster: identity.cluster,
        me: identity.me,
        is_founder: identity.founders.is_some(),
        handle: member.raft.clone(),
        state: member.state.clone(),
        hub: member.hub.clone(),
        clock: Arc::clone(&member.clock),
        published: member.published.clone(),
        metrics: metrics.clone(),
        draining: member.draining.clone(),
        limits: rpc::Limits {
            txn_ops_max: config.max_txn_ops,
            request_bytes_max: config.max_request_bytes,
            election: config.election,
            progress_interval: config.watch_progress_notify_interval,
            strict_reconfig: config.strict_reconfig_check,
            learners_max: config.max_learners,
            managed_membership: config.managed_membership,
            quota_bytes: quota_bytes(config),
        },
    }
}

fn quota_bytes(config: &Config) -> i64 {
    config.quota_bytes().and_then(|bytes| i64::try_from(bytes).ok()).unwrap_or(config.quota_backend_bytes)
}
