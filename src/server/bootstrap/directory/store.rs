//! Reads and writes one member's identity files.
//!
//! [`MemberDirectory::update`] is the only writer of `identity.json`. It stores a change durably before any caller can
//! see it, so a member never tells a peer something that a power cut could undo.

use std::io;
use std::path::Path;
use std::sync::OnceLock;

use kvorum_core::feature::{FeatureLevel, MemberLevels};
use kvorum_core::reason::ReasonCode;
use kvorum_core::recovery::Position;
use kvorum_core::types::Release;
use kvorum_raft::{self as raft, RaftFiles};
use kvorum_storage::{Backups, Layout, Original, VolumeLock};
use parking_lot::{Mutex, RwLock};

use crate::directory::identity::{BootstrapPlan, DirectoryOwner, IdentityFile, RequiredRelease, Stage};
use crate::directory::ownership::find_mismatch;
use crate::error::{DiskError, StartError};
use crate::flags::{BootstrapFlags, Recover};
use crate::host::Host;

/// The file in the WAL directory that names its member.
pub(crate) const OWNER_FILE: &str = "owner.json";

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

/// A member's data directory.
pub(crate) struct MemberDirectory {
    host: Host,
    pub(crate) layout: Layout,
    files: RaftFiles,
    /// Set if a later release wrote the data directory. From then on no file is read or written.
    newer: OnceLock<NewerData>,
    /// `--kvorum-max-feature-level`.
    allowed_level: FeatureLevel,
    /// `--force-new-cluster`. A first start counts as having applied it.
    is_forced: bool,
    /// `--kvorum-standby`
    is_standby: bool,
    is_manual_recovery: bool,
    /// The position from the last inspection of the stopped member's files.
    on_disk: RwLock<Position>,
    document: Mutex<Option<IdentityFile>>,
}

impl MemberDirectory {
    /// The caller must hold the lock of the data directory, or of etcd's database in it.
    pub(crate) fn open(host: &Host, layout: &Layout) -> Result<Self, DiskError> {
        let path = layout.identity();
        let unread = |source| DiskError::new(&path, source);
        let needs =
            host.read_json::<RequiredRelease>(&path).map_err(unread)?.and_then(RequiredRelease::needed);
        let document = if needs.is_none() { host.read_json(&path).map_err(unread)? } else { None };
        Ok(Self {
            host: host.clone(),
            layout: layout.clone(),
            files: RaftFiles { fs: host.volume.read_only(), wal: layout.wal(), snap: layout.snap() },
            newer: needs.map(NewerData::readable_since).map(OnceLock::from).unwrap_or_default(),
            allowed_level: FeatureLevel::LATEST,
            is_forced: false,
            is_standby: false,
            is_manual_recovery: false,
            on_disk: RwLock::default(),
            document: Mutex::new(document),
        })
    }

    /// Applies the server's flags. Offline tools have none.
    pub(crate) fn with_flags(self, flags: &BootstrapFlags) -> Self {
        Self {
            is_forced: flags.recover == Recover::Forced,
            is_standby: flags.standby,
            allowed_level: flags.max_feature_level,
            ..self
        }
    }

    /// Reads the identity that a conversion has just written.
    pub(crate) fn reload(&self) -> io::Result<()> {
        *self.document.lock() = self.host.read_json(&self.layout.identity())?;
        Ok(())
    }

    /// Returns Raft's files, for reading only.
    pub(crate) fn raft_files(&self) -> &RaftFiles {
        &self.files
    }

    /// Returns the release that the data needs, if this one is too old.
    pub(crate) fn needed_release(&self) -> Option<Release> {
        self.newer.get().map(|newer| newer.release)
    }

    /// Returns the position from the last call of [`Self::inspect_data`].
    pub(crate) fn last_position(&self) -> Position {
        self.with_identity(self.on_disk.read().clone())
    }

    pub(crate) fn forget_position(&self) {
        *self.on_disk.write() = Position::default();
    }

    /// Durably makes a joining or restored member part of its cluster. `is_standby` is the role that its peers reported.
    pub(crate) fn enter_cluster(&self, is_standby: bool) -> Result<(), DiskError> {
        if let Some(document) = self.document() {
            self.claim_wal(document.owner())?;
        }
        self.update(|document| {
            ((), document.map(|document| IdentityFile { is_standby, ..document.as_member(None) }))
        })
    }

