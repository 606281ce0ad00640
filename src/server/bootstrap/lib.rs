//! How a member comes to a cluster: disk and flags -> [`Begin`] -> `roll` (who the members are, from the
//! flags, a discovery service or SRV records) -> found or join -> [`Identity`].
//!
//! What is decided is pure (`begin`, `discovery/roster`, `srv::judge`, `handshake`); `discovery`, `srv`, `found` and `join` ask
//! services and peers and carry it out; `routes` answers them. An empty disk never founds a second cluster, and a member ID that has once started
//! never starts again from an empty disk: `handshake` says why that holds.

mod start_action;
pub mod discovery;
mod error;
mod facts;
mod first_start;
mod new_cluster;
mod handshake;
mod identity;
pub mod ids;
mod initial_cluster;
mod join;
mod offline;
mod peer_http;
mod recover;
mod report;
mod source;
mod routes;
mod local_member;
mod service_url;
mod srv;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;

use error::StartError;
pub use error::{DiskError, Error};
pub use first_start::{ClusterState, FirstStart, Recover, Source};
pub use identity::Identity;
pub use initial_cluster::InitialCluster;
pub use local_member::Running;
use local_member::Shared;
use new_cluster::Founded;
pub use offline::{Offline, OfflineError};
use recover::Copies;
pub use report::Standing;
use source::Roll;
pub use srv::SrvSource;
use start_action::{Begin, begin};

use kvorum_client::{MemberState, Names, ServerState};
use kvorum_core::feature::MemberLevels;
use kvorum_core::reason::ReasonCode;
use kvorum_raft::FeatureLevels;
use kvorum_storage::DataDir;
use kvorum_telemetry::health::Facts;
use parking_lot::Mutex;

/// The data from before a recovery go at the first start that is so long after it.
const COPY_KEPT_FOR: Duration = Duration::from_secs(7 * 24 * 3600);

/// A member on its way into a cluster, and what it tells others meanwhile and afterwards.
pub struct Founding {
    shared: Arc<Shared>,
    first: FirstStart,
    /// The code of the last [`Error::Refused`] from [`Founding::identity`].
    refusal_code: Mutex<Option<ReasonCode>>,
}

impl Founding {
    /// Reads who this member is. Nothing is decided yet; the routes answer from now on.
    pub fn new(first: FirstStart, data: &DataDir, names: Names) -> Result<Founding, Error> {
        let shared = Shared::open(data, names)?.told(&first);
        Ok(Founding { shared: Arc::new(shared), first, refusal_code: Mutex::default() })
    }

    /// Finds out who this member is, and in which cluster; durable when it returns. Waits as long as it takes,
    /// for ever where the disk must stay out; the report says for what.
    ///
    /// # Errors
    /// [`Error::Refused`] for mistakes that no waiting mends, [`Error::Disk`], [`Error::Recovery`].
    pub async fn identity(&self) -> Result<Identity, Error> {
        let identity = self.establish_identity().await;
        if let Err(StartError::Refused(code, _)) = &identity {
            *self.refusal_code.lock() = Some(*code);
        }
        identity.map_err(Error::from)
    }

