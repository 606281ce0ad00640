//! The client, peer and metrics listeners, and the routes that they serve in each phase of a member's life.

use std::io;
use std::num::NonZero;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use arc_swap::ArcSwapOption;
use axum::Router;
use kvorum_bootstrap::{Bootstrapper, Identity};
use kvorum_client::Names;
use kvorum_core::verdict::Cause;
use kvorum_raft::Handle;
use kvorum_telemetry::health::{self, Facts, Latest};
use kvorum_telemetry::http_guard::{Guard, guarded};
use kvorum_telemetry::metrics::Metrics;
use kvorum_tls::Acceptor;

use super::config::Config;
use super::corruption;
use super::descriptors::Budget;
use super::facts::Running;
use super::handshake::{HandshakeLimits, Handshakes, Security};
use super::member::Member;
use super::memory_limit::is_machine_size;
use super::memory_thread;
use super::peer_port::PeerPort;
use super::peer_san::SanVerifier;
use super::port::{self, Http, Pool, Stage, Versions};
use super::socket::{Binding, Listener};
use super::steering;
use super::tls::MemberTls;
use crate::rpc;

/// The time for writing the last responses. Raft has stopped by then, so they wait for no disk or peer.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);
const HEADER_TIMEOUT: Duration = Duration::from_secs(30);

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
    /// The stage of the gateway, and its routes for the time after the member has stopped serving.
    after: OnceLock<(Stage, Router)>,
    /// Bootstrap's own routes, served from the first moment to the last.
    state_routes: Router,
    founding_routes: Router,
    /// The bound addresses of the client listeners.
    client_addresses: Vec<(String, Binding)>,
    audit: Option<rpc::AuditLog>,
}

/// The routes of a member that is not running. They report the reason.
struct Before {
    facts: Arc<dyn Facts>,
    client: Router,
    peer: Router,
}

