//! Drives a member's start: chooses the action, runs its step, and stays up to report a refusal.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use kvorum_client::{MemberState, Names, ServerState};
use kvorum_core::feature::MemberLevels;
use kvorum_core::membership::Member;
use kvorum_core::reason::ReasonCode;
use kvorum_raft::{FeatureLevels, Lineage};
use kvorum_storage::{DataDir, Layout, OpenError};
use kvorum_telemetry::health::Facts;
use parking_lot::Mutex;

use crate::decide::start_action::{StartAction, choose_action};
use crate::directory::identity::{DirectoryId, DirectoryOwner, Identity, IdentityFile};
use crate::error::{DiskError, Error, StartError};
use crate::flags::{BootstrapFlags, Recover, Source};
use crate::host::Host;
use crate::members::initial_members::InitialMembers;
use crate::members::source;
use crate::peers::client::full_report;
use crate::peers::routes;
use crate::status::local_member::{LocalMember, ServerHooks};
use crate::status::probes::StartingFacts;
use crate::steps::convert::{Conversion, Opened};
use crate::steps::create::BootstrapOutcome;
use crate::steps::recover::Backup;
use crate::steps::restore::quorum;
use crate::steps::{convert, create, join, recover};

/// A pre-recovery backup is deleted at the first start after this time.
const BACKUP_RETENTION: Duration = Duration::from_secs(7 * 24 * 3600);

/// Brings a member into its cluster, and reports the member's state before and after that.
pub struct Bootstrapper {
    pub(crate) local: Arc<LocalMember>,
    conversion: Arc<Conversion>,
    flags: BootstrapFlags,
    /// The code of the last [`Error::Refused`] from [`Bootstrapper::identity`].
    refusal_code: Mutex<Option<ReasonCode>>,
}

impl Bootstrapper {
    /// Reads the member's identity file. The routes can be served from then on.
    pub fn new(flags: BootstrapFlags, data: &DataDir, names: Names) -> Result<Bootstrapper, Error> {
        Self::with_peer_tls(flags, data.layout(), names, kvorum_tls::Connector::default())
    }

    /// Like [`Bootstrapper::new`], but connects to `https` and `unixs` peers with `tls`.
    pub fn with_peer_tls(
        flags: BootstrapFlags,
        data: &Layout,
        names: Names,
        tls: kvorum_tls::Connector,
    ) -> Result<Bootstrapper, Error> {
        Self::on(Host::real(names, tls).with_hints(flags.peer_hints.clone()), flags, data)
    }

    /// Like [`Bootstrapper::new`], on any host.
    pub fn on(host: Host, flags: BootstrapFlags, data: &Layout) -> Result<Bootstrapper, Error> {
        let local = Arc::new(LocalMember::open(host, data, &flags)?);
        let conversion = Arc::new(Conversion::new(local.clone()));
        Ok(Bootstrapper { local, conversion, flags, refusal_code: Mutex::default() })
    }

