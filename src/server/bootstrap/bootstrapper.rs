//! Establishes a member's identity: chooses the action, and runs its step. It also stores and reports a refusal.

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

use crate::decide::recovery::explain_ignored;
use crate::decide::restore::check_first_start;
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
use crate::status::refusal::Refusal;
use crate::steps::convert::{Conversion, Opened};
use crate::steps::create::BootstrapOutcome;
use crate::steps::recover::Backup;
use crate::steps::restore::quorum;
use crate::steps::{convert, create, join, recover};

/// A pre-recovery backup is deleted at the first start after this time.
const BACKUP_RETENTION: Duration = Duration::from_secs(7 * 24 * 3600);

/// Why a member has no identity to start Raft with.
#[derive(Debug)]
pub enum Unidentified {
    Refused(Refusal),
    /// The flags lead to no cluster. etcd exits in this case.
    Rejected(ReasonCode, String),
    Failed(Error),
}

impl From<Refusal> for Unidentified {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

impl From<StartError> for Unidentified {
    fn from(error: StartError) -> Self {
        match error {
            StartError::Refused(code, reason) => Self::Rejected(code, reason),
            error => Self::Failed(error.into()),
        }
    }
}

impl From<DiskError> for Unidentified {
    fn from(error: DiskError) -> Self {
        Self::Failed(error.into())
    }
}

/// Brings a member into its cluster, and reports the member's state before and after that.
pub struct Bootstrapper {
    pub(crate) local: Arc<LocalMember>,
    conversion: Arc<Conversion>,
    flags: BootstrapFlags,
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
        Ok(Bootstrapper { local, conversion, flags })
    }

    /// Returns the data directory. If it holds etcd's files, first converts them together with the other members,
    /// and waits for as long as that is not possible.
    ///
    /// # Errors
    /// Fails if the files cannot be read or written.
    pub async fn data_dir(&self, opened: Opened) -> Result<DataDir, OpenError> {
        convert::finish(&self.conversion, &self.flags, opened).await
    }

    /// Creates, joins or resumes the cluster, and returns the durable identity.
    ///
    /// # Errors
    /// Fails only if waiting cannot help.
    pub async fn identify(&self) -> Result<Identity, Unidentified> {
        if self.is_held() {
            return Err(Refusal::Held.into());
        }
        if self.local.directory.check_release().is_err() {
            self.check_formats().await?;
        }
        let document = self.local.directory.document();
        let owner = self.local.directory.owner()?;
        let action = choose_action(document.as_ref(), owner.as_ref(), self.flags.state);
        // An ordinary restart changes no file before Raft has read the data, so it needs no scan of its own.
        if !matches!(action, StartAction::Start(_)) {
            self.check_formats().await?;
        }
        let files = self.local.directory.raft_files();
        if document.is_none()
            && owner.is_none()
            && kvorum_storage::wal::exists(&*files.fs, &files.wal).unwrap_or(false)
        {
            let reason = "the directory has a WAL, but identity.json and owner.json are missing";
            return Err(Refusal::Corrupt(reason.to_owned()).into());
        }
        match action {
            StartAction::Start(_) => {
                if let Some(reason) =
                    document.and_then(|document| self.flags.find_wrong_owner(&document.name))
                {
                    self.check_mark()?;
                    return Err(Refusal::Corrupt(reason).into());
                }
                if !matches!(self.flags.source, Source::Listed(_)) {
                    tracing::warn!("discovery flags are ignored since the member has already started");
                }
                self.recover().await?;
                self.check_mark()?;
                if let Some(reason) = self.local.directory.missing_wal() {
                    return Err(Refusal::Corrupt(reason).into());
                }
                convert::vote_in_etcd_term(&self.local)?;
                self.remove_expired_backup().await?;
            }
            StartAction::Quarantine(reason) => return Err(Refusal::Corrupt(reason).into()),
            StartAction::Bootstrap
            | StartAction::Finish { .. }
            | StartAction::Join(_)
            | StartAction::Restore { .. }
                if matches!(self.flags.recover, Recover::With(_)) =>
            {
                let reason = "--kvorum-recover is set, but no member has started on this data directory; \
                              check --data-dir or remove the flag";
                return Err(Refusal::Rejected(ReasonCode::InvalidConfiguration, reason.to_owned()).into());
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
            Unidentified::Rejected(
                ReasonCode::DataCorrupt,
                "bootstrap finished without a member identity".to_owned(),
            )
        })
    }