    /// Returns whether the member has `--kvorum-standby`, or its directory stores that role.
    pub(crate) fn has_standby_role(&self) -> bool {
        self.is_standby || self.document.lock().as_ref().is_some_and(|document| document.is_standby)
    }

    /// Each update stores `--kvorum-standby`. This makes one if the directory lacks it, such as one of Kvorum 0.5.
    pub(crate) fn store_standby_role(&self) -> Result<(), DiskError> {
        self.update(|document| {
            let unmarked = document.filter(|document| self.is_standby && !document.is_standby);
            ((), unmarked.cloned())
        })
    }

    /// Durably marks the directory as a copy. Only a recovery removes the mark.
    pub(crate) fn mark_as_copy(&self, reason: String, has_diverged: bool) -> Result<(), DiskError> {
        let mark = |old: &IdentityFile| Some(IdentityFile { has_diverged, ..old.marked_as_copy(reason)? });
        self.update(|document| ((), document.and_then(mark)))
    }

    /// Durably replaces `identity.json`.
    pub(crate) fn replace(&self, document: IdentityFile) -> Result<(), DiskError> {
        self.update(|_| ((), Some(document)))
    }

    fn write(&self, path: &Path, contents: &impl serde::Serialize) -> Result<(), DiskError> {
        self.host.write_json(path, contents).map_err(|source| DiskError::new(path, source))
    }

    /// Fails if the data directory is already known to come from a later release.
    pub(crate) fn check_release(&self) -> Result<(), StartError> {
        match self.newer.get() {
            Some(newer) => Err(StartError::Refused(ReasonCode::DataTooNew, newer.message.clone())),
            None => Ok(()),
        }
    }

