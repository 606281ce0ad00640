//! What readers see of the replicated state.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use arc_swap::ArcSwap;
use kvorum_core::feature::FeatureLevel;
use kvorum_core::membership::{Alarm, Members};
use kvorum_core::types::{LeaseId, LogIndex, MemberId, Term};
use parking_lot::{Mutex, MutexGuard, RwLock, RwLockReadGuard, RwLockWriteGuard};
use prost::Message;

use super::cluster::{AlarmCause, Cluster};
use super::history::History;
use super::proposals::Proposals;
use crate::auth::{AuthStore, Enforcement, Sessions};
use crate::import::{ClientAccess, Import, Mode, Phase, Route, Seal};
use crate::lease::LeaseTable;
use crate::levels::COMPRESSION_FEATURE_LEVEL;
use crate::mvcc::{Leases, Store};
use crate::tenant::Tenants;
use crate::timeline::Timeline;

/// A handle for readers: cheap to clone, usable from any thread, valid across a restore.
#[derive(Clone)]
pub struct State {
    shared: Arc<Shared>,
}

/// What only the applier changes. It holds the lock throughout each entry.
#[derive(Default)]
pub(crate) struct Applying {
    pub(crate) proposals: Proposals,
    /// A failed read has left an entry half applied.
    pub(crate) is_torn: bool,
}

struct Shared {
    applying: Mutex<Applying>,
    timeline: Mutex<Arc<Timeline>>,
    store: Store,
    leases: RwLock<LeaseTable>,
    auth: ArcSwap<AuthStore>,
    sessions: Sessions,
    enforcement: Enforcement,
    cluster: ArcSwap<Cluster>,
    applied: Mutex<(LogIndex, Term)>,
    /// Local to this member, so applying must not depend on it.
    expects_import: AtomicBool,
}

impl State {
    pub(crate) fn new() -> Self {
        let shared = Shared {
            applying: Mutex::default(),
            timeline: Mutex::default(),
            store: Store::new(),
            leases: RwLock::default(),
            auth: ArcSwap::default(),
            sessions: Sessions::default(),
            enforcement: Enforcement::default(),
            cluster: ArcSwap::default(),
            applied: Mutex::default(),
            expects_import: AtomicBool::new(false),
        };
        State { shared: Arc::new(shared) }
    }

    /// The key space.
    pub fn store(&self) -> &Store {
        &self.shared.store
    }

