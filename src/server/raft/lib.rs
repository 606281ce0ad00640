//! Consensus: openraft behind one [`Handle`]. The only room that names openraft.
//!
//! **A proposal**, in this room's own names. `Handle::propose` encodes the command once, with the
//! identity (this member, a sequence of its own), puts it into `proposals::Proposals` and waits. On
//! the Raft thread `submit` takes all that is queued: if we lead, `transport::write` hands each to
//! openraft for the log of this term only; if not, `transport::forward` carries the batch to the
//! leader, which does the same and gives back what it refuses. openraft calls `log_store` (append
//! and go on; the WAL's thread tells it when a batch is durable) and replicates over
//! `transport::append` meanwhile. Once a quorum has it, every member's `state_machine` applies it,
//! and the one whose member proposed it answers through `Proposals::answer`. So leader and follower
//! answer in the same way, and an answer always means that a read here sees the write.
//!
//! Answers to many cross to the callers' thread together, by `courier`.
//!
//! A proposal is sent once a term, and anew only when it is certain that it is in no log: the leader
//! refused it, or the first entry of a later term was applied here without it.
//!
//! **A linearizable read** joins `read_index`: one round to the leader for all who wait (`leadership`
//! says what the leader may answer), then `applied` lets them go on. **A change of membership** goes through `change` to the leader, is held
//! against the rules, and is one log entry. **A checkpoint** is due after so many entries; the state
//! machine freezes a view, `checkpoint` writes it on another thread, and openraft drops log behind it.
//!
//! **A new cluster** is founded by `found`: all first members take in the same entry, and one campaigns.
//!
//! **A cluster whose majority is lost** begins anew on one disk by `surgery`, in the next epoch; `transport`
//! refuses members of another epoch on every link. `salvage` says what a damaged disk still has for that.
//!
//! **A leader that dies** breaks every follower's link in the same moment; `failover` asks the others
//! and campaigns at once when a quorum lost it. A leader that falls silent is noticed by the `election`
//! timer one to two election timeouts after its last heartbeat.
//!
//! **Threads.** Everything here runs on one thread with a runtime of its own, so that no work for
//! clients can delay a heartbeat; handles talk to it through a table, a list and watches.
//!
//! **Positions.** Inside, openraft's: the first entry is 0. Outside ([`Status`], [`Proposed`]) the
//! clients': the first entry is 1.
#![cfg_attr(
    test,
    allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "tests are not simulated")
)]

mod codec;
mod election;
mod error;
mod handle;
mod host;
mod import_queue;
mod lease;
mod log;
mod membership;
mod monitor;
mod node;
mod peer_server;
mod pending;
mod recovery;
mod replication;
mod requests;
mod resources;
mod shared;
mod start;
#[cfg(test)]
mod tests;
mod timing;
mod transport;
mod types;

pub use self::error::{Error, Fault, StartError};
pub use self::handle::Handle;
#[doc(hidden)]
pub use self::host::{Duplex, PeerStream, Simulator};
#[doc(hidden)]
pub use self::import_queue::ImportQueue;
pub use self::lease::TimeToLive;
pub use self::membership::change::Condition;
pub use self::monitor::{Role, Status};
pub use self::node::levels::FeatureLevels;
pub use self::pending::proposals::Proposed;
pub use self::recovery::force_new_cluster::{Anew, begin_anew};
#[doc(hidden)]
pub use self::recovery::format::find_newer_format;
pub use self::recovery::position::inspect;
#[doc(hidden)]
pub use self::recovery::restore::{create_imported_log, write_imported_checkpoint};
pub use self::resources::capacity::Resources;
pub use self::shared::OnApplied;
#[doc(hidden)]
pub use self::start::start_simulated;
pub use self::start::{Start, start};
pub use self::timing::Timing;
pub use self::transport::peer::PeerState;
pub use self::transport::probes::ClockDifference;
#[doc(hidden)]
pub use self::transport::reencode_frames;
pub use self::transport::{Names, PREFACE};