    /// Returns the data directory. If it holds etcd's files, first converts them together with the other members,
    /// and waits for as long as that is not possible.
    ///
    /// # Errors
    /// Fails if the files cannot be read or written.
    pub async fn data_dir(&self, opened: Opened) -> Result<DataDir, OpenError> {
        convert::finish(&self.conversion, &self.flags, opened).await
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
        if self.local.directory.check_release().is_err() {
            self.refuse_newer_data().await;
        }
        let document = self.local.directory.document();
        let owner = self.local.directory.owner()?;
        let action = choose_action(document.as_ref(), owner.as_ref(), self.flags.state);
        // An ordinary restart changes no file before Raft has read the data, so it needs no scan of its own.
        if !matches!(action, StartAction::Start(_)) {
            self.refuse_newer_data().await;
        }
        let files = self.local.directory.raft_files();
        if document.is_none()
            && owner.is_none()
            && kvorum_storage::wal::exists(&*files.fs, &files.wal).unwrap_or(false)
        {
            self.quarantine("the directory has a WAL, but identity.json and owner.json are missing").await;
        }
        match action {
            StartAction::Start(_) => {
                if let Some(reason) =
                    document.and_then(|document| self.flags.find_wrong_owner(&document.name))
                {
                    self.stay_out_if_copied().await;
                    self.stay_out(&reason).await;
                }
                if !matches!(self.flags.source, Source::Listed(_)) {
                    tracing::warn!("discovery flags are ignored since the member has already started");
                }
                self.recover().await?;
                self.stay_out_if_copied().await;
                if let Some(reason) = self.local.directory.missing_wal() {
                    self.quarantine(&reason).await;
                }
                self.remove_expired_backup().await;
            }
            StartAction::Quarantine(reason) => self.stay_out(&reason).await,
            StartAction::Bootstrap
            | StartAction::Finish { .. }
            | StartAction::Join(_)
            | StartAction::Restore { .. }
                if matches!(self.flags.recover, Recover::With(_)) =>
            {
                let reason = "--kvorum-recover is set, but no member has started on this data directory; \
                              check --data-dir or remove the flag";
                self.refuse(ReasonCode::InvalidConfiguration, reason).await;
            }
            StartAction::Restore { document, members } => self.start_restored(&document, &members).await?,
            StartAction::Bootstrap => {
                let mut initial = source::resolve(&self.local, &self.flags).await?;
                let outcome = loop {
                    // If the members change, the bootstrap starts over, as it would after a restart.
                    tokio::select! {
                        biased;
                        outcome = create::bootstrap(&self.local, &self.flags, &initial) => break outcome?,
                        other = source::changed(&self.local, &self.flags, &initial) => initial = other,
                        never = source::stay_registered(&self.local, &self.flags, &initial) => match never {},
                    }
                };
                self.enter(outcome, &initial).await?;
            }
            StartAction::Finish { me, plan } => {
                let resumed = InitialMembers::from_plan(&self.flags.name, me, &plan);
                tokio::select! {
                    biased;
                    outcome = create::bootstrap(&self.local, &self.flags, &resumed) => self.enter(outcome?, &resumed).await?,
                    other = join::wait_for_other_cluster(&self.local, &self.flags, &resumed) => {
                        join::join(&self.local, &other?, None).await?;
                    }
                }
            }
            StartAction::Join(resume) => {
                let initial = source::resolve(&self.local, &self.flags).await?;
                join::join(&self.local, &initial, resume).await?;
            }
        }
        // An earlier round may have reported state `safe`, in which the member refuses its peers' handshakes.
        self.local.set_report(ServerState::Starting, "the member is starting", Vec::new());
        let as_member = self.local.directory.document().and_then(|document| document.identity());
        as_member.ok_or_else(|| {
            StartError::Refused(
                ReasonCode::DataCorrupt,
                "bootstrap finished without a member identity".to_owned(),
            )
        })
    }

    /// The first start after a snapshot restore. With `--force-new-cluster`, the member does not wait for its peers.
    async fn start_restored(&self, document: &IdentityFile, members: &[Member]) -> Result<(), StartError> {
        if let Some(reason) = self.flags.find_wrong_owner(&document.name) {
            self.stay_out(&reason).await;
        }
        self.local.directory.create_imported_log()?;
        if self.flags.recover != Recover::Forced {
            quorum::wait_for_majority(&self.local, document, members).await;
        }
        self.local.directory.enter_cluster()?;
        self.recover().await
    }

    async fn enter(&self, outcome: BootstrapOutcome, initial: &InitialMembers) -> Result<(), StartError> {
        let BootstrapOutcome::Invited { cluster, epoch, me } = outcome else { return Ok(()) };
        tracing::info!(cluster_id = %cluster, local_member_id = %me, "joining a running cluster that already lists this member");
        join::join_invited(&self.local, initial, cluster, epoch, me).await
    }