    /// Returns the lease table. Writes wait while the guard is held.
    pub fn leases(&self) -> RwLockReadGuard<'_, LeaseTable> {
        self.shared.leases.read()
    }

    pub(crate) fn leases_mut(&self) -> RwLockWriteGuard<'_, LeaseTable> {
        self.shared.leases.write()
    }

    /// Returns the current users and roles.
    pub fn auth(&self) -> Arc<AuthStore> {
        self.shared.auth.load_full()
    }

    pub(crate) fn set_auth(&self, store: Arc<AuthStore>) {
        self.replace_auth(store, false);
    }

    /// Takes the users and roles of a snapshot. If their revision is another, the skipped entries may have deleted a user
    /// and created it again, which a comparison of the two stores does not show. All open streams therefore end.
    pub(crate) fn install_auth(&self, store: Arc<AuthStore>) {
        let current = self.auth();
        let skips_changes = current.is_enabled() && current.revision() != store.revision();
        self.replace_auth(store, skips_changes);
    }

    fn replace_auth(&self, store: Arc<AuthStore>, ends_streams: bool) {
        let previous = self.shared.auth.swap(Arc::clone(&store));
        if ends_streams || (!previous.is_enabled() && store.is_enabled()) {
            self.shared.enforcement.advance();
        }
        self.shared.enforcement.readers.notify_of_change(&previous, &store);
    }

    /// Returns whether this member requires auth.
    pub fn auth_enforcement(&self) -> &Enforcement {
        &self.shared.enforcement
    }

    /// Returns the simple tokens that this member accepts.
    pub fn sessions(&self) -> &Sessions {
        &self.shared.sessions
    }

    /// Extends a hash of the key space with the leases and the auth store. It omits the remaining TTLs, so the
    /// hash of an idle cluster is stable.
    pub fn hash_leases_and_auth(&self, kv_hash: u32) -> u32 {
        let mut leases: Vec<_> = self.leases().iter().map(|(id, lease)| [id.0, lease.ttl]).collect();
        leases.sort_unstable();
        let mut bytes: Vec<u8> = leases.into_iter().flatten().flat_map(i64::to_le_bytes).collect();
        let auth = self.auth();
        if !auth.is_unused() {
            bytes.extend(auth.export().encode_to_vec());
        }
        crc32c::crc32c_append(kv_hash, &bytes)
    }

    pub fn members(&self) -> Arc<Members> {
        Arc::clone(&self.shared.cluster.load().members)
    }

    /// The alarms that are on, in order of member.
    pub fn alarms(&self) -> Vec<Alarm> {
        self.shared.cluster.load().alarms.to_vec()
    }

    /// Returns the causes of the NOSPACE alarms that end by themselves.
    pub fn alarm_causes(&self) -> Vec<(MemberId, AlarmCause)> {
        let cluster = self.shared.cluster.load();
        cluster.alarm_causes.iter().copied().filter(|(_, cause)| *cause != AlarmCause::Quota).collect()
    }

    /// Returns the members whose NOSPACE alarm the space quota is known to have raised.
    pub fn quota_alarms(&self) -> Vec<MemberId> {
        let cluster = self.shared.cluster.load();
        cluster
            .alarm_causes
            .iter()
            .filter(|(_, cause)| *cause == AlarmCause::Quota)
            .map(|(id, _)| *id)
            .collect()
    }

    /// The version that all members speak, such as "3.7.0"; None until it was first agreed on.
    pub fn cluster_version(&self) -> Option<String> {
        self.shared.cluster.load().version.clone()
    }

    /// Returns the cluster feature level.
    pub fn feature_level(&self) -> FeatureLevel {
        self.shared.cluster.load().feature_level
    }

    /// The last log entry that was applied; zeros before the first.
    pub fn applied(&self) -> (LogIndex, Term) {
        *self.shared.applied.lock()
    }

    pub(crate) fn lock_applying(&self) -> MutexGuard<'_, Applying> {
        self.shared.applying.lock()
    }

    /// Has no effect below the timeline's feature level, whose checkpoints could not store it.
    pub(crate) fn update_timeline(&self, change: impl FnOnce(&mut Timeline)) {
        if self.feature_level() >= Timeline::FEATURE_LEVEL {
            change(Arc::make_mut(&mut self.shared.timeline.lock()));
        }
    }

    pub(crate) fn set_timeline(&self, timeline: Arc<Timeline>) {
        *self.shared.timeline.lock() = timeline;
    }

    pub(crate) fn cluster(&self) -> Arc<Cluster> {
        self.shared.cluster.load_full()
    }

    pub(crate) fn set_cluster(&self, cluster: Cluster) {
        if cluster.feature_level >= COMPRESSION_FEATURE_LEVEL {
            self.store().start_compressing();
        }
        if !Arc::ptr_eq(&cluster.tenants, &self.tenants()) {
            self.store().count_prefixes(cluster.tenants.prefixes());
        }
        let restrictions = |cluster: &Cluster| {
            let import = cluster.import.as_ref();
            let seal = import.and_then(|import| import.seal).filter(|seal| *seal != Seal::Waived);
            [seal.is_some(), import.is_some_and(Import::is_abandoned)]
        };
        let after = restrictions(&cluster);
        let before = restrictions(&self.shared.cluster.swap(Arc::new(cluster)));
        if after.into_iter().zip(before).any(|(is_set, was_set)| is_set && !was_set) {
            self.shared.enforcement.advance();
        }
    }

    pub(crate) fn set_applied(&self, index: LogIndex, term: Term) {
        *self.shared.applied.lock() = (index, term);
    }
}

