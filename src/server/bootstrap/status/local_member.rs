//! The local member's identity files and state report, shared by the startup task and the HTTP handlers.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::future::join_all;
use kvorum_client::{MemberState, Names, ServerState, Waiting};
use kvorum_core::feature::{FeatureLevel, MemberLevels};
use kvorum_core::flags::HostUrl;
use kvorum_core::membership::Member;
use kvorum_core::reason::ReasonCode;
use kvorum_core::recovery::Position;
use kvorum_core::types::{MemberId, Release};
use kvorum_raft as raft;
use kvorum_storage::{DataDir, Layout, Original, read_json, write_json_durably};
use parking_lot::{Mutex, RwLock};
use tokio::sync::Notify;

use super::convert::Converting;
use super::error::{DiskError, StartError};
use super::first_start::{ClusterState, FirstStart, Recover};
use super::handshake::{self, Answer, Hello};
use super::identity::{Document, Owner, Plan, Since, Stage};
use super::peer_http::PeerHttp;
use super::report::{self, Standing};
use super::start_action::{StartAction, choose_action};

/// The timeout for a peer's state request.
const STATE_WITHIN: Duration = Duration::from_secs(1);

/// Serves a member's state without querying its peers.
pub(super) const OWN_STATE_PATH: &str = "/kvorum/founding/state";

/// The file in the WAL directory that names its member.
pub(super) const OWNER_FILE: &str = "owner.json";

/// Callbacks into the running server, which this crate cannot depend on.
pub struct Running {
    pub standing: Box<dyn Fn() -> Standing + Send + Sync>,
    pub members: Box<dyn Fn() -> Vec<Member> + Send + Sync>,
}

/// Data that only a later release can read.
struct NewerData {
    release: Release,
    message: String,
}

impl NewerData {
    fn readable_since(release: Release) -> Self {
        let message = format!(
            "the data directory needs kvorum {release} or later, but this binary is {}; no file was changed. \
             Restart the member with a newer release",
            Release::own()
        );
        Self { release, message }
    }
}

pub(super) struct LocalMember {
    pub(super) layout: Layout,
    /// Set while etcd's files are still in the data directory.
    pub(super) converting: RwLock<Option<Converting>>,
    identity_path: PathBuf,
    owner_path: PathBuf,
    wal: PathBuf,
    snap: PathBuf,
    /// Set if a later release wrote the data directory. From then on no file is read or written.
    newer: OnceLock<NewerData>,
    /// `--kvorum-max-feature-level`.
    allowed_level: FeatureLevel,
    /// The position from the last inspection of the stopped member's files.
    on_disk: RwLock<Position>,
    /// `--kvorum-hold`: handshakes are not accepted.
    is_held: bool,
    /// `--force-new-cluster`. A first start counts as having applied it.
    is_forced: bool,
    /// `--kvorum-managed-membership`.
    pub(super) is_managed: bool,
    document: Mutex<Option<Document>>,
    report: RwLock<MemberState>,
    running: RwLock<Option<Running>>,
    /// Whether this data directory has a bootstrap grant.
    granted: AtomicBool,
    /// Wakes the bootstrap loop after a new peer or a grant.
    pub(super) met: Notify,
    pub(super) http: PeerHttp,
}

impl LocalMember {
    pub(super) fn open(data: &DataDir, names: Names) -> Result<LocalMember, DiskError> {
        Self::at(data.layout(), names)
    }

    /// The caller must hold the lock of the data directory, or of etcd's database in it.
    pub(super) fn at(data: &Layout, names: Names) -> Result<LocalMember, DiskError> {
        let identity_path = data.identity();
        let unread = |source| DiskError::new(&identity_path, source);
        let needs = read_json::<Since>(&identity_path).map_err(unread)?.and_then(Since::needed);
        let document = if needs.is_none() { read_json(&identity_path).map_err(unread)? } else { None };
        Ok(LocalMember {
            layout: data.clone(),
            converting: RwLock::default(),
            identity_path,
            owner_path: data.wal().join(OWNER_FILE),
            wal: data.wal(),
            snap: data.snap(),
            newer: needs.map(NewerData::readable_since).map(OnceLock::from).unwrap_or_default(),
            allowed_level: FeatureLevel::LATEST,
            on_disk: RwLock::default(),
            is_held: false,
            is_forced: false,
            is_managed: false,
            document: Mutex::new(document),
            report: RwLock::new(MemberState::starting("the member is starting")),
            running: RwLock::default(),
            granted: AtomicBool::new(false),
            met: Notify::new(),
            http: PeerHttp::new(names),
        })
    }

