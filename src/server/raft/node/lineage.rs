//! Keeps apart two clusters that were restored from the same snapshot with the same flags.
//!
//! Such clusters have equal member IDs, cluster IDs and epochs, and their logs differ at equal terms and indexes. Only
//! the random IDs of their data directories tell them apart. So each restored member lists its own directory, and
//! both ends of a connection merge their lists durably before they exchange a request. They refuse each other if the
//! lists name two directories for one member.
//!
//! A leader has therefore recorded the directories of a majority, and so has every member with one of its entries.
//! Any two majorities share a member. If that member was restored again in between, the lists conflict.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use kvorum_core::types::MemberId;
use parking_lot::{Mutex, RwLock};

use crate::host::Host;

/// The data directory IDs of the restored members that have run Raft. Empty if the cluster was not restored.
pub type Directories = BTreeMap<MemberId, u64>;

type Store = dyn Fn(&Directories) -> io::Result<()> + Send + Sync;

/// This member's list. Clones share it.
#[derive(Clone)]
pub struct Lineage {
    known: Arc<RwLock<Directories>>,
    /// Locked during a whole merge, so that two conflicting peers cannot both be accepted.
    store: Arc<Mutex<Box<Store>>>,
}

impl Default for Lineage {
    fn default() -> Self {
        Self::new(Directories::new(), |_| Ok(()))
    }
}

#[derive(Debug, PartialEq, Eq)]
enum Merge {
    Unchanged,
    Extended(Directories),
    Conflict,
}

impl Lineage {
    /// `store` durably replaces the list, and may block.
    pub fn new(
        known: Directories,
        store: impl Fn(&Directories) -> io::Result<()> + Send + Sync + 'static,
    ) -> Self {
        Self { known: Arc::new(RwLock::new(known)), store: Arc::new(Mutex::new(Box::new(store))) }
    }

    pub(crate) fn get(&self) -> Directories {
        self.known.read().clone()
    }

    /// Returns whether the peer belongs to the same restore. If so, its list is recorded.
    pub(crate) async fn admit(&self, host: &Host, peer: Directories) -> io::Result<bool> {
        match merge(&self.get(), &peer) {
            Merge::Unchanged => Ok(true),
            Merge::Conflict => Ok(false),
            Merge::Extended(_) => {
                let lineage = self.clone();
                host.spawn_blocking(move || lineage.record(&peer)).await?
            }
        }
    }

    fn record(&self, peer: &Directories) -> io::Result<bool> {
        let store = self.store.lock();
        let merged = merge(&self.get(), peer);
        if let Merge::Extended(directories) = &merged {
            store(directories)?;
            self.known.write().clone_from(directories);
        }
        Ok(merged != Merge::Conflict)
    }
}

fn merge(own: &Directories, peer: &Directories) -> Merge {
    if peer.iter().any(|(member, id)| own.get(member).is_some_and(|known| known != id)) {
        Merge::Conflict
    } else if peer.keys().all(|member| own.contains_key(member)) {
        Merge::Unchanged
    } else {
        Merge::Extended(own.iter().chain(peer).map(|(member, id)| (*member, *id)).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(entries: &[(u64, u64)]) -> Directories {
        entries.iter().map(|(member, id)| (MemberId(*member), *id)).collect()
    }

    #[test]
    fn lists_merge_unless_they_name_two_directories_for_one_member() {
        let own = list(&[(1, 10), (3, 30)]);
        assert_eq!(merge(&own, &list(&[])), Merge::Unchanged);
        assert_eq!(merge(&own, &list(&[(1, 10)])), Merge::Unchanged);
        assert_eq!(merge(&own, &list(&[(2, 20)])), Merge::Extended(list(&[(1, 10), (2, 20), (3, 30)])));
        assert_eq!(merge(&own, &list(&[(1, 11), (2, 20)])), Merge::Conflict);
    }

    #[test]
    fn a_list_that_cannot_be_stored_is_not_adopted() {
        let lineage = Lineage::new(list(&[(1, 10)]), |_| Err(io::Error::other("the volume is full")));
        assert!(lineage.record(&list(&[(2, 20)])).is_err());
        assert_eq!(lineage.get(), list(&[(1, 10)]));
    }
}