    /// The first start after a snapshot restore. With `--force-new-cluster`, the member does not wait for its peers.
    async fn start_restored(&self, document: &IdentityFile, members: &[Member]) -> Result<(), Unidentified> {
        if let Some(reason) = self.flags.find_wrong_owner(&document.name) {
            return Err(Refusal::Corrupt(reason).into());
        }
        if !convert::has_run_as_etcd(&self.local) {
            check_first_start(members, &self.flags).map_err(StartError::invalid_config)?;
        }
        self.local.directory.create_imported_log()?;
        if self.flags.recover != Recover::Forced {
            quorum::wait_for_majority(&self.local, document, members).await;
        }
        convert::remember_etcd_term(&self.local)?;
        self.local.directory.enter_cluster(false)?;
        convert::vote_in_etcd_term(&self.local)?;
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
    async fn recover(&self) -> Result<(), Unidentified> {
        let local = self.local.clone();
        let recover = self.flags.recover.clone();
        if let Some(note) =
            local.directory.document().and_then(|document| explain_ignored(&document, &recover))
        {
            tracing::warn!("{note}");
            local.ignored_flag.get_or_init(|| note);
        }
        let run = move || recover::run(&local.host, &local.directory, &recover, Backup::IfSpaceAllows);
        match self.local.host.run_blocking(run).await.map_err(StartError::Recovery).flatten() {
            Err(StartError::Refused(code, reason)) => Err(Refusal::Rejected(code, reason).into()),
            Err(StartError::Recovery(error)) if error.kind() == io::ErrorKind::InvalidData => {
                Err(Refusal::Corrupt(Error::Recovery(error).to_string()).into())
            }
            recovered => Ok(recovered?),
        }
    }

    async fn remove_expired_backup(&self) -> Result<(), Refusal> {
        if !self.local.directory.backups().exist() {
            return Ok(());
        }
        self.check_formats().await?;
        if let Err(error) = self.local.directory.backups().remove_older_than(BACKUP_RETENTION) {
            tracing::warn!(%error, "failed to remove the expired pre-recovery backup");
        }
        Ok(())
    }

    /// Fails if a later release wrote the data.
    async fn check_formats(&self) -> Result<(), Refusal> {
        let local = self.local.clone();
        match self.local.host.run_blocking(move || local.directory.check_formats()).await {
            Ok(Err(StartError::Refused(code, reason))) => Err(Refusal::Rejected(code, reason)),
            _ => Ok(()),
        }
    }

    /// Fails if the directory is marked as a copy.
    fn check_mark(&self) -> Result<(), Refusal> {
        let Some(document) = self.local.directory.document() else { return Ok(()) };
        match document.copy_reason().map(str::to_owned) {
            None => Ok(()),
            Some(reason) if document.has_diverged => Err(Refusal::Diverged(reason)),
            Some(reason) => Err(Refusal::Copied(reason)),
        }
    }

    /// Reads the position of the data directory for the report.
    async fn inspect_data(&self) -> Result<(), Refusal> {
        self.check_formats().await?;
        let local = self.local.clone();
        if let Err(error) = self.local.host.run_blocking(move || local.directory.inspect_data()).await {
            tracing::error!(%error, "failed to inspect the data directory");
        }
        Ok(())
    }

    /// Returns whether the data directory has been used with `--kvorum-standby`, or has entered a waiting standby.
    pub fn has_run_as_standby(&self) -> bool {
        self.local.directory.document().is_some_and(|document| document.is_standby)
    }

    /// Returns whether `--kvorum-hold` is set.
    pub fn is_held(&self) -> bool {
        self.flags.hold
    }

    /// Shows the refusal in `/kvorum/state` and in the log. If a later release wrote the data, it shows that instead.
    pub async fn report_refusal(&self, refusal: &Refusal) {
        let too_new = self.inspect_data().await.err();
        let refusal = too_new.as_ref().unwrap_or(refusal);
        let state = refusal.state();
        let reason = refusal.reason();
        if let Some(code) = refusal.code() {
            self.local.set_failed(state, code, reason, Vec::new());
            tracing::error!(state = state.as_str(), reason_code = %code, reason, "{}", refusal.message());
        } else {
            self.local.set_report(state, reason, Vec::new());
            tracing::warn!(state = state.as_str(), reason, "{}", refusal.message());
        }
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

    /// Stores a refusal of the data, so that no later start runs Raft on it. A recovery makes a copied or diverged
    /// directory an independent cluster, and removes its mark.
    ///
    /// # Errors
    /// [`Error::Disk`].
    pub async fn mark(&self, refusal: &Refusal) -> Result<(), Error> {
        let local = self.local.clone();
        let refusal = refusal.clone();
        let store = move || match refusal {
            Refusal::Corrupt(reason) => local.directory.withdraw(reason),
            Refusal::Copied(reason) => local.directory.mark_as_copy(reason, false),
            Refusal::Diverged(reason) => local.directory.mark_as_copy(reason, true),
            Refusal::Held | Refusal::Rejected(..) => Ok(()),
        };
        self.local.host.run_blocking(store).await.map_err(Error::Recovery)?.map_err(Error::Disk)
    }

    /// Leaves state `safe` for another attempt to start Raft, after the data has been repaired.
    pub fn resume_start(&self) {
        self.local.directory.forget_position();
        self.local.set_report(ServerState::Starting, "the member is starting", Vec::new());
    }

    /// Reports that the start has failed with `error`, and waits for free space. `None` ends that report.
    pub fn report_full_volume(&self, error: Option<&str>) {
        match error {
            Some(error) => self.local.set_volume_full(error),
            None => self.local.clear_volume_full(),
        }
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
        if let Err(error) = self.local.directory.store_standby_role() {
            tracing::warn!(%error, "cannot store the standby role; keep --kvorum-standby for the next start");
        }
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
