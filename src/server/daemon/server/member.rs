//! The background work of a running member.

use std::convert::Infallible;
use std::sync::Arc;

use kvorum_bootstrap::lifecycle::Started;
use kvorum_bootstrap::{MemberStatus, ServerHooks};
use kvorum_client::Names;
use kvorum_core::clock::{Clock, SystemClock};
use kvorum_raft::Handle;
use kvorum_state::apply::State;
use kvorum_state::watch::Hub;
use kvorum_telemetry::metrics::Metrics;
use tokio_util::sync::CancellationToken;

use super::config::Config;
use super::corruption::{Checker, Withdrawal};
use super::{compactor, early_compaction, publish, systemd};

/// The components that start once the member's identity is known.
pub(super) struct Member {
    pub(super) raft: Handle,
    pub(super) state: State,
    pub(super) hub: Hub,
    pub(super) clock: Arc<dyn Clock>,
    /// Cancelled when the cluster knows this member's name and client URLs, and the member has caught up.
    pub(super) ready: CancellationToken,
    /// Cancelled when the member stops serving clients.
    pub(super) draining: CancellationToken,
    pub(super) checker: Checker,
}

impl Member {
    pub(super) fn new(
        config: &Config,
        started: Started,
        tls: kvorum_tls::Connector,
        metrics: &Metrics,
    ) -> Self {
        let Started { identity, raft, state, hub } = started;
        metrics.identify(identity.me);
        metrics.own.epoch.set(i64::try_from(identity.epoch.counter()).unwrap_or(i64::MAX));
        let clock: Arc<dyn Clock> = Arc::new(SystemClock);
        let checker = Checker {
            me: identity.me,
            cluster: identity.cluster,
            raft: raft.clone(),
            state: state.clone(),
            // It uses no address hints, because a hash does not identify the member that sent it.
            names: Names::asking(config.name_servers.iter().copied()),
            tls,
            clock: Arc::clone(&clock),
            metrics: metrics.clone(),
            election: config.election,
            notes: Arc::default(),
        };
        Self {
            raft,
            state,
            hub,
            clock,
            ready: CancellationToken::new(),
            draining: CancellationToken::new(),
            checker,
        }
    }

    /// Returns the live sources for `/kvorum/state` and `/members`.
    pub(super) fn hooks(&self, config: &Config) -> ServerHooks {
        let Config { managed_membership, unsafe_no_fsync, .. } = *config;
        let checker = self.checker.clone();
        ServerHooks::new(self.raft.clone(), self.state.clone(), move |status| MemberStatus {
            managed_membership,
            unsafe_no_fsync,
            compared: checker.compared(),
            ..status
        })
    }

    /// Admits clients, and runs the background work.
    pub(super) async fn serve(&self, config: &Config) -> Infallible {
        self.check_peer_urls();
        self.ready.cancel();
        tracing::info!("ready to serve client requests");
        let maintenance = async {
            publish::cluster_version(self.raft.clone(), self.state.clone()).await;
            tokio::join!(self.compact(config), self.alarm(config)).0
        };
        tokio::join!(maintenance, systemd::notify_ready()).0
    }

    /// Warns of a directory that was restored for another member, such as etcdutl's default one.
    fn check_peer_urls(&self) {
        let members = self.state.members();
        if let Some(me) = members.get(self.checker.me)
            && let Some(advertised) = self.raft.away_at()
        {
            tracing::warn!(
                advertised,
                listed = me.peer_urls.join(","),
                voters = members.voters().count(),
                "the cluster lists this member under other peer URLs; run member update, or restore the \
                 snapshot again with this member's --name, --initial-advertise-peer-urls and --initial-cluster"
            );
        }
    }

    /// Resolves if the corruption check is enabled and finds that this member has diverged.
    pub(super) async fn guard(&self, config: &Config) -> Withdrawal {
        match config.corruption.guard {
            Some(period) => self.checker.guard(period).await,
            None => std::future::pending().await,
        }
    }

    /// Runs the enabled checks that raise the CORRUPT alarm.
    async fn alarm(&self, config: &Config) -> Infallible {
        let periodic = async {
            if let Some(period) = config.corruption.alarm {
                self.checker.alarm_every(period).await;
            }
        };
        let after_compactions = async {
            if let Some(period) = config.corruption.after_compactions {
                self.checker.alarm_after_compactions(period).await;
            }
        };
        tokio::join!(periodic, after_compactions);
        std::future::pending().await
    }

    /// Runs auto-compaction, if it is enabled.
    async fn compact(&self, config: &Config) -> Infallible {
        if let Some(mode) = config.auto_compaction {
            tokio::join!(
                compactor::run(mode, self.raft.clone(), self.state.clone(), Arc::clone(&self.clock)),
                early_compaction::run(config.min_retention, &self.raft, &self.state, &*self.clock)
            );
        }
        std::future::pending().await
    }

    /// Ends the watch and health streams, which would otherwise keep their connections open.
    pub(super) fn close_streams(&self) {
        self.hub.close();
        self.draining.cancel();
    }
}