impl State {
    pub fn timeline(&self) -> Arc<Timeline> {
        Arc::clone(&self.shared.timeline.lock())
    }

    pub fn tenants(&self) -> Arc<Tenants> {
        Arc::clone(&self.shared.cluster.load().tenants)
    }

    pub fn import(&self) -> Option<Import> {
        self.shared.cluster.load().import.clone()
    }

    /// Returns where client requests go, or `None` if no switch can move them to another cluster.
    pub fn route(&self) -> Option<Route> {
        self.shared.cluster.load().import.as_ref()?.switch.as_ref()?.route()
    }

    /// Returns the import's seal, and whether the import is idle, so that it may be discarded.
    pub fn seal(&self) -> Option<(Seal, bool)> {
        let cluster = self.shared.cluster.load();
        let import = cluster.import.as_ref()?;
        Some((import.seal?, import.mode() == Mode::Idle))
    }

    /// Returns whether an emergency return has made the source the primary.
    pub fn is_abandoned(&self) -> bool {
        self.shared.cluster.load().import.as_ref().is_some_and(Import::is_abandoned)
    }

    /// Returns whether no lease may expire, because the source decides that or is about to.
    pub fn is_lease_expiry_paused(&self) -> bool {
        let is_paused = |import: &Import| {
            import.phase != Phase::Promoted || import.mode() == Mode::Holding || import.is_abandoned()
        };
        self.shared.cluster.load().import.as_ref().is_some_and(is_paused)
    }

    /// Returns `None` below [`History::FEATURE_LEVEL`], and until the leader has assigned the ID.
    pub fn history(&self) -> Option<History> {
        self.shared.cluster.load().history
    }

    /// Makes this member refuse clients while the cluster is empty.
    pub fn expect_import(&self) {
        self.shared.expects_import.store(true, Ordering::Relaxed);
    }

    pub fn client_access(&self) -> ClientAccess {
        // Emptiness is read first: an import is published before it stores any data.
        let is_empty = self.shared.expects_import.load(Ordering::Acquire).then(|| self.is_empty());
        let access = match &self.shared.cluster.load().import {
            None if is_empty == Some(true) => return ClientAccess::Waiting,
            Some(import) if import.is_abandoned() => ClientAccess::Abandoned,
            None | Some(Import { phase: Phase::Promoted, .. }) => ClientAccess::Full,
            Some(import) if import.mode().is_forwarding() => ClientAccess::Forwarding,
            Some(Import { phase: Phase::Loading, .. }) => ClientAccess::Loading,
            Some(import) => ClientAccess::Following { allow_reads: import.allow_reads },
        };
        if is_empty.is_some() {
            self.shared.expects_import.store(false, Ordering::Release);
        }
        access
    }

    /// Returns the import session, or 0 without one, if this member's history can be compared with that of a
    /// member at `index`. A partly loaded snapshot cannot, and neither can the histories of two sessions.
    pub fn comparable_session(&self, index: LogIndex) -> Option<u64> {
        let (applied, _) = self.applied();
        let Some(Import { phase, session, .. }) = self.import() else { return Some(0) };
        let is_current = phase == Phase::Promoted || phase == Phase::Following && applied >= index;
        (is_current && session <= index.0).then_some(session)
    }

    /// Returns whether the cluster has no keys, history or leases.
    pub(crate) fn is_empty(&self) -> bool {
        self.store().is_empty() && self.leases().is_empty()
    }

    /// Refuses new reads and invalidates running ones, before another session's history replaces the store.
    pub(crate) fn enter_session(&self, import: &Import) {
        if import.session != self.store().import_session() {
            let mut cluster = Cluster::clone(&self.cluster());
            cluster.import.insert(import.clone()).phase = Phase::Loading;
            self.set_cluster(cluster);
            self.store().set_import_session(import.session);
        }
    }
}

impl Leases for State {
    fn is_known(&self, lease: LeaseId) -> bool {
        self.leases().get(lease).is_some()
    }
}