    /// Reads the identity that a conversion has just written.
    pub(super) fn reload(&self) -> io::Result<()> {
        *self.document.lock() = read_json(&self.identity_path)?;
        Ok(())
    }

    /// Applies the server's flags. Offline tools have none.
    pub(super) fn with_flags(self, first: &FirstStart) -> LocalMember {
        LocalMember {
            is_held: first.hold,
            is_managed: first.managed,
            is_forced: first.recover == Recover::Forced,
            allowed_level: first.max_feature_level,
            ..self
        }
    }

    /// Fails if the data directory is already known to come from a later release.
    pub(super) fn check_release(&self) -> Result<(), StartError> {
        match self.newer.get() {
            Some(newer) => Err(StartError::Refused(ReasonCode::DataTooNew, newer.message.clone())),
            None => Ok(()),
        }
    }

    /// Reads the WAL and the snapshots, and fails if a later release wrote any of them.
    pub(super) fn check_formats(&self) -> Result<(), StartError> {
        self.check_release()?;
        if let Some(found) = raft::find_newer_format(&self.wal, &self.snap) {
            // The files do not name their release. The next minor release is the earliest possible one.
            let own = Release::own();
            let release = Release { minor: own.minor + 1, ..own };
            self.newer.get_or_init(|| NewerData { release, message: found.to_string() });
            // Without a document, a peer's handshake cannot cause a write.
            *self.document.lock() = None;
        }
        self.check_release()
    }

    /// Returns this member's own levels. For data from a later release, `stored` is a lower bound.
    pub(super) fn levels(&self) -> MemberLevels {
        let since = self.document.lock().as_ref().map(|document| document.readable_since);
        let stored = match self.newer.get() {
            Some(_) => FeatureLevel(FeatureLevel::LATEST.0 + 1),
            None => since.map_or(FeatureLevel::BASE, FeatureLevel::supported_by),
        };
        MemberLevels { stored, allowed: self.allowed_level, supported: FeatureLevel::LATEST }
    }

    /// Durably raises `readableSince` to the first release that supports `level`.
    pub(super) fn store_level(&self, level: FeatureLevel) -> io::Result<()> {
        let failed = |cause: &str| io::Error::other(format!("cannot store feature level {level}: {cause}"));
        let readable_since =
            level.first_release().ok_or_else(|| failed("this release does not support it"))?;
        self.update(|document| match document {
            None => (Err(failed("the member has no identity")), None),
            Some(document) if document.readable_since >= readable_since => (Ok(()), None),
            Some(document) => (Ok(()), Some(Document { readable_since, ..document.clone() })),
        })
        .map_err(DiskError::into_io)?
    }

    /// Returns the contents of `identity.json`, or `None` if it is missing or the data is too new.
    pub(super) fn document(&self) -> Option<Document> {
        self.document.lock().clone()
    }

    pub(super) fn owner(&self) -> Result<Option<Owner>, DiskError> {
        read_json(&self.owner_path).map_err(|source| DiskError::new(&self.owner_path, source))
    }

    /// Makes the log's folder this member's; comes before the document that says the member belongs to a
    /// cluster, so that a crash between the two leaves an unstarted member.
    pub(super) fn own_log(&self, owner: Owner) -> Result<(), DiskError> {
        write_json_durably(&self.owner_path, &owner)
            .map_err(|source| DiskError::new(&self.owner_path, source))
    }

    /// Replaces the document, on disk first. `change` gets the present one and may leave it.
    pub(super) fn update<T>(
        &self,
        change: impl FnOnce(Option<&Document>) -> (T, Option<Document>),
    ) -> Result<T, DiskError> {
        let mut document = self.document.lock();
        let (result, new) = change(document.as_ref());
        if let Some(new) = new {
            // On existing data, `--force-new-cluster` still has to be carried out.
            let has_data =
                |old: &Document| matches!(old.stage, Stage::Member { .. } | Stage::Restored { .. });
            let comes_in = new.has_started() && !document.as_ref().is_some_and(has_data);
            // The caller's copy may predate a raise of the feature level.
            let stored = document.as_ref().map(|document| document.readable_since).unwrap_or_default();
            let new = Document {
                is_forced: new.is_forced || (comes_in && self.is_forced),
                readable_since: new.readable_since.max(stored),
                ..new
            };
            write_json_durably(&self.identity_path, &new)
                .map_err(|source| DiskError::new(&self.identity_path, source))?;
            *document = Some(new);
        }
        Ok(result)
    }

