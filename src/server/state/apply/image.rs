//! Converts between a [`Checkpoint`] and the contents of an etcd snapshot or a packed backup.

use std::io;
use std::sync::Arc;

use kvorum_core::feature::FeatureLevel;
use kvorum_core::membership::{Alarm, Member, Members};
use kvorum_core::types::{LeaseId, LogIndex, Revision, Term};
use kvorum_storage::segments::Segments;

use super::checkpoint::Checkpoint;
use crate::auth::{AuthImage, AuthStore};
use crate::lease::LeaseTable;
use crate::mvcc::packed::{CurrentCounter, Packer};
use crate::mvcc::{Rebuilt, Store, StoredRecord};
use crate::replicated::{Cluster, Proposals, State};

/// The replicated state at one position, for a packed backup.
pub struct Packing<'a> {
    pub checkpoint: Checkpoint,
    pub counter: CurrentCounter<'a>,
    pub packer: Packer,
}

impl State {
    /// Like [`State::checkpoint`], and also notes which records are current.
    pub fn start_packing(&self) -> Option<Packing<'_>> {
        let applying = self.lock_applying();
        (!applying.is_torn).then(|| {
            let checkpoint = self.freeze(&applying);
            let (counter, packer) = self.store().start_packing();
            Packing { checkpoint, counter, packer }
        })
    }
}

impl Checkpoint {
    /// Visits every record of the key space in order of revision.
    pub fn visit_records(&self, visit: &mut dyn FnMut(StoredRecord<'_>) -> io::Result<()>) -> io::Result<()> {
        self.space.visit_records(visit)
    }

    /// Visits the same records as [`Checkpoint::visit_records`], each with the length of its value instead of the bytes.
    pub fn visit_blank_records(
        &self,
        visit: &mut dyn FnMut(StoredRecord<'_>, usize) -> io::Result<()>,
    ) -> io::Result<()> {
        self.space.visit_blank_records(visit)
    }

    /// Returns -1 if the store was never compacted.
    pub fn compacted_revision(&self) -> Revision {
        self.space.compacted
    }

    /// Returns false if [`Checkpoint::visit_records`] may include compacted records.
    pub fn is_compaction_finished(&self) -> bool {
        self.space.is_compaction_finished
    }

    /// Returns each lease with its granted TTL in seconds.
    pub fn lease_ttls(&self) -> impl Iterator<Item = (LeaseId, i64)> {
        self.leases.iter().map(|(id, lease)| (id, lease.ttl))
    }

    pub fn export_auth(&self) -> AuthImage {
        self.auth.export()
    }

    pub fn alarms(&self) -> Vec<Alarm> {
        self.cluster.lasting_alarms()
    }

    pub fn members(&self) -> &Members {
        &self.cluster.members
    }
}

/// Collects and validates imported state. Errors describe the offending record.
pub struct ImageBuilder {
    space: Rebuilt,
    leases: LeaseTable,
}

impl ImageBuilder {
    /// `compacted` is -1 if the store was never compacted.
    pub fn new(compacted: Revision) -> Result<Self, String> {
        let space = Rebuilt::new(compacted.max(Revision(1)), compacted, Vec::new())?;
        Ok(Self { space, leases: LeaseTable::default() })
    }

    /// Adds the next record in order of revision.
    pub fn push(&mut self, record: StoredRecord<'_>) -> Result<(), String> {
        self.space.push(record)
    }

    /// Moves the values added so far to disk, except for the last partial block.
    pub fn spill(&mut self, segments: &Segments) -> io::Result<()> {
        self.space.spill(segments)
    }

    /// Raises the revision and compacts the history below it.
    pub fn bump_to(&mut self, revision: Revision) -> Result<(), String> {
        self.space.bump_to(revision)
    }

    /// Times are in seconds. A `remaining_ttl` of 0 means the full TTL.
    pub fn add_lease(&mut self, id: LeaseId, ttl: i64, remaining_ttl: i64) {
        self.leases.import(id, ttl, remaining_ttl);
    }

    /// Completes any pending compaction.
    pub fn finish(self, auth: AuthImage, alarms: Vec<Alarm>) -> Image {
        let store = Store::new();
        store.install(self.space);
        store.finish_compaction();
        Image { store, leases: self.leases, auth: AuthStore::import(auth), alarms }
    }
}

/// Imported state that belongs to no cluster yet.
pub struct Image {
    store: Store,
    leases: LeaseTable,
    auth: AuthStore,
    alarms: Vec<Alarm>,
}

impl Image {
    /// The level that a restored cluster starts at. Leases and auth need it.
    pub const FEATURE_LEVEL: FeatureLevel = FeatureLevel(1);

    pub fn store(&self) -> &Store {
        &self.store
    }

    /// Returns the initial state of a new cluster with these members.
    pub fn into_checkpoint(self, index: LogIndex, term: Term, members: Vec<Member>) -> Checkpoint {
        let mut cluster = Cluster { feature_level: Self::FEATURE_LEVEL, ..Cluster::default() };
        Arc::make_mut(&mut cluster.members).replace(index, members);
        for alarm in self.alarms {
            cluster.alarms.raise(alarm);
        }
        Checkpoint {
            index,
            term,
            cluster: Arc::new(cluster),
            proposals: Proposals::default(),
            leases: self.leases,
            auth: Arc::new(self.auth),
            timeline: Arc::default(),
            space: self.store.freeze(),
        }
    }
}