    /// Runs the quorum-loss recovery that the flags request or that an earlier start left unfinished.
    ///
    /// After a wrong token or a corrupt WAL the member stays up to report it. After an I/O error, such as a full
    /// volume, it exits, and the next start resumes the recovery.
    async fn recover(&self) -> Result<(), StartError> {
        let (local, recover) = (self.local.clone(), self.flags.recover.clone());
        let run = move || recover::run(&local.host, &local.directory, &recover, Backup::IfSpaceAllows);
        match self.local.host.run_blocking(run).await.map_err(StartError::Recovery).flatten() {
            Err(StartError::Refused(code, reason)) => self.refuse(code, &reason).await,
            Err(StartError::Recovery(error)) if error.kind() == io::ErrorKind::InvalidData => {
                self.quarantine(&Error::Recovery(error).to_string()).await
            }
            recovered => recovered,
        }
    }

    async fn remove_expired_backup(&self) {
        if !self.local.directory.backups().exist() {
            return;
        }
        self.refuse_newer_data().await;
        if let Err(error) = self.local.directory.backups().remove_older_than(BACKUP_RETENTION) {
            tracing::warn!(%error, "failed to remove the expired pre-recovery backup");
        }
    }

    /// Never returns if a later release wrote the data. The member stays up, because a crash loop would hide
    /// which release it needs.
    async fn refuse_newer_data(&self) {
        let local = self.local.clone();
        let checked = self.local.host.run_blocking(move || local.directory.check_formats()).await;
        if let Ok(Err(StartError::Refused(code, reason))) = checked {
            self.report_refusal(code, &reason).await;
        }
    }

    /// Reads the position of the data directory for the report. Never returns if a later release wrote the data.
    async fn inspect_data(&self) {
        self.refuse_newer_data().await;
        let local = self.local.clone();
        if let Err(error) = self.local.host.run_blocking(move || local.directory.inspect_data()).await {
            tracing::error!(%error, "failed to inspect the data directory");
        }
    }

    /// Returns whether `--kvorum-hold` is set.
    pub fn is_held(&self) -> bool {
        self.flags.hold
    }

    /// Keeps the member in state `hold`, or in `refused` if a later release wrote its data. Never returns.
    pub async fn stay_held(&self) {
        self.inspect_data().await;
        let reason = "inspect-only mode; restart without --kvorum-hold to serve requests";
        self.local.set_report(ServerState::Hold, reason, Vec::new());
        tracing::warn!(state = ServerState::Hold.as_str(), reason, "member is in inspect-only mode");
        std::future::pending::<()>().await;
    }

    /// Keeps the member in state `refused`, with the reason code of the error from [`Bootstrapper::identity`].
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
    pub fn feature_levels(&self) -> FeatureLevels {
        let MemberLevels { stored, allowed, .. } = self.local.directory.levels();
        let local = self.local.clone();
        FeatureLevels { stored, allowed, store: Arc::new(move |level| local.directory.store_level(level)) }
    }

    /// Returns the restored data directories that this member has met, and the hook that records more of them.
    pub fn lineage(&self) -> Lineage {
        let local = self.local.clone();
        let known = local.directory.document().into_iter().flat_map(|document| document.lineage);
        Lineage::new(known.map(|owner| (owner.member, owner.nonce.0)).collect(), move |directories| {
            let lineage = directories
                .iter()
                .map(|(&member, &id)| DirectoryOwner { member, nonce: DirectoryId(id) })
                .collect();
            let stored =
                local.directory.update(|old| ((), old.map(|old| IdentityFile { lineage, ..old.clone() })));
            stored.map_err(DiskError::into_io)
        })
    }

    /// Durably quarantines the data directory, so that no later start serves it.
    ///
    /// # Errors
    /// [`Error::Disk`].
    pub async fn withdraw(&self, reason: &str) -> Result<(), Error> {
        let (local, reason) = (self.local.clone(), reason.to_owned());
        let stored = self.local.host.run_blocking(move || local.directory.withdraw(reason)).await;
        stored.map_err(Error::Recovery)?.map_err(Error::Disk)
    }

    /// Durably marks the data directory as a copy. From now on the member accepts no handshakes, and no later start
    /// runs Raft in this epoch. A recovery makes the copy an independent cluster, and removes the mark.
    ///
    /// # Errors
    /// [`Error::Disk`].
    pub async fn mark_as_copy(&self, reason: &str) -> Result<(), Error> {
        self.mark(reason, false).await
    }