    async fn establish_identity(&self) -> Result<Identity, StartError> {
        if self.shared.check_release().is_err() {
            self.refuse_newer_data().await;
        }
        let document = self.shared.document();
        let owner = self.shared.owner()?;
        let action = begin(document.as_ref(), owner.as_ref(), self.first.state);
        // An ordinary restart changes no file before Raft has read the data, so it needs no scan of its own.
        if !matches!(action, Begin::Start(_)) {
            self.refuse_newer_data().await;
        }
        match action {
            Begin::Start(_) => {
                let name = document.as_ref().map(|document| &document.name);
                if let Some(reason) = name.and_then(|name| self.first.is_of_another(name)) {
                    self.stay_out(&reason).await;
                }
                if !matches!(self.first.source, Source::Listed(_)) {
                    tracing::warn!("discovery flags are ignored since the member has already started");
                }
                self.recover().await?;
                self.remove_expired_backup().await;
            }
            Begin::StayOut(reason) => self.stay_out(&reason).await,
            Begin::Found | Begin::Finish { .. } | Begin::Join(_)
                if matches!(self.first.recover, Recover::With(_)) =>
            {
                let reason = "a recovery token is given, but no member has started on this disk";
                self.refuse(ReasonCode::InvalidConfiguration, reason).await;
            }
            Begin::Found => {
                let mut roll = source::call(&self.shared, &self.first).await?;
                let founded = loop {
                    // What was half done for the members of before counts for nothing, as after a restart.
                    tokio::select! {
                        biased;
                        founded = new_cluster::found(&self.shared, &self.first, &roll) => break founded?,
                        other = source::changed(&self.shared, &self.first, &roll) => roll = other,
                        never = source::stay_on(&self.shared, &self.first, &roll) => match never {},
                    }
                };
                self.enter(founded, &roll).await?;
            }
            Begin::Finish { me, plan } => {
                let begun = Roll::kept(&self.first.name, me, &plan);
                tokio::select! {
                    biased;
                    founded = new_cluster::found(&self.shared, &self.first, &begun) => self.enter(founded?, &begun).await?,
                    other = join::elsewhere(&self.shared, &self.first, &begun) => {
                        join::join(&self.shared, &other?, None).await?;
                    }
                }
            }
            Begin::Join(resume) => {
                let roll = source::call(&self.shared, &self.first).await?;
                join::join(&self.shared, &roll, resume).await?;
            }
        }
        let settled = self.shared.document().and_then(|document| document.identity());
        settled.ok_or_else(|| {
            StartError::Refused(
                ReasonCode::DataCorrupt,
                "the way into the cluster ended without an identity".to_owned(),
            )
        })
    }

    async fn enter(&self, founded: Founded, roll: &Roll) -> Result<(), StartError> {
        let Founded::Invited { cluster, epoch, me } = founded else { return Ok(()) };
        tracing::info!(cluster_id = %cluster, local_member_id = %me, "a running cluster expects this member");
        join::join_invited(&self.shared, roll, cluster, epoch, me).await
    }

    /// Runs the quorum-loss recovery that the flags request or that an earlier start left unfinished.
    ///
    /// After a wrong token or a corrupt WAL the member stays up to report it. After an I/O error, such as a full
    /// volume, it exits, and the next start resumes the recovery.
    async fn recover(&self) -> Result<(), StartError> {
        let (shared, recover) = (self.shared.clone(), self.first.recover.clone());
        let recovered = tokio::task::spawn_blocking(move || {
            recover::carry_out(&shared, &recover, Copies::WhereThereIsRoom)
        })
        .await;
        match recovered.unwrap_or_else(|error| Err(StartError::Recovery(io::Error::other(error)))) {
            Err(StartError::Refused(code, reason)) => self.refuse(code, &reason).await,
            Err(StartError::Recovery(error)) if error.kind() == io::ErrorKind::InvalidData => {
                self.quarantine(&Error::Recovery(error).to_string()).await
            }
            recovered => recovered,
        }
    }

    async fn remove_expired_backup(&self) {
        if !self.shared.has_backup() {
            return;
        }
        self.refuse_newer_data().await;
        if let Err(error) = self.shared.original().drop_copy_after(COPY_KEPT_FOR) {
            tracing::warn!(%error, "the copy from before a recovery could not be removed");
        }
    }

    /// Never returns if a later release wrote the data. The member stays up, because a crash loop would hide
    /// which release it needs.
    async fn refuse_newer_data(&self) {
        let shared = self.shared.clone();
        let checked = tokio::task::spawn_blocking(move || shared.check_formats()).await;
        if let Ok(Err(StartError::Refused(code, reason))) = checked {
            self.report_refusal(code, &reason).await;
        }
    }

    /// Reads the position of the data directory for the report. Never returns if a later release wrote the data.
    async fn look_at_disk(&self) {
        self.refuse_newer_data().await;
        let shared = self.shared.clone();
        if let Err(error) = tokio::task::spawn_blocking(move || shared.look_at_disk()).await {
            tracing::error!(%error, "the disk cannot be looked at");
        }
    }

    /// Returns whether `--kvorum-hold` is set.
    pub fn is_held(&self) -> bool {
        self.first.hold
    }

    /// Keeps the member in state `hold`, or in `refused` if a later release wrote its data. Never returns.
    pub async fn stay_held(&self) {
        self.look_at_disk().await;
        let reason = "told to hold by --kvorum-hold; it ends by a start without it";
        self.shared.set_report(ServerState::Hold, reason, Vec::new());
        tracing::warn!(state = ServerState::Hold.as_str(), reason, "the member holds");
        std::future::pending::<()>().await;
    }

