//! Cluster bootstrap: turns a data directory and flags into a member's [`Identity`].
//!
//! 1. `start_action` decides whether the member restarts, creates a cluster or joins one.
//! 2. `source` gets the initial member list from the flags, from `discovery` or from `srv` records.
//! 3. `new_cluster` or `join` runs the `handshake` with those members. `routes` serves the other side of it.
//!
//! An empty data directory never creates a second cluster, and a member ID that has started once never starts
//! again without its data. `handshake` explains why. After quorum loss, `recover` forces a new cluster.
//! `restore` creates one from a snapshot, and `convert` from the data directories of a stopped etcd cluster.

mod start_action;
mod convert;
pub mod discovery;
mod error;
mod facts;
mod first_start;
mod new_cluster;
mod handshake;
mod identity;
pub mod ids;
#[doc(hidden)]
pub mod image_paths;
mod initial_cluster;
mod initial_members;
mod join;
mod progress;
mod offline;
mod peer_http;
mod recover;
mod report;
mod restore;
mod source;
mod routes;
mod local_member;
mod service_url;
mod srv;
mod stopped;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;

#[doc(hidden)]
pub use convert::{Opened, UndoError, open_data_dir, undo_conversion};
use error::StartError;
pub use error::{DiskError, Error};
pub use first_start::{ClusterState, FirstStart, Recover, Source, SrvSource};
pub use identity::Identity;
use identity::{Document, Nonce, Owner};
pub use initial_cluster::InitialCluster;
use initial_members::InitialMembers;
use local_member::LocalMember;
pub use local_member::Running;
use new_cluster::BootstrapOutcome;
pub use offline::{Offline, OfflineError};
use recover::Copies;
pub use report::Standing;
#[doc(hidden)]
pub use restore::{RestoreError, RestoreOptions, RestoredMember, restore};
use start_action::{StartAction, choose_action};
#[doc(hidden)]
pub use stopped::StoppedMember;

use kvorum_client::{MemberState, Names, ServerState};
use kvorum_core::feature::MemberLevels;
use kvorum_core::membership::Member;
use kvorum_core::reason::ReasonCode;
use kvorum_raft::{FeatureLevels, Lineage};
use kvorum_storage::{DataDir, Layout, OpenError};
use kvorum_telemetry::health::Facts;
use parking_lot::Mutex;

/// A pre-recovery backup is deleted at the first start after this time.
const BACKUP_RETENTION: Duration = Duration::from_secs(7 * 24 * 3600);

/// Brings a member into its cluster, and reports the member's state before and after that.
pub struct Founding {
    local: Arc<LocalMember>,
    first: FirstStart,
    /// The code of the last [`Error::Refused`] from [`Founding::identity`].
    refusal_code: Mutex<Option<ReasonCode>>,
}

impl Founding {
    /// Reads the member's identity file. The routes can be served from then on.
    pub fn new(first: FirstStart, data: &DataDir, names: Names) -> Result<Founding, Error> {
        Self::with_peer_tls(first, data.layout(), names, kvorum_tls::Connector::default())
    }

    /// Like [`Founding::new`], but connects to `https` and `unixs` peers with `tls`.
    #[doc(hidden)]
    pub fn with_peer_tls(
        first: FirstStart,
        data: &Layout,
        names: Names,
        tls: kvorum_tls::Connector,
    ) -> Result<Founding, Error> {
        let mut local = LocalMember::at(data, names)?.with_flags(&first);
        local.http.set_tls(tls);
        Ok(Founding { local: Arc::new(local), first, refusal_code: Mutex::default() })
    }

    /// Returns the data directory. If it holds etcd's files, first converts them together with the other members,
    /// and waits for as long as that is not possible.
    ///
    /// # Errors
    /// Fails if the files cannot be read or written.
    #[doc(hidden)]
    pub async fn data_dir(&self, opened: Opened) -> Result<DataDir, OpenError> {
        convert::finish(&self.local, &self.first, opened).await
    }

    /// Creates, joins or resumes the cluster and returns the durable identity. Never returns if the data is unusable.
    ///
    /// # Errors
    /// [`Error::Refused`] if waiting cannot help, [`Error::Disk`] or [`Error::Recovery`] after an I/O error.
    pub async fn identity(&self) -> Result<Identity, Error> {
        let identity = self.establish_identity().await;
        if let Err(StartError::Refused(code, _)) = &identity {
            *self.refusal_code.lock() = Some(*code);
        }
        identity.map_err(Error::from)
    }