    /// Like [`Self::mark_as_copy`], for a directory with committed writes that its cluster has lost.
    pub async fn mark_as_diverged(&self, reason: &str) -> Result<(), Error> {
        self.mark(reason, true).await
    }

    async fn mark(&self, reason: &str, has_diverged: bool) -> Result<(), Error> {
        let (local, reason) = (self.local.clone(), reason.to_owned());
        let stored =
            self.local.host.run_blocking(move || local.directory.mark_as_copy(reason, has_diverged)).await;
        stored.map_err(Error::Recovery)?.map_err(Error::Disk)
    }

    /// Keeps a marked member in state `safe`, with the reason code `DataCopied` or `DataDiverged`. Never returns.
    pub async fn stay_copied(&self, reason: &str) {
        self.inspect_data().await;
        let (code, message) = match self
            .local
            .directory
            .document()
            .is_some_and(|document| document.has_diverged)
        {
            true => (
                ReasonCode::DataDiverged,
                "data directory holds writes that its cluster has lost. Stop the member, and save them with \
                 kvorumctl snapshot save --data-dir before you replace it",
            ),
            false => (
                ReasonCode::DataCopied,
                "data directory is a copy and cannot rejoin its cluster. Delete it, or make it an independent cluster \
                 with kvorumctl recover or --force-new-cluster",
            ),
        };
        self.local.set_failed(ServerState::Safe, code, reason, Vec::new());
        tracing::error!(state = ServerState::Safe.as_str(), reason_code = %code, reason, "{message}");
        std::future::pending().await
    }

    async fn stay_out_if_copied(&self) {
        if let Some(reason) = self.local.directory.document().as_ref().and_then(IdentityFile::copy_reason) {
            self.stay_copied(reason).await;
        }
    }

    /// Leaves state `safe` for another attempt to start Raft, after the data has been repaired.
    pub fn resume_start(&self) {
        self.local.directory.forget_position();
        self.local.set_report(ServerState::Starting, "the member is starting", Vec::new());
    }

    /// Reports that Raft has stopped.
    pub fn stopped(&self) {
        self.local.set_stopped();
    }

    /// Returns the peer port's routes: the handshake, `/members` and the conversion.
    pub fn peer_routes(&self) -> Router {
        routes::peer(self.local.clone()).merge(convert::routes(self.conversion.clone()))
    }

    /// Returns the client port's routes: `/kvorum/state` and the bootstrap grant.
    pub fn client_routes(&self) -> Router {
        routes::client(self.local.clone())
    }

    /// Returns the source of probe responses until the member runs.
    pub fn facts(&self) -> Arc<dyn Facts> {
        Arc::new(StartingFacts { local: self.local.clone() })
    }

    /// Reports that Raft is running. While there is no leader, logs which peers are missing.
    pub fn running(&self, running: ServerHooks) {
        self.local.set_running(running);
        self.local.host.spawn(watch_leader(Arc::downgrade(&self.local)));
        self.local.host.spawn(scrub_files(Arc::downgrade(&self.local)));
    }

    /// Returns `/kvorum/state` without querying the peers.
    pub fn report(&self) -> MemberState {
        self.local.own_report()
    }
}

/// How often a member checks its identity files, and that it has a leader.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

async fn scrub_files(local: std::sync::Weak<LocalMember>) {
    let mut _lock = None;
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let Some(local) = local.upgrade().filter(|local| local.members().is_some()) else { return };
        match local.host.clone().run_blocking(move || local.directory.scrub()).await.flatten() {
            Ok(None) => {}
            Ok(lock) => _lock = lock,
            Err(error) => tracing::warn!(%error, "cannot check the identity files"),
        }
    }
}

async fn watch_leader(local: std::sync::Weak<LocalMember>) {
    let mut logged = String::new();
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let Some(local) = local.upgrade() else { return };
        let leaderless =
            local.standing().is_some_and(|standing| !standing.has_leader() && !standing.is_removed);
        let summary = if leaderless { full_report(&local).await.summary() } else { String::new() };
        if leaderless && summary != logged {
            tracing::warn!(reason = summary, "no leader");
        }
        logged = summary;
    }
}