impl Before {
    fn of(
        config: &Config,
        founding: &Bootstrapper,
        state_routes: Router,
        latest: &Latest,
        metrics: &Metrics,
    ) -> Self {
        let facts = founding.facts();
        let gateway = guarded(refusing_gateway(config, move || facts.leaderless()), guard(config));
        Self {
            client: state_routes.merge(health::routes(latest.clone(), metrics.clone())).merge(gateway),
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
        tls: &MemberTls,
        founding: &Bootstrapper,
        metrics: &Metrics,
    ) -> io::Result<Self> {
        let facts = Latest::new(founding.facts());
        let state_routes =
            config.auth.attach_credential_check(founding.client_routes()).merge(tls.digest_route());
        let audit = open_audit_log(config)?;
        let mut before = Before::of(config, founding, state_routes.clone(), &facts, metrics);
        before.client = audited(before.client, audit.as_ref(), config);
        before.peer = audited(before.peer, audit.as_ref(), config);
        let mut ports = Self {
            clients: client_pool(config, budget),
            peers: Pool::new(budget.auxiliary),
            probes: Pool::new(budget.auxiliary),
            client: Stage::new(before.client.clone(), Versions::Http1Only),
            client_http: Stage::new(before.client.clone(), Versions::Http1Only),
            peer: Stage::new(before.peer.clone(), Versions::Any),
            facts,
            raft: Arc::default(),
            before,
            after: OnceLock::new(),
            state_routes,
            founding_routes: founding.peer_routes(),
            client_addresses: Vec::new(),
            audit,
        };
        let pools = [&ports.clients, &ports.peers, &ports.probes].map(|pool| &pool.clients);
        memory_thread::spawn(config.memory_bytes, pools)?;
        ports.listen_for_peers(config, budget, tls.peer.as_ref(), metrics)?;
        ports.listen_for_clients(config, tls.client.as_ref(), metrics)?;
        tokio::spawn(
            ports.peers.stop.clone().run_until_cancelled_owned(tls.clone().monitor(metrics.clone())),
        );
        Ok(ports)
    }

    fn listen_for_peers(
        &self,
        config: &Config,
        budget: Budget,
        acceptor: Option<&Acceptor>,
        metrics: &Metrics,
    ) -> io::Result<()> {
        let resolver = Names::asking(config.name_servers.iter().copied());
        let hints = config.first_start.peer_hints.clone();
        let san_verifier = config.tls.verify_peer_san.then(|| Arc::new(SanVerifier::new(resolver, hints)));
        let bindings = Binding::group(&config.listen.peer);
        for binding in &bindings {
            let limits = HandshakeLimits {
                timeout: config.request_timeout(),
                pending_max: budget
                    .auxiliary
                    .div_ceil(bindings.len())
                    .min(HandshakeLimits::DEFAULT.pending_max),
                grace: Duration::ZERO,
            };
            let port = PeerPort {
                stage: self.peer.clone(),
                http: auxiliary_http_options(config),
                raft: Arc::clone(&self.raft),
                pool: self.peers.clone(),
                handshakes: handshakes("peer", binding, acceptor, limits, metrics)?,
                san_verifier: san_verifier.clone(),
            };
            self.peers.tracker.spawn(port.serve(Listener::bind(&binding.url, config.socket)?));
        }
        Ok(())
    }

    fn listen_for_clients(
        &mut self,
        config: &Config,
        acceptor: Option<&Acceptor>,
        metrics: &Metrics,
    ) -> io::Result<()> {
        let probes = Stage::new(health::metrics_routes(self.facts.clone(), metrics.clone()), Versions::Any);
        let listen = |endpoint, urls, stage: &Stage, http: Http, pool: &Pool| {
            let mut addresses = Vec::new();
            for binding in Binding::group(urls) {
                let handshakes = handshakes(endpoint, &binding, acceptor, HandshakeLimits::DEFAULT, metrics)?;
                let listener = Listener::bind(&binding.url, config.socket)?;
                addresses.push((listener.address(), binding));
                pool.tracker.spawn(port::serve(listener, handshakes, stage.clone(), http, pool.clone()));
            }
            io::Result::Ok(addresses)
        };
        let http = http_options(config);
        self.client_addresses = listen("client", &config.listen.client, &self.client, http, &self.clients)?;
        self.client_addresses.extend(listen(
            "client",
            &config.listen.client_http,
            &self.client_http,
            http,
            &self.clients,
        )?);
        listen("metrics", &config.listen.metrics, &probes, auxiliary_http_options(config), &self.probes)
            .map(drop)
    }

    /// Starts serving Raft and gRPC. Most calls are refused until the member is ready.
    pub(super) fn go_live(
        &self,
        config: &Config,
        identity: &Identity,
        member: &Member,
        metrics: &Metrics,
    ) -> rpc::DrainControl {
        let rpc::Routers { grpc, methods, gateway, forwarder, drain } = services(
            config, identity, member, metrics,
        )
        .routers(migration_settings(config), self.audit.clone(), config.distributed_tracing.as_ref());
        self.facts.replace(Arc::new(Running {
            raft: member.raft.clone(),
            state: member.state.clone(),
            hub: member.hub.clone(),
            request_timeout: config.request_timeout(),
            quota_bytes: quota_bytes(config),
            compaction: compaction(config),
            detects_memory: config.detects_memory,
            forwarder,
        }));
        let http = health::routes(self.facts.clone(), metrics.clone()).merge(self.state_routes.clone());
        let clock = Arc::clone(&member.clock);
        let access = rpc::Access::new(config.auth.clone(), member.raft.clone(), member.state.clone(), clock);
        // The gateway's calls are authorized by the gRPC handlers.
        let http = access.guard_http(http);
        let with_gateway = |gateway: Router| {
            audited(guarded(http.clone().merge(gateway), guard(config)), self.audit.as_ref(), config)
        };
        let http_stage = if config.listen.client_http.is_empty() {
            self.client.serve_grpc(grpc.merge(with_gateway(gateway)), methods, member.ready.clone());
            &self.client
        } else {
            self.client.serve_grpc(grpc, methods, member.ready.clone());
            self.client_http.replace(with_gateway(gateway), Versions::Any);
            &self.client_http
        };
        let verdict = member.raft.verdict().clone();
        let why = move || verdict.get().failure().unwrap_or(Cause::Stopping).to_string();
        self.after.get_or_init(|| (http_stage.clone(), with_gateway(refusing_gateway(config, why))));
        let peer = self.founding_routes.clone().merge(corruption::peer_routes(member.checker.clone()));
        let peer = peer.merge(health::version_route(self.facts.clone(), metrics.clone()));
        self.peer.replace(audited(peer, self.audit.as_ref(), config), Versions::Any);
        self.raft.store(Some(Arc::new(member.raft.clone())));
        for (address, binding) in &self.client_addresses {
            if binding.plain {
                tracing::info!(address, "serving client traffic insecurely; this is strongly discouraged!");
            }
            if binding.tls {
                tracing::info!(address, "serving client traffic securely");
            }
        }
        drain
    }

    /// Sends clients to other members while the member has stalled or is drained.
    pub(super) async fn steer_clients(
        &self,
        member: &Member,
        drain: rpc::DrainControl,
    ) -> std::convert::Infallible {
        steering::run(&[&self.client, &self.client_http], member, drain).await
    }

    /// Restores the routes of a member that is not running.
    pub(super) fn go_back(&self) {
        self.raft.store(None);
        self.facts.replace(self.before.facts.clone());
        self.client.replace(self.before.client.clone(), Versions::Http1Only);
        self.client_http.replace(self.before.client.clone(), Versions::Http1Only);
        self.peer.replace(self.before.peer.clone(), Versions::Any);
    }

    /// Sends gRPC and JSON clients to other members. State and health remain readable over HTTP/1.
    pub(super) fn refuse_clients(&self) {
        self.client.refuse_http2();
        if let Some((stage, routes)) = self.after.get() {
            stage.replace(routes.clone(), Versions::Http1Only);
        }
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

fn guard(config: &Config) -> Guard {
    let urls = config.advertise_client.iter().chain(&config.listen.client).chain(&config.listen.client_http);
    let names = urls.map(|url| url.host().to_owned()).collect();
    Guard { origins: config.cors.clone(), hosts: config.host_whitelist.clone(), names }
}

/// Returns the gateway of a member that is not running. A disabled gateway has no routes in any state.
fn refusing_gateway(config: &Config, why: impl Fn() -> String + Clone + Send + Sync + 'static) -> Router {
    if config.gateway { rpc::gateway::not_running(why) } else { Router::new() }
}

fn open_audit_log(config: &Config) -> io::Result<Option<rpc::AuditLog>> {
    let opened = config.audit_log.as_ref().map(|output| rpc::AuditLog::open(output, &config.name));
    opened.transpose().map_err(|error| {
        io::Error::other(format!("--kvorum-audit-log: {error}; use stdout, stderr or a writable file"))
    })
}

fn audited(routes: Router, audit: Option<&rpc::AuditLog>, config: &Config) -> Router {
    match audit {
        Some(log) => log.wrap_routes(routes, &config.auth),
        None => routes,
    }
}

/// Requests have budgets only under a cgroup or the flag. `overload` alone protects the machine's memory.
fn request_memory_bytes(config: &Config) -> Option<u64> {
    config.buffer_memory_bytes.filter(|bytes| !is_machine_size(*bytes))
}

fn client_pool(config: &Config, budget: Budget) -> Pool {
    let limit = budget.clients.min(rpc::connections_max(request_memory_bytes(config)));
    Pool { is_paced: true, ..Pool::new(limit) }
}

fn compaction(config: &Config) -> rpc::Compaction {
    rpc::Compaction {
        is_automatic: config.auto_compaction.is_some(),
        is_by_revision: matches!(config.auto_compaction, Some(super::config::AutoCompaction::Revision(_))),
        can_be_early: config.min_retention.is_some(),
    }
}

fn http_options(config: &Config) -> Http {
    let streams_max = NonZero::new(config.max_concurrent_streams).map_or(u32::MAX, NonZero::get);
    Http {
        streams_max: streams_max.min(rpc::streams_max(config.buffer_memory_bytes)),
        memory_bytes: request_memory_bytes(config),
        request_bytes_max: config.max_request_bytes,
        keepalive: config.keepalive,
        header_timeout: HEADER_TIMEOUT,
    }
}

/// Returns the options of the peer and metrics ports, which serve no gRPC.
fn auxiliary_http_options(config: &Config) -> Http {
    let http = http_options(config);
    Http { streams_max: http.streams_max.min(port::UNBUDGETED_CALLS_MAX), ..http }
}

fn handshakes(
    endpoint: &'static str,
    binding: &Binding,
    acceptor: Option<&Acceptor>,
    limits: HandshakeLimits,
    metrics: &Metrics,
) -> io::Result<Arc<Handshakes>> {
    let security = match acceptor.cloned() {
        _ if !binding.tls => Security::Plain,
        Some(acceptor) if binding.plain => Security::Both(acceptor),
        Some(acceptor) => Security::Tls(acceptor),
        None => return Err(io::Error::other(format!("listen {}: TLS needs a certificate", binding.url))),
    };
    Ok(Handshakes::new(
        endpoint,
        security,
        limits,
        metrics.tls.handshake_failures.with_label_values(&[endpoint]),
    ))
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
        metrics: metrics.clone(),
        draining: member.draining.clone(),
        auth: config.auth.clone(),
        gateway: config.gateway,
        limits: rpc::Limits {
            streams_max: config.max_concurrent_streams,
            memory_bytes: request_memory_bytes(config),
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

fn migration_settings(config: &Config) -> rpc::MigrationSettings {
    let names = || kvorum_client::Names::asking(config.name_servers.iter().copied());
    let mut urls = config.listen.client.iter().chain(&config.listen.client_http);
    rpc::MigrationSettings {
        source: config.migration_source.as_ref().map(|source| source.connector(names())),
        requires_tls: urls.all(|url| url.scheme().is_tls()),
        verifies_clients: config.tls.client.verifies_clients(),
        compaction: compaction(config),
    }
}

fn quota_bytes(config: &Config) -> i64 {
    config.quota_bytes().and_then(|bytes| i64::try_from(bytes).ok()).unwrap_or(config.quota_backend_bytes)
}