    async fn establish_identity(&self) -> Result<Identity, StartError> {
        if self.local.check_release().is_err() {
            self.refuse_newer_data().await;
        }
        let document = self.local.document();
        let owner = self.local.owner()?;
        let action = choose_action(document.as_ref(), owner.as_ref(), self.first.state);
        // An ordinary restart changes no file before Raft has read the data, so it needs no scan of its own.
        if !matches!(action, StartAction::Start(_)) {
            self.refuse_newer_data().await;
        }
        match action {
            StartAction::Start(_) => {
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
            StartAction::Quarantine(reason) => self.stay_out(&reason).await,
            StartAction::Bootstrap
            | StartAction::Finish { .. }
            | StartAction::Join(_)
            | StartAction::Restore { .. }
                if matches!(self.first.recover, Recover::With(_)) =>
            {
                let reason = "--kvorum-recover is set, but no member has started on this data directory; \
                              check --data-dir or remove the flag";
                self.refuse(ReasonCode::InvalidConfiguration, reason).await;
            }
            StartAction::Restore { document, members } => self.start_restored(&document, &members).await?,
            StartAction::Bootstrap => {
                let mut initial = source::resolve(&self.local, &self.first).await?;
                let founded = loop {
                    // What was half done for the members of before counts for nothing, as after a restart.
                    tokio::select! {
                        biased;
                        founded = new_cluster::bootstrap(&self.local, &self.first, &initial) => break founded?,
                        other = source::changed(&self.local, &self.first, &initial) => initial = other,
                        never = source::stay_registered(&self.local, &self.first, &initial) => match never {},
                    }
                };
                self.enter(founded, &initial).await?;
            }
            StartAction::Finish { me, plan } => {
                let begun = InitialMembers::from_plan(&self.first.name, me, &plan);
                tokio::select! {
                    biased;
                    founded = new_cluster::bootstrap(&self.local, &self.first, &begun) => self.enter(founded?, &begun).await?,
                    other = join::wait_for_other_cluster(&self.local, &self.first, &begun) => {
                        join::join(&self.local, &other?, None).await?;
                    }
                }
            }
            StartAction::Join(resume) => {
                let initial = source::resolve(&self.local, &self.first).await?;
                join::join(&self.local, &initial, resume).await?;
            }
        }
        // An earlier round may have reported state `safe`, in which the member refuses its peers' handshakes.
        self.local.set_report(ServerState::Starting, "the member is starting", Vec::new());
        let settled = self.local.document().and_then(|document| document.identity());
        settled.ok_or_else(|| {
            StartError::Refused(
                ReasonCode::DataCorrupt,
                "bootstrap finished without a member identity".to_owned(),
            )
        })
    }

    /// The first start after a snapshot restore. With `--force-new-cluster`, the member does not wait for its peers.
    async fn start_restored(&self, document: &Document, members: &[Member]) -> Result<(), StartError> {
        if let Some(reason) = self.first.is_of_another(&document.name) {
            self.stay_out(&reason).await;
        }
        self.local.create_imported_log()?;
        if self.first.recover != Recover::Forced {
            restore::quorum::wait_for_majority(&self.local, document, members).await;
        }
        new_cluster::settle(&self.local)?;
        self.recover().await
    }

    async fn enter(&self, founded: BootstrapOutcome, initial: &InitialMembers) -> Result<(), StartError> {
        let BootstrapOutcome::Invited { cluster, epoch, me } = founded else { return Ok(()) };
        tracing::info!(cluster_id = %cluster, local_member_id = %me, "joining a running cluster that already lists this member");
        join::join_invited(&self.local, initial, cluster, epoch, me).await
    }

    /// Runs the quorum-loss recovery that the flags request or that an earlier start left unfinished.
    ///
    /// After a wrong token or a corrupt WAL the member stays up to report it. After an I/O error, such as a full
    /// volume, it exits, and the next start resumes the recovery.
    async fn recover(&self) -> Result<(), StartError> {
        let (local, recover) = (self.local.clone(), self.first.recover.clone());
        let recovered = tokio::task::spawn_blocking(move || {
            recover::carry_out(&local, &recover, Copies::WhereThereIsRoom)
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
        if !self.local.original().has_copy() {
            return;
        }
        self.refuse_newer_data().await;
        if let Err(error) = self.local.original().drop_copy_after(BACKUP_RETENTION) {
            tracing::warn!(%error, "failed to remove the expired pre-recovery backup");
        }
    }

    /// Never returns if a later release wrote the data. The member stays up, because a crash loop would hide
    /// which release it needs.
    async fn refuse_newer_data(&self) {
        let local = self.local.clone();
        let checked = tokio::task::spawn_blocking(move || local.check_formats()).await;
        if let Ok(Err(StartError::Refused(code, reason))) = checked {
            self.report_refusal(code, &reason).await;
        }
    }

    /// Reads the position of the data directory for the report. Never returns if a later release wrote the data.
    async fn inspect_data(&self) {
        self.refuse_newer_data().await;
        let local = self.local.clone();
        if let Err(error) = tokio::task::spawn_blocking(move || local.inspect_data()).await {
            tracing::error!(%error, "failed to inspect the data directory");
        }
    }

    /// Returns whether `--kvorum-hold` is set.
    pub fn is_held(&self) -> bool {
        self.first.hold
    }

    /// Keeps the member in state `hold`, or in `refused` if a later release wrote its data. Never returns.
    pub async fn stay_held(&self) {
        self.inspect_data().await;
        let reason = "inspect-only mode; restart without --kvorum-hold to serve requests";
        self.local.set_report(ServerState::Hold, reason, Vec::new());
        tracing::warn!(state = ServerState::Hold.as_str(), reason, "member is in inspect-only mode");
        std::future::pending::<()>().await;
    }

    /// Keeps the member in state `refused`, with the reason code of the error from [`Founding::identity`].
    /// Never returns.
    pub async fn stay_refused(&self, reason: &str) {
        let code = self.refusal_code.lock().unwrap_or(ReasonCode::InvalidConfiguration);
        self.refuse(code, reason).await
    }

    async fn refuse(&self, code: ReasonCode, reason: &str) -> ! {
        self.inspect_data().await;
        self.report_refusal(code, reason).await
    }

    async fn report_refusal(&self, code: ReasonCode, reason: &str) -> ! {
        self.local.set_failed(ServerState::Refused, code, reason, Vec::new());
        tracing::error!(state = ServerState::Refused.as_str(), reason_code = %code, reason, "member cannot start");
        std::future::pending().await
    }

    /// Keeps the member in state `safe`, or in `refused` if a later release wrote its data. Never returns.
    pub async fn stay_out(&self, reason: &str) {
        self.quarantine(reason).await
    }

    async fn quarantine(&self, reason: &str) -> ! {
        self.inspect_data().await;
        self.local.set_failed(ServerState::Safe, ReasonCode::DataCorrupt, reason, Vec::new());
        tracing::error!(
            state = ServerState::Safe.as_str(),
            reason_code = %ReasonCode::DataCorrupt,
            reason,
            "data directory is unusable. If the cluster has quorum, remove this member and add it again \
             with an empty data directory. Otherwise run kvorumctl recover to see what can be salvaged"
        );
        std::future::pending().await
    }

    /// Returns the levels that Raft starts with, and the hook that raises `readableSince` in `identity.json`.
    #[doc(hidden)]
    pub fn feature_levels(&self) -> FeatureLevels {
        let MemberLevels { stored, allowed, .. } = self.local.levels();
        let local = self.local.clone();
        FeatureLevels { stored, allowed, store: Arc::new(move |level| local.store_level(level)) }
    }

    /// Returns the restored data directories that this member has met, and the hook that records more of them.
    #[doc(hidden)]
    pub fn lineage(&self) -> Lineage {
        let local = self.local.clone();
        let known = local.document().into_iter().flat_map(|document| document.lineage);
        Lineage::new(known.map(|owner| (owner.member, owner.nonce.0)).collect(), move |directories| {
            let lineage =
                directories.iter().map(|(&member, &id)| Owner { member, nonce: Nonce(id) }).collect();
            let stored = local.update(|old| ((), old.map(|old| Document { lineage, ..old.clone() })));
            stored.map_err(error::DiskError::into_io)
        })
    }

    /// Durably quarantines the data directory, so that no later start serves it.
    ///
    /// # Errors
    /// [`Error::Disk`].
    pub async fn withdraw(&self, reason: &str) -> Result<(), Error> {
        let (local, reason) = (self.local.clone(), reason.to_owned());
        let noted = tokio::task::spawn_blocking(move || local.withdraw(reason)).await;
        noted.map_err(|error| Error::Recovery(io::Error::other(error)))?.map_err(Error::Disk)
    }

    /// The member no longer runs; its report is bootstrap's own again.
    pub fn stopped(&self) {
        self.local.set_stopped();
    }

    /// For the peer port: the handshake and `/members`, from the first moment to the last.
    pub fn peer_routes(&self) -> Router {
        routes::peer(self.local.clone())
    }

    /// For the client port: `/kvorum/state`, from the first moment to the last.
    pub fn client_routes(&self) -> Router {
        routes::client(self.local.clone())
    }

    /// Returns the source of probe responses until the member runs.
    pub fn facts(&self) -> Arc<dyn Facts> {
        Arc::new(facts::Starting { local: self.local.clone() })
    }

    /// From now on the report and the member list are the running member's. While there is no leader, who is
    /// missing is looked up now and then, and logged when it changes.
    pub fn running(&self, running: Running) {
        self.local.set_running(running);
        tokio::spawn(watch_leader(Arc::downgrade(&self.local)));
    }

    /// The report of this moment, as `/kvorum/state` tells it without asking peers.
    pub fn report(&self) -> MemberState {
        self.local.own_report()
    }
}

/// How often a member checks that it has a leader.
const LEADER_CHECK_INTERVAL: Duration = Duration::from_secs(5);

async fn watch_leader(local: std::sync::Weak<LocalMember>) {
    let mut said = String::new();
    loop {
        tokio::time::sleep(LEADER_CHECK_INTERVAL).await;
        let Some(local) = local.upgrade() else { return };
        let leaderless =
            local.standing().is_some_and(|standing| !standing.has_leader() && !standing.is_removed);
        let summary = if leaderless { local.full_report().await.summary() } else { String::new() };
        if leaderless && summary != said {
            tracing::warn!(reason = summary, "no leader");
        }
        said = summary;
    }
}

#[cfg(test)]
mod tests;
