//! Runs a member's [lifecycle] on the real machine.

use std::convert::Infallible;
use std::sync::OnceLock;

use kvorum_bootstrap::lifecycle::{self, Ended, Error, Holds, Phase, Process, Started};
use kvorum_bootstrap::{self as bootstrap, Bootstrapper, Identity, Opened, Refusal, Unidentified};
use kvorum_core::types::{ETCD_VERSION, KVORUM_VERSION};
use kvorum_raft as raft;
use kvorum_state::watch::Hub;
use kvorum_storage::{Ballast, DataDir};
use kvorum_telemetry::metrics::Metrics;
use tokio::sync::Mutex;
use tokio_util::sync::CancellationToken;

use super::config::Config;
use super::descriptors::Budget;
use super::facts::count_leader_changes;
use super::listeners::Ports;
use super::member::Member;
use super::storage;
use super::tls::MemberTls;
use crate::rpc::DrainControl;

/// Runs a member until `stop`, its removal, or a fault.
pub async fn run(config: Config, stop: CancellationToken) -> Result<Ended, Error> {
    log_config(&config);
    let budget = Budget::claim(config.quota_bytes()).map_err(Error::Port)?;
    let metrics = Metrics::new(config.extensive_metrics);
    metrics.set_features(&config.feature_gates);
    metrics.log_slow_calls(config.warning_unary_request);
    metrics.log_slow_applies(config.warning_apply);
    storage::ballasts(&config).iter().for_each(Ballast::release_if_full);
    let opened = bootstrap::open_data_dir(&config.data_dir, config.wal_dir.as_deref(), &config.first_start)?;
    let tls = MemberTls::load(&config)?;
    let names = config.peer_resolver();
    let bootstrapper = Bootstrapper::with_peer_tls(
        config.first_start.clone(),
        opened.layout(),
        names,
        tls.connector.clone(),
    )?;
    let ports = Ports::open(&config, budget, &tls, &bootstrapper, &metrics).map_err(Error::Port)?;
    let options = lifecycle::Options {
        name: config.name.clone(),
        client_urls: config.advertise_client.iter().map(ToString::to_string).collect(),
        initial_peer_urls: config.first_start.initial_peer_urls(),
        timing: raft::Timing { heartbeat: config.heartbeat, election: config.election },
        holds: Holds { when_refused: config.hold_when_refused, when_removed: config.hold_when_removed },
        simulator: None,
    };
    let opened = Mutex::new(Some(opened));
    let daemon = Daemon { config, stop, metrics, tls, bootstrapper, ports, opened, data: OnceLock::new() };
    let ended = lifecycle::run(&daemon, &options).await;
    daemon.ports.close().await;
    ended
}

struct Daemon {
    config: Config,
    stop: CancellationToken,
    metrics: Metrics,
    tls: MemberTls,
    bootstrapper: Bootstrapper,
    ports: Ports,
    /// The locked directory. It becomes `data` once any files of etcd have been converted.
    opened: Mutex<Option<Opened>>,
    data: OnceLock<DataDir>,
}

struct Server {
    member: Member,
    drain: Mutex<Option<DrainControl>>,
}

impl Process for Daemon {
    type Server = Server;

    fn enter(&self, phase: &Phase) {
        tracing::debug!(?phase, "entering a phase");
        match phase {
            Phase::WaitingForSpace { reason, .. } => {
                self.bootstrapper.report_full_volume(Some(reason.as_str()))
            }
            // The report stays during each further attempt, so that it does not flap.
            Phase::Opening { .. } => {}
            _ => self.bootstrapper.report_full_volume(None),
        }
    }

    async fn stop_requested(&self) {
        self.stop.cancelled().await;
    }

    async fn identify(&self) -> Result<Result<Identity, Unidentified>, Error> {
        if let Some(opened) = self.opened.lock().await.take() {
            let data = self.bootstrapper.data_dir(opened).await?;
            self.data.get_or_init(|| data);
        }
        Ok(self.bootstrapper.identify().await)
    }

    async fn open(&self, identity: &Identity) -> Result<(raft::Start, Hub), Error> {
        let layout = self.data.get().expect("the member has an identity").layout();
        storage::open(&self.config, layout, identity, &self.bootstrapper, &self.tls.connector, &self.metrics)
            .await
    }

    async fn go_live(&self, started: &Started) -> Result<Server, Error> {
        let Self { config, metrics, .. } = self;
        let member = Member::new(config, started.clone(), self.tls.connector.clone(), metrics);
        if config.corruption.initial {
            member.checker.initial().await.map_err(Error::Inconsistent)?;
        }
        tokio::spawn(count_leader_changes(member.raft.clone(), metrics.clone()));
        self.bootstrapper.running(member.hooks(config));
        let drain = self.ports.go_live(config, &started.identity, &member, metrics);
        Ok(Server { member, drain: Mutex::new(Some(drain)) })
    }

    async fn serve(&self, Server { member, drain }: &Server) -> Infallible {
        let drain = drain.lock().await.take().expect("a process serves once");
        tokio::join!(member.serve(&self.config), self.ports.steer_clients(member, drain)).0
    }

    async fn find_corruption(&self, server: &Server) -> String {
        server.member.guard(&self.config).await.0
    }

    async fn drain_clients(&self, server: &Server) {
        server.member.close_streams();
        self.ports.drain_clients(self.config.request_timeout()).await;
    }

    fn refuse_clients(&self, server: &Server) {
        server.member.close_streams();
        self.ports.refuse_clients();
    }

    async fn mark(&self, refusal: &Refusal) -> Result<(), Error> {
        Ok(self.bootstrapper.mark(refusal).await?)
    }

    fn go_back(&self) {
        self.bootstrapper.stopped();
        self.ports.go_back();
    }

    async fn report(&self, refusal: Option<&Refusal>) {
        match refusal {
            Some(refusal) => self.bootstrapper.report_refusal(refusal).await,
            None => self.bootstrapper.resume_start(),
        }
    }
}

fn log_config(config: &Config) {
    tracing::info!(
        etcd_version = ETCD_VERSION,
        kvorum_version = KVORUM_VERSION,
        name = config.name,
        data_dir = %config.data_dir.display(),
        heartbeat_interval = ?config.heartbeat,
        election_timeout = ?config.election,
        snapshot_count = config.snapshot_count,
        snapshot_catchup_entries = config.snapshot_catchup_entries,
        memory_limit_bytes = config.memory_bytes,
        buffer_memory_bytes = config.buffer_memory_bytes,
        "starting a member"
    );
    config.log_notes();
}