    /// Answers a peer; what has to be noted is on disk before this returns.
    pub(super) fn answer(&self, hello: &Hello) -> Result<Answer, DiskError> {
        let safe = {
            let report = self.report.read();
            (report.state == ServerState::Safe).then(|| report.reason.clone())
        };
        if let Some(reason) = safe {
            return Ok(Answer::NotReady { because: format!("in state safe: {reason}") });
        }
        if self.is_held {
            return Ok(Answer::NotReady { because: "in inspect-only mode (--kvorum-hold)".to_owned() });
        }
        let live = self.members();
        let (answer, met) = self.update(|document| {
            let (answer, noted) = match document {
                Some(document) => handshake::answer(document, live.as_deref(), hello),
                None => (Answer::NotReady { because: "has not started bootstrapping".to_owned() }, None),
            };
            ((answer, noted.is_some()), noted)
        })?;
        if met {
            self.met.notify_one();
        }
        Ok(answer)
    }

    /// Accepts a bootstrap grant for the data directory with ID `disk`, even if bootstrap has just completed.
    ///
    /// # Errors
    /// Fails if the ID differs or the member is not an initial member.
    pub(super) fn grant(&self, disk: &str) -> Result<(), String> {
        let document = self.document();
        let founder = document.as_ref().filter(|document| {
            matches!(document.stage, Stage::Founding { .. } | Stage::Member { founders: Some(_) })
        });
        let here = founder.ok_or("this member is not bootstrapping a cluster")?.nonce.to_string();
        if here != disk {
            return Err(format!(
                "the bootstrap grant is for data directory {disk}, but this member's is {here}"
            ));
        }
        self.granted.store(true, Ordering::Release);
        self.met.notify_one();
        Ok(())
    }

    /// Whether every member of the plan has been met from this disk.
    pub(super) fn has_met_all(&self, plan: &Plan) -> bool {
        self.document()
            .is_some_and(|document| plan.others(document.me).all(|other| document.seen(other.id).is_some()))
    }

    /// Drops the grant, because the data directory gets a new ID.
    pub(super) fn revoke_grant(&self) {
        self.granted.store(false, Ordering::Release);
    }

    pub(super) fn is_granted(&self) -> bool {
        self.granted.load(Ordering::Acquire)
    }

    /// Reports why the member waits.
    pub(super) fn set_report(&self, state: ServerState, reason: &str, waiting_for: Vec<Waiting>) {
        self.publish(MemberState { state, waiting_for, ..MemberState::starting(reason) });
    }

    /// Reports why the member is in state `refused` or `safe`.
    pub(super) fn set_failed(
        &self,
        state: ServerState,
        code: ReasonCode,
        reason: &str,
        waiting_for: Vec<Waiting>,
    ) {
        self.publish(MemberState {
            state,
            reason_code: Some(code),
            waiting_for,
            ..MemberState::starting(reason)
        });
    }

    fn publish(&self, report: MemberState) {
        let position = self.with_identity(self.on_disk.read().clone());
        *self.report.write() = MemberState { position, ..report };
    }

    /// Reads the whole data directory, without changing it, and includes its position in later reports.
    /// Call [`Self::check_formats`] first, because newer data would look corrupt here.
    pub(super) fn inspect_data(&self) -> Position {
        let position = self.with_mismatch(self.with_identity(raft::inspect(&self.wal, &self.snap)));
        self.on_disk.write().clone_from(&position);
        position
    }

    /// Marks the position as damaged if the files do not belong together. A missing WAL would look empty.
    fn with_mismatch(&self, position: Position) -> Position {
        match self.mismatch() {
            Some(reason) if position.is_whole() => Position { checksum: reason, ..position },
            Some(_) => Position { salvageable: false, ..position },
            None => position,
        }
    }

    /// What keeps a member from starting on this disk, whatever stands in its log.
    pub(super) fn unfit(&self) -> Option<String> {
        let has_started = self.document().is_some_and(|document| document.has_started());
        let unstarted = (!has_started).then(|| "no member has started on this data directory".to_owned());
        self.mismatch().or(unstarted)
    }

    /// Returns why the files are unusable, if some are missing or belong to another member.
    pub(super) fn mismatch(&self) -> Option<String> {
        let owner = match self.owner() {
            Ok(owner) => owner,
            Err(error) => return Some(error.to_string()),
        };
        match choose_action(self.document().as_ref(), owner.as_ref(), ClusterState::Existing) {
            StartAction::Quarantine(reason) => Some(reason),
            StartAction::Start(_)
            | StartAction::Bootstrap
            | StartAction::Finish { .. }
            | StartAction::Restore { .. }
            | StartAction::Join(_) => None,
        }
    }