    /// Keeps the member in state `refused`, with the reason code of the error from [`Founding::identity`].
    /// Never returns.
    pub async fn stay_refused(&self, reason: &str) {
        let code = self.refusal_code.lock().unwrap_or(ReasonCode::InvalidConfiguration);
        self.refuse(code, reason).await
    }

    async fn refuse(&self, code: ReasonCode, reason: &str) -> ! {
        self.look_at_disk().await;
        self.report_refusal(code, reason).await
    }

    async fn report_refusal(&self, code: ReasonCode, reason: &str) -> ! {
        self.shared.set_failed(ServerState::Refused, code, reason, Vec::new());
        tracing::error!(state = ServerState::Refused.as_str(), reason_code = %code, reason, "the member cannot come to a cluster");
        std::future::pending().await
    }

    /// Keeps the member in state `safe`, or in `refused` if a later release wrote its data. Never returns.
    pub async fn stay_out(&self, reason: &str) {
        self.quarantine(reason).await
    }

    async fn quarantine(&self, reason: &str) -> ! {
        self.look_at_disk().await;
        self.shared.set_failed(ServerState::Safe, ReasonCode::DataCorrupt, reason, Vec::new());
        tracing::error!(
            state = ServerState::Safe.as_str(),
            reason_code = %ReasonCode::DataCorrupt,
            reason,
            "the disk cannot be trusted: while the others serve, remove this member and add it again with an empty disk; \
             where they do not, kvorumctl recover tells what can be read of it"
        );
        std::future::pending().await
    }

    /// Returns the levels that Raft starts with, and the hook that raises `readableSince` in `identity.json`.
    #[doc(hidden)]
    pub fn feature_levels(&self) -> FeatureLevels {
        let MemberLevels { stored, allowed, .. } = self.shared.levels();
        let shared = self.shared.clone();
        FeatureLevels { stored, allowed, store: Arc::new(move |level| shared.store_level(level)) }
    }

    /// Has the data on this disk never be served again, durably, once the member that runs on them is gone.
    ///
    /// # Errors
    /// [`Error::Disk`].
    pub async fn withdraw(&self, reason: &str) -> Result<(), Error> {
        let (shared, reason) = (self.shared.clone(), reason.to_owned());
        let noted = tokio::task::spawn_blocking(move || shared.withdraw(reason)).await;
        noted.map_err(|error| Error::Recovery(io::Error::other(error)))?.map_err(Error::Disk)
    }

    /// The member no longer runs; its report is bootstrap's own again.
    pub fn stopped(&self) {
        self.shared.set_stopped();
    }

    /// For the peer port: the handshake and `/members`, from the first moment to the last.
    pub fn peer_routes(&self) -> Router {
        routes::peer(self.shared.clone())
    }

    /// For the client port: `/kvorum/state`, from the first moment to the last.
    pub fn client_routes(&self) -> Router {
        routes::client(self.shared.clone())
    }

    /// What probes are told until the member runs.
    pub fn facts(&self) -> Arc<dyn Facts> {
        Arc::new(facts::Starting { shared: self.shared.clone() })
    }

    /// From now on the report and the member list are the running member's. While there is no leader, who is
    /// missing is looked up now and then, and logged when it changes.
    pub fn running(&self, running: Running) {
        self.shared.set_running(running);
        tokio::spawn(watch_leader(Arc::downgrade(&self.shared)));
    }

    /// The report of this moment, as `/kvorum/state` tells it without asking peers.
    pub fn report(&self) -> MemberState {
        self.shared.own_report()
    }
}

/// How often a member looks whether it has a leader.
const LEADER_LOOK: Duration = Duration::from_secs(5);

async fn watch_leader(shared: std::sync::Weak<Shared>) {
    let mut said = String::new();
    loop {
        tokio::time::sleep(LEADER_LOOK).await;
        let Some(shared) = shared.upgrade() else { return };
        let leaderless =
            shared.standing().is_some_and(|standing| !standing.has_leader() && !standing.is_removed);
        let summary = if leaderless { shared.full_report().await.summary() } else { String::new() };
        if leaderless && summary != said {
            tracing::warn!(reason = summary, "no leader");
        }
        said = summary;
    }
}

#[cfg(test)]
mod tests;
