//! Reads the past of keys, and returns a prefix to an earlier point.
//!
//! A [`Past`] reads from the `cluster` while that has the revisions, and otherwise from a backup `store`, which is local
//! or at the other end of a stream. `lineage` decides which histories in the store can be the cluster's, and
//! `continuity` which of their revisions are proven to be.
//! `history` lists versions, and `diff` compares two states. `plan` turns such a difference into guarded writes, and
//! `apply` sends them. `creations` finds the conflicts that their guards cannot see.
//! Before the first write, `space` checks that the plan fits, and `rescue` keeps its values in a file.
//! `kubernetes` narrows a plan to the objects of a deleted namespace.

mod apply;
mod cluster;
mod continuity;
mod coverage;
mod creations;
mod deletions;
mod demand;
mod rescue;
mod space;
mod times;
mod diff;
mod history;
mod kubernetes;
mod lineage;
mod past;
mod plan;
mod projection;
mod state;
mod store;
mod undo;
mod version;

pub use apply::{Pace, Report, apply};
pub use coverage::{Coverage, Revisions};
pub use deletions::Deletion;
pub use diff::{Counts, Diff, Difference, diff, diff_recent, summarize};
pub use history::{Listing, list};
pub use kubernetes::ObjectKey;
pub use kvorum_backup::past::{Received, Searched, Source};
pub use past::{Past, Point, ResolvedTime};
pub use plan::{Filter, PlanId, Skip, SkipReason, Write};
pub use rescue::RescueFile;
pub use space::{Raise, Space, SpaceCheck};
pub use state::State;
pub use store::{Connect, Connection, LocalStore, Store, serve};
pub use undo::{Drift, Plan, Undo};
pub use version::{Keys, Kind, Version};

type Result<T, E = kvorum_core::transfer::TransferError> = std::result::Result<T, E>;