    /// All that is on this disk. One that is damaged, or on which a recovery was begun and did not end, may have lost
    /// what an older copy holds.
    pub(super) fn original(&self) -> Original<'_> {
        let is_unfinished = self.document().is_some_and(|document| document.recovery.is_some());
        let keeps_older = is_unfinished || !self.on_disk.read().is_whole();
        Original { data: &self.layout.root, wal: &self.wal, keeps_older }
    }

    /// Creates the WAL of a restored member.
    pub(super) fn create_imported_log(&self) -> Result<(), DiskError> {
        raft::create_imported_log(&self.wal).map_err(|source| DiskError::new(&self.wal, source))
    }

    /// Rewrites the WAL for a single-member cluster.
    pub(super) fn begin_anew(&self, anew: &raft::Anew) -> io::Result<()> {
        raft::begin_anew(&self.wal, &self.snap, anew)
    }

    /// Adds the member's identity to `position`.
    fn with_identity(&self, position: Position) -> Position {
        match self.document.lock().as_ref() {
            Some(document) => Position {
                salvageable: position.salvageable
                    && document.withdrawn.is_none()
                    && position.config.lists(&document.me.to_string()),
                cluster_id: match document.stage {
                    Stage::Discovering { .. } => String::new(),
                    _ => document.cluster.to_string(),
                },
                epoch: document.epoch.clone(),
                member_id: document.me.to_string(),
                disk: document.nonce.to_string(),
                stage: document.stage.name().to_owned(),
                checksum: document.withdrawn.clone().unwrap_or(position.checksum),
                ..position
            },
            None => position,
        }
    }

    pub(super) fn set_running(&self, running: Running) {
        *self.running.write() = Some(running);
    }

    pub(super) fn set_stopped(&self) {
        *self.running.write() = None;
    }

    /// Notes on the disk that its data must never be served again.
    pub(super) fn withdraw(&self, reason: String) -> Result<(), DiskError> {
        self.update(|document| {
            ((), document.map(|document| Document { withdrawn: Some(reason), ..document.clone() }))
        })
    }

    pub(super) fn members(&self) -> Option<Vec<Member>> {
        self.running.read().as_ref().map(|running| (running.members)())
    }

    pub(super) fn standing(&self) -> Option<Standing> {
        let standing = self.running.read().as_ref().map(|running| (running.standing)())?;
        Some(Standing { position: self.with_identity(standing.position), ..standing })
    }

    /// Returns the member's state without querying its peers.
    pub(super) fn own_report(&self) -> MemberState {
        let report = match (self.standing(), self.members()) {
            (Some(standing), Some(members)) => report::running(&standing, &members, &BTreeMap::new()),
            _ => {
                let last = self.report.read().clone();
                // What is on the disk may have moved since the reason was told.
                let position = self.with_identity(last.position.clone());
                let needs_release =
                    self.newer.get().map(|newer| newer.release.to_string()).unwrap_or_default();
                MemberState { position, needs_release, ..last }
            }
        };
        self.with_levels(report)
    }

    fn with_levels(&self, report: MemberState) -> MemberState {
        MemberState { member_levels: self.levels(), ..report }
    }

    /// Returns the member's state. If there is no leader, also queries the peers to explain why.
    pub(super) async fn full_report(self: &Arc<Self>) -> MemberState {
        let (Some(standing), Some(members)) = (self.standing(), self.members()) else {
            return self.own_report();
        };
        if standing.has_leader() || standing.is_removed {
            return self.with_levels(report::running(&standing, &members, &BTreeMap::new()));
        }
        let me = self.document().map(|document| document.me);
        let others = members.iter().filter(|member| Some(member.id) != me);
        let peers = join_all(others.map(|member| self.ask_state(member))).await.into_iter().collect();
        self.with_levels(report::running(&standing, &members, &peers))
    }

    async fn ask_state(&self, member: &Member) -> (MemberId, Result<MemberState, String>) {
        let mut said = Err("no peer URL".to_owned());
        for url in member.peer_urls.iter().filter_map(|url| HostUrl::parse(url).ok()) {
            // A client is waiting for this report, so the timeout covers DNS too.
            let request = self.http.json(&url, OWN_STATE_PATH, None::<&()>, STATE_WITHIN);
            let response = tokio::time::timeout(STATE_WITHIN, request).await;
            said = response.unwrap_or_else(|_| Err(format!("timed out after {STATE_WITHIN:?}")));
            if said.is_ok() {
                break;
            }
        }
        (member.id, said)
    }
}