    /// Reads the WAL and the snapshots, and fails if a later release wrote any of them.
    pub(crate) fn check_formats(&self) -> Result<(), StartError> {
        self.check_release()?;
        if let Some(found) = self.files.find_newer_format() {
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
    pub(crate) fn levels(&self) -> MemberLevels {
        let since = self.document.lock().as_ref().map(|document| document.readable_since);
        let stored = match self.newer.get() {
            Some(_) => FeatureLevel(FeatureLevel::LATEST.0 + 1),
            None => since.map_or(FeatureLevel::BASE, FeatureLevel::supported_by),
        };
        MemberLevels { stored, allowed: self.allowed_level, supported: FeatureLevel::LATEST }
    }

    /// Durably raises `readableSince` to the first release that supports `level`.
    pub(crate) fn store_level(&self, level: FeatureLevel) -> io::Result<()> {
        let failed = |cause: &str| io::Error::other(format!("cannot store feature level {level}: {cause}"));
        let readable_since =
            level.first_release().ok_or_else(|| failed("this release does not support it"))?;
        self.update(|document| match document {
            None => (Err(failed("the member has no identity")), None),
            Some(document) if document.readable_since >= readable_since => (Ok(()), None),
            Some(document) => (Ok(()), Some(IdentityFile { readable_since, ..document.clone() })),
        })
        .map_err(DiskError::into_io)?
    }

    /// Returns the contents of `identity.json`, or `None` if it is missing or the data is too new.
    pub(crate) fn document(&self) -> Option<IdentityFile> {
        self.document.lock().clone()
    }

    /// Returns whose WAL this is. One that is inside the member's directory and has a watermark needs no `owner.json`.
    pub(crate) fn owner(&self) -> Result<Option<DirectoryOwner>, DiskError> {
        let path = self.files.wal.join(OWNER_FILE);
        let stored = self.host.read_json(&path);
        if !matches!(stored, Ok(Some(_)))
            && self.layout.wal_dir.is_none()
            && kvorum_storage::wal::has_watermark(&*self.files.fs, &self.files.wal).unwrap_or(false)
            && let Some(document) = self.document().filter(IdentityFile::has_started)
        {
            return Ok(Some(document.owner()));
        }
        stored.map_err(|source| DiskError::new(&path, source))
    }

    /// Writes `owner.json`. It must precede the identity that makes this a member, so that a crash between the two
    /// leaves a member that has not started.
    pub(crate) fn claim_wal(&self, owner: DirectoryOwner) -> Result<(), DiskError> {
        self.write(&self.files.wal.join(OWNER_FILE), &owner)
    }

    /// Passes the current identity to `change`, and durably stores the new one if it returns any.
    pub(crate) fn update<T>(
        &self,
        change: impl FnOnce(Option<&IdentityFile>) -> (T, Option<IdentityFile>),
    ) -> Result<T, DiskError> {
        let mut document = self.document.lock();
        let (result, new) = change(document.as_ref());
        if let Some(new) = new {
            // On existing data, `--force-new-cluster` still has to be carried out.
            let has_data =
                |old: &IdentityFile| matches!(old.stage, Stage::Member { .. } | Stage::Restored { .. });
            let comes_in = new.has_started() && !document.as_ref().is_some_and(has_data);
            // The caller's copy may predate a raise of the feature level.
            let stored = document.as_ref().map(|document| document.readable_since).unwrap_or_default();
            let new = IdentityFile {
                is_forced: new.is_forced || (comes_in && self.is_forced),
                is_standby: new.is_standby || (new.has_started() && self.is_standby),
                readable_since: new.readable_since.max(stored),
                ..new
            };
            self.write(&self.layout.identity(), &new)?;
            *document = Some(new);
        }
        Ok(result)
    }

    /// Reads the whole data directory, without changing it, and includes its position in later reports.
    /// Call [`Self::check_formats`] first, because newer data would look corrupt here.
    pub(crate) fn inspect_data(&self) -> Position {
        let mut position = self.files.inspect();
        if let Some(checksum) =
            self.missing_wal().filter(|_| position.is_intact() && self.mismatch().is_none())
        {
            position =
                Position { checksum, salvageable: position.checkpoint > 0, revision: None, ..position };
        }
        let position = self.with_mismatch(self.with_identity(position));
        self.on_disk.write().clone_from(&position);
        position
    }

    /// Marks the position as damaged if the files do not belong together. A missing WAL would look empty.
    fn with_mismatch(&self, position: Position) -> Position {
        match self.mismatch() {
            Some(reason) if self.may_salvage_unowned() && position.last_index > 0 => {
                let salvageable = position.salvageable || position.is_intact();
                Position { checksum: reason, salvageable, revision: None, ..position }
            }
            Some(reason) if position.is_intact() => Position { checksum: reason, ..position },
            Some(_) => Position { salvageable: false, ..position },
            None => position,
        }
    }

    /// Lets a recovery use what is left if the WAL directory has lost its owner. The user sees that in the plan.
    pub(crate) fn for_manual_recovery(self) -> Self {
        Self { is_manual_recovery: true, ..self }
    }

    pub(crate) fn may_salvage_unowned(&self) -> bool {
        self.is_manual_recovery
            && matches!(self.owner(), Ok(None))
            && self
                .document()
                .is_some_and(|document| document.has_started() && document.quarantine_reason().is_none())
    }

    /// Returns why no member can start on this directory, whatever its log holds.
    pub(crate) fn why_unusable(&self) -> Option<String> {
        let has_started = self.document().is_some_and(|document| document.has_started());
        let unstarted = (!has_started).then(|| "no member has started on this data directory".to_owned());
        self.mismatch().filter(|_| !self.may_salvage_unowned()).or(unstarted)
    }

    /// Returns why the files are unusable, if some are missing or belong to another member.
    pub(crate) fn mismatch(&self) -> Option<String> {
        let owner = match self.owner() {
            Ok(owner) => owner,
            Err(error) => return Some(error.to_string()),
        };
        find_mismatch(self.document().as_ref(), owner.as_ref())
    }

    /// Returns a reason if Raft has run on this directory, but no file of its WAL is left. Opening it would create one.
    pub(crate) fn missing_wal(&self) -> Option<String> {
        let (RaftFiles { fs, wal, .. }, me) = (&self.files, self.document()?.identity()?.me);
        // An I/O error here ends the start when the files are opened.
        let has_run = !self.levels().stored.is_base() || self.files.has_checkpoint().ok()?;
        (has_run && !kvorum_storage::wal::exists(&**fs, wal).ok()?).then(|| {
            format!("member {me} has run before, but the files of its WAL are missing from {}", wal.display())
        })
    }

    /// Writes the identity files of a running member again if they are missing or damaged, and restores the directory's
    /// guards. Returns a new lock if the lock file was deleted.
    pub(crate) fn scrub(&self) -> io::Result<Option<VolumeLock>> {
        let (path, volume) = (self.layout.identity(), &*self.host.volume);
        let Some(own) = self.document() else { return Ok(None) };
        let stored: Option<IdentityFile> = self.read_unless_damaged(&path)?;
        // The user may have moved the directory away, and may have restored another in its place.
        let is_other = |stored: &IdentityFile| {
            stored.nonce != own.nonce && IdentityFile { nonce: own.nonce, ..stored.clone() } != own
        };
        if !volume.exists(&self.files.snap) || stored.as_ref().is_some_and(is_other) {
            return Ok(None);
        }
        if stored.as_ref() != Some(&own) && stored != self.document() {
            self.update(|document| ((), document.cloned())).map_err(DiskError::into_io)?;
            tracing::warn!(path = %path.display(), "rewrote a missing or damaged file");
        }
        let path = self.files.wal.join(OWNER_FILE);
        if self.read_unless_damaged(&path)? != Some(own.owner()) {
            self.claim_wal(own.owner()).map_err(DiskError::into_io)?;
            tracing::warn!(path = %path.display(), "rewrote a missing or damaged file");
        }
        self.layout.restore_guards(volume)
    }

    fn read_unless_damaged<T: serde::de::DeserializeOwned>(&self, path: &Path) -> io::Result<Option<T>> {
        match self.host.read_json(path) {
            Err(error) if error.kind() == io::ErrorKind::InvalidData => Ok(None),
            result => result,
        }
    }

    /// Returns the pre-recovery backups. Older ones are kept if the data is damaged or a recovery is unfinished.
    pub(crate) fn backups(&self) -> Backups<'_> {
        let is_unfinished = self.document().is_some_and(|document| document.recovery.is_some());
        let keeps_older = is_unfinished || !self.on_disk.read().is_intact();
        Original { data: &self.layout.root, wal: &self.files.wal, keeps_older }.on(&*self.host.volume)
    }

    /// Creates the WAL of a restored member.
    pub(crate) fn create_imported_log(&self) -> Result<(), DiskError> {
        let wal = &self.files.wal;
        raft::create_imported_log_on(self.host.volume.clone(), wal)
            .map_err(|source| DiskError::new(wal, source))
    }

    /// Rewrites the WAL for a single-member cluster.
    pub(crate) fn force_new_cluster(&self, anew: &raft::Anew) -> io::Result<()> {
        RaftFiles { fs: self.host.volume.clone(), ..self.files.clone() }.force_new_cluster(anew)
    }

    /// Adds the member's identity to `position`.
    pub(crate) fn with_identity(&self, position: Position) -> Position {
        match self.document.lock().as_ref() {
            Some(document) => Position {
                salvageable: position.salvageable
                    && document.quarantine_reason().is_none()
                    && position.config.lists(&document.me.to_string()),
                cluster_id: match document.stage {
                    Stage::Discovering { .. } => String::new(),
                    _ => document.cluster.to_string(),
                },
                epoch: document.epoch.clone(),
                member_id: document.me.to_string(),
                disk: document.nonce.to_string(),
                stage: document.stage.name().to_owned(),
                checksum: document.quarantine_reason().map_or(position.checksum, str::to_owned),
                copied: document.is_copy,
                ..position
            },
            None => position,
        }
    }

    /// Durably quarantines the directory, so that its data is never served again.
    pub(crate) fn withdraw(&self, reason: String) -> Result<(), DiskError> {
        self.update(|document| {
            (
                (),
                document.map(|document| IdentityFile {
                    withdrawn: Some(reason),
                    is_copy: false,
                    ..document.clone()
                }),
            )
        })
    }

    /// Returns whether this directory has recorded every other initial member.
    pub(crate) fn has_met_all(&self, plan: &BootstrapPlan) -> bool {
        self.document()
            .is_some_and(|document| plan.others(document.me).all(|other| document.seen(other.id).is_some()))
    }
}
