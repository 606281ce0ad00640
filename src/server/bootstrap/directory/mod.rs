//! A member's data directory, and the identities that it stores.
//!
//! Five identities answer five different questions:
//!
//! | Identity | Tells apart | Comes from | Changes with | Checked by |
//! |---|---|---|---|---|
//! | Cluster ID | Clusters with different flags | A hash of the initial member IDs, as in etcd | Never. The same flags give the same ID again | The handshake, and every Raft connection |
//! | Data directory ID | A member from its wiped or replaced volume | A random number, at the first write | A wipe or a restore. A copy keeps it | The handshake, bootstrap grants, recovery tokens |
//! | Epoch | A cluster before and after a recovery or restore | A counter, and the plan ID or the snapshot's fingerprint | Each recovery, restore or conversion | The handshake, and every Raft connection |
//! | Lineage | Two restores of one snapshot with the same flags | The data directory IDs of the restored members | Each restored member that connects | Every Raft connection |
//! | History ID | Revision histories | A random number in the log, not stored here | A restore, or a new cluster with the same flags | The backup tools |
//!
//! None of them tells a copied directory from its original. Raft does that by address, and `identity` stores the mark.

pub(crate) mod identity;
pub mod ids;
pub(crate) mod ownership;
pub(crate) mod seed;
pub(crate) mod store;
